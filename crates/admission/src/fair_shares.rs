//! Divides something limited, such as memory or slots, among callers, so that one of them cannot take it from the
//! others. Only the decisions are here; `fair_limiter.rs` waits for them.
//!
//! 1. While nobody else wants any, a caller gets as much as it likes, except for the last eighth. That is kept for
//!    callers who have less than an equal share, so that they need not wait.
//! 2. Among those who wait, the caller who has least comes first.
//! 3. If a caller waits for long although it has little, those who have most must give something back: what they got
//!    last, because the least is done with that. If the oldest had to go, a slow disk would never finish anything. So a
//!    caller can hold on to its oldest, but while others wait only to a fair share, and only until the call's deadline.
//!
//! What the cluster does for itself, such as repair, does not take part: it has slots of its own.

use std::collections::BTreeMap;

use dfs_types::PrincipalId;

/// One part in so many is kept for callers who have little.
const KEPT: u64 = 8;

/// Names what a caller asked for.
pub type Number = u64;

pub struct FairShares {
    capacity: u64,
    free: u64,
    /// What callers hold beyond a capacity that has shrunk.
    excess: u64,
    /// How many may wait.
    most_waiting: usize,
    waiting: usize,
    last: Number,
    /// Only those who have or want something.
    callers: BTreeMap<PrincipalId, Account>,
}

#[derive(Default)]
struct Account {
    /// The sum of `holds`.
    held: u64,
    /// What is to be given back, as a part of `held`.
    recalled: u64,
    holds: BTreeMap<Number, Hold>,
    waits: BTreeMap<Number, u64>,
}

struct Hold {
    amount: u64,
    recalled: bool,
}

impl FairShares {
    pub fn new(capacity: u64, most_waiting: usize) -> Self {
        Self {
            capacity,
            free: capacity,
            excess: 0,
            most_waiting,
            waiting: 0,
            last: 0,
            callers: BTreeMap::new(),
        }
    }

    /// A caller wants so much. [`Self::holds`] says whether it has that at once; otherwise it waits. None if too many
    /// wait. One caller can take at most half of the queue, and the next one half of what is left.
    pub fn ask(&mut self, caller: PrincipalId, amount: u64) -> Option<Number> {
        let left = self.most_waiting - self.waiting;
        let account = self.callers.entry(caller).or_default();
        if account.waits.len() >= left {
            self.forget_if_done(caller);
            return None;
        }
        self.last += 1;
        // More than there is would wait for ever.
        let amount = amount.min(self.capacity);
        if self.waiting == 0 && self.free >= self.needed(caller, amount) {
            self.grant(caller, self.last, amount);
        } else {
            self.callers.entry(caller).or_default().waits.insert(self.last, amount);
            self.waiting += 1;
            self.serve();
        }
        Some(self.last)
    }

    /// Whether the caller has what it asked for.
    pub fn holds(&self, caller: PrincipalId, number: Number) -> bool {
        self.callers.get(&caller).is_some_and(|account| account.holds.contains_key(&number))
    }

    pub fn has_waiters(&self) -> bool {
        self.waiting > 0
    }

    /// Whether the caller has to give this back.
    pub fn is_recalled(&self, caller: PrincipalId, number: Number) -> bool {
        let hold = self.callers.get(&caller).and_then(|account| account.holds.get(&number));
        hold.is_some_and(|hold| hold.recalled)
    }

    /// The caller gives back what it had, or waits no more. Answers what others have got by that.
    pub fn end(&mut self, caller: PrincipalId, number: Number) -> Vec<Number> {
        let Some(account) = self.callers.get_mut(&caller) else { return Vec::new() };
        if let Some(hold) = account.holds.remove(&number) {
            account.held -= hold.amount;
            if hold.recalled {
                account.recalled -= hold.amount;
            }
            self.free += hold.amount.saturating_sub(self.excess);
            self.excess = self.excess.saturating_sub(hold.amount);
        } else if account.waits.remove(&number).is_some() {
            self.waiting -= 1;
        }
        self.forget_if_done(caller);
        self.serve()
    }

    /// Changes the capacity, which must stay at least as large as any amount that waits. Callers keep what they hold. Answers
    /// what others have got by that.
    pub fn resize(&mut self, capacity: u64) -> Vec<Number> {
        let held = self.capacity + self.excess - self.free;
        (self.capacity, self.free, self.excess) =
            (capacity, capacity.saturating_sub(held), held.saturating_sub(capacity));
        self.serve()
    }

