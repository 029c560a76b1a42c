"""Content backups and restores through the faulty proxy, for the scenarios of `backup_faults.rs`.

    backups.py CREDENTIALS SEED [CASE...]

DFSCTL_CONFIG names an empty dev cluster with three chunk servers. Cases delete all its disks, and restore them.
"""

import json
import os
import pathlib
import random
import re
import shutil
import sys
import tempfile
import time
import traceback
from concurrent.futures import ThreadPoolExecutor

from faulty_proxy import BreakOff, FaultyProxy, FlipByte, Refuse, Rewrite, Throttle
from helpers import dfsctl, dfsctl_json, until
from s3_helpers import connect, without_expect

CREDENTIALS, SEED, *CHOSEN = sys.argv[1:]
CLUSTER = pathlib.Path(os.environ["DFSCTL_CONFIG"]).parent
BUCKET = "offsite"
CHUNKS, CODED = 103, 4
MAX_STREAK = 32
GET, PUT, DELETE = ("GET",), ("PUT",), ("DELETE",)

s3 = without_expect(connect(CREDENTIALS, request_checksum_calculation="when_required"))
proxy = FaultyProxy(s3.meta.endpoint_url)
rng = random.Random(SEED)
# One chunk each. Their sizes differ, so a chunk's size tells its file.
FILES = {f"plain/{n} ü": rng.randbytes(20_000 + n) for n in range(CODED, CHUNKS)}
FILES |= {f"coded/{n} ü": rng.randbytes(1_100_000 + n) for n in range(CODED)}


def fill():
    dfsctl_json("bucket", "create", "plain")
    dfsctl_json("bucket", "create", "coded", "--erasure", "2+1")
    dfsctl_json("bucket", "create", "passing")
    with tempfile.TemporaryDirectory(dir=".") as folder:
        for name, content in FILES.items():
            path = pathlib.Path(folder, name)
            path.parent.mkdir(exist_ok=True)
            path.write_bytes(content)
        for bucket in ("plain", "coded"):
            dfsctl_json("put", "-r", f"{folder}/{bucket}/.", f"dfs://{bucket}/")
    until("the conversion", lambda: dfsctl_json("cluster", "status")["coded_chunks"] == CODED, pause=0.2)


def lose_every_disk():
    # It exits 6 if a busy server is late to say that it is ready, and prints the same.
    servers = dfsctl_json("dev", "status", code=None)["servers"]
    dfsctl_json("dev", "kill", *(server["id"] for server in servers))
    for server in servers:
        shutil.rmtree(server["data_dir"])
    dfsctl_json("dev", "up", "--detach", "--wait", 120, "--data-dir", CLUSTER)


def assert_whole():
    with tempfile.TemporaryDirectory(dir=".") as folder:
        for bucket in ("plain", "coded"):
            dfsctl_json("get", "-r", f"dfs://{bucket}/", f"{folder}/{bucket}")
        found = {path.name: path.read_bytes() for path in pathlib.Path(folder).rglob("*") if path.is_file()}
    assert found == {name.split("/")[1]: content for name, content in FILES.items()}
    end = "--output json cluster end-recovery"
    until("the end of the recovery", lambda: dfsctl(end, code=None).returncode == 0, pause=0.2)


class Repository:
    def __init__(self, name):
        # With characters that must be encoded in paths, queries and XML, which Ceph also puts into its tokens.
        self.prefix = f"{name} t=10%3A00&a+b/"

    def run(self, line, status=0, **numbers):
        """The result, if one is printed. It must have these numbers."""
        target = [f"s3://{BUCKET}/{self.prefix}", "--s3-credentials", CREDENTIALS, "--s3-endpoint", proxy.url]
        proxy.requests.clear()
        done = dfsctl("--output json cluster", *line.split(), *target, code=status)
        result = json.loads(done.stdout) if done.stdout else None
        assert all(result[name] == number for name, number in numbers.items()), (line, numbers, result)
        return result

    def back_up(self, flags="", status=0, **numbers):
        return self.run(f"backup --content {flags}", status, **numbers)

    def objects(self, folder=""):
        pages = s3.get_paginator("list_objects_v2").paginate(Bucket=BUCKET, Prefix=self.prefix + folder)
        return {entry["Key"]: entry["Size"] for page in pages for entry in page.get("Contents", [])}

    def pick(self, count):
        """Chunks with their files. The first is erasure-coded."""
        sizes = self.objects("chunks/")
        chunks = dict(zip(sorted(FILES, key=lambda name: len(FILES[name])), sorted(sizes, key=sizes.get), strict=True))
        names = [rng.choice([name for name in FILES if name.startswith("coded")])]
        names += rng.sample([name for name in FILES if name != names[0]], count - 1)
        return {chunks[name]: f"dfs://{name}" for name in names}

    def add_garbage(self):
        """A snapshot with a chunk that later ones do not need."""
        with tempfile.NamedTemporaryFile(dir=".") as file:
            pathlib.Path(file.name).write_bytes(rng.randbytes(30_000))
            dfsctl_json("put", file.name, "dfs://passing/file")
        name = self.back_up()["snapshot"]
        dfsctl_json("rm", "--purge", "dfs://passing/file")
        return name


