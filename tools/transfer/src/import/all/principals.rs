//! Reads the users, groups and policies of the cluster, and makes or changes those of the plan.
//!
//! All changes of rights are one command, unless they are too many for one. A new user gets its keys afterwards.

use dfs_client::v1::{self, IamImportEntry, ImportOrigin};
use dfs_client::{ApiKeyOptions, Client, DfsError, ErrorCode, S3KeyOptions};
use dfs_types::limits::{MAX_COMMAND_BYTES, MAX_IAM_POLICY_BYTES};
use dfs_types::{Clock as _, Step, SystemClock};
use prost::Message as _;
use tool_kit::CliError;

use crate::import::iam::{
    CLOSED_TO_NEW_KEYS, Directory, IamExport, IamPlan, Imported, Origin, PlannedKey, PlannedUser,
};
use crate::import::remarks::Remarks;

/// From here on the cluster records origins.
const FEATURE_LEVEL: u32 = 13;
const ACCESS_KEYS_PER_CHECK: usize = 1000;
const DOCUMENTS_PER_CHECK: usize = 32;

/// What earlier runs have imported from `source`.
pub(super) async fn origins(client: &Client, source: &str, has_iam: bool) -> Result<Directory, CliError> {
    let level = client.status().await?.feature_level;
    if level < FEATURE_LEVEL && has_iam {
        let message = format!("--iam needs feature level {FEATURE_LEVEL}, and the cluster is at {level}");
        let remedy = ": finish the upgrade of all servers, then run `dfsctl cluster feature-level raise`";
        let error =
            DfsError::new(ErrorCode::FailedPrecondition, message).with_reason("feature_level_too_low");
        return Err(error.with_remedy(remedy, [Step::new("raise_feature_level", &[])]).into());
    }
    let mut here = Directory::default();
    if level >= FEATURE_LEVEL {
        let (origins, position) = client.import_origins(source).await?;
        here.position = position;
        for info in origins {
            let origin = info.origin.unwrap_or_default();
            let key = (origin.kind(), origin.source_name.clone());
            let imported = Imported {
                origin,
                is_removed: info.removed,
                is_replaced: info.replaced,
                is_unrecorded: false,
            };
            here.imported.insert(key, imported);
        }
    }
    Ok(here)
}

/// Reads the rest of `here`, and plans.
pub(super) async fn plan(
    client: &Client,
    (export, origin): (&IamExport, &Origin),
    mut here: Directory,
    remarks: &mut Remarks,
) -> Result<IamPlan, CliError> {
    let now_unix_ms = SystemClock::new().unix_millis();
    here.principals = client.principals().await?;
    for user in here.principals.iter().filter(|principal| !principal.group) {
        let keys = client.s3_keys(&user.name).await?.into_iter();
        for key in keys.filter(|key| key.expires_unix_ms == 0 || key.expires_unix_ms > now_unix_ms) {
            here.keys.insert(key.access_key.clone(), key);
        }
    }
    for policy in client.iam_policies().await? {
        here.policies.push(client.iam_policy(&policy.name).await?);
    }
    for access_keys in export.access_keys().chunks(ACCESS_KEYS_PER_CHECK) {
        let request = v1::CheckIamImportRequest { access_keys: access_keys.to_vec(), ..Default::default() };
        let used = client.check_iam_import(request).await?.used;
        here.used_keys
            .extend(access_keys.iter().zip(used).filter(|(_, used)| *used).map(|(key, _)| key.clone()));
    }
    here.add_unrecorded(export, origin);

    // Only the cluster knows which policies it refuses, so a first plan finds the documents to ask about.
    let documents = IamPlan::new(export, origin, &here, now_unix_ms, &mut Remarks::default()).documents();
    let (large, documents): (Vec<_>, Vec<_>) =
        documents.into_iter().partition(|one| one.len() > MAX_IAM_POLICY_BYTES);
    here.refusals
        .extend(large.into_iter().map(|one| (one, format!("it has more than {MAX_IAM_POLICY_BYTES} bytes"))));
    for documents in documents.chunks(DOCUMENTS_PER_CHECK) {
        let request = v1::CheckIamImportRequest { documents: documents.to_vec(), ..Default::default() };
        let refusals = client.check_iam_import(request).await?.refusals;
        here.refusals.extend(documents.iter().cloned().zip(refusals).filter(|(_, why)| !why.is_empty()));
    }
    Ok(IamPlan::new(export, origin, &here, now_unix_ms, remarks))
}

/// Carries out a plan.
pub(super) struct Writer<'w> {
    pub client: &'w Client,
    pub source: &'w str,
    pub plan: &'w IamPlan,
}

