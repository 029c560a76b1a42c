//! What one peer may cost, and all of them together.

use std::time::Duration;

use dfs_types::limits::{KIB, MIB};
use ipfs_format::MAX_BLOCK_BYTES;

/// The longest message. This is a limit of the protocol: no peer sends or takes more. A block has at most `MAX_BLOCK_BYTES`
/// of `ipfs-format`.
pub const MAX_MESSAGE_BYTES: usize = 4 * MIB as usize;
/// Wants, answers and blocks of one message. Others send at most 512 KiB of wants in one, which are about 12,000.
pub const MAX_ENTRIES: usize = 16 * 1024;

/// Wants of one peer that wait for an answer. Others ask for no more at once, and repeat what was not answered.
pub const MAX_WANTS: usize = 1024;
/// Streams of one connection on which a peer can send messages. Kubo uses up to nine. Helia opens one for each message, and up
/// to fifty at once, when it wants a large file.
pub const MAX_STREAMS: usize = 56;
/// A longer message needs one of the places below, because it is in memory as a whole.
pub const SHORT_MESSAGE_BYTES: usize = 64 * KIB as usize;
/// Long messages at once of peers that we have asked for blocks, and of all others.
pub const EXPECTED_MESSAGES: usize = 32;
pub const UNEXPECTED_MESSAGES: usize = 16;
/// Of these, so many can be of one peer.
pub const LONG_MESSAGES_OF_PEER: usize = 4;

/// Blocks at once on their way to one peer. It always gets one.
pub const BLOCKS_AT_ONCE: usize = 8;
/// Blocks that peers share beside that one.
pub const SHARED_BLOCKS: usize = 64;
/// Questions of one peer, whether we have a block, that are answered in one message.
pub const QUESTIONS_AT_ONCE: usize = 64;
/// Look-ups in the cluster at once, for all peers.
pub const LOOKUPS_AT_ONCE: usize = 64;
/// A message is sent when it has so many bytes of blocks.
pub const FULL_MESSAGE_BYTES: usize = MIB as usize;

/// Blocks that gateways wait for at once. One gateway waits for up to a hundred (`ipfs/content/src/own_places.rs`).
pub const MAX_FETCHES: usize = 256;
/// Connected peers that are asked for one block, and as many again that somebody has named.
pub const MAX_ASKED: usize = 32;
/// Peers that the DHT names for one block. They are called one after the other.
pub const MAX_NAMED: usize = 256;
/// How often one peer may say something of a block that we want: that it has the block, that it does not have it, and both
/// once more.
pub const MAX_SAID: u8 = 4;
/// Blocks of which we remember who should have them, because they are linked from one that came from there.
pub const REMEMBERED_SOURCES: usize = 64 * 1024;
/// Blocks that came lately. If they come again, the peer has done nothing wrong.
pub const REMEMBERED_ARRIVALS: usize = 4 * 1024;

/// A stream on which nothing came for so long is closed.
pub const STREAM_IDLE: Duration = Duration::from_secs(120);
/// We close our own stream after this time. Some programs end one that is quiet for longer, and would lose what we send next.
pub const OWN_STREAM_IDLE: Duration = Duration::from_secs(2);
/// A message has to be through after this time, and a second more for each so many bytes.
pub const MESSAGE_PATIENCE: Duration = Duration::from_secs(10);
pub const SLOWEST_BYTES_PER_SECOND: usize = 64 * KIB as usize;

// The blocks of a full message, and one more, fit.
const _: () = assert!(FULL_MESSAGE_BYTES + MAX_BLOCK_BYTES + QUESTIONS_AT_ONCE * 128 < MAX_MESSAGE_BYTES);

/// How long a message of this length may take.
pub fn patience(bytes: usize) -> Duration {
    MESSAGE_PATIENCE + Duration::from_secs((bytes / SLOWEST_BYTES_PER_SECOND) as u64)
}
