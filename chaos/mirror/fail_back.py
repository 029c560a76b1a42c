"""Fail-backs, and mirrors whose source goes back. Arguments name single cases. SEED and ROUNDS steer `at_random`."""

import itertools
import os
import random
import signal
import socket
import subprocess
import tempfile
import urllib.error
import urllib.request

from helpers import until
from sites import BY_FEED, fail_back, forget_checkpoints, mirror, mirrored, run_cases, site, small_passes, standby

SIX = {name: f"first {name}" for name in "abcdef"}
BUCKET_OPTIONS = [[], ["--versioning", "on"], ["--keep", "0"]]


def stops(bucket, code, words, *flags):
    before = standby.files(bucket)
    report = mirror(bucket, *flags, exits=(0, 4))
    assert standby.files(bucket) == before, f"the standby has changed: {report}"
    assert [failure["code"] for failure in report["failed"]] == [code], report
    assert words in report["failed"][0]["message"] and report["synced_as_of"] is None, report


def settles(bucket, files):
    """The site has these files, and the mirror goes on without --overwrite."""
    assert site.files(bucket) == files, site.files(bucket)
    mirror(bucket, "--delete")
    assert standby.files(bucket) == files, standby.files(bucket)
    fail_back(bucket, copied=0, deleted=0, conflicts=0, unchanged=len(files))


def stale_copy():
    mirrored("stale", {"ledger": "old"})
    site.put("stale", {"ledger": "new"})
    back = standby.attempt("mirror", "stale", "--to", site.config, "--overwrite")
    assert (site.files("stale"), back.returncode) == ({"ledger": "new"}, 4), back
    standby.run("mirror", "stale", "--to", site.config, "--force", exits=(4,), copied=0)
    fail_back("stale", copied=0, changed_at_site=1)
    settles("stale", {"ledger": "new"})


def both_sides_without_a_checkpoint():
    mirrored("both", {**SIX, "g": "first g", "h": "first h"})
    forget_checkpoints()
    site.put("both", {"a": "site a", "b": "site b", "e": "site e", "new": "site new"})
    standby.put("both", {"b": "standby b", "c": "standby c", "own": "standby own"})
    standby.run("rm", "dfs://both/d", "dfs://both/e")
    standby.run("mv", "dfs://both/f", "dfs://both/moved")
    standby.run("tag", "dfs://both/g", "seen=yes")
    before, expected = site.files("both"), {"exits": (4,), "copied": 4, "deleted": 2, "tagged": 1, "conflicts": 2}
    fail_back("both", "--dry-run", **expected)
    assert site.files("both") == before
    kept = {one["path"]: one["kept_as"] for one in fail_back("both", **expected)["conflicted"]}
    assert kept["dfs://both/e"] is None and site.run("stat", "dfs://both/g")["tags"] == {"seen": "yes"}
    after = {"a": "site a", "b": "standby b", "c": "standby c", "e": "site e", "g": "first g", "h": "first h"}
    after |= {"moved": "first f", "new": "site new", "own": "standby own"}
    settles("both", after | {kept["dfs://both/b"].rsplit("/", 1)[1]: "site b"})


def mirror_runs_before_the_fail_back():
    """The mirror comes back with its site. It repairs a lone delete, and leaves those of a failover alone."""
    mirrored("early", SIX)
    standby.run("rm", "dfs://early/a")
    mirror("early", "--delete", copied=1)
    standby.run("mv", "dfs://early/b", "dfs://early/moved")
    mirror("early", "--delete", exits=(4,), copied=0, failures=1)
    standby.run("rm", "dfs://early/a")
    standby.put("early", {"own": "own"})
    mirror("early", "--delete", exits=(4,), copied=0, failures=2)
    fail_back("early", copied=2, deleted=2)
    settles("early", {name: SIX[name] for name in "cdef"} | {"moved": SIX["b"], "own": "own"})


