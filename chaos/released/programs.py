"""Runs the programs of one release on the cluster in one folder."""

import dataclasses
import json
import os
import subprocess
import tempfile
from pathlib import Path
from typing import Any

TIMEOUT_SECONDS = 300


def write_archive(folder: Path, archive: Path, left_out: list[str]) -> None:
    options = ["--sort=name", "--owner=0", "--group=0", "--numeric-owner", "--sparse", "--use-compress-program=xz -9"]
    options += [f"--exclude={pattern}" for pattern in left_out]
    subprocess.run(["tar", "--create", *options, f"--file={archive}", f"--directory={folder}", "."], check=True)


@dataclasses.dataclass(frozen=True)
class Programs:
    folder: Path
    # The folder of a `dfsctl dev` cluster. Commands run in it, so they can name its files by relative paths.
    cluster: Path
    # dfsctl's state folder. None: each call has its own, so no login outlives it.
    state: Path | None = None

    def run(self, *words: str, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
        """Runs a program of the release, or curl."""
        program = words[0] if words[0] == "curl" else str(self.folder / words[0])
        with tempfile.TemporaryDirectory() as state:
            own = {"DFSCTL_CONFIG": str(self.cluster / "dfsctl.toml"), "XDG_STATE_HOME": str(self.state or state)}
            return subprocess.run(
                [program, *words[1:]],
                input=stdin,
                capture_output=True,
                cwd=self.cluster,
                env=os.environ | own,
                timeout=TIMEOUT_SECONDS,
                check=False,
            )

    def output(self, *words: str, stdin: bytes = b"") -> bytes:
        done = self.run(*words, stdin=stdin)
        if done.returncode != 0:
            raise RuntimeError(f"{words}: exit code {done.returncode}: {(done.stdout + done.stderr)[-2000:]!r}")
        return done.stdout

    def dfsctl(self, *words: str, stdin: bytes = b"") -> Any:
        return json.loads(self.output("dfsctl", "--output", "json", *words, stdin=stdin))
