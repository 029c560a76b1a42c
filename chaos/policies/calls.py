"""A call is one line: caller, S3 operation, target and options.

    user-1 GetObject versioned/a/x version=1 from=127.0.0.2

    version=N     the version at this index of the server's own listing, newest first; or `null`
    trashed=N     a cluster's number of a replaced or deleted version. MinIO is sent such a number too
    from=ADDRESS  the source address
    region=NAME   the region of the signature
    body=N        a content of N bytes, or a tag's value. Each write has its own N, so the size identifies a version
    status=TEXT   of a legal hold or of versioning
    policy=NAME   a document, see documents.py
    session=NAME  the caller that AssumeRole creates

An option that begins with `x-amz-` or `if-` is a header. The target of a listing ends with its prefix.
"""

import base64
import hashlib
import urllib.parse
from dataclasses import dataclass, field, replace
from pathlib import Path

from wire import ADDRESS, REGION, Request, Response

ADMIN = "/minio/admin/v3"
TAGS = "<Tagging><TagSet><Tag><Key>tag</Key><Value>{tag}</Value></Tag></TagSet></Tagging>"
HOLD = "<LegalHold><Status>{status}</Status></LegalHold>"
RETENTION = "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2099-01-01T00:00:00Z</RetainUntilDate></Retention>"
VERSIONING = "<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>"
DELETE = "<Delete><Object><Key>{key}</Key>{version}</Object></Delete>"
PARTS = (
    "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></CompleteMultipartUpload>"
)


@dataclass(frozen=True)
class Operation:
    method: str
    action: str
    """What a policy calls it."""
    on: str
    """object, upload, prefix, bucket, server or admin."""
    query: str = ""
    body: str = ""
    result: str = ""
    """The XML elements that must be equal if both servers allow the call."""


OPERATIONS = {
    "GetObject": Operation("GET", "GetObject", "object"),
    "HeadObject": Operation("HEAD", "GetObject", "object"),
    "GetObjectAttributes": Operation("GET", "GetObjectAttributes", "object", "attributes", result="ObjectSize"),
    "GetObjectAcl": Operation("GET", "GetObjectAcl", "object", "acl"),
    "PutObjectAcl": Operation("PUT", "PutObjectAcl", "object", "acl"),
    "PutObject": Operation("PUT", "PutObject", "object", body="{content}"),
    "CopyObject": Operation("PUT", "PutObject", "object"),
    "DeleteObject": Operation("DELETE", "DeleteObject", "object"),
    "DeleteObjects": Operation("POST", "DeleteObject", "object", "delete", DELETE),
    "GetObjectTagging": Operation("GET", "GetObjectTagging", "object", "tagging", result="Tag/Value"),
    "PutObjectTagging": Operation("PUT", "PutObjectTagging", "object", "tagging", TAGS),
    "DeleteObjectTagging": Operation("DELETE", "DeleteObjectTagging", "object", "tagging"),
    "GetObjectLegalHold": Operation("GET", "GetObjectLegalHold", "object", "legal-hold"),
    "PutObjectLegalHold": Operation("PUT", "PutObjectLegalHold", "object", "legal-hold", HOLD),
    "GetObjectRetention": Operation("GET", "GetObjectRetention", "object", "retention", result="Mode"),
    "PutObjectRetention": Operation("PUT", "PutObjectRetention", "object", "retention", RETENTION),
    "CreateMultipartUpload": Operation("POST", "PutObject", "object", "uploads"),
    "UploadPart": Operation("PUT", "PutObject", "upload", "partNumber=1", "{content}"),
    "ListParts": Operation("GET", "ListMultipartUploadParts", "upload", result="Part/Size"),
    "CompleteMultipartUpload": Operation("POST", "PutObject", "upload", body=PARTS),
    "AbortMultipartUpload": Operation("DELETE", "AbortMultipartUpload", "upload"),
    "ListObjects": Operation("GET", "ListBucket", "prefix", result="Key"),
    "ListObjectsV2": Operation("GET", "ListBucket", "prefix", "list-type=2", result="Key"),
    "ListObjectVersions": Operation("GET", "ListBucketVersions", "prefix", "versions", result="Key"),
    "ListMultipartUploads": Operation("GET", "ListBucketMultipartUploads", "prefix", "uploads"),
    "HeadBucket": Operation("HEAD", "ListBucket", "bucket"),
    "CreateBucket": Operation("PUT", "CreateBucket", "bucket"),
    "GetBucketLocation": Operation("GET", "GetBucketLocation", "bucket", "location"),
    "GetBucketVersioning": Operation("GET", "GetBucketVersioning", "bucket", "versioning", result="Status"),
    "PutBucketVersioning": Operation("PUT", "PutBucketVersioning", "bucket", "versioning", VERSIONING),
    "GetBucketTagging": Operation("GET", "GetBucketTagging", "bucket", "tagging", result="Tag/Value"),
    "PutBucketTagging": Operation("PUT", "PutBucketTagging", "bucket", "tagging", TAGS),
    "GetBucketPolicy": Operation("GET", "GetBucketPolicy", "bucket", "policy"),
    "PutBucketPolicy": Operation("PUT", "PutBucketPolicy", "bucket", "policy", "{policy}"),
    "DeleteBucketPolicy": Operation("DELETE", "DeleteBucketPolicy", "bucket", "policy"),
    "ListBuckets": Operation("GET", "ListAllMyBuckets", "server", result="Bucket/Name"),
    "AssumeRole": Operation("POST", "", "server"),
    "ListCannedPolicies": Operation("GET", "", "admin"),
}


