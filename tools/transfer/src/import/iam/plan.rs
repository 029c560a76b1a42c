//! Which users and groups the export becomes here, and how a later run changes them.

use std::collections::BTreeSet;

use dfs_client::v1::{PrincipalInfo, S3KeyInfo};
use dfs_types::limits::MAX_GROUPS;
use s3_protocol::minio_admin::valid_name;
use s3_protocol::minio_policy::Renames;

use super::accounts::{Account, KeyPair};
use super::attachments::Attachments;
use super::directory::{Directory, Names, Origin, is_numbered};
use super::export::IamExport;
use super::policies::{PlannedPolicy, Policies};
use crate::import::remarks::{Remarks, some_of};

/// A key's expiry is set as a lifetime, so it differs a little from the source's.
const EXPIRY_SLACK_MS: u64 = 60_000;

#[derive(Default)]
pub struct IamPlan {
    pub policies: Vec<PlannedPolicy>,
    pub users: Vec<PlannedUser>,
    pub groups: Vec<PlannedGroup>,
    /// The cluster's other users. An earlier run may have imported them.
    other_users: BTreeSet<String>,
    /// A user of an earlier release would gain a bucket, which the operator may have taken away here.
    pub reopens_buckets: bool,
}

#[derive(Default)]
pub struct PlannedUser {
    pub account: Account,
    pub name: String,
    /// As the cluster has it. None: it is new.
    pub here: Option<PrincipalInfo>,
    /// Of its keys.
    pub label: String,
    /// The imported groups that it is in afterwards.
    pub groups: Vec<String>,
    pub leaves: Vec<String>,
    /// Groups with a Deny, which limits the user until it has its new policies and groups.
    pub leaves_last: Vec<String>,
    pub attachments: Attachments,
    /// No run has given it policies. So it is new, or has its rights from shares and compiled statements.
    is_fresh: bool,
}

pub struct PlannedGroup {
    pub source: String,
    pub name: String,
    pub exists: bool,
    pub attachments: Attachments,
}

struct Planner<'p> {
    origin: &'p Origin,
    here: &'p Directory,
    names: Names,
    /// The names that the source's groups ask for.
    exported_groups: BTreeSet<String>,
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
        let names = Names(taken.chain(["everyone", "authenticated"]).map(str::to_owned).collect());
        let policies = Policies::new(export, origin, &renames, here);
        let exported_groups = export.groups.keys().map(|name| valid_name(name)).collect();
        let mut planner = Planner { origin, here, names, exported_groups, policies, remarks };

        let mut plan = Self::default();
        plan.users.extend(accounts.into_iter().filter_map(|account| planner.user(account)));
        for name in export.groups.keys() {
            let account = export.group(name, planner.remarks);
            let group = planner.group(&account, &mut plan);
            plan.groups.extend(group);
        }
        for user in &mut plan.users {
            // It gets the policies of those groups that it does not join.
            let mut sources = user.account.policies.clone();
            for source in &user.account.groups {
                let is_joined =
                    |group: &PlannedGroup| group.source == *source && user.groups.contains(&group.name);
                if !plan.groups.iter().any(is_joined) {
                    sources.extend(export.group(source, planner.remarks).policies);
                }
            }
            sources.sort();
            sources.dedup();
            let (holder, may_add) = (user.here.as_ref(), user.may_add());
            user.attachments =
                Attachments::plan(&sources, holder, may_add, &mut planner.policies, planner.remarks);
        }
        plan.suspend_keys_of_late_losers();
        planner.policies.complete(planner.remarks);
        planner.name_what_has_ended(export, &plan);
        plan.policies = planner.policies.planned.into_values().collect();
        plan.name_reopened_buckets(here, remarks);
        plan.other_users =
            here.principals.iter().filter(|one| !one.group).map(|one| one.name.clone()).collect();
        for user in &plan.users {
            plan.other_users.remove(&user.name);
        }
        plan
    }

    /// An earlier release has given a user each bucket that its policies allow, so one that it lacks now was probably taken away.
    fn name_reopened_buckets(&mut self, here: &Directory, remarks: &mut Remarks) {
        for user in self.users.iter().filter(|user| user.is_fresh && user.here.is_some()) {
            let has = |effect: &str, bucket: &str| {
                self.policies_of(user)
                    .any(|policy| policy.decides_files(effect, bucket, &user.account.username))
            };
            let closed = here.holders.iter().filter(|(_, holders)| !holders.contains(&user.name));
            let closed = closed.map(|(bucket, _)| bucket);
            let gained = some_of(closed.filter(|bucket| has("Allow", bucket) && !has("Deny", bucket)));
            if !gained.is_empty() {
                let why = format!(
                    "gains access to {gained}, where it has none now. If you have taken that away here, take it away at the \
                     source too, and export again"
                );
                remarks.leave_out(format!("user {}", user.name), why);
                self.reopens_buckets = true;
            }
        }
    }

    /// A policy or group that goes last can gain an Allow in the same run, which the user never had at the source.
    fn suspend_keys_of_late_losers(&mut self) {
        let loses_late = |user: &PlannedUser| {
            !user.leaves_last.is_empty()
                || self.attachments_of(user).any(|one| one.detach.len() > one.detach_first.len())
        };
        let suspended: Vec<bool> = self.users.iter().map(loses_late).collect();
        for (user, is_suspended) in self.users.iter_mut().zip(suspended) {
            user.account.keys.iter_mut().for_each(|key| key.replaces_policy |= is_suspended && key.exists);
        }
    }

    /// What the user has at the source, also through groups.
    pub fn policies_of<'p>(&'p self, user: &'p PlannedUser) -> impl Iterator<Item = &'p PlannedPolicy> {
        self.policies.iter().filter(move |policy| {
            self.attachments_of(user).any(|attachments| attachments.wanted.contains(&policy.name))
        })
    }

    /// Whether a user of the cluster would lose rights without the statements that an earlier release has compiled for it.
    pub fn needs_statements(&self, name: &str) -> bool {
        let user = self.users.iter().find(|user| user.name == name);
        self.other_users.contains(name)
            || user.is_some_and(|user| {
                user.is_service_account() || self.attachments_of(user).any(|one| one.is_incomplete)
            })
    }

    fn attachments_of<'p>(&'p self, user: &'p PlannedUser) -> impl Iterator<Item = &'p Attachments> {
        let groups = self.groups.iter().filter(move |group| user.groups.contains(&group.name));
        groups.map(|group| &group.attachments).chain([&user.attachments])
    }
}

