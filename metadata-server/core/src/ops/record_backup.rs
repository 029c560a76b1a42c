//! RecordBackup: notes that a backup is scheduled, has succeeded or failed, or is not scheduled any more.
//!
//! The cluster runs no backup itself. It keeps these records so that its findings can name one that does not happen.

use dfs_proto::backup_job::{MAX_KIT_KEYS, MAX_TEXT_BYTES, MIN_PERIOD_MS, check_name};
use dfs_proto::v1::{self, BackupEvent};
use dfs_types::ErrorCode;

use super::ctx::{Ctx, OpResult, refuse};
use crate::rights::Operation;
use crate::rows::backup_records::BackupRecords;
use crate::rows::meta::Field;
use crate::rules::features::{RELEASE_0_11, RELEASE_0_13};
use crate::rules::forms::{self, Check, invalid};

const MAX_SCHEDULES: usize = 16;
const MAX_TARGETS_BY_HAND: usize = 16;
const KEY_ID_BYTES: usize = 16;

pub(super) fn check(c: &v1::RecordBackup) -> Check {
    let job = c.job.as_ref().ok_or_else(|| invalid("the backup job is missing"))?;
    for (text, what) in [(&job.target, "target"), (&job.machine, "machine"), (&c.error, "error")] {
        forms::at_most(text.as_bytes(), MAX_TEXT_BYTES, what)?;
        if text.contains(char::is_control) {
            return Err(invalid(format!("the {what} of a backup has a control character")));
        }
    }
    match c.event() {
        BackupEvent::Unspecified => Err(invalid("the event of the backup is missing")),
        BackupEvent::Succeeded | BackupEvent::Failed if job.name.is_empty() && job.period_ms == 0 => Ok(()),
        event if event != BackupEvent::Unscheduled && job.period_ms < MIN_PERIOD_MS => {
            Err(invalid("the period of a backup is at least a minute"))
        }
        _ => check_name(&job.name).map_err(invalid),
    }
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::RecordBackup) -> OpResult {
    ctx.require(Operation::RecordBackup)?;
    let mut row = ctx.get::<BackupRecords>(&Field)?.unwrap_or_default();
    let (mut job, now) = (c.job.clone().unwrap_or_default(), ctx.unix_ms);
    job.device.clear();
    let mut key_ids = std::mem::take(&mut job.master_key_ids);
    let is_bounded = key_ids.len() <= MAX_KIT_KEYS && key_ids.iter().all(|id| id.len() == KEY_ID_BYTES);
    if ctx.feature_level()? < RELEASE_0_13 || !is_bounded {
        key_ids.clear();
    }
    if ctx.feature_level()? < RELEASE_0_11 {
        (job.on_source_device, job.ended, job.in_cluster) = (false, false, false);
        job.cluster_machine.clear();
    } else if forms::node_id(&job.cluster_machine).is_err() {
        job.cluster_machine.clear();
    }
    if c.event() == BackupEvent::Unscheduled {
        row.records.retain(|record| record.job().name != job.name);
    } else {
        let is_by_target = ctx.feature_level()? >= RELEASE_0_13;
        if is_by_target {
            forget_runs_by_hand(&mut row, &job, &key_ids);
        }
        let at = record_of(&row.records, &job, is_by_target).unwrap_or(row.records.len());
        if at == row.records.len() {
            let schedules = row.records.iter().filter(|record| record.is_scheduled()).count();
            if !job.name.is_empty() && schedules >= MAX_SCHEDULES {
                let message = format!(
                    "too many backup schedules (limit {MAX_SCHEDULES}): end one with `dfsctl cluster backup-schedule rm`"
                );
                return refuse(ErrorCode::LimitExceeded, message);
            }
            row.records.push(v1::BackupRecord { since_unix_ms: now, ..Default::default() });
        }
        note(&mut row.records[at], job, c, now);
        if c.event() == BackupEvent::Succeeded {
            row.records[at].master_key_ids = key_ids;
        }
    }
    ctx.put::<BackupRecords>(&Field, &row);
    Ok(v1::CommandResult::default())
}

