"""The image of `dfsctl serve` under podman, started as the manual says. scripts/serve-image.sh runs this.

aws, mc and rclone each make a bucket and put 100 MB, with TLS and with plain HTTP. Containers are killed and replaced.
Then the services of a compose file for MinIO run, with our image and command.
"""

import argparse
import json
import os
import re
import secrets
import shlex
import sys
from pathlib import Path

import yaml
from helpers import checked, run, until
from podman_engine import BASE_IMAGE, Podman, exit_at_signals

TOP = Path(__file__).resolve().parents[2]
PAGE = TOP / "docs/operations/one-machine.md"
COMPOSE = TOP / "chaos/serve/compose-for-minio.yaml"
SIZE = 100_000_000
USER, PASSWORD = "ann", secrets.token_hex(12)
SUBNET = "10.89.7"
# The other usual health check of MinIO.
CURL_CHECK = ["curl", "-f", "http://localhost:9000/minio/health/live"]
# Make a bucket, put a file, and write the object to standard output.
CLIENTS = {
    "aws": ("s3 mb s3://{}", "s3 cp file s3://{}/file", "s3 cp s3://{}/file -"),
    "mc": ("mb dfs/{}", "cp file dfs/{}/file", "cat dfs/{}/file"),
    "rclone": ("mkdir :s3:{}", "copyto file :s3:{}/file", "cat :s3:{}/file"),
}


def documented(verb):
    """The arguments of the page's first `docker VERB`."""
    line = re.search(rf"^docker {verb} (.*)", PAGE.read_text().replace("\\\n", ""), re.M)
    assert line, f"{PAGE} has no `docker {verb}`"
    return shlex.split(line[1], comments=True)


class Clients:
    """They know the address, the key pair and perhaps ca.pem."""

    def __init__(self, tools, ca=None):
        scheme = "https" if ca else "http"
        url, home = f"{scheme}://localhost:9000", Path(scheme).resolve()
        self.env = {"PATH": os.environ["PATH"], "HOME": str(home), "AWS_EC2_METADATA_DISABLED": "true"}
        self.env |= {"AWS_ACCESS_KEY_ID": USER, "AWS_SECRET_ACCESS_KEY": PASSWORD}
        self.env |= {"MC_HOST_dfs": url.replace("//", f"//{USER}:{PASSWORD}@"), "MC_UPDATE": "off"}
        self.commands = {
            "aws": ["aws", "--endpoint-url", url],
            "mc": [tools / "mc"],
            "rclone": [tools / "rclone", "--s3-provider", "Other", "--s3-env-auth", "--s3-endpoint", url],
        }
        if ca:
            self.commands["aws"] += ["--ca-bundle", ca]
            self.commands["rclone"] += ["--ca-cert", ca]
            (home / ".mc/certs/CAs").mkdir(parents=True)
            (home / ".mc/certs/CAs/dfs.pem").write_bytes(ca.read_bytes())
        self.contents = {name: secrets.token_bytes(SIZE) for name in CLIENTS}

    def call(self, name, line):
        return run(*self.commands[name], *line.format(f"by-{name}").split(), env=self.env)

    def put(self):
        for name, (make_bucket, put, _) in CLIENTS.items():
            Path("file").write_bytes(self.contents[name])
            self.call(name, make_bucket)
            self.call(name, put)

    def verify(self):
        for name, (_, _, get) in CLIENTS.items():
            assert self.call(name, get) == self.contents[name], f"the object of {name} has changed"


class Container:
    """The one that the manual calls dfs."""

    def __init__(self, podman, number, *options):
        self.podman = podman
        identity = ["--network", podman.network, "--ip", f"{SUBNET}.{number}", "--hostname", f"host{number}"]
        podman("run", "--pull", "never", *identity, *options, *documented("run"))
        self.wait_healthy()

    def state(self, field):
        return self.podman("inspect", "-f", "{{.State." + field + "}}", "dfs").stdout.decode().strip()

    def is_healthy(self):
        assert self.state("Status") == "running", f"the container has ended with {self.state('ExitCode')}"
        return self.podman("healthcheck", "run", "dfs", check=False).returncode == 0

    def wait_healthy(self):
        until("the image's health check", self.is_healthy, seconds=180, pause=0.5)

    def dfsctl(self, line):
        return self.podman("exec", "dfs", "dfsctl", *line.split()).stdout.decode()

    def kill(self):
        self.podman("kill", "dfs")
        self.podman("wait", "dfs")

    def start(self):
        self.podman("start", "dfs")
        self.wait_healthy()

    def remove_with_volume(self):
        self.podman("stop", "dfs")
        assert self.state("ExitCode") == "0", f"exit code {self.state('ExitCode')} at SIGTERM"
        assert PASSWORD not in log_of(self.podman), "the log has the password"
        self.podman("rm", "dfs")
        self.podman("volume", "rm", "dfs-data")


def log_of(podman):
    done = podman("logs", "dfs", check=False)
    return (done.stdout + done.stderr).decode()


