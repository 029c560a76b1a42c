#!/usr/bin/env python3
"""Follows the manual on three machines with systemd. It needs root, and the programs of `make build-chaos`.

  walk.py                                    all steps; nothing is left afterwards
  walk.py --keep /tmp/w                      the same, and the machines stay, also after a failure
  walk.py --keep /tmp/w disk-add             one step, on those machines
  walk.py --keep /tmp/w upgrade..            that step and all after it; FIRST..LAST works too
  walk.py --keep /tmp/w --on a 'COMMAND'     a command on a machine, or `bash` for a shell
  walk.py --keep /tmp/w --reinstall          packs the programs again, installs them and restarts the servers
  walk.py --keep /tmp/w --remove

serve, set-up and former-set-up begin with new machines, so a run can start there. total-loss can be repeated.
FOLDER/transcript has every command with its output.
"""

import argparse
import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

sys.dont_write_bytecode = True

import packages  # noqa: E402
from machines import PATH, Machine, Site, check_host, lack  # noqa: E402
from manual import TOP  # noqa: E402

STEPS = [
    *["serve", "set-up", "mount", "clients", "reboot", "disk-add", "disk-replace", "shared-device", "dead-machine"],
    *["package", "own-certificate", "former-set-up", "upgrade", "backups", "total-loss", "renewal"],
]
SIGNALS = [signal.SIGINT, signal.SIGTERM, signal.SIGHUP]


def steps_of(text):
    first, dots, last = text.partition("..")
    first, last = first or STEPS[0], last or (STEPS[-1] if dots else first)
    if first not in STEPS or last not in STEPS[STEPS.index(first) :]:
        raise argparse.ArgumentTypeError(f"the steps are, in this order: {' '.join(STEPS)}")
    return STEPS[STEPS.index(first) : STEPS.index(last) + 1]


def cached(script, *arguments):
    """What a script of the project has put into the build cache."""
    done = subprocess.run([TOP / "scripts" / script, *arguments], cwd=TOP, capture_output=True, text=True)
    if done.returncode != 0:
        print(done.stderr, file=sys.stderr)
        sys.exit(done.returncode)
    return Path(done.stdout.splitlines()[-1])


def prepare(site, keep):
    site.create(cached("debian-root.sh", "chaos/systemd/packages.txt"), keep)
    packages.pack_current(site)


def prepare_former(site):
    """The first build of that release is long, so only a run that needs it pays for it."""
    if subprocess.run(["git", "-C", TOP, "cat-file", "-e", packages.FORMER], capture_output=True).returncode != 0:
        lack(f"this copy has no commit {packages.FORMER}, from which the walk upgrades")
    packages.pack_former(site, cached("upgrade.sh", "--programs", packages.FORMER))


def walk(site, steps, seed):
    if "former-set-up" in steps and not (site.share / "former/SHA256SUMS").exists():
        prepare_former(site)
    python = cached("venv.sh", "chaos/s3/requirements.txt")
    variables = {
        "PATH": f"{python.parent}:{cached('programs.sh', 'chaos/s3/minio.txt')}:{PATH}",
        "HOME": str(site.folder),
        "LANG": "C.UTF-8",
        "AWS_EC2_METADATA_DISABLED": "true",
    }
    script = Path(__file__).resolve().with_name("steps.py")
    return subprocess.run(
        [*site.enter(), python, "-uB", script, site.folder, str(seed), *steps], env=variables
    ).returncode


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, epilog=f"steps: {' '.join(STEPS)}", formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("steps", nargs="?", type=steps_of, default=STEPS)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--keep", type=Path, metavar="FOLDER")
    action = parser.add_mutually_exclusive_group()
    action.add_argument("--on", nargs=2, metavar=("MACHINE", "COMMAND"))
    action.add_argument("--reinstall", action="store_true")
    action.add_argument("--remove", action="store_true")
    action.add_argument("--inside", nargs=2, help=argparse.SUPPRESS)
    args = parser.parse_args()
    check_host()
    os.umask(0o022)
    for number in SIGNALS:
        signal.signal(number, lambda number, _: sys.exit(128 + number))

    if not (args.keep and Site(args.keep).exists()):
        if args.on or args.reinstall or args.remove:
            parser.error("--keep must name the folder of an earlier run")
        if args.keep and args.keep.exists():
            parser.error(f"{args.keep} exists, and is not the folder of an earlier run")
        folder = args.keep.resolve() if args.keep else Path(tempfile.mkdtemp(prefix="dfs-site-")).resolve()
        folder.mkdir(mode=0o700, exist_ok=True)
        site, stays = Site(folder), False
        try:
            prepare(site, bool(args.keep))
            stays = bool(args.keep)
            return walk(site, args.steps, args.seed)
        finally:
            if not stays:
                for number in SIGNALS:
                    signal.signal(number, signal.SIG_IGN)
                site.remove()

    site = Site(args.keep.resolve())
    if args.remove:
        return site.remove()
    if args.on:
        words = [*site.enter(), sys.executable, Path(__file__).resolve(), "--keep", site.folder, "--inside", *args.on]
        os.execvp(words[0], words)
    if args.inside:
        words = Machine(site, args.inside[0]).shell(args.inside[1])
        os.execvp(words[0], words)
    if args.reinstall:
        packages.pack_current(site)
    return walk(site, ["reinstall"] if args.reinstall else args.steps, args.seed)


if __name__ == "__main__":
    sys.exit(main())
