//! Two folders under `dfsctl sync --watch` with one prefix between them. More cases are in `chaos/sync/watch.py`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::{Context, Scenario, amount};
use crate::cluster::{Cluster, ClusterOptions, checked};
use crate::faults::needs;
use crate::python;
use crate::{content, wait};

pub const SYNC_WATCH: Scenario = Scenario {
    name: "sync-watch",
    about: "Two folders under dfsctl sync --watch converge and lose no content, with random edits, deletes and kill -9. An \
            outage, a new bucket and a missing folder delete nothing.",
    run,
    ..Scenario::DEFAULT
};

pub const FOLDERS: Scenario = Scenario {
    name: "sync-watch-folders",
    about: "dfsctl sync --watch keeps empty and private directories, a git repository and metadata, paces a log, and is not \
            misled by hard links or an overflow of inotify.",
    run: |context| {
        needs::program(&["git"], "git")?;
        run_cases(context, "folders")
    },
    ..Scenario::DEFAULT
};

pub const MOUNTS: Scenario = Scenario {
    name: "sync-watch-mounts",
    about: "dfsctl sync --watch renames by case and keeps modes with a folder on exFAT, and stops for a missing mount.",
    run: |context| {
        needs::root()?;
        if !["/dev/fuse", "/dev/loop-control"].iter().all(|device| Path::new(device).exists()) {
            return needs::missing("exFAT needs FUSE and a loop device");
        }
        needs::file(&["/usr/sbin/mkfs.exfat", "/sbin/mkfs.exfat"], "exfatprogs")?;
        needs::file(&["/usr/sbin/mount.exfat-fuse", "/sbin/mount.exfat-fuse"], "exfat-fuse")?;
        run_cases(context, "mounts")
    },
    ..Scenario::DEFAULT
};

const LIMIT: Duration = Duration::from_secs(90);

/// The content of each file, by key.
type Tree = BTreeMap<String, String>;

struct SyncedFolder<'a> {
    cluster: &'a Cluster,
    path: PathBuf,
    process: Option<Child>,
}

impl SyncedFolder<'_> {
    fn start(&mut self, flags: &str) -> Result<()> {
        self.kill();
        let line =
            format!("sync --watch --output json --timeout 3 --exclude *.tmp {flags} dfs://shared/team");
        let mut command = self.cluster.command(line.split_whitespace());
        let log = |kind| File::create(self.path.with_extension(kind));
        self.process = Some(command.arg(&self.path).stdout(log("out")?).stderr(log("err")?).spawn()?);
        Ok(())
    }

    fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            // It may have ended by itself.
            let _ = (process.kill(), process.wait());
        }
    }

    fn log(&self, kind: &str) -> String {
        fs::read_to_string(self.path.with_extension(kind)).unwrap_or_default()
    }

    fn says(&self, kind: &str, text: &str) -> Result<()> {
        wait::until(text, LIMIT, || {
            ensure!(self.log(kind).contains(text), "{}", self.log("err"));
            Ok(())
        })
    }

    fn stops_with(&mut self, code: &str) -> Result<()> {
        let status = wait::ended(self.process.as_mut().context("a process")?, LIMIT)?;
        let said = self.log("err");
        ensure!(
            status.and_then(|status| status.code()) == Some(4) && said.contains(code),
            "{status:?}, not {code}: {said}"
        );
        Ok(())
    }

    fn write(&self, key: &str, text: &str) -> Result<()> {
        let path = self.path.join(key);
        fs::create_dir_all(path.parent().context("a parent")?)?;
        Ok(fs::write(path, text)?)
    }
}

impl Drop for SyncedFolder<'_> {
    fn drop(&mut self) {
        self.kill();
    }
}

fn run(context: &Context) -> Result<()> {
    let cluster = &Cluster::start(&ClusterOptions::default().metadata(1))?;
    cluster.dfsctl(["bucket", "create", "shared"])?;
    let [mut a, mut b] =
        ["a", "b"].map(|name| SyncedFolder { cluster, path: cluster.scratch().join(name), process: None });
    both_directions(&mut a, &mut b).context("both directions")?;
    conflicts(&mut a, &mut b).context("conflicts")?;
    outage(&a, &b).context("an outage")?;
    random_edits(&mut a, &mut b, context.seed).context("random edits")?;
    lost_sides(&mut a, &mut b).context("lost sides")
}

