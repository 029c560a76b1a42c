//! Applies an entry: its commands one after another, and then what is written once for each entry, such as the
//! position and the hash of the state.

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, Position, PrincipalId, RequestId};

use super::ctx::{Ctx, Fault};
use crate::apply::{Applied, ApplyError, ENTRY_FORMAT};
use crate::audit::changes;
use crate::kv::{KvRead, Overlay, Space, WriteSet};
use crate::rows::meta::{AppliedMeta, Field, StateHash};
use crate::rows::requests::{Requests, RequestsByPosition};
use crate::rows::{self, Row, RowError};
use crate::rules::{
    deleted_buckets, ended_shares, features, feed, file_locks, folder_moves, housekeeping, inconsistencies,
    leases, name_index, opened_versions, preconditions, requests, shares, usage, wrapped_keys,
};

impl From<RowError> for ApplyError {
    fn from(error: RowError) -> Self {
        match error {
            RowError::Kv(error) => Self::Kv(error),
            inconsistent => Self::Inconsistent(inconsistent.to_string()),
        }
    }
}

pub(crate) fn apply_entry(kv: &dyn KvRead, log_index: u64, entry: &v1::Entry) -> Result<Applied, ApplyError> {
    if entry.format != ENTRY_FORMAT {
        return Err(ApplyError::UnknownFormat { log_index, format: entry.format });
    }
    if entry.commands.len() > Position::MAX_COMMANDS_PER_ENTRY {
        return Err(ApplyError::TooManyCommands { log_index, commands: entry.commands.len() });
    }
    if let Some(place) = entry.commands.iter().position(|command| command.kind.is_none()) {
        return Err(ApplyError::UnknownCommand { log_index, place });
    }
    let mut tx = Overlay::new(kv);
    let mut inconsistent = Vec::new();
    let mut position = Position::new(log_index, 0);
    let mut applied = own::<AppliedMeta>(&mut tx, position, &Field, &mut inconsistent)?;
    if log_index <= Position(applied.position).log_index() {
        return Err(ApplyError::OutOfOrder { log_index, applied: applied.position });
    }

    let mut results = Vec::with_capacity(entry.commands.len());
    let mut records = Vec::new();
    for (place, command) in entry.commands.iter().enumerate() {
        position = Position::new(log_index, place as u16);
        let (writes, result) = run(&tx, position.0, command, &mut inconsistent)?;
        tx.absorb(writes);
        records.extend(changes::record(position.0, command, &result));
        results.push(result);
    }
    if !records.is_empty() && features::level(&tx)? >= features::RELEASE_0_3 {
        changes::append(&mut tx, position.0, &mut applied, records)?;
    }
    // Each request leaves a result, so each deletes up to two old ones.
    if let Err(error) = housekeeping::forget_results(&mut tx, position.0, 2 * entry.commands.len()) {
        go_past(&mut tx, position, error, &mut inconsistent)?;
    }
    applied.position = position.0;
    rows::put::<AppliedMeta>(&mut tx, &Field, &applied);

    let before = own::<StateHash>(&mut tx, position, &Field, &mut inconsistent)?;
    let mut writes = tx.into_writes();
    let hash = writes.digest_after(&before.hash);
    let row = v1::HashRow { hash: hash.to_vec().into() };
    writes.put(Space::State, rows::key_bytes::<StateHash>(&Field), rows::encode(&row));
    Ok(Applied { writes, results, inconsistent })
}

/// What a command without a request id would write at this position, and its result.
pub(crate) fn dry_run(
    kv: &dyn KvRead,
    position: u64,
    command: &v1::Command,
) -> Result<(WriteSet, v1::CommandResult), Fault> {
    match attempt(&Overlay::new(kv), position, command, &mut Vec::new())? {
        (_, v1::CommandResult { error: Some(error), .. }) => Err(DfsError::from(error).into()),
        done => Ok(done),
    }
}

