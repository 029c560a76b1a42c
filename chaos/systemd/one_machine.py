"""The unit dfs-serve on three disks, as docs/operations/one-machine.md sets it up."""

import manual
from cluster import DISKS
from machines import until

PAGE = "operations/one-machine.md"
AS_DFS = "runuser -u dfs -- "


def serve(cluster):
    cluster.new_machines("a", "current")
    machine = cluster.a
    for disk, name in zip(DISKS["a"], "abc", strict=True):
        machine.attach(disk, f"/mnt/{name}")
    lines = "\n".join(manual.block(PAGE, "enable --now dfs-serve"))
    machine.run(lines.replace("sudo -u dfs ", AS_DFS).replace("sudo ", ""))

    def has_greeted():
        said = machine.run(manual.command(PAGE, "journalctl -u dfs-serve")).text
        assert "/mnt/a/metadata/s3.env" in said, said

    # The server tells systemd that it is ready before it prints this.
    until("the greeting in the journal", has_greeted, 60)
    machine.run(f"seq 1000000 | {AS_DFS}dfsctl put - dfs://photos/numbers")
    machine.run("systemctl reload dfs-serve")
    until("a healthy server", lambda: machine.run(f"{AS_DFS}dfsctl cluster check"))
    machine.run("systemctl stop dfs-serve")
    ended = machine.run("systemctl show -p Result -p NRestarts dfs-serve").stdout
    assert sorted(ended.split()) == ["NRestarts=0", "Result=success"], ended
    machine.run("! test -e /run/dfs-serve.env")

    machine.power_off()
    machine.boot()
    machine.run(f"{AS_DFS}dfsctl cat dfs://photos/numbers | cmp - <(seq 1000000)")

    machine.run("mkdir /mnt/new && chown dfs: /mnt/new && echo 'export DISKS=/mnt/new' >/etc/dfs/serve.env")
    machine.run("! systemctl restart dfs-serve")
    until("the refusal", lambda: machine.run("journalctl -u dfs-serve | grep 'names only new folders'"), 60)
    machine.run("echo 'export DISKS=/mnt/a /mnt/b /mnt/c' >/etc/dfs/serve.env && systemctl restart dfs-serve")
    machine.run(f"{AS_DFS}dfsctl cat dfs://photos/numbers | cmp - <(seq 1000000)")
