//! A provisioned volume in the cluster: a bucket with a quota, and a user of the same name who has its key. One user could
//! not have the keys of more than a hundred volumes. Every step can be repeated.

use dfs_client::{ApiKeyOptions, Client, DfsError, ErrorCode, QuotaOf, v1};
use dfs_types::{Actions, Tags};

use super::super::provision::differences;
use super::super::refusal;
use super::claim::VolumePlan;
use crate::CliError;

pub(super) async fn create(client: &Client, plan: &VolumePlan) -> Result<(), CliError> {
    let name = &plan.bucket.name;
    let options = differences(&plan.bucket, None)?.unwrap_or_default();
    ignoring(ErrorCode::AlreadyExists, client.create_bucket(name, options).await)?;
    let bucket = client.bucket(name).await?;
    // Any user may create a bucket, and would see the files of a volume in it.
    if bucket.owner != client.who_am_i().await?.principal_id {
        return Err(refusal(format!("the bucket {name} belongs to {}: make a new claim", bucket.owner_name)));
    }
    let quota = v1::Quota { bytes: Some(plan.quota_bytes), files: None };
    client.set_quota(&QuotaOf::Bucket(name.clone()), quota, false).await?;
    Ok(())
}

/// Other tags stay.
pub(super) async fn add_tags(client: &Client, name: &str, tags: &Tags) -> Result<(), CliError> {
    let adding = async {
        let mut all = client.bucket_tags(name).await?;
        if tags.iter().any(|(tag, value)| all.get(tag) != Some(value)) {
            all.extend(tags.clone());
            client.set_bucket_tags(name, &all).await?;
        }
        Ok::<_, DfsError>(())
    };
    ignoring(ErrorCode::BucketNotFound, adding.await)
        .map_err(|error| CliError::failed(format!("cannot tag the bucket {name} with its claim: {error}")))
}

/// The key manages its bucket, because a mount shows the quota and drops the versions that its own `fsync` made.
pub(super) async fn new_key(client: &Client, name: &str) -> Result<String, CliError> {
    ignoring(ErrorCode::AlreadyExists, client.create_principal(name, v1::Role::User).await)?;
    if !is_volume_user(&client.principal(name).await?) {
        return Err(refusal(format!(
            "the name {name} is taken by a group or another user: make a new claim"
        )));
    }
    client.share_bucket(name, name, Actions::ALL.bits()).await?;
    let options = ApiKeyOptions {
        user: name.to_owned(),
        label: "kubernetes volume".to_owned(),
        buckets: vec![name.to_owned()],
        ..Default::default()
    };
    Ok(client.create_api_key(&options, "").await?.api_key)
}

/// Deletes no file: the cluster refuses a bucket that has any, and keeps the trash of one that it deletes.
pub(super) async fn delete_if_empty(client: &Client, name: &str) -> Result<(), CliError> {
    match ignoring(ErrorCode::BucketNotFound, client.delete_bucket(name).await) {
        Err(error) if error.code == ErrorCode::BucketNotEmpty => {
            Err(refusal(format!("the bucket {name} has files, so it stays, and this volume with it")))
        }
        Err(error) => Err(error.into()),
        Ok(()) => {
            ignoring(ErrorCode::PrincipalNotFound, remove_user(client, name).await).map_err(CliError::from)
        }
    }
}

async fn remove_user(client: &Client, name: &str) -> Result<(), DfsError> {
    if is_volume_user(&client.principal(name).await?) {
        client.remove_principal(name).await?;
    }
    Ok(())
}

/// Only administrators make users and groups, except by single sign-on, where people may choose their own name.
fn is_volume_user(principal: &v1::PrincipalInfo) -> bool {
    !principal.group && principal.oidc_subject.is_empty() && principal.role() == v1::Role::User
}

fn ignoring<T>(code: ErrorCode, result: Result<T, DfsError>) -> Result<(), DfsError> {
    match result {
        Err(error) if error.code != code => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn somebody_else_of_the_same_name_is_not_the_user_of_a_volume() {
        let user = || v1::PrincipalInfo { role: v1::Role::User as i32, ..Default::default() };
        assert!(is_volume_user(&user()));
        for other in [
            v1::PrincipalInfo { oidc_subject: "7".to_owned(), ..user() },
            v1::PrincipalInfo { group: true, ..user() },
            v1::PrincipalInfo { role: v1::Role::Admin as i32, ..user() },
        ] {
            assert!(!is_volume_user(&other));
        }
    }
}
