//! `dfsctl cluster fsck`: asks the metadata service how many copies the chunks of all files have, with old versions. It
//! only reads, because the cluster repairs itself. The service answers part by part, and only the worst versions are
//! remembered here, so a large cluster takes more time but not more memory.

mod verify;

use std::collections::BTreeSet;

use dfs_client::{Client, ErrorCode, Progress, v1};
use serde_json::{Value, json};

use crate::node::liveness::{settled_status, unconfirmed};
use crate::node::missing_chunks;
use crate::progress::Bar;
use crate::{CliError, Context, Exit, format, table};
use tool_kit::address::Address;
use tool_kit::batch::files;
use verify::Verification;

/// So many versions are listed at the end. More are only counted.
const MOST_LISTED: usize = 10_000;

/// Check how many copies every file has. The exit code is 1 if some are missing, and 7 if content is lost
///
/// Looks at all versions that are kept, also those of deleted and overwritten files. It first waits up to 30 s for
/// chunk servers that are neither heard nor down, or not counted yet after a restore. If any is left, the exit code is 1.
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl cluster fsck\n  dfsctl cluster fsck photos\n  dfsctl cluster fsck --verify photos\n  dfsctl cluster fsck --output json | jq -r '.files[].path'"
)]
pub(crate) struct FsckArgs {
    /// Check only these buckets [default: all that you may see]
    #[arg(value_name = "BUCKET", value_delimiter = ',', value_parser = crate::flag_values::bucket)]
    buckets: Vec<String>,
    /// Also have the chunk servers read and hash every copy now, as fast as their disks allow (administrators only)
    #[arg(long)]
    verify: bool,
}

/// What was found.
#[derive(Default)]
struct Census {
    files: u64,
    versions: u64,
    bytes: u64,
    chunks: u64,
    files_lacking: u64,
    files_lost: u64,
    /// The versions that lack most, worst first.
    worst: BTreeSet<Lacking>,
    is_partial: bool,
    /// Versions that could not be checked, because the metadata is inconsistent, and the first of them.
    versions_unchecked: u64,
    unchecked: Vec<v1::UncheckedVersion>,
    last: Option<Last>,
    /// Nodes whose copies were counted on no evidence. None: the caller may not ask.
    nodes_unconfirmed: Option<Vec<String>>,
}

/// The last version that lacked copies. The next one may be of the same file, or another part of the same version.
struct Last {
    file_id: bytes::Bytes,
    lost: bool,
    listed: Lacking,
}

/// A version with a chunk that lacks copies, and the worst such chunk. Ordered by need.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Lacking {
    present: u32,
    path: String,
    version: u64,
    index: u32,
    wanted: u32,
    chunk_id: String,
}

pub async fn run(args: FsckArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    let mut census = count(&client, &args.buckets, context).await?;
    let mut verification = None;
    if args.verify {
        verification = Some(verify::run(&client, &args.buckets, census.bytes, census.files, context).await?);
        // The first count gave the totals for the progress line, and may be hours old.
        census = count(&client, &args.buckets, context).await?;
    }
    let status = client.status().await;
    report(&census, verification.as_ref(), status.ok().as_ref(), context)
}

async fn count(client: &Client, buckets: &[String], context: &Context) -> Result<Census, CliError> {
    let nodes_unconfirmed = match settled_status(client, unconfirmed, context.output).await {
        Ok(status) => Some(unconfirmed(&status).into_iter().map(str::to_owned).collect()),
        Err(error) if error.code == ErrorCode::PermissionDenied => None,
        Err(error) => return Err(error.into()),
    };
    let progress = Progress::new();
    let _bar = Bar::follow(context.output, &progress, Some(0));
    let mut census = Census { nodes_unconfirmed, ..Census::default() };
    let mut cursor = String::new();
    loop {
        let part = client.check_copies(buckets, &cursor).await?;
        progress.add_done(part.bytes);
        (0..part.files).for_each(|_| progress.add_file());
        cursor.clone_from(&part.next_cursor);
        census.add(part);
        if cursor.is_empty() {
            return Ok(census);
        }
    }
}