/// `CHAOS_CASES` names other cases than those of the group.
fn run_cases(context: &Context, group: &str) -> Result<()> {
    let python = needs::installed("venv.sh", "chaos/s3/requirements.txt")?;
    let cluster = Cluster::start(&ClusterOptions::default().metadata(1).gateways(1))?;
    let mut command = python::script(Command::new(python), "sync/watch.py", &cluster);
    command
        .args(std::env::var("CHAOS_CASES").unwrap_or_else(|_| group.to_owned()).split_whitespace())
        .env("SEED", context.seed.to_string());
    print!("{}", String::from_utf8(checked("watch.py", command.output()?)?)?);
    Ok(())
}

fn tree(root: &Path) -> Result<Tree> {
    let (mut found, mut waiting) = (Tree::new(), vec![root.to_owned()]);
    while let Some(directory) = waiting.pop() {
        for entry in fs::read_dir(directory)? {
            let path = entry?.path();
            if path.is_dir() {
                waiting.push(path);
            } else if path.extension().is_none_or(|extension| extension != "part" && extension != "tmp") {
                found.insert(path.strip_prefix(root)?.display().to_string(), fs::read_to_string(&path)?);
            }
        }
    }
    Ok(found)
}

/// Waits until the folders and the prefix are equal, and as `wanted`.
fn converge(a: &SyncedFolder, b: &SyncedFolder, wanted: impl Fn(&Tree) -> bool) -> Result<Tree> {
    let equal = wait::until("the folders are equal", LIMIT, || {
        let (ours, theirs) = (tree(&a.path)?, tree(&b.path)?);
        ensure!(ours == theirs && wanted(&ours), "{ours:?} and {theirs:?}");
        let fetched = tempfile::tempdir_in(a.cluster.scratch())?;
        a.cluster.dfsctl(["get", "-r", "-T", "dfs://shared/team", &fetched.path().display().to_string()])?;
        let stored = tree(fetched.path())?;
        ensure!(stored == ours, "the cluster has {stored:?}, not {ours:?}");
        Ok(ours)
    });
    equal.with_context(|| format!("a said: {}\nb said: {}", a.log("err"), b.log("err")))
}

fn has(tree: &Tree, start: &str, text: &str) -> bool {
    tree.iter().any(|(key, content)| key.starts_with(start) && content == text)
}

fn both_directions(a: &mut SyncedFolder, b: &mut SyncedFolder) -> Result<()> {
    (0..12).try_for_each(|number| a.write(&format!("old/{number}"), "kept"))?;
    ["both.txt", "edited", "deleted", "touched", "shape", "private.tmp"]
        .iter()
        .try_for_each(|key| a.write(key, "first"))?;
    a.start("--delete")?;
    b.start("--delete")?;
    converge(a, b, |tree| tree.len() == 17)?;
    let second = a.cluster.command(["sync", "--watch", "dfs://shared/other"]).arg(&a.path).output()?;
    ensure!(second.status.code() == Some(4), "a second process on the folder: {second:?}");

    b.write("deep/er/ü b", "from b")?;
    a.says("out", "ü b")?;
    let lines: Vec<Value> = a.log("out").lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    let downloads = lines.iter().filter(|line| line["direction"] == "download").count();
    ensure!(lines.len() <= 18 && downloads == 1, "own writes came back: {lines:?}");
    fs::rename(a.path.join("old"), a.path.join("new"))?;
    fs::remove_file(b.path.join("shape"))?;
    b.write("shape/inner", "first")?;
    converge(a, b, |tree| tree.len() == 18 && !has(tree, "old/", "kept") && has(tree, "shape/", "first"))?;
    ensure!(!b.path.join("private.tmp").exists(), "an excluded file was synced");
    Ok(())
}

fn conflicts(a: &mut SyncedFolder, b: &mut SyncedFolder) -> Result<()> {
    a.kill();
    ["both.txt", "touched", "x", "y/inner"].iter().try_for_each(|key| b.write(key, "of b"))?;
    fs::remove_file(b.path.join("edited"))?;
    ["both.txt", "touched", "x", "y/inner", "edited"]
        .iter()
        .try_for_each(|key| b.says("out", &format!("team/{key}")))?;
    ["both.txt", "edited", "x/inner", "y"].iter().try_for_each(|key| a.write(key, "of a"))?;
    a.write("touched", "first")?;
    fs::remove_file(a.path.join("deleted"))?;
    a.start("--delete")?;
    converge(a, b, |tree| {
        ["both.conflict-", "edited", "x/inner", "y.conflict-"].iter().all(|key| has(tree, key, "of a"))
            && ["both.txt", "touched", "x.conflict-", "y/inner"].iter().all(|key| has(tree, key, "of b"))
            && !["deleted", "touched"].iter().any(|key| has(tree, key, "first"))
    })?;
    Ok(())
}

