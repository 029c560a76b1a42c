//! Counts refusals of callers without a good credential, by address and minute (`by_minute.rs`). What callers without any
//! credential do in public buckets is counted here too, and so is what chunk servers have refused.

use std::net::IpAddr;

use dfs_proto::v1;
use dfs_types::limits::MAX_PRINCIPAL_NAME_BYTES;
use dfs_types::{ErrorCode, NodeId};
use metadata_core::authz::EVERYONE;

use super::by_minute::{ByMinute, Count};

/// What a server tries that has a good certificate and is not let in.
pub const SERVER: &str = "Server";
/// A request that no operation has seen, and that was not refused because of a credential of a user.
const REQUEST: &str = "Request";
/// A connection that was refused before a request was read.
const CONNECT: &str = "Connect";

/// A call or a login that was refused.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Refusal {
    /// None: it came without an address, or it is one of the many that are counted together.
    address: Option<IpAddr>,
    /// What was tried, such as "Login".
    operation: &'static str,
    /// The name of the user or server that somebody wanted to be. It can be anything.
    name: String,
    /// The number of an [`ErrorCode`]; 0: it was done.
    error: u32,
    kind: Kind,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Kind {
    /// The credential was wrong, or there was none.
    Credential,
    /// Somebody without a credential has called an operation. `name` is a bucket.
    Public,
    /// The request or the connection was no good.
    Form,
    /// A chunk server has refused it. `name` is that server.
    AtNode,
}

impl Refusal {
    /// Of a caller without a good credential.
    pub fn new(address: Option<IpAddr>, operation: &'static str, name: &str) -> Self {
        let name = name[..name.floor_char_boundary(MAX_PRINCIPAL_NAME_BYTES)].to_owned();
        let (address, error) = (address.map(transport::network_of), ErrorCode::Unauthenticated as u32);
        Self { address, operation, name, error, kind: Kind::Credential }
    }

    /// A call without a credential, in a bucket whose owner may have allowed it.
    pub fn of_stranger(
        address: Option<IpAddr>,
        operation: &'static str,
        path: &str,
        error: Option<ErrorCode>,
    ) -> Self {
        let bucket = path.trim_start_matches('/').split('/').next().unwrap_or_default();
        let error = error.map_or(0, |code| code as u32);
        Self { error, kind: Kind::Public, ..Self::new(address, operation, bucket) }
    }

    /// A request of an unknown caller, which was refused for another reason than its credential.
    pub fn of_request(address: Option<IpAddr>, error: ErrorCode) -> Self {
        Self { error: error as u32, kind: Kind::Form, ..Self::new(address, REQUEST, "") }
    }

    pub fn of_connection(address: IpAddr) -> Self {
        Self { operation: CONNECT, ..Self::of_request(Some(address), ErrorCode::InvalidArgument) }
    }

    /// What a heartbeat reports. A newer node may name an error that this build does not know.
    pub fn at_node(node: &NodeId, reported: &v1::CountedRefusal) -> Self {
        let error = ErrorCode::from_number(reported.error).unwrap_or(ErrorCode::InvalidArgument);
        Self {
            operation: if reported.connection { CONNECT } else { REQUEST },
            name: node.to_string(),
            kind: Kind::AtNode,
            ..Self::of_request(address_of(&reported.address), error)
        }
    }

    /// The address and the name, if somebody may be guessing a key or a password. Only that counts towards an alarm. A server
    /// asks each second until an operator lets it in, and honest clients meet grants that have expired.
    pub fn guess(&self) -> Option<(Option<IpAddr>, &str)> {
        let is_guess = self.kind == Kind::Credential && self.operation != SERVER;
        is_guess.then_some((self.address, self.name.as_str()))
    }
}

/// Each table has its own bound. So a scan of ports cannot hide from where somebody guesses passwords.
#[derive(Default)]
pub struct Refusals {
    of_callers: ByMinute<Refusal>,
    of_form: ByMinute<Refusal>,
    at_nodes: ByMinute<Refusal>,
}

impl Refusals {
    pub fn add(&mut self, refusal: Refusal, times: u64, unix_ms: u64) {
        let table = match refusal.kind {
            Kind::Credential | Kind::Public => &mut self.of_callers,
            Kind::Form => &mut self.of_form,
            Kind::AtNode => &mut self.at_nodes,
        };
        table.add(refusal, times, unix_ms, |refusal| match refusal.kind {
            // Only registered nodes are heard, so no stranger chooses this name.
            Kind::AtNode => Refusal { address: None, ..refusal },
            _ => Refusal { address: None, name: String::new(), ..refusal },
        });
    }

    /// The records of a minute that is over; of the present one too, if `all`.
    pub fn take(&mut self, unix_ms: u64, all: bool) -> Vec<v1::AuditRecord> {
        let tables = [&mut self.of_callers, &mut self.of_form, &mut self.at_nodes];
        let counted = tables.into_iter().flat_map(|table| table.take(unix_ms, all));
        counted.map(|(refusal, count)| record(refusal, count)).collect()
    }
}

