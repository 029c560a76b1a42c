"""A Deny in a bucket, IAM, key or session policy stops each request that it names, or the policy is refused.

Arguments name cases.
"""

import itertools
import json
import os
import re
import sys
from fnmatch import fnmatchcase
from pathlib import Path
from urllib.parse import urlencode

from botocore.auth import HmacV1Auth, S3SigV4Auth, SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.httpsession import URLLib3Session
from helpers import dfsctl, dfsctl_json
from own_cluster import own_cluster
from s3_helpers import first_gateway, read_variables

ARN = "arn:aws:s3:::"
SOURCES = Path(__file__).resolve().parents[2] / "crates/s3-protocol/src"
TAGS = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>"
RETENTION = "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2099-01-01T00:00:00Z</RetainUntilDate></Retention>"
LIFECYCLE = (
    "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter><Prefix>none/</Prefix></Filter>"
    "<Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>"
)
CORS = (
    "<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule>"
    "</CORSConfiguration>"
)
WEBSITE = "<WebsiteConfiguration><IndexDocument><Suffix>i.html</Suffix></IndexDocument></WebsiteConfiguration>"
VERSIONING = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
LOCKING = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>"
ENCRYPTION = (
    "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm>"
    "</ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>"
)
PRIVATE = {"x-amz-acl": "private"}
# Each action with its requests: method and path, and perhaps a body or headers. B is the bucket.
REQUESTS = {
    "ListAllMyBuckets": ["GET /"],
    "CreateBucket": ["PUT /B-new"],
    "DeleteBucket": ["DELETE /B"],
    "HeadBucket": ["HEAD /B"],
    "ListBucket": ["GET /B", "GET /B?list-type=2", "HEAD /B", "GET /B?versions"],
    "ListBucketVersions": ["GET /B?versions"],
    "ListBucketMultipartUploads": ["GET /B?uploads"],
    "ListenBucketNotification": ["GET /B?events=s3%3AObjectCreated%3A%2A&ping=1"],
    "GetBucketAcl": ["GET /B?acl"],
    "PutBucketAcl": [("PUT /B?acl", PRIVATE)],
    "GetBucketOwnershipControls": ["GET /B?ownershipControls"],
    "PutBucketOwnershipControls": ["DELETE /B?ownershipControls"],
    "GetBucketPolicy": ["GET /B?policy"],
    "PutBucketPolicy": [("PUT /B?policy", "{}")],
    "DeleteBucketPolicy": ["DELETE /B?policy"],
    "GetBucketPolicyStatus": ["GET /B?policyStatus"],
    "GetBucketPublicAccessBlock": ["GET /B?publicAccessBlock"],
    "PutBucketPublicAccessBlock": ["DELETE /B?publicAccessBlock"],
    "GetBucketLocation": ["GET /B?location"],
    "GetBucketTagging": ["GET /B?tagging"],
    "PutBucketTagging": [("PUT /B?tagging", TAGS), "DELETE /B?tagging"],
    "GetBucketCORS": ["GET /B?cors"],
    "PutBucketCORS": [("PUT /B?cors", CORS), "DELETE /B?cors"],
    "DeleteBucketCors": ["DELETE /B?cors"],
    "GetBucketVersioning": ["GET /B?versioning"],
    "PutBucketVersioning": [("PUT /B?versioning", VERSIONING)],
    "GetBucketObjectLockConfiguration": ["GET /B?object-lock"],
    "PutBucketObjectLockConfiguration": [("PUT /B?object-lock", LOCKING)],
    "GetLifecycleConfiguration": ["GET /B?lifecycle"],
    "PutLifecycleConfiguration": [("PUT /B?lifecycle", LIFECYCLE), "DELETE /B?lifecycle"],
    "GetBucketNotification": ["GET /B?notification"],
    "PutBucketNotification": [("PUT /B?notification", "<NotificationConfiguration/>")],
    "GetAccelerateConfiguration": ["GET /B?accelerate"],
    "GetEncryptionConfiguration": ["GET /B?encryption"],
    "PutEncryptionConfiguration": [("PUT /B?encryption", ENCRYPTION), "DELETE /B?encryption"],
    "GetBucketLogging": ["GET /B?logging"],
    "GetReplicationConfiguration": ["GET /B?replication"],
    "PutReplicationConfiguration": ["DELETE /B?replication"],
    "GetBucketRequestPayment": ["GET /B?requestPayment"],
    "GetBucketWebsite": ["GET /B?website"],
    "PutBucketWebsite": [("PUT /B?website", WEBSITE)],
    "DeleteBucketWebsite": ["DELETE /B?website"],
    "PutBucketSettings": [("PUT /B?cors", CORS)],
    "GetObject": ["GET /B/a", "HEAD /B/a", "GET /B/a?versionId=OLD", ("PUT /B/c", {"x-amz-copy-source": "B/a"})],
    "GetObjectVersion": ["GET /B/a?versionId=OLD", "GET /B/a?versionId=NEW"],
    "PutObject": ["PUT /B/c", "POST /B/c?uploads", "PUT /B/up?partNumber=1&uploadId=UPLOAD"],
    "DeleteObject": ["DELETE /B/c", "DELETE /B/gone?versionId=GONE"],
    "DeleteObjectVersion": ["DELETE /B/gone?versionId=GONE"],
    "ListMultipartUploadParts": ["GET /B/up?uploadId=UPLOAD"],
    "AbortMultipartUpload": ["DELETE /B/up?uploadId=UPLOAD"],
    "GetObjectAcl": ["GET /B/a?acl", "GET /B/a?acl&versionId=OLD"],
    "GetObjectVersionAcl": ["GET /B/a?acl&versionId=OLD"],
    "PutObjectAcl": [("PUT /B/a?acl", PRIVATE)],
    "PutObjectVersionAcl": [("PUT /B/a?acl&versionId=OLD", PRIVATE)],
    "GetObjectTagging": ["GET /B/a?tagging"],
    "GetObjectVersionTagging": ["GET /B/a?tagging&versionId=OLD"],
    "PutObjectTagging": [("PUT /B/a?tagging", TAGS), ("PUT /B/c", {"x-amz-tagging": "a=b"})],
    "PutObjectVersionTagging": [("PUT /B/a?tagging&versionId=OLD", TAGS)],
    "DeleteObjectTagging": ["DELETE /B/a?tagging"],
    "DeleteObjectVersionTagging": ["DELETE /B/a?tagging&versionId=OLD"],
    "GetObjectAttributes": [("GET /B/a?attributes", {"x-amz-object-attributes": "ETag"})],
    "GetObjectVersionAttributes": [("GET /B/a?attributes&versionId=OLD", {"x-amz-object-attributes": "ETag"})],
    "GetObjectRetention": ["GET /B/held?retention"],
    "PutObjectRetention": [("PUT /B/held?retention", RETENTION)],
    "GetObjectLegalHold": ["GET /B/a?legal-hold"],
    "PutObjectLegalHold": [("PUT /B/a?legal-hold", "<LegalHold><Status>OFF</Status></LegalHold>")],
    "BypassGovernanceRetention": [("DELETE /B/held?versionId=HELD", {"x-amz-bypass-governance-retention": "true"})],
}
PATTERNS = ["Delete*", "Abort*", "Get*", "Put*", "List*", "*Website", "*Version*", "*"]
# A policy that names only one of these is refused. The other kinds do not know PutBucketSettings.
UNKNOWN_TO = {"bucket": {"ListAllMyBuckets", "CreateBucket"}}
EVERYTHING = {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}
KINDS = ["bucket", "user", "key", "session"]
NUMBERS = itertools.count()


