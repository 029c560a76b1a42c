"""What a release answered about the data that it had written, and the comparison with today's responses.

responses.py PROGRAMS CLUSTER RECORDED    runs each command of a recorded responses.json, and fails on a difference
"""

import hashlib
import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from programs import Programs

# Fields that describe the running cluster or the present time, and not the stored data.
VOLATILE = {"position", "worst_chunk", "kept_until", "downloads", "last_used_at", "session_file", "expires_at"}
# Each start of a chunk server scrubs these few chunks again.
VOLATILE |= {"verified_at"}
# An invitation ends, and a backup lacks the record of its own success.
VOLATILE |= {"invitation_expires_at", "last_success"}


def stable(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: stable(inner) for key, inner in value.items() if key not in VOLATILE}
    return [stable(inner) for inner in value] if isinstance(value, list) else value


def response(programs: Programs, command: list[str]) -> dict[str, Any]:
    """The exit code of a refusal, or else the JSON document or the hash of the content."""
    done = programs.run(*command)
    if done.returncode != 0:
        return {"exit": done.returncode, "error": done.stderr.decode()}
    if "json" in command:
        return {"exit": 0, "json": stable(json.loads(done.stdout))}
    return {"exit": 0, "sha256": hashlib.sha256(done.stdout).hexdigest()}


def differences(recorded: Any, today: Any, path: str = "") -> Iterator[str]:
    """Objects may have gained fields. Everything else must be equal."""
    if isinstance(recorded, dict) and isinstance(today, dict):
        for key, inner in recorded.items():
            yield from differences(inner, today.get(key, "(missing)"), f"{path}.{key}")
    elif isinstance(recorded, list) and isinstance(today, list) and len(recorded) == len(today):
        for index, (old, new) in enumerate(zip(recorded, today, strict=True)):
            yield from differences(old, new, f"{path}[{index}]")
    elif recorded is None and isinstance(today, str) and ".versions[" in path and path.endswith(".owner_name"):
        # The releases did not name the authors of versions.
        return
    elif recorded != today:
        yield f"{path} was {recorded!r} and is {today!r}"


def expected(programs: Programs, entry: dict[str, Any]) -> dict[str, Any]:
    """One response was an exposure: the key for the prefix `two` read `two-blocks`. unfinished.py uses that key."""
    key_file, command = programs.cluster / "prefix.env", entry["command"]
    if "--user" in command and key_file.exists():
        secret = command[command.index("--user") + 1].split(":")[1]
        if secret in key_file.read_text() and command[-1].endswith("/two-blocks"):
            return {"exit": 22}
    return entry["response"]


def main(folder: str, cluster: str, recorded: str) -> None:
    programs = Programs(Path(folder), Path(cluster))
    entries = json.loads(Path(recorded).read_text())
    wrong = []
    for entry in entries:
        today = response(programs, entry["command"])
        for difference in differences(expected(programs, entry), today):
            wrong.append(f"{' '.join(entry['command'])}: {difference} {today.get('error', '')}")
    if wrong:
        sys.exit("\n".join(wrong))
    print(f"  {len(entries)} responses are as recorded")


if __name__ == "__main__":
    main(*sys.argv[1:])
