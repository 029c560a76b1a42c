//! The files that a folder had at a moment, each under its name of then, for `dfsctl cp --as-of`. The rules of evidence are those
//! of a restore. Unlike a restore, it follows a renamed file, because the copy can have the old name without moving anything.

use std::collections::BTreeMap;

use dfs_client::restore::{Candidate, FeedScope, Gap, shows_a_file_at};
use dfs_client::v1::{FileChange, RestorePoint, list_entry};
use dfs_client::{Client, DfsError, ErrorCode, FileRef, Listing};
use dfs_types::FileId;

use super::address::Address;
use super::batch::{Failure, Report, run_calls};
use super::renames_since::NameHistory;
use crate::CliError;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Extent {
    File,
    Tree,
}

/// A version to copy.
pub(crate) struct SourceVersion {
    /// Its key at that moment, relative to the folder.
    pub name: String,
    /// Where the file is now.
    pub path: String,
    pub version: u64,
}

#[derive(Default)]
pub(crate) struct SourceFiles {
    pub versions: Vec<SourceVersion>,
    /// Names that had a file, or may have had one, whose version cannot be copied.
    pub failed: Vec<Failure>,
    /// The change feed does not reach back so far, so renames and purges are unknown.
    pub is_partial: bool,
}

/// What a name says about the file that it had at the moment.
enum Trace {
    Vacant,
    Unchanged,
    Changed,
    /// The file has left the name with its history.
    Left,
}

impl SourceFiles {
    pub async fn at(
        client: &Client,
        source: &Address,
        extent: Extent,
        point: RestorePoint,
    ) -> Result<Self, CliError> {
        let (prefix, base) = match extent {
            Extent::File => (source.key.clone(), source.file().map(|_| source.path())?),
            Extent::Tree => (source.prefix(), source.folder()),
        };
        let own_scope = FeedScope::new(&source.bucket, &prefix);
        let mut names = heads(client, &own_scope, extent, point).await?;
        // After the listing, so that a file which is renamed meanwhile is in one of the two.
        let mut scope = FeedScope::new(&source.bucket, "");
        let mut history = NameHistory::read(client, &scope, &prefix, point).await?;
        if history.is_partial && history.first_changes.is_empty() {
            // A folder grant does not show the whole bucket's feed.
            scope = own_scope;
            history = NameHistory::read(client, &scope, &prefix, point).await?;
        }
        let path_of = |key: &str| format!("/{}/{key}", source.bucket);
        for (key, change) in history.first_changes {
            names.entry(path_of(&key)).or_default().next_change = Some(change);
        }
        for key in &history.arrivals {
            names.remove(&path_of(key));
        }
        names.retain(|path, _| extent == Extent::Tree || *path == base);

        let mut past = Self { is_partial: history.is_partial, ..Self::default() };
        let (mut changed, mut left) = (Vec::new(), Vec::new());
        for (path, file) in names {
            match trace(&file, point) {
                Trace::Vacant => {}
                Trace::Unchanged => {
                    past.versions.push(version_of(&base, &path, file.head.path, file.head.version));
                }
                Trace::Changed => changed.push((path, file)),
                Trace::Left => left.extend(file.next_change.map(|change| (path, change))),
            }
        }
        let followed = run_calls(left, async |(path, change): (String, FileChange)| {
            let file = follow(client, change, point).await.map_err(|error| failure(&path, error))?;
            Ok((path, file))
        });
        changed.append(&mut past.passed(followed.await));
        past.resolve(client, &base, changed, &scope, point).await?;

        // A rename onto a taken name leaves no version behind, but its content goes on in the target's history.
        let renamed = run_calls(std::mem::take(&mut past.failed), async |failed: Failure| {
            let path = failed.path.trim_start_matches("dfs:/").to_owned();
            let put = path.strip_prefix(&path_of("")).and_then(|key| history.departures.get(key));
            // The first change in a partial feed need not be the first after the moment.
            let put = put.filter(|_| !history.is_partial);
            let Some((Ok(id), version)) = put.map(|put| (FileId::from_slice(&put.file_id), put.version))
            else {
                return Err(failed);
            };
            let found = client.stat(FileRef::from(id).at_version(version)).await.map_err(|_| failed)?;
            Ok(version_of(&base, &path, found.path, version))
        });
        let renamed = past.passed(renamed.await);
        past.versions.extend(renamed);
        past.versions.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(past)
    }

