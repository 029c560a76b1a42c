//! The report of `dfsctl get` about a folder of IPFS. A few blocks of a stranger can lead to files without end. So its lists
//! have a bound, and files beyond that are only counted.

use serde::Serialize;

use crate::Output;
use crate::file::batch::{Failure, Report};

/// The memory for the list of files, which is enough for more than a million.
const FILES_BYTES: usize = 256 << 20;
/// The memory for the list of failures.
const FAILURES_BYTES: usize = 32 << 20;

/// A file that was fetched.
#[derive(Default, Serialize)]
pub(super) struct Fetched {
    pub path: String,
    pub cid: String,
    pub size: u64,
}

/// Fills a report.
pub(super) struct Tally {
    pub report: Report<Fetched>,
    bytes_left_for_files: usize,
    bytes_left_for_failures: usize,
}

impl Tally {
    pub fn new(output: Output) -> Self {
        Self {
            report: Report::default(),
            // Only JSON names each file.
            bytes_left_for_files: if output.is_json() { FILES_BYTES } else { 0 },
            bytes_left_for_failures: FAILURES_BYTES,
        }
    }

    pub fn add_file(&mut self, file: Fetched) {
        self.report.bytes += file.size;
        let bytes = size_of::<Fetched>() + file.path.capacity() + file.cid.capacity();
        if take(&mut self.bytes_left_for_files, bytes) {
            self.report.files.push(file);
        } else {
            *self.report.more_files.get_or_insert(0) += 1;
        }
    }

    pub fn add_failure(&mut self, failure: Failure) {
        let hint = failure.hint.as_ref().map_or(0, String::capacity);
        let bytes = size_of::<Failure>() + failure.path.capacity() + failure.message.capacity() + hint;
        if take(&mut self.bytes_left_for_failures, bytes) {
            self.report.failed.push(failure);
        } else {
            *self.report.more_failed.get_or_insert(0) += 1;
        }
    }
}

/// Whether there was any room left. So the first failure is always listed, however long it is.
fn take(left: &mut usize, bytes: usize) -> bool {
    let has_room = *left > 0;
    *left = left.saturating_sub(bytes);
    has_room
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file::batch::PrintReport as _;
    use crate::{CliError, Format};

    /// Each file and each failure stayed in memory, and a stranger's folder can have any number of them.
    #[test]
    fn files_beyond_the_bound_are_only_counted() {
        let output = Output::new(Format::Json, true);
        let mut tally =
            Tally { bytes_left_for_files: 1000, bytes_left_for_failures: 1000, ..Tally::new(output) };
        for _ in 0..100 {
            tally.add_file(Fetched { path: "a".repeat(500), cid: String::new(), size: 1 });
            tally.add_failure(Failure::new("b".repeat(2000), CliError::failed("no")));
        }
        let report = tally.report;
        assert_eq!((report.files.len(), report.more_files, report.bytes), (2, Some(98), 100));
        assert_eq!((report.failed.len(), report.more_failed), (1, Some(99)));
        let error = report.outcome(output, "fetched").unwrap_err();
        assert!(error.message.starts_with("100 of 200 files not fetched"), "{error}");
    }
}
