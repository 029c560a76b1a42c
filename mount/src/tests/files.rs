//! When a file is committed, and what the commit sends.

use std::time::{Duration, Instant};

use super::{Model, Mounted, NEW};
use crate::attr::Kind;
use crate::error::Errno;
use crate::fs::{Access, AttrChange};
use crate::inodes::ROOT;
use crate::store::Labels;

const CHUNK: usize = 4 << 20;

#[tokio::test]
async fn a_redirection_never_publishes_an_empty_file() {
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    mount.put("f", b"old").await.unwrap();
    let file = mount.open("f", Access::Truncate).await.unwrap();
    mount.flush(file).await.unwrap();
    assert_eq!(model.content("f"), b"old");
    mount.write(file, 0, b"new").await;
    mount.flush(file).await.unwrap();
    assert_eq!(model.content("f"), b"new");
    // A mapped page comes after the last close.
    mount.write(file, 0, b"N").await;
    mount.fs.release(file.0, file.1).await;
    assert_eq!((model.content("f"), mount.spooled().len()), (b"New".to_vec(), 0));
}

#[tokio::test]
async fn only_one_mount_gets_a_lock_file_and_its_interim_versions_go() {
    let model = Model::new();
    let (one, other) = (Mounted::new(&model).await, Mounted::new(&model).await);
    let lock = one.create("lock", true).await.unwrap();
    assert_eq!(other.create("lock", true).await.err(), Some(Errno(libc::EEXIST)));
    one.write(lock, 0, b"a").await;
    one.fs.fsync(lock.0, lock.1).await.unwrap();
    one.write(lock, 1, b"b").await;
    one.close(lock).await.unwrap();
    let again = one.open("lock", Access::Write).await.unwrap();
    one.write(again, 2, b"c").await;
    one.close(again).await.unwrap();
    for _ in 0..10 {
        tokio::task::yield_now().await;
    }
    let kept: Vec<_> = model.state().versions.values().map(|chunks| chunks.concat()).collect();
    assert_eq!(kept, [b"ab".to_vec(), b"abc".to_vec()]);
}

/// A daemon wrote one more line before the commit, and the log that another program had emptied went as its interim version.
#[tokio::test]
async fn what_another_handle_overwrites_is_no_interim_version() {
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    let daemon = mount.create("log", false).await.unwrap();
    mount.write(daemon, 0, b"old").await;
    mount.fs.fsync(daemon.0, daemon.1).await.unwrap();
    let other = mount.open("log", Access::Write).await.unwrap();
    mount.write(other, 0, b"new").await;
    mount.write(daemon, 3, b"!").await;
    mount.fs.fsync(daemon.0, daemon.1).await.unwrap();
    for _ in 0..10 {
        tokio::task::yield_now().await;
    }
    let kept: Vec<_> = model.state().versions.values().map(|chunks| chunks.concat()).collect();
    assert_eq!(kept, [b"old".to_vec(), b"new!".to_vec()]);
}

#[tokio::test]
async fn a_handle_keeps_its_version_and_an_open_gets_the_new_one() {
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    model.put("f", b"first", &Labels::default());
    let old = mount.open("f", Access::Read).await.unwrap();
    model.put("f", b"second", &Labels::default());
    let new = mount.open("f", Access::Read).await.unwrap();
    assert_ne!(old.0, new.0);
    assert_eq!((mount.read(old).await, mount.read(new).await), (b"first".to_vec(), b"second".to_vec()));
}

#[tokio::test]
async fn writes_stream_and_edits_send_only_what_is_new() {
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    let sent = || std::mem::take(&mut model.state().sent_bytes);
    let mut expected = vec![7; 2 * CHUNK + 5];
    let file = mount.create("f", false).await.unwrap();
    mount.write(file, 0, &expected).await;
    assert_eq!((sent(), model.keys().len()), (2 * CHUNK, 0));
    mount.close(file).await.unwrap();
    assert_eq!(sent(), 5);

    let file = mount.open("f", Access::Write).await.unwrap();
    mount.write(file, CHUNK as u64 + 9, &[8]).await;
    expected[CHUNK + 9] = 8;
    mount.close(file).await.unwrap();
    assert_eq!(sent(), CHUNK);
    assert!(model.content("f") == expected);
}

