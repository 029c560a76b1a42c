"""Parts of requests that the gateway once ignored, while it answered that all was well. Each is now done or refused.

The environment is that of walk.py.
"""

import re

from abuse import answer
from by_hand import signed, signed_url
from failures import report, step
from walk import client

BUCKET = "not-ignored"
FAILED = (412, "PreconditionFailed")


def content(s3, key):
    return s3.get_object(Bucket=BUCKET, Key=key)["Body"].read()


def condition_at_the_beginning(s3):
    """MinIO's library for Go sends the condition when it begins an upload in parts, and not when it completes it."""

    def beginning(condition):
        return signed("POST", f"/{BUCKET}/parts?uploads=", [condition])

    def begin(condition):
        status, _, body = beginning(condition).send()
        assert status == 200, body
        return {"Bucket": BUCKET, "Key": "parts", "UploadId": re.search("<UploadId>(.*)</UploadId>", body.decode())[1]}

    def complete(upload, body):
        part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=body)["ETag"]}
        return answer(lambda: s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]}))

    absent = ("if-none-match", "*")
    first, second = begin(absent), begin(absent)
    assert (complete(first, b"first"), complete(second, b"second")) == ((200, None), FAILED)
    assert answer(beginning(absent)) == FAILED
    same = ("if-match", s3.head_object(Bucket=BUCKET, Key="parts")["ETag"])
    third, fourth = begin(same), begin(same)
    assert (complete(third, b"third"), complete(fourth, b"fourth")) == ((200, None), FAILED)
    assert content(s3, "parts") == b"third"


def a_part_of_a_file(s3):
    def put(body, bytes_of_file):
        return answer(signed("PUT", f"/{BUCKET}/continued", [("content-range", f"bytes {bytes_of_file}")], body))

    assert put(b"whole", "0-4/5") == (200, None)
    assert [put(b"le", "3-4/5")[0], put(b"who", "0-2/5")[0], put(b"who", "0-2/*")[0]] == [400] * 3
    assert content(s3, "continued") == b"whole"


def dates_of_writes(s3):
    def since(year, method="PUT", body=b""):
        date = ("if-unmodified-since", f"Thu, 01 Jan {year} 00:00:00 GMT")
        return answer(signed(method, f"/{BUCKET}/dated", [date], body))

    s3.put_object(Bucket=BUCKET, Key="dated", Body=b"new")
    assert (since(2015), since(2015, "DELETE")) == (FAILED, (501, "NotImplemented"))
    elsewhere = ("if-unmodified-since", "Thu, 01 Jan 2015 00:00:00 +0100")
    assert answer(signed("PUT", f"/{BUCKET}/dated", [elsewhere]))[0] == 400
    assert content(s3, "dated") == b"new"
    assert since(2105, body=b"newer") == (200, None) and content(s3, "dated") == b"newer"


def names_of_downloads(s3):
    name = 'attachment; filename="résumé at 9.41\u202fAM.pdf"'
    s3.put_object(Bucket=BUCKET, Key="named", ContentDisposition=name)
    # Python takes the bytes of a header for ISO 8859-1.
    assert signed("HEAD", f"/{BUCKET}/named").send()[1]["content-disposition"].encode("latin-1").decode() == name


def an_empty_version_id(s3):
    s3.put_object(Bucket=BUCKET, Key="versioned", Body=b"current")
    assert answer(lambda: s3.delete_object(Bucket=BUCKET, Key="versioned", VersionId="")) == (400, "InvalidArgument")
    many = s3.delete_objects(Bucket=BUCKET, Delete={"Objects": [{"Key": "versioned", "VersionId": ""}]})
    assert [error["Code"] for error in many["Errors"]] == ["InvalidArgument"]
    assert content(s3, "versioned") == b"current"


def headers_in_a_url(s3):
    """The libraries of AWS for JavaScript put them there."""
    path = f"/{BUCKET}/by-url"
    put = signed_url("PUT", path, {"Content-Type": "image/png", "Cache-Control": "no-store"}, b"picture")
    assert answer(put.adding("content-type", "text/html")) == (200, None)
    found = s3.head_object(Bucket=BUCKET, Key="by-url")
    assert (found["ContentType"], found["CacheControl"]) == ("image/png", "no-store")
    s3.put_object(Bucket=BUCKET, Key="by-url", Body=b"picture", ChecksumAlgorithm="SHA1")
    assert "x-amz-checksum-sha1" in signed_url("GET", path, {"x-amz-checksum-mode": "ENABLED"}).send()[1]


def a_checksum_that_no_part_has(s3):
    upload = {"Bucket": BUCKET, "Key": "claimed"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"part")["ETag"]}

    def complete(**claim):
        return answer(lambda: s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{**part, **claim}]}))

    assert (complete(ChecksumSHA256="A" * 43 + "="), complete()) == ((400, "InvalidPart"), (200, None))


def encryption(s3):
    file = {"Bucket": BUCKET, "Key": "encrypted"}
    answers = [s3.put_object(**file, ServerSideEncryption="AES256"), s3.head_object(**file)]
    assert [one["ServerSideEncryption"] for one in answers] == ["AES256"] * 2

    def choose(algorithm):
        rules = {"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": algorithm}}]}
        return answer(lambda: s3.put_bucket_encryption(Bucket=BUCKET, ServerSideEncryptionConfiguration=rules))

    assert (choose("AES256"), choose("aws:kms")) == ((200, None), (501, "NotImplemented"))


def main():
    s3 = client()
    s3.create_bucket(Bucket=BUCKET)
    step(condition_at_the_beginning, s3)
    step(a_part_of_a_file, s3)
    step(dates_of_writes, s3)
    step(names_of_downloads, s3)
    step(an_empty_version_id, s3)
    step(headers_in_a_url, s3)
    step(a_checksum_that_no_part_has, s3)
    step(encryption, s3)
    report()


if __name__ == "__main__":
    main()
