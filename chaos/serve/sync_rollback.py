"""The metadata goes back in time under every kind of sync. The folders then have the last copies, and lose none.

CHAOS_RELEASED   the programs of a release without histories, which then write the older baselines of `no_rollback`
CHAOS_RESTARTS   of the server in `no_rollback`. After 65 it has forgotten the history of every baseline
"""

import json
import os
import re
import shutil
import signal
import ssl
import subprocess
import time
from http.client import HTTPSConnection
from pathlib import Path

from helpers import DFSCTL, checked, dfsctl, dfsctl_json, until
from served import Server, run_cases, serve, voters

START = Path.cwd()
STABLE = [f"stable-{number}" for number in range(5)]
SAID = "back in time"


def enter(name):
    (START / name).mkdir()
    os.chdir(START / name)
    os.environ["HOME"] = str(Path("home").absolute())
    os.environ["DFSCTL_CONFIG"] = str(Path("a/metadata/dfsctl.toml").absolute())


def put(key, text):
    Path("upload").write_text(text)
    dfsctl(f"put upload dfs://files/{key}")


def version(key):
    return dfsctl_json(f"stat dfs://files/{key}")["version"]


def pad(entries):
    for _ in range(entries):
        put("padding", "padding")


def contents(folder):
    return {file.name: file.read_text() for file in Path(folder).iterdir() if not file.name.startswith(".dfs-")}


def stored(prefix):
    shutil.rmtree("fetched", ignore_errors=True)
    dfsctl(f"sync dfs://files/{prefix} fetched")
    return contents("fetched")


def events(query, **headers):
    """The status of the gateway's stream, and its first message."""
    tls = ssl.create_default_context(cafile="a/metadata/ca.pem")
    gateway = HTTPSConnection("localhost", 9002, context=tls, timeout=60)
    key = Path("a/metadata/admin.key").read_text().strip()
    gateway.request("GET", f"/events/files?{query}", headers={"authorization": f"Bearer {key}", **headers})
    with gateway.getresponse() as response:
        return response.status, next((json.loads(line[5:]) for line in response if line.startswith(b"data:")), None)


class Background:
    def __init__(self, name, line, program=DFSCTL):
        self.log = Path(f"{name}.log")
        with self.log.open("w") as log:
            self.process = subprocess.Popen([program, *line.split()], stdout=log, stderr=log)

    def says(self, text, times=1):
        until(f"{text!r} in {self.log}", lambda: self.log.read_text().count(text) >= times, seconds=60)
        return self

    def stop(self):
        self.process.send_signal(signal.SIGINT)
        self.process.wait(60)


class Folder:
    """With the prefix of its name."""

    def __init__(self, name, flags="--delete"):
        self.name, self.flags = name, flags
        Path(name).mkdir()
        for file in [*STABLE, "edited", "reused"]:
            Path(name, file).write_text(f"old {file}")
        dfsctl(f"sync {name} dfs://files/{name}")

    def watch(self, program=DFSCTL):
        line = f"sync --watch {self.flags} {self.name} dfs://files/{self.name}"
        self.watcher = Background(self.name, line, program).says("watching")

    def download(self, *flags, **options):
        return dfsctl(f"sync {self.flags} dfs://files/{self.name} {self.name}", *flags, **options)

    def upload(self, **options):
        return dfsctl(f"sync {self.flags} {self.name} dfs://files/{self.name}", **options)

    def write_what_is_lost(self):
        for file in ("edited", "new", "reused"):
            put(f"{self.name}/{file}", f"lost {file}")
        self.lost_version = version(f"{self.name}/reused")

    def is_recorded(self):
        """`--watch` says "watching" before it has got to the files that were written just now."""
        baselines = [file.read_text() for file in Path("home").rglob("sync/*.watch.jsonl")]
        return any(all(f'["{name}",' in text for name in contents(self.name)) for text in baselines)

    def has(self, *texts):
        until(f"{texts} in {self.name}", lambda: set(texts) <= set(contents(self.name).values()), tolerated=OSError)

    def has_what_is_lost(self):
        self.has("lost edited", "lost new", "lost reused")

    def reuse_version(self):
        """With the same size. Another entry of the log may take the number."""
        while version(f"{self.name}/reused") < self.lost_version:
            put(f"{self.name}/reused", "next reused")
        print(f"{self.name}: version {self.lost_version} was lost, and the new one is {version(f'{self.name}/reused')}")

    def keeps_last_copies(self, said):
        found = contents(self.name)
        assert {"lost edited", "lost new", "lost reused"} <= set(found.values()), (self.name, found, said)
        assert SAID in said, (self.name, said)

    def merges(self):
        self.watcher.says("watching")
        put(f"{self.name}/edited", "next edited")
        self.has("next edited")
        self.keeps_last_copies(self.watcher.log.read_text())
        until("equal sides", lambda: stored(self.name) == contents(self.name), tolerated=(OSError, AssertionError))
        self.watcher.stop()


