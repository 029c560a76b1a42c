//! FindNames: one page of a search by name. It is authorized as a List of the same prefix.

use dfs_proto::v1;
use dfs_types::{BucketName, DfsError};
use metadata_core::authz::Action;
use metadata_core::query::{self, FindCursor, NamePattern};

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
        let mut from = FindCursor::default();
        if !request.cursor.is_empty() {
            from = self.opened_cursor(&listing, &request.cursor)?.parse()?;
        }
        let wanted = NamePattern::new(&request.text, request.loose)?;
        let page = listing.find(view, &wanted, from, limit, self.random_budget())?;
        let next = page.next.map(|next| self.sealed_cursor(&listing, &next.to_string())).transpose()?;
        Ok(v1::FindNamesResponse {
            entries: self.list_entries(view, &listing.bucket, page.entries)?,
            next_cursor: next.unwrap_or_default(),
            searched: page.searched,
            position: view.position().0,
        })
    }
}
