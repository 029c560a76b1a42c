//! Which policies MinIO's become here.
//!
//! The `Id` of an imported policy names its origin, with a digest of the statements that the import wrote. So a later run finds
//! the policy under any name, and does not overwrite what an administrator has made of it.

use std::collections::BTreeMap;

use dfs_client::v1::IamPolicyInfo;
use s3_protocol::minio_policy::{self, ADMINISTRATION, Renames};
use serde_json::{Value, json};

use super::bucket_policy::{one_or_many, statements_of};
use super::directory::{Directory, Names, Origin};
use super::export::IamExport;
use crate::import::remarks::Remarks;

/// The name of the policy that stands for the rights of MinIO's root user. No policy there can have a comma.
pub(super) const OF_ROOT: &str = ",root";
pub const ALLOWS_NOTHING: &str = r#"{"Version":"2012-10-17","Statement":[]}"#;
const ID_START: &str = "imported ";
/// It leaves space for a number.
const MAX_NAME_BYTES: usize = 120;

pub struct PlannedPolicy {
    /// Its name at MinIO, or several with commas between them.
    pub source: String,
    pub name: String,
    label: String,
    statements: Vec<Value>,
    /// As the cluster has it.
    pub stored: Option<IamPolicyInfo>,
    /// An administrator has changed it here, so its document stays.
    pub is_edited: bool,
}

/// The policies of one import.
pub(super) struct Policies<'p> {
    export: &'p IamExport,
    origin: &'p Origin,
    renames: &'p Renames,
    names: Names,
    /// Those of earlier runs, by their name here.
    earlier: BTreeMap<&'p str, EarlierPolicy<'p>>,
    /// By source.
    pub planned: BTreeMap<String, PlannedPolicy>,
}

struct EarlierPolicy<'p> {
    info: &'p IamPolicyInfo,
    source: String,
    /// Of the statements that the import wrote.
    digest: String,
    statements: Vec<Value>,
}

/// What kinds of statements a policy has.
#[derive(Clone, Copy)]
pub(super) struct Effects {
    pub allows: bool,
    pub denies: bool,
}

fn effects(statements: &[Value]) -> Effects {
    let allows = |one: &Value| one["Effect"] == "Allow";
    Effects { allows: statements.iter().any(allows), denies: !statements.iter().all(allows) }
}

fn digest(statements: &[Value]) -> String {
    blake3::hash(json!(statements).to_string().as_bytes()).to_hex()[..16].to_owned()
}

