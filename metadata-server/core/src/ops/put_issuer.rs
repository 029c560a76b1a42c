//! PutIssuer: the cluster signs with this CA from now on. Certificates of the one before count until it is revoked.

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, Step};

use super::ctx::{Ctx, OpResult};
use crate::query;
use crate::rights::Operation;
use crate::rows::enrollment::Issuer;
use crate::rows::meta::Field;
use crate::rules::enrollment::check_pem;
use crate::rules::forms::{self, Check, invalid};

const MAX_FORMER_ISSUERS: usize = 16;

pub(super) fn check(c: &v1::PutIssuer) -> Check {
    let issuer = c.issuer.as_ref().ok_or_else(|| invalid("no issuing CA is named"))?;
    forms::hash(&issuer.fingerprint, "fingerprint")?;
    forms::wrapped(&c.wrapped_key, "wrapped issuing key")?;
    check_pem(&c.certificate_pem)?;
    check_pem(&c.root_pem)
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::PutIssuer) -> OpResult {
    ctx.require(Operation::SetIssuer)?;
    let old = ctx.get::<Issuer>(&Field)?.unwrap_or_default();
    let revoked = query::revoked_certificates(ctx.kv())?;
    let mut former: Vec<_> = old.former.into_iter().chain(old.current).collect();
    former.retain(|one| Some(one) != c.issuer.as_ref() && !query::is_revoked(&revoked, &one.fingerprint));
    if former.len() > MAX_FORMER_ISSUERS {
        let message = format!("{MAX_FORMER_ISSUERS} former issuing CAs are not revoked yet");
        let remedy = ": `dfsctl cluster check` names them";
        let error = DfsError::new(ErrorCode::LimitExceeded, message).with_reason("too_many_issuers");
        return Err(error.with_remedy(remedy, [Step::new("manual", &[])]).into());
    }
    let v1::PutIssuer { issuer: current, certificate_pem, wrapped_key, root_pem } = c.clone();
    ctx.put::<Issuer>(&Field, &v1::IssuerRow { current, certificate_pem, wrapped_key, root_pem, former });
    Ok(v1::CommandResult::default())
}
