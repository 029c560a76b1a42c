//! Which users and groups the export becomes here, and which rights each of them has afterwards.
//!
//! Only imported groups and policies count. What an administrator has added of the cluster's own stays, and is no change.

use std::collections::{BTreeMap, BTreeSet};

use dfs_client::v1::{IamImportEntry, ImportOrigin, ImportedKind, NameList, PrincipalInfo, Role};
use dfs_types::limits::{MAX_ATTACHED_POLICIES, MAX_GROUPS};
use s3_protocol::minio_admin::valid_name;
use s3_protocol::minio_policy::Renames;

use super::accounts::Account;
use super::directory::{Directory, Names, Origin, Outcome, origin_of};
use super::export::IamExport;
use super::keys::{self, PlannedKey};
use super::policies::{PlannedPolicy, Policies};
use crate::import::remarks::Remarks;

#[derive(Default)]
pub struct IamPlan {
    pub policies: Vec<PlannedPolicy>,
    pub users: Vec<PlannedUser>,
    pub groups: Vec<PlannedGroup>,
    /// As in [`Directory`].
    pub position: u64,
    /// As in [`IamExport`].
    pub exported: u64,
    /// The cluster's other users. An earlier run may have imported them.
    other_users: BTreeSet<String>,
}

pub struct PlannedUser {
    pub account: Account,
    pub name: String,
    /// As the cluster has it. None: it is new.
    pub here: Option<PrincipalInfo>,
    /// Of its keys.
    pub label: String,
    pub keys: Vec<PlannedKey>,
    pub rights: Rights,
    /// It has its rights from the shares and statements of 1.0.0-rc.1.
    is_unconverted: bool,
}

pub struct PlannedGroup {
    pub source: String,
    pub name: String,
    pub exists: bool,
    pub rights: Rights,
}

/// Of a user or group after the run.
#[derive(Default)]
pub struct Rights {
    /// The imported ones, by their names here.
    pub groups: Vec<String>,
    pub policies: Vec<String>,
    /// What the run sends.
    pub entry: IamImportEntry,
    stays: bool,
}

struct Planner<'p> {
    export: &'p IamExport,
    origin: &'p Origin,
    here: &'p Directory,
    names: Names,
    /// The names at the source of the imported groups and policies that exist, by their names here.
    groups_here: BTreeMap<String, String>,
    policies_here: BTreeMap<String, String>,
    /// The names here of the planned groups, by their names at the source.
    groups: BTreeMap<String, String>,
    policies: Policies<'p>,
    remarks: &'p mut Remarks,
}

impl IamPlan {
    pub fn new(
        export: &IamExport,
        origin: &Origin,
        here: &Directory,
        now_unix_ms: u64,
        remarks: &mut Remarks,
    ) -> Self {
        let usernames = export.users.keys().chain([&origin.signing_key]).cloned().collect();
        let renames = Renames { buckets: origin.buckets.clone(), usernames };
        let has_own_user = |key: &str| here.keys.get(key).is_some_and(|info| info.label == origin.label(key));
        let mut accounts =
            export.accounts(&origin.signing_key, &has_own_user, &renames, now_unix_ms, remarks);
        // `Ann` must not take the name of `ann`.
        accounts.sort_by_key(|account| valid_name(&account.source) != account.source);
        let taken = here.principals.iter().map(|principal| principal.name.as_str());
        let mut planner = Planner {
            export,
            origin,
            here,
            names: Names(taken.chain(["everyone", "authenticated"]).map(str::to_owned).collect()),
            groups_here: here.source_names(ImportedKind::Group),
            policies_here: here.source_names(ImportedKind::Policy),
            groups: BTreeMap::new(),
            policies: Policies::new(export, &renames, here),
            remarks,
        };
        let mut users: Vec<_> = accounts.into_iter().filter_map(|account| planner.user(account)).collect();
        let groups = export.groups.keys().filter_map(|name| planner.group(name, &users)).collect();
        users.iter_mut().for_each(|user| planner.give_rights(user));
        planner.policies.complete(planner.remarks);
        planner.name_what_has_ended();
        let others = here.principals.iter().filter(|one| !one.group).map(|one| one.name.clone());
        let mut other_users: BTreeSet<String> = others.collect();
        for user in &users {
            other_users.remove(&user.name);
        }
        let policies = planner.policies.planned.into_values().collect();
        Self { policies, users, groups, position: here.position, exported: export.exported, other_users }
    }

