"""Calls beside a commit that lasts, because all nodes are frozen."""

import contextlib
import os
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from helpers import dfsctl_json
from mount_cases import PATIENCE, until, without_retry
from objects import Objects


@contextlib.contextmanager
def waiting_in(case, call, path):
    """A thread waits in this call on a new file until the block ends. Yields the thread and an executor."""
    nodes = [server["pid"] for server in dfsctl_json("dev status")["servers"] if server["role"] == "chunk-server"]
    assert nodes
    content, file, threads = case.draw.randbytes(300_000), os.open(path, os.O_WRONLY | os.O_CREAT), []
    assert os.write(file, content) == len(content)

    def commit():
        threads.append(threading.current_thread())
        without_retry(call, file)

    def is_waiting():
        # A thread that sleeps in a call shows its number and arguments.
        shown = threads and Path(f"/proc/self/task/{threads[0].native_id}/syscall").read_text().split()
        return shown[1:2] == [hex(file)]

    with ThreadPoolExecutor() as pool:
        try:
            for node in nodes:
                os.kill(node, signal.SIGSTOP)
            done = pool.submit(commit)
            until(f"a thread in {call}", is_waiting)
            yield threads[0], pool
        finally:
            for node in nodes:
                os.kill(node, signal.SIGCONT)
        done.result()
    if call != "close":
        os.close(file)
    assert path.read_bytes() == content == Objects(case).get(f"busy/{path.name}")


def busy_mount(case):
    top = case.mount("mount", "--timeout", str(2 * PATIENCE)).path
    (top / "busy").mkdir()
    return top


def handled_signal_spares_fsync(case):
    top, handled = busy_mount(case), []
    case.callback(signal.signal, signal.SIGHUP, signal.signal(signal.SIGHUP, lambda number, _: handled.append(number)))
    with waiting_in(case, "fsync", top / "busy/file") as (thread, _):
        signal.pthread_kill(thread.ident, signal.SIGHUP)
        # The mount looks at the signals of a waiting caller several times a second.
        time.sleep(1)
    until("the handler", lambda: handled == [signal.SIGHUP])


def rename_passes_slow_close(case):
    top = busy_mount(case)
    (top / "other").mkdir()
    (top / "other/file").write_bytes(b"small")

    def others():
        (top / "other").rename(top / "moved")
        (top / "new").mkdir()
        return (top / "moved/file").read_bytes()

    with waiting_in(case, "close", top / "busy/file") as (_, pool):
        assert pool.submit(others).result(PATIENCE) == b"small"


CASES = [handled_signal_spares_fsync, rename_passes_slow_close]
