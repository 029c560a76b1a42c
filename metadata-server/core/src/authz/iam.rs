//! IAM policies: those of a user and the user's groups, and the one of an S3 key. `policies.rs` compares their statements with a
//! request, as it does for a bucket's policy.
//!
//! - An Allow of a user's policy counts only in the buckets that the policy reaches. A Deny counts everywhere.
//! - A key's policy allows nothing by itself. It must allow what the user may do, so a request without a name fails it.
//! - A Deny of an action also denies its version form. An Allow does not extend to that.
//! - A Deny has further readings (`deny_readings.rs`).
//!
//! No such policy exists below feature level 12, so nothing here asks for the level.

use std::sync::Arc;

use dfs_proto::v1;
use dfs_types::limits::{MAX_IAM_POLICY_BYTES, MAX_IAM_POLICY_TEXTS};
use dfs_types::{DfsError, PrincipalId};

use super::{S3Action, Target, Viewer, denied, deny_readings, policies};
use crate::kv::KvRead;
use crate::rows::principals::Principals;
use crate::rows::{self, RowError, iam_policies};
use crate::rules::forms::{self, Check, invalid};

/// The name of every change of a bucket that S3 has no name for, such as sharing it.
pub const UNNAMED_SETTING: &str = "s3:PutBucketPolicy";
pub(super) const CREATE_BUCKET: &str = "s3:CreateBucket";

/// A policy of a user, or of one of the user's groups.
#[derive(Clone, Debug)]
pub struct AttachedPolicy {
    pub row: Arc<v1::IamPolicyRow>,
    /// Of the command that attached it.
    pub position: u64,
    /// The name of the group that has it. None: the user has it.
    pub group: Option<String>,
}

impl AttachedPolicy {
    /// Whether its Allows count in this bucket. None does before the bucket's first import is finished, because only that brings the
    /// Denies which the source has for the bucket.
    pub fn reaches(&self, bucket: &v1::BucketRow) -> bool {
        let is_named = |reach: &v1::PolicyReach| reach.bucket_ids.chunks(16).any(|id| id == bucket.bucket_id);
        self.row.owner == bucket.owner
            && bucket.open_import().is_none_or(|import| import.finished_unix_ms != 0)
            && (bucket.created_position > self.position || self.row.reach.as_ref().is_none_or(is_named))
    }

    fn statements(&self) -> &[v1::PolicyStatement] {
        self.row.content.as_ref().map_or(&[], |content| &content.statements)
    }
}

/// The policies of a user or group, with those of the user's groups. It costs one read for each group and each policy.
pub(super) fn attached(
    kv: &dyn KvRead,
    principal: &v1::PrincipalRow,
) -> Result<Arc<[AttachedPolicy]>, RowError> {
    let mut found = Vec::new();
    let mut add = |holder: &v1::PrincipalRow| -> Result<(), RowError> {
        for attachment in &holder.attachments {
            let row = iam_policies::shared(kv, &attachment.name)?;
            let group = holder.group.then(|| holder.name.clone());
            found.push(AttachedPolicy { row, position: attachment.position, group });
        }
        Ok(())
    };
    add(principal)?;
    for id in principal.groups.iter().filter_map(|id| PrincipalId::from_slice(id).ok()) {
        // The row of a removed group has no attachments.
        rows::get::<Principals>(kv, &id)?.iter().try_for_each(&mut add)?;
    }
    Ok(if found.is_empty() { Arc::default() } else { found.into() })
}

/// Form and bounds of a document.
pub fn check(document: &v1::IamDocument) -> Check {
    forms::at_most(&document.json, MAX_IAM_POLICY_BYTES, "bytes of a policy")?;
    let (mut texts, mut bytes) = (0, 0);
    for statement in &document.statements {
        if !statement.principals.is_empty() || statement.actions.is_empty() || statement.resources.is_empty()
        {
            return Err(invalid("a statement of an IAM policy has actions and resources, and no principals"));
        }
        for condition in &statement.conditions {
            policies::check_condition(condition)?;
            if condition.fact.starts_with(policies::TAG_FACT) {
                return Err(invalid("only a bucket policy can have conditions on tags"));
            }
        }
        let values = statement.conditions.iter().flat_map(|condition| &condition.values);
        let all = statement.actions.iter().chain(&statement.resources).chain(values);
        bytes += all.clone().map(String::len).sum::<usize>();
        texts += all.count();
    }
    if texts > MAX_IAM_POLICY_TEXTS || bytes > MAX_IAM_POLICY_BYTES {
        return Err(invalid(format!(
            "a policy can have at most {MAX_IAM_POLICY_TEXTS} actions, resources and values together: split it"
        )));
    }
    Ok(())
}

