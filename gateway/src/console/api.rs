//! `POST /api/METHOD`: JSON in and out. The caller is known before the body is read.

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::{IntoResponse as _, Response};
use http::header::CONTENT_TYPE;
use http::request::Parts;
use serde::de::DeserializeOwned;
use server_kit::Problem;

use super::relay::RelayedMethod;
use super::{Console, content, sharing};
use crate::content::document;
use crate::fault::Fault;
use crate::signed::Incoming;

/// Parsed JSON takes many times its length. Only a list of parts is longer, and that is parsed into a struct.
const MAX_CONSOLE_CALL_BYTES: usize = 16 * 1024;
/// A policy, or all rules of a bucket, as JSON.
const MAX_CONSOLE_RULES_BYTES: usize = 64 * 1024;

pub async fn handle(
    State(console): State<Arc<Console>>,
    Path(method): Path<String>,
    head: Parts,
    body: Body,
) -> Result<Response, Problem> {
    let (client, user) = console.caller(&head).await?;
    let document = document(user, &mut Incoming::plain(&head.headers, body)?).await?;
    let json = &document.bytes;
    let max_bytes = match method.as_str() {
        "SetBucketAccess" | "SetBucketTags" | "SetCors" | "SetLifecycle" => MAX_CONSOLE_RULES_BYTES,
        "PutIamPolicy" | "CreateS3KeyWithPolicy" | "PreviewChange" => MAX_CONSOLE_RULES_BYTES,
        _ => MAX_CONSOLE_CALL_BYTES,
    };
    let response = match method.as_str() {
        "FinishUpload" => content::finish_upload(&client, parse(json)?).await?,
        _ if json.len() > max_bytes => {
            return Err(Fault::TooLarge(max_bytes as u64).into());
        }
        "BeginUpload" => content::begin_upload(&client, parse(json)?).await?,
        "NewLink" => sharing::new_link(&client, parse(json)?).await?,
        "EndFolderLinks" => sharing::end_folder_links(&client, parse(json)?).await?,
        "PublishPath" => sharing::publish(&console.publishing, &client, parse(json)?).await?,
        "BrowseAsOf" => super::restore::browse(&client, parse(json)?).await?,
        "RestorePath" => super::restore::restore(&client, parse(json)?).await?,
        "ListDeletions" => super::trash::list_deletions(&client, parse(json)?).await?,
        "PurgeTrash" => super::trash::purge(&client, parse(json)?).await?,
        "ProveFile" => super::prove::prove(&client, parse(json)?).await?,
        "FindCid" => sharing::find_cid(&client, parse(json)?).await?,
        "UnpublishPath" => sharing::unpublish(&client, parse(json)?).await?,
        name => {
            let response = RelayedMethod::find(name)?.call(&client, json).await?;
            return Ok(([(CONTENT_TYPE, "application/json")], response).into_response());
        }
    };
    Ok(Json(response).into_response())
}

pub fn parse<T: DeserializeOwned>(json: &[u8]) -> Result<T, Fault> {
    serde_json::from_slice(json).map_err(malformed)
}

pub fn malformed(error: serde_json::Error) -> Fault {
    Fault::malformed(format!("the request does not fit the method: {error}"))
}
