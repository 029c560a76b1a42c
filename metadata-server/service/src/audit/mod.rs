//! This member's own part of the audit log: what it answered without changing anything, what it refused, and security events.
//! The changes are in the replicated state (`metadata-server/core/src/audit/changes.rs`).
//!
//! - [`file`]: the files. [`writer`]: the one thread that writes them.
//! - [`refusals`]: refusals of strangers and those at chunk servers are only counted, and so are uses of share links
//!   ([`link_uses`]).
//! - [`origin`]: from which address a request came; notices refusals that no operation saw.
//! - [`webhook`]: tells somebody outside about security events.
//!
//! A record is written before the answer goes out, so that a server that is killed has the record of each answer. It is synced
//! within a second.

mod by_minute;
pub mod file;
pub mod link_uses;
pub mod origin;
pub mod refusals;
pub mod webhook;
mod writer;

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use dfs_proto::v1;
use dfs_types::limits::{
    AUDIT_BYTES, MAX_AUDIT_DISK_SHARE, MAX_REFUSALS_PER_HEARTBEAT, MAX_WAITING_RECORDS, MIN_AUDIT_BYTES,
};
use dfs_types::{Clock, DfsError, ErrorCode, NodeId, PrincipalId};
use metadata_core::audit::{Alarms, End, Rule, Subject};
use metrics::{counter, gauge};
use prost::Message as _;
use tokio::sync::{mpsc, oneshot};

use self::file::Log;
use self::link_uses::{LinkUse, LinkUses};
use self::refusals::{Refusal, Refusals};
use self::writer::{Item, Writer};
use crate::space::Space;

/// Security events that wait for the webhook.
const MOST_EVENTS: usize = 64;
/// The longest wait for the last records when the server stops.
const STOP_LIMIT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Default)]
pub struct AuditSettings {
    /// For the changes and this member's own file together. None: the usual, or less on a small disk.
    pub bytes: Option<u64>,
    /// Limits of alarms that differ from the usual ones.
    pub alarms: BTreeMap<Rule, u64>,
    pub webhook: Option<webhook::Webhook>,
}

impl AuditSettings {
    /// Reads `RULE=COUNT`, as the setting has it.
    ///
    /// # Errors
    /// `invalid_argument` with the names of all rules.
    pub fn alarm(text: &str) -> Result<(Rule, u64), DfsError> {
        let parts = text.trim().split_once('=');
        let rule = parts.and_then(|(name, _)| Rule::ALL.iter().find(|rule| rule.as_str() == name));
        let count = parts.and_then(|(_, count)| count.parse().ok());
        rule.copied().zip(count).ok_or_else(|| {
            let names: Vec<_> = Rule::ALL.iter().map(|rule| rule.as_str()).collect();
            let message = format!("alarms: {text:?} is not NAME=COUNT with one of {}", names.join(", "));
            DfsError::new(ErrorCode::InvalidArgument, message)
        })
    }
}

/// The handle. Cheap to clone.
#[derive(Clone)]
pub struct Audit {
    items: mpsc::Sender<Item>,
    shared: Arc<Shared>,
    /// For each of the two parts of the log.
    most_bytes: u64,
}

struct Shared {
    folder: PathBuf,
    is_failing: AtomicBool,
    written: Mutex<Written>,
}

/// How far the log was written.
struct Written {
    end: End,
    /// Files with blocks that are not synced.
    files: Vec<Arc<File>>,
}

impl Shared {
    fn wrote(&self, end: End, file: Option<Arc<File>>) {
        let mut written = self.written.lock().unwrap_or_else(PoisonError::into_inner);
        written.end = end;
        if let Some(file) = file
            && written.files.last().is_none_or(|last| !Arc::ptr_eq(last, &file))
        {
            written.files.push(file);
        }
    }
}

/// What [`Audit::start`] leaves to its caller.
pub struct Started {
    pub audit: Audit,
    /// Security events, for [`webhook::run`].
    pub events: mpsc::Receiver<v1::AuditRecord>,
}

impl Audit {
    /// Opens the log in the data directory and starts the thread that writes it. `noted` is the end that the state has. Blocks.
    ///
    /// # Errors
    /// The error of the file system.
    pub fn start(
        data_dir: &Path,
        settings: &AuditSettings,
        noted: Option<End>,
        clock: Arc<dyn Clock>,
        space: Arc<Space>,
    ) -> io::Result<Started> {
        let folder = data_dir.join("audit");
        let most_bytes = settings.bytes.map_or_else(|| usual_bytes(data_dir), Ok)? / 2;
        let (log, fits) = Log::open(&folder, most_bytes, noted)?;
        let end = log.end();
        let written = Mutex::new(Written { end, files: log.file().into_iter().collect() });
        let shared = Arc::new(Shared { folder, is_failing: AtomicBool::new(false), written });
        let (items, waiting) = mpsc::channel(MAX_WAITING_RECORDS);
        let (events, raised) = mpsc::channel(MOST_EVENTS);
        let writer = Writer {
            log,
            refusals: Refusals::default(),
            link_uses: LinkUses::default(),
            alarms: Alarms::new(settings.alarms.clone(), clock.monotonic_millis()),
            clock: Arc::clone(&clock),
            space,
            shared: Arc::clone(&shared),
            events,
            lost: 0,
        };
        for event in event_names() {
            // Prometheus sees only the increase of a series that was there before.
            counter!("fs_security_events_total", "event" => event).increment(0);
        }
        counter!("fs_audit_records_total").increment(0);
        counter!("fs_audit_records_lost_total").increment(0);
        gauge!("fs_audit_writable").set(1.0);
        std::thread::Builder::new().name("audit".to_owned()).spawn(move || writer.run(waiting))?;
        let audit = Self { items, shared, most_bytes };
        if !fits {
            let details = format!("before={}", end.next);
            audit.raise(event("audit_changed", details, clock.unix_millis()));
        }
        Ok(Started { audit, events: raised })
    }

