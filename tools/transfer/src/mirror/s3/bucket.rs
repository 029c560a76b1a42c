//! The settings of a bucket at an S3 server: those of a new one, what it keeps, and whether it is public.

use bytes::Bytes;
use dfs_client::v1::{self, LockMode};
use http::Method;
use serde::Deserialize;
use tool_kit::address::Address;
use tool_kit::{CliError, Reporter};

use super::write::content_md5;
use super::{MAX_RESPONSE_BYTES, S3Destination, document, refused};
use crate::import::{is_for_everyone, statements_of};
use crate::mirror::protection::RETENTION_DAYS;
use crate::s3_remote::{S3Call, S3Error};

/// `CreateBucket` must name every region but this one.
const DEFAULT_REGION: &str = "us-east-1";

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct VersioningConfiguration {
    status: String,
    /// MinIO's.
    excluded_prefixes: Vec<Filter>,
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct LifecycleConfiguration {
    rule: Vec<Rule>,
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Rule {
    status: String,
    prefix: String,
    filter: Filter,
    noncurrent_version_expiration: Option<Expiration>,
    expiration: Option<Expiration>,
    /// MinIO's. It removes all versions of a deleted object.
    del_marker_expiration: Option<Expiration>,
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Filter {
    prefix: String,
    and: Option<Box<Filter>>,
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Expiration {
    #[serde(alias = "NoncurrentDays")]
    days: u64,
    /// MinIO's.
    expired_object_all_versions: bool,
}

impl LifecycleConfiguration {
    /// After how many days an old version below `prefix` can go. A filter by tags or size may match any.
    fn shortest_days(&self, prefix: &str) -> Option<u64> {
        let overlaps = |other: &String| other.starts_with(prefix) || prefix.starts_with(other.as_str());
        let rules = self.rule.iter().filter(|Rule { status, prefix, filter, .. }| {
            status != "Disabled"
                && overlaps(prefix)
                && overlaps(&filter.prefix)
                && filter.and.as_ref().is_none_or(|and| overlaps(&and.prefix))
        });
        let expirations = rules.flat_map(|rule| {
            let of_all = rule.expiration.as_ref().filter(|one| one.expired_object_all_versions);
            [rule.noncurrent_version_expiration.as_ref(), rule.del_marker_expiration.as_ref(), of_all]
        });
        expirations.flatten().map(|one| one.days).min()
    }
}

impl S3Destination {
    /// A setting that the server refuses does not keep new files back. [`Self::retention_gap`] guards the others.
    pub(in crate::mirror) async fn create_bucket_like(
        &self,
        source: &v1::Bucket,
        reporter: &dyn Reporter,
    ) -> Result<(), CliError> {
        let put = S3Call { method: Method::PUT, bucket: self.bucket_for(&source.name), ..S3Call::default() };
        let body = match self.client.region().await.as_str() {
            DEFAULT_REGION => Bytes::new(),
            region => {
                let region = quick_xml::escape::escape(region);
                document(
                    "CreateBucketConfiguration",
                    &format!("<LocationConstraint>{region}</LocationConstraint>"),
                )
            }
        };
        let locking = source.object_lock.map(|_| ("x-amz-bucket-object-lock-enabled", "true"));
        let create = S3Call { body, headers: locking.as_slice(), ..put.clone() };
        match self.client.bytes(&create, MAX_RESPONSE_BYTES).await {
            // The request may have been sent twice.
            Err(error) if error.code != "BucketAlreadyOwnedByYou" => return Err(refused(error)),
            _ => {}
        }
        for (name, body) in settings_like(source) {
            let md5 = content_md5(&body);
            let (query, headers) = ([(name, "")], [("content-md5", md5.as_str())]);
            let call = S3Call { query: &query, headers: &headers, body, ..put.clone() };
            if let Err(error) = self.client.bytes(&call, MAX_RESPONSE_BYTES).await {
                reporter.warning(&format!(
                    "the new bucket lacks its {name} setting, so set that at the server: {error}"
                ));
            }
        }
        Ok(())
    }

    pub(in crate::mirror) async fn retention_gap(
        &self,
        folder: &Address,
    ) -> Result<Option<String>, CliError> {
        let bucket = self.bucket_for(&folder.bucket);
        let unknown = |error: S3Error| match error.retryable {
            true => Err(refused(error)),
            false => Ok(Some(format!(
                "the S3 server does not say what it keeps ({error}): allow s3:GetBucketVersioning and \
                 s3:GetLifecycleConfiguration"
            ))),
        };
        let call = S3Call { bucket, query: &[("versioning", "")], ..S3Call::default() };
        match self.client.xml::<VersioningConfiguration>(&call).await {
            Ok(found) if found.status == "Enabled" && found.excluded_prefixes.is_empty() => {}
            Ok(_) => {
                return Ok(Some(format!(
                    "s3://{bucket} keeps no old versions: turn its versioning on, for all keys"
                )));
            }
            Err(error) => return unknown(error),
        }
        let call = S3Call { query: &[("lifecycle", "")], ..call };
        let days = match self.client.xml::<LifecycleConfiguration>(&call).await {
            Ok(rules) => rules.shortest_days(&format!("{}{}", self.prefix, folder.prefix())),
            Err(error) if error.is_not_found() => None,
            Err(error) => return unknown(error),
        };
        Ok(days.filter(|days| *days < RETENTION_DAYS).map(|days| {
            format!("a lifecycle rule of s3://{bucket} removes old versions on day {days}: make that {RETENTION_DAYS} days")
        }))
    }

    /// By its policy. Many servers have none to show, and a refusal for that would keep every file from them.
    pub(in crate::mirror) async fn is_public(&self, source_bucket: &str) -> Result<bool, CliError> {
        let call =
            S3Call { bucket: self.bucket_for(source_bucket), query: &[("policy", "")], ..S3Call::default() };
        let policy: serde_json::Value = match self.client.bytes(&call, MAX_RESPONSE_BYTES).await {
            Err(error) if error.retryable => return Err(refused(error)),
            text => serde_json::from_slice(&text.unwrap_or_default()).unwrap_or_default(),
        };
        Ok(statements_of(&policy).iter().any(|one| one["Effect"] == "Allow" && is_for_everyone(one)))
    }
}

/// Each with its name in the query. Old versions stay for ever if they do so at the source.
fn settings_like(source: &v1::Bucket) -> Vec<(&'static str, Bytes)> {
    let mut settings = vec![("versioning", document("VersioningConfiguration", "<Status>Enabled</Status>"))];
    if source.versioning() != v1::Versioning::On {
        let days = source.keep_ms.div_ceil(24 * 60 * 60 * 1000).max(RETENTION_DAYS);
        let rule = format!(
            "<Rule><ID>dfs-mirror</ID><Filter><Prefix></Prefix></Filter><Status>Enabled</Status>\
             <Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>\
             <NoncurrentVersionExpiration><NoncurrentDays>{days}</NoncurrentDays></NoncurrentVersionExpiration></Rule>"
        );
        settings.push(("lifecycle", document("LifecycleConfiguration", &rule)));
    }
    if let Some(lock) = source.object_lock.filter(|lock| lock.mode() != LockMode::Unspecified) {
        let mode = if lock.mode() == LockMode::Compliance { "COMPLIANCE" } else { "GOVERNANCE" };
        let (unit, count) = if lock.years > 0 { ("Years", lock.years) } else { ("Days", lock.days) };
        let rule = format!(
            "<ObjectLockEnabled>Enabled</ObjectLockEnabled>\
             <Rule><DefaultRetention><Mode>{mode}</Mode><{unit}>{count}</{unit}></DefaultRetention></Rule>"
        );
        settings.push(("object-lock", document("ObjectLockConfiguration", &rule)));
    }
    settings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_rule_that_can_remove_an_old_version_of_the_folder_counts() {
        let old =
            "<NoncurrentVersionExpiration><NoncurrentDays>7</NoncurrentDays></NoncurrentVersionExpiration>";
        let all = "<ExpiredObjectAllVersions>true</ExpiredObjectAllVersions>";
        for (rule, days) in [
            (format!("<Filter/>{old}"), Some(7)),
            (format!("<Prefix>in/deep/</Prefix>{old}"), Some(7)),
            (format!("<Filter><And><Prefix>i</Prefix><Tag><Key>k</Key></Tag></And></Filter>{old}"), Some(7)),
            (format!("<Filter><Prefix>out/</Prefix></Filter>{old}"), None),
            (format!("<Status>Disabled</Status>{old}"), None),
            (old.replace("NoncurrentDays", "NewerNoncurrentVersions"), Some(0)),
            ("<Expiration><Days>1</Days></Expiration>".to_owned(), None),
            (format!("<Expiration><Days>1</Days>{all}</Expiration>"), Some(1)),
            ("<DelMarkerExpiration><Days>2</Days></DelMarkerExpiration>".to_owned(), Some(2)),
        ] {
            let rules: LifecycleConfiguration =
                quick_xml::de::from_str(&format!("<L><Rule>{rule}</Rule></L>")).unwrap();
            assert_eq!(rules.shortest_days("in/"), days, "{rule}");
        }
    }
}
