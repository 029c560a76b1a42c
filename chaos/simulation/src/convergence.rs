//! What must come about in the end: a cluster that is whole and has freed its space, and conversions that get past a gray failure.

use dfs_proto::v1::{self, NodeState};
use dfs_types::{ChunkKey, DfsError};
use metadata_core::query::{self, ChunkView, CopyView};
use metadata_core::stripes::fits;

use crate::catalog::{self, CHUNKS};
use crate::history::{Branch, Violation};
use crate::node::{StoredCopy, Trouble};
use crate::profile::complete;
use crate::users::BUCKETS;
use crate::world::{State, World, sleep_ms};

/// Several times as long as a scrub, the epoch floor, an inventory and the operator take one after another.
const LIMIT_MS: u64 = 600_000;
const LOOK_EVERY_MS: u64 = 3_000;

/// Waits until the cluster is whole.
pub async fn become_whole(world: &World) {
    wait(world, "the cluster does not become whole", |state| state.unfinished().expect("rows decode")).await;
    world.with(|state| state.announce("the cluster is whole".to_owned()));
}

/// One node of a whole cluster keeps losing its large packets. The others can convert every chunk without it, so they must.
/// None: any node.
pub async fn convert_past_gray_failure(world: &World, failing: Option<&str>) {
    let chunks = world.with(|state| state.begin_gray_failure(failing).expect("rows decode"));
    let unconverted = |state: &State| {
        let has_no_stripe =
            |chunk: &usize| state.chunk(*chunk).is_some_and(|view| view.own_stripe().is_none());
        let chunk = chunks.iter().copied().find(has_no_stripe)?;
        Some(Violation { chunk: Some(chunk), text: "a chunk has no stripe".to_owned() })
    };
    wait(world, "one node with a gray failure stalls conversions", unconverted).await;
}

async fn wait(world: &World, failure: &str, unfinished: impl Fn(&State) -> Option<Violation>) {
    let limit = world.now_ms() + LIMIT_MS;
    while let Some(Violation { chunk, text }) = world.with(|state| unfinished(state)) {
        if world.now_ms() >= limit {
            let text = format!("{failure}: {text}");
            return world.with(|state| match chunk {
                Some(chunk) => state.fail_chunk(chunk, &text),
                None => state.fail(None, text),
            });
        }
        sleep_ms(LOOK_EVERY_MS).await;
    }
}

impl State {
    /// Returns the chunks that are to be split.
    fn begin_gray_failure(&mut self, failing: Option<&str>) -> Result<Vec<usize>, DfsError> {
        let code = catalog::code((2, 1));
        let nodes = query::nodes_in_cluster(&self.log.rows)?;
        let failing = failing.unwrap_or_else(|| &nodes[self.random.index(nodes.len())].row.node_id);
        let others = nodes.iter().filter(|found| found.row.node_id != failing);
        if !fits(
            code,
            others.map(|found| found.row.domain.as_str()),
            query::domains_in_cluster(&self.log.rows)?,
        ) {
            return Ok(Vec::new());
        }
        self.afflict(self.node_named(failing), Trouble::BlackHole, 2 * LIMIT_MS);
        (0..BUCKETS).for_each(|bucket| self.set_policy(bucket, complete(v1::Policy::coded(code))));
        let is_replicated =
            |chunk: &usize| self.chunk(*chunk).is_some_and(|view| view.own_stripe().is_none());
        let can_be_coded = |chunk: &usize| !catalog::shards(*chunk, code).is_empty();
        let chunks: Vec<usize> = (0..CHUNKS).filter(can_be_coded).filter(is_replicated).collect();
        if !chunks.is_empty() {
            self.reach(Branch::GrayFailure);
        }
        Ok(chunks)
    }

