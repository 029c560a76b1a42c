"""One list of S3 operations, for any server. Each case gets a new bucket.

What makes events only at MinIO or only here is in `parity.py`.
"""

import urllib3

TAGS = {"TagSet": [{"Key": "k", "Value": "v"}]}
DESCRIBED = {"ContentType": "image/png", "Metadata": {"colour": "red", "two-words": "a b"}, "CacheControl": "no-cache"}


def post_form(s3, http, bucket, key):
    fields = {"Content-Type": "text/html", "x-amz-meta-by": "form"}
    form = s3.generate_presigned_post(bucket, key, fields, [{name: value} for name, value in fields.items()])
    body, content_type = urllib3.encode_multipart_formdata(form["fields"] | {"file": ("page", b"<p>")})
    response = http.request("POST", form["url"], body=body, headers={"content-type": content_type})
    assert response.status == 204, response.data


def writes(s3, http, bucket, random):
    for size in (0, 5, random.randrange(100_000, 300_000)):
        s3.put_object(Bucket=bucket, Key=f"size/{size}", Body=random.randbytes(size), **DESCRIBED)
    s3.put_object(Bucket=bucket, Key="plain", Body=b"1", ContentType="application/octet-stream")
    for key in ["a b+c%20ü/&=?#~*.jpg", "folder/", "".join(random.choices("ab +%&é'(!", k=12)) + "x"]:
        s3.put_object(Bucket=bucket, Key=key, ContentType="text/plain")
    post_form(s3, http, bucket, "form")
    s3.copy_object(Bucket=bucket, Key="copy", CopySource=f"{bucket}/size/5")
    s3.copy_object(
        Bucket=bucket, Key="copy", CopySource=f"{bucket}/copy", MetadataDirective="REPLACE", ContentType="text/csv"
    )
    upload = {"Bucket": bucket, "Key": "parts"}
    upload["UploadId"] = s3.create_multipart_upload(**upload, **DESCRIBED)["UploadId"]
    part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"part")["ETag"]}
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})


def deletes(s3, _http, bucket, _random):
    for key in "abc":
        s3.put_object(Bucket=bucket, Key=key, Body=b"1", **DESCRIBED)
    s3.delete_object(Bucket=bucket, Key="a")
    s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "b"}, {"Key": "c"}]})


def versions(s3, _http, bucket, _random):
    file = {"Bucket": bucket, "Key": "file"}
    s3.put_object(**file, Body=b"null", **DESCRIBED)
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    ids = [s3.put_object(**file, Body=b"v" * size, **DESCRIBED)["VersionId"] for size in range(1, 5)]
    s3.delete_object(**file, VersionId=ids[3])
    s3.delete_object(**file, VersionId=ids[0])
    s3.delete_object(**file, VersionId="null")
    s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "file", "VersionId": ids[1]}]})
    s3.delete_object(**file, VersionId=ids[2])
    s3.put_object(**file, Body=b"covered", **DESCRIBED)
    s3.delete_object(**file)
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Suspended"})
    s3.put_object(**file, Body=b"suspended", **DESCRIBED)
    s3.delete_object(**file)


def attributes(s3, _http, bucket, _random):
    file = {"Bucket": bucket, "Key": "file"}
    old, _ = (s3.put_object(**file, Body=body, **DESCRIBED)["VersionId"] for body in (b"old", b"newer"))
    s3.put_object_tagging(**file, Tagging=TAGS)
    s3.put_object_tagging(**file, Tagging=TAGS, VersionId=old)
    s3.delete_object_tagging(**file)
    s3.put_object_retention(**file, Retention={"Mode": "GOVERNANCE", "RetainUntilDate": "2099-01-01T00:00:00Z"})
    s3.put_object_legal_hold(**file, LegalHold={"Status": "ON"})


CASES = {case.__name__: case for case in (writes, deletes, versions, attributes)}
