//! Keeps a policy about the same objects when buckets get other names.
//!
//! A name that is written out is simply replaced. But a wildcard or `${aws:username}` may match only the old name, or only the
//! new one, and so may the name of a bucket that MinIO did not have.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::conditions::resolve;
use super::resources::{ARN, pattern_of, remainders, split};
use super::{Translation, translate};

const VARIABLE: &str = "${aws:username}";

/// The buckets that move.
#[derive(Default)]
pub struct Renames {
    /// The name here by the name at MinIO, also where they are equal.
    pub buckets: BTreeMap<String, String>,
    /// What `${aws:username}` can stand for.
    pub usernames: Vec<String>,
}

/// What a pattern names in a bucket: patterns of keys, of which an empty one is the bucket itself.
fn within(pattern: &str, bucket: &str) -> BTreeSet<String> {
    let keys = remainders(pattern, &format!("{bucket}/")).into_iter().map(str::to_owned);
    keys.chain((pattern == bucket).then(String::new)).collect()
}

impl Renames {
    /// As [`translate`].
    pub fn translate(&self, document: &Value) -> Result<Translation, String> {
        let (mut document, mut notes) = (document.clone(), Vec::new());
        match document.get_mut("Statement") {
            Some(Value::Array(many)) => many.retain_mut(|one| self.prepare_statement(one, &mut notes)),
            Some(one) => {
                *one = if self.prepare_statement(one, &mut notes) { one.take() } else { Value::Null }
            }
            None => {}
        }
        let renamed = |old: &str| self.buckets.get(old).filter(|new| *new != old).cloned();
        let mut translation = translate(&document.to_string(), &renamed)?;
        translation.notes.extend(notes);
        Ok(translation)
    }

    /// False: none of its resources is left.
    fn prepare_statement(&self, statement: &mut Value, notes: &mut Vec<String>) -> bool {
        let denies = statement["Effect"] == "Deny";
        let Some(resources) = statement.get_mut("Resource").filter(|one| !one.is_null()) else { return true };
        let named = resources.as_array().cloned().unwrap_or_else(|| vec![resources.clone()]);
        let mut prepared = Vec::new();
        for resource in &named {
            match resource.as_str().and_then(pattern_of) {
                Some(pattern) => prepared.extend(
                    self.prepare(pattern, denies, notes).iter().map(|one| json!(format!("{ARN}{one}"))),
                ),
                None => prepared.push(resource.clone()),
            }
        }
        let is_left = named.is_empty() || !prepared.is_empty();
        *resources = Value::Array(prepared);
        is_left
    }

    /// Patterns in place of one. They still have the old names.
    fn prepare(&self, pattern: &str, denies: bool, notes: &mut Vec<String>) -> Vec<String> {
        let (resolved, is_exact) = resolve(pattern, true);
        let (bucket, rest) = split(&resolved);
        let moved: Vec<_> = self.buckets.iter().filter(|(old, new)| old != new).collect();
        if moved.is_empty() || self.buckets.contains_key(bucket) || (!is_exact && !denies) {
            return vec![pattern.to_owned()];
        }
        let is_personal = bucket.contains(VARIABLE);
        let of_user = |name: &String| format!("{}{rest}", bucket.replace(VARIABLE, name));
        let readings =
            if is_personal { self.usernames.iter().map(of_user).collect() } else { vec![resolved.clone()] };
        let (mut lost, mut gained) = (BTreeSet::new(), BTreeSet::new());
        for (reading, (old, new)) in
            readings.iter().flat_map(|one| moved.iter().map(move |pair| (one, *pair)))
        {
            let (before, after) = (within(reading, old), within(reading, new));
            lost.extend(before.difference(&after).map(|key| format!("{old}/{key}")));
            gained.extend((!after.is_subset(&before)).then_some(new.as_str()));
        }
        let what = format!("the resource {ARN}{pattern}");
        let gained = gained.into_iter().collect::<Vec<_>>().join(", ");
        if denies {
            if !gained.is_empty() || (is_personal && !lost.is_empty()) {
                notes
                    .push(format!("{what} cannot follow a renamed bucket exactly, so its Deny forbids more"));
            }
        } else if !gained.is_empty() {
            notes.push(format!("{what} would match the renamed bucket {gained}, so it allows less"));
            let buckets = self.buckets.keys().filter(|_| !is_personal);
            let of_bucket = |old: &String| -> Vec<String> {
                within(&resolved, old).iter().map(|key| format!("{old}/{key}")).collect()
            };
            return buckets.flat_map(of_bucket).collect();
        } else if is_personal && !lost.is_empty() {
            notes.push(format!("{what} does not match a renamed bucket any more, so it allows less"));
            lost.clear();
        }
        std::iter::once(pattern.to_owned()).chain(lost).collect()
    }
}
