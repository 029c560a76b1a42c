//! Fetches the files of the metadata's state from a metadata server, for a backup into a folder or to S3.

use std::collections::BTreeSet;

use dfs_client::{Client, DfsError, ErrorCode, Progress, v1};
use dfs_types::Position;
use dfs_types::ids::hex;

use super::continuity::{EntryAuthor, has_lost_entries};
use super::manifest::{Backup, StateFile};
use tool_kit::batch::files;
use tool_kit::{CliError, Exit, Reporter, format};

/// Where the files go. One that is dropped before `keep` does not count.
pub trait StateSink {
    type File;
    fn begin(&mut self, hash: &[u8]) -> Result<Self::File, CliError>;
    fn write(&mut self, file: &mut Self::File, data: &[u8]) -> impl Future<Output = Result<(), CliError>>;
    fn keep(&mut self, file: Self::File) -> impl Future<Output = Result<(), CliError>>;
}

/// Gives `sink` the files whose hashes are not in `have`, if the cluster continues `last`, the backup in `target`.
/// Returns what the new backup consists of, and how many bytes came.
pub async fn fetch_state(
    client: &Client,
    sink: &mut impl StateSink,
    target: &str,
    last: Option<&Backup>,
    have: &[[u8; 32]],
    reporter: &dyn Reporter,
) -> Result<(Backup, u64), CliError> {
    let status = client.status().await?;
    // The lineage judges a backup that has an author. Positions alone refuse one that was made and restored within one recovery.
    if let (Some(last), Some(recovery)) = (&last, &status.recovery)
        && last.author.is_none()
        && last.has_more_than(recovery)
    {
        return Err(not_continued(target, last));
    }
    let mut addresses = client.metadata_servers();
    if let Some(last) = &last {
        // The sort is stable, so the others keep their order.
        addresses.sort_by_key(|address| *address != last.address);
    }
    let progress = Progress::new();
    let bar = reporter.follow(&progress, None);
    let admit = |backup: &Backup, lineage: &[v1::LineageSpan]| match last {
        Some(last) if !backup.may_replace(last) || has_lost_entries(last, lineage, &status) => {
            Err(not_continued(target, last))
        }
        _ => Ok(()),
    };
    let mut failed = None;
    for address in addresses {
        match fetch(client, sink, &address, status.position, have, &progress, &admit).await {
            Ok((backup, fetched)) => {
                drop(bar);
                return Ok((Backup { topology: super::topology::of_cluster(&status), ..backup }, fetched));
            }
            // Another server may have a better disk, or newer data.
            Err(Failed::Server(error)) if may_pass(error.code) => failed = Some(CliError::from(error)),
            Err(Failed::Server(error)) => return Err(error.into()),
            Err(Failed::Here(error)) => return Err(error),
        }
    }
    Err(failed.unwrap_or_else(|| CliError::failed("no metadata server is configured")))
}

/// Why no backup came.
enum Failed {
    Server(DfsError),
    /// What the server sent is wrong, or it cannot be written here. Another server would not help.
    Here(CliError),
}

impl From<DfsError> for Failed {
    fn from(error: DfsError) -> Self {
        Self::Server(error)
    }
}

impl From<CliError> for Failed {
    fn from(error: CliError) -> Self {
        Self::Here(error)
    }
}

/// Whether another metadata server may do better.
fn may_pass(code: ErrorCode) -> bool {
    Exit::from(code) == Exit::Unavailable || code == ErrorCode::Io
}

pub(super) fn not_continued(dir: &str, last: &Backup) -> CliError {
    let files = files(last.user_files);
    let message = format!(
        "{dir} has a backup of {files} as of {}, and this cluster does not continue it: it is another cluster, or \
         its metadata is new or older. The backup was not changed",
        last.taken
    );
    CliError { exit: Exit::Conflict, ..CliError::failed(message) }.with_hint(format!(
        "to bring the backup back: `dfsctl cluster restore {dir}`; to back up this cluster, name another folder, or move that backup aside"
    ))
}

