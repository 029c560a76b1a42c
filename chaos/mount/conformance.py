"""fsx and pjdfstest. TOOLS is the folder that scripts/crates.sh prints for crates.txt."""

import fnmatch
import grp
import os
import pwd
import re
import subprocess
import tempfile
from pathlib import Path

from helpers import dfsctl_json, run
from mount_cases import MIB, SEED, main

TOOLS = Path(os.environ["TOOLS"])
OPERATIONS = int(os.environ.get("FSX_OPERATIONS", "2000"))
GUIDE = Path(__file__).resolve().parents[2] / "docs/guides/mount.md"


def exercise(mount, operations, settings):
    weights = "[weights]\nclose_open = 2\ninvalidate = 1\nfsync = 1\nfdatasync = 1\ncopy_file_range = 1\n"
    weights += "read = 10\nwrite = 10\nmapread = 10\nmapwrite = 10\ntruncate = 5\n"
    Path("fsx.toml").write_text(f"{settings}\n{weights}")
    file = mount.path / "file"
    run(TOOLS / "fsx", "-f", "fsx.toml", "-N", operations, "-S", SEED, "-P", ".", file)
    content = file.read_bytes()
    mount.remount()
    assert file.read_bytes() == content, "the cluster has other content than the mount had"
    print(f"          {operations} operations")


def fsx(case):
    """A quarter of the operations commit the whole file, most by the msync after a mapped write."""
    # Three replicas of each of these versions would take over 10 GB at full size.
    dfsctl_json("bucket", "set", case.bucket, "--copies", 1)
    exercise(case.mount("mount"), OPERATIONS, "flen = 262144")


def fsx_as_writer(case):
    """This user cannot read replaced versions. Without msync, mapped writes stay in the spool among the others."""
    mount = case.mount("mount", "--config", case.writer())
    exercise(mount, OPERATIONS // 10, "flen = 262144\nnomsyncafterwrite = true")


def fsx_across_chunks(case):
    exercise(case.mount("mount"), OPERATIONS // 40, f"flen = {10 * MIB}\n[opsize]\nmax = {MIB}")


def documented_rules():
    """The rule of each pattern of test names, from the guide's table."""
    section = GUIDE.read_text().split("\n## Differences from POSIX\n")[1].split("\n## ")[0]
    rows = [line.strip("|").split(" | ") for line in section.splitlines() if line.startswith("| ")]
    return {pattern: row[0].strip() for row in rows for pattern in re.findall("`([^`]+)`", row[-1])}


def check_pjdfstest(folder):
    users = [[name, grp.getgrgid(pwd.getpwnam(name).pw_gid).gr_name] for name in ["nobody", "daemon"]]
    settings = "[features]\nutimensat = {}\nutime_now = {}\n[settings]\nnaptime = 0.02\n"
    Path("pjdfstest.toml").write_text(f"{settings}[dummy_auth]\nentries = {users}\n")
    command = [TOOLS / "pjdfstest", "-c", Path("pjdfstest.toml").absolute(), "-p", folder]
    done = subprocess.run(command, capture_output=True, text=True, env=os.environ | {"NO_COLOR": "1"})
    summary = re.search(r"^Summary: (\d+) failed.* (\d+) passed.*", done.stdout, re.MULTILINE)
    assert summary, f"pjdfstest did not finish:\n{done.stdout[-2000:]}{done.stderr}"
    failures = re.findall(r"^(\S+) +FAILED\n\t(.*(?:\n .*)*)", done.stdout, re.MULTILINE)
    assert len(failures) == int(summary[1]) and int(summary[2]) > 100, summary[0]
    rules, unexplained = documented_rules(), []
    for name, message in sorted(failures):
        if rule := next((rule for pattern, rule in rules.items() if fnmatch.fnmatchcase(name, pattern)), None):
            print(f"          {name}: {rule}")
        else:
            unexplained.append(f"{name}: {message}")
    print(f"          {summary[0]}")
    assert not unexplained, "the guide has no rule for:\n" + "\n".join(unexplained)
    stale = [pattern for pattern in rules if not fnmatch.filter(dict(failures), pattern)]
    assert not stale, f"the guide lists tests that do not fail: {stale}"


def pjdfstest(case):
    # Its users must be able to reach the mount point, and scripts/test.sh makes a TMPDIR that only root can enter.
    folder = Path(tempfile.mkdtemp(prefix="dfs-pjd-", dir="/tmp"))
    case.callback(folder.rmdir)
    check_pjdfstest(case.mount(folder, "--allow-other").path)


if __name__ == "__main__":
    main(fsx, fsx_as_writer, fsx_across_chunks, pjdfstest)
