//! Deletes many objects with one request. Each has its own result, and one that is not there counts as deleted.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use dfs_client::Client;
use dfs_client::v1::list_entry::Kind;
use dfs_client::v1::{FileInfo, ListBucketVersionsRequest};
use dfs_types::limits::{MAX_DELETED_KEYS, MAX_KEY_BYTES};
use dfs_types::{ErrorCode, NULL_VERSION};
use futures::{StreamExt as _, stream};

use super::error::S3Error;
use super::list::key_of;
use super::objects::{Deleted, Deletion, Expected};
use super::request::Request;
use super::xml::{Element, Writer};
use super::{locks, refused, versions};

/// Objects that are deleted at once.
const DELETES: usize = 16;

#[derive(Clone, PartialEq, Eq, Debug)]
struct Named {
    key: String,
    version: Option<String>,
    expected: Expected,
}

/// POST ?delete.
pub async fn delete(request: &Request, body: Body) -> Result<Response, S3Error> {
    // An anonymous caller without a right here need not send the list. A user whom a policy allows only a prefix does not see the
    // bucket either, so only the deletes can tell.
    let hidden = match request.client().bucket(&request.address.bucket).await {
        Err(error) if error.code == ErrorCode::PermissionDenied && !request.is_strangers() => {
            Some(S3Error::from(error))
        }
        found => found.map(|_| None)?,
    };
    let document = request.document(body).await?;
    let named = read(&document)?;
    let quiet = document.text_of("Quiet").is_some_and(|text| text.trim() == "true");
    // The tree takes much more memory than the text did.
    drop(document);
    let (client, bucket) = (request.client().clone(), request.address.bucket.clone());
    // The future of a delete is large, so each is made when it is its turn.
    let bypass = locks::bypasses(request.headers());
    let slashes = request.caller.slashes;
    let deletes = named.into_iter().map(move |named| {
        let path = format!("/{bucket}/{}", slashes.key(&named.key));
        delete_one(client.clone(), bucket.clone(), path, named, bypass)
    });
    let done: Vec<_> = stream::iter(deletes).buffered(DELETES).collect().await;
    if let Some(hidden) = hidden.filter(|_| done.iter().all(|(_, result)| result.is_err())) {
        return Err(hidden);
    }

    let mut document = Writer::new();
    document.open_answer("DeleteResult");
    for (named, done) in &done {
        let element = match done {
            Err(_) => "Error",
            Ok(_) if quiet => continue,
            Ok(_) => "Deleted",
        };
        document.open(element);
        document.text("Key", &named.key);
        if let Some(version) = &named.version {
            document.text("VersionId", version);
        }
        match done {
            Ok(Some(deleted)) if deleted.marker => {
                document.text("DeleteMarker", "true");
                document.text("DeleteMarkerVersionId", &deleted.version_id);
            }
            Ok(_) => {}
            Err(error) => {
                document.text("Code", error.code());
                document.text("Message", error.message());
            }
        }
        document.close(element);
    }
    document.close("DeleteResult");
    Ok(document.into_response())
}

/// The longest version or condition. A key that is only a little too long gets an error of its own, and the others are deleted.
const MOST_TEXT_BYTES: usize = 128;

/// The list of objects in the body.
fn read(document: &Element) -> Result<Vec<Named>, S3Error> {
    let malformed = |why: &str| S3Error::new("MalformedXML", why);
    refused::check_elements(
        document,
        &["Quiet", "Object", "Key", "VersionId", "ETag", "LastModifiedTime", "Size"],
    )?;
    let mut named = Vec::new();
    for object in document.all("Object") {
        if named.len() == MAX_DELETED_KEYS {
            return Err(malformed("one request can delete at most 1,000 objects"));
        }
        let key = object.text_of("Key").ok_or_else(|| malformed("an object has no key"))?;
        let text = |name| object.text_of(name).map(str::to_owned);
        // The answer repeats these texts, and escaping can make them thirteen times as long.
        let is_too_long = |child: &Element| child.name != "Key" && child.text.len() > MOST_TEXT_BYTES;
        if key.len() > 2 * MAX_KEY_BYTES || object.children.iter().any(is_too_long) {
            return Err(malformed("a key, a version or a condition is far longer than any that exists"));
        }
        let expected = Expected { etag: text("ETag"), time: text("LastModifiedTime"), size: text("Size") };
        named.push(Named { key: key.to_owned(), version: text("VersionId"), expected });
    }
    if named.is_empty() { Err(malformed("the body is not a list of objects")) } else { Ok(named) }
}