impl PlannedUser {
    /// An earlier release has made this user for one service account. It keeps its shares and statements, and gets no policy.
    pub fn is_service_account(&self) -> bool {
        self.account.source != self.account.username
    }

    fn may_add(&self) -> bool {
        self.is_fresh
            || self.here.as_ref().is_some_and(|here| self.account.changed_unix_ms > here.created_unix_ms)
    }

    fn is_in(&self, group: &str) -> bool {
        self.here.as_ref().is_some_and(|here| here.groups.iter().any(|name| name == group))
    }
}

/// What a run does to a key that is here. The cluster does not show a secret, so one note stands for all secrets.
fn note_replacement(key: &KeyPair, here: &S3KeyInfo, remarks: &mut Remarks) {
    const EFFECT: &str = "from the export, which undoes any change that was made here";
    remarks.note("each key that is here".to_owned(), format!("gets its secret {EFFECT}"));
    let is_moved = key.expires_unix_ms.unwrap_or(0).abs_diff(here.expires_unix_ms) > EXPIRY_SLACK_MS;
    let parts = match (is_moved, key.document != here.document) {
        (false, false) => return,
        (true, false) => "expiry",
        (false, true) => "policy",
        (true, true) => "expiry and policy",
    };
    remarks.note(format!("key {}", key.access_key), format!("gets its {parts} {EFFECT}"));
}

impl<'p> Planner<'p> {
    fn has_imported_policy(&self, principal: &PrincipalInfo) -> bool {
        principal.policies.iter().any(|name| self.policies.is_imported(name))
    }

    fn user(&mut self, mut account: Account) -> Option<PlannedUser> {
        let (label, what) = (self.origin.label(&account.source), format!("user {}", account.source));
        let (directory, remarks, mut here) = (self.here, &mut *self.remarks, None);
        account.keys.retain_mut(|key| {
            let what = format!("key {}", key.access_key);
            let Some(info) = directory.keys.get(&key.access_key) else {
                key.ended
                    .iter()
                    .for_each(|ended| remarks.note(what.clone(), format!("{ended}, and is not imported")));
                return key.ended.is_none();
            };
            key.exists = info.label == label;
            if !key.exists {
                let why = format!(
                    "the user {} has this access key from elsewhere, and keeps its rights",
                    info.user
                );
                remarks.leave_out(what, why);
                return false;
            }
            key.ended
                .iter()
                .for_each(|ended| remarks.note(what.clone(), format!("{ended}, and loses its rights here")));
            note_replacement(key, info, remarks);
            key.replaces_policy = !info.document.is_empty() && key.document != info.document;
            here = directory.principals.iter().find(|user| user.name == info.user);
            true
        });
        if account.keys.is_empty() {
            return None;
        }
        if account.username.contains(|c: char| c == '*' || c.is_control()) {
            self.remarks
                .leave_out(what, "its name has a star or a control character, so policies cannot use it");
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
        if let Some(user) = here.filter(|_| account.source != account.username) {
            let why = format!(
                "stays a user of its own, with the rights of its first import. Its parent's policies do not reach it, and \
                 disabling the parent here does not disable it. Once its application has another key, `dfsctl s3key revoke {} \
                 --user {}` ends this one",
                account.source, user.name
            );
            self.remarks.leave_out(format!("user {}", user.name), why);
        }
        let name =
            here.map_or_else(|| self.names.take(&valid_name(&account.source)), |user| user.name.clone());
        let is_fresh = here.is_none_or(|user| !user.managed && !self.has_imported_policy(user));
        Some(PlannedUser { account, name, here: here.cloned(), label, is_fresh, ..PlannedUser::default() })
    }

    /// The group that an earlier run has made. Its name fits, and it has the source's policies or only the source's members.
    fn earlier_group(&self, source: &str, plan: &IamPlan) -> Option<&'p PrincipalInfo> {
        let wanted = valid_name(source);
        let is_ours = |group: &&PrincipalInfo| {
            let all = self.here.principals.iter().filter(|user| user.groups.contains(&group.name)).count();
            let imported: Vec<_> = plan.users.iter().filter(|user| user.is_in(&group.name)).collect();
            let is_member = |user: &&PlannedUser| user.account.groups.iter().any(|name| name == source);
            match self.has_imported_policy(group) {
                true => all == 0 || !imported.is_empty(),
                false => all > 0 && all == imported.len() && imported.iter().all(is_member),
            }
        };
        let here: &'p Directory = self.here;
        let groups = here.principals.iter().filter(|one| one.group && is_numbered(&one.name, &wanted));
        let free = groups.filter(|group| !plan.groups.iter().any(|planned| planned.name == group.name));
        // `ops-2` may be the source's own name for another group.
        let free = free.filter(|group| group.name == wanted || !self.exported_groups.contains(&group.name));
        free.filter(is_ours).max_by_key(|group| group.created_unix_ms)
    }

