//! Puts one chunk: seals it (`sealing.rs`), asks for places, sends it, and collects receipts. Each chunk has a
//! task of its own. If a node fails, only the chunks that went to it are planned and sent again.

use std::collections::BTreeSet;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use chunk_format::seal::SealedChunk;
use dfs_proto::v1;
use dfs_types::compression::BlockIndex;
use dfs_types::{ChunkId, DfsError, ErasureCode, ErrorCode, Secret, UploadId};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep};

use super::abort::Unpaged;
use super::calls::Begun;
use super::hashed::HashedChunk;
use super::planner::Planner;
use super::sealing::Sealing;
use super::send::{Parcel, SendError, send};
use super::source::Piece;
use super::stripe::{STRIPES_BELOW, write_stripe};
use crate::options::Policy;
use crate::progress::Progress;
use crate::retry::Backoff;
use crate::{Client, CustomerKey, Result};

/// Plans that are made at the same cluster time may share one grant and use it up, so a refused grant is not a failure
/// at first. A node that refuses fresh grants for several seconds is counted as failed.
const MAX_GRANT_REFUSALS: u32 = 12;

/// The second plan leaves out the nodes that failed in the first.
const MAX_STRIPE_TRIES: u32 = 2;

/// How long a put waits if there are too few nodes, because a node that was restarted may be about to register. A new
/// leader needs no such time, because it knows the nodes that were up before.
pub(crate) const SHORTAGE: Duration = Duration::from_secs(2);

/// What all chunks of an upload use together.
pub(crate) struct Upload {
    pub client: Client,
    pub id: UploadId,
    pub realm: Bytes,
    pub policy: Policy,
    pub compression: v1::Compression,
    pub code: Option<ErasureCode>,
    /// Empty if the upload began in the state.
    pub deferral: Bytes,
    /// The first chunk gets its nodes with its secret ([`Plaintext::place`](super::planner::Plaintext::place)).
    pub places_early: bool,
    pub planner: Planner,
    pub progress: Progress,
    /// Chunks with a lower index are already in pages.
    pub appended: u32,
    /// Only a [`Writer`](super::Writer) sets it, before its first chunk.
    pub customer_key: OnceLock<CustomerKey>,
    pub unpaged: Unpaged,
    /// How many plans its chunks have got.
    pub plans: AtomicU32,
}

impl Upload {
    pub fn new(client: &Client, begun: Begun, progress: Progress) -> Self {
        Self {
            client: client.clone(),
            id: begun.upload,
            realm: begun.realm,
            policy: begun.policy,
            compression: begun.compression,
            code: begun.code,
            planner: Planner::new(client.clone(), begun.upload, begun.deferral.clone(), begun.first),
            deferral: begun.deferral,
            places_early: false,
            progress,
            appended: 0,
            customer_key: OnceLock::new(),
            unpaged: Unpaged::default(),
            plans: AtomicU32::new(0),
        }
    }
}

/// A chunk that is durable, with its receipts.
pub(crate) struct DoneChunk {
    pub index: u32,
    pub id: ChunkId,
    pub offset: u64,
    /// Of the content.
    pub size: u64,
    /// None: it is raw.
    pub blocks: Option<BlockIndex>,
    pub secret: Secret<32>,
    pub proof: Durability,
    /// Kept for a while, because the leader may ask for it again.
    pub held: Option<Held>,
}

/// What shows that a chunk is durable. It is empty if the cluster had the chunk already.
#[derive(Default)]
pub(crate) struct Durability {
    /// Of replicas.
    pub receipts: Vec<Bytes>,
    pub stripe: Option<v1::PageStripe>,
}

/// Sealed bytes, with the memory permit that belongs to them.
pub(crate) struct Held {
    pub sealed: Bytes,
    _permit: OwnedSemaphorePermit,
}

/// What an earlier run of the same put knew about a chunk. It was being sent, so nodes probably have it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SentChunk {
    pub id: ChunkId,
    pub compressed: bool,
}

