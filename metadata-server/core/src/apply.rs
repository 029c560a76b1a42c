//! Applies log entries: the only way in which the replicated state changes. An entry becomes a set of writes.
//!
//! It is pure: the same state and the same entry give the same bytes on every member. The caller, which is the
//! state store of metadata-raft, writes them as one atomic batch.

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, Position};

use crate::kv::{KvError, KvRead, Overlay, WriteSet};
use crate::ops::ctx::{Fault, NO_FACTS};
pub use crate::rules::features::{
    LATEST as LATEST_FEATURE_LEVEL, RELEASE_0_9, RELEASE_0_10, RELEASE_0_11, RELEASE_0_12, RELEASE_0_13,
    require_level,
};
pub use crate::rules::saves::is_backup_name;

/// The only entry format there is.
pub const ENTRY_FORMAT: u32 = 1;

/// What an entry does: what is to be written, and the answers to its commands, in their order.
#[derive(Debug)]
pub struct Applied {
    pub writes: WriteSet,
    pub results: Vec<v1::CommandResult>,
    /// Inconsistent rows that the commands met, as sentences for the server's log.
    pub inconsistent: Vec<String>,
}

/// Why a member must stop. If it went on, its state would differ from that of the others.
#[derive(Debug, thiserror::Error)]
pub enum ApplyError {
    #[error(transparent)]
    Kv(#[from] KvError),
    /// An inconsistent row, if the cluster is below feature level 2 or the row is the one that says the level.
    #[error("{0}")]
    Inconsistent(String),
    #[error("entry {log_index} has format {format}, this build knows 1: upgrade this server")]
    UnknownFormat { log_index: u64, format: u32 },
    #[error(
        "command {place} of entry {log_index} is of a kind this build does not know: upgrade this server"
    )]
    UnknownCommand { log_index: u64, place: usize },
    #[error(
        "position {position}: the cluster is at feature level {level}, which this build does not know: \
         upgrade this server"
    )]
    UnknownFeatureLevel { position: u64, level: u32 },
    #[error("entry {log_index} comes again or too late: the state is at position {applied}")]
    OutOfOrder { log_index: u64, applied: u64 },
    #[error("entry {log_index} has {commands} commands, more than fit")]
    TooManyCommands { log_index: u64, commands: usize },
}

/// Checks a command's form and bounds, without any state, before it is proposed.
pub fn validate(command: &v1::Command) -> Result<(), DfsError> {
    crate::ops::check(command)
}

/// Refuses a command of a kind above the cluster's feature level, before it is proposed; apply does the same.
/// The state looked at may be a little old. Then the caller may ask again.
pub fn permit(kv: &dyn KvRead, command: &v1::Command) -> Result<(), DfsError> {
    let Some(kind) = &command.kind else { return Ok(()) };
    crate::rules::features::permit(kv, kind).map_err(refusal)
}

/// Whether the command would make the state grow, so that it must not be proposed while a disk is down to its reserve.
pub fn adds_data(kv: &dyn KvRead, command: &v1::Command) -> Result<bool, DfsError> {
    let Some(kind) = &command.kind else { return Ok(false) };
    let facts = command.facts.as_ref().unwrap_or(&*NO_FACTS);
    crate::ops::kind_adds_data(&crate::ops::Proposal { kv, facts }, kind)
}

/// The state as it would be if this command came right after `applied`, or why it would be refused. Nothing is written.
pub fn dry_run<'a>(
    kv: &'a dyn KvRead,
    applied: Position,
    command: v1::Command,
) -> Result<Overlay<'a>, DfsError> {
    Ok(run_on_overlay(kv, applied, command)?.0)
}

/// The links and the Denies that this command would end, or why it would be refused. It may read the rows of all users.
pub fn preview(
    kv: &dyn KvRead,
    applied: Position,
    command: v1::Command,
) -> Result<v1::ChangePreview, DfsError> {
    let (after, result) = run_on_overlay(kv, applied, command)?;
    Ok(v1::ChangePreview {
        ended_shares: result.ended_shares.map(|ended| *ended),
        ended_denies: crate::rules::ended_denies::between(kv, &after)?,
        position: applied.0,
    })
}

fn run_on_overlay(
    kv: &dyn KvRead,
    applied: Position,
    command: v1::Command,
) -> Result<(Overlay<'_>, v1::CommandResult), DfsError> {
    let command = v1::Command { request_id: Default::default(), ..command };
    let next = Position::new(applied.log_index() + 1, 0);
    let (writes, result) = crate::ops::dry_run(kv, next.0, &command).map_err(refusal)?;
    let mut state = Overlay::new(kv);
    state.absorb(writes);
    Ok((state, result))
}

fn refusal(fault: Fault) -> DfsError {
    match fault {
        Fault::Refused(error) => error,
        Fault::Fatal(error) => error.into(),
        // This member stops as soon as it applies anything.
        Fault::TooNew { level } => DfsError::new(
            ErrorCode::FailedPrecondition,
            format!("this build does not know feature level {level}: upgrade this server"),
        ),
    }
}

/// Applies one entry. Each command takes effect as a whole or not at all, and sees what those before it did.
/// The position of command `i` is `log_index << 16 | i`.
pub fn apply_entry(kv: &dyn KvRead, log_index: u64, entry: &v1::Entry) -> Result<Applied, ApplyError> {
    crate::ops::apply_entry(kv, log_index, entry)
}
