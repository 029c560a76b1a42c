"""Disks of 8 MiB/s and 150 operations a second, made of loop devices whose content is in memory.

A disk is two stacked devices. The file system is on the upper one, which merges adjacent blocks into one request, as
the queue of a real disk does. The limit is on the lower one. With a single device, each 4 KiB of a journal commit would
count as an operation. The limit comes before the memory that holds the content, so no cache lies behind it.

Under cgroup v1 the limit is a rule of the root group, because the journal and buffered writeback are charged to that
group. Under v2 the run has a group of its own, which is charged for writeback, but not for the journal.

As a program, this is the janitor of scripts/bench-disks.sh: at the end of its input it removes what the lines name.
"""

import contextlib
import errno
import fcntl
import os
import secrets
import struct
import sys
import time
from collections.abc import Iterator
from dataclasses import astuple, dataclass
from pathlib import Path

from servers import BenchError, output

MIB = 1 << 20
BYTES_PER_SECOND, OPERATIONS_PER_SECOND = 8 * MIB, 150
DISK_BYTES = 64 << 30
READ_AHEAD_KIB = 128
V1_ROOT, V2_ROOT = Path("/sys/fs/cgroup/blkio"), Path("/sys/fs/cgroup")
# From linux/loop.h.
LOOP_CONFIGURE, LOOP_CTL_ADD, LOOP_CTL_REMOVE = 0x4C0A, 0x4C80, 0x4C81
LO_FLAGS_AUTOCLEAR, LO_FLAGS_DIRECT_IO = 4, 16
# Far above the numbers that losetup hands out.
LOOP_NUMBERS = range(4096, 32768)
JANITOR_SECONDS = 60


@dataclass(frozen=True)
class Counters:
    """Requests that a disk has completed. Each read, write and flush is one operation."""

    reads: int
    read_bytes: int
    writes: int
    written_bytes: int
    flushes: int

    def __sub__(self, earlier: "Counters") -> "Counters":
        return Counters(*(now - then for now, then in zip(astuple(self), astuple(earlier), strict=True)))


def loop_control(request: int, number: int) -> None:
    with open("/dev/loop-control", "rb") as control:
        fcntl.ioctl(control, request, number)


def tell_janitor(kind: str, name: object) -> None:
    os.write(int(os.environ["LEDGER_FD"]), f"{kind} {name}\n".encode())


def set_limit(group: Path, number: int, is_limited: bool) -> None:
    device = Path(f"/sys/block/loop{number}/dev").read_text().strip()
    for unit, limit in (("bps", BYTES_PER_SECOND), ("iops", OPERATIONS_PER_SECOND)):
        for direction in ("read", "write"):
            if group == V1_ROOT:
                rule = f"{device} {limit if is_limited else 0}"
                (group / f"blkio.throttle.{direction}_{unit}_device").write_text(rule)
            else:
                (group / "io.max").write_text(f"{device} {direction[0]}{unit}={limit if is_limited else 'max'}")


def enter_control_group() -> Path:
    """Returns the group whose limits bind this process and its children."""
    if (V1_ROOT / "blkio.throttle.read_bps_device").exists():
        if ":blkio:/\n" not in Path("/proc/self/cgroup").read_text():
            raise BenchError(f"start it in the root group of blkio: echo $$ > {V1_ROOT}/cgroup.procs")
        return V1_ROOT
    controllers = V2_ROOT / "cgroup.subtree_control"
    if not controllers.exists():
        raise BenchError("this machine has neither the controller blkio of cgroup v1 nor cgroup v2")
    if not {"io", "memory"} <= set(controllers.read_text().split()):
        raise BenchError(f"limits need two controllers: echo +io +memory > {controllers}")
    group = V2_ROOT / f"dfs-bench-disks-{secrets.token_hex(8)}"
    tell_janitor("group", group)
    group.mkdir()
    (group / "cgroup.procs").write_text("0")
    return group


def attach(backing: int, flags: int) -> int:
    """Makes a loop device that stays attached until this process ends, and returns its number."""
    while True:
        number = secrets.choice(LOOP_NUMBERS)
        with contextlib.suppress(FileExistsError):
            loop_control(LOOP_CTL_ADD, number)
            break
    tell_janitor("loop", number)
    # struct loop_config, with only fd and info.lo_flags set.
    config = struct.pack("=I56xI240x", backing, flags | LO_FLAGS_AUTOCLEAR)
    fcntl.ioctl(os.open(f"/dev/loop{number}", os.O_RDWR), LOOP_CONFIGURE, config)
    return number


