//! An inode is a file: it keeps its number, and takes the versions of other writers wherever no handle would notice.

use super::{Model, Mounted, NEW, Open};
use crate::error::Errno;
use crate::fs::{Access, AttrChange};
use crate::inodes::ROOT;
use crate::store::Labels;

const ESTALE: Errno = Errno(libc::ESTALE);

async fn touch(mount: &Mounted, file: Open, mtime_ns: i128) {
    mount
        .fs
        .setattr(file.0, 0, AttrChange { mtime_ns: Some(mtime_ns), ..AttrChange::default() })
        .await
        .unwrap();
}

/// As through a bind mount: the kernel repeats the open without a lookup.
async fn open_bound(mount: &Mounted, number: u64, access: Access) -> Open {
    let handle = match mount.fs.open(number, access, 1).await {
        Err(ESTALE) => mount.fs.open(number, access, 1).await,
        handle => handle,
    };
    Open(number, handle.unwrap())
}

#[tokio::test]
async fn inode_numbers_survive_a_remount_and_are_never_shared() {
    let mount = Mounted::new(&Model::new()).await;
    let (a, b) =
        (mount.fs.mkdir(ROOT, "a", NEW).await.unwrap(), mount.fs.mkdir(ROOT, "b", NEW).await.unwrap());
    let mount = mount.restart().await;
    assert_eq!((mount.find("b").await, mount.find("a").await), (Ok(b.number), Ok(a.number)));
    mount.fs.rename((ROOT, "a"), (ROOT, "c"), true).await.unwrap();
    assert_ne!(mount.fs.mkdir(ROOT, "a", NEW).await.unwrap().number, a.number);
    assert_eq!(mount.find("c").await, Ok(a.number));
}

#[tokio::test]
async fn a_bind_mount_of_a_file_stays_current() {
    let model = Model::new();
    model.put("f", b"one", &Labels::default());
    let mount = Mounted::new(&model).await;
    let number = mount.find("f").await.unwrap();
    model.put("f", b"second", &Labels::default());
    mount.follow();
    assert_eq!(mount.fs.open(number, Access::Read, 1).await, Err(ESTALE));
    assert_eq!(mount.fs.getattr(number).await.unwrap().attr.size, 6);
    assert!(mount.fs.has_stale_pages(number));
    let reader = open_bound(&mount, number, Access::Read).await;
    assert_eq!(mount.read(reader).await, b"second");

    model.edit("f", b"third");
    let writer = open_bound(&mount, number, Access::Write).await;
    mount.write(writer, 0, b"T").await;
    mount.close(writer).await.unwrap();
    assert_eq!((model.keys().len(), model.content("f")), (1, b"Third".to_vec()));
    mount.close(reader).await.unwrap();
    assert!(!mount.fs.has_stale_pages(number));
}

#[tokio::test]
async fn a_repeated_open_succeeds_although_the_file_is_replaced_again() {
    let model = Model::new();
    model.state().lacks_trash = true;
    model.put("f", b"1", &Labels::default());
    let mount = Mounted::new(&model).await;
    let number = mount.find("f").await.unwrap();
    model.put("f", b"2", &Labels::default());
    assert_eq!(mount.fs.open(number, Access::Read, 1).await, Err(ESTALE));
    model.put("f", b"3", &Labels::default());
    mount.follow();
    let number = mount.find("f").await.unwrap();
    model.put("f", b"4", &Labels::default());
    let handle = mount.fs.open(number, Access::Read, 1).await.unwrap();
    assert_eq!(mount.read(Open(number, handle)).await, b"4");
}

