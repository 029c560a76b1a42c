//! Buckets: create, get, list, set.

use chunk_format::keys::Kek;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::{DEFAULT_KEEP_MS, MAX_LIST_ENTRIES};
use dfs_types::{BucketId, BucketName, DfsError, ErrorCode, Step};
use metadata_core::apply::RELEASE_0_11;
use metadata_core::authz::{
    AccessRequest, Action, Authorized, BucketChange, EVERYONE, EVERYONE_NAME, ScopeRequest, Viewer, authorize,
};
use metadata_core::coding_obstacles::RecodeDemand;
use metadata_core::kv::KvRead;
use metadata_core::{policy, query};

use super::access::{check_level, with_exposure};
use super::new_owner;
use crate::handlers::users::principals::{grantee, name_of, named};
use crate::keyring::FIRST_KEK_GENERATION;
use crate::pipeline::session::{Session, cluster_row};

const VERSIONING_SINCE_LEVEL: u32 = 5;

fn message(
    kv: &dyn KvRead,
    viewer: &Viewer,
    row: &v1::BucketRow,
    position: u64,
) -> Result<v1::Bucket, DfsError> {
    let managed = query::as_manager(kv, viewer, row)?;
    let mut conversion = query::conversion(kv, BucketId::from_slice(&row.bucket_id)?)?;
    // It counts the files of the whole bucket, which the holder of a folder grant must not learn.
    let lists = AccessRequest::Permission(row, Action::List);
    if conversion.is_some() && managed.is_none() && !authorize(kv, viewer, lists)?.is_allowed() {
        conversion = None;
    }
    let space = query::as_writer(kv, viewer, row)?.map_or(Ok(None), |id| query::bucket_usage(kv, id))?;
    Ok(v1::Bucket {
        bucket_id: row.bucket_id.clone(),
        name: row.name.clone(),
        policy: row.policy,
        default_policy: row.default_policy,
        link_policy: row.link_policy,
        keep_ms: row.keep_ms,
        realm: row.realm,
        compression: row.compression,
        owner: row.owner.clone(),
        created_unix_ms: row.created_unix_ms,
        position,
        conversion: conversion
            .map(|row| v1::BucketConversion { files: row.files, files_done: row.files_done }),
        owner_name: if viewer.is_stranger() { String::new() } else { name_of(kv, &row.owner)? },
        permissions: Vec::new(),
        import: row.import.clone().filter(|_| managed.is_some()),
        usage: managed.map_or(Ok(None), |id| query::bucket_usage(kv, id))?,
        space: space.map(|all| v1::Usage { stored: all.stored, quota: all.quota, ..Default::default() }),
        versioning: match row.versioning() {
            v1::Versioning::Unspecified => v1::Versioning::Off.into(),
            known => known.into(),
        },
        object_lock: row.object_lock,
        public: false,
        public_files: false,
        public_to_networks: false,
        ignores_public_acls: row.ignores_public_acls,
        publish: row.publish,
        publishing_refused: String::new(),
        estimate: None,
        ended_shares: None,
        chunks_to_recode: if managed.is_some() { query::counters(kv)?.recodings } else { 0 },
        coding_obstacles: Vec::new(),
        bucket_key: row.bucket_key,
        protection: None,
    })
}

/// Refuses below feature level 6 that a bucket publishes its files: there members ignore what a command says about it.
fn check_publishing(kv: &dyn KvRead) -> Result<(), DfsError> {
    let command = v1::Command { kind: Some(Kind::Publish(v1::Publish::default())), ..Default::default() };
    metadata_core::apply::permit(kv, &command)
}

/// With whom a bucket is shared, ordered by name.
fn permissions(
    kv: &dyn KvRead,
    id: Authorized<BucketId>,
    bucket: &v1::BucketRow,
) -> Result<Vec<v1::Permission>, DfsError> {
    let mut found = Vec::new();
    for (subject, row) in query::permissions_of(kv, id)? {
        let group = query::principal(kv, subject)?.is_some_and(|row| row.group);
        found.push(v1::Permission { name: name_of(kv, subject.as_bytes())?, group, actions: row.actions });
    }
    let everyone = query::bucket_rules(kv, bucket)?.map_or(0, |rules| rules.0.everyone);
    if everyone != 0 {
        found.push(v1::Permission { name: EVERYONE_NAME.to_owned(), group: false, actions: everyone });
    }
    found.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(found)
}

