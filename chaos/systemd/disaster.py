"""The steps on a cluster that release 0.9 has set up: the upgrade, backups, and the loss of all machines."""

import json
import secrets
import shutil
import subprocess
from pathlib import Path

import files
import manual
import upkeep
from cluster import nodes
from machines import ADDRESSES, until

BACKUPS = "operations/backups.md"
RECOVERY = "operations/disaster-recovery.md"
OFFSITE = (ADDRESSES["offsite"], 9000)
# All that a backup tells the operator to keep of the recovery kit.
KIT_FILES = ["master.key", "ca.pem", "ca.key"]


def former_set_up(cluster):
    status = upkeep.found_cluster(cluster, "former", cluster.site.folder / "former")
    assert status["feature_level"] == 9, status


def upgrade(cluster):
    install, restart = manual.block("operations/upgrade.md", "machine restart")
    processes = "systemctl show -p MainPID --value dfs-metadata-server dfs-gateway 'dfs-chunk-server@*'"
    with files.load(cluster.ledger, [cluster.s3(f"{name}.example") for name in cluster.machines]):
        for machine in cluster.machines.values():
            cluster.download(machine, "current")
            before = set(machine.run(processes).stdout.split())
            machine.run(install)
            assert set(machine.run(processes).stdout.split()) == before, "the package has restarted a server"
            machine.run(restart)
            assert not set(machine.run(processes).stdout.split()) & before, "a server was not restarted"
        levels = json.loads(cluster.a.run("dfsctl cluster feature-level --output json").stdout)
        for _ in range(levels["feature_level"], levels["feature_level_supported"]):
            for line in manual.block("operations/upgrade.md", "feature-level raise"):
                cluster.a.run(line)

    status = cluster.check_files()
    version = cluster.a.run("dfsctl --version").stdout.split()[1]
    for server in status["members"] + status["nodes"] + status["gateways"]:
        assert server["version"].startswith(version) and not server["program_replaced"], server
    assert status["feature_level"] == status["feature_level_supported"] > 9, status
    cluster.await_findings("backup_missing")
    for machine in cluster.machines.values():
        upkeep.check_units(machine)


def start_offsite(cluster):
    """Returns the variables of an S3 server that outlasts the machines. It ends with the site."""
    folder = cluster.site.folder / "offsite"
    is_new = not folder.exists()
    if is_new:
        folder.mkdir()
        (folder / "secret").write_text(secrets.token_hex(16))
    secret = (folder / "secret").read_text()
    if is_new:
        variables = {"HOME": str(folder), "MINIO_ROOT_USER": "offsite", "MINIO_ROOT_PASSWORD": secret}
        variables |= dict.fromkeys(["MINIO_UPDATE", "MINIO_CALLHOME_ENABLE", "MINIO_BROWSER"], "off")
        with (folder / "log").open("w") as log:
            subprocess.Popen(
                [shutil.which("minio"), "server", "--address", "{}:{}".format(*OFFSITE), folder / "data"],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                # The last one lets it use the root disk.
                env=variables | {"MINIO_CI_CD": "on"},
                start_new_session=True,
            )

    def has_started():
        assert "API: " in (said := (folder / "log").read_text()), said

    until("MinIO", has_started)
    return {
        "AWS_ENDPOINT_URL": f"http://offsite.example:{OFFSITE[1]}",
        "AWS_ACCESS_KEY_ID": "offsite",
        "AWS_SECRET_ACCESS_KEY": secret,
    }


def backups(cluster):
    a, variables = cluster.a, start_offsite(cluster)
    offsite = files.client(variables)
    if not offsite.list_buckets()["Buckets"]:
        offsite.create_bucket(Bucket="backups")
    # An earlier run may have left the backup of another cluster.
    for page in offsite.get_paginator("list_objects_v2").paginate(Bucket="backups"):
        for item in page.get("Contents", []):
            offsite.delete_object(Bucket="backups", Key=item["Key"])
    (cluster.safe / "offsite.env").write_text("".join(f"{name}={value}\n" for name, value in variables.items()))
    (cluster.safe / "offsite.env").chmod(0o600)
    cluster.bring(a)

    def has_run():
        [backup] = cluster.json("cluster backup-schedule ls")["backups"]
        assert backup["last_success"], backup
        assert a.run("systemctl is-active dfs-backup@content", None).stdout == "inactive\n"

    said = a.run(manual.command(BACKUPS, "backup-schedule add --content")).text
    assert all(name in said for name in KIT_FILES), said
    until("the first backup", has_run)
    a.run("systemctl is-enabled dfs-backup@content.timer && systemctl is-active dfs-backup@content.timer")
    cluster.await_findings()

    # The S3 key stops working, and is mended.
    stored = "/etc/dfs/backups/content/s3.env"
    a.run(f"cp -p {stored} good.env; sed -i s/{variables['AWS_SECRET_ACCESS_KEY']}/outdated/ {stored}")
    a.run("systemctl start dfs-backup@content", code=1)
    a.run(f"mv good.env {stored}")
    cluster.await_findings("backup_failed")
    a.run("dfsctl cluster check", code=1)
    cluster.ledger.put(cluster.s3(), "coded", "only in the second snapshot", files.SIZES[-1])
    a.run("systemctl start dfs-backup@content")
    a.run(manual.command(BACKUPS, "pki check-kit"))
    cluster.await_findings()

    report = cluster.json(manual.command(BACKUPS, "backup drill").removeprefix("dfsctl "))
    assert report["ok"] and report["verified"] > 0 and report["metadata_only"] == 0, report

    kit = cluster.safe / "recovery-kit"
    for name in KIT_FILES:
        next(kit.glob(f"authority/{name}"), kit / name).rename(kit / name)
    for folder in filter(Path.is_dir, list(kit.iterdir())):
        shutil.rmtree(folder)
    assert sorted(file.name for file in kit.iterdir()) == sorted(KIT_FILES)


def total_loss(cluster):
    lines = manual.block(RECOVERY, "--restore")
    cluster.new_machines("abc", "current")
    cluster.bring(cluster.a)
    # These two need no cluster, and a restore does not need them.
    listed = cluster.a.run(manual.command(BACKUPS, "--list")).text
    assert all(f"{name}.example" in listed for name in cluster.machines) and "cluster init" in listed, listed
    cluster.a.run(manual.command(BACKUPS, "backup drill s3://"))

    manual.follow(lines, cluster.machines, most=8)
    cluster.ledger.check_all(cluster.s3())

    # The restored cluster watches a schedule whose timer is gone.
    cluster.a.run(manual.command(BACKUPS, "backup-schedule add --content"))
    status = cluster.check_files()
    assert status["recovery"] is None and len(nodes(status)) == 3, status
    assert status["failures_survived"]["machines"] == 1, status["failures_survived"]
    cluster.a.run("dfsctl cluster fsck")
    for machine in cluster.machines.values():
        upkeep.check_units(machine)
        s3 = cluster.s3(f"{machine.name}.example")
        s3.put_object(Bucket="coded", Key="after the restore", Body=bytes(files.SIZES[-1]))


def renewal(cluster):
    upkeep.renew_certificates(cluster)
    cluster.check_files()
