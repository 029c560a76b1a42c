"""boto3 clients from files of credentials, such as a cluster's s3.env."""

import json
import shlex
from pathlib import Path

import boto3
import botocore.config


def read_variables(file):
    return dict(word.split("=", 1) for word in shlex.split(Path(file).read_text(), comments=True) if "=" in word)


def connect(file, endpoint=None, region=None, ca=None, **config):
    """What is not given comes from the file. `config` has options of botocore."""
    variables = read_variables(file)
    return boto3.client(
        "s3",
        endpoint_url=endpoint or variables["AWS_ENDPOINT_URL"],
        region_name=region or variables["AWS_REGION"],
        verify=ca or variables.get("AWS_CA_BUNDLE"),
        aws_access_key_id=variables["AWS_ACCESS_KEY_ID"],
        aws_secret_access_key=variables["AWS_SECRET_ACCESS_KEY"],
        config=botocore.config.Config(proxies={}, **config),
    )


def first_gateway(data_dir, file=None):
    """A client of the development cluster in this folder. Without a file it is the administrator's."""
    cluster = json.loads((data_dir / "cluster.json").read_text())
    address = next(process["addresses"]["s3"] for process in cluster["processes"] if process["id"] == "g1")
    return connect(file or data_dir / "s3.env", f"https://{address}", "us-east-1", cluster["ca"])


def without_expect(s3):
    """After an empty PUT with the header Expect, boto3's next request to MinIO stalls."""
    s3.meta.events.register("before-sign.s3", lambda request, **_: request.headers.__delitem__("Expect"))
    return s3
