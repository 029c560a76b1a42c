//! AcceptCertificate: takes back that a certificate is revoked.

use dfs_proto::v1;
use dfs_types::ErrorCode;

use super::ctx::{Ctx, OpResult, refuse};
use super::revoke_certificate::names;
use crate::rights::Operation;
use crate::rows::meta::Field;
use crate::rows::revoked_certificates::RevokedCertificates;
use crate::rules::forms::{self, Check};

pub(super) fn check(c: &v1::AcceptCertificate) -> Check {
    forms::hash(&c.fingerprint, "fingerprint")
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::AcceptCertificate) -> OpResult {
    ctx.require(Operation::AcceptCertificate)?;
    let mut row = ctx.get::<RevokedCertificates>(&Field)?.unwrap_or_default();
    let before = row.certificates.len();
    row.certificates.retain(|revoked| !names(revoked, &c.fingerprint));
    if row.certificates.len() == before {
        return refuse(ErrorCode::NotFound, "this certificate is not revoked");
    }
    row.position = ctx.position;
    ctx.put::<RevokedCertificates>(&Field, &row);
    Ok(v1::CommandResult { count: 1, ..Default::default() })
}
