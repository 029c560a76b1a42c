//! Which policies MinIO's become here.

use std::collections::{BTreeMap, BTreeSet};

use dfs_client::v1::{IamPolicyInfo, ImportOrigin, ImportedKind};
use s3_protocol::minio_policy::{self, ADMINISTRATION, Renames};
use serde_json::{Value, json};

use super::bucket_policy::{one_or_many, statements_of};
use super::directory::{Directory, Names, Outcome, digest, origin_of, statements_in};
use super::export::IamExport;
use crate::import::remarks::Remarks;

/// The name of the policy that stands for the rights of MinIO's root user. No policy there can have a comma.
pub(super) const OF_ROOT: &str = ",root";
pub(super) const ALLOWS_NOTHING: &str = r#"{"Version":"2012-10-17","Statement":[]}"#;
/// It leaves space for a number.
const MAX_NAME_BYTES: usize = 120;

pub struct PlannedPolicy {
    /// Its name at MinIO, or several with commas between them.
    pub source: String,
    pub name: String,
    statements: Vec<Value>,
    /// As the cluster has it.
    pub stored: Option<IamPolicyInfo>,
    /// What the run records.
    pub origin: ImportOrigin,
    pub outcome: Outcome,
    /// An administrator has changed its owner or its reach.
    pub keeps_reach: bool,
}

/// The policies of one import.
pub(super) struct Policies<'p> {
    export: &'p IamExport,
    renames: &'p Renames,
    here: &'p Directory,
    names: Names,
    /// By source.
    pub planned: BTreeMap<String, PlannedPolicy>,
}

fn denies(statements: &[Value]) -> bool {
    statements.iter().any(|one| one["Effect"] != "Allow")
}

pub(super) fn document(statements: &[Value]) -> String {
    json!({"Version": "2012-10-17", "Statement": statements}).to_string()
}

/// In place of statements that cannot be used. Their Deny may limit what other policies allow.
fn substitute(statements: &[Value]) -> (Vec<Value>, &'static str) {
    match denies(statements) {
        true => (
            vec![json!({"Effect": "Deny", "Action": ["s3:*"], "Resource": ["arn:aws:s3:::*"]})],
            "denies everything",
        ),
        false => (Vec::new(), "allows nothing"),
    }
}

/// The statements here. `what` names the policy in remarks. One that is not `in_use` changes nobody's rights.
pub(super) fn translated(
    renames: &Renames,
    document: &Value,
    (what, in_use): (&str, bool),
    remarks: &mut Remarks,
) -> Vec<Value> {
    let (statements, notes) = match renames.translate(document) {
        Ok(translation) => {
            let document: Value = serde_json::from_str(&translation.document).unwrap_or_default();
            (statements_of(&document).to_vec(), translation.notes)
        }
        Err(why) => {
            let (statements, outcome) = substitute(statements_of(document));
            (statements, vec![format!("it cannot be read, so it {outcome} here: {why}")])
        }
    };
    for note in notes {
        if note == ADMINISTRATION {
            remarks.note(
                what.to_owned(),
                format!("{note}: `dfsctl user set NAME --role admin` makes an administrator"),
            );
        } else if in_use {
            remarks.leave_out(what.to_owned(), note);
        } else {
            remarks.note(what.to_owned(), note);
        }
    }
    statements
}

impl<'p> Policies<'p> {
    pub fn new(export: &'p IamExport, renames: &'p Renames, here: &'p Directory) -> Self {
        let names = Names(here.policies.iter().map(|policy| policy.name.clone()).collect());
        Self { export, renames, here, names, planned: BTreeMap::new() }
    }

    /// Whether it has a Deny at the source.
    pub fn denies(&self, source: &str) -> bool {
        source
            .split(',')
            .filter_map(|name| self.export.policies.get(name))
            .any(|one| denies(statements_of(one)))
    }

    pub fn name_of(&self, source: &str) -> Option<String> {
        let imported = self.here.imported(ImportedKind::Policy, source).map(|one| &one.origin.name);
        self.planned.get(source).map(|one| &one.name).or(imported).cloned()
    }

    /// At most `space` policies that say what all of `sources` say, and beside them those that were removed here.
    pub fn attach(&mut self, sources: BTreeSet<String>, space: usize, remarks: &mut Remarks) -> Vec<String> {
        let (removed, mut sources): (Vec<_>, Vec<_>) =
            sources.into_iter().partition(|source| self.here.is_removed(ImportedKind::Policy, source));
        if sources.len() > space {
            let merged = sources.split_off(space.max(1) - 1).join(",");
            sources.push(merged);
        }
        sources.extend(removed);
        sources.iter().for_each(|source| self.plan(source, true, remarks));
        sources
    }

