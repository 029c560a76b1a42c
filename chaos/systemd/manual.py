"""Takes commands from the manual and from what dfsctl prints, so that the walk cannot drift from either."""

import re
from pathlib import Path

from machines import until

TOP = Path(__file__).resolve().parents[2]


def blocks(page, tree=TOP):
    text = (tree / "docs" / page).read_text()
    for found in re.finditer(r"^ *```(\w*)\n(.*?)^ *```", text, re.S | re.M):
        if found[1] != "mermaid":
            yield [re.sub(r"\s{2,}#.*", "", line).strip() for line in found[2].splitlines() if line.strip()]


def block(page, words, tree=TOP):
    """The lines of the first code block that has these words."""
    found = [lines for lines in blocks(page, tree) if any(words in line for line in lines)]
    assert found, f"docs/{page} has no code block with {words!r}"
    return found[0]


def split_prompt(line):
    found = re.fullmatch(r"(?:(\w)\w*# +)?(?:sudo )?(.*)", line)
    return found[1], found[2]


def command(page, words):
    return next(split_prompt(line)[1] for line in block(page, words) if words in line)


def printed(text, start):
    """The first command in a program's output that begins so."""
    found = re.search(rf"({re.escape(start)}[^`\n]*)", text)
    assert found, f"no `{start}` in:\n{text}"
    return found[1].strip()


def quoted(page, start):
    """The same for a command in a sentence of a page."""
    return printed((TOP / "docs" / page).read_text(), start)


def follow(lines, machines, most):
    """Gives each line on the machine that its prompt names, as an operator with a terminal on each does.

    TOKEN and FINGERPRINT are copied from the output of earlier lines. Returns all that was printed.
    """
    assert len(lines) <= most, f"{len(lines)} commands, and at most {most} are allowed: {lines}"
    said, joins = "", []
    for name, line in map(split_prompt, lines):
        assert name in machines, f"no prompt says where to run `{line}`"
        if line.startswith("dfsctl join TOKEN"):
            offered = printed(said[said.index(f"On {name}.example") :], "dfsctl join ")
            assert offered.split()[3:] == line.split()[3:], f"the page has `{line}`, and dfsctl printed `{offered}`"
            joins.append(machines[name].start(offered))
        elif line.startswith("dfsctl cluster approve"):
            assert line.count("FINGERPRINT") == len(joins), line
            for join in joins:
                line = line.replace("FINGERPRINT", fingerprint(join), 1)
            said += machines[name].run(line).text
            while joins:
                said += joins.pop().wait().text
        else:
            said += machines[name].run(line).text
    assert not joins, "a join was never approved"
    return said


def fingerprint(join):
    def has_asked():
        assert join.process.poll() is not None or re.search(r"cluster approve \w+\n", join.text), join.text

    until(f"the fingerprint of `{join.title}`", has_asked)
    return printed(join.text, "dfsctl cluster approve ").split()[-1]
