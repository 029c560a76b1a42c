//! The chain of an audit log. Somebody who can write to the disk could change a record, take it out or move it. Then the
//! hashes do not fit any more, or numbers are missing, and [`Check`] says where.
//!
//! Somebody could also write the whole chain again. Against that, the cluster notes how far each log goes and with which
//! hash (`rules/audit.rs`).

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::audit_fault::Kind;
use dfs_types::limits::MAX_AUDIT_FAULTS;
use prost::Message as _;

/// The end of a log: the number of the next record, and the hash of the last block.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct End {
    pub next: u64,
    pub hash: [u8; 32],
}

impl End {
    /// Of a log without records.
    pub const START: Self = Self { next: 1, hash: [0; 32] };

    /// None: it is not a well-formed end.
    pub fn read(end: &v1::AuditEnd) -> Option<Self> {
        let hash = end.hash.as_ref().try_into().ok()?;
        (end.next > 0).then_some(Self { next: end.next, hash })
    }

    /// Chains these records to the log. Afterwards this is its new end.
    pub fn append(&mut self, records: Vec<Bytes>) -> v1::AuditBlock {
        let block = v1::AuditBlock { first: self.next, before: self.hash.to_vec().into(), records };
        *self = Self::after(&block);
        block
    }

    /// The end of a log whose last block is this one.
    pub fn after(block: &v1::AuditBlock) -> Self {
        let mut hasher = blake3::Hasher::new();
        let mut part = |bytes: &[u8]| {
            hasher.update(&(bytes.len() as u64).to_be_bytes()).update(bytes);
        };
        part(&block.first.to_be_bytes());
        part(&block.before);
        block.records.iter().for_each(|record| part(record));
        let next = block.first.saturating_add(block.records.len() as u64);
        Self { next, hash: *hasher.finalize().as_bytes() }
    }
}

impl From<End> for v1::AuditEnd {
    fn from(end: End) -> Self {
        Self { next: end.next, hash: end.hash.to_vec().into() }
    }
}

/// Looks at the blocks of a log in order.
#[derive(Default)]
pub struct Check {
    /// Where the last block begins, if one was seen, and the end behind it.
    last: Option<(u64, End)>,
    /// What the cluster knows: the log had this end at some time.
    noted: Option<End>,
    faults: Vec<v1::AuditFault>,
}

impl Check {
    /// `after` is the end up to which an earlier check came.
    pub fn new(after: Option<End>, noted: Option<End>) -> Self {
        // What was noted about a part that was checked before does not concern this part.
        let noted = noted.filter(|noted| after.is_none_or(|after| noted.next > after.next));
        Self { last: after.map(|end| (end.next, end)), noted, faults: Vec::new() }
    }

    pub fn block(&mut self, block: &v1::AuditBlock) {
        let end = End::after(block);
        let first = block.first;
        match self.last {
            Some((_, last)) if first < last.next => {
                self.fault(Kind::OutOfOrder, first, end.next.saturating_sub(1));
                return;
            }
            Some((_, last)) if first > last.next => self.fault(Kind::Missing, last.next, first - 1),
            Some((begun, last)) if block.before[..] != last.hash[..] => {
                // If an earlier check saw the last block, only its last record is known.
                let before = last.next.saturating_sub(1);
                self.fault(Kind::Changed, begun.min(before), before);
            }
            _ => {}
        }
        if let Some(noted) = self.noted.filter(|noted| noted.next <= end.next) {
            self.noted = None;
            // Before the first block that is still there, nothing can be compared.
            if noted.next > first && noted != end {
                self.fault(Kind::Changed, first, noted.next.saturating_sub(1));
            }
        }
        self.last = Some((first, end));
    }

    fn fault(&mut self, kind: Kind, first: u64, last: u64) {
        let fault = v1::AuditFault { kind: kind.into(), first, last: last.max(first), unix_ms: 0 };
        if self.faults.last() != Some(&fault) {
            self.faults.push(fault);
        }
    }

    /// Up to where the blocks were looked at.
    pub fn end(&self) -> Option<End> {
        self.last.map(|(_, end)| end)
    }

    /// To be called behind the last block of the log: what the cluster has noted must be there.
    pub fn ended(&mut self) {
        if let Some(noted) = self.noted.take() {
            let next = self.last.map_or(1, |(_, end)| end.next);
            self.fault(Kind::Missing, next, noted.next.saturating_sub(1));
        }
    }

    /// What was found so far, and not returned yet.
    pub fn faults(&mut self) -> Vec<v1::AuditFault> {
        std::mem::take(&mut self.faults)
    }
}

/// Looks at the next block of a step, and adds what is wrong to the answer.
pub fn look(check: &mut Check, block: &v1::AuditBlock, answer: &mut v1::VerifyAuditResponse) {
    check.block(block);
    answer.records += block.records.len() as u64;
    let faults = check.faults();
    if !faults.is_empty() {
        let unix_ms = time_of(block);
        add_faults(answer, faults.into_iter().map(|fault| v1::AuditFault { unix_ms, ..fault }).collect());
    }
}

/// Only the first faults are kept, because all that follow have the same cause more often than not.
pub fn add_faults(answer: &mut v1::VerifyAuditResponse, faults: Vec<v1::AuditFault>) {
    let room = MAX_AUDIT_FAULTS.saturating_sub(answer.faults.len());
    answer.faults.extend(faults.into_iter().take(room));
}

