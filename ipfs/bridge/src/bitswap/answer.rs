//! Gives a peer the blocks that it wants, and tells it what we want. One task does that for each peer, a few blocks at a
//! time, so a peer that takes nothing keeps nobody else waiting.

use std::io::ErrorKind;
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use cid::Cid;
use dfs_types::DfsError;
use futures::AsyncWriteExt as _;
use futures::future::join_all;
use libp2p::Stream;
use tokio::time::{Instant, sleep, timeout};

use super::bounds::{FULL_MESSAGE_BYTES, OWN_STREAM_IDLE};
use super::frames::write_message;
use super::message::{Entry, Kind, Message, Payload, Presence, Want};
use super::peer::{Next, Peer};
use super::search::Heard;
use super::streams::Mute;
use super::wants::Wanted;
use super::{Exchange, OwnBlocks, lock};
use crate::telemetry;

/// How often a look-up that failed is tried again, and after which pause. Then the block counts as missing.
const MOST_TRIES: u32 = 20;
const PAUSE: Duration = Duration::from_millis(250);
/// How long a block may be sent after it was looked up. Then the cluster is asked again whether it is still published.
const FRESH: Duration = Duration::from_secs(2);
/// Between two complaints about blocks that cannot be read.
const QUIET: Duration = Duration::from_secs(60);

enum Answer {
    Block(Wanted, Payload),
    Presence(Presence),
    /// The block is not here, and the peer does not want to hear that.
    None,
    /// The cluster cannot say it now.
    Later(Wanted),
}

/// Why a message did not reach a peer.
enum Unsent {
    /// It does not speak Bitswap.
    Mute,
    TooSlow,
    /// Its connection has ended, or opens no stream now.
    NoStream,
}

pub(super) async fn speak<B: OwnBlocks>(exchange: Exchange<B>, peer: Arc<Peer>) {
    peer.gone.run_until_cancelled(exchange.speak_to(&peer)).await;
}

impl<B: OwnBlocks> Exchange<B> {
    async fn speak_to(&self, peer: &Peer) {
        let mut stream = None;
        loop {
            let next = if stream.is_some() {
                timeout(OWN_STREAM_IDLE, peer.next(&self.shared.budget)).await
            } else {
                Ok(peer.next(&self.shared.budget).await)
            };
            let Ok(Next { entries, wanted, share }) = next else {
                close(&mut stream).await;
                continue;
            };
            let asked = entries.iter().flatten().filter(|entry| !entry.cancel);
            let asked: Vec<_> = asked.map(|entry| entry.cid).collect();
            let unanswered = wanted.clone();
            // Our own wants do not wait until the blocks for the peer are there.
            let sent = match self.ask(peer, &mut stream, entries).await {
                Ok(()) => self.answer(peer, &mut stream, wanted).await,
                unsent => unsent,
            };
            drop(share);
            if let Err(unsent) = sent {
                if matches!(unsent, Unsent::NoStream) {
                    // If the last connection has ended, this ends here, and all who wait for blocks hear it (`Exchange::left`).
                    sleep(PAUSE).await;
                }
                let heard = if matches!(unsent, Unsent::Mute) { Heard::HasNot } else { Heard::Left };
                for cid in asked {
                    lock(&self.shared.wanted).hear(cid.hash(), peer.id, heard);
                }
                match unsent {
                    Unsent::Mute => peer.set_mute(true),
                    Unsent::TooSlow => self.shared.network.part(peer.id).await,
                    // Helia does not ask again by itself. Some blocks may come twice, which does no harm.
                    Unsent::NoStream => {
                        for wanted in unanswered {
                            if wanted.want == Want::Block && wanted.tries < MOST_TRIES {
                                peer.put_back(wanted);
                            }
                        }
                    }
                }
            }
        }
    }

    /// Tells the peer what we want, and what we want no more.
    async fn ask(
        &self,
        peer: &Peer,
        stream: &mut Option<Stream>,
        messages: [Vec<Entry>; 2],
    ) -> Result<(), Unsent> {
        for entries in messages {
            if !entries.is_empty() {
                self.send(peer, stream, Message { entries, ..Message::default() }).await?;
            }
        }
        Ok(())
    }

