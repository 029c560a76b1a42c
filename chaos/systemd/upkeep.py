"""The steps on a cluster of this release: set-up, and what operators do afterwards."""

import re
import shutil
import ssl
import urllib.request

import files
import manual
from cluster import nodes
from machines import call, until

JOINING = "operations/joining.md"
NODES = "operations/nodes.md"
PASSWORD = "the walk's own password"


def found_cluster(cluster, release, tree):
    """Follows the manual of `tree` up to the first upload, moves the kit away, and stores files."""
    cluster.new_machines("abc", release)
    *lines, upload = manual.block(JOINING, "cluster init", tree)
    said = manual.follow(lines, cluster.machines, most=5)
    # The machines have no aws, so it runs beside them, with the same variables.
    source, aws = manual.split_prompt(upload)[1].split(" && ")
    assert source in said, said
    (cluster.site.folder / "holiday.jpg").write_bytes(b"holiday" * 10_000)
    variables = [f"{name}={value}" for name, value in files.environment(cluster.a).items()]
    call("env", *variables, "bash", "-c", aws, cwd=cluster.site.folder)

    kit = re.search(r"Move (\S+) off this machine", said)[1]
    shutil.rmtree(cluster.safe, ignore_errors=True)
    shutil.copytree(f"{cluster.a.root}{kit}", cluster.safe / "recovery-kit")
    for line in manual.block(JOINING, f"rm -r {kit}", tree):
        until(f"`{line}`", lambda line=line: cluster.a.run(line))

    for bucket, options in files.BUCKETS.items():
        if options:
            cluster.a.run(f"dfsctl bucket create {bucket} {options}")
    cluster.ledger.fill(cluster.s3())
    return cluster.check_files()


def check_units(machine):
    units = machine.run("ls /etc/systemd/system/multi-user.target.wants | grep ^dfs-").stdout.split()
    assert len(units) >= 3, units

    def are_ready():
        shown = machine.run(f"systemctl show -p Type,ActiveState,StatusText,NRestarts {' '.join(units)}").stdout
        for line in ("Type=notify", "ActiveState=active", "StatusText=ready", "NRestarts=0"):
            assert shown.splitlines().count(line) == len(units), f"{units}\n{shown}"

    until(f"the units of {machine.name}", are_ready)
    machine.run("systemctl is-active dfs-renew.timer")


def set_up(cluster):
    status = found_cluster(cluster, "current", manual.TOP)
    cluster.await_findings()
    assert status["failures_survived"]["machines"] == 1, status["failures_survived"]
    # Each machine's own name is a loopback address there.
    assert not any(gateway["address"].startswith("127.") for gateway in status["gateways"]), status["gateways"]
    for machine in cluster.machines.values():
        check_units(machine)

    [backup] = cluster.json("cluster backup-schedule ls")["backups"]
    assert backup["every_seconds"] == 86_400 and backup["last_success"], backup
    cluster.a.run("systemctl is-active dfs-backup@metadata.timer && systemctl start dfs-backup@metadata")
    assert cluster.json("cluster backup drill")["verified"] > 0

    in_use = {server["expires_at"] for server in cluster.json("pki renew")["servers"]}
    listed = cluster.json("cluster certificates ls")["certificates"]
    assert {row["expires_at"] for row in listed if "/a-" in row["server"]} == in_use, (listed, in_use)


def clients(cluster):
    """dfsctl finds the cluster in a service, as another user, and on another machine."""
    assert "photos" in cluster.a.run("systemd-run --wait --pipe --quiet dfsctl bucket ls").stdout
    password = f'--password-file - <<<"{PASSWORD}"'
    cluster.a.run(f"{manual.command('guides/console.md', 'dfsctl user password')} {password}")
    for machine in (cluster.a, cluster.b):
        machine.run("id ann || useradd --create-home ann")
        as_ann = "cd /; runuser -u ann -- env HOME=/home/ann"
        machine.run(f"{as_ann} dfsctl login admin {password}")
        assert "photos" in machine.run(f"{as_ann} dfsctl bucket ls").stdout


