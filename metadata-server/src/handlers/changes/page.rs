//! ListChanges: one page of a feed.

use dfs_proto::v1::{self, FileChangeKind};
use dfs_types::limits::MAX_KEY_BYTES;
use dfs_types::{BucketName, DfsError, ErrorCode};
use metadata_core::authz::Authorized;
use metadata_core::query::{self, ChangeFeed};
use s3_protocol::etag;

use crate::handlers::buckets::manage::list_limit;
use crate::handlers::files::labels::Etags;
use crate::handlers::files::namespace::OwnerNames;
use crate::keyring::Keyring;
use crate::pipeline::session::Session;
use crate::raft::StateView;

impl Session {
    pub(crate) async fn list_changes(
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
        self.scan(move |session| {
            // The view is newer than the admission, and must have no change from behind a revocation.
            let viewer = session.viewer()?.reloaded(&view)?;
            let feed = query::change_feed(&view, &viewer, name.as_str(), &request.prefix)?;
            let since = request.since_unix_ms.map(|unix_ms| feed.cursor_at(&view, unix_ms)).transpose()?;
            let after = request.after.max(since.map(|(cursor, _)| cursor));
            let mut page = read_page(&session.parts().keyring, &view, &feed, after, limit)?;
            page.reaches_back = since.is_some_and(|(_, reaches_back)| reaches_back);
            if page.changes.is_empty() && request.after.is_some() {
                // Idle watchers would fill the audit log.
                session.noted.continues();
            }
            Ok(page)
        })
        .await
    }
}

pub(crate) fn read_page(
    keyring: &Keyring,
    view: &StateView,
    feed: &Authorized<ChangeFeed>,
    after: Option<u64>,
    limit: usize,
) -> Result<v1::ListChangesResponse, DfsError> {
    let (page, bucket) = (feed.page(view, after, limit)?, &feed.listing.bucket);
    let (mut names, mut etags) = (OwnerNames::new(view), Etags::with(keyring, bucket));
    let mut changes = Vec::new();
    for (position, entry) in page.entries {
        let writer = if entry.writer.is_empty() { String::new() } else { names.of(&entry.writer)? };
        for head in entry.changes {
            let exists = head.kind() != FileChangeKind::Delete;
            let tag =
                etags.open(&head.sealed_etag)?.unwrap_or_else(|| etag::derived(&head.file_id, head.version));
            changes.push(v1::FileChange {
                position,
                key: head.key,
                kind: head.kind,
                cause: entry.cause,
                file_id: head.file_id,
                version: head.version,
                version_id: if exists || head.marker {
                    query::version_id(bucket, head.own_id, head.version)
                } else {
                    String::new()
                },
                size: head.size,
                etag: if exists { etag::quoted(&tag).replace('"', "") } else { String::new() },
                writer: writer.clone(),
                unix_ms: entry.unix_ms,
            });
        }
    }
    let (bucket_id, position) = (bucket.bucket_id.clone(), view.position().0);
    Ok(v1::ListChangesResponse {
        changes,
        cursor: page.cursor,
        more: page.more,
        bucket_id,
        position,
        reaches_back: false,
    })
}
