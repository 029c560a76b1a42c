"""Measures four FUSE clients in one run, and writes the tables of docs/reference/performance.md.

scripts/bench-mount.sh starts it. SCALE=0.05 makes a short run. That, or a quick build, leaves the document as it is.
"""

import filecmp
import json
import os
import random
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

from mount_clients import BUCKET, Client, Dfsctl, Rclone, S3fs, Weed, version_of
from results import describe_machine
from servers import ADDRESS, START_SECONDS, BenchError, Certificate, Distribute, SeaweedFS, output

DOCUMENT = Path(__file__).resolve().parents[2] / "docs/reference/performance.md"
SCALE = float(os.environ.get("SCALE") or "1")
LARGE_MIB, LISTED, UNPACKED, SYNCED = (max(1, round(count * SCALE)) for count in (256, 10_000, 2_000, 400))
# A change that is not seen after this many seconds has no figure.
CHANGE_PATIENCE = 10
# One read takes under a second, and single passes differ by a fifth.
READ_PASSES = 5
NATIVE = "dfsctl put, get, watch"

WRITE, READ = f"write {LARGE_MIB} MiB, MiB/s", f"read {LARGE_MIB} MiB, MiB/s"
LIST, UNPACK = f"cold `ls -l` of {LISTED:,} files, files/s", f"`tar x` of {UNPACKED:,} files, files/s"
EDIT, CHANGE = f"4 KiB changed in {LARGE_MIB} MiB, MiB sent", "a change seen on another mount, ms"
SYNC = f"`rsync -a` of {SYNCED:,} files, log entries a file"
# The row, the other column, and the bound of our figure divided by its figure. Without a column it bounds our figure.
TARGETS: list[tuple[str, str | None, str, float]] = [
    (WRITE, NATIVE, "at least", 0.7),
    (READ, NATIVE, "at least", 0.7),
    (LIST, S3fs.name, "at least", 5),
    (LIST, Weed.name, "at least", 0.5),
    (UNPACK, S3fs.name, "at least", 2),
    (UNPACK, Weed.name, "at least", 0.7),
    (SYNC, None, "at most", 3.2),
    (EDIT, Rclone.name, "at most", 0.02),
    (CHANGE, NATIVE, "at most", 2),
]

Column = dict[str, float | None]


def seconds(*steps: Callable[[], object]) -> float:
    # Otherwise a server that syncs would wait for what the script, or a client before it, has left in the page cache.
    os.sync()
    start = time.monotonic()
    for step in steps:
        step()
    return time.monotonic() - start


def fill(folder: Path, count: int, size: int) -> None:
    folder.mkdir()
    for number in range(count):
        (folder / f"{number:05}").write_bytes(random.randbytes(size))


def new_large_file(work: Path) -> Path:
    """Each has other content, because the cluster does not store equal chunks twice."""
    with (work / "large").open("wb") as file:
        for _ in range(LARGE_MIB):
            file.write(random.randbytes(1 << 20))
    return work / "large"


def long(*command: str | Path) -> bytes:
    """Runs a command without a time limit."""
    done = subprocess.run(command, capture_output=True, check=False)
    if done.returncode != 0:
        raise BenchError(f"{command[0]} failed: {done.stderr.decode(errors='replace')[-1000:]}")
    return done.stdout


def change_ms(client: Client, file: Path, is_seen: Callable[[int], object]) -> float | None:
    """The median time from the start of a write until `is_seen` of the new size is true."""
    delays = []
    for size in range(2, 11):
        start = time.monotonic()
        file.write_bytes(bytes(size))
        client.settle()
        while not is_seen(size):
            if time.monotonic() > start + CHANGE_PATIENCE:
                return None
            time.sleep(0.001)
        delays.append(1000 * (time.monotonic() - start))
        time.sleep(0.2)
    return statistics.median(delays)


def edit_mib(ours: Distribute, client: Client, key: str, model: Path) -> float:
    """Changes the file and its local `model` alike."""

    def version() -> int:
        return int(json.loads(ours.dfsctl("stat", "--output", "json", f"dfs://{BUCKET}/{key}"))["version"])

    before = version()
    with client.mounted(counted=True) as point:
        change = random.randbytes(4096)
        for path in (model, point / key):
            with path.open("r+b") as file:
                file.seek((LARGE_MIB << 19) + 4096)
                file.write(change)
        # After `close` rclone first downloads the rest of the file, and its queue is empty meanwhile.
        deadline = time.monotonic() + 10 * START_SECONDS
        while version() == before:
            if time.monotonic() > deadline:
                raise BenchError("it does not store the edit")
            time.sleep(0.5)
        client.settle()
        return client.sent_bytes() / (1 << 20)


