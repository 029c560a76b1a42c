//! Refuses HTTP/1 requests in which a line ends with a bare LF, without the CR before it.
//!
//! The parser accepts a bare LF as the end of a line, and this cannot be switched off. A proxy in front may take the LF
//! for a part of the line. Then it sees other headers than we do, perhaps another length, and the two disagree where one
//! request ends and the next begins. So the parser gets [`SPOILED`] in place of such an LF and of everything behind it;
//! it answers 400 and closes the connection. To know where a head begins, this counts the bytes of bodies by their
//! Content-Length or by their chunks. The lines between chunks are held to the same rule. One that should state the size
//! of a chunk, and does not do that in at most 16 digits, is refused in the same way.
//!
//! If a head states both a length and chunks, a proxy in front may go by the other one. The parser goes by the chunks, and
//! ends the connection after the answer.
//!
//! If this and the parser ever disagreed about a length, good requests would be refused, but no bad one would pass that
//! the parser refuses. It belongs to one connection and keeps a few bytes, or the one line that states the length.

use dfs_types::limits::HTTP2_MAX_FRAME_BYTES;

/// A CR without its LF is refused in each line, also between chunks. The end of a head follows, so that the parser does
/// not wait for more.
pub(crate) const SPOILED: &[u8] = b"\r\0\r\n\r\n";

const LENGTH: &[u8] = b"content-length:";
const CODING: &[u8] = b"transfer-encoding:";
/// So many bytes are kept of a line that does not state the length.
const KEPT: usize = 20;
/// The parser refuses heads of this size.
const LONGEST: usize = HTTP2_MAX_FRAME_BYTES as usize;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Place {
    Head,
    /// In a body or a chunk of which so many bytes have not come yet. The line end behind a chunk counts.
    Body(u64),
    /// In the line that begins a chunk.
    Size,
    /// In the lines behind the last chunk.
    Trailer,
    /// From here on nothing is read as a head of HTTP/1.
    Rest,
}

/// Where in the stream of requests a connection is.
#[derive(Debug)]
pub(crate) struct Heads {
    place: Place,
    /// The beginning of the current line, or all of it if it states the length.
    line: Vec<u8>,
    last: u8,
    /// The request line was seen.
    begun: bool,
    length: u64,
    /// The body comes in chunks.
    chunked: bool,
    /// How many heads have ended.
    ended: u64,
}

impl Heads {
    /// For a connection on which both sides agreed on HTTP/2 or on HTTP/1.1.
    pub fn new(http2: bool) -> Self {
        let place = if http2 { Place::Rest } else { Place::Head };
        Self { place, line: Vec::new(), last: 0, begun: false, length: 0, chunked: false, ended: 0 }
    }

    /// The number of the head that has begun and not ended. Empty lines between requests begin none.
    pub fn unfinished(&self) -> Option<u64> {
        let is_in_first_line = self.place == Place::Head && !matches!(self.line[..], [] | [b'\r']);
        (self.begun || is_in_first_line).then_some(self.ended)
    }

    /// Looks at bytes that have just come. Returns the place of an LF that the parser must not see; after that it looks
    /// at nothing.
    pub fn check(&mut self, bytes: &[u8]) -> Option<usize> {
        let all = bytes.len();
        let mut bytes = bytes;
        while !bytes.is_empty() {
            match self.place {
                Place::Rest => return None,
                Place::Body(left) => {
                    let here = usize::try_from(left).unwrap_or(usize::MAX).min(bytes.len());
                    bytes = &bytes[here..];
                    self.place = match left - here as u64 {
                        0 if self.chunked => Place::Size,
                        0 => Place::Head,
                        left => Place::Body(left),
                    };
                }
                Place::Head | Place::Size | Place::Trailer => {
                    let Some(at) = bytes.iter().position(|byte| *byte == b'\n') else {
                        self.keep(bytes);
                        return None;
                    };
                    self.keep(&bytes[..at]);
                    if self.last != b'\r' || !self.line_ended() {
                        self.place = Place::Rest;
                        return Some(all - bytes.len() + at);
                    }
                    bytes = &bytes[at + 1..];
                }
            }
        }
        None
    }

