"""`dfsctl serve` loses every disk, and comes back from its content backup by the commands that the restore prints."""

import os
import shlex
import shutil
import signal
import subprocess
from pathlib import Path

from helpers import DFSCTL, dfsctl, dfsctl_json, until
from served import BUCKET, Ledger, refused, run_cases, serve, servers, voters

SOURCE = f"s3://{BUCKET}/dfs --s3-credentials offsite/metadata/s3.env"
RESTORE = f"--restore {SOURCE} --kit kit"
FILES = {(BUCKET, "large"): os.urandom(40 << 20), ("packed", "text"): b"a line that repeats\n" * 200_000}


def start_offsite():
    """With its own note and sockets."""
    ports = "--s3-port 9100 --console-port 9101 --web-port 9102".split()
    log, variables = Path("offsite.log"), os.environ | {"HOME": str(Path("offsite-home").absolute())}
    with log.open("w") as file:
        command = [DFSCTL, "serve", "offsite", "--host", "offsite=localhost", *ports]
        subprocess.Popen(command, stdout=file, stderr=file, env=variables)
    until("the S3 server", lambda: "Ready." in log.read_text())


def stop(server):
    server.process.terminate()
    assert server.process.wait(60) == 0


def kill_restore(folders):
    """Once the chunk servers run. The S3 server is frozen then, so the chunks cannot all be back."""
    gateway = servers()["offsite-gateway"]
    with subprocess.Popen([DFSCTL, "serve", *folders, *RESTORE.split()], stderr=subprocess.PIPE, text=True) as restore:
        assert any("each chunk server" in line for line in restore.stderr), "the restore has ended early"
        os.kill(gateway, signal.SIGSTOP)
        restore.kill()
    os.kill(gateway, signal.SIGCONT)


def every_disk_lost():
    start_offsite()
    server = serve("a", "b", "c", "d")
    dfsctl("machine remove main-disk2")
    until("a new member", lambda: "main-disk4-meta" in voters())
    dfsctl("bucket create packed --compression zstd")
    ledger = Ledger("a")
    ledger.put()
    ledger.put()
    for (bucket, key), body in FILES.items():
        ledger.s3.put_object(Bucket=bucket, Key=key, Body=body)
    dfsctl(f"cluster backup --content {SOURCE}")
    dfsctl("cluster backup only-metadata")
    shutil.copytree("a/metadata/recovery-kit", "kit")
    refused(f"x y z {RESTORE}", "serves this cluster")
    stop(server)

    Path("used").mkdir()
    Path("used/file").touch()
    refused(f"x used {RESTORE}", "is not empty")
    refused(f"a b c d {RESTORE}", "has metadata")
    refused(f"x y z --restore {SOURCE}", "--kit")
    refused("x y z --kit kit", "--restore")
    assert not Path("x").exists() and os.listdir("used") == ["file"]
    for folder in ("a", "b", "c", os.environ["HOME"]):
        shutil.rmtree(folder)

    refused("u v w --restore only-metadata --kit kit", "has only the metadata", code=7)
    kill_restore("xyz")
    refused("x y z", "a restore was interrupted")
    said = dfsctl(f"serve x y z {RESTORE}").stdout
    start, *others = (shlex.split(line)[1:] for line in said.splitlines() if line.startswith("  dfsctl "))
    assert start[0] == "serve", said
    assert "withdrawn publications work again" in said and "share ls" in said and "policy ls" in said, said
    refused("x y z d", "before and after a restore")
    server = serve(*start[1:]).says("whose secret is not in")
    ledger.verify()
    for (bucket, key), body in FILES.items():
        assert ledger.s3.get_object(Bucket=bucket, Key=key)["Body"].read() == body
    for words in others:
        dfsctl("", *words)
    until("three members", lambda: len(voters()) == 3)
    until("no problem", lambda: dfsctl_json("cluster check", code=None).get("problems") == [], pause=0.5)
    ledger.put()
    dfsctl(f"cluster backup --content {SOURCE}")
    stop(server)


run_cases(every_disk_lost)
