//! Reads the users, groups and policies of the cluster, and makes or changes those of the plan.
//!
//! A new user gets its keys last. So one that an interrupted run leaves half made has no credential, and the next run makes
//! another. For existing users, `narrow` and `take_rights` come before any policy gets wider or gains a holder in `apply`.

use std::collections::BTreeSet;

use dfs_client::{ApiKeyOptions, Client, DfsError, ErrorCode, S3KeyOptions, v1};
use dfs_types::limits::MAX_CREDENTIAL_LIFETIME_MS;
use dfs_types::{Clock as _, Step, SystemClock};
use s3_protocol::minio_admin::valid_name;
use tool_kit::CliError;

use crate::import::iam::{ALLOWS_NOTHING, Attachments, Directory, IamPlan, KeyPair, PlannedUser};
use crate::import::remarks::Remarks;

/// From here on users have policies.
const FEATURE_LEVEL: u32 = 12;

pub(super) async fn require_level(client: &Client) -> Result<(), CliError> {
    let level = client.status().await?.feature_level;
    if level >= FEATURE_LEVEL {
        return Ok(());
    }
    let message = format!("--iam needs feature level {FEATURE_LEVEL}, and the cluster is at {level}");
    let remedy = ": finish the upgrade of all servers, then run `dfsctl cluster feature-level raise`";
    let error = DfsError::new(ErrorCode::FailedPrecondition, message).with_reason("feature_level_too_low");
    Err(error.with_remedy(remedy, [Step::new("raise_feature_level", &[])]).into())
}

pub(super) async fn directory(client: &Client) -> Result<Directory, CliError> {
    let now_unix_ms = SystemClock::new().unix_millis();
    let mut directory = Directory { principals: client.principals().await?, ..Directory::default() };
    for user in directory.principals.iter().filter(|principal| !principal.group) {
        let keys = client.s3_keys(&user.name).await?.into_iter();
        for key in keys.filter(|key| key.expires_unix_ms == 0 || key.expires_unix_ms > now_unix_ms) {
            directory.keys.insert(key.access_key.clone(), key);
        }
    }
    for policy in client.iam_policies().await? {
        directory.policies.push(client.iam_policy(&policy.name).await?);
    }
    Ok(directory)
}

/// The users who have any access to the bucket.
pub(super) async fn holders(client: &Client, bucket: &str) -> Result<BTreeSet<String>, CliError> {
    let entries = client.explain_access(&format!("/{bucket}/")).await?.entries.into_iter();
    Ok(entries.filter(|entry| entry.kind() == v1::ReaderKind::User).map(|entry| entry.name).collect())
}

/// Disables users, and replaces the secrets and policies of their keys.
pub(super) async fn narrow(client: &Client, plan: &IamPlan, remarks: &mut Remarks) -> Result<(), CliError> {
    for user in &plan.users {
        if let Some(here) = &user.here {
            narrow_user(client, user, here, remarks).await?;
        }
    }
    Ok(())
}

/// Detaches what only allows, attaches what only denies, and ends memberships that only allow. The plan's new policies must exist.
pub(super) async fn take_rights(client: &Client, plan: &IamPlan) -> Result<(), CliError> {
    let groups = plan.groups.iter().filter(|one| one.exists).map(|one| (&one.name, &one.attachments));
    let users = plan.users.iter().filter(|one| one.here.is_some()).map(|one| (&one.name, &one.attachments));
    for (holder, changes) in groups.chain(users) {
        for name in &changes.detach_first {
            client.attach_iam_policy(name, holder, false).await?;
        }
        for name in &changes.attach_first {
            match client.attach_iam_policy(name, holder, true).await {
                // `attach` makes space for it.
                Err(error) if error.code != ErrorCode::LimitExceeded => return Err(error.into()),
                _ => {}
            }
        }
    }
    for user in &plan.users {
        for group in &user.leaves {
            client.set_membership(group, &user.name, false).await?;
        }
    }
    Ok(())
}

/// The plan's policies must exist. Afterwards the plan has only users and keys that exist.
pub(super) async fn apply(
    client: &Client,
    plan: &mut IamPlan,
    remarks: &mut Remarks,
) -> Result<(), CliError> {
    for group in &plan.groups {
        if !group.exists {
            client.create_group(&group.name).await?;
        }
        attach(client, &group.name, &group.attachments).await?;
    }
    for user in &mut plan.users {
        give_rights(client, user, remarks).await?;
        add_keys(client, user, remarks).await?;
        if user.here.is_none() && user.account.keys.is_empty() {
            client.remove_principal(&user.name).await?;
        }
    }
    plan.users.retain(|user| user.here.is_some() || !user.account.keys.is_empty());
    Ok(())
}

/// Empty: the user has the same name here.
fn aws_username(user: &PlannedUser) -> &str {
    if user.account.username == user.name { "" } else { &user.account.username }
}

/// At least a millisecond, because 0 means that the key never expires.
fn lifetime_ms(key: &KeyPair) -> u64 {
    let left_ms = |end: u64| end.saturating_sub(SystemClock::new().unix_millis());
    key.expires_unix_ms.map_or(0, |end| left_ms(end).clamp(1, MAX_CREDENTIAL_LIFETIME_MS))
}

