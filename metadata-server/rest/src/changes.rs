//! `/changes`.

use axum::Json;
use dfs_proto::v1;
use dfs_types::path::split_path;

use super::Answer;
use super::asked::Asked;
use super::input::invalid;
use super::problems::OfChanges;
use super::shapes::{Change, ChangeList};

/// List changes
///
/// A page of the bucket's change feed, oldest first. It never waits; a gateway's `/events` does. Without `after` it has no
/// changes, and a cursor for now. 410 means that changes are missing: take a new cursor, then list the files again.
#[utoipa::path(get, path = "/changes", tag = "files", operation_id = "list_changes",
    params(
        ("prefix" = String, Query, description = "`/BUCKET/` and the beginning of keys", example = "/photos/2026/", max_length = 1100),
        ("after" = Option<String>, Query, description = "`cursor` of the last page, or `position` of a list's first page"),
        ("history" = Option<String>, Query, description = "`history` of the last page. Without it, a rollback of the cluster can go unnoticed", max_length = 67),
        ("limit" = Option<u32>, Query, description = "changes of a page, 1 to 1,000; default 1,000. One position is never split", minimum = 1, maximum = 1000),
    ),
    responses((status = 200, description = "A page.", body = ChangeList), OfChanges))]
pub async fn list_changes(asked: Asked) -> Answer<ChangeList> {
    let query = asked.query(&["prefix", "after", "history", "limit"])?;
    let (bucket, prefix) =
        split_path(query.text("prefix").ok_or_else(|| invalid("prefix=/BUCKET/.. is needed"))?)?;
    let request = v1::ListChangesRequest {
        bucket: bucket.to_string(),
        prefix: prefix.to_owned(),
        after: query.parse("after")?,
        limit: query.limit()?,
        since_unix_ms: None,
        with_events: false,
        history: query.parse("history")?,
    };
    let page = asked.call(request).await?;
    let changes = page.changes.into_iter().map(|change| Change::new(bucket.as_str(), change)).collect();
    let history = page.history.map(|mark| mark.to_string());
    Ok(Json(ChangeList { changes, cursor: page.cursor.to_string(), history, more: page.more }))
}