def deny(action, *resources, **more):
    names = [name if ":" in name else f"s3:{name}" for name in action.split()]
    return {"Effect": "Deny", "Action": names, "Resource": [ARN + one for one in resources], **more}


def saved(*statements):
    Path("policy.json").write_text(json.dumps({"Version": "2012-10-17", "Statement": statements}))
    return "policy.json"


def new_key(user, *options, code=0):
    """None if it is refused."""
    label = f"key-{next(NUMBERS)}"
    if dfsctl(f"s3key create {label} --user {user}", *options, code=code).returncode:
        return None
    variables = read_variables(f"{label}.s3.env")
    return Credentials(variables["AWS_ACCESS_KEY_ID"], variables["AWS_SECRET_ACCESS_KEY"])


class Bucket:
    """A bucket with Object Lock, and a user who manages it and does not own it."""

    def __init__(self):
        self.name = self.user = f"denied-{next(NUMBERS)}"
        cluster = Path(os.environ["DFSCTL_CONFIG"]).parent
        self.s3, self.http = first_gateway(cluster), URLLib3Session(verify=str(cluster / "ca.pem"), timeout=20)
        self.s3.create_bucket(Bucket=self.name, ObjectLockEnabledForBucket=True)
        dfsctl(f"user add {self.user}")
        dfsctl(f"bucket share {self.name} {self.user} --manage")
        config = re.sub(r"(?m)^ca *=.*", f'ca = "{cluster}/ca.pem"', (cluster / "dfsctl.toml").read_text())
        config = re.sub(r"(?m)^api_key_file *=.*", f'api_key_file = "{self.user}.key"', config)
        Path(f"{self.user}.toml").write_text(config)
        self.key, self.is_attached = new_key(self.user), False
        self.ids = {"B": self.name, "OLD": self.put("a"), "NEW": self.put("a")}
        self.refill()

    def put(self, key, **more):
        return self.s3.put_object(Bucket=self.name, Key=key, Body=b"x", **more)["VersionId"]

    def refill(self):
        """What a request can remove."""
        self.ids["GONE"] = self.put("gone")
        self.ids["HELD"] = self.put("held", ObjectLockMode="GOVERNANCE", ObjectLockRetainUntilDate="2098-01-01")
        upload = self.send(self.key, "POST /B/up?uploads").text
        self.ids["UPLOAD"] = re.findall("<UploadId>(.*?)<", upload)[0]

    def send(self, credentials, request, signer=S3SigV4Auth, service="s3"):
        line, *parts = [request] if isinstance(request, str) else request
        body = next((part for part in parts if isinstance(part, str)), "")
        headers = next((part for part in parts if isinstance(part, dict)), {})

        def filled(text):
            return re.sub(r"\b(B|OLD|NEW|GONE|HELD|UPLOAD)\b", lambda found: self.ids[found[0]], text)

        method, path = filled(line).split()
        headers = {name: filled(value) for name, value in headers.items()}
        signed = AWSRequest(method, self.s3.meta.endpoint_url + path, headers, body.encode())
        signed.stream_output = "events=" in path
        signer(credentials, service, "us-east-1").add_auth(signed)
        response = self.http.send(signed.prepare())
        if signed.stream_output:
            response.raw.close()
        return response

    def is_denied(self, credentials, request, **more):
        return self.send(credentials, request, **more).status_code == 403

    def restrict(self, kind, *denies):
        """Returns the credentials that the Denies bind, or None if the policy is refused."""
        if kind == "bucket":
            file = saved(*({**one, "Principal": {"AWS": f"arn:aws:iam:::user/{self.user}"}} for one in denies))
            return None if dfsctl(f"bucket policy {self.name} --set {file}", code=None).returncode else self.key
        if kind == "user":
            if dfsctl(f"policy put {self.user} {saved(*denies)}", code=None).returncode:
                return None
            if not self.is_attached:
                dfsctl(f"policy attach {self.user} {self.user}")
            self.is_attached = True
            return self.key
        file = saved(EVERYTHING, *denies)
        if kind == "key":
            return new_key(self.user, "--policy", file, code=None)
        form = urlencode({"Action": "AssumeRole", "Version": "2011-06-15", "Policy": Path(file).read_text()})
        request = ("POST /", form, {"content-type": "application/x-www-form-urlencoded"})
        said = self.send(self.key, request, SigV4Auth, "sts").text
        if "MalformedPolicyDocument" in said:
            return None
        names = ("AccessKeyId", "SecretAccessKey", "SessionToken")
        return Credentials(*(re.findall(f"<{name}>(.*?)<", said)[0] for name in names))

    def release(self, kind):
        if kind == "bucket":
            self.s3.delete_bucket_policy(Bucket=self.name)
        elif kind == "user" and self.is_attached:
            dfsctl(f"policy detach {self.user} {self.user}")
            self.is_attached = False

    def dfsctl(self, line):
        return dfsctl(f"--config {self.user}.toml {line}", code=None)


