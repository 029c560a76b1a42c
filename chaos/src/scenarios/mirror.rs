//! `dfsctl mirror` between two real clusters, and to a real MinIO.

use std::fs;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::{Context, Scenario, amount};
use crate::cluster::{Cluster, ClusterOptions, checked};
use crate::faults::needs;
use crate::membership::{PATIENCE, replace_all_members};
use crate::python;
use crate::shapes::Shapes;
use crate::wait::until;
use crate::{coded, content};

pub const MIRROR: Scenario = Scenario {
    name: "mirror",
    about: "A second cluster follows writes, tags, renames and deletes, also through an outage, which the lag shows. \
            Files written there stay, and a source that is restored or empty takes nothing away.",
    run: mirror,
    ..Scenario::DEFAULT
};

pub const FAIL_BACK: Scenario = Scenario {
    name: "mirror-fail-back",
    about: "Site and standby change, also at random, and a fail-back loses nothing. A mirror stops if its source was restored, \
            rolled back, emptied or made anew, and its health says so.",
    run: |context| fail_back(context, false),
    ..Scenario::DEFAULT
};

pub const FAIL_BACK_BY_FEED: Scenario = Scenario {
    name: "mirror-fail-back-by-feed",
    about: "The same with passes that compare only the keys that the change feeds name.",
    run: |context| fail_back(context, true),
    ..Scenario::DEFAULT
};

pub const FEED: Scenario = Scenario {
    name: "mirror-feed",
    about: "One change among many files costs a mirror at most 20 calls, and arrives without a listing. A gap in a feed leads to a \
            full pass, one pass does not delete most copies, and no folder is empty for a moment.",
    run: |_| {
        let files = amount("CHAOS_MIRROR_FILES", 1000, 100_000);
        between_sites("mirror/feed.py", &[("FILES", files.to_string())])
    },
    ..Scenario::DEFAULT
};

pub const PROTECTION: Scenario = Scenario {
    name: "mirror-protection",
    about: "A mirror replaces and deletes only what its destination keeps for 30 days, and a fail-back to a time undoes \
            ransomware. Locks arrive, and a folder or bucket that the source does not show is not in sync.",
    run: |_| between_sites("mirror/protection.py", &[]),
    ..Scenario::DEFAULT
};

pub const TO_S3: Scenario = Scenario {
    name: "mirror-to-s3",
    about: "A mirror writes large files, odd keys, tags and attributes to MinIO, also through an outage. Objects of others stay, \
            and a source that is emptied or rolled back takes nothing away.",
    run: to_s3,
    ..Scenario::DEFAULT
};

fn fail_back(context: &Context, by_feed: bool) -> Result<()> {
    let rounds = amount("CHAOS_FAIL_BACK_ROUNDS", 4, 100).to_string();
    let variables =
        [("ROUNDS", rounds), ("SEED", context.seed.to_string()), ("BY_FEED", by_feed.to_string())];
    between_sites("mirror/fail_back.py", &variables)
}

fn between_sites(script: &str, variables: &[(&str, String)]) -> Result<()> {
    let python = needs::installed("venv.sh", "chaos/s3/requirements.txt")?;
    let options = ClusterOptions::default().metadata(1);
    let (site, standby) = (Cluster::start(&options)?, Cluster::start(&options)?);
    let mut command = python::script(Command::new(python), script, &site);
    command.envs([("SITE", site.data_dir()), ("STANDBY", standby.data_dir())]).envs(variables.to_vec());
    print!("{}", String::from_utf8(checked(script, command.output()?)?)?);
    Ok(())
}

/// The script starts MinIO itself, because it also kills it.
fn to_s3(_: &Context) -> Result<()> {
    let python = needs::installed("venv.sh", "chaos/s3/requirements.txt")?;
    let minio = needs::installed("programs.sh", "chaos/s3/minio.txt")?.join("minio");
    let site = Cluster::start(&ClusterOptions::default().metadata(1).gateways(1))?;
    let mut command = python::script(Command::new(python), "mirror/to_s3.py", &site);
    command.env("SITE", site.data_dir()).env("MINIO", minio);
    print!("{}", String::from_utf8(checked("to_s3.py", command.output()?)?)?);
    Ok(())
}

const FILM: &str = "dfs://photos/film é";
/// More than a page of a listing.
const SMALL_FILES: u64 = 110;

fn put(cluster: &Cluster, path: &str, content: &[u8]) -> Result<()> {
    let file = cluster.scratch().join("source");
    fs::write(&file, content)?;
    cluster
        .dfsctl(["put", &file.to_string_lossy(), path, "--content-type=a/b", "--meta=by=ann", "--tag=k=v"])
        .map(drop)
}

fn has(cluster: &Cluster, path: &str, content: &[u8]) -> Result<()> {
    ensure!(cluster.dfsctl(["cat", path])? == content, "{path} has other bytes");
    Ok(())
}

