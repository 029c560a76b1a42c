//! What a viewer can do at a path, and on which grounds. It allows nothing.
//!
//! [`authorize`] gives each verdict. The grounds only name it, and say whether another request could get another one: a
//! condition on the address, on TLS or on a header is **open**, because nobody has sent a request yet.
//!
//! A folder is judged by **probes**: a name that no policy has, and one name for each grant and each pattern that reaches into it.

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_proto::v1::{AccessSource, AccessVerdict};
use dfs_types::limits::MAX_PERMISSIONS;
use dfs_types::{Actions, DfsError, PrincipalId};

use super::permissions::bucket_id;
use super::{
    AccessRequest, EVERYONE, Rules, S3Action, Target, Viewer, authorize, confinement, forbidden_by_policy,
    policies,
};
use crate::kv::KvRead;
use crate::query::{ANY_NAME, has_versions};
use crate::rows::permissions::Permissions;
use crate::rows::{self, Tail};
use crate::rules::features::{self, RELEASE_0_12};
use crate::rules::folder_grants;

/// Of a folder, for one viewer. With more of them, no verdict is certain.
const MAX_PROBES: usize = 256;
const PREFIX_FACT: &str = "s3:prefix";
/// In the order of [`Explanation::verdicts`].
pub(crate) const EXPLAINED: [S3Action; 4] =
    [S3Action::GetObject, S3Action::ListBucket, S3Action::PutObject, S3Action::DeleteObject];

/// Something that allows or denies. The fields are those of [`v1::AccessReason`], as far as the source has them.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ground {
    pub denies: bool,
    pub source: AccessSource,
    pub subject: Option<PrincipalId>,
    pub key: String,
    /// Of a share or a folder grant.
    pub actions: u32,
    pub policy: String,
    /// Through which the viewer has the IAM policy.
    pub group: Option<String>,
    /// From 0.
    pub statement: usize,
    pub conditions: BTreeSet<String>,
}

impl Ground {
    pub(crate) fn of(source: AccessSource) -> Self {
        let denies = matches!(source, AccessSource::Role | AccessSource::Import | AccessSource::Disabled);
        Self { denies, source, ..Default::default() }
    }

    fn share(source: AccessSource, subject: PrincipalId, actions: u32) -> Self {
        Self { subject: Some(subject), actions, ..Self::of(source) }
    }

    fn is_firm(&self) -> bool {
        self.conditions.is_empty()
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Explanation {
    /// Read, list, write and delete.
    pub verdicts: [AccessVerdict; 4],
    pub grounds: BTreeSet<Ground>,
}

impl Default for Explanation {
    fn default() -> Self {
        Self { verdicts: [AccessVerdict::No; 4], grounds: BTreeSet::new() }
    }
}

impl Explanation {
    pub fn gives_access(&self) -> bool {
        self.verdicts != [AccessVerdict::No; 4]
    }

    pub fn reads(&self) -> bool {
        self.verdicts[0] != AccessVerdict::No
    }

    /// Whether each file of the folder can be read, if the request meets the conditions.
    pub fn reads_all(&self) -> bool {
        let mut conditions = self.grounds.iter().flat_map(|ground| &ground.conditions);
        match self.verdicts[0] {
            AccessVerdict::Conditional => !conditions.any(|fact| fact.starts_with(policies::TAG_FACT)),
            verdict => verdict == AccessVerdict::Yes,
        }
    }
}

pub(crate) struct Explainer<'a> {
    kv: &'a dyn KvRead,
    bucket: &'a v1::BucketRow,
    rules: Option<Rules>,
    /// Those of the bucket and of its folders.
    shares: Vec<Ground>,
    /// How often [`authorize`] was asked.
    pub decisions: usize,
}

impl<'a> Explainer<'a> {
    pub fn new(kv: &'a dyn KvRead, bucket: &'a v1::BucketRow) -> Result<Self, DfsError> {
        let (id, mut all) = (bucket_id(bucket)?, Self::for_anonymous(kv, bucket)?);
        for ((_, subject), row) in rows::scan::<Permissions>(kv, &id, None, MAX_PERMISSIONS)? {
            all.shares.push(Ground::share(AccessSource::Share, subject, row.actions));
        }
        for ((_, subject, Tail(key)), row) in folder_grants::below(kv, id, "")? {
            all.shares.push(Ground { key, ..Ground::share(AccessSource::FolderGrant, subject, row.actions) });
        }
        Ok(all)
    }

