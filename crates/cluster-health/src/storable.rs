//! How many bytes of large files can still be stored under the default policy. The estimate errs on the low side.
//! `metadata-server/service/src/handlers/uploads/full_nodes/storable_tests.rs` holds it against the real placement.

mod filling;

use std::collections::{BTreeMap, BTreeSet};

use dfs_proto::v1;
use dfs_types::ErasureCode;
use dfs_types::limits::{CHUNK_BYTES_FIRST, FRAME_BYTES, KIB, MIB};

use self::filling::{Disk, FileSystem, Filling, Shape};
use crate::text;

/// The rest is for tags and headers, and for what the chance in placement leaves unused.
const COUNTED_SHARE: f64 = 31.0 / 32.0;
/// A file system with no more than this may not take another chunk.
const LAST_BYTES: u64 = CHUNK_BYTES_FIRST + MIB;
/// Trailer and record header.
const SHARD_OVERHEAD_BYTES: u64 = 4 * KIB;

/// The leader's figure in words. None if it has sent none.
pub fn sentence(status: &v1::ClusterStatusResponse) -> Option<String> {
    let v1::StorableSpace { bytes, policy } = status.health.as_ref()?.storable?;
    let redundancy = text::redundancy(&policy?);
    Some(match bytes {
        0 => format!("The disks have no space for more files with {redundancy}."),
        _ => format!("About {} of files can still be stored, with {redundancy}.", text::size(bytes)),
    })
}

pub(crate) fn by_default(status: &v1::ClusterStatusResponse) -> Option<v1::StorableSpace> {
    under(status, status.default_redundancy?)
}

/// With the code that suits the disks, if that stores more, and survives as many disks, domains and zones as the default.
pub(crate) fn with_code(
    status: &v1::ClusterStatusResponse,
    by_default: &v1::StorableSpace,
) -> Option<v1::StorableSpace> {
    let (by_domain, by_zone) = (disks_by(status, |node| &node.domain), disks_by(status, |node| &node.zone));
    let code = ErasureCode::suggested(&by_domain)?;
    let parity = code.numbers().1;
    let policy = v1::Policy { target: parity + 1, min_ack: parity, ..v1::Policy::coded(code) };
    let default = status.default_redundancy?;
    let survives_fewer = |disks: &[usize]| groups_survived(disks, policy) < groups_survived(disks, default);
    let is_less_safe =
        default.target > policy.target || survives_fewer(&by_domain) || survives_fewer(&by_zone);
    if default.erasure() == Some(code) || is_less_safe {
        return None;
    }
    under(status, policy).filter(|coded| coded.policy == Some(policy) && coded.bytes > by_default.bytes)
}

/// The number of disks in each domain or zone.
fn disks_by(status: &v1::ClusterStatusResponse, group: fn(&v1::NodeInfo) -> &String) -> Vec<usize> {
    let mut disks = BTreeMap::<&str, BTreeSet<(&str, &str)>>::new();
    for node in status.nodes.iter().filter(|node| stays(node)) {
        disks.entry(group(node)).or_default().insert((&node.domain, device(node)));
    }
    disks.values().map(BTreeSet::len).collect()
}

/// How many domains or zones a chunk may lose, if its replicas or shards are spread as evenly as their disks allow.
fn groups_survived(disks_by_group: &[usize], policy: v1::Policy) -> usize {
    let (pieces, needed) =
        policy.erasure().map_or((policy.target as usize, 1), |code| (code.shards(), code.data_shards()));
    let rounds = (0..pieces)
        .flat_map(|round| (0..disks_by_group.len()).filter(move |group| disks_by_group[*group] > round));
    let mut held = vec![0; disks_by_group.len()];
    rounds.take(pieces).for_each(|group| held[group] += 1);
    held.sort_unstable();
    let mut left: usize = held.iter().sum();
    let is_survived = |lost: &&usize| {
        left -= **lost;
        left >= needed
    };
    held.iter().rev().take_while(is_survived).count()
}

