//! A file is the same file after a rename, and another after it is replaced. Where a test loops over `lacks_serials`, the file id
//! and the feed must tell that too.

use std::sync::Arc;
use std::time::Duration;

use super::failures::conflict_copy;
use super::locks::TAKEN;
use super::{Model, Mounted, NEW, Open};
use crate::error::Errno;
use crate::fs::{Access, AttrChange, NewNode};
use crate::inodes::ROOT;
use crate::store::Labels;
use crate::store::LockMode::{Exclusive, Shared};

const ESTALE: Errno = Errno(libc::ESTALE);

async fn site(lacks_serials: bool, content: &[u8]) -> (Arc<Model>, Mounted, Mounted) {
    let model = Model::new();
    model.state().has_level_11 = true;
    model.state().lacks_serials = lacks_serials;
    model.put("f", content, &Labels::default());
    let (one, other) = (Mounted::new(&model).await, Mounted::new(&model).await);
    (model, one, other)
}

fn chmod(mode: u32) -> AttrChange {
    AttrChange { mode: Some(mode), ..AttrChange::default() }
}

/// The lock swapped the content under the descriptor, and SQLite wrote old pages into the new database.
#[tokio::test]
async fn a_lock_gives_a_handle_no_other_file() {
    for (lacks_serials, is_renamed_over) in [(false, true), (false, false), (true, true), (true, false)] {
        let (model, one, other) = site(lacks_serials, b"old").await;
        let file = one.open("f", Access::Write).await.unwrap();
        if is_renamed_over {
            other.put("next", b"new").await.unwrap();
            other.fs.rename((ROOT, "next"), (ROOT, "f"), true).await.unwrap();
        } else {
            model.delete("f");
            other.put("f", b"new").await.unwrap();
        }
        one.flock(file, Exclusive).await.unwrap();
        assert_eq!((one.read(file).await, one.fs.getattr(file.0).await.unwrap().links), (b"old".to_vec(), 0));
        assert!(one.find("f").await != Ok(file.0) && one.is_free("f").await && other.is_free("f").await);
        one.write(file, 0, b"O").await;
        assert_eq!(one.close(file).await, Err(ESTALE));
        assert_eq!([model.content("f"), conflict_copy(&model)], [b"new", b"Old"]);
    }
}

#[tokio::test]
async fn without_the_feed_the_lock_of_a_replaced_file_fails() {
    let (model, one, _) = site(false, b"old").await;
    let file = one.open("f", Access::Read).await.unwrap();
    one.fs.set_feed_live(false);
    model.put("f", b"new", &Labels::default());
    assert_eq!((one.flock(file, Shared).await, one.read(file).await), (Err(ESTALE), b"old".to_vec()));
}

/// Two empty files counted as one.
#[tokio::test]
async fn the_handle_of_a_deleted_empty_file_does_not_reach_the_next() {
    for lacks_serials in [false, true] {
        let (model, one, other) = site(lacks_serials, b"").await;
        let old = one.open("f", Access::Write).await.unwrap();
        one.flock(old, Shared).await.unwrap();
        other.fs.unlink(ROOT, "f").await.unwrap();
        let holder = other.create("f", true).await.unwrap();
        other.flock(holder, Exclusive).await.unwrap();
        let (new, before) = (one.open("f", Access::Read).await.unwrap(), model.object("f"));
        assert_eq!(one.flock(new, Shared).await, TAKEN);
        assert_eq!(one.fs.setattr(old.0, 0, chmod(0o666)).await.err(), Some(ESTALE));
        one.write(old, 0, b"late").await;
        assert_eq!((one.close(old).await, conflict_copy(&model)), (Err(ESTALE), b"late".to_vec()));
        assert!(model.object("f").is(&before) && model.object("f").labels == before.labels);
    }
}

