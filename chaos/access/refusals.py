"""A command that would give or leave access by the way is refused without its flag. Arguments name cases."""

import contextlib
import json
import os
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

from botocore.exceptions import ClientError
from helpers import DFSCTL, dfsctl, dfsctl_json, until
from own_cluster import own_cluster
from s3_helpers import connect, first_gateway

USAGE = 2
PORTS = {"s3": 19000, "console": 19001, "web": 19002}
ADDRESSES = ["--listen=127.0.0.1", *(f"--{name}-port={port}" for name, port in PORTS.items())]
STRONG = {"MINIO_ROOT_USER": "minioadmin", "MINIO_ROOT_PASSWORD": "seven ripe quinces"}


def s3(user=None):
    return first_gateway(Path(os.environ["DFSCTL_CONFIG"]).parent, user and f"{user}.s3.env")


def new_user(name):
    dfsctl(f"user add {name}")
    dfsctl(f"s3key create {name} --user {name}")
    return s3(name)


def new_bucket(name, owner=None):
    s3(owner).create_bucket(Bucket=name)
    s3(owner).put_object(Bucket=name, Key="pay", Body=b"secret")


def reads(client, bucket):
    try:
        return client.get_object(Bucket=bucket, Key="pay")["Body"].read() == b"secret"
    except ClientError:
        return False