def reboot(cluster):
    for machine in cluster.machines.values():
        machine.power_off()
    # The first one boots without a quorum.
    for machine in cluster.machines.values():
        machine.boot()
    for machine in cluster.machines.values():
        check_units(machine)
    cluster.a.run("systemctl is-active dfs-backup@metadata.timer")
    cluster.check_files()


def disk_add(cluster):
    line = manual.command(NODES, "dfsctl disk add")
    mount_point = line.split()[3]
    for machine in (cluster.a, cluster.c):
        machine.attach("second", mount_point)
    assert "warning" not in cluster.a.run(line).text
    # Without an admin key, each command prints the next one.
    token = manual.printed(cluster.c.run(line, code=5).text, "dfsctl cluster token create")
    cluster.c.run(manual.printed(cluster.a.run(token).text, "dfsctl join "))
    found = nodes(cluster.check_files())
    for name in "ac":
        first, second = found[f"{name}-disk1"], found[f"{name}-disk2"]
        assert first["domain"] == second["domain"] and first["device"] != second["device"], (first, second)

    join = manual.printed(cluster.a.run("dfsctl cluster token create b.example").text, "dfsctl join ")
    assert "/mnt/disk1" not in join, f"the join line names the disk in use: {join}"


def disk_replace(cluster):
    line = manual.quoted(NODES, "dfsctl disk replace /")
    for machine in (cluster.a, cluster.c):
        name = f"{machine.name}-disk1"
        before = nodes(cluster.json("cluster status"))[name]
        machine.run(manual.quoted(NODES, "systemctl stop dfs-chunk-server@").replace("b-disk1", name))
        # The new file system is root's.
        machine.attach("spare", "/mnt/disk1")
        if machine is cluster.a:
            machine.run(line)
        else:
            cluster.a.run(manual.printed(machine.run(line, code=5).text, "dfsctl node replace"))

        def has_new_disk(name=name, before=before):
            assert nodes(cluster.json("cluster status"))[name]["incarnation"] != before["incarnation"]

        until(f"the new disk of {name}", has_new_disk)
        cluster.check_files()


def shared_device(cluster):
    said = cluster.a.run("mkdir -p /srv/one /srv/two; dfsctl disk add /srv/one,/srv/two").text
    assert "root file system" in said and "count as one disk" in said, said
    status = cluster.await_health()
    found = nodes(status)
    one, two = found["a-disk3"], found["a-disk4"]
    assert one["device"] == two["device"] != "", (one, two)
    assert status["free_bytes"] < sum(node["free"] for node in found.values()) - one["free"] / 2, status
    cluster.a.run("dfsctl leave a-disk3 a-disk4")
    assert not {"a-disk3", "a-disk4"} & nodes(cluster.await_health()).keys()


def dead_machine(cluster):
    lines = manual.block(NODES, "--replaces")
    cluster.b.destroy()
    cluster.ledger.check_all(cluster.s3())
    cluster.new_machines("b", "current")

    def is_missed():
        assert nodes(cluster.json("cluster status"))["b-disk1"]["state"] == "down"
        assert "b-meta" in cluster.a.run("dfsctl cluster check", code=1).text

    until("the cluster to miss b", is_missed)
    warnings = cluster.a.run("journalctl -u 'dfs-*' -p warning -q").stdout.splitlines()
    assert 0 < len(warnings) < len(cluster.a.run("journalctl -u 'dfs-*' -q").stdout.splitlines()), warnings

    manual.follow(lines, cluster.machines, most=4)
    status = cluster.check_files("b.example")
    assert sorted(member["name"] for member in status["members"]) == ["a-meta", "b2-meta", "c-meta"]
    assert not [name for name in nodes(status) if name.startswith("b-")], status["nodes"]
    assert status["failures_survived"]["machines"] == 1, status["failures_survived"]
    # Under a new issuing CA every server must renew, but no removed one.
    renew_certificates(cluster)


