"""Lifecycle keeps up with puts at half of the highest rate, and so does everything behind it.

Puts at the highest rate first leave a backlog. Then the bucket gets its rule, and the paced puts begin. Each stage of
the way from an expired object to a deleted chunk may hold the puts of its own period and of SLACK_S more, however long
the run is.

CHAOS_SECONDS is the length for each size in CHAOS_OBJECT_BYTES. CHAOS_TRASH_SECONDS is the bucket's trash retention.
"""

import hashlib
import hmac
import itertools
import json
import multiprocessing
import os
import re
import socket
import ssl
import threading
import time
import urllib.request
from pathlib import Path
from urllib.parse import urlsplit

from helpers import dfsctl, dfsctl_json, run, until
from s3_helpers import connect, read_variables

SECONDS = int(os.environ.get("CHAOS_SECONDS", "600" if os.environ.get("CHAOS_FULL") == "1" else "15"))
SIZES = [int(size) for size in os.environ.get("CHAOS_OBJECT_BYTES", "1024,65536").split(",")]
TRASH_S = int(os.environ.get("CHAOS_TRASH_SECONDS", "1"))
DAY_S = 2
CHUNK_TRASH_S = 1
SLACK_S = 6
BURST_S = 3 if SECONDS < 120 else 10
STREAMS = 64
COPIES = 3
CLUSTER = Path("cluster").absolute()


class Load:
    """Puts over bare sockets, in a process of its own: boto3 would be slower than the cluster."""

    def __init__(self, bucket, size, seconds, rate=None):
        self.bucket, self.size, self.seconds, self.rate = bucket, size, seconds, rate
        self.variables = read_variables(CLUSTER / "s3.env")
        self.url = urlsplit(self.variables["AWS_ENDPOINT_URL"])
        forks = multiprocessing.get_context("fork")
        self.counts = forks.RawArray("q", STREAMS)
        self.process = forks.Process(target=self.run, daemon=True)
        self.process.start()

    def done(self):
        return sum(self.counts)

    def finish(self):
        self.process.join()
        assert self.process.exitcode == 0, "a put has failed"
        return self.done()

    def run(self):
        threading.excepthook = lambda failure: (print(repr(failure.exc_value), flush=True), os._exit(1))
        self.began, self.numbers = time.monotonic(), itertools.count()
        streams = [threading.Thread(target=self.stream, args=[index]) for index in range(STREAMS)]
        for stream in streams:
            stream.start()
        for stream in streams:
            stream.join()

    def connect(self, tls):
        plain = socket.create_connection((self.url.hostname, self.url.port), timeout=60)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return tls.wrap_socket(plain, server_hostname=self.url.hostname)

    def stream(self, index):
        tls = ssl.create_default_context(cafile=self.variables["AWS_CA_BUNDLE"])
        connection, filler = self.connect(tls), os.urandom(self.size - 16)
        while time.monotonic() < self.began + self.seconds:
            number, unique = next(self.numbers), os.urandom(16)
            if self.rate:
                time.sleep(max(0, self.began + number / self.rate - time.monotonic()))
            # Names in the order of their age expire at the front of a prefix, and random ones everywhere.
            key = f"log/{time.time_ns()}-{index}" if number % 2 else f"random/{unique.hex()}"
            connection.sendall(self.signed_head(f"/{self.bucket}/{key}") + unique + filler)
            response = b""
            while b"\r\n\r\n" not in response:
                assert (more := connection.recv(4096)), "the gateway has closed the connection"
                response += more
            assert response.startswith(b"HTTP/1.1 200"), response
            self.counts[index] += 1
            if b"\r\nconnection: close" in response.lower():
                connection.close()
                connection = self.connect(tls)

    def signed_head(self, path):
        now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        scope = f"{now[:8]}/{self.variables['AWS_REGION']}/s3/aws4_request"
        names = "host;x-amz-content-sha256;x-amz-date"
        headers = [f"host:{self.url.netloc}", "x-amz-content-sha256:UNSIGNED-PAYLOAD", f"x-amz-date:{now}"]
        request = "\n".join(["PUT", path, "", *headers, "", names, "UNSIGNED-PAYLOAD"])
        signed = f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}"
        signature = f"AWS4{self.variables['AWS_SECRET_ACCESS_KEY']}".encode()
        for part in [*scope.split("/"), signed]:
            signature = hmac.digest(signature, part.encode(), "sha256")
        credential = f"Credential={self.variables['AWS_ACCESS_KEY_ID']}/{scope}"
        headers += [f"authorization:AWS4-HMAC-SHA256 {credential},SignedHeaders={names},Signature={signature.hex()}"]
        return "\r\n".join([f"PUT {path} HTTP/1.1", *headers, f"content-length:{self.size}", "", ""]).encode()


