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
from urllib.parse import parse_qsl, unquote_plus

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
HANG, DROP = object(), object()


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
        # Endpoint -> a body, a status, a pair of both, HANG, DROP, or a function that gives one of them.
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

    def respond(self, endpoint, headers, form):
        response = self.responses.get(endpoint, 404)
        return response() if callable(response) else response


class OAuthError(Exception):
    def __init__(self, code, description=None, status=400):
        self.response = status, present({"error": code, "error_description": description})


class StrictProvider(MockProvider):
    """Keeps to RFC 6749, 7636 and 8628: it checks the client, spends each code once, and sends no auth_time.

    A subclass departs from that as one real provider does.
    """

    # Client -> the methods with which it may authenticate.
    code_clients = device_clients = {"dfs": ("basic", "post")}
    listed_methods = ("client_secret_basic", "client_secret_post")
    pending_status = 400

    def __init__(self, server, name, settings=""):
        super().__init__(server, name, f'client_secret_file = "dfs.secret"\n{settings}')
        self.document["token_endpoint_auth_methods_supported"] = self.listed_methods
        # Code -> the form with which its login began, and the claims once the user has approved it.
        self.logins = {}
        # Endpoint -> what it answers before it works again.
        self.faults = defaultdict(list)
        self.refusals = []

    @staticmethod
    def secret_of(client):
        return f"the+secret:of/{client}%"

    def approve(self, code, sub, **claims):
        self.logins[code]["claims"] = {"sub": sub} | claims

    def respond(self, endpoint, headers, form):
        if self.faults[endpoint]:
            return self.faults[endpoint].pop(0)
        try:
            if endpoint == "token":
                return self.redeem(headers, form)
            if self.document["device_authorization_endpoint"].endswith(f"/{endpoint}"):
                return self.authorize_device(headers, form)
        except OAuthError as error:
            self.refusals.append(error.response[1].get("error"))
            return error.response
        return super().respond(endpoint, headers, form)

    def authenticate(self, headers, form, clients):
        client, secret = form.get("client_id"), form.get("client_secret")
        method = "post" if secret else "none"
        if "authorization" in headers:
            if secret:
                raise OAuthError("invalid_request", "more than one method of client authentication")
            pair = base64.b64decode(headers["authorization"].removeprefix("Basic ")).decode()
            method, (client, secret) = "basic", map(unquote_plus, pair.split(":"))
        if method not in clients.get(client, ()) or (method != "none" and secret != self.secret_of(client)):
            raise OAuthError("invalid_client", "Client authentication failed.", 401)
        return client

    def authorize_device(self, headers, form):
        return self.device_code(form | {"client_id": self.authenticate(headers, form, self.device_clients)})

    def device_code(self, form):
        user_code = secrets.token_hex(4)
        self.logins[user_code] = dict(form)
        codes = {"device_code": f"device-{user_code}", "user_code": user_code}
        return codes | {"verification_uri": self.issuer, "expires_in": 600, "interval": 1}

    def redeem(self, headers, form):
        is_device = form["grant_type"] == "urn:ietf:params:oauth:grant-type:device_code"
        client = self.authenticate(headers, form, self.device_clients if is_device else self.code_clients)
        code = form["device_code"].removeprefix("device-") if is_device else form["code"]
        if self.logins.get(code, {}).get("client_id") != client:
            raise OAuthError("invalid_grant", "The code is unknown, or of another client.")
        if "claims" not in self.logins[code]:
            raise OAuthError("authorization_pending", status=self.pending_status)
        login, verifier = self.logins.pop(code), form.get("code_verifier")
        if login.get("code_challenge") != (verifier and b64(hashlib.sha256(verifier.encode()).digest())):
            raise OAuthError("invalid_grant", "PKCE verification failed.")
        if login.get("redirect_uri") != form.get("redirect_uri"):
            raise OAuthError("invalid_grant", "The redirect URI differs.")
        return self.grant(aud=client, nonce=login.get("nonce"), **login["claims"])