class Disk:
    def __init__(self, group: Path, folder: Path) -> None:
        self.group = group
        self.content = os.memfd_create("disk")
        os.ftruncate(self.content, DISK_BYTES)
        self.lower = attach(self.content, 0)
        self.upper = attach(os.open(f"/dev/loop{self.lower}", os.O_RDWR | os.O_DIRECT), LO_FLAGS_DIRECT_IO)
        Path(f"/sys/block/loop{self.upper}/queue/read_ahead_kb").write_text(str(READ_AHEAD_KIB))
        self.path = folder / f"disk{self.upper}"
        self.path.mkdir()

    def mount_new(self) -> None:
        """Inode tables and journal are zeros already, so nothing initializes them in the background."""
        device = f"/dev/loop{self.upper}"
        output(["mkfs.ext4", "-qF", "-E", "nodiscard,lazy_itable_init=1,lazy_journal_init=1", device])
        output(["mount", "-o", "noinit_itable", device, self.path])

    def erase(self) -> None:
        output(["umount", "--all-targets", f"/dev/loop{self.upper}"])
        os.ftruncate(self.content, 0)
        os.ftruncate(self.content, DISK_BYTES)

    def counters(self) -> Counters:
        fields = [int(field) for field in Path(f"/sys/block/loop{self.lower}/stat").read_text().split()]
        # On the lower device each flush is a request of its own, which the kernel also counts as a write.
        return Counters(fields[0], fields[2] * 512, fields[4] - fields[15], fields[6] * 512, fields[15])

    def sync(self) -> None:
        output(["sync", "--file-system", self.path])

    def open_files(self) -> Iterator[int]:
        for folder, _, names in os.walk(self.path):
            for file in (Path(folder, name) for name in names):
                with contextlib.ExitStack() as stack, contextlib.suppress(FileNotFoundError):
                    if file.is_file() and not file.is_symlink():
                        yield stack.enter_context(file.open("rb")).fileno()

    def drop_pages(self) -> None:
        """Folders and inodes stay cached."""
        self.sync()
        for file in self.open_files():
            os.posix_fadvise(file, 0, 0, os.POSIX_FADV_DONTNEED)

    def stored_bytes(self) -> int:
        """Of all files, without holes and preallocated space. ext4 reports that as a hole unless it is cached."""
        self.drop_pages()
        return sum(map(data_bytes, self.open_files()))


def data_bytes(file: int) -> int:
    total = end = 0
    while True:
        try:
            start = os.lseek(file, end, os.SEEK_DATA)
            end = os.lseek(file, start, os.SEEK_HOLE)
        except OSError as error:
            if error.errno != errno.ENXIO:
                raise
            return total
        total += end - start


class DiskPool:
    """Keeps its devices attached for the whole run, so that no other program gets one that the janitor will remove."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.group = enter_control_group()
        self.unused: list[Disk] = []

    @contextlib.contextmanager
    def take(self, count: int) -> Iterator[list[Disk]]:
        """Empty disks, which are not limited yet."""
        disks = [self.unused.pop() if self.unused else Disk(self.group, self.folder) for _ in range(count)]
        for disk in disks:
            disk.mount_new()
        yield disks
        for disk in disks:
            disk.erase()
        self.unused += disks

    def describe(self) -> str:
        version = "cgroup v1" if self.group == V1_ROOT else "cgroup v2, which does not limit the journal"
        return f"{BYTES_PER_SECOND // MIB} MiB/s and {OPERATIONS_PER_SECOND} operations a second each ({version})"


@contextlib.contextmanager
def limited(disks: list[Disk]) -> Iterator[None]:
    for disk in disks:
        set_limit(disk.group, disk.lower, True)
    try:
        yield
    finally:
        for disk in disks:
            set_limit(disk.group, disk.lower, False)


def remove(kind: str, name: str, deadline: float) -> None:
    """Devices and groups are busy until the kernel has ended the run's processes and mounts."""
    while True:
        try:
            if kind == "loop":
                loop_control(LOOP_CTL_REMOVE, int(name))
            elif Path(name).exists():
                Path(name).rmdir()
            return
        except OSError as error:
            if error.errno != errno.EBUSY or time.monotonic() > deadline:
                raise
            time.sleep(0.05)


def clean_up() -> bool:
    """Returns whether all is gone."""
    ledger = [line.split() for line in sys.stdin]
    # An unmount is slow under the limit, and a device that cannot be removed must not keep it.
    for kind, name in ledger:
        if kind == "loop" and V1_ROOT.exists():
            with contextlib.suppress(OSError):
                set_limit(V1_ROOT, int(name), False)
    deadline = time.monotonic() + JANITOR_SECONDS
    errors = []
    for kind, name in reversed(ledger):
        try:
            remove(kind, name, deadline)
        except OSError as error:
            errors.append(f"error: {kind} {name} is left behind: {error}\n")
    sys.stderr.writelines(errors)
    return not errors


if __name__ == "__main__":
    sys.exit(0 if clean_up() else 1)