def as_released(*folders):
    """Makes their baselines those of a release without histories."""
    for file in Path("home").rglob("sync/*.jsonl"):
        records = [json.loads(line) for line in file.read_text().splitlines()]
        if any(record.get("file", [""])[0] in [f"of-{folder.name}" for folder in folders] for record in records):
            for record in records:
                record.get("checkpoint", {}).pop("history", None)
            kept = [record for record in records if "checkpoint" not in record or ".watch." in file.name]
            file.write_text("".join(json.dumps(record, separators=(",", ":")) + "\n" for record in kept))


def unnoticed():
    """All of one disk is put back, and the log passes every cursor again."""
    enter("unnoticed")
    server = serve("a")
    watched = frozen, stopped, old_watch, mixed, old_mixed, running = [
        Folder("frozen"),
        Folder("stopped", ""),
        Folder("old-watch"),
        Folder("mixed"),
        Folder("old-mixed"),
        Folder("running"),
    ]
    one_way = down, old_down, up = [Folder("down"), Folder("old-down"), Folder("up")]
    for folder in (old_watch, old_down, old_mixed):
        put(f"{folder.name}/of-{folder.name}", "names the baseline")
    server.stop()
    shutil.copytree("a", "a.copy", symlinks=True)

    server = serve("a")
    # This one was only ever watched.
    shutil.rmtree(next(Path("home").rglob("sync")))
    for folder in watched:
        folder.watch()
    follower = Background("follower", "watch dfs://files/").says("watching")
    pad(40)
    for folder in watched + one_way:
        folder.write_what_is_lost()
    for folder in one_way:
        folder.download("--overwrite")
    for folder in watched + one_way:
        folder.has_what_is_lost()
    for folder in (stopped, old_watch, mixed, old_mixed):
        folder.watcher.stop()
    as_released(old_watch, old_down, old_mixed)
    seen = dfsctl_json("watch dfs://files/ --once")
    follower.says("up/reused")
    for process in (frozen.watcher.process, follower.process):
        process.send_signal(signal.SIGSTOP)
    server.stop()
    shutil.rmtree("a")
    os.rename("a.copy", "a")

    server = serve("a")
    running.watcher.says("watching", times=2)
    until("its uploads", lambda: "lost new" in stored("running").values())
    for folder in (frozen, stopped, old_watch, down, old_down, up):
        folder.reuse_version()
    while int(dfsctl_json("watch dfs://files/ --once")["cursor"]) <= int(seen["cursor"]):
        pad(1)

    for folder in (down, old_down, mixed, old_mixed):
        folder.keeps_last_copies(folder.download().stderr)
        assert "last copy" in folder.download().stdout
        folder.keeps_last_copies(SAID)
    assert contents("down")["reused"] == "next reused"
    down.upload()
    assert stored("down") == contents("down")
    dfsctl("rm dfs://files/down/new")
    assert SAID not in down.download().stderr and "new" not in contents("down")
    up.keeps_last_copies(up.upload().stderr)
    assert contents("up").items() <= stored("up").items() and "next reused" in stored("up").values()

    frozen.watcher.process.send_signal(signal.SIGCONT)
    stopped.watch()
    old_watch.watch()
    for folder in (frozen, stopped, old_watch):
        folder.has("next reused")
        folder.merges()
    running.merges()

    follower.process.send_signal(signal.SIGCONT)
    assert follower.process.wait(60) == 4 and SAID in follower.log.read_text()
    resume = f"watch dfs://files/ --once --after {seen['cursor']}"
    dfsctl(resume)
    assert SAID in dfsctl(f"{resume} --history {seen['history']}", code=4).stderr
    assert "not the `history`" in dfsctl(f"{resume} --history 1-2", code=2).stderr
    assert events(f"after={seen['cursor']}&history={seen['history']}")[0] == 410
    assert events("history=1-2")[0] == 400
    assert events("after={cursor}&history={history}".format(**events("")[1]))[0] == 200
    server.stop()


