"""The scenario bench-cluster: what `dfsctl bench cluster` reports, and what it leaves behind."""

import os
import re
import signal
import socket
import subprocess
from pathlib import Path

from helpers import DFSCTL, dfsctl, dfsctl_json, until
from mock_s3 import MockS3
from s3_helpers import connect, read_variables
from served import BUCKET, run_cases, serve

ROWS = "put-4k-1,get-4k-40,mix-20k-4,put-3m-2-slow2,get-600k-2-paused2"
CREDENTIALS = {"AWS_ACCESS_KEY_ID": "mock", "AWS_SECRET_ACCESS_KEY": "mock"}

server = serve("disk")
s3 = connect("disk/metadata/s3.env")
# The other benchmarks use this bucket and this prefix.
s3.create_bucket(Bucket="bench")
s3.put_object(Bucket="bench", Key="rows/mine", Body=b"mine")


def assert_nothing_is_left():
    assert {bucket["Name"] for bucket in s3.list_buckets()["Buckets"]} == {BUCKET, "bench"}
    assert s3.get_object(Bucket="bench", Key="rows/mine")["Body"].read() == b"mine"

    def is_purged():
        status = dfsctl_json("cluster status")
        # Garbage collection keeps chunks that no file has for a while.
        left = status["files"], status["kept_bytes"], status["uploads"], status["chunks"] - status["trash_chunks"]
        assert left == (1, 0, 0, 0), left
        return True

    until("the purge of the trash", is_purged, seconds=30, tolerated=AssertionError)


def start(rows):
    """Returns the process and its bucket, once that has objects."""
    command = [DFSCTL, "bench", "cluster", "--seconds", "600", "--space", "256M", "--row", rows]
    process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    bucket = next(found[0] for line in process.stderr if (found := re.search(r"dfs-bench-\w+", line)))
    next(line for line in process.stderr if line.startswith("[1/"))
    until("objects of the benchmark", lambda: s3.list_objects_v2(Bucket=bucket)["KeyCount"])
    return process, bucket


def on_mock(mock, options, code):
    return dfsctl_json(f"bench cluster --endpoint {mock.url} {options}", code=code, env=os.environ | CREDENTIALS)


def a_new_server_is_measured_and_the_table_can_be_posted():
    done = dfsctl(f"bench cluster --seconds 0.2 --space 200M --row {ROWS}")
    assert done.stderr.index("at most 200.00 MiB") < done.stderr.index("[1/5]") < done.stderr.index("[5/5]")
    rows = [line.split("|") for line in done.stdout.splitlines() if line.startswith("|")][2:]
    assert len(rows) == 5 and all(float(row[3]) > 0 and int(row[7]) == 0 for row in rows), done.stdout
    assert dfsctl("--version").stdout.split()[1] in done.stdout and " cores " in done.stdout, done.stdout
    private = [*read_variables("disk/metadata/s3.env").values(), "localhost", "127.0.0.1"]
    assert not [word for word in private if word in done.stdout], done.stdout
    assert socket.gethostname() not in done.stdout.split(), done.stdout
    assert_nothing_is_left()


def signals_leave_no_object_version_or_trash():
    cases = {signal.SIGINT: "mix-20k-4", signal.SIGTERM: "put-40k-1-slow2", signal.SIGHUP: "put-1k-4"}
    for number, rows in cases.items():
        process, bucket = start(rows)
        if number == signal.SIGINT:
            s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
            until("delete markers", lambda name=bucket: s3.list_object_versions(Bucket=name).get("DeleteMarkers"))
        if number == signal.SIGHUP:
            # As with a terminal that has closed, nothing can be printed.
            process.stderr.close()
        process.send_signal(number)
        assert process.wait(60) == 130
        assert_nothing_is_left()


def a_foreign_object_stays_and_is_named():
    process, bucket = start("put-1k-1")
    s3.put_object(Bucket=bucket, Key="rows/foreign", Body=b"foreign")
    process.terminate()
    said = process.stderr.read()
    assert process.wait() == 1 and f"{bucket} was not removed" in said and "rows/foreign" in said, said
    assert "--force" not in said, said
    assert [entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket)["Contents"]] == ["rows/foreign"]
    s3.delete_object(Bucket=bucket, Key="rows/foreign")
    s3.delete_bucket(Bucket=bucket)
    dfsctl("bucket purge", bucket)


