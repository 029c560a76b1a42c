//! `dfsctl cp -r --as-of` against a model: random changes, and then a clone of each moment between them.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::{Context, Scenario, amount};
use crate::content;
use crate::scrape::Scrape;
use crate::shell::Shell;

pub const CLONE_AS_OF: Scenario = Scenario {
    name: "clone-as-of",
    about: "After random puts, deletes and renames, cp -r --as-of gives each file its content and name of that moment or names \
            it, adds no other, and moves no content.",
    run,
    ..Scenario::DEFAULT
};

/// The content of each key.
type Files = BTreeMap<String, String>;

fn run(context: &Context) -> Result<()> {
    let shell = Shell::start()?;
    for (bucket, options) in
        [("trash", "--keep 1d"), ("versions", "--versioning on"), ("nothing", "--keep 0")]
    {
        shell.text(&format!("bucket create {bucket} {options}"))?;
        random(&shell, context.seed, bucket).context(bucket)?;
    }
    renamed_folder_of_coded_files(&shell, context.seed)?;
    renumbered_version(&shell)?;
    an_editor(&shell)
}

fn random(shell: &Shell, seed: u64, bucket: &str) -> Result<()> {
    let (mut files, mut moments) = (Files::new(), Vec::new());
    for step in 0..amount("CHAOS_CLONE_STEPS", 40, 400) {
        let draw = |what: &str, bound: usize| {
            content::number(seed, &format!("{bucket} {step} {what}"), bound as u64) as usize
        };
        let key = ["d/a", "d/b", "d/c", "d/sub/a", "d/sub/b", "other/a"][draw("key", 6)].to_owned();
        let existing = files.keys().nth(draw("existing", files.len().max(1))).cloned();
        match (draw("action", 5), existing) {
            (0, Some(gone)) => {
                shell.text(&format!("rm dfs://{bucket}/{gone}"))?;
                files.remove(&gone);
            }
            (3, _) if draw("folder", 2) == 0 && files.keys().any(|key| key.starts_with("other/")) => {
                if files.keys().any(|key| key.starts_with("d/sub/")) {
                    shell.text(&format!("rm -r dfs://{bucket}/d/sub"))?;
                    files.retain(|key, _| !key.starts_with("d/sub/"));
                }
                shell.text(&format!("mv -r -T dfs://{bucket}/other dfs://{bucket}/d/sub"))?;
                files =
                    files.into_iter().map(|(key, text)| (key.replace("other/", "d/sub/"), text)).collect();
            }
            (1 | 2, Some(from)) if from != key => {
                shell.text(&format!("mv dfs://{bucket}/{from} dfs://{bucket}/{key}"))?;
                let moved = files.remove(&from).context("the model")?;
                files.insert(key, moved);
            }
            _ => {
                put(shell, &format!("{bucket}/{key}"), &step.to_string())?;
                files.insert(key, step.to_string());
            }
        }
        if step % 4 == 3 {
            moments.push((shell.moment()?, files.clone()));
        }
    }
    let mut copied = 0;
    for (number, (moment, then)) in moments.iter().enumerate() {
        let clone = format!("dfs://{bucket}/clone{number}");
        let output = shell.run(&format!("cp -r --as-of {moment} dfs://{bucket}/d {clone} --output json"))?;
        let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let named: Vec<&str> = report["failed"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|file| file["path"].as_str())
            .collect();
        let mut wanted: Files = then
            .iter()
            .filter_map(|(key, text)| Some((key.strip_prefix("d/")?.to_owned(), text.clone())))
            .collect();
        let is_whole = named.is_empty() && !wanted.is_empty();
        ensure!(output.status.success() == is_whole, "moment {number}: {output:?}");
        ensure!(
            bucket == "nothing" || named.is_empty(),
            "moment {number}: every version is kept, but: {report}"
        );
        wanted.retain(|name, _| !named.contains(&format!("dfs://{bucket}/d/{name}").as_str()));
        let found = read(shell, bucket, &format!("clone{number}/"))?;
        ensure!(found == wanted, "moment {number}: {found:?}, not {wanted:?}: {report}");
        copied += found.len();
    }
    ensure!(copied > 0, "no clone has a file");
    let mut source = read(shell, bucket, "")?;
    source.retain(|key, _| !key.starts_with("clone"));
    ensure!(source == files, "the source has changed: {source:?}, not {files:?}");
    Ok(())
}

