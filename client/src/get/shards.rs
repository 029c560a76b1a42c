//! Reads an erasure-coded chunk, or a part of one.
//!
//! The data shards that hold the bytes are asked, and nothing is decoded. For each one that fails or is late, the same rows
//! of other shards are asked for, until they are enough to decode it. Every result is checked against the chunk id of the
//! manifest. Only if that fails are the shards hashed one by one, to find the bad one and to report it.
//!
//! A gateway that reads a whole chunk takes the shard on its own machine also if that is parity. Decoding a shard costs less
//! than fetching it over TLS, unless that node is behind with its gets (`node_load.rs`).

use std::sync::Arc;

use bytes::Bytes;
use chunk_format::erasure::{ShardRange, ShardRequest, ShardRows, Stripe};
use chunk_format::error::FormatError;
use chunk_format::tree::proof_from_bytes;
use dfs_proto::v1;
use dfs_types::{ChunkId, ChunkKey, DfsError, ErrorCode, Secret};
use futures::StreamExt as _;
use futures::future::try_join_all;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, sleep};
use tracing::Instrument as _;

use super::fetch::{Nobody, Wanted, usual_time};
use super::receive::{Asked, Failed, is_local, name_of, receive, report};
use crate::Client;
use crate::awake::Deadline;
use crate::meter::Meter;
use crate::put::blocking;

/// What the gets for one chunk share.
struct StripeRead<'a> {
    client: &'a Client,
    key: ChunkKey,
    stripe: Stripe,
    ids: Vec<ChunkId>,
    places: &'a [v1::ReadShard],
    deadline: &'a Deadline,
}

/// Rows of a shard, with what is needed to check them alone.
struct Received {
    rows: ShardRows,
    proof: Bytes,
    node: String,
}

impl From<DfsError> for Nobody {
    fn from(error: DfsError) -> Self {
        Self { error, busy: false }
    }
}

/// The verified plaintext of `length` bytes at `offset` of the chunk.
pub(super) async fn read_stripe(
    client: &Client,
    wanted: &Wanted,
    plan: &v1::ReadStripe,
    (offset, length): (u64, u64),
    deadline: &Deadline,
) -> Result<Bytes, Nobody> {
    let read = StripeRead::new(client, wanted.key, wanted.size, plan, deadline)?;
    let stripe = read.stripe;
    if length == wanted.size {
        let secret = wanted.secret.clone();
        return read.whole(Arc::new(move |rows| stripe.open(&secret, rows))).await;
    }
    let ranges = stripe.plan_range(offset, length).map_err(DfsError::from)?;
    let mut parts =
        try_join_all(ranges.into_iter().map(|range| read.range(range, wanted.secret.clone()))).await?;
    if parts.len() == 1 {
        return Ok(parts.remove(0));
    }
    let mut joined = chunk_format::buffers::take(length as usize);
    parts.iter().for_each(|part| joined.extend_from_slice(part));
    Ok(joined.freeze())
}

/// The verified sealed bytes of a chunk with `size` bytes of plaintext.
pub(super) async fn read_sealed_stripe(
    client: &Client,
    key: ChunkKey,
    size: u64,
    plan: &v1::ReadStripe,
    deadline: &Deadline,
) -> Result<Bytes, Nobody> {
    let read = StripeRead::new(client, key, size, plan, deadline)?;
    let stripe = read.stripe;
    read.whole(Arc::new(move |rows| Ok(stripe.rebuild_chunk(rows)?.bytes))).await
}

/// Which responses give the result.
struct Goal {
    /// One for each shard that helps.
    requests: Vec<ShardRequest>,
    needed: usize,
    /// The shard that needs no other one.
    enough_alone: Option<usize>,
}

impl Goal {
    fn is_met(&self, indices: &[usize]) -> bool {
        indices.len() >= self.needed || self.enough_alone.is_some_and(|index| indices.contains(&index))
    }
}

type Opener = Arc<dyn Fn(&[ShardRows]) -> Result<Bytes, FormatError> + Send + Sync>;

impl<'a> StripeRead<'a> {
    fn new(
        client: &'a Client,
        key: ChunkKey,
        size: u64,
        plan: &'a v1::ReadStripe,
        deadline: &'a Deadline,
    ) -> Result<Self, DfsError> {
        let (code, ids) = plan.shape.clone().unwrap_or_default().parse()?;
        let stripe = Stripe::new(key.chunk, size, code)?;
        client.inner.pace.chunk_asked();
        Ok(Self { client, key, stripe, ids, places: &plan.shards, deadline })
    }