    fn keep(&mut self, part: &[u8]) {
        let Some(last) = part.last() else { return };
        self.last = *last;
        let (start, more) = part.split_at(part.len().min(KEPT.saturating_sub(self.line.len())));
        self.line.extend_from_slice(start);
        if !more.is_empty() && self.place == Place::Head && begins_with(&self.line, LENGTH) {
            self.line.extend_from_slice(more);
            if self.line.len() > LONGEST {
                self.place = Place::Rest;
            }
        }
    }

    /// At its LF. The CR is the last of `line` if the whole line was kept. False: it should state the size of a chunk.
    fn line_ended(&mut self) -> bool {
        let mut line = std::mem::take(&mut self.line);
        self.last = 0;
        let text = line.strip_suffix(b"\r").unwrap_or(&line);
        match self.place {
            Place::Size => {
                let Some(size) = chunk_size(text) else { return false };
                self.place = if size == 0 { Place::Trailer } else { Place::Body(size.saturating_add(2)) };
            }
            Place::Trailer if text.is_empty() => {
                self.chunked = false;
                self.place = Place::Head;
            }
            Place::Trailer => {}
            Place::Head | Place::Body(_) | Place::Rest => self.head_goes_on(text),
        }
        // The next line uses the same memory, unless a long one has made it large.
        if line.capacity() <= 4 * KEPT {
            line.clear();
            self.line = line;
        }
        true
    }

    /// With the next line.
    fn head_goes_on(&mut self, text: &[u8]) {
        if text.is_empty() {
            // Before a request line, empty lines say nothing.
            if self.begun {
                self.head_ended();
            }
        } else if !self.begun {
            self.begun = true;
        } else if begins_with(text, CODING) {
            self.chunked = true;
        } else if begins_with(text, LENGTH) {
            match number(&text[LENGTH.len()..]) {
                Some(length) => self.length = length,
                // The parser refuses it.
                None => self.place = Place::Rest,
            }
        }
    }

    fn head_ended(&mut self) {
        let length = std::mem::take(&mut self.length);
        self.begun = false;
        self.ended += 1;
        self.place = match (self.chunked, length) {
            (true, _) => Place::Size,
            (false, 0) => Place::Head,
            (false, length) => Place::Body(length),
        };
    }
}

fn begins_with(line: &[u8], name: &[u8]) -> bool {
    line.get(..name.len()).is_some_and(|start| start.eq_ignore_ascii_case(name))
}

fn number(value: &[u8]) -> Option<u64> {
    let digits = std::str::from_utf8(value).ok()?.trim_matches([' ', '\t']);
    let all = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    digits.parse().ok().filter(|_| all)
}

