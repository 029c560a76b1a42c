//! `dfsctl bucket lifecycle`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use dfs_client::v1::{LifecycleRule, RuleTag};
use dfs_types::limits::MAX_LIFECYCLE_KEPT;
use dfsctl_kit::countdown::Countdown;
use s3_protocol::rule_file::empties_bucket;
use serde_json::{Value, json};
use tool_kit::address::url_path;

use crate::file::tag;
use crate::{CliError, Context, flag_values, format, rule_file, table};

/// Show or change what a bucket deletes by itself
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl bucket lifecycle photos\n  dfsctl bucket lifecycle photos --set tmp --prefix tmp/ --files 30\n  dfsctl bucket lifecycle photos --set old --past 90 --keep-versions 3    old versions, in a bucket with versioning\n  dfsctl bucket lifecycle photos --set drafts --tag kind=draft --files 7\n  dfsctl bucket lifecycle photos --remove tmp\n  dfsctl bucket lifecycle photos --from-file lifecycle.json --dry-run\n  mc ilm rule export old/photos | dfsctl bucket lifecycle photos --from-file -"
)]
pub(crate) struct LifecycleArgs {
    #[arg(value_parser = flag_values::bucket)]
    bucket: String,
    /// Add a rule with this name, or replace the one that has it
    #[arg(long, value_name = "NAME", conflicts_with = "remove")]
    set: Option<String>,
    /// Remove the rule with this name
    #[arg(long, value_name = "NAME")]
    remove: Option<String>,
    /// Replace all rules with those in this file: JSON as for aws and mc, or XML as for s3cmd. - is standard input
    // clap drops `requires = "set"` when an option conflicts with --set, and --prefix would be ignored.
    #[arg(long, value_name = "FILE", conflicts_with_all = [
        "set", "remove", "prefix", "tags", "larger_than", "smaller_than", "files", "past", "keep_versions", "delete_markers", "uploads",
    ])]
    from_file: Option<PathBuf>,
    /// Change nothing: check the file, and show its rules
    #[arg(long, requires = "from_file", conflicts_with_all = ["set", "remove"])]
    dry_run: bool,
    /// Take rules of the file whose Prefix is empty, and which so delete in the whole bucket
    #[arg(long, requires = "from_file", conflicts_with_all = ["set", "remove"])]
    whole_bucket: bool,
    /// The rule is only about keys that begin with this text. It cannot be empty
    #[arg(long, requires = "set")]
    prefix: Option<String>,
    /// The rule is only about files with this tag; may be repeated
    #[arg(long = "tag", value_name = "KEY=VALUE", value_parser = tag::parse, requires = "set")]
    tags: Vec<(String, String)>,
    /// The rule is only about files of more than this: 100K, 1G
    #[arg(long, value_name = "SIZE", value_parser = format::parse_size, requires = "set")]
    larger_than: Option<u64>,
    /// The rule is only about files of less than this
    #[arg(long, value_name = "SIZE", value_parser = format::parse_size, requires = "set")]
    smaller_than: Option<u64>,
    /// Delete files after this number of days: 30, 30d, 2w, 1y
    #[arg(long, value_name = "DAYS", value_parser = flag_values::days, requires = "set")]
    files: Option<u32>,
    /// Delete old versions this number of days after they were replaced
    #[arg(long, value_name = "DAYS", value_parser = flag_values::days, requires = "set")]
    past: Option<u32>,
    /// Always keep this number of the newest old versions
    #[arg(long, alias = "keep", value_name = "N", requires = "past", value_parser = flag_values::count(0..=MAX_LIFECYCLE_KEPT))]
    keep_versions: Option<u32>,
    /// Delete the delete markers of files that have no version any more
    #[arg(long, requires = "set")]
    delete_markers: bool,
    /// End multipart uploads that are not complete after this number of days
    #[arg(long, value_name = "DAYS", value_parser = flag_values::days, requires = "set")]
    uploads: Option<u32>,
    #[command(flatten)]
    countdown: Countdown,
}

