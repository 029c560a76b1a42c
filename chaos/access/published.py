"""How long CIDs are served, and what dfsctl says about them. Arguments name cases."""

import re
import shlex
import sys

from audience.bucket import Bucket, cid_of
from audience.users import Users
from helpers import result_of, until
from own_cluster import own_cluster

# A gateway remembers for a second that a CID is published.
GONE_SECONDS = 5


def put(bucket, *keys):
    return [cid_of(bucket.put("owner", key).written[key]) for key in keys]


def is_served(users, cid):
    return users.get(f"/ipfs/{cid}?format=raw") is not None


def expect(users, served=(), gone=()):
    """Those that are gone come first, so that no answer about the others is an old one."""
    for cid in gone:
        until(f"the end of {cid}", lambda cid=cid: not is_served(users, cid), seconds=GONE_SECONDS)
    for cid in served:
        assert is_served(users, cid), f"{cid} is not served"


def an_outer_folder_spares_what_others_reach(users):
    bucket = Bucket(users, "default")
    inside, single, rest = put(bucket, "p/in/x", "p/y", "p/z")
    inner = bucket.publish("owner", "p/in/").cid
    outer = bucket.publish("owner", "p/").cid
    assert bucket.publish("owner", "p/y").cid == single
    said = bucket.unpublish("owner", outer).said
    expect(users, served=[inner, inside, single], gone=[outer, rest])
    assert f"{inner} is still published" in said and f"{single} is still published" in said, said
    assert bucket.unpublish("owner", "p/").is_done
    expect(users, gone=[inner, inside, single])


def many_moved_files_end_with_their_folder(users):
    """More than one command ends, by CID and by the folder's old path."""
    for by_cid in (True, False):
        bucket = Bucket(users, "default")
        local = bucket.home / "p"
        local.mkdir()
        for number in range(300):
            (local / str(number)).write_text(bucket.new_token())
        added = users.dfsctl("owner", "--output json add", local, "--to", bucket.address("/"), code=0)
        assert bucket.mv("owner", "p/", "q/").is_done
        folder = result_of(added)["roots"][0]["cid"]
        expect(users, served=[folder])
        assert bucket.unpublish("owner", folder if by_cid else "p/").is_done
        left = result_of(users.dfsctl("owner", "--output json publications", bucket.address("/"), code=0))
        assert not left["publications"], f"{len(left['publications'])} are left"


def older_cids_follow_a_move(users):
    for kind in ["default", "versioned"]:
        bucket, cids = Bucket(users, kind), []
        for _ in range(2):
            put(bucket, "p/x", "p/y")
            cids.append(bucket.publish("owner", "p/x").cid)
        assert bucket.mv("owner", "p/x", "p/y").is_done
        assert bucket.save("owner", "p/y").is_done
        expect(users, served=cids)
        assert bucket.rm("owner", "p/y").is_done
        expect(users, gone=cids)


def the_listing_of_a_purged_subfolder_ends(users):
    bucket = Bucket(users, "default")
    put(bucket, "p/in/secret-name", "p/y")
    outer = bucket.publish("owner", "p/").cid
    assert "secret-name" in users.get(f"/ipfs/{outer}/in/")
    assert bucket.purge("owner", "p/in/").is_done
    until("the end of the listing", lambda: users.get(f"/ipfs/{outer}/in/") is None, seconds=GONE_SECONDS)
    assert users.get(f"/ipfs/{outer}/y")


def a_restore_says_how_cids_come_back(users):
    for place in ["p/", "p/it's"]:
        bucket = Bucket(users, "versioned")
        put(bucket, "p/it's")
        older = bucket.publish("owner", "p/it's").cid
        cids = [older, *put(bucket, "p/it's"), bucket.publish("owner", "p/").cid]
        assert bucket.rm("owner", "p/").is_done
        said = bucket.command("owner", "restore" + " -r" * place.endswith("/"), place).said
        expect(users, gone=cids)
        assert all(cid in said for cid in cids), said
        for command in re.findall("`dfsctl (ipfs publish [^`]*)`", said):
            users.dfsctl("owner", "", *shlex.split(command), code=0)
        expect(users, served=cids)


