//! The bucket of a user for files of `dfsctl add` and for pins, unless the user names another place. It keeps every version,
//! so a CID stays good when another file gets the same name.

use dfs_client::v1::{PrincipalInfo, Versioning};
use dfs_client::{BucketOptions, Client};
use dfs_types::BucketName;
use dfs_types::ids::hex;

use crate::{DfsError, ErrorCode, Result};

/// The name of the caller's own bucket, which is made if it is missing.
///
/// # Errors
/// `permission_denied` if the caller's credential is for other buckets, or somebody else has a bucket with this name.
pub async fn own_bucket(client: &Client) -> Result<String> {
    let user = client.who_am_i().await?;
    if let Some(name) = find(client, &user).await? {
        return Ok(name);
    }
    let name = name_for(&user);
    let options = BucketOptions { versioning: Versioning::On, ..Default::default() };
    match client.create_bucket(&name, options).await {
        // Another program of the same user was faster, or it is somebody else's.
        Err(error) if error.code == ErrorCode::AlreadyExists => {
            find(client, &user).await?.ok_or_else(|| not_yours(&name))
        }
        made => made.map(|_| name),
    }
}

/// The same. None: there is no such bucket yet.
pub async fn find_own_bucket(client: &Client) -> Result<Option<String>> {
    let user = client.who_am_i().await?;
    find(client, &user).await
}

async fn find(client: &Client, user: &PrincipalInfo) -> Result<Option<String>> {
    let name = name_for(user);
    match client.bucket(&name).await {
        // It belongs to somebody else who has shared it, and who would see everything in it and could change it.
        Ok(bucket) if bucket.owner != user.principal_id => Err(not_yours(&name)),
        Ok(_) => Ok(Some(name)),
        Err(error) if error.code == ErrorCode::BucketNotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn not_yours(name: &str) -> DfsError {
    let message = format!("the bucket {name}, which would be yours, belongs to somebody else");
    DfsError::new(ErrorCode::PermissionDenied, message)
}

/// Names of users may have characters that those of buckets cannot have.
fn name_for(user: &PrincipalInfo) -> String {
    let name = format!("ipfs-{}", user.name);
    match BucketName::new(name.as_str()) {
        Ok(_) => name,
        Err(_) => format!("ipfs-{}", hex(&user.principal_id)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_user_has_a_name_for_a_bucket() {
        let name = |name: &str| {
            name_for(&PrincipalInfo {
                name: name.into(),
                principal_id: vec![7; 16].into(),
                ..Default::default()
            })
        };
        assert_eq!(name("ann"), "ipfs-ann");
        let other = format!("ipfs-{}", "07".repeat(16));
        for user in ["ann@example.com", "ann_b", "a..b", "ann-", &"a".repeat(63)] {
            assert_eq!(name(user), other, "{user}");
            assert!(BucketName::new(name(user)).is_ok());
        }
    }
}
