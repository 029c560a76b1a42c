//! Deferred uploads: `InitUpload` proposes nothing, and the caller holds what the leader has decided, under a MAC. The
//! call that first changes the state begins the upload too, with the command `BeginDeferred`.
//!
//! A deferral gives no right. Each call is authorized as if the upload were in the state, and apply decides again. The MAC
//! shows that an `InitUpload` of this user was checked and recorded, before any grant was given.

use bytes::Bytes;
use chunk_format::keys::VersionBinding;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{BucketId, DfsError, ErrorCode, FileId, Secret, UploadId};
use metadata_core::apply::dry_run;
use metadata_core::authz::Authorized;
use metadata_core::query::{self, UploadView};
use prost::Message as _;
use zeroize::Zeroizing;

use crate::pipeline::session::{Session, UploadKeys, bucket_gone};
use crate::raft::StateView;

const MAC_CONTEXT: &str = "dfs deferral v1";
const REALM_CONTEXT: &str = "dfs deferred realm v1";

/// The upload that a call goes on with.
pub(super) struct UploadTarget {
    pub row: Authorized<UploadView>,
    pub view: StateView,
    /// The command that begins it, if it is not in the state yet.
    pub deferred: Option<v1::BeginDeferred>,
    /// Those that were drawn for that command.
    keys: Option<UploadKeys>,
}

impl Session {
    /// A deferral in the place of this command, and the same under its MAC. None if the command has to be proposed: below
    /// feature level 9, and if this leader's state refuses it, because only apply may say that for good.
    pub(super) async fn defer(
        &self,
        view: &StateView,
        mutation: &Option<v1::Mutation>,
        begin: &v1::BeginUpload,
    ) -> Result<Option<(v1::Deferral, Bytes)>, DfsError> {
        let position = view.position();
        let trial =
            v1::BeginDeferred { begin: Some(begin.clone()), deferred_at: position.0, ..Default::default() };
        if dry_run(view, position, self.command(mutation, Kind::BeginDeferred(trial))?).is_err() {
            return Ok(None);
        }
        self.still_admitted().await?;
        let mut nonce = vec![0; 16];
        self.parts().entropy.fill(&mut nonce);
        let begin = v1::BeginUpload {
            // The master key may be replaced meanwhile, so keys are made when the upload is proposed.
            wrapped_realm_secret: Bytes::new(),
            wrapped_version_key: Bytes::new(),
            // From here on the quota is asked for the bytes that have come.
            expected_size: 0,
            ..begin.clone()
        };
        let unix_ms = self.operations.unix_millis();
        let deferral =
            v1::Deferral { begin: Some(begin), position: position.0, unix_ms, nonce: nonce.into() };
        let mut bytes = Vec::with_capacity(deferral.encoded_len() + blake3::OUT_LEN);
        deferral.encode(&mut bytes).expect("a Vec grows");
        let mac = self.keyed_hash(view, MAC_CONTEXT, &[&bytes])?;
        bytes.extend_from_slice(mac.as_bytes());
        Ok(Some((deferral, bytes.into())))
    }

    /// The upload that this call has just deferred, for its first plan. It has no version key.
    pub(super) async fn just_deferred(
        &self,
        id: UploadId,
        mut deferral: v1::Deferral,
    ) -> Result<(Authorized<UploadView>, StateView), DfsError> {
        let view = self.local()?;
        let begin = self.take_beginning(&view, id, &mut deferral).await?;
        let row = query::deferred_upload(&view, self.viewer()?, &begin, deferral.unix_ms)?;
        if row.bucket.is_none() {
            return Err(bucket_gone());
        }
        self.note_upload(&row);
        Ok((row, view))
    }

