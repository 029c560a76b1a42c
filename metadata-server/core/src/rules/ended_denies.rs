//! Which Deny statements of IAM policies bind a user before a command, and not after it. Taking a group or a policy from a user looks
//! like taking rights away, and can give some. A bucket policy names no groups, so only its own change ends its Denies.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use dfs_proto::v1;
use dfs_types::{DfsError, PrincipalId};

use crate::kv::{KvRead, Overlay};
use crate::rows::iam_policies::{self, IamPolicies};
use crate::rows::principals::Principals;
use crate::rows::{self, RowError};

const MAX_NAMED_USERS: usize = 20;
const USERS_PER_SCAN: usize = 1000;

#[derive(Default)]
struct Ended {
    actions: BTreeSet<String>,
    resources: BTreeSet<String>,
    users: BTreeSet<String>,
}

pub(crate) fn between(before: &dyn KvRead, after: &Overlay<'_>) -> Result<Vec<v1::EndedDeny>, DfsError> {
    let mut by_policy = BTreeMap::<String, Ended>::new();
    for id in concerned(before, after)? {
        let (Some(was), Some(user)) =
            (rows::get::<Principals>(before, &id)?, rows::get::<Principals>(after, &id)?)
        else {
            continue;
        };
        if user.group || user.removed {
            continue;
        }
        let left = policies(after, &user)?;
        for policy in policies(before, &was)? {
            for deny in
                denies(&policy).filter(|deny| !left.iter().any(|row| denies(row).any(|kept| kept == *deny)))
            {
                let ended = by_policy.entry(policy.name.clone()).or_default();
                ended.actions.extend(deny.actions.iter().cloned());
                ended.resources.extend(deny.resources.iter().cloned());
                ended.users.insert(user.name.clone());
            }
        }
    }
    let message = |(policy_name, ended): (String, Ended)| v1::EndedDeny {
        policy_name,
        actions: ended.actions.into_iter().collect(),
        resources: ended.resources.into_iter().collect(),
        more_users: ended.users.len().saturating_sub(MAX_NAMED_USERS) as u32,
        users: ended.users.into_iter().take(MAX_NAMED_USERS).collect(),
    };
    Ok(by_policy.into_iter().map(message).collect())
}

/// No index leads from a group to its members, so the change of a group or of a policy concerns all users.
fn concerned(before: &dyn KvRead, after: &Overlay<'_>) -> Result<Vec<PrincipalId>, RowError> {
    let mut is_shared = rows::written::<IamPolicies>(after.writes()).next().is_some();
    let mut ids = Vec::new();
    for (key, _) in rows::written::<Principals>(after.writes()) {
        let id = rows::decode_key::<Principals>(key)?;
        is_shared |=
            rows::get::<Principals>(before, &id)?.is_some_and(|row| row.group && !row.attachments.is_empty());
        ids.push(id);
    }
    if !is_shared {
        return Ok(ids);
    }
    ids.clear();
    loop {
        let page = rows::scan::<Principals>(before, &(), ids.last(), USERS_PER_SCAN)?;
        ids.extend(page.iter().map(|(id, _)| *id));
        if page.len() < USERS_PER_SCAN {
            return Ok(ids);
        }
    }
}

/// With those of the user's groups.
fn policies(kv: &dyn KvRead, user: &v1::PrincipalRow) -> Result<Vec<Arc<v1::IamPolicyRow>>, DfsError> {
    let mut attachments = user.attachments.clone();
    for group in &user.groups {
        let group = rows::get::<Principals>(kv, &PrincipalId::from_slice(group)?)?;
        attachments.extend(group.into_iter().flat_map(|group| group.attachments));
    }
    Ok(attachments.iter().map(|one| iam_policies::shared(kv, &one.name)).collect::<Result<_, RowError>>()?)
}

fn denies(policy: &v1::IamPolicyRow) -> impl Iterator<Item = &v1::PolicyStatement> {
    policy.content.iter().flat_map(|content| &content.statements).filter(|statement| statement.denies)
}