    async fn whole(&self, open: Opener) -> Result<Bytes, Nobody> {
        let code = self.stripe.code();
        let requests = (0..code.shards()).filter_map(|index| self.stripe.request(index).ok()).collect();
        self.gather(Goal { requests, needed: code.data_shards(), enough_alone: None }, open).await
    }

    async fn range(&self, range: ShardRange, secret: Secret<32>) -> Result<Bytes, Nobody> {
        let (mut requests, needed) = range.degraded_requests();
        requests.insert(0, range.request());
        let goal = Goal { requests, needed, enough_alone: Some(range.request().index()) };
        // With the rows of its own shard among the sources, this decodes nothing.
        self.gather(goal, Arc::new(move |rows| range.open_degraded(&secret, rows))).await
    }

    /// The gets that can be made, the best first: healthy nodes, and among those the goal's order.
    fn sources(&self, goal: &Goal) -> Vec<(ShardRequest, v1::PlannedNode)> {
        let shunned = self.client.inner.dials.shunned();
        let mut sources = Vec::new();
        for request in &goal.requests {
            for place in self.places.iter().filter(|place| place.index as usize == request.index()) {
                let node = place.node.clone().unwrap_or_default();
                let is_shunned = shunned.iter().any(|name| name == name_of(&node));
                sources.push(((place.unhealthy, is_shunned), request.clone(), node));
            }
        }
        sources.sort_by_key(|(rank, ..)| *rank);
        sources.into_iter().map(|(_, request, node)| (request, node)).collect()
    }

    /// Takes a healthy source on this machine in place of the last one that is needed, if the goal needs k whole shards anyway.
    fn prefer_local(&self, goal: &Goal, sources: &mut [(ShardRequest, v1::PlannedNode)]) {
        if goal.enough_alone.is_some() {
            return;
        }
        // Unhealthy ones come last.
        let healthy = self.places.iter().filter(|place| !place.unhealthy).count();
        let local = sources.iter().take(healthy).position(|(_, node)| is_local(self.client, node));
        let Some(local) = local.filter(|local| *local >= goal.needed) else { return };
        let rank = |at: usize| self.client.inner.dials.get_load.rank(name_of(&sources[at].1), at == local);
        if rank(local) < rank(goal.needed - 1) {
            sources[..=local].rotate_right(1);
        }
    }

    async fn gather(&self, goal: Goal, open: Opener) -> Result<Bytes, Nobody> {
        let (pace, dials) = (&self.client.inner.pace, &self.client.inner.dials);
        let (mut sources, meter, started) = (self.sources(&goal), Meter::new(), Instant::now());
        self.prefer_local(&goal, &mut sources);
        let needed_at_best = if goal.enough_alone.is_some() { 1 } else { goal.needed };
        let expected = goal.requests[0].sent_bytes() * needed_at_best as u64;
        let usual = usual_time(self.client, expected);
        let mut nobody = Nobody::from(DfsError::new(ErrorCode::Unavailable, "no live node has the others"));
        let (mut gets, mut have) = (FuturesUnordered::new(), Vec::<Received>::new());
        // The shards under way, each with its node and whether it is late.
        let mut pending: Vec<(usize, String, bool)> = Vec::new();
        let mut received_before = 0;
        loop {
            let mut counted: Vec<usize> = have.iter().map(|shard| shard.rows.index()).collect();
            if goal.is_met(&counted) {
                match self.open_or_sort_out(std::mem::take(&mut have), &open, &mut nobody).await? {
                    Ok(bytes) => {
                        pace.chunk_came(started.elapsed(), usual);
                        pending
                            .iter()
                            .filter(|(.., late)| *late)
                            .for_each(|(_, node, _)| dials.node_late(node));
                        return Ok(bytes);
                    }
                    Err(good) => have = good,
                }
                continue;
            }
            counted.extend(pending.iter().filter(|(.., late)| !late).map(|(index, ..)| *index));
            while !goal.is_met(&counted) {
                let is_new =
                    |index: usize| !counted.contains(&index) && pending.iter().all(|other| other.0 != index);
                let Some(next) = sources.iter().position(|(request, _)| is_new(request.index())) else {
                    break;
                };
                let (request, node) = sources.remove(next);
                counted.push(request.index());
                pending.push((request.index(), name_of(&node).to_owned(), false));
                gets.push(self.get(request, node, &meter));
            }
            if gets.is_empty() {
                let lack = format!("{} of the {} shards needed could be read", have.len(), goal.needed);
                return Err(Nobody { error: nobody.error.context(lack), ..nobody });
            }
            let may_hedge = !sources.is_empty() && pending.iter().any(|(.., late)| !late);
            tokio::select! {
                Some((index, result)) = gets.next() => {
                    pending.retain(|other| other.0 != index);
                    match result {
                        Ok(shard) => have.push(shard),
                        Err(failed) => nobody.note(failed),
                    }
                }
                error = self.deadline.overrun(|| meter.moving()) => {
                    nobody.note(Failed::here(error));
                    return Err(nobody);
                }
                () = sleep(pace.late_after(usual)), if may_hedge => {
                    // If bytes keep coming, the rest arrives before other nodes could send theirs.
                    let comes = meter.taken() - received_before >= expected / 4;
                    received_before = meter.taken();
                    if !comes && pace.take_second_request() {
                        pending.iter_mut().for_each(|(.., late)| *late = true);
                    }
                }
            }
        }
    }

