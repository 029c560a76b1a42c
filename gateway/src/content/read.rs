//! A file becomes an answer: the headers that say what it is, and its content as it comes from the cluster.
//!
//! Conditions are decided before content is fetched. If the file is written over in between, they are decided again, for
//! the version that is sent.
//!
//! A get's time is mostly in sockets and the copies that rustls makes. Reading or opening a chunk on the sending thread
//! and another read-ahead do not make it cheaper, and parts of 1 MiB cost a fifth more.

use axum::body::Body;
use axum::response::Response;
use dfs_client::customer_key::METADATA_NAME;
use dfs_client::v1::FileInfo;
use dfs_client::{Client, CustomerKey, DfsError, ErrorCode, FileRef, ReadRange, ReadStream};
use futures::{FutureExt as _, StreamExt as _, stream};
use http::header::{
    ACCEPT_RANGES, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_SECURITY_POLICY, ETAG, LAST_MODIFIED,
    X_CONTENT_TYPE_OPTIONS,
};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};

use super::checksums::OfObject;
use super::conditions::{self, Verdict};
use super::headers;
use super::ranges::ByteRange;
use crate::fault::Fault;
use crate::{dates, etag, telemetry};

/// How often a read begins again because the file was written over.
const TRIES: usize = 5;
/// Those of a file without metadata, with the ones that S3 and the server add.
const USUAL_HEADERS: usize = 12;
const CHECKSUM_MODE: HeaderName = HeaderName::from_static("x-amz-checksum-mode");

/// What a request gets of a version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Wanted {
    Bytes {
        offset: u64,
        length: u64,
        part: bool,
    },
    /// The caller has this version already.
    Nothing,
    /// The version has none of the bytes that the caller wants.
    OutOfRange,
}

/// Answers GET and HEAD. The caller may add headers of its own.
///
/// If the file has none of the wanted bytes, this is no error but an answer with the status 416 and without a body, because
/// it has to say how long the file is. Each face may add a document of its own.
///
/// # Errors
/// `version_mismatch` if a condition does not hold; else what keeps the file from being read.
pub async fn answer(
    client: &Client,
    file: FileRef,
    head: &Parts,
    key: Option<&CustomerKey>,
) -> Result<(FileInfo, Response), Fault> {
    if head.method == Method::HEAD {
        let info = look(client, file, key).await?;
        let wanted = decide(&head.headers, &info)?;
        let response = respond(&head.headers, &info, wanted, Body::empty());
        return Ok((info, response));
    }
    let mut range = without_look(&head.headers);
    for _ in 0..TRIES {
        let asked = match range.take() {
            Some(range) => range,
            None => {
                let info = look(client, file.clone(), key).await?;
                match decide(&head.headers, &info)? {
                    Wanted::Bytes { offset, length, .. } => ReadRange::new(offset, length),
                    wanted => {
                        let response = respond(&head.headers, &info, wanted, Body::empty());
                        return Ok((info, response));
                    }
                }
            }
        };
        let mut stream = match client.open_read_with_key(file.clone(), asked, key).await {
            Ok(stream) => stream,
            // A read cannot begin behind the end.
            Err(error) if error.code == ErrorCode::InvalidArgument && asked.offset > 0 => continue,
            Err(error) => return Err(error.into()),
        };
        let info = std::mem::take(&mut stream.info);
        let wanted = decide(&head.headers, &info)?;
        let body = match wanted {
            Wanted::Bytes { offset, length, .. } if (offset, length) == (asked.offset, stream.length) => {
                sent(stream)?
            }
            Wanted::Bytes { .. } => continue,
            Wanted::Nothing | Wanted::OutOfRange => Body::empty(),
        };
        let response = respond(&head.headers, &info, wanted, body);
        return Ok((info, response));
    }
    let message = "the file is written over again and again: retry later";
    Err(DfsError::new(ErrorCode::Unavailable, message).into())
}

/// The version that is there now. A delete marker cannot be read.
async fn look(client: &Client, file: FileRef, key: Option<&CustomerKey>) -> Result<FileInfo, Fault> {
    let info = client.stat(file).await?;
    if info.deleted {
        return Err(Fault::Deleted(info.version_id));
    }
    CustomerKey::for_file(key, info.user_metadata.get(METADATA_NAME))?;
    Ok(info)
}

