//! Whole folders with dfsctl: `sync` in both directions, and undoing `rm -r`, overwrites and `mv -r`.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use dfs_client::{Client, PutOptions};
use serde_json::{Value, json};

use super::{Context, Scenario, amount};
use crate::content;
use crate::scrape::Scrape;
use crate::shell::Shell;

pub const SYNC: Scenario = Scenario {
    name: "folders-sync",
    about: "dfsctl sync copies what changed in either direction, keeps times, modes and edits, writes nothing the second \
            time, and refuses to delete over half.",
    run: sync,
    ..Scenario::DEFAULT
};

pub const RESTORE: Scenario = Scenario {
    name: "folders-restore",
    about: "Folders that were deleted or overwritten come back with dfsctl restore, with and without versioning. The trash \
            can be purged alone.",
    run: restore,
    ..Scenario::DEFAULT
};

/// Hash, mode and time of each file.
fn tree(root: &Path) -> Result<BTreeMap<PathBuf, (blake3::Hash, u32, i64, i64)>> {
    let (mut found, mut waiting) = (BTreeMap::new(), vec![root.to_owned()]);
    while let Some(directory) = waiting.pop() {
        for entry in fs::read_dir(directory)? {
            let path = entry?.path();
            let meta = path.symlink_metadata()?;
            if meta.is_dir() {
                waiting.push(path);
            } else {
                let facts = (blake3::hash(&fs::read(&path)?), meta.mode(), meta.mtime(), meta.mtime_nsec());
                found.insert(path.strip_prefix(root)?.to_owned(), facts);
            }
        }
    }
    Ok(found)
}

fn sync(context: &Context) -> Result<()> {
    let shell = Shell::start()?;
    shell.text("bucket create docs")?;
    let count = amount("CHAOS_FOLDER_FILES", 200, 10_000);
    for number in 0..count {
        shell.write(&format!("src/many/{}/{number}", number % 10), number.to_string())?;
    }
    shell.write("src/a.html", "one")?;
    shell.write("src/d/run", "#!/bin/sh")?;
    shell.write("src/empty", "")?;
    shell.write("src/large", content::bytes(context.seed, "large", 9 << 20))?;
    fs::set_permissions(shell.path("src/d/run"), Permissions::from_mode(0o750))?;
    round_trip(&shell, count + 4)?;
    changes(&shell)?;
    edits_in_the_destination(&shell)?;
    guards(&shell)?;
    empty_names(&shell)?;
    a_replaced_folder_stays_shared(&shell)?;
    without_a_hash(&shell)
}

/// Both commands deleted first, and the folder lost its grants while it was empty.
fn a_replaced_folder_stays_shared(shell: &Shell) -> Result<()> {
    let grants =
        || Ok::<_, anyhow::Error>(shell.json("share grants dfs://site/")?["grants"].as_array().map(Vec::len));
    shell.text("bucket create site --keep 1d")?;
    shell.text("user add visitor --key-file visitor.key")?;
    shell.write("site/old", "old")?;
    shell.text("sync site dfs://site/www")?;
    shell.text("share grant dfs://site/www/ visitor --read")?;
    let before = shell.moment()?;
    fs::rename(shell.path("site/old"), shell.path("site/new"))?;
    shell.does("sync site dfs://site/www --delete --force", &["copy new", "delete old"])?;
    ensure!(grants()? == Some(1), "the sync has ended the grant");
    shell.does(
        &format!("restore -r dfs://site/www/ --as-of {before} --delete"),
        &["deleted new", "restored old"],
    )?;
    ensure!(grants()? == Some(1), "the restore has ended the grant");
    fs::remove_file(shell.path("site/new"))?;
    shell.text("sync site dfs://site/www --delete --force")?;
    ensure!(grants()? == Some(1), "a directory that stays empty has lost its grant");
    Ok(())
}

const UP: &str = "sync src dfs://docs/t";
const DOWN: &str = "sync dfs://docs/t copy";

fn round_trip(shell: &Shell, files: u64) -> Result<()> {
    shell.text(&format!("{UP} --dry-run"))?;
    ensure!(shell.text("ls -r dfs://docs/")?.is_empty(), "a dry run has stored files");
    shell.text(UP)?;
    let listed = shell.json("ls -r dfs://docs/")?;
    ensure!(shell.json("stat dfs://docs/t/a.html")?["content_type"] == "text/html; charset=utf-8");
    shell.text(&format!("{DOWN} --dry-run"))?;
    ensure!(!shell.path("copy").exists(), "a dry run has made its destination");
    shell.text(DOWN)?;
    ensure!(tree(&shell.path("src"))? == tree(&shell.path("copy"))?, "the copy differs");
    for forgets in [false, true] {
        if forgets {
            fs::remove_dir_all(shell.0.state_dir().join("distribute/sync"))?;
        }
        for line in [UP, DOWN, "sync src/ dfs://docs/t/ --checksum --delete"] {
            ensure!(shell.does(line, &[])?["unchanged"] == files, "{line}");
        }
    }
    ensure!(shell.json("ls -r dfs://docs/")? == listed, "a sync without changes has made versions");
    Ok(())
}

