//! Uses of share links, as the audit log has them. People without an account cause them, so they are counted by link, address
//! and minute (`by_minute.rs`).

use std::net::IpAddr;

use dfs_proto::v1;
use dfs_types::{CredentialId, PrincipalId};

use super::by_minute::{ByMinute, Count};
use super::refusals::address_bytes;

/// Somebody has fetched content with a link.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct LinkUse {
    /// None: it came without an address, or it is one of the many that are counted together.
    pub address: Option<IpAddr>,
    pub maker: PrincipalId,
    pub link: CredentialId,
    /// What was shared.
    pub path: String,
}

#[derive(Default)]
pub struct LinkUses(ByMinute<LinkUse>);

impl LinkUses {
    pub fn add(&mut self, used: LinkUse, unix_ms: u64) {
        let used = LinkUse { address: used.address.map(transport::network_of), ..used };
        self.0.add(used, 1, unix_ms, |_| LinkUse {
            address: None,
            maker: PrincipalId::default(),
            link: CredentialId::default(),
            path: String::new(),
        });
    }

    /// The records of a minute that is over; of the present one too, if `all`.
    pub fn take(&mut self, unix_ms: u64, all: bool) -> Vec<v1::AuditRecord> {
        self.0.take(unix_ms, all).into_iter().map(|(used, count)| record(used, count)).collect()
    }
}

fn record(used: LinkUse, Count { count, first_unix_ms }: Count) -> v1::AuditRecord {
    let asked = v1::Asked {
        operation: "UseLink".to_owned(),
        path: used.path,
        address: used.address.map_or_else(Default::default, address_bytes),
        ..Default::default()
    };
    v1::AuditRecord {
        unix_ms: first_unix_ms,
        asked: Some(asked),
        principal_id: used.maker.to_vec().into(),
        credential_id: used.link.to_vec().into(),
        count,
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_types::limits::MAX_COUNTED_REFUSALS;

    #[test]
    fn people_with_a_link_cannot_make_many_records() {
        let mut uses = LinkUses::default();
        let used = |number: u32| LinkUse {
            address: Some(IpAddr::from(number.to_be_bytes())),
            maker: PrincipalId([1; 16]),
            link: CredentialId([2; 16]),
            path: "/photos/a".into(),
        };
        for number in [7, 7, 8] {
            uses.add(used(number), 61_000);
        }
        assert!(uses.take(119_999, false).is_empty());
        let records = uses.take(120_000, false);
        let counts: Vec<_> =
            records.iter().map(|record| (record.count, record.unix_ms, record.error)).collect();
        assert_eq!(counts, [(2, 61_000, 0), (1, 61_000, 0)]);
        assert_eq!(records[0].asked.as_ref().unwrap().path, "/photos/a");
        for number in 0..10_000 {
            uses.add(used(number), 120_001);
        }
        let records = uses.take(120_001, true);
        assert_eq!(records.iter().map(|record| record.count).sum::<u64>(), 10_000);
        assert_eq!(records.len(), MAX_COUNTED_REFUSALS + 1);
    }
}
