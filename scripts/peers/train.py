"""The work from which scripts/pgo.sh learns what is hot: a cluster of three machines, under S3 and dfsctl.

No size and no number of streams is one of `make bench-peers`, and all content is new, so that benchmark does not
measure what was trained. What is not run here is compiled for size.
"""

import argparse
import random
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from servers import START_SECONDS, BenchError, Distribute

SMALL_ROWS = "put-2k-8,put-11k-2,put-40k-12,put-150k-3,get-2k-8,get-11k-2,get-40k-12,cold-150k-3,head-6,head-2,list-700"
# A row of gets puts its objects first.
LARGE_ROWS = "put-1500k-6,get-1500k-6,get-11m-3,get-70m-2"
FILE_BYTES = (700, 9_000, 90_000, 2_500_000)


class Trainee(Distribute):
    def stop(self) -> None:
        """A program writes its counts when it ends in good order."""
        try:
            for child in self.children.values():
                child.terminate()
                child.wait(START_SECONDS)
        finally:
            for child in self.children.values():
                child.kill()
            if self.cluster.exists():
                self.dfsctl("dev", "down", "--data-dir", self.cluster)

    def bench(self, env_file: Path, rows: str) -> None:
        for row in rows.split(","):
            self.dfsctl("bench", "s3", "--env", env_file, "--row", row, "--turns", "1", "--turn-bytes", "48M")

    def use_files(self) -> None:
        """The SDK's own way in and out, with compression, overwrites and deletes."""
        tree = self.folder / "tree"
        tree.mkdir()
        self.dfsctl("bucket", "create", "packed", "--compression", "zstd")
        for bucket in ("bench", "coded", "packed", "packed"):
            for number, size in enumerate((*FILE_BYTES * 10, 30_000_000)):
                (tree / str(number)).write_text(random.randbytes(size // 2).hex())
            self.dfsctl("put", "--recursive", tree, f"dfs://{bucket}/tree")
            with tempfile.TemporaryDirectory(dir=self.folder) as copy:
                self.dfsctl("get", "--recursive", f"dfs://{bucket}/tree", copy)
        self.dfsctl("rm", "--recursive", "--yes", "dfs://bench/tree/")


def train(programs: Path, counts: Path, folder: Path) -> None:
    cluster = Trainee("cluster", programs, folder, None, current=False)
    try:
        plain, coded = cluster.start()
        cluster.bench(plain.env_file, f"{SMALL_ROWS},{LARGE_ROWS}")
        cluster.bench(coded.env_file, LARGE_ROWS)
        # The gateway of `dev up` has TLS.
        cluster.bench(cluster.cluster / "s3.env", f"{SMALL_ROWS},{LARGE_ROWS}")
        cluster.use_files()
    except BenchError:
        print(cluster.log_tails(), file=sys.stderr)
        raise
    finally:
        cluster.stop()
    # Each program has one file, into which all its processes add.
    if (found := len(list(counts.glob("*.profraw")))) < 4:
        raise BenchError(f"only {found} of the 4 programs have written their counts to {counts}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="built with -C profile-generate")
    parser.add_argument("counts", type=Path, help="the folder that this option named")
    given = parser.parse_args()
    # The servers are detached, so they would outlast these signals.
    for ending in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(ending, lambda number, _: sys.exit(128 + number))
    began = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="dfs-pgo.") as folder:
        train(given.programs.resolve(), given.counts, Path(folder))
    print(f"The training took {time.monotonic() - began:.0f} s")


if __name__ == "__main__":
    try:
        main()
    except (BenchError, subprocess.TimeoutExpired) as error:
        sys.exit(f"error: {error}")