fn changes(shell: &Shell) -> Result<()> {
    let set_time = |time| File::open(shell.path("src/a.html"))?.set_modified(time);
    let time = UNIX_EPOCH + Duration::from_secs(1_000_000_000);
    set_time(time)?;
    shell.does(UP, &[]).context("a new time alone makes no version")?;
    shell.write("src/a.html", "two")?;
    set_time(time)?;
    fs::set_permissions(shell.path("src/d/run"), Permissions::from_mode(0o700))?;
    shell.does(UP, &["copy a.html", "attributes run"]).context("an edit that keeps size and time")?;
    shell.does(DOWN, &["copy a.html", "attributes run"])?;

    // A file takes the place of a directory.
    fs::remove_dir_all(shell.path("src/d"))?;
    shell.write("src/d", "now a file")?;
    shell.write("src/build/x.o", "excluded")?;
    shell.does(&format!("{UP} --delete --exclude build/ --exclude /d/run"), &["copy d"])?;
    fs::remove_dir_all(shell.path("src/build"))?;
    for line in [UP, DOWN] {
        let wanted: &[&str] = if line == UP { &["delete run"] } else { &["copy d", "delete run"] };
        shell.does(&format!("{line} --delete --dry-run"), wanted)?;
        shell.does(&format!("{line} --delete"), wanted)?;
    }
    ensure!(tree(&shell.path("src"))? == tree(&shell.path("copy"))?, "the copy differs after changes");
    Ok(())
}

fn edits_in_the_destination(shell: &Shell) -> Result<()> {
    let conflict_copy = |report: Value| {
        report["files"][0]["conflict_copy"].as_str().map(str::to_owned).context("a conflict copy")
    };
    shell.write("theirs", "edited in the cluster")?;
    shell.write("src/a.html", "edited in src")?;
    shell.write("copy/a.html", "edited in the copy")?;
    shell.text("put theirs dfs://docs/t/a.html")?;
    let kept = conflict_copy(shell.does(UP, &["copy a.html"])?)?;
    shell.has(&kept, "edited in the cluster")?;
    shell.has("dfs://docs/t/a.html", "edited in src")?;
    shell.does(&format!("{UP} --delete"), &[]).context("a conflict copy stays")?;
    shell.text(&format!("rm {kept}"))?;
    let kept = conflict_copy(shell.does(DOWN, &["copy a.html"])?)?;
    ensure!(fs::read(shell.path(&kept))? == b"edited in the copy" && kept.ends_with(".html"), "{kept}");

    shell.text("put theirs dfs://docs/t/empty")?;
    fs::remove_file(shell.path("src/empty"))?;
    for _ in 0..2 {
        shell.does(&format!("{UP} --delete"), &["keep empty"])?;
    }
    shell.has("dfs://docs/t/empty", "edited in the cluster")
}

fn guards(shell: &Shell) -> Result<()> {
    let before = (shell.json("ls -r dfs://docs/")?, tree(&shell.path("copy"))?);
    fs::create_dir(shell.path("unmounted"))?;
    shell.text("bucket create void")?;
    shell.fails("sync --delete unmounted dfs://docs/t", 4, "--force")?;
    shell.fails("sync --delete dfs://void copy", 4, "--force")?;
    shell.fails("sync --delete --force gone dfs://docs/t", 3, "gone")?;
    shell.fails("sync --delete --force dfs://docs/gone copy", 3, "nothing is under")?;
    shell.fails("sync src copy", 2, "dfs://")?;
    // What a link hides is neither read nor taken for deleted.
    fs::rename(shell.path("src/many/1"), shell.path("outside"))?;
    symlink(shell.path("outside"), shell.path("src/many/1"))?;
    shell.fails(&format!("{UP} --delete"), 1, "it is a link")?;
    ensure!(
        before == (shell.json("ls -r dfs://docs/")?, tree(&shell.path("copy"))?),
        "a refused sync has changed files"
    );

    let outside = tree(&shell.path("outside"))?;
    shell.text("put theirs dfs://void/../escaped")?;
    shell.text("put theirs dfs://void/link/planted")?;
    symlink(shell.path("outside"), shell.path("unmounted/link"))?;
    shell.fails("sync dfs://void unmounted", 1, "2 of 2 files")?;
    ensure!(
        !shell.path("escaped").exists() && tree(&shell.path("outside"))? == outside,
        "a sync has left its directory"
    );
    Ok(())
}

