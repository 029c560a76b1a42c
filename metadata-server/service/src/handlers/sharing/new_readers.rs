//! Tells a caller who would gain access to files by a move, a copy or a restore, and refuses such a restore without consent.

use std::sync::Arc;

use dfs_proto::v1;
use dfs_proto::v1::ReaderKind;
use dfs_types::{CredentialId, DfsError, ErrorCode, Step};
use metadata_core::authz::ALL_USERS;
use metadata_core::kv::KvRead;
use metadata_core::query::{self, Reader, ReadersCursor, Share};

use crate::handlers::users::principals::name_of;
use crate::pipeline::session::Session;

/// In place of the prefix for which a cursor is sealed. No key has a zero byte.
const CURSOR_SCOPE: &str = "\0new readers";

impl Session {
    pub(crate) async fn new_readers(
        &self,
        request: v1::NewReadersRequest,
    ) -> Result<v1::NewReadersResponse, DfsError> {
        let view = self.view().await?;
        self.scan(move |session| {
            let (viewer, tags) = (session.viewer()?, Arc::clone(&session.operations.parts));
            let bucket = query::bucket_of_arrivals(&view, viewer, &request.arrivals)?;
            let cursor = match request.cursor.as_str() {
                "" => ReadersCursor::default(),
                sealed => {
                    read_cursor(&session.opened_for(&bucket, CURSOR_SCOPE, sealed)?).ok_or_else(|| {
                        let message = "the cursor is not one of this request: begin again without it";
                        DfsError::new(ErrorCode::InvalidArgument, message)
                    })?
                }
            };
            let page = query::new_readers(&view, viewer, tags, &request.arrivals, &cursor)?;
            let sealed =
                page.next.map(|next| session.sealed_for(&bucket, CURSOR_SCOPE, &write_cursor(&next)));
            Ok(v1::NewReadersResponse {
                readers: page
                    .named
                    .iter()
                    .map(|share| reader(&view, &bucket, share))
                    .collect::<Result<_, _>>()?,
                more: page.more,
                next_cursor: sealed.transpose()?.unwrap_or_default(),
                position: view.position().0,
            })
        })
        .await
    }

    /// A restore copies an earlier version onto its own name, and shares that are newer than the version then cover it.
    ///
    /// # Errors
    /// `failed_precondition` if that gives a reader one of these versions, which are paths of one bucket with their numbers.
    pub(crate) async fn refuse_new_readers(&self, restored: Vec<(String, u64)>) -> Result<(), DfsError> {
        let arrival = |(path, version): (String, u64)| v1::Arrival {
            from: path.clone(),
            from_version: Some(version),
            to: path,
            renames: false,
        };
        let (view, arrivals): (_, Vec<_>) = (self.view().await?, restored.into_iter().map(arrival).collect());
        self.scan(move |session| {
            let mut next = Some(ReadersCursor::default());
            while let Some(cursor) = next {
                let tags = Arc::clone(&session.operations.parts);
                let page = query::new_readers(&view, session.viewer()?, tags, &arrivals, &cursor)?;
                if !page.named.is_empty() || page.more > 0 {
                    let message = "the restore would give an earlier version to readers who have not had it";
                    let remedy = ": end the newer shares, or consent with `allow_shared`";
                    let error =
                        DfsError::new(ErrorCode::FailedPrecondition, message).with_reason("new_readers");
                    return Err(error.with_remedy(remedy, [Step::new("manual", &[])]));
                }
                next = page.next;
            }
            Ok(())
        })
        .await
    }
}

fn reader(kv: &dyn KvRead, bucket: &v1::BucketRow, share: &Share) -> Result<v1::NewReader, DfsError> {
    let mut reader = v1::NewReader { path: format!("/{}/{}", bucket.name, share.key), ..Default::default() };
    let kind = match share.reader {
        Reader::Public => ReaderKind::Public,
        Reader::Ipfs => ReaderKind::Ipfs,
        Reader::Subject(ALL_USERS) => ReaderKind::AllUsers,
        Reader::Subject(id) if query::principal(kv, id)?.is_some_and(|row| row.group) => ReaderKind::Group,
        Reader::Subject(_) => ReaderKind::User,
        Reader::Link(id) => {
            reader.link_id = id.to_vec().into();
            ReaderKind::Link
        }
    };
    if matches!(kind, ReaderKind::Group | ReaderKind::User | ReaderKind::Link) {
        reader.name = name_of(kv, share.principal.as_bytes())?;
    }
    Ok(v1::NewReader { kind: kind.into(), ..reader })
}

fn write_cursor(cursor: &ReadersCursor) -> String {
    let link = cursor.links_after.map(|id| u128::from_be_bytes(id.0).to_string()).unwrap_or_default();
    format!("{link}:{}:{}", cursor.arrival, cursor.files)
}

fn read_cursor(text: &str) -> Option<ReadersCursor> {
    let (link, rest) = text.split_once(':')?;
    let (arrival, files) = rest.split_once(':')?;
    let links_after = match link {
        "" => None,
        link => Some(CredentialId(link.parse::<u128>().ok()?.to_be_bytes())),
    };
    Some(ReadersCursor { links_after, arrival: arrival.parse().ok()?, files: files.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_is_read_as_it_was_written() {
        for links_after in [None, Some(CredentialId([0; 16])), Some(CredentialId([0xfe; 16]))] {
            let cursor = ReadersCursor { links_after, arrival: 7, files: "0161".into() };
            assert_eq!(read_cursor(&write_cursor(&cursor)), Some(cursor));
        }
        assert_eq!(["", "1:2", "x:1:", ":-1:"].map(read_cursor), [None, None, None, None]);
    }
}
