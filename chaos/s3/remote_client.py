"""dfsctl's client for other S3 servers, in imports through the faulty proxy. `import_fixture.py` has the arguments."""

import contextlib
import gzip
import http.server
import os
import pathlib
import select
import shlex
import socket
import subprocess
import threading
import time
import urllib.parse

from faulty_proxy import BreakOff, Disconnect, FaultyProxy, Gunzip, Gzip, Refuse, Rewrite, Rule, Throttle, refusal
from helpers import DFSCTL, dfsctl
from import_fixture import FLAGS, GATEWAY_FILE, SOURCE_FILE, gateway, proxy, put, run_cases, run_import, source

WITHOUT_PROXIES = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}


def fill(bucket, count=3):
    source.create_bucket(Bucket=bucket)
    contents = {f"key-{number}": os.urandom(5000) for number in range(count)}
    for key, content in contents.items():
        put(bucket, key, content)
    return contents


def assert_imported(bucket, contents):
    assert {key: gateway.get_object(Bucket=bucket, Key=key)["Body"].read() for key in contents} == contents


def retry_after_as_a_date():
    contents = fill("dated", 1)
    with proxy.faults(Throttle(times=2, retry_after=4, status=429, as_date=True, match="/dated/key-0")):
        assert "trying again" in dfsctl(f"import s3://dated {FLAGS}").stderr
    refused = [request for request in proxy.requests if request.status == 429]
    assert refused
    for request in refused:
        later = [other.at for other in proxy.requests if other.target == request.target and other.at > request.at]
        assert min(later) - request.at >= 4, request
    assert_imported("dated", contents)


def fewer_requests_at_once():
    contents = fill("crowded", 60)
    slow = Rewrite(lambda _request, _response: time.sleep(0.05), match="/crowded/")
    with proxy.faults(Throttle(above=2, retry_after=None, match="/crowded/"), slow) as (throttle, _):
        run_import("s3://crowded --parallel 32", page_size=1000)
    # Without the limit, each of 32 workers is refused again and again.
    assert 0 < throttle.hits < 32 + slow.hits, (throttle.hits, slow.hits)
    assert_imported("crowded", contents)


def an_outage():
    contents = fill("outage", 1)
    end = []

    def is_away(request):
        if not end and "/key-0" in request.path:
            end.append(request.at + 8)
        return end and request.at < end[0]

    with proxy.faults(Disconnect(match=is_away)):
        run_import("s3://outage")
    assert_imported("outage", contents)


def a_wrong_endpoint():
    with proxy.faults(Refuse(502)) as gateway_error:
        dfsctl(f"import s3://absent {FLAGS}", code=6)
    assert gateway_error.hits <= 8


def bodies_that_break_off_or_are_compressed():
    contents = fill("pieces")
    contents["packed"] = gzip.compress(os.urandom(2000).hex().encode())
    put("pieces", "packed", contents["packed"], ContentEncoding="gzip")
    with proxy.faults(Gunzip(), Gzip(), BreakOff(after=400, match="/key-1"), BreakOff(after=400, match="/packed")):
        run_import("s3://pieces")
    assert_imported("pieces", contents)


def http_proxy():
    contents = fill("proxied")
    forwarder = FaultyProxy(proxy.url)
    command = [DFSCTL, *shlex.split(f"import s3://proxied {FLAGS}")]
    for exceptions, is_used in [("127.0.0.0/8", False), ("other.invalid", True)]:
        variables = WITHOUT_PROXIES | {"HTTP_PROXY": forwarder.url, "NO_PROXY": exceptions}
        subprocess.check_output(command, env=variables)
        assert bool(forwarder.requests) == is_used
    assert_imported("proxied", contents)


def https_proxy():
    """The source is the cluster's own gateway, because that has TLS."""
    server, tunnels = urllib.parse.urlsplit(gateway.meta.endpoint_url), []
    assert server.scheme == "https", server

    class Tunnel(http.server.BaseHTTPRequestHandler):
        def do_CONNECT(self):
            tunnels.append((self.path, self.headers["proxy-authorization"]))
            with contextlib.suppress(ConnectionError), socket.create_connection((server.hostname, server.port)) as far:
                self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
                other = {self.connection: far, far: self.connection}
                while data := (ready := select.select(other, [], [])[0][0]).recv(1 << 16):
                    other[ready].sendall(data)

    contents = {"key": os.urandom(300_000)}
    gateway.create_bucket(Bucket="secure")
    gateway.put_object(Bucket="secure", Key="key", Body=contents["key"])
    forwarder = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Tunnel)
    threading.Thread(target=forwarder.serve_forever, daemon=True).start()
    variables = WITHOUT_PROXIES | {"HTTPS_PROXY": f"http://a:b@127.0.0.1:{forwarder.server_port}"}
    command = [DFSCTL, "import", "s3://secure", "dfs://tunnelled", "--s3-credentials", GATEWAY_FILE]
    subprocess.check_output(command, env=variables)
    assert set(tunnels) == {(server.netloc, "Basic YTpi")}, tunnels
    assert_imported("tunnelled", contents)


def renewed_credentials():
    contents = fill("renewed")
    file = pathlib.Path("renewed.env")
    good = pathlib.Path(SOURCE_FILE).read_text()
    file.write_text(f"{good}\nAWS_ACCESS_KEY_ID=expired\n")

    class Expiry(Rule):
        def before(self, request):
            if "Credential=expired/" in request.headers["authorization"] and self.hit(request):
                file.write_text(good)
                return refusal(400, "ExpiredToken")

    with proxy.faults(Expiry()) as expiry:
        dfsctl(f"import s3://renewed --s3-credentials {file} --s3-endpoint {proxy.url}")
    assert expiry.hits
    assert_imported("renewed", contents)


run_cases(
    [
        retry_after_as_a_date,
        fewer_requests_at_once,
        an_outage,
        a_wrong_endpoint,
        bodies_that_break_off_or_are_compressed,
        http_proxy,
        https_proxy,
        renewed_credentials,
    ]
)
