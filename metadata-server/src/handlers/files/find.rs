//! FindNames: one page of a search by name. It is authorized as a List of the same prefix.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chunk_format::cursor::{open_cursor, seal_cursor};
use dfs_proto::v1;
use dfs_types::{BucketName, DfsError, ErrorCode};
use metadata_core::authz::Action;
use metadata_core::query::{self, FindCursor};

use crate::handlers::buckets::manage::list_limit;
use crate::pipeline::session::Session;
use crate::raft::StateView;

impl Session {
    pub(crate) async fn find_names(
        &self,
        request: v1::FindNamesRequest,
    ) -> Result<v1::FindNamesResponse, DfsError> {
        let view = self.view().await?;
        self.scan(move |session| session.find_names_in(&view, &request)).await
    }

    fn find_names_in(
        &self,
        view: &StateView,
        request: &v1::FindNamesRequest,
    ) -> Result<v1::FindNamesResponse, DfsError> {
        let (name, limit) = (BucketName::new(request.bucket.as_str())?, list_limit(request.limit)?);
        let listing = query::listing(view, self.viewer()?, name.as_str(), &request.prefix, Action::List)?;
        let keyring = &self.parts().keyring;
        let kek = keyring.kek_of(&listing.bucket)?;
        let mut from = FindCursor::default();
        if !request.cursor.is_empty() {
            let sealed = URL_SAFE_NO_PAD.decode(&request.cursor).unwrap_or_default();
            let message = "the cursor is not of a search of this folder: search again without it";
            let foreign = || DfsError::new(ErrorCode::InvalidArgument, message);
            from = open_cursor(&kek, &request.prefix, &sealed).ok_or_else(foreign)?.parse()?;
        }
        let page = listing.find(view, &request.text, from, limit)?;
        let sealed =
            page.next.map(|next| seal_cursor(&kek, &request.prefix, &next.to_string(), keyring.entropy()));
        Ok(v1::FindNamesResponse {
            entries: self.list_entries(view, &listing.bucket, page.entries)?,
            next_cursor: URL_SAFE_NO_PAD.encode(sealed.unwrap_or_default()),
            searched: page.searched,
            position: view.position().0,
        })
    }
}