def edits_that_keep_the_marker():
    """A program reads a file with its metadata, and writes both back with the same size."""
    mirrored("edited", SIX)
    for key in "ab":
        marker = standby.run("stat", f"dfs://edited/{key}")["user_metadata"][":mirror"]
        standby.put("edited", {key: f"later {key}"}, f"--meta=:mirror={marker}")
    site.put("edited", {"b": "site b"})
    mirror("edited", exits=(4,), copied=0)
    [conflict] = fail_back("edited", exits=(4,), copied=2)["conflicted"]
    settles("edited", SIX | {"a": "later a", "b": "later b", conflict["kept_as"].rsplit("/", 1)[1]: "site b"})
    # Also if nothing else keeps the mirror's pass from being a clean one.
    marker = standby.run("stat", "dfs://edited/c")["user_metadata"][":mirror"]
    standby.put("edited", {"c": "later c"}, f"--meta=:mirror={marker}")
    mirror("edited", exits=(4,), copied=0)
    forget_checkpoints()
    mirror("edited", exits=(4,), copied=0)
    fail_back("edited", copied=1)
    assert site.files("edited")["c"] == "later c"
    mirror("edited", copied=0)


def undone_at_the_standby():
    mirrored("undone", SIX, "--versioning", "on")
    site.put("undone", {"a": "second a"})
    site.run("rm", "dfs://undone/b", "dfs://undone/c")
    mirror("undone", "--delete", copied=1, deleted=2)
    for key in "ab":
        newest = standby.run("stat", "--versions", f"dfs://undone/{key}")["versions"][0]["version"]
        standby.run("rm", "--force", "--version", str(newest), f"dfs://undone/{key}")
    standby.run("restore", "dfs://undone/c")
    fail_back("undone", copied=3)
    settles("undone", SIX)


def tags_that_were_mirrored():
    mirrored("tagged", SIX)
    for key in "ab":
        site.run("tag", f"dfs://tagged/{key}", "by=mirror")
    mirror("tagged", tagged=2)
    site.run("tag", "dfs://tagged/a", "by=site")
    standby.run("tag", "dfs://tagged/b", "by=standby")
    fail_back("tagged", tagged=1, changed_at_site=1)
    assert [site.run("stat", f"dfs://tagged/{key}")["tags"]["by"] for key in "ab"] == ["site", "standby"]
    fail_back("dfs://tagged/a", exits=(3,))
    mirror("dfs://tagged/a", exits=(3,))
    mirror("dfs://tagged/not-yet", exits=(3,))


def modes_that_changed_in_place():
    def states(cluster):
        files = [cluster.run("stat", f"dfs://modes/{key}") for key in "abc"]
        return [file["version"] for file in files], [file["user_metadata"].get("mode") for file in files]

    mirrored("modes", SIX)
    at_site, at_standby = states(site)[0], states(standby)[0]
    site.chmod("modes", "a", 0o700)
    mirror("modes", tagged=1, copied=0)
    site.chmod("modes", "b", 0o710)
    standby.chmod("modes", "c", 0o750)
    fail_back("modes", tagged=1, changed_at_site=1, copied=0, conflicts=0)
    mirror("modes", tagged=1, copied=0)
    modes = ["100700", "100710", "100750"]
    assert (states(site), states(standby)) == ((at_site, modes), (at_standby, modes))


def deleted_on_both_sides_in_turn():
    """An old delete at the site does not explain the standby's."""
    mirrored("in-turn", SIX)
    site.run("rm", "dfs://in-turn/a")
    site.put("in-turn", {"a": "second a"})
    mirror("in-turn", copied=1)
    standby.run("rm", "dfs://in-turn/a")
    site.put("in-turn", {"a": "third a"})
    fail_back("in-turn", exits=(4,), conflicts=1, deleted=0)


def purged_at_the_standby():
    for bucket, has_checkpoint in [("purged", True), ("purged-unknown", False)]:
        mirrored(bucket, SIX)
        standby.run("rm", "--purge", "--force", f"dfs://{bucket}/a")
        if has_checkpoint:
            fail_back(bucket, deleted=1)
        else:
            forget_checkpoints()
            fail_back(bucket, exits=(4,), deleted=0, conflicts=1)
        assert ("a" in site.files(bucket)) != has_checkpoint


