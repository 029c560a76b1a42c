//! Share links, with which people without an account read a file or a folder, or add files to a folder.

use chunk_format::link::LinkSecret;
use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, OsEntropy};
use zeroize::Zeroizing;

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
    /// Makes a link for a file, or for all files of a folder. The path of a folder has a slash at its end. Everybody
    /// who has the link can read that, as long as the caller may. With [`LinkOptions::upload`] they can add files to the folder
    /// instead, and read nothing.
    pub async fn create_link(&self, path: &str, options: &LinkOptions) -> Result<NewLink> {
        let secret = LinkSecret::draw(&OsEntropy);
        let id = secret.id();
        let info = match options.upload {
            None => {
                let build = |mutation| v1::CreateLinkRequest {
                    mutation: Some(mutation),
                    link_id: id.to_vec().into(),
                    path: path.to_owned(),
                    lifetime_ms: options.lifetime_ms,
                    password: options.password.to_string(),
                    max_uses: options.max_uses,
                };
                self.change(build).await?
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
                };
                self.change(build).await?
            }
        };
        Ok(NewLink { url_path: secret.url_path(), info })
    }

    /// The links of a user, with how often each was used; an empty name means the caller.
    pub async fn links(&self, user: &str) -> Result<Vec<v1::LinkInfo>> {
        Ok(self.ask(v1::ListLinksRequest { user: user.to_owned() }).await?.links)
    }

    /// Removes a link. From then on nobody can use it.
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
