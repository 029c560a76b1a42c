"""The files of a case as S3 clients and the visitors of links see them. It needs boto3, a gateway and DATA_DIR."""

import functools
import http.client
import json
import os
import ssl
import urllib.parse
from pathlib import Path

from s3_helpers import first_gateway, without_expect

DATA_DIR = Path(os.environ["DATA_DIR"])
PREFIX = "t/"


@functools.cache
def client_of(_process):
    """A fork must not share connections."""
    return without_expect(first_gateway(DATA_DIR))


def visit(url, method="GET", body=None):
    """The status and body of a request without a credential."""
    context = ssl.create_default_context(cafile=json.loads((DATA_DIR / "cluster.json").read_text())["ca"])
    parts = urllib.parse.urlsplit(url)
    connection = http.client.HTTPSConnection(parts.netloc, context=context)
    try:
        connection.request(method, parts.path, body)
        response = connection.getresponse()
        return response.status, response.read()
    finally:
        connection.close()


class Objects:
    """Keys are paths in the mount."""

    def __init__(self, case):
        self.bucket, self.s3 = case.bucket, client_of(os.getpid())

    def call(self, operation, key, **arguments):
        return getattr(self.s3, operation)(Bucket=self.bucket, Key=PREFIX + key, **arguments)

    def put(self, key, content, **arguments):
        self.call("put_object", key, Body=content, **arguments)

    def get(self, key):
        """None if there is no such object."""
        try:
            return self.call("get_object", key)["Body"].read()
        except self.s3.exceptions.NoSuchKey:
            return None

    def keys(self):
        pages = self.s3.get_paginator("list_objects_v2").paginate(Bucket=self.bucket, Prefix=PREFIX)
        return [entry["Key"].removeprefix(PREFIX) for page in pages for entry in page.get("Contents", [])]

    def versions(self):
        """The key and size of each version in a bucket with versioning, without delete markers."""
        versions = self.s3.list_object_versions(Bucket=self.bucket, Prefix=PREFIX).get("Versions", [])
        return [(version["Key"].removeprefix(PREFIX), version["Size"]) for version in versions]

    def labels(self, key):
        """The media type without its parameters, the tags, and the metadata entry `by`."""
        head = self.call("head_object", key)
        tags = {tag["Key"]: tag["Value"] for tag in self.call("get_object_tagging", key)["TagSet"]}
        return head["ContentType"].split(";")[0], tags, head["Metadata"].get("by")

    def anonymous_get(self, key):
        return visit(f"{self.s3.meta.endpoint_url}/{self.bucket}/{PREFIX}{key}")
