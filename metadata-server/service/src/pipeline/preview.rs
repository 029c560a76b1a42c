//! `Metadata.PreviewChange`. The change's own handler builds the command, and `apply` runs it on a view. So a preview has no rules of
//! its own, and cannot differ from the change.

use std::sync::{Arc, OnceLock};

use dfs_proto::v1;
use dfs_proto::v1::preview_change_request::Change;
use dfs_types::{DfsError, ErrorCode};
use metadata_core::apply;

use super::operation::AnyOperation;
use super::session::Session;

impl Session {
    pub(crate) async fn preview_change(
        &self,
        request: v1::PreviewChangeRequest,
    ) -> Result<v1::ChangePreview, DfsError> {
        let change =
            request.change.ok_or_else(|| DfsError::new(ErrorCode::InvalidArgument, "name a change"))?;
        let change = operation(change, self.operations.new_mutation());
        let view = self.view().await?;
        change.method().require(&view, self.viewer()?)?;
        let previewed = Arc::new(OnceLock::new());
        let mut session = self.clone();
        session.previewed = Some(Arc::clone(&previewed));
        let outcome = change.run(&session).await;
        match previewed.get().cloned() {
            Some(command) => self.scan(move |_| apply::preview(&view, view.position(), command)).await,
            None => outcome.map(|_| v1::ChangePreview { position: view.position().0, ..Default::default() }),
        }
    }
}

/// Only for handlers that change nothing but by [`Session::propose`].
fn operation(change: Change, mutation: v1::Mutation) -> Box<dyn AnyOperation> {
    macro_rules! with_mutation {
        ($($variant:ident),*) => {
            match change {
                $(Change::$variant(mut request) => {
                    request.mutation = Some(mutation);
                    Box::new(request)
                })*
            }
        };
    }
    with_mutation!(
        SetPrincipal,
        SetRights,
        RemovePrincipal,
        SetAssignees,
        PutIamPolicy,
        ShareBucket,
        ShareFolder,
        SetBucketAccess
    )
}
