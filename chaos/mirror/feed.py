"""A mirror that compares only what the change feeds name. FILES is the size of the bucket in `one_among_many`."""

import json
import os
import re
import ssl
import subprocess
import tempfile
import time
import urllib.request
from pathlib import Path

from helpers import until
from sites import STATE, Cluster, Follower, fail_back, forget_checkpoints, mirror, mirrored, run_cases, site, standby

FILES = int(os.environ.get("FILES", "1000"))
# A hundredth of what a full pass over 100,000 files takes.
MAX_CALLS = 20
OF_SERVERS = ["Raft/", "Heartbeat", "Health/", "NextToPublish"]
TWENTY = {f"f{number:02}": f"first {number}" for number in range(20)}


def small(bucket, *flags, **expected):
    return mirror(bucket, "--incremental", "--delete", *flags, **{"full_passes": 0, **expected})


def calls(cluster):
    """Of clients, as the metadata server has counted them."""
    description = json.loads((cluster.dir / "cluster.json").read_text())
    address = next(one["addresses"]["api"] for one in description["processes"] if one["id"] == "m1")
    key = Path(description["admin_key_file"]).read_text().strip()
    tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=description["ca"]))
    request = urllib.request.Request(f"https://{address}/metrics", headers={"authorization": f"Bearer {key}"})
    with urllib.request.build_opener(urllib.request.ProxyHandler({}), tls).open(request) as page:
        lines = [line for line in page.read().decode().splitlines() if line.startswith("fs_grpc_requests_total{")]
    return sum(int(line.split()[-1]) for line in lines if not any(name in line for name in OF_SERVERS))


def cost(work):
    before = calls(site) + calls(standby)
    work()
    return calls(site) + calls(standby) - before


def edit_checkpoint(edit):
    [file] = STATE.iterdir()
    checkpoint = json.loads(file.read_text())
    edit(checkpoint)
    file.write_text(json.dumps(checkpoint))