def the_table_has_every_action():
    text = (SOURCES / "iam.rs").read_text() + (SOURCES / "policy_check.rs").read_text().split("struct ")[0]
    return sorted(set(re.findall(r'"s3:([A-Z]\w+)"', text)) ^ set(REQUESTS))


def every_action_and_pattern_binds():
    faults = []
    for kind in KINDS:
        bucket = Bucket()
        known = [name for name in REQUESTS if name not in UNKNOWN_TO.get(kind, {"PutBucketSettings"})]
        # A 403 must come from the Deny. DeleteBucket fails for another reason, because the bucket is not empty.
        allowed = bucket.key if kind in ("bucket", "user") else bucket.restrict(kind)
        for name in known:
            for request in REQUESTS[name]:
                if name != "CreateBucket" and bucket.is_denied(allowed, request):
                    faults.append(f"{kind}: {request} is denied without a Deny")
                if re.search("GONE|HELD|UPLOAD", str(request)):
                    bucket.refill()
        for pattern in [*REQUESTS, *PATTERNS]:
            named = [name for name in known if fnmatchcase(name, pattern)]
            credentials = bucket.restrict(kind, deny(pattern, "*"))
            if bool(credentials) != bool(named):
                faults.append(f"{kind}: a Deny of {pattern} is {'accepted' if credentials else 'refused'}")
            requests = [request for name in named for request in REQUESTS[name]] if credentials else []
            passed = [request for request in requests if not bucket.is_denied(credentials, request)]
            faults += [f"{kind}: a Deny of {pattern} does not stop {request}" for request in passed]
            if passed:
                bucket.release(kind)
                bucket.refill()
    return faults


