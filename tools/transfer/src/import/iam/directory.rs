//! What the cluster has, and how an import recognizes its own part of that.
//!
//! An equal name proves nothing. A key is the source's only if it has the label that an import from this server gives it, and
//! only administrators can import a key. A policy has such a mark in its `Id`. Anything else keeps its name and its rights, and
//! the newcomer gets a number.

use std::collections::{BTreeMap, BTreeSet};

use dfs_client::v1::{IamPolicyInfo, PrincipalInfo, S3KeyInfo};

#[derive(Default)]
pub struct Directory {
    pub principals: Vec<PrincipalInfo>,
    /// Those that have not expired, by access key.
    pub keys: BTreeMap<String, S3KeyInfo>,
    /// With their documents.
    pub policies: Vec<IamPolicyInfo>,
    /// For each finished import, the users who have any access to its bucket. Empty unless an earlier release's users are here.
    pub holders: BTreeMap<String, BTreeSet<String>>,
}

impl Directory {
    /// Whether a user has a key from this source, and may still have its rights from shares and compiled statements.
    pub fn has_unconverted_users(&self, origin: &Origin) -> bool {
        let imported = self.keys.values().filter(|key| origin.name_in(&key.label).is_some());
        let names: BTreeSet<&String> = imported.map(|key| &key.user).collect();
        self.principals.iter().any(|user| !user.managed && names.contains(&user.name))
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
    pub(super) fn label(&self, name: &str) -> String {
        format!("{name} at {}", self.endpoint)
    }

    /// The name in a label of this server.
    pub(super) fn name_in<'l>(&self, label: &'l str) -> Option<&'l str> {
        label.strip_suffix(self.endpoint.as_str())?.strip_suffix(" at ")
    }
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

pub(super) fn is_numbered(name: &str, wanted: &str) -> bool {
    name == wanted
        || name.rsplit_once('-').is_some_and(|(stem, number)| stem == wanted && number.parse::<u32>().is_ok())
}
