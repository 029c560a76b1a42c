//! ImportIam: changes imported users, groups, S3 keys and policies at once, and records where each came from.
//!
//! It never brings back an entry that was removed here, never overwrites a secret that was replaced here, and changes nothing
//! that has changed since the importer read it.

use dfs_proto::v1::{self, ImportedKind};
use dfs_types::CredentialId;

use super::ctx::{Ctx, Fault, OpResult};
use super::{put_iam_policy, replace_s3_key, set_rights};
use crate::rights::Operation;
use crate::rows::credentials::Credentials;
use crate::rows::import_origins::ImportOrigins;
use crate::rules::forms::{self, Check, invalid};
use crate::rules::import_origins::{self, changed_since_plan};

const MAX_SOURCE_BYTES: usize = 1024;

pub(super) fn check(c: &v1::ImportIam) -> Check {
    forms::at_most(c.source.as_bytes(), MAX_SOURCE_BYTES, "source")?;
    for change in &c.changes {
        let origin = change.origin.as_ref().ok_or_else(|| invalid("an imported entry needs an origin"))?;
        let fits = match (origin.kind(), &change.rights, &change.policy, &change.key) {
            (ImportedKind::User | ImportedKind::Group, rights, None, None) => {
                rights.iter().all(|rights| rights.principal_id == change.entry_id)
            }
            (ImportedKind::Policy, None, policy, None) => {
                policy.iter().all(|policy| policy.name == origin.name)
            }
            (ImportedKind::Key, None, None, key) => {
                key.iter().all(|key| key.credential_id == change.entry_id)
            }
            _ => false,
        };
        if !fits {
            return Err(invalid(
                "an imported entry can change only the user, group, key or policy of its origin",
            ));
        }
        change.rights.iter().try_for_each(set_rights::check)?;
        change.policy.iter().try_for_each(put_iam_policy::check)?;
        change.key.iter().try_for_each(replace_s3_key::check)?;
    }
    Ok(())
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::ImportIam) -> OpResult {
    ctx.require(Operation::ImportIam)?;
    for change in &c.changes {
        apply_change(ctx, &c.source, change)?;
    }
    Ok(v1::CommandResult::default())
}

fn apply_change(ctx: &mut Ctx<'_>, source: &str, change: &v1::ImportedChange) -> Result<(), Fault> {
    let origin = change.origin.clone().unwrap_or_default();
    let key = import_origins::key(source, &origin);
    let stored = ctx.get::<ImportOrigins>(&key)?;
    let before = import_origins::state(ctx.kv(), &origin, &change.entry_id)?;
    let is_removed =
        stored.as_ref().is_some_and(|row| before.as_ref().is_none_or(|now| now.id != row.entry_id));
    let is_replaced = stored.as_ref().zip(before.as_ref()).is_some_and(|(row, now)| row.mark != now.mark);
    let changes =
        change.rights.is_some() || change.policy.is_some() || (change.key.is_some() && !change.only_secret);
    let is_stale = before.as_ref().is_some_and(|now| {
        (changes && now.position > change.read_position)
            || (origin.kind() == ImportedKind::Key && now.mark != change.read_mark)
    });
    let has_secret = change.key.as_ref().is_some_and(|key| key.imported.is_some());
    if is_removed || is_stale || (has_secret && (is_replaced || stored.is_none())) {
        return Err(changed_since_plan(&origin.name).into());
    }

    if let Some(rights) = &change.rights {
        set_rights::apply(ctx, rights)?;
    }
    if let Some(policy) = &change.policy {
        put_iam_policy::apply(ctx, policy)?;
    }
    match &change.key {
        Some(new) if change.only_secret => replace_secret(ctx, new)?,
        Some(new) => drop(replace_s3_key::apply(ctx, new)?),
        None => {}
    }

    let after = import_origins::state(ctx.kv(), &origin, &change.entry_id)?;
    let after = after.ok_or_else(|| changed_since_plan(&origin.name))?;
    let mark = stored.filter(|_| is_replaced).map_or(after.mark, |row| row.mark);
    ctx.put::<ImportOrigins>(&key, &v1::ImportOriginRow { origin: Some(origin), entry_id: after.id, mark });
    Ok(())
}

fn replace_secret(ctx: &mut Ctx<'_>, new: &v1::ReplaceS3Key) -> Result<(), Fault> {
    let id = CredentialId::from_slice(&new.credential_id)?;
    if let Some(row) = ctx.get::<Credentials>(&id)?.filter(|_| new.imported.is_some()) {
        let (wrapped_secret, imported) = (new.wrapped_secret.clone(), new.imported.clone());
        ctx.put::<Credentials>(&id, &v1::CredentialRow { wrapped_secret, imported, ..row });
    }
    Ok(())
}
