"""Records a release in a folder beside this file: its .proto files, its interface, and data that its programs wrote.

    record.py COMMIT PROGRAMS PORT

PROGRAMS is the folder with the programs of COMMIT, as scripts/upgrade.sh builds it. The cluster keeps the ports above
PORT, because the Raft membership holds addresses. Choose a hundred from 31000 to 32600 that no other release has.
"""

import io
import json
import os
import shutil
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

import interface
import served
import unfinished
from contents import Contents
from programs import Programs, write_archive

HERE = Path(__file__).resolve().parent
# Snapshots and a purged log after few entries, and short segments.
SETTINGS = {"DFS_SNAPSHOT_ENTRIES": "40", "DFS_KEEP_ENTRIES": "10", "DFS_SEGMENT_BYTES": str(4 << 20)}
# The scenario issues new certificates, so that the data outlives their validity.
LEFT_OUT = ["*.pem", "ca.key", "server.log", "*.tmp", "cluster.json", "dfsctl.toml", "LOG", "LOG.old.*"]


def start(programs: Programs, first_port: int) -> None:
    """Starts an empty cluster on fixed ports. `dev up` draws ports, so its first run only supplies plan and keys."""
    up = ["dev", "up", "--detach", f"--data-dir={programs.cluster}"]
    programs.dfsctl(*up)
    programs.dfsctl("dev", "down")
    for data in programs.cluster.glob("*/data"):
        shutil.rmtree(data)
        data.mkdir(mode=0o700)
    plan = json.loads((programs.cluster / "plan.json").read_text())
    for index, server in enumerate(plan["servers"]):
        server["port"] = first_port + 2 * index + 1
        if "web_port" in server:
            server["web_port"] = server["port"] + 1
    (programs.cluster / "plan.json").write_text(json.dumps(plan))
    programs.dfsctl(*up)


def pack(cluster: Path, archive: Path) -> None:
    plan = json.loads((cluster / "plan.json").read_text())
    for server in plan["servers"]:
        server["process"] = None
    (cluster / "plan.json").write_text(json.dumps(plan, indent=2))
    write_archive(cluster, archive, LEFT_OUT)


def write_responses(entries: list[dict], target: Path) -> None:
    lines = ",\n".join(json.dumps(entry, ensure_ascii=False) for entry in entries)
    (target / "responses.json").write_text(f"[\n{lines}\n]\n")


def record(programs: Programs, sources: Path, first_port: int, target: Path) -> None:
    try:
        start(programs, first_port)
        contents = Contents(programs)
        contents.files()
        for server in programs.dfsctl("dev", "status")["servers"]:
            if server["role"] == "gateway":
                contents.access()
                contents.through_gateway(server)
                level = programs.dfsctl("cluster", "feature-level")["feature_level"]
                if level >= 9:
                    contents.of_level_9(server)
                if level >= 10:
                    contents.shared_folders()
                if level >= 11:
                    contents.of_level_11(server)
                    with served.recording(programs, target / served.ARCHIVE) as s3_env:
                        contents.imported_users(server, s3_env, served.FILE)
                if level >= 12:
                    contents.of_level_12(server)
                if level >= 10:
                    contents.of_level_10()
                    unfinished.leave_spool(programs)
                    contents.show("ls", "-r", unfinished.FOLDER)
                programs.dfsctl("cluster", "backup", "backup")
        write_responses(contents.responses(), target)
        interface.write(interface.names(programs, sources), target / "interface.txt")
        # These two leave the files of a crash, and the others those of a clean shutdown.
        programs.dfsctl("dev", "kill", "m3", "n3")
    finally:
        programs.run("dfsctl", "dev", "down")
    pack(programs.cluster, target / "data.tar.xz")


def main(commit: str, folder: str, first_port: str) -> None:
    target = HERE / commit
    target.mkdir(exist_ok=True)
    os.environ.update(SETTINGS)
    with tempfile.TemporaryDirectory() as work:
        sources, cluster = Path(work, "sources"), Path(work, "cluster")
        cluster.mkdir()
        tree = subprocess.run(["git", "archive", commit], cwd=HERE.parents[1], capture_output=True, check=True).stdout
        tarfile.open(fileobj=io.BytesIO(tree)).extractall(sources)
        shutil.copytree(sources / "proto/dfs", target / "proto/dfs", dirs_exist_ok=True)
        record(Programs(Path(folder).resolve(), cluster), sources, int(first_port), target)


if __name__ == "__main__":
    main(*sys.argv[1:])
