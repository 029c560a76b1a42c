//! One state of the whole cluster, and the steps that lead on from it.

use std::sync::Arc;

use dfs_proto::v1::NodeState;
use dfs_types::Position;

use crate::commands::{Proposal, Redundancy, founding};
use crate::configurations::Activity;
use crate::explore::Protocol;
use crate::guards::Guard;
use crate::jobs::{Job, Reduction, Task};
use crate::metadata::{SharedRows, Snapshot};
use crate::plans;
use crate::properties::Mechanism;
use crate::safety::ticket_deletes;
use crate::slots::{Node, SLOTS, Slot, SlotSet};

#[derive(Clone)]
pub struct Cluster {
    pub metadata: Arc<Snapshot>,
    /// The metadata at the start, to which the state can go back.
    backup: Arc<Snapshot>,
    /// The stored epoch of each slot. 0: empty.
    pub disks: [u64; SLOTS],
    /// The highest delete ticket ever issued for each slot. It can arrive at any time and any number of times, and deletes
    /// whatever a lower one would.
    pub tickets: [u64; SLOTS],
    /// Sorted.
    pub jobs: Vec<Job>,
    /// Operations so far.
    pub started: u8,
    pub uploads: u8,
    /// A bit for each file whose commit succeeded and that the user has not deleted.
    pub acknowledged: u32,
    pub redundancy: Redundancy,
    /// Slots that lost their bytes to a fault, or to a history that the state has forgotten.
    pub wiped: SlotSet,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Step {
    // Operations. Their number is bounded.
    Start(Job),
    /// A command that depends on no view, so that a late one is the same as a later one.
    Command(Proposal),
    Repeat(Job),
    Wipe(Node),
    /// A restore, a recovery from a member that was behind, or a disk from a snapshot.
    GoBack,
    // Their consequences.
    /// At any time, also before a node is counted.
    EndRecovery(u64),
    TakeEpoch(Job),
    Deliver(Job, Slot),
    Conclude(Job),
    /// A put fails, and hands in the receipts that it has.
    Abort(Job),
    /// A message is lost, or the client, the node or the leader crashes.
    Abandon(Job),
    Ticket(Slot),
}

impl Cluster {
    pub fn initial(protocol: &Protocol) -> Self {
        let configuration = protocol.configuration;
        let (redundancy, stored) = (configuration.redundancy, configuration.stored());
        let mut rows = SharedRows::default();
        let mut run = |kind| {
            let result = rows.apply(kind);
            assert_eq!(result.error, None, "setting up {}", configuration.name);
            result.position
        };
        founding(configuration.node_ids(), redundancy).into_iter().for_each(|kind| _ = run(kind));
        let (mut disks, file) = ([0; SLOTS], u8::from(!stored.is_empty()));
        if file > 0 {
            let epoch = run(Proposal::BeginUpload { file, redundancy }.kind());
            stored.iter().for_each(|slot| disks[slot.index()] = epoch);
            run(Proposal::AppendPage { file, receipts: stored, epoch }.kind());
            run(Proposal::CommitUpload { file }.kind());
        }
        let metadata = Arc::new(Snapshot::new(rows));
        Self {
            backup: metadata.clone(),
            metadata,
            disks,
            tickets: [0; SLOTS],
            jobs: Vec::new(),
            started: 0,
            uploads: file,
            acknowledged: u32::from(file) << 1,
            redundancy,
            wiped: SlotSet::default(),
        }
    }

    pub fn on_disk(&self) -> SlotSet {
        SlotSet::ALL.iter().filter(|slot| self.disks[slot.index()] != 0).collect()
    }

    pub fn steps(&self, protocol: &Protocol, steps: &mut Vec<Step>) {
        steps.extend(self.on_disk().iter().filter(|slot| self.tickets[slot.index()] != 0).map(Step::Ticket));
        let may_abort =
            protocol.configuration.activities.iter().any(|activity| matches!(activity, Activity::Abort));
        for job in &self.jobs {
            steps.extend(job.asked.iter().map(|slot| Step::Deliver(*job, slot)));
            steps.push(Step::Conclude(*job));
            if may_abort && matches!(job.task, Task::Put { .. }) && !job.answered.is_empty() {
                steps.push(Step::Abort(*job));
            }
            if job.takes_epoch_late() && job.epoch != self.metadata.summary.applied {
                steps.push(Step::TakeEpoch(*job));
            }
        }
        let open = self.metadata.summary.recovery.as_ref().filter(|recovery| !recovery.ended);
        steps.extend(open.map(|recovery| Step::EndRecovery(recovery.position)));
        if self.started < protocol.bounds.operations {
            // After the last operation, an abandoned job is the same as one that takes no further step.
            steps.extend(self.jobs.iter().copied().map(Step::Abandon));
            let has_room = self.jobs.len() < protocol.bounds.jobs.into();
            if has_room {
                steps.extend(self.metadata.plans(protocol.configuration).iter().copied().map(Step::Start));
            }
            for activity in protocol.configuration.activities {
                self.operations(protocol, *activity, has_room, steps);
            }
        }
    }

