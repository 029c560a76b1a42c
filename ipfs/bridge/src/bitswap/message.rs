//! The messages of Bitswap 1.2: what a peer wants, what it has, and blocks. They are protobuf, and are read here field by
//! field, because a decoder that makes a list of everything would take fifty times the memory of a message that was made
//! for that.

use bytes::Bytes;
use cid::{Cid, Version};
use ipfs_format::protobuf::{
    Fields, Value, put_bytes, put_length, put_number, put_varint, take_varint, varint_bytes,
};
use ipfs_format::{FormatError, MAX_BLOCK_BYTES};

use super::bounds::MAX_ENTRIES;

/// A message to or from a peer.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Message {
    /// The entries are all that the sender wants. What it wanted before counts no more.
    pub full: bool,
    pub entries: Vec<Entry>,
    pub presences: Vec<Presence>,
    pub blocks: Vec<Payload>,
}

/// Something that the sender wants, or wants no more.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    pub cid: Cid,
    /// Higher ones first.
    pub priority: i32,
    pub cancel: bool,
    pub want: Want,
    /// The sender waits for an answer also if the block is not there.
    pub tell_if_missing: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Want {
    Block,
    /// Only to know whether it is there.
    Presence,
}

/// Whether the sender has a block.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Presence {
    pub cid: Cid,
    pub here: bool,
}

/// A block. Its CID is not sent along, because the receiver has to compute the hash anyway.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Payload {
    pub kind: Kind,
    pub data: Bytes,
}

/// A CID without its hash.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Kind {
    pub version: u64,
    pub codec: u64,
    pub hash_code: u64,
    pub hash_bytes: u64,
}

impl From<FormatError> for BadMessage {
    fn from(_: FormatError) -> Self {
        BadMessage::Malformed
    }
}

/// Not a message, or longer than anybody needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BadMessage {
    #[error("the message cannot be read")]
    Malformed,
    #[error("the message has too many entries")]
    TooManyEntries,
    #[error("the message has a block that is too large")]
    LargeBlock,
}

impl Kind {
    pub fn of(cid: &Cid) -> Self {
        let version = match cid.version() {
            Version::V0 => 0,
            Version::V1 => 1,
        };
        let hash = cid.hash();
        Self { version, codec: cid.codec(), hash_code: hash.code(), hash_bytes: hash.size().into() }
    }

    fn to_bytes(self) -> Vec<u8> {
        let mut out = Vec::with_capacity(8);
        for number in [self.version, self.codec, self.hash_code, self.hash_bytes] {
            put_varint(&mut out, number);
        }
        out
    }

    fn from_bytes(mut bytes: &[u8]) -> Option<Self> {
        let mut next = || take_varint(&mut bytes);
        Some(Self { version: next()?, codec: next()?, hash_code: next()?, hash_bytes: next()? })
    }
}

impl Message {
    pub fn is_empty(&self) -> bool {
        !self.full && self.entries.is_empty() && self.presences.is_empty() && self.blocks.is_empty()
    }

    /// The message with its length before it, as it goes over a stream.
    pub fn encode(&self) -> Vec<u8> {
        let mut wantlist = Vec::new();
        for entry in &self.entries {
            put_bytes(&mut wantlist, 1, &entry.encode());
        }
        put_set(&mut wantlist, 2, u64::from(self.full));
        let blocks: usize = self.blocks.iter().map(|block| block.data.len() + 32).sum();
        let mut body = Vec::with_capacity(wantlist.len() + blocks + self.presences.len() * 48 + 16);
        if !wantlist.is_empty() {
            put_bytes(&mut body, 1, &wantlist);
        }
        for block in &self.blocks {
            block.encode(&mut body);
        }
        for presence in &self.presences {
            let mut inner = Vec::with_capacity(48);
            put_bytes(&mut inner, 1, &presence.cid.to_bytes());
            put_set(&mut inner, 2, u64::from(!presence.here));
            put_bytes(&mut body, 4, &inner);
        }
        let mut out = Vec::with_capacity(body.len() + 5);
        put_varint(&mut out, body.len() as u64);
        out.extend_from_slice(&body);
        out
    }

