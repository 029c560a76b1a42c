//! One turn of a queue at its target: reads the feed with the rights that the rules' author has now, and posts it in order.

use std::time::Duration;

use dfs_proto::v1;
use dfs_types::ids::hex;
use dfs_types::limits::DEFAULT_DEADLINE_MS;
use dfs_types::{DfsError, ErrorCode, PrincipalId};
use metadata_core::query;
use s3_protocol::event_record::{RecordFormat, record};
use s3_protocol::notification::EventFilter;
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
    /// So many events of the next position are done with too.
    events: usize,
}

impl FeedOffset {
    pub fn behind(after: u64) -> Self {
        Self { after, events: 0 }
    }
}

struct WebhookMessage {
    /// Of the last event in it.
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
            let (delivery, batch, format) = (self.clone(), target.batch, target.format.clone());
            let page = blocking(move || delivery.next_page(&view, batch, &format)).await?;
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

    fn next_page(
        &self,
        view: &StateView,
        batch: usize,
        format: &RecordFormat,
    ) -> Result<MessagePage, DfsError> {
        let ((bucket_id, target), parts) = (&self.id, &self.operations.parts);
        let row = query::system::notifications_row(view, *bucket_id)?.unwrap_or_default();
        let marks = row.since_level_10.iter().copied().chain(std::iter::repeat(false));
        let rules = row.rules.iter().zip(marks).filter(|(rule, _)| rule.target == *target);
        let filters: Vec<_> = rules.map(|(rule, is_new)| EventFilter::new(rule.clone(), is_new)).collect();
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
        let limit = batch.max(LEAST_DELIVERY_PAGE);
        let page = read_page(&self.operations, view, &feed, Some(from.after), limit, Some(&author))?;
        Ok(MessagePage {
            messages: messages(&filters, bucket, &page.events, from, batch, format),
            cursor: page.cursor,
            more: page.more,
        })
    }
}

/// An event goes to a target once, under the first rule that asks for it. `EventName` and `Key` are those of the first record,
/// for receivers that were written for MinIO.
fn messages(
    filters: &[EventFilter],
    bucket: &str,
    events: &[v1::ObjectEvent],
    from: FeedOffset,
    batch: usize,
    format: &RecordFormat,
) -> Vec<WebhookMessage> {
    let mut wanted = Vec::new();
    let events: Vec<_> = events.iter().filter_map(|event| Some((event.version.as_ref()?, event))).collect();
    for command in events.chunk_by(|(one, _), (other, _)| one.position == other.position) {
        for (&(change, event), done) in command.iter().zip(1..) {
            let offset = if done == command.len() {
                FeedOffset::behind(change.position)
            } else {
                FeedOffset { after: change.position - 1, events: done }
            };
            let record = filters.iter().find_map(|filter| record(filter, bucket, event, format));
            wanted.extend(record.filter(|_| offset > from).map(|record| (offset, &change.key, record)));
        }
    }
    let message = |records: &[(FeedOffset, &String, Value)]| {
        let ((_, key, first), (offset, ..)) = (records.first()?, records.last()?);
        let records: Vec<_> = records.iter().map(|(.., record)| record).collect();
        let body = match format {
            RecordFormat::Aws { .. } => json!({ "Records": records }),
            _ => {
                json!({ "EventName": first["eventName"], "Key": format!("{bucket}/{key}"), "Records": records })
            }
        };
        Some(WebhookMessage { offset: *offset, body, outcome: "delivered" })
    };
    wanted.chunks(batch).filter_map(message).collect()
}

#[cfg(test)]
mod tests {
    use s3_protocol::notification::event_of;

    use super::*;

    #[test]
    fn a_webhook_that_takes_one_request_a_turn_gets_each_change_once() {
        let rule = v1::NotificationRule { events: vec!["s3:ObjectCreated:*".into()], ..Default::default() };
        let filters = [rule.clone(), rule].map(|rule| EventFilter::new(rule, true));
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
                let page: Vec<_> = changes
                    .iter()
                    .filter(|change| change.position > offset.after)
                    .cloned()
                    .map(event_of)
                    .collect();
                let first =
                    messages(&filters, "photos", &page, offset, batch, &RecordFormat::Webhook).remove(0);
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
