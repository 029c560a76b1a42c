"""The scenario serve-wrong-clock: `dfsctl serve` starts with a wrong clock, which is then set."""

import os
import shutil
import time
from pathlib import Path

from helpers import dfsctl, dfsctl_json, run, until
from served import S3_ERRORS, Ledger, Server, run_cases, serve

YEAR = 365 * 86_400
CLOCK = Path("clock").absolute()
FAKED = os.environ | {
    "LD_PRELOAD": str(next(Path("/usr").glob("lib*/**/faketime/libfaketimeMT.so.1"))),
    "FAKETIME_TIMESTAMP_FILE": str(CLOCK),
    "FAKETIME_NO_CACHE": "1",
    "FAKETIME_DONT_FAKE_MONOTONIC": "1",
}


def set_clock(offset):
    Path("clock.new").write_text(f"{offset:+}\n")
    Path("clock.new").rename(CLOCK)


def await_certificates(disk):
    """Those of the issuing CA come with its own."""
    chains = list(Path(disk, "metadata/servers").glob("*.pem"))
    until("a renewal", lambda: all(chain.read_text().count("BEGIN") == 2 for chain in chains))


def must_recover(disk, ledger):
    until("a put", lambda: not ledger.put(), seconds=30, tolerated=S3_ERRORS)
    until("a put of chunks", lambda: not ledger.put(), tolerated=S3_ERRORS)
    ledger.verify()
    await_certificates(disk)
    until("no problem", lambda: dfsctl("cluster check"), pause=0.5, tolerated=AssertionError)


def first_start():
    for disk, offset in [("ahead", 12 * YEAR), ("in-1970", 60 - int(time.time()))]:
        set_clock(offset)
        server = serve(disk, env=FAKED)
        ledger = Ledger(disk)
        await_certificates(disk)
        set_clock(0)
        must_recover(disk, ledger)
        assert Path(disk, "metadata/ca.pem").read_bytes() == Path("client-ca.pem").read_bytes()
        server.stop()


def later_start():
    disks = "a", "b", "c"
    server = serve(*disks)
    ledger = Ledger("a")
    ledger.put()
    server.stop()
    set_clock(3 * YEAR)
    server = serve(*disks, env=FAKED)
    await_certificates("a")
    set_clock(0)
    must_recover("a", ledger)
    server.stop()

    print("  the clock is set while the start waits for a quorum")
    for disk in "bc":
        Path(disk).rename(f"{disk}.away")
    set_clock(-7 * YEAR)
    server = Server(*disks, env=FAKED).says("waiting for the metadata servers")
    set_clock(0)
    for disk in "bc":
        Path(f"{disk}.away").rename(disk)
    server.says("Ready.")
    must_recover("a", ledger)
    server.stop()


def root_of_the_release():
    """Its root and its issuing CA begin at the time of the first start. `pki renew-root` makes such a root too."""
    set_clock(5 * YEAR)
    server = serve("old", "--kit", "kit", env=FAKED)
    server.stop()
    dfsctl("pki renew-root kit", env=FAKED)
    server = serve("old", "--kit", "kit", env=FAKED)
    dfsctl("pki rotate-issuer kit", env=FAKED)
    shutil.copy("kit/ca.pem", "former.pem")
    set_clock(0)
    server.says("to all S3 and HTTP clients")
    until("the new root", lambda: Path("old/metadata/ca.pem").read_bytes() != Path("former.pem").read_bytes())
    must_recover("old", Ledger("old"))
    run("cmp", "kit/ca.pem", "old/metadata/ca.pem")
    assert dfsctl_json("pki check-kit kit")["recorded"]
    server.stop()


run_cases(first_start, later_start, root_of_the_release)
