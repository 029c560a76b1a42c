"""What a program sees of the changes by another mount."""

import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from helpers import dfsctl_json, run
from mount_cases import MIB, ROUNDS, until
from objects import Objects


def close_to_open(case):
    ours, theirs = case.mount("a"), case.mount("b").path / "f"
    (ours.path / "f").write_bytes(b"first")
    for number in range(15 * ROUNDS):
        (ours.path / "f").unlink()
        # So the change feed is no earlier than the open.
        ours.process.send_signal(signal.SIGSTOP)
        theirs.write_bytes(content := b"x" * (1 + number))
        ours.process.send_signal(signal.SIGCONT)
        assert (ours.path / "f").read_bytes() == content


def open_while_replaced(case):
    """This user cannot read the version that a lookup has found, once it is replaced."""
    objects, path = Objects(case), case.mount("mount", "--config", case.writer()).path / "f"
    contents = [bytes([number % 256]) * (1 + number) for number in range(100 * ROUNDS)]
    objects.put("f", contents[0])
    with ThreadPoolExecutor(4) as pool:
        puts = [pool.submit(objects.put, "f", content) for content in contents]
        while not all(put.done() for put in puts):
            assert path.read_bytes() in contents
        for put in puts:
            put.result()
    assert path.read_bytes() == objects.get("f")


def reader_reads_on(case):
    content = case.draw.randbytes(5 * MIB)
    ours, theirs = case.mount("a").path / "f", case.mount("b").path / "f"
    writer = case.open(theirs, os.O_WRONLY | os.O_CREAT)
    writer.write(content)
    os.fsync(writer)
    version = dfsctl_json("stat", f"{case.source}/f")["version"]
    with ours.open("rb") as reader:
        for _ in range(3):
            os.pwrite(writer.fileno(), case.draw.randbytes(100), len(content) - 100)
            os.fsync(writer)
        until("the change feed", lambda: ours.stat().st_mtime_ns == theirs.stat().st_mtime_ns)
        # For 40 s the SDK reads by the plan of the open. Then it needs the version.
        dfsctl_json("stat --version", version, f"{case.source}/f")
        if ROUNDS > 1:
            time.sleep(45)
        assert reader.read() == content and os.fstat(reader.fileno()).st_size == len(content)


def open_log_is_followed(case):
    """It takes one period of the mount's commits."""
    objects = Objects(case)
    objects.put("log", b"first\n")
    ours, theirs, shown = case.mount("a").path / "log", case.mount("b").path / "log", Path("shown")
    with shown.open("wb") as output:
        case.start("tail", "-f", "--sleep-interval=0.2", theirs, stdout=output)
    until("tail's start", lambda: shown.read_bytes() == b"first\n")
    case.open(ours, os.O_WRONLY | os.O_APPEND).write(b"second\n")
    until("the line in tail's output", lambda: shown.read_bytes() == b"first\nsecond\n")
    assert objects.get("log") == b"first\nsecond\n" and objects.keys() == ["log"]


def bound_file_is_current(case):
    """As Kubernetes' subPath mounts one file."""
    objects, bound = Objects(case), Path("bound").absolute()
    objects.put("conf", b"first")
    bound.touch()
    run("mount", "-n", "--bind", case.mount("mount").path / "conf", bound)
    case.detach_at_end(bound)
    for content in [b"first", b"a longer one", b"of equal len", b"short"]:
        objects.put("conf", content)
        assert bound.read_bytes() == content
    objects.put("conf", b"theirs")
    with bound.open("ab") as file:
        file.write(b", ours")
    assert objects.get("conf") == b"theirs, ours" and objects.keys() == ["conf"], objects.keys()


def open_file_keeps_content_until_reopened(case):
    objects = Objects(case)
    objects.put("f", b"old")
    path = case.mount("mount").path / "f"
    with path.open("rb", buffering=0) as reader:
        objects.put("f", b"a new one")
        assert path.read_bytes() == b"a new one" and reader.read() == b"old"
    with path.open("rb") as reader:
        objects.put("f", b"the last")
        assert Path(f"/dev/fd/{reader.fileno()}").read_bytes() == b"a new one"


def strict_knows_new_names(case):
    objects, top = Objects(case), case.mount("mount", "--strict").path
    for number in range(10 * ROUNDS):
        assert not (top / str(number)).exists() and len(os.listdir(top)) <= number
        objects.put(str(number), b"new")
        assert (top / str(number)).stat().st_size == 3


CASES = [
    *[close_to_open, open_while_replaced, reader_reads_on, open_file_keeps_content_until_reopened],
    *[bound_file_is_current, strict_knows_new_names],
]
