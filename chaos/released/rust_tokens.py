"""Rust source as token trees, and the expansion of `macro_rules!` on them."""

import re
from dataclasses import dataclass

TOKEN = re.compile(
    r"""(?P<skipped>\s+|//[^\n]*|/\*.*?\*/)
    |b?r(?P<hashes>\#*)".*?"(?P=hashes)
    |[bc]?"(?:\\.|[^"\\])*"
    |b?'(?:\\[^']*'?|[^'\\])'
    |'?\w+|::|->|=>|.""",
    re.S | re.X,
)
CLOSING = {"(": ")", "[": "]", "{": "}"}


@dataclass
class Group:
    """The tokens between two brackets."""

    bracket: str
    tokens: list


def parse(source: str) -> list:
    """Strings and groups. Comments are dropped, those for rustdoc too."""
    stack = [Group("", [])]
    for match in TOKEN.finditer(source):
        token = match[0]
        if token in CLOSING:
            stack.append(Group(token, []))
            stack[-2].tokens.append(stack[-1])
        elif token in CLOSING.values():
            stack.pop()
        elif not match["skipped"]:
            stack[-1].tokens.append(token)
    (root,) = stack
    return root.tokens


def text(tokens: list) -> str:
    words = [t.bracket + text(t.tokens) + CLOSING[t.bracket] if isinstance(t, Group) else t for t in tokens]
    return re.sub(r" ?(::|<) ?| (?=[,;:>(])|(?<=[&?]) ", r"\1", " ".join(words)).replace("->(", "-> (")


def is_group(token, bracket: str) -> bool:
    return isinstance(token, Group) and token.bracket == bracket


def split(tokens: list, separator: str) -> list[list]:
    """Splits at the separators that are outside of `<>`. Empty parts are dropped."""
    parts, depth = [[]], 0
    for token in tokens:
        depth += (token == "<") - (token == ">")
        if token == separator and depth == 0:
            parts.append([])
        else:
            parts[-1].append(token)
    return [part for part in parts if part]


def before(tokens: list, token: str) -> tuple[list, list]:
    """What stands before and after the first such token."""
    at = tokens.index(token) if token in tokens else len(tokens)
    return tokens[:at], tokens[at + 1 :]


def generics(tokens: list) -> tuple[list[list], list]:
    """The parameters in a leading `<>`, and the rest."""
    depth = 0
    for at, token in enumerate(tokens):
        depth += (token == "<") - (token == ">")
        if depth == 0:
            return (split(tokens[1:at], ","), tokens[at + 1 :]) if at else ([], tokens)
    return [], tokens


def expand(rules: list, arguments: list) -> list:
    """What a macro with these rules makes of the arguments."""
    for pattern, _, body in split(rules, ";"):
        bindings = {}
        if _match(pattern.tokens, arguments, bindings) == []:
            return _substitute(body.tokens, bindings)
    raise ValueError(f"no rule of the macro matches {text(arguments)}")


def _repetition(tokens: list) -> tuple[list, list, list]:
    """Takes `$(BODY) SEPARATOR * REST` apart."""
    end = 2 if tokens[2] in ("*", "+", "?") else 3
    return tokens[1].tokens, tokens[2:end], tokens[end + 1 :]


def _match(pattern: list, tokens: list, bindings: dict) -> list | None:
    """The tokens that are left, or None. A name is bound to its tokens, and in a repetition to a tuple of those."""
    while pattern and tokens is not None:
        if pattern[:2] == ["#", Group("[", parse("doc = $meaning:literal"))]:
            # `parse` has dropped the comment that this stands for.
            bindings["meaning"], pattern = ['""'], pattern[2:]
        elif pattern[0] == "$" and is_group(pattern[1], "("):
            body, separator, pattern = _repetition(pattern)
            rounds = []
            while (rest := _match(body, tokens, found := {})) is not None:
                rounds.append(found)
                tokens = rest[len(separator) :] if rest[: len(separator)] == separator else rest
            bindings |= {name: tuple(found[name] for found in rounds) for name in (rounds[0] if rounds else ())}
        elif not tokens:
            return None
        elif pattern[0] == "$":
            name, kind, pattern = pattern[1], pattern[3], pattern[4:]
            whole = tokens[:1] if kind in ("ident", "literal", "tt") else split(split(tokens, ",")[0], ";")[0]
            bindings[name], tokens = whole, tokens[len(whole) :]
        elif isinstance(pattern[0], Group):
            same = (
                is_group(tokens[0], pattern[0].bracket) and _match(pattern[0].tokens, tokens[0].tokens, bindings) == []
            )
            pattern, tokens = pattern[1:], tokens[1:] if same else None
        else:
            pattern, tokens = pattern[1:], tokens[1:] if pattern[0] == tokens[0] else None
    return tokens


def _substitute(body: list, bindings: dict) -> list:
    result = []
    while body:
        if body[0] == "$" and is_group(body[1], "("):
            inner, separator, body = _repetition(body)
            names = [n for n in re.findall(r"\$ (\w+)", text(inner)) if isinstance(bindings.get(n), tuple)]
            for index, values in enumerate(zip(*(bindings[name] for name in names), strict=True)):
                result += separator if index else []
                result += _substitute(inner, bindings | dict(zip(names, values, strict=True)))
        elif body[0] == "$":
            result, body = result + bindings.get(body[1], [body[1]]), body[2:]
        else:
            first, body = body[0], body[1:]
            result.append(
                Group(first.bracket, _substitute(first.tokens, bindings)) if isinstance(first, Group) else first
            )
    return result