def sent(method, part=""):
    return [request.path for request in proxy.requests if request.method == method and part in request.path]


def affected(result):
    return sorted(file["path"] for file in result["affected_files"])


def flip(key):
    body = s3.get_object(Bucket=BUCKET, Key=key)["Body"].read()
    s3.put_object(Bucket=BUCKET, Key=key, Body=bytes([body[0] ^ 1]) + body[1:])
    return body


def among(keys):
    return lambda request: request.path.split("/", 2)[-1] in keys


def listing(folder):
    return lambda request: "list-type" in request.target and f"{folder}%2F" in request.target


def without(key_end):
    """Drops an object from listings."""
    entry = re.compile(rb"<Contents><Key>[^<]*%s</Key>.*?</Contents>" % key_end.encode())

    def drop(_, response):
        response.body = entry.sub(b"", response.body)

    return drop


def restore_passes_bad_chunks(repository):
    repository.back_up(sent_chunks=CHUNKS)
    picked = repository.pick(8)
    refused, failing, archived, unsigned, absent, flipped, cut, flipped_once = picked
    del picked[flipped_once]
    lose_every_disk()
    try:
        with proxy.faults(
            Refuse(403, match=refused),
            Refuse(500, match=failing),
            Refuse(403, code="InvalidObjectState", match=archived),
            Refuse(403, code="SignatureDoesNotMatch", match=unsigned),
            Refuse(404, match=absent),
            FlipByte(match=flipped),
            BreakOff(after=0, match=cut),
            FlipByte(match=flipped_once, times=1),
        ):
            result = repository.run("restore --replace-nodes", 7, restored_chunks=CHUNKS - 7, missing_chunks=7)
        assert result["unreadable_chunks"] == 5 and affected(result) == sorted(picked.values()), result
        lacking = dfsctl_json("cluster", "fsck", code=7)["files"]
        assert sorted(file["path"] for file in lacking if file["present"] == 0) == affected(result), lacking
    finally:
        repository.run("restore --replace-nodes", missing_chunks=0)
        assert_whole()


def restore_tells_an_outage_from_a_loss(repository):
    repository.back_up()
    newest = repository.back_up()["snapshot"]
    lose_every_disk()
    try:
        for rule, status in [
            (Refuse(403, match="/chunks/"), 5),
            (Refuse(403, code="InvalidAccessKeyId", match=lambda _: sent("GET", "/chunks/")), 5),
            (Refuse(500, match="/chunks/"), 6),
        ]:
            with proxy.faults(rule):
                assert repository.run("restore --replace-nodes", status) is None, "files are called lost"
        assert len(set(sent("GET", "/chunks/"))) < CHUNKS, "it has waited for every chunk"
        # A restore takes chunks in order. However many of the first are bad, it gets past them.
        first = set(list(repository.objects("chunks/"))[: MAX_STREAK + 8])
        with proxy.faults(Refuse(500, match=among(first)), Refuse(403, match=newest)):
            repository.run("restore --chunks-only", 7, restored_chunks=CHUNKS - len(first))
    finally:
        repository.run("restore --replace-nodes", missing_chunks=0)
        assert_whole()


