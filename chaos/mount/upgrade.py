"""Today's mount on a cluster that a former release has made, and whose servers run when the script begins."""

import errno
import os
from pathlib import Path

import databases
from helpers import dfsctl_json, run
from locking import Program, count_on_all, is_free
from mount_cases import fails_with, main, until

FIRST_LEVEL_WITH_MOUNTS, LOCKS_LEVEL = 10, 11


def feature_level():
    return dfsctl_json("cluster feature-level")["feature_level"]


def use(case, ours, theirs, name):
    """What works at each level."""
    folder = ours / f"{name}-new"
    folder.mkdir()
    (folder / "file").write_bytes(b"old")
    run("sed", "-i", "s/old/new/", folder / "file")
    with (folder / "file").open("ab") as file:
        file.write(b", more")
    (folder / "file").chmod(0o600)
    (folder / "counter").write_bytes(b"0")
    total = count_on_all(case, [folder / "counter"], 3)
    databases.create(folder / "db")
    rows = databases.insert_on_all(case, [folder / "db"], 2)
    folder.rename(ours / name)
    assert (theirs / name / "file").read_bytes() == b"new, more"
    assert (theirs / name / "file").stat().st_mode & 0o777 == 0o600
    assert (theirs / name / "counter").read_bytes() == b"%d" % total
    assert databases.names_in(theirs / name / "db") == rows
    assert sorted(os.listdir(theirs / name)) == ["counter", "db", "file"]


def use_below_level(case, ours, theirs, name):
    use(case, ours, theirs, name)
    if feature_level() >= LOCKS_LEVEL:
        return
    holder = Program(case)
    file = holder.hold(ours / name / "file")
    assert not is_free(ours / name / "file") and is_free(theirs / name / "file")
    holder(os.close, file)
    with fails_with(errno.EXDEV):
        (ours / "large").rename(ours / "moved")


def mounts_through_upgrade(case):
    if feature_level() < FIRST_LEVEL_WITH_MOUNTS:
        print("          that release has no mount")
        return
    Path("large").mkdir()
    for number in range(1100):
        Path("large", str(number)).touch()
    dfsctl_json("put -r -T large", f"{case.source}/large")
    ours, theirs = case.mount("a", "--config", case.writer()).path, case.mount("b").path
    use_below_level(case, ours, theirs, "former-servers")
    dfsctl_json("dev down")
    dfsctl_json("dev up --detach")
    use_below_level(case, ours, theirs, "former-level")

    latest = dfsctl_json("cluster feature-level")["feature_level_supported"]
    while feature_level() < max(latest, LOCKS_LEVEL):
        until("the next level", lambda: dfsctl_json("cluster feature-level raise"))
    holder, name = Program(case), "former-level/file"

    def excludes():
        file = holder.hold(ours / name)
        is_excluded = not is_free(theirs / name)
        holder(os.close, file)
        return is_excluded

    until("locks between the mounts", excludes)
    use(case, ours, theirs, "raised")
    (ours / "large").rename(ours / "moved")
    assert len(os.listdir(theirs / "moved")) == 1100


if __name__ == "__main__":
    main(mounts_through_upgrade)