def give(policy, holder, resource, owner="admin", effect="Allow"):
    statement = {"Effect": effect, "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{resource}"}
    Path("policy.json").write_text(json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    dfsctl(f"policy put {policy} policy.json --owner {owner}")
    dfsctl(f"policy attach {policy} {holder}")


def refused(line, *words):
    done = dfsctl(line, *words, code=None)
    assert done.returncode != 0, f"{line}: exit 0\n{done.stderr}"
    return done.stdout + done.stderr


@contextlib.contextmanager
def starting(folder, *options, **variables):
    """Yields the exit code of `dfsctl serve`, or None if it is ready, and what it has said."""
    log = Path(f"{folder}.log")
    command = [DFSCTL, "--output=json", "serve", folder, *ADDRESSES, *options]
    with (
        log.open("w") as file,
        subprocess.Popen(command, env=os.environ | variables, stdout=file, stderr=file) as serve,
    ):
        try:
            until("the greeting", lambda: serve.poll() is not None or '"s3_url"' in log.read_text())
            yield serve.poll(), log.read_text()
        finally:
            serve.terminate()


def does_not_start(why, **variables):
    folder = Path(tempfile.mkdtemp(dir=".")) / "disk"
    with starting(folder, **variables) as (code, said):
        assert code == USAGE and why in said, f"{variables}: exit {code}\n{said}"
    assert not folder.exists()


def a_new_owner_opens_a_bucket_only_with_consent():
    for name in ("leaver", "heir"):
        new_user(name)
    app, clerk = new_user("app"), new_user("clerk")
    dfsctl("group add clerks")
    dfsctl("group join clerks clerk")
    give("wide", "app", "hr*", owner="heir")
    give("own-name", "clerks", "${aws:username}/*", owner="heir")
    for bucket, reader, holder in [("hr-1", app, "app (policy wide)"), ("clerk", clerk, "clerks (policy own-name)")]:
        new_bucket(bucket, "leaver")
        said = refused(f"bucket set {bucket} --owner heir")
        assert holder in said and "--allow-shared" in said, said
        assert "new_readers" in refused(f"curl -X PATCH /buckets/{bucket} -d", '{"owner": "heir"}')
        assert not reads(reader, bucket) and dfsctl_json(f"bucket show {bucket}")["owner_name"] == "leaver"
    dfsctl("bucket set hr-1 --owner heir --allow-shared")
    dfsctl("curl -X PATCH /buckets/clerk -d", '{"owner": "heir", "allow_shared": true}')
    assert reads(app, "hr-1") and reads(clerk, "clerk")
    dfsctl("bucket set hr-1 --owner heir")


def a_new_owner_who_opens_nothing_needs_no_consent():
    for name in ("giver", "taker", "guest"):
        new_user(name)
    new_bucket("given", "giver")
    give("elsewhere", "guest", "given-2/*", owner="taker")
    give("only-denies", "guest", "*", owner="taker", effect="Deny")
    give("for-the-giver", "giver", "*", owner="taker")
    dfsctl("bucket set given --owner taker")


def a_detached_policy_does_not_stay_through_a_group():
    member = new_user("member")
    new_bucket("team")
    dfsctl("group add team")
    dfsctl("group join team member")
    give("team", "member", "team/*")
    dfsctl("policy attach team team")
    said = refused("policy detach team member")
    assert "group leave team member" in said and "--allow-inherited" in said, said
    assert dfsctl_json("policy detach team member --allow-inherited")["policies"] == [] and reads(member, "team")
    dfsctl("group leave team member")
    dfsctl("policy detach team member")
    assert not reads(member, "team")


def a_mirror_makes_files_more_readable_only_with_consent():
    new_bucket("site")
    with starting("standby", DFS_BUCKETS="site,plain") as (code, said):
        assert code is None, said
        config, credentials = "standby/metadata/dfsctl.toml", "standby/metadata/s3.env"
        standby = connect(Path(credentials))
        dfsctl(f"--config {config} bucket share site everyone --read")
        exposed = []
        for bucket, to, flag in [
            ("site", config, "--allow-shared"),
            ("plain", f"s3://plain --s3-credentials {credentials}", "--allow-plaintext"),
        ]:
            dfsctl(f"mirror site --to {to} --dry-run")
            done = dfsctl(f"mirror site --to {to}", code=None)
            if done.returncode == 0 or flag not in done.stderr or reads(standby, bucket):
                exposed.append(f"without {flag}: exit {done.returncode}, {done.stderr}")
                continue
            dfsctl(f"mirror site --to {to} {flag}")
            assert reads(standby, bucket)
        assert not exposed, exposed

        # A mirror that exists goes on without the flag: first by its copies alone, then by its checkpoint alone.
        with tempfile.TemporaryDirectory() as state:
            again = [DFSCTL, "mirror", "site", "--to=s3://plain", f"--s3-credentials={credentials}"]
            variables = os.environ | {"XDG_STATE_HOME": state}
            subprocess.run(again, env=variables, check=True)
            standby.delete_object(Bucket="plain", Key="pay")
            subprocess.run(again, env=variables, check=True)
            assert reads(standby, "plain")
        assert "--allow-plaintext" in refused(f"mirror site --to s3://plain/other --s3-credentials {credentials}")


def a_weak_root_password_needs_consent_once():
    weak = STRONG | {"MINIO_ROOT_PASSWORD": "minioadmin"}
    does_not_start("--allow-weak-password", **weak)
    does_not_start("--allow-weak-password", DFS_ROOT_USER="a-long-user-name", DFS_ROOT_PASSWORD="a-long-user-name")
    for options in (["--allow-weak-password"], []):
        with starting("weak", *options, **weak) as (code, said):
            assert code is None, said
    with starting("weak", **(weak | {"MINIO_ROOT_PASSWORD": "minio123"})) as (code, said):
        assert code == USAGE, said


def minios_limits_on_access_are_not_ignored():
    for name, value in [("MINIO_API_ROOT_ACCESS", "off"), ("MINIO_POLICY_PLUGIN_URL", "https://plugin.invalid")]:
        does_not_start(name, **STRONG, **{name: value})


def minios_closed_console_stays_closed():
    with starting("closed", **STRONG, MINIO_BROWSER="off", MINIO_API_ROOT_ACCESS="on") as (code, said):
        assert code is None, said
        connect(Path("closed/metadata/s3.env")).create_bucket(Bucket="works")
        with socket.socket() as browser:
            assert browser.connect_ex(("127.0.0.1", PORTS["console"])) != 0, "the console's port is open"


CASES = {
    case.__name__: case
    for case in [
        a_new_owner_opens_a_bucket_only_with_consent,
        a_new_owner_who_opens_nothing_needs_no_consent,
        a_detached_policy_does_not_stay_through_a_group,
        a_mirror_makes_files_more_readable_only_with_consent,
        a_weak_root_password_needs_consent_once,
        minios_limits_on_access_are_not_ignored,
        minios_closed_console_stays_closed,
    ]
}

if __name__ == "__main__":
    failed = False
    with own_cluster(gateways=1):
        for name in sys.argv[1:] or CASES:
            try:
                CASES[name]()
                print(f"  ok      {name}")
            except AssertionError as error:
                failed = True
                print(f"  FAILED  {name}: {error}")
    sys.exit(failed)
