//! Small files fill the disk of a metadata server. It died of ENOSPC in a flush, and after a purge the space did not come back.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use dfs_client::{Client, Condition, DfsError, ErrorCode, PutOptions};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tokio::runtime::Runtime;

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions};
use crate::content;
use crate::faults::images::private_mounts;
use crate::faults::tmpfs::Mount;
use crate::scenario::Weight;
use crate::wait::until;

pub const SMALL_METADATA_DISK: Scenario = Scenario {
    name: "small-metadata-disk",
    about: "Many writers fill the small disk of a lone metadata server, and of a follower, with inline files. Puts are \
            refused in time, the server restarts on the full disk, and purged files give their space back.",
    run: |context| [1, 3].into_iter().try_for_each(|members| small_disk(context, members)),
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

const DISK_BYTES: u64 = 128 << 20;
const FILE_BYTES: usize = 16_000;
/// So many files have as many bytes as the disk.
const DISK_FILES: usize = DISK_BYTES as usize / FILE_BYTES;
const WRITERS: usize = 128;
const PATIENCE: Duration = Duration::from_secs(180);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

fn small_disk(context: &Context, members: usize) -> Result<()> {
    private_mounts()?;
    let cluster = Cluster::start(&ClusterOptions::default().metadata(members).patient_members())?;
    let leader = cluster.leader()?;
    let servers = cluster.role("metadata-server")?;
    let victim = servers.iter().min_by_key(|server| server.id == leader).context("a member")?;
    cluster.stop_process(&victim.id)?;
    // It was made for the large disk.
    let _ = std::fs::remove_file(victim.data_dir.join("ballast"));
    let disk = Mount::over(&victim.data_dir, DISK_BYTES)?;
    cluster.start_process(&victim.id)?;
    story(context, &cluster, &victim.id, &disk)
        .with_context(|| format!("members: {members}\n{}", cluster.log_tails(12)))
}

fn story(context: &Context, cluster: &Cluster, victim: &str, disk: &Mount) -> Result<()> {
    cluster.dfsctl(["bucket", "create", "small"])?;
    let runtime = Runtime::new()?;
    let client = runtime.block_on(Client::connect(cluster.config()?))?;
    let mut files = Files { runtime, client, seed: context.seed, kept: Vec::new(), next: 0 };
    let pid = cluster.process(victim)?.pid;

    files.fill_to(DISK_FILES / 2).context("an empty disk")?;
    files.check()?;
    // No blob file becomes empty by this, so the content that stays has to be moved.
    let full = files.kept.len();
    files.purge(|number| number % 3 == 0)?;
    files.fill_to(full * 4 / 5).context("a third was purged")?;
    cluster.all_ready(PATIENCE)?;
    ensure!(cluster.process(victim)?.pid == pid, "{victim} ended");

    cluster.kill_and_wait(victim)?;
    cluster.start_process(victim).context("a start on the full disk")?;
    cluster.all_ready(PATIENCE)?;
    let pid = cluster.process(victim)?.pid;
    files.check()?;
    files.purge(|_| true)?;
    until("the space to come back", PATIENCE, || {
        let free = disk.free()?;
        ensure!(free > DISK_BYTES / 2, "{free} bytes are free");
        Ok(())
    })?;
    until("a put", PATIENCE, || files.runtime.block_on(files.put(files.next))?.context("refused"))?;
    println!("{full} files of {FILE_BYTES} bytes fit a disk of {DISK_BYTES}");
    cluster.all_ready(PATIENCE)?;
    ensure!(cluster.process(victim)?.pid == pid, "{victim} ended after its restart");
    Ok(())
}

struct Files {
    runtime: Runtime,
    client: Client,
    seed: u64,
    /// The numbers of the files that were acknowledged and not purged.
    kept: Vec<usize>,
    next: usize,
}

fn path(number: usize) -> String {
    format!("dfs://small/{number}")
}

/// Repeats a call that meets overload or a time-out. `call` is told whether an earlier attempt may have taken effect.
async fn patiently<T, F>(call: impl Fn(bool) -> F) -> Result<T, DfsError>
where
    F: Future<Output = Result<T, DfsError>>,
{
    let (start, mut is_repeated) = (Instant::now(), false);
    loop {
        match call(is_repeated).await {
            Err(error) if error.is_retryable() && start.elapsed() < PATIENCE => is_repeated = true,
            outcome => return outcome,
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

impl Files {
    fn content(&self, number: usize) -> Vec<u8> {
        content::bytes(self.seed, &path(number), FILE_BYTES)
    }

    /// None: it was refused for lack of space.
    async fn put(&self, number: usize) -> Result<Option<usize>> {
        let put = |_: bool| async move {
            self.client.put(&path(number), self.content(number), PutOptions::default()).await
        };
        match patiently(put).await {
            Ok(_) => Ok(Some(number)),
            Err(error) if error.code == ErrorCode::NoSpace => Ok(None),
            Err(error) => bail!("put of file {number}: {error}"),
        }
    }

    /// Puts files until one is refused.
    fn fill(&mut self) -> Result<()> {
        let is_refused = std::cell::Cell::new(false);
        let numbers = (self.next..self.next + 2 * DISK_FILES).take_while(|_| !is_refused.get());
        let puts = stream::iter(numbers).map(|number| self.put(number)).buffer_unordered(WRITERS);
        let puts = puts.inspect_ok(|put| is_refused.set(is_refused.get() || put.is_none()));
        let outcomes: Vec<_> = self.runtime.block_on(puts.try_collect())?;
        ensure!(is_refused.get(), "twice the size of the disk was acknowledged");
        self.next += outcomes.len();
        self.kept.extend(outcomes.into_iter().flatten());
        Ok(())
    }

    /// Fills the disk, which must take so many files. A refusal before that passes when the log is purged, or garbage is freed.
    fn fill_to(&mut self, least: usize) -> Result<()> {
        until("the disk to take its files", PATIENCE, || {
            let filled = self.fill();
            ensure!(filled.is_err() || self.kept.len() >= least, "{} of {least} files", self.kept.len());
            Ok(filled)
        })?
    }

    fn purge(&mut self, is_chosen: impl Fn(usize) -> bool) -> Result<()> {
        let chosen: Vec<_> = self.kept.extract_if(.., |number| is_chosen(*number)).collect();
        let client = &self.client;
        let purges = stream::iter(chosen).map(|number| {
            patiently(move |is_repeated| async move {
                match client.delete(path(number), Condition::default(), true).await {
                    Err(error) if is_repeated && error.code == ErrorCode::NotFound => Ok(()),
                    outcome => outcome.map(drop),
                }
            })
        });
        let purged = purges.buffer_unordered(WRITERS).try_for_each(|_| async { Ok(()) });
        self.runtime.block_on(purged).context("a purge on the full disk")
    }

    fn check(&self) -> Result<()> {
        let read = |number: usize| async move {
            let back = patiently(|_| self.client.read(path(number))).await?;
            ensure!(back == self.content(number), "file {number} has other bytes");
            Ok(())
        };
        let reads = stream::iter(self.kept.iter().copied().step_by(7)).map(read);
        self.runtime.block_on(reads.buffer_unordered(WRITERS).try_collect())
    }
}
