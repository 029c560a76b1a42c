//! Those who send files through an upload link expect that other visitors cannot read them. Every command passes this check before it
//! is proposed, whether it makes the link or shares the folder.

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode};
use metadata_core::authz::S3Action;
use metadata_core::query;

use crate::pipeline::session::Session;

impl Session {
    pub(crate) async fn refuse_exposed_uploads(&self, command: v1::Command) -> Result<(), DfsError> {
        let view = self.view().await?;
        self.scan(move |session| {
            let Some((bucket, folder, readers)) = query::exposed_upload_folder(&view, view.position(), command)? else {
                return Ok(());
            };
            let readers = match readers {
                v1::UploadReaders::Anyone => "anyone, without logging in,",
                v1::UploadReaders::AllUsers => "every user of the cluster",
                _ => "anyone with a share link to that folder",
            };
            let viewer = session.viewer()?;
            let may = |called| query::bucket_for_key(&view, viewer, &bucket.name, &folder, called).is_ok();
            let place = match may(S3Action::ListBucket) || may(S3Action::PutObject) {
                true => format!("{:?}", format!("/{}/{folder}", bucket.name)),
                false => format!("a folder of {:?}", bucket.name),
            };
            let message = format!("{readers} could read what visitors send to {place} through an upload link");
            let error = DfsError::new(ErrorCode::FailedPrecondition, message).with_reason("upload_folder_shared");
            Err(error.with_remedy(
                ": keep the upload link and the share in separate folders, or consent with dfsctl's `--allow-shared` \
                 (`allow_shared` in REST and the SDK)",
                [],
            ))
        })
        .await
    }
}
