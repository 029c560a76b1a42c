"""The scenario serve-addresses: the guide's examples with the variables of s3.env, hints, and a joined chain."""

import json
import os
import re
import shlex
import socket
import ssl
from pathlib import Path

from access import DISK, LOG, PORTS, S3_ENV, SERVE, serving
from helpers import DFSCTL, checked, dfsctl, run

GUIDE = (Path(__file__).resolve().parents[2] / "docs/guides/http-and-links.md").read_text()
CA = DISK / "metadata/ca.pem"
LOCAL = "--listen=127.0.0.1"
SIGNED = ("--aws-sigv4", "aws:amz:us-east-1:s3", "--user", "key:secret")
os.environ |= {"PATH": f"{Path(DFSCTL).parent}:{os.environ['PATH']}", "no_proxy": "*"}


def examples(s3_env):
    blocks = "".join(re.findall(r"^```\n(.*?)^```", GUIDE, re.S | re.M))
    lines = blocks.replace("~/storage/metadata/s3.env", shlex.quote(str(s3_env)))
    assert "}hello\n" in run("bash", "-euo", "pipefail", "-c", lines, text=True)
    for name in ["hello.txt", "new.txt", "form.txt", "inbox/hello.txt"]:
        assert dfsctl(f"cat dfs://notes/{name}").stdout == "hello\n"


def exported(s3_env):
    return dict(word.split("=", 1) for word in shlex.split(s3_env.read_text(), comments=True) if "=" in word)


def guide():
    with serving(LOCAL):
        examples(S3_ENV)
        variables = exported(S3_ENV)
        assert variables["DFS_REST_URL"] in LOG.read_text()

    # No server takes one of them for a setting, or for a misspelt one.
    settings = (Path(__file__).resolve().parents[2] / "docs/reference/settings.md").read_text()
    assert not [name for name in variables if f"| `{name.removeprefix('DFS_').lower()}` |" in settings]
    # As in a folder of a release without them.
    S3_ENV.write_text("".join(line for line in S3_ENV.read_text().splitlines(True) if " DFS_" not in line))
    with serving(LOCAL, **variables):
        assert exported(S3_ENV) == variables
        assert not [name for name in variables if name in LOG.read_text()]


def dev_cluster():
    folder = Path("dev").absolute()
    own_config, os.environ["DFSCTL_CONFIG"] = os.environ["DFSCTL_CONFIG"], str(folder / "dfsctl.toml")
    try:
        dfsctl("dev up --detach --data-dir", folder)
        examples(folder / "s3.env")
    finally:
        dfsctl("dev down --data-dir", folder)
        os.environ["DFSCTL_CONFIG"] = own_config


def all_ports():
    rest = re.search(r'metadata = \["[^"]*:(\d+)', (DISK / "metadata/dfsctl.toml").read_text())[1]
    return {name: PORTS[name] for name in ["s3", "console", "web"]} | {"rest": int(rest)}


def curl(url, *options):
    said = run("curl", "-sS", "--cacert", CA, "-w", "\n%{http_code}", url, *options, text=True)
    body, status = said.rsplit("\n", 1)
    return int(status), body


