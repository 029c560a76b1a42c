#!/usr/bin/env python3
"""scripts/sbom.py FILE VERSION PROGRAM..: writes a CycloneDX 1.6 SBOM of these programs.

It has the crates that they link, and the libraries of the web console. A bundled C library, such as RocksDB, appears as
its `-sys` crate. WEBRTC=1 counts as it does in a build. The same sources and SOURCE_DATE_EPOCH give the same bytes.
"""

import json
import os
import re
import subprocess
import sys
import uuid
from pathlib import Path
from time import gmtime, strftime
from typing import Any
from urllib.parse import quote

from notices import CONSOLE_NOTICES, TOP, cargo_metadata, read

Component = dict[str, Any]
# By package URL: what each package depends on.
Graph = dict[str, set[str]]


def purl(kind: str, name: str, version: str) -> str:
    return f"pkg:{kind}/{quote(name)}@{quote(version)}"


def library(kind: str, name: str, version: str, licence: Any) -> Component:
    url = purl(kind, name, version)
    component: Component = {"type": "library", "bom-ref": url, "name": name, "version": version, "purl": url}
    if licence:
        # Old crates write a slash for OR.
        component["licenses"] = [{"expression": re.sub(r" */ *", " OR ", licence)}]
    return component


def linked_crates(programs: list[str]) -> Graph:
    """From `cargo tree`, which resolves features as a build does. `cargo metadata` unites those of the workspace."""
    command = ["cargo", "tree", "--locked", "--color=never", "--edges=normal,no-proc-macro", "--prefix=depth"]
    command += [f"--package={name}" for name in programs]
    if "ipfs-bridge" in programs and os.environ.get("WEBRTC") == "1":
        command.append("--features=ipfs-bridge/webrtc")
    tree = subprocess.check_output(command, cwd=TOP, text=True)
    graph: Graph = {}
    ancestors: list[str] = []
    for depth, name, version in re.findall(r"(?m)^(\d+)(\S+) v(\S+)", tree):
        url = purl("cargo", name, version)
        graph.setdefault(url, set())
        del ancestors[int(depth) :]
        if ancestors:
            graph[ancestors[-1]].add(url)
        ancestors.append(url)
    return graph


def crates(programs: list[str]) -> dict[str, Component]:
    """Every crate of the workspace and of its dependencies."""
    locked = re.findall(r'name = "(.*)"\nversion = "(.*)"\nsource = .*\nchecksum = "(.*)"', read(TOP / "Cargo.lock"))
    checksums = {purl("cargo", name, version): checksum for name, version, checksum in locked}
    found = {}
    for package in cargo_metadata()["packages"]:
        component = library("cargo", package["name"], package["version"], package["license"])
        url = component["bom-ref"]
        if package["source"]:
            component["hashes"] = [{"alg": "SHA-256", "content": checksums[url]}]
        else:
            # One of ours. A scanner would take it for the crate of that name on crates.io.
            del component["purl"]
            component["type"] = "application" if package["name"] in programs else "library"
        found[url] = component
    return found


def console_libraries() -> dict[str, Component]:
    locked = json.loads(read(TOP / "chaos/console/package-lock.json"))["packages"]
    found = {}
    for name in re.findall(r"(?m)^==> ((?:@[^/]+/)?[^/]+)/", read(CONSOLE_NOTICES)):
        package = locked[f"node_modules/{name}"]
        component = library("npm", name, package["version"], package["license"])
        found[component["bom-ref"]] = component
    return found


def document(version: str, programs: list[str]) -> dict[str, Any]:
    graph, components = linked_crates(programs), crates(programs)
    roots = {components[url]["name"]: url for url in graph if components[url]["type"] == "application"}
    if "gateway" in roots:
        console = console_libraries()
        components |= console
        graph[roots["gateway"]] |= set(console)
    graph["distribute"] = set(roots.values())
    product = {"type": "application", "bom-ref": "distribute", "name": "distribute", "version": version}
    metadata: dict[str, Any] = {"component": {**product, "licenses": [{"expression": "Apache-2.0"}]}}
    if epoch := os.environ.get("SOURCE_DATE_EPOCH"):
        metadata["timestamp"] = strftime("%Y-%m-%dT%H:%M:%SZ", gmtime(int(epoch)))
    content = {
        "metadata": metadata,
        "components": [components[url] for url in sorted(set().union(*graph.values()))],
        "dependencies": [{"ref": url, "dependsOn": sorted(graph[url])} for url in sorted(graph)],
    }
    serial = uuid.uuid5(uuid.NAMESPACE_URL, json.dumps(content))
    return {"bomFormat": "CycloneDX", "specVersion": "1.6", "serialNumber": serial.urn, "version": 1, **content}


def main() -> None:
    if len(sys.argv) < 4 or sys.argv[1].startswith("-"):
        sys.exit("usage: scripts/sbom.py FILE VERSION PROGRAM..")
    file, version, *programs = sys.argv[1:]
    Path(file).write_text(json.dumps(document(version, programs), indent=2) + "\n", encoding="utf-8")


if __name__ == "__main__":
    try:
        main()
    except (OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"error: writing the SBOM: {error}")
