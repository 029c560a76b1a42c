//! What a file keeps beside its content, at feature level 11.

use std::sync::Arc;

use super::{LONG, Model, Mounted, NEW, Open};
use crate::fs::{Access, AttrChange, NewNode};
use crate::inodes::ROOT;
use crate::store::{Labels, LockMode};

const CHMOD: AttrChange = AttrChange { mode: Some(0o600), uid: None, gid: None, size: None, mtime_ns: None };
const TOUCH: AttrChange = AttrChange { mode: None, mtime_ns: Some(7_000_000_000), ..CHMOD };

/// Each file has its name as its type and its tag.
async fn site(names: &[&str]) -> (Arc<Model>, Mounted) {
    let model = Model::new();
    model.state().has_level_11 = true;
    for name in names {
        let tags = [("of".to_owned(), (*name).to_owned())].into();
        model.put(
            name,
            name.as_bytes(),
            &Labels { content_type: (*name).to_owned(), tags, ..Labels::default() },
        );
    }
    let mount = Mounted::new(&model).await;
    (model, mount)
}

fn type_and_tags(model: &Model, key: &str) -> (String, Vec<String>) {
    let labels = model.object(key).labels;
    (labels.content_type, labels.tags.into_values().collect())
}

fn of(name: &str) -> (String, Vec<String>) {
    (name.to_owned(), vec![name.to_owned()])
}

#[tokio::test]
async fn attributes_change_in_place_and_those_of_two_mounts_add_up() {
    let (model, one) = site(&["f"]).await;
    let other = Mounted::new(&model).await;
    one.fs.mkdir(ROOT, "d", NEW).await.unwrap();
    for (name, key) in [("f", "f"), ("d", "d/")] {
        let (version, ours, theirs) =
            (model.object(key).version, one.find(name).await.unwrap(), other.find(name).await.unwrap());
        one.fs.setattr(ours, 0, CHMOD).await.unwrap();
        other.fs.setattr(theirs, 0, TOUCH).await.unwrap();
        assert_eq!(model.object(key).version, version);
        for mount in [&one, &other] {
            mount.follow();
            let attr = mount.fs.lookup(ROOT, name).await.unwrap().attr;
            assert_eq!((attr.mode, attr.mtime_ns), (0o600, 7_000_000_000), "{name}");
        }
    }
}

#[tokio::test]
async fn a_chmod_from_elsewhere_survives_a_commit_whose_response_is_lost() {
    let (model, one) = site(&["f"]).await;
    let (other, file) = (Mounted::new(&model).await, one.open("f", Access::Write).await.unwrap());
    one.write(file, 0, b"new").await;
    other.fs.setattr(other.find("f").await.unwrap(), 0, CHMOD).await.unwrap();
    one.follow();
    model.state().loses_response = true;
    one.close(file).await.unwrap();
    assert_eq!((model.keys().len(), one.fs.lookup(ROOT, "f").await.unwrap().attr.mode), (1, 0o600));
}

/// A mount that had found a version before its feed did ignored that version's new mode, and its next commit undid the `chmod`.
#[tokio::test]
async fn a_chmod_from_elsewhere_is_seen_at_an_open_while_the_feed_lags() {
    const GROUP_READS: AttrChange = AttrChange { mode: Some(0o640), ..CHMOD };
    for (call, mode) in [("truncate", 0o600), ("write", 0o600), ("chmod", 0o640)] {
        let (model, lagging) = site(&["f"]).await;
        let other = Mounted::new(&model).await;
        let (ours, theirs) = (lagging.find("f").await.unwrap(), other.find("f").await.unwrap());
        other.fs.setattr(theirs, 0, GROUP_READS).await.unwrap();
        lagging.follow();
        let file = other.open("f", Access::Write).await.unwrap();
        other.write(file, 0, b"new").await;
        other.close(file).await.unwrap();
        assert_eq!(lagging.fs.lookup(ROOT, "f").await.unwrap().attr.size, 3);
        other.fs.setattr(theirs, 0, CHMOD).await.unwrap();
        if call == "truncate" {
            lagging.fs.setattr(ours, 0, AttrChange { size: Some(1), ..AttrChange::default() }).await.unwrap();
        } else {
            let file = lagging.open("f", Access::Write).await.unwrap();
            if call == "write" {
                lagging.write(file, 0, b"N").await;
            }
            lagging.close(file).await.unwrap();
        }
        if call == "chmod" {
            lagging.fs.setattr(lagging.find("f").await.unwrap(), 0, GROUP_READS).await.unwrap();
        }
        assert_eq!(Mounted::new(&model).await.fs.lookup(ROOT, "f").await.unwrap().attr.mode, mode, "{call}");
    }
}

