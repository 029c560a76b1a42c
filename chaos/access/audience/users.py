"""Four users of a development cluster, and their clients: dfsctl, S3, HTTP and the console."""

import functools
import http.client
import json
import os
import re
import ssl
import subprocess
import threading
import time
from pathlib import Path

from helpers import dfsctl, until
from s3_helpers import first_gateway

ROLES = ["owner", "writer", "editor", "viewer"]
PASSWORD = "a password for a test"
# A login is used for less time than its access token lasts.
LOGIN_SECONDS = 120


class Users:
    """All runs share them. Each thread keeps its own connections."""

    def __init__(self):
        config = Path(os.environ["DFSCTL_CONFIG"])
        cluster = json.loads((config.parent / "cluster.json").read_text())
        self.addresses = next(process["addresses"] for process in cluster["processes"] if process["id"] == "g1")
        self.origin = f"http://{self.addresses['console']}"
        self.tls, self.local = ssl.create_default_context(cafile=cluster["ca"]), threading.local()
        self.names = {role: f"{role}-{os.getpid()}" for role in ROLES}
        self.roles = {name: role for role, name in self.names.items()}
        self.keys, self.s3, self.lock = {}, {}, threading.Lock()
        Path("password").write_text(PASSWORD)
        for role, name in self.names.items():
            dfsctl(f"user add {name} --key-file {role}.key")
            dfsctl(f"user password {name} --password-file password")
            dfsctl(f"s3key create {role} --user {name}")
            text = re.sub(r"(?m)^api_key_file *=.*", f'api_key_file = "{role}.key"', config.read_text())
            Path(f"{role}.toml").write_text(re.sub(r"(?m)^ca *=.*", f'ca = "{cluster["ca"]}"', text))
            self.keys[role] = Path(f"{role}.key").read_text().strip()
            self.s3[role] = first_gateway(config.parent, f"{role}.s3.env")
        command = ["node", "--no-warnings", Path(__file__).with_name("console.mjs"), self.origin]
        self.node = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def dfsctl(self, role, line, *words, code=None):
        return dfsctl(f"--config {role}.toml {line}", *words, code=code, timeout=60)

    def request(self, port, method, path, headers, body=None):
        """Returns the response and its body. An overloaded gateway is asked again."""
        connections = vars(self.local)

        def attempt():
            if port not in connections:
                secure = functools.partial(http.client.HTTPSConnection, context=self.tls)
                connect = http.client.HTTPConnection if port == "console" else secure
                connections[port] = connect(self.addresses[port], timeout=30)
            try:
                connections[port].request(method, path, body, headers)
                response = connections[port].getresponse()
                content = response.read()
            except OSError:
                connections.pop(port).close()
                raise
            assert response.status not in (429, 503), content
            return response, content

        return until(f"{method} {path}", attempt, seconds=10, pause=0.02, tolerated=(OSError, AssertionError))

    def get(self, path, role=None):
        """The content, or None if it is refused. Without a role the caller is anonymous."""
        headers = {"authorization": f"Bearer {self.keys[role]}"} if role in self.keys else {}
        response, content = self.request("web", "GET", path, headers)
        assert response.status in (200, 401, 403, 404, 405, 410), f"GET {path}: {response.status} {content}"
        return content.decode(errors="replace") if response.status == 200 else None

    def post(self, path, message, **headers):
        headers |= {"origin": self.origin, "x-dfs-console": "1"}
        return self.request("console", "POST", path, headers, json.dumps(message).encode())

    def cookie(self, role):
        return log_in(self, role, time.monotonic() // LOGIN_SECONDS)

    def call(self, method, **message):
        """The owner calls the console's API. What is not found gives an empty response."""
        response, content = self.post(f"/api/{method}", message, cookie=self.cookie("owner"))
        assert response.status in (200, 404), f"{method} {message}: {content}"
        return json.loads(content) if response.status == 200 else {}

    def console(self, role, request):
        with self.lock:
            print(json.dumps(request | {"cookie": self.cookie(role)}), file=self.node.stdin, flush=True)
            line = self.node.stdout.readline()
        assert line, f"Node has ended with {self.node.wait()}"
        return json.loads(line)


@functools.cache
def log_in(users, role, period):
    response, content = users.post("/session/password", {"user": users.names[role], "password": PASSWORD})
    assert response.status == 200, content
    return "; ".join(cookie.split(";")[0] for cookie in response.headers.get_all("set-cookie"))
