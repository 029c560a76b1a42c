"""The three machines of the walk, and what several steps do with them."""

import json
import shutil

import files
import manual
from machines import Machine, until

# The first machine gets one more disk and a replacement, and so does the third, which has no admin key.
DISKS = {"a": ["first", "second", "spare"], "b": ["first"], "c": ["first", "second", "spare"]}


class Cluster:
    def __init__(self, site, seed):
        self.site = site
        self.machines = {name: Machine(site, name) for name in DISKS}
        self.a, self.b, self.c = self.machines.values()
        self.ledger = files.Ledger(site.folder / "ledger", seed)
        # What the operator keeps away from the machines.
        self.safe = site.folder / "safe"

    def new_machines(self, names, release):
        """In place of the old ones, with the package and one empty disk."""
        machines = [self.machines[name] for name in names]
        for machine in machines:
            machine.destroy()
        for machine in machines:
            machine.create(DISKS[machine.name])
            machine.boot()
            machine.attach("first", "/mnt/disk1")
            self.download(machine, release)
            if release == "former":
                # Its units need /bin/kill, and its package does not depend on procps.
                machine.run("""printf '#!/bin/sh\\nkill "$@"\\n' >/bin/kill; chmod +x /bin/kill""")
        line = " && ".join(
            manual.split_prompt(line)[1] for line in manual.block("operations/install.md", "apt install")
        )
        for installation in [machine.start(line) for machine in machines]:
            installation.wait()

    def download(self, machine, release):
        machine.run(f"rm -f distribute_*.deb SHA256SUMS; ln -s /share/{release}/{{distribute_*.deb,SHA256SUMS}} .")

    def bring(self, machine):
        """Copies what the operator has kept into root's home."""
        shutil.copytree(self.safe, machine.root / "root", dirs_exist_ok=True)

    def json(self, command):
        return json.loads(self.a.run(f"dfsctl {command} --output json").stdout)

    def s3(self, host=None):
        return files.client(files.environment(self.a), host)

    def await_health(self):
        """Returns the status once nothing needs an operator and every copy is there."""

        def is_healthy():
            self.a.run("dfsctl cluster check")
            status = self.json("cluster status")
            assert [member["reachable"] for member in status["members"]] == [True] * 3, status["members"]
            assert [gateway["state"] for gateway in status["gateways"]].count("up") == 3, status["gateways"]
            assert all(node["state"] in ("up", "removed") for node in status["nodes"]), status["nodes"]
            assert status["deficits"] == status["chunks_to_recode"] == 0, status
            return status

        return until("a healthy cluster", is_healthy)

    def await_findings(self, *expected):
        def are_shown():
            found = self.json("cluster status")["findings"]
            # These depend on the devices of the host, which the containers share.
            of_host = {"no_fault_tolerance", "backup_same_device"}
            assert {finding["code"] for finding in found} - of_host == set(expected), found

        until(f"the findings {expected}", are_shown)

    def check_files(self, host=None):
        status = self.await_health()
        self.ledger.check_all(self.s3(host))
        assert status["coded_chunks"] > 0, "no chunk is erasure-coded"
        return status

    def logs(self):
        line = "systemctl --failed --no-legend; journalctl -u 'dfs-*' -p warning -n 15 --no-hostname -q | cut -c1-300"
        running = [machine for machine in self.machines.values() if machine.leader()]
        return "\n".join(f"--- {machine.name}\n{machine.run(line, None).text}" for machine in running)


def nodes(status):
    return {node["node_id"]: node for node in status["nodes"] if node["state"] != "removed"}
