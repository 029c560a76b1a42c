"""What a server stores, as its root key sees it."""

from dataclasses import dataclass

from calls import Call
from servers import Server

MARKER = "delete marker"


@dataclass(frozen=True)
class Version:
    id: str
    content: str
    """Its size, or MARKER."""


def buckets(server: Server) -> set[str]:
    return set(server.send(Call("root", "ListBuckets")).texts("Bucket/Name"))


def versions(server: Server, bucket: str, prefix: str = "") -> dict[str, list[Version]]:
    """By key, newest first. A script writes less than one page."""
    response = server.send(Call("root", "ListObjectVersions", bucket, prefix))
    assert response.allowed or response.code == "NoSuchBucket", f"{server.name} cannot list {bucket}: {response.code}"
    found: dict[str, list[Version]] = {}
    for entry in response.xml:
        if key := entry.findtext("{*}Key"):
            content = MARKER if entry.tag.endswith("DeleteMarker") else f"{entry.findtext('{*}Size')} bytes"
            found.setdefault(key, []).append(Version(entry.findtext("{*}VersionId", ""), content))
    return found


def history(server: Server, bucket: str, key: str) -> list[Version]:
    return versions(server, bucket, key).get(key, [])


def contents(of_key: list[Version]) -> list[str]:
    return [version.content for version in of_key]


def without_markers(of_key: list[str]) -> list[str]:
    return [content for content in of_key if content != MARKER]


def bucket_policy(server: Server, bucket: str) -> str:
    response = server.send(Call("root", "GetBucketPolicy", bucket))
    return response.body.decode() if response.code == "OK" else ""
