//! What the bridge sends and receives on the cluster's topic.

use cid::Cid;
use dfs_proto::v1::ListAnnouncementsResponse;
use dfs_types::Clock as _;
use libp2p::gossipsub::Message;

use super::Node;
use crate::bitswap::OwnBlocks;
use crate::{pubsub, telemetry};

impl<B: OwnBlocks> Node<B> {
    pub(super) fn broadcast(&mut self, roots: &[Cid]) {
        let gossip = self.swarm.behaviour_mut().gossip.as_mut();
        let Some((gossip, topic)) = gossip.zip(self.membership.topic.as_ref()) else { return };
        match gossip.publish(topic.name.hash(), pubsub::encode(roots)) {
            Ok(_) => telemetry::message_sent(),
            // Usually there is no subscriber. A message is a hint, so it is not sent again.
            Err(error) => tracing::debug!(%error, "an announcement has reached no peer"),
        }
        self.inbox.push(*self.swarm.local_peer_id(), roots, self.clock.unix_millis());
    }

    /// A message that has passed the filter.
    pub(super) fn received(&mut self, message: &Message) {
        if let Some((publisher, roots)) = message.source.zip(pubsub::decode(&message.data)) {
            telemetry::message_received();
            self.inbox.push(publisher, &roots, self.clock.unix_millis());
        }
    }

    /// None if PubSub is off.
    pub(super) fn announcements(&self, after: &str) -> Option<ListAnnouncementsResponse> {
        let peers = self.swarm.behaviour().gossip.as_ref()?.all_peers();
        Some(ListAnnouncementsResponse {
            topic: self.membership.topic.as_ref()?.name.to_string(),
            subscribers: peers.filter(|(_, topics)| !topics.is_empty()).count() as u64,
            ..self.inbox.read(after)
        })
    }
}
