//! PutPart: an upload that is complete becomes a part of a multipart upload. The part that had its number goes.

use dfs_proto::v1;
use dfs_types::ErrorCode;
use dfs_types::limits::MAX_PARTS;

use super::ctx::{Ctx, OpResult, refuse};
use crate::rights::Operation;
use crate::rows::parts::Parts;
use crate::rows::uploads::{Uploads, UploadsByActivity};
use crate::rules::features::RELEASE_0_8;
use crate::rules::forms::{self, Check, invalid};
use crate::rules::{buckets, publishing, uploads};

pub(super) fn check(c: &v1::PutPart) -> Check {
    forms::id(&c.upload_id, "upload id")?;
    if !(1..=MAX_PARTS).contains(&c.number) {
        return Err(invalid(format!("a part has a number from 1 to {MAX_PARTS}, not {}", c.number)));
    }
    forms::sealed_label(&c.sealed)
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::PutPart) -> OpResult {
    ctx.require(Operation::PutPart)?;
    let (id, mut upload) = uploads::find(ctx, &c.upload_id)?;
    if upload.part_of.is_empty() || upload.state() != v1::UploadState::Open {
        return refuse(ErrorCode::UploadNotFound, "there is no such upload of a part");
    }
    let (whole_id, mut whole) = uploads::find(ctx, &upload.part_of)?;
    if whole.state() != v1::UploadState::Open {
        return refuse(ErrorCode::UploadNotFound, "the multipart upload was completed already");
    }
    // Its pages refer to the chunks of the parts that it has now, and are counted with them.
    if whole.chunks > 0 {
        return refuse(ErrorCode::FailedPrecondition, "the multipart upload is being completed");
    }
    let (_, bucket) = buckets::to_go_on(ctx, &upload.bucket_id, &upload.key)?;
    if (c.chunks, c.size) != (upload.chunks, upload.bytes) {
        let message = format!(
            "the part should have {} chunks and {} bytes, the pages have {} and {}",
            c.chunks, c.size, upload.chunks, upload.bytes
        );
        return refuse(ErrorCode::ManifestMismatch, message);
    }
    // Also in a bucket that publishes nothing now, because it may begin to before the upload is completed.
    if !whole.has_copied_part && publishing::is_copied_within(ctx, &bucket)? {
        whole.has_copied_part = true;
        ctx.put::<Uploads>(&whole_id, &whole);
    }
    let key = (whole_id, c.number);
    if let Some(old) = ctx.get::<Parts>(&key)? {
        uploads::end_part(ctx, &old)?;
        if ctx.feature_level()? >= RELEASE_0_8 {
            whole.parts_replaced += 1;
            ctx.put::<Uploads>(&whole_id, &whole);
        }
    }
    ctx.delete::<UploadsByActivity>(&(upload.active_ms, id));
    upload.active_ms = uploads::NEVER_IDLE;
    upload.part = c.number;
    ctx.put::<UploadsByActivity>(&(upload.active_ms, id), &());
    ctx.put::<Uploads>(&id, &upload);
    let part = v1::PartRow {
        upload_id: c.upload_id.clone(),
        size: upload.bytes,
        sealed: c.sealed.clone(),
        unix_ms: ctx.unix_ms,
    };
    ctx.put::<Parts>(&key, &part);
    let target = upload.policy.unwrap_or_default().target;
    Ok(v1::CommandResult { copies: upload.copies, target, ..Default::default() })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use dfs_proto::v1::command::Kind;
    use dfs_types::limits::{MAX_CHUNKS_PER_BACKGROUND_COMMAND, MAX_PAGE_CHUNKS};
    use dfs_types::{BucketId, ChunkId, PrincipalId};

    use super::*;
    use crate::apply::{ENTRY_FORMAT, apply_entry};
    use crate::invariants::check_invariants;
    use crate::query;
    use crate::rows::pages::{Entry, clear_list};
    use crate::testing::{
        CHUNK_BYTES, CLUSTER, World, abort, begin, change, commit, drop_bucket, page, upload_id,
    };

    fn begin_as(
        world: &World,
        ann: PrincipalId,
        photos: &[u8],
        change: impl Fn(&mut v1::BeginUpload),
    ) -> Kind {
        let Kind::BeginUpload(mut c) = begin(world, ann, photos, "film", 2) else { unreachable!() };
        change(&mut c);
        Kind::BeginUpload(c)
    }

    fn multipart(c: &mut v1::BeginUpload) {
        c.multipart = true;
        c.sealed_root = vec![6; 50].into();
    }

    /// Two nodes, ann, her bucket, and her multipart upload to "film".
    fn world() -> (World, PrincipalId, Bytes, Bytes) {
        let (mut world, ann, photos) = World::at_level_4().and_nodes(&["a", "b"], 2);
        let begun = begin_as(&world, ann, &photos, multipart);
        let whole = world.ok(ann, begun).created_id;
        (world, ann, photos, whole)
    }

    /// An upload of these chunks for a part, and the command that makes it one.
    fn part(
        world: &mut World,
        ann: PrincipalId,
        photos: &[u8],
        whole: &Bytes,
        number: u32,
        chunks: &[u8],
    ) -> Kind {
        let begun = begin_as(world, ann, photos, |c| c.part_of = whole.clone());
        let upload = world.ok(ann, begun).created_id;
        let at = [world.at("n1"), world.at("n2")];
        world.ok(ann, page(&upload, 0, chunks, &at));
        Kind::PutPart(v1::PutPart {
            upload_id: upload,
            number,
            chunks: chunks.len() as u32,
            size: chunks.len() as u64 * u64::from(CHUNK_BYTES),
            sealed: vec![5; 65].into(),
        })
    }

    /// The pages of the whole, as the leader makes them of the parts.
    fn referenced(whole: &[u8], chunks: &[u8]) -> Kind {
        let Kind::AppendPage(c) = page(whole, 0, chunks, &[]) else { unreachable!() };
        Kind::AppendPage(v1::AppendPage { referenced: true, ..c })
    }

    #[test]
    fn parts_are_kept_replaced_and_become_a_file() {
        let (mut world, ann, photos, whole) = world();
        let first = part(&mut world, ann, &photos, &whole, 1, &[1, 2]);
        world.ok(ann, first.clone());
        let Kind::PutPart(kept) = first else { unreachable!() };
        world.fails(ann, commit(&kept.upload_id, 2), ErrorCode::UploadNotFound);
        world.fails(ann, abort(&kept.upload_id), ErrorCode::UploadNotFound);
        let second = part(&mut world, ann, &photos, &whole, 2, &[3]);
        world.ok(ann, second);
        let instead = part(&mut world, ann, &photos, &whole, 1, &[4]);
        world.ok(ann, instead);
        world.release_all();
        assert_eq!(world.counters().trash_chunks, 2, "the chunks of the part that was replaced");

        // Nothing of it expires, however long it takes.
        assert!(query::expired_uploads(&world.kv, u64::MAX - 1, 9).unwrap().is_empty());

        // A node is down, and the chunks can be taken all the same.
        world.set_state("n1", v1::NodeState::Down);
        world.fails(ann, referenced(&whole, &[4, 1]), ErrorCode::ChunksMissing);
        world.ok(ann, referenced(&whole, &[4, 3]));
        world.ok(ann, commit(&whole, 2));
        assert_eq!(world.head(&photos, "film").unwrap().size, 2 * u64::from(CHUNK_BYTES));
        assert!(world.ok(ann, commit(&whole, 2)).replayed);
        world.release_all();
        assert_eq!((world.counters().uploads, world.counters().trash_chunks), (0, 2));
        assert_eq!(world.chunk(ann, 4).unwrap().wanted, 2);
        let late = begin_as(&world, ann, &photos, |c| c.part_of = whole.clone());
        world.fails(ann, late, ErrorCode::UploadNotFound);
    }

    #[test]
    fn a_part_that_was_copied_within_the_bucket_keeps_the_file_from_being_published() {
        use crate::ops::access_list_tests::by_s3;
        use crate::rules::features::{RELEASE_0_11, RELEASE_0_12};

        for (level, source, is_queued) in [
            (RELEASE_0_12, "photos/a", false),
            (RELEASE_0_12, "photos2/a", true),
            (RELEASE_0_11, "photos/a", true),
        ] {
            let (mut world, ann, photos) = World::at_level(level).and_nodes(&["a", "b"], 2);
            let begun = begin_as(&world, ann, &photos, multipart);
            let whole = world.ok(ann, begun).created_id;
            let copied = part(&mut world, ann, &photos, &whole, 1, &[1]);
            assert_eq!(world.command(by_s3(ann, &[("x-amz-copy-source", source)], copied)).error, None);
            let sent = part(&mut world, ann, &photos, &whole, 2, &[2]);
            world.ok(ann, sent);
            let publish = Some(v1::DagProfile::UnixfsV02015.into());
            world.ok(
                ann,
                Kind::SetBucket(v1::SetBucket { name: "photos".into(), publish, ..Default::default() }),
            );
            world.ok(ann, referenced(&whole, &[1, 2]));
            let version = world.ok(ann, commit(&whole, 2)).version;
            assert_eq!(query::is_to_publish(&world.kv, version).unwrap(), is_queued, "{level} {source}");
        }
    }

    /// Two clients complete the upload at once, each with a list of its own.
    #[test]
    fn all_pages_of_the_whole_come_from_one_list_of_parts() {
        let (mut world, ann, photos, whole) = world();
        for number in 1..=3 {
            let kept = part(&mut world, ann, &photos, &whole, number, &[number as u8]);
            world.ok(ann, kept);
        }
        let late = part(&mut world, ann, &photos, &whole, 1, &[9]);
        let of_list = |first_index, chunk, list| {
            let Kind::AppendPage(c) = referenced(&whole, &[chunk]) else { unreachable!() };
            Kind::AppendPage(v1::AppendPage { first_index, parts_hash: vec![list; 32].into(), ..c })
        };
        let at = [world.at("n1"), world.at("n2")];
        world.fails(ann, page(&whole, 0, &[1], &at), ErrorCode::FailedPrecondition);
        world.ok(ann, of_list(0, 1, b'a'));
        assert!(world.ok(ann, of_list(0, 1, b'a')).replayed);
        // The other list begins with the same part.
        world.fails(ann, of_list(0, 1, b'b'), ErrorCode::FailedPrecondition);
        world.fails(ann, of_list(1, 3, b'b'), ErrorCode::FailedPrecondition);
        world.fails(ann, late, ErrorCode::FailedPrecondition);
        world.ok(ann, of_list(1, 2, b'a'));
        world.ok(ann, commit(&whole, 2));
        world.release_all();
        assert_eq!(world.counters().trash_chunks, 1, "the part that the list does not name");
    }

    /// The whole took the chunks of a part that had just been replaced. No quota counted them, and no list could go on with it.
    #[test]
    fn from_level_8_on_no_page_is_made_of_a_part_that_was_replaced_meanwhile() {
        for (level, is_refused) in [(RELEASE_0_8 - 1, false), (RELEASE_0_8, true)] {
            let (mut world, ann, photos) = World::at_level(level).and_nodes(&["a", "b"], 2);
            let begun = begin_as(&world, ann, &photos, multipart);
            let whole = world.ok(ann, begun).created_id;
            for _ in 0..2 {
                let kept = part(&mut world, ann, &photos, &whole, 1, &[1]);
                world.ok(ann, kept);
            }
            if is_refused {
                world.fails(ann, referenced(&whole, &[1]), ErrorCode::Unavailable);
            }
            let Kind::AppendPage(c) = referenced(&whole, &[1]) else { unreachable!() };
            world.ok(ann, Kind::AppendPage(v1::AppendPage { parts_replaced: u64::from(is_refused), ..c }));
            world.ok(ann, commit(&whole, 1));
        }
    }

    #[test]
    fn an_abort_between_two_pages_of_the_whole_leaves_nothing() {
        let (mut world, ann, photos, whole) = world();
        let kept = part(&mut world, ann, &photos, &whole, 1, &[1, 2]);
        world.ok(ann, kept);
        world.ok(ann, referenced(&whole, &[1]));
        world.ok(ann, abort(&whole));
        let Kind::AppendPage(c) = referenced(&whole, &[2]) else { unreachable!() };
        world.fails(ann, Kind::AppendPage(v1::AppendPage { first_index: 1, ..c }), ErrorCode::UploadNotFound);
        world.fails(ann, commit(&whole, 1), ErrorCode::UploadNotFound);
        world.release_all();
        assert_eq!((world.counters().uploads, world.counters().trash_chunks), (0, 2));
    }

    /// Both nodes have lost the chunk of a part. The client still has the bytes, and deletes them when it has a file.
    #[test]
    fn a_part_that_no_node_has_any_more_becomes_no_file() {
        let (mut world, ann, photos, whole) = world();
        let lost = part(&mut world, ann, &photos, &whole, 1, &[1]);
        world.ok(ann, lost);
        let epoch = world.chunk(ann, 1).unwrap().copies[0].epoch;
        let strike = |world: &World, node| {
            let stored = v1::StoredAt { epoch, ..world.at(node) };
            let changes = vec![change(world.chunk_key(ann, 1), stored)];
            Kind::StrikeLocations(v1::StrikeLocations { changes })
        };
        for node in ["n1", "n2"] {
            let struck = strike(&world, node);
            assert_eq!(world.ok(CLUSTER, struck).count, 1);
        }
        world.fails(ann, referenced(&whole, &[1]), ErrorCode::ChunksMissing);
        // The client puts the part again.
        let again = part(&mut world, ann, &photos, &whole, 1, &[1]);
        world.ok(ann, again);
        world.ok(ann, referenced(&whole, &[1]));
        world.ok(ann, commit(&whole, 1));
    }

    /// Applies these commands in one entry, and does not look at all of the state afterwards.
    fn apply_quickly(world: &mut World, principal: PrincipalId, kinds: Vec<Kind>) -> Vec<v1::CommandResult> {
        let command = |kind| v1::Command {
            principal_id: principal.to_vec().into(),
            kind: Some(kind),
            ..Default::default()
        };
        let entry = v1::Entry { format: ENTRY_FORMAT, commands: kinds.into_iter().map(command).collect() };
        world.log_index += 1;
        let applied = apply_entry(&world.kv, world.log_index, &entry).unwrap();
        world.kv.apply(applied.writes);
        assert_eq!(applied.results.iter().find_map(|result| result.error.clone()), None);
        applied.results
    }

    /// The processor time of this thread, in hundredths of a second. Tests beside this one do not count in it.
    fn processor_time() -> u64 {
        let all = std::fs::read_to_string("/proc/thread-self/stat").unwrap();
        // The name of the thread stands in parentheses, and may have spaces.
        let (_, numbers) = all.rsplit_once(')').unwrap();
        numbers.split_whitespace().skip(11).take(2).map(|time| time.parse::<u64>().unwrap()).sum()
    }

    #[test]
    fn ten_thousand_parts_become_a_file_within_a_minute() {
        let began = processor_time();
        let (mut world, ann, photos, whole) = world();
        let at = [world.at("n1"), world.at("n2")];
        let entry =
            |number: u32| Entry::raw(ChunkId(*blake3::hash(&number.to_be_bytes()).as_bytes()), CHUNK_BYTES);
        let all: Vec<u32> = (1..=MAX_PARTS).collect();
        for numbers in all.chunks(1000) {
            let mut commands = Vec::new();
            for number in numbers {
                let begun = begin_as(&world, ann, &photos, |c| c.part_of = whole.clone());
                let Kind::BeginUpload(v1::BeginUpload { upload_id, .. }) = &begun else { unreachable!() };
                let Kind::AppendPage(c) = page(upload_id, 0, &[0], &at) else { unreachable!() };
                let clear = clear_list(&[entry(*number)]).into();
                let kept = v1::PutPart {
                    upload_id: upload_id.clone(),
                    number: *number,
                    chunks: 1,
                    size: u64::from(CHUNK_BYTES),
                    sealed: vec![5; 65].into(),
                };
                let appended = Kind::AppendPage(v1::AppendPage { clear, ..c });
                commands.extend([begun, appended, Kind::PutPart(kept)]);
            }
            apply_quickly(&mut world, ann, commands);
        }
        for (place, numbers) in all.chunks(MAX_PAGE_CHUNKS).enumerate() {
            let Kind::AppendPage(c) = referenced(&whole, &vec![0; numbers.len()]) else { unreachable!() };
            let entries: Vec<Entry> = numbers.iter().copied().map(entry).collect();
            let first_index = (place * MAX_PAGE_CHUNKS) as u32;
            let appended = v1::AppendPage { first_index, clear: clear_list(&entries).into(), ..c };
            apply_quickly(&mut world, ann, vec![Kind::AppendPage(appended)]);
        }
        apply_quickly(&mut world, ann, vec![commit(&whole, all.len())]);
        let count = MAX_CHUNKS_PER_BACKGROUND_COMMAND as u32;
        let release = || vec![Kind::ReleaseReferences(v1::ReleaseReferences { count })];
        while apply_quickly(&mut world, CLUSTER, release())[0].count > 0 {}
        check_invariants(&world.kv).unwrap();
        assert_eq!(world.head(&photos, "film").unwrap().size, u64::from(MAX_PARTS * CHUNK_BYTES));
        assert_eq!((world.counters().uploads, world.counters().trash_chunks), (0, 0));
        let took = processor_time() - began;
        assert!(took < 60 * 100, "{took} hundredths of a second");
    }

    #[test]
    fn what_is_aborted_or_loses_its_bucket_leaves_nothing() {
        let (mut world, ann, photos, whole) = world();
        for number in 1..=5 {
            let kept = part(&mut world, ann, &photos, &whole, number, &[number as u8]);
            world.ok(ann, kept);
        }
        world.ok(ann, abort(&whole));
        world.release_all();
        assert_eq!((world.counters().uploads, world.counters().trash_chunks), (0, 5));

        let begun = begin_as(&world, ann, &photos, multipart);
        let whole = world.ok(ann, begun).created_id;
        let kept = part(&mut world, ann, &photos, &whole, 1, &[7]);
        world.ok(ann, kept);
        let bucket = BucketId::from_slice(&photos).unwrap();
        let open = query::system::multiparts_page(&world.kv, bucket, "", None, 9).unwrap();
        assert_eq!(open, [("film".to_owned(), upload_id(&whole))]);
        world.ok(ann, drop_bucket("photos"));
        world.release_all();
        assert_eq!((world.counters().uploads, world.counters().trash_chunks), (0, 6));
        assert!(query::system::multiparts_page(&world.kv, bucket, "", None, 9).unwrap().is_empty());
    }

    #[test]
    fn a_part_belongs_to_its_whole() {
        let (mut world, ann, photos, whole) = world();
        let bob = world.user("bob");
        let theirs = begin_as(&world, bob, &photos, |c| c.part_of = whole.clone());
        world.fails(bob, theirs, ErrorCode::BucketNotFound);
        let elsewhere = begin_as(&world, ann, &photos, |c| {
            c.part_of = whole.clone();
            c.key = "other".into();
        });
        world.fails(ann, elsewhere, ErrorCode::InvalidArgument);
        let plain = world.upload(ann, &photos, "film", &[1], &["n1", "n2"]);
        let put = |upload_id: &Bytes, number| {
            let (chunks, size) = (1, u64::from(CHUNK_BYTES));
            Kind::PutPart(v1::PutPart {
                upload_id: upload_id.clone(),
                number,
                chunks,
                size,
                ..Default::default()
            })
        };
        world.fails(ann, put(&plain, 1), ErrorCode::UploadNotFound);
        world.fails(ann, put(&plain, 0), ErrorCode::InvalidArgument);
        world.fails(ann, put(&plain, MAX_PARTS + 1), ErrorCode::InvalidArgument);
        world.fails(CLUSTER, put(&plain, 1), ErrorCode::PermissionDenied);
    }
}