    /// Writes a record, and returns when it is written. False: it could not be.
    pub async fn record(&self, record: v1::AuditRecord) -> bool {
        let (written, answer) = oneshot::channel();
        let is_read =
            record.error == 0 && record.asked.as_ref().is_some_and(|asked| asked.operation == "OpenRead");
        let reader = if is_read { PrincipalId::from_slice(&record.principal_id).ok() } else { None };
        let item = Item::Record { encoded: record.encode_to_vec().into(), reader, written };
        self.items.send(item).await.is_ok() && answer.await.unwrap_or(false)
    }

    /// Counts something for the alarms. If very much is waiting, one more or less does not matter.
    pub fn happened(&self, rule: Rule, subject: Subject, times: u64) {
        drop(self.items.try_send(Item::Happened(rule, subject, times)));
    }

    pub fn refused(&self, refusal: Refusal) {
        drop(self.items.try_send(Item::Refused(refusal, 1)));
    }

    /// Counts what a chunk server has refused, as its heartbeat reports it.
    pub fn refused_at(&self, node: &NodeId, reported: &[v1::CountedRefusal]) {
        for one in reported.iter().take(MAX_REFUSALS_PER_HEARTBEAT).filter(|one| one.count > 0) {
            drop(self.items.try_send(Item::Refused(Refusal::at_node(node, one), one.count)));
        }
    }

    /// Somebody has fetched content with a share link.
    pub fn link_used(&self, used: LinkUse) {
        drop(self.items.try_send(Item::LinkUsed(used)));
    }

    /// Records a security event that was noticed elsewhere.
    pub fn raise(&self, record: v1::AuditRecord) {
        drop(self.items.try_send(Item::Event(Box::new(record))));
    }

    /// Whether the last record could not be written.
    pub fn is_failing(&self) -> bool {
        self.shared.is_failing.load(Ordering::Relaxed)
    }

    pub fn folder(&self) -> &Path {
        &self.shared.folder
    }

    /// What the changes in the state may take.
    pub fn most_bytes(&self) -> u64 {
        self.most_bytes
    }

    /// The number of the next record.
    pub fn next(&self) -> u64 {
        self.shared.written.lock().unwrap_or_else(PoisonError::into_inner).end.next
    }

    /// To be called each second: writes down what was counted in a minute that is over, and syncs. Returns the end up to which
    /// everything would survive a power loss.
    ///
    /// # Errors
    /// The error of the file system.
    pub async fn second(&self) -> Result<End, DfsError> {
        drop(self.items.try_send(Item::Second));
        let shared = Arc::clone(&self.shared);
        let synced = tokio::task::spawn_blocking(move || shared.sync()).await;
        let synced = synced.map_err(|panic| DfsError::new(ErrorCode::Internal, panic.to_string()))?;
        synced.map_err(|error| DfsError::new(ErrorCode::Io, format!("syncing the audit log: {error}")))
    }

    /// Writes and syncs what is left. Nothing is recorded afterwards.
    pub async fn stop(&self) {
        let stopped = async {
            if self.items.send(Item::Stop).await.is_ok() {
                self.items.closed().await;
            }
        };
        if tokio::time::timeout(STOP_LIMIT, stopped).await.is_err() {
            tracing::warn!("the last records of the audit log are not written");
        }
    }
}

impl Shared {
    fn sync(&self) -> io::Result<End> {
        let (files, end) = {
            let mut written = self.written.lock().unwrap_or_else(PoisonError::into_inner);
            (std::mem::take(&mut written.files), written.end)
        };
        for file in files {
            file.sync_data()?;
        }
        Ok(end)
    }
}

/// Security events that no rule of [`Rule`] raises.
const EVENTS: [&str; 5] = [
    "admin_key_recovered",
    "admin_key_refused",
    "audit_changed",
    "audit_not_written",
    "key_from_new_network",
];

fn event_names() -> impl Iterator<Item = &'static str> {
    EVENTS.iter().copied().chain(Rule::ALL.iter().map(|rule| rule.as_str()))
}

/// The record of a security event.
pub fn event(name: &str, details: String, unix_ms: u64) -> v1::AuditRecord {
    let asked = v1::Asked { details, ..Default::default() };
    v1::AuditRecord { unix_ms, event: name.to_owned(), asked: Some(asked), ..Default::default() }
}

/// The metric and the line in the server's log for a security event.
fn noticed(record: &v1::AuditRecord) {
    let details = record.asked.as_ref().map_or("", |asked| asked.details.as_str());
    tracing::warn!(event = record.event, details, "security event: dfsctl audit search --events shows it");
    if let Some(name) = event_names().find(|name| *name == record.event) {
        counter!("fs_security_events_total", "event" => name).increment(1);
    }
}

/// A small disk gives less.
fn usual_bytes(folder: &Path) -> io::Result<u64> {
    let disk = rustix::fs::statvfs(folder)?;
    let total = disk.f_blocks.saturating_mul(disk.f_frsize);
    Ok((total / MAX_AUDIT_DISK_SHARE).clamp(MIN_AUDIT_BYTES, AUDIT_BYTES))
}
