//! Puts directories, or several files at once.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use dfs_client::{Client, Progress, Source};
use serde_json::json;

use super::{PutArgs, described, naming, notes_folder, readable, resume_file};
use crate::file::address::{Address, key_of, local_name};
use crate::file::batch::{
    Failure, Joined, LARGE_BYTES, PrintReport as _, check_names, longest_call_ms, run_all, share_memory,
};
use crate::file::interrupted;
use crate::file::local_tree::{LocalFile, LocalTree};
use crate::file::not_found::{is_directory, of_bucket};
use crate::progress::Bar;
use crate::{CliError, Context, format};

/// So many empty directories are named. The rest are only counted.
const MAX_NAMED: usize = 5;

/// A file to put, and its address in the cluster.
struct Job {
    source: PathBuf,
    target: Address,
    size: u64,
}

pub(super) async fn put_many(
    args: &PutArgs,
    client: &Client,
    sources: &[OsString],
    target: &Address,
    context: &Context,
) -> Result<(), CliError> {
    // As cp does it: into the directory if it exists (a bucket does), else under this name.
    // Always asked, so that a missing bucket or cluster is reported once and not for each file.
    let there = is_directory(client, target).await.map_err(|error| of_bucket(error, &target.bucket))?;
    let into = there && !args.no_target_directory;
    let (mut jobs, mut failed, mut empty) = (Vec::new(), Vec::new(), Vec::new());
    for source in sources {
        let source = PathBuf::from(source);
        let base = match (local_name(&source), into || sources.len() > 1) {
            (Some(name), true) => match key_of(Path::new(name)) {
                Ok(name) => target.join(&name),
                Err(why) => return Err(CliError::usage(format!("{}: {why}", source.display()))),
            },
            _ => target.clone(),
        };
        if source.is_dir() {
            if !args.recursive {
                return Err(CliError::usage(format!("{} is a directory: use -r", source.display())));
            }
            let (found, not, without_files) = crate::blocking(move || walk(&source, &base)).await?;
            jobs.extend(found);
            failed.extend(not);
            empty.extend(without_files);
        } else {
            readable(&source)?;
            let size = std::fs::metadata(&source)
                .map_err(|error| CliError::io(format_args!("reading {}", source.display()), error))?
                .len();
            jobs.push(Job { source, target: base, size });
        }
    }
    check_names(jobs.iter().map(|job| (job.target.key.as_str(), job.source.display())))?;
    let resumable = !args.no_resume && jobs.iter().any(|job| job.size > LARGE_BYTES);
    let notes = if resumable { notes_folder(&context.output) } else { None };
    if !empty.is_empty() {
        context.output.note(left_out(&empty));
    }
    let progress = Progress::with_total(jobs.iter().map(|job| job.size).sum());
    let bar = Bar::follow(context.output, &progress, Some(jobs.len() as u64));
    // From now on the target is a directory, so the same command would put a copy into it.
    let again = interrupted::words(into || args.no_target_directory || sources.len() > 1, "put");
    let (counted, all) = (progress.clone(), jobs.len());
    context.say_when_interrupted(move || {
        let done = counted.snapshot().files;
        format!("interrupted; {done} of {all} files were put and stay. Run {again} to put them all")
    });
    let notes = notes.as_deref();
    let mut report = run_all(jobs, |job| job.size, |job| put_one(args, client, job, notes, &progress)).await;
    drop(bar);
    report.longest_call_ms = Some(longest_call_ms(client));
    report.failed.extend(failed);
    report.failed.sort_by(|a, b| a.path.cmp(&b.path));
    let sent = progress.all_sent_bytes();
    context.output.result(&Joined { first: &report, second: json!({ "sent_bytes": sent }) }, || {
        let note = if report.done() > 0 { args.cuts.sent_note(sent) } else { String::new() };
        format!("{}{note}", report.summary("put"))
    })?;
    report.outcome(context.output, "put")
}

async fn put_one(
    args: &PutArgs,
    client: &Client,
    job: Job,
    notes: Option<&Path>,
    progress: &Progress,
) -> Result<serde_json::Value, Failure> {
    let client = share_memory(client, job.size);
    let mut options = args.options(&job.target, progress);
    if job.size > LARGE_BYTES {
        options.resume_file = notes.and_then(|folder| resume_file(folder, &client, &job.source, &job.target));
    }
    let done = client.put(&job.target.to_string(), Source::file(&job.source), options).await;
    let done = done
        .map_err(|error| Failure::new(job.source.display().to_string(), naming(&job.target, error.into())))?;
    progress.add_file();
    Ok(described(&job.target, &done))
}

/// Every regular file under `directory`, and the directories in which nothing is. Links and special files are not read. Each
/// is reported as a failure, because a copy that lacks something without a word would be worse.
fn walk(directory: &Path, target: &Address) -> (Vec<Job>, Vec<Failure>, Vec<PathBuf>) {
    let tree = LocalTree::walk(directory, |_, _| false);
    let job =
        |file: LocalFile| Job { target: target.join(&file.key), size: file.meta.len(), source: file.path };
    let failed = tree.skipped.into_iter().map(|skipped| skipped.failure).collect();
    (tree.files.into_iter().map(job).collect(), failed, tree.empty_directories)
}

/// The cluster has no directories, only names of files with slashes.
fn left_out(empty: &[PathBuf]) -> String {
    let names: Vec<_> = empty.iter().take(MAX_NAMED).map(|path| path.display().to_string()).collect();
    let more = match empty.len() - names.len() {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let names = format::printable(&names.join(", "));
    format!("empty directories are left out, because only files are stored: {names}{more}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_becomes_keys() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        std::fs::create_dir_all(root.join("a/b c")).unwrap();
        std::fs::create_dir(root.join("empty")).unwrap();
        for name in ["a/-x", "a/b c/ü", "z"] {
            std::fs::write(root.join(name), name).unwrap();
        }
        std::os::unix::fs::symlink("/etc/passwd", root.join("link")).unwrap();
        let (jobs, failed, empty) = walk(root, &Address::parse("dfs://abc/t").unwrap());
        let keys: Vec<&str> = jobs.iter().map(|job| job.target.key.as_str()).collect();
        assert_eq!(keys, ["t/a/-x", "t/a/b c/ü", "t/z"]);
        assert_eq!((failed.len(), empty), (1, vec![root.join("empty")]));
        let (jobs, ..) = walk(root, &Address::parse("dfs://abc").unwrap());
        assert_eq!(jobs[0].target.key, "a/-x");
    }
}
