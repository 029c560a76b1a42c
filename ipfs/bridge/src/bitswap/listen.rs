//! Takes the messages of a peer. One that breaks the protocol, or sends damaged blocks, loses its connection.

use std::io::ErrorKind;
use std::sync::Arc;

use libp2p::Stream;
use tokio::time::timeout;

use super::bounds::{SHORT_MESSAGE_BYTES, STREAM_IDLE};
use super::frames::{next_length, read_message};
use super::message::{BadMessage, Message, Payload};
use super::own_wants::Arrived;
use super::peer::Peer;
use super::search::Heard;
use super::streams::Incoming;
use super::{Exchange, OwnBlocks, lock};
use crate::telemetry;

/// Why a peer loses its connection.
#[derive(Debug, thiserror::Error)]
enum Offence {
    #[error(transparent)]
    Message(#[from] BadMessage),
    #[error("it announced a message that is too long")]
    TooLong,
    #[error("its message took too long")]
    TooSlow,
    #[error("it sent a block that nobody wanted, or that is damaged")]
    WrongBlock,
}

pub(super) async fn listen<B: OwnBlocks>(exchange: Exchange<B>, peer: Arc<Peer>, incoming: Incoming) {
    let Incoming { mut stream, place, .. } = incoming;
    let ended = peer.gone.run_until_cancelled(exchange.read_all(&peer, &mut stream)).await;
    if let Some(Err(offence)) = ended {
        tracing::debug!(peer = %peer.id, %offence, "the connection is closed");
        exchange.shared.network.part(peer.id).await;
    }
    drop(place);
}

impl<B: OwnBlocks> Exchange<B> {
    async fn read_all(&self, peer: &Peer, stream: &mut Stream) -> Result<(), Offence> {
        loop {
            let length = match timeout(STREAM_IDLE, next_length(stream)).await {
                Ok(Ok(Some(length))) => length,
                Ok(Err(error)) if error.kind() == ErrorKind::InvalidData => return Err(Offence::TooLong),
                // The peer has ended the stream, or has sent nothing for long.
                _ => return Ok(()),
            };
            let places = if peer.is_asked() { &self.shared.expected } else { &self.shared.unexpected };
            let place = match length > SHORT_MESSAGE_BYTES {
                // The peer's own place comes first. So a peer that sends many messages without an end keeps only itself
                // waiting.
                true => Some((peer.long_messages.acquire().await, places.acquire().await)),
                false => None,
            };
            let bytes = match read_message(stream, length).await {
                Ok(bytes) => bytes,
                Err(error) if error.kind() == ErrorKind::TimedOut => return Err(Offence::TooSlow),
                Err(error) => {
                    tracing::debug!(peer = %peer.id, length, %error, "a message has broken off");
                    return Ok(());
                }
            };
            self.receive(peer, Message::decode(bytes)?)?;
            drop(place);
        }
    }

    fn receive(&self, peer: &Peer, message: Message) -> Result<(), Offence> {
        for presence in &message.presences {
            let heard = if presence.here { Heard::Has } else { Heard::HasNot };
            lock(&self.shared.wanted).hear(presence.cid.hash(), peer.id, heard);
        }
        if message.full || !message.entries.is_empty() {
            // It speaks Bitswap, whatever it seemed before.
            peer.set_mute(false);
            peer.note(&message);
        }
        for block in message.blocks {
            self.receive_block(peer, block)?;
        }
        Ok(())
    }

    /// A block is known by its hash. That is computed, so a damaged block has another one.
    fn receive_block(&self, peer: &Peer, block: Payload) -> Result<(), Offence> {
        telemetry::block_received();
        // Nobody is asked for a block with a hash that is unknown here.
        let hash = ipfs_format::hash_with(block.kind.hash_code, &block.data).ok_or(Offence::WrongBlock)?;
        let arrived = {
            let mut wanted = lock(&self.shared.wanted);
            let arrived = wanted.arrive(&hash, &block.data);
            // While this is locked, those who wait for the block do not go on, and they may ask what came from this peer.
            if matches!(arrived, Arrived::Wanted(_)) {
                peer.count_received(block.data.len());
            }
            arrived
        };
        match arrived {
            Arrived::Late => Ok(()),
            Arrived::Unknown => Err(Offence::WrongBlock),
            Arrived::Wanted(cid) => {
                let links = ipfs_format::links(&cid, &block.data).unwrap_or_default();
                let mut sources = lock(&self.shared.sources);
                for link in links {
                    sources.note(link.hash().digest(), peer.id);
                }
                Ok(())
            }
        }
    }
}
