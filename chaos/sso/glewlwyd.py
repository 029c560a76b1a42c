"""Glewlwyd on loopback with SQLite, set up through its API: one client, and the user gwen."""

import json
import os
import socket
import sqlite3
import subprocess
from contextlib import closing
from pathlib import Path

from browser import Browser
from Crypto.PublicKey import RSA
from harness import secret_file, until

CLIENT_SECRET = "secret-of-the-client"
REDIRECT_URI = "https://console.invalid/oidc/glewlwyd"


class Glewlwyd:
    def __enter__(self):
        root = Path(os.environ["GLEWLWYD_ROOT"])
        with closing(sqlite3.connect("glewlwyd.db")) as database:
            schema = (root / "usr/share/dbconfig-common/data/glewlwyd/install/sqlite3").read_text()
            database.executescript(f"PRAGMA synchronous = OFF; PRAGMA journal_mode = WAL; {schema}")
        # It cannot choose a port. While this socket is bound, the kernel gives the port to no other program.
        self.reservation = socket.socket()
        self.reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.reservation.bind(("127.0.0.1", 0))
        port = self.reservation.getsockname()[1]
        self.api = f"http://127.0.0.1:{port}/api"
        Path("no-modules").mkdir()
        Path("glewlwyd.conf").write_text(f"""
            port={port}
            bind_address="127.0.0.1"
            external_url="http://127.0.0.1:{port}"
            login_url="login.html"
            api_prefix="api"
            log_mode="console"
            log_level="ERROR"
            cookie_secure=0
            user_module_path="{root}/usr/lib/glewlwyd/user"
            client_module_path="{root}/usr/lib/glewlwyd/client"
            plugin_module_path="{root}/usr/lib/glewlwyd/plugin"
            user_auth_scheme_module_path="no-modules"
            user_middleware_module_path="no-modules"
            database={{ type="sqlite3"; path="glewlwyd.db"; }};
        """)
        libraries = ":".join(map(str, [*root.glob("usr/lib/*-linux-*"), *root.glob("lib/*-linux-*")]))
        self.process = subprocess.Popen(
            ["setpriv", "--pdeathsig", "KILL", root / "usr/bin/glewlwyd", "--config-file=glewlwyd.conf"],
            env=os.environ | {"LD_LIBRARY_PATH": libraries},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
        )
        admin = until(self.log_in, "admin", "password")
        self.add_plugin(admin)
        self.add_accounts(admin)
        self.browser = self.log_in("gwen", os.environ["PASSWORD"])
        self.browser.api("PUT", f"{self.api}/auth/grant/distribute", {"scope": "openid"})
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    def log_in(self, name, password):
        browser = Browser()
        browser.api("POST", f"{self.api}/auth/", {"username": name, "password": password})
        return browser

    def add_plugin(self, admin):
        key = RSA.generate(2048)
        parameters = {
            "iss": f"{self.api}/oidc",
            "jwt-type": "rsa",
            "jwt-key-size": "256",
            "key": key.export_key().decode(),
            "cert": key.public_key().export_key().decode(),
            "jwks-show": True,
            "access-token-duration": 3600,
            "refresh-token-duration": 3600,
            "code-duration": 600,
            "auth-type-code-enabled": True,
            "auth-type-device-enabled": True,
            "device-authorization-expiration": 600,
            "device-authorization-interval": 1,
            "pkce-allowed": True,
            "pkce-required": True,
            "subject-type": "public",
            "claims": [
                {"name": name, "user-property": source, "type": "string", "mandatory": True}
                for name, source in (("groups", "groups"), ("preferred_username", "username"))
            ],
        }
        admin.api("POST", f"{self.api}/mod/plugin/", {"module": "oidc", "name": "oidc", "parameters": parameters})

    def add_accounts(self, admin):
        users = json.loads(admin.api("GET", f"{self.api}/mod/user/database"))
        users["parameters"]["data-format"]["groups"] = {"multiple": True, "read": True, "write": True}
        admin.api("PUT", f"{self.api}/mod/user/database", users)
        admin.api("PUT", f"{self.api}/mod/user/database/reset")
        gwen = {"username": "gwen", "password": os.environ["PASSWORD"], "groups": ["staff", "design"]}
        admin.api("POST", f"{self.api}/user/", gwen | {"scope": ["openid", "g_profile"], "enabled": True})
        client = {
            "client_id": "distribute",
            "confidential": True,
            "client_secret": CLIENT_SECRET,
            "redirect_uri": [REDIRECT_URI],
            "authorization_type": ["code", "device_authorization"],
            "token_endpoint_auth_method": ["client_secret_basic"],
            "enabled": True,
        }
        admin.api("POST", f"{self.api}/client/", client)

    def settings(self):
        secret_file("glewlwyd-secret", CLIENT_SECRET)
        return f"""
            [glewlwyd]
            issuer = "{self.api}/oidc/"
            client_id = "distribute"
            client_secret_file = "glewlwyd-secret"
            redirect_uri = "{REDIRECT_URI}"
            scopes = []
            new_user_groups = ["staff"]
            groups = {{ design = "designers" }}
            sts_audiences = ["distribute"]
        """

    def approve(self, url):
        """Does what the button Continue of its login page does, and gives the URL to which that leads."""
        return self.browser.send(f"{url}&g_continue")[0]
