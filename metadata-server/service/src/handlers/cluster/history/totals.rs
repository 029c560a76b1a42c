//! From the totals that servers report to the traffic between two rounds. It has no clock: the time is an argument.

use std::collections::BTreeMap;

use dfs_proto::traffic::LATENCY_BUCKETS;
use dfs_proto::v1::{HistorySample, ReportedTotals, Traffic, TrafficSource, TrafficTotals};
use dfs_types::MonotonicMillis;
use dfs_types::limits::MAX_NODES;

/// All chunk servers, and as many gateways.
const MAX_HEARD_RUNS: usize = 2 * MAX_NODES;
/// For so long a member passes a heartbeat's totals on, so that every member gets them in one of its rounds.
const HEARD_MS: u64 = 30_000;
/// What a server has served in a longer silence belongs to no minute, and is left out.
const MAX_SILENCE_MS: u64 = 60_000;
const BASELINE_MS: u64 = 2 * MAX_SILENCE_MS;

/// The last totals of each run whose heartbeats come to this member.
#[derive(Default)]
pub(super) struct HeardTotals(BTreeMap<(TrafficSource, u64), (TrafficTotals, MonotonicMillis)>);

impl HeardTotals {
    pub fn note(&mut self, source: TrafficSource, totals: &TrafficTotals, now: MonotonicMillis) {
        let key = (source, totals.run);
        let is_sound =
            totals.traffic.as_ref().is_some_and(|all| all.latency_buckets.len() <= LATENCY_BUCKETS);
        if is_sound && (self.0.len() < MAX_HEARD_RUNS || self.0.contains_key(&key)) {
            self.0.insert(key, (totals.clone(), now));
        }
    }

    pub fn report(&mut self, now: MonotonicMillis) -> Vec<ReportedTotals> {
        self.0.retain(|_, (_, at)| now.saturating_sub(*at) <= HEARD_MS);
        let all = self.0.iter().map(|((source, _), (totals, at))| ReportedTotals {
            source: (*source).into(),
            totals: Some(totals.clone()),
            silent_ms: now.saturating_sub(*at),
        });
        all.collect()
    }
}

/// The totals of each run up to which its traffic is in the history.
#[derive(Default)]
pub(super) struct Baselines {
    runs: BTreeMap<(TrafficSource, u64), (TrafficTotals, MonotonicMillis)>,
    first_round: Option<MonotonicMillis>,
    last_round: MonotonicMillis,
    /// The last round that had traffic of each source.
    covered_until: BTreeMap<TrafficSource, MonotonicMillis>,
}

impl Baselines {
    /// The traffic since the last round. Several members may report one run.
    pub fn advance(&mut self, mut reported: Vec<ReportedTotals>, now: MonotonicMillis) -> HistorySample {
        let watched_ms = now.saturating_sub(*self.first_round.get_or_insert(now));
        let last_round = std::mem::replace(&mut self.last_round, now);
        self.runs.retain(|_, (_, at)| now.saturating_sub(*at) <= BASELINE_MS);
        reported.sort_by_key(|one| std::cmp::Reverse(one.totals.as_ref().map(|totals| totals.uptime_ms)));
        let (mut sample, covered_until) = (HistorySample::default(), self.covered_until.clone());
        for one in reported {
            let source = one.source();
            let sum = match source {
                TrafficSource::Gateway => &mut sample.gateways,
                TrafficSource::MetadataServer => &mut sample.metadata,
                TrafficSource::ChunkServer => &mut sample.chunks,
                TrafficSource::Unspecified => continue,
            };
            let Some(totals) = one.totals else { continue };
            let key = (source, totals.run);
            let age_ms = totals.uptime_ms.saturating_add(one.silent_ms);
            let baseline = match self.runs.get(&key) {
                Some((known, _)) if totals.uptime_ms <= known.uptime_ms => continue,
                Some(known) => Some(known.clone()),
                // What it has served before this member began is in the samples that the other members give.
                None => (age_ms < watched_ms).then(|| (TrafficTotals::default(), last_round)),
            };
            if let Some((known, at)) = baseline
                && totals.uptime_ms - known.uptime_ms <= MAX_SILENCE_MS
                && let Some(traffic) = &totals.traffic
            {
                let served = traffic.since(&known.traffic.unwrap_or_default());
                // Servers work side by side, so their times do not add up.
                let from = covered_until.get(&source).map_or(at, |until| at.max(*until));
                self.covered_until.insert(source, now);
                let covered_ms =
                    now.saturating_sub(from).min(sum.as_ref().map_or(u64::MAX, |sum| sum.covered_ms));
                *sum = Some(Traffic { covered_ms, ..sum.take().unwrap_or_default().plus(&served) });
            }
            self.runs.insert(key, (totals, now));
        }
        sample
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn totals(run: u64, uptime_s: u64, requests: u64) -> TrafficTotals {
        let traffic = Some(Traffic { requests, ..Default::default() });
        TrafficTotals { run, uptime_ms: uptime_s * 1000, traffic }
    }

    /// Requests and covered seconds.
    fn round(baselines: &mut Baselines, now_s: u64, all: &[TrafficTotals]) -> Option<(u64, u64)> {
        let reported = all.iter().map(|totals| ReportedTotals {
            source: TrafficSource::Gateway.into(),
            totals: Some(totals.clone()),
            silent_ms: 0,
        });
        let sum = baselines.advance(reported.collect(), now_s * 1000).gateways?;
        Some((sum.requests, sum.covered_ms / 1000))
    }

    #[test]
    fn each_request_counts_once_and_silence_is_a_gap() {
        let all = &mut Baselines::default();
        assert_eq!(round(all, 0, &[totals(1, 5, 100)]), None, "served before this member began");
        let twice = [totals(1, 12, 103), totals(1, 15, 105), totals(1, 15, 105)];
        assert_eq!(round(all, 10, &twice), Some((5, 10)));
        assert_eq!(round(all, 20, &twice), None, "no new heartbeat");
        assert_eq!(round(all, 30, &[totals(1, 35, 105)]), Some((0, 20)), "idle");
        assert_eq!(round(all, 40, &[totals(1, 45, 106), totals(2, 3, 7)]), Some((8, 10)), "a new gateway");
        assert_eq!(round(all, 140, &[totals(1, 145, 9_000)]), None, "no spike after an outage");
        assert_eq!(round(all, 150, &[totals(1, 155, 9_001)]), Some((1, 10)));
    }

    /// Each read of the history is a round. The rates sank while several admins had the page open.
    #[test]
    fn rounds_between_the_heartbeats_of_two_servers_cover_each_second_once() {
        let all = &mut Baselines::default();
        round(all, 0, &[totals(1, 5, 0), totals(2, 5, 0)]);
        assert_eq!(round(all, 4, &[totals(1, 9, 4), totals(2, 5, 0)]), Some((4, 4)));
        assert_eq!(round(all, 5, &[totals(1, 9, 4), totals(2, 10, 5)]), Some((5, 1)));
        assert_eq!(round(all, 10, &[totals(1, 15, 10), totals(2, 15, 10)]), Some((11, 5)));
    }

    #[test]
    fn heard_totals_are_bounded_and_expire() {
        let mut heard = HeardTotals::default();
        for run in 0..=MAX_HEARD_RUNS as u64 {
            heard.note(TrafficSource::Gateway, &totals(run, 1, 1), 0);
        }
        heard.note(TrafficSource::Gateway, &totals(0, 2, 1), 1);
        assert_eq!([HEARD_MS, HEARD_MS + 1].map(|now| heard.report(now).len()), [MAX_HEARD_RUNS, 1]);
    }
}