/// Takes the files that are missing. Returns what the backup consists of, and how many bytes came. `admit` sees
/// the head before any file is stored.
async fn fetch(
    client: &Client,
    sink: &mut impl StateSink,
    address: &str,
    position: u64,
    have: &[[u8; 32]],
    progress: &Progress,
    admit: &impl Fn(&Backup, &[v1::LineageSpan]) -> Result<(), CliError>,
) -> Result<(Backup, u64), Failed> {
    let known = have.iter().map(|hash| bytes::Bytes::copy_from_slice(hash)).collect();
    let mut parts = client.backup(address, position, known).await?;
    let broken =
        |what: &str| CliError::from(DfsError::new(ErrorCode::Integrity, format!("{address}: {what}")));
    let mut backup = Backup { format: 1, address: address.to_owned(), ..Backup::default() };
    let mut seen: BTreeSet<String> = have.iter().map(|hash| hex(hash)).collect();
    let (mut open, mut fetched, mut total): (Option<Incoming<_>>, u64, Option<u64>) = (None, 0, None);
    loop {
        let message = parts.message().await.map_err(|status| dfs_proto::status::from_status(&status))?;
        let part = message
            .map(|message| message.part.ok_or_else(|| broken("it sent an empty message")))
            .transpose()?;
        if let Some(v1::backup_part::Part::Data(data)) = &part {
            let file = open.as_mut().ok_or_else(|| broken("it sent bytes that belong to no file"))?;
            if file.hasher.update(data).count() > file.announced.length {
                return Err(broken("it sent more bytes than the file has").into());
            }
            sink.write(&mut file.file, data).await?;
            progress.add_done(data.len() as u64);
            fetched += data.len() as u64;
            continue;
        }
        if let Some(file) = open.take() {
            if !file.is_whole() {
                return Err(broken("a file was damaged on the way").into());
            }
            sink.keep(file.file).await?;
        }
        match part {
            Some(v1::backup_part::Part::Head(head)) => {
                progress.add_total(head.total_bytes);
                total = Some(head.total_bytes);
                backup.cluster_id = format::id(&head.cluster_id);
                backup.founding_id = hex(&head.founding_id);
                backup.master_key_id = hex(&head.master_key_id);
                backup.other_master_key_ids = head.other_master_key_ids.iter().map(|id| hex(id)).collect();
                backup.taken = format::time(head.unix_ms);
                backup.member = head.member;
                backup.position = head.position;
                backup.user_files = head.files;
                let lineage = head.lineage.unwrap_or_default().spans;
                backup.author = EntryAuthor::at(Position(head.position).log_index(), &lineage);
                admit(&backup, &lineage)?;
            }
            Some(v1::backup_part::Part::File(file)) => {
                let hash = hex(&file.blake3);
                backup.files.push(StateFile {
                    name: file.name.clone(),
                    length: file.length,
                    blake3: hash.clone(),
                });
                match file.omitted {
                    true if !seen.contains(&hash) => {
                        return Err(broken("it left out a file that this backup does not have yet").into());
                    }
                    true => progress.add_done(file.length),
                    false => {
                        open = Some(Incoming {
                            file: sink.begin(&file.blake3)?,
                            hasher: blake3::Hasher::new(),
                            announced: file,
                        })
                    }
                }
                seen.insert(hash);
            }
            _ => break,
        }
    }
    if total != Some(backup.bytes()) || backup.files.is_empty() {
        return Err(broken("it stopped before the backup was complete").into());
    }
    Ok((backup, fetched))
}

/// A file that is being received.
struct Incoming<F> {
    file: F,
    hasher: blake3::Hasher,
    announced: v1::BackupFile,
}

impl<F> Incoming<F> {
    fn is_whole(&self) -> bool {
        self.hasher.count() == self.announced.length && self.hasher.finalize() == self.announced.blake3[..]
    }
}
