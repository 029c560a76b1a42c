//! Puts and gets many files and measures how long each takes.

use std::time::{Duration, Instant};

use dfs_client::{Client, ErrorCode, Progress, PutOptions, ReadRange, Source};
use futures::{StreamExt, TryStreamExt};

use super::pattern::Pattern;
use crate::{CliError, Context};

pub(super) async fn ensure_bucket(client: &Client, name: &str) -> Result<(), CliError> {
    match client.create_bucket(name, Default::default()).await {
        Ok(_) => Ok(()),
        Err(error) if error.code == ErrorCode::AlreadyExists => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Writes the files that a read benchmark needs. This is not measured.
pub(super) async fn ensure_files(
    client: &Client,
    paths: &[String],
    size: u64,
    parallel: usize,
    context: &Context,
) -> Result<(), CliError> {
    let (Some(first), Some(last)) = (paths.first(), paths.last()) else { return Ok(()) };
    for path in [first, last] {
        match client.stat(path).await {
            Ok(info) if info.size == size => {}
            Err(error) if error.code != ErrorCode::NotFound => return Err(error.into()),
            _ => {
                context.output.note("writing the files to read first");
                write_all(client, paths, size, parallel, &Progress::new()).await?;
                return Ok(());
            }
        }
    }
    Ok(())
}

pub(super) async fn write_all(
    client: &Client,
    paths: &[String],
    size: u64,
    parallel: usize,
    progress: &Progress,
) -> Result<(u64, Vec<Duration>), CliError> {
    let client = share(client, parallel);
    let pattern = Pattern::new();
    let times: Vec<Duration> = futures::stream::iter(paths)
        .map(|path| {
            let (client, source) = (&client, Source::reader(pattern.reader(size)));
            let options = PutOptions { progress: Some(progress.clone()), ..Default::default() };
            async move {
                let start = Instant::now();
                client.put(path, source, options).await?;
                progress.add_file();
                Ok::<_, dfs_client::DfsError>(start.elapsed())
            }
        })
        .buffer_unordered(parallel.max(1))
        .try_collect()
        .await?;
    Ok((size * paths.len() as u64, times))
}

pub(super) async fn read_all(
    client: &Client,
    paths: &[String],
    parallel: usize,
    progress: &Progress,
) -> Result<(u64, Vec<Duration>), CliError> {
    let client = share(client, parallel);
    let results: Vec<(u64, Duration)> = futures::stream::iter(paths)
        .map(|path| {
            let client = &client;
            async move {
                let start = Instant::now();
                let mut bytes = 0;
                let mut stream = client.open_read(path, ReadRange::default()).await?;
                while let Some(part) = stream.try_next().await? {
                    bytes += part.len() as u64;
                    progress.add_done(part.len() as u64);
                }
                progress.add_file();
                Ok::<_, dfs_client::DfsError>((bytes, start.elapsed()))
            }
        })
        .buffer_unordered(parallel.max(1))
        .try_collect()
        .await?;
    Ok((results.iter().map(|(bytes, _)| bytes).sum(), results.into_iter().map(|(_, time)| time).collect()))
}

pub(super) fn share(client: &Client, parallel: usize) -> Client {
    let all = client.config().memory_bytes;
    client.with_memory_bytes((all / parallel.max(1) as u64).max(16 << 20))
}
