"""The scenario serve-websites. Only the browser resolves names in .test: other requests put them into the header Host.

The console and the websites are same-site here, which is the closest that a gateway accepts.
"""

import http.client
import json
import os
import ssl
import subprocess
import sys
from contextlib import closing
from pathlib import Path
from urllib.parse import quote

from access import PORTS, S3_ENV, SERVE, environment, self_signed, serving
from botocore.exceptions import ClientError
from helpers import checked, dfsctl, run, until
from s3_helpers import connect, read_variables

DOMAIN, OWN_NAME, CONSOLE = "sites.example.test", "www.other.test", "console.example.test"
CHAIN, KEY = Path("tls/fullchain.pem").absolute(), Path("tls/privkey.pem").absolute()
S3_URL = f"https://localhost:{PORTS['s3']}"
PAIR = {"user": "ann", "password": "seven ripe quinces"}
VARIABLES = {"DFS_ROOT_USER": PAIR["user"], "DFS_ROOT_PASSWORD": PAIR["password"]}
VARIABLES["DFS_WEBSITE_HOSTS"] = f"{DOMAIN},{OWN_NAME}"
OPTIONS = ["--listen=127.0.0.1", "disk 2", "disk 3"]
INDEX = {"IndexDocument": {"Suffix": "index.html"}}
PAGES = {
    "index.html": '<!doctype html><title>Blog</title><a href="docs">Docs</a><script type=module src=app.js></script>',
    "app.js": 'document.body.append("The script has run");',
    "docs/index.html": "<!doctype html><h1>The docs</h1>",
    "404.html": "<!doctype html><h1>No such page</h1>",
    "private/index.html": "secret",
    "private/key.txt": "secret",
}
ODD_KEYS = ["a b+c", "100%25 %2F?#&=;", "grüße/日本語", "a//b", "a/./b/../c", "/lead", "s/x", "b/blog/x", "health"]


def visit(path, site="blog", method="GET", headers=None, port="web", tls=True):
    """The response, with its content as `body`. Redirects are not followed."""
    address = ("localhost", PORTS[port])
    context = ssl.create_default_context(cafile=CHAIN)
    opened = http.client.HTTPSConnection(*address, context=context) if tls else http.client.HTTPConnection(*address)
    with closing(opened) as connection:
        host = site if "." in site else f"{site}.{DOMAIN}"
        connection.request(method, path, headers={"Host": f"{host}:{PORTS[port]}", **(headers or {})})
        response = connection.getresponse()
        response.body = response.read()
        return response


def expect(path, status, body=None, **options):
    response = visit(path, **options)
    assert response.status == status, (path, options, response.status, response.body[:300])
    assert body is None or response.body == body.encode(), (path, options, response.body[:300])
    return response


def location(path, status, **options):
    return expect(path, status, **options).headers["location"]


def error_of(call, **arguments):
    try:
        call(**arguments)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return "accepted"


def aws(*words):
    variables = read_variables(S3_ENV) | {"AWS_ENDPOINT_URL": S3_URL, "AWS_CA_BUNDLE": str(CHAIN), "NO_PROXY": "*"}
    return run(sys.executable, "-m", "awscli", *words, env=os.environ | variables)


def make_public(bucket, *more):
    everybody = {"Principal": "*", "Action": "s3:GetObject"}
    statements = [
        {**everybody, "Effect": "Allow", "Resource": f"arn:aws:s3:::{bucket}/*"},
        {**everybody, "Effect": "Deny", "Resource": f"arn:aws:s3:::{bucket}/private/*"},
        *({**everybody, **statement} for statement in more),
    ]
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": statements}))


def a_website_publishes_nothing_by_itself():
    for name, text in PAGES.items():
        Path("site", name).parent.mkdir(parents=True, exist_ok=True)
        Path("site", name).write_text(text)
    s3.create_bucket(Bucket="blog")
    dfsctl("sync site dfs://blog/")
    assert error_of(s3.get_bucket_website, Bucket="blog") == "NoSuchWebsiteConfiguration"
    aws("s3", "website", "s3://blog", "--index-document=index.html", "--error-document=404.html")
    found = json.loads(aws("s3api", "get-bucket-website", "--bucket=blog"))
    assert found == INDEX | {"ErrorDocument": {"Key": "404.html"}}, found
    nothing = expect("/", 404, site="missing").body.decode()
    for path in ["/", "/app.js", "/docs", "/nothing"]:
        expect(path, 404, nothing)
    expect("/", 404, nothing, site="no_bucket")
    make_public("blog")


