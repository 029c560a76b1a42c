//! PutLink: makes a share link for one file, or for the files of one folder. Users can only share what they may
//! read, and a link ends with the key with which it is made. One made in a session ends with the user's login credential.

use dfs_proto::v1;
use dfs_types::limits::{MAX_CREDENTIAL_LIFETIME_MS, MAX_LINKS};
use dfs_types::{BucketId, CredentialId, ErrorCode};

use super::ctx::{Ctx, Fault, OpResult, refuse};
use crate::authz::{S3Action, Target};
use crate::rights::Operation;
use crate::rows::buckets::Buckets;
use crate::rows::versions::{Newest, Versions};
use crate::rules::features::RELEASE_0_8;
use crate::rules::forms::{self, Check, invalid};
use crate::rules::{bound_links, buckets, credentials, link_policy, links, shares, usage, versions};

pub(super) fn check(c: &v1::PutLink) -> Check {
    forms::id(&c.link_id, "link id")?;
    forms::id(&c.bucket_id, "bucket id")?;
    if !c.password_hash.is_empty() {
        forms::hash(&c.password_hash, "hash of the password")?;
    }
    check_lifetime(c.lifetime_ms)?;
    if let Some(details) = &c.details {
        forms::label(&details.label)?;
        forms::label(&details.title).map_err(|error| error.context("the title"))?;
    }
    if !c.file_id.is_empty() {
        forms::id(&c.file_id, "file id")?;
        return forms::key(&c.key);
    }
    forms::folder(&c.key)
}

pub(super) fn check_lifetime(lifetime_ms: u64) -> Check {
    if lifetime_ms > MAX_CREDENTIAL_LIFETIME_MS {
        return Err(invalid("a link cannot last that long: without a time it does not expire"));
    }
    Ok(())
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::PutLink) -> OpResult {
    ctx.require(Operation::CreateLink)?;
    if c.file_id.is_empty() {
        buckets::for_key(ctx, &c.bucket_id, &c.key, S3Action::GetObject)?;
        buckets::for_key(ctx, &c.bucket_id, &c.key, S3Action::ListBucket)?;
    } else {
        must_read(ctx, c)?;
    }
    create(ctx, c, None)
}

/// Writes the link of a caller who has the rights that it passes on.
pub(super) fn create(ctx: &mut Ctx<'_>, c: &v1::PutLink, upload: Option<v1::LinkUploads>) -> OpResult {
    let (owner, id) = (ctx.caller, CredentialId::from_slice(&c.link_id)?);
    credentials::must_be_free(ctx, id)?;
    if links::is_taken(ctx, id)? {
        return refuse(ErrorCode::AlreadyExists, "the link id is taken");
    }
    let (bucket_id, bound) = (BucketId::from_slice(&c.bucket_id)?, shares::are_bound(ctx)?);
    if bound {
        let bucket = ctx.must_get::<Buckets>(&bucket_id)?;
        link_policy::permit(ctx, &bucket, &c.key, c.lifetime_ms, !c.password_hash.is_empty())?;
        bound_links::check_limit(ctx, bucket_id)?;
    }
    usage::expect_link(ctx, owner)?;
    if !links::has_room(ctx, owner)? {
        return refuse(ErrorCode::LimitExceeded, format!("you have {MAX_LINKS} links: remove some first"));
    }
    let (ends, login) = expiry(ctx, c.lifetime_ms)?;
    let knows_version = !c.file_id.is_empty() && ctx.feature_level()? >= RELEASE_0_8;
    let file = versions::head(ctx, bucket_id, &c.key)?.filter(|_| knows_version);
    let row = v1::LinkRow {
        version: file.map_or(0, |file| file.version),
        principal_id: owner.to_vec().into(),
        bucket_id: c.bucket_id.clone(),
        key: c.key.clone(),
        file_id: c.file_id.clone(),
        created_unix_ms: ctx.unix_ms,
        expires_ms: ends.expires_ms,
        expires_unix_ms: ends.expires_unix_ms,
        position: ctx.position,
        password_hash: c.password_hash.clone(),
        max_uses: c.max_uses,
        upload,
        bound,
        details: c.details.as_deref().filter(|_| bound).cloned(),
        login_id: login.map(|id| id.to_vec().into()).unwrap_or_default(),
        credential_id: ctx.credential().map(|id| id.to_vec().into()).unwrap_or_default(),
        ..Default::default()
    };
    links::put(ctx, owner, id, &row);
    if bound {
        bound_links::index(ctx, id, &row)?;
    }
    Ok(v1::CommandResult { created_id: c.link_id.clone(), ..Default::default() })
}

/// When a link with this lifetime ends, and the login credential that it ends with. Without one it lasts no longer than the
/// caller's credential.
pub(super) fn expiry(
    ctx: &mut Ctx<'_>,
    lifetime_ms: u64,
) -> Result<(v1::CredentialRow, Option<CredentialId>), Fault> {
    let mut ends = v1::CredentialRow::default();
    credentials::extend(&mut ends, &ctx.clock, lifetime_ms);
    let login = links::login_of_caller(ctx)?;
    if login.is_none() {
        credentials::end_with_caller(ctx, &mut ends)?;
    }
    Ok((ends, login))
}

/// Refused unless the file is there and the caller may read it. Its access list can say so.
fn must_read(ctx: &Ctx<'_>, c: &v1::PutLink) -> Result<(), Fault> {
    let id = BucketId::from_slice(&c.bucket_id)?;
    let Some(bucket) = ctx.get::<Buckets>(&id)? else {
        return refuse(ErrorCode::BucketNotFound, "there is no such bucket");
    };
    let is_meant = |head: &v1::HeadRow| !head.deleted && head.file_id == c.file_id;
    let version = match versions::head(ctx, id, &c.key)?.filter(is_meant) {
        Some(head) => Some(ctx.must_get::<Versions>(&(versions::file_of(&head)?, Newest(head.version)))?),
        None => None,
    };
    let file = Target { version: version.as_ref(), ..Target::file(&bucket, &c.key) };
    if !buckets::may(ctx, file, S3Action::GetObject)? {
        return refuse(ErrorCode::BucketNotFound, "there is no such bucket");
    }
    if version.is_none() {
        return refuse(ErrorCode::NotFound, "the file has just been deleted, renamed or replaced");
    }
    Ok(())
}
