//! The messages of a stream (docs/reference/formats.md). They are cut into frames of HTTP/2 anywhere.

use std::collections::VecDeque;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use dfs_types::limits::{DATA_MESSAGE_BYTES, KIB, MAX_HEADER_LIST_BYTES};
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};

/// One message: a small chunk, and what goes along with it.
pub(super) const MAX_ITEM_BYTES: usize = DATA_MESSAGE_BYTES + 64 * KIB as usize;
/// Shorter pieces of a body are copied, so that they share a frame with their neighbours.
const COPIED_BYTES: usize = 32 * KIB as usize;
/// Messages share a buffer of at least this size.
const OUTBOX_BUFFER_BYTES: usize = 8 * KIB as usize;
/// A stream keeps so many names of headers, of at most so many bytes.
const MAX_KNOWN_NAMES: usize = 16;
const MAX_KNOWN_NAME_BYTES: usize = 64;
/// What HTTP/2 counts for a header beside its name and value.
const HEADER_OVERHEAD_BYTES: usize = 32;
const LENGTH_BYTES: usize = 4;
/// Length, kind and id.
const PREFIX_BYTES: usize = LENGTH_BYTES + 1 + 8;

const REQUEST: u8 = 1;
const CANCEL: u8 = 2;
const RESPONSE: u8 = 3;
const HANDED_BACK: u8 = 4;
const FAILED: u8 = 5;
const END: u8 = 6;

/// A message without the id of its item. `B` is the body: pieces when it is sent, and one piece when it has come.
pub(super) enum Message<B> {
    Request {
        path: PathAndQuery,
        headers: HeaderMap,
        body: B,
    },
    /// The caller has given up.
    Cancel,
    Response {
        status: StatusCode,
        headers: HeaderMap,
        trailers: HeaderMap,
        body: B,
    },
    /// The caller is to make an ordinary call.
    HandedBack,
    /// The body of the response broke off.
    Failed,
    /// The server's last message. It has begun none of the items that have no response.
    End,
}

pub(super) type Outgoing = Message<Vec<Bytes>>;
pub(super) type Incoming = Message<Bytes>;

/// The stream cannot go on.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Malformed;

/// Messages that wait to be written.
#[derive(Default)]
pub(super) struct Outbox {
    frames: VecDeque<Bytes>,
    /// What follows `frames`.
    open: BytesMut,
    bytes: usize,
}

impl Outbox {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// False: the message is too long, and nothing was queued.
    pub fn push(&mut self, id: u64, message: &Outgoing) -> bool {
        let (kind, fields, body) = match message {
            Message::Request { path, headers, body } => {
                let path_bytes = LENGTH_BYTES + path.as_str().len();
                (REQUEST, encoded_length(headers).map(|bytes| path_bytes + bytes), body.as_slice())
            }
            Message::Response { headers, trailers, body, .. } => {
                let both = encoded_length(headers).zip(encoded_length(trailers));
                (RESPONSE, both.map(|(first, second)| 2 + first + second), body.as_slice())
            }
            Message::Cancel => (CANCEL, Some(0), Default::default()),
            Message::HandedBack => (HANDED_BACK, Some(0), Default::default()),
            Message::Failed => (FAILED, Some(0), Default::default()),
            Message::End => (END, Some(0), Default::default()),
        };
        let Some(fields) = fields else { return false };
        let total = PREFIX_BYTES + fields + body.iter().map(Bytes::len).sum::<usize>();
        if total > MAX_ITEM_BYTES {
            return false;
        }
        let copied: usize = body.iter().map(Bytes::len).filter(|bytes| *bytes < COPIED_BYTES).sum();
        self.bytes += total;
        let needed = PREFIX_BYTES + fields + copied;
        if self.open.capacity() - self.open.len() < needed {
            self.open.reserve(needed.max(OUTBOX_BUFFER_BYTES));
        }
        self.open.put_u32((total - LENGTH_BYTES) as u32);
        self.open.put_u8(kind);
        self.open.put_u64(id);
        match message {
            Message::Request { path, headers, .. } => {
                put_field(&mut self.open, path.as_str().as_bytes());
                put_headers(&mut self.open, headers);
            }
            Message::Response { status, headers, trailers, .. } => {
                self.open.put_u16(status.as_u16());
                put_headers(&mut self.open, headers);
                put_headers(&mut self.open, trailers);
            }
            Message::Cancel | Message::HandedBack | Message::Failed | Message::End => {}
        }
        for piece in body {
            if piece.len() < COPIED_BYTES {
                self.open.extend_from_slice(piece);
                continue;
            }
            if !self.open.is_empty() {
                self.frames.push_back(self.open.split().freeze());
            }
            self.frames.push_back(piece.clone());
        }
        true
    }

    /// The next frame. It is never empty.
    pub fn pop(&mut self) -> Option<Bytes> {
        let frame = match self.frames.pop_front() {
            Some(frame) => frame,
            None if self.open.is_empty() => return None,
            None => self.open.split().freeze(),
        };
        self.bytes -= frame.len();
        Some(frame)
    }
}

