//! The multipart uploads of a bucket that are not complete yet. They are listed as objects are, with common prefixes and pages.

use axum::response::{IntoResponse as _, Response};
use dfs_client::v1::{ListMultipartsRequest, MultipartInfo};
use dfs_types::ids::{from_hex, hex};
use dfs_types::limits::MAX_LIST_ENTRIES;

use super::error::S3Error;
use super::list::{behind, fold, is_encoded, key_of, write_key};
use super::multipart::write_owner;
use super::request::Request;
use super::xml::Writer;
use crate::dates;

/// What a client wants to have listed.
struct Asked<'r> {
    prefix: &'r str,
    delimiter: &'r str,
    most: usize,
}

#[derive(Default)]
struct Page {
    uploads: Vec<MultipartInfo>,
    prefixes: Vec<String>,
    /// The key or prefix that came last, and the id of its upload.
    last: (String, String),
    /// There are more.
    truncated: bool,
}

impl Page {
    /// Takes the next upload. False: the page is full.
    fn add(&mut self, asked: &Asked<'_>, upload: MultipartInfo) -> bool {
        let key = key_of(&upload.path);
        let folded = fold(key, asked.prefix, asked.delimiter);
        if folded.is_some() && folded == self.prefixes.last().map(String::as_str) {
            return true;
        }
        if self.uploads.len() + self.prefixes.len() >= asked.most {
            self.truncated = asked.most > 0;
            return false;
        }
        match folded {
            Some(common) => {
                self.last = (common.to_owned(), String::new());
                self.prefixes.push(common.to_owned());
            }
            None => {
                self.last = (key.to_owned(), hex(&upload.upload_id));
                self.uploads.push(upload);
            }
        }
        true
    }
}

/// GET ?uploads.
pub async fn list(request: &Request) -> Result<Response, S3Error> {
    let text = |name| request.asked(name).unwrap_or_default();
    let most = request.number("max-uploads", MAX_LIST_ENTRIES, MAX_LIST_ENTRIES)? as usize;
    let asked = Asked { prefix: text("prefix"), delimiter: text("delimiter"), most };
    let marker = text("key-marker");
    // Without a key this one says nothing.
    let id_marker = if marker.is_empty() { "" } else { text("upload-id-marker") };
    let encoded = is_encoded(request)?;
    let page = find(request, &asked, marker, id_marker).await?;

    let mut document = Writer::new();
    let key = |document: &mut Writer, element: &str, key: &str| write_key(document, element, key, encoded);
    document.open_answer("ListMultipartUploadsResult");
    document.text("Bucket", &request.address.bucket);
    key(&mut document, "Prefix", asked.prefix);
    if !asked.delimiter.is_empty() {
        key(&mut document, "Delimiter", asked.delimiter);
    }
    key(&mut document, "KeyMarker", marker);
    document.text("UploadIdMarker", id_marker);
    if page.truncated {
        key(&mut document, "NextKeyMarker", &page.last.0);
        document.text("NextUploadIdMarker", &page.last.1);
    }
    document.text("MaxUploads", &most.to_string());
    document.text("IsTruncated", if page.truncated { "true" } else { "false" });
    if encoded {
        document.text("EncodingType", "url");
    }
    for upload in &page.uploads {
        document.open("Upload");
        key(&mut document, "Key", key_of(&upload.path));
        document.text("UploadId", &hex(&upload.upload_id));
        write_owner(&mut document, upload);
        document.text("Initiated", &dates::iso(upload.created_unix_ms));
        document.close("Upload");
    }
    for prefix in &page.prefixes {
        document.open("CommonPrefixes");
        key(&mut document, "Prefix", prefix);
        document.close("CommonPrefixes");
    }
    document.close("ListMultipartUploadsResult");
    Ok(document.into_response())
}

async fn find(request: &Request, asked: &Asked<'_>, marker: &str, id_marker: &str) -> Result<Page, S3Error> {
    let id = id_marker.split_once('-').map_or(id_marker, |(id, _)| id);
    let (after_key, after_upload) = match from_hex::<16>(id) {
        Some(id) => (behind(marker, asked.prefix, asked.delimiter), id.to_vec()),
        None if id.is_empty() => (behind(marker, asked.prefix, asked.delimiter), Vec::new()),
        None => return Err(S3Error::new("InvalidArgument", "upload-id-marker is not the id of an upload")),
    };
    let mut wanted = ListMultipartsRequest {
        bucket: request.address.bucket.clone(),
        prefix: asked.prefix.to_owned(),
        after_key,
        after_upload: after_upload.into(),
        limit: MAX_LIST_ENTRIES,
    };
    let mut page = Page::default();
    loop {
        let found = request.client().multiparts(wanted.clone()).await?;
        if let Some(last) = found.uploads.last() {
            wanted.after_key = key_of(&last.path).to_owned();
            wanted.after_upload = last.upload_id.clone();
        }
        let full = !found.uploads.into_iter().all(|upload| page.add(asked, upload));
        if full || !found.more {
            return Ok(page);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uploads_with_a_common_prefix_are_one_entry() {
        let asked = Asked { prefix: "", delimiter: "/", most: 3 };
        let mut page = Page::default();
        let keys = ["a", "b/1", "b/2", "b/3", "c", "d"];
        let upload = |(number, key): (usize, &&str)| MultipartInfo {
            upload_id: vec![number as u8; 16].into(),
            path: format!("/photos/{key}"),
            ..Default::default()
        };
        let taken =
            keys.iter().enumerate().map(upload).take_while(|one| page.add(&asked, one.clone())).count();
        assert_eq!((taken, page.truncated), (5, true));
        assert_eq!((page.uploads.len(), page.prefixes.as_slice()), (2, &["b/".to_owned()][..]));
        assert_eq!(page.last, ("c".to_owned(), "04".repeat(16)));
    }
}
