//! Lists of objects. There are two forms, which differ in how a client asks for the next page. `list_versions.rs` has a third
//! one.

use axum::response::{IntoResponse as _, Response};
use dfs_client::Listing;
use dfs_client::v1::{FileInfo, ListEntry, list_entry};
use dfs_types::ids::hex;
use dfs_types::limits::{MAX_KEY_BYTES, MAX_LIST_ENTRIES};

use super::empty_pages::EmptyPages;
use super::error::S3Error;
use super::request::Request;
use super::tagging;
use super::xml::Writer;
use crate::content::headers;
use crate::percent;

/// The cluster looks at a bounded number of names in each call. A page ends early after so many calls, unless it is empty.
const MOST_CALLS: usize = 10;
/// A page that has so many entries ends where the cluster has ended it. It would be in memory while the next call waits.
const ENOUGH: usize = 100;
/// What an entry takes in a document beside its name, and what the rest of the document takes, about.
const ENTRY_BYTES: usize = 224;
const FRAME_BYTES: usize = 1024;

/// What all lists are asked.
pub struct Asked<'r> {
    pub request: &'r Request,
    pub prefix: &'r str,
    pub delimiter: &'r str,
    pub most: u32,
    /// Keys in the answer are percent-encoded, because XML cannot show all characters.
    encoded: bool,
    /// MinIO's `metadata=true`.
    pub with_metadata: bool,
}

impl<'r> Asked<'r> {
    /// # Errors
    /// `InvalidArgument`.
    pub fn new(request: &'r Request) -> Result<Self, S3Error> {
        let text = |name| request.asked(name).unwrap_or_default();
        // Ceph's clients may do without an order. A sorted list serves them, but Ceph has no common prefixes then.
        if text("allow-unordered") == "true" && !text("delimiter").is_empty() {
            return Err(S3Error::new(
                "InvalidArgument",
                "allow-unordered cannot go together with a delimiter",
            ));
        }
        Ok(Self {
            request,
            prefix: text("prefix"),
            delimiter: text("delimiter"),
            most: request.number("max-keys", MAX_LIST_ENTRIES, MAX_LIST_ENTRIES)?,
            encoded: is_encoded(request)?,
            with_metadata: text("metadata") == "true",
        })
    }

    /// A key, or a part of one.
    pub fn key(&self, document: &mut Writer, element: &str, key: &str) {
        write_key(document, element, key, self.encoded);
    }

    /// What stands at the beginning of each list.
    pub fn begin(&self, document: &mut Writer, root: &str) {
        document.open_answer(root);
        document.text("Name", &self.request.address.bucket);
        self.key(document, "Prefix", self.prefix);
        if !self.delimiter.is_empty() {
            self.key(document, "Delimiter", self.delimiter);
        }
        document.number("MaxKeys", self.most.into());
        if self.encoded {
            document.text("EncodingType", "url");
        }
    }

    /// The page that begins at `token`, or behind the key `after`. None: this form of list has no tokens. So it cannot go on
    /// after an empty page, because only a deleted name could say where.
    async fn page(&self, token: Option<&str>, after: &str) -> Result<Page, S3Error> {
        let mut listing = Listing {
            prefix: self.prefix.to_owned(),
            delimiter: self.delimiter.to_owned(),
            cursor: token.unwrap_or_default().to_owned(),
            start_after: behind(after, self.prefix, self.delimiter),
            with_metadata: self.with_metadata,
            ..Listing::all(self.request.address.bucket.as_str())
        };
        let (mut page, mut empty_pages) = (Page::default(), EmptyPages::default());
        for call in 1.. {
            let left = self.most as usize - page.entries.len();
            // With nothing left this only finds out whether the caller may list the bucket.
            listing.limit = (left as u32).max(1);
            let found = self.request.client().list(listing.clone()).await?;
            if self.most == 0 {
                return Ok(page);
            }
            // Entries are large, and one call brings all of them on most pages.
            if page.entries.is_empty() {
                page.entries = found.entries;
            } else {
                page.entries.extend(found.entries);
            }
            page.entries.retain(|entry| entry.kind.is_some());
            page.next = found.next_cursor;
            let count = page.entries.len();
            let enough = ENOUGH.min(self.most as usize);
            if page.next.is_empty() || count >= enough || (count > 0 && call >= MOST_CALLS) {
                break;
            }
            if count == 0
                && let Err(error) = empty_pages.count()
            {
                return token.map(|_| page).ok_or_else(|| error.into());
            }
            listing.cursor.clone_from(&page.next);
        }
        Ok(page)
    }

