//! How copies are distributed over failure domains and zones. A domain lies in one zone, and the nodes without a zone
//! count as one zone. So in a cluster without zones, only the domains decide. A device lies in one domain, and
//! matters only where copies have to share that.

use std::collections::{BTreeMap, BTreeSet};

use dfs_proto::v1;

use crate::query::{ChunkView, CopyView};

/// The number of copies in each failure domain and in each zone.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Spread {
    domains: BTreeMap<String, usize>,
    zones: BTreeMap<String, usize>,
    /// The domain of each device that is known, and its copies.
    devices: BTreeMap<u64, (String, usize)>,
}

impl Spread {
    pub fn of_copies<'a>(copies: impl IntoIterator<Item = &'a CopyView>) -> Self {
        let mut spread = Self::default();
        for CopyView { holder, .. } in copies {
            spread.add_on(&holder.domain, &holder.zone, holder.device);
        }
        spread
    }

    /// Of the copies that count. For a shard, those of its whole stripe.
    pub fn of_chunk(chunk: &ChunkView) -> Self {
        Self::of_copies(chunk.copies.iter().chain(chunk.sibling_copies()).filter(|copy| copy.counts()))
    }

    /// The widest that these nodes allow: one copy in each of their domains, and on each device.
    pub fn widest<'a>(nodes: impl IntoIterator<Item = &'a v1::NodeRow>) -> Self {
        let (mut labels, mut devices) = (BTreeSet::new(), BTreeMap::new());
        for node in nodes {
            labels.insert((node.domain.as_str(), node.zone.as_str()));
            devices.extend((node.device != 0).then(|| (node.device, (node.domain.clone(), 1))));
        }
        Self { devices, ..Self::of(labels) }
    }

    /// Of copies in these domains and zones.
    pub fn of<'a>(labels: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        let mut spread = Self::default();
        for (domain, zone) in labels {
            spread.add(domain, zone);
        }
        spread
    }

    pub fn add(&mut self, domain: &str, zone: &str) {
        *self.domains.entry(domain.to_owned()).or_default() += 1;
        *self.zones.entry(zone.to_owned()).or_default() += 1;
    }

    pub fn add_on(&mut self, domain: &str, zone: &str, device: u64) {
        self.add(domain, zone);
        if device != 0 {
            self.devices.entry(device).or_insert_with(|| (domain.to_owned(), 0)).1 += 1;
        }
    }

    /// The copies on this device; 0 if it is not known.
    pub fn on_device(&self, device: u64) -> usize {
        self.devices.get(&device).map_or(0, |(_, copies)| *copies)
    }

    pub fn domains(&self) -> usize {
        self.domains.len()
    }

    pub fn zones(&self) -> usize {
        self.zones.len()
    }

    /// The copies in this domain, and those in this zone. The next copy goes where the pair is least.
    ///
    /// An empty zone has only empty domains, so this order fills the zones first. With the zone in front, two copies
    /// would share the one machine of a small zone while machines elsewhere have none.
    pub fn crowding(&self, domain: &str, zone: &str) -> (usize, usize) {
        (self.domains.get(domain).copied().unwrap_or(0), self.zones.get(zone).copied().unwrap_or(0))
    }

    /// Whether a copy there, in place of one of the `wanted` ones, would add a domain or a zone.
    pub fn is_widened_by(&self, domain: &str, zone: &str, wanted: u32) -> bool {
        let (in_domain, in_zone) = self.crowding(domain, zone);
        in_domain == 0 && (in_zone == 0 || self.domains() < wanted as usize)
    }

    /// Whether this has as many domains and zones as `before`, or one for each wanted copy.
    pub fn is_as_wide_as(&self, before: &Self, wanted: u32) -> bool {
        let wanted = wanted as usize;
        self.domains() >= before.domains().min(wanted) && self.zones() >= before.zones().min(wanted)
    }
}

