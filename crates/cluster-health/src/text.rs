//! Values in messages, written as dfsctl writes them.

use chrono::{DateTime, SecondsFormat, Utc};
use dfs_proto::v1;

/// A large cluster gets a count instead of the other names.
const MAX_NAMES: usize = 8;

/// `2026-11-21T10:20:30Z`; a dash for 0.
pub fn time(unix_ms: u64) -> String {
    if unix_ms == 0 {
        return "-".to_owned();
    }
    let time = i64::try_from(unix_ms).ok().and_then(DateTime::from_timestamp_millis);
    time.unwrap_or(DateTime::<Utc>::MAX_UTC).to_rfc3339_opts(SecondsFormat::Secs, true)
}

/// `4.00 MiB`.
pub fn size(bytes: u64) -> String {
    const UNITS: [&str; 6] = ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    match bytes.max(1).ilog(1024) {
        0 => format!("{bytes} B"),
        power => format!("{:.2} {}", bytes as f64 / 1024u64.pow(power) as f64, UNITS[power as usize - 1]),
    }
}

/// `3 copies`.
pub fn copies(count: u32) -> String {
    if count == 1 { "1 copy".to_owned() } else { format!("{count} copies") }
}

/// `3 copies` or `the erasure code 4+2`.
pub fn redundancy(policy: &v1::Policy) -> String {
    policy.erasure().map_or_else(|| copies(policy.target), |code| format!("the erasure code {code}"))
}

/// `a, b and 12 more`.
pub fn names(all: &[&str]) -> String {
    let shown = all[..all.len().min(MAX_NAMES)].join(", ");
    match all.len().saturating_sub(MAX_NAMES) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_read_as_in_dfsctl() {
        assert_eq!(
            [0, 1023, 1024, 3 << 19, u64::MAX].map(size),
            ["0 B", "1023 B", "1.00 KiB", "1.50 MiB", "16.00 EiB"]
        );
        assert_eq!([0, 1_795_256_430_123].map(time), ["-", "2026-11-21T10:20:30Z"]);
        assert_eq!(names(&["n"; 10]), "n, n, n, n, n, n, n, n and 2 more");
    }
}
