//! Gives a ticket to somebody who has opened a share link. Any member can decide that with its own state. The leader looks at
//! the link again for each call that follows.
//!
//! Nobody can guess the secret of a link. Somebody who has a link and guesses its password must wait longer each time. Others
//! who have the same link do not wait, and neither do those with an unlock token.

use std::sync::Arc;

use bytes::Bytes;
use chunk_format::link::{LinkSecret, password_hash};
use dfs_proto::v1;
use dfs_proto::v1::LinkRefusal;
use dfs_types::limits::TICKET_MS;
use dfs_types::{BucketId, DfsError, ErrorCode, PrincipalId};
use metadata_core::authz::Viewer;
use metadata_core::query;
use server_kit::credentials::equal;
use zeroize::Zeroizing;

use super::{tickets, unlock_tokens};
use crate::audit::refusals::{Refusal, address_bytes, address_of};
use crate::handlers::sharing::links::expiry;
use crate::handlers::users::login::attempts::Subject;
use crate::pipeline::Operations;
use crate::raft::StateView;

type Decision = Result<v1::OpenLinkResponse, LinkRefusal>;

impl Operations {
    pub(super) fn open_link(
        &self,
        mut request: v1::OpenLinkRequest,
    ) -> Result<v1::OpenLinkResponse, DfsError> {
        let password = Zeroizing::new(std::mem::take(&mut request.password));
        let view = self.parts.consensus.local_view()?;
        let refusal = match self.decide_link(&view, &request, &password)? {
            Ok(answer) => return Ok(answer),
            Err(refusal) => refusal,
        };
        if matches!(refusal, LinkRefusal::Unknown | LinkRefusal::WrongPassword) {
            let address = address_of(&request.client_address);
            self.parts.audit.refused(Refusal::new(address, "OpenLink", ""));
        }
        Ok(v1::OpenLinkResponse { refusal: refusal.into(), ..Default::default() })
    }

    fn decide_link(
        &self,
        view: &StateView,
        request: &v1::OpenLinkRequest,
        password: &str,
    ) -> Result<Decision, DfsError> {
        let unknown = Ok(Err(LinkRefusal::Unknown));
        let Some(id) = LinkSecret::from_slice(&request.secret).map(|secret| secret.id()) else {
            return unknown;
        };
        let Some(row) = query::link(view, id)? else { return unknown };
        // A gateway of release 0.9 would take it for a link to read the folder.
        if row.upload.is_some() && !request.knows_upload_links {
            return unknown;
        }
        let maker = PrincipalId::from_slice(&row.principal_id)?;
        // This also finds out whether the link has ended.
        let facts = v1::RequestFacts {
            address: request.client_address.clone(),
            plain_http: request.plain_http,
            ..Default::default()
        };
        let viewer = match Viewer::load(view, maker, id) {
            Ok(viewer) => viewer.with_facts(facts).with_tags(Arc::clone(&self.parts)),
            Err(error) if error.code == ErrorCode::Unauthenticated => return unknown,
            Err(error) => return Err(error),
        };
        let Some(bucket) = query::system::bucket_by_id(view, BucketId::from_slice(&row.bucket_id)?)? else {
            return unknown;
        };
        if !query::link_gives(view, &viewer, &bucket, &row)? {
            return unknown;
        }
        let address = address_of(&request.client_address);
        let clock = query::clock(view)?;
        let pepper = (!row.password_hash.is_empty()).then(|| self.pepper(view)).transpose()?;
        let mut unlock_token = Bytes::new();
        if let Some(pepper) = pepper
            && !unlock_tokens::is_valid(&pepper, id, clock.unix_ms, &request.unlock_token)
        {
            if password.is_empty() {
                return Ok(Err(LinkRefusal::NeedsPassword));
            }
            let forms = crate::password_forms::candidates(password);
            let is_right =
                forms.iter().any(|form| equal(&password_hash(&pepper, &id, form), &row.password_hash));
            // Somebody who has to wait does not learn whether the password is right.
            let subjects = Subject::link(address, id);
            self.parts.users.attempts.begin(&subjects, self.now())?;
            if !is_right {
                return Ok(Err(LinkRefusal::WrongPassword));
            }
            self.parts.users.attempts.succeeded(&subjects);
            unlock_token = unlock_tokens::issue(&pepper, id, clock.unix_ms).into();
        }
        if query::link_is_used_up(&row) {
            return Ok(Err(LinkRefusal::UsedUp));
        }
        let expires_unix_ms = expiry(&row, &clock);
        let readers = match row.upload {
            Some(_) => query::upload_readers(view, &viewer, &bucket, &row.key)?,
            None => v1::UploadReaders::Unspecified,
        };
        let upload = row.upload.map(|upload| v1::UploadAllowance {
            bytes_left: upload.max_bytes.saturating_sub(upload.bytes),
            files_left: upload.max_files.saturating_sub(upload.files),
            expires_unix_ms,
            readers: readers.into(),
        });
        let details = row.details.unwrap_or_default();
        let claims = v1::TicketClaims {
            principal_id: row.principal_id,
            credential_id: id.to_vec().into(),
            client_address: address.map_or_else(Bytes::new, address_bytes),
            by_link: true,
            ..Default::default()
        };
        let parts = &self.parts;
        Ok(Ok(v1::OpenLinkResponse {
            ticket: tickets::sign(view, &parts.keyring, parts.cluster, &claims, TICKET_MS)?,
            bucket: bucket.name,
            key: row.key,
            folder: row.file_id.is_empty(),
            limited: row.max_uses != 0,
            upload,
            title: details.title,
            shared_by: if details.shows_maker { viewer.row().name.clone() } else { String::new() },
            asks_name: details.asks_name && upload.is_some(),
            unlock_token,
            expires_unix_ms,
            ..Default::default()
        }))
    }
}
