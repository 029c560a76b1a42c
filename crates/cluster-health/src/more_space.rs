//! The advice for full disks: more disks, or fewer copies at a stated price. Findings and the error of a refused put share it.

use std::collections::BTreeSet;

use dfs_proto::v1;

use crate::{Remedy, Step, storable, text};

/// The default gives a file one copy for each disk, up to so many.
const AUTOMATIC_COPIES: u32 = 3;
const BALANCE: &str = "`dfsctl cluster balance --now`";

/// What the ways to more space depend on.
pub struct SpaceOptions {
    pub default_policy: v1::Policy,
    pub is_default_chosen: bool,
    /// Of any bucket. If it is above the default's copies, that bucket has more of them.
    pub highest_min_ack: u32,
    pub nodes: usize,
    pub domains: usize,
    /// Otherwise fewer copies could delete those on the disks that come back, or leave the last one on a failing disk.
    pub are_all_sound: bool,
}

/// Whether the next disk gets a further copy of each file, and so adds no space.
pub fn do_copies_rise(default_policy: &v1::Policy, is_chosen: bool) -> bool {
    !is_chosen && default_policy.target < AUTOMATIC_COPIES
}

impl SpaceOptions {
    /// The safe way comes first. `add_disk` is the step for one disk.
    pub fn steps(&self, add_disk: Step) -> Vec<Step> {
        let policy = &self.default_policy;
        let rises = do_copies_rise(policy, self.is_default_chosen);
        let pieces = policy.erasure().map_or(policy.target as usize, |code| code.shards());
        let how_many = if rises {
            let disks = (AUTOMATIC_COPIES as usize + 1).saturating_sub(self.nodes).max(2);
            Some(format!(
                "for safety and space you need {disks} more disks, because files get a copy on each disk, up to \
                 {AUTOMATIC_COPIES}"
            ))
        } else {
            (2..=pieces).contains(&self.domains).then(|| "each failure domain needs free space".to_owned())
        };
        let fewer_copies = match policy.target {
            _ if !self.are_all_sound || policy.erasure().is_some() => None,
            1 if self.highest_min_ack > 1 => Some(lower_copies(1)),
            copies if rises => Some(keep_copies(copies)),
            0 | 1 => None,
            copies => Some(lower_copies(copies - 1)),
        };
        let balance = Step::manual(format!("{BALANCE} then spreads the files over all disks"));
        how_many.map(Step::manual).into_iter().chain([add_disk, balance]).chain(fewer_copies).collect()
    }
}

/// The remedy of a finding about full chunk servers.
pub(crate) fn steps(status: &v1::ClusterStatusResponse) -> Vec<Step> {
    let add_disk = Remedy::AddDisk.step();
    let mut steps = match status.default_redundancy {
        None => vec![add_disk],
        Some(_) if storable::by_default(status).is_some_and(|space| space.bytes > 0) => {
            vec![Step::manual(format!("{BALANCE} moves chunks to the disks that have space")), add_disk]
        }
        Some(default_policy) => SpaceOptions {
            default_policy,
            is_default_chosen: status.default_redundancy_chosen,
            highest_min_ack: status.highest_min_ack(),
            nodes: status.nodes.len(),
            domains: status.nodes.iter().map(|node| &node.domain).collect::<BTreeSet<_>>().len(),
            are_all_sound: are_all_sound(status),
        }
        .steps(add_disk),
    };
    steps.extend((status.kept_bytes != Some(0)).then(|| Remedy::PurgeTrash.step()));
    steps
}

pub(crate) fn full_nodes(status: &v1::ClusterStatusResponse) -> impl Iterator<Item = &str> {
    let is_full =
        |node: &&v1::NodeInfo| node.state() == v1::NodeState::Up && node.disk_state() == v1::DiskState::Full;
    status.nodes.iter().filter(is_full).map(|node| node.node_id.as_str())
}

