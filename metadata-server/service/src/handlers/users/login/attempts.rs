//! Slows down who fails often: an address, and within that address an account. Nobody else waits for it, so nobody can lock
//! another user out. An attempt counts from its beginning, so many at once do not help.
//!
//! Each server counts for itself, and forgets when it restarts. Only the address of the connection counts; headers such as
//! `x-forwarded-for` can be invented. For share links, the gateway says the address.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};

use dfs_types::limits::MAX_REMEMBERED_LOGINS;
use dfs_types::{Backoff, CredentialId, DfsError, ErrorCode, MonotonicMillis, PrincipalId};

/// After so many attempts without a success the next one has to wait, each time twice as long.
const FREE_FOR_ADDRESS: u32 = 30;
const FREE_FOR_ACCOUNT: u32 = 5;
const FIRST_WAIT_MS: u64 = 1_000;
const LONGEST_WAIT_MS: u64 = 5 * 60_000;
/// Without another attempt, failures are forgotten after this time.
const MEMORY_MS: u64 = 30 * 60_000;
/// Single sign-on has nothing to guess, and many people share an address. So it gets a rate and a burst, and no backoff.
const OIDC_INTERVAL_MS: u64 = 200;
const OIDC_BURST: u32 = 200;

/// Who tries: a hash of the address, or of the address and the account.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Subject {
    id: [u8; 16],
    free: u32,
}

impl Subject {
    fn new(free: u32, parts: &[&[u8]]) -> Self {
        let mut hasher = blake3::Hasher::new();
        for part in parts {
            hasher.update(&(part.len() as u64).to_be_bytes()).update(part);
        }
        let mut id = [0; 16];
        id.copy_from_slice(&hasher.finalize().as_bytes()[..16]);
        Self { id, free }
    }

    /// The subjects of a login from this address.
    pub fn login(address: IpAddr, name: &str) -> [Self; 2] {
        let network = transport::network_of(address).to_string();
        [
            Self::new(FREE_FOR_ADDRESS, &[b"address", network.as_bytes()]),
            Self::new(FREE_FOR_ACCOUNT, &[b"account", network.as_bytes(), name.as_bytes()]),
        ]
    }

    /// A machine at this address that shows a join token, or the key of a server.
    pub fn enrollment(address: IpAddr) -> [Self; 1] {
        [Self::new(FREE_FOR_ADDRESS, &[b"enrollment", transport::network_of(address).to_string().as_bytes()])]
    }

    /// Callers at this address who begin or finish a login at an identity provider.
    pub fn oidc(address: IpAddr) -> Self {
        Self::new(OIDC_BURST, &[b"oidc", transport::network_of(address).to_string().as_bytes()])
    }

    /// Callers at this address who show a token to STS.
    pub fn sts(address: Option<IpAddr>) -> Self {
        let network = address.map_or_else(String::new, |address| transport::network_of(address).to_string());
        Self::new(OIDC_BURST, &[b"sts", network.as_bytes()])
    }

    /// A user who calls with another credential, and shows the password too. All credentials of the user count
    /// together, because one can make others.
    pub fn known(user: PrincipalId) -> [Self; 1] {
        [Self::new(FREE_FOR_ACCOUNT, &[b"known", user.as_bytes()])]
    }

    /// Somebody at this address who has a share link, and shows its password.
    pub fn link(address: Option<IpAddr>, link: CredentialId) -> [Self; 1] {
        let network = address.map_or_else(String::new, |address| transport::network_of(address).to_string());
        [Self::new(FREE_FOR_ACCOUNT, &[b"link", network.as_bytes(), link.as_bytes()])]
    }
}

#[derive(Clone, Copy)]
struct Failures {
    count: u32,
    /// The next attempt is refused before this time.
    until: MonotonicMillis,
    last: MonotonicMillis,
}

/// What one server remembers.
#[derive(Default)]
pub struct Attempts {
    failures: Mutex<HashMap<Subject, Failures>>,
}