/// Drops the records of runs by hand that no longer keep `key prune` from a loss. `key_ids`: of this run, if it has succeeded.
fn forget_runs_by_hand(row: &mut v1::BackupRecordsRow, job: &v1::BackupJob, key_ids: &[impl AsRef<[u8]>]) {
    let is_same = |record: &v1::BackupRecord| record.job().has_target_of(job);
    let is_scheduled =
        !job.name.is_empty() || row.records.iter().any(|one| one.is_scheduled() && is_same(one));
    if is_scheduled {
        row.records.retain(|record| record.is_scheduled() || !is_same(record) || key_ids.is_empty());
    } else if job.content {
        let kit = row.kit.as_ref().map_or(&[][..], |kit| &kit.master_key_ids[..]);
        let is_kit_current =
            !key_ids.is_empty() && key_ids.iter().all(|id| kit.iter().any(|held| &held[..] == id.as_ref()));
        let is_other = |one: &v1::BackupRecord| !one.is_scheduled() && one.job().content && !is_same(one);
        // A backup that an up-to-date kit does not open was abandoned.
        let is_void = |one: &v1::BackupRecord| {
            one.success_unix_ms == 0 || (is_kit_current && one.needs_other_keys_than(kit))
        };
        row.records.retain(|record| !(is_other(record) && is_void(record)));
        let others: Vec<usize> = (0..row.records.len()).filter(|at| is_other(&row.records[*at])).collect();
        if others.len() >= MAX_TARGETS_BY_HAND
            && let Some(oldest) = others.into_iter().min_by_key(|at| row.records[*at].success_unix_ms)
        {
            row.records.remove(oldest);
        }
    }
}

/// A run by hand counts for the schedule that has its target. Other runs by hand share one record for each kind, but with
/// `is_by_target` each target of content has its own. Folders of metadata are often new each time.
fn record_of(records: &[v1::BackupRecord], job: &v1::BackupJob, is_by_target: bool) -> Option<usize> {
    if !job.name.is_empty() {
        return records.iter().position(|record| record.job().name == job.name);
    }
    let scheduled =
        records.iter().position(|record| record.is_scheduled() && record.job().has_target_of(job));
    let is_shared = |other: &v1::BackupJob| {
        if is_by_target && job.content { other.has_target_of(job) } else { other.content == job.content }
    };
    scheduled.or_else(|| records.iter().position(|record| !record.is_scheduled() && is_shared(record.job())))
}

fn note(record: &mut v1::BackupRecord, job: v1::BackupJob, c: &v1::RecordBackup, now: u64) {
    if !job.name.is_empty() && (record.job().content != job.content || record.job().target != job.target) {
        // The period does not begin anew: a job that takes a new folder each day must not hide that none is finished.
        let since_unix_ms = record.since_unix_ms.max(record.success_unix_ms);
        *record = v1::BackupRecord { since_unix_ms, ..Default::default() };
    }
    if !job.name.is_empty() || !record.is_scheduled() {
        // Another machine goes on with it, and its first run may take days.
        record.last_run_failed &= !record.job().ended;
        record.job = Some(job);
    }
    match c.event() {
        BackupEvent::Succeeded => (record.success_unix_ms, record.last_run_failed) = (now, false),
        BackupEvent::Failed => {
            (record.failure_unix_ms, record.last_run_failed) = (now, true);
            record.error.clone_from(&c.error);
        }
        BackupEvent::Scheduled | BackupEvent::Unscheduled | BackupEvent::Unspecified => {}
    }
}

#[cfg(test)]
mod tests {
    use dfs_proto::v1::command::Kind;

    use super::*;
    use crate::query;
    use crate::rules::features::{RELEASE_0_9, RELEASE_0_10};
    use crate::testing::World;

    fn event(name: &str, target: &str, event: BackupEvent) -> Kind {
        let period_ms = if name.is_empty() { 0 } else { MIN_PERIOD_MS };
        let job = v1::BackupJob { name: name.into(), period_ms, target: target.into(), ..Default::default() };
        Kind::RecordBackup(v1::RecordBackup { job: Some(job), event: event.into(), error: "full".into() })
    }

    /// Name, target and whether the last run failed.
    fn records(world: &World) -> Vec<String> {
        let line = |record: &v1::BackupRecord| {
            format!("{} {} {}", record.job().name, record.job().target, record.last_run_failed)
        };
        query::backup_records(&world.kv).unwrap().records.iter().map(line).collect()
    }

    #[test]
    fn a_run_by_hand_counts_for_the_schedule_with_its_target() {
        let mut world = World::at_level(RELEASE_0_10);
        let admin = world.admin;
        world.ok(admin, event("daily", "/a", BackupEvent::Failed));
        world.ok(admin, event("daily", "/a", BackupEvent::Scheduled));
        world.ok(admin, event("", "/b", BackupEvent::Failed));
        world.ok(admin, event("", "/c", BackupEvent::Succeeded));
        assert_eq!(records(&world), ["daily /a true", " /c false"]);
        world.ok(admin, event("", "/a", BackupEvent::Succeeded));
        assert_eq!(records(&world), ["daily /a false", " /c false"]);
        world.ok(admin, event("daily", "", BackupEvent::Unscheduled));
        assert_eq!(records(&world), [" /c false"]);
    }

