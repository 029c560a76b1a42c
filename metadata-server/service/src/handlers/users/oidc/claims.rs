//! From verified claims to the command that applies them. Only what the operator has mapped gives any right.

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_types::limits::TOKEN_LEEWAY_MS;
use dfs_types::{DfsError, ErrorCode};
use serde_json::Value;

use super::id_token::{VerifiedToken, millis, strings};
use super::settings::ProviderSettings;

/// So long after the user has authenticated, a session may make keys.
const FRESH_MS: u64 = 5 * 60_000;

pub(super) fn needs_user_info(settings: &ProviderSettings, token: &VerifiedToken) -> bool {
    (settings.uses_groups() && token.claims[&settings.groups_claim].is_null())
        || (!settings.new_user_groups.is_empty() && token.claims[&settings.name_claim].is_null())
}

/// `user_info` fills in what the token lacks, and may be null. The leader adds ids and keys.
pub(super) fn map(
    settings: &ProviderSettings,
    token: &VerifiedToken,
    user_info: &Value,
) -> Result<v1::ApplyClaims, DfsError> {
    let identity = v1::ApplyClaims {
        issuer: settings.issuer_id().to_owned(),
        subject: token.subject.clone(),
        issued_at: token.issued_unix_ms / 1000,
        ..Default::default()
    };
    if let Some(user) = settings.workloads.get(&token.subject) {
        return Ok(v1::ApplyClaims { workload_user: user.clone(), ..identity });
    }
    let has_overage = |claims: &Value| {
        !claims["_claim_names"][&settings.groups_claim].is_null() || claims["hasgroups"] == true
    };
    if settings.uses_groups() && (has_overage(&token.claims) || has_overage(user_info)) {
        let why = "the identity provider left out your groups (overage): have it send only those that this cluster maps";
        return Err(DfsError::new(ErrorCode::PermissionDenied, why));
    }
    let claim =
        |name: &str| if token.claims[name].is_null() { &user_info[name] } else { &token.claims[name] };
    let theirs = strings(claim(&settings.groups_claim));
    let is_in = |groups: &[String]| groups.iter().any(|group| theirs.contains(&group.as_str()));
    let ours: BTreeSet<_> = theirs.iter().filter_map(|group| settings.groups.get(*group).cloned()).collect();
    let is_unverified = settings.name_claim == "email" && claim("email_verified").as_bool() != Some(true);
    let name = claim(&settings.name_claim).as_str().filter(|_| !is_unverified).unwrap_or_default();
    let new_user = is_in(&settings.new_user_groups).then(|| v1::NewFederatedUser {
        name: name.to_ascii_lowercase(),
        quota: Some(v1::Quota { bytes: settings.new_user_quota, files: None }),
        ..Default::default()
    });
    Ok(v1::ApplyClaims {
        groups: ours.into_iter().collect(),
        admin: is_in(&settings.admin_groups),
        new_user,
        ..identity
    })
}

/// For how much longer this login counts as recent.
pub(super) fn fresh_ms(
    settings: &ProviderSettings,
    token: &VerifiedToken,
    login: &v1::PendingOidcLogin,
    now_ms: u64,
) -> u64 {
    match millis(&token.claims["auth_time"]) {
        Some(at @ 1..) if at <= now_ms + TOKEN_LEEWAY_MS => {
            FRESH_MS.saturating_sub(now_ms.saturating_sub(at))
        }
        None | Some(0) if settings.keys_without_auth_time == Some(true) => FRESH_MS,
        _ if settings.keys_without_auth_time == Some(false) => 0,
        // Glewlwyd sends this in place of the time.
        Some(0) if login.reauthenticate => FRESH_MS,
        // In the code flow, a missing time means that `max_age` was taken out of the URL.
        None if login.reauthenticate && !login.device_code.is_empty() => FRESH_MS,
        _ => 0,
    }
}