def renew_certificates(cluster):
    """A new issuing CA makes every certificate due. The timer's service renews them, and the servers take them."""

    def in_use():
        served = {served_certificate(f"{name}.example", port) for name in cluster.machines for port in (8080, 9000)}
        stored = (machine.run("sha256sum /etc/dfs/*/cert.pem").stdout for machine in cluster.machines.values())
        return served | set("".join(stored).splitlines())

    def are_renewed():
        for machine in cluster.machines.values():
            machine.run("systemctl start dfs-renew")
        assert not before & in_use(), "some certificates are the old ones"

    for machine in cluster.machines.values():
        machine.run("systemctl is-enabled dfs-renew.timer && systemctl is-active dfs-renew.timer")
    before = in_use()
    cluster.bring(cluster.a)
    said = cluster.a.run("dfsctl pki rotate-issuer recovery-kit").text
    until("new certificates", are_renewed)
    revoke = manual.printed(said, "dfsctl cluster certificates revoke")
    # While a server has yet to renew, the remedy names that one instead.
    assert revoke in (said := cluster.a.run("dfsctl cluster check", code=1).text), said
    cluster.a.run(revoke)
    cluster.await_health()


def package(cluster):
    """A new program is noticed and taken into use, and an installation after a purge brings the servers back."""

    def replaced(expected):
        status = cluster.json("cluster status")
        servers = status["members"] + status["nodes"] + status["gateways"]
        found = {server.get("name") or server["node_id"] for server in servers if server["program_replaced"]}
        assert found == expected, found

    cluster.c.run("apt install --reinstall ./distribute_*.deb")
    until("the replaced programs", lambda: replaced({"c-meta", "c-disk1", "c-disk2", "c-gateway"}))
    cluster.c.run("dfsctl machine restart")
    until("the new programs", lambda: replaced(set()))

    cluster.c.run("apt purge -y distribute")
    assert cluster.c.run("systemctl list-units --state=active --no-legend 'dfs-*.service' 'dfs-*.timer'").stdout == ""
    cluster.c.run(manual.printed(cluster.c.run("apt install ./distribute_*.deb").text, "systemctl start"))
    check_units(cluster.c)
    cluster.check_files("c.example")


def own_certificate(cluster):
    """The operator's certificate on port 443, which is read again without a restart."""
    a, page, host = cluster.a, "operations/gateways.md", "files.example.com"
    settings = manual.block(page, "public_cert =")
    certificate, key = (
        next(re.search('"(.*)"', line)[1] for line in settings if name in line) for name in ("_cert", "_key")
    )
    own = cluster.site.share / "own.pem"

    def issue():
        call(
            *["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"],
            *["-subj", f"/CN={host}", "-addext", f"subjectAltName=DNS:{host}"],
            *["-out", own, "-keyout", own.with_suffix(".key")],
        )
        a.run(f"install -D -m 644 /share/own.pem {certificate}; install -m 640 -g dfs /share/own.key {key}")

    def is_served():
        assert served_certificate(host, 443) == ssl.PEM_cert_to_DER_cert(own.read_text())

    issue()
    file = a.root / "etc/dfs/gateway.toml"
    kept = [line for line in file.read_text().splitlines() if not line.startswith(("public_", "web_url", "s3_listen"))]
    a.run("cat >/etc/dfs/gateway.toml <<'END'\n" + "\n".join([*settings, 's3_listen = "0.0.0.0:443"', *kept, "END"]))
    a.run("systemctl restart dfs-gateway")
    a.run("\n".join(manual.block(page, "s3.env")).replace(":9000", ""))
    until("the gateway's certificate", is_served)
    check_units(a)

    process = a.run("systemctl show -p MainPID dfs-gateway").stdout
    issue()
    until("the renewed certificate", is_served)
    assert a.run("systemctl show -p MainPID dfs-gateway").stdout == process

    cluster.ledger.check_all(files.client(files.environment(a) | {"AWS_CA_BUNDLE": str(own)}))
    url = cluster.json("share dfs://photos/holiday.jpg")["url"]
    with urllib.request.urlopen(url, context=ssl.create_default_context(cafile=own)) as response:
        assert response.status == 200 and url.startswith(f"https://{host}"), url


def served_certificate(host, port):
    try:
        return ssl.PEM_cert_to_DER_cert(ssl.get_server_certificate((host, port), timeout=30))
    except OSError as error:
        raise AssertionError(f"{host}:{port}: {error}") from None


def reinstall(cluster):
    """For a developer who has changed the programs."""
    for machine in cluster.machines.values():
        if machine.leader():
            cluster.download(machine, "current")
            machine.run("apt install --reinstall ./distribute_*.deb; dfsctl machine restart --force", None)
