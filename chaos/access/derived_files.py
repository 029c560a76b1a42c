"""A copy, a renamed file and a download are no more open than their source. Arguments name cases."""

import base64
import contextlib
import hashlib
import json
import os
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import quote, urlencode

from audience.bucket import Bucket
from audience.users import Users
from helpers import DFSCTL, checked, dfsctl, until
from own_cluster import own_cluster

DRAFT = "draft.txt"
COPIES = ["draft copy.txt", "draft - Copy.txt", "Copy of draft.txt", "draft.bak", "unrelated"]
IS_DRAFT = {"StringEquals": {"s3:ExistingObjectTag/state": "draft"}}
IS_ANONYMOUS = {"Null": {"aws:username": "true"}}


class Site(Bucket):
    """The folder p/ is public, but for one draft. The editor may not see tags."""

    def __init__(self, users, kind="default", draft=DRAFT, hidden_by="tag"):
        super().__init__(users, kind)
        self.s3, self.draft = users.s3["owner"], draft
        is_editor = {"StringEquals": {"aws:username": users.names["editor"]}}
        statements = {
            "tag": [self.statement("Allow"), self.statement("Deny", Condition=IS_DRAFT | IS_ANONYMOUS)],
            "allow": [self.statement("Allow", Condition={"StringNotEquals": IS_DRAFT["StringEquals"]})],
            "name": [self.statement("Allow"), self.statement("Deny", draft, Condition=IS_ANONYMOUS)],
        }[hidden_by] + [self.statement("Deny", Action="s3:GetObjectTagging", Condition=is_editor)]
        self.s3.put_bucket_policy(Bucket=self.name, Policy=json.dumps({"Statement": statements}))
        self.write(draft, "first", Tagging="state=draft")
        self.write("index.html", "welcome")

    def statement(self, effect, name="*", **more):
        resource = f"arn:aws:s3:::{self.name}/t/p/{name}"
        return {"Effect": effect, "Principal": "*", "Action": "s3:GetObject", "Resource": resource} | more

    def write(self, name, content, **labels):
        self.s3.put_object(Bucket=self.name, Key=f"t/p/{name}", Body=content, **labels)

    def read(self, name, role=None):
        content = self.users.get(quote(f"/b{self.path('p/')}{name}"), role)
        return content and content[:20]

    def names(self):
        listed = self.s3.list_objects_v2(Bucket=self.name, Prefix="t/p/")["Contents"]
        return [entry["Key"].removeprefix("t/p/") for entry in listed]

    def contents(self):
        return [self.read(name, "owner") for name in self.names()]

    def check(self, *stored, public=()):
        """The cluster has these contents, and anonymous callers read no others than the public ones."""
        until(f"{stored} in the cluster", lambda: set(stored) <= set(self.contents()), seconds=20)
        readable = {name: content for name in self.names() if (content := self.read(name))}
        assert set(readable.values()) == {"welcome", *public}, f"anonymous callers read {readable}"

    def sync(self, role, local, flags=""):
        self.users.dfsctl(role, f"sync {flags}", local, self.address("p/"), code=0)

    def fetch(self, role):
        self.users.dfsctl(role, "sync", self.address("p/"), self.home / "fetched", code=0)
        return self.home / "fetched"

    @contextlib.contextmanager
    def watched(self, role, *flags, umask=0o022):
        local = self.home / "watched"
        command = [DFSCTL, "--config", f"{role}.toml", "sync", "--watch", *flags, local, self.address("p/")]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, umask=umask) as process:
            try:
                until("the first pass", (local / self.draft).exists, seconds=20)
                yield local
            finally:
                process.terminate()


def lose_race(site, role, content="mine", **labels):
    with site.mounted(role, f"p/{site.draft}") as file:
        opened = os.open(file, os.O_RDWR)
        os.write(opened, content.encode())
        os.ftruncate(opened, len(content))
        site.write(site.draft, "theirs", **labels)
        with contextlib.suppress(OSError):
            os.close(opened)


