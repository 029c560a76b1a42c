"""The scenario busy-gateway: what a gateway stores, reads from disks and holds in memory while many clients use it.

With CHAOS_FULL=1, slow clients also queue for the least memory, and 1,000 connections stall. That takes a minute more.
"""

import http.client
import json
import os
import re
import resource
import ssl
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from urllib.parse import urlsplit

from helpers import dfsctl, dfsctl_json, run, until
from s3_helpers import connect

MIB = 1 << 20
LEAST_MEMORY = 512 * MIB
PIECE = 128 * 1024
SLOW_BYTES_PER_SECOND = 2_000_000
FILLER = memoryview(os.urandom(PIECE - 16))


class Cluster:
    def __init__(self, folder):
        self.folder = folder
        described = json.loads((folder / "cluster.json").read_text())
        self.processes = {process["id"][0]: process for process in described["processes"]}
        self.tls = ssl.create_default_context(cafile=described["ca"])
        self.s3 = connect(folder / "s3.env", signature_version="s3v4")
        self.signing = threading.Lock()

    def begin(self, method, key, length=0):
        """Sends the head of a request, on a connection of its own."""
        with self.signing:
            signed = self.s3.generate_presigned_url(f"{method.lower()}_object", {"Bucket": "busy", "Key": key})
        url = urlsplit(signed)
        connection = http.client.HTTPSConnection(url.netloc, context=self.tls, timeout=120)
        connection.putrequest(method, f"{url.path}?{url.query}")
        connection.putheader("Content-Length", length)
        connection.endheaders()
        return connection

    def put(self, key, length, rate=None, start=None):
        connection = self.begin("PUT", key, length)
        if start:
            start.wait()
        for _ in range(length // PIECE):
            connection.send(os.urandom(16) + FILLER)
            if rate:
                time.sleep(PIECE / rate)
        response = connection.getresponse()
        assert response.status == 200, response.read()
        connection.close()

    def get(self, key, length):
        """Reads so much of the object, and leaves the rest unread."""
        response = self.begin("GET", key).getresponse()
        assert response.status == 200, response.read()
        for _ in range(length // PIECE):
            assert len(response.read(PIECE)) == PIECE
        return response

    def disk_reads(self):
        """A chunk server shows its metrics to the certificate of a server."""
        tls = ssl.create_default_context(cafile=self.folder / "ca.pem")
        tls.load_cert_chain(self.folder / "n1/cert.pem", self.folder / "n1/key.pem")
        connection = http.client.HTTPSConnection(self.processes["n"]["addresses"]["api"], context=tls)
        connection.request("GET", "/metrics")
        response = connection.getresponse()
        text = response.read().decode()
        assert response.status == 200, text
        return sum(map(int, re.findall(r'^fs_chunk_calls_total\S*call="get"\S* (\d+)', text, re.MULTILINE)))

    def peak_bytes(self):
        status = Path(f"/proc/{self.processes['g']['pid']}/status").read_text()
        return int(re.search(r"VmHWM:\s*(\d+)", status)[1]) * 1024


@contextmanager
def cluster(name, **settings):
    folder = Path(name).absolute()
    os.environ["DFSCTL_CONFIG"] = str(folder / "dfsctl.toml")
    dfsctl("dev up --detach --metadata 1 --chunk-servers 1 --gateways 1 --data-dir", folder, env=os.environ | settings)
    dfsctl("bucket create busy --copies 1")
    yield Cluster(folder)
    dfsctl("dev down --data-dir", folder)


def chunks():
    return dfsctl_json("cluster status", code=None)["chunks"]


def memory_findings():
    found = dfsctl_json("cluster check", code=None)["warnings"]
    return [finding for finding in found if finding["code"] == "gateway_memory_low"]


def puts_are_cut_as_alone(busy, rate):
    before = chunks()
    busy.put(f"alone-{rate}", 8 * MIB)
    alone = chunks() - before
    start = threading.Barrier(64, timeout=60)
    with ThreadPoolExecutor(64) as pool:
        list(pool.map(lambda number: busy.put(f"{rate}-{number}", 8 * MIB, rate, start), range(64)))
    together = chunks() - before - alone
    print(f"64 puts at {rate or 'any number of'} bytes a second: {together} chunks, and {alone} of one alone")
    assert together == 64 * alone == 128
    assert not memory_findings()


def paused_readers_cost_no_disk_reads(busy):
    def reads_of_a_get():
        before = busy.disk_reads()
        busy.get("large", 96 * MIB).close()
        return busy.disk_reads() - before

    alone = max(reads_of_a_get() for _ in range(3))
    paused = [busy.get("large", 16 * MIB) for _ in range(8)]
    beside = []
    # They have paused after a second, and are disconnected after 30.
    with suppress(AssertionError, TimeoutError):
        until("few reads", lambda: beside.append(reads_of_a_get()) or beside[-1] <= alone, seconds=10)
    print(f"a get makes {alone} disk reads alone, and {beside} beside eight paused readers")
    assert beside[-1] <= alone
    for response in paused:
        assert len(response.read()) == 80 * MIB


def a_thousand_connections_fit(busy):
    def stall(number):
        if number % 2:
            return busy.get("large", PIECE)
        connection = busy.begin("PUT", f"stalled-{number}", 64 * MIB)
        # The first ones nearly fill a chunk. The others send what fits into their sockets.
        connection.sock.settimeout(0.2)
        with suppress(TimeoutError):
            connection.send(bytes(4 * MIB - 1 if number < 64 else PIECE))
        return connection

    with ThreadPoolExecutor(32) as pool:
        stalled = list(pool.map(stall, range(1000)))
    busy.put("small", MIB)
    (finding,) = until("the finding", memory_findings, seconds=25, pause=0.5)
    assert "memory_bytes" in json.dumps(finding), finding
    print(f"the gateway had {busy.peak_bytes() // MIB} MiB at most, with {len(stalled)} connections")
    assert busy.peak_bytes() < LEAST_MEMORY
    for connection in stalled:
        connection.close()


def main():
    run("ip", "link", "set", "lo", "up")
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with cluster("default") as busy:
        puts_are_cut_as_alone(busy, SLOW_BYTES_PER_SECOND)
    # Without the cache, the disk reads of a get do not depend on the gets before it.
    with cluster("least", DFS_MEMORY_BYTES=str(LEAST_MEMORY), DFS_CACHE_BYTES="0") as busy:
        puts_are_cut_as_alone(busy, None)
        busy.put("large", 96 * MIB)
        paused_readers_cost_no_disk_reads(busy)
        if os.environ.get("CHAOS_FULL") == "1":
            puts_are_cut_as_alone(busy, SLOW_BYTES_PER_SECOND)
            a_thousand_connections_fit(busy)


if __name__ == "__main__":
    main()