    /// Without the shares of users, so it reads only one row.
    pub fn for_anonymous(kv: &'a dyn KvRead, bucket: &'a v1::BucketRow) -> Result<Self, DfsError> {
        let rules = Rules::of(kv, bucket)?;
        let shared = rules.iter().filter(|rules| rules.0.everyone != 0 && !rules.is_restricted());
        let shares =
            shared.map(|rules| Ground::share(AccessSource::Share, EVERYONE, rules.0.everyone)).collect();
        Ok(Self { kv, bucket, rules, shares, decisions: 0 })
    }

    /// Whether an anonymous viewer could read a file of some name that is put right into the folder, without tags and ACL.
    pub fn reads_new_file(&mut self, viewer: &Viewer, folder: &str) -> Result<bool, DfsError> {
        let mut names = self.probes(viewer, &[], folder);
        names.retain(|probe| !probe[folder.len()..].contains('/'));
        let plain = v1::VersionRow::default();
        for key in names.iter().take(MAX_PROBES) {
            if self.explain(viewer, (key, Some(&plain)), &[S3Action::GetObject])?.reads() {
                return Ok(true);
            }
        }
        Ok(names.len() > MAX_PROBES)
    }

    /// `key` is that of a folder if it is empty or ends with a slash. The actions that are not `asked` get a no.
    pub fn explain(
        &mut self,
        viewer: &Viewer,
        (key, version): (&str, Option<&v1::VersionRow>),
        asked: &[S3Action],
    ) -> Result<Explanation, DfsError> {
        let subjects: Vec<_> = viewer.subjects().chain([EVERYONE]).collect();
        let is_held = |share: &&Ground| share.subject.is_some_and(|subject| subjects.contains(&subject));
        let shares: Vec<Ground> = self.shares.iter().filter(is_held).cloned().collect();
        let is_folder = key.is_empty() || key.ends_with('/');
        let probes =
            if is_folder { self.probes(viewer, &shares, key) } else { BTreeSet::from([key.to_owned()]) };
        let mut found = Explanation::default();
        for (index, called) in EXPLAINED.into_iter().enumerate() {
            let lists = called == S3Action::ListBucket;
            if !asked.contains(&called) || (lists && !is_folder) {
                continue;
            }
            let mut verdicts =
                BTreeSet::from_iter((probes.len() > MAX_PROBES).then_some(AccessVerdict::Some));
            for probe in probes.iter().take(MAX_PROBES) {
                let key = if lists { probe.trim_end_matches(ANY_NAME) } else { probe };
                let target = Target { version, ..Target::file(self.bucket, key) };
                let is_allowed =
                    authorize(self.kv, viewer, AccessRequest::Target(target, called))?.is_allowed();
                let grounds = self.grounds(viewer, &shares, &target, called)?;
                self.decisions += 1;
                let mut said = verdict(is_allowed, &grounds);
                found.grounds.extend(grounds);
                if said == AccessVerdict::No {
                    let detours = self.detours(viewer, &target, called)?;
                    said = if detours.is_empty() { said } else { AccessVerdict::Conditional };
                    found.grounds.extend(detours);
                }
                verdicts.insert(said);
            }
            found.verdicts[index] = of_all(&verdicts);
        }
        Ok(found)
    }

