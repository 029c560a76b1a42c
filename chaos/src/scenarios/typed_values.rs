//! Values and files that once were refused, or silently read otherwise than they were meant.

use std::fs;

use anyhow::{Result, ensure};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions};

pub const TYPED_VALUES: Scenario = Scenario {
    name: "typed-values",
    about: "Counts, dates, durations and exclude files work as people write them. What may be meant otherwise gets a warning, \
            or is refused where it can destroy, and a policy that protects nothing is refused.",
    run,
    ..Scenario::DEFAULT
};

/// A command line, in which `_` is a space within a value; whether it succeeds; and a part of what it prints.
const STEPS: &[(&str, bool, &str)] = &[
    ("bucket create typed", true, ""),
    ("bucket set typed --keep 1.5d", true, "1 day 12 hours"),
    ("bucket set typed --keep 30d", true, "30 days"),
    ("bucket set typed --keep 6m", false, "6 minutes, not months"),
    ("bucket set typed --trash-retention 2w", true, "2 weeks"),
    ("bucket set typed --trash-retention 3", false, "3 means 3 seconds"),
    ("bucket lifecycle typed --set old --past 9 --keep-versions 3", true, "the newest 3"),
    ("bucket lifecycle typed --set old --past 9 --keep 4", true, "the newest 4"),
    ("bucket set typed --keep 30 -q", false, "30 means 30 seconds"),
    ("bucket set typed --keep 6m -q", false, "6 minutes, not months"),
    ("bucket set typed --keep-versions 3", false, "dfsctl bucket lifecycle"),
    ("bucket lifecycle typed --set old --past 9 --keep-versions 101", false, "at most 100"),
    ("status", true, "leader"),
    ("status typed", false, "`dfsctl stat` a file"),
    ("rm dfs://typed", false, "names a bucket"),
    ("mv dfs://typed dfs://other", false, "names a bucket"),
    ("bucket lifecycle typed --set all --prefix= --files 30", false, "whole bucket"),
    ("quota set --bucket typed --files 10k", true, "10000"),
    ("apikey create ci --expires 2035-03-01_12:00:01_UTC", true, "2035-03-01T12:0"),
    ("apikey create late --expires 2020-03-01", false, "has passed"),
    ("sync tree dfs://typed/ --exclude-from cr.txt", true, ""),
    ("stat dfs://typed/kept", true, "kept"),
    ("stat dfs://typed/secret.env", false, "secret.env"),
    ("sync tree dfs://typed/ --exclude-from nul.txt", false, "NUL"),
    ("share dfs://typed/kept --expires 2035-03-01 --gateway https://files.example", true, "read as UTC"),
    (
        "restore -r dfs://typed/ --as-of 2020-12-31_17:40 --dry-run --allow-gaps",
        true,
        "UTC: 2020-12-31T17:40:00Z",
    ),
    ("restore -r dfs://typed/ --as-of 2020-12-31_17:40 --delete", false, "no time zone"),
    ("bucket lifecycle typed --set big --larger-than 100 --files 30", false, "100M"),
    ("rm dfs://typed/kept --context=", false, "--context is empty"),
    ("stat dfs://typed/kept", true, "kept"),
    ("audit search --since 2020-12-31_17:40_UTC", true, ""),
    ("bucket policy typed --set bucket.json", false, "arn:aws:s3:::typed/*"),
    ("bucket policy typed --set files.json", true, "typed/*"),
    ("rm dfs://typed/kept", false, "forbids s3:DeleteObject"),
];

fn run(_: &Context) -> Result<()> {
    let cluster = Cluster::start(&ClusterOptions::default().metadata(1))?;
    let folder = cluster.scratch();
    let policy = r#"{"Statement": {"Effect": "Deny", "Principal": "*", "Action": "s3:DeleteObject",
        "Resource": "arn:aws:s3:::typed/*"}}"#;
    fs::create_dir(folder.join("tree"))?;
    for (name, content) in [
        ("tree/kept", "a"),
        ("tree/secret.env", "b"),
        ("cr.txt", "# private\r*.tmp\r*.env\r"),
        ("nul.txt", "*.tmp\0*.env\0"),
        ("files.json", policy),
        ("bucket.json", &policy.replace("/*", "")),
    ] {
        fs::write(folder.join(name), content)?;
    }
    let mut failures = Vec::new();
    for (line, succeeds, part) in STEPS {
        let words: Vec<String> = line.split(' ').map(|word| word.replace('_', " ")).collect();
        let output = cluster.command(&words).current_dir(&folder).output()?;
        let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
        if output.status.success() != *succeeds || !printed.contains(part) {
            failures.push(format!("{line}: {}, expected {part:?} in: {printed}", output.status));
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}
