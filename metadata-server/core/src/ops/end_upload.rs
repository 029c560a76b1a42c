//! EndUpload: ends uploads that their owner gave up or that were idle for too long. The dropping queue releases
//! their references.

use dfs_proto::v1;
use dfs_types::{ErrorCode, UploadId};

use super::ctx::{Ctx, OpResult, refuse};
use crate::rights::Operation;
use crate::rows::uploads::{Uploads, UploadsByActivity};
use crate::rules::forms::{self, Check};
use crate::rules::uploads;

pub(super) fn check(c: &v1::EndUpload) -> Check {
    forms::batch(c.upload_ids.len(), "uploads")?;
    c.upload_ids.iter().try_for_each(|id| forms::id(id, "upload id"))
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::EndUpload) -> OpResult {
    let mut count = 0;
    if c.expired {
        ctx.require(Operation::Background)?;
        for id in &c.upload_ids {
            let id = UploadId::from_slice(id)?;
            // The upload may have got a page since the leader looked.
            let idle = |row: &v1::UploadRow| row.active_ms <= c.idle_since_ms;
            let open = |row: &v1::UploadRow| row.state() == v1::UploadState::Open;
            let row = match ctx.get::<Uploads>(&id) {
                Ok(row) => row,
                Err(error) => {
                    ctx.work_off_first::<UploadsByActivity>(|(_, upload)| *upload == id)?;
                    return Err(error.into());
                }
            };
            if let Some(row) = row.filter(open).filter(idle) {
                uploads::end(ctx, id, &row)?;
                count += 1;
            }
        }
    } else {
        ctx.require(Operation::AbortUpload)?;
        for id in &c.upload_ids {
            let (id, row) = uploads::find(ctx, id)?;
            if row.state() != v1::UploadState::Open {
                return refuse(ErrorCode::FailedPrecondition, "the upload was committed already");
            }
            uploads::end(ctx, id, &row)?;
            count += 1;
        }
    }
    Ok(v1::CommandResult { count, ..Default::default() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{CLUSTER, World, abort, begin, bucket, commit, page};
    use dfs_proto::v1::command::Kind;

    #[test]
    fn aborted_and_expired_uploads_let_their_chunks_go() {
        let mut world = World::new();
        for (name, domain) in [("n1", "a"), ("n2", "b")] {
            world.node(name, domain);
        }
        let (ann, bob) = (world.user("ann"), world.user("bob"));
        let bucket = world.ok(ann, bucket("photos", 2, 0)).created_id;
        let upload = world.upload(ann, &bucket, "a", &[1, 2, 3, 1], &["n1", "n2"]);
        world.fails(bob, abort(&upload), ErrorCode::UploadNotFound);
        world.ok(ann, abort(&upload));
        world.fails(ann, abort(&upload), ErrorCode::UploadNotFound);
        world.fails(ann, commit(&upload, 4), ErrorCode::UploadNotFound);
        world.release_all();
        assert_eq!(world.counters().trash_chunks, 3);

        let upload = world.upload(ann, &bucket, "a", &[1, 2], &[]);
        assert_eq!(world.counters().trash_chunks, 1, "chunks come back from trash");
        world.tick(1000);
        let at = [world.at("n1"), world.at("n2")];
        world.ok(ann, page(&upload, 2, &[4], &at));
        let expire = |idle_since_ms| {
            Kind::EndUpload(v1::EndUpload { upload_ids: vec![upload.clone()], expired: true, idle_since_ms })
        };
        assert_eq!(world.ok(CLUSTER, expire(999)).count, 0, "a page came meanwhile");
        world.fails(ann, expire(1000), ErrorCode::PermissionDenied);
        assert_eq!(world.ok(CLUSTER, expire(1000)).count, 1);
        world.release_all();
        assert_eq!(world.counters().trash_chunks, 4);
    }

    /// Release 0.2 ends the upload of its owner whatever the bucket is. During an upgrade it must be the same on all
    /// members, because a member whose state differs from that of a majority gives itself up.
    #[test]
    fn below_level_3_the_bucket_does_not_matter() {
        for (mut world, ends) in [(World::at_level_2(), true), (World::at_level_3(), false)] {
            let ann = world.user("ann");
            let root = world.principal("root", v1::Role::Admin);
            let photos = world.ok(ann, bucket("photos", 2, 0)).created_id;
            let begun = begin(&world, root, &photos, "a", 2);
            let upload = world.ok(root, begun).created_id;
            let row = world.row(root);
            let demoted = v1::PutPrincipal {
                principal_id: row.principal_id,
                name: row.name,
                role: v1::Role::User.into(),
                key_hash: row.key_hash,
                realm_id: row.realm_id,
                wrapped_realm_secret: row.wrapped_realm_secret,
            };
            world.ok(world.admin, Kind::PutPrincipal(demoted));
            match ends {
                true => drop(world.ok(root, abort(&upload))),
                false => drop(world.fails(root, abort(&upload), ErrorCode::UploadNotFound)),
            }
        }
    }
}
