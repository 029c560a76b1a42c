"""Follows docs/operations/kubernetes.md on a real Kubernetes. scripts/helm-walk.sh starts it."""

import argparse
import os
import signal
import sys
import tempfile
import time
from pathlib import Path

import changes
import upkeep
import volumes
from release import Release
from sandbox import Sandbox

USUAL = [
    changes.install,
    volumes.volumes,
    changes.upgrade,
    changes.scale_up,
    changes.scale_down,
    upkeep.keys,
    upkeep.drain,
    upkeep.dead_node,
    upkeep.backup,
    changes.grow,
    changes.reinstall,
    changes.one_machine,
]
STEPS = {step.__name__.replace("_", "-"): step for step in [*USUAL, upkeep.restore, changes.members]}
EXAMPLES = """
The steps restore and members run only by name, or with CHAOS_FULL=1. The chart and the manual are the checkout's.

examples:
  scripts/helm-walk.sh --keep /tmp/walk                             all steps; the cluster stays
  scripts/helm-walk.sh --keep /tmp/walk --new-images --from backup  after make build-chaos
  scripts/helm-walk.sh --keep /tmp/walk --only install --only keys
  KUBE_DIR=/tmp/walk/kube scripts/kube.sh run kubectl -n storage get pods
  KUBE_DIR=/tmp/walk/kube scripts/kube.sh down && rm -r /tmp/walk
"""


def arguments():
    parser = argparse.ArgumentParser(
        prog="scripts/helm-walk.sh",
        formatter_class=argparse.RawDescriptionHelpFormatter,
        epilog="steps:\n" + "".join(f"  {name:12} {step.__doc__}\n" for name, step in STEPS.items()) + EXAMPLES,
    )
    parser.add_argument("--keep", metavar="DIR", type=Path, help="use the cluster in DIR or start one, and leave it")
    parser.add_argument("--new-images", action="store_true", help="load the programs again, and replace all pods")
    chosen = parser.add_mutually_exclusive_group()
    chosen.add_argument("--from", dest="first", metavar="STEP", choices=STEPS, default="install", help="begin here")
    chosen.add_argument("--only", metavar="STEP", choices=STEPS, action="append", help="run this step; repeatable")
    options = parser.parse_args()
    names = list(STEPS)
    is_full = os.environ.get("CHAOS_FULL") == "1"
    rest = [name for name in names[names.index(options.first) :] if is_full or STEPS[name] in USUAL]
    options.steps = options.only or rest or [options.first]
    options.is_running = options.keep and (options.keep / "kube").exists()
    if not options.is_running and options.steps[0] not in ("install", "one-machine"):
        parser.error(f"{options.steps[0]} needs the step install before it, or a cluster that --keep has left")
    if options.keep and options.keep.exists() and any(options.keep.iterdir()):
        if not (options.keep / "walk.json").exists():
            parser.error(f"{options.keep} has other files: name a new folder")
    return options


def walk(sandbox, steps):
    store = Release(sandbox, "store", "storage")
    for name in steps:
        print(f"{name}: {STEPS[name].__doc__}")
        start = time.monotonic()
        try:
            STEPS[name](store)
        except Exception:
            sandbox.describe()
            print(f"the step {name} has failed. To repeat single steps: scripts/helm-walk.sh --help", file=sys.stderr)
            raise
        print(f"  {time.monotonic() - start:.0f} s")


def kept(options):
    options.keep.mkdir(parents=True, exist_ok=True)
    sandbox = Sandbox(options.keep.resolve())
    try:
        if not options.is_running:
            sandbox.state.clear()
            sandbox.start()
        if options.new_images or not sandbox.state.get("has_images"):
            sandbox.load_images()
            sandbox.state["has_images"] = True
        if options.new_images and options.steps[0] != "install":
            store = Release(sandbox, "store", "storage")
            store.kubectl("delete pods --all")
            store.wait_healthy()
        walk(sandbox, options.steps)
    finally:
        sandbox.save()


def main():
    options = arguments()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda number, _: sys.exit(128 + number))
    if options.keep:
        return kept(options)
    with tempfile.TemporaryDirectory(prefix="k-") as folder:
        sandbox = Sandbox(Path(folder))
        with sandbox.held():
            sandbox.load_images()
            walk(sandbox, options.steps)


if __name__ == "__main__":
    main()
