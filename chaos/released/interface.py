"""The names that programs and scripts rely on: flags, settings, routes, JSON fields, metrics and error codes.

    interface.py PROGRAMS CLUSTER RECORDED...    fails if today's programs lack a name of a recorded interface.txt

A line of interface.txt is `KIND SUBJECT: NAME...`. `record.py` writes it with the functions of this file.
"""

import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from programs import Programs

SERVERS = ["metadata-server", "chunk-server", "gateway", "ipfs-bridge"]
METHODS = "get|put|post|delete|patch|head"


class Name(NamedTuple):
    kind: str
    subject: str
    name: str


def source_folder(sources: Path, package: str) -> Path:
    """Finds a crate by its name, because releases keep it in different folders."""
    manifests = [*sources.glob("*/Cargo.toml"), *sources.glob("*/*/Cargo.toml")]
    found = [path.parent for path in manifests if f'[package]\nname = "{package}"' in path.read_text()]
    return (found[0] if found else sources / package) / "src"


def production_code(folder: Path) -> Iterator[str]:
    for path in sorted(folder.rglob("*.rs")):
        if not any("tests" in part for part in path.relative_to(folder).parts):
            yield re.split(r"#\[cfg\(test\)\]\s*mod \w+ \{", path.read_text())[0]


def servers(programs: Programs) -> list[str]:
    return [server for server in SERVERS if (programs.folder / server).is_file()]


def flags(programs: Programs, *command: str) -> Iterator[Name]:
    """What the help shows for this command and those below it. `dfsctl --help` has only the everyday commands."""
    subject = " ".join(command)
    text = programs.output(*command, "help" if subject == "dfsctl" else "--help").decode()
    for short, long in re.findall(r"(?m)^ {2}(?:(-\w)(?:, |\b)| {4}(?=--))(--[\w-]+)?", text):
        yield from (Name("flag", subject, flag) for flag in (short, long) if flag)
    for variable in re.findall(r"\[env:\s+(\w+)", text):
        yield Name("variable", command[0], variable)
    for listed in re.findall(r"(?ms)^(?:Commands|[A-Z][\w ]* commands):\n(.*?)\n\n", text):
        for below in re.findall(r"(?m)^  ([a-z][\w-]*)", listed):
            if below != "help":
                yield Name("command", subject, below)
                yield from flags(programs, *command, below)


def settings(programs: Programs, sources: Path) -> Iterator[Name]:
    """Keys of the settings files. A server's `DFS_*` variables follow from them."""
    for server in servers(programs):
        shown = programs.output(server, "--print-config").decode()
        for key in re.findall(r"(?m)^(?:# )?(\w+) (?:=|is not set)", shown):
            yield Name("setting", server, key)
        for code in production_code(source_folder(sources, server)):
            for key in re.findall(r"hide = true\)\]\s*pub (\w+):", code):
                yield Name("setting", server, key)
                yield Name("flag", server, "--" + key.replace("_", "-"))
    config = (sources / "client/src/config.rs").read_text()
    for fields in re.findall(r"(?s)struct ConfigFile \{(.*?)\}", config):
        yield from (Name("setting", "dfsctl", key) for key in re.findall(r"(?m)^    (\w+):", fields))


def metrics(programs: Programs) -> Iterator[Name]:
    for server in servers(programs):
        table = programs.output(server, "--print-metrics").decode()
        for metric, kind, labels in re.findall(r"(?m)^\| `(\w+)` \| (\w+) \|([^|]*)\|", table):
            for name in [f"({kind})", *re.findall(r"`(\w+)`", labels)]:
                yield Name("metric", f"{server} {metric}", name)


def schema_fields(document: Any, schema: Any, inside: tuple[str, ...] = ()) -> Iterator[str]:
    """The paths of all fields, such as `nodes.node_id`. Names of schemas are left out, because no client sees them."""
    if reference := schema.get("$ref"):
        if reference not in inside:
            target = document["components"]["schemas"][reference.rsplit("/", 1)[1]]
            yield from schema_fields(document, target, (*inside, reference))
        return
    for field, inner in schema.get("properties", {}).items():
        yield field
        yield from (f"{field}.{below}" for below in schema_fields(document, inner, inside))
    for inner in [*schema.get("allOf", []), *schema.get("oneOf", []), *schema.get("anyOf", [])]:
        yield from schema_fields(document, inner, inside)
    if "items" in schema:
        yield from schema_fields(document, schema["items"], inside)