/// Reads a row that every entry writes again. So an inconsistent one can be treated as if it did not exist.
fn own<R: Row>(
    tx: &mut Overlay<'_>,
    position: Position,
    key: &R::Key,
    inconsistent: &mut Vec<String>,
) -> Result<R::Value, ApplyError> {
    match rows::get::<R>(&*tx, key) {
        Ok(row) => Ok(row.unwrap_or_default()),
        Err(error) => {
            go_past(tx, position, error, inconsistent)?;
            Ok(R::Value::default())
        }
    }
}

/// Notes an inconsistent row that was not read for a command. Any other error stops the member.
fn go_past(
    tx: &mut Overlay<'_>,
    position: Position,
    error: RowError,
    inconsistent: &mut Vec<String>,
) -> Result<(), ApplyError> {
    if !inconsistencies::goes_on(&*tx, &error)? {
        return Err(error.into());
    }
    inconsistent.push(error.to_string());
    let (writes, _) = inconsistencies::met(&*tx, position.0, error, Vec::new())?;
    tx.absorb(writes);
    Ok(())
}

/// Runs one command, if its request has not run before. Returns what it writes, which includes its stored
/// result, and the answer.
fn run(
    tx: &Overlay<'_>,
    position: u64,
    command: &v1::Command,
    inconsistent: &mut Vec<String>,
) -> Result<(WriteSet, v1::CommandResult), ApplyError> {
    let mut work = Vec::new();
    match attempt(tx, position, command, &mut work) {
        Ok((writes, mut result)) => {
            if result.position == 0 {
                result.position = position;
            }
            Ok((writes, result))
        }
        Err(Fault::Refused(error)) => Ok((WriteSet::default(), refusal(position, &error))),
        Err(Fault::Fatal(error)) if inconsistencies::goes_on(tx, &error)? => {
            inconsistent.push(error.to_string());
            Ok(inconsistencies::met(tx, position, error, work)?)
        }
        Err(Fault::Fatal(error)) => Err(error.into()),
        Err(Fault::TooNew { level }) => Err(ApplyError::UnknownFeatureLevel { position, level }),
    }
}

fn refusal(position: u64, error: &DfsError) -> v1::CommandResult {
    v1::CommandResult { position, error: Some(error.into()), ..Default::default() }
}