def conflict_copy_of_a_mount(users):
    for draft, content in [(DRAFT, "mine"), (DRAFT, "mine" * 10_000), ("ü" * 124 + ".txt", "mine")]:
        site = Site(users, draft=draft)
        lose_race(site, "editor", content, Tagging="state=draft")
        site.check(content[:20], "theirs")


def conflict_copy_whose_winner_is_public(users):
    site = Site(users)
    lose_race(site, "editor")
    site.check("mine", public=["theirs"])


def conflict_copy_of_a_file_that_a_policy_names(users):
    site = Site(users, hidden_by="name")
    lose_race(site, "owner")
    site.check("mine", "theirs")


def conflict_copy_of_a_watched_folder(users):
    site = Site(users)
    (site.home / "watched").mkdir()
    (site.home / "watched" / DRAFT).write_text("mine")
    with site.watched("owner"):
        site.check("mine", "first")


def backup_in_a_watched_folder(users):
    site = Site(users)
    with site.watched("editor") as local:
        checked("sed", "-i.bak", "s/.*/mine/", local / DRAFT)
        (local / "news.txt").write_text("news")
        site.check("mine", "first", "news", public=["news"])


def rename_and_copy(local):
    """Returns the names that are new. The public file has the size of the draft."""
    for name in COPIES:
        shutil.copyfile(local / DRAFT, local / name)
    (local / DRAFT).rename(local / "final.txt")
    with (local / "final.txt").open("a") as file:
        file.write(", edited")
    (local / "old").rename(local / "new")
    (local / "index.html").rename(local / "home.html")
    (local / "news.txt").write_text("fresh")
    return {*COPIES, "final.txt", "new/large", "home.html", "news.txt"}


def renames_and_copies_in_a_synced_folder(users):
    for kind, flags in [("default", ""), ("keep-0", "--delete --force")]:
        site = Site(users, kind)
        site.write("old/large", "large" * 10_000, Tagging="state=draft")
        local = site.fetch("editor")
        rename_and_copy(local)
        site.sync("editor", local, flags)
        site.check("first", "first, edited", "large" * 4, public=["fresh"])
    # A file whose tag was removed stays public when it is edited, although the baseline has its former name.
    site = Site(users)
    local = site.fetch("owner")
    (local / DRAFT).rename(local / "final.txt")
    site.sync("owner", local)
    site.check("first")
    site.s3.delete_object_tagging(Bucket=site.name, Key="t/p/final.txt")
    (local / "final.txt").write_text("approved")
    site.sync("owner", local)
    site.check("approved", public=["approved"])


def a_copy_without_a_baseline(users):
    site = Site(users)
    (site.home / "up").mkdir()
    (site.home / "up" / "final.txt").write_text("first")
    (site.home / "up" / "news.txt").write_text("fresh")
    site.sync("editor", site.home / "up")
    site.check("first", "fresh", public=["fresh"])


def renames_and_copies_in_a_watched_folder(users):
    site = Site(users, "keep-0")
    site.write("old/large", "large" * 10_000, Tagging="state=draft")
    with site.watched("editor", "--delete", "--force") as local:
        until("all files", lambda: all((local / name).exists() for name in ["old/large", "index.html"]), seconds=20)
        names = rename_and_copy(local)
        until("the new names", lambda: set(site.names()) == names, seconds=20)
        site.check("first", "first, edited", "large" * 4, public=["fresh"])


def copies_in_a_mount(users):
    site = Site(users)
    with site.mounted("editor", f"p/{DRAFT}") as file:
        for name in COPIES:
            checked("cp", file, file.with_name(name))
        file.with_name("saved as").write_text(file.read_text())
        checked("sh", "-c", f"sed s/first/second/ {DRAFT} >piped", cwd=file.parent)
        # As sed -i before its rename.
        with file.open() as source:
            file.with_name("sedA1b2C3").write_text(source.read().upper())
        file.with_name("news.txt").write_text("fresh")
        (file.parent / "both").mkdir()
        checked("cp", file, file.with_name("index.html"), file.parent / "both")
        site.check("first", "second", "FIRST", public=["fresh"])
        assert site.read("both/index.html") == "welcome", "the next file of one cp is hidden too"
        site.write("large", "large" * 10_000, Tagging="state=draft")
        checked("cp", file.with_name("large"), file.with_name("news.txt"))
        checked("sh", "-c", f"cp {DRAFT} both/new && mv both/new both/index.html", cwd=file.parent)
        site.check("large" * 4)


