"""Writes COMMIT/api.rs: a program that uses the items of a release's SDK which its guide and its examples name.

    api.py COMMIT

It reads the sources of COMMIT and compiles nothing.
"""

import io
import re
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path

from rust_items import VALUES, Item, Module, Workspace, attributes, items
from rust_tokens import Group, before, generics, is_group, split, text

HERE = Path(__file__).resolve().parent
# The SDK, and each crate of which it exports an item or names one in a signature.
PACKAGES = ["dfs-client", "dfs-types", "dfs-proto", "chunk-format", "admission", "transport"]
# Callers build these with `..Default::default()`, as the SDK's documentation asks, so they may gain fields.
DOCUMENTS = ["docs/guides/sdk.md", "examples/*.rs", "client/src/lib.rs"]
OPEN_STRUCTS = re.compile(r"dfs_client::(\w+Options|Listing|Condition)")
GENERATED = "dfs_proto::v1::"
ELIDED_LIFETIME = re.compile(r"&(?!')|'_\b")
DERIVED = {"Debug": "std::fmt::Debug", "Hash": "std::hash::Hash", "Error": "std::error::Error"}
DERIVED |= {"Serialize": "serde::Serialize", "Deserialize": "serde::de::DeserializeOwned"}
DERIVED |= {name: name for name in ("Clone", "Copy", "Default", "PartialEq", "Eq", "PartialOrd", "Ord")}
HEADER = """\
// Made by chaos/released/api.py from the sources of {commit}. Each line uses one documented item as it was released.
// If one stops compiling, today's code broke the release's users: repair the code, and leave this file as it is.
"""

# The name of an item, and items that compile only if the named one is as it was.
Check = tuple[str, str]


class Unnameable(Exception):
    """Other crates have no path for this type or trait."""


@dataclass
class Scope:
    """A place in the sources, with the generic parameters and the `Self` that hold there."""

    workspace: Workspace
    module: Module
    parameters: list = field(default_factory=list)
    bounds: list = field(default_factory=list)
    own: str = "Self"
    associated: dict = field(default_factory=dict)

    def enter(self, head: list) -> tuple["Scope", list]:
        """The scope inside `<PARAMETERS> REST where BOUNDS`, and the rest."""
        parameters, rest = generics(head)
        rest, bounds = before(rest, "where")
        parameters = self.parameters + [split(parameter, "=")[0] for parameter in parameters]
        return replace(self, parameters=parameters, bounds=self.bounds + split(bounds, ",")), rest

    def names(self) -> list[str]:
        return [parameter[parameter[0] == "const"] for parameter in self.parameters]

    def absolute(self, tokens: list) -> str:
        """The tokens with paths that are valid in another crate."""
        return text(self.rewritten(tokens))

    def rewritten(self, tokens: list) -> list:
        result = []
        while tokens:
            first, end = tokens[0], 1
            if isinstance(first, Group):
                first = Group(first.bracket, self.rewritten(first.tokens))
            elif first.isidentifier() and result[-1:] != ["::"] and tokens[1:2] not in (["="], [":"]):
                while tokens[end : end + 1] == ["::"]:
                    end += 2
                first = self.path(tuple(tokens[:end:2]))
            elif first == "Self":
                first = self.own
            result, tokens = [*result, first], tokens[end:]
        return result

    def path(self, path: tuple) -> str:
        if path[0] == "Self":
            return "::".join((self.own, *path[1:]))
        if path[0] in self.names():
            return "::".join(path)
        found, rest = self.workspace.resolve(self.module, path, value=path[-1].isupper())
        if found and found not in self.workspace.paths:
            if found.kind in ("const", "type") and found.head[0] != "<":
                definition = replace(self, module=found.module).absolute(before(found.head, "=")[1])
                return f"({definition})" if found.kind == "const" else definition
            raise Unnameable(found.name)
        return "::".join((name_of(self.workspace, found), *rest) if found else rest)

    def function(self, arguments: list[str], result: str, body: str, qualifiers: str = "", name: str = "f") -> str:
        ordered = sorted(self.parameters, key=lambda parameter: not parameter[0].startswith("'"))
        parameters = f"<{', '.join(map(self.absolute, ordered))}>" if ordered else ""
        bounds = f" where {', '.join(map(self.absolute, self.bounds))}" if self.bounds else ""
        result = f" -> {result}" if result else ""
        return f"{qualifiers}fn {name}{parameters}({', '.join(arguments)}){result}{bounds} {{ {body} }}"


