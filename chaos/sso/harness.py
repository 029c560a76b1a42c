"""What all programs need: requests to chaos/src/scenarios/sso.rs, dfsctl on a user's machine, and boto3."""

import json
import os
import subprocess
import sys
import time
from pathlib import Path

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

ROLE = "arn:aws:iam::000000000000:role/distribute"


class Refusal(Exception):
    """An error of the SDK or of a command."""


def say(text):
    print(f"  {text}", file=sys.stderr)


def request(name, **fields):
    print(json.dumps({name: fields}), flush=True)
    response = json.loads(input())
    if "error" in response:
        raise Refusal(response["error"])
    return response


def start_cluster(settings, members):
    file = Path("providers.toml").resolve()
    file.write_text(settings, encoding="utf-8-sig", newline="\r\n")
    cluster = request("start", providers_file=str(file), members=members)
    os.environ.update({name: cluster["s3"][name] for name in ("AWS_ENDPOINT_URL", "AWS_REGION", "AWS_CA_BUNDLE")})
    os.environ.update(DFS_DATA_DIR=cluster["data_dir"], DFSCTL_CONFIG=f"{cluster['data_dir']}/dfsctl.toml")
    dfsctl("group add designers")


def secret_file(name, secret):
    Path(name).touch(0o600)
    Path(name).write_text(f"{secret}\r\n", encoding="utf-8-sig")


def begin(provider, device=False, reauthenticate=False, return_to=""):
    return request("begin", provider=provider, device=device, reauthenticate=reauthenticate, return_to=return_to)


def finish(begun, callback_url):
    return request("finish", sealed_login=begun["sealed_login"], callback_url=callback_url)


def spawn(words, env):
    return subprocess.Popen(
        words, env=env, text=True, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE
    )


def output(process):
    printed, errors = process.communicate()
    if process.returncode:
        raise Refusal(f"{process.args}: {errors}")
    return printed


def spawn_dfsctl(line, machine="admin"):
    """Each machine has its own session. Without one, dfsctl uses the administrator's key."""
    state = {"XDG_STATE_HOME": str(Path(f"state-{machine}").resolve())}
    return spawn(["dfsctl", *line.split(), "--output", "json"], os.environ | state)


def dfsctl(line, machine="admin"):
    return json.loads(output(spawn_dfsctl(line, machine)))


class DeviceLogin:
    """A running `dfsctl login --sso`."""

    def __init__(self, provider, machine, flags=""):
        self.machine = machine
        self.process = spawn_dfsctl(f"login --sso --provider {provider} {flags}", machine)

    def __enter__(self):
        prompt = json.loads(self.process.stderr.readline())
        if "error" in prompt:
            raise Refusal(prompt)
        self.url, self.code = prompt["verification_uri"], prompt["user_code"]
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    def user(self):
        output(self.process)
        return dfsctl("user whoami", self.machine)


def refused(why, call, *args, **kwargs):
    try:
        result = call(*args, **kwargs)
    except (Refusal, ClientError) as error:
        assert why in str(error), f"expected {why!r} for {(args, kwargs)!s:.300}, got: {error}"
    else:
        raise AssertionError(f"expected {why!r} for {(args, kwargs)!s:.300}, got: {result}")


def until(call, *args, **kwargs):
    deadline = time.monotonic() + 90
    while True:
        try:
            return call(*args, **kwargs)
        except (Refusal, ClientError, AssertionError, OSError):
            if time.monotonic() > deadline:
                raise
            time.sleep(0.5)


def s3_client(credentials, signature="s3v4"):
    return boto3.client(
        "s3",
        aws_access_key_id=credentials["AccessKeyId"],
        aws_secret_access_key=credentials["SecretAccessKey"],
        aws_session_token=credentials["SessionToken"],
        config=Config(signature_version=signature),
    )
