//! Share links, with which people without an account read a file or a folder, or add files to a folder.

use chunk_format::link::LinkSecret;
use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, OsEntropy};
use zeroize::Zeroizing;

use super::buckets::older_servers;
use crate::options::LinkOptions;
use crate::{Client, Result};

/// A new share link.
pub struct NewLink {
    /// The end of its URL. The address of a gateway's port for HTTP stands before it. The cluster does not keep it, so
    /// nobody can show it again.
    pub url_path: Zeroizing<String>,
    pub info: v1::LinkInfo,
}

impl Client {
    /// The same client, with or without the consent that its shares, grants, policies and links open what visitors send through an
    /// upload link. Without it the cluster refuses such a change, with the reason `upload_folder_shared`.
    pub fn allowing_shared(&self, allowed: bool) -> Self {
        Self { allow_shared: allowed, ..self.clone() }
    }

    /// Makes a link for a file, or for all files of a folder. The path of a folder has a slash at its end. Everybody
    /// who has the link can read that, as long as the caller may. With [`LinkOptions::upload`] they can add files to the folder
    /// instead, and read nothing.
    pub async fn create_link(&self, path: &str, options: &LinkOptions) -> Result<NewLink> {
        let secret = LinkSecret::draw(&OsEntropy);
        let (id, client) = (secret.id(), self.allowing_shared(self.allow_shared || options.allow_shared));
        let details = Some(options.details.clone()).filter(|details| *details != v1::LinkDetails::default());
        let info = match options.upload {
            None => {
                let build = |mutation| v1::CreateLinkRequest {
                    mutation: Some(mutation),
                    link_id: id.to_vec().into(),
                    path: path.to_owned(),
                    lifetime_ms: options.lifetime_ms,
                    password: options.password.to_string(),
                    max_uses: options.max_uses,
                    details: details.clone(),
                };
                client.change(build).await?
            }
            Some(_) if options.max_uses != 0 => {
                let message = "an upload link has no downloads to limit: limit its files";
                return Err(DfsError::new(ErrorCode::InvalidArgument, message));
            }
            upload => {
                let build = |mutation| v1::CreateUploadLinkRequest {
                    mutation: Some(mutation),
                    link_id: id.to_vec().into(),
                    path: path.to_owned(),
                    lifetime_ms: options.lifetime_ms,
                    password: options.password.to_string(),
                    upload,
                    details: details.clone(),
                };
                client.change(build).await?
            }
        };
        Ok(NewLink { url_path: secret.url_path(), info })
    }

    /// The links of a user, with how often each was used; an empty name means the caller.
    pub async fn links(&self, user: &str) -> Result<Vec<v1::LinkInfo>> {
        Ok(self.ask(v1::ListLinksRequest { user: user.to_owned(), ..Default::default() }).await?.links)
    }

    /// What holds for a link that the caller would make to this file or folder.
    pub async fn link_terms(&self, path: &str) -> Result<v1::NewLinkTerms> {
        let request = v1::ListLinksRequest { path: path.to_owned(), ..Default::default() };
        Ok(self.ask(request).await?.new_links.unwrap_or_default())
    }

    /// Changes the label of one of the caller's links, or how long it lasts from now on (0: it does not expire). Feature level 11.
    ///
    /// # Errors
    /// `failed_precondition` for a new lifetime of a link that has expired, and those of the link policy for a longer one.
    pub async fn set_link(
        &self,
        link_id: &[u8],
        label: Option<&str>,
        lifetime_ms: Option<u64>,
    ) -> Result<v1::LinkInfo> {
        let build = |mutation| v1::SetLinkRequest {
            mutation: Some(mutation),
            link_id: link_id.to_vec().into(),
            label: label.map(str::to_owned),
            lifetime_ms,
        };
        self.change(build).await.map_err(|error| unless_older(error, "the cluster cannot change links"))
    }

    /// Says what new links must be like in a bucket that the caller manages, or with an empty name (admin) in the whole cluster.
    /// Feature level 11.
    pub async fn set_link_policy(&self, bucket: &str, policy: v1::LinkPolicy) -> Result<v1::CommitPosition> {
        let build = |mutation| v1::SetLinkPolicyRequest {
            mutation: Some(mutation),
            bucket: bucket.to_owned(),
            link_policy: Some(policy),
        };
        self.change(build).await.map_err(|error| unless_older(error, "the cluster has no link policies"))
    }

    /// Removes one of the caller's links, or from feature level 11 on any link in a bucket that the caller manages. From then on
    /// nobody can use it.
    pub async fn remove_link(&self, link_id: &[u8]) -> Result<v1::CommitPosition> {
        let build =
            |mutation| v1::RemoveLinkRequest { mutation: Some(mutation), link_id: link_id.to_vec().into() };
        self.change(build).await
    }

    /// Counts a download. Only for gateways, which call it with the ticket of somebody who has opened a link.
    /// `later_part`: the download does not begin with the first byte of the file.
    ///
    /// # Errors
    /// `limit_exceeded` if the link was used up meanwhile.
    pub async fn use_link(&self, later_part: bool) -> Result<v1::CommitPosition> {
        self.change(|mutation| v1::UseLinkRequest { mutation: Some(mutation), later_part }).await
    }
}

fn unless_older(error: DfsError, what: &str) -> DfsError {
    if error.code == ErrorCode::Unimplemented { older_servers(what) } else { error }
}
