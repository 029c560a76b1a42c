"""A webhook receiver on the listening socket that is its standard input. It verifies signatures with their library."""

import collections
import http.server
import json
import os
import socket
import threading
import urllib.parse

from standardwebhooks import Webhook

Delivery = collections.namedtuple("Delivery", "path headers body outcome")


class WebhookHandler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        payload = self.rfile.read(int(self.headers["content-length"]))
        if self.path == "/minio":
            body = json.loads(payload)
        else:
            body = Webhook(os.environ["WEBHOOK_SECRET"]).verify(payload, dict(self.headers))
        outcome = self.server.faults.pop(0) if self.server.faults else self.server.status
        self.server.deliveries.append(Delivery(self.path, self.headers, body, outcome))
        if outcome == "hang":
            self.close_connection = not self.rfile.read(1)
            return
        self.send_response(outcome)
        self.send_header("location", "/redirected")
        self.send_header("content-length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


class WebhookReceiver(http.server.ThreadingHTTPServer):
    def __init__(self):
        super().__init__(("127.0.0.1", 0), WebhookHandler, bind_and_activate=False)
        self.socket = socket.socket(fileno=0)
        self.deliveries, self.faults, self.status = [], [], 200
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def events(self, bucket):
        """Name and key of the accepted records, in the order of their first arrival."""
        accepted = (record for one in list(self.deliveries) if one.outcome == 200 for record in one.body["Records"])
        objects = ((one["eventName"], one["s3"]["object"]) for one in accepted if one["s3"]["bucket"]["name"] == bucket)
        unique = dict.fromkeys((name, one["key"], one["sequencer"]) for name, one in objects)
        return [(name, urllib.parse.unquote_plus(key)) for name, key, _ in unique]
