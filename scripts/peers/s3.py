"""A client of S3 with one connection and Signature Version 4, for requests that `dfsctl bench` does not send."""

import hashlib
import hmac
import http.client
import shlex
import ssl
import time
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

TIMEOUT_SECONDS = 120


@dataclass(frozen=True)
class Response:
    status: int
    headers: http.client.HTTPMessage
    body: bytes


def read_env(file: Path) -> dict[str, str]:
    """The variables of a file like s3.env."""
    words = shlex.split(file.read_text(), comments=True)
    return {name: value for name, found, value in (word.partition("=") for word in words) if found}


def connect(url: str, context: ssl.SSLContext | None) -> http.client.HTTPConnection:
    address = urlsplit(url).netloc
    if url.startswith("https:"):
        return http.client.HTTPSConnection(address, timeout=TIMEOUT_SECONDS, context=context)
    return http.client.HTTPConnection(address, timeout=TIMEOUT_SECONDS)


def trusting(ca: str | Path) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(ca)
    context.set_alpn_protocols(["http/1.1"])
    return context


class S3:
    def __init__(self, env: dict[str, str]) -> None:
        self.env = env
        context = trusting(env["AWS_CA_BUNDLE"]) if "AWS_CA_BUNDLE" in env else None
        self.connection = connect(env["AWS_ENDPOINT_URL"], context)

    def close(self) -> None:
        self.connection.close()

    def send(self, method: str, path: str, body: bytes = b"", subresource: str = "") -> Response:
        """The path must need no encoding. Objects have an unsigned payload, as in `dfsctl bench`."""
        now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        payload = hashlib.sha256(body).hexdigest() if subresource else "UNSIGNED-PAYLOAD"
        host = urlsplit(self.env["AWS_ENDPOINT_URL"]).netloc
        headers = {"host": host, "x-amz-content-sha256": payload, "x-amz-date": now}
        names, query = ";".join(headers), f"{subresource}=" if subresource else ""
        lines = [method, path, query, *(f"{name}:{value}" for name, value in headers.items()), "", names, payload]
        scope = f"{now[:8]}/{self.env['AWS_REGION']}/s3/aws4_request"
        signed = f"AWS4-HMAC-SHA256\n{now}\n{scope}\n" + hashlib.sha256("\n".join(lines).encode()).hexdigest()
        mac = f"AWS4{self.env['AWS_SECRET_ACCESS_KEY']}".encode()
        for part in (*scope.split("/"), signed):
            mac = hmac.digest(mac, part.encode(), "sha256")
        headers["authorization"] = (
            f"AWS4-HMAC-SHA256 Credential={self.env['AWS_ACCESS_KEY_ID']}/{scope}, "
            f"SignedHeaders={names}, Signature={mac.hex()}"
        )
        self.connection.request(method, f"{path}?{query}" if query else path, body or None, headers)
        response = self.connection.getresponse()
        return Response(response.status, response.headers, response.read())