impl Census {
    fn unconfirmed_names(&self) -> Option<String> {
        let names: Vec<&str> = self.nodes_unconfirmed.iter().flatten().map(String::as_str).collect();
        (!names.is_empty()).then(|| cluster_health::text::names(&names))
    }

    fn add(&mut self, part: v1::CheckCopiesResponse) {
        self.files += part.files;
        self.versions += part.versions;
        self.bytes += part.bytes;
        self.chunks += part.chunks;
        for info in part.lacking {
            self.add_lacking(info);
        }
        self.versions_unchecked += part.unchecked.len() as u64;
        let room = MOST_LISTED - self.unchecked.len();
        self.unchecked.extend(part.unchecked.into_iter().take(room));
    }

    fn add_lacking(&mut self, info: v1::FileInfo) {
        let worst = info.worst_chunk.unwrap_or_default();
        let found = Lacking {
            present: worst.present,
            path: Address::parse(&info.path).map_or(info.path, |address| address.to_string()),
            version: info.version,
            index: worst.index,
            wanted: worst.wanted,
            chunk_id: dfs_types::ids::hex(&worst.chunk_id),
        };
        let mut lost = found.present == 0;
        match self.last.take().filter(|last| last.file_id == info.file_id) {
            None => {
                self.files_lacking += 1;
                self.files_lost += u64::from(lost);
            }
            Some(last) => {
                self.files_lost += u64::from(lost && !last.lost);
                lost |= last.lost;
                if last.listed.version == found.version {
                    // More chunks of the same version: one line for both parts.
                    if last.listed.present <= found.present {
                        self.last = Some(last);
                        return;
                    }
                    self.worst.remove(&last.listed);
                }
            }
        }
        self.last = Some(Last { file_id: info.file_id, lost, listed: found.clone() });
        self.worst.insert(found);
        if self.worst.len() > MOST_LISTED {
            self.worst.pop_last();
            self.is_partial = true;
        }
    }
}

fn report(
    census: &Census,
    verification: Option<&Verification>,
    status: Option<&v1::ClusterStatusResponse>,
    context: &Context,
) -> Result<(), CliError> {
    let value = json!({
        "files_checked": census.files,
        "versions_checked": census.versions,
        "bytes": census.bytes,
        "chunk_references": census.chunks,
        "files_lacking_copies": census.files_lacking,
        "files_lost": census.files_lost,
        "deficits": status.map(|status| status.deficits),
        "trash_chunks": status.map(|status| status.trash_chunks),
        "pending_purges": status.map(|status| status.pending_purges),
        "files": census.worst.iter().map(file_json).collect::<Vec<_>>(),
        "files_partial": census.is_partial,
        "versions_unchecked": census.versions_unchecked,
        "unchecked": census.unchecked.iter().map(unchecked_json).collect::<Vec<_>>(),
        "nodes_unconfirmed": census.nodes_unconfirmed,
        "verification": verification.map(Verification::json),
    });
    context.output.result(&value, || match verification {
        Some(verification) => format!("{}\n{}", verification.text(), text(census, status)),
        None => text(census, status),
    })?;
    match (verdict(census, status), verification.map_or(Ok(()), Verification::verdict)) {
        (Err(counted), _) if counted.exit == Exit::Integrity => Err(counted),
        (counted, verified) => verified.and(counted),
    }
}