    /// What the user has, also through groups.
    pub fn policies_of<'p>(&'p self, user: &'p PlannedUser) -> impl Iterator<Item = &'p PlannedPolicy> {
        self.policies
            .iter()
            .filter(move |policy| self.rights_of(user).any(|one| one.policies.contains(&policy.name)))
    }

    /// Whether a user of the cluster would lose rights without the statements that an earlier release has compiled for it.
    pub fn needs_statements(&self, name: &str) -> bool {
        let user = self.users.iter().find(|user| user.name == name);
        self.other_users.contains(name)
            || user.is_some_and(|user| {
                user.account.is_service_account() || self.rights_of(user).any(|one| one.stays)
            })
    }

    /// The documents of all policies and keys.
    pub fn documents(&self) -> BTreeSet<String> {
        let of_keys = self.users.iter().flat_map(|user| &user.keys).map(|key| key.pair.document.clone());
        of_keys
            .filter(|one| !one.is_empty())
            .chain(self.policies.iter().map(PlannedPolicy::document))
            .collect()
    }

    fn rights_of<'p>(&'p self, user: &'p PlannedUser) -> impl Iterator<Item = &'p Rights> {
        let groups = self.groups.iter().filter(move |group| user.rights.groups.contains(&group.name));
        groups.map(|group| &group.rights).chain([&user.rights])
    }
}

