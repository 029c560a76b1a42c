//! What must hold after every entry. Tests check it after every step, and the chaos scenarios check the states
//! of stopped servers. It reads the whole state, so a server at work must not call it.

mod changes;
mod compression;
mod copies;
mod credentials;
mod default_copies;
mod feed;
mod file_locks;
mod folder_grants;
mod folder_moves;
mod iam_policies;
mod identities;
mod name_index;
mod names;
mod parts;
mod published;
mod purges;
mod references;
mod registry;
mod requests;
mod shared_bytes;
mod shares;
mod stripes;
mod usage;
mod wrapped_keys;

use dfs_proto::v1;
use dfs_types::BucketId;

use crate::kv::KvRead;
use crate::query;
use crate::rows::buckets::{Buckets, DeletedBuckets};
use crate::rows::inconsistencies::Inconsistencies;
use crate::rows::meta::Field;
use crate::rows::{self, Pair, Row};

type Found = Result<(), String>;

/// Checks every invariant. The error names the first one that does not hold.
pub fn check_invariants(kv: &dyn KvRead) -> Result<(), String> {
    let counters = query::counters(kv).map_err(|error| error.to_string())?;
    registry::check(kv, &counters)?;
    folder_grants::check(kv)?;
    folder_moves::check(kv)?;
    file_locks::check(kv)?;
    shares::check(kv)?;
    shared_bytes::check(kv)?;
    compression::check(kv)?;
    default_copies::check(kv)?;
    names::check(kv, &counters)?;
    name_index::check(kv)?;
    published::published(kv)?;
    references::check(kv, &counters)?;
    parts::check(kv)?;
    copies::check(kv, &counters)?;
    stripes::stripes(kv, &counters)?;
    purges::check(kv, &counters)?;
    usage::check(kv)?;
    let noted = rows::scan::<Inconsistencies>(kv, &Field::<1>, None, usize::MAX);
    let count = query::inconsistency_count(kv).map_err(|error| error.to_string())?;
    same("inconsistent rows", count.rows, noted.map_err(|error| error.to_string())?.len())?;
    wrapped_keys::check(kv)?;
    changes::check(kv)?;
    feed::feeds(kv)?;
    requests::check(kv)
}

fn all<R: Row>(kv: &dyn KvRead) -> Result<Vec<Pair<R>>, String> {
    rows::scan::<R>(kv, &(), None, usize::MAX).map_err(|error| error.to_string())
}

fn one<R: Row>(kv: &dyn KvRead, key: &R::Key) -> Result<Option<R::Value>, String> {
    rows::get::<R>(kv, key).map_err(|error| error.to_string())
}

/// A bucket that can have files: also a deleted one that can be restored.
fn any_bucket(kv: &dyn KvRead, id: &BucketId) -> Result<Option<v1::BucketRow>, String> {
    Ok(one::<Buckets>(kv, id)?.or(one::<DeletedBuckets>(kv, id)?))
}

fn hold(condition: bool, what: impl FnOnce() -> String) -> Found {
    if condition { Ok(()) } else { Err(what()) }
}

fn same(what: &str, counter: u64, found: usize) -> Found {
    hold(counter == found as u64, || format!("counter {what} says {counter}, there are {found}"))
}
