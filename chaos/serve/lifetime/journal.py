"""What happened in a life, and how a life ends early."""

import subprocess
import time
from collections.abc import Callable
from pathlib import Path

BEGAN = time.monotonic()
FILE = Path("history.log")
TRANSCRIPT = Path("transcript.log")


class BrokenPromise(Exception):
    """The programs have broken a rule of life.py."""


class DeadEnd(Exception):
    """Nothing that the programs print leads on."""


def note(event: str) -> None:
    with FILE.open("a") as file:
        file.write(f"{time.monotonic() - BEGAN:5.1f} {event}\n")
    transcribe(f"== {event}")


def transcribe(text: str) -> None:
    with TRANSCRIPT.open("a") as file:
        file.write(f"[{time.monotonic() - BEGAN:5.1f}] {text.rstrip()}\n")


def attempt(*command: object, seconds: float = 120, **variables: str) -> subprocess.CompletedProcess[str]:
    """Runs a command that may fail or hang, and keeps what it said."""
    settings = [f"{name}={value}" for name, value in variables.items()]
    words = ["env", *settings, "timeout", "-k", "5", str(seconds), *map(str, command)]
    done = subprocess.run(words, capture_output=True, text=True, stdin=subprocess.DEVNULL, errors="replace")
    transcribe(f"$ {' '.join(map(str, command))} -> {done.returncode}\n{done.stdout[:6000]}{done.stderr[-4000:]}")
    return done


def within(seconds: float, holds: Callable[[], object], pause: float = 0.1) -> bool:
    deadline = time.monotonic() + seconds
    while not holds():
        if time.monotonic() > deadline:
            return False
        time.sleep(pause)
    return True


def one_line(text: str, limit: int = 500) -> str:
    return " ".join(text.split())[-limit:]
