"""The users of the cluster: S3 clients outside its machines, and the record of what they have stored."""

import contextlib
import itertools
import json
import random
import threading

import boto3
from botocore.config import Config
from botocore.exceptions import ConnectionClosedError, EndpointConnectionError, SSLError

# In the metadata, one chunk, and long enough for an erasure code.
SIZES = [1000, 200_000, 3_000_000]
BUCKETS = {"photos": "", "versions": "--versioning on", "coded": "--erasure 2+1"}


def environment(machine):
    """What `s3.env` sets, with the CA's file as the client sees it."""
    lines = machine.run(". /etc/dfs/admin/s3.env; env | grep ^AWS_").stdout.splitlines()
    found = dict(line.split("=", 1) for line in lines)
    if "AWS_CA_BUNDLE" in found:
        found["AWS_CA_BUNDLE"] = f"{machine.root}{found['AWS_CA_BUNDLE']}"
    return found


def client(variables, host=None):
    """It never retries, so that every error shows."""
    endpoint = variables["AWS_ENDPOINT_URL"]
    return boto3.client(
        "s3",
        endpoint_url=endpoint.replace("a.example", host) if host else endpoint,
        aws_access_key_id=variables["AWS_ACCESS_KEY_ID"],
        aws_secret_access_key=variables["AWS_SECRET_ACCESS_KEY"],
        region_name="us-east-1",
        verify=variables.get("AWS_CA_BUNDLE"),
        config=Config(retries={"total_max_attempts": 1}, s3={"addressing_style": "path"}),
    )


class Ledger:
    """Every version that the cluster has acknowledged."""

    def __init__(self, file, seed):
        self.file, self.seed = file, seed

    def entries(self):
        return [json.loads(line) for line in self.file.read_text().splitlines()]

    def content(self, entry):
        return random.Random(entry["seed"]).randbytes(entry["size"])

    def put(self, s3, bucket, key, size):
        entry = {"at": {"Bucket": bucket, "Key": key}, "size": size, "seed": f"{self.seed} {bucket} {key} {size}"}
        response = s3.put_object(**entry["at"], Body=self.content(entry))
        if bucket == "versions":
            entry["at"]["VersionId"] = response["VersionId"]
        with self.file.open("a") as file:
            file.write(json.dumps(entry) + "\n")
        return entry

    def check(self, s3, entry):
        assert s3.get_object(**entry["at"])["Body"].read() == self.content(entry), f"other bytes came back: {entry}"

    def fill(self, s3):
        self.file.write_text("")
        for bucket, size in itertools.product(BUCKETS, SIZES):
            self.put(s3, bucket, f"folder/ü {size}", size)
        for key, size in itertools.product(["changed", "deleted"], SIZES[:2]):
            self.put(s3, "versions", key, size)
        s3.delete_object(Bucket="versions", Key="deleted")

    def check_all(self, s3):
        for entry in self.entries():
            self.check(s3, entry)
        listed = s3.list_objects_v2(Bucket="versions", Delimiter="/")["Contents"]
        current = {item["Key"]: item["Size"] for item in listed}
        assert current == {"changed": SIZES[1]}, current


@contextlib.contextmanager
def load(ledger, gateways):
    """Puts and gets through all gateways in turn, and fails if a request does.

    As behind a load balancer, a request goes to the next gateway if one closes the connection without a response.
    An error response, or a body that breaks off, is a failure.
    """
    stop, errors, rounds = threading.Event(), [], []
    old = ledger.entries()

    def send(turn, request, *arguments):
        try:
            return request(gateways[turn % len(gateways)], *arguments)
        except (EndpointConnectionError, ConnectionClosedError, SSLError):
            return request(gateways[(turn + 1) % len(gateways)], *arguments)

    def work():
        choose = random.Random(ledger.seed)
        for turn in itertools.count():
            bucket, size = choose.choice(list(BUCKETS)), choose.choices(SIZES, [4, 4, 1])[0]
            try:
                entry = send(turn, ledger.put, bucket, f"load/{turn}", size)
                send(turn + 1, ledger.check, entry)
                send(turn + 2, ledger.check, choose.choice(old))
            except Exception as error:
                errors.append(f"round {turn}, {bucket}, {size} bytes: {error!r}")
            rounds.append(turn)
            if stop.wait(0.2):
                return

    thread = threading.Thread(target=work, daemon=True)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
    assert not errors, f"requests failed in {len(errors)} of {len(rounds)} rounds:\n" + "\n".join(errors[:10])
    assert len(rounds) >= len(gateways), "the load hardly ran"
    print(f"{3 * len(rounds)} requests, and none failed")
