//! Addresses of content, in all the ways in which people and NFTs write them:
//!
//! ```text
//! ipfs://CID/path      ipfs://ipfs/CID/path     ipfs:/ipfs/CID/path     dweb:/ipfs/CID/path
//! /ipfs/CID/path       ipfs/CID/path            CID/path
//! https://HOST/ipfs/CID/path                    https://CID.ipfs.HOST/path
//! ```
//!
//! What begins with `ipfs:` or the like is a URI: `%20` in it is a space, and `?` or `#` ends the path. In the others each
//! letter stands for itself.

use cid::Cid;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

use crate::FormatError;
use crate::hash::{as_v1, parse_cid};
use crate::limits::MAX_ADDRESS_BYTES;

/// What RFC 3986 does not allow in a segment of a path.
#[rustfmt::skip]
const ESCAPED: &AsciiSet = &CONTROLS
    .add(b' ').add(b'"').add(b'#').add(b'%').add(b'/').add(b'<').add(b'>').add(b'?')
    .add(b'[').add(b'\\').add(b']').add(b'^').add(b'`').add(b'{').add(b'|').add(b'}');

/// Content: a CID, and the names that lead from it to a file or folder.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct IpfsPath {
    pub cid: Cid,
    pub path: Vec<String>,
}

/// A name that somebody can point to other content: a key of IPNS, or a domain with DNSLink.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NamedPath {
    pub name: String,
    pub path: Vec<String>,
}

pub fn parse(text: &str) -> Result<IpfsPath, FormatError> {
    match split(text)? {
        (Space::Content, root, path) => Ok(IpfsPath { cid: parse_cid(&root)?, path }),
        (Space::Names, ..) => Err(FormatError::AddressHasName),
    }
}

/// Reads `ipns://NAME/path` and `/ipns/NAME/path`.
pub fn parse_named(text: &str) -> Result<NamedPath, FormatError> {
    match split(text)? {
        (Space::Names, name, path) => Ok(NamedPath { name, path }),
        (Space::Content, ..) => Err(FormatError::NotAnAddress),
    }
}

/// The address to give out. Its CID has version 1 in base32, because programs write the host part of a URI in lower case.
pub fn canonical(address: &IpfsPath) -> String {
    let mut text = format!("ipfs://{}", as_v1(&address.cid));
    for name in &address.path {
        text.push('/');
        text.extend(utf8_percent_encode(name, ESCAPED));
    }
    text
}

#[derive(Clone, Copy, PartialEq)]
enum Space {
    Content,
    Names,
}

impl Space {
    fn of(word: &str) -> Option<Self> {
        match word {
            "ipfs" => Some(Space::Content),
            "ipns" => Some(Space::Names),
            _ => None,
        }
    }
}

/// Where the address leads, the CID or name with which it begins, and the path from there.
fn split(text: &str) -> Result<(Space, String, Vec<String>), FormatError> {
    if text.len() > MAX_ADDRESS_BYTES {
        return Err(FormatError::NotAnAddress);
    }
    let (scheme, rest) = text.split_once(':').unwrap_or_default();
    let scheme = scheme.trim_start().to_ascii_lowercase();
    let mut space = Space::of(&scheme).unwrap_or(Space::Content);
    let is_web = scheme == "https" || scheme == "http";
    let path = if is_web || scheme == "dweb" || Space::of(&scheme).is_some() {
        unescape(rest.trim_end().split(['?', '#']).next().unwrap_or_default())?
    } else {
        text.to_owned()
    };
    let mut names = path.split('/').filter(|name| !name.is_empty()).peekable();
    let mut root = None;
    if is_web {
        let mut labels = names.next().unwrap_or_default().split('.');
        let (first, second) = (labels.next(), labels.next());
        // A host such as gateway.ipfs.io has no CID. Then the path has to begin with `ipfs` or `ipns`.
        root = first.filter(|label| second == Some("ipfs") && parse_cid(label) != Err(FormatError::NotACid));
        if root.is_none() && names.peek().and_then(|word| Space::of(word)).is_none() {
            return Err(FormatError::NotAnAddress);
        }
    }
    while let Some(named) = names.peek().and_then(|word| Space::of(word)).filter(|_| root.is_none()) {
        space = named;
        names.next();
    }
    let root = root.or_else(|| names.next()).ok_or(FormatError::NotAnAddress)?.to_owned();
    let path: Vec<_> = names.map(str::to_owned).collect();
    if path.iter().any(|name| name == "." || name == "..") {
        return Err(FormatError::NotAnAddress);
    }
    Ok((space, root, path))
}

