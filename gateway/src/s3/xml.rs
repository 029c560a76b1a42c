//! The documents of S3. They are small and regular, so one kind of tree is enough for all that come in, and a writer of
//! nested elements for all that go out.

use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use dfs_types::limits::{MAX_DOCUMENT_BYTES, MAX_PARTS};
use http::header::CONTENT_TYPE;
use quick_xml::Reader;
use quick_xml::escape::{escape, resolve_xml_entity};
use quick_xml::events::Event;

use crate::content::checksums::{self, OfObject};
use crate::fault::Fault;

/// No document of S3 is deeper.
const MAX_DEPTH: usize = 8;
/// Each element takes much more memory than the four bytes that it may have in the document. The longest document is a list
/// of parts, each with its number, ETag and checksums.
const MAX_ELEMENTS: usize = 10 * MAX_PARTS as usize;

/// An element that came in, without its namespace and attributes.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Element {
    pub name: String,
    pub text: String,
    pub children: Vec<Element>,
}

impl Element {
    /// Reads a whole document.
    ///
    /// # Errors
    /// [`Fault::Malformed`] for what is no XML, is too deep, or has entities of its own.
    pub fn read(document: &[u8]) -> Result<Self, Fault> {
        let malformed = || Fault::malformed("the body is not a document that S3 knows");
        if document.len() > MAX_DOCUMENT_BYTES {
            return Err(Fault::TooLarge(MAX_DOCUMENT_BYTES as u64));
        }
        let mut reader = Reader::from_str(std::str::from_utf8(document).map_err(|_| malformed())?);
        reader.config_mut().expand_empty_elements = true;
        // The open elements, from the outermost on. The first one only holds the document.
        let mut open = vec![Self::default()];
        let mut elements = 0;
        loop {
            match reader.read_event().map_err(|_| malformed())? {
                Event::Start(start) if open.len() <= MAX_DEPTH && elements < MAX_ELEMENTS => {
                    elements += 1;
                    let name = String::from_utf8_lossy(start.local_name().into_inner()).into_owned();
                    open.push(Self { name, ..Self::default() });
                }
                Event::End(_) => {
                    let (Some(done), Some(parent)) = (open.pop(), open.last_mut()) else {
                        return Err(malformed());
                    };
                    parent.children.push(done);
                }
                Event::Text(text) => {
                    add(&mut open, &text.decode().map_err(|_| malformed())?);
                }
                Event::CData(text) => add(&mut open, &String::from_utf8_lossy(&text)),
                Event::GeneralRef(entity) => match entity.resolve_char_ref().map_err(|_| malformed())? {
                    Some(character) => add(&mut open, character.encode_utf8(&mut [0; 4])),
                    None => {
                        let name = entity.decode().map_err(|_| malformed())?;
                        add(&mut open, resolve_xml_entity(&name).ok_or_else(malformed)?);
                    }
                },
                Event::Decl(_) | Event::Comment(_) | Event::PI(_) => {}
                Event::Start(_) | Event::Empty(_) | Event::DocType(_) => return Err(malformed()),
                Event::Eof => break,
            }
        }
        match (open.len(), open.pop().and_then(|mut all| all.children.pop())) {
            (1, Some(root)) => Ok(root),
            _ => Err(malformed()),
        }
    }

    /// The first child with this name.
    pub fn child(&self, name: &str) -> Option<&Self> {
        self.children.iter().find(|child| child.name == name)
    }

    /// The text of the first child with this name.
    pub fn text_of(&self, name: &str) -> Option<&str> {
        self.child(name).map(|child| child.text.as_str())
    }

    /// The children with this name, in their order.
    pub fn all<'e>(&'e self, name: &'e str) -> impl Iterator<Item = &'e Self> {
        self.children.iter().filter(move |child| child.name == name)
    }
}

fn add(open: &mut [Element], text: &str) {
    if let Some(element) = open.last_mut() {
        element.text.push_str(text);
    }
}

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

    /// The outermost element of an answer that is no error.
    pub fn open_answer(&mut self, name: &str) {
        self.0.push_str(&format!("<{name} xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">"));
    }

    pub fn open(&mut self, name: &str) {
        self.0.push_str(&format!("<{name}>"));
    }

    pub fn close(&mut self, name: &str) {
        self.0.push_str(&format!("</{name}>"));
    }

    /// An element with nothing but text.
    pub fn text(&mut self, name: &str, text: &str) {
        self.open(name);
        self.value(text);
        self.close(name);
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
        let plain: String = text.chars().map(|c| if is_allowed(c) { c } else { '\u{fffd}' }).collect();
        self.exactly(&plain);
    }

    fn exactly(&mut self, text: &str) {
        for c in escape(text).chars() {
            // Readers take a carriage return as the end of a line, unless it is written as a number.
            if c == '\r' || !is_allowed(c) {
                self.0.push_str(&format!("&#{};", u32::from(c)));
            } else {
                self.0.push(c);
            }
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
    fn a_name_stays_what_it_is() {
        let mut writer = Writer::new();
        writer.name("Key", "&\t\r\u{1}\u{fffd}\u{ffff}");
        let document = writer.finish();
        assert!(document.ends_with("<Key>&amp;\t&#13;&#1;\u{fffd}&#65535;</Key>".as_bytes()), "{document:?}");
        assert_eq!(Element::read(&document).unwrap().text, "&\t\r\u{1}\u{fffd}\u{ffff}");
    }

    #[test]
    fn other_documents_are_refused() {
        let deep = format!("{}{}", "<a>".repeat(100), "</a>".repeat(100));
        let entity = "<!DOCTYPE a [<!ENTITY b \"bbbb\">]><a>&b;</a>";
        let many = format!("<a>{}</a>", "<b/>".repeat(MAX_ELEMENTS));
        for bad in ["", "text", "<a>", "<a></b>", "</a>", "<a>&b;</a>", "<a>&", entity, &deep, &many] {
            assert!(matches!(Element::read(bad.as_bytes()), Err(Fault::Malformed(_))), "{bad:.100}");
        }
        assert!(Element::read(b"<a>&#x41;&lt;<![CDATA[&]]><b/></a>").is_ok_and(|a| a.text == "A<&"));
        assert!(Element::read(b"\xff").is_err());
    }
}
