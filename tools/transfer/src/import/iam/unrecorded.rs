//! Recognizes what releases up to 1.0.0-rc.2 have imported. They recorded no origins, so the first run records these.
//!
//! A key has a label, which only counts for an access key of the export, because only administrators can import a key. A policy
//! has a mark in its `Id`. Nobody knows what the source had for a user, group or key, so none of those follows it until both agree.

use dfs_client::v1::{ImportOrigin, ImportedKind, PrincipalInfo};
use s3_protocol::minio_admin::valid_name;
use serde_json::Value;

use super::directory::{Directory, Imported, Origin, digest, origin_of, short_hash};
use super::export::IamExport;

/// As a digest, it equals no state.
const UNKNOWN: &str = "unknown";

impl Directory {
    pub fn add_unrecorded(&mut self, export: &IamExport, origin: &Origin) {
        let mut found = Vec::new();
        for (access_key, key) in &self.keys {
            let is_exported =
                export.users.contains_key(access_key) || export.service_accounts.contains_key(access_key);
            let Some(user) = origin.name_in(&key.label) else { continue };
            found.push(unknown(ImportedKind::Key, access_key, access_key));
            found.extend(is_exported.then(|| unknown(ImportedKind::User, user, &key.user)));
        }
        // A copy that an administrator has made of a policy has its mark too.
        let mut policies: Vec<_> = self.policies.iter().collect();
        policies.sort_by_key(|policy| policy.created_unix_ms);
        found.extend(policies.into_iter().filter_map(|policy| {
            let document: Value = serde_json::from_str(&policy.document).ok()?;
            let (written, label) = document["Id"].as_str()?.strip_prefix("imported ")?.split_once(' ')?;
            let mut of_policy = unknown(ImportedKind::Policy, origin.name_in(label)?, &policy.name);
            if written == short_hash(&document["Statement"].to_string()) {
                of_policy.digest = digest(&policy.document);
            }
            Some(of_policy)
        }));
        found.into_iter().for_each(|one| self.add(one));

        if self.imported.values().any(|one| one.is_unrecorded && one.origin.kind() != ImportedKind::Key) {
            for name in export.groups.keys() {
                if let Some(group) = self.unrecorded_group(export, name) {
                    self.add(group);
                }
            }
        }
    }

    fn add(&mut self, origin: ImportOrigin) {
        let key = (origin.kind(), origin.source_name.clone());
        self.imported.entry(key).or_insert(Imported { origin, is_unrecorded: true, ..Default::default() });
    }

    /// A group has no mark. Its name fits, and it has the source's policies or only the source's members.
    fn unrecorded_group(&self, export: &IamExport, source: &str) -> Option<ImportOrigin> {
        let [users, groups, policies] = [ImportedKind::User, ImportedKind::Group, ImportedKind::Policy]
            .map(|kind| self.source_names(kind));
        let (wanted, at_source) =
            (valid_name(source), export.groups.get(source)?.members.as_deref().unwrap_or_default());
        // `ops-2` may be the source's own name for another group.
        let is_numbered = |name: &str| {
            name.rsplit_once('-')
                .is_some_and(|(stem, number)| stem == wanted && number.parse::<u32>().is_ok())
                && !export.groups.keys().any(|other| valid_name(other) == name)
        };
        let is_from_there = |group: &&PrincipalInfo| {
            let members = self.principals.iter().filter(|user| user.groups.contains(&group.name));
            let members: Vec<_> = members.map(|user| users.get(&user.name)).collect();
            match group.policies.iter().any(|name| policies.contains_key(name)) {
                true => members.is_empty() || members.iter().any(Option::is_some),
                false => {
                    !members.is_empty()
                        && members.iter().all(|one| one.is_some_and(|name| at_source.contains(name)))
                }
            }
        };
        let free = self.principals.iter().filter(|one| one.group && !groups.contains_key(&one.name));
        let fitting =
            free.filter(|group| group.name == wanted || is_numbered(&group.name)).filter(is_from_there);
        fitting
            .max_by_key(|group| group.created_unix_ms)
            .map(|group| unknown(ImportedKind::Group, source, &group.name))
    }
}

fn unknown(kind: ImportedKind, source_name: &str, name: &str) -> ImportOrigin {
    ImportOrigin { digest: UNKNOWN.to_owned(), ..origin_of(kind, source_name, name) }
}
