"""An HTTP proxy on the loopback interface, in front of a scenario's own S3 server. It spoils chosen responses."""

import contextlib
import http.client
import http.server
import threading


class FaultyProxy(http.server.ThreadingHTTPServer):
    """`fault(target, headers, body)` sees each response to a GET. It may change the headers, and returns the body."""

    request_queue_size = 128

    def __init__(self, upstream):
        super().__init__(("127.0.0.1", 0), Handler)
        self.upstream = upstream.removeprefix("http://")
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.fault = None
        threading.Thread(target=self.serve_forever, daemon=True).start()

    @contextlib.contextmanager
    def spoiling(self, fault):
        self.fault = fault
        try:
            yield
        finally:
            self.fault = None


class Handler(http.server.BaseHTTPRequestHandler):
    """It knows no method that writes."""

    def do_GET(self):
        with contextlib.closing(http.client.HTTPConnection(self.server.upstream)) as upstream:
            upstream.request(self.command, self.path, headers=dict(self.headers))
            response = upstream.getresponse()
            headers = {name.lower(): value for name, value in response.getheaders()}
            body = response.read()
        headers.pop("transfer-encoding", None)
        if (fault := self.server.fault) and self.command == "GET":
            body = fault(self.path, headers, body)
        self.send_response_only(response.status)
        for name, value in headers.items():
            self.send_header(name, value)
        # Scenarios kill their clients.
        with contextlib.suppress(ConnectionError):
            self.end_headers()
            self.wfile.write(body)

    do_HEAD = do_GET