    /// Reads a message without its length. Blocks are parts of `bytes` and no copies.
    ///
    /// # Errors
    /// A peer that causes one of them breaks the protocol.
    pub fn decode(bytes: Bytes) -> Result<Self, BadMessage> {
        let mut message = Self::default();
        for field in Fields(&bytes) {
            match field? {
                (1, Value::Bytes(wantlist)) => message.read_wantlist(wantlist)?,
                (3, Value::Bytes(block)) => message.blocks.push(Payload::decode(&bytes, block)?),
                (4, Value::Bytes(presence)) => message.presences.extend(Presence::decode(presence)?),
                // Blocks of Bitswap 1.0, and what later versions may add.
                _ => {}
            }
            if message.entries.len() + message.presences.len() + message.blocks.len() > MAX_ENTRIES {
                return Err(BadMessage::TooManyEntries);
            }
        }
        Ok(message)
    }

    fn read_wantlist(&mut self, bytes: &[u8]) -> Result<(), BadMessage> {
        for field in Fields(bytes) {
            match field? {
                (1, Value::Bytes(entry)) => self.entries.extend(Entry::decode(entry)?),
                (2, Value::Number(full)) => self.full = full != 0,
                _ => {}
            }
            if self.entries.len() > MAX_ENTRIES {
                return Err(BadMessage::TooManyEntries);
            }
        }
        Ok(())
    }
}

impl Entry {
    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(56);
        put_bytes(&mut out, 1, &self.cid.to_bytes());
        // A negative one would take ten bytes, and nobody sends that.
        put_set(&mut out, 2, self.priority.max(0) as u64);
        put_set(&mut out, 3, u64::from(self.cancel));
        put_set(&mut out, 4, u64::from(self.want == Want::Presence));
        put_set(&mut out, 5, u64::from(self.tell_if_missing));
        out
    }

    /// Nothing if we cannot have such a block, because its CID is of a kind that we do not know.
    fn decode(bytes: &[u8]) -> Result<Option<Self>, BadMessage> {
        let (mut cid, mut priority, mut cancel, mut want, mut tell) = (None, 0, false, Want::Block, false);
        for field in Fields(bytes) {
            match field? {
                (1, Value::Bytes(text)) => cid = Cid::try_from(text).ok(),
                // Numbers of this type come as 64 bits.
                (2, Value::Number(number)) => priority = number as i32,
                (3, Value::Number(number)) => cancel = number != 0,
                (4, Value::Number(1)) => want = Want::Presence,
                (5, Value::Number(number)) => tell = number != 0,
                _ => {}
            }
        }
        Ok(cid.map(|cid| Self { cid, priority, cancel, want, tell_if_missing: tell }))
    }
}

impl Presence {
    fn decode(bytes: &[u8]) -> Result<Option<Self>, BadMessage> {
        let (mut cid, mut here) = (None, true);
        for field in Fields(bytes) {
            match field? {
                (1, Value::Bytes(text)) => cid = Cid::try_from(text).ok(),
                (2, Value::Number(kind)) => here = kind == 0,
                _ => {}
            }
        }
        Ok(cid.map(|cid| Self { cid, here }))
    }
}

/// Zero is not written, because it is what a missing field means.
fn put_set(out: &mut Vec<u8>, field: u64, number: u64) {
    if number != 0 {
        put_number(out, field, number);
    }
}

impl Payload {
    /// Writes the block as a field of a message, with one copy of its data.
    fn encode(&self, out: &mut Vec<u8>) {
        let kind = self.kind.to_bytes();
        let field_bytes = |bytes: &[u8]| {
            let length = bytes.len() as u64;
            1 + varint_bytes(length) + length
        };
        put_length(out, 3, field_bytes(&kind) + field_bytes(&self.data));
        put_bytes(out, 1, &kind);
        put_bytes(out, 2, &self.data);
    }

