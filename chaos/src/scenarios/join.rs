//! Set-up by joining. Its steps are in `joining/`.

use super::Scenario;
use crate::joining;

pub const JOIN: Scenario = Scenario {
    name: "join",
    about: "Three machines reach their first S3 put with the six commands of the manual. Bad tokens are refused and audited. \
            Certificates renew under a new CA and after 400 days without power. A cluster that was set up by hand opts in.",
    run: |context| joining::walk(context.seed),
    ..Scenario::DEFAULT
};

pub const INIT_RESTORE: Scenario = Scenario {
    name: "init-restore",
    about: "With the master key and the root's key alone, a cluster comes back after the loss of its metadata, of its machines, and \
            of its disks too. The last takes at most 8 commands, each printed by the one before.",
    run: |context| joining::restoring::restore(context.seed),
    ..Scenario::DEFAULT
};

pub const ONE_MACHINE_GROWS: Scenario = Scenario {
    name: "one-machine-grows",
    about: "One disk, of `cluster init` and of `serve`, becomes three machines in five commands, under load. Commands work \
            while the first member is blank. The first machine is destroyed, and no file is lost.",
    run: |_| joining::one_machine::growing::run(),
    ..Scenario::DEFAULT
};

pub const GROWN_SERVE: Scenario = Scenario {
    name: "grown-serve",
    about: "Machines that join `serve` get its console and its port for share links, and a finding's command gives them a backup. \
            The first machine keeps its member when its disks are removed, and an adopted disk outlasts its old machine.",
    run: |_| joining::one_machine::grown_serve::run(),
    ..Scenario::DEFAULT
};

pub const INIT_TWO_DISKS: Scenario = Scenario {
    name: "init-two-disks",
    about: "One machine formats no disk that is not mounted, and restarts at once. It comes back after the loss of its system, and \
            of the disk with the metadata. A third disk gives it three members.",
    run: |_| joining::one_machine::disks::two(),
    ..Scenario::DEFAULT
};

pub const INIT_THREE_DISKS: Scenario = Scenario {
    name: "init-three-disks",
    about: "One machine under load loses each of its three disks, and then all but the disks and the kit. It grows to three \
            machines with a member each, and is destroyed. No acknowledged file is lost.",
    run: |_| joining::one_machine::disks::three(),
    ..Scenario::DEFAULT
};

pub const MACHINES_GO: Scenario = Scenario {
    name: "machines-go",
    about: "Ctrl-C on a terminal cancels what cannot be undone, and a machine that reboots is not absent. A disk that is not \
            mounted and a schedule that ends are problems. After a lost quorum, replacements get their members, and \
            the manual's commands bring the cluster back.",
    run: |context| {
        joining::retiring::machines(context.seed)?;
        joining::quorum::recover(context.seed)
    },
    ..Scenario::DEFAULT
};

pub const SIX_DISKS: Scenario = Scenario {
    name: "six-disks",
    about: "With 4+2 on six disks, a drain says that it cannot end, and the disk is replaced without one. A backup into the \
            cluster itself does not count.",
    run: |_| joining::retiring::six_disks(),
    ..Scenario::DEFAULT
};

pub const KEY_KEEPER: Scenario = Scenario {
    name: "key-keeper",
    about: "Vault holds the master key, set up as the manual says. Three machines start, join, rotate, back up and restore, and \
            outlast its outage. No file of theirs has the key.",
    run: |_| joining::keeper::run("three_machines.py", &["a", "b", "c", "d", "g"]),
    ..Scenario::DEFAULT
};

pub const KEY_KEEPER_MOVE: Scenario = Scenario {
    name: "key-keeper-move",
    about: "One machine moves its master key to Vault, of `cluster init` and of `serve`. A wrong command stops no server. New \
            disks, a local renewal and the loss of the system bring no key file back.",
    run: |_| joining::keeper::run("one_machine.py", &["a", "b", "g"]),
    ..Scenario::DEFAULT
};
