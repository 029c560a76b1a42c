//! The resources of a statement. Patterns are without their ARN's start.
//!
//! For a user's request about a bucket, MinIO compares a pattern with `BUCKET/`, and with `BUCKET` only letter by letter. So
//! `photos/*` and `*/*` name buckets too, and `*tos` names none. In a Deny it does, as at AWS.

use std::collections::BTreeSet;

use super::actions::{Actions, ResourceKind};
use super::conditions::resolve;
use super::{Statement, texts};
use crate::policy_check::{intended, is_without_objects, names_bucket};

pub(super) const ARN: &str = "arn:aws:s3:::";

/// Patterns that match here what the statement matches at MinIO.
pub(super) struct Resources {
    pub buckets: Vec<String>,
    pub objects: Vec<String>,
}

/// The patterns that can be evaluated here, and for a Deny wider ones in place of the others.
pub(super) fn patterns(
    statement: &Statement,
    has_user: bool,
    notes: &mut Vec<String>,
) -> Result<Vec<String>, String> {
    let named = texts(&statement.resource);
    if named.is_empty() == texts(&statement.not_resource).is_empty() {
        return Err("a statement about S3 needs either Resource or NotResource".to_owned());
    }
    if named.is_empty() {
        notes.push(statement.inexact("NotResource"));
        return Ok(statement.denies().then(|| "*".to_owned()).into_iter().collect());
    }
    let mut patterns = Vec::new();
    for resource in named {
        let Some(pattern) = pattern_of(resource) else {
            return Err(format!("the resource {resource:?} is not of the form {ARN}BUCKET/KEY"));
        };
        let (resolved, is_known) = resolve(pattern, has_user);
        let is_exact = is_known && !resolved.contains('?');
        if !is_exact {
            notes.push(statement.inexact(&format!("the resource {resource}")));
        }
        if is_exact || statement.denies() {
            patterns.push(resolved.replace('?', "*"));
        }
    }
    if !statement.denies() {
        return Ok(patterns);
    }
    let is_about_objects =
        !Actions::read(statement, &mut Vec::new())?.here(ResourceKind::Object, false).is_empty();
    let mut repaired = Vec::new();
    for pattern in &patterns {
        let meant = intended(pattern, &patterns, is_about_objects).unwrap_or_else(|| pattern.clone());
        if !names_bucket(&meant, is_about_objects) {
            notes.push(format!("the resource {pattern:?} {}, because it names no bucket", super::INEXACT));
            continue;
        }
        if meant != *pattern {
            notes.push(
                statement.inexact(&format!("the resource {pattern:?}, which does not protect {meant},")),
            );
            // A key can have such a name, and a Deny is never narrowed.
            if names_bucket(pattern, is_about_objects) && !matches(&meant, pattern) {
                repaired.push(pattern.clone());
            }
        }
        repaired.push(meant);
    }
    Ok(repaired)
}

pub(super) fn pattern_of(resource: &str) -> Option<&str> {
    let pattern = if resource == "*" { resource } else { resource.strip_prefix(ARN)? };
    (!pattern.is_empty() && !pattern.starts_with('/')).then_some(pattern)
}

/// The part for the bucket, and the rest with its slash.
pub(super) fn split(pattern: &str) -> (&str, &str) {
    pattern.split_at(pattern.find('/').unwrap_or(pattern.len()))
}

fn is_stars(text: &str) -> bool {
    text.bytes().all(|byte| byte == b'*')
}

/// Whether the pattern of a bucket, with `/*` behind it, matches no object of another bucket.
fn is_prefix(bucket: &str) -> bool {
    !bucket.trim_end_matches('*').contains('*')
}

fn add(list: &mut Vec<String>, pattern: &str) {
    if !list.iter().any(|known| known == pattern) {
        list.push(pattern.to_owned());
    }
}

impl Resources {
    pub fn of_identity(patterns: &[String], denies: bool, renamed: &dyn Fn(&str) -> Option<String>) -> Self {
        let mut resources = Self { buckets: Vec::new(), objects: Vec::new() };
        for pattern in patterns {
            let (bucket, rest) = split(pattern);
            let is_literal = !bucket.contains(['*', '$']);
            let bucket = is_literal.then(|| renamed(bucket)).flatten().unwrap_or_else(|| bucket.to_owned());
            let names_bucket = match rest.strip_prefix('/') {
                Some(key) => is_stars(key),
                None => denies || bucket.ends_with('*') || !bucket.contains('*'),
            };
            if names_bucket {
                add(&mut resources.buckets, &bucket);
            }
            if rest.len() > 1 || bucket.contains('*') {
                add(&mut resources.objects, &format!("{bucket}{rest}"));
            }
        }
        resources
    }

    /// MinIO asks about the list of buckets as about a bucket without a name.
    pub fn name_server(&self) -> bool {
        self.buckets.iter().any(|bucket| is_stars(bucket))
    }

    /// All objects of the buckets.
    pub fn contents(&self, denies: bool) -> Vec<String> {
        let buckets = self.buckets.iter().filter(|bucket| denies || is_prefix(bucket));
        buckets.map(|bucket| format!("{bucket}/*")).collect()
    }

    /// One list for `s3:*`, if that says the same. An Allow must have the bucket of each object, because it includes ACLs.
    pub fn merged(&self, denies: bool) -> Option<Vec<String>> {
        let Self { buckets, objects } = self;
        let adds_no_object = |bucket: &String| {
            !bucket.contains('*')
                || objects.contains(bucket)
                || (is_prefix(bucket) && objects.contains(&format!("{bucket}/*")))
        };
        let adds_no_bucket = |object: &String| {
            let (bucket, rest) = split(object);
            let has_bucket = buckets.iter().any(|known| known == bucket);
            has_bucket || (denies && !rest.is_empty())
        };
        let mut merged = buckets.clone();
        objects.iter().for_each(|object| add(&mut merged, object));
        // The cluster refuses a Deny of `s3:*` that names a bucket and no object of it.
        let is_accepted = !denies
            || !(objects.is_empty() || buckets.iter().any(|bucket| is_without_objects(bucket, objects)));
        (is_accepted && buckets.iter().all(adds_no_object) && objects.iter().all(adds_no_bucket))
            .then_some(merged)
    }
}

/// Patterns for what may follow `start` in a text that matches. A star stands for any text, and `?` for one byte.
pub(super) fn remainders<'p>(pattern: &'p str, start: &str) -> Vec<&'p str> {
    let bytes = pattern.as_bytes();
    let mut offsets = BTreeSet::from([0]);
    for byte in start.bytes() {
        let mut next = BTreeSet::new();
        let mut visited = 0;
        for mut offset in offsets {
            // A run of stars is passed only once.
            if offset < visited {
                continue;
            }
            while bytes.get(offset) == Some(&b'*') {
                next.insert(offset);
                offset += 1;
            }
            if bytes.get(offset).is_some_and(|found| *found == byte || (*found == b'?' && byte != b'*')) {
                next.insert(offset + 1);
            }
            visited = offset + 1;
        }
        offsets = next;
    }
    offsets.into_iter().filter_map(|offset| pattern.get(offset..)).collect()
}

/// Whether a text fits a pattern as MinIO reads it.
pub fn matches(pattern: &str, text: &str) -> bool {
    if !pattern.contains(['*', '?']) {
        return pattern == text;
    }
    // The shortest remainder is a part of all others.
    remainders(pattern, text).last().is_some_and(|rest| is_stars(rest))
}