impl Session {
    pub async fn create_bucket(&self, request: v1::CreateBucketRequest) -> Result<v1::Bucket, DfsError> {
        let name = BucketName::new(request.name.as_str())?;
        self.require_scope(ScopeRequest::ChangeBucket(name.as_str(), BucketChange::Create))?;
        // Apply gives a bucket that names nothing the default, even a code that the nodes cannot place now.
        let default_policy = policy::is_unnamed(request.policy.as_ref());
        let chosen = cluster_row(&self.local()?)?.default_redundancy.filter(|_| !default_policy);
        let wanted = policy::complete(request.policy.as_ref(), &chosen.unwrap_or(policy::DEFAULT))?;
        let estimate = match wanted.erasure() {
            Some(_) => Some(self.estimate(&self.view().await?, None, wanted)?),
            None => None,
        };
        let realm = match v1::RealmKind::try_from(request.realm) {
            Ok(v1::RealmKind::Unspecified) => v1::RealmKind::Private,
            Ok(realm) => realm,
            Err(_) => return Err(DfsError::new(ErrorCode::InvalidArgument, "there is no such realm kind")),
        };
        self.check_versioning(request.versioning)?;
        self.locks_are_there(request.object_lock.as_ref())?;
        let versioning = match request.versioning() {
            v1::Versioning::Unspecified if request.object_lock.is_some() => v1::Versioning::On.into(),
            _ => request.versioning,
        };
        let id = BucketId::generate(&*self.parts().clock, &*self.parts().entropy);
        let kek = Kek { generation: FIRST_KEK_GENERATION, secret: self.parts().keyring.draw() };
        let kind = Kind::PutBucket(v1::PutBucket {
            bucket_id: id.to_vec().into(),
            name: name.to_string(),
            policy: Some(wanted),
            default_policy,
            keep_ms: request.keep_ms.unwrap_or(DEFAULT_KEEP_MS),
            realm: realm.into(),
            wrapped_kek: self.parts().keyring.wrap_bucket_kek(&id, &kek).into(),
            kek_generation: kek.generation,
            versioning,
            object_lock: request.object_lock,
            compression: request.compression,
        });
        let result = self.propose(&request.mutation, kind).await?;
        // A repeated call has drawn another id. The state has the id of the first call.
        Ok(v1::Bucket { estimate, ..self.bucket_after(&name, result.position)? })
    }

    pub async fn get_bucket(&self, request: v1::GetBucketRequest) -> Result<v1::Bucket, DfsError> {
        let name = BucketName::new(request.name.as_str())?;
        let view = self.view().await?;
        self.full_message(&view, &name, view.position().0)
    }

    /// The bucket, and for those who may manage it also with whom it is shared.
    fn full_message(
        &self,
        kv: &dyn KvRead,
        name: &BucketName,
        position: u64,
    ) -> Result<v1::Bucket, DfsError> {
        let viewer = self.viewer()?;
        let row = query::bucket_seen(kv, viewer, name.as_str())?;
        let publishing_refused = match check_publishing(kv) {
            Ok(()) => query::publishing_refusal(kv, viewer, &row)?.unwrap_or_default().to_owned(),
            Err(error) => error.message,
        };
        let is_native = !viewer.is_stranger() && !viewer.has_ticket();
        let protection = is_native.then(|| query::protection(kv, viewer, &row)).transpose()?;
        let bucket = v1::Bucket { publishing_refused, protection, ..message(kv, viewer, &row, position)? };
        let Some(id) = query::as_manager(kv, viewer, &row)? else { return Ok(bucket) };
        let bucket = with_exposure(kv, &row, bucket)?;
        let mut demand = RecodeDemand::default();
        if let Some(code) = row.policy.and_then(|policy| policy.erasure()) {
            demand.add_code(code);
        }
        let coding_obstacles = self.replicas().coding_obstacles(kv, &demand, bucket.conversion.is_some())?;
        Ok(v1::Bucket { permissions: permissions(kv, id, &row)?, coding_obstacles, ..bucket })
    }

    pub async fn list_buckets(
        &self,
        request: v1::ListBucketsRequest,
    ) -> Result<v1::ListBucketsResponse, DfsError> {
        let limit = list_limit(request.limit)?;
        let view = self.view().await?;
        let looked_at = view.clone();
        let looking = self.scan(move |session| {
            let after = (!request.cursor.is_empty()).then_some(request.cursor.as_str());
            query::buckets_page(&looked_at, session.viewer()?, after, limit)
        });
        let page = looking.await?;
        let viewer = self.viewer()?;
        let position = view.position().0;
        Ok(v1::ListBucketsResponse {
            buckets: page
                .buckets
                .iter()
                .map(|row| message(&view, viewer, row, position))
                .collect::<Result<_, _>>()?,
            next_cursor: page.next_after.unwrap_or_default(),
            position,
        })
    }