/// Whether a chunk has enough copies, but in fewer zones than the `widest` spread allows. Never while a node has no zone:
/// an operator sets zones one node at a time, and the first node would get a copy of every chunk.
pub fn lacks_zones(chunk: &ChunkView, widest: &Spread) -> bool {
    if widest.zones.contains_key("") {
        return false;
    }
    if let Some((_, in_zone, shards)) = crowding_of_shard(chunk) {
        return in_zone > shards.div_ceil(widest.zones().max(1));
    }
    let possible = widest.zones().min(chunk.wanted as usize);
    chunk.stripe.is_none() && chunk.present >= chunk.wanted && Spread::of_chunk(chunk).zones() < possible
}

/// Whether a chunk has enough copies, but shares a device while another one of the `widest` spread could relieve it.
pub fn lacks_devices(chunk: &ChunkView, widest: &Spread) -> bool {
    let pieces = || chunk.copies.iter().chain(chunk.sibling_copies()).map(|copy| copy.holder.device);
    let is_shared = |device| device != 0 && pieces().filter(|other| *other == device).count() > 1;
    if chunk.wanted == 0 || chunk.present < chunk.wanted || !pieces().any(is_shared) {
        return false;
    }
    let spread = Spread::of_chunk(chunk);
    widest.devices.iter().any(|(device, (domain, _))| evens_devices(chunk, &spread, domain, *device))
}

/// Whether a copy on this device, in place of another one in its domain, would leave the devices more even.
pub fn evens_devices(chunk: &ChunkView, spread: &Spread, domain: &str, device: u64) -> bool {
    let mut neighbours = chunk.copies.iter().filter(|copy| copy.counts() && copy.holder.domain == domain);
    device != 0
        && chunk.own_stripe().is_none()
        && neighbours.any(|copy| spread.on_device(device) + 1 < spread.on_device(copy.holder.device))
}

/// For a shard with one copy: how many shards of its stripe are in its domain, in its zone, and in all.
pub fn crowding_of_shard(shard: &ChunkView) -> Option<(usize, usize, usize)> {
    let stripe = shard.parent_stripe().filter(|_| shard.wanted > 0 && shard.present == 1)?;
    let own = &shard.copies.iter().find(|copy| copy.counts())?.holder;
    let (in_domain, in_zone) = Spread::of_chunk(shard).crowding(&own.domain, &own.zone);
    Some((in_domain, in_zone, stripe.code.shards()))
}

/// Whether a copy there, in place of another one, would improve the `spread` of a chunk, or of the stripe of a shard.
pub fn widens(chunk: &ChunkView, spread: &Spread, domain: &str, zone: &str) -> bool {
    let Some((own_domain, own_zone, _)) = crowding_of_shard(chunk) else {
        return spread.is_widened_by(domain, zone, chunk.wanted);
    };
    let (in_domain, in_zone) = spread.crowding(domain, zone);
    let same_zone = chunk.copies.iter().any(|copy| copy.counts() && copy.holder.zone == zone);
    // Uneven zones cost nothing if the stripe survives neither this domain nor this zone. A domain's name can be in two zones.
    let is_fatal =
        chunk.parent_stripe().is_some_and(|stripe| own_domain.min(own_zone) > stripe.code.parity_shards());
    let evens_domains = in_domain + 1 < own_domain && (same_zone || in_zone < own_zone || is_fatal);
    evens_domains || (in_domain < own_domain && in_zone + 1 < own_zone)
}

