//! Why chunks cannot be encoded or decoded on the nodes as they are now. The status, a bucket's details and the refusal of
//! a new code all ask here, by the same rules as the planner (`repair/recode.rs`).

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_types::ErasureCode;
use dfs_types::limits::CHUNK_BYTES_FIRST;

use crate::query::ChunkView;
use crate::repair::room_for_decoding;
use crate::stripes::{fits, shard_bytes};

/// The nodes could not do it even if all were up and empty.
pub const TOO_FEW_NODES: &str = "too_few_nodes";
pub const NO_SPACE: &str = "no_space";
const NODES_UNAVAILABLE: &str = "nodes_unavailable";
const NODES_NAMED: usize = 8;

/// A chunk server that does not drain.
#[derive(Clone, Debug)]
pub struct CodingNode {
    pub name: String,
    pub domain: String,
    /// Why it takes no chunks, such as `down`. Being full is no such reason.
    pub unavailable: Option<&'static str>,
    pub free: u64,
    pub used: u64,
}

/// What a chunk needs of the nodes to get its next form.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Layout {
    Stripe(ErasureCode),
    /// To replace a stripe.
    Replicas {
        copies: u32,
        domains: u32,
    },
}

/// A summary of chunks that wait for another form.
#[derive(Default, Debug)]
pub struct RecodeDemand {
    pub chunks: u64,
    unreadable: u64,
    /// Each with the sealed length of its largest chunk.
    layouts: Vec<(Layout, u64)>,
}

impl RecodeDemand {
    /// Counts the chunk if it waits.
    pub fn add_chunk(&mut self, chunk: &ChunkView, domains_in_cluster: usize) {
        let has = chunk.own_stripe().map(|stripe| stripe.code);
        if chunk.wanted == 0 || (has == chunk.erasure && (has.is_none() || chunk.copies.is_empty())) {
            return;
        }
        self.chunks += 1;
        self.unreadable += u64::from(chunk.present + chunk.leaving() == 0);
        let (copies, domains) = chunk.replicas_to_replace_stripe(domains_in_cluster);
        let code = chunk.erasure.filter(|code| has.is_none_or(|has| has == *code));
        self.add(code.map_or(Layout::Replicas { copies, domains }, Layout::Stripe), chunk.sealed_length);
    }

    /// For the chunks that a bucket with this code will get.
    pub fn add_code(&mut self, code: ErasureCode) {
        if !self.layouts.iter().any(|(layout, _)| *layout == Layout::Stripe(code)) {
            self.add(Layout::Stripe(code), CHUNK_BYTES_FIRST);
        }
    }

    fn add(&mut self, layout: Layout, sealed_length: u64) {
        match self.layouts.iter_mut().find(|(known, _)| *known == layout) {
            Some((_, largest)) => *largest = sealed_length.max(*largest),
            None => self.layouts.push((layout, sealed_length)),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.layouts.is_empty()
    }

    pub fn obstacles(&self, nodes: &[CodingNode]) -> Vec<v1::CodingObstacle> {
        let unreadable = (self.unreadable > 0).then(|| {
            obstacle(
                "chunks_unreadable",
                "chunks that wait to be converted cannot be read",
                "start the chunk servers that are down; `dfsctl cluster fsck` names the files",
            )
        });
        self.layouts
            .iter()
            .filter_map(|(layout, bytes)| layout.obstacle(*bytes, nodes))
            .chain(unreadable)
            .collect()
    }
}

pub fn obstacle(code: &str, message: impl Into<String>, remedy: impl Into<String>) -> v1::CodingObstacle {
    v1::CodingObstacle { code: code.to_owned(), message: message.into(), remedy: remedy.into() }
}

impl Layout {
    /// What keeps a chunk of this length from these nodes. Of several causes it is the one that lasts longest.
    pub fn obstacle(self, sealed_length: u64, nodes: &[CodingNode]) -> Option<v1::CodingObstacle> {
        let domains = nodes.iter().map(|node| &node.domain).collect::<BTreeSet<_>>().len();
        let fits_without = |left_out: &dyn Fn(&CodingNode) -> bool| {
            let others = nodes.iter().filter(|node| !left_out(node)).map(|node| node.domain.as_str());
            match self {
                Self::Stripe(code) => fits(code, others, domains),
                Self::Replicas { copies, domains } => {
                    others.clone().count() >= copies as usize
                        && others.collect::<BTreeSet<_>>().len() >= domains as usize
                }
            }
        };
        let is_full = |node: &CodingNode| {
            node.unavailable.is_none()
                && match self {
                    Self::Stripe(code) => node.free <= shard_bytes(code, sealed_length),
                    Self::Replicas { .. } => room_for_decoding(node.free, node.used) <= sealed_length,
                }
        };
        if !fits_without(&|_| false) {
            return Some(self.too_few_nodes(nodes.len(), domains));
        }
        let (task, full) = match self {
            Self::Stripe(code) => (format!("the {} shards of {code}", code.shards()), "full"),
            Self::Replicas { copies, .. } => {
                (format!("the {copies} copies that replace a stripe"), "90 % full")
            }
        };
        let because = |why: &dyn Fn(&CodingNode) -> Option<&'static str>| {
            let mut named: Vec<_> =
                nodes.iter().filter_map(|node| Some(format!("{} is {}", node.name, why(node)?))).collect();
            if named.len() > NODES_NAMED {
                let more = named.split_off(NODES_NAMED).len();
                named.push(format!("and {more} more"));
            }
            format!("too few chunk servers or failure domains can take {task} ({})", named.join(", "))
        };
        if !fits_without(&is_full) {
            let remedy = "a chunk gets its new form before the old one goes, so free some space first, add chunk servers, or \
                          run `dfsctl cluster balance --now` if others have space";
            return Some(obstacle(NO_SPACE, because(&|node| is_full(node).then_some(full)), remedy));
        }
        let why = |node: &CodingNode| node.unavailable.or_else(|| is_full(node).then_some(full));
        let remedy = "bring these servers back or add others; coding then goes on by itself";
        (!fits_without(&|node| why(node).is_some()))
            .then(|| obstacle(NODES_UNAVAILABLE, because(&why), remedy))
    }