def emptied_site():
    mirrored("emptied", SIX)
    site.run("rm", "-r", "--force", "dfs://emptied/")
    stops("emptied", "too_many_deletes", "emptied", "--delete")
    fail_back("emptied", copied=0, deleted_at_site=6)
    fail_back("emptied", "--undelete", copied=6)
    settles("emptied", SIX)
    site.run("rm", "-r", "--force", "dfs://emptied/")
    mirror("emptied", "--delete", "--force", deleted=6)


def emptied_standby():
    mirrored("wiped", SIX)
    standby.run("rm", "-r", "--force", "dfs://wiped/")
    fail_back("wiped", exits=(4,), deleted=0)
    assert site.files("wiped") == SIX


def renames_are_no_loss():
    mirrored("renamed", {name: SIX[name] for name in "abc"}, "--versioning", "on")
    for name in "abc":
        site.run("mv", f"dfs://renamed/{name}", f"dfs://renamed/{name}2")
    standby.run("quota", "set", "--bucket", "renamed", "--files", "3")
    mirror("renamed", "--delete", exits=(1,), copied=0, deleted=0)
    standby.run("quota", "set", "--bucket", "renamed", "--files", "6")
    mirror("renamed", "--delete", copied=3, deleted=3)


def rename_folder(cluster, bucket, *names):
    for old, new in itertools.pairwise(names):
        cluster.run("mv", "-r", f"dfs://{bucket}/{old}/", f"dfs://{bucket}/{new}/")


def names_that_the_standby_passed_through():
    """The site's use of a middle name was a conflict, and so was its edit in a folder that was renamed and back."""
    for number, options in enumerate(BUCKET_OPTIONS):
        bucket = f"passed-{number}"
        mirrored(bucket, SIX | {"first/x": "x", "home/y": "y", "home/z": "z"}, *options)
        rename_folder(standby, bucket, "first", "middle", "last")
        rename_folder(standby, bucket, "home", "away", "home")
        fail_back(bucket, copied=1, deleted=1)
        rename_folder(site, bucket, "last", "middle")
        site.put(bucket, {"home/y": "second y"})
        site.run("rm", f"dfs://{bucket}/home/z")
        for _ in range(2):
            fail_back(bucket, copied=0, deleted=0, only_at_site=1, changed_at_site=1, deleted_at_site=2)
            forget_checkpoints()


def renamed_back_after_a_fail_back():
    """The delete at the site was the fail-back's own, so it does not outweigh the file's return."""
    files = {f"in/{name}": content for name, content in SIX.items()}
    mirrored("returned", files, "--versioning", "on")
    standby.run("mv", "dfs://returned/in/a", "dfs://returned/out")
    fail_back("dfs://returned/in/", deleted=1)
    standby.run("mv", "dfs://returned/out", "dfs://returned/in/a")
    fail_back("dfs://returned/in/", copied=1)
    settles("returned", files)


def made_anew():
    mirrored("anew", SIX)
    site.run("rm", "-r", "--purge", "--force", "dfs://anew/")
    until("the bucket to go", lambda: site.attempt("bucket", "rm", "anew").returncode == 0)
    site.run("bucket", "create", "anew")
    site.put("anew", {"new": "new"})
    stops("anew", "source_diverged", "made anew", "--delete")
    fail_back("anew", copied=6)
    settles("anew", SIX | {"new": "new"})


def went_back(bucket, save, go_back):
    mirrored(bucket, SIX, "--keep", "0")
    with tempfile.TemporaryDirectory() as folder:
        save(folder)
        site.put(bucket, {"a": "later a", "late": "late"})
        mirror(bucket, copied=2)
        go_back(folder)
    # They may get the version numbers that were lost.
    site.put(bucket, {"x": "after x", "y": "last"})
    for flags in [["--delete"], [], ["--overwrite"]]:
        stops(bucket, "source_diverged", "restored or rolled back", *flags)
        forget_checkpoints()
    fail_back(bucket, copied=2, deleted=0, conflicts=0)
    settles(bucket, SIX | {"a": "later a", "late": "late", "x": "after x", "y": "last"})
    # Files from before that still follow, although the site keeps no old versions.
    site.put(bucket, {"b": "second b"})
    site.run("rm", f"dfs://{bucket}/c")
    mirror(bucket, "--delete", copied=1, deleted=1)


def rolled_back():
    went_back("rolled-back", site.snapshot, site.roll_back)