    /// The caller's upload: from the state, or from `deferral` if it is not there.
    pub(super) async fn upload_target(
        &self,
        id: UploadId,
        deferral: &Bytes,
    ) -> Result<UploadTarget, DfsError> {
        let view = self.local()?;
        if deferral.is_empty() || query::system::upload(&view, id)?.is_some() {
            let (row, view) = self.upload_to_write(id).await?;
            return Ok(UploadTarget { row, view, deferred: None, keys: None });
        }
        let mut deferral = self.open_deferral(&view, id, deferral)?;
        let mut begin = self.take_beginning(&view, id, &mut deferral).await?;
        let (keyring, bucket) = (&self.parts().keyring, BucketId::from_slice(&begin.bucket_id)?);
        let bound = VersionBinding { bucket, file: FileId::from_slice(&begin.file_id)?, upload: id };
        let keys = UploadKeys { kek: self.kek_of(&view, bucket)?, key: keyring.draw(), bound };
        begin.wrapped_version_key = keyring.wrap_version_key(&keys.kek, &bound, &keys.key).into();
        let row = query::deferred_upload(&view, self.viewer()?, &begin, deferral.unix_ms)?;
        self.note_upload(&row);
        let deferred =
            v1::BeginDeferred { begin: Some(begin), deferred_at: deferral.position, ..Default::default() };
        Ok(UploadTarget { row, view, deferred: Some(deferred), keys: Some(keys) })
    }

    pub(super) fn keys_of(&self, target: &UploadTarget) -> Result<UploadKeys, DfsError> {
        match &target.keys {
            Some(keys) => Ok(keys.clone()),
            None => self.upload_keys(&target.view, target.row.id, &target.row),
        }
    }

    fn open_deferral(&self, view: &StateView, id: UploadId, bytes: &Bytes) -> Result<v1::Deferral, DfsError> {
        let missing =
            |why: &str| DfsError::new(ErrorCode::UploadNotFound, format!("there is no upload {id}{why}"));
        let (body, mac) = bytes.split_last_chunk::<32>().ok_or_else(|| missing(""))?;
        // This comparison takes constant time.
        if self.keyed_hash(view, MAC_CONTEXT, &[body])? != *mac {
            return Err(missing(""));
        }
        let deferral = v1::Deferral::decode(bytes.slice(..body.len())).map_err(|_| missing(""))?;
        if deferral.begin.as_ref().is_none_or(|begin| begin.upload_id != id.as_bytes()[..]) {
            return Err(missing(""));
        }
        if deferral.position < query::clock(view)?.epoch_floor {
            return Err(missing(": it has expired"));
        }
        Ok(deferral)
    }

    /// The beginning of the upload, without a version key. A realm secret of its own is the same in each call.
    async fn take_beginning(
        &self,
        view: &StateView,
        id: UploadId,
        deferral: &mut v1::Deferral,
    ) -> Result<v1::BeginUpload, DfsError> {
        let mut begin = deferral.begin.take().unwrap_or_default();
        let keyring = &self.parts().keyring;
        if begin.realm() == v1::RealmKind::None {
            begin.wrapped_realm_secret = if begin.part_of.is_empty() {
                let secret = Secret::new(self.keyed_hash(view, REALM_CONTEXT, &[&deferral.nonce])?.into());
                keyring.wrap_upload_secret(&id, &secret).into()
            } else {
                let (whole_id, whole) = self.whole_of(&begin.part_of).await?;
                self.realm_for_part(whole_id, &whole, id)?.wrapped_secret.into()
            };
        }
        Ok(begin)
    }

    /// A hash of the caller's id and `parts` in a row, under a key that all members have.
    pub(crate) fn keyed_hash(
        &self,
        view: &StateView,
        context: &str,
        parts: &[&[u8]],
    ) -> Result<blake3::Hash, DfsError> {
        let key = Zeroizing::new(blake3::derive_key(context, self.operations.pepper(view)?.expose()));
        let mut hasher = blake3::Hasher::new_keyed(&key);
        hasher.update(self.principal_id()?.as_bytes());
        for part in parts {
            hasher.update(part);
        }
        Ok(hasher.finalize())
    }
}

/// The deferral and the chunks that come with the end of an upload.
pub(super) fn content_of(content: &Option<v1::DeferredContent>) -> (&Bytes, &[v1::PageChunk]) {
    static NO_DEFERRAL: Bytes = Bytes::new();
    match content {
        Some(content) => (&content.deferral, &content.chunks),
        None => (&NO_DEFERRAL, &[]),
    }
}