fn renamed_folder_of_coded_files(shell: &Shell, seed: u64) -> Result<()> {
    shell.text("bucket create coded --erasure 2+1 --keep 1d")?;
    let good = content::bytes(seed, "good", 3 << 20);
    shell.write("large", &good)?;
    let before = shell.moment()?;
    shell.text("put large dfs://coded/old/large")?;
    let moment = shell.moment()?;
    put(shell, "coded/old/large", "encrypted")?;
    shell.text("mv -r dfs://coded/old dfs://coded/new")?;

    let moved = moved_bytes(shell)?;
    shell.text(&format!("cp -r --as-of {moment} dfs://coded/old dfs://coded/clone"))?;
    shell.text(&format!("cp --as-of {moment} dfs://coded/old/large dfs://coded/single"))?;
    ensure!(moved > 0.0 && moved_bytes(shell)? <= moved, "the clone has moved content");
    shell.fails(&format!("cp -r --as-of {moment} dfs://coded/new/ dfs://coded/x"), 3, "name of then")?;
    shell.fails(&format!("cp -r --as-of {before} dfs://coded/old dfs://coded/x"), 3, "no file is known")?;
    shell.fails("cp -r --as-of 2999-01-01 dfs://coded/old dfs://coded/x", 2, "future")?;
    shell.fails(&format!("cp -r -T -n --as-of {moment} dfs://coded/old dfs://coded/new"), 4, "not copied")?;
    shell.has("dfs://coded/new/large", "encrypted")?;

    shell.text("rm -r --purge --force dfs://coded/new")?;
    for key in ["clone/large", "single"] {
        ensure!(shell.run(&format!("cat dfs://coded/{key}"))?.stdout == good, "{key} has other content");
    }
    Ok(())
}

/// The feed shows the last rename like a put, so the clone had the old file under both names.
fn renumbered_version(shell: &Shell) -> Result<()> {
    shell.text("bucket create staged --keep 1d")?;
    put(shell, "staged/d/a", "old")?;
    let moment = shell.moment()?;
    shell.text("rm -r dfs://staged/d")?;
    put(shell, "staged/stage/a", "new")?;
    shell.text("mv -r dfs://staged/stage dfs://staged/d")?;
    shell.text("mv dfs://staged/d/a dfs://staged/d/b")?;
    shell.text(&format!("cp -r --as-of {moment} dfs://staged/d dfs://staged/clone"))?;
    let found = read(shell, "staged", "clone/")?;
    ensure!(found == Files::from([("a".to_owned(), "old".to_owned())]), "{found:?}");
    Ok(())
}

/// A clone must not give a colleague what the owner has moved out of the shared folder.
fn an_editor(shell: &Shell) -> Result<()> {
    shell.text("bucket create team --keep 1d")?;
    shell.text("user add ann --key-file ann.key")?;
    shell.write("ann.toml", shell.0.config_of_user(&shell.path("ann.key"))?)?;
    put(shell, "team/shared/early/a", "early")?;
    let before_grant = shell.moment()?;
    put(shell, "team/shared/secret", "secret")?;
    shell.text("share grant dfs://team/shared/ ann --edit")?;
    // Her change feed begins with her grant, so she cannot know whether this clone is complete.
    let early =
        format!("--config ann.toml cp -r --as-of {before_grant} dfs://team/shared/early dfs://team/shared/x");
    shell.fails(&early, 1, "--allow-gaps")?;
    shell.text(&format!("{early} --allow-gaps"))?;
    let restore = format!("--config ann.toml restore -r --as-of {before_grant} dfs://team/shared/early");
    shell.fails(&restore, 1, "--allow-gaps")?;
    shell.text(&format!("{restore} --allow-gaps"))?;
    put(shell, "team/shared/d/plan", "good")?;
    shell.text("mv dfs://team/shared/secret dfs://team/shared/d/secret")?;
    let moment = shell.moment()?;
    put(shell, "team/shared/d/plan", "bad")?;
    shell.text("mv dfs://team/shared/d/plan dfs://team/shared/d/renamed")?;
    shell.text("mv dfs://team/shared/d/secret dfs://team/private/secret")?;
    let line =
        format!("--config ann.toml cp -r --as-of {moment} dfs://team/shared/d dfs://team/shared/clone");
    shell.fails(&line, 1, "shared/d/secret: its version")?;
    let found = read(shell, "team", "shared/clone/")?;
    ensure!(found == Files::from([("plan".to_owned(), "good".to_owned())]), "{found:?}");
    Ok(())
}

fn put(shell: &Shell, path: &str, text: &str) -> Result<()> {
    shell.write("file", text)?;
    shell.text(&format!("put file dfs://{path}")).map(drop)
}

/// By their keys behind the prefix.
fn read(shell: &Shell, bucket: &str, prefix: &str) -> Result<Files> {
    let keys = shell.text(&format!("ls -r dfs://{bucket}/"))?;
    let names = keys.lines().filter_map(|key| key.strip_prefix(prefix));
    names
        .map(|name| Ok((name.to_owned(), shell.text(&format!("cat dfs://{bucket}/{prefix}{name}"))?)))
        .collect()
}

/// What the chunk servers have received and sent.
fn moved_bytes(shell: &Shell) -> Result<f64> {
    let mut sum = 0.0;
    for server in shell.0.processes()?.iter().filter(|process| process.role == "chunk-server") {
        let text = Scrape::of(&shell.0, server)?.text;
        let series = text.lines().filter(|line| line.starts_with("fs_chunk_bytes_total{"));
        sum += series.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum::<f64>();
    }
    Ok(sum)
}
