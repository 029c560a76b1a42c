//! The thread that writes this member's audit log. It takes everything that waits and writes it as one block. So under load
//! many records cost one call of the system. It also counts what could be a security event.
//!
//! Owner of the files, of the counted refusals and of the alarms. [`super::Audit`] is the handle to it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use dfs_proto::v1;
use dfs_types::limits::MAX_WAITING_RECORDS;
use dfs_types::{Clock, PrincipalId};
use metadata_core::audit::{Alarms, Burst, Rule, Subject};
use metrics::{counter, gauge};
use prost::Message as _;
use tokio::sync::{mpsc, oneshot};

use super::file::Log;
use super::link_uses::{LinkUse, LinkUses};
use super::refusals::{Refusal, Refusals, address_bytes};
use super::{Shared, event};
use crate::space::Space;

/// Further records go into the next block.
const MOST_BLOCK_BYTES: usize = 1 << 20;

pub(super) enum Item {
    Record {
        /// By its caller, because one thread does all the rest.
        encoded: Bytes,
        /// Who has opened a file, for the alarms.
        reader: Option<PrincipalId>,
        written: oneshot::Sender<bool>,
    },
    /// Something that is recorded elsewhere, or not at all, and is counted so many times for the alarms.
    Happened(Rule, Subject, u64),
    /// So many times.
    Refused(Refusal, u64),
    LinkUsed(LinkUse),
    /// A security event that was noticed elsewhere.
    Event(Box<v1::AuditRecord>),
    /// A second has passed.
    Second,
    Stop,
}

pub(super) struct Writer {
    pub log: Log,
    pub refusals: Refusals,
    pub link_uses: LinkUses,
    pub alarms: Alarms,
    pub clock: Arc<dyn Clock>,
    pub space: Arc<Space>,
    pub shared: Arc<Shared>,
    /// Security events, for the webhook.
    pub events: mpsc::Sender<v1::AuditRecord>,
    /// Records that could not be written since the last one that was.
    pub lost: u64,
}

#[derive(Default)]
struct Block {
    records: Vec<Bytes>,
    bytes: usize,
    waiting: Vec<oneshot::Sender<bool>>,
}

impl Block {
    fn add(&mut self, record: &v1::AuditRecord) {
        self.add_encoded(record.encode_to_vec().into());
    }

    fn add_encoded(&mut self, record: Bytes) {
        self.bytes += record.len();
        self.records.push(record);
    }

    fn is_full(&self) -> bool {
        self.bytes >= MOST_BLOCK_BYTES || self.records.len() >= MAX_WAITING_RECORDS
    }
}

impl Writer {
    /// Writes until it gets the order to stop, or nobody is left who could send something.
    pub fn run(mut self, mut items: mpsc::Receiver<Item>) {
        let (mut stop, mut block) = (false, Block::default());
        while !stop {
            let mut next = items.blocking_recv().or(Some(Item::Stop));
            while let Some(item) = next {
                stop |= matches!(item, Item::Stop);
                self.take(item, &mut block);
                next = if block.is_full() { None } else { items.try_recv().ok() };
            }
            self.write(&mut block);
        }
        if let Some(file) = self.log.file()
            && let Err(error) = file.sync_data()
        {
            tracing::error!(%error, "the audit log was not synced");
        }
    }

