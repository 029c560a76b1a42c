//! The source bucket: its settings, and the tags, locks and ACLs of its versions. It is only ever read.
//!
//! Each of these has a request of its own. The headers of a GET would be cheaper, but S3 silently leaves them out for a key
//! that may not see them.

use dfs_client::Tags;
use dfs_client::v1::{self, ListedRight, LockMode, Versioning};
use dfs_types::PrincipalId;
use http::{Method, StatusCode};
use s3_protocol::{dates, etag};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tool_kit::CliError;

use super::page::SourceVersion;
use crate::s3_remote::{S3Call, S3Client, S3Error, S3Response};

const MAX_SETTING_BYTES: usize = 1 << 20;
/// Each MinIO names this id as the owner of everything.
const MINIO_OWNER: &str = "02d6176db174dc93cb1b899f7c6078f08654445fe8cf1b6ce98d8855f66bdbf4";

pub(super) struct SourceBucket {
    pub s3: S3Client,
    pub name: String,
    pub versioning: Versioning,
    pub is_minio: bool,
}

/// Declares elements of S3's XML, of which any child may be absent.
macro_rules! elements {
    ($($name:ident { $($(#[$attribute:meta])* $field:ident: $kind:ty),* })*) => {$(
        #[derive(Deserialize, Default)]
        #[serde(default, rename_all = "PascalCase")]
        struct $name { $($(#[$attribute])* $field: $kind),* }
    )*};
}

elements! {
    StatusDocument { status: String }
    Tagging { tag_set: TagSet }
    TagSet { tag: Vec<Tag> }
    Tag { key: String, value: String }
    ObjectLockConfiguration { object_lock_enabled: String, rule: LockRule }
    LockRule { default_retention: Retention }
    Retention { mode: String, retain_until_date: String, days: u32, years: u32 }
    AccessControlPolicy { access_control_list: AccessControlList }
    AccessControlList { grant: Vec<Grant> }
    Grant { grantee: Grantee, permission: String }
    BlockConfiguration {
        block_public_acls: String, ignore_public_acls: String,
        block_public_policy: String, restrict_public_buckets: String
    }
    ObjectAttributes { object_parts: ObjectParts }
    ObjectParts { part: Vec<Part> }
    Part { size: u64 }
    BucketList { owner: Owner }
    Owner { #[serde(rename = "ID")] id: String }
    Grantee { #[serde(rename = "URI")] uri: String }
}

impl SourceBucket {
    pub async fn open(s3: S3Client, name: String) -> Result<Self, CliError> {
        let source = Self { s3, name, versioning: Versioning::Off, is_minio: false };
        let versioning = match source.document::<StatusDocument>(None, "versioning").await?.status.trim() {
            "Enabled" => Versioning::On,
            "Suspended" => Versioning::Suspended,
            "" | "Disabled" => Versioning::Off,
            other => return Err(unreadable("versioning status", other)),
        };
        let response = source.s3.request(&source.call(None, &[("versioning", "")])).await;
        let mut is_minio = response
            .is_ok_and(|response| response.header("server").is_some_and(|name| name.starts_with("MinIO")));
        if !is_minio {
            // A proxy can replace the server's name.
            let call = S3Call { query: &[("max-buckets", "1")], ..S3Call::default() };
            is_minio =
                source.s3.xml::<BucketList>(&call).await.is_ok_and(|list| list.owner.id == MINIO_OWNER);
        }
        Ok(Self { versioning, is_minio, ..source })
    }

    pub fn url(&self) -> String {
        format!("{}/{}", self.s3.endpoint(), self.name)
    }

    /// Its policy for a bucket with another name.
    pub fn renamed_in(&self, policy: &str, bucket: &str) -> String {
        ['"', '/'].iter().fold(policy.to_owned(), |policy, end| {
            let arn = |bucket: &str| format!("\"arn:aws:s3:::{bucket}{end}");
            policy.replace(&arn(&self.name), &arn(bucket))
        })
    }

    pub fn has_versions(&self) -> bool {
        self.versioning != Versioning::Off
    }

    pub async fn get(&self, version: &SourceVersion) -> Result<S3Response, S3Error> {
        self.s3.stored_object(&self.call(Some(version), &self.query(Some(version), None)), version.size).await
    }

    /// Whether HeadObject confirms that this is the content of the key's current version.
    pub async fn serves(&self, key: &str, info: &v1::FileInfo) -> Result<bool, S3Error> {
        let call = S3Call { method: Method::HEAD, key, ..self.call(None, &[]) };
        let response = match self.s3.stored_object(&call, info.size).await {
            Ok(response) => response,
            Err(error) if self.s3.is_down() => return Err(error),
            Err(_) => return Ok(false),
        };
        let length = response.header("content-length").and_then(|text| text.parse::<u64>().ok());
        let etag = response.header("etag").and_then(etag::read);
        Ok(length == Some(info.size) && (etag.is_none() || etag == info.etag))
    }

    /// The start of a part, if the source says it, and its length. None: it refuses the number.
    pub async fn part(
        &self,
        version: &SourceVersion,
        number: u32,
    ) -> Result<Option<(Option<u64>, u64)>, S3Error> {
        let number = number.to_string();
        let query = self.query(Some(version), Some(("partNumber", &number)));
        let call = S3Call { method: Method::HEAD, ..self.call(Some(version), &query) };
        let Some(response) = unless_refused(self.s3.request(&call).await)? else { return Ok(None) };
        let range =
            response.header("content-range").and_then(|text| text.strip_prefix("bytes ")?.split_once('-'));
        let start = range.and_then(|(start, _)| start.parse().ok());
        Ok(response.header("content-length").and_then(|text| text.parse().ok()).map(|length| (start, length)))
    }

    /// From GetObjectAttributes. Empty if the source does not have that.
    pub async fn listed_part_sizes(&self, version: &SourceVersion) -> Result<Vec<u64>, S3Error> {
        let query = self.query(Some(version), Some(("attributes", "")));
        let headers = [("x-amz-max-parts", "10000"), ("x-amz-object-attributes", "ObjectParts")];
        let call = S3Call { headers: &headers, ..self.call(Some(version), &query) };
        let attributes = unless_refused(self.s3.xml::<ObjectAttributes>(&call).await)?.unwrap_or_default();
        Ok(attributes.object_parts.part.iter().map(|part| part.size).collect())
    }

    pub async fn public_access_block(&self) -> Result<v1::PublicAccessBlock, S3Error> {
        let block: BlockConfiguration = self.document(None, "publicAccessBlock").await?;
        let is_on = |text: &str| text.trim().eq_ignore_ascii_case("true");
        Ok(v1::PublicAccessBlock {
            refuse_lists: is_on(&block.block_public_acls),
            ignore_lists: is_on(&block.ignore_public_acls),
            refuse_policy: is_on(&block.block_public_policy),
            restrict_bucket: is_on(&block.restrict_public_buckets),
        })
    }

    /// Of a version, or of the bucket.
    pub async fn tags(&self, version: Option<&SourceVersion>) -> Result<Tags, CliError> {
        let tagging: Tagging = self.document(version, "tagging").await?;
        Ok(tagging.tag_set.tag.into_iter().map(|tag| (tag.key, tag.value)).collect())
    }

    pub async fn object_lock(&self) -> Result<Option<v1::ObjectLock>, CliError> {
        let configuration: ObjectLockConfiguration = self.document(None, "object-lock").await?;
        let Retention { mode, days, years, .. } = configuration.rule.default_retention;
        let rule = v1::ObjectLock { mode: lock_mode(&mode)?.into(), days, years };
        Ok((configuration.object_lock_enabled.trim() == "Enabled").then_some(rule))
    }

    pub async fn lock(&self, version: &SourceVersion) -> Result<v1::Lock, CliError> {
        let Retention { mode, retain_until_date: date, .. } =
            self.document(Some(version), "retention").await?;
        let retention = match lock_mode(&mode)? {
            LockMode::Unspecified => None,
            mode => Some(v1::Retention {
                mode: mode.into(),
                until_unix_ms: dates::read_iso(date.trim())
                    .ok_or_else(|| unreadable("end of a retention", &date))?,
                ..Default::default()
            }),
        };
        let hold: StatusDocument = self.document(Some(version), "legal-hold").await?;
        Ok(v1::Lock { retention, legal_hold: hold.status.trim().eq_ignore_ascii_case("ON") })
    }

    /// What an ACL grants to everyone and to all users. Single accounts of the source mean nothing here.
    pub async fn group_grants(
        &self,
        version: Option<&SourceVersion>,
    ) -> Result<Vec<v1::ListedGrant>, CliError> {
        let acl: AccessControlPolicy = match self.document(version, "acl").await {
            // MinIO has no ACLs. It ignores the version, and looks for the current object.
            Err(error) if error.code == "NoSuchKey" => return Ok(Vec::new()),
            acl => acl?,
        };
        let convert = |grant: &Grant| {
            let grantee = match grant.grantee.uri.trim().rsplit('/').next()? {
                "AllUsers" => PrincipalId::EVERYONE,
                "AuthenticatedUsers" => PrincipalId::ALL_USERS,
                _ => return None,
            };
            let right = match grant.permission.trim() {
                "READ" => ListedRight::Read,
                "WRITE" => ListedRight::Write,
                "READ_ACP" => ListedRight::ReadList,
                "WRITE_ACP" => ListedRight::WriteList,
                "FULL_CONTROL" => ListedRight::All,
                _ => return None,
            };
            Some(v1::ListedGrant {
                grantee: grantee.to_vec().into(),
                right: right.into(),
                ..Default::default()
            })
        };
        Ok(acl.access_control_list.grant.iter().filter_map(convert).collect())
    }

    /// A setting of the bucket as the source writes it; empty if there is none.
    pub async fn setting(&self, name: &str) -> Result<String, S3Error> {
        let body = or_unset(self.s3.bytes(&self.call(None, &[(name, "")]), MAX_SETTING_BYTES).await)?;
        Ok(String::from_utf8_lossy(&body).into_owned())
    }

    async fn document<T: DeserializeOwned + Default>(
        &self,
        version: Option<&SourceVersion>,
        name: &str,
    ) -> Result<T, S3Error> {
        or_unset(self.s3.xml(&self.call(version, &self.query(version, Some((name, ""))))).await)
    }

    pub fn call<'a>(
        &'a self,
        version: Option<&'a SourceVersion>,
        query: &'a [(&'a str, &'a str)],
    ) -> S3Call<'a> {
        S3Call {
            bucket: &self.name,
            key: version.map_or("", |version| &version.key),
            query,
            ..Default::default()
        }
    }

    fn query<'a>(
        &self,
        version: Option<&'a SourceVersion>,
        first: Option<(&'a str, &'a str)>,
    ) -> Vec<(&'a str, &'a str)> {
        let id = version.filter(|_| self.has_versions()).map(|version| ("versionId", version.id.as_str()));
        first.into_iter().chain(id).collect()
    }
}

fn unless_refused<T>(outcome: Result<T, S3Error>) -> Result<Option<T>, S3Error> {
    match outcome {
        Err(error) if error.retryable => Err(error),
        outcome => Ok(outcome.ok()),
    }
}

/// A setting that is not set, or that the server does not have, is empty. A refusal or a missing object stays an error.
fn or_unset<T: Default>(outcome: Result<T, S3Error>) -> Result<T, S3Error> {
    outcome.or_else(|error| {
        let is_unset = match error.code.as_str() {
            "NoSuchKey" | "NoSuchVersion" => false,
            // MinIO sends it with status 400.
            "NoSuchObjectLockConfiguration" => true,
            _ => error.is_not_found() || error.status == Some(StatusCode::NOT_IMPLEMENTED),
        };
        if is_unset { Ok(T::default()) } else { Err(error) }
    })
}

fn lock_mode(text: &str) -> Result<LockMode, CliError> {
    match text.trim().to_ascii_uppercase().as_str() {
        "" => Ok(LockMode::Unspecified),
        "GOVERNANCE" => Ok(LockMode::Governance),
        "COMPLIANCE" => Ok(LockMode::Compliance),
        _ => Err(unreadable("lock mode", text)),
    }
}

pub(super) fn unreadable(what: &str, text: &str) -> CliError {
    CliError::failed(format!("the source sent an invalid {what}: {text:.200}"))
}
