//! Versions of objects, as requests and answers name them. A version is named by its number, as everywhere in the cluster. The
//! one that was written while the versioning of its bucket was off or suspended is called `null`.

use axum::response::{IntoResponse as _, Response};
use dfs_client::{DfsError, ErrorCode, FileRef};
use dfs_types::NULL_VERSION;
use http::{HeaderMap, HeaderValue};

use super::error::S3Error;
use super::request::Request;
use crate::fault::Fault;

/// What S3 calls a version without an id of its own.
pub const NULL: &str = "null";
const DELETE_MARKER: &str = "x-amz-delete-marker";

/// The number of the version that a request names. None: it means the current one.
///
/// # Errors
/// `InvalidArgument` if the text is no version id.
pub fn named(text: Option<&str>) -> Result<Option<u64>, S3Error> {
    match text {
        None | Some("") => Ok(None),
        Some(NULL) => Ok(Some(NULL_VERSION)),
        Some(text) => match text.parse() {
            Ok(version) if version != NULL_VERSION => Ok(Some(version)),
            _ => Err(S3Error::new("InvalidArgument", format!("{text:?} is no version id"))),
        },
    }
}

/// The same for a delete. A script whose variable is empty means one version, and not the object.
///
/// # Errors
/// `InvalidArgument`, also for an empty text.
pub fn to_delete(text: Option<&str>) -> Result<Option<u64>, S3Error> {
    if text == Some("") {
        return Err(S3Error::new("InvalidArgument", "the version id is empty"));
    }
    named(text)
}

/// A file in this version, or in the current one.
pub fn file(path: impl Into<FileRef>, version: Option<u64>) -> FileRef {
    let file = path.into();
    match version {
        Some(version) => file.at_version(version),
        None => file,
    }
}

/// The version id of a version that a command has made or dropped.
pub fn name(version: u64, own_id: bool) -> String {
    if own_id { version.to_string() } else { NULL.to_owned() }
}

/// Says which version an answer is about. Nothing if the bucket has no versioning.
pub fn show(version_id: &str, answer: &mut HeaderMap) {
    insert("x-amz-version-id", version_id, answer);
}

/// The same for a new version. Those without an id of their own are not named, as in S3.
pub fn show_new(version_id: &str, answer: &mut HeaderMap) {
    if version_id != NULL {
        show(version_id, answer);
    }
}

/// The same for the source of a copy.
pub fn show_source(version_id: &str, answer: &mut HeaderMap) {
    insert("x-amz-copy-source-version-id", version_id, answer);
}

pub fn show_marker(answer: &mut HeaderMap) {
    answer.insert(DELETE_MARKER, HeaderValue::from_static("true"));
}

fn insert(name: &'static str, version_id: &str, answer: &mut HeaderMap) {
    if !version_id.is_empty()
        && let Ok(value) = HeaderValue::from_str(version_id)
    {
        answer.insert(name, value);
    }
}

/// The error for a version that has no content, or is not there. `deleted`: it is a delete marker.
pub fn no_content(is_named: bool, deleted: bool) -> S3Error {
    match (is_named, deleted) {
        (true, true) => {
            S3Error::new("MethodNotAllowed", "this version is a delete marker, and has nothing else")
        }
        (true, false) => S3Error::new("NoSuchVersion", "the object has no such version"),
        (false, _) => S3Error::new("NoSuchKey", "there is no such object"),
    }
}

/// What the cluster says against a request about an object, or about its tags, access list or lock.
pub fn refusal(request: &Request, error: DfsError) -> S3Error {
    match error.code {
        ErrorCode::NotFound => not_there(request, error.delete_marker),
        _ => error.into(),
    }
}

/// `marker`: the version id of the delete marker that is there. Empty: none that S3 shows.
fn not_there(request: &Request, marker: String) -> S3Error {
    no_content(request.names_version(), !marker.is_empty()).with_delete_marker(marker)
}

/// The answer to a read that failed.
pub fn absent(request: &Request, fault: Fault) -> Result<Response, S3Error> {
    let error = match fault {
        Fault::Deleted(marker) => not_there(request, marker),
        Fault::Cluster(error) if error.code == ErrorCode::NotFound => refusal(request, error),
        fault => return Err(fault.into()),
    };
    let mut answer = request.described(error).about(request.path()).into_response();
    // Without a delete marker S3 leaves this out, and some programs want to read it.
    answer.headers_mut().entry(DELETE_MARKER).or_insert(HeaderValue::from_static("false"));
    Ok(answer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_have_numbers_or_are_called_null() {
        for (text, want) in
            [(None, None), (Some(""), None), (Some("null"), Some(NULL_VERSION)), (Some("65536"), Some(65536))]
        {
            assert_eq!(named(text), Ok(want), "{text:?}");
        }
        for bad in ["0", "-1", "Null", "7 ", "99999999999999999999"] {
            assert_eq!(named(Some(bad)).map_err(|error| error.code()), Err("InvalidArgument"), "{bad}");
        }
        for (version, own_id, want) in [(7, true, Ok(Some(7))), (7, false, Ok(Some(NULL_VERSION)))] {
            assert_eq!(named(Some(&name(version, own_id))), want);
        }
    }

    #[test]
    fn answers_name_versions_only_where_there_are_some() {
        let mut answer = HeaderMap::new();
        show("", &mut answer);
        show_new("null", &mut answer);
        assert!(answer.is_empty());
        show("null", &mut answer);
        assert_eq!(answer["x-amz-version-id"], "null");
        show_new("7", &mut answer);
        assert_eq!(answer["x-amz-version-id"], "7");
    }
}