impl Writer<'_> {
    /// `policies` are the entries of the plan's policies.
    pub async fn write(&self, policies: Vec<IamImportEntry>, remarks: &mut Remarks) -> Result<(), CliError> {
        let Self { client, plan, .. } = self;
        for group in plan.groups.iter().filter(|group| !group.exists) {
            client.create_group(&group.name).await?;
            self.record_new(&group.rights.entry).await?;
        }
        for user in plan.users.iter().filter(|user| user.here.is_none()) {
            let created = client.create_principal(&user.name, v1::Role::User).await?;
            // Its first API key, which nobody is given.
            client.revoke_api_key(&created.principal_id).await?;
            self.record_new(&user.rights.entry).await?;
        }

        let now_unix_ms = SystemClock::new().unix_millis();
        let holders =
            plan.groups.iter().map(|group| &group.rights).chain(plan.users.iter().map(|user| &user.rights));
        let keys = plan.users.iter().flat_map(|user| &user.keys).filter(|key| key.expires_here.is_some());
        let entries = policies.into_iter().chain(holders.map(|rights| rights.entry.clone()));
        let entries = entries.chain(keys.map(|key| key.entry(plan.position, now_unix_ms)));
        let (changes, records): (Vec<_>, Vec<_>) =
            entries.partition(|entry| entry.document.is_some() || entry.policies.is_some());
        let mut skipped = self.send(records).await?;
        skipped.extend(self.send(changes).await?);
        for key in &skipped {
            let why = "has another secret here than at the source, and keeps it: an earlier release has imported it, so either \
                       side may have changed. If the source's is the new one, revoke this key and create another";
            remarks.leave_out(format!("key {key}"), why);
        }

        let mut added = Vec::new();
        for user in &plan.users {
            for key in user.keys.iter().filter(|key| key.expires_here.is_none()) {
                let what = format!("key {}", key.pair.access_key);
                if skipped.contains(&user.account.source) {
                    remarks.leave_out(what, CLOSED_TO_NEW_KEYS);
                    continue;
                }
                match self.create_key(user, key).await {
                    Ok(()) => added.push(key.entry(plan.position, now_unix_ms)),
                    Err(error)
                        if matches!(
                            error.code,
                            ErrorCode::AlreadyExists | ErrorCode::InvalidArgument | ErrorCode::LimitExceeded
                        ) =>
                    {
                        remarks.leave_out(what, error.message);
                    }
                    Err(error) => return Err(error.into()),
                }
            }
        }
        self.send(added).await.map(drop)
    }

    /// Without rights, so that a run after an interruption finds the user or group, and gives it those.
    async fn record_new(&self, entry: &IamImportEntry) -> Result<(), CliError> {
        let origin = entry.origin.clone().map(|origin| ImportOrigin {
            groups: Vec::new(),
            policies: Vec::new(),
            ..origin
        });
        self.send(vec![IamImportEntry { origin, groups: None, policies: None, ..entry.clone() }])
            .await
            .map(drop)
    }

    /// Returns the keys that the cluster has skipped.
    async fn send(&self, mut entries: Vec<IamImportEntry>) -> Result<Vec<String>, CliError> {
        for origin in entries.iter_mut().filter_map(|entry| entry.origin.as_mut()) {
            origin.exported = self.plan.exported;
        }
        let (mut rest, mut skipped) = (entries.as_slice(), Vec::new());
        while !rest.is_empty() {
            // A command has ids for names, a document's statements beside its text, and a wrapped secret.
            let mut bytes = 0;
            let fitting = rest.iter().take_while(|entry| {
                bytes += 4 * entry.encoded_len() + 400;
                bytes <= MAX_COMMAND_BYTES
            });
            let (batch, later) = rest.split_at(fitting.count().max(1));
            skipped.extend(self.client.import_iam(self.source, batch).await?.skipped_keys);
            rest = later;
        }
        Ok(skipped)
    }

    async fn create_key(&self, user: &PlannedUser, key: &PlannedKey) -> Result<(), DfsError> {
        let options = ApiKeyOptions {
            user: user.name.clone(),
            label: user.label.clone(),
            lifetime_ms: key.lifetime_ms(SystemClock::new().unix_millis()),
            ..Default::default()
        };
        let key = &key.pair;
        let created = if key.document.is_empty() {
            let pair = Some((key.access_key.clone(), key.secret_key.clone()));
            self.client.create_s3_key_with(&options, &S3KeyOptions { pair, ..Default::default() }, "").await
        } else {
            let pair = Some((key.access_key.as_str(), key.secret_key.as_str()));
            self.client.create_s3_key_with_policy(&options, &key.document, pair, "").await
        };
        created.map(drop)
    }
}
