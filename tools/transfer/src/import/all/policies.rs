//! Decides which buckets the imported policies reach.
//!
//! MinIO's `readwrite` means all buckets of MinIO. Here it must not open those that the administrator had before, so a policy
//! reaches the imported buckets by name. The cluster adds those that are created after the policy is attached.

use std::collections::BTreeSet;

use dfs_client::v1;
use dfs_types::Action;
use tool_kit::CliError;

use super::ServerImport;
use super::buckets::State;
use super::settings::change_policy;
use crate::import::iam::{IamPlan, Outcome, PlannedPolicy, without_compiled};
use crate::import::remarks::{Remarks, some_of};

impl ServerImport<'_> {
    /// That of the policies which an earlier run has made. Otherwise the caller.
    fn policy_owner<'s>(&'s self, iam: &'s IamPlan) -> &'s str {
        let earlier = iam.policies.iter().find_map(|policy| policy.stored.as_ref());
        earlier.map_or(&self.destinations.caller, |stored| &stored.owner_name)
    }

    /// Whether the imported policies can allow anything in this imported bucket.
    pub(super) fn is_reachable(&self, iam: &IamPlan, name: &str) -> bool {
        let owner =
            self.destinations.here(name).map_or(&self.destinations.caller, |bucket| &bucket.owner_name);
        owner == self.policy_owner(iam)
    }

    /// The imported users and their groups that have a share of the level `manage`, as earlier releases gave it.
    pub(super) fn managers(&self, iam: &IamPlan, name: &str) -> Vec<String> {
        let is_imported = |share: &&v1::Permission| {
            iam.users
                .iter()
                .filter_map(|user| user.here.as_ref())
                .any(|user| user.name == share.name || user.groups.contains(&share.name))
        };
        let shares = self.destinations.here(name).into_iter().flat_map(|bucket| &bucket.permissions);
        let managing = shares.filter(|share| dfs_types::Actions::known(share.actions).has(Action::Manage));
        managing.filter(is_imported).map(|share| share.name.clone()).collect()
    }

    /// Names the buckets in which imported users get other rights than their policies say.
    pub(super) fn describe_reach(&self, iam: &IamPlan, remarks: &mut Remarks) {
        if iam.policies.is_empty() {
            return;
        }
        let owner = self.policy_owner(iam);
        let imported: BTreeSet<&String> = self.buckets.iter().map(|bucket| &bucket.importer.bucket).collect();
        for name in &imported {
            if !self.is_reachable(iam, name) {
                let why = format!(
                    "the imported policies allow nothing there, because it does not belong to {owner}"
                );
                remarks.leave_out(format!("bucket {name}"), why);
            }
            let managers = some_of(&self.managers(iam, name));
            if !managers.is_empty() {
                let why = format!(
                    "{managers} keep the level manage, whatever policies allow: `dfsctl bucket unshare` ends it"
                );
                remarks.note(format!("bucket {name}"), why);
            }
        }
        let others = self.destinations.buckets.iter().filter(|one| one.owner_name == owner);
        let others = some_of(others.map(|bucket| &bucket.name).filter(|name| !imported.contains(name)));
        if others.is_empty() {
            return;
        }
        let why = match self.reaches_other_buckets {
            true => "are not from this source, and the imported policies reach them too",
            false => {
                "are not from this source, so a policy that is attached now does not reach them. --reach-other-buckets lets it"
            }
        };
        remarks.note(format!("buckets {others}"), why);
    }

    /// The buckets that the policy is limited to from now on. None: its reach stays.
    fn wider_reach(&self, iam: &IamPlan, policy: &PlannedPolicy) -> Option<v1::BucketNames> {
        let before = match &policy.stored {
            Some(stored) => Some(&stored.only.as_ref()?.buckets),
            None => None,
        };
        let mut names: BTreeSet<&String> = before.into_iter().flatten().collect();
        let existing =
            self.buckets.iter().filter(|bucket| bucket.state != State::New || bucket.is_made.get());
        let added = existing.filter(|bucket| policy.stored.is_none() || bucket.is_pending());
        names.extend(added.map(|bucket| &bucket.importer.bucket).filter(|name| self.is_reachable(iam, name)));
        let is_wider = before.is_none_or(|before| names.len() > before.len());
        is_wider.then(|| v1::BucketNames { buckets: names.into_iter().cloned().collect() })
    }

    pub(super) fn policy_entry(&self, iam: &IamPlan, policy: &PlannedPolicy) -> v1::IamImportEntry {
        let may_reach = !policy.keeps_reach && !policy.outcome.stays();
        let is_limited = policy.stored.as_ref().is_none_or(|stored| stored.only.is_some());
        let all_buckets = may_reach && self.reaches_other_buckets && is_limited;
        let only = self.wider_reach(iam, policy).filter(|_| may_reach && !all_buckets);
        v1::IamImportEntry {
            origin: Some(policy.origin.clone()),
            // A policy that has taken the name of a new one must not be overwritten.
            read_position: if policy.stored.is_some() { iam.position } else { 0 },
            document: (policy.outcome == Outcome::Follows || all_buckets || only.is_some())
                .then(|| policy.document()),
            owner: if policy.stored.is_some() { String::new() } else { self.policy_owner(iam).to_owned() },
            only,
            all_buckets,
            ..Default::default()
        }
    }

    /// Removes what earlier releases have compiled into the bucket policies. The users must have their own policies by now.
    pub(super) async fn remove_compiled(&self, iam: &IamPlan) -> Result<(), CliError> {
        for bucket in self.buckets.iter().filter(|bucket| bucket.state != State::New) {
            if self.is_reachable(iam, &bucket.importer.bucket) {
                let change = |stored: &[_]| without_compiled(stored, &|user| iam.needs_statements(user));
                change_policy(&bucket.importer, change).await?;
            }
        }
        Ok(())
    }
}