def one_among_many():
    """With one file more than 100,000, the first pass cannot hold its changes, and lists both sides again."""
    mirrored("many", {f"{number % 100}/{number}": "x" for number in range(FILES + 1)})
    site.put("many", {"7/7": "changed"})
    by_feed = cost(lambda: small("many", copied=1))
    idle = cost(lambda: small("many", copied=0, unchanged=0))
    site.put("many", {"7/7": "changed again"})
    full = cost(lambda: mirror("many", "--delete", copied=1, full_passes=1, unchanged=FILES))
    print(f"one change among {FILES} files: {by_feed} calls by the feed, {full} in a full pass; no change: {idle}")
    assert idle < by_feed <= MAX_CALLS and full >= 2 * FILES // 100
    assert FILES < 100_000 or 100 * by_feed <= full
    # Among 100,000 files these are more keys than one slice of the feed has.
    for number in range(1, 8):
        site.run("mv", "-r", f"dfs://many/{number}/", f"dfs://many/moved-{number}/")
    small("many", copied=7 * FILES // 100, deleted=7 * FILES // 100)


def every_kind_of_change():
    files = TWENTY | {"old/a": "a", "old/deep/b": "b"}
    mirrored("kinds", files, "--versioning", "on")
    site.run("mv", "-r", "dfs://kinds/old/", "dfs://kinds/new/")
    small("kinds", copied=2, deleted=2)
    site.run("tag", "dfs://kinds/f00", "seen=yes")
    site.chmod("kinds", "f01", 0o700)
    small("kinds", tagged=2, copied=0)
    assert standby.run("stat", "dfs://kinds/f00")["tags"] == {"seen": "yes"}
    assert standby.run("stat", "dfs://kinds/f01")["user_metadata"]["mode"] == "100700"
    site.put("kinds", {"f02": "second"})
    site.run("rm", "dfs://kinds/f03")
    small("kinds", copied=1, deleted=1)
    for key in ["f02", "f03"]:
        newest = site.run("stat", "--versions", f"dfs://kinds/{key}")["versions"][0]["version"]
        site.run("rm", "--force", "--version", str(newest), f"dfs://kinds/{key}")
    small("kinds", copied=2)
    assert standby.files("kinds") == TWENTY | {"new/a": "a", "new/deep/b": "b"}


def hints_are_no_orders():
    """The source's feed has deletes for both keys. One is there again, and the other is the standby's own."""
    mirrored("hints", TWENTY)
    standby.put("hints", {"own": "own"})
    site.put("hints", {"own": "for a moment"})
    site.run("rm", "dfs://hints/own", "dfs://hints/f00")
    site.put("hints", {"f00": "again"})
    small("hints", copied=1, deleted=0)
    assert standby.files("hints") == TWENTY | {"f00": "again", "own": "own"}


def a_failure_is_tried_again():
    mirrored("again", TWENTY)
    standby.run("quota", "set", "--bucket", "again", "--files", "20")
    site.put("again", {"new": "new"})
    for _ in range(3):
        assert small("again", exits=(1, 4, 5), failures=1)["synced_as_of"] is None
    standby.run("quota", "set", "--bucket", "again", "--files", "21")
    small("again", copied=1)


def when_a_full_pass_is_due():
    forget_checkpoints()
    mirrored("due", TWENTY)

    def of_release_0_10(checkpoint):
        del checkpoint["tracking"]

    def a_day_old(checkpoint):
        checkpoint["tracking"]["listed_unix_ms"] -= 24 * 3600 * 1000

    def with_an_expired_cursor(checkpoint):
        checkpoint["tracking"]["source"] |= {"cursor": 0, "from": 0}

    for number, edit in enumerate([of_release_0_10, a_day_old, with_an_expired_cursor]):
        small("due")
        edit_checkpoint(edit)
        site.put("due", {"f00": str(number)})
        small("due", full_passes=1, copied=1)
    site.run("rm", "dfs://due/f01")
    mirror("due", "--incremental", full_passes=0, deleted=0)
    small("due", full_passes=1, deleted=1)
    standby.run("rm", "dfs://due/f02")
    small("due", full_passes=1, copied=1)
    small("due")


def disks_that_went_back():
    """The cluster passes the cursor again, so the feed takes it. The missed changes lie before it."""
    mirrored("back", TWENTY)
    site.run("bucket", "create", "filler")
    standby.run("bucket", "create", "filler")
    for cluster, missing in [(site, "after"), (standby, "lost")]:
        with tempfile.TemporaryDirectory() as folder:
            cluster.snapshot(folder)
            if cluster is site:
                site.run("tag", "dfs://back/f00", "lost=yes")
            else:
                site.put("back", {missing: missing})
            small("back")
            cluster.roll_back(folder)
        if cluster is site:
            site.put("back", {missing: missing})
        for _ in range(30):
            cluster.put("filler", {"filler": "x"})
        small("back", full_passes=1, copied=1)
        assert standby.files("back")[missing] == missing


def the_limit_is_on_one_pass():
    mirrored("slices", TWENTY)
    keys = [f"dfs://slices/{key}" for key in TWENTY]
    for start in range(0, 12, 2):
        site.run("rm", *keys[start : start + 2])
        small("slices", deleted=2)
    site.run("rm", *keys[12:17])
    for flags in [["--incremental"], ["--incremental"], []]:
        assert mirror("slices", "--delete", *flags, exits=(4,), deleted=0)["failed"][0]["code"] == "too_many_deletes"
    mirror("slices", "--delete", "--force", deleted=5)


def churn_does_not_add_up():
    """Temporary files beside others that stay, and numbered backups in a bucket of their own."""
    mirrored("scratch", TWENTY)
    for folder in ["one", "two"]:
        site.put("scratch", {f"{folder}/{key}": f"{folder} {key}" for key in [*TWENTY][:12]})
        small("scratch", copied=12)
        site.run("rm", "-r", f"dfs://scratch/{folder}/")
        mirror("scratch", "--incremental", "--delete", deleted=12)
    mirrored("rotated", {f"db-{day}.sql": str(day) for day in range(4)})
    for day in range(4, 9):
        site.put("rotated", {f"db-{day}.sql": str(day)})
        site.run("rm", f"dfs://rotated/db-{day - 4}.sql")
        small("rotated", copied=1, deleted=1)


def moves_in_two_steps_do_not_add_up():
    """S3 clients rename by a copy and a delete, and a sync by an upload and a delete. A pass falls between the two."""
    mirrored("copied", {f"a/{key}": content for key, content in TWENTY.items()})
    for old, new in ["ab", "bc", "cd"]:
        if new == "c":
            site.put("copied", {f"c/{key}": content for key, content in TWENTY.items()})
        else:
            site.run("cp", "-r", f"dfs://copied/{old}/", f"dfs://copied/{new}/")
        small("copied", copied=20)
        site.run("rm", "-r", f"dfs://copied/{old}/")
        mirror("copied", "--incremental", "--delete", deleted=20)


def renames_during_a_pass_do_not_add_up():
    """The new names had moved on before they were copied, so the old ones counted as lost."""
    files = {str(number): f"content {number}" for number in range(1300)}
    mirrored("moved", {f"a/{key}": content for key, content in files.items()})

    def move(old, new):
        site.run("mv", "-r", f"dfs://moved/{old}/", f"dfs://moved/{new}/")

    def move_twice(old, middle, new):
        move(old, middle)
        command = site.command("mirror", "moved", "--to", standby.config, "--delete", "--incremental")
        with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL):
            until("a first copy", lambda: standby.attempt("ls", f"dfs://moved/{middle}/").returncode == 0, pause=0)
            move(middle, new)
        assert set(standby.files("moved").values()) == set(files.values())
        mirror("moved", "--delete", "--incremental")

    move_twice(*"abc")
    move_twice(*"cde")
    assert standby.files("moved") == {f"e/{key}": content for key, content in files.items()}


