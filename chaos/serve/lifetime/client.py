"""A client of S3, which keeps the key pair and the CA of the first start."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import boto3
import botocore.config
import botocore.exceptions

from .journal import BrokenPromise, transcribe
from .model import File, Files, content
from .server import BUCKET, KEY_PAIR

ERRORS = (botocore.exceptions.BotoCoreError, botocore.exceptions.ClientError)


class Client:
    def __init__(self, host: str, ca: Path) -> None:
        config = botocore.config.Config(
            proxies={}, retries={"total_max_attempts": 1}, connect_timeout=5, read_timeout=8, max_pool_connections=16
        )
        self.s3 = boto3.client(
            "s3",
            endpoint_url=f"https://{host}:9000",
            region_name="us-east-1",
            verify=str(ca),
            aws_access_key_id=KEY_PAIR[0],
            aws_secret_access_key=KEY_PAIR[1],
            config=config,
        )
        self.last_error = ""

    def failed(self, what: str, error: Exception) -> bool:
        self.last_error = f"{what}: {error}"
        transcribe(self.last_error)
        return False

    def put(self, file: File) -> bool:
        try:
            self.s3.put_object(Bucket=BUCKET, Key=file.key, Body=content(file.size))
        except ERRORS as error:
            return self.failed(f"put {file.key}", error)
        return True

    def delete(self, key: str) -> bool:
        try:
            self.s3.delete_object(Bucket=BUCKET, Key=key)
        except ERRORS as error:
            return self.failed(f"delete {key}", error)
        return True

    def reads(self, file: File) -> bool:
        try:
            body = self.s3.get_object(Bucket=BUCKET, Key=file.key)["Body"].read()
        except ERRORS as error:
            return self.failed(f"get {file.key}", error)
        if body != content(len(body)):
            raise BrokenPromise(f"{file.key} is read with bytes that were never written")
        return len(body) == file.size

    def unreadable(self, files: set[File] | Files) -> set[File]:
        with ThreadPoolExecutor(16) as pool:
            return {file for file, is_read in zip(files, pool.map(self.reads, files), strict=True) if not is_read}

    def listing(self) -> Files | None:
        try:
            found = self.s3.list_objects_v2(Bucket=BUCKET).get("Contents", [])
        except ERRORS as error:
            self.failed("list", error)
            return None
        return frozenset(File(one["Key"], one["Size"]) for one in found if one["Size"])
