//! `dfsctl bucket cors`.

use std::path::PathBuf;

use dfs_client::v1::CorsRule;
use serde_json::{Value, json};

use crate::{CliError, Context, format, rule_file, table};

/// Show or change which web pages may use a bucket in a browser
///
/// These are the CORS rules of S3. They give nobody a right to a file: a page still needs a credential, or a file that is
/// public. The first rule that fits counts.
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl bucket cors photos\n  dfsctl bucket cors photos --set app --origin https://app.example.com --header authorization\n  dfsctl bucket cors photos --set all --origin '*' --method GET,PUT\n  dfsctl bucket cors photos --remove app\n  dfsctl bucket cors photos --from-file cors.json"
)]
pub(crate) struct CorsArgs {
    #[arg(value_parser = crate::flag_values::bucket)]
    bucket: String,
    /// Add a rule with this name, or replace the one that has it
    #[arg(long, value_name = "NAME", requires = "origin")]
    set: Option<String>,
    /// Remove the rule with this name
    #[arg(long, value_name = "NAME", conflicts_with = "set")]
    remove: Option<String>,
    /// Remove all rules, also those without a name, which S3 tools can make
    #[arg(long, conflicts_with_all = ["set", "remove"])]
    clear: bool,
    /// Replace all rules with those in this file: JSON as for aws, or XML as for s3cmd and mc. - is standard input
    #[arg(long, value_name = "FILE", conflicts_with_all = ["set", "remove", "clear", "origin", "method", "header", "expose", "max_age"])]
    from_file: Option<PathBuf>,
    /// Pages of this site; one * in it stands for anything. May be repeated or a list with commas, as all that follow
    #[arg(long, value_name = "ORIGIN", value_delimiter = ',', requires = "set")]
    origin: Vec<String>,
    /// What they may do: GET, HEAD, PUT, POST, DELETE [default: GET and HEAD]
    #[arg(long, value_name = "METHOD", value_delimiter = ',', requires = "set")]
    method: Vec<String>,
    /// A header that their requests may have; `*`: any
    #[arg(long, value_name = "NAME", value_delimiter = ',', requires = "set")]
    header: Vec<String>,
    /// A header of answers that their scripts may read
    #[arg(long, value_name = "NAME", value_delimiter = ',', requires = "set")]
    expose: Vec<String>,
    /// How long a browser need not ask again: 10m
    #[arg(long, value_name = "TIME", value_parser = format::parse_duration_ms, requires = "set")]
    max_age: Option<u64>,
}

impl CorsArgs {
    fn rule(&self, id: String) -> CorsRule {
        let methods = match self.method.is_empty() {
            true => ["GET", "HEAD"].map(str::to_owned).to_vec(),
            false => items(&self.method).map(str::to_uppercase).collect(),
        };
        CorsRule {
            id,
            origins: items(&self.origin).map(normalized).collect(),
            methods,
            headers: items(&self.header).map(str::to_owned).collect(),
            exposed: items(&self.expose).map(str::to_owned).collect(),
            max_age_s: self.max_age.map(|ms| u32::try_from(ms / 1000).unwrap_or(u32::MAX)),
        }
    }

    /// The rules that the bucket will have. `None`: they stay as they are.
    fn changed(&self, mut rules: Vec<CorsRule>) -> Result<Option<Vec<CorsRule>>, CliError> {
        if self.clear {
            return Ok(Some(Vec::new()));
        }
        if let Some(file) = &self.from_file {
            let mut rules = rule_file::read(file, s3_protocol::rule_file::cors)?;
            for origin in rules.iter_mut().flat_map(|rule| &mut rule.origins) {
                *origin = normalized(origin);
            }
            return Ok(Some(rules));
        }
        let Some(name) = self.set.as_ref().or(self.remove.as_ref()) else { return Ok(None) };
        // S3 tools make rules without a name, and an unset shell variable must not choose one of them.
        if name.trim().is_empty() {
            return Err(CliError::usage("the name of the rule is empty"));
        }
        let place = rules.iter().position(|rule| rule.id == *name);
        match (&self.set, place) {
            // The order matters, so a rule keeps its place.
            (Some(id), Some(place)) => rules[place] = self.rule(id.clone()),
            (Some(id), None) => rules.push(self.rule(id.clone())),
            (None, Some(place)) => drop(rules.remove(place)),
            (None, None) => {
                return Err(CliError::usage(format!(
                    "the bucket has no rule {name:?}: `dfsctl bucket cors {}` lists its rules",
                    self.bucket
                )));
            }
        }
        Ok(Some(rules))
    }
}

