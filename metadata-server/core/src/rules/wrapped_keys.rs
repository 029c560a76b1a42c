//! Every place in the state where a key lies that the master key wraps. A rotation walks over them in the order of
//! their numbers. **A new kind of wrapped key needs a line in `places!`**, and in [`given`] if a command brings it.
//!
//! This crate cannot unwrap anything. It knows of a record only which generation wrapped it.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{DfsError, ErrorCode};

use crate::kv::KvRead;
use crate::ops::ctx::{Ctx, Fault};
use crate::rows::buckets::{Buckets, DeletedBuckets};
use crate::rows::credentials::Credentials;
use crate::rows::enrollment::Issuer;
use crate::rows::master_key::MasterKeys;
use crate::rows::meta::{ClusterMeta, Field};
use crate::rows::nodes::Nodes;
use crate::rows::principals::Principals;
use crate::rows::signing_keys::SigningKeys;
use crate::rows::uploads::Uploads;
use crate::rows::{self, Part, Row, RowError};

/// What a wrapped key is the key of. To unwrap it one needs this, and the id of that thing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyOf {
    Bucket,
    Realm,
    Node,
    Upload,
    Signing,
    Issuer,
    S3Key,
}

/// A key that another generation wrapped.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OldKey {
    pub place: u32,
    /// The key of its row.
    pub row: Vec<u8>,
    pub of: KeyOf,
    pub id: Bytes,
    pub record: Bytes,
}

macro_rules! places {
    ($($number:literal $row:ident under $prefix:expr, $of:ident $id:expr, $field:ident;)*) => {
        /// The number of the last place.
        pub(crate) const LAST: u32 = [$($number),*].len() as u32;

        /// The ranges of rows that have wrapped keys.
        pub(crate) fn ranges() -> Vec<(Vec<u8>, Vec<u8>)> {
            vec![$(rows::prefix_range::<$row>(&$prefix),)*]
        }

        /// Looks at up to `limit` rows of a place, behind the row `after`. Returns the keys there that a `wanted`
        /// generation wrapped, and the last row it saw, unless these were all.
        pub(crate) fn look(
            kv: &dyn KvRead,
            place: u32,
            after: &[u8],
            limit: usize,
            wanted: impl Fn(u32) -> bool,
        ) -> Result<(Vec<OldKey>, Option<Vec<u8>>), RowError> {
            match place {
                $($number => look_at::<$row>(kv, &$prefix, after, limit, |key, row| {
                    let id: fn(&<$row as Row>::Key, &<$row as Row>::Value) -> Bytes = $id;
                    generation(&row.$field).is_some_and(&wanted).then(|| OldKey {
                        place,
                        row: rows::key_bytes::<$row>(key),
                        of: KeyOf::$of,
                        id: id(key, row),
                        record: row.$field.clone(),
                    })
                }),)*
                _ => Ok((Vec::new(), None)),
            }
        }

        /// Puts the new record in the place of the old one. False if another one is there by now, or none.
        pub(crate) fn replace(ctx: &mut Ctx<'_>, key: &v1::RewrappedKey) -> Result<bool, Fault> {
            match key.place {
                $($number => replace_in::<$row>(ctx, key, |row| &mut row.$field),)*
                _ => Ok(false),
            }
        }
    };
}

// The numbers are in commands and rows, and are never used for another place.
places! {
    1 ClusterMeta under Field::<0>, Realm |_, row| row.shared_realm_id.clone(), wrapped_shared_realm_secret;
    2 Nodes under (), Node |_, row| row.incarnation.clone(), wrapped_secret;
    3 Principals under (), Realm |_, row| row.realm_id.clone(), wrapped_realm_secret;
    4 Buckets under (), Bucket |_, row| row.bucket_id.clone(), wrapped_kek;
    5 Uploads under (), Upload |id, _| id.to_vec().into(), wrapped_realm_secret;
    6 SigningKeys under (), Signing |id, _| id.to_vec().into(), wrapped_secret;
    7 Credentials under (), S3Key |id, _| id.to_vec().into(), wrapped_secret;
    8 Issuer under (), Issuer |_, row| row.current.iter().flat_map(|ca| ca.fingerprint.clone()).take(16).collect(), wrapped_key;
    9 DeletedBuckets under (), Bucket |_, row| row.bucket_id.clone(), wrapped_kek;
}

