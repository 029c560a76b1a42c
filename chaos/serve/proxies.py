"""The scenario serve-proxies: plain HTTP, and then the manual's page with real proxies.

S3 is called localhost here, and the console console.test, which only the browser can resolve.
"""

import json
import os
import re
import socket
from pathlib import Path

from access import PORTS, S3_ENV, browse, running, self_signed, serving
from helpers import dfsctl, dfsctl_json, run, until
from s3_helpers import connect, read_variables

PAGE = (Path(__file__).parents[2] / "docs/operations/reverse-proxy.md").read_text()
HERE = Path.cwd()
CHAIN, KEY = HERE / "fullchain.pem", HERE / "privkey.pem"
PUBLIC = f"https://localhost:{PORTS['proxy']}"
PAIR = {"user": "Ann@Example.com", "password": "8 chars!"}
VARIABLES = {"DFS_ROOT_USER": PAIR["user"], "DFS_ROOT_PASSWORD": PAIR["password"], "DFS_BUCKETS": "plain,nginx,caddy"}
VARIABLES["DFS_SERVE_ALLOW_WEAK_PASSWORD"] = "true"
UPSTREAMS = {":9000": f":{PORTS['s3']}", ":9001": f":{PORTS['console']}"}
ODD_KEYS = ["a b+c", "100%25 %2F?#&=;", "grüße/日本語", "a//b", "a/./b/../c", "s/x", "[(*'~!$,:@)]\\", "folder/"]


def block(language, replacements):
    (text,) = re.findall(rf"```{language}\n(.*?)```", PAGE, re.DOTALL)
    for theirs, ours in replacements.items():
        assert theirs in text, f"the page's block for {language} has no {theirs}"
        text = text.replace(theirs, ours)
    return text


def nginx():
    names = {"s3.example.com": "localhost", "console.example.com": "console.test"}
    places = {"listen 443": f"listen 127.0.0.1:{PORTS['proxy']}", "/etc/ssl/dfs": str(HERE)}
    folders = "".join(f"{kind}_temp_path {kind};" for kind in ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"])
    http = f"access_log off; {folders}\n{block('nginx', UPSTREAMS | names | places)}"
    Path("nginx.conf").write_text(f"daemon off; master_process off; pid nginx.pid; events {{}} http {{ {http} }}")
    return [os.environ["NGINX_PROGRAM"], "-e", "stderr", "-p", HERE, "-c", "nginx.conf"]


def caddy():
    site = f":{PORTS['proxy']} {{\nbind 127.0.0.1\ntls {CHAIN} {KEY}"
    names = {"s3.example.com {": f"https://localhost{site}", "console.example.com {": f"https://console.test{site}"}
    offline = "{\nadmin off\nauto_https off\nocsp_stapling off\nlog {\nlevel error\n}\n}\n"
    Path("Caddyfile").write_text(offline + block("caddyfile", UPSTREAMS | names))
    return [os.environ["CADDY_PROGRAM"], "run", "--config", "Caddyfile"]


def curl(*words):
    return run("curl", "-sSf", "--noproxy", "*", "--globoff", "--path-as-is", "--cacert", CHAIN, *words)


def use_s3(bucket, s3_url, web_url):
    dfsctl("s3key create", bucket)
    for variables in map(read_variables, [S3_ENV, f"{bucket}.s3.env"]):
        assert (variables["AWS_ENDPOINT_URL"], variables.get("AWS_CA_BUNDLE")) == (s3_url, None)
    s3 = connect(S3_ENV, ca=str(CHAIN), signature_version="s3v4", retries={"total_max_attempts": 1})
    if s3_url == PUBLIC:
        only_tls = {"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": f"arn:aws:s3:::{bucket}/*"}
        only_tls["Condition"] = {"Bool": {"aws:SecureTransport": "false"}}
        s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [only_tls]}))

    large = os.urandom(int(os.environ["MEBIBYTES"]) << 20)
    s3.put_object(Bucket=bucket, Key="large", Body=large, Metadata={"run_id": "7" * 1900})
    stored = s3.get_object(Bucket=bucket, Key="large")
    assert stored["Body"].read() == large
    assert {name.lower(): value for name, value in stored["Metadata"].items()} == {"run_id": "7" * 1900}
    for key in ODD_KEYS:
        s3.put_object(Bucket=bucket, Key=key, Body=key.encode())
        assert curl(s3.generate_presigned_url("get_object", {"Bucket": bucket, "Key": key})) == key.encode(), key
    assert {found["Key"] for found in s3.list_objects_v2(Bucket=bucket)["Contents"]} == {"large", *ODD_KEYS}

    curl("-T", CHAIN, s3.generate_presigned_url("put_object", {"Bucket": bucket, "Key": "in/signed"}))
    curl("-T", CHAIN, dfsctl_json(f"share dfs://{bucket}/in/ --upload")["url"].rstrip("/") + "/sent")
    for name in ["signed", "sent"]:
        link = dfsctl_json(f"share dfs://{bucket}/in/{name}")["url"]
        assert link.startswith(f"{web_url}/s/") and curl(f"{link}/{name}") == CHAIN.read_bytes(), link


def proxy_listens():
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", PORTS["proxy"])) == 0


self_signed(CHAIN, KEY, "localhost", "console.test")

print("  plain HTTP")
with serving("--plain-http", "--listen=127.0.0.1", **VARIABLES):
    use_s3("plain", f"http://localhost:{PORTS['s3']}", f"http://localhost:{PORTS['web']}")
    at = {name: f"http://nas.test:{port}" for name, port in PORTS.items()}
    browse(at["console"], CHAIN, bucket="plain", s3Url=at["s3"], webUrl=at["web"], **PAIR)

with serving(*block("sh", {"dfsctl serve /srv/dfs": "", "https://s3.example.com": PUBLIC}).split(), **VARIABLES):
    for name, command in {"nginx": nginx(), "caddy": caddy()}.items():
        print(f"  {name}")
        with running(command):
            until(name, proxy_listens)
            use_s3(name, PUBLIC, PUBLIC)
            browse(f"https://console.test:{PORTS['proxy']}", CHAIN, bucket=name, s3Url=PUBLIC, webUrl=PUBLIC, **PAIR)
