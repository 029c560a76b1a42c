//! What `POST /files/upload` brings: the content as the body, or a form with one file. In both cases the content streams, and
//! has the bounds of every other body.

use axum::body::Body;
use dfs_client::ErrorCode;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, StatusCode};
use server_kit::Problem;

use crate::fault::Fault;
use crate::signed::{Form, Incoming, form};

/// The path and the content of the file. `path` is the one from the query. Afterwards `headers` are those of a PUT that would
/// do the same.
pub async fn read(
    path: Option<String>,
    headers: &mut HeaderMap,
    body: Body,
) -> Result<(String, Incoming), Problem> {
    if form::is_form(headers) {
        let form = Form::read(headers, body).await?;
        return Ok(of_form(path, headers, form)?);
    }
    let path = path.ok_or_else(|| Fault::malformed("path=/BUCKET/KEY is needed"))?;
    let kind = headers.get(CONTENT_TYPE).map(|value| value.as_bytes().to_ascii_lowercase());
    match kind.as_deref() {
        Some(kind) if kind.starts_with(b"multipart/") => {
            let detail = "a form must come as multipart/form-data, with a boundary";
            let problem = Problem::new(ErrorCode::Unimplemented, detail);
            return Err(problem.with_status(StatusCode::UNSUPPORTED_MEDIA_TYPE));
        }
        // curl says this of everything that it posts.
        Some(b"application/x-www-form-urlencoded") => drop(headers.remove(CONTENT_TYPE)),
        _ => {}
    }
    Ok((path, Incoming::plain(headers, body)?))
}

/// Unknown fields and a second file are refused, because the caller would believe that they were stored.
fn of_form(path: Option<String>, headers: &mut HeaderMap, form: Form) -> Result<(String, Incoming), Fault> {
    if let Some((name, _)) = form.fields.iter().find(|(name, _)| name != "path") {
        return Err(Fault::malformed(format!("a form has the fields path and file, and not {name:?}")));
    }
    let path = path.xor(form.field("path").map(str::to_owned)).ok_or_else(|| {
        Fault::malformed("path=/BUCKET/KEY is needed once: in the query, or as a field before the file")
    })?;
    headers.remove(CONTENT_TYPE);
    if let Some(kind) = &form.file_type {
        let wrong = |_| Fault::malformed("the type of the file has characters that a header cannot have");
        headers.insert(CONTENT_TYPE, HeaderValue::from_bytes(kind.as_bytes()).map_err(wrong)?);
    }
    Ok((path, Incoming::of_form(form.with_file_last(), 0, u64::MAX)))
}
