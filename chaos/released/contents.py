"""What a release writes into its recorded data directories, and the commands that read all of it back."""

import hashlib
import json
import math
import re
import zipfile
from pathlib import Path
from typing import Any

import responses
from programs import Programs

CURL = ["curl", "--silent", "--show-error", "--fail", "--noproxy", "*", "--cacert", "ca.pem"]
JSON = ["dfsctl", "--output", "json"]
# Exit codes of dfsctl, and that of curl for an HTTP error.
NOT_FOUND, DENIED, HTTP_ERROR = 3, 5, 22
# In the cluster's folder: what `dfsctl share --upload` has printed.
UPLOAD_LINK = "upload-link.json"
# The same of a link that is bound to its folder.
BOUND_LINK = "bound-link.json"
CUT_FILE, CUT_LINES = "dfs://packed/cut-by-content", 200_000


def content(label: str, length: int) -> bytes:
    return hashlib.shake_128(label.encode()).digest(length)


def numbered_lines(count: int) -> bytes:
    """It compresses well, and a rolling hash sees other bytes at each position."""
    return b"".join(b"%59d\n" % number for number in range(count))


class Contents:
    def __init__(self, programs: Programs) -> None:
        self.programs = programs
        self.dfsctl = programs.dfsctl
        # Each command, and the content or the exit code that it must give.
        self.reads: list[tuple[list[str], bytes | int]] = []

    def show(self, *words: str, code: int = 0) -> None:
        self.reads.append(([*JSON, *words], code))

    def expect(self, address: str, data: bytes, *options: str) -> None:
        self.reads.append((["dfsctl", "cat", *options, address], data))
        self.show("stat", *options, address)

    def put(self, address: str, data: bytes, *options: str) -> str:
        """Returns the option that names the new version."""
        return f"--version={self.dfsctl('put', *options, '-', address, stdin=data)['version']}"

    def file(self, address: str, length: int, *options: str) -> bytes:
        data = content(address, length)
        self.put(address, data, *options)
        self.expect(address, data)
        return data

    def config_of(self, key: str) -> str:
        """Writes a dfsctl.toml with the key in KEY.key, and returns the option that names it."""
        admin = (self.programs.cluster / "dfsctl.toml").read_text()
        (self.programs.cluster / f"{key}.toml").write_text(admin.replace("admin.key", f"{key}.key"))
        return f"--config={key}.toml"

    def signed_curl(self, key_file: str) -> list[str]:
        keys = dict(re.findall(r"(AWS_\w+)='?([^'\s]+)", (self.programs.cluster / key_file).read_text()))
        signed = [*CURL, "--aws-sigv4", "aws:amz:us-east-1:s3", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
        return [*signed, "--user", f"{keys['AWS_ACCESS_KEY_ID']}:{keys['AWS_SECRET_ACCESS_KEY']}"]

    def by_hand(self, path: str, data: bytes) -> None:
        """Over REST, where even a short file gets a chunk."""
        plan, piece = self.programs.cluster / "upload.tmp", self.programs.cluster / "chunk.tmp"
        upload = self.dfsctl("curl", "-d", json.dumps({"path": path, "size": len(data)}), "/init_upload")
        plan.write_text(json.dumps(upload))
        piece.write_bytes(data)
        sent = self.dfsctl("chunk", "put", f"--plan={plan}", "--index=0", str(piece))
        self.dfsctl("curl", "-d", json.dumps({"upload_id": upload["upload_id"], "chunks": [sent]}), "/commit_upload")
        self.expect(f"dfs:/{path}", data)

    def files(self) -> None:
        """What every release can store."""
        buckets = {"files": [], "single": ["--copies=1"], "shared": ["--realm=shared"], "unique": ["--realm=none"]}
        for bucket, options in buckets.items():
            self.dfsctl("bucket", "create", bucket, *options)
            self.file(f"dfs://{bucket}/smallest-chunk", 16_385)
            self.show("ls", "-r", f"dfs://{bucket}/")
        self.file("dfs://files/empty", 0)
        self.file("dfs://files/deep/er/größe 日本.txt", 1, "--content-type=text/plain", "--meta=colour=red")
        self.file("dfs://files/largest-inline", 16_384)
        data = self.file("dfs://files/two-blocks", 66_000)
        self.put("dfs://files/deduplicated", data, "--copies=2")
        self.expect("dfs://files/deduplicated", data)
        self.dfsctl("cp", "dfs://files/two-blocks", "dfs://files/copy")
        self.dfsctl("mv", "dfs://files/copy", "dfs://files/renamed")
        self.expect("dfs://files/renamed", data)
        self.show("stat", "dfs://files/copy", code=NOT_FOUND)
        self.by_hand("/files/by-hand", content("by hand", 500))

        self.expect("dfs://files/changed", data, self.put("dfs://files/changed", data))
        self.file("dfs://files/changed", 20)
        self.show("stat", "--versions", "dfs://files/changed")
        self.expect("dfs://files/deleted", b"kept", self.put("dfs://files/deleted", b"kept"))
        self.dfsctl("rm", "dfs://files/deleted")
        self.show("stat", "dfs://files/deleted", code=NOT_FOUND)
        self.show("stat", "--deleted", "dfs://files/deleted")
        self.put("dfs://files/purged", content("purged", 16_400))
        self.dfsctl("rm", "--purge", "dfs://files/purged")
        self.show("stat", "--deleted", "dfs://files/purged", code=NOT_FOUND)
        self.dfsctl("bucket", "create", "removed")
        self.dfsctl("bucket", "rm", "removed")
        self.dfsctl("curl", "-d", json.dumps({"path": "/files/never-committed", "size": 20_000}), "/init_upload")

        self.dfsctl("user", "add", "ann", "--key-file=ann.key")
        ann = self.config_of("ann")
        self.dfsctl(ann, "bucket", "create", "anns")
        self.put("dfs://anns/note", b"of ann", ann)
        self.expect("dfs://anns/note", b"of ann", ann)
        self.show(ann, "stat", "dfs://single/smallest-chunk", code=NOT_FOUND)
        self.show("bucket", "ls")
        self.show("user", "ls")

    def access(self) -> None:
        """Groups, keys, passwords, quotas and a rotated master key."""
        (self.programs.cluster / "password").write_text("a password for tests only\n")
        self.dfsctl("user", "password", "ann", "--password-file=password")
        self.show("login", "ann", "--password-file=password")
        self.dfsctl("group", "add", "editors")
        self.dfsctl("group", "join", "editors", "ann")
        self.dfsctl("bucket", "share", "files", "editors", "--write")
        self.expect("dfs://files/empty", b"", "--config=ann.toml")
        self.dfsctl("quota", "set", "--user=ann", "--bytes=1G", "--files=99")
        for key in ["reader", "revoked"]:
            self.dfsctl("apikey", "create", key, "--bucket=files", "--read", f"--key-file={key}.key")
        self.dfsctl("apikey", "revoke", "revoked")
        self.expect("dfs://files/empty", b"", self.config_of("reader"))
        self.show(self.config_of("revoked"), "ls", code=DENIED)
        self.dfsctl("key", "add")
        self.dfsctl("key", "rotate")
        for words in ["group ls", "apikey ls", "s3key ls", "quota show --user=ann"]:
            self.show(*words.split())

    def through_gateway(self, gateway: Any) -> None:
        """Versioning, Object Lock, bucket rules, multipart uploads, share links and published files."""
        self.dfsctl("bucket", "create", "locked", "--lock=on")
        self.expect("dfs://locked/a", b"first", self.put("dfs://locked/a", b"first"))
        self.file("dfs://locked/a", 30)
        self.dfsctl("lock", "dfs://locked/a", "--hold=on")
        self.dfsctl("tag", "dfs://locked/a", "colour=red")
        self.dfsctl("tag", "dfs://locked/", "team=blue")
        self.dfsctl("bucket", "lifecycle", "locked", "--set=old", "--past=90", "--keep=3")
        self.dfsctl("bucket", "cors", "locked", "--set=app", "--origin=https://app.example.com")
        for words in ["tag dfs://locked/", "bucket lifecycle locked", "bucket cors locked", "bucket policy files"]:
            self.show(*words.split())

        signed = self.signed_curl("s3.env")
        s3, web = (f"https://{gateway[name]}" for name in ["address", "web_address"])

        def send(method: str, target: str, body: bytes = b"") -> str:
            options = ["--include", "-X", method, "-H", "content-type:", "--data-binary", "@-"]
            return self.programs.output(*signed, *options, f"{s3}/{target}", stdin=body).decode()

        for key in ["open", "completed"]:
            upload = re.findall(r"<UploadId>(.*?)<", send("POST", f"files/{key}?uploads="))[0]
            part = send("PUT", f"files/{key}?partNumber=3&uploadId={upload}", content(key, 900))
        etag = re.findall(r'(?i)etag: ("\w+")', part)[0]
        chosen = f"<Part><PartNumber>3</PartNumber><ETag>{etag}</ETag></Part>"
        body = f"<CompleteMultipartUpload>{chosen}</CompleteMultipartUpload>"
        send("POST", f"files/completed?uploadId={upload}", body.encode())
        self.reads.append(([*signed, f"{s3}/files/completed"], content("completed", 900)))
        self.show("upload", "ls", "--long", "dfs://files/")
        public = {
            "Effect": "Allow",
            "Principal": "*",
            "Action": "s3:GetObject",
            "Resource": "arn:aws:s3:::files/completed",
        }
        send("PUT", "files?policy=", json.dumps({"Version": "2012-10-17", "Statement": [public]}).encode())
        self.reads.append(([*CURL, f"{s3}/files/completed"], content("completed", 900)))
        self.reads.append(([*CURL, f"{s3}/files/empty"], HTTP_ERROR))

        address = "dfs://files/two-blocks"
        link = self.dfsctl("share", address, "--expires=never")["url"]
        self.reads.append(([*CURL, f"{link}/two-blocks"], content(address, 66_000)))
        self.show("share", "ls")
        cid = self.dfsctl("publish", address)["cid"]
        self.reads.append(([*CURL, f"{web}/ipfs/{cid}"], content(address, 66_000)))
        self.show("publications", "dfs://files/")

    def of_level_9(self, gateway: Any) -> None:
        """A coded file, an S3 key for a prefix, and a history with a rename onto a taken name."""
        self.dfsctl("bucket", "create", "coded", "--erasure=2+1")
        self.file("dfs://coded/smallest-stripe", 1 << 20)
        self.show("bucket", "show", "coded")

        s3 = f"https://{gateway['address']}"
        self.dfsctl("s3key", "create", "prefix", "--bucket=files", "--prefix=two", "--read", "--key-file=prefix.env")
        limited = self.signed_curl("prefix.env")
        self.reads.append(([*limited, f"{s3}/files/two-blocks"], HTTP_ERROR))
        self.reads.append(([*limited, f"{s3}/files/empty"], HTTP_ERROR))

        self.expect("dfs://files/final", b"final", self.put("dfs://files/final", b"final"))
        self.put("dfs://files/draft", b"draft")
        self.dfsctl("mv", "dfs://files/draft", "dfs://files/final")
        self.expect("dfs://files/final", b"draft")
        self.show("stat", "--versions", "dfs://files/final")

    def shared_folders(self) -> None:
        """Folder grants, of which one has followed an atomic rename, and an upload link with one of its two files."""
        self.dfsctl("bucket", "create", "team")
        self.dfsctl("user", "add", "bob+guest", "--key-file=bob.key")
        bob, ann = self.config_of("bob"), "--config=ann.toml"
        for key in ["before/a", "before/deep/b", "all/a", "private/a"]:
            self.put(f"dfs://team/{key}", key.encode())
        self.dfsctl("share", "grant", "dfs://team/before/", "bob+guest", "--read")
        self.dfsctl("mv", "-r", "dfs://team/before/", "dfs://team/after/")
        self.expect("dfs://team/after/deep/b", b"before/deep/b", bob)
        self.show(bob, "rm", "dfs://team/after/a", code=DENIED)
        self.dfsctl("share", "grant", "dfs://team/all/", "authenticated", "--read")
        self.expect("dfs://team/all/a", b"all/a", bob)
        self.dfsctl("share", "grant", "dfs://team/edited/", "editors", "--edit")
        self.expect("dfs://team/edited/a", b"first", ann, self.put("dfs://team/edited/a", b"first", ann))
        self.put("dfs://team/edited/a", b"second", ann)
        self.show(ann, "stat", "--versions", "dfs://team/edited/a")
        self.show(ann, "rm", "--purge", "dfs://team/edited/a", code=DENIED)
        self.dfsctl("share", "grant", "dfs://team/private/", "bob+guest", "--write")
        self.dfsctl("share", "revoke", "dfs://team/private/", "bob+guest")
        self.show(bob, "stat", "dfs://team/private/a", code=NOT_FOUND)
        self.show(bob, "ls")
        self.show("share", "grants", "dfs://team/")

        link = self.dfsctl("share", "dfs://team/inbox/", "--upload", "--max-files=2", "--expires=never")
        (self.programs.cluster / UPLOAD_LINK).write_text(json.dumps(link))
        data = content("uploaded", 17_000)
        self.programs.output(*CURL, "-X", "PUT", "--data-binary", "@-", f"{link['url']}/first", stdin=data)
        self.expect("dfs://team/inbox/first", data)
        self.reads.append(([*CURL, f"{link['url']}/first"], HTTP_ERROR))

    def of_level_10(self) -> None:
        """An invitation, a key that may edit, a maintenance that is over, and the records of the kit and a backup."""
        self.dfsctl("user", "invite", "cleo", "--new", "--home-bucket", "--console=https://console.example.com")
        self.show("user", "show", "cleo")
        self.dfsctl("apikey", "create", "editor", "--bucket=files", "--edit", "--key-file=editor.key")
        self.show(self.config_of("editor"), "stat", "--versions", "dfs://files/changed")
        self.dfsctl("machine", "maintenance", "n2", "--for=1s", "--force")
        self.dfsctl("pki", "check-kit", ".")
        self.dfsctl("cluster", "backup", "backup")
        self.show("cluster", "backup-schedule", "ls")

    def of_level_11(self, gateway: Any) -> None:
        """Compressed files, one that is cut by content, bound shares that have followed a rename, and a website."""
        self.dfsctl("bucket", "create", "packed", "--compression=zstd")
        text = numbered_lines(2000)
        self.put("dfs://packed/text", text)
        self.expect("dfs://packed/text", text)
        self.reads.append(([*self.signed_curl("s3.env"), f"https://{gateway['address']}/packed/text"], text))
        self.file("dfs://packed/incompressible", 17_000)
        dump = numbered_lines(CUT_LINES)
        self.put(CUT_FILE, dump, "--cut-by-content")
        self.expect(CUT_FILE, dump)
        stored = self.dfsctl("stat", CUT_FILE)
        # The cuts follow from a random secret, so now and then there are as few as fixed ones. Then record again.
        assert stored["chunk_count"] > math.ceil(len(dump) / (4 << 20)), stored
        assert stored["compressed_size"] < len(dump) / 10, stored
        self.show("bucket", "show", "packed")

        self.dfsctl("bucket", "create", "bound")
        self.dfsctl("share", "policy", "bound", "--makers=owner")
        self.put("dfs://bound/first/a", b"before the grant")
        self.put("dfs://bound/first/a", b"shared")
        self.dfsctl("share", "grant", "dfs://bound/first/", "bob+guest", "--edit")
        link = self.dfsctl("share", "dfs://bound/first/", "--expires=never", "--label=for Bob", "--title=Plans")
        (self.programs.cluster / BOUND_LINK).write_text(json.dumps(link))
        self.dfsctl("mv", "-r", "--keep-links", "dfs://bound/first/", "dfs://bound/second/")
        self.reads.append(([*CURL, f"{link['url']}/a"], b"shared"))
        self.expect("dfs://bound/second/a", b"shared", "--config=bob.toml")
        self.show("--config=bob.toml", "stat", "--versions", "dfs://bound/second/a")
        for words in ["share ls dfs://bound/", "share grants dfs://bound/", "share policy bound"]:
            self.show(*words.split())

        website = [*self.signed_curl("s3.env"), f"https://{gateway['address']}/packed?website="]
        index = "<IndexDocument><Suffix>index.html</Suffix></IndexDocument>"
        body = f"<WebsiteConfiguration>{index}</WebsiteConfiguration>"
        self.programs.output(*website, "-X", "PUT", "-H", "content-type:", "--data-binary", body)
        self.reads.append((website, self.programs.output(*website)))

    def of_level_12(self, gateway: Any) -> None:
        """IAM policies of a user, a group and a key, a managed user, a public ACL, and a bucket's dropped trash."""

        def policy(name: str, *statements: tuple[str, str, str]) -> str:
            keys = ("Effect", "Action", "Resource")
            listed = [(effect, action, f"arn:aws:s3:::{resource}") for effect, action, resource in statements]
            document = {"Version": "2012-10-17", "Statement": [dict(zip(keys, one, strict=True)) for one in listed]}
            (self.programs.cluster / f"{name}.json").write_text(json.dumps(document))
            return f"{name}.json"

        self.dfsctl("bucket", "create", "ruled")
        data = {key: self.file(f"dfs://ruled/{key}", 40) for key in ["app/a", "app/b", "app/hr/a", "other"]}
        self.dfsctl("policy", "put", "app", policy("app", ("Allow", "s3:*", "ruled/app/*")))
        self.dfsctl("policy", "put", "no-hr", policy("no-hr", ("Deny", "s3:*", "ruled/app/hr/*")))
        self.dfsctl("user", "add", "app", "--managed")
        self.dfsctl("group", "add", "apps")
        self.dfsctl("group", "join", "apps", "app")
        self.dfsctl("policy", "attach", "app", "app")
        self.dfsctl("policy", "attach", "no-hr", "apps")
        self.dfsctl("s3key", "create", "app", "--user=app", "--key-file=app.env")
        only_a = policy("only-a", ("Allow", "s3:GetObject", "ruled/app/a"))
        self.dfsctl("s3key", "create", "narrow", "--user=app", f"--policy={only_a}", "--key-file=narrow.env")
        s3 = f"https://{gateway['address']}/ruled"
        for key_file, readable in [("app.env", ["app/a", "app/b"]), ("narrow.env", ["app/a"])]:
            for key in data:
                wanted = data[key] if key in readable else HTTP_ERROR
                self.reads.append(([*self.signed_curl(key_file), f"{s3}/{key}"], wanted))
        public = ["-X", "PUT", "-H", "content-type:", "-H", "x-amz-acl: public-read", "--data-binary", "public"]
        self.programs.output(*self.signed_curl("s3.env"), "-X", "DELETE", f"{s3}?publicAccessBlock=")
        self.programs.output(*self.signed_curl("s3.env"), *public, f"{s3}/public")
        self.reads += [([*CURL, f"{s3}/public"], b"public"), ([*CURL, f"{s3}/other"], HTTP_ERROR)]

        self.dfsctl("bucket", "create", "dropped")
        self.put("dfs://dropped/a", content("dropped", 17_000))
        self.dfsctl("rm", "dfs://dropped/a")
        self.dfsctl("bucket", "rm", "--purge-trash", "dropped")
        self.dfsctl("cluster", "default-redundancy", "--copies=3")
        for words in ["policy ls", "policy show app", "user show app", "cluster default-redundancy"]:
            self.show(*words.split())

    def before_a_raise(self) -> None:
        """Writes into a former release's data. They meet the rules of its level in the next release's code."""
        self.dfsctl("bucket", "create", "unraised")
        self.file("dfs://unraised/inline", 30)
        data = content("unraised", 20_000)
        self.put("dfs://unraised/before/a", b"replaced")
        self.put("dfs://unraised/before/a", data)
        self.dfsctl("share", "grant", "dfs://unraised/before/", "bob+guest", "--read")
        link = self.dfsctl("share", "dfs://unraised/before/", "--expires=never")["url"]
        self.dfsctl("mv", "-r", "--keep-links", "dfs://unraised/before/", "dfs://unraised/after/")
        self.expect("dfs://unraised/after/a", data, "--config=bob.toml")
        self.reads.append(([*CURL, f"{link}/a"], data))
        self.show("stat", "--versions", "dfs://unraised/after/a")
        self.expect("dfs://unraised/deleted", b"kept", self.put("dfs://unraised/deleted", b"kept"))
        self.dfsctl("rm", "dfs://unraised/deleted")
        self.show("--config=bob.toml", "rm", "dfs://unraised/after/a", code=DENIED)
        self.show("ls", "-r", "dfs://unraised/")

    def imported_users(self, gateway: Any, source: Path, address: str) -> None:
        """Users, keys and a group from an export in MinIO's form. `source` is the s3.env of a server with `address`."""

        def key(name: str, status: str = "enabled") -> dict[str, str]:
            variables = f"AWS_ACCESS_KEY_ID={name}\nAWS_SECRET_ACCESS_KEY=for-tests-only-{name}\n"
            (self.programs.cluster / f"{name}.env").write_text(variables)
            return {"secretKey": f"for-tests-only-{name}", "status": status}

        def policy(action: str, *resources: str) -> dict[str, Any]:
            names = [f"arn:aws:s3:::{resource}" for resource in resources]
            return {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": [action], "Resource": names}]}

        bucket, name = address.removeprefix("dfs://").split("/")
        of_emil = {"parent": "emil", "claims": {"sa-policy": "inherited-policy"}}
        export = {
            "policies": {"all": policy("s3:*", bucket, f"{bucket}/*"), "read": policy("s3:GetObject", f"{bucket}/*")},
            "users": {"Dora": key("Dora"), "emil": key("emil"), "idle": key("idle"), "gone": key("gone", "disabled")},
            "groups": {"staff": {"status": "enabled", "members": ["Dora"]}},
            "svcaccts": {"emil-app": key("emil-app", "on") | of_emil},
            "user_mappings": {"emil": {"policy": "read"}, "gone": {"policy": "all"}},
            "group_mappings": {"staff": {"policy": "all"}},
        }
        with zipfile.ZipFile(self.programs.cluster / "iam.tmp", "w") as archive:
            for table, rows in export.items():
                archive.writestr(f"iam-assets/{table}.json", json.dumps(rows))
        options = ["--all", "--iam=iam.tmp", "--opaque-etags", f"--s3-credentials={source}"]
        self.programs.output("dfsctl", "import", *options)
        self.programs.output("dfsctl", "import", "finish", "--yes", *options)

        url, data = f"https://{gateway['address']}/{bucket}/{name}", self.programs.output("dfsctl", "cat", address)
        self.expect(address, data)
        for user in ["Dora", "emil", "emil-app", "idle", "gone"]:
            is_refused = user in ("idle", "gone")
            self.reads.append(([*self.signed_curl(f"{user}.env"), url], HTTP_ERROR if is_refused else data))
        self.reads.append(([*self.signed_curl("emil.env"), "-X", "DELETE", url], HTTP_ERROR))
        for words in ["user show dora", "user show gone", f"bucket show {bucket}", f"bucket policy {bucket}"]:
            self.show(*words.split())

    def responses(self) -> list[dict[str, Any]]:
        """Runs all reads, and checks them against what was written."""
        entries = []
        for command, wanted in self.reads:
            got = responses.response(self.programs, command)
            error = got.pop("error", "")
            expected = {"exit": wanted} if isinstance(wanted, int) else {"sha256": hashlib.sha256(wanted).hexdigest()}
            if wrong := list(responses.differences(expected, got)):
                raise RuntimeError(f"{command}: {wrong} {error}")
            entries.append({"command": command, "response": got})
        return entries
