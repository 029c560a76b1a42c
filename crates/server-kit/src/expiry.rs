//! Certificates that are about to expire: the metric, and a log line every hour. All certificates of a cluster are usually
//! issued on one day, so all its connections fail on one day.

use std::sync::Arc;
use std::time::Duration;

use dfs_types::{Clock as _, SystemClock};
use tracing::Level;

use crate::Shutdown;

const DAY_MS: u64 = 86_400_000;
/// The alerts in docs/alerts.yml have the same two thresholds.
const WARN_MS: u64 = 30 * DAY_MS;
const ERROR_MS: u64 = 7 * DAY_MS;
const INTERVAL: Duration = Duration::from_secs(3600);

/// The certificates in use: the value of the label `certificate`, and the expiry in milliseconds since 1970.
pub type Expiries = Vec<(&'static str, u64)>;

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct ExpiryMonitor(Arc<dyn Fn() -> Expiries + Send + Sync>);

impl ExpiryMonitor {
    /// Reports now, and every hour until the shutdown.
    pub fn start(stop: Shutdown, expiries: impl Fn() -> Expiries + Send + Sync + 'static) -> Self {
        let monitor = Self(Arc::new(expiries));
        monitor.report();
        let hourly = monitor.clone();
        tokio::spawn(async move {
            while tokio::time::timeout(INTERVAL, stop.wait()).await.is_err() {
                hourly.report();
            }
        });
        monitor
    }

    pub fn report(&self) {
        const ADVICE: &str = "a certificate expires soon, and connections fail from then on: replace it and send SIGHUP \
                              (docs/operations/keys-and-certificates.md)";
        let now_ms = SystemClock::new().unix_millis();
        for (certificate, expires_ms) in (self.0)() {
            metrics::gauge!("fs_certificate_expiry_timestamp_seconds", "certificate" => certificate)
                .set((expires_ms / 1000) as f64);
            let left_ms = expires_ms.saturating_sub(now_ms);
            let days_left = left_ms / DAY_MS;
            match severity(left_ms) {
                Some(Level::ERROR) => tracing::error!(certificate, days_left, "{ADVICE}"),
                Some(_) => tracing::warn!(certificate, days_left, "{ADVICE}"),
                None => {}
            }
        }
    }
}

fn severity(left_ms: u64) -> Option<Level> {
    match left_ms {
        0..ERROR_MS => Some(Level::ERROR),
        ERROR_MS..WARN_MS => Some(Level::WARN),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    #[test]
    fn the_log_warns_for_a_month_and_has_errors_in_the_last_week() {
        let found = [0, 6, 7, 29, 30].map(|days| severity(days * DAY_MS));
        assert_eq!(
            found,
            [Some(Level::ERROR), Some(Level::ERROR), Some(Level::WARN), Some(Level::WARN), None]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_server_that_runs_for_years_keeps_looking() {
        let (looks, stop) = (Arc::new(AtomicU32::new(0)), Shutdown::manual());
        let counted = Arc::clone(&looks);
        ExpiryMonitor::start(stop.clone(), move || {
            counted.fetch_add(1, Ordering::Relaxed);
            Vec::new()
        });
        tokio::time::sleep(INTERVAL * 5 / 2).await;
        assert_eq!(looks.load(Ordering::Relaxed), 3);
        stop.trigger();
        tokio::time::sleep(INTERVAL * 2).await;
        assert_eq!(looks.load(Ordering::Relaxed), 3);
    }
}