/// None if an ordinary call could not have so many headers either.
fn encoded_length(headers: &HeaderMap) -> Option<usize> {
    let text: usize = headers.iter().map(|(name, value)| name.as_str().len() + value.len()).sum();
    let fits = text + headers.len() * HEADER_OVERHEAD_BYTES <= MAX_HEADER_LIST_BYTES as usize;
    fits.then_some(LENGTH_BYTES + text + headers.len() * 2 * LENGTH_BYTES)
}

fn put_field(to: &mut BytesMut, field: &[u8]) {
    to.put_u32(field.len() as u32);
    to.extend_from_slice(field);
}

fn put_headers(to: &mut BytesMut, headers: &HeaderMap) {
    to.put_u32(headers.len() as u32);
    for (name, value) in headers {
        put_field(to, name.as_str().as_bytes());
        put_field(to, value.as_bytes());
    }
}

/// Finds the messages in frames. One that lies within a frame is not copied.
#[derive(Default)]
pub(super) struct Inbox {
    partial: BytesMut,
    names: Names,
}

impl Inbox {
    /// Takes the next message out of `frame`. None: the frame is used up.
    pub fn take(&mut self, frame: &mut Bytes) -> Result<Option<(u64, Incoming)>, Malformed> {
        if self.partial.is_empty()
            && let Some(total) = total_length(frame)?
            && frame.len() >= total
        {
            return decode(frame.split_to(total), &mut self.names).map(Some);
        }
        loop {
            let missing = total_length(&self.partial)?.unwrap_or(LENGTH_BYTES) - self.partial.len();
            if missing == 0 {
                return decode(std::mem::take(&mut self.partial).freeze(), &mut self.names).map(Some);
            }
            if frame.is_empty() {
                return Ok(None);
            }
            let length = missing.min(frame.len());
            self.partial.reserve(missing);
            self.partial.extend_from_slice(&frame[..length]);
            frame.advance(length);
        }
    }
}

/// Of the message that begins here, once that is known.
fn total_length(bytes: &[u8]) -> Result<Option<usize>, Malformed> {
    let Some(length) = bytes.first_chunk::<LENGTH_BYTES>() else { return Ok(None) };
    let total = (u32::from_be_bytes(*length) as usize).saturating_add(LENGTH_BYTES);
    if (PREFIX_BYTES..=MAX_ITEM_BYTES).contains(&total) { Ok(Some(total)) } else { Err(Malformed) }
}

/// `bytes` is one message, whose length was checked.
fn decode(mut bytes: Bytes, names: &mut Names) -> Result<(u64, Incoming), Malformed> {
    bytes.advance(LENGTH_BYTES);
    let (kind, id) = (bytes.get_u8(), bytes.get_u64());
    let message = match kind {
        REQUEST => {
            let path = PathAndQuery::from_maybe_shared(take_field(&mut bytes)?).map_err(|_| Malformed)?;
            let headers = take_headers(&mut bytes, names)?;
            Message::Request { path, headers, body: bytes }
        }
        RESPONSE => {
            let status = bytes.try_get_u16().map_err(|_| Malformed)?;
            let status = StatusCode::from_u16(status).map_err(|_| Malformed)?;
            let (headers, trailers) = (take_headers(&mut bytes, names)?, take_headers(&mut bytes, names)?);
            Message::Response { status, headers, trailers, body: bytes }
        }
        CANCEL => Message::Cancel,
        HANDED_BACK => Message::HandedBack,
        FAILED => Message::Failed,
        END => Message::End,
        _ => return Err(Malformed),
    };
    Ok((id, message))
}

/// The length of the field that follows. All its bytes are there.
fn take_length(bytes: &mut Bytes) -> Result<usize, Malformed> {
    let length = bytes.try_get_u32().map_err(|_| Malformed)? as usize;
    if length <= bytes.len() { Ok(length) } else { Err(Malformed) }
}

fn take_field(bytes: &mut Bytes) -> Result<Bytes, Malformed> {
    take_length(bytes).map(|length| bytes.split_to(length))
}

fn take_headers(bytes: &mut Bytes, names: &mut Names) -> Result<HeaderMap, Malformed> {
    let count = bytes.try_get_u32().map_err(|_| Malformed)? as usize;
    let overhead = count.saturating_mul(HEADER_OVERHEAD_BYTES);
    let mut left = (MAX_HEADER_LIST_BYTES as usize).checked_sub(overhead).ok_or(Malformed)?;
    // A full map grows at any insertion, and servers insert the request's id.
    let mut headers = HeaderMap::with_capacity(count + usize::from(count > 0));
    for _ in 0..count {
        let name_bytes = take_length(bytes)?;
        let name = names.parse(&bytes[..name_bytes])?;
        bytes.advance(name_bytes);
        let value = take_field(bytes)?;
        left = left.checked_sub(name_bytes + value.len()).ok_or(Malformed)?;
        headers.append(name, HeaderValue::from_maybe_shared(value).map_err(|_| Malformed)?);
    }
    Ok(headers)
}