/// The parts of a list such as `GET, PUT,`.
fn items(list: &[String]) -> impl Iterator<Item = &str> {
    list.iter().map(|item| item.trim()).filter(|item| !item.is_empty())
}

/// As a browser sends it: without a slash at its end, and without the scheme's own port.
fn normalized(origin: &str) -> String {
    let origin = origin.trim().trim_end_matches('/').to_ascii_lowercase();
    let own_port = if origin.starts_with("https://") { ":443" } else { ":80" };
    origin.strip_suffix(own_port).unwrap_or(&origin).to_owned()
}

pub(crate) async fn run(args: CorsArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    let mut rules = client.cors(&args.bucket).await?;
    if let Some(changed) = args.changed(rules.clone())? {
        client.set_cors(&args.bucket, &changed).await?;
        for old in rules.iter().filter(|old| args.from_file.is_some() && !changed.contains(old)) {
            context.output.warning(format!(
                "the rule {} is not in the file, and was removed: {}",
                name(old),
                describe(old)
            ));
        }
        rules = changed;
    }
    let value = json!({ "name": args.bucket, "rules": rules.iter().map(rule_json).collect::<Vec<_>>() });
    context.output.result(&value, || {
        if rules.is_empty() {
            context.output.note(format!("{} has no CORS rules", args.bucket));
            return String::new();
        }
        table::fields(rules.iter().map(|rule| [name(rule), describe(rule)]))
    })
}

fn name(rule: &CorsRule) -> String {
    if rule.id.is_empty() { "(no name)".to_owned() } else { format::printable(&rule.id) }
}

fn rule_json(rule: &CorsRule) -> Value {
    json!({
        "id": rule.id,
        "origins": rule.origins,
        "methods": rule.methods,
        "headers": rule.headers,
        "exposed": rule.exposed,
        "max_age_s": rule.max_age_s,
    })
}

/// `https://app.example.com: GET, HEAD; headers authorization; shows etag`
fn describe(rule: &CorsRule) -> String {
    let mut text = format!("{}: {}", rule.origins.join(", "), rule.methods.join(", "));
    for (words, names) in [("headers", &rule.headers), ("shows", &rule.exposed)] {
        if !names.is_empty() {
            text += &format!("; {words} {}", names.join(", "));
        }
    }
    format::printable(&text)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: CorsArgs,
    }

    /// What the bucket has after this command, if it had the rules `one` and `two`.
    fn after(line: &str) -> Option<Vec<(String, String)>> {
        let args = Line::try_parse_from(line.split(' ')).ok()?.args;
        let rule = |id: &str| CorsRule { id: id.into(), ..Default::default() };
        let rules = args.changed(vec![rule("one"), rule("two")]).ok()??;
        Some(rules.iter().map(|rule| (rule.id.clone(), describe(rule))).collect())
    }

    #[test]
    fn origins_are_stored_as_browsers_send_them() {
        for typed in ["https://app.example.com/", "HTTPS://App.example.com:443/"] {
            let rules = after(&format!("cors photos --set new --origin {typed}")).unwrap();
            assert_eq!(rules[2].1, "https://app.example.com: GET, HEAD");
        }
    }

    #[test]
    fn a_rule_that_is_set_again_keeps_its_place() {
        let ids =
            |line: &str| after(line).map(|rules| rules.into_iter().map(|(id, _)| id).collect::<Vec<_>>());
        let set = after("cors photos --set one --origin https://a.example --method put --header *").unwrap();
        assert_eq!(set[0], ("one".into(), "https://a.example: PUT; headers *".into()));
        assert_eq!(set[1].0, "two");
        assert_eq!(ids("cors photos --set new --origin *").unwrap(), ["one", "two", "new"]);
        assert_eq!(after("cors photos --set new --origin *").unwrap()[2].1, "*: GET, HEAD");
        assert_eq!(ids("cors photos --remove one").unwrap(), ["two"]);
        assert_eq!(ids("cors photos --clear"), Some(Vec::new()));
        assert_eq!(ids("cors photos --set= --origin *"), None);
        for refused in
            ["photos --set new", "photos --remove three", "photos --origin *", "photos --clear --remove one"]
        {
            assert_eq!(after(&format!("cors {refused}")), None, "{refused}");
        }
    }
}
