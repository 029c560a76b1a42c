"""An HTTP proxy on the loopback interface, in front of a scenario's own S3 server. It throttles, refuses and spoils.

    with proxy.faults(Throttle(seconds=15), Refuse(403, match="chunks/ab")):
        ...

Requests pass unchanged, so their signatures hold. Bodies are held in memory.
"""

import contextlib
import dataclasses
import email.utils
import gzip
import http.client
import http.server
import threading
import time
import urllib.parse

HOP_BY_HOP = {"connection", "expect", "keep-alive", "proxy-authorization", "transfer-encoding"}
CODES = {403: "AccessDenied", 404: "NoSuchKey", 429: "TooManyRequests", 500: "InternalError", 503: "SlowDown"}


@dataclasses.dataclass
class Request:
    method: str
    target: str
    path: str  # Decoded, without the query.
    headers: dict  # Names in lower case.
    body: bytes  # Dropped when the response is ready.
    at: float  # time.monotonic()
    in_flight: int  # With this one.
    status: int | None = None


@dataclasses.dataclass
class Response:
    status: int | None  # None closes the connection without a response.
    headers: dict
    body: bytes
    stall: bool = False

    def replace_body(self, body):
        self.body = body
        self.headers["content-length"] = str(len(body))


def refusal(status, code=None):
    code = code or CODES.get(status, "InternalError")
    response = Response(status, {"content-type": "application/xml"}, b"")
    response.replace_body(f"<Error><Code>{code}</Code><Message>the faulty proxy refuses</Message></Error>".encode())
    return response


class Rule:
    """`match` is a part of the decoded path, or a function of the request. The rule acts at most `times` times."""

    methods = None

    def __init__(self, match="", methods=None, times=None):
        self.match = match if callable(match) else lambda request: match in request.path
        self.methods = methods or self.methods
        self.times = times
        self.hits = 0
        self.lock = threading.Lock()

    def hit(self, request):
        if (self.methods and request.method not in self.methods) or not self.match(request):
            return False
        with self.lock:
            if self.hits == self.times:
                return False
            self.hits += 1
            return True

    def before(self, request):
        """A response in place of the server's, or None."""

    def after(self, request, response):
        """May change the server's response."""


class Throttle(Rule):
    """For `seconds` from its first hit on, and only while more than `above` requests are in flight."""

    def __init__(self, seconds=None, retry_after=1, status=503, as_date=False, above=0, **which):
        super().__init__(**which)
        self.seconds, self.retry_after, self.status = seconds, retry_after, status
        self.as_date, self.above = as_date, above
        self.end = None

    def before(self, request):
        if (self.end and request.at >= self.end) or request.in_flight <= self.above or not self.hit(request):
            return None
        if self.seconds is not None and not self.end:
            self.end = request.at + self.seconds
        response = refusal(self.status)
        if self.as_date:
            now = time.time()
            response.headers["date"] = email.utils.formatdate(now, usegmt=True)
            response.headers["retry-after"] = email.utils.formatdate(now + self.retry_after, usegmt=True)
        elif self.retry_after is not None:
            response.headers["retry-after"] = str(self.retry_after)
        return response


class Refuse(Rule):
    def __init__(self, status, code=None, **which):
        super().__init__(**which)
        self.status, self.code = status, code

    def before(self, request):
        return refusal(self.status, self.code) if self.hit(request) else None


class Disconnect(Rule):
    """Sends no response. With `after`, the server has done the request."""

    def __init__(self, after=False, **which):
        super().__init__(**which)
        self.late = after

    def before(self, request):
        return Response(None, {}, b"") if not self.late and self.hit(request) else None

    def after(self, request, response):
        if self.late and self.hit(request):
            response.status = None


class BreakOff(Rule):
    """Sends `after` bytes of a longer body, by default half. With `stall`, it waits until the client hangs up."""

    methods = ("GET",)

    def __init__(self, after=None, stall=False, **which):
        super().__init__(**which)
        self.length, self.stall = after, stall

    def after(self, request, response):
        length = len(response.body) // 2 if self.length is None else self.length
        if response.status in (200, 206) and length < len(response.body) and self.hit(request):
            response.body, response.stall = response.body[:length], self.stall


class FlipByte(Rule):
    methods = ("GET",)

    def __init__(self, at=0, **which):
        super().__init__(**which)
        self.at = at

    def after(self, request, response):
        if response.status in (200, 206) and -len(response.body) <= self.at < len(response.body) and self.hit(request):
            body = bytearray(response.body)
            body[self.at] ^= 1
            response.body = bytes(body)


class Headers(Rule):
    """Sets headers of the response. None removes one."""

    methods = ("GET", "HEAD")

    def __init__(self, headers, **which):
        super().__init__(**which)
        self.headers = {name.lower(): value for name, value in headers.items()}

    def after(self, request, response):
        if self.hit(request):
            merged = response.headers | self.headers
            response.headers = {name: value for name, value in merged.items() if value is not None}