fn verdict(census: &Census, status: Option<&v1::ClusterStatusResponse>) -> Result<(), CliError> {
    let (exit, code, message) = match (census.files_lost, census.files_lacking) {
        (0, _) if census.versions_unchecked > 0 => {
            return Err(CliError {
                exit: Exit::Integrity,
                code: "inconsistent",
                message: format!("{} versions could not be checked", census.versions_unchecked),
                hint: Some("`dfsctl explain inconsistent` says what to do".to_owned()),
                advice: None,
            });
        }
        (0, 0) if waiting(status).is_empty() => {
            let Some(names) = census.unconfirmed_names() else { return Ok(()) };
            return Err(CliError::failed(format!("the copies on {names} are not confirmed, so files may lack some"))
                .with_hint(
                    "start those that do not run, and ask again. After a restore, `dfsctl cluster status` says how many \
                     chunk servers are counted",
                ));
        }
        // The copies are still listed, so no file seems to lack any.
        (0, 0) => (
            Exit::Failed,
            "copies_missing",
            "chunk servers lack chunks that still count as copies, so files may lack some".to_owned(),
        ),
        (0, lacking) => {
            (Exit::Failed, "copies_missing", format!("{lacking} of {} files lack copies", census.files))
        }
        (lost, _) => (
            Exit::Integrity,
            "content_lost",
            format!("{lost} of {} files have a chunk without any copy on a live node", census.files),
        ),
    };
    Err(CliError { exit, code, message, hint: Some(hint(status)), advice: None })
}

/// A line for each chunk server that lacks so many chunks that the cluster waits for an operator.
fn waiting(status: Option<&v1::ClusterStatusResponse>) -> Vec<String> {
    let nodes = status.map_or(&[][..], |status| &status.nodes[..]);
    nodes.iter().filter_map(missing_chunks).collect()
}

/// A loss that waits for an operator comes first, because the right disk may have the last copies.
fn hint(status: Option<&v1::ClusterStatusResponse>) -> String {
    let waits = waiting(status);
    if waits.is_empty() {
        "`dfsctl node ls` shows which chunk servers are down; the cluster makes missing copies by itself"
            .into()
    } else {
        waits.join("\n  ")
    }
}

fn file_json(file: &Lacking) -> Value {
    json!({
        "path": file.path,
        "version": file.version,
        "present": file.present,
        "wanted": file.wanted,
        "chunk_index": file.index,
        "chunk_id": file.chunk_id,
    })
}

fn unchecked_json(version: &v1::UncheckedVersion) -> Value {
    json!({
        "path": version.path,
        "file_id": dfs_types::ids::hex(&version.file_id),
        "version": version.version,
        "reason": version.reason,
    })
}