async fn delete_one(
    client: Client,
    bucket: String,
    path: String,
    named: Named,
    bypass_retention: bool,
) -> (Named, Result<Option<Deleted>, S3Error>) {
    let done = try_delete(&client, &bucket, path, &named, bypass_retention).await;
    (named, done)
}

async fn try_delete(
    client: &Client,
    bucket: &str,
    path: String,
    named: &Named,
    bypass_retention: bool,
) -> Result<Option<Deleted>, S3Error> {
    let version = versions::to_delete(named.version.as_deref())?;
    let now = match named.expected.is_anything() {
        true => None,
        false => find(client, bucket, &path, version).await?,
    };
    let expected = named.expected.clone();
    Deletion { path, version, expected, bypass_retention }.run(client, now).await
}

/// Finds what a condition is about. The ticket is good for lists, and not for reading what is in the bucket.
async fn find(
    client: &Client,
    bucket: &str,
    path: &str,
    version: Option<u64>,
) -> Result<Option<FileInfo>, S3Error> {
    let key = key_of(path);
    // Of all keys that begin with this one it is the first, with its newest version.
    let mut wanted = ListBucketVersionsRequest {
        bucket: bucket.to_owned(),
        prefix: key.to_owned(),
        limit: 1,
        ..Default::default()
    };
    let is_null = version == Some(NULL_VERSION);
    if is_null {
        // It can stand anywhere among the others.
        wanted.limit = 0;
    } else if let Some(version) = version {
        (wanted.after_key, wanted.after_version) = (key.to_owned(), version.checked_add(1));
    }
    let is_it = |info: &FileInfo| match version {
        None => info.current,
        Some(NULL_VERSION) => info.version_id == versions::NULL,
        Some(version) => info.version == version,
    };
    loop {
        let found = client.bucket_versions(wanted.clone()).await?;
        for entry in found.entries {
            let Some(Kind::File(info)) = entry.kind else { continue };
            if info.path == path && is_it(&info) {
                return Ok(Some(info));
            }
            if info.path != path || !is_null {
                return Ok(None);
            }
        }
        if found.next_cursor.is_empty() {
            return Ok(None);
        }
        wanted.cursor = found.next_cursor;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str) -> Result<Vec<Named>, &'static str> {
        read(&Element::read(text.as_bytes()).unwrap()).map_err(|error| error.code())
    }

    #[test]
    fn objects_are_read_as_boto3_sends_them() {
        let list = "<Delete xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Object><Key>a &amp; b </Key></Object>\
                    <Object><Key>c/</Key><VersionId>null</VersionId><Size>3</Size></Object><Quiet>true</Quiet></Delete>";
        let first = Named { key: "a & b ".to_owned(), version: None, expected: Expected::default() };
        let expected = Expected { size: Some("3".to_owned()), ..Expected::default() };
        let second = Named { key: "c/".to_owned(), version: Some("null".to_owned()), expected };
        assert_eq!(check(list), Ok(vec![first, second]));
    }

    /// A version id of 4 MiB became an answer of 52 MiB.
    #[test]
    fn texts_that_the_answer_repeats_are_short() {
        let long = "\"".repeat(2 * MAX_KEY_BYTES + 1);
        for inside in [format!("<Key>{long}</Key>"), format!("<Key>a</Key><VersionId>{long}</VersionId>")] {
            assert_eq!(check(&format!("<Delete><Object>{inside}</Object></Delete>")), Err("MalformedXML"));
        }
    }

    #[test]
    fn a_list_has_one_to_a_thousand_objects() {
        let list =
            |objects: usize| format!("<Delete>{}</Delete>", "<Object><Key>a</Key></Object>".repeat(objects));
        assert_eq!(check(&list(MAX_DELETED_KEYS)).map(|all| all.len()), Ok(MAX_DELETED_KEYS));
        for bad in [list(0), list(MAX_DELETED_KEYS + 1), "<Delete><Object/></Delete>".to_owned()] {
            assert_eq!(check(&bad), Err("MalformedXML"));
        }
    }
}