    /// Those that no planner derives from the metadata alone.
    fn operations(&self, protocol: &Protocol, activity: Activity, has_room: bool, steps: &mut Vec<Step>) {
        let (summary, nodes) = (&self.metadata.summary, protocol.configuration.node_ids());
        let mut command = |proposal| steps.push(Step::Command(proposal));
        let has_bytes = |node: &Node| !self.on_disk().and(node.slots()).is_empty();
        match activity {
            Activity::Put(most)
                if self.uploads >= most + u8::from(!protocol.configuration.stored().is_empty()) =>
            {
                steps.retain(|step| !matches!(step, Step::Start(Job { task: Task::Put { .. }, .. })));
            }
            Activity::Delete => summary.files.iter().for_each(|&file| command(Proposal::DeleteFile { file })),
            Activity::Expire => {
                summary.open_uploads.iter().for_each(|&file| command(Proposal::EndUpload { file }))
            }
            Activity::SetPolicy(to) if to != self.redundancy => command(Proposal::SetBucket(to)),
            Activity::Outage(state) => {
                let away = nodes.clone().zip(&summary.node_states).find(|(_, now)| **now == state);
                match away {
                    Some((node, _)) => command(Proposal::SetNodeState(node, NodeState::Up)),
                    None => nodes.for_each(|node| command(Proposal::SetNodeState(node, state))),
                }
            }
            Activity::RaiseFloor => {
                let epochs = self.disks.iter().copied().chain(self.jobs.iter().map(|job| job.epoch));
                let floors = epochs.filter(|epoch| *epoch != 0).flat_map(|epoch| [epoch, epoch + 1]);
                floors
                    .filter(|floor| *floor > summary.floor)
                    .map(Proposal::RaiseEpochFloor)
                    .for_each(command);
            }
            Activity::Inventory if has_room => {
                for slot in self.on_disk().without(summary.listed).iter() {
                    let jobs =
                        plans::unlisted(&self.metadata, slot, self.disks[slot.index()]).expect("rows decode");
                    steps.extend(jobs.into_iter().map(Step::Start));
                }
            }
            // The jobs of the lost leader end with it.
            Activity::GoBack if self.jobs.is_empty() && summary.recovery.is_none() => {
                steps.push(Step::GoBack)
            }
            Activity::Repeat if has_room => steps.extend(self.jobs.iter().copied().map(Step::Repeat)),
            Activity::DiskLoss if self.wiped.is_empty() => {
                steps.extend(nodes.filter(has_bytes).map(Step::Wipe))
            }
            Activity::LatentLoss if self.jobs.is_empty() => {
                let survives =
                    |node: &Node| self.on_disk().and(summary.listed).without(node.slots()).yields(0);
                steps.extend(nodes.filter(has_bytes).filter(survives).map(Step::Wipe));
            }
            _ => {}
        }
    }

    /// None: the step changes nothing.
    pub fn after(&self, protocol: &Protocol, step: Step) -> Option<Self> {
        let mut next = self.clone();
        match step {
            Step::Start(_) | Step::Command(_) | Step::Repeat(_) | Step::Wipe(_) | Step::GoBack => {
                next.started += 1
            }
            Step::TakeEpoch(job)
            | Step::Deliver(job, _)
            | Step::Conclude(job)
            | Step::Abort(job)
            | Step::Abandon(job) => {
                next.jobs.remove(self.jobs.binary_search(&job).expect("the job is under way"));
            }
            Step::Ticket(_) | Step::EndRecovery(_) => {}
        }
        let mut job = None;
        match step {
            Step::Start(planned) => job = Some(next.start(protocol, planned)),
            Step::Command(proposal) => _ = next.propose(protocol, proposal),
            Step::Repeat(same) => job = Some(same),
            Step::Wipe(node) => {
                next.wiped = self.wiped.with(self.on_disk().and(node.slots()));
                node.slots().iter().for_each(|slot| next.disks[slot.index()] = 0);
            }
            Step::GoBack => next.go_back(protocol),
            Step::EndRecovery(position) => _ = next.propose(protocol, Proposal::EndRecovery { position }),
            Step::TakeEpoch(old) => job = Some(Job { epoch: self.metadata.summary.applied, ..old }),
            Step::Deliver(old, slot) => job = Some(next.deliver(protocol, old, slot)?),
            Step::Conclude(Job { task: Task::Moved(slot), .. }) => {
                protocol.reach(Mechanism::Move);
                job = Some(next.start(protocol, plans::shed(&self.metadata, slot)?));
            }
            Step::Conclude(old) => {
                let goes_on = old.proposal().is_none_or(|proposal| next.propose(protocol, proposal));
                job = old.sequel().filter(|_| goes_on);
            }
            Step::Abort(Job { answered: receipts, epoch, .. }) => {
                _ = next.propose(protocol, Proposal::DiscardChunks { receipts, epoch })
            }
            Step::Abandon(_) => {}
            Step::Ticket(slot) => next.delete_below(protocol, slot)?,
        }
        next.jobs.extend(job);
        next.jobs.sort_unstable();
        Some(next)
    }

