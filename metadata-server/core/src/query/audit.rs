//! The audit log of changes, and what ticks have noted about the logs of the members.

use dfs_proto::v1;
use dfs_proto::v1::audit_fault::Kind;
use dfs_types::limits::{AUDIT_PAGE_LOOKS, MAX_CHUNKS_PER_BACKGROUND_COMMAND};
use dfs_types::{CredentialId, DfsError};

use crate::audit::chain::{add_faults, look, time_of};
use crate::audit::page::CLOCKS_APART_MS;
use crate::audit::{Check, End, Page};
use crate::kv::KvRead;
use crate::rows::audit_ends::AuditEnds;
use crate::rows::changes::Changes;
use crate::rows::key_uses::KeyUses;
use crate::rows::meta::{AppliedMeta, Field};
use crate::rows::{self, Pair, RowError, Tail};
use crate::rules::features;

/// Rows that are read at a time.
const STEP: usize = 64;

/// Whether the state takes what belongs to the audit log.
pub fn is_audited(kv: &dyn KvRead) -> Result<bool, DfsError> {
    Ok(features::level(kv)? >= features::RELEASE_0_3)
}

/// The end of the log of changes, and the number of its last row.
pub fn changes_end(kv: &dyn KvRead) -> Result<(End, u64), DfsError> {
    let applied = rows::get::<AppliedMeta>(kv, &Field)?.unwrap_or_default();
    Ok((applied.changes.as_ref().and_then(End::read).unwrap_or(End::START), applied.change_rows))
}

/// Up to `limit` rows of the log behind row `after`, and whether these were the last ones.
pub fn change_rows(
    kv: &dyn KvRead,
    after: u64,
    limit: usize,
) -> Result<(Vec<Pair<Changes>>, bool), DfsError> {
    let rows = rows::scan::<Changes>(kv, &(), Some(&after), limit)?;
    let done = rows.len() < limit;
    Ok((rows, done))
}

/// One page of a search in the log of changes.
pub fn read_changes(
    kv: &dyn KvRead,
    request: &v1::ReadAuditRequest,
) -> Result<v1::ReadAuditResponse, DfsError> {
    let filter = request.filter.clone().unwrap_or_default();
    let (end, last_row) = changes_end(kv)?;
    let first_row = rows::first::<Changes>(kv, &())?.map_or(last_row + 1, |(number, _)| number);
    let next = match request.last {
        0 => request.next,
        last => end.next.saturating_sub(last).max(1),
    };
    // The last row that may be skipped.
    let mut after = match next {
        0 => {
            let from = filter.from_unix_ms.saturating_sub(CLOCKS_APART_MS);
            last_row_before(kv, first_row, last_row, |row| first_time(row) < from)?
        }
        _ => last_row_before(kv, first_row, last_row, |row| {
            row.block.as_ref().is_some_and(|block| block.first <= next)
        })?
        .saturating_sub(1),
    };
    let mut page = Page::new(&filter, next, end.next);
    loop {
        let (rows, done) = change_rows(kv, after, STEP)?;
        for (number, row) in &rows {
            after = *number;
            if !page.block(&row.block.clone().unwrap_or_default()) {
                return Ok(page.finish(0));
            }
        }
        if done {
            page.ended();
            return Ok(page.finish(0));
        }
    }
}

/// Checks a part of the log of changes, behind what an earlier call has checked.
pub fn verify_changes(
    kv: &dyn KvRead,
    request: &v1::VerifyAuditRequest,
) -> Result<v1::VerifyAuditResponse, DfsError> {
    let (end, last_row) = changes_end(kv)?;
    let checked = request.after.as_ref().and_then(End::read);
    let mut check = Check::new(checked, (last_row > 0).then_some(end));
    // The leader's end. This member may not have applied everything yet, or more.
    let noted = request.noted.as_ref().and_then(End::read);
    let mut answer = v1::VerifyAuditResponse { end: end.next, ..Default::default() };
    let mut after = match checked {
        Some(checked) => {
            let first_row = rows::first::<Changes>(kv, &())?.map_or(last_row + 1, |(number, _)| number);
            last_row_before(kv, first_row, last_row, |row| {
                row.block.as_ref().is_some_and(|block| block.first < checked.next)
            })?
        }
        None => 0,
    };
    while answer.records < AUDIT_PAGE_LOOKS {
        let (rows, done) = change_rows(kv, after, STEP)?;
        for (number, row) in &rows {
            after = *number;
            let block = row.block.clone().unwrap_or_default();
            look(&mut check, &block, &mut answer);
            if let (Some(noted), Some(here)) = (noted, check.end())
                && noted.next == here.next
                && noted != here
            {
                let fault = v1::AuditFault {
                    kind: Kind::Changed.into(),
                    first: block.first,
                    last: here.next.saturating_sub(1),
                    unix_ms: time_of(&block),
                };
                add_faults(&mut answer, vec![fault]);
            }
        }
        if done {
            check.ended();
            add_faults(&mut answer, check.faults());
            return Ok(answer);
        }
    }
    answer.after = check.end().map(Into::into);
    Ok(answer)
}

fn first_time(row: &v1::ChangesRow) -> u64 {
    row.block.as_ref().map_or(0, time_of)
}

/// The last row for which `holds` is true, if it is true for all rows up to some place; 0: for none.
fn last_row_before(
    kv: &dyn KvRead,
    first: u64,
    last: u64,
    holds: impl Fn(&v1::ChangesRow) -> bool,
) -> Result<u64, RowError> {
    let (mut low, mut high) = (first.saturating_sub(1), last);
    while low < high {
        let middle = high - (high - low) / 2;
        match rows::get::<Changes>(kv, &middle)? {
            Some(row) if !holds(&row) => high = middle - 1,
            _ => low = middle,
        }
    }
    Ok(low)
}