/// Replaces `%XY`. A percent sign without two digits stands for itself: many addresses were never escaped.
fn unescape(text: &str) -> Result<String, FormatError> {
    Ok(percent_decode_str(text).decode_utf8().map_err(|_| FormatError::NotAnAddress)?.into_owned())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const V0: &str = "QmUNLLsPACCz1vLxQVkXqqLX5R1X345qqfHbsf67hvA3Nn";
    const V1: &str = "bafybeiczsscdsbs7ffqz55asqdf3smv6klcw3gofszvwlyarci47bgf354";

    #[test]
    fn all_spellings_lead_to_the_same_content() {
        for spelling in [
            "ipfs://CID/a b/1.json",
            "ipfs://CID/a%20b/1.json",
            "ipfs://ipfs/CID/a%20b/1.json",
            "ipfs://ipfs/ipfs/CID//a%20b/1.json/",
            "ipfs:///ipfs/CID/a%20b/1.json",
            "ipfs:/ipfs/CID/a%20b/1.json?download=true#top",
            "ipfs:CID/a%20b/1.json",
            "IPFS://CID/a%20b/1.json",
            "  ipfs://CID/a%20b/1.json \n",
            "dweb:/ipfs/CID/a%20b%2F1.json",
            "/ipfs/CID/a b/1.json",
            "ipfs/CID/a b/1.json",
            "CID/a b/1.json",
            "https://ipfs.io/ipfs/CID/a%20b/1.json",
            // This one was refused, because `gateway` was taken as the CID.
            "https://gateway.ipfs.io/ipfs/CID/a%20b/1.json",
            "http://127.0.0.1:8080/ipfs/CID/a%20b/1.json?format=raw",
        ] {
            for cid in [V0, V1] {
                let found =
                    parse(&spelling.replace("CID", cid)).unwrap_or_else(|e| panic!("{spelling}: {e}"));
                assert_eq!(
                    (found.cid.to_string().as_str(), found.path.join("/")),
                    (cid, "a b/1.json".to_owned())
                );
                assert_eq!(canonical(&found), format!("ipfs://{V1}/a%20b/1.json"));
            }
        }
        let in_host = parse(&format!("https://{V1}.ipfs.dweb.link/ipfs/a")).unwrap();
        assert_eq!(
            (in_host.cid.to_string(), in_host.path),
            (V1.to_owned(), vec!["ipfs".to_owned(), "a".to_owned()])
        );
    }

    #[test]
    fn only_uris_are_unescaped() {
        let path = |text: String| parse(&text).unwrap().path;
        assert_eq!(path(format!("/ipfs/{V0}/100%25?#")), ["100%25?#"]);
        assert_eq!(path(format!("ipfs://{V0}/100%25")), ["100%"]);
        assert_eq!(path(format!("ipfs://{V0}/100%")), ["100%"]);
        assert_eq!(path(format!("ipfs://{V0}/%zz%4")), ["%zz%4"]);
        assert_eq!(path(format!("{V0}/a:b")), ["a:b"]);
    }

    #[test]
    fn names_are_not_taken_for_content() {
        for text in ["ipns://docs.ipfs.tech/a", "/ipns/docs.ipfs.tech/a", "dweb:/ipns/docs.ipfs.tech/a"] {
            assert_eq!(parse(text), Err(FormatError::AddressHasName));
            let expected = NamedPath { name: "docs.ipfs.tech".to_owned(), path: vec!["a".to_owned()] };
            assert_eq!(parse_named(text), Ok(expected));
        }
        assert_eq!(parse_named(V0), Err(FormatError::NotAnAddress));
    }

    #[test]
    fn other_addresses_are_refused() {
        for text in ["", "/", "ipfs://", "/ipfs/", "https://example.com/a", "https://", "ipfs:%ff"] {
            assert_eq!(parse(text), Err(FormatError::NotAnAddress), "{text}");
        }
        assert_eq!(parse(&format!("ipfs://{V0}/a/../../b")), Err(FormatError::NotAnAddress));
        assert_eq!(parse(&format!("{V0}/{}", "a".repeat(MAX_ADDRESS_BYTES))), Err(FormatError::NotAnAddress));
        assert_eq!(parse("ar://abc"), Err(FormatError::NotACid));
        assert_eq!(parse(&format!("ipfs://{}", V0.to_lowercase())), Err(FormatError::CidInLowerCase));
    }

    proptest! {
        #[test]
        fn no_text_makes_it_panic(text in "(ipfs:|/ipfs/|https://|)[/%?#.: a-zA-Z0-9é🚀]{0,60}") {
            let _ = parse(&text);
            let _ = parse_named(&text);
        }

        #[test]
        fn what_is_given_out_leads_back(path in prop::collection::vec("[^/]{1,20}", 0..5)) {
            prop_assume!(!path.iter().any(|name| name == "." || name == ".."));
            let address = IpfsPath { cid: parse_cid(V1).unwrap(), path };
            prop_assert_eq!(parse(&canonical(&address)), Ok(address));
        }
    }
}
