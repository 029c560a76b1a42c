#!/usr/bin/env python3
"""Runs the pods of a rendered overlay under podman. This script does what Kubernetes would do around them: numbers, volumes,
Secrets and probes. It puts a file and gets it back, kills a pod, reads the file again, and stops everything.

    k8s/run.py --bin BIN --base ROOT.tar --work DIR RENDERED.yaml      (as root; all images and containers are in DIR)

This does not test scheduling, disruption budgets, network policies, DNS (pods get fixed addresses), volume claims (they are
folders) and preStop.
"""

import argparse
import base64
import copy
import hashlib
import http.client
import json
import os
import pathlib
import secrets
import ssl
import subprocess
import sys
import time

import yaml
from podman_engine import Podman, exit_at_signals

UID = 10001
# Random, so that two runs on one machine do not use the same addresses.
SUBNET = f"10.89.{20 + secrets.randbelow(200)}"
PATIENCE = 180
PROGRAMS = ("metadata-server", "chunk-server", "gateway", "dfsctl", "ipfs-bridge")


def say(text):
    print(text, file=sys.stderr, flush=True)


class Cluster:
    def __init__(self, podman, documents, keys, work):
        self.podman, self.work = podman, work
        self.documents = documents
        self.secrets = {(d["metadata"]["namespace"], d["metadata"]["name"]): d["data"] for d in keys}
        self.settings = {d["metadata"]["name"]: d for d in documents if d["kind"] == "ConfigMap"}
        self.addresses = {}
        self.probes = {}
        for document, name in self.pods():
            service = document["spec"].get("serviceName")
            host = f"{name}.{service}.dfs.svc" if service else f"{document['metadata']['name']}.dfs.svc"
            self.addresses[name] = (f"{SUBNET}.{10 + len(self.addresses)}", host)

    def pods(self):
        """Each pod as its controller and its name. Gateways come last, and there are two of them, as without load."""
        for kind in ("StatefulSet", "Deployment"):
            for document in self.documents:
                if document["kind"] == kind:
                    for ordinal in range(document["spec"].get("replicas", 2)):
                        yield document, f"{document['metadata']['name']}-{ordinal}"

    def secret_folder(self, namespace, name, pod):
        """Writes a Secret as the kubelet mounts it for a pod with fsGroup: owner root, group fsGroup, mode 0440."""
        folder = self.work / "secrets" / pod / name
        folder.mkdir(parents=True, exist_ok=True)
        for key, value in self.secrets[namespace, name].items():
            file = folder / key
            file.write_bytes(base64.b64decode(value))
            os.chown(file, 0, UID)
            file.chmod(0o440)
        return folder

    def pod(self, template, name, namespace, labels):
        """One pod as the controller makes it from the template, with volumes for podman."""
        spec = copy.deepcopy(template)
        container = spec["containers"][0]
        volumes = []
        claims = {m["name"] for m in container["volumeMounts"]} - {v["name"] for v in spec["volumes"]}
        for mount in container["volumeMounts"]:
            key = mount.pop("subPath", None) or mount.pop("subPathExpr", "").replace("$(DFS_ID)", name) or None
            volume = next((v for v in spec["volumes"] if v["name"] == mount["name"]), None)
            if mount["name"] in claims:
                path, kind = self.work / "data" / name, "Directory"
                path.mkdir(parents=True, exist_ok=True)
                os.chown(path, UID, UID)
            else:
                path, kind = self.secret_folder(namespace, volume["secret"]["secretName"], name), "Directory"
                if key:
                    path, kind = path / key, "File"
            mount["name"] = f"v{len(volumes)}"
            volumes.append({"name": mount["name"], "hostPath": {"path": str(path), "type": kind}})
        spec["volumes"] = volumes
        for variable in container.get("env", []):
            field = variable.get("valueFrom", {}).get("fieldRef", {}).get("fieldPath")
            if field:
                variable.pop("valueFrom")
                variable["value"] = {"metadata.name": name, "spec.nodeName": f"node-{name}"}[field]
            variable["value"] = variable["value"].replace("$(DFS_ID)", name)
        # This script probes the pods itself, because podman would run curl in the container. Ports are not published.
        self.probes[name] = {p: container.pop(p)["httpGet"] for p in ("startupProbe", "livenessProbe", "readinessProbe")
                             if p in container}
        self.probes[name]["ports"] = {p["name"]: p["containerPort"] for p in container.pop("ports", [])}
        spec["hostAliases"] = [{"ip": ip, "hostnames": [host]} for ip, host in self.addresses.values()]
        container["image"] = "localhost/" + container["image"]
        return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": labels}, "spec": spec}

    def play(self, pod, ip):
        used = [self.settings[s["configMapRef"]["name"]] for s in pod["spec"]["containers"][0].get("envFrom", [])]
        text = yaml.safe_dump_all([*used, pod]).encode()
        self.podman("play", "kube", "--network", self.podman.network, "--ip", ip, "-", stdin=text)

    def start(self):
        for document, name in self.pods():
            template = document["spec"]["template"]
            self.play(self.pod(template["spec"], name, "dfs", template["metadata"]["labels"]), self.addresses[name][0])

    def ask(self, name, probe):
        """Probes like the kubelet: HTTPS to the pod without checking its certificate. 200 to 399 means success."""
        get = self.probes[name][probe]
        assert get["scheme"] == "HTTPS"
        try:
            status, body = self.get(name, get["port"], get["path"])
            return 200 <= status < 400, body.decode()
        except OSError as error:
            return False, str(error)

    def get(self, name, port, path, headers=None, timeout=5):
        context = ssl._create_unverified_context()
        context.set_alpn_protocols(["http/1.1"])
        connection = http.client.HTTPSConnection(self.addresses[name][0], self.probes[name]["ports"][port],
                                                 timeout=timeout, context=context)
        connection.request("GET", path, headers=headers or {})
        answer = connection.getresponse()
        return answer.status, answer.read()

    def wait_ready(self, names, probe="readinessProbe"):
        """Waits until this probe succeeds at all of these pods."""
        deadline = time.monotonic() + PATIENCE
        while True:
            waiting = {n: self.ask(n, probe) for n in names}
            waiting = {n: why for n, (ready, why) in waiting.items() if not ready}
            if not waiting:
                return
            if time.monotonic() > deadline:
                for name in waiting:
                    logs = self.podman("logs", "--tail", "5", self.container(name), check=False)
                    say(f"-- {name}\n{logs.stderr.decode()}{logs.stdout.decode()}")
                raise SystemExit(f"{probe} fails after {PATIENCE} s: {waiting}")
            time.sleep(0.5)

    def container(self, name):
        kind = name.rsplit("-", 1)[0]
        programs = {"metadata": "metadata-server", "chunk": "chunk-server", "gateway": "gateway", "bridge": "ipfs-bridge"}
        return f"{name}-{programs.get(kind, name)}"

    def dfsctl(self, *arguments, stdin=None):
        return self.podman("exec", "-i", "dfsctl-dfsctl", "dfsctl", *arguments, stdin=stdin).stdout