/// In place of statements that cannot be used. Their Deny may limit what other policies allow.
fn substitute(statements: &[Value]) -> (Vec<Value>, &'static str) {
    match effects(statements).denies {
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
    pub fn new(export: &'p IamExport, origin: &'p Origin, renames: &'p Renames, here: &'p Directory) -> Self {
        let read = |info: &'p IamPolicyInfo| {
            let document: Value = serde_json::from_str(&info.document).ok()?;
            let (digest, label) = document["Id"].as_str()?.strip_prefix(ID_START)?.split_once(' ')?;
            let (source, statements) = (origin.name_in(label)?.to_owned(), statements_of(&document).to_vec());
            Some((info.name.as_str(), EarlierPolicy { info, source, digest: digest.to_owned(), statements }))
        };
        let names = Names(here.policies.iter().map(|policy| policy.name.clone()).collect());
        let earlier = here.policies.iter().filter_map(read).collect();
        Self { export, origin, renames, names, earlier, planned: BTreeMap::new() }
    }

    /// Whether an earlier run has made the policy of this name.
    pub fn is_imported(&self, name: &str) -> bool {
        self.earlier.contains_key(name)
    }

    /// Of an imported policy, by its name here.
    pub fn effects(&self, name: &str) -> Effects {
        let planned = self.planned.values().find(|one| one.name == name && !one.is_edited);
        let earlier = self.earlier.get(name).map(|one| &one.statements);
        effects(planned.map(|one| &one.statements).or(earlier).map_or(&[], Vec::as_slice))
    }

    /// The same before this run. A new policy has none.
    pub fn stored_effects(&self, name: &str) -> Effects {
        effects(self.earlier.get(name).map(|one| one.statements.as_slice()).unwrap_or_default())
    }

    /// Whether this run gives an earlier policy an Allow that it lacks now.
    pub fn gains_allow(&mut self, name: &str, remarks: &mut Remarks) -> bool {
        let source = self.earlier.get(name).map(|one| one.source.clone());
        let Some(source) = source.filter(|source| self.export.policies.contains_key(source)) else {
            return false;
        };
        self.plan(&source, true, remarks);
        let (new, stored) = (&self.planned[&source], &self.earlier[name].statements);
        new.name == name && !new.is_edited && new.allowed().any(|one| !stored.contains(one))
    }

    /// The names here of at most `room` policies that say what all of `sources` say.
    pub fn attach(&mut self, sources: &[String], room: usize, remarks: &mut Remarks) -> Vec<String> {
        let (single, merged) =
            sources.split_at(if sources.len() > room { room.max(1) - 1 } else { sources.len() });
        let merged = (!merged.is_empty()).then(|| merged.join(","));
        single.iter().chain(&merged).map(|source| self.plan(source, true, remarks)).collect()
    }

    /// Adds the policies that nobody has, except those that come with MinIO.
    pub fn complete(&mut self, remarks: &mut Remarks) {
        let export = self.export;
        for source in export.policies.keys() {
            if minio_policy::builtin(source).is_none()
                || self.earlier.values().any(|one| one.source == *source)
            {
                self.plan(source, false, remarks);
            }
        }
        for one in self.earlier.values().filter(|one| !self.planned.contains_key(&one.source)) {
            let name = &one.info.name;
            let why =
                format!("is gone at the source: once it is detached, `dfsctl policy rm {name}` removes it");
            remarks.note(format!("policy {name}"), why);
        }
    }

    fn plan(&mut self, source: &str, in_use: bool, remarks: &mut Remarks) -> String {
        if let Some(planned) = self.planned.get(source) {
            return planned.name.clone();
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
        // A copy that an administrator has made of it has its mark too.
        let earlier = self.earlier.values().filter(|one| one.source == source);
        let earlier = earlier.min_by_key(|one| one.info.created_unix_ms);
        let is_edited = earlier.is_some_and(|one| digest(&one.statements) != one.digest);
        if let Some(one) = earlier.filter(|_| is_edited) {
            let what = format!("policy {}", one.info.name);
            if one.digest == digest(&statements) {
                remarks.note(what, "was changed here, and stays so");
            } else {
                remarks.leave_out(what, "was changed here and at the source, and stays as it is here");
            }
        }
        if let Some(one) = earlier.filter(|one| !is_edited && one.digest != digest(&statements)) {
            remarks.note(format!("policy {}", one.info.name), "gets another document from the export");
        }
        let stored = earlier.map(|one| one.info.clone());
        let name = stored.as_ref().map_or_else(|| self.names.take(&wanted), |info| info.name.clone());
        let (label, source) = (self.origin.label(source), source.to_owned());
        let planned = PlannedPolicy {
            source: source.clone(),
            name: name.clone(),
            label,
            statements,
            stored,
            is_edited,
        };
        self.planned.insert(source, planned);
        name
    }
}

impl PlannedPolicy {
    pub fn document(&self) -> String {
        if let Some(stored) = self.stored.as_ref().filter(|_| self.is_edited) {
            return stored.document.clone();
        }
        let id = format!("{ID_START}{} {}", digest(&self.statements), self.label);
        json!({"Version": "2012-10-17", "Id": id, "Statement": self.statements}).to_string()
    }

    /// For a policy that the cluster refuses. Returns what it does from now on.
    pub fn give_up(&mut self) -> &'static str {
        let (statements, outcome) = substitute(&self.statements);
        self.statements = statements;
        outcome
    }

    /// Whether an Allow names the bucket, or keys in it, for this user.
    pub fn names_bucket(&self, bucket: &str, username: &str) -> bool {
        self.allowed().any(|one| names_bucket(one, bucket, username))
    }

    /// Whether a statement with this effect is about reading, listing, writing or deleting files of the bucket.
    pub fn decides_files(&self, effect: &str, bucket: &str, username: &str) -> bool {
        let of_files = ["s3:*", "s3:GetObject", "s3:ListBucket", "s3:PutObject", "s3:DeleteObject"];
        self.statements.iter().any(|one| {
            one["Effect"] == effect
                && texts(&one["Action"]).any(|action| of_files.contains(&action))
                && names_bucket(one, bucket, username)
        })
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
