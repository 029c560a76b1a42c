//! `GET /BUCKET?events=`, with which MinIO's clients watch a bucket. They have no cursor, and miss what happens while they reconnect.

use std::time::Duration;

use axum::response::Response;
use dfs_client::v1::NotificationRule;
use dfs_types::PrincipalId;
use dfs_types::limits::MAX_KEY_BYTES;
use futures::{StreamExt as _, future};
use s3_protocol::event_record::{RecordFormat, record};
use s3_protocol::notification::{EventFilter, WILDCARDS, check_event, event_of};
use serde_json::json;

use super::error::S3Error;
use super::request::Request;
use crate::percent;
use crate::watchers::{WATCHER_HEARTBEAT, streamed};

pub async fn listen(request: &Request) -> Result<Response, S3Error> {
    let query = percent::query(request.head.uri.query().unwrap_or_default()).unwrap_or_default();
    let mut events: Vec<_> =
        query.into_iter().filter(|(name, _)| name == "events").map(|(_, event)| event).collect();
    // Clients also ask for reads by default. So it is enough if one of their events can occur.
    let mut refusal = String::new();
    events.retain(|event| check_event(event).map_err(|why| refusal = why).is_ok());
    if events.is_empty() {
        return Err(S3Error::new("InvalidArgument", refusal));
    }
    let [prefix, suffix] = ["prefix", "suffix"].map(|name| request.asked(name).unwrap_or_default());
    if prefix.len().max(suffix.len()) > MAX_KEY_BYTES {
        return Err(S3Error::new(
            "InvalidArgument",
            format!("a prefix or suffix has at most {MAX_KEY_BYTES} bytes"),
        ));
    }
    let rule = NotificationRule {
        events,
        prefix: prefix.to_owned(),
        suffix: suffix.to_owned(),
        ..Default::default()
    };
    let filter = EventFilter::new(rule, true);
    let usual = WATCHER_HEARTBEAT.as_secs() as u32;
    let heartbeat = Duration::from_secs(request.number("ping", usual, usual)?.max(1).into());
    let bucket = request.address.bucket.clone();
    let start = prefix.split(WILDCARDS).next().unwrap_or_default();
    let watcher = request.client().watch(&bucket, start, None).with_events();
    let user = request.caller.user.unwrap_or(PrincipalId::EVERYONE);
    let pages = request.gateway.watchers.follow(user, watcher, heartbeat).await?;
    // The protocol has no errors. The client connects again, and is refused then.
    let lines = pages.filter_map(|page| future::ready(page.ok())).map(move |page| {
        // A leader of release 0.9 sends only changes.
        let events: Vec<_> = if page.events.is_empty() {
            page.changes.into_iter().map(event_of).collect()
        } else {
            page.events
        };
        let records =
            events.iter().filter_map(|event| record(&filter, &bucket, event, &RecordFormat::Listen));
        let lines: String = records.map(|record| json!({ "Records": [record] }).to_string() + "\n").collect();
        if lines.is_empty() { "{\"Records\":[]}\n".to_owned() } else { lines }
    });
    Ok(streamed("text/event-stream", lines))
}