    fn too_few_nodes(self, nodes: usize, domains: usize) -> v1::CodingObstacle {
        let (message, remedy) = match self {
            Self::Stripe(code) if nodes < code.shards() => (
                format!(
                    "{code} needs {} chunk servers, and the cluster has {nodes} that do not drain",
                    code.shards()
                ),
                "add servers, or choose a code with fewer shards",
            ),
            Self::Stripe(code) => (
                format!(
                    "{code} survives a failure domain only with at most {} of its {} shards in each, and the chunk servers \
                     in the {domains} domains cannot take them like that",
                    code.parity_shards(),
                    code.shards()
                ),
                "add servers in other domains, or choose more parity or fewer data shards",
            ),
            Self::Replicas { copies, .. } => (
                format!(
                    "a stripe is replaced by {copies} copies, and the cluster has {nodes} chunk servers that do not drain"
                ),
                "add servers, or choose fewer copies",
            ),
        };
        obstacle(TOO_FEW_NODES, message, remedy)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A letter is a node in that domain. `-` behind it: down; `!`: full; `%`: 95 % full.
    fn nodes(text: &str) -> Vec<CodingNode> {
        let node = |(number, word): (u32, &str)| CodingNode {
            name: format!("n{number}"),
            domain: word[..1].to_owned(),
            unavailable: word.ends_with('-').then_some("down"),
            free: if word.ends_with('!') { 0 } else { 1 << 30 },
            used: if word.ends_with('%') { 19 << 30 } else { 0 },
        };
        (1..).zip(text.split(' ')).map(node).collect()
    }

    #[test]
    fn the_cause_that_lasts_longest_is_named() {
        let stripe = Layout::Stripe("2+1".parse().unwrap());
        let replicas = Layout::Replicas { copies: 2, domains: 2 };
        for (layout, cluster, expected) in [
            (stripe, "a a a", None),
            (stripe, "a% b% c% d-", None),
            (stripe, "a b", Some((TOO_FEW_NODES, "needs 3 chunk servers"))),
            (stripe, "a a a b-", Some((TOO_FEW_NODES, "in the 2 domains"))),
            (stripe, "a b- c", Some((NODES_UNAVAILABLE, "(n2 is down)"))),
            (stripe, "a b- c! d", Some((NODES_UNAVAILABLE, "(n2 is down, n3 is full)"))),
            (stripe, "a b- c!", Some((NO_SPACE, "(n3 is full)"))),
            (replicas, "a b% c", None),
            (replicas, "a a b%", Some((NO_SPACE, "(n3 is 90 % full)"))),
        ] {
            let found = layout.obstacle(CHUNK_BYTES_FIRST, &nodes(cluster)).unwrap_or_default();
            let (code, words) = expected.unwrap_or_default();
            assert!(found.code == code && found.message.contains(words), "{cluster}: {found:?}");
        }
    }
}
