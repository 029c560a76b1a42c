"""Signed S3 and STS requests. An SDK would repair or refuse some of them, and cannot choose its source address."""

import contextlib
import http.client
import urllib.parse
from dataclasses import dataclass, field
from functools import cached_property
from xml.etree import ElementTree

from botocore.auth import S3SigV4Auth, SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

ADDRESS = "127.0.0.1"
OTHER_ADDRESS = "127.0.0.2"
REGION = "us-east-1"
TIMEOUT_SECONDS = 60
# Errors that tell an authorized caller that there is nothing to do or to read.
HARMLESS = ("BucketAlreadyOwnedByYou", "NoSuchTagSet", "NoSuchBucketPolicy", "NoSuchObjectLockConfiguration")


@dataclass
class Request:
    method: str
    path: str
    query: dict[str, str] = field(default_factory=dict)
    headers: dict[str, str] = field(default_factory=dict)
    body: bytes = b""
    service: str = "s3"
    region: str = REGION
    address: str = ADDRESS


@dataclass
class Response:
    status: int
    headers: dict[str, str]
    body: bytes

    @cached_property
    def xml(self) -> ElementTree.Element:
        try:
            return ElementTree.fromstring(self.body)
        except ElementTree.ParseError:
            return ElementTree.Element("none")

    def texts(self, path: str) -> list[str]:
        """The texts of all elements at a path such as Contents/Key, at any depth."""
        steps = "/".join(f"{{*}}{name}" for name in path.split("/"))
        return [element.text or "" for element in self.xml.iterfind(f".//{steps}")]

    @cached_property
    def code(self) -> str:
        """OK, S3's error code, or the status if the error has no body. DeleteObjects has its errors in a 200."""
        return next(iter(self.texts("Code")), "OK" if self.status < 300 else str(self.status))

    @property
    def allowed(self) -> bool:
        return self.code in ("OK", *HARMLESS)

    @property
    def denied(self) -> bool:
        """A cluster also denies by hiding the bucket."""
        return self.code in ("AccessDenied", "403", "NoSuchBucket")

    @property
    def missing(self) -> bool:
        return self.code in ("NoSuchKey", "NoSuchVersion")


def send(endpoint: str, request: Request, credentials: Credentials | None) -> Response:
    """`endpoint` is HOST:PORT."""
    query = urllib.parse.urlencode(request.query, quote_via=urllib.parse.quote)
    target = urllib.parse.quote(request.path) + (f"?{query}" if query else "")
    signed = AWSRequest(request.method, f"http://{endpoint}{target}", request.headers, request.body)
    if credentials:
        signer = S3SigV4Auth if request.service == "s3" else SigV4Auth
        signer(credentials, request.service, request.region).add_auth(signed)
    connection = http.client.HTTPConnection(endpoint, timeout=TIMEOUT_SECONDS, source_address=(request.address, 0))
    return exchange(connection, request.method, target, dict(signed.headers), request.body)


def exchange(
    connection: http.client.HTTPConnection, method: str, target: str, headers: dict[str, str], body: bytes
) -> Response:
    with contextlib.closing(connection):
        # A server may respond and hang up before it has read the body.
        with contextlib.suppress(BrokenPipeError, ConnectionResetError):
            connection.request(method, target, body or None, headers)
        reply = connection.getresponse()
        return Response(reply.status, {name.lower(): value for name, value in reply.getheaders()}, reply.read())
