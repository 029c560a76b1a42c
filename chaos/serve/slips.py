"""Slips with `dfsctl serve`: a value after a switch, other folders in the unit, a damaged label, a slow stop."""

import json
import os
import re
import shlex
import signal
import subprocess
import time
from pathlib import Path

from helpers import DFSCTL, checked, dfsctl, until
from served import BUCKET, Ledger, refused, run_cases, serve

UNIT = Path(__file__).parents[2] / "scripts/systemd/dfs-serve.service"
DOCKER_PATIENCE = 10


def values_after_a_switch():
    for words in ("--plain-http true", "--plain-http False", "--plain-http yes", "--plain-http = 1", "--quiet 1"):
        refused(f"plain {words}", "is a switch", code=2)
    for words in ("--certificate-hosts a.test b.test", "--certificate-hosts=a, b", "--certificate-hosts a 127.0.0.2"):
        refused(f"plain {words}", "takes one word", code=2)
    assert not {"plain", "true", "1"} & set(os.listdir())
    server = serve("--plain-http", "plain", "1").says("http://localhost:9000")
    server.stop()
    serve("plain", "--plain-http", "1").says("http://localhost:9000").stop()
    serve("plain", "1", "--plain-http=false").says("https://localhost:9000").stop()
    serve("plain", "1", "--plain-http=true", "./true").says("http://localhost:9000").stop()
    assert Path("true/metadata/serve.json").exists()


def other_folders_in_the_unit():
    unit = {"env": {**os.environ, "XDG_STATE_HOME": str(Path("unit").resolve()), "DISKS": "set"}}
    serve("default", **unit).stop()
    Path("added").mkdir()
    said = checked(DFSCTL, "serve", "added", code=4, timeout=20, text=True, **unit).stderr
    assert f"has its data in {Path('default').resolve()}" in said, said
    assert not os.listdir("added")
    serve("default", "added", **unit).stop()
    checked(*shlex.split(re.search("`(rm .*)`", said)[1]))
    serve("anew", **unit).stop()

    del unit["env"]["DISKS"]
    serve("by hand", **unit).says(f"Your last one is in {Path('anew').resolve()}").stop()


def variables_as_people_save_them():
    def for_systemd(content, code=0):
        """Runs the unit's own line."""
        Path("serve.env").unlink(missing_ok=True)
        if content is not None:
            Path("serve.env").write_bytes(content)
        line = re.search(r"^ExecStartPre=\+(.*)", UNIT.read_text(), re.MULTILINE)[1]
        line = line.replace("/usr/local/bin/dfsctl", str(DFSCTL)).replace("/etc/dfs/", "").replace("/run/", "")
        said = checked(*shlex.split(line), code=code, text=True).stderr
        return said if code else Path("dfs-serve.env").read_text().strip()

    plain = "DISKS=/mnt/a /mnt/b\nDFS_SERVE_KIT=/kit\nDFS_ROOT_PASSWORD='a #secret'"
    exported = (
        "# disks\nexport DISKS=/mnt/a /mnt/b  # new\nDFS_SERVE_KIT=/kit # off the disks\n"
        "  export DFS_ROOT_PASSWORD='a #secret' # of admin\n"
    )
    windows = exported.replace("\n", "\r\n")
    for content in (plain.encode(), exported.encode(), plain.encode("utf-8-sig"), windows.encode("utf-16")):
        assert re.sub(" +\n", "\n", for_systemd(content)) == plain, content
    assert Path("dfs-serve.env").stat().st_mode & 0o777 == 0o600
    assert for_systemd(None) == ""
    for line in ("disks=/mnt/a", "DFS_SERVE_KIT /kit", "DFS_KIT=/kit", "DFS_ROOT_PASSWORD=hush #old", "DISKS='/a"):
        said = for_systemd(f"A=1\n{line}\n".encode(), code=2)
        assert "line 2 of serve.env" in said and "hush" not in said, said
    Path("serve.env").write_text("DFS_LOG_LEVEL=info\nDFS_S3_HOSTS=a.test\nDFS_COLOUR=red\nDFS_DATA_DIR=/a\n")
    assert re.findall(r"line (\d)", dfsctl("serve --normalize-env serve.env").stderr) == ["3", "4"]


def flipped_after(text):
    def flip(label):
        at = label.index(text) + len(text)
        return label[:at] + bytes([label[at] ^ 2]) + label[at + 1 :]

    return flip


def survives(disks, damages):
    server = serve(*disks)
    ledger = Ledger(disks[0])
    ledger.put()
    chains = list(Path(disks[0], "metadata/servers").glob("*.pem"))
    until("certificates of the issuing CA", lambda: all(pem.read_text().count("BEGIN") == 2 for pem in chains))
    server.stop()
    file = Path(disks[-1], "metadata/serve.json")
    for damage in damages:
        file.write_bytes(damage(file.read_bytes()))
        server = serve(*disks)
        ledger.verify()
        server.stop()
        assert json.loads(file.read_text())["manifest"]["machine"] == "main"
    assert f"{file.resolve()} is damaged" in server.log.read_text()
    return ledger


