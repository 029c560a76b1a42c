//! ApplyClaims: a member has verified a token of an OpenID Connect provider. This creates or updates the user, and begins the
//! session of a login or stores the secret for STS.
//!
//! Whenever it changes anything, it writes the identity's row. So a dry run tells the leader whether STS needs a log entry.

use dfs_proto::v1;
use dfs_types::limits::{MAX_GROUPS, SESSION_MS};
use dfs_types::{CredentialId, DfsError, ErrorCode, PrincipalId, Step};

use super::begin_session;
use super::ctx::{Ctx, Fault, OpResult, refuse};
use super::set_membership::forget_removed_groups;
use crate::query;
use crate::rights::Operation;
use crate::rows::Tail;
use crate::rows::credentials::Credentials;
use crate::rows::principals::{Principals, PrincipalsByName};
use crate::rules::forms::{self, Check, invalid};
use crate::rules::usage::{self, Account};
use crate::rules::{credentials, features, identities, principals};

/// STS records unchanged claims only if they are so much newer than the recorded ones.
const RECORD_AFTER_SECONDS: u64 = 3_600;

pub(super) fn check(c: &v1::ApplyClaims) -> Check {
    identities::check(&c.issuer, &c.subject)?;
    forms::id(&c.identity_id, "identity id")?;
    if let Some(user) = &c.new_user {
        forms::id(&user.principal_id, "user id")?;
        forms::id(&user.realm_id, "realm id")?;
        forms::wrapped(&user.wrapped_realm_secret, "wrapped realm secret")?;
    }
    let Some(session) = &c.session else { return forms::wrapped(&c.wrapped_secret, "wrapped secret") };
    if !(1..=SESSION_MS).contains(&session.lifetime_ms) || session.fresh_ms > SESSION_MS {
        return Err(invalid("a session lasts at most 14 days"));
    }
    if !c.workload_user.is_empty() {
        return Err(invalid("a workload cannot log in: it uses STS"));
    }
    forms::id(&session.credential_id, "credential id")?;
    forms::label(&session.label)
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::ApplyClaims) -> OpResult {
    ctx.require(Operation::Background)?;
    let before = match identities::find(ctx.kv(), &c.issuer, &c.subject)? {
        known if !c.workload_user.is_empty() => workload(ctx, c, known)?,
        Some(row) if identities::is_person(&row) => row,
        Some(_) => return needs_link(c, "this identity belongs to a workload"),
        None => create_user(ctx, c)?,
    };
    let (owner, mut user) = principals::find_user(ctx, &before.principal_id)?;
    if user.disabled {
        return denied(format!("the user {} is disabled: ask an administrator", user.name));
    }
    let mut row = before.clone();
    // The token of a login comes straight from the provider. One shown to STS may be a replay.
    if let Some(identity) = row.identity.as_mut().filter(|identity| !identity.workload)
        && (c.session.is_some() || c.issued_at > identity.issued_at)
    {
        let changed = map_claims(ctx, c, owner, &mut user)?;
        if changed || c.session.is_some() || c.issued_at - identity.issued_at >= RECORD_AFTER_SECONDS {
            identity.issued_at = identity.issued_at.max(c.issued_at);
            identity.active_until = Some(identities::after(&ctx.clock, identities::ACTIVE_MS));
        }
    }
    // The secret is wrapped for one id, and a concurrent call may have made the row under another.
    if row.wrapped_secret.is_empty() && row.credential_id == c.identity_id {
        row.wrapped_secret = c.wrapped_secret.clone();
    }
    if row != before || c.session.is_some() {
        row.position = ctx.position;
        ctx.put::<Credentials>(&CredentialId::from_slice(&row.credential_id)?, &row);
    }
    if let Some(session) = &c.session {
        if session.not_for_admin && user.role() == v1::Role::Admin {
            return denied(format!(
                "{} is an administrator, and the provider's setting device_flow_for_admins is off: use an API key",
                user.name
            ));
        }
        let fresh_until = (session.fresh_ms != 0).then(|| identities::after(&ctx.clock, session.fresh_ms));
        let oidc = v1::OidcSession { fresh_until, not_for_admin: session.not_for_admin };
        let begin =
            v1::BeginSession { credential_id: session.credential_id.clone(), label: session.label.clone() };
        begin_session::begin(ctx, owner, &begin, session.lifetime_ms, Some(oidc))?;
    }
    Ok(v1::CommandResult { created_id: user.principal_id, ..Default::default() })
}

fn denied<T>(message: String) -> Result<T, Fault> {
    refuse(ErrorCode::PermissionDenied, message)
}