fn text(census: &Census, status: Option<&v1::ClusterStatusResponse>) -> String {
    let mut lines = vec![format!(
        "checked  {} in {} versions, {}, {} chunks; {} lack copies, {} lost",
        files(census.files),
        census.versions,
        format::size(census.bytes),
        census.chunks,
        census.files_lacking,
        census.files_lost,
    )];
    if let Some(status) = status {
        lines.push(format!(
            "cluster  {} chunks lack copies; {} are in the trash; {} copies are being deleted",
            status.deficits, status.trash_chunks, status.pending_purges
        ));
    }
    if let Some(names) = census.unconfirmed_names() {
        lines.push(format!("unknown  the copies on {names} are counted as present, but are not confirmed"));
    } else if census.nodes_unconfirmed.is_none() {
        lines.push("unknown  whether the chunk servers answer: this credential may not ask".to_owned());
    }
    if !census.worst.is_empty() {
        let header = ["COPIES", "CHUNK", "VERSION", "FILE"];
        let rows = census.worst.iter().map(|file| {
            let copies = format!("{} of {}", file.present, file.wanted);
            [copies, file.index.to_string(), file.version.to_string(), format::printable(&file.path)]
        });
        lines.push(format!("\n{}", table::table(header, &["CHUNK", "VERSION"], rows)));
    }
    if census.is_partial {
        lines.push(format!("and more: only the worst {MOST_LISTED} versions are listed"));
    }
    if !census.unchecked.is_empty() {
        let rows = census.unchecked.iter().map(|version| {
            let file = match version.path.as_str() {
                "" => format!("file {}", dfs_types::ids::hex(&version.file_id)),
                path => format::printable(path),
            };
            [version.version.to_string(), file, version.reason.clone()]
        });
        let table = table::table(["VERSION", "FILE", "REASON"], &["VERSION"], rows);
        lines.push(format!("\n{} versions could not be checked:\n{table}", census.versions_unchecked));
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lacking(file: u8, version: u64, index: u32, present: u32) -> v1::FileInfo {
        let worst = v1::ChunkLocations { index, present, wanted: 3, ..Default::default() };
        v1::FileInfo {
            file_id: vec![file; 16].into(),
            path: format!("/photos/{file}"),
            version,
            worst_chunk: Some(worst),
            ..Default::default()
        }
    }

    #[test]
    fn parts_of_one_version_are_one_line_and_versions_of_one_file_one_file() {
        let mut census = Census::default();
        let parts = [
            vec![lacking(1, 9, 5, 2)],
            vec![lacking(1, 9, 2000, 0), lacking(1, 8, 0, 0), lacking(2, 7, 0, 1)],
            vec![lacking(2, 7, 3000, 2), lacking(3, 6, 1, 2)],
        ];
        for part in parts {
            census.add(v1::CheckCopiesResponse { lacking: part, ..Default::default() });
        }
        let shown: Vec<_> =
            census.worst.iter().map(|found| (found.version, found.index, found.present)).collect();
        assert_eq!(shown, [(8, 0, 0), (9, 2000, 0), (7, 0, 1), (6, 1, 2)]);
        assert_eq!((census.files_lacking, census.files_lost), (3, 1));
    }

    /// `fsck` said that the cluster makes the copies by itself, although the cluster waited for an operator.
    #[test]
    fn what_waits_for_an_operator_is_named() {
        let lacks = |held| v1::NodeInfo {
            node_id: "n1".into(),
            absent_chunks: 40,
            absence_held: held,
            ..Default::default()
        };
        let status = |held| v1::ClusterStatusResponse { nodes: vec![lacks(held)], ..Default::default() };
        assert!(hint(Some(&status(false))).contains("by itself"));
        let says = hint(Some(&status(true)));
        assert!(
            says.contains("40 of its chunks") && says.contains("`dfsctl node confirm-loss n1`"),
            "{says}"
        );
        assert_eq!(crate::node::listed(&status(true).nodes).lines().last(), Some(says.as_str()));
        // It also said that all is well, because the missing copies are still listed.
        let census = Census::default();
        assert!(verdict(&census, Some(&status(false))).is_ok() && verdict(&census, None).is_ok());
        let error = verdict(&census, Some(&status(true))).unwrap_err();
        assert_eq!((error.exit, error.hint), (Exit::Failed, Some(says)));
    }

    /// Just after a restore, `fsck` said "0 lost" and exited with 0, although every chunk server was gone.
    #[test]
    fn copies_that_no_node_has_confirmed_are_named() {
        let census = Census { nodes_unconfirmed: Some(vec!["n1".into(), "n2".into()]), ..Census::default() };
        let error = verdict(&census, None).unwrap_err();
        assert!(error.exit == Exit::Failed && error.message.contains("n1, n2"), "{error:?}");
        let lacking = Census { files_lacking: 1, ..census };
        assert!(text(&lacking, None).contains("the copies on n1, n2"));
    }

    #[test]
    fn only_the_worst_are_kept() {
        let mut census = Census::default();
        for version in 0..MOST_LISTED as u64 + 100 {
            let info = v1::FileInfo {
                file_id: version.to_be_bytes().to_vec().into(),
                ..lacking(1, version, 0, u32::from(version >= 50))
            };
            census.add_lacking(info);
        }
        assert_eq!((census.worst.len(), census.is_partial), (MOST_LISTED, true));
        assert_eq!(census.worst.iter().filter(|found| found.present == 0).count(), 50);
        assert_eq!((census.files_lacking, census.files_lost), (MOST_LISTED as u64 + 100, 50));
    }
}
