//! One page of a search in an audit log: bounded in what it looks at and in what it returns.

use dfs_proto::v1;
use dfs_types::limits::{AUDIT_PAGE_BYTES, AUDIT_PAGE_ENTRIES, AUDIT_PAGE_LOOKS};
use prost::Message as _;

/// Records are nearly in the order of their times. Those of two leaders may be apart by the difference of their clocks.
pub const CLOCKS_APART_MS: u64 = 60_000;

pub struct Page<'a> {
    filter: &'a v1::AuditFilter,
    answer: v1::ReadAuditResponse,
    bytes: usize,
}

impl<'a> Page<'a> {
    /// A page that begins with the record `next`, of a log that ends before the record `end`.
    pub fn new(filter: &'a v1::AuditFilter, next: u64, end: u64) -> Self {
        let answer = v1::ReadAuditResponse { next, end, ..Default::default() };
        Self { filter, answer, bytes: 0 }
    }

    /// Looks at the next block. False: the page is full, or no later record can pass the filter.
    pub fn block(&mut self, block: &v1::AuditBlock) -> bool {
        for (number, bytes) in (block.first..).zip(&block.records) {
            if number < self.answer.next {
                continue;
            }
            let is_full = self.bytes >= AUDIT_PAGE_BYTES
                || self.answer.entries.len() >= AUDIT_PAGE_ENTRIES
                || self.answer.looked_at >= AUDIT_PAGE_LOOKS;
            if is_full {
                return false;
            }
            self.answer.next = number.saturating_add(1);
            self.answer.looked_at += 1;
            // One that does not decode is found by a check.
            let Ok(record) = v1::AuditRecord::decode(bytes.clone()) else { continue };
            let until = self.filter.to_unix_ms;
            if until != 0 && record.unix_ms > until.saturating_add(CLOCKS_APART_MS) {
                self.ended();
                return false;
            }
            if passes(self.filter, &record) {
                self.bytes += bytes.len();
                self.answer.entries.push(v1::AuditEntry {
                    number,
                    record: Some(record),
                    ..Default::default()
                });
            }
        }
        true
    }

    /// The last block was looked at. Records that are missing at the end are not waited for.
    pub fn ended(&mut self) {
        self.answer.next = self.answer.next.max(self.answer.end);
    }

    /// `place` tells the next call where to look first.
    pub fn finish(mut self, place: u64) -> v1::ReadAuditResponse {
        self.answer.place = place;
        self.answer
    }
}

/// Whether all conditions of the filter hold for a record.
pub fn passes(filter: &v1::AuditFilter, record: &v1::AuditRecord) -> bool {
    let nothing = v1::Asked::default();
    let asked = record.asked.as_ref().unwrap_or(&nothing);
    let is_wanted = |wanted: &str, found: &str| wanted.is_empty() || wanted == found;
    let in_path = match filter.path.ends_with('/') {
        true => asked.path.starts_with(&filter.path),
        false => is_wanted(&filter.path, &asked.path),
    };
    (filter.from_unix_ms == 0 || record.unix_ms >= filter.from_unix_ms)
        && (filter.to_unix_ms == 0 || record.unix_ms <= filter.to_unix_ms)
        && (filter.principal_id.is_empty() || record.principal_id == filter.principal_id)
        && in_path
        && (filter.operation.is_empty() || asked.operation.eq_ignore_ascii_case(&filter.operation))
        && (filter.request_id.is_empty() || has_request_id(filter, record))
        && (filter.address.is_empty() || asked.address_text() == filter.address)
        && (!filter.refused || record.error != 0)
        && (!filter.events || !record.event.is_empty())
}