impl DoneChunk {
    pub fn as_sent(&self) -> SentChunk {
        SentChunk { id: self.id, compressed: self.blocks.is_some() }
    }
}

/// Seals and sends one chunk. Fails with `integrity` if it cannot stand for the one that an earlier run had at this place,
/// because the source has changed or zstd gives other bytes now. The put then begins from the start.
pub(crate) async fn run(upload: &Upload, piece: Piece, before: Option<SentChunk>) -> Result<DoneChunk> {
    let (index, offset, size) = (piece.index, piece.offset, piece.plain.len() as u64);
    let (content, permit) = HashedChunk::of_piece(piece);
    // It keeps the form that it had, also if the bucket's option has changed since.
    let (stored, blocks) = match before.map_or(upload.may_compress(), |sent| sent.compressed) {
        true => upload.compress(content).await?,
        false => (content, None),
    };
    let Sealing { chunk: sealed, secret, plan } =
        upload.seal(stored, upload.places_early && index == 0).await?;
    let id = sealed.id;
    let known = before.is_some_and(|sent| sent.id == id);
    // A compressed chunk that is in no page yet is simply replaced.
    if !known && before.is_some_and(|sent| !sent.compressed || index < upload.appended) {
        let message = format!("chunk {index} is not the one that the interrupted upload has");
        return Err(DfsError::new(ErrorCode::Integrity, message));
    }
    let done =
        DoneChunk { index, id, offset, size, blocks, secret, proof: Durability::default(), held: None };
    if index < upload.appended {
        upload.progress.add_stored_chunk();
        upload.progress.add_done(size);
        return Ok(done);
    }
    let wish = Wish {
        id,
        bytes: &sealed.bytes,
        must_send: false,
        known,
        to_stripe: (index < STRIPES_BELOW).then_some(&sealed),
        plan,
    };
    let proof = deliver(upload, wish).await.map_err(|error| error.context(format!("chunk {index}")))?;
    if proof.receipts.is_empty() && proof.stripe.is_none() {
        upload.progress.add_stored_chunk();
    }
    upload.progress.add_done(size);
    Ok(DoneChunk { proof, held: Some(Held { sealed: sealed.bytes, _permit: permit }), ..done })
}

/// A chunk that is to be made durable.
pub(crate) struct Wish<'a> {
    pub id: ChunkId,
    pub bytes: &'a Bytes,
    pub must_send: bool,
    /// Nodes probably have it.
    pub known: bool,
    /// The chunk, if it may be written as shards.
    pub to_stripe: Option<&'a SealedChunk>,
    /// For the first try.
    pub plan: Option<v1::ChunkPlan>,
}

/// Sends a chunk until `target` nodes have given receipts. If nodes fail, it tries others once, and is then content
/// with `min_ack` receipts. Where the plan says so, it writes a stripe; if that fails, it writes replicas, which the cluster
/// converts later.
pub(crate) async fn deliver(upload: &Upload, mut wish: Wish<'_>) -> Result<Durability> {
    let _reservation = super::paced::wait_to_send(upload, &mut wish).await;
    let permit = super::paced::enter_window(upload, &mut wish).await;
    let proof = send_until_durable(upload, wish).await?;
    if let Some(permit) = permit {
        permit.succeeded(!proof.receipts.is_empty() || proof.stripe.is_some());
    }
    Ok(proof)
}

