//! `backup.json` in the folder of a backup: when and of what it was made, and its files.

use dfs_client::v1;
use dfs_types::Position;
use serde::{Deserialize, Serialize};

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Backup {
    pub format: u32,
    pub cluster_id: String,
    /// Drawn when the metadata began. Empty in backups that an older release made.
    #[serde(default)]
    pub founding_id: String,
    /// The id of the master key without which the backup cannot be read.
    pub master_key_id: String,
    /// The same of other keys that it needs too, because the master key was being replaced when it was made.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_master_key_ids: Vec<String>,
    pub taken: String,
    pub member: String,
    /// The metadata server that was asked. The next backup asks it first, because other servers have other files.
    pub address: String,
    pub position: u64,
    /// Of the entry at `position`. Absent in backups of a release before 1.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub author: Option<super::continuity::EntryAuthor>,
    pub user_files: u64,
    pub files: Vec<StateFile>,
    /// Empty in backups that a release before 0.10 made.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub topology: Vec<super::topology::ServerRecord>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StateFile {
    pub name: String,
    pub length: u64,
    /// In hex.
    pub blake3: String,
}

impl Backup {
    pub fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.length).sum()
    }

    /// Whether this backup may take the place of `last`. After all metadata servers were lost, new ones begin with
    /// nothing, under the same cluster id; a backup of those, made by the next run of cron, must not replace the only
    /// copy of everything.
    pub fn may_replace(&self, last: &Backup) -> bool {
        let same_founding = self.founding_id == last.founding_id
            // One of the two was made by an older release.
            || self.founding_id.is_empty()
            || last.founding_id.is_empty();
        self.cluster_id == last.cluster_id && same_founding && self.position >= last.position
    }

    /// Whether this recovery began with the restore of this backup.
    pub fn is_source_of(&self, recovery: &v1::OpenRecovery) -> bool {
        recovery.from_backup
            && Position(self.position).log_index() == Position(recovery.from_position).log_index()
    }

    /// Whether this backup has changes that a recovered cluster lacks, because it goes on from an older state.
    pub fn has_more_than(&self, recovery: &v1::OpenRecovery) -> bool {
        let entry = |position| Position(position).log_index();
        entry(self.position) > entry(recovery.from_position) && self.position < recovery.position
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All metadata servers were lost, new ones were started, and the hourly backup replaced everything by nothing.
    #[test]
    fn a_backup_is_replaced_only_by_what_continues_it() {
        let of = |founding: &str, position| Backup {
            cluster_id: "c".into(),
            founding_id: founding.into(),
            position,
            ..Backup::default()
        };
        let last = of("f", 100);
        assert!(of("f", 100).may_replace(&last) && of("f", 101).may_replace(&last));
        assert!(!of("new", 200).may_replace(&last), "new metadata servers");
        assert!(!of("f", 99).may_replace(&last), "older metadata");
        assert!(of("f", 101).may_replace(&of("", 100)) && !of("f", 99).may_replace(&of("", 100)));
        assert!(!Backup { cluster_id: "d".into(), ..of("f", 101) }.may_replace(&last));
    }

    #[test]
    fn a_backup_can_be_newer_than_the_member_that_was_left() {
        let at = |entry: u64| entry << 16;
        let has_more = |position, from| {
            let recovery = v1::OpenRecovery { from_position: from, position: at(900), ..Default::default() };
            Backup { position, ..Backup::default() }.has_more_than(&recovery)
        };
        assert!(has_more(at(11), at(10)) && !has_more(at(10), at(10)) && !has_more(at(9), at(10)));
        assert!(!has_more(at(10) + 5, at(10)), "the same entry");
        assert!(!has_more(at(901), at(10)), "a backup of the recovered cluster");
    }
}