    /// Adds the policies that nobody has, except those that come with MinIO.
    pub fn complete(&mut self, remarks: &mut Remarks) {
        let (export, here) = (self.export, self.here);
        for source in export.policies.keys() {
            if minio_policy::builtin(source).is_none()
                || here.imported(ImportedKind::Policy, source).is_some()
            {
                self.plan(source, false, remarks);
            }
        }
        for (name, source) in here.source_names(ImportedKind::Policy) {
            if !self.planned.contains_key(&source) {
                let why = format!(
                    "is gone at the source: once it is detached, `dfsctl policy rm {name}` removes it"
                );
                remarks.note(format!("policy {name}"), why);
            }
        }
    }

    fn plan(&mut self, source: &str, in_use: bool, remarks: &mut Remarks) {
        let here = self.here;
        let imported = here.imported(ImportedKind::Policy, source);
        if let Some(removed) = imported.filter(|one| one.is_removed) {
            return remarks
                .note(format!("policy {}", removed.origin.name), "was removed here, and does not come back");
        }
        if self.planned.contains_key(source) {
            return;
        }
        let mut statements = Vec::new();
        if source == OF_ROOT {
            statements.push(json!({"Effect": "Allow", "Action": ["s3:*"], "Resource": ["arn:aws:s3:::*"]}));
        }
        let parts = source.split(',').filter(|_| source != OF_ROOT);
        for (name, document) in parts.filter_map(|name| self.export.policies.get_key_value(name)) {
            statements.extend(translated(
                self.renames,
                document,
                (&format!("policy {name}"), in_use),
                remarks,
            ));
        }
        let wanted = match source {
            OF_ROOT => "minio-root".to_owned(),
            _ => {
                let valid = |c: char| if c.is_ascii_alphanumeric() || "+=.@_-".contains(c) { c } else { '-' };
                source.chars().map(valid).take(MAX_NAME_BYTES).collect()
            }
        };
        let name = imported.map_or_else(|| self.names.take(&wanted), |one| one.origin.name.clone());
        let what = format!("policy {name}");
        if let Some(why) = here.refusals.get(&document(&statements)) {
            let (others, effect) = substitute(&statements);
            statements = others;
            remarks.leave_out(what.clone(), format!("the cluster refuses it, so it {effect} here: {why}"));
        }
        let mut origin = ImportOrigin {
            digest: digest(&document(&statements)),
            ..origin_of(ImportedKind::Policy, source, &name)
        };
        let stored = imported.and_then(|_| here.policies.iter().find(|policy| policy.name == name)).cloned();
        let mut outcome = Outcome::Follows;
        if let Some((imported, stored)) = imported.zip(stored.as_ref()) {
            let present = digest(&stored.document);
            outcome = Outcome::of(&what, [&present, &imported.origin.digest, &origin.digest], remarks);
            if outcome.stays() {
                origin = imported.origin.clone();
            }
            let source_denies: Vec<Value> =
                statements.iter().filter(|one| one["Effect"] != "Allow").cloned().collect();
            let has_denies =
                statements_in(&document(&source_denies)).is_subset(&statements_in(&stored.document));
            if outcome == Outcome::Conflicts && in_use && !has_denies {
                remarks.widen(what, "has a Deny at the source, and a change here keeps it from arriving");
            }
        }
        let keeps_reach = imported.is_some_and(|one| one.is_replaced);
        let planned = PlannedPolicy {
            source: source.to_owned(),
            name,
            statements,
            stored,
            origin,
            outcome,
            keeps_reach,
        };
        self.planned.insert(source.to_owned(), planned);
    }
}

impl PlannedPolicy {
    pub fn document(&self) -> String {
        document(&self.statements)
    }

    /// Whether an Allow names the bucket, or keys in it, for this user.
    pub fn names_bucket(&self, bucket: &str, username: &str) -> bool {
        self.allowed().any(|one| names_bucket(one, bucket, username))
    }

    /// Whether it allows creating buckets that it does not name one by one.
    pub fn creates_buckets(&self) -> bool {
        self.allowed().any(|one| {
            texts(&one["Action"]).any(|action| ["s3:*", "s3:CreateBucket"].contains(&action))
                && texts(&one["Resource"]).any(|resource| bucket_of(resource).contains('*'))
        })
    }

    fn allowed(&self) -> impl Iterator<Item = &Value> {
        self.statements.iter().filter(|statement| statement["Effect"] == "Allow")
    }
}

fn texts(value: &Value) -> impl Iterator<Item = &str> {
    one_or_many(value).iter().filter_map(Value::as_str)
}

fn names_bucket(statement: &Value, bucket: &str, username: &str) -> bool {
    let mut buckets = texts(&statement["Resource"]).map(bucket_of);
    buckets.any(|pattern| minio_policy::matches(&pattern.replace("${aws:username}", username), bucket))
}

fn bucket_of(resource: &str) -> &str {
    resource.trim_start_matches("arn:aws:s3:::").split('/').next().unwrap_or_default()
}