    /// The disks stay as they are, and the tickets of the lost history can still arrive.
    fn go_back(&mut self, protocol: &Protocol) {
        let log_index = Position(self.metadata.summary.applied).log_index() + 1;
        let deleted: SlotSet = SlotSet::ALL.iter().filter(|slot| self.tickets[slot.index()] != 0).collect();
        self.wiped = self.wiped.with(deleted.and(self.backup.summary.listed));
        (self.metadata, self.redundancy) = (self.backup.clone(), protocol.configuration.redundancy);
        self.propose(protocol, Proposal::BeginRecovery { log_index });
    }

    fn start(&mut self, protocol: &Protocol, job: Job) -> Job {
        match job.task {
            Task::Put { .. } => {
                self.uploads += 1;
                self.propose(
                    protocol,
                    Proposal::BeginUpload { file: self.uploads, redundancy: self.redundancy },
                );
                Job::new(Task::Put { file: self.uploads }, job.asked, self.metadata.summary.applied)
            }
            Task::Touch(Some(trim @ Reduction::Trim { .. })) if !protocol.has(Guard::TouchBeforeTrim) => {
                Job::local(Task::Reduce(trim), 0)
            }
            Task::Touch(Some(stray @ Reduction::Stray { .. }))
                if !protocol.has(Guard::ConfirmBeforeStray) =>
            {
                Job::local(Task::Reduce(stray), 0)
            }
            _ => job,
        }
    }

    /// False if the command is refused.
    fn propose(&mut self, protocol: &Protocol, proposal: Proposal) -> bool {
        let outcome = self.metadata.after(proposal, protocol.removed);
        Mechanism::of(proposal, &self.metadata.summary, &outcome)
            .into_iter()
            .for_each(|seen| protocol.reach(seen));
        if let Some(next) = outcome.next {
            for (slot, position) in &next.summary.tickets {
                self.tickets[slot.index()] = self.tickets[slot.index()].max(*position);
            }
            match proposal {
                Proposal::CommitUpload { file } => self.acknowledged |= 1 << file,
                Proposal::DeleteFile { file } => self.acknowledged &= !(1 << file),
                Proposal::SetBucket(to) => self.redundancy = to,
                _ => {}
            }
            self.metadata = next;
        }
        !outcome.is_refused
    }

    /// A chunk server handles a request, as in `chunk-server/src/control/`. None: it fails, which is like a lost request.
    fn deliver(&mut self, protocol: &Protocol, job: Job, slot: Slot) -> Option<Job> {
        let is_here = self.disks[slot.index()] != 0;
        let answered = Job { asked: job.asked.without(slot), answered: job.answered.with(slot), ..job };
        let has_bytes = match job.task {
            Task::Probe(_) if is_here => {
                return Some(Job::new(Task::Touch(None), slot, self.metadata.summary.applied));
            }
            Task::Probe(_) => return Some(answered),
            Task::Put { .. } => true,
            Task::Copy { sources, .. } => is_here || self.on_disk().and(sources).yields(slot.piece),
            // The encoder reads its replica once, before it sends the first shard.
            Task::Split { encoder } => !job.answered.is_empty() || self.disks[encoder.index()] != 0,
            _ => is_here,
        };
        if has_bytes && (!is_here || protocol.has(Guard::StoreRaisesEpoch)) {
            self.disks[slot.index()] = self.disks[slot.index()].max(job.epoch);
        }
        has_bytes.then_some(answered)
    }

    fn delete_below(&mut self, protocol: &Protocol, slot: Slot) -> Option<()> {
        let is_newer = !ticket_deletes(self.tickets[slot.index()], self.disks[slot.index()]);
        if is_newer && protocol.has(Guard::DeleteBelowEpoch) {
            protocol.reach(Mechanism::LateTicket);
            return None;
        }
        protocol.reach(Mechanism::Deletion);
        self.disks[slot.index()] = 0;
        Some(())
    }
}