    async fn get(
        &self,
        request: ShardRequest,
        node: v1::PlannedNode,
        meter: &Meter,
    ) -> (usize, Result<Received, Failed>) {
        let (index, name) = (request.index(), name_of(&node).to_owned());
        let key = self.key.across_stripe(self.ids[index]);
        let getting = async {
            let asked = Asked {
                key,
                sealed_length: self.stripe.shard_length(index).map_err(|error| Failed::here(error.into()))?,
                first_group: request.first_group(),
                group_count: request.group_count(),
                sent_bytes: request.sent_bytes(),
            };
            let (sent, proof) = receive(self.client, &asked, node, meter).await?;
            let rows = request.accept(sent).map_err(|error| Failed::corrupt(error.into()))?;
            self.client.inner.dials.node_works(&name);
            Ok(Received { rows, proof, node: name.clone() })
        };
        let span = tracing::info_span!("receive", otel.kind = "client", chunk = %key.chunk, node = name);
        (index, getting.instrument(span).await.map_err(|failed| self.blame(index, &name, failed)))
    }

    fn blame(&self, index: usize, node: &str, failed: Failed) -> Failed {
        report(self.client, self.key.across_stripe(self.ids[index]), node, &failed);
        Failed { error: failed.error.context(format!("shard {index} on chunk server {node}")), ..failed }
    }

    /// The plaintext, or else those of the shards that are good. Fails if all are good and yet do not give the chunk.
    async fn open_or_sort_out(
        &self,
        shards: Vec<Received>,
        open: &Opener,
        nobody: &mut Nobody,
    ) -> Result<Result<Bytes, Vec<Received>>, DfsError> {
        let (open, ids) = (Arc::clone(open), self.ids.clone());
        let opening = blocking(move || {
            let (rows, origins): (Vec<_>, Vec<_>) =
                shards.into_iter().map(|shard| (shard.rows, (shard.proof, shard.node))).unzip();
            open(&rows).map_err(|error| {
                let verify = |(rows, (proof, node)): (ShardRows, (Bytes, String))| {
                    let verdict =
                        proof_from_bytes(&proof).and_then(|proof| rows.verify(&ids[rows.index()], &proof));
                    (Received { rows, proof, node }, verdict)
                };
                (error, rows.into_iter().zip(origins).map(verify).collect::<Vec<_>>())
            })
        });
        let (error, verdicts) = match opening.await? {
            Ok(bytes) => return Ok(Ok(bytes)),
            Err(failure) => failure,
        };
        if verdicts.iter().all(|(_, verdict)| verdict.is_ok()) {
            return Err(DfsError::from(error).context("its shards are whole, and do not give the chunk"));
        }
        let mut good = Vec::new();
        for (shard, verdict) in verdicts {
            match verdict {
                Ok(()) => good.push(shard),
                Err(error) => {
                    nobody.note(self.blame(shard.rows.index(), &shard.node, Failed::corrupt(error.into())))
                }
            }
        }
        Ok(Err(good))
    }
}