/// The bytes to read, if that does not depend on the version. Then one call is enough.
fn without_look(headers: &HeaderMap) -> Option<ReadRange> {
    if conditions::has_any(headers) {
        return None;
    }
    match ByteRange::of(headers) {
        None => Some(ReadRange::default()),
        Some(ByteRange::From(offset, last)) => {
            Some(ReadRange { offset, length: last.map(|last| (last - offset).saturating_add(1)) })
        }
        Some(ByteRange::Last(_)) => None,
    }
}

fn decide(headers: &HeaderMap, info: &FileInfo) -> Result<Wanted, Fault> {
    match conditions::for_read(headers, info) {
        Verdict::Content => {}
        Verdict::NotModified => return Ok(Wanted::Nothing),
        Verdict::Failed => {
            let message = "the file is not the one that the condition of this request names";
            return Err(DfsError::new(ErrorCode::VersionMismatch, message).into());
        }
    }
    let range = ByteRange::of(headers).filter(|_| conditions::allow_part(headers, info));
    Ok(match range.map(|range| range.within(info.size)) {
        None => Wanted::Bytes { offset: 0, length: info.size, part: false },
        Some(Some((offset, length))) => Wanted::Bytes { offset, length, part: true },
        Some(None) => Wanted::OutOfRange,
    })
}

/// Content on its way out. If it cannot be read to its end, the connection is cut, so that nobody takes a part of a file for
/// all of it. A short read has ended already, so its failure is the response.
fn sent(mut content: ReadStream) -> Result<Body, DfsError> {
    let first = content.next().now_or_never().flatten().transpose()?;
    Ok(Body::from_stream(stream::iter(first.map(Ok)).chain(content).inspect(|part| match part {
        Ok(bytes) => telemetry::went_out(bytes.len() as u64),
        Err(error) => {
            tracing::warn!(code = %error.code, error = %error.message, "an answer ends in the middle")
        }
    })))
}

fn respond(asked: &HeaderMap, info: &FileInfo, wanted: Wanted, body: Body) -> Response {
    let mut answer = Response::new(body);
    let shown = answer.headers_mut();
    shown.reserve(USUAL_HEADERS);
    let mut put = |name: HeaderName, text: String| {
        if let Ok(value) = HeaderValue::try_from(text) {
            shown.insert(name, value);
        }
    };
    put(ETAG, etag::quoted(&etag::of(info)));
    put(LAST_MODIFIED, dates::http(info.last_modified_ms()));
    let size = info.size;
    let status = match wanted {
        Wanted::Bytes { offset, length, part: true } => {
            put(CONTENT_RANGE, format!("bytes {offset}-{}/{size}", offset + length - 1));
            StatusCode::PARTIAL_CONTENT
        }
        Wanted::Bytes { .. } => StatusCode::OK,
        Wanted::Nothing => StatusCode::NOT_MODIFIED,
        Wanted::OutOfRange => {
            put(CONTENT_RANGE, format!("bytes */{size}"));
            StatusCode::RANGE_NOT_SATISFIABLE
        }
    };
    shown.insert(ACCEPT_RANGES, HeaderValue::from_static("bytes"));
    // What users have uploaded is foreign code. A browser must not run it in the name of this address.
    shown.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    shown.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
    if status != StatusCode::RANGE_NOT_SATISFIABLE {
        headers::show(info, shown);
    }
    if let Wanted::Bytes { length, part, .. } = wanted {
        shown.insert(CONTENT_LENGTH, length.into());
        let mode = asked.get(CHECKSUM_MODE);
        let asked = mode.is_some_and(|mode| mode.as_bytes().eq_ignore_ascii_case(b"enabled"));
        if asked
            && !part
            && let Some(checksum) = OfObject::of_file(info)
        {
            checksum.show(shown);
        }
    }
    *answer.status_mut() = status;
    answer
}

#[cfg(test)]
mod tests {
    use super::*;

    /// On the port for S3 browsers ran the scripts of every page that somebody had uploaded.
    #[test]
    fn no_answer_lets_browsers_run_scripts() {
        let page = FileInfo { content_type: "text/html".into(), size: 9, ..Default::default() };
        for wanted in [Wanted::Bytes { offset: 0, length: 9, part: false }, Wanted::Nothing] {
            let answer = respond(&HeaderMap::new(), &page, wanted, Body::empty());
            assert_eq!(answer.headers()[X_CONTENT_TYPE_OPTIONS], "nosniff");
            assert_eq!(answer.headers()[CONTENT_SECURITY_POLICY], "sandbox");
        }
    }
}
