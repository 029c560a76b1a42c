"""Copies the manual into a package: `python3 -B scripts/site/package.py FOLDER`. scripts/dist.sh runs it.

Every file to which a page links comes along, in the layout of the repository, so that no link of the package is dead.
"""

import shutil
import sys
from pathlib import Path

from build import LINK, ROOT, read, target_of

MANUAL = ("README.md", "CHANGELOG.md", "SECURITY.md", "LICENSE", "docs")
# A package has the units in docs/systemd, as copies of what the repository's symbolic links there lead to.
UNITS = ROOT / "scripts/systemd"


def files_of_manual() -> set[Path]:
    pending, seen = [ROOT / name for name in MANUAL], set()
    while pending:
        path = pending.pop()
        if path in seen:
            continue
        seen.add(path)
        if path.is_dir():
            pending += (inside for inside in path.iterdir() if not inside.name.startswith("."))
        elif path.suffix == ".md":
            pending += (target_of(path, link["path"]) for link in LINK.finditer(read(path)) if link["path"])
    return {path for path in seen if path.is_file() and path.parent != UNITS}


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit("usage: package.py FOLDER")
    for file in files_of_manual():
        copy = Path(sys.argv[1]) / file.relative_to(ROOT)
        copy.parent.mkdir(parents=True, exist_ok=True)
        if file.suffix == ".md":
            copy.write_bytes(file.read_bytes().replace(b"../scripts/systemd", b"../docs/systemd"))
        else:
            shutil.copyfile(file, copy)


if __name__ == "__main__":
    main()