fn needs_link<T>(c: &v1::ApplyClaims, why: &str) -> Result<T, Fault> {
    let message = format!("{why}: an administrator can link the subject {:?} to a user", c.subject);
    let error = DfsError::new(ErrorCode::PermissionDenied, message).with_reason("identity_not_linked");
    Err(error.with_remedy(" with `dfsctl user link`", [Step::new("link_identity", &[&c.subject])]).into())
}

fn identity(c: &v1::ApplyClaims) -> v1::OidcIdentity {
    let workload = !c.workload_user.is_empty();
    v1::OidcIdentity { issuer: c.issuer.clone(), subject: c.subject.clone(), workload, ..Default::default() }
}

/// The identity of a workload. Its user must be local, because people at a provider may choose their own names.
fn workload(
    ctx: &mut Ctx<'_>,
    c: &v1::ApplyClaims,
    known: Option<v1::CredentialRow>,
) -> Result<v1::CredentialRow, Fault> {
    let user = query::principal_by_name(ctx.kv(), &c.workload_user)?;
    let Some(user) = user.filter(|user| !user.group && user.identity_id.is_empty()) else {
        return denied(format!("this workload is mapped to {:?}, which is no local user", c.workload_user));
    };
    match known {
        Some(row) if identities::is_person(&row) => {
            return denied("this subject is mapped as a workload, but a user logs in with it".to_owned());
        }
        Some(row) if row.principal_id == user.principal_id => return Ok(row),
        Some(row) => identities::delete(ctx, &row)?,
        None => {}
    }
    identities::create(ctx, PrincipalId::from_slice(&user.principal_id)?, &c.identity_id, identity(c))
}

/// Makes a user without a key or a password, and returns its identity.
fn create_user(ctx: &mut Ctx<'_>, c: &v1::ApplyClaims) -> Result<v1::CredentialRow, Fault> {
    let Some(new) = &c.new_user else {
        return needs_link(c, "this identity has no user here, and is in no group that gets one");
    };
    let level = ctx.feature_level()?;
    if forms::principal_name(&new.name).is_err()
        || features::permit_name(&new.name, level).is_err()
        || principals::refuse_reserved(&new.name).is_err()
    {
        let plus = if level >= features::RELEASE_0_10 { " +" } else { "" };
        return needs_link(
            c,
            &format!("the provider gives no usable user name (1-63 of a-z 0-9 . _ - @{plus})"),
        );
    }
    let name = Tail(new.name.clone());
    if ctx.get::<PrincipalsByName>(&name)?.is_some() {
        return needs_link(c, &format!("the name {} is taken", new.name));
    }
    let id = PrincipalId::from_slice(&new.principal_id)?;
    credentials::must_be_free(ctx, CredentialId(id.0))?;
    let user = v1::PrincipalRow {
        principal_id: new.principal_id.clone(),
        name: new.name.clone(),
        role: v1::Role::User.into(),
        realm_id: new.realm_id.clone(),
        wrapped_realm_secret: new.wrapped_realm_secret.clone(),
        created_unix_ms: ctx.unix_ms,
        position: ctx.position,
        identity_id: c.identity_id.clone(),
        ..Default::default()
    };
    ctx.count().principals += 1;
    ctx.put::<PrincipalsByName>(&name, &v1::IdRow { id: new.principal_id.clone() });
    ctx.put::<Principals>(&id, &user);
    usage::set_quota(ctx, Account::Owner(id), new.quota.unwrap_or_default(), true)?;
    identities::create(ctx, id, &c.identity_id, identity(c))
}

/// Replaces the groups and the role that came from claims. What an administrator has given stays. False: nothing changed.
fn map_claims(
    ctx: &mut Ctx<'_>,
    c: &v1::ApplyClaims,
    id: PrincipalId,
    user: &mut v1::PrincipalRow,
) -> Result<bool, Fault> {
    let before = user.clone();
    identities::unmap(user);
    forget_removed_groups(ctx, user)?;
    for name in &c.groups {
        let group = query::principal_by_name(ctx.kv(), name)?;
        if let Some(group) = group.filter(|row| row.group && !user.groups.contains(&row.principal_id)) {
            user.groups.push(group.principal_id.clone());
            user.mapped_groups.push(group.principal_id);
        }
    }
    if user.groups.len() > MAX_GROUPS {
        return denied(format!(
            "{} would be in more than {MAX_GROUPS} groups: ask an administrator",
            user.name
        ));
    }
    if c.admin && user.role() != v1::Role::Admin {
        user.unmapped_role = std::mem::replace(&mut user.role, v1::Role::Admin.into());
    }
    let changed = (&user.mapped_groups, user.role) != (&before.mapped_groups, before.role);
    if changed {
        user.position = ctx.position;
        ctx.put::<Principals>(&id, user);
    }
    Ok(changed)
}