def a_restore_names_the_cids_that_its_deletes_stop(users):
    bucket = Bucket(users, "versioned")
    cids = [*put(bucket, "p/x"), bucket.publish("owner", "p/").cid]
    bucket.mark("owner")
    assert bucket.mv("owner", "p/", "q/").is_done
    said = bucket.command("owner", f"restore -r --delete --as-of {bucket.moment}", "/").said
    expect(users, gone=cids)
    assert all(cid in said for cid in cids), said
    for command in re.findall("`dfsctl (ipfs publish [^`]*)`", said):
        users.dfsctl("owner", "", *shlex.split(command), code=0)
    expect(users, served=cids)


def removing_a_delete_marker_brings_no_cid_back(users):
    bucket, s3 = Bucket(users, "versioned"), users.s3["owner"]
    put(bucket, "p/x")
    cid = bucket.publish("owner", "p/x").cid
    marker = s3.delete_object(Bucket=bucket.name, Key="t/p/x")["VersionId"]
    s3.delete_object(Bucket=bucket.name, Key="t/p/x", VersionId=marker)
    expect(users, gone=[cid])
    assert bucket.publish("owner", "p/x").cid == cid
    until("the CID's return", lambda: is_served(users, cid), seconds=GONE_SECONDS)


def unpublishing_a_file_ends_what_its_backup_has(users):
    for kind in ["default", "versioned", "keep-0"]:
        bucket = Bucket(users, kind)
        put(bucket, "p/x")
        older = bucket.publish("owner", "p/x").cid
        with bucket.mounted("owner", "p/x") as file:
            file.rename(f"{file}~")
            file.write_text(bucket.new_token())
        cids = [older, bucket.publish("owner", "p/x").cid]
        expect(users, served=cids)
        assert bucket.unpublish("owner", "p/x").is_done
        expect(users, gone=cids)


def s3_copies_publish_only_what_is_new_to_the_bucket(users):
    """By parts, and with another checksum, the gateway uploads the content again."""
    bucket, other, s3 = Bucket(users, "versioned"), Bucket(users, "default"), users.s3["owner"]
    homes = {"within": bucket, "foreign": other}
    for home in homes.values():
        put(home, "small")
        s3.put_object(Bucket=home.name, Key="t/large", Body=home.new_token().encode().ljust(9_000_000))
    assert bucket.autopublish("owner").is_done
    for name, home in homes.items():
        s3.copy({"Bucket": home.name, "Key": "t/large"}, bucket.name, f"t/{name}-parts")
        for key in ["small", "large"]:
            source = f"{home.name}/t/{key}"
            s3.copy_object(CopySource=source, Bucket=bucket.name, Key=f"t/{name}-{key}", ChecksumAlgorithm="SHA1")

    def published():
        listed = result_of(users.dfsctl("owner", "--output json publications", bucket.address("/"), code=0))
        return {one["path"].rpartition("/")[2] for one in listed["publications"]}

    # The queue is in the order of the writes, and these came last.
    foreign = {"foreign-parts", "foreign-small", "foreign-large"}
    until("the publications", lambda: published() >= foreign, seconds=30)
    assert published() == foreign, published()


def a_pin_of_purged_content_has_failed(users):
    def states(cid):
        pins = result_of(users.dfsctl("owner", "--output json ipfs pin ls", code=0))["pins"]
        (pin,) = [pin for pin in pins if pin["cid"] == cid]
        return pin["state"], re.search('"status":"([a-z]*)"', users.get(f"/pins/{pin['id']}", "owner"))[1]

    bucket = Bucket(users, "default")
    file, _ = put(bucket, "p/x", "p/y")
    folder = bucket.publish("owner", "p/").cid
    for cid, place, purged in [(file, "one", "one"), (folder, "all", "all/"), (folder, "all", "all/y")]:
        users.dfsctl("owner", f"ipfs pin add {cid} --to", bucket.address(place), code=0)
        assert states(cid) == ("pinned", "pinned")
        assert bucket.command("owner", "rm -f --purge" + " -r" * purged.endswith("/"), purged).is_done
        assert states(cid) == ("failed", "failed"), f"{purged}: {states(cid)}"
    assert file not in users.get("/pins", "owner")


