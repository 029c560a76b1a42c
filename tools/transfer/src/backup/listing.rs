//! Follows the pages of `ListObjectsV2`, and refuses a listing that cannot be the whole one.
//!
//! It asks for no URL encoding: our names need none, and servers differ in which fields they encode.

use serde::Deserialize;

use super::repository::ObjectName;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ListBucketResult {
    #[serde(default)]
    contents: Vec<ListedObject>,
    is_truncated: bool,
    next_continuation_token: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListedObject {
    key: String,
    size: u64,
}

#[derive(Default)]
pub(super) struct ListCursor {
    /// Empty before the first page.
    pub token: String,
    last_name: String,
}

pub(super) struct ListPage<N> {
    /// Those that have a name of ours, with their sizes.
    pub objects: Vec<(N, u64)>,
    pub next: Option<ListCursor>,
}

impl ListCursor {
    pub fn advance<N: ObjectName>(
        &self,
        folder: &str,
        page: ListBucketResult,
    ) -> Result<ListPage<N>, &'static str> {
        let (mut objects, mut last_name) = (Vec::new(), self.last_name.clone());
        for object in page.contents {
            // The XML parser may drop blanks at the start of a key.
            let name = object.key.trim_start().strip_prefix(folder.trim_start());
            let name = name.ok_or("the server lists keys outside the prefix")?;
            let Some(parsed) = N::parse(name).filter(|parsed| parsed.name() == name) else { continue };
            if name <= last_name.as_str() {
                return Err("the server does not list its keys in order");
            }
            name.clone_into(&mut last_name);
            objects.push((parsed, object.size));
        }
        let next = match page.next_continuation_token {
            _ if !page.is_truncated => None,
            Some(token) if !token.is_empty() && token != self.token => Some(Self { token, last_name }),
            _ => return Err("the server cannot continue a listing: it must support ListObjectsV2"),
        };
        Ok(ListPage { objects, next })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::snapshot::Digest;

    /// Each digit stands for one of our objects, and any other character for a foreign one.
    fn advance(
        cursor: &ListCursor,
        names: &str,
        token: Option<&str>,
    ) -> Result<ListPage<Digest>, &'static str> {
        let object = |name: char| ListedObject { key: format!("p/{}", name.to_string().repeat(64)), size: 1 };
        let page = ListBucketResult {
            contents: names.chars().map(object).collect(),
            is_truncated: token.is_some(),
            next_continuation_token: token.map(str::to_owned),
        };
        cursor.advance("p/", page)
    }

    #[test]
    fn a_listing_goes_on_through_empty_pages_and_never_back() {
        let first = advance(&ListCursor::default(), "1x2", Some("a")).unwrap();
        assert_eq!(first.objects.len(), 2);
        let cursor = advance(&first.next.unwrap(), "", Some("b")).unwrap().next.unwrap();
        assert!(advance(&cursor, "3", None).unwrap().next.is_none());
        for (names, token) in [("2", None), ("43", None), ("3", Some("b")), ("3", Some(""))] {
            assert!(advance(&cursor, names, token).is_err(), "{names} {token:?}");
        }
    }
}