fn has_request_id(filter: &v1::AuditFilter, record: &v1::AuditRecord) -> bool {
    let id = record.request_id_text();
    id == filter.request_id || (!id.is_empty() && id == filter.hidden_request_id)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(change: impl FnOnce(&mut v1::AuditRecord, &mut v1::Asked)) -> v1::AuditRecord {
        let mut asked = v1::Asked {
            operation: "Stat".into(),
            path: "/photos/2026/a".into(),
            address: vec![10, 0, 0, 7].into(),
            ..Default::default()
        };
        let mut record = v1::AuditRecord {
            unix_ms: 1_000_000,
            principal_id: vec![1; 16].into(),
            request_id: vec![0xab; 16].into(),
            ..Default::default()
        };
        change(&mut record, &mut asked);
        v1::AuditRecord { asked: Some(asked), ..record }
    }

    #[test]
    fn all_conditions_must_hold() {
        type Set = fn(&mut v1::AuditFilter);
        let cases: &[(Set, bool)] = &[
            (|_| {}, true),
            (|f| f.path = "/photos/".into(), true),
            (|f| f.path = "/photos/2026/a".into(), true),
            (|f| f.path = "/photos/2026".into(), false),
            (|f| f.operation = "stat".into(), true),
            (|f| f.operation = "List".into(), false),
            (|f| f.address = "10.0.0.7".into(), true),
            (|f| f.address = "10.0.0.70".into(), false),
            (|f| f.request_id = "ab".repeat(16), true),
            (|f| f.request_id = "test-1".into(), false),
            (|f| (f.request_id, f.hidden_request_id) = ("test-1".into(), "ab".repeat(16)), true),
            (|f| f.principal_id = vec![1; 16].into(), true),
            (|f| f.principal_id = vec![2; 16].into(), false),
            (|f| (f.from_unix_ms, f.to_unix_ms) = (1_000_000, 1_000_000), true),
            (|f| f.from_unix_ms = 1_000_001, false),
            (|f| f.to_unix_ms = 999_999, false),
            (|f| f.refused = true, false),
            (|f| f.events = true, false),
        ];
        for (place, (set, expected)) in cases.iter().enumerate() {
            let mut filter = v1::AuditFilter::default();
            set(&mut filter);
            assert_eq!(passes(&filter, &record(|_, _| {})), *expected, "case {place}");
        }
        let refused = v1::AuditFilter { refused: true, ..Default::default() };
        assert!(passes(&refused, &record(|record, _| record.error = 5)));
        let named = v1::AuditFilter { request_id: "test-1".into(), ..Default::default() };
        assert!(passes(&named, &record(|_, asked| asked.request_id = "test-1".into())));
    }

    #[test]
    fn a_page_is_bounded_and_the_next_one_goes_on() {
        let records = |from: u64| {
            let records = 0..AUDIT_PAGE_ENTRIES as u64 / 2 + 7;
            let record = |n: u64| record(|record, _| record.unix_ms = from + n).encode_to_vec().into();
            records.map(record).collect::<Vec<bytes::Bytes>>()
        };
        let mut end = crate::audit::End::START;
        let blocks = [1, 2, 3].map(|from| end.append(records(from * 1_000_000)));
        let filter = v1::AuditFilter::default();
        let (mut next, mut numbers) = (1, Vec::new());
        while next != end.next {
            let mut page = Page::new(&filter, next, end.next);
            let _ = blocks.iter().all(|block| page.block(block));
            let answer = page.finish(0);
            assert!(answer.entries.len() <= AUDIT_PAGE_ENTRIES && answer.next > next);
            numbers.extend(answer.entries.iter().map(|entry| entry.number));
            next = answer.next;
        }
        assert!(numbers.into_iter().eq(1..end.next));
        // Behind the last moment that is wanted, nothing more is looked at.
        let filter = v1::AuditFilter { to_unix_ms: 1_000_000, ..Default::default() };
        let mut page = Page::new(&filter, 1, end.next);
        assert!(!blocks.iter().all(|block| page.block(block)));
        let answer = page.finish(0);
        assert_eq!((answer.entries.len(), answer.next), (1, end.next));
    }
}