    pub async fn set_bucket(&self, request: v1::SetBucketRequest) -> Result<v1::Bucket, DfsError> {
        let name = BucketName::new(request.name.as_str())?;
        let others = request.policy.is_some()
            || request.dry_run.is_some()
            || request.keep_ms.is_some()
            || !request.owner.is_empty()
            || request.publish.is_some()
            || request.compression.is_some();
        let changes = [
            others.then_some(BucketChange::Native),
            (request.versioning != v1::Versioning::Unspecified as i32).then_some(BucketChange::Versioning),
            request.object_lock.map(|_| BucketChange::ObjectLock),
            request.bucket_key.map(|_| BucketChange::Encryption),
        ];
        let changes: Vec<_> = changes.into_iter().flatten().collect();
        let (bucket, view) = self.bucket_to_change(&name, &changes).await?;
        self.check_versioning(request.versioning)?;
        self.locks_are_there(request.object_lock.as_ref())?;
        if request.publish.is_some() {
            check_publishing(&view)?;
        }
        let before = bucket.policy.unwrap_or(policy::DEFAULT);
        if let Some(given) = request.dry_run {
            let (mutation, name) = (request.mutation.clone(), name.to_string());
            if request
                != (v1::SetBucketRequest { mutation, name, dry_run: Some(given), ..Default::default() })
            {
                let message =
                    "a dry run is about the policy alone: change the other settings in another request";
                return Err(DfsError::new(ErrorCode::InvalidArgument, message));
            }
            let estimate =
                Some(self.estimate(&view, Some(&bucket), policy::complete(Some(&given), &before)?)?);
            return Ok(v1::Bucket {
                estimate,
                ..message(&view, self.viewer()?, &bucket, view.position().0)?
            });
        }
        // An empty policy changes nothing, so it must not stop the default from rising.
        let named_policy =
            request.policy.filter(|given| !(bucket.default_policy && policy::is_unnamed(Some(given))));
        let wanted = named_policy.map(|given| policy::complete(Some(&given), &before)).transpose()?;
        let recoded = wanted.filter(|wanted| wanted.erasure() != before.erasure());
        let estimate = recoded.map(|wanted| self.estimate(&view, Some(&bucket), wanted)).transpose()?;
        // Below that level no bucket compresses, so `none` holds already.
        let can_compress = cluster_row(&view)?.feature_level >= RELEASE_0_11;
        let owner = match request.owner.as_str() {
            "" => Default::default(),
            owner => named(&view, owner)?.principal_id,
        };
        // Apply refuses other callers, who must not learn the names of policies.
        let may_give = self.viewer()?.is_admin() && !self.viewer()?.is_restricted();
        let has_consent = request.mutation.as_ref().is_some_and(|mutation| mutation.allow_shared);
        if may_give && !owner.is_empty() && owner != bucket.owner && !has_consent {
            let (view, bucket, owner) = (view.clone(), v1::BucketRow::clone(&bucket), owner.clone());
            self.scan(move |_| new_owner::refuse_new_readers(&view, &bucket, &owner)).await?;
        }
        let kind = Kind::SetBucket(v1::SetBucket {
            name: name.to_string(),
            policy: wanted,
            keep_ms: request.keep_ms,
            owner,
            versioning: request.versioning,
            object_lock: request.object_lock,
            publish: request.publish,
            compression: request.compression.filter(|codec| can_compress || *codec != 0),
            bucket_key: request.bucket_key,
        });
        let v1::CommandResult { position, ended_shares, .. } = self.propose(&request.mutation, kind).await?;
        Ok(v1::Bucket { estimate, ended_shares, ..self.bucket_after(&name, position)? })
    }

    pub async fn share_bucket(&self, request: v1::ShareBucketRequest) -> Result<v1::Bucket, DfsError> {
        let name = BucketName::new(request.bucket.as_str())?;
        let (_, view) = self.bucket_to_change(&name, &[BucketChange::Native]).await?;
        let subject = grantee(&view, &request.with)?;
        if subject == EVERYONE {
            check_level(&view)?;
        }
        let kind = Kind::SetPermission(v1::SetPermission {
            bucket: name.to_string(),
            subject_id: subject.to_vec().into(),
            actions: request.actions,
        });
        let v1::CommandResult { position, ended_shares, .. } = self.propose(&request.mutation, kind).await?;
        Ok(v1::Bucket { ended_shares, ..self.bucket_after(&name, position)? })
    }

    /// Refuses versioning below feature level 5: there members ignore what a command says about it.
    fn check_versioning(&self, versioning: i32) -> Result<(), DfsError> {
        let level = cluster_row(&self.local()?)?.feature_level;
        if versioning == v1::Versioning::Unspecified as i32 || level >= VERSIONING_SINCE_LEVEL {
            return Ok(());
        }
        let message =
            format!("versioning needs feature level {VERSIONING_SINCE_LEVEL}, the cluster is at {level}");
        let remedy = ": upgrade all metadata servers, then `dfsctl cluster feature-level raise`";
        let error =
            DfsError::new(ErrorCode::FailedPrecondition, message).with_reason("feature_level_too_low");
        Err(error.with_remedy(remedy, [Step::new("raise_feature_level", &[])]))
    }

    /// The bucket as it is after a command at this position.
    pub(super) fn bucket_after(&self, name: &BucketName, position: u64) -> Result<v1::Bucket, DfsError> {
        self.full_message(&self.local()?, name, position)
    }
}

/// A list's limit with its default, or `invalid_argument`.
pub(crate) fn list_limit(limit: u32) -> Result<usize, DfsError> {
    match limit {
        0 => Ok(MAX_LIST_ENTRIES as usize),
        1..=MAX_LIST_ENTRIES => Ok(limit as usize),
        _ => Err(DfsError::new(
            ErrorCode::InvalidArgument,
            format!("limit {limit} is not 1 to {MAX_LIST_ENTRIES}"),
        )),
    }
}
