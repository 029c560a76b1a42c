//! The bucket policy as `mc anonymous` needs it. That command takes the policy for all anonymous access, as it is at MinIO. Here a
//! share with everyone and ACLs open a bucket too, so they are shown as statements. No change is taken meanwhile: it could not close
//! the bucket, and it would store those statements.

use dfs_proto::v1;
use dfs_proto::v1::AccessSource;
use dfs_types::{Action, Actions, DfsError, ErrorCode};
use metadata_core::authz::Authorized;
use metadata_core::kv::KvRead;
use metadata_core::query;
use serde_json::{Value, json};

/// Anonymous access that is not in the policy.
enum Opening {
    Share(Actions),
    BucketAcl,
    FileAcls,
}

fn openings(kv: &dyn KvRead, bucket: &Authorized<v1::BucketRow>) -> Result<Vec<Opening>, DfsError> {
    let access = query::anonymous_access(kv, bucket)?;
    let by = |source| access.grounds.iter().find(|ground| access.gives_access() && ground.source == source);
    let all = [
        by(AccessSource::Share).map(|ground| Opening::Share(Actions::known(ground.actions))),
        by(AccessSource::BucketAcl).map(|_| Opening::BucketAcl),
        query::has_public_acl(kv, bucket)?.then_some(Opening::FileAcls),
    ];
    Ok(all.into_iter().flatten().collect())
}

/// The stored document, with statements for the other openings.
pub(super) fn shown(
    kv: &dyn KvRead,
    bucket: &Authorized<v1::BucketRow>,
    stored: String,
) -> Result<String, DfsError> {
    let openings = openings(kv, bucket)?;
    if openings.is_empty() {
        return Ok(stored);
    }
    let document: Value = serde_json::from_str(&stored).unwrap_or_default();
    let mut all = match &document["Statement"] {
        Value::Null => Vec::new(),
        Value::Array(many) => many.clone(),
        one => vec![one.clone()],
    };
    all.extend(openings.iter().flat_map(|opening| statements(&bucket.name, opening)));
    Ok(json!({"Version": "2012-10-17", "Statement": all}).to_string())
}

/// A share has the form in which mc knows `download` and `public`. ACLs have none, so mc says `custom`. Their statement names no
/// real file, and so opens nothing if the document is copied to another bucket.
fn statements(bucket: &str, opening: &Opening) -> Vec<Value> {
    let allow = |sid: &str, actions: &[&str], key: &str| {
        let resource = format!("arn:aws:s3:::{bucket}{key}");
        json!({"Sid": sid, "Effect": "Allow", "Principal": {"AWS": ["*"]}, "Action": actions, "Resource": [resource]})
    };
    let shared = match opening {
        Opening::Share(actions) => *actions,
        Opening::BucketAcl => return vec![allow("BucketAcl", &["s3:GetObject"], "/(see the bucket's ACL)")],
        Opening::FileAcls => {
            return vec![allow("ObjectAcls", &["s3:GetObject"], "/(objects with a public ACL)")];
        }
    };
    let names = |all: &[(Action, &'static str)]| -> Vec<&'static str> {
        all.iter().filter(|(action, _)| shared.has(*action)).map(|(_, name)| *name).collect()
    };
    let of_bucket = names(&[
        (Action::List, "s3:GetBucketLocation"),
        (Action::List, "s3:ListBucket"),
        (Action::Write, "s3:ListBucketMultipartUploads"),
    ]);
    let of_objects = names(&[
        (Action::Read, "s3:GetObject"),
        (Action::Write, "s3:PutObject"),
        (Action::Write, "s3:AbortMultipartUpload"),
        (Action::Write, "s3:ListMultipartUploadParts"),
        (Action::Delete, "s3:DeleteObject"),
    ]);
    let both = [(of_bucket, ""), (of_objects, "/*")].into_iter().filter(|(actions, _)| !actions.is_empty());
    both.map(|(actions, key)| allow("SharedWithEveryone", &actions, key)).collect()
}

pub(super) fn check_change(kv: &dyn KvRead, bucket: &Authorized<v1::BucketRow>) -> Result<(), DfsError> {
    let (openings, name) = (openings(kv, bucket)?, &bucket.name);
    if openings.is_empty() {
        return Ok(());
    }
    let is_share = |opening: &Opening| matches!(opening, Opening::Share(_));
    let ways_out = [
        openings.iter().any(is_share).then(|| format!("`dfsctl bucket unshare {name} everyone`")),
        (!openings.iter().all(is_share)).then(|| format!("`dfsctl bucket public-acls {name} ignore`")),
    ];
    let ways_out = ways_out.into_iter().flatten().collect::<Vec<_>>().join(" and ");
    let message =
        format!("{name} stays public by a share or an ACL, which no policy ends, so nothing was changed");
    let error = DfsError::new(ErrorCode::FailedPrecondition, message).with_reason("public_beside_policy");
    Err(error
        .with_remedy(format!(": first run {ways_out}. `dfsctl bucket policy` changes the policy alone"), []))
}
