//! Carries out the steps of a plan, and writes down what the members do meanwhile.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use server_kit::test_folder::TestFolder;

use super::image;
use super::ledger::{Contents, Ledger, ranges};
use super::plan::{Name, Plan, Step};
use super::process::Process;
use crate::Consensus;
use crate::tests::group::{Group, LONGEST_ELECTION, PATIENCE};

const POLL: Duration = Duration::from_millis(50);

/// An error is a violated invariant.
pub(super) type Verdict<T = ()> = Result<T, String>;

pub(super) struct History {
    began: Instant,
    lines: RefCell<Vec<(Duration, String)>>,
}

impl History {
    pub(super) fn new() -> Self {
        Self { began: Instant::now(), lines: RefCell::default() }
    }

    /// Leaves out what the operator only repeats.
    pub(super) fn note(&self, line: String) {
        let mut lines = self.lines.borrow_mut();
        let mut latest = lines.iter().rev().take_while(|(_, earlier)| earlier.starts_with("  operator"));
        if !latest.any(|(_, earlier)| *earlier == line) {
            lines.push((self.began.elapsed(), line));
        }
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.lines.borrow().iter().try_for_each(|(at, line)| writeln!(f, "{:7.2} {line}", at.as_secs_f32()))
    }
}

pub(super) struct World<'a> {
    // Dropped before the group, whose folders wait for their members.
    pub(super) processes: BTreeMap<Name, Process>,
    pub(super) group: Group,
    pub(super) names: Vec<Name>,
    pub(super) ledger: Ledger,
    pub(super) history: &'a History,
    images: BTreeMap<Name, Vec<(TestFolder, Contents)>>,
    /// What the history last said of each member.
    roles: BTreeMap<Name, String>,
}

impl<'a> World<'a> {
    pub(super) fn form(plan: &Plan, history: &'a History) -> Self {
        let mut world = Self {
            processes: BTreeMap::new(),
            group: Group::new(),
            names: plan.members.clone(),
            ledger: Ledger::default(),
            history,
            images: BTreeMap::new(),
            roles: BTreeMap::new(),
        };
        for name in &plan.members {
            world.group.prepare(name);
            world.start(name);
        }
        let initial = world.group.initial();
        world.call(plan.members[0], async |founder| founder.form_cluster(&initial).await).unwrap();
        world
    }

    /// Returns a line about what happened.
    pub(super) fn run(mut self, plan: &Plan) -> Verdict<String> {
        self.wait(PATIENCE, |world| {
            world.names.iter().all(|name| !Contents::of(world.group.at(name)).applied.is_empty())
        })?;
        for step in &plan.steps {
            self.history.note(format!("{step:?}"));
            self.carry_out(step, plan).inspect_err(|_| self.note_disks())?;
        }
        let seconds = self.history.began.elapsed().as_secs();
        Ok(format!("{} members, {seconds} s, {}", self.names.len(), self.ledger.summary()))
    }

    fn carry_out(&mut self, step: &Step, plan: &Plan) -> Verdict {
        match step {
            Step::Wait(millis) => self.wait(Duration::from_millis(*millis), |_| false)?,
            Step::Writes(count) => {
                let acknowledged = |world: &Self| world.ledger.clients.acknowledged().len();
                let goal = acknowledged(self) + count;
                self.wait(3 * LONGEST_ELECTION, |world| acknowledged(world) >= goal)?;
            }
            Step::Load(is_on) => self.ledger.clients.paused.store(!is_on, Ordering::Relaxed),
            Step::Partition(side) => {
                for other in self.names.iter().filter(|name| !side.contains(name)) {
                    side.iter().for_each(|name| self.group.losses.lose(name, other, 0));
                }
            }
            Step::Cut(from, to) => self.group.losses.cut(from, to),
            Step::Freeze(names) | Step::HangDisk(names) | Step::Compact(names) => {
                for (name, process) in self.processes.iter_mut().filter(|(name, _)| names.contains(name)) {
                    let member = self.group.at(name).clone();
                    match step {
                        Step::Freeze(_) => process.freeze(),
                        Step::HangDisk(_) => {
                            _ = process.hung_disk.get_or_insert_with(|| self.group.hang_disk(name))
                        }
                        _ => drop(process.runtime.spawn(async move { member.trigger_snapshot().await })),
                    }
                }
            }
            Step::Heal => self.heal(),
            Step::Stop(names) => names.iter().for_each(|name| self.stop(name)),
            Step::Crash(names) => names.iter().for_each(|name| self.end(name, true)),
            Step::Start(names) => names.iter().for_each(|name| self.start(name)),
            Step::Wipe(names) => self.replace_disks(names, None),
            Step::Image(names) => self.take_images(names),
            Step::GoBack(names, age) => self.replace_disks(names, Some(*age)),
            Step::AddBlank => self.add_blank_members(),
            Step::Repair => {
                self.heal();
                plan.members.iter().for_each(|name| self.start(name));
                self.note_disks();
                self.repair(plan.keeps_newer)?;
                self.ledger.clients.paused.store(false, Ordering::Relaxed);
            }
        }
        Ok(())
    }

