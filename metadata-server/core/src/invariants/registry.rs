//! Principals, buckets and nodes agree with their counters, their indices and the rows that belong to them.

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_types::limits::MAX_REVOKED_CERTIFICATES;

use super::{Found, all, credentials, hold, one, same};
use crate::kv::KvRead;
use crate::query;
use crate::rows::Tail;
use crate::rows::bucket_access::{BucketAccess, FilesOfStrangers};
use crate::rows::bucket_tags::BucketTags;
use crate::rows::buckets::{Buckets, BucketsByName};
use crate::rows::cors::Cors;
use crate::rows::incarnations::{IncarnationNumbers, Incarnations};
use crate::rows::nodes::Nodes;
use crate::rows::principals::{Principals, PrincipalsByKey, PrincipalsByName};
use crate::rows::websites::Websites;

/// Principals, buckets, nodes and their indices.
pub(super) fn check(kv: &dyn KvRead, counters: &v1::CountersRow) -> Found {
    let principals = all::<Principals>(kv)?;
    let here: Vec<_> = principals.iter().filter(|(_, row)| !row.removed).collect();
    same("principals", counters.principals, here.len())?;
    same("principals", counters.principals, all::<PrincipalsByName>(kv)?.len())?;
    let with_key = here.iter().filter(|(_, row)| !row.key_hash.is_empty()).count();
    hold(all::<PrincipalsByKey>(kv)?.len() == with_key, || "first keys of principals".into())?;
    credentials::check(kv)?;
    for (id, row) in here {
        let index = one::<PrincipalsByName>(kv, &Tail(row.name.clone()))?;
        hold(index.is_some_and(|index| index.id.as_ref() == id.as_bytes()), || format!("name of {id}"))?;
    }
    let buckets = all::<Buckets>(kv)?;
    same("buckets", counters.buckets, buckets.len())?;
    same("buckets", counters.buckets, all::<BucketsByName>(kv)?.len())?;
    let with_access_row = buckets.iter().filter(|(_, row)| row.has_access_row).map(|(id, _)| *id);
    let access_rows = all::<BucketAccess>(kv)?.into_iter().map(|(id, _)| id);
    hold(with_access_row.eq(access_rows), || "rows that say who else may use a bucket".into())?;
    for (id, _) in all::<FilesOfStrangers>(kv)? {
        let is_there = buckets.iter().any(|(bucket, _)| *bucket == id);
        hold(is_there, || format!("strangers put files into {id}, which is gone"))?;
    }
    let with_tags = all::<BucketTags>(kv)?.into_iter().map(|(bucket, _)| bucket);
    let with_cors = all::<Cors>(kv)?.into_iter().map(|(bucket, _)| bucket);
    let with_website = all::<Websites>(kv)?.into_iter().map(|(bucket, _)| bucket);
    for bucket in with_tags.chain(with_cors).chain(with_website) {
        hold(one::<Buckets>(kv, &bucket)?.is_some(), || format!("settings of {bucket}, which is gone"))?;
    }
    let incarnations = all::<Incarnations>(kv)?;
    hold(incarnations.len() == all::<IncarnationNumbers>(kv)?.len(), || "numbers of incarnations".into())?;
    for (_, node) in all::<Nodes>(kv)? {
        let incarnation = one::<Incarnations>(kv, &node.incarnation_number)?;
        let right = match node.state() {
            v1::NodeState::Removed => incarnation.is_none_or(|incarnation| incarnation.retired),
            _ => incarnation
                .is_some_and(|incarnation| !incarnation.retired && incarnation.id == node.incarnation),
        };
        hold(right, || format!("incarnation of node {}", node.node_id))?;
    }
    let revoked = query::revoked_certificates(kv).map_err(|error| error.to_string())?.certificates;
    let fingerprints: BTreeSet<_> =
        revoked.iter().filter_map(|row| Some(&row.certificate.as_ref()?.fingerprint)).collect();
    let right = fingerprints.len() == revoked.len() && revoked.len() <= MAX_REVOKED_CERTIFICATES;
    hold(right, || "revoked certificates".into())
}
