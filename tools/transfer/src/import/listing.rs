//! Lists the source key by key, each with its whole history.

use std::collections::{BTreeMap, VecDeque};

use dfs_client::v1::EntityTag;
use dfs_types::percent;
use s3_protocol::{dates, etag};
use serde::Deserialize;

use super::source::{SourceBucket, unreadable};
use tool_kit::CliError;

/// A history is listed newest first and copied oldest first, so all of it is in memory.
pub(super) const MAX_VERSIONS_OF_KEY: usize = 1_000_000;
/// The id of a version that was written without versioning. The next such write gets it again.
pub(super) const NULL_ID: &str = "null";
/// Of keys and version ids. S3 allows 1,024 bytes, which are three times as long when they are encoded.
const MAX_NAME_BYTES: usize = 4096;

/// A version or delete marker at the source.
#[derive(Clone, Default, Debug)]
pub(super) struct SourceVersion {
    pub key: String,
    pub id: String,
    pub unix_ms: u64,
    pub size: u64,
    /// None: it does not have the form of an MD5 hash.
    pub etag: Option<EntityTag>,
    pub marker: bool,
    pub latest: bool,
}

/// A response to ListObjectVersions or ListObjectsV2. The order of versions and markers matters, so it is one list.
#[derive(Deserialize)]
struct ListDocument {
    #[serde(rename = "$value", default)]
    elements: Vec<ListElement>,
}

#[derive(Deserialize)]
enum ListElement {
    Version(ListEntry),
    Contents(ListEntry),
    DeleteMarker(ListEntry),
    IsTruncated(bool),
    EncodingType(String),
    NextKeyMarker(String),
    NextVersionIdMarker(String),
    NextContinuationToken(String),
    #[serde(other)]
    Other,
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct ListEntry {
    key: String,
    version_id: String,
    is_latest: bool,
    last_modified: String,
    e_tag: String,
    size: u64,
}

/// The query that continues a listing.
type Cursor = Vec<(&'static str, String)>;

impl ListDocument {
    fn into_page(self) -> Result<(Vec<SourceVersion>, Option<Cursor>), CliError> {
        let is_encoded = self
            .elements
            .iter()
            .any(|element| matches!(element, ListElement::EncodingType(name) if name == "url"));
        let decode = |key: String| match is_encoded {
            true => percent::decode(&key.replace('+', " ")).ok_or_else(|| unreadable("key", &key)),
            false => Ok(key),
        };
        let version = |entry: ListEntry, marker| {
            if entry.key.is_empty() || entry.key.len().max(entry.version_id.len()) > MAX_NAME_BYTES {
                return Err(unreadable("key or version id", &entry.key));
            }
            Ok(SourceVersion {
                key: decode(entry.key)?,
                id: if entry.version_id.is_empty() { NULL_ID.to_owned() } else { entry.version_id },
                unix_ms: dates::read_iso(&entry.last_modified)
                    .ok_or_else(|| unreadable("time", &entry.last_modified))?,
                size: if marker { 0 } else { entry.size },
                etag: etag::read(&entry.e_tag).filter(|_| !marker),
                marker,
                latest: entry.is_latest,
            })
        };
        let (mut versions, mut cursor, mut truncated) = (Vec::new(), Cursor::new(), None);
        for element in self.elements {
            match element {
                ListElement::Version(entry) | ListElement::Contents(entry) => {
                    versions.push(version(entry, false)?)
                }
                ListElement::DeleteMarker(entry) => versions.push(version(entry, true)?),
                ListElement::IsTruncated(more) => truncated = Some(more),
                ListElement::NextKeyMarker(key) => cursor.push(("key-marker", decode(key)?)),
                ListElement::NextVersionIdMarker(id) => cursor.push(("version-id-marker", id)),
                ListElement::NextContinuationToken(token) => cursor.push(("continuation-token", token)),
                ListElement::EncodingType(_) | ListElement::Other => {}
            }
        }
        cursor.retain(|(_, value)| !value.is_empty());
        let truncated =
            truncated.ok_or_else(|| unreadable("listing", "is the endpoint that of the S3 API?"))?;
        Ok((versions, truncated.then_some(cursor)))
    }
}

impl SourceBucket {
    async fn page(
        &self,
        size: u16,
        cursor: &Cursor,
    ) -> Result<(Vec<SourceVersion>, Option<Cursor>), CliError> {
        // Servers without versioning often lack ListObjectVersions.
        let operation = if self.has_versions() { ("versions", "") } else { ("list-type", "2") };
        let size = size.to_string();
        let mut query = vec![operation, ("encoding-type", "url"), ("max-keys", &size)];
        query.extend(cursor.iter().map(|(name, value)| (*name, value.as_str())));
        self.s3.xml::<ListDocument>(&self.call(None, &query)).await?.into_page()
    }

    pub async fn has_key(&self, key: &str) -> Result<bool, CliError> {
        let (versions, _) = self.page(1, &vec![("prefix", key.to_owned())]).await?;
        Ok(versions.iter().any(|version| version.key == key))
    }
}

pub(super) struct SourceListing<'s> {
    source: &'s SourceBucket,
    page_size: u16,
    /// None: the last page was read.
    cursor: Option<Cursor>,
    complete: BTreeMap<String, Vec<SourceVersion>>,
    /// Histories that the next page may continue.
    partial: BTreeMap<String, Vec<SourceVersion>>,
}

impl<'s> SourceListing<'s> {
    pub fn new(source: &'s SourceBucket, page_size: u16) -> Self {
        Self {
            source,
            page_size,
            cursor: Some(Cursor::new()),
            complete: BTreeMap::new(),
            partial: BTreeMap::new(),
        }
    }

