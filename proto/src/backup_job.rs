//! The bounds of the records of backups, and what dfsctl, the state machine and the findings read from them alike.

use crate::v1;

/// The environment variable with which dfsctl tells `metadata-server inspect-backup` that it expands compressed chunks. It is no
/// flag, because an older program would refuse that, and lacks the prefix of settings.
pub const DRILL_READS_COMPRESSED: &str = "DRILL_READS_COMPRESSED";

/// The shortest period of a schedule.
pub const MIN_PERIOD_MS: u64 = 60_000;
/// Of a target, a machine and an error.
pub const MAX_TEXT_BYTES: usize = 512;
/// So many of a recovery kit's master keys are recorded.
pub const MAX_KIT_KEYS: usize = 16;
const MAX_NAME_BYTES: usize = 63;

static NO_JOB: v1::BackupJob = v1::BackupJob {
    name: String::new(),
    period_ms: 0,
    content: false,
    target: String::new(),
    machine: String::new(),
    device: String::new(),
    on_source_device: false,
    cluster_machine: String::new(),
    ended: false,
    in_cluster: false,
    master_key_ids: Vec::new(),
};

/// The name of a schedule is also that of a folder and of a systemd instance.
///
/// # Errors
/// A sentence that says how to write it.
pub fn check_name(name: &str) -> Result<(), String> {
    let is_valid = name.len() <= MAX_NAME_BYTES
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    if is_valid {
        return Ok(());
    }
    Err(format!(
        "the name of a schedule has up to {MAX_NAME_BYTES} letters, digits, - and _, and begins with a letter or digit"
    ))
}

impl v1::BackupJob {
    /// A folder is the same only on the same machine.
    pub fn has_target_of(&self, other: &Self) -> bool {
        self.content == other.content
            && self.target == other.target
            && (self.content || self.machine == other.machine)
    }

    /// `content` or `metadata`, which is also the default name of its schedule.
    pub fn kind(&self) -> &'static str {
        if self.content { "content" } else { "metadata" }
    }

    /// Its period as people write it, such as `6h`.
    pub fn period(&self) -> String {
        let units = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "m")];
        let (ms, unit) =
            units.into_iter().find(|(ms, _)| self.period_ms.is_multiple_of(*ms)).unwrap_or((1000, "s"));
        format!("{}{unit}", self.period_ms / ms)
    }
}

impl v1::BackupRecord {
    /// An empty one, if the record has none.
    pub fn job(&self) -> &v1::BackupJob {
        self.job.as_ref().unwrap_or(&NO_JOB)
    }

    /// Whether its last success needs a master key that is not among these.
    pub fn needs_other_keys_than(&self, key_ids: &[impl AsRef<[u8]>]) -> bool {
        self.master_key_ids.iter().any(|id| key_ids.iter().all(|held| held.as_ref() != &id[..]))
    }

    /// Otherwise it is of runs by hand.
    pub fn is_scheduled(&self) -> bool {
        !self.job().name.is_empty()
    }
}