def throttling_is_waited_for(repository):
    with proxy.faults(Throttle(seconds=15, methods=PUT)) as throttle:
        repository.back_up(sent_chunks=CHUNKS)
    assert throttle.hits
    lose_every_disk()
    try:
        # The metadata server waits 20 s for a message.
        with proxy.faults(Throttle(seconds=22, match="/metadata/"), Throttle(seconds=15, match="/chunks/")) as rules:
            repository.run("restore --replace-nodes", restored_chunks=CHUNKS)
        assert all(rule.hits for rule in rules)
    finally:
        repository.run("restore --replace-nodes", missing_chunks=0)
        assert_whole()


def backup_passes_refused_chunks(repository):
    # A repository of its own: puts that are under way when the backup gives up can arrive after the fault has ended.
    refusing = Repository("refusing")
    with proxy.faults(Refuse(403, match="/chunks/", methods=PUT)):
        assert refusing.back_up(status=5) is None
    assert len(sent("PUT", "/chunks/")) < CHUNKS and not refusing.objects("snapshots/")
    repository.back_up(sent_chunks=CHUNKS)
    picked = repository.pick(3)
    for key in picked:
        s3.delete_object(Bucket=BUCKET, Key=key)
    with proxy.faults(Refuse(403, match=next(iter(picked)), methods=PUT)):
        result = repository.back_up("--keep-last 1", 7, sent_chunks=2, missing_chunks=1, pruned_snapshots=0)
    assert affected(result) == list(picked.values())[:1], result
    repository.back_up("--keep-last 1", sent_chunks=1, pruned_snapshots=2)
    # The second run meets the bad chunks with no good one between them.
    bad = list(repository.objects("chunks/"))[::3]
    assert len(bad) > MAX_STREAK
    with proxy.faults(Refuse(403, match=among(bad), methods=GET)):
        for flags in ("--verify", ""):
            repository.back_up(flags, 7, missing_chunks=len(bad))


def verify_sends_bad_chunks_again(repository):
    repository.back_up()
    picked = repository.pick(4)
    refused, failing, flipped, cut = picked
    good = flip(flipped)
    s3.put_object(Bucket=BUCKET, Key=cut, Body=b"short")
    piece = rng.choice(sorted(repository.objects("metadata/")))

    def until_rewritten(key):
        return lambda request: key in request.path and not sent("PUT", key)

    with proxy.faults(
        Refuse(403, match=until_rewritten(refused), methods=GET),
        Refuse(500, match=until_rewritten(failing), methods=GET),
        Refuse(403, match=until_rewritten(piece), methods=GET),
    ):
        repository.back_up("--verify", sent_chunks=4, missing_chunks=0)
    assert s3.get_object(Bucket=BUCKET, Key=flipped)["Body"].read() == good
    with proxy.faults(Refuse(403, match=refused, methods=GET)):
        # The run after it knows that the listing proves nothing for this chunk.
        for flags in ("--verify", ""):
            result = repository.back_up(f"{flags} --keep-last 1", 7, sent_chunks=1, missing_chunks=1)
            assert affected(result) == [picked[refused]] and not sent("DELETE"), result
    repository.back_up(sent_chunks=0)


def a_month_of_runs_mends_everything(repository):
    """Without --verify, a damaged object stayed for ever."""
    newest = repository.back_up()["snapshot"]
    good = {key: flip(key) for key in repository.pick(5)}
    for pieces in json.loads(snapshot_text(repository, newest))["pieces"].values():
        for piece in pieces:
            flip(f"{repository.prefix}metadata/{piece['id']}")
    reads = []
    for _ in range(29):
        repository.back_up(missing_chunks=0)
        reads.append(set(sent("GET", "/chunks/")))
    assert {key: s3.get_object(Bucket=BUCKET, Key=key)["Body"].read() for key in good} == good
    assert sum(map(len, reads)) >= CHUNKS > 4 * max(map(len, reads)), "each run reads only a part"
    repository.run(f"backup drill --master-key-file {CLUSTER / 'master.key'}")


