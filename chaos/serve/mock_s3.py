"""An S3 server in memory that misbehaves as a test tells it to. It checks no signature, and lists no versions."""

import re
import threading
from collections import Counter
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

STATUS_OF = {"SlowDown": 503, "InternalError": 500, "AccessDenied": 403, "NoSuchBucket": 404, "NoSuchKey": 404}


class MockS3(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, fault=lambda operation, number: None):
        """`fault` gets each request's operation and its number among those. It returns an error code, or "Corrupt"."""
        super().__init__(("127.0.0.1", 0), Handler)
        self.fault, self.lock = fault, threading.Lock()
        self.buckets, self.requests, self.faults, self.stored_bytes = {}, Counter(), Counter(), 0
        self.url = f"http://127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, request, client_address):
        """The benchmark hangs up on requests that it no longer needs."""

    def respond(self, method, target, body):
        url = urlsplit(target)
        bucket, _, key = url.path[1:].partition("/")
        operation = f"{method} {'object' if key else 'bucket'}"
        self.requests[operation] += 1
        if fault := self.fault(operation, self.requests[operation]):
            self.faults[fault] += 1
        if not fault and bucket not in self.buckets and operation != "PUT bucket":
            fault = "NoSuchBucket"
        if fault in STATUS_OF:
            return STATUS_OF[fault], f"<Error><Code>{fault}</Code></Error>".encode()
        if operation == "PUT bucket":
            self.buckets[bucket] = {}
        objects, query = self.buckets[bucket], parse_qs(url.query, keep_blank_values=True)
        match operation:
            case "PUT object":
                objects[key] = body
                self.stored_bytes += len(body)
            case "GET object" | "HEAD object":
                return 200, objects[key][:-1] + bytes([objects[key][-1] ^ (fault == "Corrupt")])
            case "DELETE object":
                del objects[key]
            case "GET bucket" if "versions" in query:
                return 501, b""
            case "GET bucket":
                keys = sorted(name for name in objects if name.startswith(query.get("prefix", [""])[0]))
                self.requests["list of a folder"] += "prefix" in query
                entries = "".join(f"<Contents><Key>{name}</Key></Contents>" for name in keys)
                return 200, f"<ListBucketResult>{entries}</ListBucketResult>".encode()
            case "POST bucket":
                for name in re.findall("<Key>(.*?)</Key>", body.decode()):
                    del objects[name]
            case "DELETE bucket" if objects:
                return 409, b""
            case "DELETE bucket":
                del self.buckets[bucket]
        return 200, b""


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle_request(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        with self.server.lock:
            status, content = self.server.respond(self.command, self.path, body)
        self.send_response(status)
        self.send_header("content-length", str(len(content)))
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else content)

    do_GET = do_PUT = do_HEAD = do_POST = do_DELETE = handle_request

    def log_message(self, *_):
        pass
