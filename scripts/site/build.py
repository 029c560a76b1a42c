"""Builds the site in target/site with mdBook, and checks its links. scripts/site.sh runs it.

The site has the layout of the repository, so the pages keep their relative links. docs/README.md is the table of
contents. A source file or folder to which a page links gets a plain page of its own.
"""

import html
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import unquote

ROOT = Path(__file__).resolve().parents[2]
SITE = ROOT / "target/site"
CONTENTS = ROOT / "docs/README.md"
PICTURES = {".png", ".svg", ".jpg"}
# Code blocks and code spans match first, so that what looks like a link in them stays as it is.
LINK = re.compile(r"(?ms)^ *```.*?^ *```|`[^`]*`|\]\((?![a-z]+:)(?P<path>[^)#\s]+)(?P<anchor>#[^)\s]*)?\)")


def read(path: Path) -> str:
    return path.read_text(encoding="utf-8-sig")


def write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text, encoding="utf-8")


def target_of(page: Path, link: str) -> Path:
    target = (page.parent / unquote(link)).resolve()
    if not target.exists() or not target.is_relative_to(ROOT):
        sys.exit(f"error: {page.relative_to(ROOT)} links to {link}, which is not in the repository")
    return target


def address(path: Path) -> Path:
    """Where a file or folder of the repository is in the book."""
    name = path.relative_to(ROOT)
    if path.suffix == ".md":
        return name.with_name("index.md") if path.name == "README.md" else name
    return name if path.suffix in PICTURES else Path(f"{name}.source.html")


def listed_pages() -> dict[str, dict[Path, str]]:
    """The parts of the table of contents, each with its pages and their titles."""
    parts = {"": {ROOT / "README.md": "Distribute", CONTENTS: "Contents"}}
    for part in read(CONTENTS).split("\n## ")[1:]:
        heading, text = part.split("\n", 1)
        parts[heading] = {}
        for title, link in re.findall(r"(?m)^\| \[([^\]]+)\]\(([^)#]+\.md)\) \|", text):
            parts[heading][target_of(CONTENTS, link)] = title
    listed = {page for pages in parts.values() for page in pages}
    if unlisted := sorted(str(page.relative_to(ROOT)) for page in {*CONTENTS.parent.rglob("*.md")} - listed):
        sys.exit(f"error: docs/README.md needs a row for {', '.join(unlisted)}")
    return parts


def copy_page(page: Path, source: Path) -> list[Path]:
    """Copies a page into the book, and returns what it links to."""
    targets = []

    def relink(match: re.Match[str]) -> str:
        if not match["path"]:
            return match[0]
        targets.append(target_of(page, match["path"]))
        link = os.path.relpath(address(targets[-1]), address(page).parent)
        return f"]({link}{match['anchor'] or ''})"

    # mdBook would take the end of a heading such as `GET /files/{id}` for attributes.
    text = re.sub(r"(?m)^(#+ .*)\{(.*)\}$", r"\1&#123;\2&#125;", read(page))
    write(source / address(page), LINK.sub(relink, text))
    return targets


def copy_source(path: Path, source: Path) -> list[Path]:
    """Shows a file as text, which browsers would download, and a folder as a list. Returns the folder's files."""
    inside = []
    if path.is_dir():
        inside = sorted(one for one in path.iterdir() if one.is_file() and not one.name.startswith("."))
        links = {one.name: f"{path.name}/{address(one).name}" for one in inside}
        body = "\n".join(f'<a href="{re.sub(r".md$", ".html", link)}">{name}</a>' for name, link in links.items())
    else:
        body = html.escape(path.read_text(encoding="utf-8", errors="replace"))
    name = html.escape(str(path.relative_to(ROOT)))
    head = f'<!doctype html><meta charset="utf-8"><meta name="color-scheme" content="light dark"><title>{name}</title>'
    write(source / address(path), f"{head}\n<h1>{name}</h1>\n<pre>{body}</pre>\n")
    return inside


def stage(source: Path) -> None:
    """Copies the listed pages and all that links lead to, and writes mdBook's SUMMARY.md."""
    parts = listed_pages()
    listed = {page for pages in parts.values() for page in pages}
    pending, copied = list(listed), set()
    while pending:
        path = pending.pop()
        if path in copied:
            continue
        copied.add(path)
        if path.suffix == ".md":
            pending += copy_page(path, source)
        elif path.suffix in PICTURES:
            (source / address(path)).parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(path, source / address(path))
        else:
            pending += copy_source(path, source)
    others = sorted(path for path in copied - listed if path.suffix == ".md")
    parts["In the source tree"] = {page: str(page.relative_to(ROOT)).removesuffix("/OVERVIEW.md") for page in others}
    lines = ["# Summary"]
    for heading, pages in parts.items():
        lines += ["", f"# {heading}", ""] if heading else [""]
        lines += [f"- [{title}]({address(page)})" for page, title in pages.items()]
    write(source / "SUMMARY.md", "\n".join(lines) + "\n")


def broken_links(site: Path) -> Iterator[str]:
    """Looks at the HTML, because mdBook makes addresses and anchors by its own rules."""
    pages = {page: read(page) for page in site.rglob("*.html") if page.name != "404.html"}
    for page, text in pages.items():
        for link in re.findall(r'<(?:a|img|script|link)\b[^>]*? (?:href|src)="(?![a-z]+:)([^"]+)"', text):
            path, _, anchor = unquote(html.unescape(link)).partition("#")
            target = (page.parent / path).resolve() if path else page
            if not target.exists() or (anchor and f'id="{anchor}"' not in pages.get(target, "")):
                yield f"{page.relative_to(site)}: {link}"


def run(*command: str) -> None:
    """Shows only what matters of a program's log: all of it after a failure, and otherwise its warnings about pages."""
    done = subprocess.run(command, capture_output=True, encoding="utf-8")
    if done.returncode != 0:
        sys.exit(f"{done.stderr}error: {command[0]} failed")
    sys.stderr.writelines(line for line in done.stderr.splitlines(keepends=True) if "WARN" in line)


def main() -> None:
    with tempfile.TemporaryDirectory() as folder:
        book = Path(folder)
        stage(book / "src")
        shutil.copyfile(Path(__file__).with_name("book.toml"), book / "book.toml")
        run("mdbook-mermaid", "install", folder)
        run("mdbook", "build", folder, "--dest-dir", str(SITE))
    if broken := sorted(set(broken_links(SITE.resolve()))):
        sys.exit("\n".join(["error: these links of the site lead nowhere:", *broken]))


if __name__ == "__main__":
    main()