    /// The first thing that keeps the cluster from being whole. What names a chunk comes first, because it has a story.
    fn unfinished(&self) -> Result<Option<Violation>, DfsError> {
        let rows = &self.log.rows;
        let of_cluster = |text: String| Ok(Some(Violation { chunk: None, text }));
        let of_chunk = |chunk, text: String| Ok(Some(Violation { chunk: Some(chunk), text }));
        if query::open_recovery(rows)?.is_some() {
            return of_cluster("the recovery is still open".to_owned());
        }
        let mut views = Vec::new();
        for chunk in 0..CHUNKS {
            let view = self.chunk(chunk);
            if let Some(text) = self.flaw(chunk, view.as_ref()) {
                return of_chunk(chunk, text.to_owned());
            }
            views.push(view);
        }
        let counters = query::counters(rows)?;
        for node in &self.nodes {
            for piece in node.disk.keys().map(|key| catalog::piece(*key)) {
                let is_it = |(key, copy): (ChunkKey, &CopyView)| {
                    key == piece.key && copy.holder.incarnation == node.incarnation
                };
                if !views[piece.chunk].as_ref().is_some_and(|view| view.pieces().any(is_it)) {
                    return of_chunk(
                        piece.chunk,
                        format!("{} keeps {piece}, which is not listed there", node.name),
                    );
                }
            }
        }
        let nodes = query::nodes_in_cluster(rows)?;
        for found in &nodes {
            let node = &self.nodes[self.node_named(&found.row.node_id)];
            let is_current = !node.is_gone && found.row.incarnation[..] == node.incarnation.0[..];
            if found.row.state() != NodeState::Up || found.row.distrusted || !is_current {
                return of_cluster(format!(
                    "{} is {:?}, distrusted or not taken in",
                    node.name,
                    found.row.state()
                ));
            }
        }
        if counters.deficits + counters.recodings + counters.pending_purges + counters.dropping > 0 {
            return of_cluster(format!("work is left: {counters:?}"));
        }
        if query::next_conversion(rows)?.is_some() || !query::nodes_to_recheck(rows)?.is_empty() {
            return of_cluster("a conversion or a recheck does not end".to_owned());
        }
        Ok(None)
    }

    /// How the chunk differs from what the policies of its files ask for.
    fn flaw(&self, chunk: usize, view: Option<&ChunkView>) -> Option<&'static str> {
        if self.chunks[chunk].puts_under_way > 0 {
            return Some("a put does not end");
        }
        let files = self.files.values().filter(|file| file.chunks.contains(&chunk));
        let Some(wanted) = files.map(|file| self.policy(file.bucket).target).max() else {
            return view.map(|_| "a chunk without a file is not purged");
        };
        let Some(view) = view else { return Some("a chunk of a file has no row") };
        let code = view.own_stripe().map(|stripe| stripe.code);
        let is_good = |(key, copy): (ChunkKey, &CopyView)| {
            copy.counts() && self.stored(key, copy).is_some_and(StoredCopy::is_intact)
        };
        // One copy of a shard can save the stripe from the loss of a zone, and another from that of a node or domain.
        let needs_all_copies = |shard: &ChunkView| {
            self.profile.zones > 0
                && !shard.copies.iter().any(|copy| shard.stripe_can_spare(copy.holder.number))
        };
        let for_zones: usize = view
            .shard_views()
            .filter(needs_all_copies)
            .map(|shard| shard.copies.len().saturating_sub(1))
            .sum();
        let flaws = [
            (view.wanted != wanted, "a chunk does not have the policy of its files"),
            (view.present < wanted, "a chunk lacks copies"),
            (code != view.erasure, "a chunk is not converted"),
            (!view.pieces().all(is_good), "a listed copy is absent or damaged, or does not count"),
            (
                view.pieces().count() > code.map_or(wanted as usize, |code| code.shards()) + for_zones,
                "a surplus copy stays",
            ),
        ];
        flaws.into_iter().find(|(has_it, _)| *has_it).map(|(_, flaw)| flaw)
    }
}
