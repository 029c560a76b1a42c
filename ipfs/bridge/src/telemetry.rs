//! Every metric of a bridge, by name, in one place. Other programs of IPFS have metrics with such names, so that people who
//! know them find these.

use dfs_proto::v1::Reachability;
use metrics::{counter, gauge};
use server_kit::metrics::Kind::{Counter, Gauge};
use server_kit::metrics::Metric;

/// What this server records beside [`server_kit::metrics::COMMON`].
pub const METRICS: &[Metric] = &[
    Metric::new(
        "autonat_reachability",
        Gauge,
        &["state"],
        "1 for the verdict of AutoNAT, 0 for the others: public, private, unknown or untested",
    ),
    Metric::new("bitswap_blocks_received", Counter, &[], "Alias of bitswap_blocks_received_total").untyped(),
    Metric::new("bitswap_blocks_received_total", Counter, &[], "Blocks that came from other peers"),
    Metric::new("bitswap_blocks_sent", Counter, &[], "Alias of bitswap_blocks_sent_total").untyped(),
    Metric::new("bitswap_blocks_sent_total", Counter, &[], "Blocks that went to other peers"),
    Metric::new("dht_routing_table_size", Gauge, &[], "Peers in the routing table of the DHT"),
    Metric::new(
        "distribute_blocks",
        Gauge,
        &[],
        "Blocks of all published files, and one for each published folder",
    ),
    Metric::new("distribute_blocks_total", Gauge, &[], "Alias of distribute_blocks").untyped(),
    Metric::new(
        "distribute_wantlist_size",
        Gauge,
        &[],
        "Blocks that gateways wait for, and other peers are asked for",
    ),
    Metric::new(
        "hole_punches_total",
        Counter,
        &["result"],
        "Relayed peers that got a direct connection (success), or for which the bridge gave up (failure)",
    ),
    Metric::new("mdns_peers", Gauge, &[], "Peers that have lately announced themselves in the local network"),
    Metric::new(
        "pubsub_messages_received_total",
        Counter,
        &[],
        "Announcements of other bridges that were accepted",
    ),
    Metric::new(
        "pubsub_messages_rejected_total",
        Counter,
        &[],
        "Signed messages with a wrong publisher, topic or format",
    ),
    Metric::new("pubsub_messages_sent_total", Counter, &[], "Announcements that went to at least one peer"),
    Metric::new("relay_reservations", Gauge, &[], "Relays through which the bridge can be reached"),
];

pub fn block_received() {
    counter!("bitswap_blocks_received_total").increment(1);
    counter!("bitswap_blocks_received").increment(1);
}

pub fn blocks_sent(count: usize) {
    counter!("bitswap_blocks_sent_total").increment(count as u64);
    counter!("bitswap_blocks_sent").increment(count as u64);
}

pub fn routed(peers: usize) {
    gauge!("dht_routing_table_size").set(peers as f64);
}

pub fn blocks(count: u64) {
    gauge!("distribute_blocks").set(count as f64);
    gauge!("distribute_blocks_total").set(count as f64);
}

pub fn wanted(blocks: usize) {
    gauge!("distribute_wantlist_size").set(blocks as f64);
}

pub fn reachability(current: Reachability) {
    for (state, name) in [
        (Reachability::Public, "public"),
        (Reachability::Private, "private"),
        (Reachability::Unknown, "unknown"),
        (Reachability::Untested, "untested"),
    ] {
        gauge!("autonat_reachability", "state" => name).set(f64::from(u8::from(state == current)));
    }
}

pub fn hole_punch(succeeded: bool) {
    counter!("hole_punches_total", "result" => if succeeded { "success" } else { "failure" }).increment(1);
}

pub fn mdns_peers(count: usize) {
    gauge!("mdns_peers").set(count as f64);
}

pub fn relay_reservations(count: usize) {
    gauge!("relay_reservations").set(count as f64);
}

pub fn message_received() {
    counter!("pubsub_messages_received_total").increment(1);
}

pub fn message_rejected() {
    counter!("pubsub_messages_rejected_total").increment(1);
}

pub fn message_sent() {
    counter!("pubsub_messages_sent_total").increment(1);
}
