//! Counterexamples as text. `n2` is the replica on that node, `n2/s0` its copy of shard 0, and `@7` a log position.

use dfs_types::Position;
use metadata_core::command_name;

use crate::cluster::{Cluster, Step};
use crate::commands::Proposal;
use crate::explore::Protocol;
use crate::jobs::{Job, Reduction, Task};
use crate::properties::violation;

pub fn render(protocol: &Protocol, path: &[(Cluster, Option<Step>)]) -> String {
    let first = &path[0].0;
    let mut lines = vec![format!("     policy {:?}, stored on {}", first.redundancy, first.on_disk())];
    for (number, pair) in (1..).zip(path.windows(2)) {
        let [(before, Some(step)), (after, _)] = pair else { continue };
        let (old, new) = (&before.metadata.summary, &after.metadata.summary);
        let mut line = format!("{number:3}. {}", describe(*step, before));
        if old.applied != new.applied {
            line += &format!(" -> log {}", at(new.applied));
        }
        if old.listed != new.listed {
            line += &format!(", listed {}", new.listed);
        }
        lines.push(line);
    }
    let last = &path[path.len() - 1].0;
    let broken = violation(protocol, last).unwrap_or_default();
    lines.push(format!("     {broken}: listed {}, on disk {}", last.metadata.summary.listed, last.on_disk()));
    lines.join("\n")
}

fn describe(step: Step, before: &Cluster) -> String {
    match step {
        Step::Start(Job { task: Task::Put { .. }, asked, .. }) => {
            format!("put f{}: planned for {asked}", before.uploads + 1)
        }
        Step::Start(job) => format!("{}: planned", name(job)),
        Step::Command(proposal) => command(proposal),
        Step::Repeat(job) => format!("{}: its messages are duplicated", name(job)),
        Step::Wipe(node) => format!("{} silently loses its data", node.name()),
        Step::GoBack => "the state goes back to the start, and a recovery opens".into(),
        Step::EndRecovery(_) => "end_recovery".into(),
        Step::TakeEpoch(job) => format!("{}: takes epoch {}", name(job), at(before.metadata.summary.applied)),
        Step::Deliver(job, slot) => match job.task {
            Task::Probe(_) if before.disks[slot.index()] == 0 => format!("{}: absent", name(job)),
            Task::Probe(_) => format!("{}: present", name(job)),
            Task::Touch(_) => format!("{}: {slot} is touched {}", name(job), at(job.epoch)),
            _ => format!("{}: {slot} is stored {}", name(job), at(job.epoch)),
        },
        Step::Conclude(job) => match job.task {
            Task::Moved(_) => format!("{}: plans the trim", name(job)),
            _ => format!("{}: {}", name(job), job.proposal().map_or("no copy is confirmed".into(), command)),
        },
        Step::Abort(job) => {
            format!("{}: aborted with receipts {} {}", name(job), job.answered, at(job.epoch))
        }
        Step::Abandon(job) => format!("{}: abandoned", name(job)),
        Step::Ticket(slot) => {
            let (ticket, epoch) = (before.tickets[slot.index()], before.disks[slot.index()]);
            format!("ticket {} deletes {slot}, stored {}", at(ticket), at(epoch))
        }
    }
}

fn name(job: Job) -> String {
    match job.task {
        Task::Put { file } | Task::Commit { file } => format!("put f{file}"),
        Task::Copy { replaces: None, .. } => format!("copy to {}", job.asked.with(job.answered)),
        Task::Copy { replaces: Some(slot), .. } | Task::Moved(slot) => format!("move from {slot}"),
        Task::Split { .. } => "split".into(),
        Task::Touch(None) => "confirm".into(),
        Task::Touch(Some(reduction)) | Task::Reduce(reduction) => match reduction {
            Reduction::Trim { slot, .. } => format!("trim {slot}"),
            Reduction::Unlisted(slot) | Reduction::Stray { slot, .. } => format!("orphan {slot}"),
            Reduction::DropForm { replicas: true } => "drop replicas".into(),
            Reduction::DropForm { replicas: false } => "drop stripe".into(),
        },
        Task::Purge => "purge".into(),
        Task::Orphan(slot) => format!("orphan {slot}"),
        Task::Probe(slot) => format!("probe {slot}"),
    }
}

fn command(proposal: Proposal) -> String {
    let details = match proposal {
        Proposal::AppendPage { receipts, .. } if receipts.is_empty() => " as a dedup hit".into(),
        Proposal::AppendPage { receipts, epoch, .. }
        | Proposal::AddLocations { receipts, epoch }
        | Proposal::AddStripes { receipts, epoch } => format!(" with receipts {receipts} {}", at(epoch)),
        Proposal::DeleteFile { file } | Proposal::EndUpload { file } => format!(" f{file}"),
        Proposal::SetBucket(to) => format!(" {to:?}"),
        Proposal::SetNodeState(node, state) => format!(" {} {state:?}", node.name()),
        Proposal::RaiseEpochFloor(position) => format!(" to {}", at(position)),
        _ => String::new(),
    };
    format!("{}{details}", command_name(&proposal.kind()))
}

/// `@7+` is just behind entry 7.
fn at(position: u64) -> String {
    let index = Position(position).log_index();
    format!("@{index}{}", if position == Position::new(index, 0).0 { "" } else { "+" })
}
