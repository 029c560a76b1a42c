//! One page of a listing of the source, and where the next one begins.

use std::collections::BTreeMap;

use dfs_client::v1::EntityTag;
use dfs_types::percent;
use s3_protocol::{dates, etag};
use serde::Deserialize;
use tool_kit::CliError;

use super::source::{SourceBucket, unreadable};

/// The id of a version that was written without versioning. The next such write gets it again.
pub(super) const NULL_ID: &str = "null";
/// Of keys and version ids. S3 allows 1,024 bytes, which are three times as long when they are encoded.
const MAX_NAME_BYTES: usize = 4096;
/// Storage classes whose objects must be restored before they can be read.
const ARCHIVES: [&str; 2] = ["GLACIER", "DEEP_ARCHIVE"];
/// MinIO appends this and more to the key in its markers.
const MINIO_MARKER: &str = "[minio_cache:";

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
    pub archived: bool,
    /// Its place in the listing is right, whatever its time. Ceph lists so, and may give an object a new time with new tags.
    pub in_order: bool,
    /// A text that changes with its tags and locks. Only MinIO lists these.
    pub attributes: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ListOperation {
    Versions,
    ObjectsV2,
    ObjectsV1,
}

/// The query that continues a listing.
pub(super) type Cursor = Vec<(&'static str, String)>;
/// The entries, and a cursor unless they are the last.
type Page = (Vec<SourceVersion>, Option<Cursor>);

impl SourceBucket {
    /// The listing that an import copies from. Servers without versioning often lack ListObjectVersions.
    pub fn main_listing(&self) -> ListOperation {
        if self.has_versions() { ListOperation::Versions } else { ListOperation::ObjectsV2 }
    }

    /// One of current objects, which pages in another way.
    pub fn second_listing(&self) -> ListOperation {
        if self.has_versions() { ListOperation::ObjectsV2 } else { ListOperation::ObjectsV1 }
    }

    pub async fn page(&self, operation: ListOperation, size: u16, cursor: &Cursor) -> Result<Page, CliError> {
        let size = size.to_string();
        let mut query = match operation {
            ListOperation::Versions => vec![("versions", "")],
            ListOperation::ObjectsV2 => vec![("list-type", "2")],
            ListOperation::ObjectsV1 => Vec::new(),
        };
        query.extend([("encoding-type", "url"), ("max-keys", size.as_str())]);
        query.extend(cursor.iter().map(|(name, value)| (*name, value.as_str())));
        if self.is_minio && operation == self.main_listing() {
            let extended = [query.as_slice(), &[("metadata", "true")]].concat();
            match self.s3.xml::<ListDocument>(&self.call(None, &extended)).await {
                Ok(document) => return document.into_page(operation),
                Err(error) if error.retryable => return Err(error.into()),
                // It writes the names of user metadata as elements, even if XML does not allow them.
                Err(_) => {}
            }
        }
        self.s3.xml::<ListDocument>(&self.call(None, &query)).await?.into_page(operation)
    }

    pub async fn has_key(&self, operation: ListOperation, key: &str) -> Result<bool, CliError> {
        let (versions, _) = self.page(operation, 1, &vec![("prefix", key.to_owned())]).await?;
        Ok(versions.iter().any(|version| version.key == key))
    }
}

/// The order of versions and markers matters, so it is one list.
#[derive(Deserialize)]
struct ListDocument {
    #[serde(rename = "$value", default)]
    elements: Vec<ListElement>,
}

#[derive(Deserialize)]
enum ListElement {
    Version(Box<ListEntry>),
    Contents(Box<ListEntry>),
    DeleteMarker(Box<ListEntry>),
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
    storage_class: String,
    #[serde(rename = "Type")]
    ceph_type: String,
    user_metadata: Option<BTreeMap<String, String>>,
    user_tags: String,
}

impl ListEntry {
    fn into_version(self, marker: bool, is_encoded: bool) -> Result<SourceVersion, CliError> {
        if self.key.is_empty() || self.key.len().max(self.version_id.len()) > MAX_NAME_BYTES {
            return Err(unreadable("key or version id", &self.key));
        }
        Ok(SourceVersion {
            key: decode(&self.key, is_encoded).ok_or_else(|| unreadable("key", &self.key))?,
            id: if self.version_id.is_empty() { NULL_ID.to_owned() } else { self.version_id },
            unix_ms: dates::read_iso(&self.last_modified)
                .ok_or_else(|| unreadable("time", &self.last_modified))?,
            size: if marker { 0 } else { self.size },
            etag: etag::read(&self.e_tag).filter(|_| !marker),
            marker,
            latest: self.is_latest,
            archived: !marker && ARCHIVES.contains(&self.storage_class.trim()),
            in_order: !self.ceph_type.is_empty(),
            attributes: self.user_metadata.map(|metadata| format!("{metadata:?} {}", self.user_tags)),
        })
    }
}

impl ListDocument {
    fn into_page(self, operation: ListOperation) -> Result<Page, CliError> {
        let is_encoded = self
            .elements
            .iter()
            .any(|element| matches!(element, ListElement::EncodingType(name) if name == "url"));
        let (mut versions, mut truncated) = (Vec::new(), None);
        let (mut marker, mut id, mut token) = (String::new(), String::new(), String::new());
        for element in self.elements {
            match element {
                ListElement::Version(entry) | ListElement::Contents(entry) => {
                    versions.push(entry.into_version(false, is_encoded)?);
                }
                ListElement::DeleteMarker(entry) => versions.push(entry.into_version(true, is_encoded)?),
                ListElement::IsTruncated(more) => truncated = Some(more),
                ListElement::NextKeyMarker(text) => marker = text,
                ListElement::NextVersionIdMarker(text) => id = text,
                ListElement::NextContinuationToken(text) => token = text,
                ListElement::EncodingType(_) | ListElement::Other => {}
            }
        }
        if !truncated.ok_or_else(|| unreadable("listing", "is the endpoint that of the S3 API?"))? {
            return Ok((versions, None));
        }
        let last = versions.last().map(|version| version.key.clone()).unwrap_or_default();
        let mut cursor = match operation {
            ListOperation::Versions => {
                let (key, id) = next_version(marker, id, &versions, is_encoded)?;
                vec![("key-marker", key), ("version-id-marker", id)]
            }
            // Ceph's token is the last key, and blanks around a text may not survive XML.
            ListOperation::ObjectsV2 if token.trim() == last.trim() => vec![("continuation-token", last)],
            ListOperation::ObjectsV2 => vec![("continuation-token", token)],
            ListOperation::ObjectsV1 => vec![("marker", last)],
        };
        cursor.retain(|(_, value)| !value.is_empty());
        Ok((versions, Some(cursor)))
    }
}

/// The key and the version id behind which the next page begins. AWS and MinIO encode `NextKeyMarker` as they encode keys, and
/// Ceph does not. A wrong reading skips keys, so it is held against the keys of the page.
fn next_version(
    marker: String,
    id: String,
    page: &[SourceVersion],
    is_encoded: bool,
) -> Result<(String, String), CliError> {
    let decoded = decode(&marker, is_encoded);
    // A server that lists delete markers apart ends with the highest key, but not with its last entry.
    let highest = page.iter().max_by_key(|version| &version.key);
    let is_named =
        |end: &&SourceVersion| decoded.as_ref() == Some(&end.key) || marker.trim() == end.key.trim();
    if let Some(end) = highest.into_iter().chain(page.last()).find(is_named) {
        return Ok((end.key.clone(), id));
    }
    match (decoded, highest) {
        (None, _) => Ok((marker, id)),
        (Some(decoded), _) if decoded == marker || decoded.contains(MINIO_MARKER) => Ok((decoded, id)),
        (Some(_), Some(end)) => Ok((end.key.clone(), end.id.clone())),
        (Some(_), None) => Err(unreadable("listing", "an empty page has a marker with two readings")
            .with_hint("try another --page-size")),
    }
}

fn decode(text: &str, is_encoded: bool) -> Option<String> {
    if is_encoded { percent::decode(&text.replace('+', " ")) } else { Some(text.to_owned()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(operation: ListOperation, keys: &[&str], more: &str, end: &str) -> Result<Page, CliError> {
        let entry = |key: &&str| {
            let key = percent::encode(key, true);
            format!(
                "<Version><Key>{key}</Key><VersionId>v</VersionId>{more}\
                 <LastModified>2020-01-01T00:00:00.000Z</LastModified></Version>\n"
            )
        };
        let entries: String = keys.iter().map(entry).collect();
        let xml =
            format!("<L>{end}<IsTruncated>true</IsTruncated>{entries}<EncodingType>url</EncodingType></L>");
        quick_xml::de::from_str::<ListDocument>(&xml).unwrap().into_page(operation)
    }

    fn next_key(keys: &[&str], marker: &str) -> Option<String> {
        let page =
            parse(ListOperation::Versions, keys, "", &format!("<NextKeyMarker>{marker}</NextKeyMarker>"));
        Some(page.ok()?.1?.remove(0).1)
    }

    /// Ceph's marker `t=10%3A00/a` was read as `t=10:00/a`, which is behind `t=10%3A30/a`.
    #[test]
    fn a_listing_goes_on_behind_its_last_key_however_the_marker_is_written() {
        for key in ["t=10%3A00/a", "a+b", "a b", " a ", " ", "100%", "%25", "é", "plain"] {
            for marker in [key.to_owned(), percent::encode(key, true)] {
                assert_eq!(next_key(&[key], &marker).as_deref(), Some(key), "{marker}");
            }
            let token = format!("<NextContinuationToken>{key}</NextContinuationToken>");
            assert_eq!(parse(ListOperation::ObjectsV2, &[key], "", &token).unwrap().1.unwrap()[0].1, key);
        }
        assert_eq!(next_key(&["%C3%A9", "é"], "%C3%A9").unwrap(), "é");
        assert_eq!(next_key(&["a b"], "a+b%5Bminio_cache%3Av2%5D").unwrap(), "a b[minio_cache:v2]");
        assert_eq!(next_key(&["a"], "b%3A").unwrap(), "a");
        assert_eq!((next_key(&[], "b").as_deref(), next_key(&[], "b%3A")), (Some("b"), None));
    }

    #[test]
    fn what_single_servers_add_is_read() {
        let first = |more| parse(ListOperation::ObjectsV1, &["a"], more, "").unwrap().0.remove(0);
        assert!(first("<StorageClass>DEEP_ARCHIVE</StorageClass>").archived);
        assert!(!first("<StorageClass>GLACIER_IR</StorageClass>").archived);
        assert!(first("<Type>Normal</Type>").in_order);
        let held =
            first("<UserMetadata><a-b>ON</a-b><expires></expires></UserMetadata><UserTags>c=d</UserTags>");
        assert!(held.attributes.is_some_and(|text| text.contains("ON") && text.contains("c=d")));
    }

    #[test]
    fn a_web_page_is_not_an_empty_bucket() {
        let page = quick_xml::de::from_str::<ListDocument>("<html><body>Console</body></html>").unwrap();
        assert!(page.into_page(ListOperation::Versions).is_err());
    }
}