    /// What is listed of an object.
    pub fn file(&self, document: &mut Writer, info: &FileInfo, owner: bool) {
        self.key(document, "Key", key_of(&info.path));
        document.time_and_etag(info);
        document.number("Size", info.size);
        document.fixed("<StorageClass>STANDARD</StorageClass>");
        if owner {
            document.person("Owner", &hex(&info.owner), &info.owner_name);
        }
        if self.with_metadata {
            write_metadata(document, info);
        }
    }

    pub fn prefixes<'p>(&self, document: &mut Writer, prefixes: impl IntoIterator<Item = &'p String>) {
        for prefix in prefixes {
            document.open("CommonPrefixes");
            self.key(document, "Prefix", prefix);
            document.close("CommonPrefixes");
        }
    }
}

#[derive(Default)]
struct Page {
    entries: Vec<ListEntry>,
    /// Where the next page begins; empty: there is none.
    next: String,
}

impl Page {
    /// An empty document with room for this page.
    fn document(&self) -> Writer {
        let entries: usize = self.entries.iter().map(|entry| ENTRY_BYTES + name_of(entry).len()).sum();
        Writer::with_capacity(FRAME_BYTES + entries)
    }
}

/// The key or the common prefix.
fn name_of(entry: &ListEntry) -> &str {
    match &entry.kind {
        Some(list_entry::Kind::File(info)) => key_of(&info.path),
        Some(list_entry::Kind::CommonPrefix(prefix)) => prefix,
        None => "",
    }
}

/// As MinIO lists it: an element for each header, in Go's spelling.
fn write_metadata(document: &mut Writer, info: &FileInfo) {
    document.open("UserMetadata");
    for (name, value) in &info.user_metadata {
        let is_xml_name =
            |name: &str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
        if let Some(own) = headers::shown(name).filter(|own| is_xml_name(own)) {
            let capital = |word: &str| {
                let (first, rest) = word.split_at(word.len().min(1));
                first.to_ascii_uppercase() + rest
            };
            document.text(
                &format!("X-Amz-Meta-{}", own.split_inclusive('-').map(capital).collect::<String>()),
                value,
            );
        }
    }
    if !info.content_type.is_empty() {
        document.text("content-type", &info.content_type);
    }
    document.close("UserMetadata");
    if !info.tags.is_empty() {
        document.text("UserTags", &tagging::as_query(&info.tags));
    }
}

/// `encoding-type`.
///
/// # Errors
/// `InvalidArgument` for another one than `url`.
pub fn is_encoded(request: &Request) -> Result<bool, S3Error> {
    match request.asked("encoding-type") {
        None | Some("") => Ok(false),
        Some("url") => Ok(true),
        Some(other) => {
            Err(S3Error::new("InvalidArgument", format!("encoding-type can be url, not {other:?}")))
        }
    }
}

/// A key in a list, or a part of one.
pub fn write_key(document: &mut Writer, element: &str, key: &str, encoded: bool) {
    let is_unreserved = |byte: u8| byte.is_ascii_alphanumeric() || b"/-_.~".contains(&byte);
    if encoded && !key.bytes().all(is_unreserved) {
        document.text(element, &percent::encode(key, false));
    } else {
        document.name(element, key);
    }
}

/// The key in a path that the cluster has answered.
pub fn key_of(path: &str) -> &str {
    path.get(1..).and_then(|path| path.split_once('/')).map_or("", |(_, key)| key)
}

/// The common prefix for which this key is not listed itself, if there is one.
pub fn fold<'k>(key: &'k str, prefix: &str, delimiter: &str) -> Option<&'k str> {
    let rest = key.strip_prefix(prefix).filter(|_| !delimiter.is_empty())?;
    key.get(..prefix.len() + rest.find(delimiter)? + delimiter.len())
}

