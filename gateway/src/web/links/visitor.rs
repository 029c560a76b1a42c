//! Somebody who comes with a share link. The metadata service says what the link gives, and whether it still does.
//!
//! All visitors of a gateway have places and memory of their own, so they take none from its users. They share them by the
//! networks from which they come. A stranger without a good link has no place at all.

use std::time::Duration;

use bytes::Bytes;
use dfs_client::v1::{LinkRefusal, OpenLinkRequest, UploadAllowance};
use dfs_client::{Client, ErrorCode, FileRef};
use dfs_types::PrincipalId;
use http::request::Parts;
use serde::Serialize;

use super::pages::ErrorPage;
use super::password;
use crate::signed::client_address;
use crate::web::strangers::network;
use crate::{plain_http, telemetry};

/// For connections, all visitors are one user, who makes room for others first.
const VISITORS: PrincipalId = PrincipalId([0xfd; 16]);
/// An unknown link is asked for again after this time, because not every metadata server knows a new link yet. Those who guess
/// links wait too.
const NOT_KNOWN_YET: Duration = Duration::from_secs(1);

/// What a link gives.
pub struct Visitor {
    /// Acts for the maker of the link, and can only read what the link gives.
    pub client: Client,
    pub bucket: String,
    /// Of a folder: what the keys in it begin with.
    pub key: String,
    pub is_folder: bool,
    /// The link has a limit of downloads.
    pub is_limited: bool,
    /// 0: never.
    pub expires_unix_ms: u64,
    /// Of an upload link, whose client can read nothing.
    pub upload: Option<UploadAllowance>,
    pub caption: Caption,
    /// The page of an upload link asks for the visitor's name.
    pub asks_name: bool,
    /// For the cookie. Empty unless a password was checked.
    pub unlock_token: Bytes,
}

/// What the maker of a link has chosen to tell its visitors.
#[derive(Clone, Debug, Serialize)]
pub struct Caption {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub title: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub shared_by: String,
}

impl Visitor {
    /// Shows the link and perhaps a password.
    ///
    /// # Errors
    /// If the link is not good, or needs another password.
    pub async fn open(client: &Client, head: &Parts, secret: [u8; 16]) -> Result<Self, ErrorPage> {
        let request = OpenLinkRequest {
            secret: secret.to_vec().into(),
            password: password::from_basic(&head.headers).unwrap_or_default(),
            unlock_token: password::unlock_token(&head.headers, &secret).unwrap_or_default().into(),
            client_address: client_address(head),
            plain_http: plain_http::is_plain(head),
            knows_upload_links: true,
        };
        let mut answer = client.open_link(request.clone()).await?;
        if answer.refusal() == LinkRefusal::Unknown {
            tokio::time::sleep(NOT_KNOWN_YET).await;
            answer = client.open_link(request).await?;
        }
        if answer.ticket.is_empty() {
            return Err(match answer.refusal() {
                LinkRefusal::NeedsPassword => ErrorPage::password(false),
                LinkRefusal::WrongPassword => ErrorPage::password(true),
                LinkRefusal::UsedUp => ErrorPage::used_up(),
                LinkRefusal::Unknown | LinkRefusal::Unspecified => ErrorPage::nothing(),
            });
        }
        transport::serve_for(&head.extensions, network(head));
        transport::admit_user(&head.extensions, VISITORS);
        Ok(Self {
            client: plain_http::client(client, head).acting_for(&answer.ticket)?,
            bucket: answer.bucket,
            key: answer.key,
            is_folder: answer.folder,
            is_limited: answer.limited,
            expires_unix_ms: answer.expires_unix_ms,
            upload: answer.upload,
            caption: Caption { title: answer.title, shared_by: answer.shared_by },
            asks_name: answer.asks_name,
            unlock_token: answer.unlock_token,
        })
    }

    pub fn file(&self, key: &str) -> FileRef {
        format!("/{}/{key}", self.bucket).into()
    }

    /// The name that people see: the last part of the key. If a whole bucket is shared, it is the bucket's name.
    pub fn name_of<'n>(&'n self, key: &'n str) -> &'n str {
        let name = key.strip_suffix('/').unwrap_or(key).rsplit('/').next().unwrap_or_default();
        if key.is_empty() { &self.bucket } else { name }
    }

    /// Counts a download, before anything of it is sent. `kind`: `file` or `zip`.
    ///
    /// # Errors
    /// If the link was used up meanwhile.
    pub async fn count(&self, kind: &'static str) -> Result<(), ErrorPage> {
        match self.client.use_link(false).await {
            Ok(_) => {
                telemetry::link_used(kind);
                Ok(())
            }
            Err(error) if error.code == ErrorCode::LimitExceeded => Err(ErrorPage::used_up()),
            Err(error) => Err(error.into()),
        }
    }

    /// Tells the cluster of content that does not count as a download, such as a later part, so that the audit log has it.
    pub async fn note_later_part(&self) -> Result<(), ErrorPage> {
        self.client.use_link(true).await?;
        Ok(())
    }
}