/// The wrapped key that a command brings into the state.
fn given(kind: &Kind) -> Option<&Bytes> {
    match kind {
        Kind::PutPrincipal(c) => Some(&c.wrapped_realm_secret),
        Kind::PutBucket(c) => Some(&c.wrapped_kek),
        // The home bucket's key is wrapped after the realm's, so it is no older.
        Kind::PutInvitation(c) => c.new_user.as_ref().map(|user| &user.wrapped_realm_secret),
        Kind::BeginUpload(c) => Some(&c.wrapped_realm_secret),
        Kind::BeginDeferred(c) => c.begin.as_ref().map(|begin| &begin.wrapped_realm_secret),
        Kind::RegisterNode(c) => Some(&c.wrapped_secret),
        Kind::PutIssuer(c) => Some(&c.wrapped_key),
        Kind::PutSigningKey(c) => Some(&c.wrapped_secret),
        Kind::PutS3Key(c) => Some(&c.wrapped_secret),
        Kind::ReplaceS3Key(c) => Some(&c.wrapped_secret),
        // The first is wrapped before the others, so they are no older.
        Kind::ImportIam(c) => {
            let keys = c.changes.iter().filter_map(|change| change.key.as_ref());
            keys.map(|key| &key.wrapped_secret).find(|record| !record.is_empty())
        }
        // Of two keys, the realm's is wrapped first, so the other one is no older.
        Kind::ApplyClaims(c) => {
            Some(c.new_user.as_ref().map_or(&c.wrapped_secret, |user| &user.wrapped_realm_secret))
        }
        _ => None,
    }
}

/// Refuses a key that another generation wrapped, once a rotation has begun: the rotation may have passed its place.
/// The error is `unavailable` and is not stored as the request's result, so the leader runs the call again and wraps
/// the key with the new generation.
pub(crate) fn permit(kv: &dyn KvRead, kind: &Kind) -> Result<(), Fault> {
    let Some(record) = given(kind).filter(|record| !record.is_empty()) else { return Ok(()) };
    let Some(row) = rows::get::<MasterKeys>(kv, &Field)? else { return Ok(()) };
    if generation(record).is_some_and(|generation| generation != row.generation) {
        let message = "the master key has just been replaced: the call has to be made again";
        return Err(DfsError::new(ErrorCode::Unavailable, message).into());
    }
    Ok(())
}

/// The generation of the master key that wrapped a record; None if this is not one (docs/reference/formats.md, wrapped keys).
pub(crate) fn generation(record: &[u8]) -> Option<u32> {
    let bytes = record.get(2..6)?.try_into().ok()?;
    Some(u32::from_be_bytes(bytes))
}

fn look_at<R: Row>(
    kv: &dyn KvRead,
    prefix: &impl Part,
    after: &[u8],
    limit: usize,
    old: impl Fn(&R::Key, &R::Value) -> Option<OldKey>,
) -> Result<(Vec<OldKey>, Option<Vec<u8>>), RowError> {
    let after = match after {
        [] => None,
        bytes => Some(rows::decode_key::<R>(bytes)?),
    };
    let found = rows::scan_each::<R>(kv, prefix, after.as_ref(), limit)?;
    let last = found.last().filter(|_| found.len() == limit).map(|(key, _)| rows::key_bytes::<R>(key));
    // A row that cannot be read has no key that anybody could use.
    let readable = found.iter().filter_map(|(key, row)| Some((key, row.as_ref().ok()?)));
    Ok((readable.filter_map(|(key, row)| old(key, row)).collect(), last))
}

fn replace_in<R: Row>(
    ctx: &mut Ctx<'_>,
    key: &v1::RewrappedKey,
    field: impl Fn(&mut R::Value) -> &mut Bytes,
) -> Result<bool, Fault> {
    let row_key = rows::decode_key::<R>(&key.row)
        .map_err(|_| DfsError::new(ErrorCode::InvalidArgument, "the row's key is none of this place"))?;
    let Some(mut row) = ctx.get::<R>(&row_key)? else { return Ok(false) };
    let record = field(&mut row);
    if blake3::hash(record).as_bytes()[..] != key.was[..] {
        return Ok(false);
    }
    *record = key.wrapped.clone();
    ctx.put::<R>(&row_key, &row);
    Ok(true)
}
