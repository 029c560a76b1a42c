//! EnrollServer: notes which certificate an enrolled server uses. It also enrolls a server that got its certificate without a
//! token: from `dfsctl cluster init` or `dfsctl pki issue`. The leader has verified that certificate.

use dfs_proto::v1;
use dfs_types::ErrorCode;
use dfs_types::ids::hex;

use super::ctx::{Ctx, OpResult, refuse};
use crate::query;
use crate::rights::Operation;
use crate::rows::Tail;
use crate::rows::enrollment::EnrolledServers;
use crate::rules::enrollment;
use crate::rules::forms::{self, Check, invalid};

pub(super) fn check(c: &v1::EnrollServer) -> Check {
    let server = c.server.as_ref().ok_or_else(|| invalid("no server is named"))?;
    forms::node_id(&server.name)?;
    enrollment::check_hosts(&server.hosts)?;
    enrollment::check_key(server)
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::EnrollServer) -> OpResult {
    ctx.require(Operation::Background)?;
    let server = c.server.clone().unwrap_or_default();
    let revoked = query::revoked_certificates(ctx.kv())?;
    query::must_be_certifiable(ctx.kv(), &revoked, &server)?;
    let name = Tail(server.name.clone());
    let row = match ctx.get::<EnrolledServers>(&name)? {
        // Role and hosts never change for a key.
        Some(old) if old.fingerprint == server.fingerprint => {
            v1::EnrolledServer { report: server.report, ..old }
        }
        Some(old) if !query::is_revoked(&revoked, &old.fingerprint) => {
            let message = format!(
                "{} is enrolled with another key: `dfsctl cluster certificates revoke {}` makes way for this one",
                server.name,
                hex(&old.fingerprint)
            );
            return refuse(ErrorCode::AlreadyExists, message);
        }
        Some(_) => server,
        None => enrollment::must_have_space(ctx, 1).map(|()| server)?,
    };
    ctx.put::<EnrolledServers>(&name, &row);
    Ok(v1::CommandResult { count: 1, ..Default::default() })
}
