"""The scenario `events-streams`."""

import json
import time

import botocore.auth
import botocore.awsrequest
import botocore.credentials
import websockets.exceptions
from clients import (
    ADDRESSES,
    ADMIN_KEY,
    PATIENCE,
    Collector,
    add_user,
    changes_in,
    cursor_now,
    get,
    mc,
    open_websocket,
    rest_changes,
    s3_client,
    sse,
    until,
    websocket,
)
from clients import dfsctl_watch as watch
from helpers import dfsctl
from s3_helpers import read_variables

s3 = s3_client()
WEB = ADDRESSES["g1"]["web"]
HOSTILE = 'in/a b+c%20"\n\ndata: {}\u202e\x1b[2J'


def all_clients_agree():
    s3.create_bucket(Bucket="feed")
    start = cursor_now("feed")
    target = f"/events/feed?prefix=in/&after={start}"
    streams = [changes_in(sse(target)), changes_in(websocket(target)), watch("dfs://feed/in/", start)]
    collectors = [Collector(stream) for stream in streams]
    etag = s3.put_object(Bucket="feed", Key="in/a", Body=b"x" * 50_000)["ETag"]
    s3.put_object(Bucket="feed", Key="out/secret")
    s3.put_object(Bucket="feed", Key=HOSTILE)
    s3.put_object_tagging(Bucket="feed", Key="in/a", Tagging={"TagSet": [{"Key": "k", "Value": "v"}]})
    dfsctl("mv dfs://feed/in/a dfs://feed/in/b")
    dfsctl("mv dfs://feed/out/secret dfs://feed/in/c")
    s3.delete_object(Bucket="feed", Key="in/b")

    changes = rest_changes(prefix="/feed/in/", after=start)[1]["changes"]
    assert [(one["kind"], one["cause"], one["path"].removeprefix("/feed/")) for one in changes] == [
        ("put", "write", "in/a"),
        ("put", "write", HOSTILE),
        ("attributes", "tag", "in/a"),
        ("delete", "rename", "in/a"),
        ("put", "rename", "in/b"),
        ("put", "rename", "in/c"),
        ("delete", "delete", "in/b"),
    ], changes
    assert (changes[0]["size"], changes[0]["etag"], changes[0]["writer"]) == (50_000, etag.strip('"'), "admin")
    for collector in collectors:
        seen = [{name: one[name] for name in changes[0]} for one in collector.at_least(len(changes))]
        assert seen == changes, (seen, changes)

    resumed = changes_in(sse(target, headers={"last-event-id": changes[2]["position"]}))
    assert Collector(resumed).at_least(4) == changes[3:]
    half_of_rename = collectors[2].items[3]["cursor"]
    assert changes[4] in rest_changes(prefix="/feed/in/", after=half_of_rename)[1]["changes"]
    text = dfsctl(f"watch dfs://feed/in/ --after {start} --once").stdout
    assert len(text.splitlines()) == len(changes) + 1 and not {"\x1b", "\u202e"} & set(text), text


def mc_watches():
    events = Collector(map(json.loads, mc("watch dfs/feed --prefix mc/ --suffix .jpg").stdout))
    # mc does not say when it is connected.
    until("mc", lambda: s3.put_object(Bucket="feed", Key="mc/first.jpg") and (events.items or not events.is_alive()))
    for key in ("other.jpg", "mc/other.txt", "mc/a b+c.jpg"):
        s3.put_object(Bucket="feed", Key=key)
    s3.delete_object(Bucket="feed", Key="mc/a b+c.jpg")

    def seen():
        assert all("events" in one for one in events.items), events.items
        named = [(one["events"]["type"], one["events"]["path"].split("/feed/")[1]) for one in events.at_least(1)]
        return [event for event in named if event[1] != "mc/first.jpg"]

    until("two events", lambda: len(seen()) >= 2)
    assert seen() == [("s3:ObjectCreated:Put", "mc/a b+c.jpg"), ("s3:ObjectRemoved:Delete", "mc/a b+c.jpg")], seen()


