//! After `ESTALE` the kernel walks a path once more. That walk must succeed, and a later one must not pass for it.

use super::{Model, Mounted, NEW, Open};
use crate::error::{Errno, Result};
use crate::fs::Access;
use crate::inodes::ROOT;
use crate::store::Labels;

const ESTALE: Errno = Errno(libc::ESTALE);
const THREAD: u32 = 1;

impl Mounted {
    /// A response on its way to the kernel.
    fn respond<T>(&self, outcome: Result<T>) -> Result<T> {
        outcome.inspect_err(|errno| {
            if *errno == ESTALE {
                self.fs.expect_repetition(THREAD);
            }
        })
    }

    async fn walk(&self, name: &str) -> u64 {
        self.fs.walk(ROOT, name, THREAD).await.unwrap().number
    }

    async fn open_once(&self, number: u64, access: Access) -> Result<Open> {
        self.respond(self.fs.open(number, access, THREAD).await).map(|handle| Open(number, handle))
    }

    async fn rename_over(&self, from: &str, to: &str) {
        self.fs.rename((ROOT, from), (ROOT, to), true).await.unwrap();
    }

    async fn link_over(&self, name: &str) {
        self.fs.symlink(ROOT, "next", "nowhere".into(), NEW).await.unwrap();
        self.rename_over("next", name).await;
    }
}

/// An open with `O_CREAT` got `ENOENT`, because it passed for the repetition of a walk that had ended at a link.
#[tokio::test]
async fn a_walk_that_ends_at_a_link_is_not_repeated_by_the_next_open() {
    for was_link in [true, false] {
        let model = Model::new();
        let (one, other) = (Mounted::new(&model).await, Mounted::new(&model).await);
        other.put("f", b"old").await.unwrap();
        if was_link {
            other.link_over("f").await;
        }
        let old = one.walk("f").await;
        other.link_over("f").await;
        let error = if was_link {
            one.respond(one.fs.readlink(old, THREAD).await).err()
        } else {
            one.open_once(old, Access::Read).await.err()
        };
        assert_eq!(error, Some(ESTALE));
        one.fs.readlink(one.walk("f").await, THREAD).await.unwrap();

        model.put("f", b"new", &Labels::default());
        one.follow();
        let file = one.walk("f").await;
        model.delete("f");
        assert_eq!(one.open_once(file, Access::Write).await.err(), Some(ESTALE), "{was_link}");
    }
}

/// The replaced file gave the first `ESTALE`, and the renamed one the second.
#[tokio::test]
async fn a_repeated_walk_opens_a_file_that_has_just_followed_a_rename() {
    let model = Model::new();
    let (one, other) = (Mounted::new(&model).await, Mounted::new(&model).await);
    let mut files = Vec::new();
    for name in ["old", "new"] {
        model.put(name, name.as_bytes(), &Labels::default());
        let file = one.open(name, Access::Write).await.unwrap();
        one.write(file, 3, b"!").await;
        files.push(file.0);
    }
    other.rename_over("new", "old").await;
    assert_eq!(one.open_once(files[0], Access::Write).await.err(), Some(ESTALE));
    let file = one.open_once(one.walk("old").await, Access::Write).await.unwrap();
    assert_eq!(one.read(file).await, b"new!");

    other.rename_over("old", "later").await;
    one.fs.expect_repetition(THREAD);
    assert_eq!(one.open_once(files[1], Access::Truncate).await.err(), Some(ESTALE), "by its old name");
}

/// The link gave the first `ESTALE`, and its target the second.
#[tokio::test]
async fn a_repeated_walk_takes_no_name_from_before_it() {
    let model = Model::new();
    model.put("target", b"old", &Labels::default());
    let (one, other) = (Mounted::new(&model).await, Mounted::new(&model).await);
    other.link_over("link").await;
    let (link, target) = (one.walk("link").await, one.walk("target").await);
    one.fs.forget(target, 1);
    one.fs.spend_optional_reads();
    other.link_over("link").await;
    assert_eq!(one.respond(one.fs.readlink(link, THREAD).await), Err(ESTALE));
    model.put("target", b"new", &Labels::default());
    let file = one.open_once(one.walk("target").await, Access::Read).await.unwrap();
    assert_eq!(one.read(file).await, b"new");
}