/// None while the free space of a running chunk server is not known, or while it is disks that are lacking and not space.
fn under(status: &v1::ClusterStatusResponse, policy: v1::Policy) -> Option<v1::StorableSpace> {
    let is_up = |node: &v1::NodeInfo| node.state() == v1::NodeState::Up;
    if status.nodes.iter().any(|node| is_up(node) && node.free.is_none()) {
        return None;
    }
    if status.members.iter().any(|one| one.voter && one.disk.is_some_and(|disk| disk.free < disk.reserve)) {
        return Some(v1::StorableSpace { bytes: 0, policy: Some(policy) });
    }
    let domains = |counts: &dyn Fn(&v1::NodeInfo) -> bool| {
        status
            .nodes
            .iter()
            .filter(|node| counts(node))
            .map(|node| &node.domain)
            .collect::<BTreeSet<_>>()
            .len()
    };
    let copies = policy.target as usize;
    if status.nodes.iter().filter(|node| takes_chunks(node)).count() < copies {
        return None;
    }
    let least_domains = domains(&is_up).min(policy.min_ack as usize);
    let replicas = Shape { pieces: copies, most_in_domain: copies, least_domains };
    let stripe = policy.erasure().map(|code| {
        let most_in_domain = if domains(&stays) > 1 { code.parity_shards() } else { code.shards() };
        (Shape { pieces: code.shards(), most_in_domain, least_domains: 1 }, file_bytes_per_shard_byte(code))
    });

    let mut filling = filling(status, stripe.map_or(copies, |(shape, _)| shape.pieces));
    let is_coded = stripe.is_some_and(|(shape, _)| filling.can_place(shape));
    let at_worst = filling.clone().fill_at_worst(replicas);
    // When no stripe fits any more, puts take replicas.
    let coded = stripe.map_or(0.0, |(shape, factor)| filling.fill_evenly(shape) * factor);
    let bytes = ((coded + filling.fill_evenly(replicas)).max(at_worst) * COUNTED_SHARE) as u64;
    let as_replicas = v1::Policy { data_shards: 0, parity_shards: 0, ..policy };
    Some(v1::StorableSpace { bytes, policy: Some(if is_coded || bytes == 0 { policy } else { as_replicas }) })
}

/// The disks that take chunks, without the space of the copies that are owed.
fn filling(status: &v1::ClusterStatusResponse, pieces: usize) -> Filling<'_> {
    let sum = |of: fn(&v1::NodeInfo) -> u64| status.nodes.iter().map(of).fold(0, u64::saturating_add);
    let stored_pieces = sum(|node| node.chunks);
    let piece_bytes = sum(|node| node.used.saturating_sub(node.reclaimable)) / stored_pieces.max(1);

    let (mut disks, mut file_systems, mut indexes) = (Vec::new(), Vec::new(), BTreeMap::new());
    for node in status.nodes.iter().filter(|node| takes_chunks(node)) {
        let name = if node.file_system.is_empty() { &node.node_id } else { &node.file_system };
        let file_system = *indexes.entry(name).or_insert_with(|| {
            file_systems.push(FileSystem { free: f64::INFINITY, capacity: node.capacity as f64 });
            file_systems.len() - 1
        });
        let free = &mut file_systems[file_system].free;
        *free = free.min(node.free().saturating_sub(LAST_BYTES) as f64);
        let lacks = status.chunks.saturating_sub(node.chunks).saturating_mul(piece_bytes);
        disks.push(Disk { labels: [&node.zone, &node.domain, device(node)], file_system, lacks });
    }
    let mut filling = Filling::new(disks, file_systems);
    filling.set_aside(owed_pieces(status, stored_pieces) * piece_bytes as f64, pieces);
    filling
}

/// Replicas and shards that are still to be made. The repair queue learns only by and by of a drain, and of a rise of the copies.
fn owed_pieces(status: &v1::ClusterStatusResponse, stored_pieces: u64) -> f64 {
    let missing = |count: &v1::CopiesCount| count.wanted.saturating_sub(count.present).max(1);
    let listed: f64 = status.lacking.iter().map(|count| count.chunks as f64).sum();
    let queued: f64 =
        status.lacking.iter().map(|count| count.chunks as f64 * f64::from(missing(count))).sum();
    let is_draining = |node: &&v1::NodeInfo| node.state() == v1::NodeState::Draining;
    let draining: f64 = status.nodes.iter().filter(is_draining).map(|node| node.chunks as f64).sum();
    let rising = status.chunks as f64 * f64::from(status.copies_rising_to) - stored_pieces as f64;
    (queued * (status.deficits as f64 / listed.max(1.0)).max(1.0)).max(draining).max(rising)
}

