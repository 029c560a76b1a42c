//! Whether a cluster has all that its last backup has. Positions cannot tell: metadata that went back in time passes the position
//! of the backup again, with other entries. So a backup notes who wrote its last entry, and the next one looks for that in the
//! cluster's lineage.

use dfs_client::v1::{self, HistoryMark, LineageSpan};
use dfs_proto::history::{Standing, UNKNOWN_DIGEST, skipped};
use dfs_types::Position;
use serde::{Deserialize, Serialize};

use super::manifest::Backup;

/// A [`HistoryMark`] as a manifest has it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EntryAuthor {
    index: u64,
    term: u64,
    /// In hex, because not every reader of JSON keeps 64 bits.
    raft_id: String,
    /// After a rollback, the same member may lead the same term again. Its first entry then has another digest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    digest: Option<String>,
}

impl EntryAuthor {
    pub(super) fn at(index: u64, lineage: &[LineageSpan]) -> Option<Self> {
        let mark = HistoryMark::at(index, lineage)?;
        let digest = (mark.digest > UNKNOWN_DIGEST).then(|| format!("{:016x}", mark.digest));
        Some(Self { index, term: mark.term, raft_id: format!("{:016x}", mark.leader), digest })
    }
}

impl Backup {
    /// Of its last entry.
    pub fn mark(&self) -> HistoryMark {
        let number = |hex: &String| u64::from_str_radix(hex, 16).unwrap_or_default();
        match &self.author {
            Some(EntryAuthor { index, term, raft_id, digest }) => HistoryMark {
                index: *index,
                term: *term,
                leader: number(raft_id),
                digest: digest.as_ref().map_or(UNKNOWN_DIGEST, number),
            },
            None => HistoryMark { index: index(self.position), ..Default::default() },
        }
    }
}

fn index(position: u64) -> u64 {
    Position(position).log_index()
}

/// Whether `last` has entries that the cluster has lost, and that no operator has given up by ending a later recovery.
/// `status` is older than `lineage`.
pub(super) fn has_lost_entries(
    last: &Backup,
    lineage: &[LineageSpan],
    status: &v1::ClusterStatusResponse,
) -> bool {
    let mark = last.mark();
    let is_lost = match mark.standing(lineage) {
        Standing::Contained => false,
        Standing::Lost | Standing::Superseded => true,
        // The lineage is too short, or the member runs an older release. Only a recovery gives a reason to doubt.
        Standing::Unknown => {
            let may_lack =
                |open: &v1::OpenRecovery| last.position < open.position && !last.is_source_of(open);
            last.author.is_some() && status.recovery.as_ref().is_some_and(may_lack)
        }
    };
    let is_given_up = status.recovery.is_none()
        && skipped(lineage).any(|gap| mark.index < gap.end && gap.end <= index(status.position));
    is_lost && !is_given_up
}

#[cfg(test)]
mod tests {
    use super::*;

    fn span(term: u64, first: u64, last: u64, digest: u64) -> LineageSpan {
        LineageSpan { term, leader: 7, first, last, digest }
    }

    /// The newer member was given up after the older state had passed the position of the backup, and the schedule replaced it.
    #[test]
    fn a_backup_of_a_lost_history_stays_until_a_recovery_is_ended() {
        let position = Position::new(20, u16::MAX).0;
        let author = EntryAuthor::at(20, &[span(1, 1, 9, 11), span(2, 10, 20, 22)]);
        let last = Backup { position, author, ..Backup::default() };
        let stays = |last: &Backup, later: &[LineageSpan], now, is_open: bool| {
            let recovery = is_open.then(v1::OpenRecovery::default);
            let status = v1::ClusterStatusResponse {
                position: Position::new(now, 0).0,
                recovery,
                ..Default::default()
            };
            has_lost_entries(last, &[&[span(1, 1, 9, 11)], later].concat(), &status)
        };
        assert!(!stays(&last, &[span(2, 10, 25, 22), span(3, 26, 30, 33)], 30, false));
        assert!(
            !stays(&last, &[span(2, 10, 20, 22), span(900, 900, 905, 99)], 905, true),
            "restored from it"
        );
        assert!(!stays(&last, &[span(2, 10, 30, UNKNOWN_DIGEST)], 30, false), "applied by an older release");
        for other in [span(3, 10, 30, 33), span(2, 10, 30, 23), span(2, 10, 15, 22)] {
            let recovered = [other, span(900, 900, 905, 99)];
            assert!(stays(&last, &recovered, 905, true), "{other:?}");
            assert!(stays(&last, &recovered, other.last, false), "the status is from before the recovery");
            assert!(!stays(&last, &recovered, 905, false), "{other:?}");
        }
        assert!(stays(&last, &[span(3, 10, 30, 33)], 30, false), "a rollback that nothing has noticed");
        let older_release = Backup { author: None, ..last.clone() };
        assert!(!stays(&older_release, &[span(3, 10, 30, 33)], 30, false));
        for forgotten in [&[][..], &[span(70, 500, 600, 77)]] {
            let recovery = Some(v1::OpenRecovery { position: Position::new(900, 0).0, ..Default::default() });
            assert!(!has_lost_entries(&last, forgotten, &Default::default()));
            assert!(has_lost_entries(
                &last,
                forgotten,
                &v1::ClusterStatusResponse { recovery, ..Default::default() }
            ));
        }
    }
}