#[tokio::test]
async fn the_draft_of_a_deleted_file_does_not_hide_the_next() {
    for is_live in [true, false] {
        let (model, one, _) = site(false, b"old").await;
        let old = one.open("f", Access::Write).await.unwrap();
        one.write(old, 0, b"O").await;
        one.fs.set_feed_live(is_live);
        model.delete("f");
        model.put("f", b"new", &Labels::default());
        assert_eq!(one.read(one.open("f", Access::Read).await.unwrap()).await, b"new");
    }
}

#[tokio::test]
async fn a_repeated_open_gives_an_open_inode_no_other_file() {
    let (model, one, _) = site(false, b"old").await;
    let reader = one.open("f", Access::Read).await.unwrap();
    model.put("f", b"new", &Labels::default());
    assert_eq!(one.fs.open(reader.0, Access::Read, 1).await, Err(ESTALE));
    let again = Open(reader.0, one.fs.open(reader.0, Access::Read, 1).await.unwrap());
    assert_eq!([one.read(reader).await, one.read(again).await], [b"old"; 2]);
}

/// `tar` stored the second file as a hard link to the first.
#[tokio::test]
async fn a_number_stays_with_its_file() {
    for is_exclusive in [false, true] {
        let (_, one, other) = site(false, b"").await;
        let first = one.create("report", is_exclusive).await.unwrap();
        one.write(first, 0, b"first").await;
        one.close(first).await.unwrap();
        one.fs.rename((ROOT, "report"), (ROOT, "archived"), true).await.unwrap();
        one.fs.forget(first.0, u64::MAX);
        one.put("report", b"second").await.unwrap();
        assert_ne!(one.find("report").await, Ok(first.0));
        assert_eq!([one.find("archived").await, other.find("archived").await], [Ok(first.0); 2]);
    }
}

#[tokio::test]
async fn a_truncation_after_the_holders_commit_is_kept_by_the_lock() {
    let (model, one, _) = site(false, b"old").await;
    one.open("f", Access::Truncate).await.unwrap();
    model.edit("f", b"12345");
    let second = one.open("f", Access::Truncate).await.unwrap();
    one.flock(second, Exclusive).await.unwrap();
    one.write(second, 0, b"99").await;
    one.funlock(second).await.unwrap();
    assert_eq!((model.keys().len(), model.content("f")), (1, b"99".to_vec()));
}

/// The unlock committed the waiter's truncation, which lost against the holder's own commit.
#[tokio::test]
async fn a_waiter_on_a_second_inode_makes_no_conflict() {
    let (model, one, _) = site(false, b"old").await;
    let holder = one.open("f", Access::Write).await.unwrap();
    model.edit("f", b"111");
    let waiter = one.open("f", Access::Truncate).await.unwrap();
    assert_ne!(holder.0, waiter.0);
    for (file, pid) in [(holder, b"222"), (waiter, b"333")] {
        one.flock(file, Exclusive).await.unwrap();
        one.write(file, 0, pid).await;
        one.close(file).await.unwrap();
    }
    assert_eq!((model.keys().len(), model.content("f")), (1, b"333".to_vec()));
}

/// The lock emptied the file again.
#[tokio::test]
async fn a_lock_does_not_repeat_a_truncation_over_a_later_write() {
    let (model, one, _) = site(false, b"old").await;
    let file = one.open("f", Access::Truncate).await.unwrap();
    model.edit("f", b"later");
    one.flock(file, Exclusive).await.unwrap();
    one.close(file).await.unwrap();
    assert_eq!((model.keys().len(), model.content("f")), (1, b"later".to_vec()));
}

#[tokio::test]
async fn a_race_undoes_no_chmod() {
    let (model, one, other) = site(false, b"old").await;
    let loser = one.open("f", Access::Write).await.unwrap();
    one.write(loser, 0, b"O").await;
    model.edit("f", b"new");
    other.fs.setattr(other.find("f").await.unwrap(), 0, chmod(0o600)).await.unwrap();
    assert_eq!(one.close(loser).await, Err(ESTALE));
    assert_eq!(model.object(&model.keys()[1]).labels.metadata["mode"], "100600");

    let creator = one.create("g", true).await.unwrap();
    one.fs.setattr(creator.0, 0, chmod(0o600)).await.unwrap();
    model.edit("g", b"secret");
    one.close(creator).await.unwrap();
    assert_eq!(
        (model.content("g"), &*model.object("g").labels.metadata["mode"]),
        (b"secret".to_vec(), "100600")
    );
}