/// Whether the chunk is spread as widely without this copy. `TrimLocations` refuses to take one that costs spread.
pub fn can_spare(chunk: &ChunkView, spared: &CopyView) -> bool {
    if chunk.parent_stripe().is_some() {
        // Of two that cost no failure, the one that leaves the stripe more even.
        let spread = Spread::of_chunk(chunk);
        let crowding = |copy: &CopyView| spread.crowding(&copy.holder.domain, &copy.holder.zone);
        let spare =
            chunk.copies.iter().filter(|copy| copy.counts() && chunk.stripe_can_spare(copy.holder.number));
        return chunk.stripe_can_spare(spared.holder.number)
            && spare.map(crowding).max() <= Some(crowding(spared));
    }
    let others =
        chunk.copies.iter().filter(|copy| copy.counts() && copy.holder.number != spared.holder.number);
    Spread::of_copies(others).is_as_wide_as(&Spread::of_chunk(chunk), chunk.wanted)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query;
    use crate::repair::{self, Avoid, Limits, LiveNode};
    use crate::rules::features::{RELEASE_0_8, RELEASE_0_9, RELEASE_0_10, RELEASE_0_11};
    use crate::testing::{CLUSTER, World, change, register};
    use dfs_types::{NodeId, PrincipalId};

    const LIMITS: Limits = Limits { orders: 64, per_target: 64, per_source: 64 };
    /// Each node is a domain of its own.
    const NODES: [(&str, &str); 5] = [("n1", "a"), ("n2", "a"), ("n3", "a"), ("n4", "a"), ("n5", "b")];
    const CHUNKS: [u8; 8] = [1, 2, 3, 4, 5, 6, 7, 8];

    /// Chunks on these nodes, in a bucket that wants three copies.
    fn world(level: u32, holders: &[&str]) -> (World, PrincipalId) {
        let (mut world, ann, bucket) = World::at_level(level).and_nodes(&[], 3);
        for (name, zone) in NODES {
            world.node_in_zone(name, name, zone);
        }
        world.file(ann, &bucket, "a", &CHUNKS, holders);
        (world, ann)
    }

    fn live() -> Vec<LiveNode> {
        let node = |(name, zone): (&str, &str)| LiveNode {
            node: NodeId::new(name).unwrap(),
            domain: name.into(),
            zone: zone.into(),
            device: 0,
            readable: true,
            writable: true,
            free: 1 << 40,
            capacity: 1 << 40,
            used: 0,
            busy: false,
            reads: 0,
            writes: 0,
        };
        NODES.map(node).into()
    }

    fn targets(plan: &repair::Plan) -> Vec<&str> {
        plan.orders.iter().map(|order| order.target.as_str()).collect()
    }

    fn trim(world: &mut World, owner: PrincipalId, n: u8, node: &str) -> u64 {
        let change = change(world.chunk_key(owner, n), world.at(node));
        world.ok(CLUSTER, crate::testing::trim_copy(change)).count
    }

    #[test]
    fn repair_goes_to_the_zone_without_a_copy() {
        let (world, _) = world(RELEASE_0_9, &["n1", "n2"]);
        let deficits = query::deficits_page(&world.kv, None, 100).unwrap();
        assert_eq!(targets(&repair::plan(&deficits, &live(), &Avoid::default(), LIMITS)), ["n5"; 8]);
    }

    #[test]
    fn a_chunk_in_one_zone_moves_to_another_zone_or_not_at_all() {
        let (world, ann) = world(RELEASE_0_9, &["n1", "n2", "n3"]);
        let chunks = CHUNKS.map(|n| world.chunk(ann, n).unwrap());
        let lacks = |zone_of_n5| lacks_zones(&chunks[0], &Spread::of([("n1", "a"), ("n5", zone_of_n5)]));
        assert_eq!(["b", "a", ""].map(lacks), [true, false, false]);
        let mut nodes = live();
        assert_eq!(
            targets(&repair::plan_domain_balance(&chunks, &nodes, &Avoid::default(), LIMITS)),
            ["n5"; 8]
        );
        nodes[4].free = 0;
        let plan = repair::plan_domain_balance(&chunks, &nodes, &Avoid::default(), LIMITS);
        assert_eq!(plan.orders, [], "n4 would not help");
    }

    #[test]
    fn the_only_copy_of_a_zone_is_never_the_surplus_one() {
        let (mut world, ann) = world(RELEASE_0_9, &["n1", "n2", "n3", "n5"]);
        for n in CHUNKS {
            assert_eq!(trim(&mut world, ann, n, "n5"), 0);
            let chunk = world.chunk(ann, n).unwrap();
            let surplus = &repair::surplus_copy(&chunk, &Default::default()).unwrap().holder.node_id;
            assert_eq!(trim(&mut world, ann, n, surplus), 1, "chunk {n} on {surplus}");
            assert!(!lacks_zones(&world.chunk(ann, n).unwrap(), &Spread::of(NODES)));
        }
    }

    /// One domain, in which n1 to n3 share a device.
    fn one_machine(level: u32, holders: &[&str]) -> (World, PrincipalId, Vec<LiveNode>) {
        let (mut world, ann, bucket) = World::at_level(level).and_nodes(&[], 3);
        let mut nodes = live();
        for (node, device) in nodes.iter_mut().zip([1, 1, 1, 2, 3]) {
            (node.domain, node.zone, node.device) = ("a".into(), String::new(), device);
            let v1::command::Kind::RegisterNode(c) = register(node.node.as_str(), "a", 1) else {
                unreachable!()
            };
            world.ok(CLUSTER, v1::command::Kind::RegisterNode(v1::RegisterNode { device, ..c }));
        }
        world.file(ann, &bucket, "a", &CHUNKS, holders);
        (world, ann, nodes)
    }

    #[test]
    fn repair_goes_to_the_device_without_a_copy_also_if_it_has_to_wait() {
        let (world, _, mut nodes) = one_machine(RELEASE_0_11, &["n1", "n4"]);
        let deficits = query::deficits_page(&world.kv, None, 100).unwrap();
        let plan = |nodes: &[LiveNode]| repair::plan(&deficits, nodes, &Avoid::default(), LIMITS);
        assert_eq!(targets(&plan(&nodes)), ["n5"; 8]);
        nodes[4].busy = true;
        assert_eq!(targets(&plan(&nodes)), ["n5"]);
        nodes[4].free = 0;
        assert_eq!(plan(&nodes).orders.len(), 8);
    }

    #[test]
    fn copies_that_share_a_device_move_apart() {
        let (mut world, ann, nodes) = one_machine(RELEASE_0_11, &["n1", "n2", "n4"]);
        let rows = query::node_rows(&world.kv).unwrap();
        for n in CHUNKS {
            let chunk = world.chunk(ann, n).unwrap();
            assert!(
                lacks_devices(&chunk, &Spread::widest(&rows))
                    && !lacks_devices(&chunk, &Spread::widest(&rows[..4]))
            );
            assert_eq!(
                targets(&repair::plan_domain_balance(&[chunk], &nodes, &Avoid::default(), LIMITS)),
                ["n5"]
            );
            let changes = vec![change(world.chunk_key(ann, n), world.at("n5"))];
            world.ok(CLUSTER, v1::command::Kind::AddLocations(v1::AddLocations { changes }));
            let chunk = world.chunk(ann, n).unwrap();
            let surplus = &repair::surplus_copy(&chunk, &Default::default()).unwrap().holder.node_id;
            assert_eq!(trim(&mut world, ann, n, surplus), 1);
            assert!(!lacks_devices(&world.chunk(ann, n).unwrap(), &Spread::widest(&rows)));
        }
    }

    #[test]
    fn below_level_11_devices_are_not_stored() {
        let (world, ..) = one_machine(RELEASE_0_10, &["n1", "n2"]);
        assert!(query::node_rows(&world.kv).unwrap().iter().all(|row| row.device == 0));
    }

    /// A member of release 0.8 ignores the field, and all members must have the same rows.
    #[test]
    fn below_level_9_zones_are_neither_stored_nor_kept() {
        let (mut world, ann) = world(RELEASE_0_8, &["n1", "n2", "n3", "n5"]);
        world.node_in_zone("n5", "n5", "b");
        assert!(query::nodes(&world.kv).unwrap().iter().all(|node| node.row.zone.is_empty()));
        assert_eq!(trim(&mut world, ann, 1, "n5"), 1);
    }
}
