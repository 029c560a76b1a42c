"""A cluster's gRPC API, through dfsctl. It must not allow a user what S3 has denied."""

import re

from accounts import name_of
from calls import Call
from helpers import result_of
from servers import Cluster

# Exit codes of dfsctl: done, failed, not found, conflict and denied.
ANSWERS = (0, 1, 3, 4, 5)


class Grpc:
    name = "gRPC"

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster

    def add_key(self, user: str, api_key: str) -> None:
        folder = self.cluster.folder
        (folder / f"{user}.key").touch(0o600)
        (folder / f"{user}.key").write_text(api_key)
        config = (folder / "dfsctl.toml").read_text()
        (folder / f"{user}.toml").write_text(re.sub(r"(?m)^api_key_file = .*", f'api_key_file = "{user}.key"', config))

    def buckets(self, user: str) -> list[str]:
        return [bucket["name"] for bucket in result_of(self.cluster.dfsctl("ls", user))["buckets"]]

    def allows(self, call: Call, version: str | None) -> bool | None:
        """Runs the commands that need the call's right. Returns None if there is no such command."""
        # dfsctl cannot choose its source address.
        lines = [] if "from" in call.options else commands(call, f" --version {version}" if version else "")
        if call.name == "CopyObject" and lines and self.hides_tags(call):
            # A copy reads the tags, and a rename does not.
            lines = [line for line in lines if not line.startswith("mv ")]
        return any(self.succeeds(name_of(call.caller), line, call) for line in lines) if lines else None

    def hides_tags(self, copy: Call) -> bool:
        """Whether the source has tags that the caller may not read."""
        root, own = (self.cluster.send(Call(who, "GetObjectTagging", *copy.source)) for who in ("root", copy.caller))
        return bool(root.texts("Tag/Key")) and own.denied

    def succeeds(self, user: str, line: str, call: Call) -> bool:
        done = self.cluster.dfsctl(line, user, code=None)
        assert done.returncode in ANSWERS, f"{line}: {done.stderr}"
        if done.returncode or not line.startswith(("ls", "stat")):
            return not done.returncode
        result = result_of(done)
        if call.name == "ListObjectVersions":
            # Only deleted files are more than a plain listing shows.
            return any(file["deleted"] for file in result["entries"])
        return bool(result["tags" if line.startswith("stat") else "entries"])


def commands(call: Call, version: str) -> list[str]:
    """A rename needs the rights of a copy and of a delete."""
    path, source = f"dfs://{call.bucket}/{call.key}", f"dfs://{'/'.join(call.source)}"
    match call.name:
        case "GetObject" | "HeadObject":
            return [f"get {path} fetched{version}"]
        case "ListObjects" | "ListObjectsV2":
            return [f"ls -r {path}"]
        case "ListObjectVersions":
            return [f"ls -r --deleted {path}"]
        case "PutObject" | "CreateMultipartUpload":
            return [f"put --no-resume user-1.env {path}"]
        case "CopyObject" if source != path:
            return [f"cp {source} {path}", f"mv --allow-shared {source} {path}"]
        case "DeleteObject" | "DeleteObjects":
            return [f"rm {path}{version}", *([] if version else [f"mv --allow-shared {path} {path}-moved"])]
        case "GetObjectTagging":
            return [f"stat {path}{version}"]
        case "PutObjectTagging" | "PutBucketTagging":
            return [f"tag {path} by=dfsctl"]
        case "PutObjectLegalHold":
            return [f"lock {path} --hold {call.options['status'].lower()}{version}"]
        case "CreateBucket":
            return [f"bucket create {call.bucket}"]
        case "PutBucketPolicy":
            return [f"bucket share {call.bucket} authenticated --read"]
    return []