/// When the first record of a block was made; 0 if that cannot be read.
pub fn time_of(block: &v1::AuditBlock) -> u64 {
    let first = block.records.first().and_then(|record| v1::AuditRecord::decode(record.clone()).ok());
    first.map_or(0, |record| record.unix_ms)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// A log whose blocks have so many records.
    fn log(sizes: &[usize]) -> (Vec<v1::AuditBlock>, End) {
        let mut end = End::START;
        let record = |size, n| Bytes::from(format!("record {n} of {size}"));
        let blocks =
            sizes.iter().map(|size| end.append((0..*size).map(|n| record(size, n)).collect())).collect();
        (blocks, end)
    }

    fn check(blocks: &[v1::AuditBlock], noted: Option<End>) -> Vec<(Kind, u64, u64)> {
        let mut check = Check::new(None, noted);
        blocks.iter().for_each(|block| check.block(block));
        check.ended();
        check.faults().iter().map(|fault| (fault.kind(), fault.first, fault.last)).collect()
    }

    #[test]
    fn the_hash_is_the_one_of_the_documents() {
        let (blocks, end) = log(&[2, 1]);
        assert_eq!((blocks[1].first, end.next), (3, 4));
        assert_eq!(
            dfs_types::ids::hex(&end.hash),
            "9df74f205da233334ea27ac0c0fd2d38c943bd9cea01d7448039dbdc9f805357"
        );
        assert_eq!(End::read(&end.into()), Some(end));
        assert_eq!(End::read(&v1::AuditEnd { next: 1, hash: vec![0; 31].into() }), None);
    }

    #[test]
    fn each_fault_is_named_with_its_place() {
        type Change = fn(&mut Vec<v1::AuditBlock>);
        type Faults = &'static [(Kind, u64, u64)];
        let cases: &[(&str, Change, Faults)] = &[
            ("nothing", |_| {}, &[]),
            ("the oldest are gone", |log| drop(log.drain(..2)), &[]),
            ("a record is changed", |log| log[1].records[0] = "other".into(), &[(Kind::Changed, 3, 3)]),
            ("a record is added", |log| log[1].records.push("more".into()), &[(Kind::OutOfOrder, 4, 6)]),
            ("a record is taken out", |log| drop(log[2].records.remove(1)), &[(Kind::Missing, 6, 6)]),
            ("a block is taken out", |log| drop(log.remove(2)), &[(Kind::Missing, 4, 6)]),
            (
                "two blocks change places",
                |log| log.swap(1, 2),
                &[(Kind::Missing, 3, 3), (Kind::OutOfOrder, 3, 3)],
            ),
            ("the end is cut off", |log| log.truncate(3), &[(Kind::Missing, 7, 8)]),
            (
                "the last record is changed",
                |log| log[3].records[1] = "other".into(),
                &[(Kind::Changed, 7, 8)],
            ),
            ("all are gone", Vec::clear, &[(Kind::Missing, 1, 8)]),
            ("everything is written again", |all| *all = log(&[8]).0, &[(Kind::Changed, 1, 8)]),
        ];
        for (name, change, expected) in cases {
            let (mut blocks, end) = log(&[2, 1, 3, 2]);
            change(&mut blocks);
            let found = check(&blocks, Some(end));
            assert_eq!(found.first(), expected.first(), "{name}: {found:?}");
            assert!(expected.iter().all(|fault| found.contains(fault)), "{name}: {found:?}");
        }
    }

    #[test]
    fn a_check_goes_on_where_another_one_stopped() {
        let (mut blocks, end) = log(&[1, 1, 1]);
        blocks[1].records[0] = "other".into();
        let mut first = Check::new(None, Some(end));
        blocks[..2].iter().for_each(|block| first.block(block));
        assert!(first.faults().is_empty());
        let mut second = Check::new(first.end(), Some(end));
        second.block(&blocks[2]);
        second.ended();
        let places: Vec<_> = second.faults().iter().map(|fault| (fault.first, fault.last)).collect();
        assert_eq!(places, [(2, 2)]);
    }

    proptest! {
        /// Whatever is done to one block: a fault is found, and it is not far from there.
        #[test]
        fn no_change_goes_unseen(
            sizes in proptest::collection::vec(1usize..5, 2..12),
            at: prop::sample::Index,
            how in 0..4,
            byte: u8,
        ) {
            let (mut blocks, end) = log(&sizes);
            prop_assert!(check(&blocks, Some(end)).is_empty());
            let at = at.index(blocks.len());
            let place = blocks[at].first;
            let last = blocks.len() - 1;
            match how {
                0 => drop(blocks.remove(at)),
                1 => blocks.swap(at, if at == last { 0 } else { at + 1 }),
                2 => {
                    let mut record = blocks[at].records[0].to_vec();
                    record[0] ^= byte.max(1);
                    blocks[at].records[0] = record.into();
                }
                _ => blocks.truncate(at),
            }
            let found = check(&blocks, Some(end));
            // Old blocks are deleted from the front in normal times.
            let as_usual = how == 0 && at == 0;
            prop_assert_eq!(found.is_empty(), as_usual, "{:?}", found);
            if how == 0 || how == 2 {
                let near = |(_, first, last): &(Kind, u64, u64)| *first <= place && place <= *last;
                prop_assert!(as_usual || found.iter().any(near), "{}: {:?}", place, found);
            }
        }
    }
}