def damaged_label_of_the_only_disk():
    damages = [lambda label: label[:500], lambda _: b"", flipped_after(b'"format": '), flipped_after(b'"machine": "')]
    ledger = survives(["only"], damages)

    # As release 0.11 writes it, which leaves a copy of ours behind.
    file = Path("only/metadata/serve.json")
    label = json.loads(file.read_text())
    label.pop("checksum", None)
    label["manifest"]["generation"] = 1000
    file.write_text(json.dumps(label))
    server = serve("only")
    ledger.verify()
    assert "damaged" not in server.log.read_text()
    assert json.loads(file.read_text())["manifest"]["generation"] >= 1000
    file.write_text("")
    until("the health check", lambda: dfsctl("serve --check", code=None).returncode == 0)
    server.stop()


def damaged_label_of_one_disk():
    survives(["left", "right"], [flipped_after(b'"machine": "'), flipped_after(b'"disk": '), lambda _: b""])


def damaged_identity_of_the_only_disk():
    server = serve("sole")
    ledger = Ledger("sole")
    ledger.put()
    until("the founding to be noted", Path("sole/FOUNDING").exists)
    server.stop()
    # As an older release leaves the disk.
    for spare in Path("sole").glob("*.copy"):
        spare.unlink()
    server = serve("sole")
    until("spare copies", lambda: len(list(Path("sole").glob("*.copy"))) == 2)
    server.stop()
    whole = {file: file.read_bytes() for file in (Path("sole/IDENTITY"), Path("sole/FOUNDING"))}
    for file, content in whole.items():
        file.write_bytes(b"!" + content[1:])
    server = serve("sole")
    ledger.verify()
    until("both to be written again", lambda: all(file.read_bytes() == content for file, content in whole.items()))
    server.stop()


def damaged_backup():
    server = serve("member", "spare")
    Ledger("member").put()
    manifest = Path("spare/metadata/backup/backup.json")
    until("a backup", manifest.exists)
    server.stop()
    manifest.write_bytes(b"!" + manifest.read_bytes()[1:])
    for file in manifest.with_name("files").iterdir():
        file.write_bytes(bytes(byte ^ 1 for byte in file.read_bytes()))
    server = serve("member", "spare")
    until("the next backup", lambda: manifest.read_bytes().startswith(b"{"))
    server.stop()
    os.rename("member", "dead")
    os.mkdir("member")
    dfsctl("serve member spare --restore spare/metadata/backup")


def a_late_disk_with_a_newer_label():
    serve("early", "late").stop()
    file = Path("late/metadata/serve.json")
    label = json.loads(file.read_text())
    label.pop("checksum", None)
    label["manifest"]["generation"] = 1000
    file.write_text(json.dumps(label))
    os.rename("late", "unplugged")
    server = serve("early", "late")
    os.rename("unplugged", "late")
    said = until("the disk", lambda: re.search("late (is back|has newer settings)", server.log.read_text()))
    assert said[1] == "has newer settings"
    server.stop()
    assert json.loads(file.read_text()) == label
    serve("early", "late").stop()
    assert json.loads(Path("early/metadata/serve.json").read_text())["manifest"]["generation"] >= 1000


def what_a_nas_leaves():
    for name in (".snapshots/1", ".zfs", "#recycle", "@Recycle", ".Trash-1000", "System Volume Information"):
        Path("nas", name).mkdir(parents=True)
    server = serve("nas")
    Ledger("nas").put()
    server.stop()
    assert Path("nas/.snapshots/1").exists()


def stop_during_downloads():
    server = serve("first", "second")
    s3 = Ledger("first").s3
    s3.put_object(Bucket=BUCKET, Key="large", Body=os.urandom(96 << 20))
    body = s3.get_object(Bucket=BUCKET, Key="large")["Body"]
    body.read(1000)
    # This one reads from the chunk servers themselves.
    with subprocess.Popen([DFSCTL, "cat", f"dfs://{BUCKET}/large"], stdout=subprocess.PIPE) as direct:
        direct.stdout.read(1000)
        direct.send_signal(signal.SIGSTOP)
        s3.put_object(Bucket=BUCKET, Key="last", Body=b"last")
        began = time.monotonic()
        server.stop()
        took = time.monotonic() - began
        direct.kill()
    assert took < DOCKER_PATIENCE, took
    backup = json.loads(Path("second/metadata/backup/backup.json").read_text())
    assert backup["user_files"] == 2, backup
    print(f"the stop took {took:.1f} s")


run_cases(
    values_after_a_switch,
    other_folders_in_the_unit,
    variables_as_people_save_them,
    damaged_label_of_the_only_disk,
    damaged_label_of_one_disk,
    damaged_identity_of_the_only_disk,
    damaged_backup,
    a_late_disk_with_a_newer_label,
    what_a_nas_leaves,
    stop_during_downloads,
)