    /// The Allows by which a viewer who may not do this gets the same effect: by deleting a version, or by granting themselves access.
    fn detours(
        &self,
        viewer: &Viewer,
        target: &Target<'_>,
        called: S3Action,
    ) -> Result<Vec<Ground>, DfsError> {
        if !viewer.has_rules_in(self.bucket) || viewer.has_link() {
            return Ok(Vec::new());
        }
        let is_denied = forbidden_by_policy(self.kv, viewer, target, called)?.is_some();
        let others = [
            (called == S3Action::DeleteObject && has_versions(self.bucket))
                .then_some((*target, S3Action::DeleteObjectVersion)),
            (called == S3Action::GetObject && !is_denied).then_some((*target, S3Action::PutObjectAcl)),
            (!is_denied).then_some((Target::of(self.bucket), S3Action::PutBucketPolicy)),
        ];
        let mut all = Vec::new();
        for (target, other) in others.into_iter().flatten() {
            if authorize(self.kv, viewer, AccessRequest::Target(target, other))?.is_allowed() {
                let by_policy = |ground: &Ground| {
                    !ground.denies
                        && matches!(ground.source, AccessSource::IamPolicy | AccessSource::BucketPolicy)
                };
                all.extend(self.grounds(viewer, &[], &target, other)?.into_iter().filter(by_policy));
            }
        }
        let whole = Target::of(self.bucket);
        if let Some(rules) = self.rules.as_ref().filter(|_| called != S3Action::GetObject && !is_denied) {
            let entries = self.acl_entries(rules, viewer, &whole, S3Action::PutBucketAcl)?;
            let rewrites = AccessRequest::Target(whole, S3Action::PutBucketAcl);
            if !entries.is_empty() && authorize(self.kv, viewer, rewrites)?.is_allowed() {
                all.extend(entries);
            }
        }
        Ok(all)
    }

    fn statements(&self) -> &[v1::PolicyStatement] {
        let policy = self.rules.as_ref().and_then(|rules| rules.0.policy.as_ref());
        policy.map_or(&[][..], |policy| &policy.statements)
    }

    fn probes(&self, viewer: &Viewer, shares: &[Ground], folder: &str) -> BTreeSet<String> {
        let mut probes = BTreeSet::from([format!("{folder}{ANY_NAME}")]);
        let inside = shares.iter().filter(|share| share.key.starts_with(folder));
        probes.extend(inside.map(|share| format!("{}{ANY_NAME}", share.key)));
        let of_bucket = self.statements().iter();
        let of_bucket = of_bucket.filter(|one| one.principals.iter().any(|id| viewer.is_meant_by(id)));
        let attached = viewer.policies().iter().flat_map(|policy| policy.row.content.iter());
        let root = format!("{}/", self.bucket.name);
        let whole = format!("{root}{folder}");
        for statement in of_bucket.chain(attached.flat_map(|content| &content.statements)) {
            let prefixes = statement.conditions.iter().filter(|condition| condition.fact == PREFIX_FACT);
            let prefixes =
                prefixes.flat_map(|condition| &condition.values).map(|value| format!("{root}{value}"));
            for pattern in statement.resources.iter().cloned().chain(prefixes) {
                let pattern = policies::substituted(&pattern, |name| policies::variable(viewer, name));
                let probe = pattern.and_then(|pattern| probe(&pattern, &whole));
                probes.extend(probe.and_then(|probe| probe.strip_prefix(&root).map(str::to_owned)));
            }
        }
        probes.remove(folder);
        probes
    }