fn record(refusal: Refusal, Count { count, first_unix_ms }: Count) -> v1::AuditRecord {
    let (mut path, mut details) = (String::new(), String::new());
    match refusal.kind {
        _ if refusal.name.is_empty() => {}
        Kind::Public => path = format!("/{}", refusal.name),
        Kind::AtNode => details = format!("at={:?}", refusal.name),
        Kind::Credential | Kind::Form => details = format!("name={:?}", refusal.name),
    }
    let principal_id = if refusal.kind == Kind::Public { EVERYONE.to_vec() } else { Vec::new() };
    let asked = v1::Asked {
        operation: refusal.operation.to_owned(),
        path,
        details,
        address: refusal.address.map_or_else(Default::default, address_bytes),
        ..Default::default()
    };
    v1::AuditRecord {
        unix_ms: first_unix_ms,
        asked: Some(asked),
        error: refusal.error,
        count,
        principal_id: principal_id.into(),
        ..Default::default()
    }
}

/// An address as records have it.
pub fn address_bytes(address: IpAddr) -> bytes::Bytes {
    match address.to_canonical() {
        IpAddr::V4(address) => bytes::Bytes::copy_from_slice(&address.octets()),
        IpAddr::V6(address) => bytes::Bytes::copy_from_slice(&address.octets()),
    }
}

/// None: these bytes are no address.
pub fn address_of(bytes: &[u8]) -> Option<IpAddr> {
    match bytes.len() {
        4 => <[u8; 4]>::try_from(bytes).ok().map(IpAddr::from),
        _ => <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_types::limits::MAX_COUNTED_REFUSALS;

    fn refusal(last: u8, name: &str) -> Refusal {
        Refusal::new(Some(IpAddr::from([10, 0, 0, last])), "Login", name)
    }

    #[test]
    fn refusals_are_counted_by_address_and_minute() {
        let mut refusals = Refusals::default();
        for (last, name) in [(1, "ann"), (1, "ann"), (1, "bob"), (2, "ann")] {
            refusals.add(refusal(last, name), 1, 61_000);
        }
        assert!(refusals.take(119_999, false).is_empty());
        let found: Vec<_> = refusals
            .take(120_000, false)
            .into_iter()
            .map(|record| {
                let asked = record.asked.unwrap();
                (asked.address_text(), asked.details, record.count, record.unix_ms)
            })
            .collect();
        let expected = [("10.0.0.1", "ann", 2), ("10.0.0.1", "bob", 1), ("10.0.0.2", "ann", 1)];
        let expected = expected
            .map(|(address, name, count)| (address.to_owned(), format!("name=\"{name}\""), count, 61_000));
        assert_eq!(found, expected);
        assert!(refusals.take(180_000, true).is_empty());
    }

    #[test]
    fn what_strangers_do_in_public_buckets_is_counted() {
        let mut refusals = Refusals::default();
        for key in 0..100 {
            let path = format!("/photos/{key}");
            refusals.add(Refusal::of_stranger(None, "OpenRead", &path, None), 1, 1);
            refusals.add(
                Refusal::of_stranger(None, "OpenRead", &path, Some(ErrorCode::PermissionDenied)),
                1,
                1,
            );
        }
        let records = refusals.take(1, true);
        let shown: Vec<_> = records.iter().map(|one| (one.error, one.count)).collect();
        assert_eq!(shown, [(0, 100), (ErrorCode::PermissionDenied as u32, 100)]);
        for record in records {
            assert_eq!(record.principal_id.as_ref(), EVERYONE.as_bytes());
            assert_eq!(record.asked.unwrap().path, "/photos");
        }
    }

    #[test]
    fn a_scan_of_ports_hides_no_login_and_is_no_guess() {
        let mut refusals = Refusals::default();
        let node = NodeId::new("n1").unwrap();
        for number in 0..1000u32 {
            let address = IpAddr::from(number.to_be_bytes());
            let reported = v1::CountedRefusal {
                address: address_bytes(address),
                error: 1000 + number,
                ..Default::default()
            };
            let (here, there) = (Refusal::of_connection(address), Refusal::at_node(&node, &reported));
            assert_eq!((here.guess(), there.guess()), (None, None));
            refusals.add(here, 1, 1);
            refusals.add(there, u64::MAX, 1);
        }
        refusals.add(refusal(1, "ann"), 1, 1);
        let details: Vec<String> =
            refusals.take(1, true).into_iter().map(|one| one.asked.unwrap().details).collect();
        let with = |text: &str| details.iter().filter(|one| one.as_str() == text).count();
        let most = MAX_COUNTED_REFUSALS + 1;
        assert_eq!(["name=\"ann\"", "", "at=\"n1\""].map(with), [1, most, most]);
    }

    #[test]
    fn a_stranger_cannot_make_many_records() {
        let mut refusals = Refusals::default();
        for number in 0..10_000 {
            refusals.add(refusal((number % 250) as u8, &format!("user{number}\n{}", "x".repeat(5000))), 1, 1);
        }
        let records = refusals.take(1, true);
        assert_eq!(records.iter().map(|record| record.count).sum::<u64>(), 10_000);
        assert_eq!(records.len(), MAX_COUNTED_REFUSALS + 1);
        assert!(records.iter().all(|record| record.asked.as_ref().unwrap().details.len() < 100));
    }
}