def a_bad_snapshot_stops_no_backup(repository):
    repository.back_up()
    name = repository.back_up()["snapshot"]
    with proxy.faults(Refuse(403, match=name)):
        assert len(repository.run("restore --list", 7, unreadable=[name])["snapshots"]) == 1
        repository.back_up("--keep-last 1", 7, unreadable_snapshots=1, pruned_snapshots=0)
        repository.back_up(unreadable_snapshots=0)
    name = repository.back_up()["snapshot"]
    flip(f"{repository.prefix}snapshots/{name}")
    repository.back_up(status=7, unreadable_snapshots=1)
    for page in json.loads(snapshot_text(repository, repository.back_up()["snapshot"]))["chunk_list"]:
        flip(f"{repository.prefix}metadata/{page}")
    repository.back_up(missing_chunks=0)
    # A restore finds snapshots by their listing.
    with proxy.faults(Rewrite(without(""), match=listing("snapshots"))):
        assert repository.back_up(status=1) is None


def snapshot_text(repository, name):
    return s3.get_object(Bucket=BUCKET, Key=f"{repository.prefix}snapshots/{name}")["Body"].read().split(b"\n")[1]


def prune_deletes_nothing_on_a_guess(repository):
    oldest, kept = repository.add_garbage(), repository.add_garbage()
    [page] = json.loads(snapshot_text(repository, kept))["chunk_list"]
    repository.back_up()
    chunk = next(key for key, size in repository.objects("chunks/").items() if size < 30_000)

    def pruning(match):
        return lambda request: sent("PUT", "/snapshots/") and match(request)

    for rule, status in [
        (Refuse(403, match=kept), 5),
        (Refuse(404, match=page), 7),
        (Rewrite(without(kept), match=listing("snapshots")), 7),
        (Rewrite(without(chunk[-64:]), match=pruning(listing("chunks"))), 7),
        (Refuse(403, match=pruning(listing("chunks"))), 5),
        (Refuse(403, match=pruning(listing("metadata"))), 5),
    ]:
        # With the new snapshot, all but the oldest are kept.
        keep = len(repository.objects("snapshots/"))
        with proxy.faults(rule):
            repository.back_up(f"--keep-last {keep}", status)
        assert rule.hits and not sent("DELETE"), (vars(rule), sent("DELETE"))
    # A snapshot that stays keeps its chunks, also if the server says that it is gone.
    for response, status in [(403, 5), (404, 1)]:
        with proxy.faults(Refuse(response, match=oldest, methods=DELETE)):
            repository.back_up("--keep-last 1", status, pruned_chunks=0)
    with proxy.faults(Refuse(403, match="/chunks/", methods=DELETE, times=1)):
        repository.back_up("--keep-last 1", 5, pruned_chunks=1, failed_deletes=1)
    repository.back_up("--keep-last 1", pruned_chunks=1, chunks=CHUNKS)
    assert len(repository.objects("chunks/")) == CHUNKS


def listings_have_several_pages(repository):
    repository.add_garbage()
    # These put the end of the first page among our chunks.
    foreign = [f"{repository.prefix}chunks/0 foreign%2F+&{number}" for number in range(950)]
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda key: s3.put_object(Bucket=BUCKET, Key=key, Body=b"x"), foreign))
    repository.back_up("--keep-last 1", sent_chunks=0, pruned_chunks=1)
    assert any("continuation-token" in request.target for request in proxy.requests)
    assert len(repository.objects("chunks/")) == 950 + CHUNKS


CASES = {
    case.__name__: case
    for case in [
        backup_passes_refused_chunks,
        verify_sends_bad_chunks_again,
        a_month_of_runs_mends_everything,
        a_bad_snapshot_stops_no_backup,
        prune_deletes_nothing_on_a_guess,
        listings_have_several_pages,
        restore_passes_bad_chunks,
        restore_tells_an_outage_from_a_loss,
        throttling_is_waited_for,
    ]
}


def main():
    s3.create_bucket(Bucket=BUCKET)
    fill()
    failed = []
    for name in CHOSEN or CASES:
        rng.seed(f"{SEED} {name}")
        began = time.monotonic()
        try:
            CASES[name](Repository(name))
        except Exception:
            traceback.print_exc()
            failed.append(name)
        verdict = "FAILED" if name in failed else "ok"
        print(f"{name}: {verdict} in {time.monotonic() - began:.0f} s", file=sys.stderr, flush=True)
    sys.exit(f"failed with seed {SEED}: {' '.join(failed)}" if failed else 0)


main()
