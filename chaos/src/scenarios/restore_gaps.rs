//! `dfsctl restore` where versions came by a rename, or are missing in a history.

use std::path::Path;

use anyhow::{Result, ensure};
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions};
use crate::faults::needs;
use crate::scenario::Need;
use crate::shell::Shell;

pub const RESTORE_GAPS: Scenario = Scenario {
    name: "restore-gaps",
    about: "A version that arrives by a rename has the time of the rename. A restore names each file whose version is gone, and \
            installs no older one. Neither a restore nor emptying the trash takes a renamed file or its versions.",
    run,
    ..Scenario::DEFAULT
};

pub const RESTORE_UPGRADE: Scenario = Scenario {
    name: "restore-upgrade",
    about: "Files that a former release has renamed outlast a restore and emptying the trash, before and after the feature \
            level is raised.",
    run: upgrade,
    needs: &[Need::FormerPrograms],
    ..Scenario::DEFAULT
};

/// Its name, the options of its bucket, and its steps. `mark` notes the restore point, `A=x` puts, and `A?x` checks content.
/// `!WORDS` and `+ACTIONS` restore the bucket and check how it fails, or what it does. `@` stands for the bucket.
type Case = (&'static str, &'static str, &'static [&'static str]);

const TRASH: &str = "--keep 1d";
const VERSIONS: &str = "--versioning on";
const CASES: &[Case] = &[
    (
        "onto",
        TRASH,
        &[
            "final=old",
            "draft=new",
            "mark",
            "mv @draft @final",
            "!draft: its version",
            "!final: it came",
            "final?new",
        ],
    ),
    ("onto-edited", TRASH, &["a=old", "b=new", "mark", "mv @b @a", "a=later", "!b: its version", "a?old"]),
    ("onto-trash", TRASH, &["a=old", "rm @a", "b=new", "mark", "mv @b @a", "!a: it came", "a?new"]),
    ("onto-suspended", VERSIONS, &[SUSPENDED, "b=1", "mark", "mv @b @a", "!a: it came", "a?1"]),
    (
        "onto-trash-put",
        TRASH,
        &["a=old", "rm @a", "b=new", "mark", "mv @b @a", "a=later", "!a: it came", "a?later"],
    ),
    ("new-and-moved", TRASH, &["mark", "tmp=1", "mv @tmp @a", "+deleted a"]),
    // The first rename meets deleted names, so its versions share a number. The second one numbers them anew.
    (
        "renumbered",
        TRASH,
        &[
            "q/a=0",
            "rm @q/a",
            "p/a=1",
            "mv -r -T @p/ @q/",
            "mark",
            "mv -r -T @q/ @r/",
            "r/a=2",
            "!q/a: its version",
            "r/a?1",
        ],
    ),
    ("onto-versions", VERSIONS, &["a=old", "b=new", "mark", "mv @b @a", "+restored a,restored b", "a?old"]),
    ("swap", TRASH, &["a=old", "b=new", "mark", "mv @a @c", "mv @b @a", "!a: its version", "a?new", "c?old"]),
    ("moved", TRASH, &["a=1", "a=2", "mark", "mv @a @b", "!a: its version", "b?2"]),
    ("moved-back", TRASH, &["a=1", "mark", "a=2", "mv @a @b", "mv @b @a", "+restored a", "a?1"]),
    ("away", TRASH, &["a=1", "a=2", "b=x", "mark", "mv @a @b", "a=3", "!a: its version", "a?3", "b?2"]),
    ("keep-0", TRASH, &["a=1", "a=2", "bucket set $ --keep 0", "mark", "a=3", "!no longer kept", "a?3"]),
    ("before-gap", TRASH, &["a=1", "mark", "a=2", "bucket set $ --keep 0", "a=3", "+restored a", "a?1"]),
    ("dropped", VERSIONS, &["a=1", "a=2", "note a", "mark", "a=3", "drop a", "!no longer kept", "a?3"]),
    ("back", VERSIONS, &["a=1", "a=2", "note a", "mark", "drop a", "!no longer kept"]),
    ("purged", TRASH, &["a=1", "mark", "a=2", "rm --purge @a", "!a: its version"]),
    ("put-again", "--keep 0", &["a=1", "mark", "rm @a", "a=2", "!a: its version", "a?2"]),
    ("between", TRASH, &["a=1", "rm @a", "mark", "a=2", "+deleted a"]),
    ("temporary", TRASH, &["a=1", "mark", "tmp=2", "mv @tmp @a", "+restored a", "a?1"]),
];

