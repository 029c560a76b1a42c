"""The step of the walk that follows docs/operations/kubernetes-volumes.md."""

import json

import manual
import yaml
from sandbox import Failed, until

PAGE = "docs/operations/kubernetes-volumes.md"
# Holds a file open, and writes to it before and after the driver's restart.
WRITER = """
trap 'exit 0' TERM
exec 3> "/shared/open-$HOSTNAME"
echo before >&3
touch /tmp/opened
until [ -e /tmp/restarted ]; do sleep 1; done
echo after >&3
exec 3>&-
sleep infinity & wait
"""


def objects(store, heading, words):
    text = manual.block(heading, words, "yaml", PAGE).replace(": distribute", f": {store.name('distribute')}")
    return list(yaml.safe_load_all(text))


def apply(store, items):
    (store.sandbox.folder / "volumes.json").write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))
    store.shell("kubectl apply -f volumes.json")


def pod(name, node, image, photos, user):
    container = {
        "name": "app",
        "image": image,
        "command": ["bash", "-ec", WRITER],
        "volumeMounts": [{"name": one, "mountPath": f"/{one}"} for one in ("shared", "photos")],
    }
    spec = {
        "nodeName": node,
        "restartPolicy": "Never",
        "securityContext": {"runAsUser": user, "fsGroup": 2000},
        "containers": [container],
        "volumes": [{"name": "shared", "persistentVolumeClaim": {"claimName": "shared"}}, photos],
    }
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}


def remove(store):
    for what in ("pod one two", "pvc shared photos", "pv photos", "secret photos-key"):
        store.shell(f"kubectl delete {what} --ignore-not-found", 300)


def volumes(store):
    """pods on two nodes share volumes of the CSI driver, which is restarted under them"""

    def inside(name, script):
        return store.shell(f"kubectl exec {name} -- bash -ec '{script}'", 120)

    def driver_runs():
        for name in ("csi-node", "csi-mounter"):
            status = store.get(f"daemonset {store.name(name)}")["status"]
            assert status["numberReady"] == status["desiredNumberScheduled"] >= 2, status
        return True

    store.sandbox.revive()
    remove(store)
    store.state["values"] |= objects(store, "Turn it on", "csi")[0]
    store.upgrade({})
    until("the driver", driver_runs)

    for command in manual.commands("A bucket that exists", "apikey create", PAGE):
        store.type(command)
    claim = objects(store, "A volume from the StorageClass", "Claim")
    static = objects(store, "A bucket that exists", "volumeHandle")
    [[inline]] = objects(store, "A bucket that exists", "readOnly")
    image = store.get(f"daemonset {store.name('csi-node')}")["spec"]["template"]["spec"]["containers"][0]["image"]
    by_claim = {"name": "photos", "persistentVolumeClaim": {"claimName": "photos"}}
    pods = [pod("one", "node-1", image, by_claim, 1001), pod("two", "node-2", image, inline, 1002)]
    apply(store, [*claim, *static, *pods])
    store.shell("kubectl wait --for condition=Ready pod/one pod/two --timeout 400s", 420)
    for name in ("one", "two"):
        until(f"{name} to open its file", lambda name=name: inside(name, "ls /tmp/opened"))

    digest = inside("one", "head -c 9000000 /dev/urandom | tee /shared/large | sha256sum")
    until("the file on the other node", lambda: inside("two", "sha256sum < /shared/large") == digest)
    inside("one", "echo static > /photos/note")
    until("the file in the inline volume", lambda: inside("two", "cat /photos/2026/note") == "static\n")
    try:
        inside("two", "touch /photos/refused")
    except Failed as error:
        assert "Read-only file system" in str(error), error
    else:
        raise AssertionError("a read-only volume took a file")

    store.kubectl("delete pod -l app.kubernetes.io/component=csi-node")
    for name in ("one", "two"):
        inside(name, "touch /tmp/restarted")
    for reader, writer in (("one", "two"), ("two", "one")):
        script = f"cat /shared/open-{writer}"
        until("a file that was open", lambda name=reader, script=script: inside(name, script) == "before\nafter\n")
    inside("two", "echo more >> /shared/open-one")
    until("the new driver", driver_runs)

    bucket = store.shell("kubectl get pvc shared -o jsonpath={.spec.volumeName}")
    remove(store)
    for node in ("1", "2"):
        assert "fuse.dfs" not in store.sandbox.kube("on", node, "cat", "/proc/mounts"), f"node-{node} has a mount"
        left = store.sandbox.kube("on", node, "find", "/var/lib/dfs-csi", "-name", "api.key")
        assert not left, f"node-{node} has kept {left}"
    store.shell(f"kubectl delete pv {bucket}")
    assert store.shell(f"dfsctl cat dfs://{bucket}/open-one") == "before\nafter\nmore\n", "the files are gone"

    # The other steps count and replace the pods of a release without the driver.
    del store.state["values"]["csi"]
    store.upgrade({})
