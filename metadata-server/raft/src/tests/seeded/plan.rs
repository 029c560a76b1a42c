//! The faults of one seed. They overlap, and each hits any number of members.

pub(super) type Name = &'static str;

const NAMES: [Name; 5] = ["m1", "m2", "m3", "m4", "m5"];

pub(super) struct Plan {
    pub(super) members: Vec<Name>,
    /// The operator's choice at a fork: to recover from the member that is ahead, or to give that one up.
    pub(super) keeps_newer: bool,
    pub(super) steps: Vec<Step>,
}

/// A step skips the members to which it does not apply, such as a start of one that runs.
#[derive(Debug)]
pub(super) enum Step {
    /// Milliseconds.
    Wait(u64),
    /// Waits for so many acknowledgements, or until it is unlikely that there is a leader.
    Writes(usize),
    /// Whether clients send writes.
    Load(bool),
    /// Cuts these off from all others.
    Partition(Vec<Name>),
    /// Requests of the first to the second vanish.
    Cut(Name, Name),
    /// As by SIGSTOP.
    Freeze(Vec<Name>),
    HangDisk(Vec<Name>),
    /// Ends all cuts, freezes and hangs.
    Heal,
    Stop(Vec<Name>),
    /// Stops them, and their databases are not closed.
    Crash(Vec<Name>),
    Start(Vec<Name>),
    /// Stops them, and gives them empty disks.
    Wipe(Vec<Name>),
    /// Takes an image of each disk, as a hypervisor does while the server runs.
    Image(Vec<Name>),
    /// Stops them, and puts an image back: the newest, or so many before that.
    GoBack(Vec<Name>, usize),
    /// Raft takes a snapshot, and purges the log.
    Compact(Vec<Name>),
    /// The operator adds the members that wait for it, while the faults last.
    AddBlank,
    /// All faults end and all members start. The operator makes the group whole, and the ledger is checked.
    Repair,
}

struct Dice(blake3::OutputReader);

impl Dice {
    fn below(&mut self, end: usize) -> usize {
        let mut bytes = [0; 4];
        self.0.fill(&mut bytes);
        u32::from_le_bytes(bytes) as usize % end
    }

    /// From one to `most` of the names, in any order.
    fn some(&mut self, names: &[Name], most: usize) -> Vec<Name> {
        let mut left = names.to_vec();
        (0..=self.below(most)).map(|_| left.swap_remove(self.below(left.len()))).collect()
    }

    fn pause(&mut self) -> Step {
        match self.below(4) {
            0 => Step::Wait(self.below(200) as u64),
            1 => Step::Wait(self.below(4000) as u64),
            _ => Step::Writes(1 + self.below(25)),
        }
    }

    fn fault(&mut self, all: &[Name]) -> Vec<Step> {
        let some = self.some(all, all.len());
        match self.below(20) {
            0 | 1 => vec![Step::Partition(self.some(all, all.len() - 1))],
            2 => all.iter().filter(|to| !some.contains(to)).map(|to| Step::Cut(some[0], to)).collect(),
            3 => vec![Step::Freeze(some)],
            4 => vec![Step::HangDisk(some)],
            5 => vec![Step::Heal, Step::Start(some)],
            6 => vec![Step::Stop(some)],
            7 | 8 => vec![Step::Crash(some.clone()), Step::Start(some)],
            9 | 10 => {
                // With all disks blank the seed is over, so that takes two such faults.
                let blank = self.some(all, all.len() - 1);
                vec![Step::Wipe(blank.clone()), Step::Start(blank), self.pause(), Step::AddBlank]
            }
            11 => vec![Step::Compact(some)],
            12 => vec![Step::Image(some)],
            13 | 14 => vec![Step::GoBack(some.clone(), self.below(3)), Step::Start(some)],
            kind => {
                // A majority that starts without the others can begin another history.
                let away = self.some(all, all.len() / 2);
                let back = if kind < 17 {
                    some
                } else {
                    all.iter().copied().filter(|name| !away.contains(name)).collect()
                };
                vec![
                    Step::Stop(all.to_vec()),
                    Step::GoBack(back.clone(), self.below(2)),
                    Step::Load(self.below(4) > 0),
                    Step::Start(back),
                ]
            }
        }
    }
}

impl Plan {
    pub(super) fn draw(seed: u64) -> Self {
        let mut dice = Dice(blake3::Hasher::new().update(&seed.to_le_bytes()).finalize_xof());
        let members = NAMES[..[2, 3, 3, 3, 3, 3, 4, 5][dice.below(8)]].to_vec();
        let mut steps = Vec::new();
        for _ in 0..=dice.below(2) {
            if dice.below(3) > 0 {
                steps.extend([Step::Image(members.clone()), dice.pause()]);
            } else {
                steps.extend(members.iter().flat_map(|name| [Step::Image(vec![name]), dice.pause()]));
            }
            for _ in 0..=dice.below(4) {
                steps.extend(dice.fault(&members));
                steps.push(dice.pause());
            }
            steps.push(Step::Repair);
        }
        Self { members, keeps_newer: dice.below(3) > 0, steps }
    }
}