def a_deny_stops_no_other_request():
    bucket, faults = Bucket(), []
    for kind in KINDS:
        parts = "Abort* ListMultipartUploadParts GetObjectRetention DeleteBucketWebsite"
        credentials = bucket.restrict(kind, deny(parts, bucket.name, f"{bucket.name}/up", f"{bucket.name}/a"))
        if not credentials:
            faults.append(f"{kind}: refused")
            continue
        others = ["GET /B/a", "PUT /B/up", "GET /B/held?retention", ("PUT /B?website", WEBSITE), "GET /B"]
        faults += [f"{kind}: {request}" for request in others if bucket.is_denied(credentials, request)]
        upload = re.findall("<UploadId>(.*?)<", bucket.send(credentials, "POST /B/up?uploads").text)[0]
        etag = bucket.send(credentials, (f"PUT /B/up?partNumber=1&uploadId={upload}", "x")).headers["etag"]
        part = f"<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>"
        complete = (f"POST /B/up?uploadId={upload}", f"<CompleteMultipartUpload>{part}</CompleteMultipartUpload>")
        if "<Error>" in bucket.send(credentials, complete).text:
            faults.append(f"{kind}: an upload cannot be completed")
        bucket.release(kind)
    return faults


def sigv2_does_not_get_past_a_deny():
    bucket, faults = Bucket(), []
    for kind in KINDS[:3]:
        credentials = bucket.restrict(kind, deny("GetObjectRetention", "*"))
        found = credentials and [
            bucket.is_denied(credentials, request, signer=HmacV1Auth)
            for request in ("GET /B/held?retention", "GET /B/held")
        ]
        faults += [f"{kind}: {found}"] if found != [True, False] else []
        bucket.release(kind)
    return faults


