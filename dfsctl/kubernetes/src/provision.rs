//! Makes the buckets of the values, and puts S3 keys into Secrets. It deletes no bucket, and revokes only the keys that the
//! values no longer have.

use dfs_client::{ApiKeyOptions, BucketOptions, Client, ErrorCode, Policy, S3KeyOptions, v1};

use super::release::{BucketSpec, Release, S3KeySpec};
use super::secret::Secret;
use super::{Job, refusal};
use crate::{CliError, Exit, format};
use dfsctl_kit::s3_environment::{ACCESS_KEY, ENDPOINT, REGION, SECRET_KEY};

/// What [`run`] would refuse after the rollout. Secrets of other namespaces cannot be read before the release has its Roles there.
pub(super) async fn check(
    job: &Job,
    client: &Client,
    status: &v1::ClusterStatusResponse,
) -> Result<(), CliError> {
    let release = &job.release;
    let outside = status.nodes.iter().filter(|node| release.chunk.ordinal(&node.node_id).is_none());
    check_codes(release, release.chunk.replicas as usize + outside.count())?;
    let keys = client.s3_keys("").await?;
    for spec in release.s3_keys.iter().filter(|spec| spec.namespace == release.namespace) {
        let secret = match Secret::load(&job.api, &spec.namespace, &spec.secret_name).await {
            // Under the chart of release 0.10.
            Err(error) if error.exit == Exit::Denied => continue,
            secret => secret?,
        };
        key_in(&secret, spec, &keys).map_err(|error| CliError {
            message: format!("s3Keys: Secret {}: {}", spec.secret_name, error.message),
            ..error
        })?;
    }
    Ok(())
}

pub(super) fn check_codes(release: &Release, nodes: usize) -> Result<(), CliError> {
    for spec in &release.buckets {
        if let Some(needed) = spec.code()?.map(|code| code.shards()).filter(|needed| *needed > nodes) {
            return Err(refusal(format!(
                "buckets: the code of {} needs {needed} chunk servers, and the values give {nodes}",
                spec.name
            ))
            .with_hint("nothing was changed. Ask for more chunk servers, or for fewer shards"));
        }
    }
    Ok(())
}

/// One that fails does not keep the others from being made.
pub(super) async fn run(job: &mut Job, client: &Client) -> Result<(), CliError> {
    let release = job.release.clone();
    let mut failures = Vec::new();
    for spec in &release.buckets {
        if let Err(error) = bucket(job, client, spec).await {
            failures.push(format!("bucket {}: {error}", spec.name));
        }
    }
    let keys = client.s3_keys("").await?;
    let mut in_use = Vec::new();
    for spec in &release.s3_keys {
        match s3_key(job, client, spec, &keys).await {
            Ok(access_key) => in_use.push(access_key),
            Err(error) => failures.push(format!("Secret {}/{}: {error}", spec.namespace, spec.secret_name)),
        }
    }
    if !failures.is_empty() {
        let error = CliError::failed("the servers are ready, but not all buckets and keys of the values are");
        return Err(error.with_hint(failures.join("\n")));
    }
    let is_left = |key: &&v1::S3KeyInfo| {
        key.label.starts_with(S3KeySpec::LABEL_PREFIX) && !in_use.contains(&key.access_key)
    };
    for key in keys.iter().filter(is_left) {
        if is_dropped(key, &release.s3_keys) {
            client.revoke_api_key(&key.credential_id).await?;
            job.done(format!("revoked the S3 key of {}, which the values no longer have", key.label));
        } else {
            // Pods keep the former key in their environment until they restart.
            job.report.warnings.push(format!(
                "the former S3 key of {} is still valid. When its pods have restarted: `dfsctl s3key revoke {}`",
                key.label,
                format::id(&key.credential_id)
            ));
        }
    }
    Ok(())
}

fn is_dropped(key: &v1::S3KeyInfo, specs: &[S3KeySpec]) -> bool {
    key.label.starts_with(S3KeySpec::LABEL_PREFIX) && specs.iter().all(|spec| spec.label() != key.label)
}

