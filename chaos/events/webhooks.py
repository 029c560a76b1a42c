"""The scenario `events-webhooks`."""

import pathlib

import botocore.exceptions
from clients import add_user, cursor_now, mc, rest_changes, s3_client, until
from helpers import dfsctl, dfsctl_json
from receiver import WebhookReceiver

PUT, DELETE = "s3:ObjectCreated:Put", "s3:ObjectRemoved:Delete"
RULE = {
    "Id": "pictures",
    "QueueArn": "arn:dfs:sqs::single:webhook",
    "Events": ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"],
    "Filter": {"Key": {"FilterRules": [{"Name": "prefix", "Value": "in/"}, {"Name": "suffix", "Value": ".jpg"}]}},
}
receiver, admin, expected = WebhookReceiver(), s3_client(), []
_, ann = add_user("ann")
ann.create_bucket(Bucket="photos")


def configure(*rules):
    configuration = {"QueueConfigurations": list(rules)}
    ann.put_bucket_notification_configuration(Bucket="photos", NotificationConfiguration=configuration)


def refusal(*rules):
    try:
        configure(*rules)
    except botocore.exceptions.ClientError as error:
        return error.response["Error"]["Message"]
    raise AssertionError(f"not refused: {rules}")


def put(key):
    admin.put_object(Bucket="photos", Key=key)
    expected.append((PUT, key))


def all_arrive():
    until(expected, lambda: len(receiver.events("photos")) >= len(expected))
    assert receiver.events("photos") == expected, receiver.events("photos")


def delivery_error():
    return dfsctl_json("bucket notify photos")["rules"][0]["error"] or ""


def users_name_only_targets_of_their_groups():
    assert "no notification target" in refusal(RULE)
    dfsctl("group add editors")
    dfsctl("group join editors ann")
    assert "no notification target" in refusal(RULE | {"QueueArn": "arn:dfs:sqs::batched:webhook"})
    assert "ARN" in refusal(RULE | {"QueueArn": "http://{}:{}/own".format(*receiver.socket.getsockname())})
    assert "--event put,delete" in refusal(RULE | {"Events": ["s3:ObjectAccessed:*"]})
    assert "32" in refusal(*(RULE | {"Id": str(number)} for number in range(33)))
    admin.put_object(Bucket="photos", Key="in/earlier.jpg")
    configure(RULE)
    assert ann.get_bucket_notification_configuration(Bucket="photos")["QueueConfigurations"] == [RULE]


def changes_are_filtered():
    for key in ("out/a.jpg", "in/a.txt"):
        admin.put_object(Bucket="photos", Key=key)
    put("in/a b+ü.jpg")
    admin.delete_object(Bucket="photos", Key="in/a b+ü.jpg")
    expected.append((DELETE, "in/a b+ü.jpg"))
    all_arrive()
    assert receiver.deliveries[0].headers["authorization"] == "Bearer token"


def a_failing_receiver_loses_nothing():
    receiver.faults, receiver.status = ["hang", 307], 500
    for number in range(5):
        put(f"in/{number}.jpg")
    until("the error", lambda: "500" in delivery_error())
    receiver.status = 200
    all_arrive()
    assert len({one.headers["webhook-id"] for one in receiver.deliveries if one.outcome != 200}) == 1
    assert {one.path for one in receiver.deliveries} == {"/single"}
    until("no error", lambda: not delivery_error())


def delivery_waits_for_the_rights_of_the_author():
    dfsctl("user disable ann")
    put("in/later.jpg")
    until("the pause", lambda: "may not list" in delivery_error())
    assert receiver.events("photos") == expected[:-1]
    dfsctl("user enable ann")
    all_arrive()


def mc_sets_rules():
    admin.create_bucket(Bucket="music")
    assert mc("event add dfs/music arn:minio:sqs::batched:webhook --event put,delete").wait() == 0
    assert "arn:minio:sqs::batched:webhook" in mc("event ls dfs/music").communicate()[0]
    admin.put_object(Bucket="music", Key="song")
    assert until("the song", lambda: receiver.events("music")) == [(PUT, "song")]
    assert mc("event rm dfs/music --force").wait() == 0
    assert dfsctl_json("bucket notify music")["rules"] == []


def changes_that_expire_undelivered_are_announced_as_a_gap():
    dfsctl("user disable ann")
    before, delivered = cursor_now("photos"), len(receiver.deliveries)
    admin.put_object(Bucket="photos", Key="in/expired.jpg")
    # These keys alone outgrow the feeds' budget of 4 MiB.
    pathlib.Path("filler").mkdir()
    for number in range(4300):
        pathlib.Path(f"filler/{number}").touch()
    dfsctl(f"put -r filler dfs://photos/{('x' * 199 + '/') * 5}")
    until("the trim", lambda: rest_changes(prefix="/photos/", after=before)[0] == 410)
    put("in/kept.jpg")
    dfsctl("user enable ann")
    all_arrive()
    first = receiver.deliveries[delivered].body
    assert (first["EventName"], first["Gap"]["bucket"], first["Records"]) == ("dfs:Gap", "photos", []), first
    assert int(first["Gap"]["after"]) <= int(before) < int(first["Gap"]["until"]), (first, before)


for step in [
    users_name_only_targets_of_their_groups,
    changes_are_filtered,
    a_failing_receiver_loses_nothing,
    delivery_waits_for_the_rights_of_the_author,
    mc_sets_rules,
    changes_that_expire_undelivered_are_announced_as_a_gap,
]:
    step()
