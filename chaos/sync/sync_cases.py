"""What the scripts on sync share. They need the variables of helpers.py and an empty working directory.

Arguments name single cases.
"""

import os
import random
import stat
import sys
import traceback
from pathlib import Path

from helpers import dfsctl, result_of

SEED = int(os.environ.get("SEED", "1"))
ROUNDS = int(os.environ.get("ROUNDS", "12"))
# Modes bind root too, so that read-only directories are tested.
AS_OWNER = ["setpriv", "--bounding-set=-dac_override,-dac_read_search"] * (os.geteuid() == 0)


def as_owner(*arguments, code=0):
    """The JSON result of dfsctl, with what was printed to standard error as `said`."""
    done = dfsctl("--output json", *arguments, code=code, wrapper=AS_OWNER)
    return result_of(done) | {"said": done.stderr}


def sync(*arguments, code=0):
    return as_owner("sync", *arguments, code=code)


def does_nothing(*arguments):
    report = sync(*arguments)
    assert report["files"] == [] and not report.get("directories"), f"{arguments} is not at rest: {report}"


def write(path, content="content", mode=None):
    path = Path(path)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(content)
    if mode is not None:
        path.chmod(mode)


def names(root):
    """Of the files below it."""
    return sorted(str(path.relative_to(root)) for path in Path(root).rglob("*") if path.is_file())


def tree(root):
    """All that a sync keeps, by path."""
    found = {}
    for path in [Path(root), *Path(root).rglob("*")]:
        meta = path.lstat()
        content = (meta.st_mtime_ns, path.read_bytes()) if path.is_file() else ()
        found[str(path.relative_to(root))] = (stat.filemode(meta.st_mode), *content)
    return found


def assert_equal(got, wanted, what=""):
    got, wanted = tree(got), tree(wanted)
    wrong = {key: (got.get(key), wanted.get(key)) for key in got | wanted if got.get(key) != wanted.get(key)}
    assert not wrong, f"{what} (got, wanted): {dict(list(wrong.items())[:8])}"


def main(*cases):
    """Each case gets a directory, a bucket and a random generator of its own. All run, even if one fails."""
    os.umask(0o022)
    top, failed = Path.cwd(), []
    known = {case.__name__: case for case in cases}
    for name in sys.argv[1:] or known:
        case, bucket = known[name], name.replace("_", "-")
        (top / name).mkdir()
        os.chdir(top / name)
        try:
            as_owner("bucket", "create", bucket)
            case(f"dfs://{bucket}/t", random.Random(f"{SEED} {name}"))
            print(f"  ok      {name}")
        except Exception:
            print(f"  FAILED  {name} with seed {SEED}\n{traceback.format_exc(limit=-2)}")
            failed.append(name)
    sys.exit(f"failed: {' '.join(failed)}" if failed else 0)