impl Planner<'_> {
    fn has_imported_policy(&self, holder: &PrincipalInfo) -> bool {
        holder.policies.iter().any(|name| self.policies_here.contains_key(name))
    }

    /// Without its rights, which need the groups.
    fn user(&mut self, mut account: Account) -> Option<PlannedUser> {
        let (label, what) = (self.origin.label(&account.source), format!("user {}", account.source));
        let (directory, wanted) = (self.here, valid_name(&account.source));
        let imported = directory.imported(ImportedKind::User, &account.source);
        // An earlier release, or a run with another address, has imported it. No second user may take its place.
        let mut own_keys =
            account.keys.iter().filter(|key| account.is_root || key.access_key == account.source);
        let is_lost = imported.is_none()
            && own_keys.any(|key| {
                let is_of_import = |label: &str| label.starts_with(&format!("{} at ", account.source));
                directory.used_keys.contains(&key.access_key)
                    && directory.keys.get(&key.access_key).is_none_or(|info| is_of_import(&info.label))
            });
        if is_lost && directory.principal(&wanted).is_some() {
            let why = format!(
                "was imported before, and no key from this address is left. So its changes and new keys do not arrive: see \
                 whether `dfsctl user show {wanted}` has the rights that it should"
            );
            self.remarks.leave_out(what, why);
            return None;
        }
        if is_lost || imported.is_some_and(|one| one.is_removed) {
            self.remarks.note(what, "was removed here, so neither it nor its service accounts come back");
            return None;
        }
        if account.username.contains(|c: char| c == '*' || c.is_control()) {
            self.remarks
                .leave_out(what, "its name has a star or a control character, so policies cannot use it");
            return None;
        }
        let here = imported.and_then(|one| directory.principal(&one.origin.name));
        let keys = keys::plan(&mut account, &label, directory, self.remarks);
        if keys.is_empty() && here.is_none() {
            return None;
        }
        // It may have rights from elsewhere by now, and it leaves the groups whose Denies limit those.
        account.disabled |= account.is_locked_out && here.is_some();
        match here {
            Some(user) if account.disabled && !user.disabled => {
                self.remarks.note(what.clone(), "has no access at the source, and gets disabled here");
            }
            Some(user) if user.disabled && !account.disabled => {
                self.remarks.note(
                    what.clone(),
                    format!("stays disabled here until `dfsctl user enable {}`", user.name),
                );
            }
            _ => {}
        }
        if let Some(user) = here.filter(|_| account.is_service_account()) {
            let why = format!(
                "stays a user of its own, with the rights of its first import. Its parent's policies do not reach it, and \
                 disabling the parent here does not disable it. Once its application has another key, `dfsctl s3key revoke {} \
                 --user {}` ends this one",
                account.source, user.name
            );
            self.remarks.leave_out(format!("user {}", user.name), why);
        }
        let is_unconverted = imported.is_some_and(|one| one.is_unrecorded)
            && !account.is_service_account()
            && here.is_some_and(|user| !user.managed && !self.has_imported_policy(user));
        if is_unconverted {
            let why = "has its rights from shares and bucket policies. It gets all that it has at the source, also what was \
                       taken away here";
            self.remarks.widen(what, why);
        }
        let name = here.map_or_else(|| self.names.take(&wanted), |user| user.name.clone());
        Some(PlannedUser {
            account,
            name,
            here: here.cloned(),
            label,
            keys,
            rights: Rights::default(),
            is_unconverted,
        })
    }

    fn group(&mut self, source: &str, users: &[PlannedUser]) -> Option<PlannedGroup> {
        let (directory, what, wanted) = (self.here, format!("group {source}"), valid_name(source));
        let imported = directory.imported(ImportedKind::Group, source);
        if imported.is_some_and(|one| one.is_removed) {
            self.remarks.note(what, "was removed here, and does not come back");
            return None;
        }
        let here = imported.and_then(|one| directory.principal(&one.origin.name));
        let mut members =
            users.iter().filter(|user| user.account.groups.iter().any(|name| name == source)).peekable();
        if here.is_none() && members.peek().is_none() && self.names.0.contains(&wanted) {
            self.remarks.note(what, format!("has no members, and {wanted} here stays as it is"));
            return None;
        }
        let account = self.export.group(source, self.remarks);
        if account.disabled {
            self.remarks.note(what, "is disabled at the source, so it gets no members and no policies");
        }
        let converts = imported.is_some_and(|one| one.is_unrecorded)
            && here.is_some_and(|group| !self.has_imported_policy(group))
            && members.any(|user| user.is_unconverted);
        let name = here.map_or_else(|| self.names.take(&wanted), |group| group.name.clone());
        self.groups.insert(source.to_owned(), name.clone());
        let rights = self.rights(origin_of(ImportedKind::Group, source, &name), &account, here, converts);
        Some(PlannedGroup { source: source.to_owned(), name, exists: here.is_some(), rights })
    }

    fn give_rights(&mut self, user: &mut PlannedUser) {
        let (account, here) = (&user.account, user.here.as_ref());
        let origin = origin_of(ImportedKind::User, &account.source, &user.name);
        let mut rights = self.rights(origin, account, here, user.is_unconverted);
        rights.entry.disable = account.disabled && here.is_none_or(|here| !here.disabled);
        if here.is_none() || user.is_unconverted {
            let may_be_managed =
                here.is_none_or(|here| here.role() != Role::Admin && !self.here.owners.contains(&here.name));
            if !may_be_managed {
                self.remarks.note(
                    format!("user {}", user.name),
                    "keeps its role and buckets, and so is no managed user",
                );
            }
            rights.entry.managed = Some(may_be_managed);
        }
        let imported = self.here.imported(ImportedKind::User, &account.source);
        if rights.entry.managed.is_some()
            || (account.is_service_account() && imported.is_some_and(|one| one.is_unrecorded))
        {
            rights.entry.aws_username = (account.username != user.name).then(|| account.username.clone());
        }
        user.rights = rights;
    }

    /// With `converts`, the holder gets what it has at the source, whatever it has here.
    fn rights(
        &mut self,
        mut origin: ImportOrigin,
        account: &Account,
        holder: Option<&PrincipalInfo>,
        converts: bool,
    ) -> Rights {
        let (here, export) = (self.here, self.export);
        let what = format!(
            "{} {}",
            if origin.kind() == ImportedKind::Group { "group" } else { "user" },
            origin.name
        );
        let (groups, own_groups) = split(holder.map_or(&[], |one| one.groups.as_slice()), &self.groups_here);
        let (policies, own_policies) =
            split(holder.map_or(&[], |one| one.policies.as_slice()), &self.policies_here);

        // It gets the policies of those groups that it has no space for.
        let (mut sources, mut space) =
            (account.policies.clone(), MAX_GROUPS.saturating_sub(own_groups.len()));
        for group in &account.groups {
            let is_removed = here.is_removed(ImportedKind::Group, group);
            if is_removed || space > 0 {
                origin.groups.push(group.clone());
                space -= usize::from(!is_removed);
            } else {
                let why = format!(
                    "gets the policies of {group} without joining it: a user has at most {MAX_GROUPS} groups"
                );
                self.remarks.note(what.clone(), why);
                sources.extend(export.group(group, self.remarks).policies);
            }
        }
        let space = MAX_ATTACHED_POLICIES.saturating_sub(own_policies.len());
        origin.policies = self.policies.attach(sources.into_iter().collect(), space, self.remarks);

        let existing = |kind: ImportedKind, names: &[String]| -> BTreeSet<String> {
            names.iter().filter(|name| !here.is_removed(kind, name)).cloned().collect()
        };
        let state = |one: &ImportOrigin| {
            (
                existing(ImportedKind::Group, &one.groups),
                existing(ImportedKind::Policy, &one.policies),
                one.digest.clone(),
            )
        };
        let base = here
            .imported(origin.kind(), &origin.source_name)
            .map(|one| one.origin.clone())
            .unwrap_or_default();
        let (present, wanted) = ((groups, policies, String::new()), state(&origin));
        let outcome = match holder.is_none() || converts {
            true => Outcome::Follows,
            false => Outcome::of(&what, [&present, &state(&base), &wanted], self.remarks),
        };
        let (groups, policies, _) = if outcome.stays() { present } else { wanted };

        // The run can give it Allows through a group or a policy, which the source limits with such a Deny.
        let is_new = |name: &&String, before: &[String], after: &BTreeSet<String>| {
            !before.contains(name) && !after.contains(*name)
        };
        let mut missing: Vec<String> =
            origin.policies.iter().filter(|name| is_new(name, &base.policies, &policies)).cloned().collect();
        for group in origin.groups.iter().filter(|name| is_new(name, &base.groups, &groups)) {
            missing.extend(export.group(group, self.remarks).policies);
        }
        for policy in missing.iter().filter(|policy| self.policies.denies(policy)) {
            let why = format!(
                "has the Deny of the policy {policy} at the source, and a change here keeps it from arriving"
            );
            self.remarks.widen(what.clone(), why);
        }

        let group_name = |source: &String| {
            let imported = here.imported(ImportedKind::Group, source).map(|one| &one.origin.name);
            self.groups.get(source).or(imported).cloned()
        };
        let groups: Vec<String> = groups.iter().filter_map(group_name).collect();
        let policies: Vec<String> =
            policies.iter().filter_map(|source| self.policies.name_of(source)).collect();
        let follows = outcome == Outcome::Follows;
        let all = |own: Vec<String>, imported: &[String]| NameList { names: [&own[..], imported].concat() };
        let entry = IamImportEntry {
            read_position: if holder.is_some() { here.position } else { u64::MAX },
            groups: (follows && origin.kind() == ImportedKind::User).then(|| all(own_groups, &groups)),
            policies: follows.then(|| all(own_policies, &policies)),
            origin: Some(if outcome.stays() { base } else { origin }),
            ..Default::default()
        };
        Rights { groups, policies, entry, stays: outcome.stays() }
    }

    /// Keys that the export lacks stay, because it may be the wrong file, and a revoked key never comes back.
    fn name_what_has_ended(&mut self) {
        let (export, here) = (self.export, self.here);
        for (access_key, info) in &here.keys {
            if here.imported(ImportedKind::Key, access_key).is_some()
                && !export.users.contains_key(access_key)
                && !export.service_accounts.contains_key(access_key)
            {
                let why = format!(
                    "has ended at the source, and still works here: `dfsctl s3key revoke {access_key} --user {}` ends it",
                    info.user
                );
                self.remarks.leave_out(format!("key {access_key}"), why);
            }
        }
        if here.imported.values().any(|one| one.origin.exported > export.exported) {
            let why = "is older than one that was imported before, and would bring back its secrets and rights: export again";
            self.remarks.widen("the export".to_owned(), why);
        }
    }
}

/// The names at the source of those that are imported, and the others.
fn split(names: &[String], sources: &BTreeMap<String, String>) -> (BTreeSet<String>, Vec<String>) {
    let imported = names.iter().filter_map(|name| sources.get(name)).cloned().collect();
    (imported, names.iter().filter(|name| !sources.contains_key(*name)).cloned().collect())
}
