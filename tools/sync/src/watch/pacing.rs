//! How long a local file must rest before it is uploaded. Each upload is a version, and under a quota or a limit of versions pushes
//! out an older one. So a file that changes again right after its upload must rest longer, most of all one that grows like a log.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// A file that changed more recently is probably still being written.
pub(super) const MIN_REST: Duration = Duration::from_millis(200);
const REST_AFTER_UPLOAD: Duration = Duration::from_secs(3);
/// The rest of a growing file doubles with each upload up to this.
const MAX_REST: Duration = Duration::from_secs(12);
/// An upload is forgotten after this. It is longer than the queue of retries postpones a file.
const MEMORY: Duration = Duration::from_secs(45);

/// Has the uploads of the last [`MEMORY`], by key.
#[derive(Default)]
pub(super) struct UploadPacing(BTreeMap<String, RecentUpload>);

struct RecentUpload {
    time: Instant,
    size: u64,
    /// If the file grows further.
    rest: Duration,
}

impl UploadPacing {
    pub fn rest(&self, key: &str, size: u64) -> Duration {
        self.0.get(key).map_or(MIN_REST, |last| if size > last.size { last.rest } else { REST_AFTER_UPLOAD })
    }

    pub fn uploaded(&mut self, key: &str, size: u64, now: Instant) {
        let rest = (2 * self.rest(key, size)).clamp(REST_AFTER_UPLOAD, MAX_REST);
        self.0.insert(key.to_owned(), RecentUpload { time: now, size, rest });
    }

    pub fn expire(&mut self, now: Instant) {
        self.0.retain(|_, last| now < last.time + MEMORY);
    }
}

#[cfg(test)]
mod tests {
    use super::super::retries::RetryQueue;
    use super::*;

    /// The seconds at which a file is uploaded that grows at these seconds. A pass runs half a second after each.
    fn uploads(is_written: impl Fn(u64) -> bool) -> Vec<u64> {
        let (mut pacing, mut retries, start) =
            (UploadPacing::default(), RetryQueue::default(), Instant::now());
        let (mut size, mut changed, mut uploads) = (0, None, Vec::new());
        for second in 0..120 {
            let now = start + Duration::from_millis(1000 * second + 500);
            if is_written(second) {
                (size, changed) = (size + 1, Some(start + Duration::from_secs(second)));
            }
            pacing.expire(now);
            let Some(time) = changed else { continue };
            if now - time >= pacing.rest("log", size) || !retries.postpone("log", now) {
                retries.done("log");
                pacing.uploaded("log", size, now);
                uploads.push(second);
                changed = None;
            }
        }
        uploads
    }

    #[test]
    fn a_log_is_uploaded_about_every_30_seconds() {
        assert_eq!(uploads(|_| true), [0, 31, 62, 93]);
        for period in 2..=12 {
            let uploads = uploads(|second| second.is_multiple_of(period));
            assert!((4..=6).contains(&uploads.len()), "a line every {period} s: {uploads:?}");
        }
    }

    #[test]
    fn an_edit_waits_only_right_after_an_upload() {
        assert_eq!(uploads(|second| [0, 1, 100].contains(&second)), [0, 4, 100]);
    }
}
