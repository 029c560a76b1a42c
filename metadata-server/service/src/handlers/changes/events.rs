//! S3's events for the entries of a feed. Their headers come from the version, which is opened with the reader's rights. It can
//! be gone before a webhook is called, so in a bucket with notification rules the feed has a sealed copy of them.

use std::collections::BTreeMap;

use chunk_format::keys::Kek;
use chunk_format::root::{Root, open_root};
use chunk_format::tags::{open_tags, seal_tags};
use dfs_proto::v1::{self, ObjectEventKind as Event};
use dfs_types::{BucketId, DfsError, ErrorCode, FileId};
use metadata_core::authz::{Action, Authorized, S3Action, Viewer};
use metadata_core::query::{self, ChangeFeed};
use s3_protocol::notification::{event_of, is_removal};
use s3_protocol::stored_headers;

use crate::handlers::users::principals::name_of;
use crate::pipeline::Operations;
use crate::pipeline::session::Session;
use crate::raft::StateView;

/// Further events of one command have no headers. Those of a renamed folder could exceed the size of a message.
const MAX_ENTRY_HEADER_BYTES: usize = 1 << 20;

impl Session {
    /// For the event of the version that this call is about to write. The write goes on if that fails.
    pub(crate) fn keep_headers(&self, kek: &Kek, bucket: BucketId, root: &Root) {
        let rules = self.local().and_then(|view| query::system::notifications_row(&view, bucket));
        if matches!(rules, Ok(Some(_))) {
            let headers = stored_headers::all(&root.content_type, &root.user_metadata);
            let sealed = seal_tags(kek, &headers, self.parts().keyring.entropy()).unwrap_or_default();
            self.noted.sealed_headers.get_or_init(|| sealed.into());
        }
    }

    /// For the caller's command.
    pub(crate) fn event_source(&self, source: Option<v1::RequestSource>) -> Option<v1::RequestSource> {
        let Some(sealed) = self.noted.sealed_headers.get() else { return source };
        Some(v1::RequestSource { sealed_headers: sealed.clone(), ..source.unwrap_or_default() })
    }
}

pub(super) struct EventReader<'a> {
    operations: &'a Operations,
    view: &'a StateView,
    bucket: &'a v1::BucketRow,
    owner: String,
    /// None: the caller may see no headers.
    viewer: Option<Viewer>,
    manages: bool,
}

impl<'a> EventReader<'a> {
    pub fn new(
        operations: &'a Operations,
        view: &'a StateView,
        feed: &'a Authorized<ChangeFeed>,
        viewer: &Viewer,
    ) -> Result<Self, DfsError> {
        let (bucket, viewer) = (&feed.listing.bucket, feed.header_reader(viewer));
        let manages = match &viewer {
            Some(viewer) => query::as_manager(view, viewer, bucket)?.is_some(),
            None => false,
        };
        Ok(Self { operations, view, bucket, owner: name_of(view, &bucket.owner)?, viewer, manages })
    }

    /// `changes` are those of the entry, as `show` has made them.
    pub fn events(
        &self,
        entry: &v1::FeedEntryRow,
        changes: &[v1::FileChange],
        show: &mut dyn FnMut(&v1::HeadChange) -> Result<v1::FileChange, DfsError>,
    ) -> Result<Vec<v1::ObjectEvent>, DfsError> {
        let source = entry.source.clone().unwrap_or_default();
        let mut events = Vec::new();
        for stored in &entry.events {
            let Some(head) = &stored.version else { continue };
            let mut version = show(head)?;
            if head.own_id {
                version.version_id = head.version.to_string();
            }
            events.push(v1::ObjectEvent { kind: stored.kind, version: Some(version), ..Default::default() });
        }
        for mut event in changes.iter().cloned().map(event_of) {
            if !entry.events.is_empty() {
                event.set_kind(Event::Unspecified);
            } else if source.form && event.kind() == Event::Put {
                event.set_kind(Event::Post);
            } else if source.copy && event.kind() == Event::Put {
                event.set_kind(Event::Copy);
            }
            events.push(event);
        }
        let mut header_bytes = 0;
        for event in &mut events {
            event.bucket_owner.clone_from(&self.owner);
            if self.manages {
                event.address = entry.address.clone();
                event.user_agent.clone_from(&source.user_agent);
                event.request_id.clone_from(&source.request_id);
            }
            if !is_removal(event.kind())
                && !is_removal(event.former_kind())
                && header_bytes < MAX_ENTRY_HEADER_BYTES
                && let (Some(viewer), Some(version)) = (&self.viewer, &event.version)
            {
                event.headers = match self.headers(viewer, version, &source.sealed_headers) {
                    Ok(headers) => headers.into_iter().collect(),
                    Err(error) if error.code == ErrorCode::Io => return Err(error),
                    // The version is gone, hidden or damaged. That must not hold up the events behind it.
                    Err(_) => Default::default(),
                };
                header_bytes +=
                    event.headers.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>();
            }
        }
        Ok(events)
    }

    fn headers(
        &self,
        viewer: &Viewer,
        version: &v1::FileChange,
        sealed: &[u8],
    ) -> Result<BTreeMap<String, String>, DfsError> {
        let file = FileId::from_slice(&version.file_id)?;
        match query::find_by_id(self.view, viewer, file, Some(version.version), Action::Read) {
            Ok(found) => {
                let Some(row) = &found.row else { return Ok(BTreeMap::new()) };
                let (key, bound) = self.operations.version_key(self.view, row)?;
                let root = open_root(&key, &bound, &row.sealed_root)?;
                Ok(stored_headers::all(&root.content_type, &root.user_metadata))
            }
            // The ACL and the tags that guarded it are gone too, so only a manager gets the copy.
            Err(error) if error.code.is_not_found() && self.manages => {
                query::bucket_for_key(
                    self.view,
                    viewer,
                    &self.bucket.name,
                    &version.key,
                    S3Action::GetObject,
                )?;
                Ok(open_tags(&self.operations.parts.keyring.kek_of(self.bucket)?, sealed)?)
            }
            Err(error) => Err(error),
        }
    }
}