def index_and_error_page():
    page = expect("/?from=feed&acl", 200, PAGES["index.html"])
    assert page.headers["content-type"].startswith("text/html") and "content-security-policy" not in page.headers
    expect("/docs/", 200, PAGES["docs/index.html"])
    assert location("/docs?a=b", 302) == "/docs/?a=b"
    shown = []
    for path in ["/nothing", "/nothing/", "/private", "/private/", "/private/key.txt", "/%00", "/" + "k" * 1030]:
        response = expect(path, 404, PAGES["404.html"], headers={"Range": "bytes=0-1", "If-None-Match": "*"})
        shown.append({name: value for name, value in response.getheaders() if name not in ("date", "x-request-id")})
    assert all(headers == shown[0] for headers in shown) and "etag" not in shown[0], shown
    for key in ["/404.html", "404.html"]:
        s3.put_bucket_website(Bucket="blog", WebsiteConfiguration=INDEX | {"ErrorDocument": {"Key": key}})
        expect("/nothing", 404, PAGES["404.html"])
    expect("/%ff", 400)
    for method in ["PUT", "POST", "DELETE"]:
        assert expect("/index.html", 405, method=method).headers["allow"] == "GET, HEAD"


def credentials_are_ignored():
    s3.delete_public_access_block(Bucket="by-acl")
    s3.put_object(Bucket="by-acl", Key="secret", Body=b"secret")
    s3.put_object(Bucket="by-acl", Key="open", Body=b"open", ACL="public-read", Metadata={"author": "ann"})
    s3.put_bucket_website(Bucket="by-acl", WebsiteConfiguration=INDEX)
    query = s3.generate_presigned_url("get_object", {"Bucket": "by-acl", "Key": "secret"}).split("?")[1]
    bearer = {"Authorization": "Bearer " + (S3_ENV.parent / "admin.key").read_text().strip()}
    expect("/b/by-acl/secret", 200, "secret", site="127.0.0.1", headers=bearer)
    for path in ["/secret", f"/secret?{query}", "/b/by-acl/secret"]:
        expect(path, 404, site="by-acl", headers=bearer)
    response = expect("/open?response-content-type=text/html", 200, "open", site="by-acl", headers=bearer)
    assert response.headers["content-type"] != "text/html" and "x-amz-meta-author" not in response.headers
    expect("/by-acl/open", 404)
    no_target = bearer | {"x-amz-website-redirect-location": "page.html"}
    expect("/b/by-acl/redirect", 400, site="127.0.0.1", method="PUT", headers=no_target)


def ranges_conditions_and_head():
    text = PAGES["index.html"]
    head = expect("/", 200, "", method="HEAD").headers
    assert head["content-length"] == str(len(text))
    part = expect("/", 206, text[2:9], headers={"Range": "bytes=2-8", "If-Range": head["etag"]})
    assert part.headers["content-range"] == f"bytes 2-8/{len(text)}"
    expect("/", 200, text, headers={"Range": "bytes=2-8", "If-Range": '"other"'})
    expect("/", 416, headers={"Range": "bytes=9999-"})
    for condition in [{"If-None-Match": head["etag"]}, {"If-Modified-Since": head["last-modified"]}]:
        assert "content-security-policy" not in expect("/", 304, "", headers=condition).headers
    expect("/", 412, headers={"If-Match": '"other"'})
    assert expect("/nothing", 404, "", method="HEAD").headers["content-length"] == str(len(PAGES["404.html"]))
    assert location("/docs", 302, method="HEAD") == "/docs/"


def odd_keys():
    for key in ODD_KEYS:
        for name in [key, f"{key}.d/index.html"]:
            s3.put_object(Bucket="blog", Key=name, Body=key.encode())
        expect("/" + quote(key), 200, key)
        expect(location(f"/{quote(key)}.d", 302), 200, key)
    for folder in ["/evil.test", "//evil.test", "\\evil.test"]:
        s3.put_object(Bucket="blog", Key=f"{folder}/index.html", Body=b"ours", ContentType="text/html")
        target = location(f"/{folder}", 302)
        assert target.startswith("/%"), target
        expect(target, 200, "ours")


