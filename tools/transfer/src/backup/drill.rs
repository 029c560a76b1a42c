//! A drill: proves that a backup opens, without a cluster and without writing to the backup.
//!
//! The state is a RocksDB database, which dfsctl does not link. So its files are unpacked into a private folder, and
//! `metadata-server inspect-backup` opens a sample of versions there. Their chunks are then read from the repository.

use std::future::ready;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::process::Stdio;

use bytes::Bytes;
use chunk_format::compression::expand;
use chunk_format::seal::open;
use dfs_client::{Progress, v1};
use dfs_types::{ChunkId, ChunkKey, DfsError, Secret};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use prost::Message as _;
use serde::Serialize;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;
use tool_kit::merge_join::merge_join;
use tool_kit::{CliError, Reporter, blocking};

use super::chunk_list;
use super::repository::{Repository, integrity};
use super::restore::OpenSnapshot;
use super::state_source::StateSource;

const CONCURRENT_FILES: usize = 8;

pub struct DrillOptions<'a> {
    /// The program `metadata-server`.
    pub program: &'a Path,
    /// An empty folder for the state.
    pub work_dir: &'a Path,
    /// The text of the master key file.
    pub master_keys: &'a str,
    pub sample: u32,
}

#[derive(Default, Serialize)]
pub struct DrillReport {
    pub sampled: u64,
    /// Of those, the files whose whole content was read.
    pub verified: u64,
    /// Long files, of which some chunks were read.
    pub verified_in_part: u64,
    /// Files whose content is not in a backup of the metadata.
    pub metadata_only: u64,
    pub verified_bytes: u64,
    /// Of all chunks of the snapshot, those that the repository lacks.
    pub missing_chunks: u64,
    pub failures: Vec<DrillFailure>,
}

#[derive(Serialize)]
pub struct DrillFailure {
    pub path: String,
    pub version: u64,
    pub error: String,
}

pub async fn drill(
    source: &StateSource<'_>,
    options: &DrillOptions<'_>,
    reporter: &dyn Reporter,
) -> Result<DrillReport, CliError> {
    unpack(source, options.work_dir, reporter).await?;
    reporter.note("checking the metadata");
    let files = inspect(options).await?.files;
    let mut report = DrillReport { sampled: files.len() as u64, ..DrillReport::default() };
    let (mut repository, progress) = (None, Progress::new());
    if let StateSource::S3(snapshot) = source {
        report.missing_chunks = absent_chunks(snapshot).await?.max(snapshot.missing_chunks());
        repository = Some(snapshot.repository);
        progress.add_total(files.iter().flat_map(|file| &file.chunks).map(|chunk| chunk.size).sum());
    }
    let (_bar, progress) = (reporter.follow(&progress, None), &progress);
    let mut checked = stream::iter(&files)
        .map(|file| async move {
            let error = match repository {
                Some(repository) if file.error.is_empty() => read_chunks(repository, file, progress).await?,
                _ => Some(file.error.clone()).filter(|error| !error.is_empty()),
            };
            Ok::<_, CliError>((file, error))
        })
        .buffered(CONCURRENT_FILES);
    while let Some((file, error)) = checked.try_next().await? {
        match error {
            Some(error) => {
                report.failures.push(DrillFailure { path: file.path.clone(), version: file.version, error })
            }
            None if file.chunk_count > 0 && repository.is_none() => report.metadata_only += 1,
            None if is_whole(file) => {
                report.verified += 1;
                report.verified_bytes += file.size;
            }
            None => {
                report.verified_in_part += 1;
                report.verified_bytes += file.chunks.iter().map(|chunk| chunk.size).sum::<u64>();
            }
        }
    }
    Ok(report)
}

fn is_whole(file: &v1::SampledFile) -> bool {
    file.chunks.len() == file.chunk_count as usize
}