/// The file took the holder's version without its mode, so the commit wrote the old mode back. The writer's own
/// `chmod` wins, also one to the mode that it had.
#[tokio::test]
async fn a_chmod_by_the_holder_of_a_lock_survives_a_writer_that_truncated_and_waited() {
    for (own, mode) in [(None, 0o600), (Some(0o640), 0o640), (Some(0o644), 0o644)] {
        let (model, waiter) = site(&["f"]).await;
        let holder = Mounted::new(&model).await;
        let (held, file) = (holder.hold("f").await, waiter.open("f", Access::Truncate).await.unwrap());
        waiter.fs.setattr(file.0, file.1, AttrChange { mode: own, ..CHMOD }).await.unwrap();
        holder.write(held, 0, b"one").await;
        holder.fs.setattr(held.0, held.1, CHMOD).await.unwrap();
        holder.close(held).await.unwrap();
        waiter.flock(file, LockMode::Exclusive).await.unwrap();
        waiter.write(file, 0, b"two").await;
        waiter.close(file).await.unwrap();
        assert_eq!((model.keys().len(), model.content("f")), (1, b"two".to_vec()));
        assert_eq!(Mounted::new(&model).await.fs.lookup(ROOT, "f").await.unwrap().attr.mode, mode);
    }
}

/// The writer took the default mode after a put that names none, and the mode of another file that replaced its own.
#[tokio::test]
async fn a_writer_that_truncated_and_waited_is_not_exposed_by_a_replacement() {
    let labels = |entries: &[(&str, &str)]| Labels {
        metadata: entries.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
        ..Labels::default()
    };
    for theirs in [&[][..], &[("mode", "100644")], &[("mode", "100600")]] {
        let (model, _) = site(&[]).await;
        model.put("f", b"old", &labels(&[("mode", "100640"), ("uid", "7"), ("gid", "8")]));
        let waiter = Mounted::new(&model).await;
        let file = waiter.open("f", Access::Truncate).await.unwrap();
        model.put("f", b"one", &labels(theirs));
        waiter.flock(file, LockMode::Exclusive).await.unwrap();
        waiter.write(file, 0, b"two").await;
        assert!(waiter.close(file).await.is_err());
        let copy = &model.keys()[1];
        assert_eq!([model.content("f"), model.content(copy)], [b"one", b"two"]);
        let attr = Mounted::new(&model).await.fs.lookup(ROOT, copy).await.unwrap().attr;
        assert_eq!((attr.mode & !0o640, attr.uid, attr.gid), (0, Some(7), Some(8)), "{theirs:?}");
    }
}

#[tokio::test]
async fn a_save_as_by_rsync_makes_one_version_with_content_and_keeps_the_labels() {
    let (model, mount) = site(&["page", "other"]).await;
    let (before, file) = (model.changes().len(), mount.create(".page.tmp", true).await.unwrap());
    mount.fs.setattr(file.0, 0, AttrChange { mode: Some(0o700), ..CHMOD }).await.unwrap();
    mount.write(file, 0, b"new").await;
    mount.close(file).await.unwrap();
    for change in [TOUCH, CHMOD] {
        mount.fs.setattr(file.0, 0, change).await.unwrap();
    }
    assert_eq!(model.changes().len() - before, 4);
    mount.fs.rename((ROOT, ".page.tmp"), (ROOT, "page"), true).await.unwrap();
    assert_eq!(model.state().versions.values().filter(|chunks| chunks.concat() == b"new").count(), 1);
    assert_eq!(type_and_tags(&model, "page"), of("page"));
    // It is no temporary file any more.
    mount.fs.rename((ROOT, "page"), (ROOT, "other"), true).await.unwrap();
    assert_eq!(type_and_tags(&model, "other"), of("page"));
}

