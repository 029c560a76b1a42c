"""A cluster's REST API, which must not allow a user what S3 has denied."""

import http.client
import json
import ssl
import tomllib
import urllib.parse
from pathlib import Path
from typing import Any

from accounts import name_of
from calls import Call
from wire import ADDRESS, TIMEOUT_SECONDS, Response, exchange


class Rest:
    name = "REST"

    def __init__(self, folder: Path) -> None:
        self.endpoint = tomllib.loads((folder / "dfsctl.toml").read_text())["metadata"][0]
        self.tls = ssl.create_default_context(cafile=folder / "ca.pem")
        self.keys = {"root": (folder / "admin.key").read_text().strip()}

    def add_key(self, user: str) -> None:
        """Gives a user an API key without limits. A disabled user may get none."""
        response = self.send("root", "POST", "/keys", body={"label": "oracle", "user": user})
        if response.allowed:
            self.keys[user] = json.loads(response.body)["api_key"]

    def send(
        self, user: str, method: str, route: str, body: object = None, address: str = ADDRESS, **query: str
    ) -> Response:
        connection = http.client.HTTPSConnection(
            self.endpoint, timeout=TIMEOUT_SECONDS, source_address=(address, 0), context=self.tls
        )
        headers = {"authorization": f"Bearer {self.keys[user]}"}
        headers |= {"content-type": "application/json"} if body else {}
        target = f"{route}?{urllib.parse.urlencode(query)}" if query else route
        response = exchange(connection, method, target, headers, json.dumps(body).encode() if body else b"")
        assert response.allowed or response.status in (401, 403, 404, 409), f"{method} {target}: {response.body!r}"
        return response

    def file_id(self, bucket: str, key: str) -> str | None:
        """Also of a file in the trash."""
        path = f"/{bucket}/{key}"
        files = entries(self.send("root", "GET", "/files", prefix=path, include_deleted="true"), "files")
        return next((file["file_id"] for file in files if file["path"] == path), None)

    def trashed(self, bucket: str, key: str) -> list[str]:
        """The numbers of a key's replaced and deleted versions, newest first."""
        file = self.file_id(bucket, key)
        versions = entries(self.send("root", "GET", f"/files/{file}/versions"), "versions") if file else []
        return [str(version["version"]) for version in versions[1:] if not version["deleted"]]

    def buckets(self, user: str) -> list[str]:
        return [bucket["name"] for bucket in entries(self.send(user, "GET", "/buckets"), "buckets")]

    def allows(self, call: Call, version: str | None) -> bool | None:
        """Sends the REST request that does the same as the call. Returns None if there is no such request."""
        user, address = name_of(call.caller), call.options.get("from", ADDRESS)

        def attempt(method: str, route: str, body: object = None, **query: str) -> bool:
            return self.send(user, method, route, body, address, **query).allowed

        path, query = f"/{call.bucket}/{call.key}", {"version": version} if version else {}
        match call.name:
            case "GetObject" | "HeadObject":
                return attempt("GET", "/stat", path=path, **query)
            case "ListObjects" | "ListObjectsV2":
                return attempt("GET", "/files", prefix=path)
            case "ListObjectVersions":
                # Only deleted files are more than a plain listing shows.
                listing = self.send(user, "GET", "/files", None, address, prefix=path, include_deleted="true")
                return any(file["deleted"] for file in entries(listing, "files"))
            case "PutObject":
                return attempt("POST", "/files", {"path": path})
            case "CopyObject" if source := self.file_id(*call.source):
                return attempt("POST", "/files", {"path": path, "source": {"file_id": source}})
            case "DeleteObject" | "DeleteObjects" if file := self.file_id(call.bucket, call.key):
                return attempt("DELETE", f"/files/{file}", **query)
            case "CreateBucket":
                return attempt("POST", "/buckets", {"name": call.bucket})
        return None


def entries(response: Response, name: str) -> list[dict[str, Any]]:
    return list(json.loads(response.body)[name]) if response.allowed else []
