//! Counts what a server serves, for the cluster's history (`history.proto`), and computes with such counts.
//!
//! A request only adds to atomics. Latencies are counted in fixed buckets, because percentiles of several servers or minutes
//! cannot be added up, and buckets can. The histogram libraries at hand need `&mut self`, and so a lock.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use dfs_types::{Entropy as _, OsEntropy};

use crate::v1::{Traffic, TrafficTotals};

/// Servers of different releases add their buckets, so the bounds never change.
pub const LATENCY_BUCKETS: usize = 44;

/// 64 µs, 96, 128, 192 and so on, up to 201 s. The last bucket also has all that took longer.
const UPPER_BOUNDS_US: [u64; LATENCY_BUCKETS] = {
    let (mut bounds, mut index) = ([0; LATENCY_BUCKETS], 0);
    while index < LATENCY_BUCKETS {
        bounds[index] = (64 + 32 * (index as u64 % 2)) << (index / 2);
        index += 1;
    }
    bounds
};

#[derive(Debug)]
pub struct TrafficMeter {
    run: u64,
    began: Instant,
    server_errors: AtomicU64,
    client_errors: AtomicU64,
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
    latency: [AtomicU64; LATENCY_BUCKETS],
}

impl Default for TrafficMeter {
    fn default() -> Self {
        Self {
            run: u64::from_le_bytes(OsEntropy.array()),
            began: Instant::now(),
            server_errors: AtomicU64::new(0),
            client_errors: AtomicU64::new(0),
            bytes_in: AtomicU64::new(0),
            bytes_out: AtomicU64::new(0),
            latency: [const { AtomicU64::new(0) }; LATENCY_BUCKETS],
        }
    }
}

impl TrafficMeter {
    pub fn request(&self, http_status: u16, took: Duration) {
        let bucket = UPPER_BOUNDS_US.partition_point(|bound| u128::from(*bound) < took.as_micros());
        self.latency[bucket.min(LATENCY_BUCKETS - 1)].fetch_add(1, Relaxed);
        let errors = match http_status {
            400..=428 | 430..=499 | 501 => &self.client_errors,
            429 | 500 | 502.. => &self.server_errors,
            _ => return,
        };
        errors.fetch_add(1, Relaxed);
    }

    pub fn received(&self, bytes: u64) {
        self.bytes_in.fetch_add(bytes, Relaxed);
    }

    pub fn sent(&self, bytes: u64) {
        self.bytes_out.fetch_add(bytes, Relaxed);
    }

    pub fn totals(&self) -> TrafficTotals {
        let latency_buckets: Vec<u64> = self.latency.iter().map(|count| count.load(Relaxed)).collect();
        let traffic = Traffic {
            requests: latency_buckets.iter().sum(),
            server_errors: self.server_errors.load(Relaxed),
            client_errors: self.client_errors.load(Relaxed),
            bytes_in: self.bytes_in.load(Relaxed),
            bytes_out: self.bytes_out.load(Relaxed),
            latency_buckets,
            ..Default::default()
        };
        let uptime_ms = self.began.elapsed().as_millis() as u64;
        TrafficTotals { run: self.run, uptime_ms, traffic: Some(traffic) }
    }
}

impl Traffic {
    #[must_use]
    pub fn plus(&self, other: &Self) -> Self {
        self.combined(other, u64::saturating_add)
    }

    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        self.combined(earlier, u64::saturating_sub)
    }

    /// With percentiles in place of the buckets.
    #[must_use]
    pub fn summarized(self) -> Self {
        let [p50_us, p90_us, p99_us] = [0.5, 0.9, 0.99].map(|share| self.percentile_us(share));
        Self { p50_us, p90_us, p99_us, latency_buckets: Vec::new(), ..self }
    }

    fn combined(&self, other: &Self, combine: fn(u64, u64) -> u64) -> Self {
        let bucket = |of: &Self, index: usize| of.latency_buckets.get(index).copied().unwrap_or(0);
        let buckets = (0..LATENCY_BUCKETS).map(|index| combine(bucket(self, index), bucket(other, index)));
        Self {
            requests: combine(self.requests, other.requests),
            server_errors: combine(self.server_errors, other.server_errors),
            client_errors: combine(self.client_errors, other.client_errors),
            bytes_in: combine(self.bytes_in, other.bytes_in),
            bytes_out: combine(self.bytes_out, other.bytes_out),
            covered_ms: combine(self.covered_ms, other.covered_ms),
            latency_buckets: buckets.collect(),
            ..Default::default()
        }
    }

    /// Interpolated within its bucket.
    fn percentile_us(&self, share: f64) -> Option<u64> {
        let mut rank = share * self.latency_buckets.iter().map(|count| *count as f64).sum::<f64>();
        let mut lower = 0;
        for (&count, upper) in self.latency_buckets.iter().zip(UPPER_BOUNDS_US) {
            if count > 0 && rank <= count as f64 {
                return Some(lower + ((upper - lower) as f64 * rank / count as f64) as u64);
            }
            rank -= count as f64;
            lower = upper;
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn served(requests: usize, http_status: u16, millis: u64) -> Traffic {
        let meter = TrafficMeter::default();
        (0..requests).for_each(|_| meter.request(http_status, Duration::from_millis(millis)));
        meter.totals().traffic.unwrap()
    }

    #[test]
    fn percentiles_are_those_of_all_servers_together() {
        let all = served(95, 200, 10).plus(&served(5, 200, 2_000)).summarized();
        assert!((8_192..=12_288).contains(&all.p90_us()), "{all:?}");
        assert!((1_572_864..=2_097_152).contains(&all.p99_us()), "{all:?}");
        assert_eq!(served(0, 200, 1).summarized().p50_us, None);
        assert!(served(1, 200, u64::MAX).summarized().p50_us() > 100_000_000);
    }

    #[test]
    fn only_failures_of_the_cluster_are_server_errors() {
        let errors = [200, 304, 404, 501, 429, 503].map(|status| {
            let traffic = served(1, status, 1);
            (traffic.client_errors, traffic.server_errors)
        });
        assert_eq!(errors, [(0, 0), (0, 0), (1, 0), (1, 0), (0, 1), (0, 1)]);
    }
}
