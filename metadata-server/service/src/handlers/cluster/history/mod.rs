//! A day of traffic and capacity: soft state, which no command writes.
//!
//! Heartbeats of gateways and chunk servers carry their totals. Every member collects those from all members, and keeps samples
//! of its own. So nothing is handed over at an election, and errors are counted while there is no leader. A member that has
//! started copies the samples of the others once.
//!
//! - `totals`: from totals to the traffic of one round. `ring`: the samples.

mod ring;
mod totals;

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use cluster_health::machines::distinct_file_systems;
use dfs_proto::traffic::TrafficMeter;
use dfs_proto::v1::{self, TrafficSource};
use dfs_types::DfsError;
use futures::future::join_all;
use metadata_core::query;
use metadata_core::rights::Right;
use server_kit::{Next, Work};
use tokio::time::Instant;

use self::ring::SampleRing;
use self::totals::{Baselines, HeardTotals};
use crate::pipeline::session::Session;
use crate::pipeline::{Method, Operations};

/// What one member asks of another, by the names in `ForwardRequest.method`.
pub(super) const REPORT_TRAFFIC: &str = "member.ReportTraffic";
pub(super) const COPY_HISTORY: &str = "member.CopyHistory";
const HISTORY_ROUND: Duration = Duration::from_secs(10);
const HISTORY_QUESTION_LIMIT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct History {
    meter: TrafficMeter,
    heard: Mutex<HeardTotals>,
    samples: Mutex<Samples>,
}

#[derive(Default)]
struct Samples {
    ring: SampleRing,
    baselines: Baselines,
    /// Members whose samples were copied.
    copied: BTreeSet<String>,
}

/// The worker of every member.
pub struct HistorySampler(pub Operations);

impl Work for HistorySampler {
    async fn step(&mut self) -> Result<Next, DfsError> {
        self.0.sample_history().await;
        Ok(Next::After(HISTORY_ROUND))
    }
}

impl Session {
    pub(crate) async fn get_history(
        &self,
        request: v1::GetHistoryRequest,
    ) -> Result<v1::GetHistoryResponse, DfsError> {
        self.operations.sample_history().await;
        let unix_ms = self.operations.unix_millis();
        Ok(self.operations.history_samples().ring.read(request, unix_ms))
    }

    /// None while a node that is alive has not told this leader its free space.
    fn capacity_sample(&self) -> Result<Option<v1::CapacitySample>, DfsError> {
        let view = self.local()?;
        let nodes = query::nodes_in_cluster(&view)?;
        let nodes: Vec<_> = nodes.iter().map(|node| self.node_info(node)).collect::<Result<_, _>>()?;
        if nodes.iter().any(|node| node.is_alive && node.free.is_none()) {
            return Ok(None);
        }
        let (counters, distinct) = (query::counters(&view)?, distinct_file_systems(&nodes));
        Ok(Some(v1::CapacitySample {
            capacity: distinct.iter().map(|node| node.capacity).fold(0, u64::saturating_add),
            used: nodes.iter().map(|node| node.used).fold(0, u64::saturating_add),
            free: distinct.iter().filter_map(|node| node.free).fold(0, u64::saturating_add),
            files: counters.files,
            deficits: counters.deficits,
            nodes: nodes.len() as u32,
            nodes_alive: nodes.iter().filter(|node| node.is_alive).count() as u32,
        }))
    }
}

impl Operations {
    /// Only calls about buckets and files count, so that an idle cluster shows none.
    pub(crate) fn count_call(
        &self,
        method: Method,
        request_bytes: usize,
        started: Instant,
        response: &Result<Bytes, DfsError>,
    ) {
        if matches!(method.right(), Some(Right::Read | Right::Write)) {
            let meter = &self.parts.admin.history.meter;
            let status = response.as_ref().map_or_else(|error| error.code.http_status(), |_| 200);
            meter.request(status, started.elapsed());
            meter.received(request_bytes as u64);
            meter.sent(response.as_ref().map_or(0, |bytes| bytes.len() as u64));
        }
    }

    /// Servers of release 0.9 send no totals.
    pub(crate) fn note_traffic(&self, source: TrafficSource, totals: Option<&v1::TrafficTotals>) {
        if let Some(totals) = totals {
            self.heard_totals().note(source, totals, self.now());
        }
    }

    pub(super) fn traffic_report(&self) -> v1::TrafficReport {
        let mut totals = self.heard_totals().report(self.now());
        totals.push(v1::ReportedTotals {
            source: TrafficSource::MetadataServer.into(),
            totals: Some(self.parts.admin.history.meter.totals()),
            silent_ms: 0,
        });
        // A state that cannot be read is a gap here, and is reported by those who need it.
        let capacity = || Session::of_cluster(self, Instant::now()).capacity_sample().ok().flatten();
        v1::TrafficReport { totals, capacity: if self.leads() { capacity() } else { None } }
    }

    pub(super) fn history_copy(&self) -> v1::GetHistoryResponse {
        v1::GetHistoryResponse { samples: self.history_samples().ring.samples(), ..Default::default() }
    }

    /// One round. Members that are late or of an older release add nothing.
    async fn sample_history(&self) {
        let mut names = self.parts.consensus.member_names();
        names.retain(|name| *name != self.parts.name);
        let asked = join_all(names.iter().map(|name| self.ask_for_traffic(name))).await;
        let mut reports = vec![self.traffic_report()];
        let mut copies = Vec::new();
        for (name, response) in names.into_iter().zip(asked) {
            let Some((report, copy)) = response else { continue };
            reports.push(report);
            copies.extend(copy.map(|copy| (name, copy)));
        }
        let capacity = reports.iter().find_map(|report| report.capacity);
        let totals = reports.into_iter().flat_map(|report| report.totals).collect();
        let unix_ms = self.unix_millis();
        let mut samples = self.history_samples();
        let round = samples.baselines.advance(totals, self.now());
        samples.ring.add(&v1::HistorySample { unix_ms, capacity, ..round });
        for (name, copy) in copies {
            samples.ring.fill_from(copy.samples, unix_ms);
            samples.copied.insert(name);
        }
    }

    /// With the member's samples, unless they were copied before.
    async fn ask_for_traffic(
        &self,
        name: &str,
    ) -> Option<(v1::TrafficReport, Option<v1::GetHistoryResponse>)> {
        let deadline = || Instant::now() + HISTORY_QUESTION_LIMIT;
        let report = self.ask_member(name, REPORT_TRAFFIC, (), deadline()).await.ok()?;
        let is_copied = self.history_samples().copied.contains(name);
        let copy =
            if is_copied { None } else { self.ask_member(name, COPY_HISTORY, (), deadline()).await.ok() };
        Some((report, copy))
    }

    fn heard_totals(&self) -> MutexGuard<'_, HeardTotals> {
        self.parts.admin.history.heard.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn history_samples(&self) -> MutexGuard<'_, Samples> {
        self.parts.admin.history.samples.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
