//! `GET /events/BUCKET`: the change feed as server-sent events, or over a WebSocket. Both carry the same JSON messages.

use axum::extract::{Request, State};
use dfs_client::DfsError;
use dfs_client::v1::{FileChange, ListChangesResponse};
use futures::{StreamExt as _, stream};
use http::request::Parts;
use serde_json::{Value, json};

use super::websocket::Handshake;
use super::{Answer, Web, query};
use crate::fault::Fault;
use crate::watchers::{WATCHER_HEARTBEAT, streamed};
use crate::{dates, percent};

pub(super) async fn follow(State(web): State<Web>, request: Request) -> Answer {
    let (mut head, _) = request.into_parts();
    let (client, user) = web.callers.caller(&web.gateway, &head).await?;
    let bucket = bucket(&head).ok_or_else(|| Fault::malformed("the path cannot be decoded"))?;
    let [prefix, after, history] = query(&head, ["prefix", "after", "history"])?;
    let history = history.map(|history| history.parse()).transpose();
    let mut history = history.map_err(|_| Fault::malformed("`history` takes the history of a message"))?;
    let (prefix, cursor) = (prefix.unwrap_or_default(), cursor(&head, after)?);
    // The URL keeps the history of the first connection, which the cluster forgets in time.
    if history.is_some() && last_event_id(&head).is_some() {
        let checked = client.watch(&bucket, &prefix, None).with_history(history).read().await;
        history = history.filter(|_| !checked.is_err_and(|error| error.reason() == "history_unknown"));
    }
    let watcher = client.watch(&bucket, &prefix, cursor).with_history(history);
    let handshake = Handshake::of(&mut head)?;
    let pages = web.gateway.watchers.follow(user, watcher, WATCHER_HEARTBEAT).await?;
    let messages = pages.flat_map(move |page| stream::iter(messages(&bucket, page)));
    Ok(match handshake {
        Some(handshake) => handshake.send(messages.map(|(_, json)| json).boxed()),
        None => streamed(
            "text/event-stream",
            messages.map(|(cursor, json)| match cursor {
                Some(cursor) => format!("id: {cursor}\ndata: {json}\n\n"),
                None => format!("data: {json}\n\n"),
            }),
        ),
    })
}

pub(super) fn bucket(head: &Parts) -> Option<String> {
    percent::decode(head.uri.path().strip_prefix("/events/")?.trim_end_matches('/'))
}

/// A client that connects again repeats its URL, so the header counts first.
fn cursor(head: &Parts, after: Option<String>) -> Result<Option<u64>, Fault> {
    let cursor = last_event_id(head).or(after).map(|cursor| cursor.trim().parse()).transpose();
    cursor.map_err(|_| {
        Fault::malformed(
            "`after` and Last-Event-ID take the cursor of a message: leave them out to begin now",
        )
    })
}

fn last_event_id(head: &Parts) -> Option<String> {
    head.headers.get("last-event-id").filter(|id| !id.is_empty()).map(crate::signed::text)
}

/// One for each command, with the cursor behind it.
fn messages(bucket: &str, page: Result<ListChangesResponse, DfsError>) -> Vec<(Option<u64>, String)> {
    let history = page.as_ref().ok().and_then(|page| page.history).map(|mark| mark.to_string());
    let message = |cursor: u64, changes: &[FileChange]| {
        let changes: Vec<_> = changes.iter().map(|change| change_json(bucket, change)).collect();
        (
            Some(cursor),
            json!({ "cursor": cursor.to_string(), "history": history, "changes": changes }).to_string(),
        )
    };
    match page {
        Ok(page) if page.changes.is_empty() => vec![message(page.cursor, &[])],
        Ok(page) => {
            let commands = page.changes.chunk_by(|one, other| one.position == other.position);
            commands.map(|changes| message(changes[0].position, changes)).collect()
        }
        Err(error) => vec![(
            None,
            json!({ "error": { "code": error.code.as_str(), "message": error.message } }).to_string(),
        )],
    }
}

/// As `GET /changes` of a metadata server has it.
fn change_json(bucket: &str, change: &FileChange) -> Value {
    json!({
        "position": change.position.to_string(),
        "path": format!("/{bucket}/{}", change.key),
        "kind": change.kind().word(),
        "cause": change.cause().word(),
        "version": change.version,
        "size": change.size,
        "etag": change.etag,
        "writer": change.writer,
        "by_link": change.by_link,
        "time": dates::iso(change.unix_ms),
    })
}