async fn narrow_user(
    client: &Client,
    user: &PlannedUser,
    here: &v1::PrincipalInfo,
    remarks: &mut Remarks,
) -> Result<(), CliError> {
    if user.account.disabled && !here.disabled {
        client.set_principal(&user.name, None, Some(true)).await?;
    }
    if here.aws_username != aws_username(user) {
        let is_managed = here.managed && here.role() != v1::Role::Admin;
        client.set_managed_user(&user.name, is_managed, Some(aws_username(user))).await?;
    }
    for key in user.account.keys.iter().filter(|key| key.exists) {
        // Either policy could allow too much beside the user's other rights. `add_keys` gives it the new one.
        let document = if key.replaces_policy { ALLOWS_NOTHING } else { &key.document };
        replace_key(client, &user.name, key, document, remarks).await?;
    }
    Ok(())
}

async fn replace_key(
    client: &Client,
    user: &str,
    key: &KeyPair,
    document: &str,
    remarks: &mut Remarks,
) -> Result<(), CliError> {
    let (what, pair) =
        (format!("key {}", key.access_key), (key.access_key.as_str(), key.secret_key.as_str()));
    match client.replace_s3_key(user, pair, lifetime_ms(key), document).await {
        Ok(_) => {}
        Err(error) if error.code == ErrorCode::NotFound => remarks.note(what, ENDED_HERE),
        Err(error) if error.reason() == "malformed_policy" => {
            client.replace_s3_key(user, pair, lifetime_ms(key), ALLOWS_NOTHING).await?;
            remarks.leave_out(what, format!("may do nothing here: {}", error.message));
        }
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

/// A policy that goes may have a Deny, so it stays until the new ones are attached, if there is space for both.
async fn attach(client: &Client, holder: &str, changes: &Attachments) -> Result<(), CliError> {
    let mut going = changes.detach.iter();
    for name in &changes.attach {
        while let Err(error) = client.attach_iam_policy(name, holder, true).await {
            let other =
                (error.code == ErrorCode::LimitExceeded).then(|| going.next()).flatten().ok_or(error)?;
            client.attach_iam_policy(other, holder, false).await?;
        }
    }
    for name in going {
        client.attach_iam_policy(name, holder, false).await?;
    }
    Ok(())
}

async fn give_rights(client: &Client, user: &PlannedUser, remarks: &mut Remarks) -> Result<(), CliError> {
    if user.here.is_none() {
        let created = client.create_principal(&user.name, v1::Role::User).await?;
        // Its first API key, which nobody is given.
        client.revoke_api_key(&created.principal_id).await?;
        if user.account.disabled {
            client.set_principal(&user.name, None, Some(true)).await?;
        }
    }
    attach(client, &user.name, &user.attachments).await?;
    for group in
        user.groups.iter().filter(|name| user.here.as_ref().is_none_or(|here| !here.groups.contains(name)))
    {
        client.set_membership(group, &user.name, true).await?;
    }
    for group in &user.leaves_last {
        client.set_membership(group, &user.name, false).await?;
    }
    if !user.is_service_account() && user.here.as_ref().is_none_or(|here| !here.managed) {
        match client.set_managed_user(&user.name, true, Some(aws_username(user))).await {
            Ok(_) => {}
            Err(error) if error.code == ErrorCode::FailedPrecondition && user.here.is_some() => {
                remarks.note(
                    format!("user {}", user.name),
                    format!("keeps its role and buckets: {}", error.message),
                );
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

const ENDED_HERE: &str = "was imported before and has ended here, so it does not come back";

/// An earlier run has imported this user, and only a live key could tell who that is here. It may have been disabled or removed,
/// so no second user takes its place.
fn name_lost_user(user: &PlannedUser, keys: usize, remarks: &mut Remarks) {
    let (what, first_name) = (format!("user {}", user.account.source), valid_name(&user.account.source));
    if user.name != first_name {
        let why = format!(
            "was imported before, and none of its imported keys is left. So its changes and new keys do not arrive: see whether \
             `dfsctl user show {first_name}` has the rights that it should"
        );
        remarks.leave_out(what, why);
    } else if keys > 1 {
        remarks.leave_out(what, "was removed here, so its service accounts are not imported");
    }
}

async fn add_keys(client: &Client, user: &mut PlannedUser, remarks: &mut Remarks) -> Result<(), CliError> {
    let count = user.account.keys.len();
    // MinIO's root has none, so any of its keys tells that it was here.
    let has_own_key = user.account.keys.iter().any(|key| key.access_key == user.account.source);
    for key in std::mem::take(&mut user.account.keys) {
        if key.exists {
            if key.replaces_policy {
                replace_key(client, &user.name, &key, &key.document, remarks).await?;
            }
            user.account.keys.push(key);
            continue;
        }
        let options = ApiKeyOptions {
            user: user.name.clone(),
            label: user.label.clone(),
            lifetime_ms: lifetime_ms(&key),
            ..Default::default()
        };
        let created = if key.document.is_empty() {
            let pair = Some((key.access_key.clone(), key.secret_key.clone()));
            client.create_s3_key_with(&options, &S3KeyOptions { pair, ..Default::default() }, "").await
        } else {
            let pair = Some((key.access_key.as_str(), key.secret_key.as_str()));
            client.create_s3_key_with_policy(&options, &key.document, pair, "").await
        };
        let what = format!("key {}", key.access_key);
        match created {
            Ok(_) => user.account.keys.push(key),
            Err(error) if error.code == ErrorCode::AlreadyExists => {
                remarks.note(what, ENDED_HERE);
                if user.here.is_none() && (!has_own_key || key.access_key == user.account.source) {
                    name_lost_user(user, count, remarks);
                    // Those that were made go with the new user.
                    user.account.keys.clear();
                    break;
                }
            }
            Err(error) if matches!(error.code, ErrorCode::InvalidArgument | ErrorCode::LimitExceeded) => {
                remarks.leave_out(what, error.message);
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}