def rest(programs: Programs) -> Iterator[Name]:
    """Routes, parameters and JSON fields, from the OpenAPI document of the running metadata server."""
    document = programs.dfsctl("curl", "/openapi.json")

    def fields(kind: str, subject: str, body: Any) -> Iterator[Name]:
        for content in body.get("content", {}).values():
            yield from (Name(kind, subject, field) for field in schema_fields(document, content.get("schema", {})))

    for path, operations in document["paths"].items():
        for method, operation in operations.items():
            route = f"{method.upper()} {placeholders(path)}"
            yield Name("route", f"metadata-server {placeholders(path)}", method.upper())
            for parameter in operation.get("parameters", []):
                if parameter["in"] != "path":
                    yield Name("parameter", route, parameter["name"])
            yield from fields("request", route, operation.get("requestBody", {}))
            for status, response in operation["responses"].items():
                yield from fields("response", route if status.startswith("2") else "error", response)


def placeholders(path: str) -> str:
    return re.sub(r"\{(\*?)\w+\}", r"{\1}", path)


def routes(sources: Path) -> Iterator[Name]:
    """Routes of the servers that have no OpenAPI document, from their routers."""
    for crate in ["chunk-server", "gateway", "ipfs-bridge", "server-kit"]:
        for code in production_code(source_folder(sources, crate)):
            for path, handlers in re.findall(r'\.route\(\s*"([^"]+)",\s*(.*?)(?=\.route\(|$)', code, re.MULTILINE):
                for method in re.findall(rf"(?:^|\)\.)({METHODS})\(", handlers):
                    yield Name("route", f"{crate} {placeholders(path)}", method.upper())


def dfsctl_json(sources: Path) -> Iterator[Name]:
    """From the tables of dfsctl.md, which the scenario `command-line` compares with what dfsctl prints."""
    tables = next(sources.glob("docs/**/dfsctl.md")).read_text().split("\n## JSON\n")[1]
    rows = {name: cell.split(";")[0] for name, cell in re.findall(r"(?m)^\| (.+?) \| (.+) \|$", tables)}

    def expand(cell: str) -> Iterator[str]:
        for field, shape in re.findall(r"([a-z0-9_]*)[+\[{]?([A-Z][A-Z0-9_]*)?", cell):
            if field:
                yield field
            if shape:
                yield from (f"{field}.{below}" if field else below for below in expand(rows[shape]))

    for commands, cell in rows.items():
        if not cell.startswith("("):
            for command in re.findall(r"`(.+?)`", commands):
                yield from (Name("json", f"dfsctl {command}", field) for field in expand(cell))


def names(programs: Programs, sources: Path) -> set[Name]:
    found = {*settings(programs, sources), *metrics(programs), *rest(programs), *routes(sources), *dfsctl_json(sources)}
    found.update(Name("code", "error", row["code"]) for row in programs.dfsctl("explain")["codes"])
    for program in ["dfsctl", *servers(programs)]:
        found.update(flags(programs, program))
    return found


def write(found: set[Name], path: Path) -> None:
    lines: dict[str, list[str]] = {}
    for kind, subject, name in sorted(found):
        lines.setdefault(f"{kind} {subject}", []).append(name)
    path.write_text("".join(f"{head}: {' '.join(tail)}\n" for head, tail in lines.items()))


def read(path: Path) -> Iterator[Name]:
    for line in path.read_text().splitlines():
        head, tail = line.rsplit(": ", 1)
        kind, subject = head.split(" ", 1)
        yield from (Name(kind, subject, name) for name in tail.split())


def main(folder: str, cluster: str, *recorded: str) -> None:
    programs = Programs(Path(folder), Path(cluster))
    today = names(programs, Path(__file__).resolve().parents[2])
    lost = []
    for path in map(Path, recorded):
        promised = set(read(path))
        print(f"  {path.parent.name}: {len(promised)} names")
        lost += [f"{path.parent.name} had {name.kind} {name.subject}: {name.name}" for name in sorted(promised - today)]
    if lost:
        sys.exit("\n".join([*lost, "A released name stays: restore it."]))


if __name__ == "__main__":
    main(*sys.argv[1:])
