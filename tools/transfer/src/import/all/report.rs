//! The plan of an import of a whole server, and what a run has done of it.

use dfs_client::v1::Versioning;
use serde::Serialize;
use tool_kit::batch::Failure;
use tool_kit::{CliError, format};

use super::buckets::State;
use super::{PlannedBucket, ServerImport};
use crate::import::ImportReport;
use crate::import::iam::{IamPlan, PlannedUser};
use crate::import::remarks::{Remark, Remarks, some_of};

#[derive(Serialize, Default)]
pub struct ServerReport {
    pub dry_run: bool,
    /// No bucket is left to finish.
    pub finished: bool,
    buckets: Vec<BucketLine>,
    users: Vec<UserLine>,
    groups: Vec<GroupLine>,
    policies: Vec<PolicyLine>,
    #[serde(flatten)]
    remarks: Remarks,
    failed: Vec<Failure>,
    pub imports: Vec<ImportReport>,
    /// How many of `failed` the plan has refused, and no run has tried.
    #[serde(skip)]
    refused: usize,
    /// After `finish`: whether the operator does without what is left out.
    #[serde(skip)]
    accepts_incomplete: Option<bool>,
}

#[derive(Serialize)]
struct BucketLine {
    source: String,
    bucket: String,
    state: State,
    versioning: bool,
    object_lock: bool,
    tags: usize,
    lifecycle_rules: usize,
    cors_rules: usize,
    source_statements: usize,
    public: bool,
    /// Imported users and groups that have a share of the level `manage`.
    managers: Vec<String>,
    /// Those whose policies allow something there.
    users: Vec<String>,
    #[serde(skip)]
    is_pending: bool,
}

#[derive(Serialize)]
struct UserLine {
    source: String,
    name: String,
    exists: bool,
    disabled: bool,
    creates_buckets: bool,
    /// Those that are new here.
    access_keys: Vec<String>,
    policies: Vec<String>,
}

#[derive(Serialize)]
struct GroupLine {
    source: String,
    name: String,
    exists: bool,
    members: Vec<String>,
    policies: Vec<String>,
}

#[derive(Serialize)]
struct PolicyLine {
    source: String,
    name: String,
    exists: bool,
}

impl ServerImport<'_> {
    /// The plan, before anything is done.
    pub fn report(&self) -> ServerReport {
        let mut report =
            ServerReport { remarks: self.remarks.clone(), refused: self.refused.len(), ..Default::default() };
        for (source, error) in &self.refused {
            let (message, hint) = (error.message.clone(), error.hint.clone());
            let error = CliError { exit: error.exit, code: error.code, message, hint, advice: None };
            report.fail(Failure::new(format!("s3://{source}"), error));
        }
        report.buckets.extend(self.buckets.iter().map(bucket_line));
        let Some(iam) = &self.iam else { return report };
        self.describe_reach(iam, &mut report.remarks);
        report.users.extend(iam.users.iter().map(|user| user_line(iam, user)));
        for line in &mut report.buckets {
            line.managers = self.managers(iam, &line.bucket);
        }
        for user in &iam.users {
            let policies: Vec<_> = iam.policies_of(user).collect();
            for line in report.buckets.iter_mut().filter(|line| self.is_reachable(iam, &line.bucket)) {
                if policies.iter().any(|policy| policy.names_bucket(&line.bucket, &user.account.username)) {
                    line.users.push(user.name.clone());
                }
            }
        }
        report.groups.extend(iam.groups.iter().map(|group| {
            let members = iam.users.iter().filter(|user| user.rights.groups.contains(&group.name));
            GroupLine {
                source: group.source.clone(),
                name: group.name.clone(),
                exists: group.exists,
                members: members.map(|user| user.name.clone()).collect(),
                policies: group.rights.policies.clone(),
            }
        }));
        report.policies.extend(iam.policies.iter().map(|policy| PolicyLine {
            source: policy.source.trim_start_matches(',').to_owned(),
            name: policy.name.clone(),
            exists: policy.stored.is_some(),
        }));
        report
    }
}

fn user_line(iam: &IamPlan, user: &PlannedUser) -> UserLine {
    let new_keys = user.keys.iter().filter(|key| key.expires_here.is_none());
    UserLine {
        source: user.account.source.clone(),
        name: user.name.clone(),
        exists: user.here.is_some(),
        disabled: user.account.disabled,
        creates_buckets: iam.policies_of(user).any(|policy| policy.creates_buckets()),
        access_keys: new_keys.map(|key| key.pair.access_key.clone()).collect(),
        policies: iam.policies_of(user).map(|policy| policy.name.clone()).collect(),
    }
}

fn bucket_line(bucket: &PlannedBucket<'_>) -> BucketLine {
    let PlannedBucket { importer, state, settings, .. } = bucket;
    BucketLine {
        source: importer.source.name.clone(),
        bucket: importer.bucket.clone(),
        state: *state,
        versioning: importer.source.versioning != Versioning::Off,
        object_lock: settings.object_lock,
        tags: settings.tags,
        lifecycle_rules: settings.lifecycle.len(),
        cors_rules: settings.cors.len(),
        source_statements: settings.statements.len(),
        public: bucket.is_pending() && settings.is_public(),
        managers: Vec::new(),
        users: Vec::new(),
        is_pending: bucket.is_pending(),
    }
}