/// Whose statements are meant.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PolicySource {
    User,
    Key,
}

/// An action by its name in IAM, and what it is done with.
#[derive(Clone, Copy)]
pub(super) struct IamRequest<'a> {
    pub target: Target<'a>,
    pub name: &'a str,
    /// Says whether the target's key is that of a file, the prefix of a list, or neither.
    kind: S3Action,
}

impl<'a> IamRequest<'a> {
    pub fn of(target: Target<'a>, called: S3Action) -> Self {
        let name = if called == S3Action::PutBucketSettings { UNNAMED_SETTING } else { called.as_str() };
        Self { target, name, kind: called }
    }

    /// For an action that bucket policies do not know. It is done with the file, if the target has a key.
    pub fn named(target: Target<'a>, name: &'a str) -> Self {
        let kind = if target.key.is_empty() { S3Action::PutBucketSettings } else { S3Action::PutObject };
        Self { target, name, kind }
    }

    /// The same for one whose target's key is a prefix.
    pub fn listing(target: Target<'a>, name: &'a str) -> Self {
        Self { target, name, kind: S3Action::ListBucket }
    }

    fn resource(&self) -> String {
        let bucket = &self.target.bucket.name;
        if self.kind.is_of_file() { [bucket, "/", self.target.key].concat() } else { bucket.clone() }
    }

    /// Tells whether a statement is about this request.
    pub fn matcher<'m>(&'m self, viewer: &'m Viewer) -> impl Fn(&v1::PolicyStatement) -> bool + 'm {
        let (name, resource) = (self.name.to_ascii_lowercase(), self.resource());
        move |statement| {
            (names(statement, &name) || deny_readings::names_action(statement, viewer, &name))
                && policies::applies(statement, viewer, &resource, &self.target, self.kind)
        }
    }

    /// It does not name the key, which a caller who asks by a file's id may not know.
    fn refusal(&self, verdict: &str) -> DfsError {
        let place = if self.target.key.is_empty() { "on" } else { "at this path in" };
        let message = match self.target.bucket.name.as_str() {
            "" => format!("{verdict} {}", self.name),
            bucket => format!("{verdict} {} {place} bucket {bucket:?}", self.name),
        };
        denied(message).with_reason("outside_policy")
    }
}

/// Whether a statement names the action, which is given in lower case. A Deny also names the version form of its actions.
pub(super) fn names(statement: &v1::PolicyStatement, name: &str) -> bool {
    let has = |name: &str| statement.actions.iter().any(|pattern| policies::fits(pattern, name));
    has(name)
        || (statement.denies
            && name.contains("version")
            && has(&name.replace("objectversion", "object").replace("listbucketversions", "listbucket")))
}

impl Viewer {
    /// Those of the user and of the user's groups.
    pub fn policies(&self) -> &[AttachedPolicy] {
        &self.policies
    }

    pub(super) fn key_policy(&self) -> Option<&v1::IamDocument> {
        self.restriction.as_ref()?.iam_policy.as_deref()
    }

    /// Whether the user, one of the user's groups, or the key has a policy.
    pub fn has_policies(&self) -> bool {
        !self.policies.is_empty() || self.key_policy().is_some()
    }

    /// Whether more than permissions and folder grants decide about this caller in the bucket. Rights can then differ between any
    /// two keys, and between a file's content, its tags and its versions.
    pub fn has_rules_in(&self, bucket: &v1::BucketRow) -> bool {
        bucket.has_access_row || self.has_policies() || self.in_session
    }

    /// Whether the user owns nothing. An administrator is never managed.
    pub fn is_managed(&self) -> bool {
        self.row().managed && !self.is_admin()
    }