def what_cannot_work_is_refused_before_anything_is_stored():
    assert "give --space" in dfsctl("bench cluster --space 1M", code=2).stderr
    assert "that are free" in dfsctl("bench cluster --space 1000T", code=1).stderr
    Path("wrong.env").write_text(Path("disk/metadata/s3.env").read_text().replace("ACCESS_KEY=", "ACCESS_KEY=x"))
    assert "SignatureDoesNotMatch" in dfsctl("bench cluster --env wrong.env", code=1).stderr
    elsewhere = os.environ | {"AWS_ENDPOINT_URL": "http://127.0.0.1:1"}
    assert "names another server" in dfsctl("bench cluster", code=2, env=elsewhere).stderr
    untrusting = os.environ | CREDENTIALS
    said = dfsctl("bench cluster --endpoint https://localhost:9000", code=1, env=untrusting).stderr
    assert "AWS_CA_BUNDLE" in said, said
    assert_nothing_is_left()


def refusals_are_counted_and_the_space_is_kept():
    def fault(operation, number):
        return operation == "PUT object" and {3: "SlowDown", 4: "SlowDown", 7: "InternalError"}.get(number % 10)

    mock = MockS3(fault)
    report = on_mock(mock, "--seconds 600 --space 2M --row put-64k-2,mix-64k-2", 1)
    puts, mix = report["results"]
    assert puts["slow_downs"] + mix["slow_downs"] == mock.faults["SlowDown"] > 0, report
    assert puts["errors"] + mix["errors"] == mock.faults["InternalError"] > 0, report
    succeeded = sum(count for name, count in mock.requests.items() if name.endswith("object")) - mock.faults.total()
    assert puts["requests"] + mix["requests"] == succeeded + mock.requests["list of a folder"], (report, mock.requests)
    assert puts["cut_short"] and 1 << 20 < mock.stored_bytes <= 2 << 20, (report, mock.stored_bytes)
    assert report["complete"] and not mock.buckets, report

    reference = (Path(__file__).parents[2] / "docs/reference/dfsctl.md").read_text()
    for name, value in (("`bench cluster`", report), ("WORKLOAD", puts)):
        fields = re.search(rf"^\| {name} \| ([^;|]*)", reference, re.MULTILINE)[1]
        assert {field.partition("[")[0] for field in fields.split()} == set(value), name


def wrong_content_and_a_failing_server_end_the_run_and_leave_nothing():
    for fault, first, code in (("Corrupt", 20, 7), ("InternalError", 1, 1)):
        mock = MockS3(lambda name, number, fault=fault, first=first: name == "GET object" and number >= first and fault)
        report = on_mock(mock, "--seconds 600 --space 600K --row put-1k-2,get-1k-2", code)
        assert (len(report["results"]), report["complete"], report["left_bucket"]) == (1, False, None), report
        assert not mock.buckets


def a_bucket_in_the_host_name_is_refused():
    """All paths were objects of that bucket, and stayed there."""
    mock = MockS3(lambda operation, _: operation == "GET bucket" and "NoSuchKey")
    on_mock(mock, "--seconds 0.1 --row put-1k-1", 1)
    assert set(mock.requests) == {"GET bucket"}, mock.requests


def a_bucket_that_cannot_be_removed_is_named():
    """Any status 404 counted as a removed bucket."""
    mock = MockS3(lambda operation, _: operation == "DELETE bucket" and "NoSuchKey")
    report = on_mock(mock, "--seconds 0.1 --row put-1k-1", 1)
    assert mock.buckets == {report["left_bucket"]: {}}, report


run_cases(
    a_new_server_is_measured_and_the_table_can_be_posted,
    signals_leave_no_object_version_or_trash,
    a_foreign_object_stays_and_is_named,
    what_cannot_work_is_refused_before_anything_is_stored,
    refusals_are_counted_and_the_space_is_kept,
    wrong_content_and_a_failing_server_end_the_run_and_leave_nothing,
    a_bucket_in_the_host_name_is_refused,
    a_bucket_that_cannot_be_removed_is_named,
)
server.stop()