    /// Empty if nothing could allow this, because a Deny then changes nothing.
    fn grounds(
        &self,
        viewer: &Viewer,
        shares: &[Ground],
        target: &Target<'_>,
        called: S3Action,
    ) -> Result<Vec<Ground>, DfsError> {
        let gives = |actions: Actions| called.action().is_some_and(|action| actions.has(action));
        let covers =
            |share: &&Ground| target.key.starts_with(&share.key) && gives(Actions::known(share.actions));
        let mut all: Vec<Ground> = shares.iter().filter(covers).cloned().collect();
        all.extend(viewer.is_admin().then(|| Ground::of(AccessSource::Administrator)));
        all.extend(
            (self.bucket.owner.as_ref() == viewer.id().as_bytes()).then(|| Ground::of(AccessSource::Owner)),
        );
        let is_given =
            viewer.given.as_ref().is_some_and(|given| given.allows(self.bucket, target.key, called));
        all.extend(
            is_given.then(|| Ground { key: target.key.to_owned(), ..Ground::of(AccessSource::Publication) }),
        );
        if let Some(rules) = &self.rules {
            all.extend(self.acl_entries(rules, viewer, target, called)?);
            let allows = !rules.is_restricted();
            for (index, statement) in self.statements().iter().enumerate() {
                let (firm, conditions) = without_open_conditions(statement, target);
                if (statement.denies || allows) && policies::holds(&firm, viewer, target, called) {
                    let source = Ground::of(AccessSource::BucketPolicy);
                    all.push(Ground { denies: statement.denies, statement: index, conditions, ..source });
                }
            }
        }
        for (attached, index, statement) in viewer.iam_statements(*target, called) {
            let (firm, conditions) = without_open_conditions(statement, target);
            if policies::meets_conditions(&firm, viewer, target, called) {
                all.push(Ground {
                    denies: statement.denies,
                    policy: attached.row.name.clone(),
                    group: attached.group.clone(),
                    statement: index,
                    conditions,
                    ..Ground::of(AccessSource::IamPolicy)
                });
            }
        }
        if all.iter().all(|ground| ground.denies) {
            return Ok(Vec::new());
        }
        all.extend((!gives(viewer.most(self.bucket))).then(|| Ground::of(AccessSource::Role)));
        let confined = confinement::refusal(self.kv, viewer, AccessRequest::Target(*target, called))?;
        all.extend(confined.map(|_| Ground::of(AccessSource::Import)));
        Ok(all)
    }

    /// Asks the rules about each entry alone.
    fn acl_entries(
        &self,
        rules: &Rules,
        viewer: &Viewer,
        target: &Target<'_>,
        called: S3Action,
    ) -> Result<Vec<Ground>, DfsError> {
        let (source, list) = match called {
            S3Action::GetObject => {
                (AccessSource::FileAcl, target.version.and_then(|row| row.access_list.as_ref()))
            }
            _ => (AccessSource::BucketAcl, rules.0.list.as_ref()),
        };
        let Some(list) = list else { return Ok(Vec::new()) };
        let mut all = Vec::new();
        for entry in list.grants.iter().filter(|entry| viewer.is_meant_by(&entry.grantee)) {
            let alone = Some(v1::AccessList { grants: vec![entry.clone()], owner: list.owner.clone() });
            let version =
                target.version.map(|row| v1::VersionRow { access_list: alone.clone(), ..row.clone() });
            let (block, ownership) = (rules.0.block, rules.0.ownership);
            let rules = Rules(v1::BucketAccessRow { list: alone, block, ownership, ..Default::default() });
            let target = Target { version: version.as_ref(), ..*target };
            if rules.allow(viewer, &target, called)
                || (rules.allow_writer(viewer, &target, called)
                    && self.is_still_writer(viewer, target.key)?)
            {
                all.push(Ground {
                    subject: Some(PrincipalId::from_slice(&entry.grantee)?),
                    ..Ground::of(source)
                });
            }
        }
        Ok(all)
    }

