//! Mounts that fall silent, die or end while they hold locks.

use std::time::Duration;

use dfs_client::ErrorCode;

use super::failures::conflict_copy;
use super::locks::{TAKEN, two_mounts};
use super::{Mounted, Open, seeded};
use crate::error::{Errno, Result};
use crate::fs::Access;
use crate::inodes::ROOT;
use crate::store::Labels;
use crate::store::LockMode::Exclusive;

const EIO: Errno = Errno(libc::EIO);

/// The other mount has changed nothing yet, so no comparison of versions could stop the commit.
#[tokio::test]
async fn a_draft_of_a_revoked_lease_becomes_a_conflict_copy() {
    for content in [vec![1; 5], vec![1; 100_000]] {
        let (model, one, other) = two_mounts().await;
        let (file, idle) = (one.hold("f").await, one.open("f", Access::Read).await.unwrap());
        one.write(file, 0, &content).await;
        model.lapse();
        let successor = other.hold("f").await;
        assert_eq!(one.fs.fsync(file.0, file.1).await, Err(EIO));
        assert!(model.content("f") == b"0" && conflict_copy(&model) == content);
        assert_eq!(one.fs.write(file.0, file.1, 0, b"2").await, Err(EIO));
        assert_eq!(one.close(file).await, Err(EIO));
        assert_eq!(one.flock(idle, Exclusive).await, Err(Errno(libc::ESTALE)), "it has the copy open");
        other.close(successor).await.unwrap();
        assert!(one.is_free("f").await);
    }
}

#[tokio::test]
async fn a_holder_that_has_lost_its_lock_changes_neither_the_file_nor_its_journal() {
    for has_renewed in [false, true] {
        let (model, one, other) = two_mounts().await;
        model.put("beside", b"", &Labels::default());
        let file = one.hold("f").await;
        model.lapse();
        let successor = other.hold("f").await;
        other.put("f-journal", b"theirs").await.unwrap();
        if has_renewed {
            one.fs.renew_lease().await;
            one.hold("beside").await;
        }
        assert_eq!(one.fs.unlink(ROOT, "f-journal").await, Err(EIO));
        other.fs.unlink(ROOT, "f-journal").await.unwrap();
        other.close(successor).await.unwrap();
        assert_eq!(one.create("f-journal", false).await.err(), Some(EIO));
        assert_eq!(one.open("f", Access::Truncate).await.err(), Some(EIO));
        one.put("f2", b"other files are not fenced").await.unwrap();
        assert_eq!(one.fs.rename((ROOT, "f2"), (ROOT, "f"), true).await, Err(EIO));
        assert!(!one.is_free("f").await);

        assert_eq!((one.funlock(file).await, one.flock(file, Exclusive).await), (Err(EIO), Err(EIO)));
        assert!(one.is_free("f").await);
        assert_eq!(model.keys(), ["beside", "f", "f2"]);
    }
}

#[tokio::test]
async fn a_lost_lock_fences_its_own_name_after_a_conflict() {
    let (model, one, other) = two_mounts().await;
    let file = one.hold("f").await;
    one.write(file, 0, b"1").await;
    model.put("f", b"without a lock", &Labels::default());
    assert_eq!(one.fs.fsync(file.0, file.1).await, Err(Errno(libc::ESTALE)));
    model.lapse();
    other.hold("f").await;
    one.fs.renew_lease().await;
    assert_eq!(one.open("f", Access::Truncate).await.err(), Some(EIO));
}

#[tokio::test]
async fn the_next_mount_commits_under_the_old_lease_and_then_ends_it() {
    for is_revoked in [false, true] {
        let (model, one, other) = two_mounts().await;
        let file = one.hold("f").await;
        one.write(file, 0, b"1").await;
        model.state().refusal = Some(ErrorCode::QuotaExceeded);
        assert!(one.close(file).await.is_err());
        let next = one.restart().await;
        next.fs.tend_locks().await;
        if is_revoked {
            model.lapse();
        }
        assert_eq!(other.is_free("f").await, is_revoked);
        model.state().refusal = None;
        next.fs.retry_due().await;
        next.fs.tend_locks().await;
        assert_eq!((model.content("f") == b"0", model.keys().len() == 2), (is_revoked, is_revoked));
        assert!(other.is_free("f").await);
    }
}

