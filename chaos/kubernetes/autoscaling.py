"""The step of the walk in which Kubernetes' own autoscaler adds gateways and takes them away."""

import contextlib
import re
import sys

import metrics_server
from metrics_server import ADDRESS, GROUP, VERSION
from release import is_ready
from sandbox import until

# 60 millicores for each gateway, with the requests of values-small.yaml: well above what the light load needs of a
# quick build, and well below what the heavy one needs of a release build.
AUTOSCALING = {
    "minReplicas": 1,
    "maxReplicas": 3,
    "cpuPercent": 120,
    "behavior": {
        "scaleDown": {"stabilizationWindowSeconds": 30, "policies": [{"type": "Pods", "value": 1, "periodSeconds": 15}]}
    },
}
LIGHT = {"connections": 8, "size": 500, "pause": 1}
HEAVY = {"connections": 6, "size": 4_000_000, "pause": 0.1}


@contextlib.contextmanager
def metrics_api(sandbox, namespace):
    with sandbox.process("run", sys.executable, "-B", metrics_server.__file__, namespace) as server:
        name = {"name": "metrics", "namespace": "kube-system"}
        service = {"apiVersion": "v1", "kind": "Service", "metadata": name}
        service["spec"] = {"type": "ExternalName", "externalName": ADDRESS}
        api = {"apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService"}
        api["metadata"] = {"name": f"{VERSION}.{GROUP}"}
        api["spec"] = {
            "group": GROUP,
            "version": VERSION,
            "groupPriorityMinimum": 100,
            "versionPriority": 100,
            "insecureSkipTLSVerify": True,
            "service": name | {"port": int(server.stdout.readline())},
        }
        try:
            sandbox.apply([service, api])
            sandbox.apply([api], "--for condition=Available --timeout 60s", "wait")
            yield
        finally:
            # No namespace can be deleted while an API does not respond.
            sandbox.delete([api, service])


def autoscaler(store):
    """load adds gateways, which clients that are connected already then use; they go without a failed request"""

    def gateways():
        """Also those that terminate."""
        pods = store.get("pods -l app.kubernetes.io/component=gateway")["items"]
        return {pod["metadata"]["name"]: pod for pod in pods}

    def has_served(name):
        metrics = store.kubectl(f"get --raw /api/v1/namespaces/{store.namespace}/pods/{name}:9090/proxy/metrics")
        return re.search(r'^fs_gateway_bytes_total\{.*direction="out".*\} [1-9]', metrics, re.M)

    former = store.state["values"]["gateway"]["autoscaling"]
    try:
        with metrics_api(store.sandbox, store.namespace):
            store.upgrade({"gateway.autoscaling": AUTOSCALING})
            with store.under_load(LIGHT):
                until("one gateway", lambda: len(gateways()) == 1)
                with store.under_load(HEAVY):
                    [first] = gateways()
                    added = until("more gateways", lambda: gateways().keys() - {first})
                    print(f"  {store.kubectl('get hpa --no-headers').strip()}")
                    until(f"{added} to be ready", lambda: all(map(is_ready, gateways().values())))
                    until(f"traffic on {added}", lambda: all(map(has_served, added)))
                until("one gateway again", lambda: len(gateways()) == 1)
    finally:
        store.upgrade({"gateway.autoscaling": former})
    until("two gateways", lambda: sum(map(is_ready, gateways().values())) == 2)