    async fn answer(
        &self,
        peer: &Peer,
        stream: &mut Option<Stream>,
        wanted: Vec<Wanted>,
    ) -> Result<(), Unsent> {
        // No content is read for a peer that takes no streams.
        if stream.is_none() && wanted.iter().any(|wanted| wanted.want == Want::Block) {
            *stream = Some(self.open(peer).await?);
        }
        // All are looked up before anything is sent, because a look-up must not wait for a slow peer.
        let begun = Instant::now();
        let answers = join_all(wanted.into_iter().map(|wanted| self.look_up(peer, wanted))).await;
        let (mut message, mut sent, mut bytes, mut failed) = (Message::default(), Vec::new(), 0, false);
        for answer in answers {
            match answer {
                Answer::Block(wanted, block) => {
                    if begun.elapsed() > FRESH && !self.is_published(peer, wanted.cid).await {
                        message.presences.push(Presence { cid: wanted.cid, here: false });
                        continue;
                    }
                    bytes += block.data.len();
                    message.blocks.push(block);
                    sent.push(wanted);
                }
                Answer::Presence(presence) => message.presences.push(presence),
                Answer::None => {}
                Answer::Later(wanted) => {
                    peer.put_back(wanted);
                    failed = true;
                }
            }
            if bytes >= FULL_MESSAGE_BYTES {
                self.send_published(peer, stream, take(&mut message), take(&mut sent)).await?;
                bytes = 0;
            }
        }
        if !message.is_empty() {
            self.send_published(peer, stream, message, sent).await?;
        }
        if failed {
            sleep(PAUSE).await;
        }
        Ok(())
    }

    async fn look_up(&self, peer: &Peer, wanted: Wanted) -> Answer {
        let _place = self.shared.lookups.acquire().await;
        let (cid, from) = (wanted.cid, peer.address.clone());
        let found = match wanted.want {
            Want::Block => {
                let block = self.shared.blocks.block(cid, from).await;
                let answer = |data| Answer::Block(wanted, Payload { kind: Kind::of(&cid), data });
                block.map(|found| found.map(answer))
            }
            Want::Presence => {
                let here = self.shared.blocks.has(cid, from).await;
                here.map(|here| here.then_some(Answer::Presence(Presence { cid, here })))
            }
        };
        match found {
            Ok(Some(answer)) => return answer,
            Ok(None) => {}
            Err(error) if error.is_retryable() && wanted.tries < MOST_TRIES => return Answer::Later(wanted),
            Err(error) => self.complain(cid, &error),
        }
        match wanted.tell_if_missing {
            true => Answer::Presence(Presence { cid, here: false }),
            false => Answer::None,
        }
    }

    /// Anybody can ask for such a block again and again, so only one of them is logged in a minute.
    fn complain(&self, cid: Cid, error: &DfsError) {
        let mut last = lock(&self.shared.complained);
        if last.is_none_or(|before| before.elapsed() >= QUIET) {
            *last = Some(Instant::now());
            tracing::warn!(%cid, code = %error.code, %error, "a block cannot be served");
        }
    }

    /// Whether a block is still published. If nobody can say so, it counts as such.
    async fn is_published(&self, peer: &Peer, cid: Cid) -> bool {
        let _place = self.shared.lookups.acquire().await;
        !matches!(self.shared.blocks.has(cid, peer.address.clone()).await, Ok(false))
    }

    /// Sends a message with these blocks. A slow peer may take a minute for it, so the stream is broken off if one of them is
    /// not published any more. The peer gets the others when it asks again.
    async fn send_published(
        &self,
        peer: &Peer,
        stream: &mut Option<Stream>,
        message: Message,
        blocks: Vec<Wanted>,
    ) -> Result<(), Unsent> {
        let unpublished = async {
            loop {
                sleep(FRESH).await;
                for block in &blocks {
                    if !self.is_published(peer, block.cid).await {
                        return;
                    }
                }
            }
        };
        tokio::select! {
            sent = self.send(peer, stream, message) => return sent,
            () = unpublished => {}
        }
        *stream = None;
        for wanted in blocks {
            peer.put_back(wanted);
        }
        Ok(())
    }

    async fn open(&self, peer: &Peer) -> Result<Stream, Unsent> {
        let opened = self.shared.network.open_stream(peer.id).await.ok_or(Unsent::NoStream)?;
        opened.map_err(|Mute| Unsent::Mute)
    }

    async fn send(&self, peer: &Peer, stream: &mut Option<Stream>, message: Message) -> Result<(), Unsent> {
        let (bytes, blocks) = (message.encode(), message.blocks.len());
        let content: usize = message.blocks.iter().map(|block| block.data.len()).sum();
        drop(message);
        // The peer may have ended the stream that we had, so a new one gets a try too.
        for _ in 0..2 {
            if stream.is_none() {
                *stream = Some(self.open(peer).await?);
            }
            let Some(open) = stream.as_mut() else { break };
            match write_message(open, &bytes).await {
                Ok(()) => {
                    peer.count_sent(content);
                    telemetry::blocks_sent(blocks);
                    return Ok(());
                }
                Err(error) if error.kind() == ErrorKind::TimedOut => return Err(Unsent::TooSlow),
                Err(_) => *stream = None,
            }
        }
        Err(Unsent::NoStream)
    }
}

/// Ends our stream in order, so that the peer gets all of it.
async fn close(stream: &mut Option<Stream>) {
    if let Some(mut stream) = stream.take() {
        let _ = timeout(OWN_STREAM_IDLE, stream.close()).await;
    }
}