def name_of(workspace: Workspace, found: Item | Module) -> str:
    """The shortest public path, in the item's own crate if it has one there."""
    root = found if isinstance(found, Module) else found.module
    while root.parent:
        root = root.parent
    return min(workspace.paths[found], key=lambda path: (not path.startswith(root.name), path.count("::"), path))


def with_lifetime(kind: str, lifetime: str) -> str:
    return ELIDED_LIFETIME.sub(lambda elided: f"&{lifetime} " if elided[0] == "&" else lifetime, kind)


def call(scope: Scope, item: Item, path: str) -> str:
    """A function with the signature of the item, which calls it."""
    scope, (parameters, *result) = scope.enter(item.head)
    result, types = scope.absolute(result[1:]), []
    for parameter in split(parameters.tokens, ","):
        pattern, declared = before(parameter, ":")
        kind = scope.absolute(declared or [*(pattern[:-1] if pattern[0] == "&" else []), "Self"])
        if pattern[-1] == "self" and re.match(r"&(?!')", kind) and ELIDED_LIFETIME.search(result):
            # An elided lifetime of the result is that of `self`.
            kind, result = f"&'s {kind[1:]}", with_lifetime(result, "'s")
            scope = replace(scope, parameters=[["'s"], *scope.parameters])
        types.append(kind)
    body, qualifiers = f"{path}({', '.join(f'a{at}' for at in range(len(types)))})", " ".join([*item.qualifiers, ""])
    if "async" in item.qualifiers and (scope.parameters or any("impl " in kind for kind in types)):
        body += ".await"
    elif "async" in item.qualifiers:
        # Callers spawn these futures. Whether a generic one is `Send` depends on its arguments.
        result, qualifiers = f"impl Future<Output = {result or '()'}> + Send", ""
    return scope.function([f"a{at}: {kind}" for at, kind in enumerate(types)], result, body, qualifiers)


def value(scope: Scope, item: Item, path: str) -> str:
    if item.kind == "fn":
        return call(scope, item, path)
    kind = with_lifetime(scope.absolute(before(item.head[1:], "=")[0]), "'static")
    if item.kind == "static":
        return scope.function([], f"&'static {kind}", f"&{path}")
    return scope.function([], kind, path)


def fields(scope: Scope, tokens: list, named: bool) -> Iterator[tuple[str, bool, list]]:
    """Name or number, whether it is `pub`, and type."""
    for number, part in enumerate(split(tokens, ",")):
        _, public, rest = attributes(part)
        yield (rest[0], public, rest[2:]) if named else (str(number), public, rest)


def literal(scope: Scope, path: str, members: list) -> str:
    arguments = [f"a{at}: {scope.absolute(kind)}" for at, (_, _, kind) in enumerate(members)]
    values = "".join(f"{name}: a{at}, " for at, (name, _, _) in enumerate(members))
    return scope.function(arguments, scope.own, f"{path} {{ {values}}}")


def data_type(scope: Scope, item: Item, path: str) -> Iterator[Check]:
    scope, rest = scope.enter(item.head)
    scope.own = path + (f"<{', '.join(scope.names())}>" if scope.parameters else "")
    if item.kind == "type":
        # An alias in the generated module names a message, which the sources do not declare.
        module = GENERATED if path.startswith(GENERATED) else ""
        yield path, scope.function([f"v: {scope.own}"], module + scope.absolute(rest[1:]), "v")
        return
    derives = re.findall(r"\w+(?=[,)])", "".join(re.findall(r"\[derive(\(.*?\))", item.attributes)))
    if traits := " + ".join(sorted(DERIVED[name] for name in derives if name in DERIVED)):
        bounds = [[name, ":", traits] for name, *_ in scope.parameters if name[0].isupper()]
        bounded = replace(scope, bounds=scope.bounds + bounds)
        yield f"{path}: derived", bounded.function([f"v: {scope.own}"], f"impl {traits}", "v")
    if item.kind == "enum":
        for name, *shape in (attributes(part)[2] for part in split(item.body, ",")):
            group = shape[0] if shape and isinstance(shape[0], Group) else Group("{", [])
            yield (
                f"{path}::{name}",
                literal(scope, f"{path}::{name}", [*fields(scope, group.tokens, is_group(group, "{"))]),
            )
        return
    members = [*fields(scope, item.body or (rest[0].tokens if rest else []), item.body is not None)]
    for name, _, kind in (member for member in members if member[1]):
        yield (
            f"{path}.{name}",
            scope.function([f"s: &mut {scope.own}", f"v: {scope.absolute(kind)}"], "", f"s.{name} = v"),
        )
    if (
        all(public for _, public, _ in members)
        and not OPEN_STRUCTS.fullmatch(path)
        and "non_exhaustive" not in item.attributes
    ):
        yield f"{path} {{}}", literal(scope, path, members)