async fn send_until_durable(upload: &Upload, mut wish: Wish<'_>) -> Result<Durability> {
    let _timing = upload.client.inner.longest.time();
    let (target, min_ack) = (upload.policy.target as usize, upload.policy.min_ack as usize);
    let (mut short_since, mut plans) = (Instant::now(), upload.plans.load(Ordering::Relaxed));
    let deadline = upload.client.inner.awake.deadline(upload.client.patience());
    let mut backoff = Backoff::new();
    let mut receipts: Vec<Bytes> = Vec::new();
    let mut holders: BTreeSet<String> = BTreeSet::new();
    let mut grant_refusals = 0;
    // Other nodes were tried after a failure, so `min_ack` copies are enough now.
    let mut replaced = false;
    let mut stripe_tries = if wish.to_stripe.is_some() { MAX_STRIPE_TRIES } else { 0 };
    loop {
        let enough = holders.len() >= min_ack;
        let plan = match wish.plan.take() {
            Some(plan) => Ok(plan),
            None => {
                let may_stripe = stripe_tries > 0 && receipts.is_empty();
                let length = wish.bytes.len() as u64;
                deadline.bound(upload.planner.place(wish.id, length, wish.must_send, may_stripe)).await
            }
        };
        upload.unpaged.check_open()?;
        // Other chunks of this put may have taken the last room. The leader says `no_space` once heartbeats have counted them.
        let plans_now = upload.plans.load(Ordering::Relaxed);
        if plan.is_ok() {
            upload.plans.fetch_add(1, Ordering::Relaxed);
            plans += 1;
        } else if std::mem::replace(&mut plans, plans_now) != plans_now {
            short_since = Instant::now();
        }
        let error = match plan {
            Ok(plan) if plan.stored && receipts.is_empty() => {
                return Ok(Durability { receipts, stripe: None });
            }
            Ok(plan) if plan.data_shards > 0 && stripe_tries > 0 => {
                let chunk = wish.to_stripe.expect("there are no tries without it");
                if let Some(stripe) =
                    write_stripe(&upload.client, &upload.realm, &upload.progress, chunk, plan, &deadline)
                        .await?
                {
                    upload.unpaged.add(wish.id, wish.bytes, Vec::new(), Some(stripe.clone()));
                    return Ok(Durability { receipts: Vec::new(), stripe: Some(stripe) });
                }
                stripe_tries -= 1;
                continue;
            }
            Ok(plan) => {
                let mut nodes = lacking(plan.nodes, &holders, target);
                if nodes.is_empty() && enough {
                    return Ok(Durability { receipts, stripe: None });
                }
                let local = upload.client.inner.dials.local_node(&nodes, wish.bytes.len() as u64);
                if let Some(local) = &local {
                    local.move_to_front(&mut nodes);
                }
                let mut sent = 0;
                let parcel = Parcel {
                    realm: &upload.realm,
                    id: wish.id,
                    bytes: wish.bytes,
                    nodes: &nodes,
                    known: wish.known,
                    stripe: None,
                };
                let answer = send(&upload.client, parcel, &deadline, &mut sent).await;
                upload.progress.add_sent(sent);
                if let Ok(response) = &answer {
                    upload.unpaged.add(wish.id, wish.bytes, response.receipts.clone(), None);
                }
                match answer {
                    // The usual case needs no list of holders.
                    Ok(response)
                        if receipts.is_empty()
                            && response.failures.is_empty()
                            && response.receipts.len().min(nodes.len()) >= min_ack =>
                    {
                        return Ok(Durability { receipts: response.receipts, stripe: None });
                    }
                    Ok(response) => {
                        let failed = note_answer(upload, &nodes, response, &mut receipts, &mut holders);
                        let enough = holders.len() >= min_ack;
                        if enough && (failed == 0 || replaced || holders.len() >= target) {
                            return Ok(Durability { receipts, stripe: None });
                        }
                        replaced = true;
                        DfsError::new(
                            ErrorCode::NotEnoughNodes,
                            format!("{} of the {min_ack} copies needed are durable", holders.len()),
                        )
                    }
                    Err(SendError::Grant(error)) => {
                        grant_refusals += 1;
                        if grant_refusals >= MAX_GRANT_REFUSALS {
                            return Err(error);
                        }
                        error
                    }
                    Err(SendError::Busy(error)) => error,
                    Err(SendError::Node(error)) => {
                        if enough && replaced {
                            return Ok(Durability { receipts, stripe: None });
                        }
                        replaced = true;
                        error
                    }
                }
            }
            Err(_) if enough => return Ok(Durability { receipts, stripe: None }),
            Err(error) if error.is_retryable() => error,
            Err(error) if error.code == ErrorCode::NotEnoughNodes && short_since.elapsed() < SHORTAGE => {
                error
            }
            Err(error) => return Err(error),
        };
        let pause = backoff.pause();
        if pause >= deadline.remaining() {
            return if holders.len() >= min_ack {
                Ok(Durability { receipts, stripe: None })
            } else {
                Err(error)
            };
        }
        sleep(pause).await;
    }
}

