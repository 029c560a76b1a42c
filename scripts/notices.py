#!/usr/bin/env python3
"""scripts/notices.py FILE: writes the licences and notices of the libraries in our programs, for packages and images.

Cargo resolves the features of the whole workspace together, so the file can name more libraries than a program has.
The same Cargo.lock gives the same bytes on every machine of one architecture.
"""

import json
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

TOP = Path(__file__).resolve().parents[1]
PROGRAMS = ("metadata-server", "chunk-server", "gateway", "dfsctl", "ipfs-bridge")
CONSOLE_NOTICES = TOP / "gateway/console/vendor/licenses.txt"
NOTICE_NAME = re.compile(r"(licen[cs]es?|notice|copying|copyright)(?![a-z])", re.IGNORECASE)
NOT_LINKED = {".github", "contrib", "examples", "programs", "tests"}
# RocksDB and zstd offer the GPL as an alternative, which we do not take.
GPL = re.compile(r"\s*GNU (AFFERO )?GENERAL PUBLIC LICENSE")
HEADER = """\
The programs of Distribute contain the Rust standard library (MIT OR Apache-2.0), and may contain these libraries.
Their licences and notices follow the list. Each text is given once, below the names of the files that have it."""


def cargo_metadata() -> Any:
    host = subprocess.check_output(["rustc", "--print", "host-tuple"], cwd=TOP, text=True).strip()
    command = ["cargo", "metadata", "--locked", "--format-version=1", "--all-features", f"--filter-platform={host}"]
    return json.loads(subprocess.check_output(command, cwd=TOP))


def libraries() -> list[Any]:
    """The packages of `cargo metadata` that the programs link: no macros, and none that only builds or tests need."""
    metadata = cargo_metadata()
    packages = {package["id"]: package for package in metadata["packages"]}
    edges = {node["id"]: node["deps"] for node in metadata["resolve"]["nodes"]}
    members = {packages[member]["name"]: member for member in metadata["workspace_members"]}
    pending, linked = [members[name] for name in PROGRAMS], set()
    while pending:
        key = pending.pop()
        if key not in linked and not any("proc-macro" in target["kind"] for target in packages[key]["targets"]):
            linked.add(key)
            pending += [edge["pkg"] for edge in edges[key] if any(not use["kind"] for use in edge["dep_kinds"])]
    return sorted((packages[key] for key in linked - set(members.values())), key=title)


def title(package: Any) -> str:
    return f"{package['name']} {package['version']}"


def read(file: Path) -> str:
    return file.read_text(encoding="utf-8", errors="replace").strip("\n")


def notices(package: Any) -> dict[str, str]:
    """By path in the package, whose subfolders can have bundled C libraries."""
    root = Path(package["manifest_path"]).parent
    found = {}
    for file in sorted(root.rglob("*")):
        parts = file.relative_to(root).parts
        if any(map(NOTICE_NAME.match, parts)) and NOT_LINKED.isdisjoint(parts) and file.is_file():
            if not GPL.match(text := read(file)):
                found["/".join(parts)] = text
    # Some packages, such as those of libp2p, have their notice only at the top of their sources.
    if not found and (source := root / "src/lib.rs").exists():
        if comment := re.match(r"// Copyright.*\n(//(?![/!]).*\n)*", read(source)):
            found["src/lib.rs"] = comment[0].strip("\n")
    return found


def document() -> str:
    index = []
    # By a text's words, because copies of one licence differ in their layout: the text, and the files that have it.
    texts: dict[str, tuple[str, list[str]]] = {}
    for package in libraries():
        found = notices(package)
        facts = [title(package), package["license"], package["repository"]]
        if not found and package["authors"]:
            facts.append(f"by {', '.join(package['authors'])}")
        index.append(", ".join(filter(None, facts)))
        for path, text in found.items():
            texts.setdefault(" ".join(text.split()), (text, []))[1].append(f"{title(package)}: {path}")
    sections = [*texts.values(), (read(CONSOLE_NOTICES), ["The libraries of the web console"])]
    rule = "=" * 80
    parts = ["\n".join([rule, *files, rule, "", text]) for text, files in sections]
    return "\n\n".join([HEADER, "\n".join(index), *parts]) + "\n"


def main() -> None:
    if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
        sys.exit("usage: scripts/notices.py FILE")
    file = Path(sys.argv[1])
    file.write_text(document(), encoding="utf-8")
    # Images keep the mode, and their user is not the owner.
    file.chmod(0o644)


if __name__ == "__main__":
    try:
        main()
    except (OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"error: collecting the libraries' licences: {error}")