    /// `bytes` is a part of `message`, and so will be the data.
    fn decode(message: &Bytes, bytes: &[u8]) -> Result<Self, BadMessage> {
        let (mut kind, mut data) = (None, Bytes::new());
        for field in Fields(bytes) {
            match field? {
                (1, Value::Bytes(text)) => kind = Kind::from_bytes(text),
                (2, Value::Bytes(content)) => data = message.slice_ref(content),
                _ => {}
            }
        }
        if data.len() > MAX_BLOCK_BYTES {
            return Err(BadMessage::LargeBlock);
        }
        Ok(Self { kind: kind.ok_or(BadMessage::Malformed)?, data })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The CIDs of `hello world` as one raw block, and of an empty folder.
    const RAW: &str = "bafkreifzjut3te7nhyekklss27nh3k72ysco7y32koao5eei66wof36n5e";
    const FOLDER: &str = "QmUNLLsPACCz1vLxQVkXqqLX5R1X345qqfHbsf67hvA3Nn";

    fn cid(text: &str) -> Cid {
        text.parse().unwrap()
    }

    fn entry(text: &str) -> Entry {
        Entry { cid: cid(text), priority: 1, cancel: false, want: Want::Block, tell_if_missing: true }
    }

    fn read_back(message: &Message) -> Result<Message, BadMessage> {
        let bytes = message.encode();
        let mut body = &bytes[..];
        let length = take_varint(&mut body).unwrap();
        assert_eq!(length, body.len() as u64);
        Message::decode(Bytes::copy_from_slice(body))
    }

    #[test]
    fn what_was_written_reads_back() {
        let presence = Entry { want: Want::Presence, ..entry(FOLDER) };
        let cancel = Entry { cancel: true, priority: i32::MAX, tell_if_missing: false, ..entry(RAW) };
        let payload = |length: usize| Payload { kind: Kind::of(&cid(RAW)), data: vec![7; length].into() };
        for message in [
            Message::default(),
            Message { full: true, ..Message::default() },
            Message { entries: vec![entry(RAW), presence, cancel], ..Message::default() },
            Message {
                presences: vec![
                    Presence { cid: cid(RAW), here: true },
                    Presence { cid: cid(FOLDER), here: false },
                ],
                ..Message::default()
            },
            Message {
                blocks: [0, 1, 127, 128, 20_000, MAX_BLOCK_BYTES].map(payload).into(),
                ..Message::default()
            },
        ] {
            assert_eq!(read_back(&message).unwrap(), message);
        }
    }

    /// A wantlist as other programs write it, byte for byte.
    #[test]
    fn the_bytes_are_those_of_the_protocol() {
        let message = Message { entries: vec![entry(FOLDER)], ..Message::default() };
        let bytes = message.encode();
        let id = cid(FOLDER).to_bytes();
        assert_eq!(&bytes[..7], [44, 0x0a, 42, 0x0a, 40, 0x0a, 34]);
        assert_eq!((&bytes[7..41], &bytes[41..]), (&id[..], &[0x10, 1, 0x28, 1][..]));
    }

    #[test]
    fn what_breaks_the_protocol_is_refused() {
        let many = vec![entry(FOLDER); MAX_ENTRIES + 1];
        let too_many = Message { entries: many, ..Message::default() };
        assert_eq!(read_back(&too_many), Err(BadMessage::TooManyEntries));
        let block = Payload { kind: Kind::of(&cid(RAW)), data: vec![0; MAX_BLOCK_BYTES + 1].into() };
        let too_large = Message { blocks: vec![block], ..Message::default() };
        assert_eq!(read_back(&too_large), Err(BadMessage::LargeBlock));
        for bytes in [&[0x0a][..], &[0x0a, 5, 1], &[0xff; 11], &[0x0b], &[0x1a, 0], &[0x09, 1]] {
            assert_eq!(
                Message::decode(Bytes::copy_from_slice(bytes)),
                Err(BadMessage::Malformed),
                "{bytes:?}"
            );
        }
    }

    #[test]
    fn what_is_unknown_is_skipped() {
        // A field of the future of each kind, and an entry whose CID has a hash of 100 bytes.
        let mut bytes = vec![0x78, 1, 0x7a, 1, 9, 0x79, 1, 2, 3, 4, 5, 6, 7, 8, 0x7d, 1, 2, 3, 4];
        let mut unknown = vec![1, 0x55, 0, 100];
        unknown.extend([0; 100]);
        let mut inner = Vec::new();
        put_bytes(&mut inner, 1, &unknown);
        let mut wantlist = Vec::new();
        put_bytes(&mut wantlist, 1, &inner);
        put_bytes(&mut bytes, 1, &wantlist);
        assert_eq!(Message::decode(bytes.into()).unwrap(), Message::default());
    }

    #[test]
    fn no_bytes_stop_the_reader() {
        let message = Message { entries: vec![entry(RAW), entry(FOLDER)], ..Message::default() };
        let good = message.encode();
        for place in 0..good.len() {
            for byte in [0, 1, 0x7f, 0x80, 0xff] {
                let mut bad = good.clone();
                bad[place] = byte;
                let _ = Message::decode(bad.into());
            }
        }
    }
}
