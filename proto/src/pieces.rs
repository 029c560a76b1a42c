//! Finds the messages of a put or get in the frames of HTTP/2, wherever these are cut. The bytes of a chunk stay in their frames.
//!
//! tonic would first copy them into a buffer of its own, and then most of them once more, because it makes that buffer larger
//! for a message whose bytes are in it already. Only these two calls move so much that it matters.

use bytes::{Buf as _, Bytes};

use crate::codec::varint;
use crate::frames::{DATA, PREFIX_BYTES};

const MOST_LENGTH_BYTES: usize = 10;
/// Enough for the first message of most calls.
const HEAD_BUFFER_BYTES: usize = 512;
/// The longest message without data. In the header of a get, the hashes of all groups of the largest chunk take half of it.
pub(crate) const MAX_HEADER_BYTES: usize = 64 * 1024;

pub(crate) enum Piece {
    /// A whole message that does not begin with the field `data`, still encoded.
    Other(Bytes),
    /// A message with so many bytes of data begins.
    DataBegins(usize),
    /// The next of these bytes, at least one. They keep the buffer alive in which their frame was received.
    Data(Bytes),
}

/// A message is compressed or too long, or has a field behind its data.
#[derive(Debug)]
pub(crate) struct Malformed;

#[derive(Default)]
pub(crate) struct Pieces {
    /// The beginning of a message up to its data, or all of it if it has none.
    head: Vec<u8>,
    /// Bytes that the head of a message without data still lacks.
    head_left: usize,
    /// Bytes of data that the message still has.
    data_left: usize,
}

impl Pieces {
    /// Takes the next piece out of what came. None if more has to come first; then nothing is left of it.
    pub fn take(&mut self, came: &mut Bytes) -> Result<Option<Piece>, Malformed> {
        while !came.is_empty() {
            if self.data_left > 0 {
                let data = came.split_to(self.data_left.min(came.len()));
                self.data_left -= data.len();
                return Ok(Some(Piece::Data(data)));
            }
            let taken = self.head_left.clamp(1, came.len());
            if self.head.is_empty() {
                self.head.reserve(HEAD_BUFFER_BYTES);
            }
            self.head.extend_from_slice(&came[..taken]);
            came.advance(taken);
            if let Some(piece) = self.head_grew()? {
                return Ok(Some(piece));
            }
        }
        Ok(None)
    }

    /// Looks at the head after each byte, until it is clear what the message has.
    fn head_grew(&mut self) -> Result<Option<Piece>, Malformed> {
        let Some(([compressed, length @ ..], message)) = self.head.split_first_chunk::<PREFIX_BYTES>() else {
            return Ok(None);
        };
        let length = u32::from_be_bytes(*length) as usize;
        if *compressed != 0 {
            return Err(Malformed);
        }
        if message.is_empty() && length > 0 {
            return Ok(None);
        }
        if message.first() == Some(&DATA) {
            let Some((data, _)) = varint(&message[1..]) else {
                return if message.len() > MOST_LENGTH_BYTES { Err(Malformed) } else { Ok(None) };
            };
            // The data must be all that the message has.
            let left = length.checked_sub(message.len()).filter(|left| *left as u64 == data);
            self.data_left = left.ok_or(Malformed)?;
            self.head.clear();
            return Ok(Some(Piece::DataBegins(self.data_left)));
        }
        if length > MAX_HEADER_BYTES {
            return Err(Malformed);
        }
        self.head_left = length - message.len();
        if self.head_left > 0 {
            return Ok(None);
        }
        Ok(Some(Piece::Other(Bytes::from(std::mem::take(&mut self.head)).split_off(PREFIX_BYTES))))
    }

    /// Nothing is missing of the last message.
    pub fn are_whole(&self) -> bool {
        self.data_left == 0 && self.head.is_empty()
    }
}