#[tokio::test]
async fn the_end_of_a_mount_frees_its_locks() {
    let (model, one, other) = two_mounts().await;
    let file = one.hold("f").await;
    one.fs.append(file.0, file.1, b"1").await.unwrap();
    assert_eq!(one.fs.drain(Duration::from_secs(60)).await, []);
    assert_eq!((model.content("f"), model.state().locks.leases.len()), (b"01".to_vec(), 0));
    assert!(other.is_free("f").await);
}

/// A program that adds one to a counter under its lock, a call at a time.
#[derive(Default)]
struct Counter {
    file: Option<Open>,
    step: u8,
    value: u32,
}

impl Counter {
    /// True: the addition is acknowledged.
    async fn advance(&mut self, mount: &Mounted, reopens: bool) -> Result<bool> {
        let Some(file) = self.file else {
            self.file = Some(mount.open("f", Access::Write).await?);
            return Ok(false);
        };
        let next = (self.value + 1).to_string();
        match self.step {
            0 => match mount.flock(file, Exclusive).await {
                TAKEN => return Ok(false),
                outcome => outcome?,
            },
            1 => self.value = str::from_utf8(&mount.fs.read(file.0, 0, 99).await?).unwrap().parse().unwrap(),
            // As `flock f sh -c 'echo N > f'`.
            2 if reopens => {
                let second = mount.open("f", Access::Write).await?;
                let written = mount.fs.write(second.0, second.1, 0, next.as_bytes()).await;
                written.and(mount.close(second).await)?;
            }
            2 => mount.fs.write(file.0, file.1, 0, next.as_bytes()).await?,
            _ => mount.funlock(file).await?,
        }
        self.step = (self.step + 1) % 4;
        Ok(self.step == 0)
    }
}

#[tokio::test]
async fn no_two_holders_add_to_the_same_value() {
    for seed in 1..=12 {
        let (model, one, other) = two_mounts().await;
        let (mut below, mut mounts) = (seeded(seed), vec![one, other]);
        let (mut counters, mut last, mut failures) = (<[Counter; 4]>::default(), 0, 0);
        let mut acknowledged = 0;
        let has_faults = seed % 3 != 0;
        for step in 0..600 {
            let index = below(4);
            let (side, counter) = (index % 2, &mut counters[index]);
            match below(40) {
                0 if has_faults => model.lapse(),
                1..=3 => mounts[side].fs.renew_lease().await,
                4..=6 => mounts[side].follow(),
                7 => mounts[side].fs.tend_locks().await,
                8 if has_faults && below(4) == 0 => {
                    let next = mounts.remove(side).restart().await;
                    next.fs.retry_due().await;
                    mounts.insert(side, next);
                    (counters[side], counters[side + 2]) = Default::default();
                    failures += 1;
                }
                _ => match counter.advance(&mounts[side], below(2) == 0).await {
                    Ok(false) => {}
                    Ok(true) => {
                        assert!(counter.value >= last, "seed {seed}, step {step}: an addition is lost");
                        (last, acknowledged) = (counter.value + 1, acknowledged + 1);
                    }
                    Err(errno) => {
                        assert!(has_faults, "seed {seed}, step {step}: {errno:?}");
                        if let Some(file) = std::mem::take(counter).file {
                            let _ = mounts[side].close(file).await;
                        }
                        failures += 1;
                    }
                },
            }
        }
        let total: u32 = String::from_utf8(model.content("f")).unwrap().parse().unwrap();
        assert!(acknowledged > 10, "seed {seed}: only {acknowledged} additions");
        assert!(
            (acknowledged..=acknowledged + failures + 2).contains(&total),
            "seed {seed}: {total} of {acknowledged}"
        );
    }
}
