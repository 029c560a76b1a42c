//! RevokeCertificate: servers refuse a certificate that was stolen, although it has not expired.

use dfs_proto::v1;
use dfs_types::limits::MAX_REVOKED_CERTIFICATES;
use dfs_types::{DfsError, ErrorCode, Step};

use super::ctx::{Ctx, OpResult, refuse};
use crate::rights::Operation;
use crate::rows::enrollment::EnrolledServers;
use crate::rows::meta::Field;
use crate::rows::revoked_certificates::RevokedCertificates;
use crate::rules::enrollment::MAX_ENROLLED_SERVERS;
use crate::rules::forms::{self, Check, invalid};
use crate::{query, rows};

/// A certificate makes room when it has expired for so long that no clock of a server can be so wrong.
const EXPIRED_FOR_MS: u64 = 7 * 86_400_000;

pub(super) fn check(c: &v1::RevokeCertificate) -> Check {
    let certificate = c.certificate.as_ref().ok_or_else(|| invalid("no certificate is named"))?;
    forms::hash(&certificate.fingerprint, "fingerprint")?;
    forms::label(&certificate.server)
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::RevokeCertificate) -> OpResult {
    ctx.require(Operation::RevokeCertificate)?;
    let mut certificate = c.certificate.clone().unwrap_or_default();
    let issuer = query::issuer(ctx.kv())?.and_then(|row| row.current);
    if issuer.is_some_and(|issuer| issuer.fingerprint == certificate.fingerprint) {
        let message = "the cluster signs with this issuing CA";
        let remedy = ": replace it first, with `dfsctl pki rotate-issuer`";
        let error = DfsError::new(ErrorCode::FailedPrecondition, message).with_reason("issuer_in_use");
        return Err(error.with_remedy(remedy, [Step::new("manual", &[])]).into());
    }
    // An enrolled key can renew after any expiry, so its revocation must never be evicted. If a row cannot be read, that is
    // assumed too.
    let enrolled = rows::scan_each::<EnrolledServers>(ctx.kv(), &(), None, MAX_ENROLLED_SERVERS)?;
    if enrolled
        .iter()
        .any(|(_, row)| !row.as_ref().is_ok_and(|row| row.fingerprint != certificate.fingerprint))
    {
        certificate.expires_unix_ms = 0;
    }
    let mut row = ctx.get::<RevokedCertificates>(&Field)?.unwrap_or_default();
    if row.certificates.iter().any(|old| names(old, &certificate.fingerprint)) {
        return Ok(v1::CommandResult::default());
    }
    if row.certificates.len() >= MAX_REVOKED_CERTIFICATES {
        let now = ctx.clock.unix_ms;
        row.certificates.retain(|old| {
            let expires = old.certificate.as_ref().map_or(0, |old| old.expires_unix_ms);
            expires == 0 || now < expires.saturating_add(EXPIRED_FOR_MS)
        });
    }
    if row.certificates.len() >= MAX_REVOKED_CERTIFICATES {
        let message = format!(
            "{MAX_REVOKED_CERTIFICATES} certificates are revoked already: accept one whose key nobody has any more"
        );
        return refuse(ErrorCode::LimitExceeded, message);
    }
    row.certificates.push(v1::RevokedCertificate {
        certificate: Some(certificate),
        revoked_by: ctx.caller.to_vec().into(),
        unix_ms: ctx.unix_ms,
    });
    row.position = ctx.position;
    ctx.put::<RevokedCertificates>(&Field, &row);
    Ok(v1::CommandResult { count: 1, ..Default::default() })
}

pub(super) fn names(revoked: &v1::RevokedCertificate, fingerprint: &[u8]) -> bool {
    revoked.certificate.as_ref().is_some_and(|found| found.fingerprint == fingerprint)
}

#[cfg(test)]
mod tests {
    use dfs_proto::v1::command::Kind;

    use super::*;
    use crate::query::revoked_certificates;
    use crate::testing::{CLUSTER, World};

    fn revoke(number: u16, expires_unix_ms: u64) -> Kind {
        let mut fingerprint = vec![7; 30];
        fingerprint.extend(number.to_be_bytes());
        let certificate = v1::ServerCertificate {
            fingerprint: fingerprint.into(),
            server: format!("chunk-server/n{number}"),
            expires_unix_ms,
        };
        Kind::RevokeCertificate(v1::RevokeCertificate { certificate: Some(certificate) })
    }

    #[test]
    fn a_certificate_is_revoked_until_it_is_accepted_again() {
        let mut world = World::at_level_3();
        let (admin, ann) = (world.admin, world.user("ann"));
        world.fails(ann, revoke(1, 0), ErrorCode::PermissionDenied);
        for number in [1, 2, 1] {
            world.ok(admin, revoke(number, 0));
        }
        let row = revoked_certificates(&world.kv).unwrap();
        assert_eq!(row.certificates.len(), 2);
        let first = row.certificates[0].certificate.clone().unwrap();
        let accept =
            || Kind::AcceptCertificate(v1::AcceptCertificate { fingerprint: first.fingerprint.clone() });
        world.fails(ann, accept(), ErrorCode::PermissionDenied);
        world.ok(admin, accept());
        world.fails(admin, accept(), ErrorCode::NotFound);
        let after = revoked_certificates(&world.kv).unwrap();
        assert_eq!(after.certificates, row.certificates[1..]);
        assert!(after.position > row.position, "servers look at the position to see that something changed");
    }

    #[test]
    fn only_expired_certificates_make_room() {
        const EXPIRES: u64 = 1_000;
        let mut world = World::at_level_3();
        let admin = world.admin;
        for number in 0..MAX_REVOKED_CERTIFICATES as u16 {
            world.ok(admin, revoke(number, if number == 5 { EXPIRES } else { 0 }));
        }
        world.fails(admin, revoke(1_000, 0), ErrorCode::LimitExceeded);
        let tick = v1::Tick { millis: 1, unix_ms: EXPIRES + EXPIRED_FOR_MS, ..Default::default() };
        world.ok(CLUSTER, Kind::Tick(tick));
        world.ok(admin, revoke(1_000, 0));
        world.fails(admin, revoke(1_001, 0), ErrorCode::LimitExceeded);
    }
}