    fn is_still_writer(&self, viewer: &Viewer, key: &str) -> Result<bool, DfsError> {
        let target = Target { goes_on: true, ..Target::file(self.bucket, key) };
        Ok(features::level(self.kv)? < RELEASE_0_12
            || (!viewer.is_managed()
                && authorize(self.kv, viewer, AccessRequest::Target(target, S3Action::PutObject))?
                    .is_allowed()))
    }
}

/// Also gives the keys of the open conditions.
fn without_open_conditions(
    statement: &v1::PolicyStatement,
    target: &Target<'_>,
) -> (v1::PolicyStatement, BTreeSet<String>) {
    let is_known = |fact: &str| {
        fact == PREFIX_FACT
            || policies::VARIABLES.contains(&fact)
            || (fact.starts_with(policies::TAG_FACT) && target.version.is_some())
    };
    let (conditions, open): (Vec<_>, Vec<_>) =
        statement.conditions.iter().cloned().partition(|condition| is_known(&condition.fact));
    (v1::PolicyStatement { conditions, ..statement.clone() }, open.into_iter().map(|one| one.fact).collect())
}

/// `is_allowed` is the decision for a request from an unknown address, without headers.
fn verdict(is_allowed: bool, grounds: &[Ground]) -> AccessVerdict {
    let any = |denies, firm| grounds.iter().any(|ground| ground.denies == denies && ground.is_firm() == firm);
    let is_open = any(true, false) || (any(false, false) && !any(false, true));
    match is_allowed {
        true if !is_open => AccessVerdict::Yes,
        false if !is_open || any(true, true) => AccessVerdict::No,
        _ => AccessVerdict::Conditional,
    }
}

fn of_all(verdicts: &BTreeSet<AccessVerdict>) -> AccessVerdict {
    match verdicts.first() {
        Some(only) if verdicts.len() == 1 => *only,
        _ if verdicts.contains(&AccessVerdict::No) || verdicts.contains(&AccessVerdict::Some) => {
            AccessVerdict::Some
        }
        _ => AccessVerdict::Conditional,
    }
}

/// A text that fits the pattern and begins with `folder`, if there is one.
fn probe(pattern: &str, folder: &str) -> Option<String> {
    let (head, _) = pattern.split_once('*').unwrap_or((pattern, ""));
    let has_star = head.len() < pattern.len();
    let start = match head.starts_with(folder) {
        true => head,
        false if has_star && folder.starts_with(head) => folder,
        false => return None,
    };
    Some(format!("{start}{}", pattern[head.len()..].replace('*', &ANY_NAME.to_string())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_fits_its_pattern_and_lies_in_the_folder() {
        for pattern in ["*", "b*", "b/*", "b/a/*", "b/a/x", "b/a/c/*.pdf", "*/secret/*", "b/*.jpg"] {
            let probe = probe(pattern, "b/a/").unwrap();
            assert!(policies::fits(pattern, &probe) && probe.starts_with("b/a/"), "{pattern}: {probe:?}");
        }
        for pattern in ["b", "b/a", "b/c/*", "c*", "b/ab*"] {
            assert_eq!(probe(pattern, "b/a/"), None, "{pattern}");
        }
    }

    #[test]
    fn only_a_condition_that_can_change_the_decision_is_marked() {
        use AccessVerdict::{Conditional, No, Yes};
        let ground = |denies, is_open: bool| Ground {
            denies,
            conditions: BTreeSet::from_iter(is_open.then(|| "aws:SourceIp".to_owned())),
            ..Ground::of(AccessSource::BucketPolicy)
        };
        let (allow, allow_if, deny, deny_if) =
            (ground(false, false), ground(false, true), ground(true, false), ground(true, true));
        for (is_allowed, grounds, expected) in [
            (true, vec![&allow, &allow_if], Yes),
            (true, vec![&allow_if], Conditional),
            (true, vec![&allow, &deny_if], Conditional),
            (false, vec![&allow, &deny_if], Conditional),
            (false, vec![&allow_if], Conditional),
            (false, vec![&allow_if, &deny], No),
            (false, vec![], No),
        ] {
            let grounds: Vec<_> = grounds.into_iter().cloned().collect();
            assert_eq!(verdict(is_allowed, &grounds), expected, "{grounds:?}");
        }
    }
}
