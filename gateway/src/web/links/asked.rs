//! What a request with a link asks for.

use dfs_types::ids::from_hex;
use http::request::Parts;

use crate::percent;

/// What a request with a link asks for.
pub struct Asked {
    /// The path of the link itself: `/s/SECRET`.
    pub link: String,
    pub secret: [u8; 16],
    /// The rest of the path, without the first slash.
    pub path: String,
    pub zip: bool,
    /// Where this page of a folder begins.
    pub place: String,
}

impl Asked {
    /// None: no link looks like this. Other parameters are ignored, because programs that pass links on add their own.
    pub fn read(head: &Parts) -> Option<Self> {
        let rest = head.uri.path().strip_prefix("/s/")?;
        let (secret, path) = rest.split_once('/').unwrap_or((rest, ""));
        let query = percent::query(head.uri.query().unwrap_or_default()).unwrap_or_default();
        let value =
            |name: &str| query.iter().find(|(known, _)| known == name).map(|(_, value)| value.clone());
        Some(Self {
            link: format!("/s/{secret}"),
            secret: from_hex(secret)?,
            path: percent::decode(path)?,
            zip: value("zip").is_some(),
            place: value("page").unwrap_or_default(),
        })
    }

    /// The URL of a file or folder in the same link.
    pub fn href(&self, path: &str) -> String {
        format!("{}/{}", self.link, percent::encode(path, false))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(target: &str) -> Option<Asked> {
        let (head, ()) = http::Request::get(target).body(()).unwrap().into_parts();
        Asked::read(&head)
    }

    #[test]
    fn a_link_has_a_secret_and_perhaps_a_path() {
        let link = format!("/s/{}", "ab".repeat(16));
        let asked = read(&format!("{link}?utm_source=mail&x=%zz")).unwrap();
        assert_eq!((asked.secret, asked.path.as_str(), asked.zip), ([0xab; 16], "", false));
        let asked = read(&format!("{link}/a%20b/c?zip&page=x")).unwrap();
        assert_eq!((asked.path.as_str(), asked.zip, asked.place.as_str()), ("a b/c", true, "x"));
        assert_eq!(asked.href("a b/"), format!("{link}/a%20b/"));
        for bad in ["/s/ab", &link[..link.len() - 1], &format!("{link}/%ff"), "/x/"] {
            assert!(read(bad).is_none(), "{bad}");
        }
    }
}