    /// The member must run, and not be frozen.
    pub(super) fn call<T>(&self, name: &str, call: impl AsyncFnOnce(&Consensus) -> T) -> T {
        let bounded = async { tokio::time::timeout(PATIENCE, call(self.group.at(name))).await };
        self.processes[name].runtime.block_on(bounded).unwrap_or_else(|_| panic!("a call of {name} hangs"))
    }

    /// Lets time pass, in which members start again as the server does.
    pub(super) fn wait(&mut self, limit: Duration, is_over: impl Fn(&Self) -> bool) -> Verdict {
        let deadline = Instant::now() + limit;
        loop {
            for name in self.awake() {
                self.note_role(name);
                if let Some(ended) = self.processes[name].ended.get().cloned() {
                    let why = ended.map_err(|why| format!("Raft has stopped on {name}: {why}"))?;
                    self.stop(name);
                    self.history
                        .note(format!("  {name} with {} {why}", ranges(&self.ledger.disks[name].applied)));
                    self.start(name);
                }
            }
            if is_over(self) || Instant::now() >= deadline {
                return Ok(());
            }
            std::thread::sleep(POLL);
        }
    }

    pub(super) fn awake(&self) -> Vec<Name> {
        let is_awake = |process: &Process| process.frozen.is_none() && process.hung_disk.is_none();
        self.processes.iter().filter(|(_, process)| is_awake(process)).map(|(name, _)| *name).collect()
    }

    fn heal(&mut self) {
        self.group.losses.heal();
        for process in self.processes.values_mut() {
            (process.frozen, process.hung_disk) = (None, None);
        }
    }

    pub(super) fn start(&mut self, name: Name) {
        if !self.processes.contains_key(name) {
            self.processes.insert(name, Process::start(&mut self.group, name, &self.ledger.clients));
        }
    }

    pub(super) fn stop(&mut self, name: Name) {
        self.end(name, false);
    }

    fn end(&mut self, name: Name, crashes: bool) {
        drop(self.processes.remove(name));
        // All its tasks have ended, and this handle keeps its databases open.
        let Some(running) = self.group.running.remove(name) else { return };
        self.ledger.disks.insert(name, Contents::of(&running.consensus));
        let dir = &mut self.group.places.get_mut(name).unwrap().dir;
        let unflushed = crashes.then(|| image::of(dir.path()));
        drop(running);
        dir.until_free();
        if let Some(unflushed) = unflushed {
            *dir = unflushed;
        }
    }

    /// All at one moment.
    fn take_images(&mut self, names: &[Name]) {
        let mut frozen = Vec::new();
        for (name, process) in &mut self.processes {
            if names.contains(name) && process.frozen.is_none() {
                process.freeze();
                frozen.push(process.frozen.take());
            }
        }
        self.read_disks();
        for name in names {
            let image = image::of(self.group.places[*name].dir.path());
            self.images.entry(name).or_default().push((image, self.ledger.disks[name].clone()));
        }
        drop(frozen);
    }

    /// With images of this age, or with empty disks.
    pub(super) fn replace_disks(&mut self, names: &[Name], age: Option<usize>) {
        let mut new = Vec::new();
        for name in names {
            self.stop(name);
            let images = self.images.get(name).zip(age);
            let (dir, contents) = match images.map(|(all, age)| &all[all.len().saturating_sub(1 + age)]) {
                Some((dir, contents)) => (image::of(dir.path()), contents.clone()),
                None => (TestFolder::create(), Contents::default()),
            };
            self.group.places.get_mut(*name).unwrap().dir = dir;
            new.push((*name, contents));
        }
        self.read_disks();
        let destroyed = &self.ledger.replace_disks(new) & &self.ledger.clients.acknowledged();
        self.history.note(format!("  no disk has {} any more", ranges(&destroyed)));
        self.note_disks();
    }

    pub(super) fn read_disks(&mut self) {
        for name in self.processes.keys() {
            self.ledger.disks.insert(name, Contents::of(self.group.at(name)));
        }
    }

    fn note_disks(&mut self) {
        self.read_disks();
        let disks = self.ledger.disks.iter().map(|(name, disk)| format!("{name} {}", ranges(&disk.applied)));
        self.history.note(format!("  applied: {}", disks.collect::<Vec<_>>().join(", ")));
    }

    fn note_role(&mut self, name: Name) {
        let member = self.group.at(name);
        let now = member.metrics_snapshot();
        let leader = member.leader().map_or_else(|| "none".to_owned(), |leader| leader.name);
        let forks: Vec<String> = member.forks().into_iter().map(|fork| fork.member).collect();
        let role =
            format!("id {:04x}, leader {leader}, {} voters, forks {forks:?}", now.raft_id >> 48, now.voters);
        if self.roles.insert(name, role.clone()).as_ref() != Some(&role) {
            self.history.note(format!("  {name}: {role}, term {}, entry {}", now.term, now.last_log_index));
        }
    }
}
