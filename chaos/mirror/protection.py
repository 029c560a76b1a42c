"""What a mirror's destination keeps, the way back to a time, and when a mirror is not in sync."""

import os
import re
import secrets
import time
from datetime import UTC, datetime
from pathlib import Path

from helpers import until
from sites import Cluster, fail_back, forget_checkpoints, mirror, mirrored, run_cases, site, standby

SIX = {name: f"first {name}" for name in "abcdef"}
DAY_MS = 24 * 3600 * 1000


def moment():
    time.sleep(0.1)
    now = datetime.now(UTC).isoformat(timespec="milliseconds")
    time.sleep(0.1)
    return now


def as_user(cluster, name):
    key = cluster.dir / f"{name}.key"
    cluster.run("user", "add", name, "--key-file", str(key))
    config = re.sub(r"(?m)^api_key_file *=.*", f'api_key_file = "{key}"', Path(cluster.config).read_text())
    (cluster.dir / f"{name}.toml").write_text(config)
    return Cluster(cluster.dir, f"{name}.toml")


def ransomware_is_undone():
    """The standby kept as little as the site, here nothing, so all originals were gone after a pass with exit 0."""
    for bucket, options in [("attacked", ["--trash-retention", "0"]), ("attacked-versions", ["--versioning", "on"])]:
        site.run("bucket", "create", bucket, *options)
        site.put(bucket, SIX)
        mirror(bucket, copied=6)
        assert standby.run("bucket", "show", bucket)["keep_ms"] == 30 * DAY_MS
        before = moment()
        site.put(bucket, dict.fromkeys("abcd", "secret") | {"e.locked": "secret"})
        site.run("rm", f"dfs://{bucket}/e")
        mirror(bucket, "--delete", copied=5, deleted=1)
        site.put(bucket, {"d": "not mirrored"})
        attacked, expected = site.files(bucket), {"exits": (4,), "copied": 5, "unchanged": 1, "conflicts": 1}
        fail_back(bucket, "--as-of", before, "--dry-run", **expected)
        assert site.files(bucket) == attacked
        [conflict] = fail_back(bucket, "--as-of", before, **expected)["conflicted"]
        undone = SIX | {"e.locked": "secret", conflict["kept_as"].rsplit("/", 1)[1]: "not mirrored"}
        assert site.files(bucket) == undone, site.files(bucket)
        fail_back(bucket, "--as-of", before, copied=0, unchanged=6)
        fail_back(bucket, "--as-of", "2001-01-01T00:00Z", exits=(3,), copied=0)
        mirror(bucket, "--delete")
        assert standby.files(bucket) == undone


def holds_back(bucket, words, to=standby):
    """Changes a, deletes b and adds g. Returns a function that makes a pass."""

    def one_pass(*flags, **expected):
        return site.run("mirror", bucket, "--to", to.config, "--delete", *flags, **expected)

    site.run("bucket", "create", bucket)
    site.put(bucket, SIX)
    one_pass(copied=6)
    site.put(bucket, {"a": "second a", "g": "new"})
    site.run("rm", f"dfs://{bucket}/b")
    for flags in [["--dry-run"], ["--incremental"], ["--incremental"], ["--force", "--overwrite"]]:
        [failure] = one_pass(*flags, exits=(1, 4), deleted=0, synced_as_of=None)["failed"]
        assert failure["code"] == "short_retention" and words in failure["message"], failure
    assert standby.files(bucket) == SIX | {"g": "new"}
    return one_pass


def a_destination_that_keeps_too_little():
    standby.run("bucket", "create", "a-day")
    one_pass = holds_back("a-day", "--trash-retention 30d")
    standby.run("bucket", "set", "a-day", "--trash-retention", "30d")
    one_pass("--incremental", copied=1, deleted=1)

    standby.run("bucket", "create", "with-quota", "--trash-retention", "30d")
    standby.run("quota", "set", "--bucket", "with-quota", "--bytes", "1G")
    holds_back("with-quota", "quota")("--allow-short-retention", copied=1, deleted=1)

    owner = as_user(standby, "owner")
    owner.run("bucket", "create", "owners-quota", "--trash-retention", "30d")
    standby.run("quota", "set", "--user", "owner", "--bytes", "1G")
    holds_back("owners-quota", "quota", to=owner)


def a_key_that_only_writes():
    writer = as_user(standby, "writer")
    standby.run("bucket", "create", "written", "--versioning", "on")
    standby.run("bucket", "lifecycle", "written", "--set", "old", "--past", "29")
    standby.run("bucket", "create", "safe", "--trash-retention", "30d")
    standby.run("quota", "set", "--bucket", "safe", "--bytes", "1G")
    for bucket in ["written", "safe"]:
        standby.run("bucket", "share", bucket, "writer", "--write")
    one_pass = holds_back("written", "lifecycle", to=writer)
    standby.run("bucket", "lifecycle", "written", "--set", "old", "--past", "30")
    one_pass(copied=1, deleted=1)

    # A quota evicts nothing that this key has replaced.
    site.run("bucket", "create", "safe")
    command = ["mirror", "safe", "--to", writer.config]
    for content in ["first", "second"]:
        site.put("safe", {"a": content})
        site.run(*command, copied=1)
    site.run("bucket", "set", "safe", "--lock", "on")
    site.put("safe", {"b": "arrives"})
    assert "Object Lock" in site.run(*command, exits=(1,), copied=1)["failed"][0]["message"]