async fn bucket(job: &mut Job, client: &Client, spec: &BucketSpec) -> Result<(), CliError> {
    match client.bucket(&spec.name).await {
        Ok(bucket) => {
            if let Some(options) = differences(spec, Some(&bucket))? {
                client.set_bucket(&spec.name, options).await?;
                job.done(format!("changed the bucket {}", spec.name));
            }
        }
        Err(error) if error.code == ErrorCode::BucketNotFound => {
            client.create_bucket(&spec.name, differences(spec, None)?.unwrap_or_default()).await?;
            job.done(format!("made the bucket {}", spec.name));
        }
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

/// The settings that the values state and the bucket lacks. None if there are none.
pub(super) fn differences(
    spec: &BucketSpec,
    bucket: Option<&v1::Bucket>,
) -> Result<Option<BucketOptions>, CliError> {
    let code = bucket.and_then(|bucket| bucket.policy?.erasure());
    let copies = bucket
        .filter(|bucket| code.is_none() && !bucket.default_policy)
        .map(|bucket| Policy::resolved(bucket.policy).target);
    let has_versions = bucket.is_some_and(|bucket| bucket.versioning() == v1::Versioning::On);
    let options = BucketOptions {
        policy: spec.copies.filter(|wanted| Some(*wanted) != copies).map(Policy::copies),
        erasure: spec.code()?.filter(|wanted| Some(*wanted) != code),
        keep_ms: spec.keep_ms()?.filter(|wanted| Some(*wanted) != bucket.map(|bucket| bucket.keep_ms)),
        versioning: match (spec.versioning, has_versions) {
            (Some(true), false) => v1::Versioning::On,
            (Some(false), true) => v1::Versioning::Suspended,
            _ => v1::Versioning::Unspecified,
        },
        ..Default::default()
    };
    let differs = options.policy.is_some()
        || options.erasure.is_some()
        || options.keep_ms.is_some()
        || options.versioning != v1::Versioning::Unspecified;
    Ok(differs.then_some(options))
}

/// Returns the access key that is in the Secret.
async fn s3_key(
    job: &mut Job,
    client: &Client,
    spec: &S3KeySpec,
    keys: &[v1::S3KeyInfo],
) -> Result<String, CliError> {
    let mut secret = Secret::load(&job.api, &spec.namespace, &spec.secret_name).await?;
    let access_key = match key_in(&secret, spec, keys)? {
        Some(key) => key.access_key.clone(),
        None => {
            let (label, buckets, actions) = (spec.label(), spec.buckets.clone(), spec.actions());
            let options = ApiKeyOptions { label, buckets, actions, ..Default::default() };
            let s3 = S3KeyOptions { key_prefix: spec.prefix.clone(), ..Default::default() };
            let key = client.create_s3_key_with(&options, &s3, "").await?;
            secret.set(ACCESS_KEY, &key.access_key);
            secret.set(SECRET_KEY, &key.secret_key);
            key.access_key.clone()
        }
    };
    secret.set(ENDPOINT, &job.release.s3_endpoint);
    secret.set(REGION, &job.release.s3_region);
    secret.set("ca.pem", &String::from_utf8_lossy(&client.config().ca_pem));
    secret.store(&job.api).await?;
    if secret.changed {
        job.done(format!("wrote the Secret {}/{}", spec.namespace, spec.secret_name));
    }
    Ok(access_key)
}

/// The key that an earlier job has put into the Secret. None if the Secret does not exist.
fn key_in<'k>(
    secret: &Secret,
    spec: &S3KeySpec,
    keys: &'k [v1::S3KeyInfo],
) -> Result<Option<&'k v1::S3KeyInfo>, CliError> {
    const HINT: &str =
        "choose another secretName. Or, if nothing needs what the Secret has, delete it and upgrade again";
    if !secret.exists() {
        return Ok(None);
    }
    let access_key = secret.get(ACCESS_KEY).unwrap_or_default();
    let key = keys.iter().find(|key| key.access_key == *access_key && key.label == spec.label());
    let key = key
        .ok_or_else(|| refusal("it exists, and its key is revoked or was not made for it").with_hint(HINT))?;
    let has_all = |some: &[String], of: &[String]| of.iter().all(|bucket| some.contains(bucket));
    let has_buckets = has_all(&key.buckets, &spec.buckets) && has_all(&spec.buckets, &key.buckets);
    if !has_buckets || key.actions != spec.actions() || key.key_prefix != spec.prefix {
        return Err(refusal(
            "its key has other rights than the values say, and a key's rights cannot change",
        )
        .with_hint(HINT));
    }
    Ok(Some(key))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::release::Access;
    use super::*;

    #[test]
    fn a_code_needs_a_chunk_server_for_each_shard() {
        let mut release = super::super::release::tests::release(3, 3);
        release.buckets.push(BucketSpec { erasure: Some("4+2".into()), ..Default::default() });
        assert!(check_codes(&release, 5).is_err() && check_codes(&release, 6).is_ok());
    }

    #[test]
    fn only_settings_that_the_values_state_are_changed() {
        let coded = v1::Bucket {
            policy: Some(v1::Policy::coded("4+2".parse().unwrap())),
            versioning: v1::Versioning::On.into(),
            keep_ms: 86_400_000,
            ..Default::default()
        };
        let changes = |spec: BucketSpec| differences(&spec, Some(&coded)).unwrap();
        assert!(changes(BucketSpec::default()).is_none());
        let (erasure, keep) = (Some("4+2".to_owned()), Some("1d".to_owned()));
        let same = BucketSpec { erasure, keep, versioning: Some(true), ..Default::default() };
        assert!(differences(&same, None).unwrap().unwrap().erasure.is_some());
        assert!(changes(same).is_none());
        let other =
            changes(BucketSpec { copies: Some(3), versioning: Some(false), ..Default::default() }).unwrap();
        assert_eq!((other.policy, other.versioning), (Some(Policy::copies(3)), v1::Versioning::Suspended));
    }

    #[test]
    fn a_secret_that_exists_never_gets_another_key() {
        let spec = S3KeySpec {
            secret_name: "app".into(),
            namespace: "web".into(),
            buckets: vec!["photos".into()],
            access: Access::Read,
            prefix: String::new(),
        };
        let keys = [v1::S3KeyInfo {
            access_key: "DFS1".into(),
            label: spec.label(),
            buckets: spec.buckets.clone(),
            actions: spec.actions(),
            ..Default::default()
        }];
        assert!(is_dropped(&keys[0], &[]) && !is_dropped(&keys[0], std::slice::from_ref(&spec)));
        assert!(!is_dropped(&v1::S3KeyInfo { label: "by hand".into(), ..Default::default() }, &[]));
        let mut secret = Secret::absent("web", "app");
        assert!(key_in(&secret, &spec, &keys).unwrap().is_none());
        secret.object["metadata"]["resourceVersion"] = json!("7");
        assert!(key_in(&secret, &spec, &keys).is_err(), "somebody else's Secret");
        secret.set(ACCESS_KEY, "DFS1");
        assert!(key_in(&secret, &spec, &keys).unwrap().is_some());
        assert!(key_in(&secret, &spec, &[]).is_err(), "a revoked key");
        assert!(key_in(&secret, &S3KeySpec { access: Access::Write, ..spec }, &keys).is_err());
    }
}