/// Writes the files of the state under their names, and compares each with its hash.
async fn unpack(source: &StateSource<'_>, dir: &Path, reporter: &dyn Reporter) -> Result<(), CliError> {
    let progress = Progress::with_total(source.backup().bytes());
    let _bar = reporter.follow(&progress, None);
    let writing = |error| {
        CliError::io(format!("unpacking the metadata into {}", dir.display()), error)
            .with_hint("name another place with --work-dir")
    };
    for file in &source.backup().files {
        if Path::new(&file.name).file_name().is_none_or(|name| name != file.name.as_str()) {
            return Err(integrity(format!("the backup lists a file with the name {:?}", file.name)));
        }
        let copy =
            std::fs::File::options().write(true).create_new(true).mode(0o600).open(dir.join(&file.name));
        let mut copy = copy.map_err(writing)?;
        let (mut content, mut hasher) = (source.read(file), blake3::Hasher::new());
        while let Some(data) = content.try_next().await? {
            hasher.update(&data);
            copy.write_all(&data).map_err(writing)?;
            progress.add_done(data.len() as u64);
        }
        if hasher.finalize().to_hex().as_str() != file.blake3 {
            return Err(integrity(format!("the file {} of the backup is damaged", file.blake3))
                .with_hint("`dfsctl cluster backup --verify` replaces it while the cluster runs"));
        }
    }
    Ok(())
}

async fn inspect(options: &DrillOptions<'_>) -> Result<v1::BackupSample, CliError> {
    const INSTALL: &str =
        "a drill needs the program metadata-server of this release, beside dfsctl or in PATH";
    let program = options.program.display();
    let running = |error| CliError::io(format!("running {program}"), error).with_hint(INSTALL);
    let mut command = Command::new(options.program);
    command.arg("inspect-backup").arg(options.work_dir).arg(options.sample.to_string());
    command.env(dfs_proto::backup_job::DRILL_READS_COMPRESSED, "1");
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn().map_err(running)?;
    if let Some(mut input) = child.stdin.take() {
        // If it has ended already, its status says why.
        drop(input.write_all(options.master_keys.as_bytes()).await);
    }
    let done = child.wait_with_output().await.map_err(running)?;
    let said = String::from_utf8_lossy(&done.stderr);
    match done.status.code() {
        Some(0) => v1::BackupSample::decode(&done.stdout[..]).map_err(|error| {
            CliError::failed(format!("{program} printed no sample: {error}")).with_hint(INSTALL)
        }),
        Some(1) => Err(integrity(format!("the metadata of the backup does not open: {}", said.trim()))),
        _ => Err(CliError::failed(format!("`{program} inspect-backup` ended with {}", done.status))
            .with_hint(INSTALL)),
    }
}

/// Compares names and sizes only.
async fn absent_chunks(open: &OpenSnapshot<'_>) -> Result<u64, CliError> {
    let wanted = chunk_list::read(open.repository, &open.snapshot.chunk_list);
    merge_join(wanted, open.repository.list())
        .try_fold(0, |count, (_, (wanted, stored))| {
            ready(Ok(count + u64::from(wanted.is_some() && wanted != stored)))
        })
        .await
}

/// Returns what is wrong with the file. An error is that of the whole server.
async fn read_chunks(
    repository: &Repository,
    file: &v1::SampledFile,
    progress: &Progress,
) -> Result<Option<String>, CliError> {
    let mut hasher = blake3::Hasher::new();
    for chunk in &file.chunks {
        let (key, size) = (ChunkKey::from_slices(&file.realm_id, &chunk.chunk_id)?, chunk.size);
        let sealed = match repository.get(&key).await? {
            Ok(sealed) => sealed,
            Err(fault) => return Ok(Some(fault.error.message)),
        };
        if let Some(secret) = Secret::<32>::from_slice(&chunk.secret) {
            let chunk = chunk.clone();
            match blocking(move || content_of(&chunk, &key.chunk, &secret, &sealed)).await? {
                Ok(plain) => hasher.update(&plain),
                Err(error) => return Ok(Some(format!("chunk {key} does not open: {}", error.message))),
            };
        }
        progress.add_done(size);
    }
    let differs =
        is_whole(file) && !file.content_hash.is_empty() && hasher.finalize() != file.content_hash[..];
    Ok(differs.then(|| "its content does not match its hash".to_owned()))
}

fn content_of(
    chunk: &v1::SampledChunk,
    id: &ChunkId,
    secret: &Secret<32>,
    sealed: &[u8],
) -> Result<Bytes, DfsError> {
    let stored = open(secret, chunk.stored_size(), id, sealed)?;
    let Some(index) = chunk.block_index()? else { return Ok(stored) };
    let without_padding = index.span(0..chunk.size).stored.end as usize;
    expand(&index, 0..chunk.size, &stored[..without_padding])
}