def entries_for_rsync(ours: Distribute, client: Client, folder: str, work: Path) -> float:
    def position() -> int:
        """The number of a version has the log index of its commit above 16 bits."""
        address = f"dfs://{BUCKET}/position"
        (work / "position").write_bytes(random.randbytes(8))
        ours.dfsctl("put", work / "position", address)
        return int(json.loads(ours.dfsctl("stat", "--output", "json", address))["version"]) >> 16

    with client.mounted() as point:
        before = position()
        long("rsync", "-a", work / "synced", point / folder)
        client.settle()
        return (position() - before - 1) / SYNCED


def make_inputs(work: Path, clusters: list[Distribute]) -> None:
    fill(work / "listed", LISTED, 100)
    names = sorted((work / "listed").iterdir())
    for cluster in clusters:
        for start in range(0, LISTED, 1000):
            cluster.dfsctl("put", *names[start : start + 1000], f"dfs://{BUCKET}/listed/")
    fill(work / "synced", SYNCED, 4096)
    fill(work / "small", UNPACKED, 4096)
    long("tar", "-C", work, "-cf", work / "small.tar", "small")


def read_rate(client: Client, key: str, copy: Path) -> float:
    copy.unlink(missing_ok=True)
    with client.mounted() as point:
        return LARGE_MIB / seconds(lambda: long("cp", point / key, copy))


def measure(client: Client, work: Path, own: str) -> Column:
    """Works in the new folder `own` of the bucket."""
    column: Column = {}
    large, copy = new_large_file(work), work / "copy"
    with client.mounted() as point:
        (point / own).mkdir()
        # The first write of a mount opens connections, and makes SeaweedFS create volumes.
        (point / own / "first").write_bytes(random.randbytes(1 << 20))
        (point / own / "changing").write_bytes(b"1")
        client.settle()
        column[WRITE] = LARGE_MIB / seconds(lambda: long("cp", large, point / own), client.settle)
        unpack: list[str | Path] = ["tar", "-C", point / own, "--no-same-owner", "-xf", work / "small.tar"]
        column[UNPACK] = UNPACKED / seconds(lambda: long(*unpack), client.settle)
    column[READ] = statistics.median(read_rate(client, f"{own}/large", copy) for _ in range(READ_PASSES))
    with client.mounted() as point:
        names = os.listdir(work / "small")
        equal = filecmp.cmpfiles(work / "small", point / own / "small", names, shallow=False)[0]
        if not filecmp.cmp(large, copy, shallow=False) or len(equal) != UNPACKED:
            raise BenchError("it lost what was written")
    copy.unlink()
    with client.mounted() as point:
        lines: list[bytes] = []
        column[LIST] = LISTED / seconds(lambda: lines.extend(long("ls", "-l", point / "listed").splitlines()))
        if len(lines) != LISTED + 1:
            raise BenchError(f"ls printed {len(lines)} lines")
    if isinstance(client.system, Distribute):
        if isinstance(client, Dfsctl):
            column[SYNC] = entries_for_rsync(client.system, client, own, work)
        column[EDIT] = edit_mib(client.system, client, f"{own}/large", large)
        client.system.dfsctl("get", f"dfs://{BUCKET}/{own}/large", copy)
        if not filecmp.cmp(large, copy, shallow=False):
            raise BenchError(f"{client.name} stored other content than the edit's")
        copy.unlink()
    with client.mounted() as reader, client.mounted() as writer:
        seen = reader / own / "changing"
        seen.stat()
        column[CHANGE] = change_ms(client, writer / own / "changing", lambda size: seen.stat().st_size == size)
    return column