/// Less than k where k does not divide the rows of a chunk, because a parity shard is as long as the longest data shard.
fn file_bytes_per_shard_byte(code: ErasureCode) -> f64 {
    let (data, parity) = code.numbers();
    let (frame, shards) = (FRAME_BYTES as u64, code.shards() as u64);
    let parity_bytes = u64::from(parity) * (CHUNK_BYTES_FIRST / frame).div_ceil(data.into()) * frame;
    (CHUNK_BYTES_FIRST * shards) as f64
        / (CHUNK_BYTES_FIRST + parity_bytes + shards * SHARD_OVERHEAD_BYTES) as f64
}

fn takes_chunks(node: &v1::NodeInfo) -> bool {
    node.state() == v1::NodeState::Up && !node.distrusted && node.disk_state() != v1::DiskState::ReadOnly
}

fn stays(node: &v1::NodeInfo) -> bool {
    !matches!(node.state(), v1::NodeState::Draining | v1::NodeState::Removed)
}

fn device(node: &v1::NodeInfo) -> &str {
    if node.device.is_empty() { &node.node_id } else { &node.device }
}

#[cfg(test)]
pub(crate) mod tests {
    use dfs_types::limits::GIB;

    use super::*;

    /// Each word is a chunk server: a letter for its domain, and its free GiB. `policy` is a code or a number of copies.
    pub(crate) fn cluster(words: &str, policy: &str) -> v1::ClusterStatusResponse {
        let node = |(number, word): (usize, &str)| {
            let free = word[1..].parse::<u64>().unwrap() * GIB;
            v1::NodeInfo {
                node_id: format!("n{number}"),
                domain: word[..1].to_owned(),
                state: v1::NodeState::Up.into(),
                is_alive: true,
                capacity: free,
                free: Some(free),
                disk_state: v1::DiskState::with_free(free).into(),
                ..Default::default()
            }
        };
        let policy = match policy.parse::<ErasureCode>() {
            Ok(code) => v1::Policy { target: code.numbers().1 + 1, ..v1::Policy::coded(code) },
            Err(_) => v1::Policy { target: policy.parse().unwrap(), ..Default::default() },
        };
        v1::ClusterStatusResponse {
            nodes: words.split(' ').enumerate().map(node).collect(),
            default_redundancy: Some(v1::Policy { min_ack: policy.target.min(2), ..policy }),
            ..Default::default()
        }
    }

    /// The figure is at most `gib`, and at most 6 % less.
    #[track_caller]
    fn check(status: &v1::ClusterStatusResponse, gib: u64, redundancy: &str) {
        let space = by_default(status).unwrap();
        assert!((gib * GIB / 100 * 94..=gib * GIB).contains(&space.bytes), "{}", text::size(space.bytes));
        assert_eq!(text::redundancy(&space.policy.unwrap()), redundancy);
    }

    #[test]
    fn copies_and_shards_need_disks_and_domains_of_their_own() {
        check(&cluster("a60 a20", "1"), 80, "1 copy");
        check(&cluster("a60 a20", "2"), 20, "2 copies");
        check(&cluster("a60 a0", "2"), 0, "2 copies");
        check(&cluster("a60 a60 a60 a60", "3"), 80, "3 copies");
        check(&cluster("a60 a60 a60 b10", "2"), 10, "2 copies");
        check(&cluster(&["a110"; 12].join(" "), "8+3"), 960, "the erasure code 8+3");
        check(&cluster("a10 a10 a10 a70 a70 a70", "4+2"), 40 + 60, "the erasure code 4+2");
        check(&cluster("a60 a60 a60 b60 b60 b60", "4+2"), 120, "3 copies");
    }

    #[test]
    fn a_file_system_counts_once() {
        let mut status = cluster("a60 a60 a60", "3");
        status.nodes.iter_mut().for_each(|node| node.file_system = "8:1".into());
        check(&status, 20, "3 copies");
    }