def published(users, bucket, place, flags=""):
    done = users.dfsctl("owner", f"--output json ipfs publish {flags}", bucket.address(place), code=0)
    return result_of(done)


def hidden_files_are_published_only_on_request(users):
    bucket = Bucket(users, "default")
    *hidden, shown = put(bucket, "p/.env", "p/.git/a", "p/.git/b", "p/in/.key", "p/x")
    folder = published(users, bucket, "p/")["cid"]
    expect(users, served=[shown], gone=hidden)
    assert ".env" not in users.get(f"/ipfs/{folder}/")
    said = users.dfsctl("owner", "ipfs publish", bucket.address("p/"), code=0).stderr
    assert ".env, .git/, in/.key" in said and "--hidden" in said, said
    users.dfsctl("owner", "get -r", bucket.address("p/"), bucket.home / "p", code=0)
    added = users.dfsctl("owner", "--output json ipfs add", bucket.home / "p", "--to", bucket.address("q/"), code=0)
    assert result_of(added)["roots"][0]["cid"] == folder and result_of(added)["hidden_left_out"] == 3
    refused = users.dfsctl("owner", "ipfs publish", bucket.address("p/in/"))
    assert refused.returncode and "--hidden" in refused.stderr, refused.stderr

    assert published(users, bucket, "p/", "--hidden")["cid"] != folder
    until("the hidden files", lambda: all(is_served(users, cid) for cid in hidden), seconds=GONE_SECONDS)
    assert published(users, bucket, "p/")["cid"] == folder
    expect(users, served=[shown], gone=hidden)


def the_console_leaves_hidden_files_out(users):
    bucket = Bucket(users, "default")
    hidden, shown = put(bucket, "p/.env", "p/x")
    done = users.call("PublishPath", path=bucket.path("p/"))
    expect(users, served=[shown], gone=[hidden])
    assert done["leftOut"] == {"count": 1, "paths": [".env"]}, done


def a_publishing_bucket_leaves_hidden_files_out(users):
    """An editor's save through a hidden temporary file is published all the same."""
    bucket = Bucket(users, "default")
    put(bucket, "p/x")
    assert bucket.autopublish("owner").is_done
    hidden, saved = put(bucket, "p/.env", "p/.git/config"), bucket.new_token()
    with bucket.mounted("owner", "p/x") as file:
        file.with_name(".x.tmp").write_text(saved)
        file.with_name(".x.tmp").rename(file)
    until("the saved file", lambda: is_served(users, cid_of(saved)), seconds=30)
    expect(users, gone=hidden)


def publishing_again_ends_the_earlier_cids(users):
    def in_console(bucket, place):
        return users.call("PublishPath", path=bucket.path(place))["cid"]

    def by_dfsctl(bucket, place):
        return published(users, bucket, place)["cid"]

    served, gone = [], []
    for kind, publish in [("default", in_console), ("versioned", by_dfsctl)]:
        bucket = Bucket(users, kind)
        *replaced, unchanged = put(bucket, "f", "p/x", "p/y")
        gone += [*replaced, publish(bucket, "f"), publish(bucket, "p/")]
        served += [unchanged, *put(bucket, "f", "p/x"), publish(bucket, "f"), publish(bucket, "p/")]
    expect(users, served=served, gone=gone)


def the_console_names_and_ends_cids_that_were_kept(users):
    bucket = Bucket(users, "versioned")
    for place, key in [("f", "f"), ("p/", "p/x")]:
        old = [*put(bucket, key), published(users, bucket, place)["cid"]]
        new = [*put(bucket, key), published(users, bucket, place, "--keep-old")["cid"]]
        expect(users, served=old + new)
        found = users.call("FindCid", path=bucket.path(place))
        assert (found["cid"], [one["cid"] for one in found["old"]]) == (new[1], [old[1]]), found
        users.call("UnpublishPath", path=bucket.path(place), onlyOld=True)
        expect(users, served=new, gone=old)