    /// Nobody joins a group that exists here, because it may have more rights by now.
    fn group(&mut self, account: &Account, plan: &mut IamPlan) -> Option<PlannedGroup> {
        let (source, wanted) = (account.source.clone(), valid_name(&account.source));
        let earlier = self.earlier_group(&source, plan);
        let mut may_add = earlier.is_none_or(|group| account.changed_unix_ms > group.created_unix_ms);
        let mut members = Vec::new();
        for user in &mut plan.users {
            let (what, is_member) = (format!("user {}", user.name), user.account.groups.contains(&source));
            if let Some(group) = earlier.filter(|group| user.is_in(&group.name)) {
                if is_member {
                    may_add |= user.is_fresh;
                    members.push(user);
                } else {
                    let denies = group.policies.iter().any(|name| self.policies.stored_effects(name).denies);
                    let leaves = if denies { &mut user.leaves_last } else { &mut user.leaves };
                    leaves.push(group.name.clone());
                    // Leaving is a change at the source too.
                    user.account.changed_unix_ms = user.account.changed_unix_ms.max(account.changed_unix_ms);
                    self.remarks.note(
                        what,
                        format!("leaves the group {}, which gives it nothing at the source", group.name),
                    );
                }
                continue;
            }
            if !is_member || !user.may_add() || user.is_service_account() {
                continue;
            }
            let why = if earlier.is_some() {
                "the group exists here, and may have more rights by now".to_owned()
            } else if user.groups.len() + user.here.as_ref().map_or(0, |here| here.groups.len()) >= MAX_GROUPS
            {
                format!("a user has at most {MAX_GROUPS} groups")
            } else {
                if user.here.is_some() {
                    let why =
                        format!("joins a new group for {source}, even if such a group was removed here");
                    self.remarks.note(what, why);
                }
                members.push(user);
                continue;
            };
            self.remarks.note(what, format!("gets the policies of {source} without joining it: {why}"));
        }
        if earlier.is_none() && members.is_empty() && self.names.0.contains(&wanted) {
            let why = format!("has no new members, and {wanted} here stays as it is");
            self.remarks.note(format!("group {source}"), why);
            return None;
        }
        if account.disabled {
            self.remarks.note(
                format!("group {source}"),
                "is disabled at the source, so it gets no members and no policies",
            );
        }
        let name = earlier.map_or_else(|| self.names.take(&wanted), |group| group.name.clone());
        members.into_iter().for_each(|user| user.groups.push(name.clone()));
        let attachments =
            Attachments::plan(&account.policies, earlier, may_add, &mut self.policies, self.remarks);
        Some(PlannedGroup { source, name, exists: earlier.is_some(), attachments })
    }

    /// Keys and groups that the export lacks stay, because it may be the wrong file, and a revoked key never comes back.
    fn name_what_has_ended(&mut self, export: &IamExport, plan: &IamPlan) {
        for (access_key, info) in &self.here.keys {
            if self.origin.name_in(&info.label).is_some()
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
        let planned: BTreeSet<_> = plan.groups.iter().map(|group| &group.name).collect();
        for group in self.here.principals.iter().filter(|one| one.group && !planned.contains(&one.name)) {
            if self.has_imported_policy(group) && plan.users.iter().any(|user| user.is_in(&group.name)) {
                let why = "is not at the source, and still gives imported policies to imported users";
                self.remarks.leave_out(format!("group {}", group.name), why);
            }
        }
    }
}