    #[test]
    fn only_disks_that_take_chunks_count() {
        let changes: [fn(&mut v1::NodeInfo); 4] = [
            |node| node.set_state(v1::NodeState::Down),
            |node| node.set_state(v1::NodeState::Draining),
            |node| node.set_disk_state(v1::DiskState::ReadOnly),
            |node| node.distrusted = true,
        ];
        for change in changes {
            let mut status = cluster("a60 a20", "1");
            change(&mut status.nodes[0]);
            check(&status, 20, "1 copy");
        }
    }

    #[test]
    fn the_last_space_of_a_large_disk_counts_unless_the_metadata_has_none() {
        let mut status = cluster("a5", "1");
        status.nodes[0].capacity = 1000 * GIB;
        check(&status, 5, "1 copy");
        let disk = Some(v1::DiskRoom { free: 1, reserve: 2, ..Default::default() });
        status.members.push(v1::Member { voter: true, disk, ..Default::default() });
        check(&status, 0, "1 copy");
    }

    /// A second disk looked like space until the copies had filled it.
    #[test]
    fn copies_that_are_owed_have_their_space_already() {
        let mut status = cluster("a100 a80", "2");
        (status.chunks, status.nodes[0].chunks, status.nodes[0].used) = (30, 30, 30 * GIB);
        check(&v1::ClusterStatusResponse { copies_rising_to: 2, ..status.clone() }, 50, "2 copies");
        // The queue lists only the first chunks.
        let lacking = vec![v1::CopiesCount { present: 1, wanted: 2, chunks: 10 }];
        check(&v1::ClusterStatusResponse { lacking, deficits: 30, ..status.clone() }, 50, "2 copies");
        status.nodes[0].set_state(v1::NodeState::Draining);
        status.default_redundancy = cluster("a1", "1").default_redundancy;
        check(&status, 50, "1 copy");
    }

    #[test]
    fn nothing_is_said_without_the_figures() {
        let mut status = cluster("a64 a64", "2");
        let said = |status: &v1::ClusterStatusResponse| {
            let health = Some(crate::report_of(status));
            sentence(&v1::ClusterStatusResponse { health, ..Default::default() })
        };
        assert_eq!(said(&status).unwrap(), "About 62.00 GiB of files can still be stored, with 2 copies.");
        assert_eq!(said(&v1::ClusterStatusResponse { default_redundancy: None, ..status.clone() }), None);
        // Puts go on with `min_ack` replicas, so "no space" would be false.
        let mut degraded = cluster("a64 b64 c64", "3");
        degraded.nodes[2].set_state(v1::NodeState::Down);
        assert_eq!(said(&degraded), None);
        status.nodes[1].free = None;
        assert_eq!(said(&status), None);
    }

    #[test]
    fn a_code_is_suggested_if_it_is_as_safe_and_stores_more() {
        let suggested = |status: &v1::ClusterStatusResponse| {
            let policy = crate::report_of(status).storable_with_code.and_then(|space| space.policy);
            policy.map_or("-".to_owned(), |policy| policy.erasure().unwrap().to_string())
        };
        let machine = |disks, policy| cluster(&vec!["a60"; disks].join(" "), policy);
        for (disks, policy, code) in [
            (4, "3", "-"),
            (5, "3", "2+2"),
            (7, "1", "-"),
            (7, "4", "-"),
            (7, "4+2", "-"),
            (12, "4+2", "8+3"),
        ] {
            assert_eq!(suggested(&machine(disks, policy)), code, "{disks} {policy}");
        }
        let mut folders = machine(7, "3");
        folders.nodes.iter_mut().for_each(|node| node.device = "sda".into());
        assert_eq!(suggested(&folders), "-");
        // Three copies survive two of three machines, and 3+2 only one.
        assert_eq!(suggested(&cluster("a60 a60 b60 b60 c60 c60", "3")), "-");
        let mut machines = cluster("a60 b60 c60 d60 e60 f60 g60", "3");
        assert_eq!(suggested(&machines), "4+2");
        machines.nodes[0].zone = "annex".into();
        assert_eq!(suggested(&machines), "-");
    }
}