/// `HEAD: PART; PART`, with the parts that apply.
fn line(head: String, parts: &[(bool, String)]) -> String {
    let parts: Vec<&str> =
        parts.iter().filter(|(applies, _)| *applies).map(|(_, text)| text.as_str()).collect();
    let colon = if parts.is_empty() { "" } else { ": " };
    format::printable(&format!("{head}{colon}{}", parts.join("; ")))
}

fn named(kind: &str, source: &str, name: &str) -> String {
    if source == name { format!("{kind} {name}") } else { format!("{kind} {source}, here {name}") }
}

fn counted(what: &str, count: usize) -> (bool, String) {
    (count > 0, format!("{what} {count}"))
}

fn listed(what: &str, names: &[String]) -> (bool, String) {
    (!names.is_empty(), format!("{what} {}", some_of(names)))
}

impl ServerReport {
    pub(super) fn fail(&mut self, failure: Failure) {
        self.failed.push(failure);
    }

    pub(super) fn close(&mut self, accepts_incomplete: bool) {
        self.finished =
            self.failed.len() == self.refused && self.imports.iter().all(|import| import.finished);
        self.accepts_incomplete = Some(accepts_incomplete);
    }

    pub fn plan_text(&self) -> String {
        let mut lines = Vec::new();
        for one in &self.buckets {
            let parts = [
                (one.versioning, "versioning".to_owned()),
                (one.object_lock, "Object Lock".to_owned()),
                counted("tags", one.tags),
                counted("lifecycle rules", one.lifecycle_rules),
                counted("CORS rules", one.cors_rules),
                counted("statements from its policy", one.source_statements),
                (one.public, "PUBLIC".to_owned()),
                listed("managed by", &one.managers),
                listed("rights for", &one.users),
            ];
            let done = [(true, "finished earlier".to_owned()), listed("rights for", &one.users)];
            lines.push(line(
                named("bucket", &one.source, &one.bucket),
                if one.is_pending { &parts[..] } else { &done[..] },
            ));
        }
        for one in &self.users {
            let parts = [
                (one.exists, "imported earlier".to_owned()),
                (one.disabled, "disabled".to_owned()),
                listed("keys", &one.access_keys),
                listed("policies", &one.policies),
                (one.creates_buckets, "may create buckets".to_owned()),
            ];
            lines.push(line(named("user", &one.source, &one.name), &parts));
        }
        for one in &self.groups {
            let parts = [
                (one.exists, "imported earlier".to_owned()),
                listed("members", &one.members),
                listed("policies", &one.policies),
            ];
            lines.push(line(named("group", &one.source, &one.name), &parts));
        }
        for one in &self.policies {
            lines.push(line(
                named("policy", &one.source, &one.name),
                &[(one.exists, "imported earlier".to_owned())],
            ));
        }
        lines.join("\n") + &self.remarks_text()
    }

    /// What a run has done. A dry run has the plan too.
    pub fn text(&self) -> String {
        let imports: Vec<String> = self.imports.iter().map(ImportReport::text).collect();
        let imports = if imports.is_empty() { "no bucket was copied".to_owned() } else { imports.join("\n") };
        if self.dry_run { format!("{imports}\n{}", self.plan_text()) } else { imports + &self.remarks_text() }
    }

    fn remarks_text(&self) -> String {
        let remark = |Remark { what, why }: &Remark| format!("{what}: {why}");
        let failure = |Failure { path, message, hint, .. }: &Failure| match hint {
            Some(hint) => format!("{path}: {message} ({hint})"),
            None => format!("{path}: {message}"),
        };
        let sections: [(&str, Vec<String>); 4] = [
            ("notes", self.remarks.notes.iter().map(remark).collect()),
            ("left out", self.remarks.left_out.iter().map(remark).collect()),
            ("wider rights", self.remarks.wider_rights.iter().map(remark).collect()),
            ("buckets that are not imported", self.failed.iter().map(failure).collect()),
        ];
        let mut text = String::new();
        for (title, lines) in sections.iter().filter(|(_, lines)| !lines.is_empty()) {
            text += &format!("\n{title}: {}", lines.len());
            text.extend(lines.iter().map(|line| format!("\n  {}", format::printable(line))));
        }
        text
    }

    /// An error if something is missing, unless the operator has given it up. Rights and rules are missing only after `finish`.
    pub fn outcome(&self) -> Result<(), CliError> {
        self.imports.iter().try_for_each(ImportReport::outcome)?;
        let given_up = if self.accepts_incomplete == Some(true) { self.refused } else { 0 };
        if self.failed.len() > given_up {
            let message = format!("the import is incomplete: {} of its buckets failed", self.failed.len());
            return Err(CliError::failed(message)
                .with_hint("the report says why, and the same command tries them again"));
        }
        if self.accepts_incomplete == Some(false) && !self.remarks.left_out.is_empty() {
            let message = format!(
                "the import is finished, except for what is left out ({})",
                self.remarks.left_out.len()
            );
            return Err(CliError::failed(message)
                .with_hint("grant or set that by hand; --allow-incomplete accepts it"));
        }
        Ok(())
    }
}
