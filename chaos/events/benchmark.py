"""Measures the delay from a put to 50 watchers, and the calls that idle watchers cause, on a development cluster."""

import resource
import time

from clients import ADDRESSES, Collector, changes_in, cursor_now, get, s3_client, sse

WATCHERS, PUTS, IDLE_WATCHERS, IDLE_SECONDS = 50, 200, 1000, 45
BUCKET = f"bench-events-{int(time.time())}"


def percentiles(seconds):
    ordered = sorted(seconds)
    return ", ".join(f"p{part} {1000 * ordered[len(ordered) * part // 100]:.0f} ms" for part in (50, 99))


def feed_calls():
    pages = (get(one["api"], "/metrics").read().decode() for name, one in ADDRESSES.items() if name.startswith("m"))
    lines = (line for page in pages for line in page.splitlines() if line.startswith("fs_grpc_requests_total"))
    return sum(int(line.split()[-1]) for line in lines if "/ListChanges" in line or "/AwaitChange" in line)


resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
s3 = s3_client()
s3.create_bucket(Bucket=BUCKET)
target = f"/events/{BUCKET}?after={cursor_now(BUCKET)}"
watchers = [Collector(time.monotonic() for _ in changes_in(sse(target))) for _ in range(WATCHERS)]
s3.put_object(Bucket=BUCKET, Key="warm-up")
for watcher in watchers:
    watcher.at_least(1)
begun, puts = [], []
for number in range(PUTS):
    begun.append(time.monotonic())
    s3.put_object(Bucket=BUCKET, Key=str(number))
    puts.append(time.monotonic() - begun[-1])
    time.sleep(0.1)
delays = [end - start for one in watchers for start, end in zip(begun, one.at_least(PUTS + 1)[1:], strict=True)]
print(f"put, start to response: {percentiles(puts)}")
print(f"start of the put to each of {WATCHERS} watchers: {percentiles(delays)}")

# One user gets seven eighths of a gateway's slots, so they are spread over two gateways.
for number in range(IDLE_WATCHERS - WATCHERS):
    stream = sse(f"/events/{BUCKET}", gateway=f"g{number % 2 + 1}")
    next(stream)
    watchers.append(Collector(stream))
before = feed_calls()
time.sleep(IDLE_SECONDS)
alive = sum(watcher.is_alive() for watcher in watchers)
print(f"{alive} idle watchers: {(feed_calls() - before) / IDLE_SECONDS:.1f} calls a second")
