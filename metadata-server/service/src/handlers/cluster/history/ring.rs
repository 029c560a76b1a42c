//! The samples of the last day, one for each minute in which something was reported.

use std::collections::BTreeMap;

use dfs_proto::v1::{self, HistorySample, Traffic};

const MINUTE_MS: u64 = 60_000;
const DAY_MS: u64 = 24 * 60 * MINUTE_MS;
const MAX_SAMPLES: usize = (DAY_MS / MINUTE_MS) as usize + 1;

/// By the beginning of the minute. It evicts by count and not by age, so a wall clock that jumps ahead erases nothing.
#[derive(Default)]
pub(super) struct SampleRing(BTreeMap<u64, HistorySample>);

impl SampleRing {
    /// Adds a round to its minute.
    pub fn add(&mut self, round: &HistorySample) {
        add_to_step(&mut self.0, round, MINUTE_MS);
        self.evict(round.unix_ms);
    }

    /// Takes each part of a minute from another member if that one has seen more of it.
    pub fn fill_from(&mut self, samples: Vec<HistorySample>, unix_ms: u64) {
        for sample in samples {
            let own = step_at(&mut self.0, sample.unix_ms);
            for (part, other) in parts(own, &sample) {
                if covered_ms(part.as_ref()) < covered_ms(other.as_ref()) {
                    part.clone_from(other);
                }
            }
            own.capacity = own.capacity.or(sample.capacity);
        }
        self.evict(unix_ms);
    }

    pub fn samples(&self) -> Vec<HistorySample> {
        self.0.values().cloned().collect()
    }

    pub fn read(&self, request: v1::GetHistoryRequest, unix_ms: u64) -> v1::GetHistoryResponse {
        let span_ms = if request.span_ms == 0 { DAY_MS } else { request.span_ms.min(DAY_MS) };
        let step_ms = request.step_ms.clamp(MINUTE_MS, DAY_MS).next_multiple_of(MINUTE_MS);
        let from = unix_ms.saturating_sub(span_ms) / MINUTE_MS * MINUTE_MS;
        let mut steps = BTreeMap::new();
        for (_, sample) in self.0.range(from..=unix_ms) {
            add_to_step(&mut steps, sample, step_ms);
        }
        let samples = steps.into_values().map(|sample| HistorySample {
            gateways: sample.gateways.map(Traffic::summarized),
            metadata: sample.metadata.map(Traffic::summarized),
            chunks: sample.chunks.map(Traffic::summarized),
            ..sample
        });
        v1::GetHistoryResponse { samples: samples.collect(), step_ms, unix_ms }
    }

    /// Samples from the future go first. They are of a clock that was ahead.
    fn evict(&mut self, unix_ms: u64) {
        while self.0.len() > MAX_SAMPLES {
            if self.0.last_key_value().is_some_and(|(last, _)| *last > unix_ms) {
                self.0.pop_last();
            } else {
                self.0.pop_first();
            }
        }
    }
}

fn add_to_step(steps: &mut BTreeMap<u64, HistorySample>, later: &HistorySample, step_ms: u64) {
    let sum = step_at(steps, later.unix_ms / step_ms * step_ms);
    for (part, more) in parts(sum, later) {
        if let Some(more) = more {
            *part = Some(part.take().unwrap_or_default().plus(more));
        }
    }
    sum.capacity = later.capacity.or(sum.capacity);
}

fn step_at(steps: &mut BTreeMap<u64, HistorySample>, unix_ms: u64) -> &mut HistorySample {
    steps.entry(unix_ms).or_insert_with(|| HistorySample { unix_ms, ..Default::default() })
}

fn parts<'a>(
    own: &'a mut HistorySample,
    other: &'a HistorySample,
) -> [(&'a mut Option<Traffic>, &'a Option<Traffic>); 3] {
    [
        (&mut own.gateways, &other.gateways),
        (&mut own.metadata, &other.metadata),
        (&mut own.chunks, &other.chunks),
    ]
}

fn covered_ms(part: Option<&Traffic>) -> Option<u64> {
    part.map(|traffic| traffic.covered_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round(minute: u64, covered_ms: u64) -> HistorySample {
        HistorySample {
            unix_ms: minute * MINUTE_MS,
            gateways: Some(Traffic { requests: 1, covered_ms, ..Default::default() }),
            capacity: Some(v1::CapacitySample { used: minute, ..Default::default() }),
            ..Default::default()
        }
    }

    fn ring(minutes: impl IntoIterator<Item = u64>) -> SampleRing {
        let mut ring = SampleRing::default();
        minutes.into_iter().for_each(|minute| ring.add(&round(minute, 10_000)));
        ring
    }

    #[test]
    fn longer_steps_add_traffic_and_keep_gaps() {
        let request = v1::GetHistoryRequest { span_ms: 0, step_ms: 5 * MINUTE_MS - 1 };
        let response = ring([0, 1, 1, 4, 10, 99]).read(request, 12 * MINUTE_MS);
        let shown = response.samples.iter().map(|sample| {
            assert_eq!(sample.chunks, None);
            let traffic = sample.gateways.as_ref().unwrap();
            (sample.unix_ms / MINUTE_MS, traffic.requests, traffic.covered_ms, sample.capacity.unwrap().used)
        });
        assert_eq!(shown.collect::<Vec<_>>(), [(0, 4, 40_000, 4), (10, 1, 10_000, 10)]);
    }

    #[test]
    fn a_day_is_kept_also_if_the_clock_jumps() {
        let ring = ring((0..2_000).chain([1_000_000]));
        assert_eq!(ring.samples().len(), MAX_SAMPLES);
        let request = v1::GetHistoryRequest { span_ms: u64::MAX, step_ms: 0 };
        assert_eq!(ring.read(request, 1_999 * MINUTE_MS).samples.len(), MAX_SAMPLES - 1);
    }

    /// Each new sample was the oldest, and was evicted at once.
    #[test]
    fn samples_are_kept_after_a_day_with_a_clock_that_was_ahead() {
        let ring = ring((1_000_000..1_002_000).chain([5, 6]));
        assert_eq!(ring.read(v1::GetHistoryRequest::default(), 6 * MINUTE_MS).samples.len(), 2);
    }

    #[test]
    fn of_two_members_the_one_counts_that_has_seen_more() {
        let mut own = ring([1, 2]);
        own.fill_from(vec![round(0, 5), round(1, 60_000), round(2, 5)], 2 * MINUTE_MS);
        let covered = own.samples().into_iter().filter_map(|sample| covered_ms(sample.gateways.as_ref()));
        assert_eq!(covered.collect::<Vec<_>>(), [5, 60_000, 10_000]);
    }
}