    /// This caller has waited for long. Answers what others have to give back, if it has less than they do: the newest
    /// first, of the caller who has most. Nobody is left with less than the one who waits would have, and nothing is
    /// recalled if that is not enough.
    pub fn recall(&mut self, caller: PrincipalId, number: Number) -> Vec<Number> {
        let Some((_, amount)) = self.next().filter(|(first, _)| *first == (caller, number)) else {
            return Vec::new();
        };
        let would_have = self.callers[&caller].held + amount;
        let coming: u64 = self.callers.values().map(|account| account.recalled).sum();
        let mut missing = self.needed(caller, amount).saturating_sub(self.free + coming);
        let mut recalled = Vec::new();
        while missing > 0 {
            let most = self.callers.iter_mut().max_by_key(|(_, account)| account.held - account.recalled);
            let newest = most.and_then(|(caller, account)| {
                let left = account.held - account.recalled;
                let (number, hold) = account.holds.iter_mut().rev().find(|(_, hold)| !hold.recalled)?;
                (left >= would_have + hold.amount).then(|| {
                    hold.recalled = true;
                    account.recalled += hold.amount;
                    (*caller, *number, hold.amount)
                })
            });
            let Some((caller, number, amount)) = newest else {
                recalled.into_iter().for_each(|(caller, number)| self.keep(caller, number));
                return Vec::new();
            };
            missing = missing.saturating_sub(amount);
            recalled.push((caller, number));
        }
        recalled.into_iter().map(|(_, number)| number).collect()
    }

    /// Takes back that this is recalled.
    fn keep(&mut self, caller: PrincipalId, number: Number) {
        let Some(account) = self.callers.get_mut(&caller) else { return };
        if let Some(hold) = account.holds.get_mut(&number) {
            hold.recalled = false;
            account.recalled -= hold.amount;
        }
    }

    /// Who comes next, and how much it wants.
    fn next(&self) -> Option<((PrincipalId, Number), u64)> {
        let waits = self.callers.iter().filter_map(|(caller, account)| {
            let (number, amount) = account.waits.first_key_value()?;
            Some((account.held, *number, *caller, *amount))
        });
        waits.min().map(|(_, number, caller, amount)| ((caller, number), amount))
    }

    /// How much must be free so that this caller gets the amount.
    fn needed(&self, caller: PrincipalId, amount: u64) -> u64 {
        let share = self.capacity / (self.callers.len().max(2) as u64);
        let held = self.callers.get(&caller).map_or(0, |account| account.held);
        let has_little = held == 0 || held + amount <= share;
        amount + if has_little { 0 } else { self.capacity / KEPT }
    }

    fn serve(&mut self) -> Vec<Number> {
        let mut served = Vec::new();
        while self.waiting > 0
            && let Some(((caller, number), amount)) = self.next()
            && self.free >= self.needed(caller, amount)
        {
            let account = self.callers.get_mut(&caller).expect("it was found there");
            account.waits.remove(&number);
            self.waiting -= 1;
            self.grant(caller, number, amount);
            served.push(number);
        }
        served
    }

    fn grant(&mut self, caller: PrincipalId, number: Number, amount: u64) {
        let account = self.callers.entry(caller).or_default();
        account.holds.insert(number, Hold { amount, recalled: false });
        account.held += amount;
        self.free -= amount;
    }

