//! What the cluster has, and what a run may do to the entries that an earlier run has imported.
//!
//! An equal name proves nothing. An entry is the source's only if the cluster has recorded that origin. Anything else keeps its
//! name and its rights, and the newcomer gets a number.

use std::collections::{BTreeMap, BTreeSet};

use dfs_client::v1::{IamPolicyInfo, ImportOrigin, ImportedKind, PrincipalInfo, S3KeyInfo};
use serde_json::Value;

use super::bucket_policy::statements_of;
use crate::import::remarks::Remarks;

#[derive(Default)]
pub struct Directory {
    /// All of it was read at this position or later.
    pub position: u64,
    pub principals: Vec<PrincipalInfo>,
    /// Those that have not expired, by access key.
    pub keys: BTreeMap<String, S3KeyInfo>,
    /// With their documents.
    pub policies: Vec<IamPolicyInfo>,
    /// By kind, and by name at the source.
    pub imported: BTreeMap<(ImportedKind, String), Imported>,
    /// The export's access keys that the cluster has, or once had.
    pub used_keys: BTreeSet<String>,
    /// Why the cluster refuses a policy, by its document.
    pub refusals: BTreeMap<String, String>,
    /// The users who own a bucket.
    pub owners: BTreeSet<String>,
}

/// An entry from the source.
#[derive(Clone, Default)]
pub struct Imported {
    /// With what the source had when both sides last agreed.
    pub origin: ImportOrigin,
    pub is_removed: bool,
    /// The key's secret, or the policy's owner or reach, was replaced here.
    pub is_replaced: bool,
    /// An earlier release has imported it, and the cluster has no origin yet.
    pub is_unrecorded: bool,
}

impl Directory {
    pub fn imported(&self, kind: ImportedKind, source_name: &str) -> Option<&Imported> {
        self.imported.get(&(kind, source_name.to_owned()))
    }

    pub(super) fn is_removed(&self, kind: ImportedKind, source_name: &str) -> bool {
        self.imported(kind, source_name).is_some_and(|one| one.is_removed)
    }

    /// The names at the source of the imported entries that exist, by their names here.
    pub(super) fn source_names(&self, kind: ImportedKind) -> BTreeMap<String, String> {
        let existing = self.imported.values().filter(|one| one.origin.kind() == kind && !one.is_removed);
        existing.map(|one| (one.origin.name.clone(), one.origin.source_name.clone())).collect()
    }

    pub(super) fn principal(&self, name: &str) -> Option<&PrincipalInfo> {
        self.principals.iter().find(|one| one.name == name)
    }
}

/// What a run does with an entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// Both sides have the same.
    Agrees,
    /// It is new, or only the source has changed.
    Follows,
    /// It was changed here, and stays so.
    Stays,
    /// The same, although the source may have changed too.
    Conflicts,
}

impl Outcome {
    /// The one rule for all kinds. `base` is what the source had when both sides last agreed.
    pub(super) fn of<T: PartialEq>(what: &str, [here, base, source]: [&T; 3], remarks: &mut Remarks) -> Self {
        if here == source {
            Self::Agrees
        } else if here == base {
            remarks.note(what.to_owned(), "has changed at the source, and gets that change here");
            Self::Follows
        } else if source == base {
            remarks.note(what.to_owned(), "was changed here, and stays so");
            Self::Stays
        } else {
            let why = "differs from the source, where it may have changed too, and stays as it is here. It follows the source \
                       again once you have made both equal";
            remarks.leave_out(what.to_owned(), why);
            Self::Conflicts
        }
    }

    pub fn stays(self) -> bool {
        matches!(self, Self::Stays | Self::Conflicts)
    }
}

/// The server from which an export is.
pub struct Origin {
    pub endpoint: String,
    /// The access key that it has accepted from us. If the export lacks it, it is the root user's.
    pub signing_key: String,
    /// The name here of each bucket that is imported, by its name there.
    pub buckets: BTreeMap<String, String>,
}

impl Origin {
    /// Of the keys of this user.
    pub(super) fn label(&self, name: &str) -> String {
        format!("{name} at {}", self.endpoint)
    }

    /// The name in a label of this server.
    pub(super) fn name_in<'l>(&self, label: &'l str) -> Option<&'l str> {
        label.strip_suffix(self.endpoint.as_str())?.strip_suffix(" at ")
    }
}

pub(super) fn origin_of(kind: ImportedKind, source_name: &str, name: &str) -> ImportOrigin {
    ImportOrigin {
        kind: kind.into(),
        source_name: source_name.to_owned(),
        name: name.to_owned(),
        ..Default::default()
    }
}

/// Of a policy's statements, in any order. MinIO exports each list in a random one.
pub(super) fn digest(document: &str) -> String {
    let statements = statements_in(document).into_iter().collect::<Vec<_>>().join(",");
    // A key without a policy differs from one whose policy has no statement.
    if document.is_empty() { "none".to_owned() } else { short_hash(&statements) }
}

pub(super) fn short_hash(text: &str) -> String {
    blake3::hash(text.as_bytes()).to_hex()[..16].to_owned()
}

/// Each as a text in which all lists are sorted.
pub(super) fn statements_in(document: &str) -> BTreeSet<String> {
    fn sorted(value: &Value) -> String {
        let parts: BTreeSet<String> = match value {
            Value::Array(items) => items.iter().map(sorted).collect(),
            Value::Object(fields) => {
                fields.iter().map(|(name, value)| format!("{name}={}", sorted(value))).collect()
            }
            other => return other.to_string(),
        };
        format!("({})", parts.into_iter().collect::<Vec<_>>().join(","))
    }
    statements_of(&serde_json::from_str(document).unwrap_or_default()).iter().map(sorted).collect()
}

/// The names that are taken.
pub(super) struct Names(pub BTreeSet<String>);

impl Names {
    pub fn take(&mut self, wanted: &str) -> String {
        let (mut name, mut number) = (wanted.to_owned(), 1);
        while !self.0.insert(name.clone()) {
            number += 1;
            name = format!("{wanted}-{number}");
        }
        name
    }
}