def digest(data):
    return hashlib.sha256(data).hexdigest()


def walk(cluster, podman, client):
    say("== Pods started as their templates say")
    cluster.start()
    names = list(cluster.addresses)
    cluster.wait_ready(names)
    # A pod that is ready may not be so for a moment, for example when the lead changes on a busy machine.
    for probe in ("startupProbe", "livenessProbe"):
        cluster.wait_ready([name for name in names if probe in cluster.probes[name]], probe)
    say(f"{len(names)} pods ready; startup, liveness and readiness probes answer over HTTPS")

    pod = cluster.pod(client["spec"], "dfsctl", "dfs-client", client["metadata"]["labels"])
    cluster.play(pod, f"{SUBNET}.9")
    say("== A file in, and out again")
    data = secrets.token_bytes(20_000_000)
    cluster.dfsctl("bucket", "create", "demo")
    cluster.dfsctl("put", "-", "dfs://demo/file", stdin=data)
    assert digest(cluster.dfsctl("cat", "dfs://demo/file")) == digest(data), "the file came back different"
    say(f"sha256 {digest(data)}")
    say("== The script of `helm test`")
    say(podman("exec", "dfsctl-dfsctl", "bash", "-c", pathlib.Path("k8s/chart/files/put-and-get.sh").read_text()).stdout.decode())
    assert b"helm-test" not in cluster.dfsctl("bucket", "ls"), "the test has left its bucket"
    key = base64.b64decode(cluster.secrets["dfs-client", "dfsctl"]["admin.key"]).decode().strip()
    for name in ("gateway-0", "gateway-1"):
        status, got = cluster.get(name, "web", "/b/demo/file", {"authorization": f"Bearer {key}"}, PATIENCE)
        assert (status, digest(got)) == (200, digest(data)), f"{name}: {status} {got[:200]}"
        status, got = cluster.get(name, "web", "/ipfs-bridge/peers", {"authorization": f"Bearer {key}"}, PATIENCE)
        assert status == 200 and json.loads(got)["own_id"], f"{name} does not reach the bridge: {status} {got[:200]}"
    say("both gateways give the same file, and reach the bridge to IPFS")

    say("== chunk-1 and metadata-0 killed, the file read again")
    for name in ("chunk-1", "metadata-0"):
        podman("kill", cluster.container(name))
    assert digest(cluster.dfsctl("cat", "dfs://demo/file")) == digest(data), "the file came back different"
    for name in ("chunk-1", "metadata-0"):
        podman("start", cluster.container(name), check=False)
    cluster.wait_ready(names)
    nodes = json.loads(cluster.dfsctl("--output", "json", "cluster", "status"))
    say(f"all ready again: {json.dumps(nodes)[:200]}..")

    say("== What a pod may do")
    for name in names:
        container = cluster.container(name)
        status = podman("exec", container, "cat", "/proc/1/status", check=False).stdout.decode()
        ids = podman("exec", container, "id").stdout.decode()
        assert f"uid={UID}" in ids, ids
        assert "CapEff:\t0000000000000000" in status, f"{name}: {status}"
        assert "NoNewPrivs:\t1" in status, f"{name} may gain privileges"
        assert podman("exec", container, "sh", "-c", "echo x > /etc/x", check=False).returncode != 0, "root is writable"
        listing = podman("exec", container, "ls", "/etc/dfs").stdout.decode().split()
        assert listing == ["ca.pem", "cert.pem", "key.pem"], listing
    say("user 10001, no capabilities, no new privileges, read-only root, its own key alone")

    say("== Stopped in order")
    for name in reversed(names):
        podman("stop", "-t", "60", cluster.container(name))
        code = podman("inspect", "-f", "{{.State.ExitCode}}", cluster.container(name)).stdout.decode().strip()
        assert code == "0", f"{name} ended with {code}"
    say("each server ended with 0 at SIGTERM")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--bin", required=True, type=pathlib.Path)
    parser.add_argument("--base", required=True, type=pathlib.Path, help="tar of the base image's root")
    parser.add_argument("--work", required=True, type=pathlib.Path)
    parser.add_argument("--runroot", required=True, type=pathlib.Path, help="a folder with a path of at most 50 characters")
    parser.add_argument("rendered", type=pathlib.Path)
    args = parser.parse_args()
    podman = Podman(args.work, args.runroot)
    exit_at_signals()
    try:
        podman.build_images(args.bin, args.base, "1.0.0-rc.3", PROGRAMS)
        podman("network", "create", "--subnet", f"{SUBNET}.0/24", podman.network)
        chunk_servers = 3
        made = subprocess.run(["scripts/k8s-secrets.sh", "init", str(args.work / "keys"), str(chunk_servers)], check=True,
                              env=dict(os.environ, DFSCTL=str(args.bin / "dfsctl")), capture_output=True)
        keys = [d for d in yaml.safe_load_all(made.stdout) if d]
        documents = [d for d in yaml.safe_load_all(args.rendered.read_text()) if d]
        client = yaml.safe_load(pathlib.Path("k8s/client/deployment.yaml").read_text())["spec"]["template"]
        walk(Cluster(podman, documents, keys, args.work), podman, client)
    finally:
        podman.remove_everything()


if __name__ == "__main__":
    main()
