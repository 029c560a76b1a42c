//! ListChanges: one page of a feed.

use dfs_proto::serials;
use dfs_proto::v1::{self, FileChangeKind};
use dfs_types::limits::MAX_KEY_BYTES;
use dfs_types::{BucketName, DfsError, ErrorCode};
use metadata_core::authz::{Authorized, Viewer};
use metadata_core::query::{self, ChangeFeed};
use s3_protocol::etag;

use super::events::EventReader;
use super::history::{ensure_contained, ensure_not_suspected, lineage_of};
use crate::handlers::buckets::manage::list_limit;
use crate::handlers::files::labels::Etags;
use crate::handlers::files::namespace::OwnerNames;
use crate::pipeline::Operations;
use crate::pipeline::session::Session;
use crate::raft::StateView;

/// The version of each event is opened for its headers.
const MAX_CHANGES_WITH_EVENTS: usize = 100;
/// A page ends behind the entry that reaches this. Each event can have 8 KiB, and a gateway holds pages for its slow watchers.
const MAX_PAGE_HEADER_BYTES: usize = 128 << 10;

impl Session {
    pub async fn list_changes(
        &self,
        request: v1::ListChangesRequest,
    ) -> Result<v1::ListChangesResponse, DfsError> {
        let (name, limit) = (BucketName::new(request.bucket.as_str())?, list_limit(request.limit)?);
        if request.prefix.len() > MAX_KEY_BYTES {
            return Err(DfsError::new(
                ErrorCode::InvalidArgument,
                format!("a prefix has at most {MAX_KEY_BYTES} bytes"),
            ));
        }
        let view = self.view().await?;
        ensure_not_suspected(&self.parts().consensus)?;
        let lineage = lineage_of(&self.parts().consensus, &view).await;
        self.scan(move |session| {
            // The view is newer than the admission, and must have no change from behind a revocation.
            let viewer = session.viewer()?.reloaded(&view)?;
            let feed = query::change_feed(&view, &viewer, name.as_str(), &request.prefix)?;
            request.history.iter().try_for_each(|seen| ensure_contained(seen, &lineage))?;
            let since = request.since_unix_ms.map(|unix_ms| feed.cursor_at(&view, unix_ms)).transpose()?;
            let after = request.after.max(since.map(|(cursor, _)| cursor));
            // A listing's position is the end of a log entry, which lies behind the last command.
            let (last, end) = (query::applied(&view)?.0, view.position().0);
            let after = after.map(|after| if after <= end { after.min(last) } else { after });
            let events_for = request.with_events.then_some(&viewer);
            let limit = if request.with_events { limit.min(MAX_CHANGES_WITH_EVENTS) } else { limit };
            let mut page = read_page(&session.operations, &view, &feed, after, limit, events_for)?;
            page.reaches_back = since.is_some_and(|(_, reaches_back)| reaches_back);
            page.history = v1::HistoryMark::at(view.position().log_index(), &lineage);
            let continues = request.after.is_some() || request.history.is_some();
            if page.changes.is_empty() && page.events.is_empty() && continues {
                // Idle watchers would fill the audit log.
                session.noted.continues();
            }
            Ok(page)
        })
        .await
    }
}

/// `events_for`: the page also has events, with what this caller may know of them.
pub(crate) fn read_page(
    operations: &Operations,
    view: &StateView,
    feed: &Authorized<ChangeFeed>,
    after: Option<u64>,
    limit: usize,
    events_for: Option<&Viewer>,
) -> Result<v1::ListChangesResponse, DfsError> {
    let (mut page, bucket) = (feed.page(view, after, limit)?, &feed.listing.bucket);
    let (mut names, mut etags) = (OwnerNames::new(view), Etags::with(&operations.parts.keyring, bucket));
    let reader = events_for.map(|viewer| EventReader::new(operations, view, feed, viewer)).transpose()?;
    let (mut changes, mut events, mut header_bytes) = (Vec::new(), Vec::new(), 0);
    for (position, entry) in page.entries {
        let writer = if entry.writer.is_empty() { String::new() } else { names.of(&entry.writer)? };
        let mut show = |head: &v1::HeadChange| -> Result<v1::FileChange, DfsError> {
            let exists = head.kind() != FileChangeKind::Delete;
            let tag =
                etags.open(&head.sealed_etag)?.unwrap_or_else(|| etag::derived(&head.file_id, head.version));
            Ok(v1::FileChange {
                position,
                key: head.key.clone(),
                kind: head.kind,
                cause: entry.cause,
                file_id: head.file_id.clone(),
                version: head.version,
                version_id: if exists || head.marker {
                    query::version_id(bucket, head.own_id, head.version)
                } else {
                    String::new()
                },
                size: head.size,
                etag: if exists { etag::quoted(&tag).replace('"', "") } else { String::new() },
                writer: writer.clone(),
                by_link: entry.by_link,
                unix_ms: entry.unix_ms,
                serial: serials::or_derived(head.serial, &head.file_id),
                born_unix_ms: head.born_unix_ms,
                folder_bytes: entry.folder_bytes(head.kind()),
                with_history: head.with_history,
            })
        };
        let shown = entry.changes.iter().map(&mut show).collect::<Result<Vec<_>, _>>()?;
        if let Some(reader) = &reader {
            for event in reader.events(&entry, &shown, &mut show)? {
                header_bytes +=
                    event.headers.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>();
                events.push(event);
            }
        }
        changes.extend(shown);
        if header_bytes >= MAX_PAGE_HEADER_BYTES {
            (page.cursor, page.more) = (position, true);
            break;
        }
    }
    let (bucket_id, position) = (bucket.bucket_id.clone(), view.position().0);
    Ok(v1::ListChangesResponse {
        changes,
        events,
        cursor: page.cursor,
        more: page.more,
        bucket_id,
        position,
        reaches_back: false,
        history: None,
    })
}