@dataclass(frozen=True)
class Call:
    caller: str
    name: str
    bucket: str = ""
    key: str = ""
    options: dict[str, str] = field(default_factory=dict)

    @staticmethod
    def parse(line: str) -> "Call":
        caller, name, target, *options = line.split()
        bucket, _, key = target.partition("/")
        return Call(caller, name, bucket, key, dict(option.partition("=")[::2] for option in options))

    def __str__(self) -> str:
        options = [f"{name}={value}" for name, value in self.options.items()]
        return " ".join([self.caller, self.name, f"{self.bucket}/{self.key}", *options])

    @property
    def operation(self) -> Operation:
        return OPERATIONS[self.name]

    @property
    def writes(self) -> bool:
        return self.operation.method not in ("GET", "HEAD") and self.name != "AssumeRole"

    @property
    def size(self) -> int:
        return int(self.options.get("body", "0"))

    @property
    def source(self) -> tuple[str, str]:
        """The bucket and key that a copy reads. Both are empty for other calls."""
        return self.options.get("x-amz-copy-source", "").partition("/")[::2]

    @property
    def document(self) -> str:
        return Path(f"{self.options['policy']}.json").read_text() if "policy" in self.options else ""

    def request(self, version: str | None = None, upload: str = "", etag: str = "") -> Request:
        """The arguments are ids that differ between the servers."""
        operation, options = self.operation, self.options
        request = Request(operation.method, f"/{self.bucket}")
        request.region, request.address = options.get("region", REGION), options.get("from", ADDRESS)
        if self.name == "AssumeRole":
            form = {"Action": self.name, "Version": "2011-06-15", "DurationSeconds": "3600"}
            form |= {"Policy": self.document} if self.document else {}
            request.service, request.body = "sts", urllib.parse.urlencode(form).encode()
            request.headers = {"content-type": "application/x-www-form-urlencoded"}
            return request
        if operation.on == "admin":
            return replace(request, path=f"{ADMIN}/list-canned-policies")
        request.query = dict(urllib.parse.parse_qsl(operation.query, keep_blank_values=True))
        request.headers = {name: value for name, value in options.items() if name.startswith(("x-amz-", "if-"))}
        if operation.on == "prefix":
            request.query["prefix"] = self.key
        elif self.key and self.name != "DeleteObjects":
            request.path += f"/{self.key}"
            request.query |= {"versionId": version} if version else {}
            request.query |= {"uploadId": upload} if upload else {}
        request.body = operation.body.format(
            content=(f"{self.size} " * self.size)[: self.size],
            tag=self.size,
            status=options.get("status"),
            policy=self.document,
            key=self.key,
            version=f"<VersionId>{version}</VersionId>" if version else "",
            etag=etag,
        ).encode()
        if request.body:
            request.headers["content-md5"] = base64.b64encode(hashlib.md5(request.body).digest()).decode()
        return request

    def result(self, response: Response) -> list[str]:
        if self.name == "GetObject":
            return [f"{len(response.body)} bytes, MD5 {hashlib.md5(response.body).hexdigest()[:8]}"]
        if self.name == "GetObjectLegalHold":
            return response.texts("Status") or ["OFF"]
        return sorted(response.texts(self.operation.result)) if self.operation.result else []
