//! Folder grants: give, end and list them, and find the users and groups to share with.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::path::split_path;
use dfs_types::{BucketName, DfsError, PrincipalId};
use metadata_core::apply::{RELEASE_0_10, require_level};
use metadata_core::kv::KvRead;
use metadata_core::query;

use crate::handlers::users::principals::{grantee, name_of};
use crate::pipeline::session::Session;

/// A grant without its giver.
fn grant(
    kv: &dyn KvRead,
    path: String,
    subject: PrincipalId,
    actions: u32,
) -> Result<v1::FolderGrant, DfsError> {
    Ok(v1::FolderGrant {
        path,
        name: name_of(kv, subject.as_bytes())?,
        group: query::principal(kv, subject)?.is_some_and(|row| row.group),
        actions,
        ..Default::default()
    })
}

impl Session {
    pub async fn share_folder(
        &self,
        request: v1::ShareFolderRequest,
    ) -> Result<v1::ShareFolderResponse, DfsError> {
        let (name, prefix) = split_path(&request.path)?;
        let (viewer, actions) = (self.viewer()?, request.actions);
        let ((bucket, subject), view) = self
            .look_to_write(|view| {
                let bucket = query::bucket_for_grant(view, viewer, name.as_str(), prefix, actions)?;
                Ok((bucket, grantee(view, &request.with)?))
            })
            .await?;
        require_level(&view, RELEASE_0_10).map_err(|error| error.context("sharing a folder"))?;
        let grant = grant(&view, format!("/{name}/{prefix}"), subject, actions)?;
        let kind = Kind::SetFolderGrant(v1::SetFolderGrant {
            bucket_id: bucket.bucket_id,
            prefix: prefix.to_owned(),
            subject_id: subject.to_vec().into(),
            actions,
        });
        let result = self.propose(&request.mutation, kind).await?;
        Ok(v1::ShareFolderResponse {
            grant: Some(grant),
            changed: result.count != 0,
            position: result.position,
        })
    }

    pub async fn list_folder_grants(
        &self,
        request: v1::ListFolderGrantsRequest,
    ) -> Result<v1::ListFolderGrantsResponse, DfsError> {
        let view = self.view().await?;
        self.scan(move |session| {
            let (name, folder) = split_path(&request.path)?;
            let mut grants = Vec::new();
            for found in query::folder_grants_below(&view, session.viewer()?, name.as_str(), folder)? {
                grants.push(v1::FolderGrant {
                    given_by: name_of(&view, &found.row.given_by)?,
                    given_unix_ms: found.row.unix_ms,
                    bound: found.row.since != 0,
                    ..grant(&view, format!("/{name}/{}", found.prefix), found.subject, found.row.actions)?
                });
            }
            grants.sort_by(|a, b| (&a.path, &a.name).cmp(&(&b.path, &b.name)));
            Ok(v1::ListFolderGrantsResponse { grants, position: view.position().0 })
        })
        .await
    }

    pub(crate) async fn list_shared_folders(
        &self,
        request: v1::ListSharedFoldersRequest,
    ) -> Result<v1::ListSharedFoldersResponse, DfsError> {
        let view = self.view().await?;
        self.scan(move |session| {
            let viewer = session.viewer()?;
            let (page, more) = query::shared_folders(&view, viewer, &request.cursor)?;
            let next_cursor = page.last().filter(|_| more).map(|last| last.path.clone()).unwrap_or_default();
            let mut folders = Vec::with_capacity(page.len());
            for folder in page {
                folders.push(v1::SharedFolder {
                    owner_name: name_of(&view, &folder.bucket.owner)?,
                    rights: Some(query::rights_in(&view, viewer, &folder.bucket, &folder.prefix)?),
                    path: folder.path,
                });
            }
            Ok(v1::ListSharedFoldersResponse { folders, next_cursor, position: view.position().0 })
        })
        .await
    }

    pub(crate) async fn list_grantees(
        &self,
        request: v1::ListGranteesRequest,
    ) -> Result<v1::ListGranteesResponse, DfsError> {
        let name = BucketName::new(request.bucket.as_str())?;
        let view = self.view().await?;
        self.scan(move |session| {
            let prefix = request.prefix.trim().to_ascii_lowercase();
            let (found, more) = query::grantees(&view, session.viewer()?, name.as_str(), &prefix)?;
            let grantees = found.into_iter().map(|row| v1::Grantee { name: row.name, group: row.group });
            Ok(v1::ListGranteesResponse { grantees: grantees.collect(), more, position: view.position().0 })
        })
        .await
    }
}