def wrong_port():
    with serving(LOCAL):
        urls = {name: f"https://localhost:{port}" for name, port in all_ports().items()}
        token = ("-H", "authorization: Bearer " + (DISK / "metadata/admin.key").read_text().strip())
        browser = ("-H", "accept: text/html,*/*;q=0.8")
        dfsctl("bucket create users")
        for right, hint, requests in [
            ("web", "DFS_FILES_URL", [("/b/users/a", *token), ("/b/users/a",), ("/b/users/a", "-T", CA, *token)]),
            ("web", "DFS_FILES_URL", [("/files/upload", "-d", "", *token), ("/events/users", *token), ("/s/x",)]),
            ("rest", "DFS_REST_URL", [("/whoami", *token), ("/files?prefix=/users/", *token)]),
            ("rest", "DFS_REST_URL", [("/init_upload", "-d", "{}")]),
            ("console", "the console", [("/", *browser)]),
            ("s3", "AWS_ENDPOINT_URL", [("/", *SIGNED), ("/users/a", *SIGNED), ("/a/b?X-Amz-Signature=0",)]),
        ]:
            for name, url in urls.items():
                for path, *options in requests:
                    # A stream without an end, and a valid ListBuckets.
                    if (name, path) == ("web", "/events/users") or (name, right) == ("s3", "console"):
                        continue
                    status, body = curl(url + path, *options)
                    assert ("This port is for" in body) == (name != right), (name, path, status, body)
                    if name != right:
                        assert hint in body and 400 <= status < 500, (name, path, status, body)
                        assert right != "s3" or (status, body[:7]) == (400, "<Error>"), (name, path, status, body)
                        assert str(all_ports()[right]) not in re.sub(r"\w{12,}", "", body), body
        assert "DFS_FILES_URL" in json.loads(curl(urls["console"] + "/ready")[1])["detail"]
        # A chunk server refused in gRPC's way, with 200, so `aws s3 mv` deleted its source.
        node = re.search(r"127\.0\.0\.1:\d+", dfsctl("node ls --output json").stdout)[0]
        for options in [(), SIGNED, ("-T", CA, *SIGNED), ("-T", CA, "-H", "content-type: application/grpc")]:
            status, body = curl(f"https://{node}/notes/a", *options)
            assert 400 <= status < 500 and "AWS_ENDPOINT_URL" in body, (options, status, body)
        # These are names of buckets too.
        for path in ["/users/a", "/files", "/health", "/api/x"]:
            for options in [(), browser, SIGNED]:
                status, body = curl(urls["s3"] + path, *options)
                assert status >= 400 and "This port" not in body, (path, status, body)


def plain_http():
    Path("large").write_bytes(bytes(500_000))
    with serving(LOCAL):
        for port in all_ports().values():
            for options in [(), ("-T", "large", "-H", "expect:")]:
                status, body = curl(f"http://localhost:{port}/own-text", *options)
                assert status == 400 and "https://" in body and "own-text" not in body, (port, status, body)
        with socket.create_connection(("127.0.0.1", PORTS["web"]), timeout=30) as slow:
            slow.sendall(b"G")
            assert slow.makefile("rb").read().startswith(b"HTTP/1.1 400 ")


def issue(name, issuer, extension):
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes".split()
    signer = ["-CA", f"{issuer}.pem", "-CAkey", f"{issuer}.key"] if issuer else []
    files = ["-out", f"{name}.pem", "-keyout", f"{name}.key"]
    run(*command, *signer, "-subj", f"/CN={name}", "-addext", extension, *files)
    return Path(f"{name}.pem").read_text()


def joined_chain():
    issue("root", None, "keyUsage=keyCertSign")
    intermediate = issue("intermediate", "root", "keyUsage=keyCertSign")
    leaf = issue("leaf", "intermediate", "subjectAltName=DNS:localhost")
    Path("leaf.key").chmod(0o600)
    Path("leaf.pem").write_text(leaf.strip() + intermediate.strip())
    with serving(LOCAL, "--certificate=leaf.pem"):
        with socket.create_connection(("127.0.0.1", PORTS["s3"])) as plain:
            ssl.create_default_context(cafile="root.pem").wrap_socket(plain, server_hostname="localhost").close()

    lines = intermediate.splitlines(True)
    for damaged in ["".join(lines[:2] + lines[3:]), intermediate.replace("-----BEGIN", "----BEGIN")]:
        Path("leaf.pem").write_text(leaf + damaged)
        done = checked(*SERVE, LOCAL, "--certificate=leaf.pem", code=2, text=True, timeout=60)
        said = done.stdout + done.stderr
        assert f"line {len(leaf.splitlines()) + 1} " in said, said


for case in [guide, dev_cluster, wrong_port, plain_http, joined_chain]:
    if case.__name__ in os.environ.get("CHAOS_CASES", case.__name__).split(","):
        case()
        print(f"ok: {case.__name__}", flush=True)
