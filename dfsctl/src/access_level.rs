//! How much somebody may do in a bucket: `--read`, `--write`, `--edit` or `--manage`. The console has the same levels
//! (`gateway/console/files/access.js`).

use dfs_types::{Action, Actions};

#[derive(clap::Args, Clone, Copy, Debug)]
#[group(id = "how much", required = false, multiple = false)]
pub(crate) struct Share {
    /// List and read files
    #[arg(long)]
    read: bool,
    /// Also write and delete files. Deleted files are kept for the bucket's trash retention
    #[arg(long)]
    write: bool,
    /// Also see and restore old versions and deleted files. Nothing can be purged
    #[arg(long)]
    edit: bool,
    /// Also delete old versions for good, change the bucket and share it
    #[arg(long)]
    manage: bool,
}

impl Share {
    /// 0 if none is given.
    pub fn actions(self) -> u32 {
        match self {
            Self { manage: true, .. } => Actions::ALL,
            Self { edit: true, .. } => Actions::EDIT,
            Self { write: true, .. } => Actions::WRITE,
            Self { read: true, .. } => Actions::READ,
            _ => Actions::NONE,
        }
        .bits()
    }
}

/// The word for a set of actions. A newer server may know actions that this program does not.
pub(crate) fn actions_name(actions: u32) -> &'static str {
    Actions::from_bits(actions).map_or("some", Actions::name)
}

/// The same for people. A set that is no level says so if it can destroy versions, because its name does not.
pub(crate) fn actions_text(actions: u32) -> &'static str {
    match actions_name(actions) {
        "some" if Actions::known(actions).has(Action::History) => "some (can purge versions)",
        name => name,
    }
}