def measure_native(ours: Distribute, client: Client, work: Path) -> Column:
    large, address = new_large_file(work), f"dfs://{BUCKET}/native"
    column: Column = {WRITE: LARGE_MIB / seconds(lambda: ours.dfsctl("put", large, address))}
    column[READ] = LARGE_MIB / seconds(lambda: ours.dfsctl("get", address, work / "copy"))
    (work / "copy").unlink()
    command = [str(ours.programs / "dfsctl"), "watch", "--output", "json", f"dfs://{BUCKET}/watched"]
    with subprocess.Popen(command, env=ours.env, stdout=subprocess.PIPE) as watch, client.mounted() as point:
        try:
            lines = watch.stdout
            assert lines
            os.set_blocking(lines.fileno(), False)
            # The watch begins at a moment that it does not print.
            time.sleep(3)
            column[CHANGE] = change_ms(client, point / "watched", lambda _: lines.read())
        finally:
            watch.kill()
    return column


def report(columns: dict[str, Column], versions: str) -> str:
    def shown(figure: float | None) -> str:
        return "" if figure is None else f"{figure:,.0f}" if figure >= 100 else f"{figure:.3g}"

    rows = [["", *columns], ["---", *["--:"] * len(columns)]]
    for row in (WRITE, READ, LIST, UNPACK, SYNC, EDIT, CHANGE):
        rows.append([row, *(shown(column.get(row)) for column in columns.values())])
    ratios = [["dfsctl mount", "divided by", "ratio", "target", "met"], ["---", "---", "--:", "---", "---"]]
    for row, other, bound, target in TARGETS:
        ours, theirs = columns[Dfsctl.name][row], columns[other][row] if other else 1
        ratio = ours / theirs if ours and theirs else None
        met = ratio is not None and (ratio >= target if bound == "at least" else ratio <= target)
        ratios.append([row, other or "", shown(ratio), f"{bound} {target}", "yes" if met else "**no**"])
    tables = ("\n".join(f"| {' | '.join(cells)} |" for cells in table) for table in (rows, ratios))
    return "\n\n".join([f"On {describe_machine()}: {versions}.", *tables])


def update_document(section: str) -> None:
    begin, end = (f"<!-- {word} bench-mount -->" for word in ("begin", "end"))
    head, _, rest = DOCUMENT.read_text().partition(begin)
    _, found, tail = rest.partition(end)
    if not found:
        raise BenchError(f"{DOCUMENT} lacks the lines {begin} and {end}")
    DOCUMENT.write_text(f"{head}{begin}\n\n{section}\n\n{end}{tail}")
    print(f"Wrote {DOCUMENT}", file=sys.stderr)


def main() -> None:
    if os.getpid() != 1:
        raise BenchError("run scripts/bench-mount.sh, which makes the namespaces for this")
    programs, peers, work = (Path(argument).resolve() for argument in sys.argv[1:4])
    tools = Path(os.environ["S3_TOOLS"])
    output(["ip", "link", "set", "lo", "up"])
    output(["ip", "address", "add", f"{ADDRESS}/32", "dev", "lo"])
    certificate = Certificate.issue(work)
    ours = Distribute("distribute", programs, work, certificate, current=False)
    seaweed = SeaweedFS("seaweedfs", peers, work, certificate)
    try:
        env_file = ours.start()[0].env_file
        seaweed.start()
        mount, weed = Dfsctl(ours), Weed(seaweed)
        make_inputs(work, [ours])
        with weed.mounted() as point:
            shutil.copytree(work / "listed", point / "listed", copy_function=shutil.copyfile)
        columns = {}
        for client in (mount, S3fs(ours, tools, env_file), Rclone(ours, tools, env_file), weed):
            print(f"== {client.name}", file=sys.stderr)
            columns[client.name] = measure(client, work, client.name.split()[0])
            # A later failure does not take these figures with it.
            print(json.dumps(columns[client.name], indent=2), file=sys.stderr)
        columns[NATIVE] = measure_native(ours, mount, work)
        is_quick = "quick build" in ours.dfsctl("--version")
        versions = [f"Distribute {ours.version()}", f"SeaweedFS {seaweed.version()}"]
        versions += [f"{name} {version_of(tools / name)}" for name in ("s3fs", "rclone")]
    finally:
        ours.stop()
        seaweed.stop()
    section = report(columns, ", ".join(versions))
    print(f"\n{section}\n")
    if is_quick:
        print(f"These figures are of a quick build, so {DOCUMENT} stays as it is.", file=sys.stderr)
    elif SCALE == 1:
        update_document(section)


if __name__ == "__main__":
    try:
        main()
    except (BenchError, subprocess.TimeoutExpired) as error:
        sys.exit(f"error: {error}")
