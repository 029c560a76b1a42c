//! SetLink: changes the label or the expiry of one of the caller's links. Its URL stays.

use dfs_proto::v1;
use dfs_types::{CredentialId, ErrorCode};

use super::ctx::{Ctx, OpResult, refuse};
use super::put_link;
use crate::authz::link_makers::{MakerAccess, maker_access};
use crate::rights::Operation;
use crate::rows::buckets::Buckets;
use crate::rows::credentials::Credentials;
use crate::rows::links::Links;
use crate::rules::forms::{self, Check};
use crate::rules::{bound_links, credentials, link_policy, links};

pub(super) fn check(c: &v1::SetLink) -> Check {
    forms::id(&c.link_id, "link id")?;
    forms::label(c.label())?;
    put_link::check_lifetime(c.lifetime_ms())
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SetLink) -> OpResult {
    ctx.require(Operation::SetLink)?;
    let missing = || refuse(ErrorCode::NotFound, "there is no such link");
    let id = CredentialId::from_slice(&c.link_id)?;
    let Some(mut row) = ctx.get::<Links>(&id)? else { return missing() };
    let maker = bound_links::maker(&row)?;
    if maker != ctx.caller && !ctx.is_admin() {
        return missing();
    }
    if let Some(label) = &c.label {
        row.details.get_or_insert_default().label.clone_from(label);
    }
    if let Some(lifetime_ms) = c.lifetime_ms {
        // Those who have its URL were meant to lose access, and the owner may have seen it as ended.
        if links::is_over(&row, &ctx.clock) || links::is_revoked(ctx.kv(), maker, &row)? {
            return refuse(ErrorCode::FailedPrecondition, "the link has ended: make a new one");
        }
        let Some(bucket) = ctx.get::<Buckets>(&bound_links::bucket_of(&row)?)? else { return missing() };
        let (mut ends, _) = put_link::expiry(ctx, lifetime_ms)?;
        if row.login_id.is_empty()
            && let Some(made_with) = ctx.get::<Credentials>(&CredentialId::from_slice(&row.credential_id)?)?
        {
            credentials::end_with(&mut ends, &made_with);
        }
        // A policy that came later never keeps a link from ending sooner.
        let is_sooner = ends.expires_ms != 0 && (row.expires_ms == 0 || ends.expires_ms <= row.expires_ms);
        if !is_sooner {
            // A link of release 0.10 is only suspended then.
            if maker_access(ctx.kv(), &row)? == MakerAccess::Missing {
                return refuse(
                    ErrorCode::PermissionDenied,
                    "the link's maker has lost access, so it cannot last longer",
                );
            }
            link_policy::permit(ctx, &bucket, &row.key, lifetime_ms, !row.password_hash.is_empty())?;
        }
        (row.expires_ms, row.expires_unix_ms) = (ends.expires_ms, ends.expires_unix_ms);
    }
    ctx.put::<Links>(&id, &row);
    Ok(v1::CommandResult::default())
}