def adding_a_changed_folder_needs_a_choice(users):
    bucket = Bucket(users, "versioned")
    (local := bucket.home / "p").mkdir()
    for name in ["secret", "x"]:
        (local / name).write_text(bucket.new_token())
    secret, kept = (cid_of((local / name).read_text()) for name in ["secret", "x"])

    def add(flags="", code=0):
        return users.dfsctl("owner", f"--quiet ipfs add {flags}", local, "--to", bucket.address("/"), code=code)

    first = add().stdout.strip()
    (local / "secret").unlink()
    refused = add(code=None)
    assert refused.returncode and first in refused.stderr and "--replace" in refused.stderr, refused
    second = add("--replace").stdout.strip()
    expect(users, served=[second, kept], gone=[first, secret])


def a_renamed_folder_is_published_at_its_new_path(users):
    for kind in ["default", "versioned"]:
        bucket = Bucket(users, kind)
        replaced, _ = put(bucket, "p/in/x", "p/y")
        first = published(users, bucket, "p/")["cid"]
        assert bucket.mv("owner", "p/", "to/q/").is_done
        assert users.call("FindCid", path=bucket.path("to/q/"))["cid"] == first
        assert users.call("FindCid", path=bucket.path("to/"))["hasPublishedFiles"]
        assert users.call("FindCid", path=bucket.path("p/"))["cid"] is None
        for place in ["/", "to/q/"]:
            listed = result_of(users.dfsctl("owner", "--output json ipfs publications", bucket.address(place), code=0))
            folders = [(one["path"], one["published_as"]) for one in listed["publications"] if one["folder"]]
            assert folders == [(bucket.address("to/q/"), bucket.address("p/"))], folders
        put(bucket, "p/z")
        assert published(users, bucket, "p/")["replaced"] == []
        put(bucket, "to/q/in/x")
        second = published(users, bucket, "to/q/")
        assert second["replaced"] == [first], second
        expect(users, served=[second["cid"]], gone=[first, replaced])


def a_link_ends_with_its_version(users):
    bucket, s3 = Bucket(users, "versioned"), users.s3["owner"]
    urls = []
    for content in ["draft", "offer"]:
        version = s3.put_object(Bucket=bucket.name, Key="t/x", Body=content)["VersionId"]
        assert bucket.link("owner", "x").is_done
        urls.append(list(bucket.links.values())[-1][1].removesuffix("/x").rstrip("/") + "/x")
    s3.delete_object(Bucket=bucket.name, Key="t/x", VersionId=version)
    later = bucket.upload("writer", "x").written["x"]
    served = [users.get(url) for url in urls]
    assert served == [later, None], served


CASES = {
    case.__name__: case
    for case in [
        an_outer_folder_spares_what_others_reach,
        many_moved_files_end_with_their_folder,
        older_cids_follow_a_move,
        the_listing_of_a_purged_subfolder_ends,
        a_restore_says_how_cids_come_back,
        a_restore_names_the_cids_that_its_deletes_stop,
        removing_a_delete_marker_brings_no_cid_back,
        unpublishing_a_file_ends_what_its_backup_has,
        s3_copies_publish_only_what_is_new_to_the_bucket,
        a_pin_of_purged_content_has_failed,
        hidden_files_are_published_only_on_request,
        the_console_leaves_hidden_files_out,
        a_publishing_bucket_leaves_hidden_files_out,
        publishing_again_ends_the_earlier_cids,
        the_console_names_and_ends_cids_that_were_kept,
        adding_a_changed_folder_needs_a_choice,
        a_renamed_folder_is_published_at_its_new_path,
        a_link_ends_with_its_version,
    ]
}

if __name__ == "__main__":
    failed = False
    with own_cluster(gateways=1):
        users = Users()
        for name in sys.argv[1:] or CASES:
            try:
                CASES[name](users)
                print(f"  ok      {name}")
            except AssertionError as error:
                failed = True
                print(f"  FAILED  {name}: {error}")
    sys.exit(failed)
