//! The names of conflict copies, which `dfsctl sync` and the mount make when two writers have changed one file.

use chrono::{DateTime, SecondsFormat};
pub use dfs_types::derived_names::CONFLICT_MARK;
use dfs_types::derived_names::MAX_NAME_BYTES;
use dfs_types::ids::hex;
use dfs_types::{Clock as _, Entropy as _, OsEntropy, SystemClock};

const MAX_EXTENSION_BYTES: usize = 32;

/// `a/report.conflict-20261226T143005Z-9f3c.pdf`. The extension stays last, so that programs still open the file, and the
/// name has at most 255 bytes.
pub fn conflict_key(key: &str) -> String {
    let (directory, name) = key.split_at(key.rfind('/').map_or(0, |slash| slash + 1));
    let dot = name.rfind('.').filter(|dot| *dot > 0 && name.len() - dot <= MAX_EXTENSION_BYTES);
    let (stem, extension) = name.split_at(dot.unwrap_or(name.len()));
    let now = DateTime::from_timestamp_millis(SystemClock::new().unix_millis() as i64).unwrap_or_default();
    let time = now.to_rfc3339_opts(SecondsFormat::Secs, true).replace(['-', ':'], "");
    let end = format!("{CONFLICT_MARK}{time}-{}{extension}", hex(&OsEntropy.array::<2>()));
    format!("{directory}{}{end}", &stem[..stem.floor_char_boundary(MAX_NAME_BYTES - end.len())])
}