def restored():
    """The recovery has ended before a mirror sees it."""

    def restore(folder):
        site.restore(f"{folder}/backup")
        site.end_recovery()

    went_back("restored", lambda folder: site.run("cluster", "backup", f"{folder}/backup"), restore)


def in_a_recovery():
    mirrored("recovering", SIX)
    with tempfile.TemporaryDirectory() as folder:
        site.run("cluster", "backup", f"{folder}/backup")
        site.put("recovering", {"a": "later a", "late": "late"})
        site.run("rm", "dfs://recovering/b")
        mirror("recovering", "--delete", copied=2, deleted=1)
        site.restore(f"{folder}/backup")
    standby.put("recovering", {"c": "standby c"})
    stops("recovering", "source_diverged", "in a recovery", "--delete", "--force")
    fail_back("recovering", copied=3, deleted=1)
    site.end_recovery()
    settles("recovering", {name: SIX[name] for name in "def"} | {"a": "later a", "c": "standby c", "late": "late"})


def monitored():
    mirrored("watched", SIX)
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def get(path):
        assert follower.poll() is None, "the mirror has ended"
        try:
            with opener.open(f"http://{address}{path}") as response:
                return response.status, response.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()
        except urllib.error.URLError:
            return 0, ""

    flags = ["--delete", "--follow", "--interval=200ms", "--metrics-listen", address]
    command = site.command("mirror", "watched", "--to", standby.config, *flags)
    follower = subprocess.Popen(command, stdout=subprocess.DEVNULL)
    try:
        until("a clean pass", lambda: get("/ready")[0] == 200)
        # A pass in the middle of the deletes would pass the first ones on.
        follower.send_signal(signal.SIGSTOP)
        site.run("rm", "-r", "--force", "dfs://watched/")
        follower.send_signal(signal.SIGCONT)
        until("the stop", lambda: "stopped" in get("/ready")[1])
        assert (get("/ready")[0], get("/health")[0]) == (503, 200)
        assert 'fs_mirror_stopped{node="mirror"} 1' in get("/metrics")[1]
    finally:
        follower.kill()
        follower.wait()
    assert standby.files("watched") == SIX


def change_at_random(rng, cluster, bucket, files, label, count):
    """Keeps `files` equal to what the cluster has. All contents have the same size. Returns the keys it used."""
    touched = set()
    for step in range(count):
        key, other = rng.sample("abcdefghij", 2)
        path, kind = f"dfs://{bucket}/{key}", rng.choice(["put", "put", "rm", "purge", "mv", "cp"])
        touched |= {key, other} if kind in ("mv", "cp") else {key}
        if kind == "put" or key not in files:
            files[key] = f"{label} {step}".ljust(20)
            cluster.put(bucket, {key: files[key]})
        elif kind in ("rm", "purge"):
            cluster.run("rm", *(["--purge", "--force"] if kind == "purge" else []), path)
            del files[key]
        else:
            cluster.run(kind, path, f"dfs://{bucket}/{other}")
            files[other] = files.pop(key) if kind == "mv" else files[key]
    return touched


def one_random_round(rng, bucket):
    options = rng.choice(BUCKET_OPTIONS)
    base = {key: f"first {key}".ljust(20) for key in ["s1", "s2", "s3", "s4", "s5", "s6", "s7", "s8", *"abcdefgh"]}
    mirrored(bucket, base, *options)
    change_at_random(rng, site, bucket, base, "before", 3)
    mirror(bucket, "--delete")
    if not (has_checkpoint := rng.random() < 0.5):
        forget_checkpoints()
    at_site, at_standby, touched = dict(base), dict(base), set()
    for turn in range(2):
        touched |= change_at_random(rng, site, bucket, at_site, f"site {turn}", rng.randrange(4))
        change_at_random(rng, standby, bucket, at_standby, f"standby {turn}", 3)
    report = fail_back(bucket, exits=(0, 4), failures=0)
    merged = site.files(bucket)
    story = f"{options} {has_checkpoint=}\n{base=}\n{at_site=}\n{at_standby=}\n{merged=}\n{report}"
    for key in {*base, *at_site, *at_standby}:
        was, ours, theirs = base.get(key), at_site.get(key), at_standby.get(key)
        kept = [content for name, content in merged.items() if name.split(".")[0] == key]
        assert ours in (was, None) or ours in kept, f"the site's {key} is lost: {story}"
        assert theirs in (was, None) or merged.get(key) == theirs, f"the standby's {key} is lost: {story}"
        assert not (was and ours == theirs == was) or merged.get(key) == was, f"{key} has changed: {story}"
        if has_checkpoint and key not in touched:
            assert kept == ([theirs] if theirs else []), f"{key} has not followed the standby: {story}"
        if not any(one["path"] == f"dfs://{bucket}/{key}" for one in report["conflicted"]):
            # A side may have written the same content again, or made a file and deleted it.
            assert merged.get(key) in (ours, theirs) and len(kept) <= 1, f"{key} is from neither side: {story}"
    settles(bucket, merged)


