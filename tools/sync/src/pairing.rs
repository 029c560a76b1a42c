//! Pairs the two listings of a one-way sync by key, and sets aside what cannot be made equal.

use std::collections::{BTreeMap, BTreeSet};

use tool_kit::address::drop_empty_names;
use tool_kit::batch::Failure;
use tool_kit::{CliError, Reporter};

use crate::baseline::DirectoryEntry;
use crate::directories::ancestors;
use crate::exclude::Excludes;
use crate::names::Spelling;
use crate::plan::{Direction, Pair, RemoteFile};
use crate::sides::FolderScan;
use crate::transfer::Transfers;

/// Both sides, under the keys that are compared.
pub(crate) struct Sides {
    pub pairs: BTreeMap<String, Pair>,
    /// The local ones, with their modes.
    pub directories: BTreeMap<String, u32>,
    pub markers: BTreeMap<String, DirectoryEntry>,
    /// The local renames after which these keys hold.
    pub renames: Vec<(String, String)>,
    /// See [`crate::plan::Rules::unknown`].
    pub unknown: BTreeSet<String>,
    /// What cannot be made equal.
    pub left_out: Vec<Failure>,
}

impl Sides {
    pub fn of(
        transfers: &Transfers<'_>,
        folder: FolderScan,
        mut listed: BTreeMap<String, RemoteFile>,
        mut markers: BTreeMap<String, DirectoryEntry>,
        delete: bool,
    ) -> Self {
        let FolderScan { files, directories, mut skipped, .. } = folder;
        let local = files.keys().chain(directories.keys()).map(String::as_str);
        let remote = listed.keys().chain(markers.keys()).map(String::as_str);
        let mut spelling = Spelling::of(transfers.file_systems, local, remote);
        let mut unknown = BTreeSet::new();
        if transfers.direction == Direction::Upload {
            unknown.extend(skipped.iter().map(|(key, _)| key.clone()));
            spelling.renames.clear();
            // A key that could never be fetched into this folder was not deleted in it.
            let was_here = |key: &str| {
                let is_known =
                    transfers.baseline.get(key).is_some() || transfers.baseline.directory(key).is_some();
                is_known || files.contains_key(key) || directories.contains_key(key)
            };
            spelling.refused.retain(|key, _| delete && !was_here(key));
        } else {
            // A file takes the place of a link. Others stay, though `--delete` would make DST equal to SRC.
            skipped.retain(|(key, _)| delete && !listed.contains_key(key));
            // A file is worth more than an empty directory of its name.
            for key in markers.keys() {
                let clash = ancestors(key).chain([key.as_str()]).find(|above| {
                    above.strip_suffix('/').is_some_and(|name| listed.contains_key(name))
                        && !has_below(&listed, above)
                });
                if let Some(name) = clash {
                    let why =
                        format!("the file {} has the name of this directory", name.trim_end_matches('/'));
                    spelling.refused.insert(key.clone(), why);
                }
            }
        }
        let mut left_out: Vec<Failure> = skipped.into_iter().map(|(_, failure)| failure).collect();
        for (key, why) in &spelling.refused {
            listed.remove(key);
            markers.remove(key);
            let error = CliError::failed(format!("{why}, so it is left alone"));
            left_out.push(Failure::new(transfers.remote.join(key).to_string(), error));
        }
        let mut pairs: BTreeMap<String, Pair> = BTreeMap::new();
        for (key, file) in listed {
            pairs.entry(key).or_default().remote = Some(file);
        }
        for (key, stamp) in spelling.apply(files) {
            pairs.entry(key).or_default().local = Some(stamp);
        }
        let directories = spelling.apply(directories);
        Self { pairs, directories, markers, renames: spelling.renames, unknown, left_out }
    }
}

fn has_below<T>(all: &BTreeMap<String, T>, directory: &str) -> bool {
    all.range(directory.to_owned()..).next().is_some_and(|(key, _)| key.starts_with(directory))
}

/// Names the first file or directory that an upload leaves in the cluster beside one of the other kind.
pub(crate) fn warn_of_clashes(
    transfers: &Transfers<'_>,
    pairs: &BTreeMap<String, Pair>,
    directories: &BTreeMap<String, u32>,
    reporter: &dyn Reporter,
) {
    let clash = pairs.iter().find(|(key, pair)| {
        let directory = format!("{key}/");
        if pair.local.is_some() { has_below(pairs, &directory) } else { directories.contains_key(&directory) }
    });
    if let Some((key, _)) = clash {
        reporter.warning(&format!(
            "{} is both a file and a directory, and a download can hold only one: --delete removes what SRC lacks",
            transfers.destination(key)
        ));
    }
}

/// Lists `a//b` as `a/b`. Returns the key in the cluster of each that was changed.
pub(crate) fn local_names(
    listed: &mut BTreeMap<String, RemoteFile>,
    excludes: &Excludes,
) -> BTreeMap<String, String> {
    let mut all: Vec<(String, RemoteFile)> = std::mem::take(listed).into_iter().collect();
    let former = drop_empty_names(all.iter_mut().map(|(key, _)| key).collect());
    *listed =
        all.into_iter().filter(|(key, _)| !(former.contains_key(key) && excludes.covers(key))).collect();
    former
}