fn outage(a: &SyncedFolder, b: &SyncedFolder) -> Result<()> {
    let members = ["m1".to_owned()];
    a.cluster.kill_these(&members)?;
    a.write("offline", &"larger than an inline file\n".repeat(1000))?;
    a.says("err", "waiting for the cluster")?;
    a.cluster.start_all(&members)?;
    converge(a, b, |tree| tree.contains_key("offline"))?;
    fs::remove_file(b.path.join("offline"))?;
    converge(a, b, |tree| !tree.contains_key("offline"))?;
    Ok(())
}

/// Each edit writes a line of its own. It must be in some file at the end, unless a user removed a file that had it.
fn random_edits<'a>(a: &mut SyncedFolder<'a>, b: &mut SyncedFolder<'a>, seed: u64) -> Result<()> {
    let (mut wanted, mut kills) = (BTreeSet::new(), 0);
    let trash = a.cluster.scratch().join("trash");
    for step in 0..amount("CHAOS_SYNC_EDITS", 150, 2000) {
        let draw = |what: &str, bound| content::number(seed, &format!("{what} {step}"), bound);
        let folder = if draw("side", 2) == 0 { &mut *a } else { &mut *b };
        let path = folder.path.join(["p", "q.txt", "r", "r/s", "new/t", "u/v/w"][draw("key", 6) as usize]);
        let kind = draw("kind", 12);
        if kind == 0 {
            ensure!(!folder.log("err").contains("\"error\""), "{}", folder.log("err"));
            folder.start("--delete")?;
            kills += 1;
        }
        // The rename shows exactly what is deleted, even if a download has just replaced the file.
        fs::create_dir(&trash)?;
        if (1..=3).contains(&kind) && fs::rename(&path, trash.join("entry")).is_ok() {
            tree(&trash)?.values().flat_map(|text| text.lines()).for_each(|line| _ = wanted.remove(line));
        }
        fs::remove_dir_all(&trash)?;
        // This fails where a file stands for a directory, or the other way round.
        if kind >= 3
            && fs::create_dir_all(path.parent().context("a parent")?).is_ok()
            && let Ok(mut file) = File::options().append(true).create(true).open(&path)
        {
            file.write_all(format!("edit {step}\n").as_bytes())?;
            wanted.insert(format!("edit {step}"));
        }
        // Some pauses are long enough for a pass to begin, so that the next edits and kills meet it.
        std::thread::sleep(Duration::from_millis(if draw("pause", 4) == 0 {
            280 + draw("ms", 150)
        } else {
            5
        }));
    }
    let tree = converge(a, b, |_| true)?;
    let count = wanted.len();
    tree.values().flat_map(|text| text.lines()).for_each(|line| _ = wanted.remove(line));
    ensure!(wanted.is_empty(), "{wanted:?} are missing in {tree:?}");
    println!("{count} edits are in {} files after {kills} kills", tree.len());
    Ok(())
}

fn lost_sides(a: &mut SyncedFolder, b: &mut SyncedFolder) -> Result<()> {
    let all = tree(&a.path)?;
    let away = a.path.with_extension("away");
    fs::rename(&a.path, &away)?;
    a.stops_with("folder_gone")?;
    // As a mount point without its file system.
    fs::create_dir_all(&a.path)?;
    a.start("--delete --force")?;
    a.stops_with("folder_gone")?;
    fs::rename(&away, &a.path)?;

    all.keys().try_for_each(|key| fs::remove_file(a.path.join(key)))?;
    a.start("--delete")?;
    a.stops_with("too_many_deletes")?;
    a.start("")?;
    converge(a, b, |tree| *tree == all).context("without --delete the files come back")?;

    a.kill();
    b.kill();
    for line in ["rm -r --purge --force dfs://shared/", "bucket rm shared", "bucket create shared"] {
        wait::until(line, LIMIT, || a.cluster.dfsctl(line.split(' ')))?;
    }
    a.start("--delete --force")?;
    b.start("--delete --force")?;
    converge(a, b, |tree| *tree == all).context("a new bucket is filled again")?;
    Ok(())
}