def slips_are_refused():
    bucket = Bucket()
    name = bucket.name
    resources = [f"{name}/hr/", f"{name}/hr/* ", f"/{name}/hr/*", f"s3://{name}/hr/*", f"{name.upper()}/hr/*", name]
    slips = [deny("GetObject", resource) for resource in resources]
    slips += [
        deny("*", name),
        deny("ListBucket", f"{name}/hr/*"),
        deny("s4:GetObject", f"{name}/*"),
        deny("GetObject", f"{name}/*", Condition={"Bool": {"aws:SecureTransport": "flase"}}),
        deny("GetObject", f"{name}/*", Condition={"StringLike": {"s3:prefix": "hr/*"}}),
        deny("ListBucket", name, Condition={"StringEquals": {"s3:prefix": "hr/*"}}),
        deny("ListBucket", name, Condition={"StringLike": {"s3:prefix": f"{name}/hr/*"}}),
        deny("GetObject ListBucket", name, "other", "other/*"),
    ]
    faults = []
    for kind in KINDS:
        faults += [f"{kind}: {slip}" for slip in slips if bucket.restrict(kind, slip)]
        if not bucket.restrict(kind, deny("GetObject", f"{name}/hr/", f"{name}/hr/*")):
            faults.append(f"{kind}: a folder's marker beside its objects is refused")
        bucket.release(kind)
    said = dfsctl(f"policy put slip {saved(slips[0])}", code=None).stderr
    return faults + ([] if f"write {ARN}{name}/hr/*" in said else [f"no way out: {said}"])


def bool_is_read_in_any_case():
    """This gateway has TLS."""
    bucket, faults = Bucket(), []
    for kind, value in itertools.product(KINDS[:3], ["True", "TRUE", "False"]):
        condition = {"Bool": {"aws:SecureTransport": value}}
        credentials = bucket.restrict(kind, deny("GetObject", f"{bucket.name}/*", Condition=condition))
        if bucket.is_denied(credentials, "GET /B/a") != (value != "False"):
            faults.append(f"{kind}: {value}")
        bucket.release(kind)
    return faults


def a_deny_binds_as_it_is_meant():
    bucket, faults = Bucket(), []
    name, objects = bucket.name, f"{bucket.name}/*"
    for key in ("hr/pay", "hr-public/a"):
        bucket.put(key)

    def only_if(operator, fact, value):
        return deny("GetObject", objects, Condition={operator: {fact: value}})

    for kind, (statement, closed, still_open) in itertools.product(
        KINDS,
        [
            (deny("GetObject", f"{name}/hr"), "hr/pay", "hr-public/a"),
            (deny("GetObject", f"{name}/hr//*"), "hr/pay", "hr-public/a"),
            (deny("GetObject", f"{name}/hr%2F*"), "hr/pay", "hr-public/a"),
            (deny("GetObjectVersion", objects), "a", None),
            (deny("GetObjectVersion*", objects), "a?versionId=OLD", "a"),
            (only_if("StringEquals", "aws:username", bucket.user.title()), "a", None),
            (only_if("StringEquals", "aws:userid", bucket.user), "a", None),
            (only_if("StringEquals", "aws:username", "another"), None, "a"),
            (only_if("IpAddress", "aws:SourceIp", "::ffff:127.0.0.0/104"), "a", None),
            (only_if("IpAddress", "aws:SourceIp", "::ffff:10.0.0.1"), None, "a"),
        ],
    ):
        credentials = bucket.restrict(kind, statement)
        for key, expected in [(closed, True), (still_open, False)]:
            if key and (not credentials or bucket.is_denied(credentials, f"GET /B/{key}") != expected):
                faults.append(f"{kind}: {key} under {statement}")
        if kind in KINDS[:2] and closed == "hr/pay" and not bucket.dfsctl(f"cat dfs://{name}/hr/pay").returncode:
            faults.append(f"{kind}: dfsctl reads hr/pay")
        bucket.release(kind)
    return faults