/// The planned nodes that do not have the chunk yet, as many as are still wanted.
fn lacking(nodes: Vec<v1::PlannedNode>, holders: &BTreeSet<String>, target: usize) -> Vec<v1::PlannedNode> {
    let wanted = target.saturating_sub(holders.len());
    nodes.into_iter().filter(|planned| !holders.contains(name(planned))).take(wanted).collect()
}

fn name(planned: &v1::PlannedNode) -> &str {
    planned.node.as_ref().map_or("", |node| node.node_id.as_str())
}

/// The node that should be asked last from now on: of those that failed, the first in forwarding order. The nodes after
/// it were only not reached through it and may be fine. If they were avoided too, only the bad node might be left for
/// the next plan. A busy node is not broken.
fn at_fault(failures: &[v1::PutFailure]) -> Option<&v1::PutFailure> {
    failures.first().filter(|failure| failure.code != ErrorCode::Overloaded as u32)
}

/// Notes receipts and failures. Returns how many nodes failed.
fn note_answer(
    upload: &Upload,
    nodes: &[v1::PlannedNode],
    response: v1::PutResponse,
    receipts: &mut Vec<Bytes>,
    holders: &mut BTreeSet<String>,
) -> usize {
    for failure in &response.failures {
        tracing::debug!(
            node = failure.node_id,
            code = failure.code,
            error = failure.message,
            "forwarding failed"
        );
    }
    if let Some(failure) = at_fault(&response.failures)
        && let Some(node) = nodes.iter().find(|planned| name(planned) == failure.node_id)
    {
        upload.client.inner.dials.node_failed(&node.node.clone().unwrap_or_default(), false);
    }
    let failed = |node: &str| response.failures.iter().any(|failure| failure.node_id == node);
    let held: Vec<&str> = nodes.iter().map(name).filter(|node| !failed(node)).collect();
    // A receipt does not say which node gave it: every node that is not among the failed ones did. If the numbers
    // differ, only as many nodes count as there are receipts.
    holders.extend(held.iter().take(response.receipts.len()).map(|node| (*node).to_owned()));
    receipts.extend(response.receipts);
    nodes.len() - held.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn planned(names: &[&str]) -> Vec<v1::PlannedNode> {
        let node = |name: &&str| v1::PlannedNode {
            node: Some(v1::NodeAddress { node_id: (*name).into(), address: "h:1".into() }),
            grant: Bytes::new(),
        };
        names.iter().map(node).collect()
    }

    /// With three nodes, one of which did not answer, the node after it was avoided too. The next plan then named the
    /// silent node again, and the chunk waited for it twice.
    #[test]
    fn only_the_first_that_failed_is_at_fault() {
        let failure = |node: &str, code: ErrorCode| v1::PutFailure {
            node_id: node.into(),
            code: code as u32,
            ..Default::default()
        };
        let row = [failure("n3", ErrorCode::Timeout), failure("n1", ErrorCode::Unavailable)];
        assert_eq!(at_fault(&row).unwrap().node_id, "n3");
        assert!(
            at_fault(&[failure("n3", ErrorCode::Overloaded), failure("n1", ErrorCode::Unavailable)])
                .is_none()
        );
        assert!(at_fault(&[]).is_none());
    }

    #[test]
    fn a_replacement_plan_spares_those_that_have_it() {
        let holders = BTreeSet::from(["n1".to_owned(), "n3".to_owned()]);
        let left = lacking(planned(&["n1", "n4", "n3", "n5"]), &holders, 3);
        assert_eq!(left.iter().map(name).collect::<Vec<_>>(), ["n4"]);
        assert!(lacking(planned(&["n1"]), &holders, 2).is_empty());
    }
}
