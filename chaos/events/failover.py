"""The scenario `events-failover`."""

import http.client
import itertools
import os
import pathlib
import random
import time

import websockets.exceptions
from clients import DATA_DIR, Collector, cursor_now, dfsctl_watch, spawn, sse, until, websocket
from helpers import DFSCTL, dfsctl, dfsctl_json
from receiver import WebhookReceiver

CHANGES = int(os.environ["CHANGES"])
ROUNDS = max(2, CHANGES // 5000)
FILES = CHANGES // ROUNDS
draw = random.Random(os.environ["SEED"])


def resuming(stream, cursor):
    for gateway in itertools.cycle(["g1", "g2"]):
        try:
            for message in stream(f"/events/feed?after={cursor}", gateway=gateway):
                assert message.get("error", {}).get("code") != "cursor_expired", message
                yield from message.get("changes", [])
                cursor = message.get("cursor", cursor)
        except (OSError, http.client.HTTPException, websockets.exceptions.WebSocketException):
            time.sleep(0.2)


pathlib.Path("tree").mkdir()
for number in range(FILES):
    pathlib.Path(f"tree/{number}").write_text(str(number))
receiver = WebhookReceiver()
dfsctl("bucket create feed")
dfsctl("bucket notify feed --set all --target batched")
start = cursor_now("feed")
streams = [dfsctl_watch("dfs://feed/", start), resuming(sse, start), resuming(websocket, start)]
collectors = [Collector((change["version"], change["path"]) for change in stream) for stream in streams]

interrupted = 0
for number in range(ROUNDS):
    victims = [until("a leader", lambda: dfsctl_json("cluster status")["leader"]), f"g{number % 2 + 1}"]
    writer = spawn([DFSCTL, "put", "-r", "-T", "tree", f"dfs://feed/{number}/", "--output", "json"])
    collectors[0].at_least(number * FILES + draw.randint(1, FILES // 4))
    for victim in victims:
        dfsctl(f"dev kill {victim} --data-dir {DATA_DIR}")
    interrupted += len(collectors[0].items) < (number + 1) * FILES
    for victim in victims:
        dfsctl(f"dev start {victim} --data-dir {DATA_DIR}")
    writer.communicate()
    assert writer.returncode == 0

# A version is the position of its commit, so the listing gives the true order.
files = dfsctl_json("ls -r dfs://feed/")["entries"]
listed = sorted((file["version"], file["path"].removeprefix("dfs:/")) for file in files)
assert len(listed) == ROUNDS * FILES
for collector in collectors:
    assert collector.at_least(len(listed)) == listed
until("the webhook", lambda: len(receiver.events("feed")) >= len(listed))
assert [f"/feed/{key}" for _, key in receiver.events("feed")] == [path for _, path in listed]
repeated = sum(len(delivery.body["Records"]) for delivery in receiver.deliveries) - len(listed)
print(f"  {len(listed)} changes; {ROUNDS} leaders and gateways killed, {interrupted} with changes under way")
print(f"  the webhook got {repeated} changes again")
