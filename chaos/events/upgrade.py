"""The scenario `events-upgrade`. The cluster runs the programs in CHAOS_FORMER_PROGRAMS when it begins."""

import os
import subprocess

import operations
import urllib3
from clients import CLUSTER, DATA_DIR, s3_client, until
from helpers import DFSCTL, dfsctl_json
from receiver import WebhookReceiver

FORMER_DFSCTL = f"{os.environ['CHAOS_FORMER_PROGRAMS']}/dfsctl"
PUT, DELETE = "s3:ObjectCreated:Put", "s3:ObjectRemoved:Delete"
# `old` and `new` are two versions of one key. Deleting `new` makes `old` current again.
AS_PUTS = [(PUT, "form"), (PUT, "copy"), (PUT, "old"), (PUT, "new"), (PUT, "old")]
BY_OPERATION = [
    ("s3:ObjectCreated:Post", "form"),
    ("s3:ObjectCreated:Copy", "copy"),
    (PUT, "old"),
    (PUT, "new"),
    (DELETE, "new"),
]
FORMER_LEVEL = dfsctl_json("cluster feature-level")["feature_level"]
ONLY_PUTS = [(PUT, "old"), (PUT, "new")]
# From level 10 on events name the operation, except for a rule for puts that was stored before.
SINGLE, BATCHED = (AS_PUTS, AS_PUTS) if FORMER_LEVEL < 10 else (ONLY_PUTS, BY_OPERATION)
receiver = WebhookReceiver()


def rule(target, *events):
    return {"Id": target, "QueueArn": f"arn:dfs:sqs::{target}:webhook", "Events": list(events)}


def configure(rules):
    configuration = {"QueueConfigurations": rules}
    s3_client().put_bucket_notification_configuration(Bucket="stored", NotificationConfiguration=configuration)


def restart(server, program):
    for verb in ("stop", "start"):
        subprocess.run([program, "dev", verb, server, "--data-dir", DATA_DIR], check=True, stdout=subprocess.DEVNULL)


def expect(step, **events_by_target):
    s3 = s3_client()
    operations.post_form(s3, urllib3.PoolManager(ca_certs=CLUSTER["ca"]), "stored", f"{step}/form")
    s3.copy_object(Bucket="stored", Key=f"{step}/copy", CopySource=f"stored/{step}/form", ChecksumAlgorithm="SHA256")
    file = {"Bucket": "stored", "Key": f"{step}/file"}
    old, new = (s3.put_object(**file)["VersionId"] for _ in range(2))
    s3.put_object_tagging(**file, VersionId=old, Tagging=operations.TAGS)
    s3.delete_object(**file, VersionId=new)
    s3.put_object(Bucket="stored", Key=f"{step}/end")

    def arrived(target):
        events, bodies = {}, [one.body for one in list(receiver.deliveries) if one.path == target]
        for record in (record for body in bodies for record in body["Records"]):
            folder, name = record["s3"]["object"]["key"].split("/")
            if folder == step:
                name = {old: "old", new: "new"}.get(record["s3"]["object"]["versionId"], name)
                events[record["s3"]["object"]["sequencer"], record["eventName"]] = (record["eventName"], name)
        return list(events.values()) if (PUT, "end") in events.values() else None

    for target, wanted in events_by_target.items():
        found = until(f"{step} at {target}", lambda path=f"/{target}": arrived(path))
        assert found[:-1] == wanted, (step, target, found)


def raise_level():
    subprocess.run([DFSCTL, "cluster", "feature-level", "raise"], check=False, capture_output=True)
    return dfsctl_json("cluster feature-level")["feature_level"] > max(FORMER_LEVEL, 9)


s3_client().create_bucket(Bucket="stored")
s3_client().put_bucket_versioning(Bucket="stored", VersioningConfiguration={"Status": "Enabled"})
configure([rule("single", PUT), rule("batched", "s3:ObjectCreated:*", "s3:ObjectRemoved:*")])
expect("former", single=SINGLE, batched=BATCHED)

for server in ("m1", "m2", "g1"):
    restart(server, DFSCTL)
# If it leads, it hands the lead to a new member.
restart("m3", FORMER_DFSCTL)
expect("mixed", single=SINGLE, batched=BATCHED)

restart("m3", DFSCTL)
until("a higher feature level", raise_level)
expect("raised", single=SINGLE, batched=BY_OPERATION)

stored = s3_client().get_bucket_notification_configuration(Bucket="stored")["QueueConfigurations"]
configure([rule("aws", PUT), *stored])
expect("written-back", single=SINGLE, batched=BY_OPERATION, aws=ONLY_PUTS)