/// An error of this function is not stored as the request's result, because nothing ran. `work` gets the key of
/// the row that the command was working on when it failed.
fn attempt(
    tx: &Overlay<'_>,
    position: u64,
    command: &v1::Command,
    work: &mut Vec<u8>,
) -> Result<(WriteSet, v1::CommandResult), Fault> {
    super::check(command)?;
    let mut ctx = Ctx::new(tx, position, command)?;
    let request = if command.request_id.is_empty() {
        None
    } else {
        let key =
            (PrincipalId::from_slice(&command.principal_id)?, RequestId::from_slice(&command.request_id)?);
        if let Some(row) = requests::first_try(tx, &key, &command.request_fingerprint)?? {
            let result = row.result.unwrap_or_default();
            return Ok((WriteSet::default(), v1::CommandResult { replayed: true, ..result }));
        }
        if command.seen_position > position {
            return Err(DfsError::new(ErrorCode::InvalidArgument, "seen_position is in the future").into());
        }
        if housekeeping::out_of_window(command.seen_position, position) {
            let message = "the request is too old to tell whether it ran: it was not run now";
            return Err(DfsError::new(ErrorCode::RequestTooOld, message).into());
        }
        Some(key)
    };

    let kind = command.kind.as_ref().expect("entries with an unknown command stop the member");
    features::permit(tx, kind)?;
    wrapped_keys::permit(tx, kind)?;
    opened_versions::permit(tx, kind)?;
    folder_moves::permit(tx, kind)?;
    deleted_buckets::permit(tx, kind)?;
    let applied = leases::fence(&ctx, &command.lease_id).and_then(|()| super::apply_kind(&mut ctx, kind));
    if applied.is_ok() {
        folder_moves::fence(&ctx, kind)?;
    }
    let applied = applied.and_then(|result| {
        file_locks::end_deleted(&mut ctx, tx)?;
        shares::settle(&mut ctx, kind)?;
        deleted_buckets::settle(&mut ctx)?;
        usage::settle(&mut ctx)?;
        name_index::settle(&mut ctx)?;
        preconditions::settle(&mut ctx, kind, command.unchanged_since)?;
        feed::record(&mut ctx, tx, kind, &result)?;
        let ended_shares = ended_shares::take(&mut ctx);
        let ended_shares = folder_moves::keep_ended(&mut ctx, kind, ended_shares)?;
        Ok(v1::CommandResult { ended_shares, ..result })
    });
    let (mut writes, mut result) = match applied {
        Ok(result) => (ctx.finish(), result),
        Err(Fault::Refused(error)) => (WriteSet::default(), refusal(position, &error)),
        Err(fatal) => {
            *work = ctx.work;
            return Err(fatal);
        }
    };
    if result.position == 0 {
        result.position = position;
    }
    if let Some(key) = request {
        let mut fingerprint = command.request_fingerprint.clone();
        if !fingerprint.is_empty() && !requests::keeps_fingerprints(features::level(tx)?) {
            fingerprint.clear();
        }
        // The row is part of the state's hash, and members of release 0.10 write it without advice. The first
        // response lacks it too, because a retry must get the same.
        if let Some(error) = &mut result.error
            && features::level(tx)? < features::RELEASE_0_11
        {
            error.advice = None;
        }
        let row = v1::RequestRow { position, result: Some(result.clone()), fingerprint };
        writes.put(Space::State, rows::key_bytes::<Requests>(&key), rows::encode(&row));
        let index = (position, key.0, key.1);
        writes.put(Space::State, rows::key_bytes::<RequestsByPosition>(&index), rows::encode(&()));
    }
    Ok((writes, result))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use dfs_proto::v1::command;

    use super::*;
    use crate::kv::{KvError, KvPair, MemoryKv};
    use crate::rows::Kind;
    use crate::testing::{World, bucket, fresh, put_inline, share};

    /// Otherwise the hashes of old and new members would differ during an upgrade.
    #[test]
    fn a_refusal_is_stored_with_advice_only_from_level_11() {
        for level in [features::RELEASE_0_10, features::RELEASE_0_11] {
            let mut world = World::at_level(level);
            let (ann, bob) = (world.user("ann"), world.user("bob"));
            let id = world.ok(ann, bucket("team", 1, 0)).created_id;
            world.ok(ann, share("team", bob, dfs_types::Actions::READ));
            let command = v1::Command {
                principal_id: bob.to_vec().into(),
                request_id: fresh(),
                seen_position: world.position(),
                kind: Some(put_inline(&id, "a", b"1")),
                ..Default::default()
            };
            let first = world.command(command.clone()).error.unwrap();
            let stored = world.command(command).error.unwrap();
            assert_eq!(first, stored);
            assert_eq!(stored.advice.is_some(), level == features::RELEASE_0_11);
            assert_eq!(DfsError::from(stored).advice().steps[0].action, "share_bucket");
        }
    }

    /// The state of a member on whose disk the rows of users are damaged.
    struct WithoutUsers(MemoryKv);

    impl KvRead for WithoutUsers {
        fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
            match Kind::of(key) {
                Some(Kind::Principal) => Err(KvError::new("a block is damaged", true)),
                _ => self.0.get(space, key),
            }
        }

        fn scan(&self, space: Space, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<KvPair>, KvError> {
            self.0.scan(space, from, to, limit)
        }
    }

    /// Such a member refused all commands of these users and went on. The others ran them, so their states had more than its own.
    #[test]
    fn what_only_one_member_cannot_read_is_no_refusal() {
        let world = World::at_level_4();
        let kind = command::Kind::Tick(v1::Tick { millis: 5, ..Default::default() });
        let principal_id = world.admin.to_vec().into();
        let command = v1::Command { principal_id, kind: Some(kind), ..Default::default() };
        let entry = v1::Entry { format: ENTRY_FORMAT, commands: vec![command] };
        let applied = apply_entry(&WithoutUsers(world.kv), world.log_index + 1, &entry);
        assert!(matches!(applied, Err(ApplyError::Kv(_))));
    }
}