impl Attempts {
    /// Counts an attempt as a failure, until [`Self::succeeded`] or [`Self::undecided`] takes that back.
    ///
    /// # Errors
    /// `overloaded` if one of the subjects has to wait. Then nothing is counted.
    pub fn begin(&self, subjects: &[Subject], now: MonotonicMillis) -> Result<(), DfsError> {
        self.begin_of("logins", subjects, now)
    }

    /// The same for attempts that the error calls `what`.
    pub fn begin_of(&self, what: &str, subjects: &[Subject], now: MonotonicMillis) -> Result<(), DfsError> {
        let mut all = self.lock();
        let wait =
            subjects.iter().filter_map(|subject| all.get(subject)).map(|failures| failures.until).max();
        if let Some(until) = wait.filter(|until| *until > now) {
            let seconds = (until - now).div_ceil(1000);
            return Err(DfsError::new(
                ErrorCode::Overloaded,
                format!("too many {what} have failed: try again in {seconds} s"),
            ));
        }
        make_room(&mut all, subjects.len(), now);
        for subject in subjects {
            let failures = all.entry(*subject).or_insert(Failures { count: 0, until: 0, last: now });
            if now >= failures.last + MEMORY_MS {
                failures.count = 0;
            }
            failures.count += 1;
            failures.last = now;
            if let Some(over) = failures.count.checked_sub(subject.free) {
                failures.until = now + Backoff::from_millis(FIRST_WAIT_MS, LONGEST_WAIT_MS).delay_ms(over);
            }
        }
        Ok(())
    }

    /// The password was right. The first subject is the address, whose other failures stay: otherwise somebody could try
    /// the passwords of others, and log in to an account of his own in between.
    pub fn succeeded(&self, subjects: &[Subject]) {
        let mut all = self.lock();
        for (place, subject) in subjects.iter().enumerate() {
            match place {
                0 if subjects.len() > 1 => take_back(&mut all, subject),
                _ => drop(all.remove(subject)),
            }
        }
    }

    /// Nobody knows whether the password was right, such as without a leader.
    pub fn undecided(&self, subjects: &[Subject]) {
        let mut all = self.lock();
        subjects.iter().for_each(|subject| take_back(&mut all, subject));
    }

    /// Counts a call against the subject's rate, as a leaky bucket that is empty at `until`.
    ///
    /// # Errors
    /// `overloaded` if its burst is used up.
    pub fn spend(&self, subject: Subject, now: MonotonicMillis) -> Result<(), DfsError> {
        let mut all = self.lock();
        make_room(&mut all, 1, now);
        let bucket = all.entry(subject).or_insert(Failures { count: 0, until: now, last: now });
        let until = bucket.until.max(now) + OIDC_INTERVAL_MS;
        if until - now > u64::from(subject.free) * OIDC_INTERVAL_MS {
            let rate = 1000 / OIDC_INTERVAL_MS;
            let message =
                format!("too many sign-on calls from this address (limit {rate} a second): retry later");
            return Err(DfsError::new(ErrorCode::Overloaded, message));
        }
        (bucket.until, bucket.last) = (until, now);
        Ok(())
    }

