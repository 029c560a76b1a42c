//! `dfsctl bucket notify`.

use dfs_client::v1::{BucketNotifications, NotificationRule};
use serde::Serialize;
use serde_json::json;

use crate::{CliError, Context, format, table};

const EXAMPLES: &str = "\
Examples:
  dfsctl bucket notify photos
  dfsctl bucket notify photos --set new --target thumbnails --event put --suffix .jpg
  dfsctl bucket notify photos --remove new";

/// Show or change which changes of a bucket go to a webhook
///
/// These are the bucket notifications of S3. An operator defines the targets.
#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct NotifyArgs {
    #[arg(value_parser = crate::flag_values::bucket)]
    bucket: String,
    /// Add a rule with this name, or replace the one that has it
    #[arg(long, value_name = "NAME", requires = "target")]
    set: Option<String>,
    /// Remove the rule with this name
    #[arg(long, value_name = "NAME", conflicts_with = "set")]
    remove: Option<String>,
    /// Remove all rules, and drop what was not delivered yet
    #[arg(long, conflicts_with_all = ["set", "remove"])]
    clear: bool,
    /// The webhook, by the operator's name for it
    #[arg(long, value_name = "NAME", requires = "set")]
    target: Option<String>,
    /// put, delete, expire, tag, acl, or an event of S3 such as s3:ObjectCreated:Copy
    #[arg(
        long,
        value_name = "LIST",
        value_delimiter = ',',
        default_value = "put,delete,expire",
        requires = "set"
    )]
    event: Vec<String>,
    /// Only keys that begin with this
    #[arg(long, value_name = "TEXT", requires = "set")]
    prefix: Option<String>,
    /// Only keys that end with this
    #[arg(long, value_name = "TEXT", requires = "set")]
    suffix: Option<String>,
}

impl NotifyArgs {
    fn change(&self, rules: &mut Vec<NotificationRule>) -> Result<(), CliError> {
        if let Some(name) = self.remove.as_ref().filter(|name| rules.iter().all(|rule| rule.id != **name)) {
            return Err(CliError::usage(format!(
                "the bucket has no rule {name:?}: `dfsctl bucket notify {}` lists its rules",
                self.bucket
            )));
        }
        rules.retain(|rule| !self.clear && Some(&rule.id) != self.set.as_ref().or(self.remove.as_ref()));
        rules.extend(self.set.clone().map(|id| NotificationRule {
            id,
            target: self.target.as_deref().unwrap_or_default().trim().to_owned(),
            events: self.event.iter().map(|event| s3_event(event.trim()).to_owned()).collect(),
            prefix: self.prefix.clone().unwrap_or_default(),
            suffix: self.suffix.clone().unwrap_or_default(),
            ..Default::default()
        }));
        Ok(())
    }
}

fn s3_event(word: &str) -> &str {
    match word.to_ascii_lowercase().as_str() {
        "put" => "s3:ObjectCreated:*",
        "delete" => "s3:ObjectRemoved:*",
        "expire" => "s3:LifecycleExpiration:*",
        "tag" => "s3:ObjectTagging:*",
        "acl" => "s3:ObjectAcl:Put",
        _ => word,
    }
}

pub(crate) async fn run(args: NotifyArgs, context: &Context) -> Result<(), CliError> {
    if args.prefix.iter().chain(&args.suffix).any(|text| text.contains('*')) {
        context.output.warning("--prefix and --suffix are no patterns: write .jpg, not *.jpg");
    }
    let client = context.client().await?;
    let mut found = client.notifications(&args.bucket).await?;
    if args.clear || args.set.is_some() || args.remove.is_some() {
        args.change(&mut found.rules)?;
        client.set_notifications(&args.bucket, &found.rules).await?;
        found = client.notifications(&args.bucket).await?;
    }
    let rules: Vec<_> = found.rules.iter().map(|rule| ListedRule::new(rule, &found)).collect();
    context.output.result(&json!({ "name": args.bucket, "rules": rules, "targets": found.targets }), || {
        if rules.is_empty() {
            let targets = if found.targets.is_empty() { "none".to_owned() } else { found.targets.join(", ") };
            context.output.note(format!(
                "{} has no notification rules; targets that you may use: {targets}",
                args.bucket
            ));
            return String::new();
        }
        table::table(
            ["RULE", "TARGET", "KEYS", "EVENTS", "DELIVERY"],
            &["EVENTS", "DELIVERY"],
            rules.iter().map(ListedRule::row),
        )
    })
}

#[derive(Serialize)]
struct ListedRule<'a> {
    id: &'a str,
    target: &'a str,
    events: &'a [String],
    prefix: &'a str,
    suffix: &'a str,
    pending_since: Option<String>,
    error: Option<&'a str>,
}

impl<'a> ListedRule<'a> {
    fn new(rule: &'a NotificationRule, all: &'a BucketNotifications) -> Self {
        let NotificationRule { id, target, events, prefix, suffix, .. } = rule;
        let queue = all.queues.iter().find(|queue| queue.target == *target);
        let pending_since =
            queue.map(|queue| queue.pending_since_unix_ms).filter(|since| *since > 0).map(format::time);
        let error = queue.map(|queue| queue.error.as_str()).filter(|error| !error.is_empty());
        Self { id, target, events, prefix, suffix, pending_since, error }
    }

    fn row(&self) -> [String; 5] {
        let mut delivery = self
            .pending_since
            .as_ref()
            .map_or_else(|| "up to date".to_owned(), |since| format!("pending since {since}"));
        delivery.extend(self.error.map(|error| format!(": {error}")));
        [self.id, self.target, &format!("{}*{}", self.prefix, self.suffix), &self.events.join(" "), &delivery]
            .map(format::printable)
    }
}