/// For `--keep-versions` on another command, clap suggests a similar name such as `--keep`, which is a time there.
pub(crate) fn correct_tip(error: &mut clap::Error) {
    let is_ours = matches!(
        error.get(ContextKind::InvalidArg),
        Some(ContextValue::String(option)) if option.starts_with("--keep-version")
    );
    if is_ours && error.kind() == ErrorKind::UnknownArgument {
        let tip =
            "to keep N old versions: dfsctl bucket lifecycle BUCKET --set RULE --past DAYS --keep-versions N";
        error.remove(ContextKind::SuggestedArg);
        error.remove(ContextKind::Usage);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
}

pub(crate) async fn run(args: LifecycleArgs, context: &Context) -> Result<(), CliError> {
    if let Some(file) = &args.from_file {
        let rules = rule_file::read(file, |text| s3_protocol::rule_file::lifecycle(text, args.whole_bucket))?;
        for warning in rules.iter().filter_map(scope_warning) {
            context.output.warning(warning);
        }
        replace(&args.bucket, &rules, args.dry_run, context).await?;
        return show(&args.bucket, &rules, context);
    }
    let has_action = args.delete_markers || args.files.or(args.past).or(args.uploads).is_some();
    if args.set.is_some() && !has_action {
        return Err(CliError::usage(
            "the rule deletes nothing: give --files, --past, --uploads or --delete-markers",
        )
        .with_hint("--set takes the name of a rule, and --from-file a file with rules"));
    }
    // As a shell leaves it of a variable that is not set.
    if args.prefix.as_deref() == Some("") {
        return Err(CliError::usage("--prefix is empty, so the rule would delete in the whole bucket")
            .with_hint("if that is meant, leave --prefix out"));
    }
    let client = context.client().await?;
    let mut rules = client.lifecycle(&args.bucket).await?;
    let changed = args.set.as_ref().or(args.remove.as_ref());
    if let Some(name) = changed {
        let had = rules.len();
        rules.retain(|rule| rule.id != *name);
        if args.remove.is_some() && rules.len() == had {
            return Err(CliError::usage(format!(
                "the bucket has no rule {name:?}: `dfsctl bucket lifecycle {}` lists its rules",
                args.bucket
            )));
        }
    }
    if let Some(id) = args.set {
        let rule = LifecycleRule {
            id,
            prefix: args.prefix.unwrap_or_default(),
            tags: args.tags.into_iter().map(|(name, value)| RuleTag { name, value }).collect(),
            larger_than: args.larger_than,
            smaller_than: args.smaller_than,
            expire_delete_markers: args.delete_markers,
            expire_days: args.files.unwrap_or(0),
            past_days: args.past.unwrap_or(0),
            past_kept: args.keep_versions.unwrap_or(0),
            abort_days: args.uploads.unwrap_or(0),
            ..Default::default()
        };
        if let Some(warning) = scope_warning(&rule) {
            context.output.warning(warning);
        }
        if expires_all_files(&rule) {
            let plan = format!("this rule deletes in the whole bucket {}: {}", args.bucket, describe(&rule));
            args.countdown.announce(context, &plan).await?;
            // The rules may have changed during the wait.
            rules = client.lifecycle(&args.bucket).await?;
            rules.retain(|old| old.id != rule.id);
        }
        rules.push(rule);
        client.set_lifecycle(&args.bucket, &rules).await?;
    } else if args.remove.is_some() {
        client.set_lifecycle(&args.bucket, &rules).await?;
    }
    show(&args.bucket, &rules, context)
}

async fn replace(
    bucket: &str,
    rules: &[LifecycleRule],
    dry_run: bool,
    context: &Context,
) -> Result<(), CliError> {
    let client = context.client().await?;
    let before = client.lifecycle(bucket).await?;
    if !dry_run {
        client.set_lifecycle(bucket, rules).await?;
    }
    let verb = if dry_run { "would be" } else { "was" };
    for old in before.iter().filter(|old| rules.iter().all(|rule| rule.id != old.id)) {
        context.output.warning(format!(
            "the rule {:?} is not in the file, and {verb} removed: {}",
            old.id,
            describe(old)
        ));
    }
    Ok(())
}

fn show(bucket: &str, rules: &[LifecycleRule], context: &Context) -> Result<(), CliError> {
    let value = json!({ "name": bucket, "rules": rules.iter().map(rule_json).collect::<Vec<_>>() });
    context.output.result(&value, || {
        table::fields(rules.iter().map(|rule| [format::printable(&rule.id), describe(rule)]))
    })
}

fn expires_all_files(rule: &LifecycleRule) -> bool {
    empties_bucket(rule) && (rule.expire_days > 0 || rule.expire_unix_ms > 0)
}

fn scope_warning(rule: &LifecycleRule) -> Option<String> {
    if !expires_all_files(rule) {
        return prefix_warning(&rule.prefix);
    }
    Some(format!(
        "the rule {:?} has no prefix, so it takes the whole bucket: every file is deleted once it is old enough, also those \
         that are there already",
        rule.id
    ))
}

/// A prefix is never corrected, because the rule would then delete files that nobody has named.
fn prefix_warning(prefix: &str) -> Option<String> {
    let key = url_path(prefix).map_or(prefix, |path| path[1..].split_once('/').unwrap_or_default().1);
    let meant = key.trim().trim_start_matches('/').split('*').next().unwrap_or_default();
    (meant != prefix).then(|| {
        // An empty prefix is never suggested: `*.log` does not mean all files.
        let guess = if meant.is_empty() { String::new() } else { format!(". Did you mean {meant:?}?") };
        format!("a prefix is no pattern or address: the rule takes only keys that begin with exactly {prefix:?}{guess}")
    })
}

fn rule_json(rule: &LifecycleRule) -> Value {
    json!({
        "id": rule.id,
        "enabled": !rule.disabled,
        "prefix": rule.prefix,
        "larger_than": rule.larger_than,
        "smaller_than": rule.smaller_than,
        "tags": rule.tags.iter().map(|tag| (&tag.name, &tag.value)).collect::<BTreeMap<_, _>>(),
        "files_days": rule.expire_days,
        "files_from": format::time(rule.expire_unix_ms),
        "lone_delete_markers": rule.expire_delete_markers,
        "past_days": rule.past_days,
        "past_kept": rule.past_kept,
        "uploads_days": rule.abort_days,
    })
}

/// `tmp/*: files after 30 days`
fn describe(rule: &LifecycleRule) -> String {
    let after = |what: &str, days: u32| (days > 0).then(|| format!("{what} after {days} days"));
    let mut parts: Vec<String> = Vec::new();
    parts.extend(after("files", rule.expire_days));
    if rule.expire_unix_ms > 0 {
        parts.push(format!("files from {} on", format::time(rule.expire_unix_ms)));
    }
    parts.extend(after("old versions", rule.past_days));
    if rule.past_kept > 0 {
        parts.push(format!("but not the newest {} of them", rule.past_kept));
    }
    if rule.expire_delete_markers {
        parts.push("delete markers without versions".to_owned());
    }
    parts.extend(after("unfinished uploads", rule.abort_days));
    let sizes = [("more", rule.larger_than), ("less", rule.smaller_than)];
    let sizes =
        sizes.iter().filter_map(|(word, size)| size.map(|size| format!(" of {word} than {size} bytes")));
    let tags = rule.tags.iter().map(|tag| format!(" with {}={}", tag.name, tag.value));
    let off = if rule.disabled { "off: " } else { "" };
    let about: String = sizes.chain(tags).collect();
    format::printable(&format!("{off}{}*{about}: {}", rule.prefix, parts.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_that_looks_like_a_pattern_gets_a_warning() {
        for typed in ["tmp/*", "/tmp/", "dfs://photos/tmp/", "s3://photos/tmp/", "tmp/*.log"] {
            assert!(prefix_warning(typed).unwrap().ends_with("Did you mean \"tmp/\"?"), "{typed}");
        }
        assert_eq!((prefix_warning("tmp/"), prefix_warning("")), (None, None));
        assert!(!prefix_warning("*.log").unwrap().contains("Did you mean"));
    }

    #[test]
    fn no_flag_is_ignored_beside_a_file() {
        let parses = |flags: &str| {
            crate::command()
                .try_get_matches_from(format!("dfsctl bucket lifecycle photos {flags}").split(' '))
                .is_ok()
        };
        assert!(parses("--from-file a --dry-run") && !parses("--set a --files 1 --dry-run"));
        for flag in [
            "--prefix=a",
            "--tag=a=b",
            "--larger-than=1",
            "--smaller-than=1",
            "--keep-versions=1",
            "--files=1",
        ] {
            assert!(!parses(&format!("--from-file a {flag}")), "{flag}");
        }
    }

    #[test]
    fn rules_are_described_in_words() {
        let rule =
            LifecycleRule { prefix: "tmp/".into(), expire_days: 30, abort_days: 7, ..Default::default() };
        assert_eq!(describe(&rule), "tmp/*: files after 30 days, unfinished uploads after 7 days");
        let old = LifecycleRule {
            disabled: true,
            larger_than: Some(9),
            tags: vec![RuleTag { name: "a".into(), value: "b".into() }],
            past_days: 90,
            past_kept: 3,
            ..Default::default()
        };
        let text =
            "off: * of more than 9 bytes with a=b: old versions after 90 days, but not the newest 3 of them";
        assert_eq!(describe(&old), text);
    }
}
