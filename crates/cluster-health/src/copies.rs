//! Buckets whose policy cannot be met, and files that do not have the copies of a grown cluster yet.

use dfs_proto::v1;

use crate::{Finding, Remedy, Step, more_space, text};

/// How many nodes can take a new chunk. A suspect one counts, because a put waits for it.
pub fn writable_nodes(status: &v1::ClusterStatusResponse) -> usize {
    let is_writable = |node: &&v1::NodeInfo| {
        let is_stuck = matches!(node.disk_state(), v1::DiskState::Full | v1::DiskState::ReadOnly);
        matches!(node.state(), v1::NodeState::Up | v1::NodeState::Suspect) && !node.distrusted && !is_stuck
    };
    status.nodes.iter().filter(is_writable).count()
}

/// `buckets` has the name and the `min_ack` of each.
pub(crate) fn unwritable(status: &v1::ClusterStatusResponse, buckets: &[(String, u32)]) -> Option<Finding> {
    let needed = buckets.iter().map(|(_, min_ack)| *min_ack).min()?;
    let names: Vec<&str> = buckets.iter().map(|(name, _)| name.as_str()).collect();
    let (nodes, all) = (writable_nodes(status), status.nodes.len());
    let message = format!(
        "these buckets take no file of more than 16 KiB: {}. {nodes} of {all} chunk servers can take chunks, and a put needs at \
         least {needed}",
        text::names(&names)
    );
    let full = more_space::full_nodes(status).count();
    let remedy = match nodes {
        _ if full > 0 && nodes + full == all => more_space::steps(status),
        0 => vec![Step::manual("mend or add a disk: `dfsctl node ls`")],
        _ if nodes == all => {
            vec![Remedy::AddDisk.step(), Remedy::LowerCopies.on(nodes.to_string())]
        }
        // Fewer copies would delete those of the disks that come back.
        _ => vec![Step::manual(format!(
            "mend or replace the others: `dfsctl node ls`. To accept puts with fewer copies meanwhile, repeat the bucket's \
             `--copies` or `--erasure` in `dfsctl bucket set BUCKET --min-ack {nodes}`, and afterwards without `--min-ack`. \
             Its copies then no longer rise by themselves when disks join"
        ))],
    };
    Some(Finding::problem("bucket_unwritable", message, remedy))
}

/// A problem although it ends by itself, because an operator who has added disks believes that the first one may fail now.
pub(crate) fn rising(status: &v1::ClusterStatusResponse) -> Option<Finding> {
    (status.copies_rising_to > 0).then(|| {
        let message = format!("disks have joined, and not all stored files have {} copies yet", status.copies_rising_to);
        let remedy = "keep all disks running until this ends; `dfsctl cluster status` shows the chunks that lack copies";
        let mut steps = vec![Remedy::Wait.step().worded(remedy)];
        if status.copies_rising_to > 1 && more_space::are_all_sound(status) {
            steps.push(more_space::lower_copies(status.copies_rising_to - 1));
        }
        Finding::problem("copies_rising", message, steps)
    })
}
