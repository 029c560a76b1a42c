//! Announcements of new roots over gossipsub: the cluster's topic, the format of a message, and which messages are accepted.
//! Receiving one never pins or fetches. [`inbox`] keeps the latest ones for `dfsctl ipfs pubsub sub`.

pub mod inbox;

use std::collections::HashMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use cid::Cid;
use dfs_types::ClusterId;
use dfs_types::limits::KIB;
use libp2p::PeerId;
use libp2p::gossipsub::{
    Behaviour, ConfigBuilder, DataTransform, IdentTopic, Message, MessageAuthenticity, RawMessage, TopicHash,
    ValidationMode, WhitelistSubscriptionFilter,
};
use libp2p::identity::Keypair;

use crate::telemetry;

pub const ROOTS_PER_MESSAGE: usize = 100;
const MAX_GOSSIP_BYTES: usize = 16 * KIB as usize;
/// Messages that wait for one slow peer. Further ones are dropped.
const QUEUED_PER_PEER: usize = 32;

pub type Gossip = Behaviour<PublisherFilter, WhitelistSubscriptionFilter>;

/// The one topic in which a bridge takes part.
#[derive(Clone, Debug)]
pub struct RootsTopic {
    pub name: IdentTopic,
    /// The other bridges whose messages are accepted and forwarded.
    publishers: Vec<PeerId>,
}

impl RootsTopic {
    pub fn new(cluster: ClusterId, publishers: Vec<PeerId>) -> Self {
        Self { name: IdentTopic::new(format!("/distribute/roots/1/{cluster}")), publishers }
    }

    /// The protocol, subscribed to this topic.
    pub fn join(&self, keys: &Keypair) -> Result<Gossip, Box<dyn std::error::Error>> {
        let config = ConfigBuilder::default()
            .validation_mode(ValidationMode::Strict)
            .max_transmit_size(MAX_GOSSIP_BYTES)
            .connection_handler_queue_len(QUEUED_PER_PEER)
            // This also bounds the message ids that a peer can make us wait for in a second.
            .max_control_messages_sent(QUEUED_PER_PEER)
            .build()?;
        let mut gossip = Gossip::new_with_subscription_filter_and_transform(
            MessageAuthenticity::Signed(keys.clone()),
            config,
            WhitelistSubscriptionFilter([self.name.hash()].into()),
            self.filter(),
        )?;
        gossip.subscribe(&self.name)?;
        Ok(gossip)
    }

    fn filter(&self) -> PublisherFilter {
        let latest = self.publishers.iter().map(|peer| (*peer, AtomicU64::new(0))).collect();
        PublisherFilter { topic: self.name.hash(), latest }
    }
}

/// Decides about a message whose signature is good. It is a transform and no validator, because gossipsub caches a message
/// before it has it validated, and those caches are bounded only by time.
pub struct PublisherFilter {
    topic: TopicHash,
    /// The highest sequence number of each publisher. Gossipsub itself recognizes a replay for only a minute.
    latest: HashMap<PeerId, AtomicU64>,
}

impl DataTransform for PublisherFilter {
    fn inbound_transform(&self, raw: RawMessage) -> io::Result<Message> {
        let RawMessage { source, data, sequence_number, topic, .. } = raw;
        let latest = source.and_then(|source| self.latest.get(&source));
        let Some(latest) = latest.filter(|_| topic == self.topic && decode(&data).is_some()) else {
            telemetry::message_rejected();
            return Err(io::ErrorKind::InvalidData.into());
        };
        let number = sequence_number.unwrap_or_default();
        if latest.fetch_max(number, Relaxed) >= number {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        Ok(Message { source, data, sequence_number, topic })
    }

    fn outbound_transform(&self, _: &TopicHash, data: Vec<u8>) -> io::Result<Vec<u8>> {
        Ok(data)
    }
}

/// One CID a line, so that the output of `ipfs pubsub sub` can be piped on.
pub fn encode(roots: &[Cid]) -> Vec<u8> {
    roots.iter().flat_map(|root| format!("{root}\n").into_bytes()).collect()
}

/// None unless the message has 1 to [`ROOTS_PER_MESSAGE`] CIDs and nothing else.
pub fn decode(data: &[u8]) -> Option<Vec<Cid>> {
    let read = |line: &str| ipfs_format::parse_cid(line).ok().filter(|cid| cid.to_string() == line);
    let roots: Vec<Cid> = std::str::from_utf8(data).ok()?.lines().map(read).collect::<Option<_>>()?;
    (1..=ROOTS_PER_MESSAGE).contains(&roots.len()).then_some(roots)
}

#[cfg(test)]
mod tests {
    use super::*;

    const V0: &str = "QmUNLLsPACCz1vLxQVkXqqLX5R1X345qqfHbsf67hvA3Nn";
    const V1: &str = "bafybeihvvulpp4evxj7x7armbqcyg6uezzuig6jp3lktpbovlqfkuqeuoq";

    #[test]
    fn a_message_has_cids_and_nothing_else() {
        let roots: Vec<Cid> = vec![V0.parse().unwrap(), V1.parse().unwrap()];
        assert_eq!(encode(&roots), format!("{V0}\n{V1}\n").as_bytes());
        assert_eq!(decode(format!("{V0}\r\n{V1}").as_bytes()).as_ref(), Some(&roots));
        let full = encode(&vec![roots[1]; ROOTS_PER_MESSAGE]);
        assert!(full.len() < MAX_GOSSIP_BYTES / 2 && decode(&full).is_some());
        let too_many = format!("{V0}\n").repeat(ROOTS_PER_MESSAGE + 1);
        for wrong in ["", "\n", &format!("{V0}\n\x1b[2J"), &format!("\x1b[2J/ipfs/{V0}"), &too_many] {
            assert_eq!(decode(wrong.as_bytes()), None, "{wrong:?}");
        }
    }

    #[test]
    fn only_fresh_messages_of_configured_publishers_pass() {
        let publisher = PeerId::random();
        let filter = RootsTopic { name: IdentTopic::new("ours"), publishers: vec![publisher] }.filter();
        for (source, topic, number, data, passes) in [
            (Some(publisher), "ours", 5, V0, true),
            (Some(publisher), "ours", 5, V0, false),
            (Some(publisher), "ours", 4, V0, false),
            (Some(PeerId::random()), "ours", 9, V0, false),
            (None, "ours", 9, V0, false),
            (Some(publisher), "other", 9, V0, false),
            (Some(publisher), "ours", 9, "hello", false),
            (Some(publisher), "ours", 6, V1, true),
        ] {
            let raw = RawMessage {
                source,
                data: data.into(),
                sequence_number: Some(number),
                topic: TopicHash::from_raw(topic),
                signature: None,
                key: None,
                validated: false,
            };
            assert_eq!(filter.inbound_transform(raw).is_ok(), passes, "{source:?} {topic} {number} {data}");
        }
    }
}