def bad_requests_are_refused():
    dfsctl("bucket share feed everyone --read")
    for target, key, headers, status in [
        ("/events/feed", None, {}, 401),
        ("/events/feed", ADMIN_KEY[:-4] + "AAAA", {}, 401),
        (f"/events/feed?access_token={ADMIN_KEY}", None, {}, 401),
        ("/events/absent", ADMIN_KEY, {}, 404),
        ("/events/feed?after=-1", ADMIN_KEY, {}, 400),
        ("/events/feed?prefix=" + "x" * 2000, ADMIN_KEY, {}, 400),
        ("/events/feed?after=1", ADMIN_KEY, {}, 410),
        (f"/events/feed?after={2**64 - 1}", ADMIN_KEY, {}, 410),
        ("/events/feed", ADMIN_KEY, {"upgrade": "websocket", "connection": "upgrade"}, 400),
    ]:
        assert (found := get(WEB, target, key, headers).status) == status, (target[:50], found)
    assert get(ADDRESSES["g1"]["s3"], "/feed?events=s3:ObjectCreated:*", None).status == 403
    expired = dfsctl("watch dfs://feed/ --after 1", code=None)
    assert expired.returncode != 0 and "list the files again" in expired.stderr, expired
    dfsctl("bucket unshare feed everyone")

    with open_websocket("/events/feed") as socket:
        # Frames are no HTTP, whatever bytes they have.
        assert all(socket.ping(bytes([byte]) * 125).wait(PATIENCE) for byte in range(40))
        try:
            socket.send("x" * 2000)
            assert not any(json.loads(socket.recv(PATIENCE))["changes"] for _ in range(5))
        except websockets.exceptions.ConnectionClosed:
            return
    raise AssertionError("a long message has not closed the socket")


def rights_are_checked_at_delivery():
    key, _ = add_user("ann")
    assert get(WEB, "/events/feed", key).status == 404
    before = cursor_now("feed")
    s3.put_object(Bucket="feed", Key="before")
    for revocation in ("bucket unshare feed ann", "user disable ann"):
        dfsctl("bucket share feed ann --read")
        assert rest_changes(key, prefix="/feed/", after=before)[0] == 410
        collectors = [Collector(stream("/events/feed", key)) for stream in (sse, websocket)]
        for collector in collectors:
            collector.at_least(1)
        s3.put_object(Bucket="feed", Key="allowed")
        until("the change", lambda each=collectors: all(any(changes_in(one.items)) for one in each))
        dfsctl(revocation)
        revoked = time.monotonic()
        s3.put_object(Bucket="feed", Key="forbidden")
        for collector in collectors:
            collector.join(PATIENCE)
            assert "error" in collector.items[-1] and not collector.is_alive(), (collector.items, collector.error)
            assert [one["path"] for one in changes_in(collector.items)] == ["/feed/allowed"]
        print(f"  {revocation}: the streams ended after {time.monotonic() - revoked:.1f} s")


def a_policy_for_one_level_gives_no_feed():
    _, bob = add_user("bob")
    variables = read_variables("bob.env")
    pair = botocore.credentials.Credentials(variables["AWS_ACCESS_KEY_ID"], variables["AWS_SECRET_ACCESS_KEY"])
    for condition, query, allowed in [
        ({"s3:prefix": "in/"}, "prefix=in%2F", True),
        ({"s3:prefix": "in/"}, "prefix=out%2F", False),
        ({"s3:delimiter": "/"}, "delimiter=%2F", False),
    ]:
        statement = {
            "Effect": "Allow",
            "Principal": {"AWS": "arn:aws:iam:::user/bob"},
            "Action": "s3:ListBucket",
            "Resource": "arn:aws:s3:::feed",
            "Condition": {"StringEquals": condition},
        }
        s3.put_bucket_policy(Bucket="feed", Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
        bob.list_objects_v2(Bucket="feed", Prefix="in/", Delimiter="/")
        target = f"/feed?events=s3%3AObjectCreated%3APut&{query}"
        request = botocore.awsrequest.AWSRequest("GET", f"https://{ADDRESSES['g1']['s3']}{target}")
        botocore.auth.S3SigV4Auth(pair, "s3", "us-east-1").add_auth(request)
        status = get(ADDRESSES["g1"]["s3"], target, None, request.headers).status
        assert (status == 200) == allowed, (query, status)


for step in [
    all_clients_agree,
    mc_watches,
    bad_requests_are_refused,
    rights_are_checked_at_delivery,
    a_policy_for_one_level_gives_no_feed,
]:
    step()
