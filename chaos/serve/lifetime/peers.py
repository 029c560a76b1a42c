"""Further machines, which run the real `dfsctl join`. Each has its own network, /etc, /var/lib and /run.

The script `systemctl` stands in for systemd: it keeps the servers of the enabled units running.
"""

import json
import os
import re
import subprocess
from pathlib import Path

from helpers import DFSCTL, run

from .journal import BrokenPromise, attempt, one_line, within
from .model import Holdings
from .server import HOST

SYSTEMCTL = r"""#!/bin/sh
for unit; do
  case $1:$unit in enable:dfs-*.timer) ;; enable:dfs-*)
    name=${unit#dfs-}; name=${name%.service}
    mkdir "/run/$name" 2>/dev/null || continue
    while :; do
      setpriv --reuid 990 --regid 990 --clear-groups \
        "/usr/local/bin/${name%@*}" --config "/etc/dfs/$(echo "$name" | tr @ -).toml"
      sleep 1
    done >>"$HOME/log" 2>&1 &
  esac
done
[ "$1" != show ] || echo active
"""
BOOT = r"""
mount --bind "$(dirname "$DFSCTL")" /usr/local/bin
for folder in /etc /var/lib /run /mnt; do mount -t tmpfs -o mode=755 none $folder; done
printf 'root:x:0:0::/:/bin/sh\ndfs:x:990:990::/:/bin/sh\n' >/etc/passwd
mkdir -p /mnt/disk1 /etc/systemd/system /var/lib/dfs
install -d -m 700 -o 990 -g 990 /run/dfs-sockets /var/lib/dfs/metadata-server
mount -t tmpfs -o size=400M,mode=755 none /mnt/disk1
ip link set lo up; echo booted; exec sleep infinity
"""


def make_network() -> None:
    run("ip", "link", "set", "lo", "up")
    run("ip", "link", "add", "lan", "type", "bridge")
    run("ip", "link", "set", "lan", "address", "02:00:00:00:00:01", "up")
    run("ip", "address", "add", f"{HOST}/24", "dev", "lan")


class Peer:
    def __init__(self, name: str, number: int) -> None:
        self.name, self.host, self.has = name, f"10.82.0.{number}", Holdings()
        # What the making of its token has said.
        self.warnings = ""
        self.home = Path(name).absolute()
        self.home.mkdir()
        (self.home / "systemctl").write_text(SYSTEMCTL)
        (self.home / "systemctl").chmod(0o755)
        self.init = subprocess.Popen(["unshare", "--net", "--mount", "sh", "-ec", BOOT], stdout=subprocess.PIPE)
        assert self.init.stdout and self.init.stdout.readline() == b"booted\n"
        path = f"{self.home}:{os.environ['PATH']}"
        self.enter = ["nsenter", f"--target={self.init.pid}", "--net", "--mount", "env", f"PATH={path}"]
        self.enter += [f"HOME={self.home}", "DFS_LOG_LEVEL=warn", "DFS_LOG_FORMAT=plain"]
        run("ip", "link", "add", name, "type", "veth", "peer", "name", "eth0", "netns", self.init.pid)
        run("ip", "link", "set", name, "master", "lan", "up")
        run(*self.enter, "ip", "address", "add", f"{self.host}/24", "dev", "eth0")
        run(*self.enter, "ip", "link", "set", "eth0", "up")

    def servers(self) -> list[str]:
        return [f"{self.name}-disk1", f"{self.name}-meta"]

    def begin_join(self) -> str:
        """Returns the fingerprint."""
        done = succeeded("cluster", "token", "create", f"{self.name}={self.host}", "--roles", "metadata,chunk,gateway")
        token, self.warnings = done.stdout, done.stderr
        log = self.home / "join.log"
        with log.open("w") as file:
            command = [*self.enter, DFSCTL, "--output", "json", "join", json.loads(token)["token"]]
            self.join = subprocess.Popen([*command, "--disk", "/mnt/disk1"], stdout=file, stderr=file)
        within(60, lambda: "fingerprint" in log.read_text() or self.join.poll() is not None)
        if not (found := re.search(r'"fingerprint":"(\w+)"', log.read_text())):
            raise BrokenPromise(f"{self.name} cannot join: {one_line(log.read_text())}")
        return found[1]

    def end_join(self) -> None:
        if self.join.wait(180) != 0:
            raise BrokenPromise(f"{self.name} cannot join: {one_line((self.home / 'join.log').read_text())}")

    def master_keys(self) -> list[str]:
        return run(*self.enter, "cat", f"/etc/dfs/{self.name}-meta/master.key", text=True).split()

    def renew(self) -> None:
        """What dfs-renew.timer does."""
        attempt(*self.enter, DFSCTL, "pki", "renew", seconds=15)


def must_work(*words: object) -> str:
    return succeeded(*words).stdout


def succeeded(*words: object) -> subprocess.CompletedProcess[str]:
    done = attempt("dfsctl", "--output", "json", *words)
    if done.returncode != 0:
        raise BrokenPromise(f"`dfsctl {' '.join(map(str, words))}` fails on a healthy server: {one_line(done.stderr)}")
    return done
