//! Copies. That of an object moves no content, because the cluster refers to the same chunks. A part of another object is
//! read and written by the gateway.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use dfs_client::v1::{EntityTag, FileInfo};
use dfs_client::{Condition, CopyOptions, FileRef, ReadRange};
use dfs_types::{Clock as _, SystemClock};
use http::header::CONTENT_LENGTH;
use http::{HeaderMap, HeaderName};

use super::error::S3Error;
use super::objects::{condition, encrypted};
use super::request::{Request, info};
use super::xml::Writer;
use super::{kept_parts, lifecycle, locks, multipart, own_headers, slow, tagging, versions};
use crate::content::checksums::{self, OfObject};
use crate::content::conditions::{self, Verdict};
use crate::content::store::{self, Claims};
use crate::fault::Fault;
use crate::signed::Incoming;
use crate::{dates, etag, percent};

/// The header that makes a PUT a copy.
pub const SOURCE: &str = "x-amz-copy-source";
/// How often a copy is tried if its source is written over meanwhile.
const TRIES: usize = 5;

/// The object that a request wants to copy, in the version that it names or that is the current one.
struct Source {
    path: String,
    names_version: bool,
    info: FileInfo,
}

impl Source {
    async fn find(request: &Request) -> Result<Self, S3Error> {
        let (path, version) = read(request.header(SOURCE).unwrap_or_default())?;
        let bucket = path.split('/').nth(1).unwrap_or_default();
        request.check_owner("x-amz-source-expected-bucket-owner", bucket).await?;
        let names_version = version.is_some();
        let info = info(request.client(), versions::file(&path, version), names_version).await?;
        let given = conditions_of(request.headers());
        let failed = match conditions::for_read(&given, &info) {
            Verdict::Content => return Ok(Self { path, names_version, info }),
            Verdict::Failed => conditions::failed(&given, true).unwrap_or_default(),
            Verdict::NotModified if given.contains_key("if-none-match") => "If-None-Match",
            Verdict::NotModified => "If-Modified-Since",
        };
        let error =
            S3Error::new("PreconditionFailed", "the source is not the object that the request wants to copy");
        Err(error.with("Condition", format!("{SOURCE}-{failed}")))
    }

    fn file(&self) -> FileRef {
        FileRef::from(&self.path).at_version(self.info.version)
    }
}

/// The path and the version in `x-amz-copy-source`, which is `bucket/key` or `/bucket/key`, encoded, and perhaps has a query. As in
/// S3, a plus sign stands for a space: s5cmd writes it so.
fn read(source: &str) -> Result<(String, Option<u64>), S3Error> {
    let (path, query) = source.split_once('?').unwrap_or((source, ""));
    let query = percent::query(query).unwrap_or_default();
    let version = query.iter().find(|(name, _)| name == "versionId").map(|(_, value)| value.as_str());
    let version = versions::named(version)?;
    let path = percent::decode(&path.replace('+', " ")).unwrap_or_default();
    let path = path.strip_prefix('/').unwrap_or(&path);
    match path.split_once('/') {
        Some((bucket, key)) if !bucket.is_empty() && !key.is_empty() => Ok((format!("/{path}"), version)),
        _ => Err(S3Error::new("InvalidArgument", "x-amz-copy-source is not BUCKET/KEY, percent-encoded")),
    }
}

/// The conditions on the source, as those of a read.
fn conditions_of(given: &HeaderMap) -> HeaderMap {
    let conditions = given.iter().filter_map(|(name, value)| {
        let name = name.as_str().strip_prefix("x-amz-copy-source-").filter(|name| name.starts_with("if-"))?;
        Some((HeaderName::try_from(name).ok()?, value.clone()))
    });
    conditions.collect()
}

/// Whether the copy gets its own, and not that of the source. The header with this name says so.
fn replaces(request: &Request, directive: &str) -> Result<bool, S3Error> {
    match request.header(directive) {
        None | Some("COPY") => Ok(false),
        Some("REPLACE") => Ok(true),
        Some(other) => Err(S3Error::new("InvalidArgument", format!("{directive} cannot be {other:?}"))),
    }
}

