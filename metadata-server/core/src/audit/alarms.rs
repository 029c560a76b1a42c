//! What happens so often within a minute that somebody should look: refused logins, deletes and overwrites (which is what
//! ransomware does), and reads. It only counts; the server feeds it with what it sees, and with the time.

use std::collections::BTreeMap;

use dfs_types::limits::{ALARM_DELETES, ALARM_OVERWRITES, ALARM_READS, ALARM_REFUSALS, MAX_ALARM_SUBJECTS};
use dfs_types::{MonotonicMillis, PrincipalId};

const MINUTE_MS: u64 = 60_000;
/// After an alarm the same one is not raised again for this time.
const QUIET_MINUTES: u64 = 10;
/// Reads are unusual if they are so many times what the user reads in other minutes.
const UNUSUAL: u64 = 10;
/// The usual number is a mean over about so many minutes. Before that time has passed, it is not known.
const MEMORY_MINUTES: u64 = 16;
/// From so many times the limit on, refusals are an alarm although each address has few of them.
const EVERYWHERE: u64 = 10;

macro_rules! rules {
    ($($(#[doc = $doc:literal])* $name:ident, $word:literal, $limit:ident;)*) => {
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum Rule { $($(#[doc = $doc])* $name,)* }

        impl Rule {
            pub const ALL: &'static [Rule] = &[$(Rule::$name,)*];

            /// The name of the security event, and of the setting of its limit.
            pub fn as_str(self) -> &'static str {
                match self { $(Rule::$name => $word,)* }
            }

            /// How many within a minute are an alarm.
            pub fn usual_limit(self) -> u64 {
                match self { $(Rule::$name => $limit,)* }
            }
        }
    };
}

rules! {
    /// Logins and API keys that were refused, by address and by account.
    Refusals, "refused_logins", ALARM_REFUSALS;
    Deletes, "mass_delete", ALARM_DELETES;
    /// New versions over files that exist.
    Overwrites, "mass_overwrite", ALARM_OVERWRITES;
    /// Files that a user reads, if it is far more than usual.
    Reads, "unusual_reads", ALARM_READS;
}

/// Who does it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Subject {
    User(PrincipalId),
    /// Of somebody without a good credential.
    Address(Vec<u8>),
    /// The name that somebody tried.
    Account(String),
    /// All addresses together.
    Everywhere,
}

/// A rule was broken.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Burst {
    pub rule: Rule,
    pub subject: Subject,
    /// So many within about a minute.
    pub count: u64,
}

/// What is known of one subject under one rule.
#[derive(Clone, Copy, Default)]
struct Counted {
    minute: u64,
    count: u64,
    /// In the minute before.
    before: u64,
    /// The mean of other minutes, times [`MEMORY_MINUTES`].
    usual: u64,
    quiet_until: u64,
}

impl Counted {
    /// Begins a new minute if the last one is over.
    fn turn(&mut self, minute: u64) {
        for passed in 0..minute.saturating_sub(self.minute).min(4 * MEMORY_MINUTES) {
            let count = if passed == 0 { std::mem::take(&mut self.count) } else { 0 };
            self.before = count;
            self.usual = self.usual - self.usual / MEMORY_MINUTES + count;
        }
        self.minute = minute;
    }

    /// How many there were in the last 60 seconds, if those of the minute before came evenly.
    fn rate(&self, now: MonotonicMillis) -> u64 {
        self.count + self.before * (MINUTE_MS - now % MINUTE_MS) / MINUTE_MS
    }
}

/// Owner: one thread of the server. Memory only, so a new leader begins to count again.
pub struct Alarms {
    limits: BTreeMap<Rule, u64>,
    began: MonotonicMillis,
    counted: BTreeMap<Rule, BTreeMap<Subject, Counted>>,
}

impl Alarms {
    /// `limits` has those that differ from the usual ones; 0 turns a rule off.
    pub fn new(limits: BTreeMap<Rule, u64>, now: MonotonicMillis) -> Self {
        Self { limits, began: now, counted: BTreeMap::new() }
    }

    /// `more` of this happened now. Returns a burst when it is noticed, and not again for a while.
    pub fn count(&mut self, rule: Rule, subject: Subject, more: u64, now: MonotonicMillis) -> Option<Burst> {
        let mut limit = self.limits.get(&rule).copied().unwrap_or(rule.usual_limit());
        if limit == 0 {
            return None;
        }
        if subject == Subject::Everywhere {
            limit = limit.saturating_mul(EVERYWHERE);
        }
        let minute = now / MINUTE_MS;
        let all = self.counted.entry(rule).or_default();
        if all.len() >= MAX_ALARM_SUBJECTS && !all.contains_key(&subject) {
            all.retain(|_, counted| counted.minute + 1 >= minute && counted.count > 1);
            if all.len() >= MAX_ALARM_SUBJECTS {
                all.clear();
            }
        }
        let counted = all.entry(subject.clone()).or_insert(Counted { minute, ..Default::default() });
        counted.turn(minute);
        counted.count += more;
        let rate = counted.rate(now);
        if rate < limit || minute < counted.quiet_until {
            return None;
        }
        if rule == Rule::Reads {
            let is_known = now - self.began >= MEMORY_MINUTES * MINUTE_MS;
            if !is_known || rate * MEMORY_MINUTES < counted.usual * UNUSUAL {
                return None;
            }
        }
        counted.quiet_until = minute + QUIET_MINUTES;
        Some(Burst { rule, subject, count: rate })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const ANN: Subject = Subject::User(PrincipalId([1; 16]));

    fn alarms(rule: Rule, limit: u64) -> Alarms {
        Alarms::new([(rule, limit)].into(), 0)
    }

    /// Counts one each `every` ms, from `from` on. Returns when the first burst was seen.
    fn first(alarms: &mut Alarms, rule: Rule, from: u64, every: u64, times: u64) -> Option<u64> {
        (0..times).map(|n| from + n * every).find(|now| alarms.count(rule, ANN, 1, *now).is_some())
    }

    #[test]
    fn a_burst_is_seen_when_it_reaches_the_limit() {
        // Limit, milliseconds between two, how many, and when it is seen.
        for (limit, every, times, seen) in [
            (100, 10, 1000, Some(990)),
            (100, 10, 99, None),
            (100, 590, 1000, Some(99 * 590)),
            // Slower than the limit, for hours.
            (100, 700, 20_000, None),
            (0, 1, 10_000, None),
        ] {
            let found = first(&mut alarms(Rule::Deletes, limit), Rule::Deletes, 0, every, times);
            assert_eq!(found, seen, "{limit} {every} {times}");
        }
        // Also if it begins shortly before a minute is over.
        let found = first(&mut alarms(Rule::Deletes, 100), Rule::Deletes, 59_500, 10, 200);
        assert!(found.is_some_and(|at| at < 59_500 + 1_100), "{found:?}");
    }

    #[test]
    fn an_alarm_is_raised_once_and_again_later() {
        let mut alarms = alarms(Rule::Refusals, 10);
        let burst = alarms.count(Rule::Refusals, ANN, 10, 0);
        assert_eq!(burst, Some(Burst { rule: Rule::Refusals, subject: ANN, count: 10 }));
        assert_eq!(alarms.count(Rule::Refusals, ANN, 1000, 5 * MINUTE_MS), None);
        assert!(alarms.count(Rule::Refusals, ANN, 10, 10 * MINUTE_MS).is_some());
        // Others are counted for themselves, and all together with a higher limit.
        let other = Subject::Account("bob".into());
        assert_eq!(alarms.count(Rule::Refusals, other, 9, 0), None);
        assert_eq!(alarms.count(Rule::Refusals, Subject::Everywhere, 99, 0), None);
        assert!(alarms.count(Rule::Refusals, Subject::Everywhere, 1, 0).is_some());
    }

    #[test]
    fn only_who_reads_more_than_usual_is_unusual() {
        let mut alarms = alarms(Rule::Reads, 100);
        // A heavy reader, from the beginning on.
        for minute in 0..60 {
            assert_eq!(alarms.count(Rule::Reads, ANN, 500, minute * MINUTE_MS), None, "minute {minute}");
        }
        assert!(alarms.count(Rule::Reads, ANN, 6000, 60 * MINUTE_MS).is_some());
        // Somebody who has read nothing for an hour.
        let bob = Subject::User(PrincipalId([2; 16]));
        assert_eq!(alarms.count(Rule::Reads, bob.clone(), 99, 61 * MINUTE_MS), None);
        assert!(alarms.count(Rule::Reads, bob, 1, 61 * MINUTE_MS).is_some());
    }

    #[test]
    fn memory_is_bounded() {
        let mut alarms = alarms(Rule::Refusals, 10);
        for number in 0..3 * MAX_ALARM_SUBJECTS as u64 {
            let subject = Subject::Address(number.to_be_bytes().to_vec());
            alarms.count(Rule::Refusals, subject, 5, number / 100);
            assert!(alarms.counted[&Rule::Refusals].len() <= MAX_ALARM_SUBJECTS);
        }
    }

    proptest! {
        /// Within any order of times: no alarm below the limit, and always one when the limit is reached in one minute.
        #[test]
        fn a_full_minute_is_always_seen(
            steps in proptest::collection::vec((0u64..30_000, 1u64..40), 1..60),
            limit in 1u64..200,
        ) {
            let mut alarms = alarms(Rule::Overwrites, limit);
            let (mut now, mut seen, mut raised) = (0, Vec::<(u64, u64)>::new(), false);
            for (pause, more) in steps {
                now += pause;
                seen.push((now, more));
                let sum = |from: u64| seen.iter().filter(|(at, _)| *at >= from).map(|(_, more)| more).sum::<u64>();
                let this_minute = sum(now / MINUTE_MS * MINUTE_MS);
                let two_minutes = sum((now / MINUTE_MS).saturating_sub(1) * MINUTE_MS);
                let burst = alarms.count(Rule::Overwrites, ANN, more, now);
                raised |= burst.is_some();
                prop_assert!(raised || this_minute < limit, "{this_minute} of {limit} were not seen");
                prop_assert!(burst.is_none() || two_minutes >= limit, "{two_minutes} of {limit} are none");
            }
        }
    }
}
