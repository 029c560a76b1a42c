//! A bucket's lifecycle rules, CORS rules and policy. They are read for the plan, and set by `finish`.

use dfs_client::v1::{self, AccessSetting};
use dfs_client::{DfsError, ErrorCode};
use s3_protocol::xml::Element;
use s3_protocol::{cors_rules, lifecycle_rules};
use serde_json::{Value, json};
use tool_kit::CliError;

use crate::import::Importer;
use crate::import::iam::{ANONYMOUS_SID, anonymous_statements, is_for_everyone, statements_of};
use crate::import::remarks::Remarks;
use crate::import::source::unreadable;

#[derive(Default)]
pub struct BucketSettings {
    pub(super) object_lock: bool,
    pub(super) tags: usize,
    pub(super) lifecycle: Vec<v1::LifecycleRule>,
    pub(super) cors: Vec<v1::CorsRule>,
    /// What is taken of the source's bucket policy.
    pub(super) statements: Vec<Value>,
}

impl BucketSettings {
    pub(super) async fn read(importer: &Importer<'_>, remarks: &mut Remarks) -> Result<Self, CliError> {
        let Importer { source, client, bucket, .. } = importer;
        let mut settings = Self {
            object_lock: source.object_lock().await?.is_some(),
            tags: source.tags(None).await?.len(),
            ..Self::default()
        };
        let what = |setting: &str| format!("{setting} of the bucket {}", source.name);
        if let Some(document) = xml(importer, "lifecycle").await? {
            settings.lifecycle = lifecycle(document, &source.name, remarks);
        }
        match xml(importer, "cors").await?.as_ref().map(cors_rules::read) {
            Some(Ok(rules)) => settings.cors = rules,
            Some(Err(error)) => remarks.leave_out(what("CORS rules"), error.message),
            None => {}
        }
        let policy = source.setting("policy").await?;
        if !policy.is_empty() {
            settings.statements = statements(importer, &policy, remarks)?;
        }
        let here = match client.bucket(bucket).await {
            Err(error) if error.code == ErrorCode::BucketNotFound => return Ok(settings),
            found => found?,
        };
        // Rules that it lacks after a first finish may have been removed here.
        if here.import.is_some_and(|import| import.finished_unix_ms != 0) {
            return Ok(Self { lifecycle: Vec::new(), cors: Vec::new(), ..settings });
        }
        let kept = "the bucket here has others, and keeps them";
        if yields(&mut settings.lifecycle, &client.lifecycle(bucket).await?) {
            remarks.note(what("lifecycle rules"), kept);
        }
        if yields(&mut settings.cors, &client.cors(bucket).await?) {
            remarks.note(what("CORS rules"), kept);
        }
        Ok(settings)
    }

    pub(super) fn is_public(&self) -> bool {
        self.statements.iter().any(|statement| statement["Effect"] == "Allow" && is_for_everyone(statement))
    }

    /// Lifecycle rules wait until the import has ended.
    pub async fn apply(&self, importer: &Importer<'_>) -> Result<(), CliError> {
        let Importer { client, bucket, .. } = importer;
        if !self.cors.is_empty() {
            client.set_cors(bucket, &self.cors).await.map_err(failed("CORS rules"))?;
        }
        if !self.lifecycle.is_empty() {
            client.set_lifecycle(bucket, &self.lifecycle).await.map_err(failed("lifecycle rules"))?;
        }
        let replaces = importer.source.is_minio && importer.options.with_access;
        let replaced: &[&str] = if replaces { &[ANONYMOUS_SID] } else { &[] };
        change_policy(importer, |stored| merged(stored, replaced, self.statements.clone())).await
    }
}

fn failed(setting: &'static str) -> impl Fn(DfsError) -> CliError {
    move |error| {
        let error = CliError::from(error);
        CliError { message: format!("setting its {setting}: {}", error.message), ..error }
    }
}

/// `change` gets the statements of the bucket's policy here.
pub(super) async fn change_policy(
    importer: &Importer<'_>,
    change: impl FnOnce(&[Value]) -> Vec<Value>,
) -> Result<(), CliError> {
    let stored = stored_policy(importer).await?;
    let statements = change(statements_of(&stored));
    if statements != statements_of(&stored) {
        let document = json!({"Version": "2012-10-17", "Statement": statements});
        let request = v1::SetBucketAccessRequest {
            name: importer.bucket.clone(),
            setting: AccessSetting::Policy.into(),
            policy: if statements.is_empty() { String::new() } else { document.to_string() },
            ..Default::default()
        };
        importer.client.set_bucket_access(request).await.map_err(failed("policy"))?;
    }
    Ok(())
}

async fn xml(importer: &Importer<'_>, setting: &str) -> Result<Option<Element>, CliError> {
    let text = importer.source.setting(setting).await?;
    let read = || Element::read(text.as_bytes()).map_err(|_| unreadable(setting, &text));
    (!text.is_empty()).then(read).transpose()
}