def sed_in_a_mount(users):
    for kind in ["default", "versioned", "keep-0"]:
        site = Site(users, kind)
        with site.mounted("editor", f"p/{DRAFT}") as file:
            checked("sed", "-i.bak", "s/.*/mine/", file)
            site.check("mine", "first")
            versions = site.s3.list_object_versions(Bucket=site.name, Prefix="t/p/sed").get("Versions", [])
            assert not versions, f"the temporary file has left {versions}"
            # Without its tag the file is public, and stays so beside its hidden backup.
            site.s3.delete_object_tagging(Bucket=site.name, Key=f"t/p/{DRAFT}")
            checked("sed", "-i.old", "s/.*/final/", file)
        site.check("final", public=["mine", "final"])


def a_deny_by_name_holds_for_the_backup(users):
    site = Site(users, hidden_by="name")
    with site.mounted("editor", f"p/{DRAFT}") as file:
        checked("sed", "-i.bak", "s/.*/mine/", file)
    site.check("mine", "first")


def other_saves_in_a_mount(users):
    site = Site(users)
    with site.mounted("editor", f"p/{DRAFT}") as file:
        for name in [f".{DRAFT}.swp", f"#{DRAFT}#", f"{DRAFT}~"]:
            file.with_name(name).write_text(name)
            site.check(name)
        file.unlink()
        file.write_text("as git does")
        site.check("as git does")
        (file.parent / "tmp").mkdir()
        (file.parent / "tmp" / "1").write_text("from another folder")
        (file.parent / "tmp" / "1").rename(file)
        site.check("from another folder")


def sync_of_a_user_who_may_only_write(users):
    site = Site(users, hidden_by="allow")
    (site.home / "up").mkdir()
    (site.home / "up" / DRAFT).write_text("written blind")
    site.sync(site.limited.user("write-only"), site.home / "up")
    site.check("written blind")


def no_tag_that_opens_is_passed_on(users):
    site = Site(users)
    allow = site.statement("Allow", Condition={"StringEquals": {"s3:ExistingObjectTag/state": "final"}})
    site.s3.put_bucket_policy(Bucket=site.name, Policy=json.dumps({"Statement": [allow]}))
    site.write("index.html", "welcome", Tagging="state=final")
    (site.home / "up").mkdir()
    (site.home / "up" / "index.html.bak").write_text("unapproved")
    site.sync(site.limited.user("write-only"), site.home / "up")
    site.check("unapproved")


def upload_in_the_console(users):
    site, cookie = Site(users), users.cookie("editor")

    def put(content, **query):
        checksum = base64.b64encode(hashlib.sha256(content.encode()).digest()).decode()
        headers = {"origin": users.origin, "x-dfs-console": "1", "cookie": cookie, "x-amz-checksum-sha256": checksum}
        response, body = users.request("console", "PUT", f"/content?{urlencode(query)}", headers, content.encode())
        assert response.status == 200, body
        return json.loads(body)

    put("both", path=site.path("p/draft (2).txt"), if_version=0)
    path = site.path(f"p/{DRAFT}")
    put("replaced", path=path, if_version=users.call("Stat", file={"path": path})["version"])
    path = site.path("p/draft (3).txt")
    upload = json.loads(users.post("/api/BeginUpload", {"path": path, "contentType": ""}, cookie=cookie)[1])["uploadId"]
    digest = put("in parts", path=path, upload=upload, part=1)["digest"]
    users.post("/api/FinishUpload", {"uploadId": upload, "ifVersion": "0", "digests": digest}, cookie=cookie)
    site.check("both", "replaced", "in parts")


