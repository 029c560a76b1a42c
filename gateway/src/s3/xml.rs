//! The documents of S3. They are small and regular, so a writer of nested elements is enough for all that go out.
//!
//! Without `encoding-type=url`, a listing has the control characters of keys as numeric references, as at AWS, although XML
//! 1.0 forbids them. A strict parser then fails. That beats the alternatives: with a replaced character a client skips keys
//! when it sends the marker back, and with omitted keys a backup is silently incomplete. Responses that only repeat a key of
//! the request do replace them, or boto3 could not begin a multipart upload to such a key.

use std::fmt::Write as _;

use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use dfs_client::v1::FileInfo;
use http::header::CONTENT_TYPE;
pub use s3_protocol::xml::Element;

use crate::content::checksums::{self, OfObject};
use crate::{dates, etag};

/// With it every document begins.
pub const FIRST_LINE: &str = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n";

/// A document that goes out.
pub struct Writer(String);

impl Default for Writer {
    fn default() -> Self {
        Self::new()
    }
}

impl Writer {
    pub fn new() -> Self {
        Self(FIRST_LINE.to_owned())
    }

    /// For a document of about so many bytes, which is then not moved while it grows.
    pub fn with_capacity(bytes: usize) -> Self {
        let mut document = String::with_capacity(bytes);
        document.push_str(FIRST_LINE);
        Self(document)
    }

    /// The outermost element of an answer that is no error.
    pub fn open_answer(&mut self, name: &str) {
        self.0.extend(["<", name, " xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">"]);
    }

    pub fn open(&mut self, name: &str) {
        self.0.extend(["<", name, ">"]);
    }

    pub fn close(&mut self, name: &str) {
        self.0.extend(["</", name, ">"]);
    }

    /// An element with nothing but text.
    pub fn text(&mut self, name: &str, text: &str) {
        self.open(name);
        self.value(text);
        self.close(name);
    }

    pub fn number(&mut self, name: &str, number: u64) {
        self.open(name);
        write!(self.0, "{number}").expect("invariant: a String takes all text");
        self.close(name);
    }

    /// `<LastModified>` and `<ETag>` of a listed version. Neither has a character of a caller.
    pub fn time_and_etag(&mut self, info: &FileInfo) {
        self.fixed("<LastModified>");
        dates::push_listed(&mut self.0, info);
        self.fixed("</LastModified><ETag>&quot;");
        etag::push_unquoted(&mut self.0, &etag::of(info));
        self.fixed("&quot;</ETag>");
    }

    /// A name that clients give back as it is, such as a key in a list. Characters that no document can have are written as
    /// numbers, as in S3. Some clients can read that, and the others see that the document is wrong. With other characters
    /// instead it would be the name of another object, which a client could delete, or behind which it could go on.
    pub fn name(&mut self, element: &str, name: &str) {
        self.open(element);
        self.exactly(name);
        self.close(element);
    }

    /// Text inside the element that is open. Characters that no document can have are replaced, so that every client can read
    /// the answer.
    pub fn value(&mut self, text: &str) {
        self.escaped(text, |document, _| document.push('\u{fffd}'));
    }

    fn exactly(&mut self, text: &str) {
        self.escaped(text, push_number);
    }

    /// `forbidden` writes a character that no document can have. Runs of printable ASCII are copied whole, because a listing
    /// has little else.
    fn escaped(&mut self, mut text: &str, forbidden: fn(&mut String, char)) {
        let is_plain =
            |byte: &u8| matches!(byte, b' '..=b'~') && !matches!(byte, b'<' | b'>' | b'&' | b'\'' | b'"');
        loop {
            let (plain, rest) = text.split_at(text.bytes().take_while(is_plain).count());
            self.0.push_str(plain);
            let mut rest = rest.chars();
            match rest.next() {
                None => return,
                Some('<') => self.0.push_str("&lt;"),
                Some('>') => self.0.push_str("&gt;"),
                Some('&') => self.0.push_str("&amp;"),
                Some('\'') => self.0.push_str("&apos;"),
                Some('"') => self.0.push_str("&quot;"),
                // Readers take a carriage return as the end of a line, unless it is written as a number.
                Some('\r') => push_number(&mut self.0, '\r'),
                Some(c) if is_allowed(c) => self.0.push(c),
                Some(c) => forbidden(&mut self.0, c),
            }
            text = rest.as_str();
        }
    }

    /// Writes an element that names a user, such as an owner.
    pub fn person(&mut self, element: &str, id: &str, name: &str) {
        self.open(element);
        self.text("ID", id);
        self.text("DisplayName", name);
        self.close(element);
    }

    /// `<ChecksumCRC32>`
    pub fn checksum(&mut self, checksum: &OfObject) {
        self.text(&format!("Checksum{}", checksums::name(checksum.kind)), &checksum.text);
    }

    /// Elements that never change.
    pub fn fixed(&mut self, elements: &'static str) {
        self.0.push_str(elements);
    }

    pub fn finish(self) -> Bytes {
        self.0.into()
    }
}

impl IntoResponse for Writer {
    fn into_response(self) -> Response {
        ([(CONTENT_TYPE, "application/xml")], self.finish()).into_response()
    }
}

fn push_number(document: &mut String, c: char) {
    document.push_str(&format!("&#{};", u32::from(c)));
}

/// The characters that a document can have (XML 1.0, section 2.2).
fn is_allowed(c: char) -> bool {
    matches!(c, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_reads_back() {
        let mut writer = Writer::new();
        writer.open_answer("Delete");
        for key in ["a", "<b> & \"c\"", "ä\r\n\u{1}"] {
            writer.open("Object");
            writer.text("Key", key);
            writer.close("Object");
        }
        writer.close("Delete");
        let root = Element::read(&writer.finish()).unwrap();
        let keys: Vec<_> = root.all("Object").filter_map(|object| object.text_of("Key")).collect();
        assert_eq!((root.name.as_str(), keys), ("Delete", vec!["a", "<b> & \"c\"", "ä\r\n\u{fffd}"]));
    }

    #[test]
    fn text_is_escaped_as_quick_xml_does_it() {
        let text: String = (' '..='\u{2ff}').chain(['\t', '\n', '😀', 'a']).collect();
        let mut writer = Writer(String::new());
        writer.value(&text);
        assert_eq!(writer.0, quick_xml::escape::escape(&text));
    }

    #[test]
    fn listed_fields_are_written_as_any_other_text() {
        let info = FileInfo {
            file_id: vec![7; 16].into(),
            updated_unix_ms: 1_767_323_045_678,
            ..Default::default()
        };
        let (mut direct, mut escaped) = (Writer::with_capacity(9), Writer::new());
        direct.time_and_etag(&info);
        direct.number("Size", u64::MAX);
        escaped.text("LastModified", "2026-01-02T03:04:05.000Z");
        escaped.text("ETag", &etag::quoted(&etag::of(&info)));
        escaped.text("Size", &u64::MAX.to_string());
        assert_eq!(direct.0, escaped.0);
    }

    #[test]
    fn a_name_stays_what_it_is() {
        let mut writer = Writer::new();
        writer.name("Key", "&\t\r\u{1}\u{fffd}\u{ffff}");
        let document = writer.finish();
        assert!(document.ends_with("<Key>&amp;\t&#13;&#1;\u{fffd}&#65535;</Key>".as_bytes()), "{document:?}");
        assert_eq!(Element::read(&document).unwrap().text, "&\t\r\u{1}\u{fffd}\u{ffff}");
    }
}
