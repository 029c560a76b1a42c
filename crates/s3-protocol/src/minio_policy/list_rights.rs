//! Finds the one right that a translated key can gain. MinIO lists versions if a key and its user both allow `s3:ListBucket`, or
//! both allow `s3:ListBucketVersions`. Here only the second action counts, and a translation adds it to the first. So one action
//! in the key's policy and the other one in the user's are enough here, and no pair of documents can prevent that.

use super::actions::Actions;
use super::resources::{self, Resources, matches};
use super::{Document, Statement};

/// Where the Allows of one of MinIO's policies have either action.
#[derive(Default)]
pub struct ListRights(Vec<ListRight>);

struct ListRight {
    /// A pattern.
    bucket: String,
    objects: bool,
    versions: bool,
    is_conditional: bool,
}

impl ListRights {
    /// What cannot be read allows nothing, as in a translation.
    pub fn of(document: &str) -> Self {
        let statements = Document::read(document).ok().and_then(|document| document.statement);
        let allows = statements.iter().flat_map(|all| &all.0).filter(|statement| !statement.denies());
        Self(allows.filter_map(rights_of).flatten().collect())
    }

    /// Whether a key with this policy may list versions that it could not list at MinIO. `of_user` are all policies of its user.
    /// It errs on the side of true: Denies are ignored, and conditions are not compared.
    pub fn key_gains_version_lists(&self, of_user: &[&Self]) -> bool {
        let of_user: Vec<&ListRight> = of_user.iter().flat_map(|policy| &policy.0).collect();
        let (of_key, of_user) =
            (with_one_action(&self.0.iter().collect::<Vec<_>>()), with_one_action(&of_user));
        of_key.iter().any(|key| {
            of_user.iter().any(|user| key.versions != user.versions && may_overlap(&key.bucket, &user.bucket))
        })
    }
}

fn rights_of(statement: &Statement) -> Option<Vec<ListRight>> {
    let notes = &mut Vec::new();
    let actions = Actions::read(statement, notes).ok()?;
    let (objects, versions) = (actions.has("ListBucket"), actions.has("ListBucketVersions"));
    let patterns = resources::patterns(statement, true, notes).ok().filter(|_| objects || versions)?;
    let is_conditional = statement.condition.as_ref().is_some_and(|all| !all.0.is_empty());
    let buckets = Resources::of_identity(&patterns, false, &|_| None).buckets.into_iter();
    Some(buckets.map(|bucket| ListRight { bucket, objects, versions, is_conditional }).collect())
}

/// The rights that have one of the two actions, where no other right surely adds the second.
fn with_one_action<'r>(rights: &[&'r ListRight]) -> Vec<&'r ListRight> {
    let is_completed = |right: &ListRight| {
        rights.iter().any(|other| {
            let has_second = if right.versions { other.objects } else { other.versions };
            has_second && !other.is_conditional && matches(&other.bucket, &right.bucket)
        })
    };
    rights.iter().copied().filter(|right| right.objects != right.versions && !is_completed(right)).collect()
}

fn may_overlap(one: &str, other: &str) -> bool {
    // Up to its first wildcard or variable, a pattern is the start of each name that it matches.
    match [one, other].map(|pattern| pattern.find(['*', '$']).map(|end| &pattern[..end])) {
        [None, None] => one == other,
        [Some(start), None] => other.starts_with(start),
        [None, Some(start)] => one.starts_with(start),
        [Some(first), Some(second)] => first.starts_with(second) || second.starts_with(first),
    }
}