#[tokio::test]
async fn a_copy_keeps_the_labels_of_its_target_unless_it_may_be_a_move() {
    for has_level_11 in [true, false] {
        let (model, mount) = site(&["a.html", "b.css", "d/other"]).await;
        model.state().has_level_11 = has_level_11;
        let from = mount.open("a.html", Access::Read).await.unwrap();
        let by_name = ("text/css; charset=utf-8".to_owned(), Vec::new());
        for (key, to, labels) in [
            ("b.css", mount.open("b.css", Access::Truncate).await, of("b.css")),
            ("new.css", mount.create("new.css", false).await, by_name.clone()),
            ("exclusive.css", mount.create("exclusive.css", true).await, by_name),
            ("d/a.html", mount.create("d/a.html", true).await, of("a.html")),
        ] {
            let to = to.unwrap();
            mount.copy(from, to).await;
            mount.close(to).await.unwrap();
            assert_eq!((model.content(key), type_and_tags(&model, key)), (b"a.html".to_vec(), labels));
        }
    }
}

#[tokio::test]
async fn a_reader_goes_on_while_the_writer_syncs_again() {
    let (model, writer) = site(&[]).await;
    let (reader, file) = (Mounted::new(&model).await, writer.create("f", false).await.unwrap());
    writer.write(file, 0, b"one").await;
    writer.fs.fsync(file.0, file.1).await.unwrap();
    let opened = reader.open("f", Access::Read).await.unwrap();
    writer.write(file, 0, b"two").await;
    writer.fs.fsync(file.0, file.1).await.unwrap();
    for _ in 0..10 {
        tokio::task::yield_now().await;
    }
    assert_eq!(reader.read(opened).await, b"one");
}

/// As rsync leaves it before the rename. Returns its inode.
async fn temporary_file(mount: &Mounted, name: &str) -> u64 {
    // rsync has done that to the folder, which tells the feature level.
    mount.fs.setattr(mount.find("other").await.unwrap(), 0, TOUCH).await.unwrap();
    let (stat, handle) = mount.fs.create(ROOT, name, NewNode { mode: 0o600, ..NEW }, true).await.unwrap();
    let file = Open(stat.number, handle);
    mount.write(file, 0, b"new").await;
    mount.close(file).await.unwrap();
    for change in [TOUCH, AttrChange { mode: Some(0o640), ..CHMOD }] {
        mount.fs.setattr(file.0, 0, change).await.unwrap();
    }
    file.0
}

async fn has_attributes_of_rsync(mount: &Mounted, path: &str) -> bool {
    mount.follow();
    let attr = mount.fs.getattr(mount.find(path).await.unwrap()).await.unwrap().attr;
    (attr.mode, attr.mtime_ns) == (0o640, 7_000_000_000)
}

#[tokio::test]
async fn the_rename_of_rsync_carries_mode_and_mtime() {
    for loses_response in [false, true] {
        let (model, mount) = site(&["other"]).await;
        let before = model.state().position;
        temporary_file(&mount, ".page.a1B2c3").await;
        assert!(has_attributes_of_rsync(&mount, ".page.a1B2c3").await);
        assert_eq!(model.state().position - before, 3, "the first touch, the creation and the content");
        model.state().loses_response = loses_response;
        mount.fs.rename((ROOT, ".page.a1B2c3"), (ROOT, "page"), true).await.unwrap();
        let after = model.state().position;
        mount.fs.drain(LONG).await;
        assert_eq!(model.state().position, after);
        assert!(has_attributes_of_rsync(&Mounted::new(&model).await, "page").await);
    }
}

#[tokio::test]
async fn attributes_that_wait_for_a_rename_arrive_without_one() {
    for way in ["drain", "fsync", "another folder", "another name", "no edit"] {
        let (model, mount) = site(&["other", "d/other"]).await;
        let mut name = if way == "another name" { ".netrc" } else { ".page.a1B2c3" };
        let number = temporary_file(&mount, name).await;
        match way {
            "drain" => assert_eq!(mount.fs.drain(LONG).await, []),
            "fsync" => mount.fs.fsync(number, 0).await.unwrap(),
            "another folder" => {
                mount.fs.rename((ROOT, name), (mount.find("d").await.unwrap(), "page"), true).await.unwrap();
                name = "d/page";
            }
            "no edit" => {
                model.state().has_level_11 = false;
                mount.fs.rename((ROOT, name), (ROOT, "page"), true).await.unwrap();
                name = "page";
            }
            _ => {}
        }
        assert!(has_attributes_of_rsync(&Mounted::new(&model).await, name).await, "{way}");
    }
}