    fn take(&mut self, item: Item, block: &mut Block) {
        let now = self.clock.monotonic_millis();
        let burst = match item {
            Item::Record { encoded, reader, written } => {
                block.add_encoded(encoded);
                block.waiting.push(written);
                reader.and_then(|reader| self.alarms.count(Rule::Reads, Subject::User(reader), 1, now))
            }
            Item::Happened(rule, subject, times) => self.alarms.count(rule, subject, times, now),
            Item::Refused(refusal, times) => {
                let subjects = refusal.guess().map_or([None, None, None], |(address, name)| {
                    [
                        address.map(|address| Subject::Address(address_bytes(address).to_vec())),
                        (!name.is_empty()).then(|| Subject::Account(name.to_owned())),
                        Some(Subject::Everywhere),
                    ]
                });
                self.refusals.add(refusal, times, self.clock.unix_millis());
                // One event is enough, and the address says most.
                let mut bursts = subjects
                    .into_iter()
                    .flatten()
                    .filter_map(|subject| self.alarms.count(Rule::Refusals, subject, 1, now));
                let first = bursts.next();
                bursts.for_each(drop);
                first
            }
            Item::LinkUsed(used) => {
                let maker = used.maker;
                self.link_uses.add(used, self.clock.unix_millis());
                self.alarms.count(Rule::Reads, Subject::User(maker), 1, now)
            }
            Item::Event(record) => {
                self.raise(*record, block);
                None
            }
            Item::Second => {
                self.add_counted(false, block);
                None
            }
            Item::Stop => {
                self.add_counted(true, block);
                None
            }
        };
        if let Some(burst) = burst {
            self.raise(of_burst(burst, self.clock.unix_millis()), block);
        }
    }

    /// What was counted in a minute that is over; in the present one too, if `all`.
    fn add_counted(&mut self, all: bool, block: &mut Block) {
        let now = self.clock.unix_millis();
        self.refusals.take(now, all).iter().for_each(|record| block.add(record));
        self.link_uses.take(now, all).iter().for_each(|record| block.add(record));
    }

    /// A security event: a record, a metric, a line in the server's log, and a call of the webhook.
    fn raise(&self, record: v1::AuditRecord, block: &mut Block) {
        super::noticed(&record);
        block.add(&record);
        // If very many wait already, the webhook gets the first of them.
        drop(self.events.try_send(record));
    }

    /// Leaves the block empty.
    fn write(&mut self, block: &mut Block) {
        let count = block.records.len() as u64;
        // What could not be written is tried again with every block, and each second.
        if count == 0 && self.lost == 0 {
            return;
        }
        let gap = (self.lost > 0)
            .then(|| event("audit_not_written", format!("records={}", self.lost), self.clock.unix_millis()));
        gap.iter().for_each(|gap| block.add(gap));
        let records = std::mem::take(&mut block.records);
        // The last room on a disk is for the log of the cluster.
        let written = match self.space.is_full() {
            true => Err(std::io::ErrorKind::StorageFull.into()),
            false => self.log.append(records),
        };
        block.bytes = 0;
        match &written {
            Ok(()) => {
                self.lost = 0;
                if let Some(gap) = gap {
                    super::noticed(&gap);
                    drop(self.events.try_send(gap));
                }
                self.shared.wrote(self.log.end(), self.log.file());
                counter!("fs_audit_records_total").increment(count);
            }
            Err(error) => {
                if self.lost == 0 {
                    tracing::error!(%error, "the audit log cannot be written: administrators are refused until it can");
                }
                self.lost += count;
                counter!("fs_audit_records_lost_total").increment(count);
            }
        }
        gauge!("fs_audit_writable").set(f64::from(u8::from(written.is_ok())));
        self.shared.is_failing.store(written.is_err(), Ordering::Relaxed);
        for waiting in block.waiting.drain(..) {
            // Who has hung up does not want to know.
            let _ = waiting.send(written.is_ok());
        }
    }
}

fn of_burst(burst: Burst, unix_ms: u64) -> v1::AuditRecord {
    let mut record = event(burst.rule.as_str(), format!("count={}", burst.count), unix_ms);
    let asked = record.asked.get_or_insert_default();
    match burst.subject {
        Subject::User(id) => record.principal_id = id.to_vec().into(),
        Subject::Address(address) => asked.address = address.into(),
        Subject::Account(name) => asked.details.push_str(&format!(" name={name:?}")),
        Subject::Everywhere => asked.details.push_str(" from=everywhere"),
    }
    record
}