def backlog(bucket):
    """How many objects are in each stage."""
    usage, status = dfsctl_json("bucket show", bucket)["usage"], dfsctl_json("cluster status", code=None)
    return {
        "live": usage["files"],
        "trash": usage["kept_versions"],
        "unreleased": max(0, status["chunks"] - status["trash_chunks"] - usage["files"] - usage["kept_versions"]),
        "unreferenced": status["trash_chunks"],
        "tickets": status["pending_purges"] // COPIES,
    }


def lag_seconds():
    """Only the leader has a value above 0."""
    cluster = json.loads((CLUSTER / "cluster.json").read_text())
    tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=cluster["ca"]))
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), tls)
    opener.addheaders = [("Authorization", f"Bearer {(CLUSTER / 'admin.key').read_text().strip()}")]
    members = [process["addresses"]["api"] for process in cluster["processes"] if process["id"].startswith("m")]
    text = "".join(opener.open(f"https://{address}/metrics").read().decode() for address in members)
    return max(map(float, re.findall(r"^fs_lifecycle_lag_seconds\S* (\S+)", text, re.MULTILINE)))


def check_small_bucket(s3):
    """Adds an object, whose name is its time."""
    s3.put_object(Bucket="small", Key=str(time.time()), Body=b"x")
    oldest = min(float(entry["Key"]) for entry in s3.list_objects_v2(Bucket="small")["Contents"])
    late = time.time() - oldest - DAY_S
    assert late < SLACK_S, f"an object of the small bucket is {late:.1f} s late"
    return late


def highest_rate(bucket, size):
    """That of the best third of the burst, because the first one also opens the connections."""
    load, marks = Load(bucket, size, BURST_S), [(time.monotonic(), 0)]
    for _ in range(3):
        time.sleep(BURST_S / 3)
        marks.append((time.monotonic(), load.done()))
    load.finish()
    return max((done - before) / (now - then) for (then, before), (now, done) in itertools.pairwise(marks))


def keeps_up(s3, size):
    bucket = f"busy-{size}"
    dfsctl(f"bucket create {bucket} --keep {TRASH_S}s")
    rate = highest_rate(bucket, size) / 2
    print(f"{size} bytes: the highest rate is {2 * rate:.0f} puts a second", flush=True)
    dfsctl(f"bucket lifecycle {bucket} --set all --files 1")
    periods = {"live": DAY_S, "trash": TRASH_S, "unreleased": 0, "unreferenced": CHUNK_TRASH_S, "tickets": 0}
    load, began, latest = Load(bucket, size, SECONDS, rate), time.monotonic(), 0
    for tenth in range(1, 11):
        peaks = dict.fromkeys(periods, 0)
        while True:
            assert not load.process.exitcode, "a put has failed"
            latest = max(latest, check_small_bucket(s3))
            counts, elapsed = backlog(bucket), time.monotonic() - began
            for stage, count in counts.items():
                peaks[stage] = max(peaks[stage], count)
                # The burst is twice its length in paced puts, and passes through every stage.
                allowed = rate * (periods[stage] + SLACK_S + (2 * BURST_S if elapsed < 4 * BURST_S else 0))
                assert count <= allowed, f"after {elapsed:.0f} s and {load.done()} puts, {stage} is behind: {counts}"
            if elapsed >= SECONDS * tenth / 10:
                break
            time.sleep(1)
        print(f"{elapsed:4.0f} s, {load.done()} puts, most in each stage: {peaks}", flush=True)
    done, due = load.finish(), rate * SECONDS
    assert done >= 0.8 * due, f"deleting has starved the puts: {done} of {due:.0f}"
    print(f"{done / due:.2f} of the puts were made, and the small bucket was at most {latest:.1f} s late", flush=True)
    stages = list(periods) if TRASH_S <= SLACK_S else ["live"]
    until("an empty bucket", lambda: not any(map(backlog(bucket).get, stages)))


def lag_shows_a_pause():
    dfsctl("cluster workers pause lifecycle")
    until("the lag to grow", lambda: lag_seconds() > 2)
    dfsctl("cluster workers resume lifecycle")
    until("the lag to fall", lambda: lag_seconds() < 1)


def main():
    run("ip", "link", "set", "lo", "up")
    os.environ.update(DFS_TRASH_PERIOD_MS=str(CHUNK_TRASH_S * 1000), DFSCTL_CONFIG=str(CLUSTER / "dfsctl.toml"))
    dfsctl(f"dev up --detach --lifecycle-day {DAY_S}s --data-dir", CLUSTER)
    s3 = connect(CLUSTER / "s3.env")
    dfsctl("bucket create small --keep 0")
    dfsctl("bucket lifecycle small --set all --files 1")
    for size in SIZES:
        keeps_up(s3, size)
    lag_shows_a_pause()


main()
