//! A directory lives while it has a witness, and shows nothing of the next folder of its name.

use std::sync::Arc;

use super::{Model, Mounted, NEW};
use crate::error::Errno;
use crate::fs::Access;
use crate::inodes::ROOT;
use crate::store::Labels;

const ESTALE: Errno = Errno(libc::ESTALE);

async fn site(keys: &[&str]) -> (Arc<Model>, Mounted, Mounted) {
    let model = Model::new();
    for key in keys {
        model.put(key, if key.ends_with('/') { b"" } else { b"old" }, &Labels::default());
    }
    let (one, other) = (Mounted::new(&model).await, Mounted::new(&model).await);
    (model, one, other)
}

/// A job's `rm -rf ./*` emptied the new folder. Its files are older than the job here, because the folder comes by a rename.
#[tokio::test]
async fn no_call_reaches_the_next_folder_of_that_name() {
    for bits in 0..16 {
        let [has_marker, is_renamed, is_live, lacks_serials] = [1, 2, 4, 8].map(|bit| bits & bit != 0);
        for call in ["lookup", "readdir", "unlink", "unlink known", "rmdir", "create", "rename"] {
            let (model, one, other) = site(&[]).await;
            model.state().lacks_serials = lacks_serials;
            for key in ["next/", "next/f", "next/new", "next/sub/", "job/f"]
                .into_iter()
                .chain(has_marker.then_some("job/"))
            {
                model.put(key, b"", &Labels::default());
            }
            let (job, _) = (one.find("job").await.unwrap(), one.find("job/f").await.unwrap());
            one.fs.set_feed_live(is_live);
            if is_renamed {
                other.fs.rename((ROOT, "job"), (ROOT, "done"), true).await.unwrap();
            } else {
                model.keys().iter().filter(|key| key.starts_with("job/")).for_each(|key| model.delete(key));
            }
            other.fs.rename((ROOT, "next"), (ROOT, "job"), true).await.unwrap();
            let keys = model.keys();
            let error = match call {
                "lookup" => one.fs.lookup(job, "new").await.err(),
                "readdir" => one.fs.readdir(job, one.fs.opendir(), 0, 9).await.err(),
                "unlink" => one.fs.unlink(job, "new").await.err(),
                "unlink known" => one.fs.unlink(job, "f").await.err(),
                "rmdir" => one.fs.rmdir(job, "sub").await.err(),
                "create" => one
                    .fs
                    .lookup(job, "own")
                    .await
                    .err()
                    .and(one.fs.create(job, "own", NEW, true).await.err()),
                _ => one.fs.rename((job, "new"), (ROOT, "taken"), true).await.err(),
            };
            assert_eq!((error, model.keys()), (Some(ESTALE), keys), "{call} {bits}");
            assert_ne!(one.find("job").await, Ok(job));
            assert_eq!(one.names("job").await, ["f", "new", "sub"]);
        }
    }
}

#[tokio::test]
async fn a_directory_outlives_its_witness_while_an_older_key_stays() {
    for is_live in [true, false] {
        let (model, one, _) = site(&["d/", "d/a", "d/b", "d/sub/deep/c"]).await;
        let directory = one.find("d").await.unwrap();
        one.fs.set_feed_live(is_live);
        for key in ["d/", "d/b", "d/a"] {
            model.delete(key);
            assert_eq!(one.fs.lookup(directory, "missing").await.err(), Some(Errno(libc::ENOENT)), "{key}");
        }
        model.delete("d/sub/deep/c");
        model.put("d/new", b"", &Labels::default());
        assert_eq!(one.fs.lookup(directory, "new").await.err(), Some(ESTALE));
    }
}

#[tokio::test]
async fn an_idle_directory_outlives_a_rotation_of_all_its_files() {
    let (model, one, _) = site(&["d/0", "d/1"]).await;
    let directory = one.find("d").await.unwrap();
    for oldest in 0..5 {
        model.put(&format!("d/{}", oldest + 2), b"", &Labels::default());
        model.delete(&format!("d/{oldest}"));
        one.follow();
        one.fs.replace_lost_witnesses().await;
    }
    one.fs.lookup(directory, "6").await.unwrap();
}

#[tokio::test]
async fn a_witness_may_be_rewritten_or_renamed_inside_its_directory() {
    let (model, one, other) = site(&["d/a"]).await;
    let (directory, theirs) = (one.find("d").await.unwrap(), other.find("d").await.unwrap());
    model.put("d/a", b"new", &Labels::default());
    other.fs.rename((theirs, "a"), (theirs, "b"), true).await.unwrap();
    one.fs.lookup(directory, "b").await.unwrap();
}

#[tokio::test]
async fn a_mount_does_not_end_its_own_directories() {
    for is_live in [true, false] {
        let (_, one, _) = site(&["top/d/a", "top/d/b"]).await;
        one.fs.set_feed_live(is_live);
        let (top, directory) = (one.find("top").await.unwrap(), one.find("top/d").await.unwrap());
        let file = one.open("top/d/b", Access::Write).await.unwrap();
        one.fs.unlink(directory, "a").await.unwrap();
        one.write(file, 0, b"new").await;
        one.close(file).await.unwrap();
        one.fs.rename((top, "d"), (top, "e"), true).await.unwrap();
        one.fs.rename((ROOT, "top"), (ROOT, "moved"), true).await.unwrap();
        one.follow();
        one.fs.unlink(directory, "b").await.unwrap();
        one.follow();
        one.put("moved/e/c", b"1").await.unwrap();
        assert_eq!([one.find("moved").await, one.find("moved/e").await], [Ok(top), Ok(directory)]);
    }
}

#[tokio::test]
async fn a_listing_and_a_lookup_give_a_folder_the_number_of_its_marker() {
    let (_, one, other) = site(&[]).await;
    let made = one.fs.mkdir(ROOT, "d", NEW).await.unwrap().number;
    let (_, entries) = other.fs.readdir(ROOT, other.fs.opendir(), 0, 9).await.unwrap();
    assert_eq!((entries[0].stat.number, other.find("d").await), (made, Ok(made)));
}

#[tokio::test]
async fn old_keys_cost_no_read_of_the_feed() {
    let (model, one, _) = site(&["d/", "d/a", "d/b", "d/c"]).await;
    one.follow();
    one.find("d/a").await.unwrap();
    one.names("d").await;
    one.close(one.open("d/b", Access::Read).await.unwrap()).await.unwrap();
    one.fs.unlink(one.find("d").await.unwrap(), "a").await.unwrap();
    assert_eq!(model.state().feed_reads, 0);
}
