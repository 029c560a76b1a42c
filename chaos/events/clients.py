"""Clients of the development cluster that DFSCTL_CONFIG names."""

import atexit
import functools
import http.client
import json
import os
import pathlib
import shlex
import ssl
import subprocess
import threading
import traceback
import urllib.parse

import helpers
import websockets.sync.client
from helpers import DFSCTL, dfsctl, dfsctl_json
from s3_helpers import first_gateway, read_variables

DATA_DIR = pathlib.Path(os.environ["DFSCTL_CONFIG"]).parent
CLUSTER = json.loads((DATA_DIR / "cluster.json").read_text())
ADDRESSES = {process["id"]: process["addresses"] for process in CLUSTER["processes"]}
ADMIN_KEY = pathlib.Path(CLUSTER["admin_key_file"]).read_text().strip()
TLS = ssl.create_default_context(cafile=CLUSTER["ca"])
PATIENCE = 180

until = functools.partial(helpers.until, seconds=PATIENCE, pause=0.05)
s3_client = functools.partial(first_gateway, DATA_DIR)


def spawn(command, **options):
    process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, **options)
    atexit.register(lambda: (process.kill(), process.wait()))
    return process


def dfsctl_watch(address, after):
    """Yields the changes with their paths as REST spells them."""
    for change in map(json.loads, spawn([DFSCTL, "watch", address, "--after", after, "--output", "json"]).stdout):
        yield change | {"path": change["path"].split("dfs:/", 1)[1]}


def add_user(name):
    """Returns the user's API key and S3 client."""
    dfsctl(f"user add {name} --key-file {name}.key")
    dfsctl(f"s3key create events --user {name} --key-file {name}.env")
    return pathlib.Path(f"{name}.key").read_text().strip(), s3_client(f"{name}.env")


def mc(line, **options):
    """Starts mc, which knows the cluster as `dfs`."""
    credentials = read_variables(DATA_DIR / "s3.env")
    pair = ":".join(credentials[name] for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"))
    variables = {
        "MC_HOST_dfs": f"https://{pair}@{ADDRESSES['g1']['s3']}",
        "MC_UPDATE": "off",
        "SSL_CERT_FILE": CLUSTER["ca"],
        "HOME": os.getcwd(),
    }
    return spawn([os.environ["MC"], "--json", *shlex.split(line)], env=variables, **options)


def get(address, target, key=ADMIN_KEY, headers=()):
    connection = http.client.HTTPSConnection(address, context=TLS, timeout=PATIENCE)
    connection.request("GET", target, headers=dict(headers) | ({"authorization": f"Bearer {key}"} if key else {}))
    return connection.getresponse()


def rest_changes(key=ADMIN_KEY, **query):
    response = get(ADDRESSES["m1"]["api"], f"/changes?{urllib.parse.urlencode(query)}", key)
    return response.status, json.load(response)


def cursor_now(bucket):
    return dfsctl_json(f"watch dfs://{bucket}/ --once")["cursor"]


def sse(target, key=ADMIN_KEY, headers=(), gateway="g1"):
    response = get(ADDRESSES[gateway]["web"], target, key, headers)
    if response.status != 200:
        raise ConnectionError(response.status, response.read())
    assert response.headers["content-type"] == "text/event-stream"
    event_id = None
    for line in response:
        if line.startswith(b"id: "):
            event_id = line[4:].strip().decode()
        elif line.startswith(b"data: ") and line.endswith(b"\n"):
            message = json.loads(line[6:])
            assert "error" in message or message["cursor"] == event_id
            yield message


def open_websocket(target, key=ADMIN_KEY, gateway="g1"):
    return websockets.sync.client.connect(
        f"wss://{ADDRESSES[gateway]['web']}{target}",
        ssl=TLS,
        proxy=None,
        additional_headers={"authorization": f"Bearer {key}"},
        open_timeout=PATIENCE,
        ping_interval=None,
    )


def websocket(target, key=ADMIN_KEY, gateway="g1"):
    with open_websocket(target, key, gateway) as socket:
        yield from map(json.loads, socket)


def changes_in(messages):
    return (change for message in messages for change in message.get("changes", []))


class Collector(threading.Thread):
    """Drains a stream in the background."""

    def __init__(self, stream):
        super().__init__(daemon=True)
        self.stream, self.items, self.error = stream, [], None
        self.start()

    def run(self):
        try:
            for item in self.stream:
                self.items.append(item)
        except Exception:
            self.error = traceback.format_exc()

    def at_least(self, count):
        until(f"{count} items", lambda: len(self.items) >= count or not self.is_alive())
        assert len(self.items) >= count, (count, len(self.items), self.items[-3:], self.error)
        return list(self.items)
