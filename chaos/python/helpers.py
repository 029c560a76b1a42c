"""What the Python scenarios share: commands, dfsctl, and waiting. It needs only the standard library.

chaos/src/python.rs starts the scripts. By hand, set PYTHONPATH to this folder, DFSCTL to the program, and DFSCTL_CONFIG
to the dfsctl.toml of a development cluster.
"""

import json
import os
import shlex
import subprocess
import time

DFSCTL = os.environ.get("DFSCTL", "dfsctl")


def checked(*command, code=0, **options):
    """Returns the completed process, which must have this exit code. With None, any is right."""
    done = subprocess.run([str(word) for word in command], capture_output=True, **options)
    if code not in (None, done.returncode):
        said = done.stdout[-2000:] + done.stderr[-4000:]
        said = said if isinstance(said, str) else said.decode(errors="replace")
        raise AssertionError(f"{done.args}: exit {done.returncode}, not {code}\n{said}")
    return done


def run(*command, **options):
    """The standard output of `checked`."""
    return checked(*command, **options).stdout


def dfsctl(line, *words, wrapper=(), **options):
    """As `checked`. The line is split as a shell does it, and each further word is one argument."""
    return checked(*wrapper, DFSCTL, *shlex.split(line), *words, text=True, stdin=subprocess.DEVNULL, **options)


def dfsctl_json(line, *words, **options):
    return result_of(dfsctl(f"--output json {line}", *words, **options))


def result_of(done):
    """A command that fails may print none."""
    return json.loads(done.stdout or "{}")


def until(what, check, seconds=90, pause=0.1, tolerated=()):
    """Returns the first true result of the check. An exception of a tolerated class counts as false."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            if last := check():
                return last
        except tolerated as error:
            last = error
        assert time.monotonic() < deadline, f"waited {seconds} s for {what}: {last}"
        time.sleep(pause)