    /// The statements of the user's policies that name this request, whatever their conditions say. Each comes with its index.
    pub fn iam_statements(
        &self,
        target: Target<'_>,
        called: S3Action,
    ) -> Vec<(&AttachedPolicy, usize, &v1::PolicyStatement)> {
        let request = IamRequest::of(target, called);
        let (name, resource) = (request.name.to_ascii_lowercase(), request.resource());
        let mut found = Vec::new();
        for policy in self.policies.iter() {
            for (index, statement) in policy.statements().iter().enumerate() {
                if (statement.denies || policy.reaches(target.bucket))
                    && (names(statement, &name) || deny_readings::names_action(statement, self, &name))
                    && policies::names_resource(statement, self, &resource)
                {
                    found.push((policy, index, statement));
                }
            }
        }
        found
    }

    fn allowing<'v>(
        &'v self,
        source: PolicySource,
        bucket: &'v v1::BucketRow,
    ) -> impl Iterator<Item = &'v v1::PolicyStatement> {
        let of_user =
            self.policies.iter().filter(move |one| source == PolicySource::User && one.reaches(bucket));
        let of_key = self.key_policy().filter(|_| source == PolicySource::Key);
        let of_key = of_key.into_iter().flat_map(|document| &document.statements);
        of_user.flat_map(AttachedPolicy::statements).chain(of_key).filter(|statement| !statement.denies)
    }

    /// The Denies of all policies, each with the policy's name. That of the key has none.
    fn denying(&self) -> impl Iterator<Item = (Option<&str>, &v1::PolicyStatement)> {
        let of_user = self.policies.iter().flat_map(|policy| {
            policy.statements().iter().map(|statement| (Some(policy.row.name.as_str()), statement))
        });
        let of_key = self.key_policy().into_iter().flat_map(|document| &document.statements);
        let all = of_user.chain(of_key.map(|statement| (None, statement)));
        all.filter(|(_, statement)| statement.denies && !self.ignores_denies)
    }

    pub(super) fn iam_allows(&self, source: PolicySource, request: &IamRequest<'_>) -> bool {
        self.has_policies() && self.allowing(source, request.target.bucket).any(request.matcher(self))
    }

    /// The refusal, if a policy of the user or of the key denies this.
    pub(super) fn iam_denial(&self, request: &IamRequest<'_>) -> Option<DfsError> {
        let mut denying = self.denying().peekable();
        denying.peek()?;
        let is_about = request.matcher(self);
        let (policy, _) = denying.find(|(_, statement)| is_about(statement))?;
        Some(request.refusal(&denies(policy)))
    }

    /// The same if it may deny this for any key of the bucket.
    pub(crate) fn iam_denial_for_some_key(
        &self,
        bucket: &v1::BucketRow,
        called: S3Action,
    ) -> Option<DfsError> {
        let (name, files) = (called.as_str().to_ascii_lowercase(), format!("{}/", bucket.name));
        let may_name_key = |pattern: &str| match pattern.split_once('*') {
            Some((start, _)) => start.starts_with(&files) || files.starts_with(start),
            None => pattern.starts_with(&files),
        };
        let (policy, _) = self.denying().find(|(_, statement)| {
            names(statement, &name)
                && policies::any_resource(statement, self, may_name_key)
                && policies::meets_conditions(statement, self, &Target::of(bucket), called)
        })?;
        let message = format!("{} {} for keys of bucket {:?}", denies(policy), called.as_str(), bucket.name);
        Some(denied(message).with_reason("outside_policy"))
    }

    /// Why the policies refuse a request that is otherwise allowed. `request` is None if IAM has no name for it.
    pub(super) fn iam_refusal(&self, request: Option<&IamRequest<'_>>) -> Option<DfsError> {
        let Some(request) = request else {
            let message = "this S3 key has a policy, and no policy can allow this: use another credential";
            return self.key_policy().map(|_| denied(message).with_reason("outside_policy"));
        };
        self.iam_denial(request).or_else(|| {
            let is_outside = self.key_policy().is_some() && !self.iam_allows(PolicySource::Key, request);
            is_outside.then(|| request.refusal("the policy of this S3 key does not allow"))
        })
    }

    /// Why a key from MinIO may not list the versions that its policy and its user's both seem to allow. A translation adds
    /// `s3:ListBucketVersions` to a statement with `s3:ListBucket`, but MinIO wants the same action in both policies.
    pub(super) fn split_listing_refusal(&self, request: &IamRequest<'_>) -> Option<DfsError> {
        let is_concerned = request.kind == S3Action::ListBucketVersions
            && self.has_imported_key
            && self.key_policy().is_some()
            && self.has_strict_denies();
        let sources = [PolicySource::User, PolicySource::Key];
        let lists = |source| self.iam_allows(source, &IamRequest::of(request.target, S3Action::ListBucket));
        let names_versions = |source| {
            let is_own = |one: &&v1::PolicyStatement| !one.actions.iter().any(|name| name == "s3:listbucket");
            self.allowing(source, request.target.bucket).filter(is_own).any(request.matcher(self))
        };
        (is_concerned && !sources.into_iter().all(lists) && !sources.into_iter().all(names_versions)).then(|| {
            request.refusal("this S3 key and its user must both have s3:ListBucket, or both have, in a statement without it,")
        })
    }

    /// The refusal for a caller to whom an Allow shows the bucket, and none allows this.
    pub(super) fn not_allowed(&self, request: &IamRequest<'_>) -> DfsError {
        request.refusal(&format!("no policy of {} allows", self.row().name))
    }

    /// Whether an Allow names the bucket or keys in it, whatever its conditions say. With `called`, it must name that action.
    pub(super) fn iam_names(
        &self,
        source: PolicySource,
        bucket: &v1::BucketRow,
        called: Option<S3Action>,
    ) -> bool {
        let of_bucket =
            |pattern: &str| policies::fits(pattern.split('/').next().unwrap_or_default(), &bucket.name);
        let only_lists_buckets =
            |one: &v1::PolicyStatement| one.actions.iter().all(|name| name == "s3:listallmybuckets");
        self.allowing(source, bucket).any(|statement| {
            called
                .map_or(!only_lists_buckets(statement), |called| policies::names(&statement.actions, called))
                && policies::any_resource(statement, self, of_bucket)
        })
    }

    /// Whether a Deny of the caller's policies has a condition on a fact that passes the test.
    pub(crate) fn has_deny_on(&self, test: impl Fn(&str) -> bool) -> bool {
        self.denying().flat_map(|(_, statement)| &statement.conditions).any(|condition| test(&condition.fact))
    }

    /// Whether the ACL that a request asks for in its headers counts. Applications send such headers to servers that ignore them, so
    /// for a managed user, and for a key with a policy, they count only if an Allow spells out the action that sets that ACL. The
    /// author of `s3:*` has not decided that uploads may publish themselves.
    pub(crate) fn heeds_acl_headers(&self, target: Target<'_>, called: S3Action) -> bool {
        let request = IamRequest::of(target, called);
        let spells_out = |source| {
            let is_literal = |name: &String| name.eq_ignore_ascii_case(called.as_str());
            let mut naming =
                self.allowing(source, target.bucket).filter(|one| one.actions.iter().any(is_literal));
            naming.any(request.matcher(self))
        };
        (!self.is_managed() || spells_out(PolicySource::User))
            && (self.key_policy().is_none() || spells_out(PolicySource::Key))
    }

    /// Who gets a bucket that the caller creates: the caller, or for a managed user the owner of the policy that allows it.
    /// `settings` are the actions that would set what the new bucket has beyond the defaults.
    pub(crate) fn owner_of_new_bucket(&self, name: &str, settings: &[&str]) -> Result<PrincipalId, DfsError> {
        // Every policy of its owner will reach it.
        let mut bucket =
            v1::BucketRow { name: name.to_owned(), created_position: u64::MAX, ..Default::default() };
        let mut owner = self.id();
        if self.is_managed() {
            let request = IamRequest::named(Target::of(&bucket), CREATE_BUCKET);
            let is_about = request.matcher(self);
            let allows =
                |policy: &&AttachedPolicy| policy.statements().iter().any(|one| !one.denies && is_about(one));
            let policy = self.policies.iter().find(allows).ok_or_else(|| self.not_allowed(&request))?;
            owner = PrincipalId::from_slice(&policy.row.owner)?;
        }
        bucket.owner = owner.to_vec().into();
        for action in [CREATE_BUCKET].iter().chain(settings) {
            let request = IamRequest::named(Target::of(&bucket), action);
            if self.is_managed() && !self.iam_allows(PolicySource::User, &request) {
                return Err(self.not_allowed(&request));
            }
            self.iam_refusal(Some(&request)).map_or(Ok(()), Err)?;
        }
        Ok(owner)
    }
}

fn denies(policy: Option<&str>) -> String {
    policy.map_or_else(
        || "the policy of this S3 key denies".to_owned(),
        |name| format!("the policy {name:?} denies"),
    )
}