class Gunzip(Rule):
    """Unpacks objects with `Content-Encoding: gzip` unless the request accepts gzip, as Google Cloud Storage does."""

    methods = ("GET", "HEAD")

    def after(self, request, response):
        if response.status != 200 or response.headers.get("content-encoding") != "gzip":
            return
        if "gzip" not in request.headers.get("accept-encoding", "") and self.hit(request):
            del response.headers["content-encoding"], response.headers["content-length"]
            if request.method == "GET":
                response.replace_body(gzip.decompress(response.body))


class Gzip(Rule):
    """Compresses responses for requests that accept it, as a web server in front of a store does. The ETag stays."""

    methods = ("GET",)

    def after(self, request, response):
        if response.status == 206 or "content-encoding" in response.headers:
            return
        if "gzip" in request.headers.get("accept-encoding", "") and self.hit(request):
            response.replace_body(gzip.compress(response.body))
            response.headers["content-encoding"] = "gzip"


class Rewrite(Rule):
    """`function(request, response)` changes the response. If it assigns another body, Content-Length follows."""

    def __init__(self, function, **which):
        super().__init__(**which)
        self.function = function

    def after(self, request, response):
        if self.hit(request):
            body, length = response.body, response.headers.get("content-length")
            self.function(request, response)
            if response.body != body and response.headers.get("content-length") == length:
                response.replace_body(response.body)


class Spoil(Rule):
    methods = ("GET",)

    def __init__(self, fault):
        super().__init__()
        self.fault = fault

    def after(self, request, response):
        if self.hit(request):
            response.body = self.fault(request.target, response.headers, response.body)


class FaultyProxy(http.server.ThreadingHTTPServer):
    """`requests` has all requests so far, and `peak` how many were in flight at most."""

    request_queue_size = 128

    def __init__(self, upstream):
        super().__init__(("127.0.0.1", 0), Handler)
        self.upstream = upstream.removeprefix("http://")
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.rules, self.requests = [], []
        self.in_flight = self.peak = 0
        self.lock = threading.Lock()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    @contextlib.contextmanager
    def faults(self, *rules):
        self.rules = [*self.rules, *rules]
        try:
            yield rules[0] if len(rules) == 1 else rules
        finally:
            self.rules = [rule for rule in self.rules if rule not in rules]

    def spoiling(self, fault):
        """`fault(target, headers, body)` sees each response to a GET. It may change the headers, and returns the body.
        Content-Length stays, so a shorter body breaks off."""
        return self.faults(Spoil(fault))

    @contextlib.contextmanager
    def counted(self):
        with self.lock:
            self.in_flight += 1
            self.peak = max(self.peak, self.in_flight)
            in_flight = self.in_flight
        try:
            yield in_flight
        finally:
            with self.lock:
                self.in_flight -= 1

    def respond(self, request):
        rules = self.rules
        for rule in rules:
            if response := rule.before(request):
                return response
        response = self.forward(request)
        for rule in rules:
            rule.after(request, response)
        return response

    def forward(self, request):
        with contextlib.closing(http.client.HTTPConnection(self.upstream)) as upstream:
            upstream.putrequest(request.method, request.target, skip_host=True, skip_accept_encoding=True)
            for name, value in request.headers.items():
                if name not in HOP_BY_HOP:
                    upstream.putheader(name, value)
            upstream.endheaders(request.body)
            reply = upstream.getresponse()
            headers = {name.lower(): value for name, value in reply.getheaders() if name.lower() not in HOP_BY_HOP}
            response = Response(reply.status, headers, reply.read())
        if request.method != "HEAD" and reply.status not in (204, 304):
            response.replace_body(response.body)
        return response


class Handler(http.server.BaseHTTPRequestHandler):
    """One request for each connection. A request's body needs a Content-Length."""

    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.close_connection = True
        # Scenarios kill their clients.
        with contextlib.suppress(ConnectionError):
            with self.server.counted() as in_flight:
                request = self.read_request(in_flight)
                self.server.requests.append(request)
                response = self.server.respond(request)
                request.status, request.body = response.status, b""
            if response.status is not None:
                self.write_response(response)

    do_HEAD = do_PUT = do_POST = do_DELETE = do_GET

    def read_request(self, in_flight):
        headers = {name.lower(): value for name, value in self.headers.items()}
        length = int(headers.get("content-length", 0))
        body = self.rfile.read(length)
        if len(body) < length:
            raise ConnectionAbortedError
        # A client that has this server as its HTTP_PROXY sends whole URLs.
        target = "/" + self.path.split("/", 3)[3] if self.path.startswith("http://") else self.path
        path = urllib.parse.unquote(target.partition("?")[0])
        return Request(self.command, target, path, headers, body, time.monotonic(), in_flight)

    def write_response(self, response):
        self.send_response_only(response.status)
        for name, value in (response.headers | {"connection": "close"}).items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(response.body)
        if response.stall:
            self.rfile.read(1)
