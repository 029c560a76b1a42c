//! One turn of a queue at its target: reads the feed with the rights that the rules' author has now, and posts it in order.

use std::time::Duration;

use dfs_proto::v1;
use dfs_types::ids::hex;
use dfs_types::limits::DEFAULT_DEADLINE_MS;
use dfs_types::{DfsError, ErrorCode, PrincipalId};
use metadata_core::query;
use s3_protocol::notification::{KeyEncoding, record};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::count;
use crate::handlers::changes::QueueId;
use crate::handlers::changes::page::read_page;
use crate::handlers::changes::waiting::blocking;
use crate::pipeline::Operations;
use crate::raft::StateView;

/// After this, other buckets get the target's slot, and the cursor can be committed.
const DELIVERY_TURN: Duration = Duration::from_secs(1);
const LEAST_DELIVERY_PAGE: usize = 100;

/// A cursor that can stand inside of a command. Otherwise a webhook that fails now and then might never get through a large one.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct FeedOffset {
    pub after: u64,
    /// So many changes of the next position are done with too.
    changes: usize,
}

impl FeedOffset {
    pub fn behind(after: u64) -> Self {
        Self { after, changes: 0 }
    }
}

struct WebhookMessage {
    /// Of the last change in it.
    offset: FeedOffset,
    body: Value,
    outcome: &'static str,
}

struct MessagePage {
    messages: Vec<WebhookMessage>,
    cursor: u64,
    more: bool,
}

#[derive(Clone)]
pub(super) struct Delivery {
    pub operations: Operations,
    pub id: QueueId,
    pub offset: FeedOffset,
}

impl Delivery {
    pub async fn run(&mut self) -> Result<(), DfsError> {
        let parts = &self.operations.parts;
        let unknown = || {
            DfsError::new(
                ErrorCode::NotFound,
                format!("the notification_targets_file of {} does not have this target", parts.name),
            )
        };
        let target = parts.changes.targets.get(&self.id.1).ok_or_else(unknown)?;
        let _slot = target.slots.acquire().await;
        let ends = Instant::now() + DELIVERY_TURN;
        loop {
            // A leader that was replaced without noticing it gets no view, and so does not send beside its successor for long.
            let view =
                parts.consensus.read(Instant::now() + Duration::from_millis(DEFAULT_DEADLINE_MS)).await?;
            let (delivery, batch) = (self.clone(), target.batch);
            let page = blocking(move || delivery.next_page(&view, batch)).await?;
            for WebhookMessage { offset, body, outcome } in page.messages {
                // Equal requests have equal ids, also from another leader.
                let body = body.to_string();
                let id = format!("msg_{}", hex(&blake3::hash(body.as_bytes()).as_bytes()[..16]));
                target.post(&id, self.operations.unix_millis(), body).await?;
                count(&self.id.1, outcome, 1);
                self.offset = offset;
                if Instant::now() >= ends {
                    return Ok(());
                }
            }
            self.offset = FeedOffset::behind(page.cursor);
            if !page.more || Instant::now() >= ends {
                return Ok(());
            }
        }
    }

    fn next_page(&self, view: &StateView, batch: usize) -> Result<MessagePage, DfsError> {
        let ((bucket_id, target), parts) = (&self.id, &self.operations.parts);
        let mut row = query::system::notifications_row(view, *bucket_id)?.unwrap_or_default();
        row.rules.retain(|rule| rule.target == *target);
        let Some(stored) = row.cursors.iter().find(|cursor| cursor.target == *target) else {
            return Ok(MessagePage { messages: Vec::new(), cursor: view.position().0, more: false });
        };
        let from = self.offset.max(FeedOffset::behind(stored.after));
        let (feed, author) = query::notified_feed(view, *bucket_id, PrincipalId::from_slice(&row.author)?)?;
        if !parts.changes.targets.usable_by(view, &author)?.contains(target) {
            return Err(DfsError::new(
                ErrorCode::PermissionDenied,
                "the user who set the rules may not use this target any more",
            ));
        }
        let bucket = &feed.listing.bucket.name;
        let oldest = query::oldest_cursor(view, &query::system::feed(view, *bucket_id)?)?;
        if from.after < oldest {
            let gap =
                json!({ "bucket": bucket, "after": from.after.to_string(), "until": oldest.to_string() });
            let body =
                json!({ "EventName": "dfs:Gap", "Key": format!("{bucket}/"), "Gap": gap, "Records": [] });
            let messages = vec![WebhookMessage { offset: FeedOffset::behind(oldest), body, outcome: "gap" }];
            return Ok(MessagePage { messages, cursor: oldest, more: true });
        }
        let page = read_page(&parts.keyring, view, &feed, Some(from.after), batch.max(LEAST_DELIVERY_PAGE))?;
        Ok(MessagePage {
            messages: messages(&row.rules, bucket, &page.changes, from, batch),
            cursor: page.cursor,
            more: page.more,
        })
    }
}

/// A change goes to a target once, under the first rule that asks for it. `EventName` and `Key` are those of the first record,
/// for receivers that were written for MinIO.
fn messages(
    rules: &[v1::NotificationRule],
    bucket: &str,
    changes: &[v1::FileChange],
    from: FeedOffset,
    batch: usize,
) -> Vec<WebhookMessage> {
    let mut wanted = Vec::new();
    for command in changes.chunk_by(|one, other| one.position == other.position) {
        for (change, done) in command.iter().zip(1..) {
            let offset = if done == command.len() {
                FeedOffset::behind(change.position)
            } else {
                FeedOffset { after: change.position - 1, changes: done }
            };
            let record = rules.iter().find_map(|rule| record(rule, bucket, change, KeyEncoding::Form));
            wanted.extend(record.filter(|_| offset > from).map(|record| (offset, &change.key, record)));
        }
    }
    let message = |records: &[(FeedOffset, &String, Value)]| {
        let ((_, key, first), (offset, ..)) = (records.first()?, records.last()?);
        let records: Vec<_> = records.iter().map(|(.., record)| record).collect();
        let body =
            json!({ "EventName": first["eventName"], "Key": format!("{bucket}/{key}"), "Records": records });
        Some(WebhookMessage { offset: *offset, body, outcome: "delivered" })
    };
    wanted.chunks(batch).filter_map(message).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_webhook_that_takes_one_request_a_turn_gets_each_change_once() {
        let rule = v1::NotificationRule { events: vec!["s3:ObjectCreated:*".into()], ..Default::default() };
        let put = |(position, key): (u64, &str)| v1::FileChange {
            position,
            key: key.into(),
            kind: 1,
            ..Default::default()
        };
        let changes = [(5, "a"), (6, "b"), (6, "c"), (6, "d"), (9, "e")].map(put);
        for batch in 1..=6 {
            let (mut offset, mut keys) = (FeedOffset::behind(1), String::new());
            while offset.after < 9 {
                let page: Vec<_> =
                    changes.iter().filter(|change| change.position > offset.after).cloned().collect();
                let first = messages(&[rule.clone(), rule.clone()], "photos", &page, offset, batch).remove(0);
                keys.extend(
                    first.body["Records"]
                        .as_array()
                        .unwrap()
                        .iter()
                        .map(|record| record["s3"]["object"]["key"].as_str().unwrap()),
                );
                offset = first.offset;
            }
            assert_eq!(keys, "abcde", "{batch}");
        }
    }
}