/// Such keys were refused, although `get -r` fetches them.
fn empty_names(shell: &Shell) -> Result<()> {
    const LINE: &str = "sync --delete dfs://docs/odd odd";
    shell.write("file", "two slashes")?;
    shell.text("put file dfs://docs/odd/a//b")?;
    shell.text("put file dfs://docs/odd//c")?;
    shell.does(&format!("{LINE} --exclude /a/b"), &["copy c"])?;
    shell.does(LINE, &["copy b"])?;
    shell.does(LINE, &[])?;
    ensure!(fs::read(shell.path("odd/a/b"))? == b"two slashes");
    shell.write("file", "plain slash")?;
    shell.text("put file dfs://docs/odd/a/b")?;
    shell.fails(LINE, 1, "empty name")?;
    ensure!(fs::read(shell.path("odd/a/b"))? == b"plain slash", "the key without an empty name has the file");
    Ok(())
}

/// What S3 tools upload in parts has neither a content hash nor a time.
fn without_a_hash(shell: &Shell) -> Result<()> {
    tokio::runtime::Runtime::new()?.block_on(async {
        let client = Client::connect(shell.0.config()?).await?;
        for path in ["/docs/parts/same", "/docs/parts/other"] {
            let upload = client.begin_multipart(path, &PutOptions::default()).await?;
            let part = client.put_part(path, upload, 1, "content").await?;
            client.complete_multipart(upload, &[part], &PutOptions::default()).await?;
        }
        anyhow::Ok(())
    })?;
    shell.write("parts/same", "content")?;
    shell.write("parts/other", "CONTENT")?;
    shell.does("sync parts dfs://docs/parts", &["copy other"]).map(drop)
}

fn restore(_: &Context) -> Result<()> {
    let shell = Shell::start()?;
    for (bucket, options) in [("trash", "--keep 1d"), ("versions", "--versioning on")] {
        shell.text(&format!("bucket create {bucket} {options}"))?;
        undo(&shell, &format!("dfs://{bucket}/d")).context(bucket)?;
    }
    only_the_trash(&shell)?;
    long_history(&shell)?;
    undo_of_concurrent_deletes(&shell)?;
    many(&shell)
}

fn undo(shell: &Shell, folder: &str) -> Result<()> {
    let put = |name: &str, content: &str| {
        shell.write("file", content)?;
        shell.text(&format!("put file {folder}/{name}"))
    };
    for name in ["a", "b", "long-gone"] {
        put(name, "good")?;
    }
    shell.text(&format!("rm {folder}/long-gone"))?;
    let good = shell.moment()?;
    put("a", "evil")?;
    put("note", "pay")?;

    ensure!(shell.text(&format!("rm -r --dry-run {folder}"))?.ends_with("3 files would be deleted\n"));
    let said = String::from_utf8(shell.run(&format!("rm -r {folder}"))?.stderr)?;
    let undo = said.trim().strip_prefix("to undo: dfsctl ").with_context(|| said.clone())?;
    shell.does(&format!("{undo} --dry-run"), &["restored a", "restored b", "restored note"])?;
    shell.does(undo, &["restored a", "restored b", "restored note"])?;
    shell.has(&format!("{folder}/a"), "evil")?;

    let as_of = format!("restore -r {folder}/ --as-of {good}");
    ensure!(shell.does(&as_of, &["restored a"])?["newer_files"] == 1);
    shell.has(&format!("{folder}/a"), "good")?;
    shell.does(&format!("{as_of} --delete"), &["deleted note"]).context("a second run copies nothing")?;
    shell.does(&format!("restore {folder}/long-gone"), &["restored long-gone"])?;
    shell.fails(&format!("restore -r {folder} --as-of 2999-01-01T00:00Z"), 2, "future")?;
    shell.fails(&format!("restore -r {folder}/none/"), 3, "trash")?;

    shell.fails(&format!("mv -r {folder} {folder}/inner"), 2, "into itself")?;
    let moved = shell.json(&format!("mv -r {folder} {folder}2"))?;
    ensure!(moved["files"].as_array().map(Vec::len) == Some(3), "{moved}");
    let sums = shell.json(&format!("du {folder}2"))?;
    ensure!(
        sums["directories"]
            == json!([{"path": format!("{folder}2/"), "bytes": 12, "compressed_bytes": 12, "files": 3}]),
        "{sums}"
    );
    shell.fails(&format!("du {folder}/"), 3, "nothing is under")
}