def no_rollback():
    """Restarts are none, also for baselines without a history, and when the cluster cannot show the replaced versions:
    edits and deletes are passed on as ever."""
    enter("no-rollback")
    server = serve("a")
    dfsctl("bucket set files --trash-retention 0")
    dfsctl("user add reader --key-file reader.key")
    dfsctl("bucket share files reader --read")
    own = Path(os.environ["DFSCTL_CONFIG"])
    config = own.with_name("reader.toml")
    key = f'api_key_file = "{Path("reader.key").absolute()}"'
    config.write_text(re.sub(r"(?m)^api_key.*$", key, own.read_text()))
    downloads = down, old_down, old_shared = Folder("down"), Folder("old-down"), Folder("old-shared")
    watches = watched, old_watch = Folder("watched"), Folder("old-watch")
    old_shared.flags += f" --config {config}"
    released = Path(os.environ["CHAOS_RELEASED"], "dfsctl") if "CHAOS_RELEASED" in os.environ else DFSCTL
    shutil.rmtree(next(Path("home").rglob("sync")))
    for folder in downloads + watches:
        put(f"{folder.name}/of-{folder.name}", "names the baseline")
        put(f"{folder.name}/reused", "later reused")
    for folder in (old_down, old_shared):
        # Without a baseline, the older content would become a conflict copy.
        Path(folder.name, "reused").unlink()
        checked(released, "sync", *folder.flags.split(), f"dfs://files/{folder.name}", folder.name)
    for folder in (down, *watches):
        folder.download("--overwrite")
    for folder, program in ((watched, DFSCTL), (old_watch, released)):
        folder.watch(program)
        until("a whole baseline", folder.is_recorded, tolerated=OSError)
        folder.watcher.stop()
    if released == DFSCTL:
        as_released(old_down, old_shared, old_watch)
    seen = dfsctl_json("watch dfs://files/ --once")
    restarts = int(os.environ.get("CHAOS_RESTARTS", "1"))
    for _ in range(restarts):
        server.stop()
        server = serve("a")
    for folder in downloads + watches:
        put(f"{folder.name}/edited", "next edited")
        dfsctl(f"rm dfs://files/{folder.name}/reused")
    Path("down/extra").write_text("only here")
    for folder in watches:
        folder.watch()
    said = [folder.download().stderr for folder in downloads] + [folder.watcher.log.read_text() for folder in watches]
    assert SAID not in "".join(said), said
    for folder in downloads + watches:
        found = contents(folder.name)
        assert found == stored(folder.name) and len(found) == len(STABLE) + 2, (folder.name, found)
    resume = "watch dfs://files/ --once --after {cursor} --history {history}".format(**seen)
    if restarts > 64:
        assert "cannot tell" in dfsctl(resume, code=4).stderr
    else:
        assert "down/edited" in dfsctl(resume).stdout
    assert events(f"history={seen['history']}", **{"last-event-id": seen["cursor"]})[0] == 200
    for folder in watches:
        folder.watcher.stop()
    server.stop()


def suspected():
    """The members on two of three disks go back, and the third disk is away until the operator gives it up."""
    enter("suspected")
    server = serve("a", "b", "c")
    until("three members", lambda: len(voters()) == 3, pause=0.5)
    watched, down = Folder("watched"), Folder("down")
    server.stop()
    for disk in "ab":
        shutil.copytree(f"{disk}/metadata/member", f"{disk}.copy")
    server = serve("a", "b", "c")
    watched.watch()
    for folder in (watched, down):
        folder.write_what_is_lost()
    down.download()
    watched.has_what_is_lost()
    put("chunks", "the chunk servers hear of this position\n" * 5000)
    watched.watcher.stop()
    server.stop()
    for disk in "ab":
        shutil.rmtree(f"{disk}/metadata/member")
        os.rename(f"{disk}.copy", f"{disk}/metadata/member")
    os.rename("c", "c.away")

    server = Server("a", "b", "c")
    until("the suspicion", lambda: "rollback_suspected" in str(dfsctl_json("cluster check", code=None)), pause=0.5)
    before = contents("watched")
    said = down.download(code=None).stderr
    assert contents("down") == before and "into a new directory" in said, (contents("down"), said)
    assert SAID in down.upload(code=4).stderr
    began = time.monotonic()
    assert SAID in dfsctl("watch dfs://files/ --once", code=6).stderr
    assert time.monotonic() - began >= 1, "a caller that retries at once would spin"
    assert stored("down")["edited"] == "old edited"
    watched.watcher = Background("watched", "sync --watch --delete watched dfs://files/watched").says("paused")
    assert contents("watched") == before

    dfsctl("cluster members remove main-disk3-meta --discard-newer")
    until("writes", lambda: put("afterwards", "taken") is None, pause=0.5, tolerated=AssertionError)
    watched.merges()
    assert "was recovered" in down.download().stderr
    down.keeps_last_copies(SAID)
    server.stop()


run_cases(unnoticed, no_rollback, suspected)
