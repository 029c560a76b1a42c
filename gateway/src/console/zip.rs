//! `GET /zip?path=FOLDER/` downloads a folder, and `POST /zip` a selection in it. The selection is a form and no `fetch`, so that
//! the browser streams the response to disk, and it comes with its request, so that any gateway can serve it.
//!
//! A download can outlast its access token. So it runs on a read ticket, which ends with the session.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse as _, Response};
use dfs_client::{Client, DfsError, ErrorCode};
use dfs_types::path::split_path;
use http::request::Parts;
use quick_xml::escape::escape;
use server_kit::Problem;

use super::Console;
use super::content::outlasting_token;
use crate::content::document;
use crate::fault::Fault;
use crate::percent;
use crate::signed::Incoming;
use crate::web::links::zip::{self, Folder};
use crate::web::{html, query};

const MAX_ZIP_SELECTION: usize = 20_000;

pub async fn folder(State(console): State<Arc<Console>>, head: Parts) -> Result<Response, Problem> {
    let (client, _) = console.caller(&head).await?;
    Ok(respond(&console, client, &head, None).await?)
}

/// The form has one field, `names`: a JSON array. Forms would change the line breaks in bare names.
pub async fn selection(
    State(console): State<Arc<Console>>,
    head: Parts,
    body: Body,
) -> Result<Response, Problem> {
    let (client, user) = console.caller(&head).await?;
    let form = document(user, &mut Incoming::plain(&head.headers, body)?).await?;
    let names = selected_names(&form.bytes)?;
    Ok(respond(&console, client, &head, Some(names)).await?)
}

async fn respond(
    console: &Console,
    client: Client,
    head: &Parts,
    selection: Option<Vec<String>>,
) -> Result<Response, Fault> {
    let [path] = query(head, ["path"])?;
    let path = path
        .filter(|path| path.ends_with('/'))
        .ok_or_else(|| Fault::malformed("path must end with a slash"))?;
    let (bucket, prefix) = split_path(&path)?;
    let client = outlasting_token(client, head, bucket.as_str()).await?;
    let name = path.rsplit('/').nth(1).unwrap_or_default().to_owned();
    let folder =
        Folder { client, bucket: bucket.as_str().to_owned(), prefix: prefix.to_owned(), name, selection };
    Ok(zip::respond(folder, &console.zip_memory, &head.method).await.unwrap_or_else(error_page))
}

/// HTML, because the browser shows it in a tab.
fn error_page(error: DfsError) -> Response {
    let text = format!("<p>{}</p>", escape(html::shown(&error.message)));
    (Problem::from(error).status(), html::page("The zip cannot be made", &text)).into_response()
}

/// Sorted, and each once.
fn selected_names(form: &[u8]) -> Result<Vec<String>, Fault> {
    let malformed =
        || Fault::malformed("the form needs one field, names, with a JSON array of names in the folder");
    let field = str::from_utf8(form).ok().and_then(|form| form.strip_prefix("names="));
    let json = field.and_then(|field| percent::decode(&field.replace('+', " "))).ok_or_else(malformed)?;
    // Counted before parsing, because many short names take much more memory than their JSON.
    if json.matches('"').count() / 2 > MAX_ZIP_SELECTION {
        let message =
            format!("too many names for one zip (limit {MAX_ZIP_SELECTION}): select fewer, or the folder");
        return Err(DfsError::new(ErrorCode::LimitExceeded, message).into());
    }
    let mut names: Vec<String> = serde_json::from_str(&json).map_err(|_| malformed())?;
    let is_entry = |name: &String| !name.is_empty() && !name.strip_suffix('/').unwrap_or(name).contains('/');
    if names.is_empty() || !names.iter().all(is_entry) {
        return Err(malformed());
    }
    names.sort_unstable();
    names.dedup();
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(json: &str) -> Option<Vec<String>> {
        selected_names(format!("names={}", percent::encode(json, true).replace("%20", "+")).as_bytes()).ok()
    }

    #[test]
    fn a_selection_has_entries_of_one_folder() {
        assert_eq!(names(r#"["b/","a +&\n","b/","b"]"#).unwrap(), ["a +&\n", "b", "b/"]);
        for bad in ["[]", r#"[""]"#, r#"["a/b"]"#, r#"["a/b/"]"#, "[1]", "a"] {
            assert_eq!(names(bad), None, "{bad}");
        }
        let many = |count: usize| format!("[{}]", vec!["\"a\""; count].join(","));
        assert!(names(&many(MAX_ZIP_SELECTION)).is_some() && names(&many(MAX_ZIP_SELECTION + 1)).is_none());
    }
}
