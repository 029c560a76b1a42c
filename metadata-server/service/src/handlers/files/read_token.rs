//! Read tokens. A read takes several calls of `OpenRead`, and the token lets the later ones reach the version of the first.
//!
//! The caller holds the token under a MAC, so the state knows nothing of reads and keeps no version for them.
//! `authz/begun_read.rs` in metadata-core decides what a token allows.
//!
//! A token costs one MAC. A lease would cost a command for each read, and let a reader delay a purge; opening versions by
//! their guessable numbers would show readers the history. The price: a read breaks off if the bucket does not keep the
//! replaced version.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::file_selector::By;
use dfs_types::limits::TICKET_MS;
use dfs_types::{DfsError, ErrorCode, FileId};
use metadata_core::authz::{Action, Authorized};
use metadata_core::query::{self, FileView};
use prost::Message as _;

use crate::pipeline::session::{Session, deleted, path_of};
use crate::raft::StateView;

const MAC_CONTEXT: &str = "dfs read token v1";
/// A read may go on for so long after its version was last current under a name that the reader may read.
const LIFE_MS: u64 = TICKET_MS;

/// The version that a call of `OpenRead` reads.
pub(super) struct ReadTarget {
    pub found: Authorized<FileView>,
    pub row: Authorized<v1::VersionRow>,
    /// Of the request's token, if the next one must not say more.
    claims: Option<v1::ReadClaims>,
}

impl Session {
    pub(super) async fn read_target(
        &self,
        view: &StateView,
        request: &v1::OpenReadRequest,
    ) -> Result<ReadTarget, DfsError> {
        let claims = self.open_read_token(view, request)?;
        let (error, mut claims) = match (self.find_content(view, &request.file), claims) {
            (Ok((found, row)), claims) => {
                // A recovery can give the number of a lost version to another one.
                if claims.as_ref().is_some_and(|claims| claims.manifest_id != row.manifest_id) {
                    return Err(DfsError::new(ErrorCode::NotFound, "the version that is being read is gone"));
                }
                return Ok(ReadTarget { claims: claims.filter(|_| !found.current), found, row });
            }
            (Err(error), None) => return Err(error),
            (Err(error), Some(claims)) => (error, claims),
        };
        if !error.code.is_not_found() && error.code != ErrorCode::PermissionDenied {
            return Err(error);
        }
        if !query::is_in_place(view, &claims)? {
            let view = view.clone();
            claims = self.scan(move |_| query::follow_renames(&view, claims)).await?;
        }
        let (viewer, file) = (self.viewer()?, FileId::from_slice(&claims.file_id)?);
        let (found, claims) = match query::find_by_id(view, viewer, file, Some(claims.version), Action::Read)
        {
            Ok(found) if found.current => (found, None),
            Ok(found) => (found, Some(claims)),
            Err(_) => (query::find_begun(view, viewer, &claims)?, Some(claims)),
        };
        self.noted.is_about(|| path_of(&found));
        let row = found.content().ok_or_else(|| deleted(&found))?;
        Ok(ReadTarget { found, row, claims })
    }

    /// The token for the call after this one.
    pub(super) fn read_token(
        &self,
        view: &StateView,
        request: &v1::OpenReadRequest,
        target: &ReadTarget,
    ) -> Result<Bytes, DfsError> {
        let (found, position) = (&target.found, view.position().0);
        let claims = match &target.claims {
            Some(claims) if found.current => v1::ReadClaims { position, ..claims.clone() },
            // A rename may have left this version behind, and have to be followed when it expires.
            Some(claims) => claims.clone(),
            None => v1::ReadClaims {
                bucket_id: found.bucket.bucket_id.clone(),
                key: found.file.key.clone(),
                was_current: found.current,
                file_id: found.file_id.to_vec().into(),
                version: found.version,
                manifest_id: target.row.manifest_id.clone(),
                position,
                expires_ms: query::clock(view)?.cluster_ms + LIFE_MS,
            },
        };
        let mut token = Vec::with_capacity(claims.encoded_len() + blake3::OUT_LEN);
        claims.encode(&mut token).expect("a Vec grows");
        let pinned = pinned(request).unwrap_or((&found.file_id.0[..], found.version));
        let mac = self.read_token_mac(view, pinned, &token)?;
        token.extend_from_slice(mac.as_bytes());
        Ok(token.into())
    }

    /// None: the request has no token that is good for it, and is decided without one.
    fn open_read_token(
        &self,
        view: &StateView,
        request: &v1::OpenReadRequest,
    ) -> Result<Option<v1::ReadClaims>, DfsError> {
        let (Some(pinned), Some((body, mac))) =
            (pinned(request), request.read_token.split_last_chunk::<32>())
        else {
            return Ok(None);
        };
        // This comparison takes constant time.
        if self.read_token_mac(view, pinned, body)? != *mac {
            return Ok(None);
        }
        let now_ms = query::clock(view)?.cluster_ms;
        Ok(v1::ReadClaims::decode(body).ok().filter(|claims| now_ms <= claims.expires_ms))
    }

    fn read_token_mac(
        &self,
        view: &StateView,
        (file_id, version): (&[u8], u64),
        claims: &[u8],
    ) -> Result<blake3::Hash, DfsError> {
        let credential = self.viewer()?.credential();
        self.keyed_hash(view, MAC_CONTEXT, &[&credential.0[..], file_id, &version.to_be_bytes()[..], claims])
    }
}

/// The file id and the version by which all later calls of a read name it, wherever it is by then.
fn pinned(request: &v1::OpenReadRequest) -> Option<(&[u8], u64)> {
    match request.file.as_ref()? {
        v1::FileSelector { by: Some(By::FileId(id)), version: Some(version) }
            if id.len() == size_of::<FileId>() && *version != dfs_types::NULL_VERSION =>
        {
            Some((&id[..], *version))
        }
        _ => None,
    }
}
