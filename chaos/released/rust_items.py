"""The items of Rust crates, read from their sources: what each module declares, and what a path in it refers to."""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from rust_tokens import Group, before, expand, is_group, parse, split, text

KINDS = ("fn", "const", "static", "struct", "enum", "trait", "type", "mod", "use", "impl", "macro_rules")
VALUES = ("fn", "const", "static")


@dataclass(eq=False)
class Item:
    kind: str  # one of KINDS, or "macro" for a call of one
    name: str
    public: bool
    attributes: str
    qualifiers: list  # such as `async`
    head: list  # the tokens between name and body
    body: list | None  # those in braces
    module: "Module | None" = None


@dataclass(eq=False)
class Module:
    name: str
    parent: "Module | None"
    public: bool = True
    kind: str = "mod"
    items: list = field(default_factory=list)  # items and modules
    imports: list = field(default_factory=list)  # name or "*", path, whether it is `pub use`


def attributes(tokens: list) -> tuple[str, bool, list]:
    """The leading attributes, whether a plain `pub` follows, and the rest."""
    found = ""
    while tokens[:1] == ["#"]:
        end = 3 if tokens[1] == "!" else 2
        found, tokens = found + text(tokens[end - 1 : end]), tokens[end:]
    if tokens[:1] != ["pub"]:
        return found, False, tokens
    restricted = is_group(tokens[1], "(") and tokens[1].tokens[0] in ("crate", "super", "self", "in")
    return found, not restricted, tokens[1 + restricted :]


def items(tokens: list) -> Iterator[Item]:
    """The items of a file, an impl or a trait, without those of tests."""
    while True:
        marks, public, tokens = attributes(tokens)
        if not tokens:
            return
        start = 0
        while tokens[start] in ("async", "unsafe") or (tokens[start] == "const" and "fn" in tokens[1:3]):
            start += 1
        kind = tokens[start] if tokens[start] in KINDS else "macro"
        braces_end_it = kind not in ("const", "static", "type", "use")
        end = next(at for at, t in enumerate(tokens) if t == ";" or (braces_end_it and is_group(t, "{")))
        head = tokens[start + {"macro": 0, "macro_rules": 2}.get(kind, 1) : end]
        name, head = ("", head) if kind in ("use", "impl") else (head[0], head[1:])
        body = tokens[end].tokens if isinstance(tokens[end], Group) else None
        if not re.search(r"\[cfg\((all\()?test\b", marks):
            yield Item(kind, name, public, marks, tokens[:start], head, body)
        tokens = tokens[end + 1 :]


def imports(tokens: list, prefix: tuple = ()) -> Iterator[tuple[str, tuple]]:
    tokens, alias = before(tokens, "as")
    path = prefix + tuple(token for token in tokens if isinstance(token, str) and token != "::")
    if isinstance(tokens[-1], Group):
        for part in split(tokens[-1].tokens, ","):
            yield from imports(part, path)
    elif path[-1] == "*":
        yield "*", path[:-1]
    else:
        path = path[:-1] if path[-1] == "self" else path
        yield (alias or path)[-1], path


def load(module: Module, tokens: list, folder: Path, macros: dict) -> Module:
    """Adds the items to the module. `folder` has the files of its submodules."""
    for item in items(tokens):
        item.module = module
        if item.kind == "mod":
            file = next((f for f in (folder / f"{item.name}.rs", folder / item.name / "mod.rs") if f.exists()), None)
            body = parse(file.read_text()) if item.body is None else item.body
            module.items.append(load(Module(item.name, module, item.public), body, folder / item.name, macros))
        elif item.kind == "use":
            module.imports += [(name, path, item.public) for name, path in imports(item.head)]
        elif item.kind == "macro_rules":
            macros[item.name] = item.body
        elif item.kind != "macro":
            module.items.append(item)
        elif item.name in macros:
            load(module, expand(macros[item.name], item.body or item.head[-1].tokens), folder, macros)
    return module


class Workspace:
    """Some crates of one source tree, and the paths under which other crates can name their items."""

    def __init__(self, tree: Path, packages: list[str]):
        folders = {}
        for manifest in [*tree.glob("*/Cargo.toml"), *tree.glob("*/*/Cargo.toml")]:
            folders[re.search(r'^name = "(.*)"', manifest.read_text(), re.M)[1]] = manifest.parent / "src"
        self.crates = {}
        for package in (package for package in packages if package in folders):
            name, folder = package.replace("-", "_"), folders[package]
            self.crates[name] = load(Module(name, None), parse((folder / "lib.rs").read_text()), folder, {})
        self.paths: dict[Item | Module, list[str]] = {}
        queue = list(self.crates.items())
        for path, found in queue:
            self.paths.setdefault(found, []).append(path)
            if isinstance(found, Module):
                queue += [(f"{path}::{name}", export) for name, export in self.exports(found)]

    def exports(self, module: Module) -> Iterator[tuple[str, Item | Module]]:
        yield from ((item.name, item) for item in module.items if item.public)
        for name, path, public in module.imports:
            for value in (False, True) if public else ():
                found, rest = self.resolve(module, path, value)
                if found and not rest:
                    yield from self.exports(found) if name == "*" else [(name, found)]

    def resolve(self, module: Module, path: tuple, value: bool) -> tuple[Item | Module | None, tuple]:
        """The last thing on the path that these crates declare, and the rest. Without one, the path is absolute.

        A function and a module may have one name: `value` says which of them the end of the path is.
        """
        found, rest = self.member(module, path[0], value and len(path) == 1) or (self.crates.get(path[0]), ())
        if not found:
            return None, (rest or path[:1]) + path[1:]
        path = path[1:]
        while path and not rest and isinstance(found, Module):
            if not (step := self.member(found, path[0], value and len(path) == 1)):
                break
            (found, rest), path = step, path[1:]
        return found, rest + path

    def member(self, module: Module, name: str, value: bool) -> tuple[Item | Module | None, tuple] | None:
        if name in ("self", "super", "crate"):
            while name == "crate" and module.parent:
                module = module.parent
            return (module.parent if name == "super" else module), ()
        for item in module.items:
            if item.name == name and (item.kind in VALUES) == value:
                return item, ()
        for imported, path, _ in module.imports:
            if imported == name:
                return (None, path) if path[0] == name else self.resolve(module, path, value)
        return None

    def impls(self) -> Iterator[Item]:
        modules = list(self.crates.values())
        for module in modules:
            modules += [item for item in module.items if isinstance(item, Module)]
            yield from (item for item in module.items if item.kind == "impl")