const SUSPENDED: &str = "bucket set $ --versioning suspended";
const EMPTY: &str = "rm -r --purge --only-deleted @";
/// `|` ends the steps on the former servers, and then those below the newest feature level.
const UPGRADE_CASES: &[Case] = &[
    (
        "reused",
        VERSIONS,
        &["a=1", "mark", "mv @a @b", "a=2", "rm @a", "|", "|", EMPTY, "+restored a,deleted b", "a?1"],
    ),
    ("moved", VERSIONS, &["a=1", "mark", "mv @a @b", "|", EMPTY, "|", EMPTY, "+restored a,deleted b", "a?1"]),
    (
        "arrived",
        VERSIONS,
        &[SUSPENDED, "a=1", "mark", "mv @a @b", "b=2", "|", "!b: it came", "|", "!b: it came", "b?2"],
    ),
    ("written", TRASH, &["a=1", "mark", "a=2", "b=3", "|", "|", "+restored a,deleted b", "a?1"]),
];
/// Level 11 does not record where the content of `b` came from, so a restore must spare it.
const KEPT_AT_11: Case = (
    "kept",
    TRASH,
    &["a=1", "mark", "a=2", "b=3", "mv @a @b", "|", "|", "a=4", "rm @a", EMPTY, "!b: it came", "a?1"],
);
const KEPT: Case = (
    "kept",
    TRASH,
    &[
        "a=1",
        "mark",
        "a=2",
        "b=3",
        "mv @a @b",
        "|",
        "|",
        "a=4",
        "rm @a",
        EMPTY,
        "+restored a,deleted b",
        "a?1",
    ],
);

fn upgrade(_: &Context) -> Result<()> {
    let Some(former) = std::env::var_os(needs::FORMER_PROGRAMS) else {
        return needs::missing("it needs the programs of a former release, which `make test-upgrade` builds");
    };
    let shell = Shell(Cluster::prepare(&ClusterOptions::default())?);
    shell.0.up_with(&Path::new(&former).canonicalize()?)?;
    let level = shell.json("cluster feature-level")?["feature_level"].as_u64();
    if level < Some(11) {
        println!("  that release records no renames");
        return Ok(());
    }
    let cases = [UPGRADE_CASES, &[if level == Some(11) { KEPT_AT_11 } else { KEPT }]].concat();
    let mut restores = vec![String::new(); cases.len()];
    for phase in 0..3 {
        match phase {
            0 => {}
            1 => shell.text("dev down").and_then(|_| shell.0.up_again())?,
            _ => shell.0.raise_feature_level()?,
        }
        for ((name, options, steps), restore) in cases.iter().zip(&mut restores) {
            if phase == 0 {
                shell.text(&format!("bucket create {name} {options}"))?;
            }
            let steps = steps.split(|step| *step == "|").nth(phase).unwrap_or_default();
            take_steps(&shell, name, steps, restore).map_err(|error| error.context(*name))?;
        }
    }
    Ok(())
}

fn run(_: &Context) -> Result<()> {
    let shell = Shell::start()?;
    let mut results: Vec<_> = CASES.iter().map(|case| (case.0, play(&shell, case))).collect();
    results.push(("undelete", undelete(&shell)));
    results.push(("times", times(&shell)));
    results.push(("emptied", emptied(&shell)));
    let failed: Vec<_> = results
        .iter()
        .filter_map(|(name, result)| Some(format!("{name}: {:#}", result.as_ref().err()?)))
        .collect();
    ensure!(failed.is_empty(), "{}", failed.join("\n"));
    Ok(())
}

fn play(shell: &Shell, (name, options, steps): &Case) -> Result<()> {
    shell.text(&format!("bucket create {name} {options}"))?;
    take_steps(shell, name, steps, &mut String::new())
}