async fn stored_policy(importer: &Importer<'_>) -> Result<Value, CliError> {
    let stored = importer.client.bucket_access(&importer.bucket, AccessSetting::Policy).await?.policy;
    if stored.is_empty() { Ok(Value::Null) } else { document(&stored) }
}

fn document(policy: &str) -> Result<Value, CliError> {
    serde_json::from_str(policy).map_err(|_| unreadable("bucket policy", policy))
}

/// Rules that the bucket was given here stay. Returns whether others of the source give way.
fn yields<T: PartialEq>(of_source: &mut Vec<T>, here: &[T]) -> bool {
    let differs = !here.is_empty() && !of_source.is_empty() && of_source != here;
    if differs {
        of_source.clear();
    }
    differs
}

/// A rule is taken whole or not at all, except that it does without its transitions, which delete nothing.
fn lifecycle(mut document: Element, bucket: &str, remarks: &mut Remarks) -> Vec<v1::LifecycleRule> {
    let rules = std::mem::take(&mut document.children);
    for mut rule in rules.into_iter().filter(|child| child.name == "Rule") {
        let what =
            format!("lifecycle rule {:?} of the bucket {bucket}", rule.text_of("ID").unwrap_or_default());
        let is_transition = |part: &Element| part.name.ends_with("Transition");
        if rule.children.iter().any(is_transition) {
            remarks.leave_out(what.clone(), "its transitions: there are no storage classes here");
            rule.children.retain(|part| !is_transition(part));
            if rule
                .children
                .iter()
                .all(|part| ["ID", "Status", "Filter", "Prefix"].contains(&part.name.as_str()))
            {
                continue;
            }
        }
        let alone = Element { name: document.name.clone(), children: vec![rule], ..Element::default() };
        match lifecycle_rules::read(&alone) {
            Ok(_) => document.children.extend(alone.children),
            Err(error) => remarks.leave_out(what, error.message),
        }
    }
    // It fails only if no rule is left.
    lifecycle_rules::read(&document).unwrap_or_default()
}

/// Without `--with-access`, nothing that lets anybody in.
fn statements(importer: &Importer<'_>, policy: &str, remarks: &mut Remarks) -> Result<Vec<Value>, CliError> {
    let Importer { source, bucket, options, .. } = importer;
    if source.is_minio && options.with_access {
        return Ok(anonymous_statements(&document(policy)?, &source.name, bucket, remarks));
    }
    let mut statements = statements_of(&document(&source.renamed_in(policy, bucket))?).to_vec();
    let count = statements.len();
    // At MinIO a Deny concerns only anonymous callers, who then have no access anyway.
    let forbids = |one: &Value| !source.is_minio && one["Effect"] == "Deny" && is_for_everyone(one);
    statements.retain(|statement| options.with_access || forbids(statement));
    if statements.len() < count {
        let why = "what it says about anonymous callers or other accounts is taken only with --with-access";
        remarks.note(format!("policy of the bucket {}", source.name), why);
    }
    Ok(statements)
}

/// Stored statements stay, unless their `Sid` begins with one of `replaced`.
fn merged(stored: &[Value], replaced: &[&str], mut added: Vec<Value>) -> Vec<Value> {
    let is_replaced = |one: &Value| {
        replaced.iter().any(|start| one["Sid"].as_str().is_some_and(|sid| sid.starts_with(start)))
    };
    let kept: Vec<Value> = stored.iter().filter(|statement| !is_replaced(statement)).cloned().collect();
    added.retain(|statement| !kept.contains(statement));
    [kept, added].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lifecycle_rule_never_deletes_more_than_at_the_source() {
        let rule =
            |id: &str, parts: &str| format!("<Rule><ID>{id}</ID><Status>Enabled</Status>{parts}</Rule>");
        let (tier, expire) =
            ("<Transition><Days>1</Days></Transition>", "<Expiration><Days>9</Days></Expiration>");
        let rules = [
            rule("tiered", &format!("{tier}{expire}")),
            rule("only-tiered", tier),
            rule("unknown-filter", &format!("<Filter><Owner>ann</Owner></Filter>{expire}")),
        ];
        let text = format!("<LifecycleConfiguration>{}</LifecycleConfiguration>", rules.concat());
        let mut remarks = Remarks::default();
        let taken = lifecycle(Element::read(text.as_bytes()).unwrap(), "logs", &mut remarks);
        assert_eq!(
            taken.iter().map(|rule| (rule.id.as_str(), rule.expire_days)).collect::<Vec<_>>(),
            [("tiered", 9)]
        );
        assert_eq!(remarks.left_out.len(), 3);
    }

    #[test]
    fn a_second_run_replaces_only_its_own_statements() {
        let stored = ["Mine", "Public", "ImportedAnonymous1"].map(|sid| json!({"Sid": sid}));
        let added = ["Public", "ImportedAnonymous2"].map(|sid| json!({"Sid": sid}));
        assert_eq!(merged(&stored, &[ANONYMOUS_SID], added.to_vec()), [&stored[..1], &added[..]].concat());
        assert_eq!(merged(&stored, &[], Vec::new()), stored);
    }
}