/// The key behind which a list goes on. A common prefix sorts before its keys, so a list that begins at it or at one of them
/// does not have it, and goes on behind all of them.
pub fn behind(after: &str, prefix: &str, delimiter: &str) -> String {
    let Some(common) = fold(after, prefix, delimiter) else { return after.to_owned() };
    // The last key that can begin with it.
    let mut last = common.to_owned();
    for character in ['\u{10ffff}', '\u{ffff}', '\u{7ff}', '\u{7f}'] {
        while last.len() + character.len_utf8() <= MAX_KEY_BYTES {
            last.push(character);
        }
    }
    last
}

/// GET of a bucket, in the first form: the next page begins behind a key.
pub async fn objects(request: &Request) -> Result<Response, S3Error> {
    let asked = Asked::new(request)?;
    let marker = request.asked("marker").unwrap_or_default();
    let page = asked.page(None, marker).await?;
    let mut document = page.document();
    asked.begin(&mut document, "ListBucketResult");
    asked.key(&mut document, "Marker", marker);
    end(&asked, &mut document, &page, true);
    if !page.next.is_empty() {
        asked.key(&mut document, "NextMarker", page.entries.last().map_or("", name_of));
    }
    document.close("ListBucketResult");
    Ok(document.into_response())
}

/// The second form: the next page begins at a token.
pub async fn objects_v2(request: &Request) -> Result<Response, S3Error> {
    if request.asked("list-type") != Some("2") {
        return Err(S3Error::new("InvalidArgument", "list-type can only be 2"));
    }
    let asked = Asked::new(request)?;
    let (token, after) = (request.asked("continuation-token"), request.asked("start-after"));
    let page = asked.page(Some(token.unwrap_or_default()), after.unwrap_or_default()).await?;
    let mut document = page.document();
    asked.begin(&mut document, "ListBucketResult");
    document.number("KeyCount", page.entries.len() as u64);
    if let Some(token) = token {
        document.text("ContinuationToken", token);
    }
    if let Some(after) = after {
        asked.key(&mut document, "StartAfter", after);
    }
    end(&asked, &mut document, &page, request.asked("fetch-owner") == Some("true"));
    if !page.next.is_empty() {
        document.text("NextContinuationToken", &page.next);
    }
    document.close("ListBucketResult");
    Ok(document.into_response())
}

/// The entries of a page.
fn end(asked: &Asked<'_>, document: &mut Writer, page: &Page, owner: bool) {
    document.text("IsTruncated", if page.next.is_empty() { "false" } else { "true" });
    let mut prefixes = Vec::new();
    for kind in page.entries.iter().filter_map(|entry| entry.kind.as_ref()) {
        match kind {
            list_entry::Kind::File(info) => {
                document.fixed("<Contents>");
                asked.file(document, info, owner);
                document.fixed("</Contents>");
            }
            list_entry::Kind::CommonPrefix(prefix) => prefixes.push(prefix),
        }
    }
    asked.prefixes(document, prefixes);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_marker_that_is_a_prefix_stands_for_all_its_keys() {
        for (after, prefix, delimiter) in
            [("", "", "/"), ("a", "", "/"), ("a/", "a/", "/"), ("a/", "", ""), ("b/", "a/", "/")]
        {
            assert_eq!(behind(after, prefix, delimiter), after, "{after} {prefix} {delimiter}");
        }
        assert_eq!(behind("a/1", "", "/"), behind("a/", "", "/"));
        for (after, prefix, delimiter) in [("a/", "", "/"), ("a/b/", "a/", "/"), ("cab", "c", "ab")] {
            let last = behind(after, prefix, delimiter);
            assert!(last.starts_with(after) && last.len() == MAX_KEY_BYTES);
            for key in ["", "z", "\u{10ffff}\u{10ffff}", &"\u{10fffe}".repeat(250)] {
                assert!(last > format!("{after}{key}"), "{after:?} {key:?}");
            }
        }
    }

    #[test]
    fn a_key_is_all_that_stands_behind_the_bucket() {
        for (path, key) in [("/photos/a//b/", "a//b/"), ("/photos//a", "/a"), ("", "")] {
            assert_eq!(key_of(path), key);
        }
    }
}