def reuse_names(rng, cluster, bucket, files, label):
    """Mostly renames folders, among so few names that each is used again. Yields what it did."""
    for step in range(rng.randint(2, 4)):
        keys = sorted(key for key in files if "/" in key)
        used, kind = {key[0] for key in keys}, rng.choice(["folder"] * 5 + ["put", "rm", "mv"])
        free, target = sorted(set("pqrs") - used), f"{rng.choice('pqrs')}/{rng.choice('xy')}"
        source = rng.choice(keys or [target])
        if kind == "folder" and keys and free:
            source, target = source[0], rng.choice(free)
            rename_folder(cluster, bucket, source, target)
            files.update({target + key[1:]: files.pop(key) for key in keys if key[0] == source})
        elif kind == "rm" and keys:
            cluster.run("rm", f"dfs://{bucket}/{source}")
            del files[source]
        elif kind == "mv" and source != target:
            cluster.run("mv", f"dfs://{bucket}/{source}", f"dfs://{bucket}/{target}")
            files[target] = files.pop(source)
        else:
            kind, files[target] = "put", f"{label} {step}".ljust(20)
            cluster.put(bucket, {target: files[target]})
        yield f"{label}: {kind} {source} {target}"


def one_round_of_turns(rng, bucket):
    """Only one side works at a time, so every conflict is a false one."""
    files, options = SIX | {key: key.ljust(20) for key in ["p/x", "p/y"]}, rng.choice(BUCKET_OPTIONS)
    mirrored(bucket, files, *options)
    story = [f"{bucket} {options}"]
    for turn in range(2):
        for name, cluster in [("standby", standby), ("site", site)]:
            story += reuse_names(rng, cluster, bucket, files, f"{name} {turn}")
            report = fail_back(bucket, exits=(0, 4), failures=0)
            assert (report["conflicts"], site.files(bucket)) == (0, files), f"{story}\n{report}"
            if cluster is site or rng.random() < 0.5:
                story.append("mirror")
                mirror(bucket, "--delete")
            if cluster is standby and rng.random() < 0.3:
                story.append("no checkpoint")
                forget_checkpoints()
    assert standby.files(bucket) == files, story


def at_random():
    seed = int(os.environ.get("SEED", "1"))
    for number in range(int(os.environ.get("ROUNDS", "4"))):
        one_random_round(random.Random(f"{seed} {number}"), f"random-{number}")
        one_round_of_turns(random.Random(f"{seed} {number}"), f"turns-{number}")
    for kind in ["random-", "turns-"]:
        assert any(bucket.startswith(kind) for bucket in small_passes) == BY_FEED, small_passes


CASES = [
    stale_copy,
    both_sides_without_a_checkpoint,
    mirror_runs_before_the_fail_back,
    edits_that_keep_the_marker,
    undone_at_the_standby,
    tags_that_were_mirrored,
    modes_that_changed_in_place,
    deleted_on_both_sides_in_turn,
    purged_at_the_standby,
    emptied_site,
    emptied_standby,
    renames_are_no_loss,
    names_that_the_standby_passed_through,
    renamed_back_after_a_fail_back,
    made_anew,
    monitored,
    at_random,
    rolled_back,
    restored,
    in_a_recovery,
]

if __name__ == "__main__":
    run_cases(CASES)