/// PUT of an object with the source of a copy.
pub async fn object(request: &Request) -> Result<Response, S3Error> {
    let mut source = Source::find(request).await?;
    for _ in 0..TRIES {
        let error = match copy(request, &source).await {
            Err(error) if matches!(error.code(), "NoSuchKey" | "NoSuchVersion" | "AccessDenied") => error,
            answer => return answer,
        };
        // Somebody may have written over the source. Then its version is gone, or only for those who may read older ones.
        let now = Source::find(request).await?;
        if now.info.version == source.info.version {
            return Err(error);
        }
        source = now;
    }
    Err(S3Error::new("SlowDown", "the source is written over again and again: retry later"))
}

async fn copy(request: &Request, source: &Source) -> Result<Response, S3Error> {
    let (client, to) = (request.client(), request.path());
    let replaces_metadata = replaces(request, "x-amz-metadata-directive")?;
    let mut own = CopyOptions { lock: locks::of_headers(request.headers())?, ..Default::default() };
    if replaces(request, "x-amz-tagging-directive")? {
        own.tags = Some(tagging::of_headers(request.headers())?);
    }
    // An older version becomes the current one again.
    if source.path == to && !replaces_metadata && !source.names_version {
        let message = "an object can only be copied onto itself if its metadata is replaced";
        return Err(S3Error::new("InvalidRequest", message));
    }
    let checksum = OfObject::of_file(&source.info);
    let wanted = request.header("x-amz-checksum-algorithm").map(checksums::named);
    if wanted.is_some_and(|wanted| wanted.is_none() || wanted != checksum.as_ref().map(|one| one.kind)) {
        return Err(S3Error::new(
            "NotImplemented",
            "a copy has the checksum of its source, and no other one",
        ));
    }
    let if_to_version = condition(client, &to, request.headers()).await?;
    let condition = Condition { if_to_version, ..Condition::default() };
    if replaces_metadata {
        let (content_type, mut kept) = own_headers::kept(request.headers())?;
        kept.extend(about_content(&source.info));
        own.metadata = Some((content_type, kept));
    }
    let copied = client.copy_with(source.file(), &to, condition, &own).await;
    let copied = copied.map_err(|error| locks::error_of_cluster(error, "InvalidRequest"))?;

    // If somebody has written over the copy already, the answer has only its version.
    let tag = copied.etag.clone().or_else(|| source.info.etag.clone()).unwrap_or_else(|| etag::of(&copied));
    let mut document = Writer::new();
    write(&mut document, "CopyObjectResult", &tag, copied.updated_unix_ms);
    if let Some(checksum) = checksum {
        document.checksum(&checksum);
        document.text("ChecksumType", checksum.type_name());
    }
    document.close("CopyObjectResult");
    let mut answer = document.into_response();
    let shown = answer.headers_mut();
    encrypted(shown);
    versions::show_new(&copied.version_id, shown);
    lifecycle::show_expiration(copied.expiration.as_ref(), shown);
    versions::show_source(&source.info.version_id, shown);
    Ok(answer)
}

/// What is kept with a file about its content, and not about its use.
fn about_content(info: &FileInfo) -> BTreeMap<String, String> {
    let is_about = |name: &str| name.starts_with(":checksum-") || kept_parts::NAMES.contains(&name);
    let kept = info.user_metadata.iter().filter(|(name, _)| is_about(name));
    kept.map(|(name, value)| (name.clone(), value.clone())).collect()
}

fn write(document: &mut Writer, element: &str, tag: &EntityTag, unix_ms: u64) {
    let unix_ms = if unix_ms == 0 { SystemClock::default().unix_millis() } else { unix_ms };
    document.open_answer(element);
    document.text("LastModified", &dates::last_modified(unix_ms));
    document.text("ETag", &etag::quoted(tag));
}

