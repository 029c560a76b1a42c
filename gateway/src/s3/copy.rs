//! Copies. That of an object moves no content, because the cluster refers to the same chunks. The gateway reads and writes the
//! content of a part, and that of an object that gets another checksum, or has or gets a customer's key.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use dfs_client::customer_key::METADATA_NAME;
use dfs_client::v1::{Checksum, EntityTag, FileInfo};
use dfs_client::{Client, Condition, CopyOptions, CustomerKey, FileRef, PutOptions, ReadRange};
use dfs_types::{Clock as _, SystemClock};
use http::header::CONTENT_LENGTH;
use http::{HeaderMap, HeaderName};
use s3_protocol::operation::COPY_SOURCE;
use s3_protocol::scope::copied_object;

use super::error::S3Error;
use super::objects::{condition, encrypted};
use super::request::{Request, info};
use super::xml::Writer;
use super::{customer_key, kept_parts, lifecycle, locks, multipart, own_headers, slow, tagging, versions};
use crate::content::checksums::{self, OfObject};
use crate::content::conditions::{self, Verdict};
use crate::content::store::{self, Claims};
use crate::fault::Fault;
use crate::signed::Incoming;
use crate::{dates, etag, percent};

const CHECKSUM: &str = "x-amz-checksum-algorithm";
/// How often a copy is tried if its source is written over meanwhile.
const TRIES: usize = 5;

/// The object that a request wants to copy, in the version that it names or that is the current one.
struct Source {
    path: String,
    names_version: bool,
    info: FileInfo,
    key: Option<CustomerKey>,
}

impl Source {
    async fn find(request: &Request) -> Result<Self, S3Error> {
        let source = request.caller.slashes.source(request.header(COPY_SOURCE).unwrap_or_default());
        let (path, version) = read(&source)?;
        let bucket = path.split('/').nth(1).unwrap_or_default();
        request.check_owner("x-amz-source-expected-bucket-owner", bucket).await?;
        let names_version = version.is_some();
        let info = info(request.client(), versions::file(&path, version), names_version).await?;
        let key = customer_key::of_source(request.headers(), &info.user_metadata)?;
        let given = conditions_of(request.headers());
        let failed = match conditions::for_read(&given, &info) {
            Verdict::Content => return Ok(Self { path, names_version, info, key }),
            Verdict::Failed => conditions::failed(&given, true).unwrap_or_default(),
            Verdict::NotModified if given.contains_key("if-none-match") => "If-None-Match",
            Verdict::NotModified => "If-Modified-Since",
        };
        let error =
            S3Error::new("PreconditionFailed", "the source is not the object that the request wants to copy");
        Err(error.with("Condition", format!("{COPY_SOURCE}-{failed}")))
    }

    fn file(&self) -> FileRef {
        FileRef::from(&self.path).at_version(self.info.version)
    }

    /// Its content type and the metadata that a copy with other content can have too.
    fn metadata(&self) -> (String, BTreeMap<String, String>) {
        (self.info.content_type.clone(), metadata_where(&self.info, |name| !is_about_content(name)))
    }

    /// These bytes of it, as the body of a write.
    async fn read(&self, client: &Client, range: ReadRange) -> Result<Incoming, S3Error> {
        let stream = client.open_read_with_key(self.file(), range, self.key.as_ref()).await?;
        let headers: HeaderMap = [(CONTENT_LENGTH, stream.length.into())].into_iter().collect();
        Ok(Incoming::plain(&headers, Body::from_stream(stream))?)
    }
}

/// The path and the version in `x-amz-copy-source`.
fn read(source: &str) -> Result<(String, Option<u64>), S3Error> {
    let (path, query) = source.split_once('?').unwrap_or((source, ""));
    let query = percent::query(query).unwrap_or_default();
    let version = query.iter().find(|(name, _)| name == "versionId").map(|(_, value)| value.as_str());
    let version = versions::named(version)?;
    let (bucket, key) = copied_object(path).ok_or_else(|| {
        S3Error::new("InvalidArgument", "x-amz-copy-source is not BUCKET/KEY, percent-encoded")
    })?;
    Ok((format!("/{bucket}/{key}"), version))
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
    let changes = |name: &HeaderName| {
        let name = name.as_str();
        ["x-amz-storage-class", CHECKSUM].contains(&name) || name.starts_with("x-amz-server-side-encryption")
    };
    let redirect = own_headers::redirect(request.headers())?;
    // An older version becomes the current one again.
    let is_changed = replaces_metadata
        || own.tags.is_some()
        || redirect.is_some()
        || source.names_version
        || source.key.is_some()
        || request.headers().keys().any(changes);
    if source.path == to && !is_changed {
        let message = "a copy of an object onto itself must set its metadata, tags, storage class, checksum or encryption";
        return Err(S3Error::new("InvalidRequest", message));
    }
    let checksum = OfObject::of_file(&source.info);
    let unknown = || S3Error::new("NotImplemented", "this kind of checksum is not supported");
    let wanted =
        request.header(CHECKSUM).map(|name| checksums::named(name).ok_or_else(unknown)).transpose()?;
    let key = customer_key::given(request.headers())?;
    let if_to_version = condition(client, &to, request.headers()).await?;
    own.metadata = replaces_metadata.then(|| own_headers::kept(request.headers())).transpose()?;
    if let Some((name, target)) = redirect {
        own.metadata.get_or_insert_with(|| source.metadata()).1.insert(name, target);
    }
    let kind = checksum.as_ref().map(|one| one.kind);
    if key.is_some() || source.key.is_some() || wanted.is_some_and(|wanted| Some(wanted) != kind) {
        let checksum = wanted.or(kind).map(|kind| Checksum { kind: kind.into(), ..Default::default() });
        let claims = Claims { checksum, customer_key: key, ..Default::default() };
        return rewrite(request, source, claims, own, if_to_version).await;
    }
    if let Some((_, kept)) = &mut own.metadata {
        kept.extend(metadata_where(&source.info, is_about_content));
    }
    let condition = Condition { if_to_version, ..Condition::default() };
    let copied = client.copy_with(source.file(), &to, condition, &own).await;
    let copied = copied.map_err(|error| locks::error_of_cluster(error, "InvalidRequest"))?;

    // If somebody has written over the copy already, the answer has only its version.
    let tag = copied.etag.clone().or_else(|| source.info.etag.clone()).unwrap_or_else(|| etag::of(&copied));
    let mut answer = result("CopyObjectResult", &tag, copied.updated_unix_ms, checksum).into_response();
    let shown = answer.headers_mut();
    encrypted(shown);
    versions::show_new(&copied.version_id, shown);
    lifecycle::show_expiration(copied.expiration.as_ref(), shown);
    versions::show_source(&source.info.version_id, shown);
    Ok(answer)
}