def copies_in_the_cluster(users):
    site = Site(users)
    source = site.address(f"p/{DRAFT}")
    users.dfsctl("owner", "cp", source, site.address("p/copy.txt"), code=0)
    users.dfsctl("editor", "cp", source, site.address("p/blind.txt"), code=5)
    site.check("first")


def modes(top):
    return {str(path.relative_to(top)): f"{path.stat().st_mode & 0o777:o}" for path in [top, *top.rglob("*")]}


def get_keeps_private_modes(users):
    bucket = Bucket(users, "default")
    home, address = bucket.home, bucket.address("tree")
    tree = {"in": "755", "in/key": "600", "in/own": "700", "in/own/a": "644", "in/team": "750", "in/team/b": "640"}
    for name, mode in tree.items():
        (Path.mkdir if mode[0] == "7" else Path.touch)(home / name)
        (home / name).chmod(int(mode, 8))
    users.dfsctl("owner", "sync", home / "in", address, code=0)

    def get(*words, umask=0o022):
        dfsctl("--config owner.toml get", *words, umask=umask)

    get("-r", address, home / "out")
    assert modes(home / "out") == modes(home / "in"), modes(home / "out")
    get("-r", f"{address}/own", home / "own")
    get(f"{address}/key", home / "own" / "key")
    assert modes(home / "own") == {".": "700", "a": "644", "key": "600"}, modes(home / "own")
    get("-r", address, home / "strict", umask=0o077)
    assert set(modes(home / "strict").values()) == {"600", "700"}, modes(home / "strict")
    # A folder that exists keeps its mode, so the files below it must be private themselves.
    get("-r", "-T", f"{address}/own", home / "out")
    assert modes(home / "out") == modes(home / "in") | {"a": "600"}, modes(home / "out")


def watch_heeds_the_umask(users):
    site = Site(users)
    for name in ["a/b/c", "empty/"]:
        site.write(name, "")
    wanted = {".": "700", "a": "700", "a/b": "700", "a/b/c": "600", "empty": "700", DRAFT: "600", "index.html": "600"}
    names = site.names()
    # The second run shows that the folders' modes count as no local change, which other machines would get.
    for run in ["1", "2"]:
        with site.watched("owner", umask=0o077) as local:
            until("all files", lambda: modes(local).keys() >= wanted.keys(), seconds=20)
            assert modes(local).items() >= wanted.items(), modes(local)
            (local / "a" / "b" / run).write_text(run)
            names = sorted([*names, f"a/b/{run}"])
            until("the upload", lambda run=run: run in site.contents(), seconds=20)
    assert site.names() == names, site.names()
    with site.watched("owner", umask=0o077) as local:
        (local / "a").chmod(0o750)
        until("the marker of a chmod", lambda: "a/" in site.names(), seconds=20)


CASES = {
    case.__name__: case
    for case in [
        conflict_copy_of_a_mount,
        conflict_copy_whose_winner_is_public,
        conflict_copy_of_a_file_that_a_policy_names,
        conflict_copy_of_a_watched_folder,
        backup_in_a_watched_folder,
        renames_and_copies_in_a_synced_folder,
        a_copy_without_a_baseline,
        renames_and_copies_in_a_watched_folder,
        copies_in_a_mount,
        sed_in_a_mount,
        a_deny_by_name_holds_for_the_backup,
        other_saves_in_a_mount,
        sync_of_a_user_who_may_only_write,
        no_tag_that_opens_is_passed_on,
        upload_in_the_console,
        copies_in_the_cluster,
        get_keeps_private_modes,
        watch_heeds_the_umask,
    ]
}


def has_failed(users, name):
    try:
        CASES[name](users)
    except (AssertionError, OSError) as error:
        print(f"  FAILED  {name}: {error}\n", end="")
        return True
    print(f"  ok      {name}\n", end="")
    return False


if __name__ == "__main__":
    with own_cluster(gateways=1), ThreadPoolExecutor(4) as pool:
        users = Users()
        sys.exit(any(list(pool.map(lambda name: has_failed(users, name), sys.argv[1:] or CASES))))