/// `restore` is the command that goes back to the mark.
fn take_steps(shell: &Shell, name: &str, steps: &[&str], restore: &mut String) -> Result<()> {
    let (bucket, mut noted) = (format!("dfs://{name}/"), String::new());
    for step in steps {
        if *step == "mark" {
            *restore = format!("restore -r {bucket} --delete --as-of {}", shell.moment()?);
        } else if let Some(words) = step.strip_prefix('!') {
            let output = shell.run(restore)?;
            let said = String::from_utf8_lossy(&output.stderr);
            ensure!(!output.status.success() && said.contains(words), "{}: {said}", output.status);
        } else if let Some(actions) = step.strip_prefix('+') {
            shell.does(restore, &actions.split(',').collect::<Vec<_>>())?;
        } else if let Some(key) = step.strip_prefix("note ") {
            noted = shell.json(&format!("stat {bucket}{key}"))?["version"].to_string().replace('"', "");
        } else if let Some(key) = step.strip_prefix("drop ") {
            shell.text(&format!("rm --version {noted} {bucket}{key}"))?;
        } else if let Some((key, content)) = step.split_once('=') {
            shell.write("file", content)?;
            shell.text(&format!("put file {bucket}{key}"))?;
        } else if let Some((key, content)) = step.split_once('?') {
            shell.has(&format!("{bucket}{key}"), content)?;
        } else {
            shell.text(&step.replace('@', &bucket).replace('$', name))?;
        }
    }
    Ok(())
}

fn undelete(shell: &Shell) -> Result<()> {
    play(shell, &("undelete", TRASH, &["a=1", "a=2", "bucket set $ --keep 0", "rm @a"]))?;
    shell.fails("restore dfs://undelete/a", 3, "no longer kept")?;
    shell.does("restore dfs://undelete/a --allow-gaps", &["restored a"])?;
    shell.has("dfs://undelete/a", "1")
}

/// A name is moved away and used again, with more versions than one command drops.
fn emptied(shell: &Shell) -> Result<()> {
    play(shell, &("emptied", VERSIONS, &["a=1", "a=2", "b=3", "mv @a @c", "mv @b @d"]))?;
    let (empty, runtime) = ("rm -r --purge --only-deleted dfs://emptied/", tokio::runtime::Runtime::new()?);
    let client = runtime.block_on(dfs_client::Client::connect(shell.0.config()?))?;
    for _ in 0..=MAX_CHUNKS_PER_BACKGROUND_COMMAND {
        runtime.block_on(client.copy("/emptied/d", "/emptied/a", Default::default()))?;
    }
    shell.text("rm dfs://emptied/a")?;
    shell.fails("rm --purge --only-deleted dfs://emptied/b", 4, "it was moved")?;
    for purged in [1, 0] {
        let report = shell.json(empty)?;
        ensure!(report["files"].as_array().is_some_and(|files| files.len() == purged), "{report}");
    }
    for (path, kept) in [("/emptied/a", 2), ("/emptied/b", 1)] {
        let versions = runtime.block_on(client.versions(path, ""))?.versions;
        ensure!(versions.iter().filter(|version| !version.deleted).count() == kept, "{versions:?}");
    }
    // As a script does that removes a bucket.
    ["rm -r dfs://emptied/", empty, "bucket rm emptied"]
        .into_iter()
        .try_for_each(|line| shell.text(line).map(drop))
}

/// These times are `Last-Modified`.
fn times(shell: &Shell) -> Result<()> {
    play(shell, &("times", TRASH, &["a=1", "b=2", "taken=3"]))?;
    tokio::runtime::Runtime::new()?.block_on(async {
        let client = dfs_client::Client::connect(shell.0.config()?).await?;
        let before = client.stat("/times/taken").await?.last_modified_ms();
        for (from, to) in [("/times/a", "/times/taken"), ("/times/b", "/times/free")] {
            let renamed = client.rename(from, to, Default::default()).await?.last_modified_ms();
            ensure!(renamed >= before, "{to} is {} ms older than a put before its rename", before - renamed);
        }
        Ok(())
    })
}
