//! Ann shares her bucket with Bob. He can undo changes without destroying anything, and the links to a folder go when it moves.

use std::path::PathBuf;
use std::process::{Command, Output};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, checked};
use crate::{curl, stranger};

pub const EDIT_LEVEL: Scenario = Scenario {
    name: "edit-level",
    about: "A group, an API key and an S3 key with the access level `edit` see and restore versions, and cannot purge them.",
    run: edit_level,
    ..Scenario::DEFAULT
};

pub const FOLDER_LINKS: Scenario = Scenario {
    name: "folder-links",
    about: "`mv -r` ends the share links and grants of a folder, so they do not give a new folder of that name. `rm -r` ends \
            them too. Those that stay are named, and `mv -r` does not share a folder by them unasked.",
    run: folder_links,
    ..Scenario::DEFAULT
};

fn start() -> Result<Cluster> {
    Cluster::start(&ClusterOptions::default().metadata(1).chunk_servers(1).gateways(1))
}

fn edit_level(_: &Context) -> Result<()> {
    let cluster = start()?;
    let (ann, bob) = (User::add(&cluster, "ann")?, User::add(&cluster, "bob")?);
    ann.run("bucket create team --versioning on")?;
    cluster.dfsctl(["group", "add", "editors"])?;
    cluster.dfsctl(["group", "join", "editors", "bob"])?;
    let rest = format!("https://{}/buckets/team/permissions", cluster.process("m1")?.addresses["api"]);
    let (bearer, body) =
        (format!("authorization: Bearer {}", cluster.admin_key()?), r#"{"with":"editors","access":"edit"}"#);
    stranger::get(&cluster, &rest, &["-H", &bearer, "-X", "PUT", "--json", body])?;
    let shown = ann.json("bucket show team")?;
    ensure!(shown["permissions"][0]["access"] == "edit", "{shown}");

    let first = ann.put("team/plan", "first")?;
    ann.put("team/plan", "second")?;
    for editor in [&bob, &ann.key("editor", "--edit")?] {
        editor.run("rm dfs://team/plan")?;
        editor.run("restore dfs://team/plan")?;
        ensure!(editor.run(&format!("cat --version {first} dfs://team/plan"))? == "first");
        for purge in ["--purge", "-r --purge", &format!("--version {first}")] {
            let output = editor.output(&format!("rm {purge} dfs://team/plan"))?;
            ensure!(
                !output.status.success() && said(&output).contains("may not purge"),
                "{purge}: {output:?}"
            );
        }
    }

    let key = ann.json("s3key create editor --edit --env")?;
    let mut variables = cluster.s3_variables()?;
    for (variable, field) in [("AWS_ACCESS_KEY_ID", "access_key"), ("AWS_SECRET_ACCESS_KEY", "secret_key")] {
        variables.insert(variable.to_owned(), key[field].as_str().context(field)?.to_owned());
    }
    let s3 = |path: &str, args: &[&str]| {
        Command::new("curl").args(curl::signed_s3(&variables, path)).args(args).output()
    };
    let version = format!("/team/plan?versionId={first}");
    let listed = String::from_utf8(checked("listing versions", s3("/team?versions=", &[])?)?)?;
    ensure!(listed.contains(&format!("<VersionId>{first}<")), "{listed}");
    checked("restoring", s3("/team/plan", &["-X", "PUT", "-H", &format!("x-amz-copy-source: {version}")])?)?;
    ensure!(ann.run("cat dfs://team/plan")? == "first");
    for path in [version.clone(), format!("/team/plan?tagging=&versionId={first}")] {
        let refused = s3(&path, &["-X", "DELETE"])?;
        ensure!(said(&refused).contains("403"), "{path}: {refused:?}");
    }
    ensure!(checked("reading the version", s3(&version, &[])?)? == b"first");
    Ok(())
}

fn folder_links(_: &Context) -> Result<()> {
    let cluster = start()?;
    let (ann, bob) = (User::add(&cluster, "ann")?, User::add(&cluster, "bob")?);
    ann.run("bucket create team")?;
    ann.run("bucket create archive")?;
    ann.run("bucket share team bob --read")?;
    let opens = |urls: &[String]| -> Result<Vec<bool>> {
        urls.iter().map(|url| Ok(stranger::status(&cluster, url, &[])? == 200)).collect()
    };
    // Ann's link, Bob's to a folder below it, and one to a neighbour whose name begins alike.
    let share = || -> Result<[String; 3]> {
        ann.put("team/Reports/2026/a", "shared")?;
        ann.put("team/Reports2/a", "shared")?;
        Ok([
            format!("{}/2026/a", ann.run("share dfs://team/Reports/")?.trim()),
            format!("{}/a", bob.run("share dfs://team/Reports/2026/")?.trim()),
            format!("{}/a", bob.run("share dfs://team/Reports2/")?.trim()),
        ])
    };

    let writer = ann.key("writer", "--write")?;
    for (mover, to) in [(&ann, "team/Old"), (&writer, "archive/Reports")] {
        let urls = share()?;
        let moved = mover.output(&format!("mv -r dfs://team/Reports dfs://{to}"))?;
        ann.put("team/Reports/2026/a", "private")?;
        ensure!(opens(&urls)? == [false, false, true], "an old link gives the new folder: {moved:?}");
        let ended = said(&moved).matches("ended the share link").count();
        ensure!(moved.status.success() && ended == 2, "{moved:?}");
    }

    let urls = share()?;
    ensure!(!ann.output("mv -r -T --no-clobber dfs://team/Reports dfs://team/Old")?.status.success());
    ensure!(opens(&urls)? == [true; 3], "a move that was refused has ended links");
    let planned = ann.json("rm -r --dry-run dfs://team/Reports")?;
    ensure!(planned["ended_links"].as_array().map(Vec::len) == Some(2), "{planned}");
    let removed = said(&writer.output("rm -r --keep-shared dfs://team/Reports")?);
    for text in ["of ann to dfs://team/Reports/ stays", "of bob to dfs://team/Reports/2026/ stays"] {
        ensure!(removed.contains(text) && !removed.contains("Reports2"), "{removed}");
    }
    ann.put("team/Reports/2026/a", "again")?;
    ensure!(opens(&urls)? == [true; 3]);

    // A reader can end only his own, and is told so.
    ensure!(!bob.output("share rm -r dfs://team/Reports/")?.status.success());
    ensure!(opens(&urls)? == [true, false, true]);
    ensure!(removed.contains("`dfsctl share rm -r dfs://team/Reports/`"), "{removed}");
    writer.run("share rm -r dfs://team/Reports/")?;
    ensure!(opens(&urls)? == [false, false, true]);

    let urls = share()?;
    let removed = said(&writer.output("rm -r dfs://team/Reports")?);
    ann.put("team/Reports/2026/a", "private")?;
    ensure!(opens(&urls)? == [false, false, true], "{removed}");
    ensure!(removed.matches("ended the share link").count() == 2, "{removed}");
    stale_grants(&cluster, &ann, &bob)
}

/// `rm -r` left the grants of a folder, and a private folder that `mv -r` gave its name became shared.
fn stale_grants(cluster: &Cluster, ann: &User<'_>, bob: &User<'_>) -> Result<()> {
    cluster.raise_feature_level()?;
    let share = || {
        ann.put("archive/Plans/a", "shared")?;
        ann.run("share grant dfs://archive/Plans/ bob --read")
    };
    let bob_reads = || anyhow::Ok(bob.output("cat dfs://archive/Plans/a")?.status.success());
    share()?;
    ann.run("rm -r --dry-run dfs://archive/Plans")?;
    ensure!(bob_reads()?, "a dry run has ended a grant");
    ann.run("rm -r --keep-shared dfs://archive/Plans")?;
    ann.put("archive/Plans/a", "again")?;
    ensure!(bob_reads()?, "--keep-shared has ended a grant");
    ann.run("share --upload dfs://archive/Plans/")?;
    let removed = ann.json("rm -r dfs://archive/Plans")?;
    ensure!(removed["ended_grants"][0]["name"] == "bob", "{removed}");
    ensure!(removed["ended_links"].as_array().map(Vec::len) == Some(1), "{removed}");
    ann.put("archive/Plans/a", "private")?;
    ensure!(!bob_reads()?, "an old grant gives the new folder");

    // A grant is left on a name without a folder. One move is atomic, and the other is not.
    share()?;
    // Bob reads the bucket `team` already, so he is no new reader of its files.
    for (from, named) in [
        ("archive/Secret", "the user bob, by their access to dfs://archive/Plans/"),
        ("team/Secret", "the grant of dfs://archive/Plans/ to bob"),
    ] {
        ann.run("rm -r --keep-shared dfs://archive/Plans")?;
        ann.put(&format!("{from}/a"), "private")?;
        let refused = ann.output(&format!("mv -r dfs://{from} dfs://archive/Plans"))?;
        let is_named = said(&refused).contains(named);
        ensure!(!refused.status.success() && is_named && !bob_reads()?, "{refused:?}");
        ann.run(&format!("mv -r --allow-shared dfs://{from} dfs://archive/Plans"))?;
        ensure!(bob_reads()?);
    }

    std::fs::create_dir(cluster.scratch().join("local"))?;
    std::fs::write(cluster.scratch().join("local/other"), "other")?;
    let synced = ann.json("sync --delete --force local dfs://archive/")?;
    ensure!(synced["ended_grants"][0]["name"] == "bob", "{synced}");
    ann.put("archive/Plans/a", "private")?;
    ensure!(!bob_reads()?, "a grant has outlived the folder that sync deleted");
    share()?;

    // A bucket stays when it is emptied, and so does a link to all of it.
    ann.run("share dfs://archive/")?;
    let removed = ann.json("rm -r dfs://archive/")?;
    let counts =
        ["ended_grants", "ended_links", "kept_links"].map(|field| removed[field].as_array().map(Vec::len));
    ensure!(counts == [Some(1), Some(0), Some(1)], "{removed}");
    Ok(())
}

fn said(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Runs dfsctl with one API key, in the scenario's folder.
struct User<'c> {
    cluster: &'c Cluster,
    config: PathBuf,
}

impl<'c> User<'c> {
    fn add(cluster: &'c Cluster, name: &str) -> Result<Self> {
        let key = cluster.scratch().join(format!("{name}.key")).display().to_string();
        cluster.dfsctl(["user", "add", name, "--key-file", &key])?;
        Self::with_key(cluster, name)
    }

    /// The same user with a restricted key.
    fn key(&self, label: &str, level: &str) -> Result<Self> {
        self.run(&format!("apikey create {label} {level} --key-file {label}.key"))?;
        Self::with_key(self.cluster, label)
    }

    fn with_key(cluster: &'c Cluster, name: &str) -> Result<Self> {
        let config = cluster.scratch().join(format!("{name}.toml"));
        std::fs::write(&config, cluster.config_of_user(&config.with_extension("key"))?)?;
        Ok(Self { cluster, config })
    }

    fn output(&self, line: &str) -> Result<Output> {
        let mut command = self.cluster.command(line.split(' '));
        Ok(command.env("DFSCTL_CONFIG", &self.config).current_dir(self.cluster.scratch()).output()?)
    }

    fn run(&self, line: &str) -> Result<String> {
        Ok(String::from_utf8(checked(line, self.output(line)?)?)?)
    }

    fn json(&self, line: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.run(&format!("{line} --output json"))?)?)
    }

    /// Returns the version.
    fn put(&self, path: &str, content: &str) -> Result<u64> {
        std::fs::write(self.cluster.scratch().join("content"), content)?;
        self.json(&format!("put content dfs://{path}"))?["version"].as_u64().context("a version")
    }
}
