//! What ticks note for the audit log: how far the log of each metadata server goes, so that one that was written again is
//! noticed, and from which networks API keys are used.

use dfs_proto::v1;
use dfs_types::limits::{MAX_AUDIT_NOTES, MAX_KEY_NETWORKS};
use dfs_types::{CredentialId, PrincipalId};

use super::forms::{self, Check, invalid};
use crate::ops::ctx::{Ctx, Fault};
use crate::rows::Tail;
use crate::rows::audit_ends::AuditEnds;
use crate::rows::credentials::Credentials;
use crate::rows::key_uses::KeyUses;
use crate::rows::principals::Principals;

pub(crate) fn check(c: &v1::Tick) -> Check {
    if c.audits.len() > MAX_AUDIT_NOTES || c.key_uses.len() > MAX_AUDIT_NOTES {
        return Err(invalid(format!("a tick notes at most {MAX_AUDIT_NOTES} of each kind")));
    }
    for noted in &c.audits {
        forms::node_id(&noted.member)?;
        let end = noted.end.as_ref().ok_or_else(|| invalid("the end of an audit log is missing"))?;
        forms::hash(&end.hash, "hash of an audit log")?;
    }
    for used in &c.key_uses {
        forms::id(&used.credential_id, "credential id")?;
        forms::at_most(&used.network, 16, "network")?;
    }
    Ok(())
}

pub(crate) fn note(ctx: &mut Ctx<'_>, c: &v1::Tick) -> Result<(), Fault> {
    for noted in &c.audits {
        let row = v1::AuditEndRow { end: noted.end.clone(), unix_ms: ctx.unix_ms };
        ctx.put::<AuditEnds>(&Tail(noted.member.clone()), &row);
    }
    for used in &c.key_uses {
        let id = CredentialId::from_slice(&used.credential_id)?;
        let first = ctx.get::<Principals>(&PrincipalId(id.0))?.is_some_and(|row| !row.key_hash.is_empty());
        // A key that was revoked meanwhile must leave nothing behind.
        if !first && ctx.get::<Credentials>(&id)?.is_none() {
            continue;
        }
        let mut row = ctx.get::<KeyUses>(&id)?.unwrap_or_default();
        if !row.networks.contains(&used.network) {
            row.networks.push(used.network.clone());
            if row.networks.len() > MAX_KEY_NETWORKS {
                row.networks.remove(0);
            }
            ctx.put::<KeyUses>(&id, &row);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use dfs_proto::v1::command::Kind;
    use dfs_types::ErrorCode;

    use super::*;
    use crate::query;
    use crate::testing::{CLUSTER, World};

    fn tick(audits: Vec<v1::MemberAudit>, key_uses: Vec<v1::KeyUse>) -> Kind {
        Kind::Tick(v1::Tick { millis: 1, audits, key_uses, ..Default::default() })
    }

    #[test]
    fn ticks_note_ends_and_networks() {
        let mut world = World::at_level_3();
        let ann = world.user("ann");
        let end = |next| Some(v1::AuditEnd { next, hash: vec![7; 32].into() });
        let audit = |next| v1::MemberAudit { member: "m1".into(), end: end(next), since: None };
        let used = |id: &[u8], network: u8| v1::KeyUse {
            credential_id: id.to_vec().into(),
            network: vec![10, 0, network].into(),
        };
        world.ok(CLUSTER, tick(vec![audit(5)], vec![used(&ann.0, 1), used(&ann.0, 1), used(&[9; 16], 1)]));
        assert_eq!(query::audit_end(&world.kv, "m1").unwrap().map(|end| end.next), Some(5));
        assert_eq!(query::audit_end(&world.kv, "m2").unwrap(), None);
        let networks = |world: &World, id| query::key_networks(&world.kv, CredentialId(id)).unwrap().len();
        assert_eq!((networks(&world, ann.0), networks(&world, [9; 16])), (1, 0));
        for network in 0..=MAX_KEY_NETWORKS as u8 {
            world.ok(CLUSTER, tick(vec![], vec![used(&ann.0, network)]));
        }
        assert_eq!(networks(&world, ann.0), MAX_KEY_NETWORKS);
        // Revoked keys leave nothing behind.
        let revoke = v1::RevokeCredential { credential_id: ann.to_vec().into(), ..Default::default() };
        world.ok(world.admin, Kind::RevokeCredential(revoke));
        assert_eq!(networks(&world, ann.0), 0);
        world.ok(CLUSTER, tick(vec![], vec![used(&ann.0, 1)]));
        assert_eq!(networks(&world, ann.0), 0);

        let bad = v1::MemberAudit { member: "m1".into(), ..Default::default() };
        world.fails(CLUSTER, tick(vec![bad], vec![]), ErrorCode::InvalidArgument);
        world.fails(CLUSTER, tick(vec![audit(5); MAX_AUDIT_NOTES + 1], vec![]), ErrorCode::InvalidArgument);
    }
}