/// PUT of a part with the source of a copy.
pub async fn part(request: &Request) -> Result<Response, S3Error> {
    let part = multipart::part(request)?;
    let source = Source::find(request).await?;
    let range = match request.header("x-amz-copy-source-range") {
        Some(text) => range(text, source.info.size)?,
        None => ReadRange::default(),
    };
    let (gateway, client, path) = (request.gateway.clone(), request.client().clone(), request.path());
    let version_id = source.info.version_id.clone();
    let work = async move {
        let stream = client.open_read(source.file(), range).await?;
        let headers: HeaderMap = [(CONTENT_LENGTH, stream.length.into())].into_iter().collect();
        let incoming = Incoming::plain(&headers, Body::from_stream(stream))?;
        let done = store::put_part(&gateway, &client, &path, part, incoming, &Claims::default()).await;
        let done = done.map_err(|fault| match fault {
            // This body is ours.
            Fault::Incomplete => S3Error::new("InternalError", "the source could not be read to its end"),
            other => other.into(),
        })?;
        let mut document = Writer::new();
        write(&mut document, "CopyPartResult", &done.etag, 0);
        document.close("CopyPartResult");
        Ok::<_, S3Error>(document)
    };
    let mut answer = slow::answer(work).await?;
    encrypted(answer.headers_mut());
    versions::show_source(&version_id, answer.headers_mut());
    Ok(answer)
}

/// `bytes=0-99`. Both ends must be there, and inside the source.
fn range(text: &str, size: u64) -> Result<ReadRange, S3Error> {
    let ends = text.strip_prefix("bytes=").and_then(|text| text.split_once('-'));
    let ends = ends.and_then(|(first, last)| Some((first.parse::<u64>().ok()?, last.parse::<u64>().ok()?)));
    match ends {
        Some((first, last)) if first <= last && last < size => Ok(ReadRange::new(first, last - first + 1)),
        Some((first, last)) if first <= last => {
            Err(S3Error::new("InvalidRange", format!("the source has {size} bytes")))
        }
        _ => Err(S3Error::new("InvalidArgument", "x-amz-copy-source-range is not bytes=FIRST-LAST")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_types::NULL_VERSION;
    use http::HeaderValue;

    #[test]
    fn a_source_is_a_bucket_and_a_key() {
        for (source, path, version) in [
            ("photos/a", "/photos/a", None),
            ("/photos/a%20b%3FversionId", "/photos/a b?versionId", None),
            ("photos//a+b%2B/?versionId=null", "/photos//a b+/", Some(NULL_VERSION)),
            ("photos/a?versionId=7", "/photos/a", Some(7)),
        ] {
            assert_eq!(read(source), Ok((path.to_owned(), version)), "{source}");
        }
        for bad in ["", "photos", "/photos/", "//a", "photos/%zz", "photos/a?versionId=x"] {
            assert_eq!(read(bad).map_err(|error| error.code()), Err("InvalidArgument"), "{bad}");
        }
    }

    #[test]
    fn a_range_of_the_source_has_both_ends() {
        assert_eq!(range("bytes=2-4", 5), Ok(ReadRange::new(2, 3)));
        for (text, code) in [
            ("bytes=0-5", "InvalidRange"),
            ("0-2", "InvalidArgument"),
            ("bytes=0", "InvalidArgument"),
            ("bytes=-2", "InvalidArgument"),
            ("bytes=3-2", "InvalidArgument"),
            ("bytes=0-2,3-4", "InvalidArgument"),
        ] {
            assert_eq!(range(text, 5).map_err(|error| error.code()), Err(code), "{text}");
        }
    }

    #[test]
    fn conditions_on_the_source_are_those_of_a_read() {
        let value = HeaderValue::from_static("\"7\"");
        let name = |name| (HeaderName::from_static(name), value.clone());
        let given = HeaderMap::from_iter([
            name("x-amz-copy-source-if-match"),
            name("x-amz-copy-source-range"),
            name("if-none-match"),
        ]);
        assert_eq!(conditions_of(&given), HeaderMap::from_iter([name("if-match")]));
    }
}
