//! Translates a policy of MinIO into one that gives the same rights here. The JSON looks alike, but MinIO reads it in its own way.
//!
//! `actions` has what MinIO asks for each operation, `resources` how it matches buckets, and `conditions` what can be
//! evaluated here. `renames` prepares a policy for buckets with new names, and `anonymous` reads bucket policies.
//!
//! An Allow is only ever narrowed, and a Deny only ever widened. Either leaves a note. A Deny holds wherever MinIO or AWS would
//! apply it.

mod actions;
mod anonymous;
mod conditions;
mod renames;
mod resources;
#[cfg(test)]
mod tests;

use dfs_proto::v1;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use crate::bucket_policy::{Effect, Names, OneOrMany};
use crate::policy_check;
use actions::{Actions, EVERY, ResourceKind};
pub use anonymous::anonymous_statement;
use conditions::Conditions;
pub use renames::Renames;
pub use resources::matches;
use resources::{ARN, Resources};

/// The only note that is not about rights in buckets.
pub const ADMINISTRATION: &str = "its actions of admin:, kms: and sts: give nothing here";

/// In each note about a statement that was dropped or widened.
pub const INEXACT: &str = "cannot be evaluated here";

/// A policy for this cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Translation {
    pub document: String,
    /// How its rights differ from those at MinIO.
    pub notes: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