    /// The next key. None: the end.
    pub async fn peek(&mut self) -> Result<Option<String>, CliError> {
        while self.complete.is_empty()
            && let Some(cursor) = self.cursor.take()
        {
            let (versions, next) = self.source.page(self.page_size, &cursor).await?;
            if next.as_ref().is_some_and(|next| next.is_empty() || *next == cursor) {
                return Err(unreadable("listing", "it is truncated, and does not advance"));
            }
            let last = |marker| {
                versions.iter().rfind(|version| version.marker == marker).map(|version| version.key.clone())
            };
            let boundary = [last(false), last(true)].into_iter().flatten().min().unwrap_or_default();
            self.complete = std::mem::take(&mut self.partial);
            for version in versions {
                self.complete.entry(version.key.clone()).or_default().push(version);
            }
            if next.is_some() {
                self.partial = self.complete.split_off(&boundary);
            }
            if self.partial.values().map(Vec::len).sum::<usize>() > MAX_VERSIONS_OF_KEY {
                return Err(too_many_versions(&boundary));
            }
            self.cursor = next;
        }
        Ok(self.complete.keys().next().cloned())
    }

    /// The history of the key that [`Self::peek`] has named, oldest first.
    pub fn take(&mut self) -> Vec<SourceVersion> {
        self.complete.pop_first().map_or_else(Vec::new, |(_, listed)| oldest_first(listed))
    }
}

pub(super) fn too_many_versions(key: &str) -> CliError {
    CliError::failed(format!("{key} has more than {MAX_VERSIONS_OF_KEY} versions: delete old ones first"))
}

/// Some servers list the markers of a page apart from its versions, so the two are merged by time. Each keeps its own order,
/// and so do equal times.
fn oldest_first(listed: Vec<SourceVersion>) -> Vec<SourceVersion> {
    let (mut markers, mut versions): (VecDeque<_>, VecDeque<_>) =
        listed.into_iter().enumerate().partition(|(_, version)| version.marker);
    let rank = |(index, version): &(usize, SourceVersion)| {
        (version.latest, version.unix_ms, std::cmp::Reverse(*index))
    };
    let newest = || match markers.front().map(rank) > versions.front().map(rank) {
        true => markers.pop_front(),
        false => versions.pop_front(),
    };
    let mut history: Vec<_> = std::iter::from_fn(newest).map(|(_, version)| version).collect();
    history.reverse();
    history
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(xml: &str) -> Result<(Vec<SourceVersion>, Option<Cursor>), CliError> {
        quick_xml::de::from_str::<ListDocument>(xml).unwrap().into_page()
    }

    #[test]
    fn markers_find_their_place_however_they_are_listed() {
        let (v, m) = ("Version", "DeleteMarker");
        for listed in [
            [(v, 'c', 1), (m, 'b', 1), (v, 'a', 1)],
            [(m, 'b', 2), (v, 'c', 3), (v, 'a', 1)],
            [(m, 'b', 2), (v, 'c', 2), (v, 'a', 1)],
        ] {
            let entries = listed.map(|(kind, id, second)| {
                format!(
                    "<{kind}><Key>a+%2B</Key><VersionId>{id}</VersionId><IsLatest>{}</IsLatest>\
                     <LastModified>2020-01-01T00:00:0{second}.000Z</LastModified></{kind}>\n",
                    id == 'c'
                )
            });
            let end = "<Name>b</Name><IsTruncated>false</IsTruncated><EncodingType>url</EncodingType>";
            let history = oldest_first(parse(&format!("<L>{}{end}</L>", entries.concat())).unwrap().0);
            assert_eq!(history.iter().map(|version| version.id.as_str()).collect::<String>(), "abc");
            assert_eq!(history[0].key, "a +");
        }
    }

    #[test]
    fn a_web_page_is_not_an_empty_bucket() {
        assert!(parse("<html><body>Console</body></html>").is_err());
    }
}