def with_tls(podman, tools):
    container = Container(podman, 10)
    podman("cp", *documented("cp"))
    clients = Clients(tools, Path("ca.pem"))
    clients.put()
    container.kill()
    container.start()
    clients.verify()
    print("TLS: each client has put 100 MB, and reads it after a kill")

    container.kill()
    podman("rm", "dfs")
    container = Container(podman, 11)
    clients.verify()
    clients.call("mc", "cp file dfs/{}/later")
    assert "later" in container.dfsctl("ls dfs://by-mc/")
    podman("exec", *documented("exec"))
    assert b"<html" in run("curl", "-sSf", "--cacert", "ca.pem", "https://localhost:9001/", env=clients.env)
    container.remove_with_volume()
    print("a new container with another host name and address has it all, with the same ca.pem")


def with_plain_http(podman, tools):
    confined = ["--user", "4711:4711", "--passwd=false", "--cap-drop", "all", "--read-only", "--read-only-tmpfs=false"]
    container = Container(podman, 12, "-e", "DFS_SERVE_PLAIN_HTTP=true", *confined)
    clients = Clients(tools)
    clients.put()
    container.kill()
    container.start()
    clients.verify()
    assert "by-rclone" in container.dfsctl("bucket ls")
    container.remove_with_volume()
    print("plain HTTP: the same under another UID, without capabilities and with a read-only root")


def run_options(service):
    """What Compose makes of a service. It needs a Docker engine, so podman gets these options instead."""
    known = {"image", "command", "entrypoint", "environment", "ports", "volumes", "depends_on", "healthcheck"}
    assert set(service) <= known
    options = [f"--env={name}={value}" for name, value in service["environment"].items()]
    options += [f"--publish={ports}" for ports in service.get("ports", [])]
    options += [f"--volume={volume}" for volume in service.get("volumes", [])]
    if "entrypoint" in service:
        options.append(f"--entrypoint={json.dumps(service['entrypoint'])}")
    command = shlex.split(service["command"]) if isinstance(service["command"], str) else service["command"]
    return [*options, service["image"], *(word.replace("$$", "$") for word in command)]


def with_compose_file_for_minio(podman, tools):
    services = yaml.safe_load(COMPOSE.read_text())["services"]
    changes = yaml.safe_load(re.search(r"^ +image: .*\n +command: .*", PAGE.read_text(), re.M)[0])
    run_in_network = ["run", "--pull", "never", "--network", podman.network]
    podman(*run_in_network, "-d", "--name", "dfs", "--ip", f"{SUBNET}.13", *run_options(services["minio"] | changes))
    _, *health_check = services["minio"]["healthcheck"]["test"]
    until("a healthy service", lambda: podman("exec", "dfs", *health_check, check=False).returncode == 0)
    podman("exec", "dfs", *CURL_CHECK)
    # No registry is within reach, so the image of mc is the base image with the pinned program.
    podman("tag", BASE_IMAGE, services["setup"]["image"])
    setup = ["--rm", "--timeout=180", f"--add-host=minio:{SUBNET}.13", f"--volume={tools / 'mc'}:/usr/bin/mc:ro"]
    for _ in range(2):
        podman(*run_in_network, *setup, *run_options(services["setup"]))
    app = Clients(tools).env | {"MC_HOST_dfs": "http://Shop-App:secret-of-the-app@localhost:9000"}
    checked(tools / "mc", "cp", "file", "dfs/uploads/file", env=app)
    checked(tools / "mc", "cp", "file", "dfs/assets/file", env=app, code=1)
    podman("rm", "--force", "dfs")
    print("a compose file for MinIO: its set-up container runs twice, and the application's key opens its bucket alone")


def without_server(podman):
    idle = ["--network", "none", "--entrypoint", "sleep", documented("run")[-1], "600"]
    podman("run", "--pull", "never", "-d", "--name", "dfs", *idle)
    assert podman("healthcheck", "run", "dfs", check=False).returncode == 1, "healthy without a server"
    for check in (["mc", "ready", "local"], CURL_CHECK, ["mc", "mb", "local/uploads"]):
        assert podman("exec", "dfs", *check, check=False).returncode, f"{check} works without a server"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    for name in ("bin", "base", "work", "runroot", "tools"):
        parser.add_argument(f"--{name}", required=True, type=Path)
    args = parser.parse_args()
    os.chdir(args.work)
    checked("ip", "link", "set", "lo", "up")
    podman = Podman(args.work, args.runroot)
    podman.env |= {"DFS_ROOT_USER": USER, "DFS_ROOT_PASSWORD": PASSWORD}
    exit_at_signals()
    try:
        podman.build_images(args.bin, args.base, "dev", ["server"])
        podman("network", "create", "--subnet", f"{SUBNET}.0/24", podman.network)
        with_tls(podman, args.tools)
        with_plain_http(podman, args.tools)
        with_compose_file_for_minio(podman, args.tools)
        without_server(podman)
    except BaseException:
        print(log_of(podman)[-4000:], file=sys.stderr)
        raise
    finally:
        podman.remove_everything()


if __name__ == "__main__":
    main()
