//! Lists all versions in a bucket, with delete markers: by key, and of each key the newest first.

use axum::response::{IntoResponse as _, Response};
use dfs_client::v1::list_entry::Kind;
use dfs_client::v1::{FileInfo, ListBucketVersionsRequest};
use dfs_types::NULL_VERSION;
use dfs_types::ids::hex;

use super::empty_pages::EmptyPages;
use super::error::S3Error;
use super::list::{Asked, behind, key_of};
use super::request::Request;
use super::versions;
use super::xml::Writer;
use crate::dates;

#[derive(Default)]
struct Page {
    entries: Vec<Kind>,
    truncated: bool,
}

/// GET ?versions.
pub async fn list(request: &Request) -> Result<Response, S3Error> {
    let asked = Asked::new(request)?;
    let (key_marker, version_marker) = (request.asked("key-marker"), request.asked("version-id-marker"));
    let (key_marker, version_marker) = (key_marker.unwrap_or_default(), version_marker.unwrap_or_default());
    let page = find(&asked, key_marker, version_marker).await?;

    let mut document = Writer::new();
    asked.begin(&mut document, "ListVersionsResult");
    asked.key(&mut document, "KeyMarker", key_marker);
    document.text("VersionIdMarker", version_marker);
    document.text("IsTruncated", if page.truncated { "true" } else { "false" });
    if let Some(last) = page.entries.last().filter(|_| page.truncated) {
        match last {
            // By its number, because the version that is called `null` can be gone when the next page is wanted.
            Kind::File(info) => {
                asked.key(&mut document, "NextKeyMarker", key_of(&info.path));
                // A name whose row is damaged has no number.
                let has_number = info.version != NULL_VERSION;
                document.text("NextVersionIdMarker", &versions::name(info.version, has_number));
            }
            Kind::CommonPrefix(prefix) => asked.key(&mut document, "NextKeyMarker", prefix),
        }
    }
    let mut prefixes = Vec::new();
    for entry in page.entries {
        match entry {
            Kind::File(info) => write(&asked, &mut document, &info),
            Kind::CommonPrefix(prefix) => prefixes.push(prefix),
        }
    }
    asked.prefixes(&mut document, &prefixes);
    document.close("ListVersionsResult");
    Ok(document.into_response())
}

async fn find(asked: &Asked<'_>, key_marker: &str, version_marker: &str) -> Result<Page, S3Error> {
    let after_version = versions::named(Some(version_marker))?;
    if after_version.is_some() && key_marker.is_empty() {
        return Err(S3Error::new("InvalidArgument", "a marker for versions needs one for keys"));
    }
    // Some clients send the version of an earlier page along with a prefix.
    let after_key = behind(key_marker, asked.prefix, asked.delimiter);
    let mut wanted = ListBucketVersionsRequest {
        bucket: asked.request.address.bucket.clone(),
        prefix: asked.prefix.to_owned(),
        delimiter: asked.delimiter.to_owned(),
        // With nothing wanted this only finds out whether the caller may list the bucket.
        limit: asked.most.max(1),
        after_key,
        after_version,
        with_metadata: asked.with_metadata,
        ..Default::default()
    };
    let mut empty_pages = EmptyPages::default();
    loop {
        let found = asked.request.client().bucket_versions(wanted.clone()).await?;
        if asked.most == 0 {
            return Ok(Page::default());
        }
        let entries: Vec<Kind> = found.entries.into_iter().filter_map(|entry| entry.kind).collect();
        // Many deleted names can come before the next one that S3 shows.
        if !entries.is_empty() || found.next_cursor.is_empty() {
            return Ok(Page { entries, truncated: !found.next_cursor.is_empty() });
        }
        empty_pages.count()?;
        wanted.cursor = found.next_cursor;
    }
}

fn write(asked: &Asked<'_>, document: &mut Writer, info: &FileInfo) {
    let element = if info.deleted { "DeleteMarker" } else { "Version" };
    document.open(element);
    document.text("VersionId", &info.version_id);
    document.text("IsLatest", if info.current { "true" } else { "false" });
    if info.deleted {
        asked.key(document, "Key", key_of(&info.path));
        document.text("LastModified", &dates::listed(info));
        document.person("Owner", &hex(&info.owner), &info.owner_name);
    } else {
        asked.file(document, info, true);
    }
    document.close(element);
}
