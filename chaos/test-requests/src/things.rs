//! What the requests name: a bucket of the user ann with all that can be in it.

use aws_lc_rs::digest::{SHA256, digest};
use bytes::{Buf as _, Bytes};
use dfs_proto::v1;
use dfs_proto::v1::file_selector::By;
use dfs_proto::v1::metadata_client::MetadataClient;
use tonic::Status;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;

use crate::mutation;

/// The interceptor shows a credential.
type Client<I> = MetadataClient<InterceptedService<Channel, I>>;

/// The block of a folder that is published. Nobody looks at what it says.
pub(crate) const FOLDER: &[u8] = b"names and CIDs";
pub(crate) const POLICY: &str =
    r#"{"Statement": {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}}"#;
pub(crate) const SECRET_KEY: &str = "the-secret-of-an-imported-key";

/// Things of ann on which all operations are tried.
pub struct Things {
    pub bucket: String,
    pub(crate) bucket_id: Bytes,
    /// The current version of /BUCKET/x; it has an older one too.
    pub(crate) file_id: Bytes,
    old: u64,
    pub(crate) upload: Bytes,
    /// A second API key of ann.
    pub key_id: Bytes,
    /// A share link of ann.
    pub(crate) link_id: Bytes,
    /// A publication of the folder, of which no data is there yet.
    pub(crate) publication: u64,
    /// A user with an imported S3 key, and a group, that nobody needs. A policy has the bucket's name.
    pub(crate) user: String,
    pub(crate) group: String,
}

impl Things {
    /// They are in a new bucket with this name. `shares`: the users who get rights there, and the bits of these.
    pub async fn make<I: Interceptor>(
        admin: &mut Client<I>,
        ann: &mut Client<I>,
        name: &str,
        shares: &[(&str, u32)],
    ) -> Result<Self, Status> {
        let bucket =
            v1::CreateBucketRequest { mutation: mutation(), name: name.into(), ..Default::default() };
        let bucket_id = ann.create_bucket(bucket).await?.into_inner().bucket_id;
        let put = |content: &'static str| v1::PutInlineRequest {
            mutation: mutation(),
            path: format!("/{name}/x"),
            content: content.into(),
            ..Default::default()
        };
        let old = ann.put_inline(put("one")).await?.into_inner();
        ann.put_inline(put("two")).await?;
        ann.put_inline(v1::PutInlineRequest { path: format!("/{name}/folder/x"), ..put("three") }).await?;
        let path = format!("/{name}/upload");
        let begin = v1::InitUploadRequest { mutation: mutation(), path, ..Default::default() };
        let upload = ann.init_upload(begin).await?.into_inner().upload_id;
        let key = v1::CreateApiKeyRequest { mutation: mutation(), label: name.into(), ..Default::default() };
        let key_id = ann.create_api_key(key).await?.into_inner().credential_id;
        let link = v1::CreateLinkRequest {
            mutation: mutation(),
            link_id: new_link_id(),
            path: format!("/{name}/"),
            ..Default::default()
        };
        let link_id = ann.create_link(link).await?.into_inner().link_id;
        let folder = v1::PublishRequest {
            mutation: mutation(),
            path: format!("/{name}/"),
            folder: true,
            profile: v1::DagProfile::UnixfsV02015.into(),
            root: folder_hash(),
            data_bytes: FOLDER.len() as u64,
            ..Default::default()
        };
        let publication = ann.publish(folder).await?.into_inner().publication;
        let (user, group) = (format!("{name}-user"), format!("{name}-group"));
        let create = v1::CreatePrincipalRequest {
            mutation: mutation(),
            name: user.clone(),
            role: v1::Role::User.into(),
        };
        admin.create_principal(create).await?;
        let create = v1::CreateGroupRequest { mutation: mutation(), name: group.clone() };
        admin.create_group(create).await?;
        let policy = v1::PutIamPolicyRequest {
            mutation: mutation(),
            name: name.into(),
            document: POLICY.into(),
            ..Default::default()
        };
        admin.put_iam_policy(policy).await?;
        let pair = v1::CreateS3KeyRequest {
            mutation: mutation(),
            user: user.clone(),
            imported_access_key: format!("{user}-key"),
            imported_secret_key: SECRET_KEY.into(),
            ..Default::default()
        };
        admin.create_s3_key(pair).await?;
        for &(with, actions) in shares {
            let share = v1::ShareBucketRequest {
                mutation: mutation(),
                bucket: name.into(),
                with: with.into(),
                actions,
            };
            ann.share_bucket(share).await?;
        }
        let (file_id, old) = (old.file_id, old.version);
        Ok(Self {
            bucket: name.into(),
            bucket_id,
            file_id,
            old,
            upload,
            key_id,
            link_id,
            publication,
            user,
            group,
        })
    }

    pub(crate) fn x(&self) -> Option<v1::FileSelector> {
        Some(v1::FileSelector { by: Some(By::Path(format!("/{}/x", self.bucket))), version: None })
    }

    pub(crate) fn old(&self) -> Option<v1::FileSelector> {
        Some(v1::FileSelector { by: Some(By::FileId(self.file_id.clone())), version: Some(self.old) })
    }
}

/// Clients make it of the secret that they draw. Any 16 bytes are one.
pub(crate) fn new_link_id() -> Bytes {
    mutation().unwrap_or_default().request_id
}

fn folder_hash() -> Bytes {
    Bytes::copy_from_slice(digest(&SHA256, FOLDER).as_ref())
}

/// Where the block of the folder stands, which has only this one.
pub(crate) fn folder_place() -> v1::BlockPlace {
    v1::BlockPlace { fingerprint: folder_hash().get_u64(), offset: 0, length: FOLDER.len() as u32 }
}