    fn forget_if_done(&mut self, caller: PrincipalId) {
        if self
            .callers
            .get(&caller)
            .is_some_and(|account| account.holds.is_empty() && account.waits.is_empty())
        {
            self.callers.remove(&caller);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GREEDY: PrincipalId = PrincipalId([1; 16]);
    const ANN: PrincipalId = PrincipalId([2; 16]);
    const BOB: PrincipalId = PrincipalId([3; 16]);
    const NOTHING: [Number; 0] = [];

    fn held(shares: &FairShares, caller: PrincipalId) -> u64 {
        shares.callers.get(&caller).map_or(0, |account| account.held)
    }

    /// Asks until something has to wait. Answers all numbers.
    fn take_all(shares: &mut FairShares, caller: PrincipalId, amount: u64) -> Vec<Number> {
        let mut numbers = Vec::new();
        loop {
            let number = shares.ask(caller, amount).unwrap();
            numbers.push(number);
            if !shares.holds(caller, number) {
                return numbers;
            }
        }
    }

    #[test]
    fn one_caller_gets_all_but_what_is_kept_for_the_next() {
        let mut shares = FairShares::new(64, 100);
        let numbers = take_all(&mut shares, GREEDY, 1);
        assert_eq!((held(&shares, GREEDY), numbers.len()), (56, 57));
        // A newcomer waits for nobody.
        for _ in 0..8 {
            let number = shares.ask(ANN, 1).unwrap();
            assert!(shares.holds(ANN, number));
        }
        assert_eq!(shares.free, 0);
    }

    #[test]
    fn who_has_least_comes_first() {
        let mut shares = FairShares::new(8, 100);
        let greedy = take_all(&mut shares, GREEDY, 1);
        let first = shares.ask(ANN, 1).unwrap();
        assert!(shares.holds(ANN, first));
        let (second, bobs) = (shares.ask(ANN, 1).unwrap(), shares.ask(BOB, 1).unwrap());
        assert!(!shares.holds(ANN, second) && !shares.holds(BOB, bobs));
        // The greedy caller asked before both.
        assert_eq!(shares.end(GREEDY, greedy[0]), [bobs]);
        assert_eq!(shares.end(GREEDY, greedy[1]), [second]);
        // The last free place is not for who has most.
        assert_eq!(shares.end(ANN, first), NOTHING);
        assert_eq!((shares.free, held(&shares, GREEDY)), (1, 5));
        assert_eq!(shares.end(GREEDY, greedy[2]), [*greedy.last().unwrap()]);
    }

    #[test]
    fn who_has_most_gives_back_until_all_have_the_same() {
        let mut shares = FairShares::new(64, 100);
        let greedy = take_all(&mut shares, GREEDY, 4);
        let all_of_bob = take_all(&mut shares, BOB, 4);
        assert_eq!((held(&shares, GREEDY), held(&shares, BOB), shares.free), (56, 8, 0));
        let anns = shares.ask(ANN, 8).unwrap();
        // Only who comes next may recall something.
        assert_eq!(shares.recall(BOB, *all_of_bob.last().unwrap()), NOTHING);
        assert_eq!(shares.recall(GREEDY, *greedy.last().unwrap()), NOTHING);
        // The last one waits.
        let [.., third, second, newest, _] = greedy[..] else { panic!("{greedy:?}") };
        assert_eq!(shares.recall(ANN, anns), [newest, second]);
        assert!(shares.is_recalled(GREEDY, second) && !shares.is_recalled(GREEDY, third));
        assert_eq!(shares.recall(ANN, anns), NOTHING, "enough comes back already");
        assert_eq!(shares.end(GREEDY, newest), NOTHING);
        assert_eq!(shares.end(GREEDY, second), [anns]);
        // It goes on until both have the same.
        shares.end(BOB, *all_of_bob.last().unwrap());
        for both in [(16, 40), (24, 24)] {
            let number = shares.ask(ANN, 8).unwrap();
            assert!(!shares.holds(ANN, number));
            shares.recall(ANN, number).into_iter().for_each(|number| drop(shares.end(GREEDY, number)));
            assert!(shares.holds(ANN, number));
            assert_eq!((held(&shares, ANN), held(&shares, GREEDY)), both);
        }
        let number = shares.ask(ANN, 8).unwrap();
        assert_eq!(shares.recall(ANN, number), NOTHING);
        assert_eq!(shares.callers.values().map(|account| account.recalled).sum::<u64>(), 0);
    }

    #[test]
    fn one_caller_does_not_take_all_places_for_waiting() {
        let mut shares = FairShares::new(1, 100);
        assert!(shares.ask(GREEDY, 1).is_some());
        let waiting = (0..1000).filter(|_| shares.ask(GREEDY, 1).is_some()).count();
        assert_eq!(waiting, 50);
        assert_eq!((0..1000).filter(|_| shares.ask(ANN, 1).is_some()).count(), 25);
        assert!(shares.ask(BOB, 1).is_some());
    }

    #[test]
    fn nothing_is_left_when_all_have_ended() {
        let mut shares = FairShares::new(10, 100);
        let mut asked = Vec::new();
        for (round, caller) in [GREEDY, ANN, GREEDY, BOB, GREEDY, ANN].into_iter().enumerate() {
            // 20 is more than there is.
            asked.push((caller, shares.ask(caller, [3, 20, 1][round % 3]).unwrap()));
        }
        for (caller, number) in asked {
            shares.end(caller, number);
            assert_eq!(shares.end(caller, number), NOTHING, "a second end has no effect");
        }
        assert!(shares.callers.is_empty());
        assert_eq!((shares.free, shares.waiting), (10, 0));
    }
}