def a_denied_lock_is_not_shown():
    bucket, faults = Bucket(), []
    headers = {"GetObjectRetention": "x-amz-object-lock-mode", "GetObjectLegalHold": "x-amz-object-lock-legal-hold"}
    bucket.s3.put_object_legal_hold(Bucket=bucket.name, Key="held", LegalHold={"Status": "ON"})
    for kind, action in itertools.product(KINDS, headers):
        credentials = bucket.restrict(kind, deny(action, f"{bucket.name}/*"))
        if not credentials:
            faults.append(f"{kind}, {action}: refused")
            continue
        for method in ("HEAD", "GET"):
            response = bucket.send(credentials, f"{method} /B/held")
            shown = {name for name, header in headers.items() if header in response.headers}
            faults += [f"{kind}, {action}: {method} shows {shown}"] if shown != set(headers) - {action} else []
        if kind in KINDS[:2] and "hidden by a policy" not in bucket.dfsctl(f"stat dfs://{bucket.name}/held").stdout:
            faults.append(f"{kind}, {action}: dfsctl stat")
        bucket.release(kind)
    return faults


def a_deny_on_all_objects_closes_the_bucket():
    bucket, faults = Bucket(), []
    for kind in KINDS[1:]:
        credentials = bucket.restrict(kind, deny("*", f"{bucket.name}/*"))
        requests = ["GET /B", "GET /B?versions", ("PUT /B?lifecycle", LIFECYCLE), "DELETE /B?policy"]
        faults += [f"{kind}: {request}" for request in requests if not bucket.is_denied(credentials, request)]
        credentials = bucket.restrict(kind, deny("*", f"{bucket.name}/hr/*"))
        faults += [f"{kind}: a folder closes the bucket"] if bucket.is_denied(credentials, "GET /B") else []
        bucket.release(kind)
    return faults


def a_deny_binds_dfsctl():
    bucket, faults = Bucket(), []
    name = bucket.name
    for kind, action, resource, line in [
        ("user", "DeleteBucket*", name, f"bucket cors {name} --clear"),
        ("bucket", "DeleteBucket*", name, f"bucket cors {name} --clear"),
        ("bucket", "GetBucket*", name, f"bucket cors {name}"),
        ("user", "*", f"{name}/*", f"ls dfs://{name}/"),
        ("user", "ListAllMyBuckets", "*", "bucket ls"),
        ("bucket", "DeleteObject", f"{name}/*", f"rm dfs://{name}/gone --version GONE"),
        ("user", "Abort*", f"{name}/*", f"upload rm dfs://{name}/up"),
    ]:
        bucket.refill()
        line = line.replace("GONE", bucket.ids["GONE"]).replace("UPLOAD", bucket.ids["UPLOAD"])
        assert bucket.restrict(kind, deny(action, resource)), action
        denied = bucket.dfsctl(line)
        bucket.release(kind)
        allowed = bucket.dfsctl(line)
        if not denied.returncode or allowed.returncode:
            faults.append(f"{kind}, {action}: {line}: {denied.returncode}, and without the Deny {allowed.stderr}")
    findings = dfsctl_json("cluster check", code=None)
    return faults + (["a sound policy raises a finding"] if "deny_ineffective" in str(findings) else [])


CASES = {
    case.__name__: case
    for case in [
        the_table_has_every_action,
        every_action_and_pattern_binds,
        a_deny_stops_no_other_request,
        sigv2_does_not_get_past_a_deny,
        slips_are_refused,
        bool_is_read_in_any_case,
        a_deny_binds_as_it_is_meant,
        a_denied_lock_is_not_shown,
        a_deny_on_all_objects_closes_the_bucket,
        a_deny_binds_dfsctl,
    ]
}

if __name__ == "__main__":
    failed = False
    with own_cluster(gateways=1):
        for case in sys.argv[1:] or CASES:
            found = CASES[case]()
            failed |= bool(found)
            print(f"  {'FAILED' if found else 'ok':8}{case}" + "".join(f"\n      {fault}" for fault in found))
    sys.exit(failed)