fn mirror(context: &Context) -> Result<()> {
    let options = ClusterOptions::default().metadata(1);
    let (source, standby) = (&Cluster::start(&options)?, &Cluster::start(&options)?);
    let to = |cluster: &Cluster| format!("--to={}", cluster.data_dir().join("dfsctl.toml").display());
    let shapes = Shapes::documented()?;
    let pass = |line: &str, exit: i32, numbers: &[(&str, u64)]| {
        let output =
            source.command(["--output=json", "mirror", &to(standby)]).args(line.split(' ')).output()?;
        ensure!(output.status.code() == Some(exit), "{line}: {output:?}");
        let report: Value = serde_json::from_slice(&output.stdout)?;
        ensure!(
            numbers.iter().all(|(name, number)| report[name] == *number),
            "{line}: not {numbers:?}: {report}"
        );
        shapes.check(shapes.of("mirror")?, &report, &[]).map(|()| report)
    };
    source.dfsctl(["bucket", "create", "photos", "--versioning", "on"])?;
    let backup = source.scratch().join("backup").display().to_string();
    source.dfsctl(["cluster", "backup", &backup])?;
    let (film, tree) = (content::bytes(context.seed, "film", 9 << 20), source.scratch().join("tree"));
    put(source, FILM, &film)?;
    fs::create_dir(&tree)?;
    (0..SMALL_FILES)
        .try_for_each(|index| fs::write(tree.join(index.to_string()), "x".repeat(index as usize)))?;
    source.dfsctl(["put", "-r", &tree.to_string_lossy(), "dfs://photos/tree"])?;

    coded::refused(source, &["mirror", "photos", &to(source)], "names the source cluster")?;
    pass("nowhere", 3, &[("failures", 1)])?;
    let pending = pass("photos --dry-run", 0, &[("copied", SMALL_FILES + 1)])?;
    ensure!(pending["lag_seconds"].as_f64() > Some(0.0) && pending["synced_as_of"].is_null(), "{pending}");
    ensure!(standby.dfsctl(["bucket", "show", "photos"]).is_err(), "a dry run made the bucket");
    pass("dfs://photos/tree", 0, &[("copied", SMALL_FILES)])?;
    ensure!(pass("photos/", 0, &[("copied", 1)])?["sent_bytes"].as_u64() > Some(9 << 20));
    pass("--all", 0, &[("copied", 0), ("sent_bytes", 0), ("unchanged", SMALL_FILES + 1)])?;
    has(standby, FILM, &film)?;
    let copy = standby.json(["stat", FILM])?;
    ensure!(
        copy["content_type"] == "a/b" && copy["user_metadata"]["by"] == "ann" && copy["tags"]["k"] == "v",
        "{copy}"
    );

    source.dfsctl(["mv", FILM, "dfs://photos/moved"])?;
    source.dfsctl(["tag", "dfs://photos/tree/1", "new=tag"])?;
    put(source, "dfs://photos/tree/2", b"yy")?;
    put(standby, "dfs://photos/own", b"own")?;
    pass("photos", 0, &[("copied", 2), ("tagged", 1), ("deleted", 0), ("sent_bytes", 0)])?;
    pass("photos --delete", 0, &[("copied", 0), ("tagged", 0), ("deleted", 1)])?;
    ensure!(standby.dfsctl(["cat", FILM]).is_err(), "the old name is still there");
    put(standby, "dfs://photos/tree/2", b"edited")?;
    pass("photos", 4, &[("failures", 1)])?;
    has(standby, "dfs://photos/tree/2", b"edited")?;
    pass("photos --overwrite", 0, &[("copied", 1)])?;
    has(standby, "dfs://photos/tree/2", b"yy")?;

    let mut command = source
        .command("--output=json --timeout=2 mirror --all --delete --follow --interval=200ms".split(' '));
    let mut follower =
        command.arg(to(standby)).stdout(fs::File::create(source.scratch().join("passes"))?).spawn()?;
    let followed = outage(source, standby);
    follower.kill()?;
    follower.wait()?;
    followed?;

    replace_all_members(source)?;
    source.dfsctl(["cluster", "restore", &backup])?;
    pass("photos --delete", 4, &[("deleted", 0)])?;
    source.dfsctl(["cluster", "end-recovery"])?;
    source.dfsctl(["bucket", "rm", "photos"])?;
    source.dfsctl(["bucket", "create", "photos"])?;
    pass("photos --delete", 4, &[("deleted", 0), ("stopped", 1)])?;
    let from = format!("--from={}", standby.data_dir().join("dfsctl.toml").display());
    shapes.check(shapes.of("fail-back")?, &source.json(["fail-back", "photos", &from])?, &[])?;
    pass("photos --delete", 0, &[("copied", 0), ("deleted", 0)])?;
    has(source, "dfs://photos/moved", &film)?;
    has(standby, "dfs://photos/moved", &film)?;
    has(standby, "dfs://photos/own", b"own")
}

/// While a mirror follows, the standby is away for some changes.
fn outage(source: &Cluster, standby: &Cluster) -> Result<()> {
    let latest_pass = |what: &str, wanted: &dyn Fn(&Value) -> bool| {
        until(what, PATIENCE, || {
            let passes = fs::read_to_string(source.scratch().join("passes"))?;
            let last: Value = serde_json::from_str(passes.lines().last().context("no pass yet")?)?;
            ensure!(wanted(&last), "{last}");
            Ok(last)
        })
    };
    latest_pass("a clean pass", &|pass| pass["failures"] == 0)?;
    standby.kill_and_wait("m1")?;
    source.dfsctl(["rm", "dfs://photos/tree/3"])?;
    source.dfsctl(["bucket", "create", "later"])?;
    put(source, "dfs://later/note", b"note")?;
    let behind = latest_pass("both buckets to fail", &|pass| pass["failures"] == 2)?;
    latest_pass("the lag to grow", &|pass| {
        pass["lag_seconds"].as_f64() > behind["lag_seconds"].as_f64()
            && pass["synced_as_of"] == behind["synced_as_of"]
    })?;
    standby.start_process("m1")?;
    latest_pass("the standby to catch up", &|pass| {
        pass["synced_as_of"].as_str() > behind["synced_as_of"].as_str()
    })?;
    ensure!(standby.dfsctl(["cat", "dfs://photos/tree/3"]).is_err(), "the delete was lost");
    has(standby, "dfs://later/note", b"note")
}