struct Document {
    version: Option<String>,
    #[serde(rename = "Id", alias = "ID")]
    _id: Option<String>,
    statement: Option<OneOrMany<Statement>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
struct Statement {
    sid: Option<String>,
    effect: Effect,
    #[serde(rename = "Principal")]
    _principal: Option<IgnoredAny>,
    action: Option<OneOrMany<String>>,
    not_action: Option<OneOrMany<String>>,
    resource: Option<OneOrMany<String>>,
    not_resource: Option<OneOrMany<String>>,
    condition: Option<Names<Names<Value>>>,
}

/// Translates the policy of a user, a group or a key. `renamed` gives a bucket's new name, or None if it keeps its name.
///
/// # Errors
/// A sentence for the author, if MinIO would refuse the document.
pub fn translate(document: &str, renamed: &dyn Fn(&str) -> Option<String>) -> Result<Translation, String> {
    let document = Document::read(document)?;
    if let Some(version) = document.version.filter(|version| !["", "2012-10-17"].contains(&version.as_str()))
    {
        return Err(format!("its Version is {version:?}: write \"2012-10-17\""));
    }
    let (mut statements, mut notes, mut denies) = (Vec::new(), Vec::new(), Vec::new());
    for statement in document.statement.iter().flat_map(|all| &all.0) {
        statements.extend(statement.translate(renamed, &mut notes)?);
        denies.extend(statement.deny_to_check());
    }
    notes.extend(
        policy_check::deny_flaw(&denies, None).map(|why| format!("a part of a Deny {INEXACT}: {why}")),
    );
    notes.sort();
    notes.dedup();
    Ok(Translation { document: json!({"Version": "2012-10-17", "Statement": statements}).to_string(), notes })
}

/// The policies that each MinIO has, as MinIO writes them.
pub fn builtin(name: &str) -> Option<&'static str> {
    macro_rules! allowing {
        ($($statement:literal),*) => {
            concat!(r#"{"Version":"2012-10-17","Statement":["#, $($statement,)* r#","Resource":["arn:aws:s3:::*"]}]}"#)
        };
    }
    Some(match name {
        "readwrite" => allowing!(r#"{"Effect":"Allow","Action":["s3:*"]"#),
        "readonly" => allowing!(r#"{"Effect":"Allow","Action":["s3:GetBucketLocation","s3:GetObject"]"#),
        "writeonly" => allowing!(r#"{"Effect":"Allow","Action":["s3:PutObject"]"#),
        "consoleAdmin" => allowing!(
            r#"{"Effect":"Allow","Action":["admin:*"]},{"Effect":"Allow","Action":["kms:*"]},"#,
            r#"{"Effect":"Allow","Action":["s3:*"]"#
        ),
        "diagnostics" => allowing!(
            r#"{"Effect":"Allow","Action":["admin:BandwidthMonitor","admin:ConsoleLog","admin:OBDInfo","#,
            r#""admin:Profiling","admin:Prometheus","admin:ServerInfo","admin:ServerTrace","admin:TopLocksInfo"]"#
        ),
        _ => return None,
    })
}

fn texts(list: &Option<OneOrMany<String>>) -> &[String] {
    list.as_ref().map_or(&[], |list| &list.0)
}

impl Document {
    fn read(text: &str) -> Result<Self, String> {
        // Some editors begin a file with a byte order mark.
        let text = text.trim_start_matches('\u{feff}');
        if !text.trim_start().starts_with('{') {
            return Err("it is not a JSON object".to_owned());
        }
        serde_json::from_str(text).map_err(|error| error.to_string())
    }
}

impl Statement {
    fn denies(&self) -> bool {
        self.effect == Effect::Deny
    }

    /// The note about a part that cannot be evaluated here.
    fn inexact(&self, part: &str) -> String {
        let outcome = if self.denies() { "so its Deny forbids more" } else { "so it allows less" };
        format!("{part} {INEXACT}, {outcome}")
    }

    /// A Deny with its actions as they were written, because the translation leaves out those without a resource.
    fn deny_to_check(&self) -> Option<v1::PolicyStatement> {
        let notes = &mut Vec::new();
        let resources = resources::patterns(self, true, notes).ok().filter(|_| self.denies())?;
        let of_prefix =
            Conditions::read(self, Some(&|_| None), notes)?.need_prefix().then(|| v1::PolicyCondition {
                test: v1::PolicyTest::Like.into(),
                fact: "s3:prefix".to_owned(),
                ..Default::default()
            });
        Some(v1::PolicyStatement {
            denies: true,
            principals: Vec::new(),
            actions: texts(&self.action).iter().map(|pattern| pattern.to_ascii_lowercase()).collect(),
            resources,
            conditions: of_prefix.into_iter().collect(),
        })
    }

    /// Buckets and objects get separate statements, because one pattern can name other buckets here than at MinIO.
    fn translate(
        &self,
        renamed: &dyn Fn(&str) -> Option<String>,
        notes: &mut Vec<String>,
    ) -> Result<Vec<Value>, String> {
        let actions = Actions::read(self, notes)?;
        if actions.is_empty() {
            return Ok(Vec::new());
        }
        let resources =
            Resources::of_identity(&resources::patterns(self, true, notes)?, self.denies(), renamed);
        let Some(conditions) = Conditions::read(self, Some(renamed), notes) else { return Ok(Vec::new()) };
        let of_listings = conditions.need_prefix();
        if actions.is_every()
            && !of_listings
            && let Some(patterns) = resources.merged(self.denies())
        {
            return Ok(self.written(&[EVERY], &patterns, &conditions).into_iter().collect());
        }
        let here = |kind| actions.here(kind, of_listings);
        let mut of_buckets = here(ResourceKind::Bucket);
        if resources.name_server() {
            of_buckets.extend(here(ResourceKind::Server));
        }
        if !resources.buckets.is_empty() {
            actions.note_version_listing(notes);
        }
        let parts = [
            (of_buckets, resources.buckets.clone()),
            (here(ResourceKind::Object), resources.objects.clone()),
            (here(ResourceKind::Contents), resources.contents(self.denies())),
        ];
        Ok(parts.iter().filter_map(|(names, patterns)| self.written(names, patterns, &conditions)).collect())
    }

    /// None if it would say nothing.
    fn written(&self, actions: &[&str], patterns: &[String], conditions: &Conditions) -> Option<Value> {
        let mut statement = json!({
            "Effect": if self.denies() { "Deny" } else { "Allow" },
            "Action": actions.iter().map(|name| format!("s3:{name}")).collect::<Vec<_>>(),
            "Resource": patterns.iter().map(|pattern| format!("{ARN}{pattern}")).collect::<Vec<_>>(),
        });
        if let Some(sid) = self.sid.as_ref().filter(|sid| !sid.is_empty()) {
            statement["Sid"] = json!(sid);
        }
        for ((operator, key), values) in &conditions.0 {
            statement["Condition"][operator][key] = json!(values);
        }
        (!actions.is_empty() && !patterns.is_empty()).then_some(statement)
    }
}
