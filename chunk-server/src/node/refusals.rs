//! Counts what this node has refused, until a heartbeat has brought it to the audit log of the leader. The counts are in memory
//! only.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard};

use bytes::Bytes;
use dfs_proto::v1::CountedRefusal;
use dfs_types::ErrorCode;
use dfs_types::limits::MAX_REFUSALS_PER_HEARTBEAT;

/// The fields `address`, `error` and `connection` of a [`CountedRefusal`].
type Kind = (Bytes, u32, bool);

/// The other places are for counts without an address: one for each error, and one for connections.
const MOST_APART: usize = MAX_REFUSALS_PER_HEARTBEAT / 2;
const _: () = assert!(MOST_APART + ErrorCode::ALL.len() < MAX_REFUSALS_PER_HEARTBEAT);

#[derive(Default)]
pub struct Refusals {
    counted: Mutex<BTreeMap<Kind, u64>>,
}

impl Refusals {
    pub fn of_request(&self, from: Option<IpAddr>, error: ErrorCode) {
        self.add(from, error, false);
    }

    pub fn of_connection(&self, from: IpAddr) {
        self.add(Some(from), ErrorCode::InvalidArgument, true);
    }

    fn add(&self, from: Option<IpAddr>, error: ErrorCode, connection: bool) {
        let address = match from.map(transport::network_of) {
            Some(IpAddr::V4(address)) => Bytes::copy_from_slice(&address.octets()),
            Some(IpAddr::V6(address)) => Bytes::copy_from_slice(&address.octets()),
            None => Bytes::new(),
        };
        let mut kind = (address, error as u32, connection);
        let mut counted = self.counted();
        if counted.len() >= MOST_APART && !counted.contains_key(&kind) {
            kind.0 = Bytes::new();
        }
        *counted.entry(kind).or_default() += 1;
    }

    /// The counts for the next heartbeat. They stay until [`Refusals::reported`].
    pub fn next(&self) -> Vec<CountedRefusal> {
        let message = |((address, error, connection), count): (Kind, u64)| CountedRefusal {
            address,
            error,
            connection,
            count,
        };
        self.counted().clone().into_iter().map(message).collect()
    }

    /// Forgets what a leader has received. What was refused meanwhile stays.
    pub fn reported(&self, refusals: &[CountedRefusal]) {
        let mut counted = self.counted();
        for sent in refusals {
            if let Some(count) = counted.get_mut(&(sent.address.clone(), sent.error, sent.connection)) {
                *count = count.saturating_sub(sent.count);
            }
        }
        counted.retain(|_, count| *count > 0);
    }

    fn counted(&self) -> MutexGuard<'_, BTreeMap<Kind, u64>> {
        self.counted.lock().expect("no panic while refusals are counted")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_refusals_fit_into_one_heartbeat_and_wait_for_it() {
        let refusals = Refusals::default();
        let from = |number: u8| IpAddr::from([10, 0, 0, number]);
        for number in 0..200 {
            for error in ErrorCode::ALL {
                refusals.of_request(Some(from(number)), *error);
            }
            refusals.of_connection(from(number));
        }
        let sent = refusals.next();
        assert!(sent.len() <= MAX_REFUSALS_PER_HEARTBEAT);
        assert_eq!(sent.iter().map(|one| one.count).sum::<u64>(), 200 * (ErrorCode::ALL.len() as u64 + 1));
        assert_eq!(refusals.next(), sent, "they are not forgotten before somebody took them");

        refusals.of_connection(from(0));
        refusals.reported(&sent);
        let left: Vec<_> = refusals.next().iter().map(|one| (one.address.to_vec(), one.count)).collect();
        assert_eq!(left, [(vec![10, 0, 0, 0], 1)]);
    }
}