#[tokio::test]
async fn a_creator_adopts_no_file_that_a_rename_or_an_upload_has_brought() {
    for (is_renamed, is_live) in [(true, true), (true, false), (false, true)] {
        let (model, one, other) = site(false, b"").await;
        other.put("old", b"precious").await.unwrap();
        one.fs.set_feed_live(is_live);
        let file = one.create("new", false).await.unwrap();
        if is_renamed {
            other.fs.rename((ROOT, "old"), (ROOT, "new"), true).await.unwrap();
        } else {
            model.put("new", b"precious", &Labels::default());
        }
        one.flock(file, Exclusive).await.unwrap();
        one.write(file, 0, b"XX").await;
        assert_eq!(one.close(file).await, Err(ESTALE));
        assert_eq!((model.content("new"), conflict_copy(&model)), (b"precious".to_vec(), b"XX".to_vec()));
    }
}

#[tokio::test]
async fn the_file_of_two_creators_has_the_narrower_mode() {
    let (model, one, other) = site(false, b"").await;
    let (stat, handle) = one.fs.create(ROOT, "new", NewNode { mode: 0o600, ..NEW }, false).await.unwrap();
    other.put("new", b"hi").await.unwrap();
    let file = Open(stat.number, handle);
    one.flock(file, Exclusive).await.unwrap();
    one.fs.append(file.0, file.1, b" secret").await.unwrap();
    one.close(file).await.unwrap();
    assert_eq!(model.content("new"), b"hi secret");
    assert_eq!(model.object("new").labels.metadata["mode"], "100600");
}

#[tokio::test]
async fn a_creator_does_not_adopt_the_private_file_of_another_user() {
    let (model, one, _) = site(false, b"").await;
    let file = one.create("new", false).await.unwrap();
    let metadata =
        [("mode", "100600"), ("uid", "7")].map(|(name, value)| (name.to_owned(), value.to_owned()));
    model.put("new", b"secret", &Labels { metadata: metadata.into(), ..Labels::default() });
    one.flock(file, Shared).await.unwrap();
    assert_eq!(one.read(file).await, b"");
}

#[tokio::test]
async fn a_chmod_to_the_mode_of_an_outdated_handle_does_not_pass_for_done() {
    let (model, one, other) = site(false, b"old").await;
    let file = one.open("f", Access::Write).await.unwrap();
    model.edit("f", b"new");
    other.fs.setattr(other.find("f").await.unwrap(), 0, chmod(0o666)).await.unwrap();
    assert_eq!(one.fs.setattr(file.0, 0, chmod(0o644)).await.err(), Some(ESTALE));
}

#[tokio::test]
async fn a_file_that_has_left_the_mount_gets_no_lock() {
    let (model, one, other) = site(false, b"old").await;
    let file = one.open("f", Access::Write).await.unwrap();
    other.fs.rename((ROOT, "f"), (ROOT, "outside"), true).await.unwrap();
    let inside: Vec<_> = model.changes().into_iter().filter(|change| change.key == "f").collect();
    let cursor = model.state().position;
    one.fs.apply_changes(&inside, cursor);
    assert_eq!(one.flock(file, Exclusive).await, Err(ESTALE));
}

#[tokio::test]
async fn a_draft_hides_no_chmod() {
    let (model, one, other) = site(false, b"old").await;
    let file = one.open("f", Access::Write).await.unwrap();
    one.write(file, 0, b"O").await;
    other.fs.setattr(other.find("f").await.unwrap(), 0, chmod(0o640)).await.unwrap();
    one.follow();
    assert_eq!(one.fs.getattr(file.0).await.unwrap().attr.mode, 0o640);
    one.fs.setattr(file.0, 0, chmod(0o600)).await.unwrap();
    assert_eq!(model.object("f").labels.metadata["mode"], "100600");
    one.fs.setattr(file.0, 0, chmod(0o640)).await.unwrap();
    one.close(file).await.unwrap();
    assert_eq!(model.object("f").labels.metadata["mode"], "100640");
}