def trait(scope: Scope, item: Item, path: str) -> Iterator[Check]:
    scope, supertraits = scope.enter(item.head)
    user = replace(scope, parameters=[*scope.parameters, ["S", ":", path]], own="S")
    required = []
    for member in items(item.body):
        name = f"{path}::{member.name}"
        if member.kind == "type":
            yield name, user.function([f"v: S::{member.name}"], "", "")
            continue
        yield name, value(user, member, f"<S as {path}>::{member.name}")
        if member.kind == "fn" and member.body is None:
            inner, (parameters, *result) = scope.enter(member.head)
            arguments = [inner.absolute(p) if ":" in p else text(p) for p in split(parameters.tokens, ",")]
            returned = inner.absolute(result[1:])
            body = "async { loop {} }" if returned.startswith("impl Future") else "loop {}"
            required.append(inner.function(arguments, returned, body, name=member.name))
    if all(token in (":", "+", "Send", "Sync", "'static") for token in supertraits):
        yield f"impl {path}", f"struct S; impl {path} for S {{ {' '.join(required)} }}"


def impl(scope: Scope, item: Item) -> Iterator[Check]:
    scope, rest = scope.enter(item.head)
    implemented, own = before(rest, "for") if "for" in rest else ([], rest)
    scope.own, members = scope.absolute(own), [*items(item.body)]
    if not implemented:
        for member in (member for member in members if member.public):
            name = f"{scope.own.split('<')[0]}::{member.name}"
            try:
                yield name, value(scope, member, f"<{scope.own}>::{member.name}")
            except Unnameable as error:
                print(f"{name} is left out: its signature has the private type {error}", file=sys.stderr)
    elif (bound := scope.absolute(implemented)) != "Drop":
        name = f"{scope.own}: {bound}"
        for member in (member for member in members if member.kind == "type" and "Self" not in member.head):
            binding = f"{member.name} = {scope.absolute(member.head[1:])}>"
            bound = f"{bound[:-1]}, {binding}" if bound.endswith(">") else f"{bound}<{binding}"
        own, bound = with_lifetime(scope.own, "'static"), with_lifetime(bound, "'static")
        yield name, scope.function([f"v: {own}"], f"impl {bound}", "v")


def checks(workspace: Workspace) -> Iterator[Check]:
    for found, paths in workspace.paths.items():
        path = name_of(workspace, found)
        yield from ((other, f"use {other} as _;") for other in paths if other != path or found.kind not in VALUES)
        if isinstance(found, Module):
            continue
        scope = Scope(workspace, found.module)
        if found.kind in VALUES:
            yield path, value(scope, found, path)
        else:
            yield from (trait if found.kind == "trait" else data_type)(scope, found, path)
    for item in workspace.impls():
        try:
            yield from impl(Scope(workspace, item.module), item)
        except Unnameable:
            continue


def program(tree: Path) -> dict[str, str]:
    """The lines of the program, each with the name of its item."""
    return {f"const _: () = {{ {code} }};": name for name, code in sorted(checks(Workspace(tree, PACKAGES)))}


def is_documented(name: str, words: set[str]) -> bool:
    """The item's own name must occur, and so must the type to which it belongs."""
    crate, *path = re.split(r"<|: ", name.removeprefix("impl "))[0].split("::")
    types = [part for part in path[:-1] if part[0].isupper()]
    return crate == "dfs_client" and bool(path) and words.issuperset([*types, path[-1]])


def record(commit: str) -> None:
    archived = subprocess.run(["git", "archive", commit], cwd=HERE.parents[1], check=True, stdout=subprocess.PIPE)
    with tempfile.TemporaryDirectory() as tree:
        with tarfile.open(fileobj=io.BytesIO(archived.stdout)) as archive:
            archive.extractall(tree, [m for m in archive if m.name.endswith((".rs", ".md", ".toml"))], filter="data")
        lines = program(Path(tree))
        files = [file for pattern in DOCUMENTS for file in Path(tree).glob(pattern)]
        words = {word for file in files for word in re.findall(r"\w+", file.read_text())}
    kept = [line for line, name in lines.items() if is_documented(name, words)]
    (HERE / commit).mkdir(exist_ok=True)
    (HERE / commit / "api.rs").write_text(HEADER.format(commit=commit) + "".join(f"{line}\n" for line in kept))


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    record(sys.argv[1])
