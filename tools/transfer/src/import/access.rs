//! The bucket's policy, ACL and Block Public Access. They are read before the operator is asked, and set afterwards.

use std::fmt;

use dfs_client::Client;
use dfs_client::v1::{self, AccessSetting, ObjectOwnership, PublicAccessBlock};
use serde::Serialize;
use serde_json::json;
use tool_kit::{CliError, format};

use super::Importer;
use super::iam::anonymous_statements;
use super::remarks::Remarks;
use super::source::unreadable;

#[derive(Serialize, Default, Clone)]
pub struct AccessSummary {
    /// Versions whose ACL will grant something to everyone or to all users.
    pub(super) public_versions: u64,
    pub(super) first_public_path: Option<String>,
    bucket_grants: usize,
    pub(super) policy: bool,
    /// ACLs that are left out, because Block Public Access would refuse or ignore them.
    pub(super) blocked: u64,
}

impl AccessSummary {
    /// Whether an ACL lets anybody in.
    pub(super) fn opens_anything(&self) -> bool {
        self.public_versions > 0 || self.bucket_grants > 0
    }
}

impl fmt::Display for AccessSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "versions that an ACL opens to everyone or to all users: {}", self.public_versions)?;
        if let Some(path) = &self.first_public_path {
            write!(f, ", such as dfs:/{}", format::printable(path))?;
        }
        writeln!(f, "\nsuch grants on the bucket: {}", self.bucket_grants)?;
        writeln!(f, "ACLs left out, because public access is blocked there or here: {}", self.blocked)?;
        write!(f, "bucket policy: {}", if self.policy { "the source's" } else { "none is copied" })
    }
}

pub(super) struct BucketAccess {
    grants: Vec<v1::ListedGrant>,
    policy: String,
    block_there: PublicAccessBlock,
    /// No public ACL is set.
    pub blocks_acls: bool,
    /// The bucket here ignores public ACLs only because it is new.
    ignores_by_default: bool,
}

impl BucketAccess {
    /// `remarks` get what cannot be taken of MinIO's policy.
    pub async fn read(importer: &Importer<'_>, remarks: &mut Remarks) -> Result<Self, CliError> {
        let Importer { client, source, bucket, .. } = importer;
        let block_there = source.public_access_block().await?;
        let here = client.bucket_access(bucket, AccessSetting::PublicAccessBlock).await?;
        let is_first = client.bucket(bucket).await?.import.is_none_or(|import| import.finished_unix_ms == 0);
        let (block_here, ignores_by_default) =
            (here.block.unwrap_or_default(), is_first && here.ignores_lists_by_default);
        let ownership = client.bucket_access(bucket, AccessSetting::ObjectOwnership).await?.ownership();
        let mut policy = source.setting("policy").await?;
        if source.is_minio && !policy.is_empty() {
            let document = serde_json::from_str(&policy).map_err(|_| unreadable("bucket policy", &policy))?;
            let statements = anonymous_statements(&document, &source.name, bucket, remarks);
            let document = json!({"Version": "2012-10-17", "Statement": statements});
            policy = if statements.is_empty() { String::new() } else { document.to_string() };
        } else {
            policy = source.renamed_in(&policy, bucket);
        }
        // The source's BlockPublicAcls refuses only new ACLs. Those that it has are in force.
        let blocks_acls = block_there.ignore_lists
            || (block_here.ignore_lists && !ignores_by_default)
            || block_here.refuse_lists
            || ownership == ObjectOwnership::BucketOwnerEnforced;
        Ok(Self {
            grants: source.group_grants(None).await?,
            policy,
            block_there,
            blocks_acls,
            ignores_by_default,
        })
    }

    /// Whether the tags of an object decide who gets it.
    pub fn depends_on_tags(&self) -> bool {
        self.policy.to_ascii_lowercase().contains("existingobjecttag")
    }

    /// Adds the bucket's own settings to the counts of its versions.
    pub fn summary(&self, of_versions: AccessSummary) -> AccessSummary {
        AccessSummary {
            bucket_grants: if self.blocks_acls { 0 } else { self.grants.len() },
            policy: !self.policy.is_empty(),
            blocked: of_versions.blocked + u64::from(self.blocks_acls && !self.grants.is_empty()),
            ..of_versions
        }
    }

    /// Makes the public ACLs count that the operator has seen in the summary, and agreed to.
    pub async fn allow_acls(
        &self,
        importer: &Importer<'_>,
        summary: Option<&AccessSummary>,
    ) -> Result<(), CliError> {
        if self.ignores_by_default && summary.is_some_and(AccessSummary::opens_anything) {
            importer.client.set_public_acls(&importer.bucket, true).await?;
        }
        Ok(())
    }

    /// A policy that the source restricts is restricted here before it is set. Without `with_policy`, the caller sets it.
    pub async fn apply(&self, importer: &Importer<'_>, with_policy: bool) -> Result<(), CliError> {
        let block = PublicAccessBlock { refuse_lists: false, refuse_policy: false, ..self.block_there };
        add_block(&importer.client, &importer.bucket, block).await?;
        if with_policy && !self.policy.is_empty() {
            let policy = self.policy.clone();
            let request =
                v1::SetBucketAccessRequest { policy, ..request(&importer.bucket, AccessSetting::Policy) };
            importer.client.set_bucket_access(request).await?;
        }
        if !self.grants.is_empty() && !self.blocks_acls {
            let list = Some(v1::AccessList { grants: self.grants.clone(), ..Default::default() });
            let request =
                v1::SetBucketAccessRequest { list, ..request(&importer.bucket, AccessSetting::List) };
            importer.client.set_bucket_access(request).await?;
        }
        Ok(())
    }

    /// The settings that refuse new ACLs and policies come last, because they would refuse the source's own.
    pub async fn complete_block(&self, importer: &Importer<'_>) -> Result<(), CliError> {
        add_block(&importer.client, &importer.bucket, self.block_there).await
    }
}

/// Some servers ignore ACL headers. An application that has always sent `public-read` must not begin to publish its uploads.
pub(super) async fn ignore_public_acls(client: &Client, bucket: &str) -> Result<(), CliError> {
    add_block(client, bucket, PublicAccessBlock { ignore_lists: true, ..Default::default() }).await
}

pub(super) async fn honours_public_acls(client: &Client, bucket: &str) -> Result<bool, CliError> {
    let access = client.bucket_access(bucket, AccessSetting::PublicAccessBlock).await?;
    Ok(!access.block.unwrap_or_default().ignore_lists)
}

async fn add_block(client: &Client, bucket: &str, more: PublicAccessBlock) -> Result<(), CliError> {
    // The import's other settings may have added to it meanwhile.
    let here =
        client.bucket_access(bucket, AccessSetting::PublicAccessBlock).await?.block.unwrap_or_default();
    let block = PublicAccessBlock {
        refuse_lists: here.refuse_lists || more.refuse_lists,
        ignore_lists: here.ignore_lists || more.ignore_lists,
        refuse_policy: here.refuse_policy || more.refuse_policy,
        restrict_bucket: here.restrict_bucket || more.restrict_bucket,
    };
    if block != here {
        let request = request(bucket, AccessSetting::PublicAccessBlock);
        client.set_bucket_access(v1::SetBucketAccessRequest { block: Some(block), ..request }).await?;
    }
    Ok(())
}

fn request(bucket: &str, setting: AccessSetting) -> v1::SetBucketAccessRequest {
    v1::SetBucketAccessRequest { name: bucket.to_owned(), setting: setting.into(), ..Default::default() }
}
