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