    /// Takes one [`Self::spend`] back.
    pub fn refund(&self, subject: Subject) {
        if let Some(bucket) = self.lock().get_mut(&subject) {
            bucket.until = bucket.until.saturating_sub(OIDC_INTERVAL_MS);
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Subject, Failures>> {
        self.failures.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn take_back(all: &mut HashMap<Subject, Failures>, subject: &Subject) {
    if let Some(failures) = all.get_mut(subject) {
        failures.count -= 1;
        failures.until = 0;
        if failures.count == 0 {
            all.remove(subject);
        }
    }
}

/// Forgets what is old, and after that those whose last attempt is the longest ago.
fn make_room(all: &mut HashMap<Subject, Failures>, more: usize, now: MonotonicMillis) {
    if all.len() + more <= MAX_REMEMBERED_LOGINS {
        return;
    }
    all.retain(|_, failures| now < failures.until.max(failures.last + MEMORY_MS));
    if all.len() + more > MAX_REMEMBERED_LOGINS {
        let mut times: Vec<_> = all.values().map(|failures| failures.last).collect();
        let (_, middle, _) = times.select_nth_unstable(MAX_REMEMBERED_LOGINS / 2);
        let middle = *middle;
        all.retain(|_, failures| failures.last > middle);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    fn fail(attempts: &Attempts, from: u8, name: &str, now: u64) -> Result<(), ErrorCode> {
        attempts.begin(&Subject::login(address(from), name), now).map_err(|error| error.code)
    }

    #[test]
    fn sign_on_calls_have_a_burst_and_a_rate_for_each_address() {
        let attempts = Attempts::default();
        let [one, other] = [1, 2].map(|host| Subject::oidc(IpAddr::from([192, 0, 2, host])));
        let admitted = |subject, now| (0..1000).filter(|_| attempts.spend(subject, now).is_ok()).count();
        assert_eq!([admitted(one, 0), admitted(other, 0), admitted(one, 1_000)], [200, 200, 5]);
        attempts.refund(one);
        assert_eq!([admitted(one, 1_000), admitted(one, 3_600_000)], [1, 200]);
    }

    #[test]
    fn an_account_waits_only_for_the_address_that_failed() {
        let attempts = Attempts::default();
        for _ in 0..FREE_FOR_ACCOUNT {
            fail(&attempts, 1, "ann", 0).unwrap();
        }
        assert_eq!(fail(&attempts, 1, "ann", 500), Err(ErrorCode::Overloaded));
        fail(&attempts, 2, "ann", 500).unwrap();
        fail(&attempts, 1, "bob", 500).unwrap();
        // Each failure doubles the time.
        fail(&attempts, 1, "ann", 1000).unwrap();
        assert_eq!(fail(&attempts, 1, "ann", 2999), Err(ErrorCode::Overloaded));
        fail(&attempts, 1, "ann", 3000).unwrap();
        attempts.succeeded(&Subject::login(address(1), "ann"));
        fail(&attempts, 1, "ann", 3000).unwrap();
    }

    #[test]
    fn an_address_that_tries_many_names_waits_too() {
        let attempts = Attempts::default();
        for number in 0..FREE_FOR_ADDRESS {
            fail(&attempts, 1, &format!("user{number}"), 0).unwrap();
            // A success in between does not help.
            let own = Subject::login(address(1), "own");
            if attempts.begin(&own, 0).is_ok() {
                attempts.succeeded(&own);
            }
        }
        assert_eq!(fail(&attempts, 1, "another", 0), Err(ErrorCode::Overloaded));
        fail(&attempts, 2, "another", 0).unwrap();
    }

    /// They were forgotten only when the table was full, so an office's typos added up for as long as the server ran.
    #[test]
    fn old_failures_are_forgotten() {
        let attempts = Attempts::default();
        let admitted =
            |now| (0..100).filter(|n| fail(&attempts, 1, &format!("user{n}"), now).is_ok()).count();
        assert_eq!([0, MEMORY_MS - 1, 2 * MEMORY_MS].map(admitted), [30, 1, 30]);
    }

    #[test]
    fn what_was_not_decided_does_not_count() {
        let attempts = Attempts::default();
        for _ in 0..100 {
            fail(&attempts, 1, "ann", 0).unwrap();
            attempts.undecided(&Subject::login(address(1), "ann"));
        }
        assert!(attempts.lock().is_empty());
    }

    #[test]
    fn memory_is_bounded() {
        let attempts = Attempts::default();
        for number in 0..3 * MAX_REMEMBERED_LOGINS as u64 {
            let _ = fail(&attempts, (number % 250) as u8, &number.to_string(), number * 10_000);
            assert!(attempts.lock().len() <= MAX_REMEMBERED_LOGINS);
        }
    }
}
