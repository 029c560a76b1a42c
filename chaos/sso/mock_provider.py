"""Providers that say whatever a test wants. They share one HTTPS server, which speaks only TLS 1.2."""

import base64
import hashlib
import hmac
import json
import secrets
import ssl
import subprocess
import threading
import time
from collections import defaultdict
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl

from Crypto.Hash import SHA256, SHA512
from Crypto.PublicKey import ECC, RSA
from Crypto.Signature import DSS, eddsa, pkcs1_15, pss

RSA_KEY = RSA.generate(2048)
SIGNERS = {
    "RS256": lambda key, data: pkcs1_15.new(key).sign(SHA256.new(data)),
    "RS512": lambda key, data: pkcs1_15.new(key).sign(SHA512.new(data)),
    "PS256": lambda key, data: pss.new(key).sign(SHA256.new(data)),
    "ES256": lambda key, data: DSS.new(key, "fips-186-3").sign(SHA256.new(data)),
    "EdDSA": lambda key, data: eddsa.new(key, "rfc8032").sign(data),
    "HS256": lambda key, data: hmac.digest(key.public_key().export_key(), data, hashlib.sha256),
    "none": lambda key, data: b"",
}
# In the place of a response.
HANG = object()


def b64(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def new_key():
    return ECC.generate(curve="P-256")


def jwk(key):
    if key is RSA_KEY:
        return {"kty": "RSA", "n": b64(key.n.to_bytes(256, "big")), "e": "AQAB"}
    raw = key.public_key().export_key(format="raw")
    if key.curve == "Ed25519":
        return {"kty": "OKP", "crv": "Ed25519", "x": b64(raw)}
    return {"kty": "EC", "crv": "P-256", "x": b64(raw[1:33]), "y": b64(raw[33:])}


def present(fields):
    return {name: value for name, value in fields.items() if value is not None}


class MockProvider:
    def __init__(self, server, name, settings="", ca="ca.pem"):
        server.providers[name] = self
        self.name, self.issuer = name, f"https://127.0.0.1:{server.server_port}/{name}"
        self.redirect_uri = f"https://console.invalid/oidc/{name}"
        self.settings = f"""
            [{name}]
            issuer = "{self.issuer}"
            ca = "{ca}"
            client_id = "dfs"
            redirect_uri = "{self.redirect_uri}"
            new_user_groups = ["staff"]
            {settings}
        """
        self.keys = {"rsa": RSA_KEY, "ec": new_key(), "ed": ECC.generate(curve="Ed25519")}
        self.access_token = secrets.token_hex()
        self.signatures = []
        # Endpoint -> (time, form) of each call.
        self.calls = defaultdict(list)
        self.document = {"issuer": self.issuer, "jwks_uri": f"{self.issuer}/jwks"}
        self.document["authorization_response_iss_parameter_supported"] = True
        for endpoint in ("authorization", "token", "userinfo", "device_authorization"):
            self.document[f"{endpoint}_endpoint"] = f"{self.issuer}/{endpoint}"
        device = {"device_code": secrets.token_hex(), "user_code": "ABCD", "verification_uri": self.issuer}
        # Endpoint -> a body, a status, HANG, or a function that gives one of them.
        self.responses = {
            ".well-known/openid-configuration": self.document,
            "jwks": lambda: {"keys": [jwk(key) | {"kid": kid} for kid, key in self.keys.items()]},
            "device_authorization": device | {"interval": 1},
        }

    def token(self, sub, alg="ES256", kid="ec", key=None, header=(), **changed):
        """A claim that is None is left out."""
        now = int(time.time())
        claims = {"iss": self.issuer, "aud": "dfs", "iat": now, "exp": now + 3600}
        claims |= {"sub": sub, "preferred_username": sub, "groups": ["staff"]}
        parts = {"alg": alg, "kid": kid} | dict(header), claims | changed
        signed = ".".join(b64(json.dumps(present(part)).encode()) for part in parts)
        self.signatures.append(b64(SIGNERS[alg](key or self.keys[kid], signed.encode())))
        return f"{signed}.{self.signatures[-1]}"

    def grant(self, sub, **changed):
        return {"id_token": self.token(sub, **changed), "access_token": self.access_token}


class Handler(BaseHTTPRequestHandler):
    disable_nagle_algorithm = True

    def do_GET(self):
        _, name, endpoint = self.path.split("/", 2)
        provider = self.server.providers[name]
        form = dict(parse_qsl(self.rfile.read(int(self.headers.get("content-length", 0))).decode()))
        provider.calls[endpoint].append((time.monotonic(), form))
        response = provider.responses.get(endpoint, 404)
        response = response() if callable(response) else response
        if response is HANG:
            self.rfile.read()
            return
        body = json.dumps(response).encode()
        self.send_response(response if isinstance(response, int) else 400 if "error" in response else 200)
        self.send_header("location", f"{provider.issuer}/elsewhere")
        self.send_header("content-length", len(body))
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_GET

    def log_message(self, *_):
        pass

    def handle(self):
        try:
            super().handle()
        except OSError:
            pass  # The cluster hangs up on a response that is too large or too late.


def certificate(name, more=""):
    line = f"openssl req -x509 -nodes -days 2 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN={name} {more}"
    subprocess.run([*line.split(), "-keyout", f"{name}.key", "-out", f"{name}.pem"], check=True, capture_output=True)


def serve():
    certificate("ca")
    certificate("other-ca")
    extensions = "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
    certificate("mock", f"-CA ca.pem -CAkey ca.key {extensions}")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.maximum_version = ssl.TLSVersion.TLSv1_2
    tls.load_cert_chain("mock.pem", "mock.key")
    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    server.socket = tls.wrap_socket(server.socket, server_side=True)
    server.providers = {}
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server
