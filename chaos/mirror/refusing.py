"""A proxy in front of an S3 server that lacks what R2 and B2 lack: tags and versioning."""

import contextlib
import http.client
import http.server
import threading
from collections.abc import Iterator

ERROR = b"<Error><Code>NotImplemented</Code><Message>not implemented</Message></Error>"


@contextlib.contextmanager
def refusing(server: str, status: int) -> Iterator[str]:
    """Yields its URL."""

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def forward(self) -> None:
            body = self.rfile.read(int(self.headers.get("content-length", "0")))
            code, headers, content = status, [("content-length", str(len(ERROR)))], ERROR
            if "x-amz-tagging" not in self.headers and "?versioning" not in self.path:
                with contextlib.closing(http.client.HTTPConnection(server)) as connection:
                    connection.request(self.command, self.path, body, dict(self.headers))
                    response = connection.getresponse()
                    code, headers, content = response.status, response.getheaders(), response.read()
                if response.getheader("transfer-encoding"):
                    headers = [("content-length", str(len(content)))]
            self.send_response_only(code)
            for name, value in headers:
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(content)

        do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = forward

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{proxy.server_port}"
        finally:
            proxy.shutdown()
