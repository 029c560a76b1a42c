//! Reads the XML documents of S3. They are small and regular, so one kind of tree is enough for all.

use dfs_types::limits::{MAX_DOCUMENT_BYTES, MAX_PARTS};
use quick_xml::Reader;
use quick_xml::escape::resolve_xml_entity;
use quick_xml::events::Event;

/// No document of S3 is deeper.
const MAX_DEPTH: usize = 8;
/// Each element takes much more memory than the four bytes that it may have in the document. The longest document is a list
/// of parts, each with its number, ETag and checksums.
const MAX_ELEMENTS: usize = 10 * MAX_PARTS as usize;

/// Why bytes are no document.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum XmlError {
    /// Longer than [`MAX_DOCUMENT_BYTES`].
    TooLarge,
    Malformed,
}

/// Why a document does not say what it must.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DocumentError {
    /// The error code of S3.
    pub code: &'static str,
    pub message: String,
}

impl DocumentError {
    pub(crate) fn new(code: &'static str, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }
}

/// An element that came in, without its namespace and the values of its attributes.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Element {
    pub name: String,
    pub text: String,
    pub children: Vec<Element>,
    /// Declarations of namespaces do not count.
    pub has_attributes: bool,
}

impl Element {
    /// Reads a whole document.
    ///
    /// # Errors
    /// [`XmlError::Malformed`] for what is no XML, is too deep, or has entities of its own.
    pub fn read(document: &[u8]) -> Result<Self, XmlError> {
        if document.len() > MAX_DOCUMENT_BYTES {
            return Err(XmlError::TooLarge);
        }
        let mut reader = Reader::from_str(std::str::from_utf8(document).map_err(|_| XmlError::Malformed)?);
        reader.config_mut().expand_empty_elements = true;
        // The open elements, from the outermost on. The first one only holds the document.
        let mut open = vec![Self::default()];
        let mut elements = 0;
        loop {
            match reader.read_event().map_err(|_| XmlError::Malformed)? {
                Event::Start(start) if open.len() <= MAX_DEPTH && elements < MAX_ELEMENTS => {
                    elements += 1;
                    let name = String::from_utf8_lossy(start.local_name().into_inner()).into_owned();
                    let has_attributes = start
                        .attributes()
                        .any(|one| !one.is_ok_and(|one| one.key.as_namespace_binding().is_some()));
                    open.push(Self { name, has_attributes, ..Self::default() });
                }
                Event::End(_) => {
                    let (Some(done), Some(parent)) = (open.pop(), open.last_mut()) else {
                        return Err(XmlError::Malformed);
                    };
                    parent.children.push(done);
                }
                Event::Text(text) => {
                    add(&mut open, &text.decode().map_err(|_| XmlError::Malformed)?);
                }
                Event::CData(text) => add(&mut open, &String::from_utf8_lossy(&text)),
                Event::GeneralRef(entity) => {
                    match entity.resolve_char_ref().map_err(|_| XmlError::Malformed)? {
                        Some(character) => add(&mut open, character.encode_utf8(&mut [0; 4])),
                        None => {
                            let name = entity.decode().map_err(|_| XmlError::Malformed)?;
                            add(&mut open, resolve_xml_entity(&name).ok_or(XmlError::Malformed)?);
                        }
                    }
                }
                Event::Decl(_) | Event::Comment(_) | Event::PI(_) => {}
                Event::Start(_) | Event::Empty(_) | Event::DocType(_) => return Err(XmlError::Malformed),
                Event::Eof => break,
            }
        }
        match (
            open.len(),
            open.pop().and_then(|mut all| all.children.pop().filter(|_| all.children.is_empty())),
        ) {
            (1, Some(root)) => Ok(root),
            _ => Err(XmlError::Malformed),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_documents_are_refused() {
        let deep = format!("{}{}", "<a>".repeat(100), "</a>".repeat(100));
        let entity = "<!DOCTYPE a [<!ENTITY b \"bbbb\">]><a>&b;</a>";
        let many = format!("<a>{}</a>", "<b/>".repeat(MAX_ELEMENTS));
        for bad in
            ["", "text", "<a>", "<a/><b/>", "<a></b>", "</a>", "<a>&b;</a>", "<a>&", entity, &deep, &many]
        {
            assert!(matches!(Element::read(bad.as_bytes()), Err(XmlError::Malformed)), "{bad:.100}");
        }
        assert!(Element::read(b"<a>&#x41;&lt;<![CDATA[&]]><b/></a>").is_ok_and(|a| a.text == "A<&"));
        assert!(Element::read(b"\xff").is_err());
    }
}
