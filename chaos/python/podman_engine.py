"""Podman for a test, in the folders that scripts/podman.sh has made."""

import os
import resource
import secrets
import shutil
import signal
import subprocess
from pathlib import Path

DOCKERFILE = Path(__file__).resolve().parents[2] / "docker/Dockerfile"
BASE_IMAGE = "docker.io/library/debian:bookworm-slim"


class Podman:
    """podman with its own images, containers and settings."""

    def __init__(self, work, runroot):
        self.work = work
        # crun does not work on machines that have both versions of control groups.
        runtime = "runc" if shutil.which("runc") else "crun"
        conf = f'[engine]\nruntime = "{runtime}"\ncgroup_manager = "cgroupfs"\nevents_logger = "file"\n'
        conf += '[containers]\nlog_driver = "k8s-file"\n'
        (work / "build.conf").write_text(conf)
        # Pods get the limits of this process, because raising them needs CAP_SYS_RESOURCE.
        files = resource.getrlimit(resource.RLIMIT_NOFILE)
        ulimits = f'"nofile={files[0]}:{files[1]}", "nproc=4096:4096"'
        (work / "run.conf").write_text(conf + f"default_ulimits = [{ulimits}]\n")
        self.env = dict(os.environ, TMPDIR=str(work))
        self.base = ["podman", "--root", str(work / "storage"), "--runroot", str(runroot),
                     "--tmpdir", str(work / "tmp"), "--network-config-dir", str(work / "net")]
        self.network = "dfs-" + secrets.token_hex(3)

    def __call__(self, *arguments, stdin=None, check=True):
        conf = self.work / ("build.conf" if arguments[0] == "build" else "run.conf")
        done = subprocess.run([*self.base, *arguments], input=stdin, env=self.env | {"CONTAINERS_CONF": str(conf)},
                              capture_output=True)
        if check and done.returncode != 0:
            raise SystemExit(f"podman {' '.join(arguments)}: {done.stderr.decode()[-2000:]}")
        return done

    def build_images(self, binaries, base, tag, targets):
        """From programs that are compiled already, and a tar of the base image's root."""
        self("import", str(base), BASE_IMAGE)
        for target in targets:
            self("build", "-q", "-f", str(DOCKERFILE), "--build-arg", "BINARIES=prebuilt",
                 "--build-arg", f"BASE={BASE_IMAGE}", "--target", target, "--format", "docker",
                 "-t", f"localhost/distribute/{target}:{tag}", str(binaries.resolve()))

    def remove_everything(self):
        self("pod", "rm", "-f", "-a", "-t", "0", check=False)
        self("rm", "-f", "-a", "-t", "0", check=False)
        self("network", "rm", "-f", self.network, check=False)
        self("rmi", "-f", "-a", check=False)


def give_up(number, _frame):
    # Everything that was started is removed at the end, and this must not be interrupted.
    for asked in (signal.SIGINT, signal.SIGTERM):
        signal.signal(asked, signal.SIG_IGN)
    raise SystemExit(128 + number)


def exit_at_signals():
    for asked in (signal.SIGINT, signal.SIGTERM):
        signal.signal(asked, give_up)