/// The first names of headers on a stream. Its items have the same few, and parsing a name of our own allocates.
#[derive(Default)]
struct Names(Vec<HeaderName>);

impl Names {
    fn parse(&mut self, text: &[u8]) -> Result<HeaderName, Malformed> {
        if let Some(known) = self.0.iter().find(|known| known.as_str().as_bytes() == text) {
            return Ok(known.clone());
        }
        let name = HeaderName::from_bytes(text).map_err(|_| Malformed)?;
        if self.0.len() < MAX_KNOWN_NAMES && text.len() <= MAX_KNOWN_NAME_BYTES {
            self.0.push(name.clone());
        }
        Ok(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(value: &str) -> HeaderMap {
        let name = HeaderName::from_static("x");
        [(name.clone(), value.parse().unwrap()), (name, HeaderValue::from_static(""))].into_iter().collect()
    }

    fn request(value: &str, lengths: &[usize]) -> Outgoing {
        let body = lengths.iter().map(|length| Bytes::from(vec![*length as u8; *length])).collect();
        Message::Request { path: PathAndQuery::from_static("/a"), headers: headers(value), body }
    }

    fn frames(messages: &[Outgoing]) -> Vec<Bytes> {
        let mut outbox = Outbox::default();
        assert!(messages.iter().zip(0..).all(|(message, id)| outbox.push(id, message)));
        let frames = std::iter::from_fn(|| outbox.pop()).collect();
        assert_eq!(outbox.bytes(), 0);
        frames
    }

    fn read(bytes: &[u8], piece: usize) -> Result<Vec<(u64, Incoming)>, Malformed> {
        let (mut inbox, mut messages) = (Inbox::default(), Vec::new());
        for frame in bytes.chunks(piece) {
            let mut frame = Bytes::copy_from_slice(frame);
            while let Some(message) = inbox.take(&mut frame)? {
                messages.push(message);
            }
        }
        Ok(messages)
    }

    #[test]
    fn messages_are_found_wherever_the_frames_are_cut() {
        let status = StatusCode::OK;
        let response =
            Message::Response { status, headers: headers("h"), trailers: headers("t"), body: vec![] };
        let all = frames(&[request("r", &[3, 0, COPIED_BYTES, 1]), response, Message::End]).concat();
        for piece in [1, 2, 3, 5, 13, 1000, all.len()] {
            let messages = read(&all, piece).unwrap();
            let [
                (0, Message::Request { path, headers: asked, body }),
                (1, Message::Response { headers: given, trailers, body: empty, .. }),
                (2, Message::End),
            ] = &messages[..]
            else {
                panic!("other messages in pieces of {piece}");
            };
            assert_eq!((path.as_str(), asked), ("/a", &headers("r")));
            assert_eq!((given, trailers, empty.len()), (&headers("h"), &headers("t"), 0));
            assert!(body[..] == [vec![3u8; 3], vec![0; COPIED_BYTES], vec![1]].concat()[..]);
        }
    }

    #[test]
    fn small_messages_share_a_frame_and_long_pieces_are_not_copied() {
        assert_eq!(frames(&[request("", &[100]), Message::Cancel, request("", &[5, 4096])]).len(), 1);
        let lengths: Vec<_> = frames(&[request("", &[COPIED_BYTES; 2])]).iter().map(Bytes::len).collect();
        assert_eq!(lengths[1..], [COPIED_BYTES; 2]);
    }

    #[test]
    fn a_stream_keeps_few_names_and_reads_all() {
        let mut names = Names::default();
        let texts = (0..2 * MAX_KNOWN_NAMES).map(|number| format!("x-{number}"));
        for text in ["x".repeat(MAX_KNOWN_NAME_BYTES + 1)].into_iter().chain(texts).cycle().take(100) {
            assert_eq!(names.parse(text.as_bytes()).unwrap().as_str(), text);
        }
        assert_eq!((names.0.len(), names.0[0].as_str()), (MAX_KNOWN_NAMES, "x-0"));
        assert_eq!(names.parse(b"x 0"), Err(Malformed));
    }

    #[test]
    fn what_is_too_long_is_neither_sent_nor_read() {
        let mut outbox = Outbox::default();
        assert!(!outbox.push(0, &request("", &[MAX_ITEM_BYTES])));
        assert!(!outbox.push(0, &request(&"v".repeat(MAX_HEADER_LIST_BYTES as usize), &[])));
        assert_eq!(outbox.pop(), None);
        for length in [0, 8, MAX_ITEM_BYTES as u32, u32::MAX] {
            assert_eq!(read(&length.to_be_bytes(), 1).err(), Some(Malformed), "{length}");
        }
    }

    #[test]
    fn a_changed_byte_yields_at_most_one_message_and_no_panic() {
        let good = frames(&[request("value", &[3])]).concat();
        for at in 0..good.len() {
            for byte in [0, 3, 0x7f, 0xff] {
                let mut bad = good.clone();
                bad[at] = byte;
                assert!(read(&bad, 7).map_or(0, |messages| messages.len()) <= 1);
            }
        }
    }
}