def redirects():
    old = {"Bucket": "blog", "Key": "old"}
    s3.put_object(**old, WebsiteRedirectLocation="/docs/")
    etag = s3.head_object(**old)["ETag"]
    assert s3.get_object(**old)["WebsiteRedirectLocation"] == "/docs/"
    for headers in [{}, {"If-None-Match": etag}, {"Range": "bytes=5-"}]:
        assert location("/old", 301, headers=headers) == "/docs/"
    s3.copy_object(**old, CopySource="blog/app.js", WebsiteRedirectLocation="https://example.test/a b")
    assert location("/old", 301) == "https://example.test/a%20b"
    assert "javascript" in s3.head_object(**old)["ContentType"]
    dfsctl("mv dfs://blog/old dfs://blog/older/index.html")
    assert location("/older/", 301) == "https://example.test/a%20b"
    expect("/old", 404)

    upload = old | {"UploadId": s3.create_multipart_upload(**old, WebsiteRedirectLocation="/parts")["UploadId"]}
    part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"a")["ETag"]}
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
    assert location("/old", 301) == "/parts"
    for bad in ["docs", "javascript:alert(1)", "/" * 2049]:
        assert error_of(s3.put_object, **old, WebsiteRedirectLocation=bad) == "InvalidRedirectLocation"
    s3.put_object(Bucket="blog", Key="private/old", WebsiteRedirectLocation="/secret")
    expect("/private/old", 404)

    s3.create_bucket(Bucket=OWN_NAME)
    for target, scheme in [({"Protocol": "http"}, "http"), ({}, "https")]:
        everything = {"RedirectAllRequestsTo": {"HostName": "new.test:8443", **target}}
        s3.put_bucket_website(Bucket=OWN_NAME, WebsiteConfiguration=everything)
        assert s3.get_bucket_website(Bucket=OWN_NAME)["RedirectAllRequestsTo"] == everything["RedirectAllRequestsTo"]
        assert location("//a%20b?c", 301, site=OWN_NAME) == f"{scheme}://new.test:8443//a%20b?c"


def wrong_configurations():
    for configuration, code in [
        ({}, "InvalidArgument"),
        ({"IndexDocument": {"Suffix": "a/index.html"}}, "InvalidArgument"),
        (INDEX | {"RedirectAllRequestsTo": {"HostName": "new.test"}}, "InvalidArgument"),
        ({"RedirectAllRequestsTo": {"HostName": "https://new.test/"}}, "InvalidArgument"),
        (INDEX | {"RoutingRules": [{"Redirect": {"HostName": "new.test"}}]}, "NotImplemented"),
    ]:
        assert error_of(s3.put_bucket_website, Bucket="blog", WebsiteConfiguration=configuration) == code, configuration
    assert error_of(s3.put_bucket_website, Bucket="missing", WebsiteConfiguration=INDEX) == "NoSuchBucket"
    dfsctl("user add bob")
    dfsctl("bucket share blog bob --write")
    dfsctl("s3key create bob --user bob")
    bob = connect("bob.s3.env", S3_URL, ca=str(CHAIN))
    assert error_of(bob.put_bucket_website, Bucket="blog", WebsiteConfiguration=INDEX) == "AccessDenied"
    assert error_of(bob.delete_bucket_website, Bucket="blog") == "AccessDenied"
    expect("/nothing", 404, PAGES["404.html"])
    until("the audit record", lambda: "blog" in dfsctl("audit search --operation SetWebsite").stdout)


def versions_and_an_erasure_code():
    dfsctl("bucket create coded --erasure 2+1 --versioning on")
    s3.put_bucket_website(Bucket="coded", WebsiteConfiguration=INDEX)
    make_public("coded")
    page = {"Bucket": "coded", "Key": "index.html"}
    first, large = s3.put_object(**page, Body=b"first")["VersionId"], os.urandom(5 << 20)
    s3.put_object(**page, Body=large)
    assert expect(f"/?versionId={first}", 200, site="coded").body == large
    assert expect("/", 206, site="coded", headers={"Range": "bytes=-3000000"}).body == large[-3000000:]
    marker = s3.delete_object(**page)["VersionId"]
    for method in ["GET", "HEAD"]:
        expect(f"/index.html?versionId={first}", 404, site="coded", method=method)
    s3.delete_object(**page, VersionId=marker)
    assert expect("/", 200, site="coded").body == large
    s3.put_object(**page, Body=b"secret", SSECustomerAlgorithm="AES256", SSECustomerKey=b"k" * 32)
    for method in ["GET", "HEAD"]:
        expect("/", 404, site="coded", method=method)