/// A copy whose content passes through the gateway.
async fn rewrite(
    request: &Request,
    source: &Source,
    claims: Claims,
    own: CopyOptions,
    if_version: Option<u64>,
) -> Result<Response, S3Error> {
    let info = &source.info;
    if info.tags_hidden && own.tags.is_none() {
        let message = "a copy that changes the encryption or the checksum keeps tags only with s3:GetObjectTagging on the \
                       source: get that right, or send x-amz-tagging-directive: REPLACE";
        return Err(S3Error::new("AccessDenied", message));
    }
    let (content_type, user_metadata) = own.metadata.unwrap_or_else(|| source.metadata());
    let tags = own.tags.unwrap_or_else(|| info.tags.clone().into_iter().collect());
    let options =
        PutOptions { if_version, content_type, user_metadata, tags, lock: own.lock, ..Default::default() };
    let (gateway, client, path) = (request.gateway.clone(), request.client().clone(), request.path());
    let user = request.account();
    let incoming = source.read(&client, ReadRange::default()).await?;
    let work = async move {
        let done =
            store::put(&gateway, user, &client, &path, incoming, &claims, options).await.map_err(failure)?;
        let mut headers = HeaderMap::new();
        versions::show_new(&versions::name(done.version, done.own_id), &mut headers);
        lifecycle::show_expiration(done.expiration.as_ref(), &mut headers);
        let checksum = done.checksum.as_ref().map(OfObject::of_content);
        Ok::<_, S3Error>((headers, result("CopyObjectResult", &done.etag, 0, checksum)))
    };
    let mut answer = slow::answer_with_headers(work).await?;
    encrypted(answer.headers_mut());
    versions::show_source(&info.version_id, answer.headers_mut());
    Ok(answer)
}

fn failure(fault: Fault) -> S3Error {
    match fault {
        // This body is ours.
        Fault::Incomplete => S3Error::new("InternalError", "the source could not be read to its end"),
        other => locks::error(other, "InvalidRequest"),
    }
}

/// Whether a name in a file's metadata is about its content, and not about its use.
pub(crate) fn is_about_content(name: &str) -> bool {
    name.starts_with(":checksum-") || name == METADATA_NAME || kept_parts::NAMES.contains(&name)
}

fn metadata_where(info: &FileInfo, wanted: impl Fn(&str) -> bool) -> BTreeMap<String, String> {
    let kept = info.user_metadata.iter().filter(|(name, _)| wanted(name));
    kept.map(|(name, value)| (name.clone(), value.clone())).collect()
}

/// `unix_ms`: 0 stands for now.
fn result(element: &str, tag: &EntityTag, unix_ms: u64, checksum: Option<OfObject>) -> Writer {
    let unix_ms = if unix_ms == 0 { SystemClock::default().unix_millis() } else { unix_ms };
    let mut document = Writer::new();
    document.open_answer(element);
    document.text("LastModified", &dates::last_modified(unix_ms));
    document.text("ETag", &etag::quoted(tag));
    if let Some(checksum) = checksum {
        document.checksum(&checksum);
        document.text("ChecksumType", checksum.type_name());
    }
    document.close(element);
    document
}

/// PUT of a part with the source of a copy.
pub async fn part(request: &Request) -> Result<Response, S3Error> {
    let part = multipart::part(request)?;
    let source = Source::find(request).await?;
    let range = match request.header("x-amz-copy-source-range") {
        Some(text) => range(text, source.info.size)?,
        None => ReadRange::default(),
    };
    let claims = multipart::claims_of_part(request, part, Claims::default()).await?;
    let (gateway, client, path) = (request.gateway.clone(), request.client().clone(), request.path());
    let user = request.account();
    let incoming = source.read(&client, range).await?;
    let work = async move {
        let done = store::put_part(&gateway, user, &client, &path, part, incoming, &claims)
            .await
            .map_err(failure)?;
        Ok::<_, S3Error>(result(
            "CopyPartResult",
            &done.etag,
            0,
            done.checksum.as_ref().map(OfObject::of_content),
        ))
    };
    let mut answer = slow::answer(work).await?;
    encrypted(answer.headers_mut());
    versions::show_source(&source.info.version_id, answer.headers_mut());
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