#[tokio::test]
async fn a_header_that_is_patched_after_streaming_is_committed() {
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    let (file, mut expected) = (mount.create("film", false).await.unwrap(), vec![7; CHUNK + 1]);
    mount.write(file, 0, &expected).await;
    mount.write(file, 4, &[9]).await;
    expected[4] = 9;
    mount.close(file).await.unwrap();
    assert!(model.content("film") == expected);
}

#[tokio::test]
async fn an_edit_keeps_labels_but_no_checksum() {
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    let metadata =
        [("author", "a"), (":checksum-crc32", "x")].map(|(name, value)| (name.to_owned(), value.to_owned()));
    let labels = Labels { content_type: "text/plain".into(), metadata: metadata.into(), ..Labels::default() };
    model.put("f", b"text", &labels);
    let change = AttrChange { mode: Some(0o4755), mtime_ns: Some(1_500_000_000), ..AttrChange::default() };
    mount.fs.setattr(mount.find("f").await.unwrap(), 0, change).await.unwrap();
    let stored = model.object("f").labels.metadata;
    assert_eq!(
        [&stored["mode"], &stored["mtime"], &stored[":checksum-crc32"]],
        ["100755", "1.500000000", "x"]
    );

    let file = mount.open("f", Access::Write).await.unwrap();
    mount.write(file, 0, b"T").await;
    mount.close(file).await.unwrap();
    let stored = model.object("f").labels;
    assert_eq!(stored.metadata.keys().collect::<Vec<_>>(), ["author", "mode", "mtime"]);
    assert_eq!(stored.content_type, "text/plain");
}

#[tokio::test]
async fn another_mount_sees_a_symlink() {
    let model = Model::new();
    Mounted::new(&model).await.fs.symlink(ROOT, "link", "../target".into(), NEW).await.unwrap();
    let other = Mounted::new(&model).await;
    let link = other.fs.lookup(ROOT, "link").await.unwrap();
    assert_eq!(link.attr.kind, Kind::Symlink);
    assert_eq!(other.fs.readlink(link.number, 1).await.unwrap(), "../target");
}

#[tokio::test]
async fn a_mount_of_root_keeps_a_chown_without_allow_other() {
    let (model, user) = (Model::new(), rustix::process::geteuid());
    let mount = Mounted::new(&model).await;
    mount.put("f", b"1").await.unwrap();
    let (number, changes) = (mount.find("f").await.unwrap(), model.changes().len());
    let chown = |uid| mount.fs.setattr(number, 0, AttrChange { uid: Some(uid), ..AttrChange::default() });
    chown(user.as_raw()).await.unwrap();
    assert_eq!(model.changes().len(), changes);
    chown(4321).await.unwrap();
    let shown = Mounted::new(&model).await.fs.lookup(ROOT, "f").await.unwrap().uid;
    assert_eq!(shown, if user.is_root() { 4321 } else { user.as_raw() });
}

#[tokio::test]
async fn a_log_that_stays_open_is_committed_in_time_and_a_rewrite_is_not() {
    for (has_versioning, interval) in [(false, 30), (true, 600)] {
        let model = Model::new();
        model.state().has_versioning = has_versioning;
        let mount = Mounted::new(&model).await;
        let after = |seconds| mount.fs.checkpoint(Instant::now() + Duration::from_secs(seconds));
        let (log, dump) =
            (mount.create("log", false).await.unwrap(), mount.create("dump", false).await.unwrap());
        mount.write(dump, 0, b"half").await;
        mount.fs.append(log.0, log.1, b"1").await.unwrap();
        after(0).await;
        assert!(model.keys().is_empty());
        after(30).await;
        mount.fs.append(log.0, log.1, b"2").await.unwrap();
        after(interval / 2).await;
        assert_eq!(model.content("log"), b"1");
        after(interval).await;
        assert_eq!((model.keys().len(), model.content("log")), (1, b"12".to_vec()));
    }
}

/// The `close` of the writer returned while other clients still lacked the name.
#[tokio::test]
async fn a_new_file_exists_after_its_close_although_another_handle_has_truncated_it() {
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    mount.put("old", b"whole").await.unwrap();
    let writers =
        [mount.create("new", false).await.unwrap(), mount.open("old", Access::Write).await.unwrap()];
    for (name, writer) in ["new", "old"].into_iter().zip(writers) {
        mount.write(writer, 0, b"text").await;
        mount.open(name, Access::Truncate).await.unwrap();
        mount.close(writer).await.unwrap();
    }
    assert_eq!(model.keys(), ["new", "old"]);
    assert_eq!(model.content("old"), b"whole");
}