/// The printed command had the time of the delete that was committed first, and left out those with an earlier time.
fn undo_of_concurrent_deletes(shell: &Shell) -> Result<()> {
    const FILES: usize = 20;
    (0..FILES).try_for_each(|number| shell.write(&format!("together/{number}"), "content"))?;
    shell.text("sync together dfs://trash/together")?;
    for round in 0..20 {
        let said = String::from_utf8(shell.run("rm -r dfs://trash/together")?.stderr)?;
        let report =
            shell.json(said.trim().strip_prefix("to undo: dfsctl ").with_context(|| said.clone())?)?;
        ensure!(report["files"].as_array().map(Vec::len) == Some(FILES), "round {round}: {said}{report}");
    }
    Ok(())
}

fn only_the_trash(shell: &Shell) -> Result<()> {
    shell.text("rm dfs://trash/d2/b")?;
    shell.fails("rm --purge --only-deleted dfs://trash/d2/a", 4, "is not deleted")?;
    shell.text("rm -r --purge --only-deleted dfs://trash/")?;
    let left = shell.text("ls -r --deleted dfs://trash/")?;
    ensure!(left == "d2/a\nd2/long-gone\n", "{left}");

    // `script` gives dfsctl a terminal.
    let on_a_terminal = |answer: &str| -> Result<String> {
        shell.write("answer", answer)?;
        let dfsctl = shell.0.command(["rm"]);
        let line = format!("{} rm -r --purge dfs://trash/", Path::new(dfsctl.get_program()).display());
        let mut script = std::process::Command::new("script");
        script.args(["-qc", &line, "/dev/null"]).stdin(File::open(shell.path("answer"))?);
        script.envs(dfsctl.get_envs().filter_map(|(name, value)| Some((name, value?))));
        let said = String::from_utf8_lossy(&script.output().context("running script")?.stdout).into_owned();
        ensure!(said.contains("Purge 2 files of dfs://trash/"), "{said}");
        shell.text("ls -r dfs://trash/")
    };
    ensure!(on_a_terminal("\n")? == left && on_a_terminal("y\n")?.is_empty());
    Ok(())
}

fn many(shell: &Shell) -> Result<()> {
    let count = amount("CHAOS_FOLDER_FILES", 200, 10_000);
    let put_all = |folder: &str| {
        (0..count).try_for_each(|number| {
            shell.write(&format!("{folder}/{number}"), format!("{folder} {number}"))
        })?;
        shell.text(&format!("sync {folder} dfs://trash/many"))
    };
    put_all("good")?;
    let good = shell.moment()?;
    put_all("encrypted")?;
    shell.text("rm -r dfs://trash/many")?;
    let (restore, before) = (format!("restore -r dfs://trash/many --as-of {good}"), file_calls(shell)?);
    let report = shell.json(&restore)?;
    shell.does(&restore, &[]).context("a second run")?;
    let calls = file_calls(shell)? - before;
    ensure!((3..=count / 10).contains(&calls), "two restores of {count} files took {calls} calls");
    ensure!(report["files"].as_array().map(Vec::len) == Some(count as usize), "{}", report["failed"]);
    shell.text("sync dfs://trash/many back")?;
    ensure!(tree(&shell.path("good"))? == tree(&shell.path("back"))?, "the restored files differ");
    Ok(())
}

/// How many calls that list, look at or copy files the metadata server has served.
fn file_calls(shell: &Shell) -> Result<u64> {
    let text = Scrape::of(&shell.0, &shell.0.process("m1")?)?.text;
    let methods = ["List", "ListVersions", "Stat", "Copy", "CopyBatch"].map(|name| format!("\"{name}\""));
    let series = text.lines().filter(|line| {
        line.starts_with("fs_operations_total{") && methods.iter().any(|name| line.contains(name))
    });
    Ok(series.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum())
}

/// A listing does not look so far back, so dfsctl pages through this file's versions.
fn long_history(shell: &Shell) -> Result<()> {
    shell.write("file", "first")?;
    shell.text("put file dfs://versions/busy/log")?;
    let restore = format!("restore -r dfs://versions/busy --as-of {}", shell.moment()?);
    shell.write("file", "later")?;
    for _ in 0..33 {
        shell.text("put file dfs://versions/busy/log")?;
    }
    shell.does(&restore, &["restored log"])?;
    shell.does(&restore, &[])?;
    shell.has("dfs://versions/busy/log", "first")
}