    pub fn is_empty(&self) -> bool {
        self.versions.is_empty() && self.failed.is_empty()
    }

    /// Adds the version that each file had. Each comes with its path of then.
    async fn resolve(
        &mut self,
        client: &Client,
        base: &str,
        files: Vec<(String, Candidate)>,
        scope: &FeedScope,
        point: RestorePoint,
    ) -> Result<(), CliError> {
        let searched = run_calls(files, async |(path, mut file): (String, Candidate)| {
            file.search(client, point).await.map_err(|error| failure(&path, error.into()))?;
            Ok((path, file))
        });
        let (paths, mut files): (Vec<_>, Vec<_>) = self.passed(searched.await).into_iter().unzip();
        scope.add_last_changes(client, point, &mut files).await?;
        let files = paths.into_iter().zip(files).collect();
        let resolved = run_calls(files, async |(path, file): (String, Candidate)| {
            let earlier = file.resolve(client, point).await.map_err(|error| failure(&path, error.into()))?;
            let earlier = earlier.map_err(|gap| failure(&path, gap_error(gap, point)))?;
            Ok(version_of(base, &path, file.head.path, earlier.version))
        });
        let existed = self.passed(resolved.await).into_iter().filter(|file| file.version != 0);
        self.versions.extend(existed);
        Ok(())
    }

    /// Keeps the failures of a step.
    fn passed<T>(&mut self, mut step: Report<T>) -> Vec<T> {
        self.failed.append(&mut step.failed);
        step.files
    }
}

/// Each name that has a history, by its path.
async fn heads(
    client: &Client,
    scope: &FeedScope,
    extent: Extent,
    point: RestorePoint,
) -> Result<BTreeMap<String, Candidate>, DfsError> {
    let mut listing = Listing::under(&scope.bucket, &scope.prefix);
    listing.include_deleted = true;
    listing.limit = u32::from(extent == Extent::File);
    let mut names = BTreeMap::new();
    loop {
        let page = client.list_with_earlier(listing.clone(), Some(point)).await?;
        let mut earlier: BTreeMap<_, _> =
            page.earlier.into_iter().map(|one| (one.path.clone(), one)).collect();
        for entry in page.entries {
            let Some(list_entry::Kind::File(head)) = entry.kind else { continue };
            let earlier = earlier.remove(&head.path);
            names.insert(head.path.clone(), Candidate { head, earlier, ..Candidate::default() });
        }
        if page.next_cursor.is_empty() || (extent == Extent::File && !names.is_empty()) {
            return Ok(names);
        }
        listing.cursor = page.next_cursor;
    }
}

/// A name without a history has an empty head.
fn trace(file: &Candidate, point: RestorePoint) -> Trace {
    match &file.next_change {
        Some(change) if change.file_id != file.head.file_id => {
            if shows_a_file_at(change, point.as_of_unix_ms()) { Trace::Left } else { Trace::Vacant }
        }
        Some(_) if file.was_moved_here() => Trace::Vacant,
        Some(_) => Trace::Changed,
        None if point.concerns(&file.head) => Trace::Changed,
        None if file.head.deleted => Trace::Vacant,
        None => Trace::Unchanged,
    }
}

/// Finds a file under its present name.
async fn follow(client: &Client, change: FileChange, point: RestorePoint) -> Result<Candidate, CliError> {
    match client.stat(FileId::from_slice(&change.file_id)?).await {
        Ok(head) => Ok(Candidate { head, next_change: Some(change), ..Candidate::default() }),
        Err(error) if matches!(error.code, ErrorCode::NotFound | ErrorCode::PermissionDenied) => {
            Err(gap_error(Gap::FileGone, point))
        }
        Err(error) => Err(error.into()),
    }
}

fn version_of(base: &str, path_then: &str, path: String, version: u64) -> SourceVersion {
    SourceVersion { name: path_then.strip_prefix(base).unwrap_or(path_then).to_owned(), path, version }
}

fn gap_error(gap: Gap, point: RestorePoint) -> CliError {
    let hint =
        "`dfsctl stat --versions` shows the versions that are kept, and `dfsctl cp --version` copies one";
    CliError::from(DfsError::new(ErrorCode::NotFound, gap.message(point))).with_hint(hint)
}

fn failure(path: &str, error: CliError) -> Failure {
    Failure::new(format!("dfs:/{path}"), error)
}