def folders_are_never_empty():
    def shared(cluster):
        return sorted(grant["path"] for grant in cluster.run("share", "grants", "dfs://shared/")["grants"])

    # The contents differ, because the mirror takes a new file with a deleted file's content for its new name.
    mirrored("shared", TWENTY | {"d/e/a": "a", "gone/a": "b"})
    for cluster in [site, standby]:
        for folder in ["d", "gone"]:
            cluster.run("share", "grant", f"dfs://shared/{folder}/", "authenticated", "--read")
    both = shared(standby)
    site.run("mv", "dfs://shared/d/e/a", "dfs://shared/d/z")
    small("shared", copied=1, deleted=1)
    standby.run("mv", "dfs://shared/d/z", "dfs://shared/d/y/b")
    fail_back("shared", copied=1, deleted=1)
    assert shared(site) == shared(standby) == both and len(both) == 2
    # The new name fails to arrive, so the old one stays.
    standby.run("quota", "set", "--bucket", "shared", "--files", "22")
    site.run("mv", "dfs://shared/d/y/b", "dfs://shared/d/x/c")
    site.run("rm", "dfs://shared/gone/a")
    mirror("shared", "--delete", "--allow-short-retention", exits=(1,), copied=0, deleted=1, failures=2)
    assert shared(standby) == both[:1]
    small("shared", "--allow-short-retention", copied=1, deleted=1)
    assert shared(standby) == both[:1] and standby.files("shared") == TWENTY | {"d/x/c": "a"}


def with_a_key_that_only_reads():
    site.run("bucket", "create", "narrow")
    site.put("narrow", {f"in/{key}": content for key, content in TWENTY.items()})
    key = str(site.dir / "narrow.key")
    site.run("apikey", "create", "narrow", "--bucket", "narrow", "--read", "--key-file", key)
    config = re.sub(r"(?m)^api_key_file = .*", f'api_key_file = "{key}"', Path(site.config).read_text())
    (site.dir / "narrow.toml").write_text(config)
    reader = Cluster(site.dir, "narrow.toml")
    command = ["mirror", "dfs://narrow/in/", "--to", standby.config, "--incremental", "--delete"]
    reader.run(*command, copied=20, full_passes=1)
    site.put("narrow", {"in/new": "new", "in/f00": "second", "outside": "outside"})
    site.run("rm", "dfs://narrow/in/f01")
    reader.run(*command, copied=2, deleted=1, full_passes=0)


def follows_without_a_listing():
    mirrored("live", TWENTY)
    mirrored("failing", TWENTY)
    standby.put("failing", {"f00": "own"})
    arguments = ["live", "failing", "--to", standby.config, "--delete"]
    with Follower(*arguments) as follower:
        follower.reaches(failures=1)
        for number in range(1, 4):
            began = time.monotonic()
            site.put("live", {"new": str(number)})
            follower.reaches(copied=number)
            print(f"a change arrived after {time.monotonic() - began:.1f} s")
        passes = follower.passes()
        assert all(report["failures"] == 1 and report["full_passes"] == 0 for report in passes), passes
        assert any(report["copied"] and not report["failed"] for report in passes), f"only rounds: {passes}"
    site.put("live", {"new": "while it was down"})
    with Follower(*arguments) as follower:
        follower.reaches(copied=1)
        assert follower.total("full_passes") == 0
    assert standby.files("live") == site.files("live")


if __name__ == "__main__":
    run_cases(
        [
            one_among_many,
            every_kind_of_change,
            hints_are_no_orders,
            a_failure_is_tried_again,
            when_a_full_pass_is_due,
            the_limit_is_on_one_pass,
            churn_does_not_add_up,
            moves_in_two_steps_do_not_add_up,
            renames_during_a_pass_do_not_add_up,
            folders_are_never_empty,
            with_a_key_that_only_reads,
            follows_without_a_listing,
            disks_that_went_back,
        ]
    )
