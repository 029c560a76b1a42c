"""The step of the walk that begins with the chart and the programs of release 0.10."""

import helpers
import manual
import yaml
from changes import tag_of
from release import Release
from sandbox import KUBE

COMMIT, VERSION = "d77b5281", "0.10.0"


def unpack(sandbox):
    """Loads that release's images, and returns the folder of its chart."""
    programs = helpers.run(manual.TOP / "scripts/upgrade.sh", "--programs", COMMIT, text=True).splitlines()[-1]
    helpers.run(KUBE, "images", VERSION, env=sandbox.env | {"DFS_BIN_DIR": programs})
    archive = helpers.run("git", "-C", manual.TOP, "archive", "--prefix", "former/", f"{COMMIT}:k8s/chart")
    helpers.run("tar", "x", "-C", sandbox.folder, input=archive)
    return sandbox.folder / "former"


def former_release(store):
    """a release of 0.10, chart and programs, is upgraded under load with its values unchanged"""
    chart, release = unpack(store.sandbox), Release(store.sandbox, "old", "old")
    release.remove()
    release.state["values"] = yaml.safe_load((chart / "values-small.yaml").read_text()) | {
        "image": {"registry": manual.pushed_images()[0]},
        "buckets": [{"name": "photos", "versioning": "on", "keep": "7d"}],
        "s3Keys": [{"secretName": "photos-s3", "buckets": ["photos"], "access": "write"}],
    }
    release.helm("install", f"{chart.name} --create-namespace -f my-values.yaml --timeout 12m")
    assert all(VERSION in node["version"] for node in release.nodes().values()), release.nodes()

    def keys():
        return [release.secret(name) for name in (release.name("authority"), release.name("cluster-keys"), "photos-s3")]

    before = keys()
    release.helm("upgrade", "k8s/chart --reuse-values --dry-run=server")
    with release.under_load():
        release.upgrade({})
    tags = {name: tag_of(pod) for name, pod in release.pods().items()}
    assert set(tags.values()) == {manual.pushed_images()[1]}, tags
    assert keys() == before, "the upgrade has changed a key"
    levels = release.dfsctl("cluster feature-level")
    assert levels["feature_level"] < levels["feature_level_supported"], levels
    for _ in range(levels["feature_level"], levels["feature_level_supported"]):
        release.type("dfsctl cluster feature-level raise")
    release.wait_healthy()
    release.read_back()
    release.remove()
