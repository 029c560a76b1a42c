//! A script that ran `rm` or `mv` on many buckets logged refusals such as "the current version is 7", which named none of them.

use std::fs;

use anyhow::{Result, ensure};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, checked};

pub const NAMED_REFUSALS: Scenario = Scenario {
    name: "named-refusals",
    about: "Every refusal of `dfsctl rm` and `dfsctl mv` names the bucket, and keeps its exit code.",
    run,
    ..Scenario::DEFAULT
};

const BUCKETS: [&str; 7] = ["plain", "shown", "unshared", "guarded", "vault", "crowded", "anns"];

const SETUP: &[&str] = &[
    "bucket set vault --lock governance=1d",
    "put a dfs://vault/locked",
    "put a dfs://plain/gone",
    "rm dfs://plain/gone",
    "user add ann --key-file ann.key",
    "user add reader --role readonly --key-file reader.key",
    "apikey create limited --bucket plain --read --key-file limited.key",
    "bucket share shown ann --read",
    "bucket share plain ann --write",
    "bucket share plain reader --write",
    "bucket set anns --owner ann",
    "bucket policy guarded --set deny.json",
    "quota set --bucket crowded --files 1",
    "quota set --user ann --files 1",
];

/// Who runs it, the command line, its exit code, and the bucket that refuses. `#` is the version of `dfs://vault/locked`.
const REFUSED: &[(&str, &str, i32, &str)] = &[
    ("admin", "rm dfs://nowhere/a", 3, "nowhere"),
    ("admin", "rm -r dfs://nowhere/", 3, "nowhere"),
    ("admin", "rm dfs://plain/none", 3, "plain"),
    ("admin", "rm dfs://plain/gone", 3, "plain"),
    ("admin", "rm --dry-run dfs://plain/gone", 3, "plain"),
    ("admin", "rm dfs://plain/d", 3, "plain"),
    ("admin", "rm dfs://plain/d/", 2, "plain"),
    ("admin", "rm -r dfs://plain/none/", 3, "plain"),
    ("admin", "rm --version 1 dfs://plain/a", 3, "plain"),
    ("admin", "rm --if-version 1 dfs://plain/a", 4, "plain"),
    ("admin", "rm --if-version 1 --dry-run dfs://plain/a", 4, "plain"),
    ("admin", "rm --purge --only-deleted dfs://plain/a", 4, "plain"),
    ("admin", "rm --version # dfs://vault/locked", 5, "vault"),
    ("admin", "rm --purge dfs://vault/locked", 5, "vault"),
    ("admin", "rm dfs://guarded/a", 5, "guarded"),
    ("admin", "rm -r dfs://guarded/d", 5, "guarded"),
    ("admin", "rm -r s3://plain/d", 2, "plain"),
    ("ann", "rm dfs://shown/a", 5, "shown"),
    ("ann", "rm -r dfs://shown/d", 5, "shown"),
    ("ann", "rm -r dfs://shown/", 5, "shown"),
    ("ann", "rm -r --purge dfs://shown/d", 5, "shown"),
    ("ann", "rm --purge dfs://plain/a", 5, "plain"),
    ("ann", "rm dfs://unshared/a", 3, "unshared"),
    ("ann", "rm -r dfs://unshared/d/", 3, "unshared"),
    ("reader", "rm dfs://plain/a", 5, "plain"),
    ("limited", "rm dfs://plain/a", 5, "plain"),
    ("limited", "rm dfs://shown/a", 3, "shown"),
    ("admin", "mv dfs://nowhere/a dfs://plain/new", 3, "nowhere"),
    ("admin", "mv dfs://plain/a dfs://nowhere/a", 3, "nowhere"),
    ("admin", "mv -r dfs://plain/d dfs://nowhere/d", 3, "nowhere"),
    ("admin", "mv dfs://plain/none dfs://plain/new", 3, "plain"),
    ("admin", "mv dfs://plain/gone dfs://plain/new", 3, "plain"),
    ("admin", "mv dfs://plain/gone dfs://shown/new", 3, "plain"),
    ("admin", "mv -n dfs://plain/a dfs://plain/d/a", 4, "plain"),
    ("admin", "mv -n dfs://plain/a dfs://shown/a", 4, "shown"),
    ("admin", "mv -n -r -T dfs://plain/d dfs://shown/d", 4, "shown"),
    ("admin", "mv --if-version 1 dfs://plain/a dfs://plain/new", 4, "plain"),
    ("admin", "mv --keep-links dfs://plain/a dfs://shown/new", 2, "shown"),
    ("admin", "mv dfs://plain/a s3://shown/new", 2, "shown"),
    ("admin", "mv dfs://guarded/a dfs://guarded/new", 5, "guarded"),
    ("admin", "mv -r dfs://guarded/d dfs://guarded/new", 5, "guarded"),
    ("admin", "mv dfs://plain/a dfs://crowded/new", 5, "crowded"),
    ("admin", "mv -r dfs://plain/d dfs://crowded/new", 5, "crowded"),
    ("ann", "mv dfs://shown/a dfs://shown/new", 5, "shown"),
    ("ann", "mv dfs://plain/a dfs://shown/new", 5, "shown"),
    ("ann", "mv -r dfs://plain/d dfs://shown/new", 5, "shown"),
    ("ann", "mv --allow-shared dfs://shown/a dfs://plain/new", 5, "shown"),
    ("ann", "mv dfs://plain/a dfs://anns/new", 5, "anns"),
    ("ann", "mv -r dfs://plain/d dfs://anns/new", 5, "anns"),
    ("ann", "mv -r dfs://unshared/d dfs://plain/e", 3, "unshared"),
    ("reader", "mv dfs://plain/a dfs://plain/other", 5, "plain"),
    ("limited", "mv dfs://plain/a dfs://plain/other", 5, "plain"),
];

fn run(_: &Context) -> Result<()> {
    let cluster = Cluster::start(&ClusterOptions::default().metadata(1).chunk_servers(1))?;
    let folder = cluster.scratch();
    fs::write(folder.join("a"), "a")?;
    let policy = r#"{"Statement": {"Effect": "Deny", "Principal": "*", "Action": "s3:DeleteObject",
        "Resource": "arn:aws:s3:::guarded/*"}}"#;
    fs::write(folder.join("deny.json"), policy)?;
    let filling = BUCKETS.iter().flat_map(|name| {
        [format!("bucket create {name}"), format!("put a dfs://{name}/a"), format!("put a dfs://{name}/d/a")]
    });
    for line in filling.chain(SETUP.iter().map(ToString::to_string)) {
        checked(&line, cluster.command(line.split(' ')).current_dir(&folder).output()?)?;
    }
    let version = cluster.json(["stat", "dfs://vault/locked"])?["version"].to_string();
    let mut failures = Vec::new();
    for (user, line, code, bucket) in REFUSED {
        let mut command = cluster.command(line.replace('#', &version).split(' '));
        if *user != "admin" {
            let config = folder.join("user.toml");
            fs::write(&config, cluster.config_of_user(&folder.join(format!("{user}.key")))?)?;
            command.env("DFSCTL_CONFIG", config);
        }
        let output = command.output()?;
        let said = String::from_utf8(output.stderr)?;
        // A hint or a warning does not count.
        let is_named = said.lines().any(|line| line.starts_with("dfsctl: ") && line.contains(bucket));
        if output.status.code() != Some(*code) || !is_named {
            failures.push(format!("{user}: {line}: {}, expected {code} and {bucket}: {said}", output.status));
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}