/// The oldest rows to forget, if all rows together have more than `most_bytes`.
pub fn changes_to_forget(kv: &dyn KvRead, most_bytes: u64) -> Result<Option<v1::ForgetChanges>, DfsError> {
    let applied = rows::get::<AppliedMeta>(kv, &Field)?.unwrap_or_default();
    let too_old = |row: &v1::ChangesRow| applied.change_bytes.saturating_sub(row.bytes_before) > most_bytes;
    let oldest = rows::first::<Changes>(kv, &())?;
    let Some((first, _)) = oldest.filter(|(_, row)| too_old(row)) else { return Ok(None) };
    let rows = rows::scan::<Changes>(kv, &(), None, MAX_CHUNKS_PER_BACKGROUND_COMMAND)?;
    // The last row always stays.
    let due = |(number, row): &&Pair<Changes>| too_old(row) && *number < applied.change_rows;
    let count = rows.iter().take_while(due).count() as u32;
    Ok((count > 0).then_some(v1::ForgetChanges { first, count }))
}

/// How far the audit log of this metadata server went at the last tick.
pub fn audit_end(kv: &dyn KvRead, member: &str) -> Result<Option<End>, DfsError> {
    let row = rows::get::<AuditEnds>(kv, &Tail(member.to_owned()))?;
    Ok(row.and_then(|row| End::read(row.end.as_ref()?)))
}

/// The networks from which an API key was used.
pub fn key_networks(kv: &dyn KvRead, id: CredentialId) -> Result<Vec<bytes::Bytes>, DfsError> {
    Ok(rows::get::<KeyUses>(kv, &id)?.unwrap_or_default().networks)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{World, bucket};

    fn numbers(world: &World, request: v1::ReadAuditRequest) -> Vec<u64> {
        read_changes(&world.kv, &request).unwrap().entries.iter().map(|entry| entry.number).collect()
    }

    #[test]
    fn changes_are_found_by_number_and_by_time() {
        let mut world = World::at_level_3();
        let ann = world.user("ann");
        // Each entry is a second later than the one before.
        for number in 0..300 {
            world.ok(ann, bucket(&format!("bucket{number}"), 1, 0));
        }
        let (end, _) = changes_end(&world.kv).unwrap();
        let all: Vec<u64> = (1..end.next).collect();
        assert_eq!(all.len(), 301);
        assert_eq!(numbers(&world, v1::ReadAuditRequest::default()), all);
        let request = v1::ReadAuditRequest { next: 250, ..Default::default() };
        assert_eq!(numbers(&world, request), all[249..]);
        let request = v1::ReadAuditRequest { last: 3, ..Default::default() };
        assert_eq!(numbers(&world, request), all[298..]);
        let filter = v1::AuditFilter { from_unix_ms: 200_000, to_unix_ms: 210_000, ..Default::default() };
        let found =
            read_changes(&world.kv, &v1::ReadAuditRequest { filter: Some(filter), ..Default::default() });
        let found = found.unwrap();
        assert_eq!(found.entries.len(), 11);
        assert!(found.looked_at < 150 && found.next == end.next, "{}", found.looked_at);
        let record = found.entries[0].record.as_ref().unwrap();
        assert_eq!((record.unix_ms, record.principal_id.as_ref()), (200_000, &ann.0[..]));
    }

    #[test]
    fn a_changed_row_is_found_and_named() {
        let mut world = World::at_level_3();
        let ann = world.user("ann");
        for number in 0..5 {
            world.ok(ann, bucket(&format!("bucket{number}"), 1, 0));
        }
        let verify = |world: &World, after| {
            let request = v1::VerifyAuditRequest { changes: true, after, ..Default::default() };
            verify_changes(&world.kv, &request).unwrap()
        };
        let whole = verify(&world, None);
        assert_eq!((whole.records, whole.faults.len(), whole.after), (6, 0, None));
        let (rows, _) = change_rows(&world.kv, 0, 3).unwrap();
        let block = rows[2].1.block.as_ref().unwrap();
        assert_eq!(verify(&world, Some(End::after(block).into())).records, 3);
        world.plant::<Changes>(&4, None);
        let found = verify(&world, None).faults;
        assert_eq!(found.len(), 1);
        assert_eq!((found[0].kind(), found[0].first, found[0].last), (Kind::Missing, 4, 4));
        assert!(found[0].unix_ms > 0);
        // All hashes of this member fit, but the leader has others.
        let (end, _) = changes_end(&world.kv).unwrap();
        let noted = Some(End { hash: [7; 32], ..end }.into());
        let request = v1::VerifyAuditRequest { changes: true, noted, ..Default::default() };
        let found = verify_changes(&world.kv, &request).unwrap().faults;
        assert_eq!(found.last().map(|fault| (fault.kind(), fault.last)), Some((Kind::Changed, 6)));
    }

    #[test]
    fn below_level_3_nothing_is_recorded() {
        let mut world = World::at_level_2();
        let ann = world.user("ann");
        world.ok(ann, bucket("photos", 1, 0));
        assert_eq!(changes_end(&world.kv).unwrap(), (End::START, 0));
        assert!(!is_audited(&world.kv).unwrap() && is_audited(&World::at_level_3().kv).unwrap());
    }
}