def conditions_of_policies_and_cors():
    hotlink = {"StringLike": {"aws:Referer": "https://other.test/*"}}
    make_public("blog", {"Effect": "Deny", "Resource": "arn:aws:s3:::blog/app.js", "Condition": hotlink})
    expect("/app.js", 404, headers={"Referer": "https://other.test/page"})
    origin = {"Origin": "https://app.test"}
    asking = {"method": "OPTIONS", "headers": origin | {"Access-Control-Request-Method": "GET"}}
    assert "access-control-allow-origin" not in expect("/app.js", 200, headers=origin).headers
    expect("/app.js", 403, **asking)
    rules = [{"AllowedOrigins": ["https://app.test"], "AllowedMethods": ["GET"]}]
    s3.put_bucket_cors(Bucket="blog", CORSConfiguration={"CORSRules": rules})
    for options in [asking, {"headers": origin}]:
        assert expect("/app.js", 200, **options).headers["access-control-allow-origin"] == "https://app.test"


def in_a_browser():
    variables = {"CONSOLE_URL": f"https://{CONSOLE}:{PORTS['console']}", "CONSOLE_CERTIFICATE": str(CHAIN)}
    site = f"https://blog.{DOMAIN}:{PORTS['web']}"
    command = [os.environ["NODE"], "website.mjs", json.dumps(PAIR | {"site": site, "domain": "example.test"})]
    subprocess.run(command, cwd="journeys", env=os.environ | variables, check=True)


def forbidding_public_access_closes_it():
    dfsctl("cluster public-access forbid")
    assert b"No such page" not in expect("/", 404).body
    until("the end of the redirect", lambda: visit("/", site=OWN_NAME).status == 404)
    dfsctl("cluster public-access allow")
    until("the website", lambda: visit("/").status == 200)


def it_ends_with_its_configuration_or_bucket():
    for _ in range(2):
        s3.delete_bucket_website(Bucket="by-acl")
    expect("/open", 404, site="by-acl")
    s3.delete_bucket(Bucket=OWN_NAME)
    s3.create_bucket(Bucket=OWN_NAME)
    assert error_of(s3.get_bucket_website, Bucket=OWN_NAME) == "NoSuchWebsiteConfiguration"
    until("the end of the redirect", lambda: visit("/", site=OWN_NAME).status == 404)


self_signed(CHAIN, KEY, "localhost", CONSOLE, f"*.{DOMAIN}")
with serving(*OPTIONS, f"--certificate={CHAIN.parent}", DFS_BUCKETS="by-acl", **VARIABLES):
    s3 = connect(S3_ENV, S3_URL, ca=str(CHAIN), signature_version="s3v4")
    for step in [
        a_website_publishes_nothing_by_itself,
        index_and_error_page,
        credentials_are_ignored,
        ranges_conditions_and_head,
        odd_keys,
        redirects,
        wrong_configurations,
        versions_and_an_erasure_code,
        conditions_of_policies_and_cors,
        in_a_browser,
        forbidding_public_access_closes_it,
        it_ends_with_its_configuration_or_bucket,
    ]:
        print(" ", step.__name__.replace("_", " "), flush=True)
        step()

print("  after a restart without TLS, the console refuses names beside the websites")
with serving(*OPTIONS, "--plain-http", **VARIABLES):
    expect("/", 200, PAGES["index.html"], tls=False)
    for host, status in [(CONSOLE, 421), ("example.test", 421), ("blog", 421), ("nas.test", 200), ("127.0.0.1", 200)]:
        expect("/", status, site=host, port="console", tls=False)

print("  the domain of S3 and links is refused")
overlapping = [*SERVE, *OPTIONS, f"--public-url=https://s3.{DOMAIN}"]
refused = checked(*overlapping, env=environment(VARIABLES), code=None, text=True, timeout=60)
assert refused.returncode != 0 and "website_hosts" in refused.stdout + refused.stderr, refused
