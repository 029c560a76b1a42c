"""Tries to break what docs/guides/mount.md promises, with the programs and calls that users have.

The cases are in `promised/`. None depends on how fast the machine is: a pause can only hide a fault, never show one.
"""

from mount_cases import main
from promised import command, commits, costs, labels, locks, names, readers, waits

if __name__ == "__main__":
    # Those of `waits` freeze the nodes, which the cluster may remember for a while.
    modules = [commits, readers, names, locks, labels, costs, command, waits]
    main(*[case for module in modules for case in module.CASES], beside=[readers.open_log_is_followed])