class BasicWithClientId(StrictProvider):
    """Takes only a Basic header together with client_id, and refuses anything else without a code."""

    def authenticate(self, headers, form, clients):
        if "authorization" not in headers or "client_id" not in form:
            raise OAuthError(None, status=403)
        return super().authenticate(headers, form, clients)


class Okta(StrictProvider):
    """Only a native application has the device flow."""

    code_clients, device_clients = {"dfs": ("basic",)}, {"native": ("none",), "dfs-native": ("basic",)}

    def authenticate(self, headers, form, clients):
        if "authorization" in headers and "client_id" in form:
            raise OAuthError("invalid_request", "Cannot supply multiple client credentials.", 401)
        return super().authenticate(headers, form, clients)


class Google(StrictProvider):
    """Only a client for TVs has the device flow, whose names are those of a draft of RFC 8628."""

    device_clients, pending_status = {"tv": ("basic", "post")}, 428

    def authorize_device(self, headers, form):
        if form.get("client_id") not in self.device_clients:
            raise OAuthError("invalid_client", "Invalid client type.", 401)
        response = self.device_code(form)
        response["verification_url"] = response.pop("verification_uri")
        return response


class Dex(StrictProvider):
    """Gives anybody a device code, and compares the secret of the form only when the user approves it."""

    device_clients = {"dfs": ("basic", "post"), "public": ("none",)}

    def __init__(self, *args):
        super().__init__(*args)
        self.document["device_authorization_endpoint"] = f"{self.issuer}/device/code"
        self.document["jwks_uri"], self.responses["keys"] = f"{self.issuer}/keys", self.responses["jwks"]

    def authorize_device(self, headers, form):
        return self.device_code(form)

    def approve(self, code, sub, **claims):
        login = self.logins[code]
        secret = None if login["client_id"] == "public" else self.secret_of(login["client_id"])
        is_good = "redirect_uri" in login or login.get("client_secret") == secret
        assert is_good, "the browser shows: Invalid client credentials."
        super().approve(code, sub, **claims)


class OldDex(Dex):
    listed_methods, pending_status = ("client_secret_basic",), 401


class Keycloak(StrictProvider):
    """A client with a PKCE method needs it in the device flow too."""

    def device_code(self, form):
        if form.get("code_challenge_method") != "S256":
            raise OAuthError("invalid_request", "Missing parameter: code_challenge_method")
        return super().device_code(form)


class Entra(StrictProvider):
    """One application is confidential in the code flow and public in the device flow. It says so after the approval."""

    device_clients = {"dfs": ("none",)}

    def authorize_device(self, headers, form):
        if "client_id" not in form:
            raise OAuthError("invalid_request", "AADSTS900144: The request body must contain 'client_id'.")
        return self.device_code(form)

    def redeem(self, headers, form):
        if "device_code" in form:
            if "claims" not in self.logins[form["device_code"].removeprefix("device-")]:
                raise OAuthError("authorization_pending", "AADSTS70016: Pending.\r\nTrace ID: 1")
            if "authorization" in headers or "client_secret" in form:
                raise OAuthError("invalid_client", "AADSTS700025: Client is public.\r\nTrace ID: 2", 401)
        return super().redeem(headers, form)


class Handler(BaseHTTPRequestHandler):
    disable_nagle_algorithm = True

    def do_GET(self):
        _, name, endpoint = self.path.split("/", 2)
        provider = self.server.providers[name]
        form = dict(parse_qsl(self.rfile.read(int(self.headers.get("content-length", 0))).decode()))
        provider.calls[endpoint].append((time.monotonic(), form))
        response = provider.respond(endpoint, self.headers, form)
        if response is HANG:
            self.rfile.read()
        if response is HANG or response is DROP:
            return
        if not isinstance(response, tuple):
            response = response if isinstance(response, int) else 400 if "error" in response else 200, response
        body = json.dumps(response[1]).encode()
        self.send_response(response[0])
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