    #[test]
    fn a_record_keeps_the_keys_of_its_last_success() {
        for (level, known) in [(RELEASE_0_11, 0), (RELEASE_0_13, 1)] {
            let mut world = World::at_level(level);
            let mut success = event("daily", "/a", BackupEvent::Succeeded);
            if let Kind::RecordBackup(v1::RecordBackup { job: Some(job), .. }) = &mut success {
                job.master_key_ids = vec![vec![7; KEY_ID_BYTES].into()];
            }
            world.ok(world.admin, success);
            world.ok(world.admin, event("daily", "/a", BackupEvent::Failed));
            let record = query::backup_records(&world.kv).unwrap().records.remove(0);
            assert_eq!((record.master_key_ids.len(), record.job().master_key_ids.len()), (known, 0));
        }
    }

    /// A backup to a second target made `key prune` forget the first, and a run from before a schedule blocked it for ever.
    #[test]
    fn each_target_of_content_has_one_record() {
        let mut world = World::at_level(RELEASE_0_13);
        let run = |world: &mut World, name: &str, target: &str, outcome: BackupEvent| {
            let mut command = event(name, target, outcome);
            if let Kind::RecordBackup(v1::RecordBackup { job: Some(job), .. }) = &mut command {
                job.content = true;
                if outcome == BackupEvent::Succeeded {
                    job.master_key_ids = vec![vec![7; KEY_ID_BYTES].into()];
                }
            }
            world.ok(world.admin, command);
        };
        run(&mut world, "", "far", BackupEvent::Succeeded);
        run(&mut world, "", "typo", BackupEvent::Failed);
        run(&mut world, "", "near", BackupEvent::Succeeded);
        run(&mut world, "daily", "far", BackupEvent::Scheduled);
        assert_eq!(records(&world), [" far false", " near false", "daily far false"]);
        run(&mut world, "", "far", BackupEvent::Succeeded);
        assert_eq!(records(&world), [" near false", "daily far false"]);
        for number in 0..2 * MAX_TARGETS_BY_HAND {
            run(&mut world, "", &number.to_string(), BackupEvent::Succeeded);
        }
        assert_eq!(records(&world).len(), MAX_TARGETS_BY_HAND + 1);
    }

    #[test]
    fn a_schedule_stays_ended_until_it_is_added_again() {
        for (level, is_known) in [(RELEASE_0_10, false), (RELEASE_0_11, true)] {
            let mut world = World::at_level(level);
            let mut end = event("daily", "/a", BackupEvent::Failed);
            if let Kind::RecordBackup(v1::RecordBackup { job: Some(job), .. }) = &mut end {
                job.ended = true;
            }
            let record = |world: &World| query::backup_records(&world.kv).unwrap().records.remove(0);
            world.ok(world.admin, end);
            assert_eq!((record(&world).job().ended, record(&world).last_run_failed), (is_known, true));
            world.ok(world.admin, event("daily", "/a", BackupEvent::Scheduled));
            assert_eq!((record(&world).job().ended, record(&world).last_run_failed), (false, !is_known));
        }
    }

    #[test]
    fn records_are_bounded_and_need_an_admin_and_level_10() {
        let mut old = World::at_level(RELEASE_0_9);
        old.fails(old.admin, event("a", "/a", BackupEvent::Scheduled), ErrorCode::FailedPrecondition);
        let mut world = World::at_level(RELEASE_0_10);
        let (admin, ann) = (world.admin, world.user("ann"));
        world.fails(ann, event("a", "/a", BackupEvent::Scheduled), ErrorCode::PermissionDenied);
        for (name, target) in [("a b", "/a"), ("", "/a"), ("a", "/a\n")] {
            world.fails(admin, event(name, target, BackupEvent::Scheduled), ErrorCode::InvalidArgument);
        }
        for number in 0..MAX_SCHEDULES {
            world.ok(admin, event(&format!("s{number}"), "/a", BackupEvent::Scheduled));
        }
        world.fails(admin, event("more", "/a", BackupEvent::Scheduled), ErrorCode::LimitExceeded);
        world.ok(admin, event("", "/b", BackupEvent::Succeeded));
    }
}
