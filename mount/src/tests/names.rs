//! Directories, renames and removals, also of open files.

use super::{Model, Mounted, NEW};
use crate::error::Errno;
use crate::fs::{Access, Invalidation};
use crate::inodes::ROOT;
use crate::store::Labels;

#[tokio::test]
async fn a_directory_shows_drafts_and_hides_what_it_cannot_name() {
    let model = Model::new();
    for key in ["a", "a.txt", "a/x", "b", "c", "./x", "/x", "d//x"] {
        model.put(key, b"1", &Labels::default());
    }
    let mount = Mounted::new(&model).await;
    mount.create("draft", false).await.unwrap();
    assert_eq!(mount.names("").await, ["a", "a.txt", "b", "c", "d", "draft"]);
    let before = model.state().lookups;
    assert!(mount.find("b").await.is_ok() && mount.find("missing").await == Err(Errno(libc::ENOENT)));
    assert_eq!(model.state().lookups, before);
    assert_eq!(mount.names("a").await, ["x"]);
    assert!(mount.names("d").await.is_empty());
}

#[tokio::test]
async fn the_feed_shows_changes_of_others_and_ignores_our_own() {
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    let directory = mount.fs.mkdir(ROOT, "d", NEW).await.unwrap().number;
    mount.put("d/own", b"1").await.unwrap();
    mount.follow();
    assert!(mount.invalidations.try_recv().is_err());

    model.put("d/own", b"22", &Labels::default());
    model.put("d/new", b"3", &Labels::default());

    mount.follow();
    let told = mount.invalidations.try_recv().unwrap();
    assert!(matches!(told, Invalidation::Name { parent, name } if parent == directory && name == "own"));
    assert_eq!(mount.names("d").await, ["new", "own"]);
    assert_eq!(mount.fs.lookup(directory, "own").await.unwrap().attr.size, 2);
}

#[tokio::test]
async fn a_directory_without_a_marker_outlasts_its_last_file() {
    let model = Model::new();
    model.put("d/f", b"1", &Labels::default());
    let mount = Mounted::new(&model).await;
    assert_eq!(mount.fs.rmdir(ROOT, "d").await, Err(Errno(libc::ENOTEMPTY)));
    mount.fs.unlink(mount.find("d").await.unwrap(), "f").await.unwrap();
    assert_eq!(model.keys(), ["d/"]);
    mount.fs.rmdir(ROOT, "d").await.unwrap();
    assert!(model.keys().is_empty() && mount.find("d").await.is_err());
    assert_eq!(model.state().ended_links, ["d/"]);
}

#[tokio::test]
async fn an_open_file_outlives_its_name() {
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    mount.put("gone", b"kept").await.unwrap();
    let file = mount.open("gone", Access::Write).await.unwrap();
    mount.fs.unlink(ROOT, "gone").await.unwrap();
    mount.write(file, 4, b" on").await;
    assert_eq!(mount.read(file).await, b"kept on");
    // The kernel may forget the inode before its release arrives.
    mount.fs.forget(file.0, u64::MAX);
    mount.close(file).await.unwrap();
    assert_eq!((model.keys().len(), mount.spooled().len(), mount.fs.inode_count()), (0, 0, 1));
}

#[tokio::test]
async fn a_dirty_file_is_renamed_over_an_open_one() {
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    mount.put("f", b"old").await.unwrap();
    let (old, new) =
        (mount.open("f", Access::Write).await.unwrap(), mount.create("tmp", false).await.unwrap());
    mount.write(old, 0, b"O").await;
    mount.write(new, 0, b"new").await;
    mount.fs.rename((ROOT, "tmp"), (ROOT, "f"), true).await.unwrap();
    mount.write(new, 3, b"er").await;
    assert_eq!((mount.read(old).await, mount.find("f").await), (b"Old".to_vec(), Ok(new.0)));
    mount.close(new).await.unwrap();
    mount.close(old).await.unwrap();
    assert_eq!((model.keys(), model.content("f")), (vec!["f".to_owned()], b"newer".to_vec()));
}

#[tokio::test]
async fn a_folder_moves_with_its_open_files_or_gives_exdev() {
    let model = Model::new();
    let mount = Mounted::new(&model).await;
    mount.fs.mkdir(ROOT, "a", NEW).await.unwrap();
    let file = mount.create("a/f", false).await.unwrap();
    mount.write(file, 0, b"1").await;
    mount.fs.rename((ROOT, "a"), (ROOT, "b"), true).await.unwrap();
    mount.write(file, 1, b"2").await;
    mount.close(file).await.unwrap();
    assert_eq!(model.keys(), ["b/", "b/f"]);
    assert_eq!((model.content("b/f"), mount.find("b/f").await), (b"12".to_vec(), Ok(file.0)));
    assert_eq!(mount.find("a").await, Err(Errno(libc::ENOENT)));
    for name in ["b/1", "b/2", "b/3"] {
        mount.put(name, b"x").await.unwrap();
    }
    assert_eq!(mount.fs.rename((ROOT, "b"), (ROOT, "c"), true).await, Err(Errno(libc::EXDEV)));
    assert_eq!(model.state().ended_links, ["a/"]);
}

#[tokio::test]
async fn rmdir_spares_an_object_with_content_whose_key_ends_with_a_slash() {
    let model = Model::new();
    model.put("x/", b"content", &Labels::default());
    assert_eq!(Mounted::new(&model).await.fs.rmdir(ROOT, "x").await, Err(Errno(libc::ENOTEMPTY)));
    assert_eq!(model.content("x/"), b"content");
}
