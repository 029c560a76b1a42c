"""What the scenario `s3` does like a browser: pages of other sites use a bucket, and forms upload files.

The environment is that of walk.py.
"""

import os
import ssl
import urllib.error
import urllib.request

from failures import report, step
from walk import client, refused

SITE = "https://shop.example"
RULE = {
    "AllowedOrigins": ["https://*.example"],
    "AllowedMethods": ["GET", "POST"],
    "AllowedHeaders": ["x-amz-*"],
    "ExposeHeaders": ["etag"],
    "MaxAgeSeconds": 60,
}


def ask(method, url, headers, body=None):
    """Status, headers and body of an answer to somebody who has no key."""
    request = urllib.request.Request(url, data=body, headers=headers, method=method)
    trusted = ssl.create_default_context(cafile=os.environ["AWS_CA_BUNDLE"])
    try:
        answer = urllib.request.urlopen(request, context=trusted, timeout=30)
    except urllib.error.HTTPError as error:
        answer = error
    with answer:
        return answer.status, answer.headers, answer.read()


def pages(s3):
    refused("NoSuchCORSConfiguration", s3.get_bucket_cors, Bucket="pages")
    s3.put_bucket_cors(Bucket="pages", CORSConfiguration={"CORSRules": [RULE]})
    assert s3.get_bucket_cors(Bucket="pages")["CORSRules"] == [RULE]
    wrong = {**RULE, "AllowedMethods": ["PATCH"]}
    refused("InvalidRequest", s3.put_bucket_cors, Bucket="pages", CORSConfiguration={"CORSRules": [wrong]})

    s3.put_object(Bucket="pages", Key="a", Body=b"for pages")
    url = s3.generate_presigned_url("get_object", Params={"Bucket": "pages", "Key": "a"})
    question = {"Origin": SITE, "Access-Control-Request-Method": "GET"}
    for site, status in [(SITE, 200), ("https://evil.test", 403)]:
        found, headers, _ = ask("OPTIONS", url, {**question, "Origin": site})
        assert found == status, (site, found)
        assert headers["access-control-allow-origin"] == (site if status == 200 else None), site
    status, headers, body = ask("GET", url, {"Origin": SITE})
    assert (status, body) == (200, b"for pages")
    assert (headers["access-control-allow-origin"], headers["access-control-expose-headers"]) == (SITE, "etag")
    s3.delete_bucket_cors(Bucket="pages")
    refused("NoSuchCORSConfiguration", s3.get_bucket_cors, Bucket="pages")


def upload(post, name, content, **more):
    """Sends a form as a browser does, with the file last."""
    parts = [f'"{field}"\r\n\r\n{value}' for field, value in {**post["fields"], **more}.items()]
    parts.append(f'"file"; filename="{name}"\r\n\r\n{content}')
    body = "".join(f"--line\r\nContent-Disposition: form-data; name={part}\r\n" for part in parts) + "--line--\r\n"
    headers = {"Content-Type": "multipart/form-data; boundary=line"}
    status, headers, answer = ask("POST", post["url"], headers, body.encode())
    return status, headers, answer.decode()


def forms(s3):
    for version, signature in [("s3", "signature"), ("s3v4", "x-amz-signature")]:
        signer = client(config={"signature_version": version})
        about = {"acl": "private", "success_action_status": "201"}
        conditions = [{name: value} for name, value in about.items()] + [["content-length-range", 2, 20]]
        post = signer.generate_presigned_post("pages", "in/${filename}", about, conditions, ExpiresIn=600)
        status, headers, answer = upload(post, "ä b.txt", version)
        assert status == 201 and "<Key>in/ä b.txt</Key>" in answer, (status, answer)
        stored = s3.get_object(Bucket="pages", Key="in/ä b.txt")
        assert (stored["Body"].read(), stored["ETag"]) == (version.encode(), headers["etag"])
        for status, code, content, more in [
            (400, "EntityTooSmall", "1", {}),
            (400, "EntityTooLarge", "1" * 21, {}),
            (403, "AccessDenied", version, {"key": "out/a"}),
            (403, "AccessDenied", version, {"x-amz-meta-a": "b"}),
            (403, "SignatureDoesNotMatch", version, {signature: post["fields"][signature][::-1]}),
        ]:
            found, _, answer = upload(post, "refused", content, **more)
            assert found == status and code in answer, (version, more, found, answer)
        old = signer.generate_presigned_post("pages", "old", ExpiresIn=-60)
        status, _, answer = upload(old, "refused", "old")
        assert status == 403 and "expired" in answer, (status, answer)
        refused(404, s3.head_object, Bucket="pages", Key="in/refused")
        refused(404, s3.head_object, Bucket="pages", Key="old")


def unsigned(s3):
    """A form that nobody has signed can do what everybody may do."""
    post = {"url": f"{os.environ['AWS_ENDPOINT_URL'].rstrip('/')}/pages", "fields": {"key": "from/${filename}"}}
    for acl, status in [("private", 403), ("public-read-write", 204), ("private", 403)]:
        s3.put_bucket_acl(Bucket="pages", ACL=acl)
        found, _, answer = upload(post, acl, "hello")
        assert found == status and (status == 204 or "AccessDenied" in answer), (acl, found, answer)
    assert s3.get_object(Bucket="pages", Key="from/public-read-write")["Body"].read() == b"hello"
    refused(404, s3.head_object, Bucket="pages", Key="from/private")


if __name__ == "__main__":
    s3 = client()
    s3.create_bucket(Bucket="pages")
    s3.delete_public_access_block(Bucket="pages")
    step(pages, s3)
    step(forms, s3)
    step(unsigned, s3)
    report()