pub(crate) fn are_all_sound(status: &v1::ClusterStatusResponse) -> bool {
    status.nodes.iter().all(|node| {
        let takes_writes = !node.distrusted && node.disk_state() != v1::DiskState::ReadOnly;
        node.is_alive && node.state() == v1::NodeState::Up && takes_writes
    })
}

pub(crate) fn lower_copies(copies: u32) -> Step {
    Remedy::LowerCopies.on(copies.to_string()).worded(format!(
        "free space with {} that has more. That deletes the other copies, and {}",
        commands(copies),
        price(copies)
    ))
}

/// Before the copies rise.
fn keep_copies(copies: u32) -> Step {
    let mut wording = format!(
        "before you add a disk, run {} that has {}. One disk then adds space, but {}",
        commands(copies),
        text::copies(copies),
        price(copies)
    );
    if copies > 1 {
        wording += &format!(". With 1 in both commands you need no disk, but {}", price(1));
    }
    Remedy::LowerCopies.on(copies.to_string()).worded(wording)
}

fn commands(copies: u32) -> String {
    format!(
        "`dfsctl cluster default-redundancy --copies {copies}`, and `dfsctl bucket set BUCKET --copies {copies}` for each \
         bucket"
    )
}

fn price(copies: u32) -> String {
    match copies {
        1 => "the loss of any one disk loses files".to_owned(),
        _ => format!("the loss of {copies} disks can lose files"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report_of;
    use crate::storable::tests::cluster;

    fn remedy(status: &v1::ClusterStatusResponse) -> String {
        report_of(status).findings.into_iter().find(|finding| finding.code == "node_full").unwrap().remedy
    }

    /// The number in the step that lowers or keeps the copies.
    fn fewer(status: &v1::ClusterStatusResponse) -> Option<String> {
        let steps = steps(status);
        let step = steps.iter().find(|step| step.action == "lower_copies")?;
        assert!(step.condition == "fewer_copies_suffice" && step.text.contains("the loss of"), "{step:?}");
        Some(step.targets[0].clone())
    }

    /// The advice was one more disk. That raised the copies to two, and the same advice came again.
    #[test]
    fn a_disk_that_would_add_no_space_is_not_advised_alone() {
        let mut one = cluster("a0", "1");
        assert!(remedy(&one).starts_with("for safety and space you need 3 more disks"));
        assert!(
            remedy(&one)
                .contains("before you add a disk, run `dfsctl cluster default-redundancy --copies 1`")
        );
        assert!(remedy(&cluster("a0 a9", "2")).starts_with("for safety and space you need 2 more disks"));
        assert!(remedy(&cluster("a0 b0 c0", "3")).starts_with("each failure domain needs free space"));
        one.default_redundancy_chosen = true;
        assert!(remedy(&one).starts_with("add a"));
    }

    #[test]
    fn fewer_copies_are_offered_with_their_price_and_only_where_they_help() {
        for (words, policy, copies) in [
            ("a0", "1", Some("1")),
            ("a0 a0", "2", Some("2")),
            ("a0 a0 a9", "3", Some("2")),
            ("a0 a9 a9 a9", "3", None),
            ("a0 a0 a0 a0 a0", "2+2", None),
        ] {
            assert_eq!(fewer(&cluster(words, policy)).as_deref(), copies, "{words}");
        }
        let mut status = cluster("a0 a0", "1");
        status.default_redundancy_chosen = true;
        assert_eq!(fewer(&status), None);
        status.highest_min_ack = Some(2);
        assert_eq!(fewer(&status).as_deref(), Some("1"), "a bucket from before the choice has risen");
        status.nodes[1].is_alive = false;
        assert_eq!(fewer(&status), None);
    }

    #[test]
    fn an_empty_trash_is_not_offered() {
        let mut status = cluster("a0", "1");
        assert!(remedy(&status).contains("--purge"));
        status.kept_bytes = Some(0);
        assert!(!remedy(&status).contains("--purge"));
    }
}