/// The size in the line that begins a chunk. Other things may stand behind it.
fn chunk_size(line: &[u8]) -> Option<u64> {
    let digits = line.iter().take_while(|byte| byte.is_ascii_hexdigit()).count();
    let ends = digits <= 16 && line.get(digits).is_none_or(|byte| b"; \t".contains(byte));
    let digits = std::str::from_utf8(&line[..digits]).ok()?;
    u64::from_str_radix(digits, 16).ok().filter(|_| ends)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Where a bare LF is found, if the bytes come in pieces of this size.
    fn found(text: &str, piece: usize) -> Option<usize> {
        let mut heads = Heads::new(false);
        let mut pieces = text.as_bytes().chunks(piece).enumerate();
        pieces.find_map(|(number, bytes)| Some(number * piece + heads.check(bytes)?))
    }

    #[test]
    fn a_bare_line_feed_in_a_head_is_found_wherever_it_stands() {
        let body = "{\n\"a\":\n1}";
        let good = format!("POST /a HTTP/1.1\r\nhost: x\r\nContent-LENGTH: \t{} \r\n\r\n{body}", body.len());
        let padded =
            format!("GET / HTTP/1.1\r\nx: y\r\ncontent-length:{}9\r\n\r\n\n\n\n\n\n\n\n\n\n", "0".repeat(50));
        let head = "POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n";
        let chunked = format!("{head}{:X};a=b\r\n{body}\r\n1\r\n\n\r\n0\r\nx: y\r\n\r\n", body.len());
        for piece in [1, 2, 3, 7, 1000] {
            for whole in [
                "GET / HTTP/1.1\r\nhost: x\r\n\r\n",
                "\r\n\r\nGET / HTTP/1.1\r\n\r\n",
                &good,
                &good.repeat(3),
                &padded.repeat(2),
                &chunked.repeat(3),
                &format!("{chunked}{good}{chunked}"),
                "GET / HTTP/1.1\r\ncontent-length: no\r\n\r\n",
            ] {
                assert_eq!(found(whole, piece), None, "pieces of {piece}: {whole}");
            }
            for (bad, at) in [
                ("\nGET / HTTP/1.1\r\n\r\n", 0),
                ("GET / HTTP/1.1\nhost: x\r\n\r\n", 14),
                ("GET / HTTP/1.1\r\nhost: x\n\r\n", 23),
                ("GET / HTTP/1.1\r\nhost: x\r\n\n", 25),
                ("GET / HTTP/1.1\r\n\n", 16),
                ("GET / HTTP/1.1\r\nx: a\ncontent-length: 5\r\n\r\nabcde", 20),
                ("GET / HTTP/1.1\r\n\r\nGET / HTTP/1.1\r\nx: a\n\r\n", 38),
            ] {
                assert_eq!(found(bad, piece), Some(at), "pieces of {piece}: {bad}");
            }
            for before in [&good, &chunked] {
                let after = format!("{before}GET / HTTP/1.1\n\r\n");
                assert_eq!(found(&after, piece), Some(before.len() + 14), "pieces of {piece}");
            }
            let zeros = format!("{}1\r\n", "0".repeat(KEPT));
            for bad in
                ["1\n", "0;a\n", "0\r\nx: y\n", "0\r\n\n", "\r\n", "no\r\n", "-1\r\n", "0x1\r\n", &zeros]
            {
                let all = format!("{head}{bad}");
                assert_eq!(found(&all, piece), Some(all.len() - 1), "pieces of {piece}: {bad}");
            }
        }
    }

    #[test]
    fn a_head_is_unfinished_from_its_first_byte_to_its_last() {
        let mut heads = Heads::new(false);
        for (bytes, unfinished) in [
            ("\r\n\r", None),
            ("\nP", Some(0)),
            ("UT / HTTP/1.1\r\ncontent-length: 2\r\n", Some(0)),
            ("\r\na", None),
            ("bGET / HTTP/1.1\r\n\r\nG", Some(2)),
            ("ET / HTTP/1.1\r\ncontent-length: no\r\n", Some(2)),
        ] {
            heads.check(bytes.as_bytes());
            assert_eq!(heads.unfinished(), unfinished, "{bytes:?}");
        }
    }

    #[test]
    fn what_is_kept_of_a_line_is_little() {
        let mut heads = Heads::new(false);
        heads.check(&b"GET /".repeat(100_000));
        assert_eq!(heads.line.len(), KEPT);
        let mut heads = Heads::new(false);
        heads.check(b"GET / HTTP/1.1\r\ncontent-length: ");
        for _ in 0..100 {
            heads.check(&b" ".repeat(LONGEST / 10));
        }
        assert!(heads.line.len() < LONGEST * 2 && heads.place == Place::Rest);
        assert_eq!(Heads::new(true).check(b"GET / HTTP/1.1\n"), None, "HTTP/2 has no lines");
    }
}
