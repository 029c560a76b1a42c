# What the scenario `delta-lake` does after the lines in docs/guides/s3-clients.md.
# ruff: noqa: F821
import concurrent.futures
import pathlib
import time

WRITERS, COMMITS = 4, 6


def append(writer):
    for commit in range(COMMITS):
        if (writer, commit) == (0, 1):
            # The scenario kills the leader now. The other writers do not wait for that.
            pathlib.Path("writing").touch()
            while pathlib.Path("writing").exists():
                time.sleep(0.05)
        rows = pyarrow.table({"id": [1 + writer * COMMITS + commit]})
        retries = deltalake.CommitProperties(max_commit_retries=100)
        deltalake.write_deltalake("s3://lake/events", rows, mode="append", commit_properties=retries)


with concurrent.futures.ThreadPoolExecutor(WRITERS) as pool:
    list(pool.map(append, range(WRITERS)))

table = deltalake.DeltaTable("s3://lake/events")
# With pyarrow's engine, threads of Arrow may still hold Python objects when the interpreter ends, and then abort it.
found = sorted(table.to_pyarrow_table(engine="datafusion")["id"].to_pylist())
assert found == list(range(1 + WRITERS * COMMITS)), f"a commit is lost or doubled: {found}"
assert table.version() == WRITERS * COMMITS