def a_public_bucket_of_another_user():
    guest = as_user(standby, "guest")
    standby.run("bucket", "create", "open")
    standby.run("bucket", "share", "open", "guest", "--write")
    standby.run("bucket", "share", "open", "everyone", "--read")
    site.run("bucket", "create", "open")
    site.put("open", SIX)
    [failure] = site.run("mirror", "open", "--to", guest.config, exits=(1,), copied=0)["failed"]
    assert "--allow-shared" in failure["message"], failure


def locks_arrive():
    def settings(cluster, bucket):
        shown = cluster.run("bucket", "show", bucket)
        return shown["versioning"], shown["lock"]

    mirrored("locked", SIX, "--lock", "governance=2d")
    assert settings(standby, "locked") == settings(site, "locked")
    mirrored("locked-later", SIX)
    site.run("bucket", "set", "locked-later", "--lock", "governance=2d")
    mirror("locked-later", "--incremental")
    assert settings(standby, "locked-later") == settings(site, "locked")
    site.run("bucket", "set", "locked-later", "--lock", "on")
    mirror("locked-later")
    assert settings(standby, "locked-later") == settings(site, "locked")


def folders_without_files():
    mirrored("folders", {"work/a": "a"})
    mirror("dfs://folders/wrok/", exits=(3,), synced_as_of=None)
    mirror("dfs://folders/work/", "--incremental", unchanged=1)
    site.run("mv", "-r", "dfs://folders/work/", "dfs://folders/play/")
    for flags in [["--incremental"], ["--incremental"], [], ["--dry-run"], ["--delete"]]:
        mirror("dfs://folders/work/", *flags, exits=(3, 4), synced_as_of=None, deleted=0)


def a_bucket_that_the_key_has_lost():
    forget_checkpoints()
    reader = as_user(site, "reader")
    command = ["mirror", "--all", "--to", standby.config]
    reader.run(*command, exits=(3, 4), synced_as_of=None)
    for bucket in ["seen", "unseen"]:
        site.run("bucket", "create", bucket)
        site.put(bucket, SIX)
        site.run("bucket", "share", bucket, "reader", "--read")
    reader.run(*command, copied=12)
    site.run("bucket", "unshare", "unseen", "reader")
    for flags in [[], ["--incremental"]]:
        [failure] = reader.run(*command, *flags, exits=(4,), synced_as_of=None)["failed"]
        assert failure["path"] == "dfs://unseen/", failure
    # What is left of the bucket is not the bucket.
    site.put("unseen", {"part/a": "a"})
    site.run("share", "grant", "dfs://unseen/part/", "reader", "--read")
    for scope in ["--all", "unseen"]:
        reader.run("mirror", scope, "--to", standby.config, exits=(1, 3, 4, 5), synced_as_of=None)
    site.run("bucket", "share", "unseen", "reader", "--read")
    reader.run(*command, failures=0)


def lose_chunks(cluster, bucket, store):
    """What `store` writes has its only replica on a chunk server that is then down."""
    os.environ.update(DFS_NODE_SUSPECT_MS="3000", DFS_NODE_DOWN_MS="4000")
    cluster.dev("stop", "m1")
    cluster.dev("start", "m1")
    cluster.wait()
    cluster.run("bucket", "create", bucket, "--copies", "1", "--min-ack", "1", "--trash-retention", "30d")
    cluster.dev("kill", "n2", "n3")
    until("two nodes down", lambda: cluster.attempt("node", "ls").stdout.count('"down"') >= 2, seconds=40)
    store()
    cluster.dev("start", "n2", "n3")
    cluster.dev("kill", "n1")
    until("the loss", lambda: cluster.run("cluster", "fsck", bucket, exits=range(9))["files_lost"] == 1, seconds=40)


def a_file_that_one_side_has_lost():
    """It was listed like any other, so the mirror was in sync, and the fail-back had nothing to do."""
    files = {"large": secrets.token_hex(20_000), "small": "a"}
    site.run("bucket", "create", "lost-copy")
    site.put("lost-copy", files)
    lose_chunks(standby, "lost-copy", lambda: mirror("lost-copy", copied=2))
    mirror("lost-copy", copied=1, unchanged=1)
    assert standby.files("lost-copy") == files
    standby.dev("start", "n1")

    # The same content would share the replicas of the first bucket.
    files["large"] = secrets.token_hex(20_000)
    lose_chunks(site, "lost-file", lambda: (site.put("lost-file", files), mirror("lost-file", copied=2)))
    fail_back("lost-file", "--as-of", moment(), "--dry-run", copied=1, unchanged=1)
    fail_back("lost-file", copied=1, unchanged=1)
    assert site.files("lost-file") == files
    mirror("lost-file", copied=0)
    site.dev("start", "n1")


if __name__ == "__main__":
    run_cases(
        [
            ransomware_is_undone,
            a_destination_that_keeps_too_little,
            a_key_that_only_writes,
            a_public_bucket_of_another_user,
            locks_arrive,
            folders_without_files,
            a_bucket_that_the_key_has_lost,
            a_file_that_one_side_has_lost,
        ]
    )
