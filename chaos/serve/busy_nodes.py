"""The scenario busy-nodes: the smallest chunk servers refuse nothing of a burst from gateways with much memory.

With CHAOS_FULL=1 there are 256 streams too, which write 6 GiB.
"""

import http.client
import json
import os
import re
import ssl
import threading
import time
import urllib.request
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlsplit

from helpers import dfsctl, run
from s3_helpers import connect
from served import serve, servers

GIB = 1 << 30
CHUNK = 4 << 20
FILLER = memoryview(os.urandom(CHUNK - 16))


class Cluster:
    def __init__(self, folder):
        described = json.loads((folder / "cluster.json").read_text())
        addresses = [(process["role"], process["addresses"]) for process in described["processes"]]
        self.nodes = [found["api"] for role, found in addresses if role == "chunk-server"]
        self.gateways = [
            connect(folder / "s3.env", f"https://{found['s3']}", signature_version="s3v4")
            for role, found in addresses
            if role == "gateway"
        ]
        self.tls = ssl.create_default_context(cafile=described["ca"])
        # Chunk servers show their metrics to servers of the cluster.
        self.server_tls = ssl.create_default_context(cafile=described["ca"])
        self.server_tls.load_cert_chain(folder / "g1/cert.pem", folder / "g1/key.pem")

    def counts(self):
        """Of all nodes: puts and gets by their outcome, and forwards that failed."""
        tls = urllib.request.HTTPSHandler(context=self.server_tls)
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), tls)
        counts = Counter()
        for node in self.nodes:
            text = opener.open(f"https://{node}/metrics").read().decode()
            for labels, count in re.findall(r"^fs_chunk_calls_total(\S*) (\d+)", text, re.MULTILINE):
                label = dict(re.findall(r'(\w+)="(\w+)"', labels))
                if label["call"] in ("put", "get"):
                    counts[f"{label['call']} {label['outcome']}"] += int(count)
            failures = re.findall(r"^fs_chunk_forward_failures_total\S* (\d+)", text, re.MULTILINE)
            counts["forward failed"] += sum(map(int, failures))
        return counts

    def burst(self, method, bucket, streams, gateways):
        """Objects of two chunks. The first chunks of all puts are complete at the same moment."""
        start = threading.Barrier(streams, timeout=90)

        def stream(number, url):
            connection = http.client.HTTPSConnection(url.netloc, context=self.tls, timeout=120)
            connection.putrequest(method, f"{url.path}?{url.query}")
            connection.putheader("Content-Length", 2 * CHUNK if method == "PUT" else 0)
            connection.endheaders()
            marks = [f"{bucket[-9:]} {number} {half}".ljust(16).encode() for half in (0, 1)]
            if method == "PUT":
                connection.send(FILLER)
                start.wait()
                for piece in (*marks, FILLER):
                    connection.send(piece)
            response = connection.getresponse()
            assert response.status == 200, response.read()
            if method == "GET":
                for piece in (FILLER, *marks, FILLER):
                    assert response.read(len(piece)) == bytes(piece)
            connection.close()

        def signed(number):
            s3, place = self.gateways[number % gateways], {"Bucket": bucket, "Key": str(number)}
            return urlsplit(s3.generate_presigned_url(f"{method.lower()}_object", place))

        urls, before, begun = [signed(number) for number in range(streams)], self.counts(), time.monotonic()
        with ThreadPoolExecutor(streams) as pool:
            list(pool.map(stream, range(streams), urls))
        counts = self.counts() - before
        print(f"{bucket}: {streams} {method}s in {time.monotonic() - begun:.1f} s: {dict(counts)}")
        return counts


def nodes_refuse_nothing(streams, gateways, policy, puts_per_chunk):
    name = f"{policy.split()[0][2:]}-{streams}-{gateways}"
    folder = Path(name).absolute()
    os.environ["DFSCTL_CONFIG"] = str(folder / "dfsctl.toml")
    memory = {"DFS_MEMORY_BYTES": str(16 * GIB), "DFS_TRANSFER_MEMORY_BYTES": str(GIB)}
    up = f"dev up --detach --metadata 1 --chunk-servers 3 --gateways {gateways} --data-dir"
    dfsctl(up, folder, env=os.environ | memory)
    dfsctl(f"bucket create {name} {policy}")
    cluster = Cluster(folder)
    assert cluster.burst("PUT", name, streams, gateways) == {"put ok": 2 * streams * puts_per_chunk}
    assert "get overloaded" not in cluster.burst("GET", name, streams, gateways)
    dfsctl("dev down --data-dir", folder)
    run("rm", "-r", folder)


def serve_divides_the_memory():
    def shares(*disks):
        server = serve(*disks)
        variables = [Path(f"/proc/{pid}/environ").read_text() for pid in servers().values()]
        server.stop()
        return [int(share) for share in re.findall(r"DFS_TRANSFER_MEMORY_BYTES=(\d+)", "".join(variables))]

    (alone,), pair = shares("one"), shares("left", "right")
    print(f"serve gives one chunk server {alone >> 20} MiB, and each of two {pair[0] >> 20} MiB")
    assert pair[0] == pair[1] >= GIB
    assert pair[0] in (GIB, alone // 2 >> 20 << 20) or alone == 64 * GIB


def main():
    run("ip", "link", "set", "lo", "up")
    nodes_refuse_nothing(64, 1, "--copies 3", 3)
    nodes_refuse_nothing(64, 3, "--erasure 2+1", 3)
    if os.environ.get("CHAOS_FULL") == "1":
        nodes_refuse_nothing(256, 1, "--copies 3", 3)
        nodes_refuse_nothing(256, 4, "--copies 3", 3)
    serve_divides_the_memory()


if __name__ == "__main__":
    main()