/// The creator took the mode that it knew for the file's, and sent nothing.
#[tokio::test]
async fn a_creators_chmod_undoes_that_of_another_client() {
    let (model, one, other) = site(false, b"old").await;
    let file = one.create("g", true).await.unwrap();
    one.fs.setattr(file.0, 0, chmod(0o600)).await.unwrap();
    one.fs.fsync(file.0, file.1).await.unwrap();
    other.fs.setattr(other.find("g").await.unwrap(), 0, chmod(0o644)).await.unwrap();
    one.fs.setattr(file.0, 0, chmod(0o600)).await.unwrap();
    one.close(file).await.unwrap();
    assert_eq!(model.object("g").labels.metadata["mode"], "100600");
}

/// The `chmod` began a draft, whose empty content hid that of the other client.
#[tokio::test]
async fn a_creators_chmod_hides_no_content() {
    for is_written_first in [true, false] {
        let (model, one, _) = site(false, b"").await;
        let file = one.create("g", true).await.unwrap();
        if is_written_first {
            model.edit("g", b"theirs");
            std::thread::sleep(Duration::from_millis(5));
            assert_eq!(one.fs.setattr(file.0, 0, chmod(0o666)).await.err(), Some(ESTALE));
        }
        let mode = if is_written_first { 0o666 } else { 0o600 };
        one.fs.setattr(one.find("g").await.unwrap(), 0, chmod(mode)).await.unwrap();
        if !is_written_first {
            model.edit("g", b"theirs");
        }
        assert_eq!(one.read(one.open("g", Access::Read).await.unwrap()).await, b"theirs");
        one.close(file).await.unwrap();
        assert_eq!(model.object("g").labels.metadata["mode"], format!("100{mode:o}"));
        assert_eq!(model.keys(), ["f", "g"]);
    }
}

#[tokio::test]
async fn calls_by_name_do_not_wait_for_the_feed() {
    let (model, one, other) = site(false, b"old").await;
    let file = one.find("f").await.unwrap();
    one.fs.setattr(file, 0, chmod(0o600)).await.unwrap();
    one.find("f").await.unwrap();
    other.fs.setattr(other.find("f").await.unwrap(), 0, chmod(0o644)).await.unwrap();
    one.fs.setattr(file, 0, chmod(0o600)).await.unwrap();
    assert_eq!(model.object("f").labels.metadata["mode"], "100600");

    one.find("f").await.unwrap();
    model.delete("f");
    assert_eq!(one.fs.walk(ROOT, "f", 1).await.err(), Some(Errno(libc::ENOENT)));

    one.put("f", b"again").await.unwrap();
    model.delete("f");
    assert_eq!(one.fs.unlink(ROOT, "f").await, Err(Errno(libc::ENOENT)));
}

#[tokio::test]
async fn a_swapped_link_leads_to_its_new_target_also_if_it_is_swapped_again() {
    let (_, one, other) = site(false, b"").await;
    let swap = async |target: &'static str| {
        other.fs.symlink(ROOT, "next", target.into(), NEW).await.unwrap();
        other.fs.rename((ROOT, "next"), (ROOT, "current"), true).await.unwrap();
    };
    swap("1").await;
    let link = one.find("current").await.unwrap();
    assert_eq!(one.fs.readlink(link, 1).await.unwrap(), "1");
    swap("2").await;
    assert_eq!(one.fs.readlink(link, 1).await, Err(ESTALE));
    let link = one.find("current").await.unwrap();
    swap("3").await;
    assert_eq!(one.fs.readlink(link, 1).await.unwrap(), "3");
}
