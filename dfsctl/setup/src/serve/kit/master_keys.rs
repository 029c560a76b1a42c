//! Keeps the master key files of the disks in step. Each gets the keys that are in use or newer, and none loses a key.
//!
//! Two disks can have different keys as one generation. The key that the metadata or a backup needs then stays, and the other
//! becomes a comment in its file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use chunk_format::keys::{Master, Masters, master_line};
use dfs_types::ids::hex;
use zeroize::Zeroizing;

use super::MASTER_KEY;
use crate::dev::conflict;
use crate::pki::kit::SET_ASIDE;
use crate::serve::backup_keys::{needed_by_member, needed_keys};
use crate::{CliError, text_file};

/// The file of one kit. The kit of a disk lies beside the folders `member` and `backup`.
struct KeyFile {
    kit: PathBuf,
    text: Zeroizing<String>,
    masters: Masters,
}

/// The keys of all files. Empty with a command.
#[derive(Default)]
pub(super) struct MasterKeys {
    files: Vec<KeyFile>,
    by_generation: BTreeMap<u32, Master>,
    /// Older generations do not spread, so that `dfsctl key prune` lasts.
    oldest_in_use: u32,
    /// The folders of members, and the ids that each needs.
    members: Vec<(PathBuf, Vec<String>)>,
}

/// What a file must become.
pub(super) struct Update {
    pub text: Zeroizing<String>,
    /// The generations of which it had another key.
    pub set_aside: Vec<u32>,
}

fn id(master: &Master) -> String {
    hex(&master.id())
}

fn needed_by_backup(kit: &Path) -> Vec<String> {
    needed_keys(&kit.with_file_name("backup")).unwrap_or_default()
}

impl KeyFile {
    fn parse(kit: &Path, text: Zeroizing<String>) -> Result<Self, CliError> {
        let masters = Masters::parse(&text)
            .map_err(|error| CliError::failed(format!("{}: {error}", kit.join(MASTER_KEY).display())))?;
        Ok(Self { kit: kit.to_owned(), text, masters })
    }
}

impl MasterKeys {
    pub fn read(kit: &Path) -> Result<Self, CliError> {
        Self::parse(kit, text_file::read(&kit.join(MASTER_KEY))?)
    }

    pub fn parse(kit: &Path, text: Zeroizing<String>) -> Result<Self, CliError> {
        let file = KeyFile::parse(kit, text)?;
        let by_generation = file.masters.iter().map(|master| (master.generation, master.clone())).collect();
        Ok(Self { files: vec![file], by_generation, ..Self::default() })
    }

    pub fn merge(copies: impl IntoIterator<Item = Self>) -> Self {
        let files: Vec<_> = copies.into_iter().flat_map(|copy| copy.files).collect();
        let folders = files.iter().map(|file| file.kit.with_file_name("member"));
        let members: Vec<_> = folders.map(|dir| (dir.clone(), needed_by_member(&dir))).collect();
        let all = || files.iter().flat_map(|file| file.masters.iter());
        let oldest_of = |ids: &[String]| {
            all().filter(|master| ids.contains(&id(master))).map(|master| master.generation).min()
        };
        let backups = std::cell::LazyCell::new(|| -> Vec<_> {
            files.iter().flat_map(|file| needed_by_backup(&file.kit)).collect()
        });
        let mut by_generation = BTreeMap::<u32, Master>::new();
        // Among keys that nothing needs, that of a member's disk stays: a rotation may just be taking it.
        let has_member = |index: &usize| !members[*index].1.is_empty();
        let (first, rest): (Vec<_>, Vec<_>) = (0..files.len()).partition(has_member);
        let rank = |master: &Master| {
            (members.iter().any(|(_, ids)| ids.contains(&id(master))), backups.contains(&id(master)))
        };
        for master in first.into_iter().chain(rest).flat_map(|index| files[index].masters.iter()) {
            let chosen = by_generation.entry(master.generation).or_insert_with(|| master.clone());
            if chosen.id() != master.id() && rank(master) > rank(chosen) {
                *chosen = master.clone();
            }
        }
        // The folder of a removed member is behind the others.
        let oldest_in_use = members.iter().filter_map(|(_, ids)| oldest_of(ids)).max();
        let oldest_in_use = oldest_in_use.or_else(|| oldest_of(&backups)).unwrap_or(u32::MAX);
        drop(backups);
        Self { files, by_generation, oldest_in_use, members }
    }

