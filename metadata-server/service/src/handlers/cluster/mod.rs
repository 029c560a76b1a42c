//! The cluster as a whole: members, keys, certificates, recovery, workers and the audit log.

pub mod audit;
pub mod history;
pub mod needed_keys;
pub mod recovery;

pub mod certificates;
pub(crate) mod content_backup;
pub mod restarts;
pub mod workers;

mod audit_operations;
mod backup_status;
mod gateways;
mod health;
mod machines;
mod master_key;
mod member_questions;
mod open_recovery;
mod rollback;
mod shown_certificates;
mod status;

use std::sync::Mutex;

use self::shown_certificates::ShownCertificates;

/// What these handlers keep in memory.
#[derive(Default)]
pub struct AdminParts {
    /// Leader only: what holds up the rotation of the master key. Empty if nothing does.
    rotation_trouble: Mutex<String>,
    certificates: ShownCertificates,
    gateways: Mutex<gateways::SeenGateways>,
    health: Mutex<health::HealthNotes>,
    history: history::History,
    restart_lease: Mutex<restarts::RestartLease>,
    /// Any server may ask for that status, and it is costly, so one is made at a time.
    restart_status_turn: std::sync::Arc<tokio::sync::Mutex<()>>,
    tick_notes: audit::TickNotes,
    pub(crate) challenge_key: super::enrollment::ChallengeKey,
}
