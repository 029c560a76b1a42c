"""Packs this tree's programs, and those of release 0.9 with that release's own scripts and units."""

import os
import shutil
import subprocess
from pathlib import Path

from machines import call
from manual import TOP

FORMER = "2c9bb705"
# dist.sh would spend most of its time on compression. Manual pages are compressed as ever.
SHORTCUTS = {
    "gzip": '[ "$*" != -n ] || exec cat >/dev/null\nexec {real} "$@"',
    "dpkg-deb": 'exec {real} --root-owner-group -Znone --build "${{@: -2}}"',
}


def pack(tree, programs, out):
    shutil.rmtree(out, ignore_errors=True)
    tools = out / "tools"
    (tools / "programs").mkdir(parents=True)
    for name, script in SHORTCUTS.items():
        (tools / name).write_text(f"#!/bin/bash\n{script.format(real=shutil.which(name))}\n")
        (tools / name).chmod(0o755)
    # Without the bridge, as `make dist` packs by default.
    for name in ("metadata-server", "chunk-server", "gateway", "dfsctl"):
        (tools / "programs" / name).symlink_to(programs / name)
    variables = {"PATH": f"{tools}:{os.environ['PATH']}", "DFS_BIN_DIR": str(tools / "programs")}
    # If it is interrupted, its temporary files go with the site.
    call(tree / "scripts/dist.sh", out, env=os.environ | variables | {"TMPDIR": str(tools)})
    shutil.rmtree(tools)


def pack_current(site):
    pack(TOP, Path(os.environ.get("DFS_BIN_DIR", TOP / "bin/test")).resolve(), site.share / "current")


def pack_former(site, programs):
    tree = site.folder / "former"
    tree.mkdir(exist_ok=True)
    paths = ["scripts", "docs", "README.md", "CHANGELOG.md", "SECURITY.md", "LICENSE"]
    archive = subprocess.run(["git", "-C", TOP, "archive", FORMER, *paths], stdout=subprocess.PIPE, check=True)
    subprocess.run(["tar", "-C", tree, "-x"], input=archive.stdout, check=True)
    pack(tree, programs, site.share / "former")