    pub fn newest_id(&self) -> Option<String> {
        self.by_generation.values().next_back().map(id)
    }

    pub fn has_line(&self, line: &str) -> bool {
        self.files.iter().any(|file| file.text.contains(line.trim()))
    }

    pub fn equals(&self, other: &Self) -> bool {
        self.files.iter().map(|file| &file.text).eq(other.files.iter().map(|file| &file.text))
    }

    /// For the file in `kit`, which has the text `own`. None with a command.
    pub fn update(&self, kit: &Path, own: Option<Zeroizing<String>>) -> Result<Option<Update>, CliError> {
        let Some(newest) = self.files.iter().max_by_key(|file| file.masters.newest().generation) else {
            return Ok(None);
        };
        let is_new = own.is_none();
        let own = KeyFile::parse(kit, own.unwrap_or_else(|| newest.text.clone()))
            .map_err(|error| error.with_hint("move that file away, and it is written anew"))?;
        let (mut update, backup) = (Update { text: own.text, set_aside: Vec::new() }, needed_by_backup(kit));
        for (&generation, master) in &self.by_generation {
            let is_wanted = generation >= self.oldest_in_use
                || generation > own.masters.newest().generation
                || generation == newest.masters.newest().generation
                || backup.contains(&id(master));
            let other = own.masters.get(generation).ok();
            if !is_wanted || other.is_some_and(|other| other.id() == master.id()) {
                continue;
            }
            if let Some(other) = other.filter(|_| !is_new) {
                self.must_not_be_needed(other, kit, &backup)?;
                update.set_aside.push(generation);
            }
            update.text = with_key(&update.text, master);
        }
        if is_new {
            update.text = without_set_aside(&update.text);
        }
        Ok(Some(update))
    }

    fn must_not_be_needed(&self, master: &Master, kit: &Path, backup: &[String]) -> Result<(), CliError> {
        let member = self.members.iter().find(|(_, ids)| ids.contains(&id(master)));
        let backup = backup.contains(&id(master)).then(|| kit.with_file_name("backup"));
        let Some(folder) = member.map(|(folder, _)| folder.clone()).or(backup) else { return Ok(()) };
        Err(conflict(format!(
            "{} has another key as generation {} than another disk, and {} needs that key",
            kit.join(MASTER_KEY).display(),
            master.generation,
            folder.display()
        ))
        .with_hint(
            "this disk gets no keys and no backups meanwhile. Compare `dfsctl key ls FILE` with `dfsctl key status`. Move the \
             outdated folder off the disks together with a copy of its disk's master.key, and restart",
        ))
    }
}

fn without_set_aside(text: &str) -> Zeroizing<String> {
    let mut new = Zeroizing::new(String::with_capacity(text.len()));
    new.extend(text.split_inclusive('\n').filter(|line| !line.starts_with(SET_ASIDE)));
    new
}

/// In the order of generations. Another key of that generation becomes a comment.
fn with_key(text: &str, master: &Master) -> Zeroizing<String> {
    let line = master_line(master.generation, &master.secret);
    let mut new = Zeroizing::new(String::with_capacity(text.len() + line.len() + SET_ASIDE.len() + 2));
    let mut pending = Some(line.as_str());
    for old in text.trim_end().lines() {
        let generation = old.trim().split_once(':').and_then(|(number, _)| number.parse::<u32>().ok());
        if let Some(line) = pending.take_if(|_| generation >= Some(master.generation)) {
            new.extend([line, "\n"]);
        }
        new.extend([if generation == Some(master.generation) { SET_ASIDE } else { "" }, old, "\n"]);
    }
    new.extend(pending.into_iter().flat_map(|line| [line, "\n"]));
    new
}