#[tokio::test]
async fn an_open_file_follows_appends_and_nothing_else() {
    let model = Model::new();
    let (writer, reader) = (Mounted::new(&model).await, Mounted::new(&model).await);
    let log = writer.create("log", true).await.unwrap();
    let tail = reader.open("log", Access::Read).await.unwrap();
    for (lines, size) in [(1, 2), (2, 6)] {
        for _ in 0..lines {
            writer.fs.append(log.0, log.1, b"a\n").await.unwrap();
            writer.fs.fsync(log.0, log.1).await.unwrap();
        }
        reader.follow();
        assert_eq!(reader.fs.getattr(tail.0).await.unwrap().attr.size, size);
    }
    // The reader's version goes before it hears of the next.
    model.state().lacks_trash = true;
    writer.fs.append(log.0, log.1, b"b\n").await.unwrap();
    writer.fs.fsync(log.0, log.1).await.unwrap();
    assert_eq!(reader.read(tail).await, b"a\na\na\nb\n");

    model.state().lacks_trash = false;
    writer.write(log, 6, b"changed").await;
    writer.close(log).await.unwrap();
    reader.follow();
    assert_eq!(reader.fs.getattr(tail.0).await.unwrap().attr.size, 8);
    assert_ne!(reader.find("log").await, Ok(tail.0));
}

/// The kernel keeps locks by inode.
#[tokio::test]
async fn a_touch_from_elsewhere_leaves_an_open_file_its_inode_and_its_draft() {
    for content in [&b""[..], b"pid"] {
        let model = Model::new();
        model.put("lock", content, &Labels::default());
        let (one, other) = (Mounted::new(&model).await, Mounted::new(&model).await);
        let (held, theirs) = (
            one.open("lock", Access::Write).await.unwrap(),
            other.open("lock", Access::Write).await.unwrap(),
        );
        touch(&other, theirs, 1).await;
        one.follow();
        assert_eq!(one.open("lock", Access::Read).await.unwrap().0, held.0);
        touch(&other, theirs, 2).await;
        touch(&one, held, 3).await;
        one.write(held, 0, b"new").await;
        touch(&other, theirs, 4).await;
        one.close(held).await.unwrap();
        assert_eq!((model.keys().len(), model.content("lock")), (1, b"new".to_vec()));
    }
}

#[tokio::test]
async fn two_mounts_that_create_a_file_make_no_empty_conflict_copy() {
    for (first, second) in [("", ""), ("text", ""), ("", "text")] {
        let model = Model::new();
        let mounts = [Mounted::new(&model).await, Mounted::new(&model).await];
        let files =
            [mounts[0].create("f", false).await.unwrap(), mounts[1].create("f", false).await.unwrap()];
        for ((mount, file), content) in mounts.iter().zip(files).zip([first, second]) {
            mount.write(file, 0, content.as_bytes()).await;
            touch(mount, file, content.len() as i128).await;
            mount.close(file).await.unwrap();
            assert!(mount.fs.pending().is_empty());
        }
        assert_eq!((model.keys().len(), model.content("f")), (1, [first, second].concat().into_bytes()));
    }
}

#[tokio::test]
async fn a_writer_that_has_not_seen_an_append_does_not_overwrite_it() {
    let model = Model::new();
    let (one, other) = (Mounted::new(&model).await, Mounted::new(&model).await);
    one.put("f", b"old").await.unwrap();
    let (ours, theirs) =
        (one.open("f", Access::Write).await.unwrap(), other.open("f", Access::Write).await.unwrap());
    other.fs.append(theirs.0, theirs.1, b" theirs").await.unwrap();
    other.close(theirs).await.unwrap();
    one.follow();
    one.fs.getattr(ours.0).await.unwrap();
    assert_eq!(one.fs.lookup(ROOT, "f").await.unwrap().attr.size, 10);
    one.write(ours, 3, b" ours").await;
    assert_eq!((one.close(ours).await, model.content("f")), (Err(ESTALE), b"old theirs".to_vec()));
}

#[tokio::test]
async fn two_opens_by_unknown_callers_change_nothing_under_a_reader() {
    let model = Model::new();
    model.put("f", b"one", &Labels::default());
    let mount = Mounted::new(&model).await;
    let reader = mount.open("f", Access::Read).await.unwrap();
    model.put("f", b"two", &Labels::default());
    assert_eq!(mount.fs.open(reader.0, Access::Read, 0).await, Err(ESTALE));
    mount.fs.open(reader.0, Access::Read, 0).await.unwrap();
    assert_eq!(mount.read(reader).await, b"one");
}
