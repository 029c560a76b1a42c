//! The parts of dfsctl that other programs rely on: what each command prints with `--output json`, exit codes, contexts,
//! completions and manual pages. Also what fsck says when copies are missing.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dfs_client::{Client, Memory, PutOptions, Writer};
use serde_json::Value;

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, binaries, checked};
use crate::content;
use crate::scenario::Tier;
use crate::shapes::Shapes;
use crate::wait::until;

pub const COMMAND_LINE: Scenario = Scenario {
    name: "command-line",
    about: "dfsctl's JSON, exit codes, contexts, completions and manual pages are as documented.",
    run: command_line,
    tier: Tier::Ci,
    time_limit: Scenario::LONG_TIME_LIMIT,
    ..Scenario::DEFAULT
};

const PATIENCE: Duration = Duration::from_secs(40);

/// A row of the table in docs/reference/dfsctl.md and a command line of that row, in an order that works. `@` is the
/// scenario's folder, `#` the chunk of the file `a`.
const SHOWN: &[(&str, &str)] = &[
    ("put", "put @/a dfs://photos/a"),
    ("put -r", "put -r @/tree dfs://photos/tree"),
    ("get", "get dfs://photos/a @/b"),
    ("get -r", "get -r dfs://photos/tree @/fetched"),
    ("ls", "ls"),
    ("ls dfs://BUCKET/", "ls dfs://photos/"),
    ("find", "find dfs://photos/ SMALL"),
    ("tag", "tag dfs://photos/a colour=red"),
    ("tag", "tag dfs://photos/ team=blue"),
    ("tag", "tag dfs://photos/"),
    ("stat", "stat dfs://photos/a"),
    ("stat", "stat dfs://photos/tree/small"),
    ("stat --versions", "stat --versions dfs://photos/a"),
    ("prove", "prove dfs://photos/a"),
    ("prove --evm", "prove --evm dfs://photos/a"),
    ("cp", "cp dfs://photos/a dfs://photos/b"),
    ("cp -r", "cp -r dfs://photos/tree dfs://photos/copy"),
    ("mv", "mv dfs://photos/b dfs://photos/c"),
    ("rm", "rm dfs://photos/tree/small"),
    ("rm", "rm -r dfs://photos/copy"),
    ("stat --deleted", "stat --deleted dfs://photos/tree/small"),
    ("restore", "restore -r --dry-run dfs://photos/copy"),
    ("mv -r", "mv -r dfs://photos/tree dfs://photos/moved"),
    ("mv -r", "mv -r -T dfs://photos/moved dfs://photos/tree"),
    ("du", "du dfs://photos/"),
    ("watch --once", "watch dfs://photos/ --once"),
    ("sync", "sync dfs://photos/tree @/synced"),
    ("bucket create", "bucket create shapes"),
    ("bucket show", "bucket show shapes"),
    ("bucket ls", "bucket ls"),
    ("bucket set", "bucket set shapes --keep 1h"),
    ("bucket set --dry-run", "bucket set shapes --copies 2 --dry-run"),
    ("put", "put @/a dfs://shapes/a"),
    ("rm", "rm dfs://shapes/a"),
    ("bucket rm", "bucket rm shapes"),
    ("bucket ls --deleted", "bucket ls --deleted"),
    ("bucket restore", "bucket restore shapes"),
    ("bucket rm", "bucket rm shapes"),
    ("bucket purge", "bucket purge shapes"),
    ("bucket create", "bucket create locked --lock on"),
    ("put", "put @/a dfs://locked/a"),
    ("lock", "lock dfs://locked/a --for 1h --hold on"),
    ("stat", "stat dfs://locked/a"),
    ("bucket lifecycle", "bucket lifecycle locked --set old --past 90 --keep 3"),
    ("bucket notify", "bucket notify locked"),
    ("bucket cors", "bucket cors photos --set app --origin https://app.example.com --max-age 10m"),
    ("upload ls", "upload ls --long dfs://photos/"),
    ("upload rm", "upload rm dfs://photos/film"),
    ("node ls", "node ls"),
    ("node show", "node show n1"),
    ("cluster status", "cluster status"),
    ("cluster status", "status"),
    ("cluster balance", "cluster balance --dry-run --add 1T,rack"),
    ("cluster workers pause", "cluster workers pause lifecycle"),
    ("cluster workers", "cluster workers"),
    ("cluster workers resume", "cluster workers resume lifecycle"),
    ("cluster members ls", "cluster members ls"),
    ("cluster feature-level", "cluster feature-level"),
    ("cluster default-redundancy", "cluster default-redundancy --auto"),
    ("cluster public-access", "cluster public-access"),
    ("cluster public-acls", "cluster public-acls ignore"),
    ("cluster end-recovery", "cluster end-recovery"),
    ("cluster backup", "cluster backup @/backup"),
    ("chunk put", "chunk put --plan @/plan.json --index 0 @/a"),
    ("chunk locations", "chunk locations # --file dfs://photos/a"),
    ("user add", "user add ann --key-file @/ann.key"),
    ("user ls", "user ls"),
    ("user invite", "user invite bea --new --console http://localhost:9002"),
    ("user uninvite", "user uninvite bea"),
    ("user show", "user show ann"),
    ("user set", "user set ann --role readonly"),
    ("quota set", "quota set --user ann --bytes 1G --files 9"),
    ("quota show", "quota show"),
    ("quota show", "quota show --bucket photos"),
    ("quota clear", "quota clear --user ann"),
    ("user disable", "user disable ann"),
    ("user enable", "user enable ann"),
    ("user whoami", "user whoami"),
    ("user password", "user password ann --password-file @/password"),
    ("login", "login ann --password-file @/password"),
    ("logout", "logout"),
    ("group add", "group add editors"),
    ("group join", "group join editors ann"),
    ("group ls", "group ls"),
    ("bucket share", "bucket share photos editors --write"),
    ("bucket show", "bucket show photos"),
    ("bucket unshare", "bucket unshare photos editors"),
    ("share grant", "share grant dfs://photos/tree/ editors --read"),
    ("share grants", "share grants dfs://photos"),
    ("share revoke", "share revoke dfs://photos/tree/ editors"),
    ("bucket policy", "bucket policy photos"),
    ("bucket public-acls", "bucket public-acls photos"),
    ("policy put", "policy put nothing @/policy.json"),
    ("policy attach", "policy attach nothing editors"),
    ("policy show", "policy show nothing"),
    ("policy ls", "policy ls"),
    ("access", "access dfs://photos/"),
    ("policy detach", "policy detach nothing editors"),
    ("policy rm", "policy rm nothing"),
    ("group leave", "group leave editors ann"),
    ("group rm", "group rm editors"),
    ("apikey create", "apikey create ci --bucket photos --read --expires 1d --key-file @/ci.key"),
    ("apikey ls", "apikey ls"),
    ("apikey revoke", "apikey revoke ci"),
    ("s3key create", "s3key create tools --bucket photos --read --expires 1d --key-file @/tools.env"),
    ("s3key ls", "s3key ls"),
    ("s3key revoke", "s3key revoke tools"),
    ("share", "share dfs://photos/a --expires 1d --gateway https://localhost"),
    ("share ls", "share ls"),
    ("share ls", "share ls dfs://photos/"),
    ("share set", "share set dfs://photos/a --label ann --expires 2d"),
    ("share policy", "share policy photos --max-lifetime 30d"),
    ("share policy", "share policy --cluster"),
    ("share rm", "share rm dfs://photos/a"),
    ("add", "add --to dfs://photos/ipfs @/tree"),
    ("publish", "publish dfs://photos/a --profile unixfs-v1-2025"),
    ("publish", "publish dfs://photos/tree/"),
    ("publications", "publications dfs://photos/"),
    ("unpublish", "unpublish dfs://photos/a"),
    ("pin ls", "pin ls"),
    ("audit search", "audit search --operation CreateBucket --path dfs://photos/"),
    ("audit verify", "audit verify"),
    ("user rm", "user rm ann"),
    ("bench small-write", "bench small-write --count 20 --no-raw --clean"),
    ("bench rest-list", "bench rest-list --count 20"),
    ("bench growth", "bench growth --count 200 --reads 50"),
    ("pki init", "pki init @/pki --metadata m1=localhost --chunk-server n1=localhost"),
    ("cluster certificates revoke", "cluster certificates revoke @/pki/n1/cert.pem"),
    ("cluster certificates ls", "cluster certificates ls"),
    ("cluster certificates accept", "cluster certificates accept @/pki/n1/cert.pem"),
    ("machine ls", "machine ls"),
    ("machine maintenance", "machine maintenance n1 --for 1m --force"),
    ("machine maintenance", "machine maintenance n1 --end"),
    ("key status", "key status"),
    ("key ls", "key ls"),
    ("key add", "key add"),
    ("key rotate", "key rotate"),
    ("key prune", "key prune --abandon-backups"),
    ("explain", "explain"),
    ("explain CODE", "explain not_found"),
    ("dev status", "dev status --data-dir %"),
    ("context add", "context add shown %/dfsctl.toml"),
    ("context use", "context use shown"),
    ("context ls", "context ls"),
    ("context rm", "context rm shown"),
    ("completions", "completions bash"),
    ("man", "man @/man"),
];

/// Rows that have no line above: fsck comes at the end, and what `node remove` takes away is needed until then. There is no
/// gateway here, through which content comes by its CID; the scenarios `slow-s3-clients`, `ipfs-sizes` and `ipfs-peers` have
/// one. `gateway-operation` runs `cluster check`, `import-from-minio` the imports, and `join` the commands that set machines up.
/// The scenarios of the web console run `dev console`, and `mount-faults` and `mount-promises` run `mount` and `spool`.
const NOT_SHOWN: &[&str] = &[
    // `serve-keys` compares its fields with the row.
    "serve",
    "bench s3",
    // `bench-cluster` compares its fields with the row.
    "bench cluster",
    "bench cid",
    // It never ends.
    "bench bare",
    "sync --watch",
    "watch",
    "cluster check",
    "apikey recover",
    "cluster init",
    "cluster init --restore",
    "cluster token create",
    "cluster token ls",
    "cluster token rm",
    "cluster approve",
    "dev console",
    "join",
    "leave",
    "disk add",
    "disk replace",
    "machine ok-to-stop",
    "machine remove",
    "machine restart",
    "kubernetes csi-node",
    "kubernetes prepare",
    "kubernetes recovery-kit",
    "pki renew",
    "pki renew-root",
    "pki rotate-issuer",
    "cluster fsck",
    "cluster recover",
    "cluster restore",
    "cluster restore s3://BUCKET",
    "cluster restore --chunks-only",
    "cluster restore --list",
    "cluster backup --content",
    "cluster backup drill",
    "cluster backup-schedule add",
    "cluster backup-schedule ls",
    "cluster backup-schedule rm",
    "cluster backup-schedule run",
    "pki check-kit",
    "mirror",
    "mount",
    "spool ls",
    "spool commit",
    "spool export",
    "spool discard",
    "fail-back",
    "import",
    "import finish",
    "import --all",
    "node remove",
    "get ipfs://CID",
    "get ipfs://FOLDER",
    "pin add",
    "status",
    "peers",
    "findprovs",
    "dht",
    "pubsub sub",
];

/// Wrong inputs and the exit codes that scripts ask for.
const REFUSED: &[(&str, i32)] = &[
    ("stat dfs://photos/nothing", 3),
    ("ls dfs://nowhere/", 3),
    ("bucket create photos", 4),
    ("bucket rm photos", 4),
    ("bucket share photos nobody --read", 3),
    ("bucket share photos admin", 2),
    ("user disable admin", 4),
    ("cp dfs://photos/a nowhere", 2),
    ("put -r . dfs://nowhere/", 3),
    ("get dfs://photos/tree elsewhere", 3),
    ("get -r dfs://photos/none/ elsewhere", 3),
    ("cp -r dfs://photos/none/ dfs://photos/some", 3),
    ("rm -r dfs://photos/none/", 3),
    ("mv --no-clobber dfs://photos/a dfs://photos/c", 4),
    ("node show n9", 3),
    ("machine ok-to-stop n9", 3),
    ("machine remove n9", 3),
    ("machine maintenance n1", 2),
    ("cluster workers pause nothing", 3),
    ("cluster workers pause tick", 4),
    ("cluster workers --server n9", 3),
    ("context use nobody", 3),
    ("--context nobody ls", 3),
    ("--context a --config b ls", 2),
    ("context add bad/name FILE", 2),
    ("completions tcsh", 2),
    ("nonsense", 2),
    ("get dfs://photos/a", 2),
    ("bucket", 2),
    ("share dfs://photos/nothing --gateway https://localhost", 3),
    ("share dfs://photos/a", 2),
    ("upload rm dfs://photos/nothing", 3),
    ("upload rm dfs://photos/", 2),
    ("bucket cors photos --remove nothing", 2),
    ("tag --version 1 dfs://photos/", 2),
    ("share rm dfs://photos/a", 3),
    ("quota set --bytes 1G", 2),
    ("quota set --bucket nowhere --bytes 1G", 3),
    ("quota set --bucket photos --user admin --bytes 1G", 2),
    ("ls --no-such", 2),
];

/// The generated pages of commands and settings say what the programs say.
fn references_are_current() -> Result<()> {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/references.py");
    checked("scripts/references.py", Command::new(script).arg("--check").arg(binaries()?).output()?).map(drop)
}

fn command_line(context: &Context) -> Result<()> {
    references_are_current()?;
    let options = ClusterOptions::default()
        .patient_members()
        .set("DFS_NODE_SUSPECT_MS", 2_000)
        .set("DFS_NODE_DOWN_MS", 3_000)
        .set("DFS_BACKGROUND_MS", 100);
    let cluster = Cluster::start(&options)?;
    let folder = cluster.scratch();
    let dfsctl = |line: &str| -> Command {
        let mut command = cluster.command(line.split(' '));
        command.env("XDG_CONFIG_HOME", folder.join("config"));
        command
    };
    cluster.dfsctl(["bucket", "create", "photos"])?;
    let local = folder.join("a");
    content::write_file(&local, context.seed, "a", 100_000)?;
    shapes(&cluster, &dfsctl)?;
    for (line, code) in REFUSED {
        let output = dfsctl(line).args(["--output", "json"]).output()?;
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        ensure!(output.status.code() == Some(*code), "{line}: {}, not {code}: {said}", output.status);
        ensure!(output.stdout.is_empty() && !said.is_empty(), "{line}: an error goes to stderr alone");
        let error: Value = serde_json::from_str(said.lines().last().unwrap_or_default())
            .with_context(|| format!("{line}: no JSON: {said}"))?;
        let error = &error["error"];
        ensure!(
            error["exit"] == *code && error["code"].is_string() && error["message"].is_string(),
            "{said}"
        );
    }
    contexts(&cluster, &dfsctl)?;
    let pages = folder.join("man");
    ensure!(dfsctl(&format!("man {}", pages.display())).output()?.status.success());
    let page = std::fs::read_to_string(pages.join("dfsctl-cluster-fsck.1"))?;
    ensure!(page.contains("Examples"), "a page without the examples");
    let piped = dfsctl("node ls").output()?.stdout;
    ensure!(!piped.contains(&0x1b), "colour in a pipe");
    let always = dfsctl("node ls --color always").output()?.stdout;
    ensure!(always.contains(&0x1b), "no colour though asked for");
    missing_copies(&cluster)?;
    hidden_losses(&cluster)
}

/// Every row of the documented table has a command that was run and printed just that.
fn shapes(cluster: &Cluster, dfsctl: &impl Fn(&str) -> Command) -> Result<()> {
    let (folder, data) = (cluster.scratch(), cluster.data_dir());
    let shapes = Shapes::documented()?;
    for name in ["small", "other"] {
        std::fs::create_dir_all(folder.join("tree"))?;
        std::fs::write(folder.join("tree").join(name), name)?;
    }
    std::fs::write(folder.join("password"), "correct horse battery")?;
    std::fs::write(folder.join("policy.json"), r#"{"Statement": []}"#)?;
    // What S3 tools leave behind when they are interrupted.
    tokio::runtime::Runtime::new()?.block_on(async {
        let client = Client::connect(cluster.config()?).await?;
        let upload = client.begin_multipart("/photos/film", &PutOptions::default()).await?;
        client.put_part("/photos/film", upload, 1, "the first minute").await?;
        anyhow::Ok(())
    })?;
    let mut chunk = String::new();
    let mut rows = BTreeSet::new();
    for (row, line) in SHOWN {
        if *row == "chunk put" {
            let order = r#"curl -X POST -d {"path":"/photos/planned","size":100000} /init_upload"#;
            let plan = dfsctl(order).output()?;
            ensure!(plan.status.success(), "{order}: {}", String::from_utf8_lossy(&plan.stderr));
            std::fs::write(folder.join("plan.json"), plan.stdout)?;
        }
        let line = line.replace('@', &folder.display().to_string());
        let line = line.replace('%', &data.display().to_string()).replace('#', &chunk);
        let ask = || -> Result<Value> {
            printed(dfsctl(&line).args(["--output", "json"]).output()?).with_context(|| line.clone())
        };
        let answer = match *row {
            // It fails if a busy server does not say within two seconds that it is ready.
            "dev status" => until("every server to be ready", PATIENCE, ask),
            _ => ask(),
        }?;
        shapes.check(shapes.of(row)?, &answer, &[]).with_context(|| format!("{line}: {answer}"))?;
        if let Some(id) = answer["worst_chunk"]["chunk_id"].as_str() {
            chunk = id.to_owned();
        }
        rows.insert(*row);
    }
    // A put may end with two copies, and the third is made later. Until then fsck fails.
    let fsck = until("fsck to find all copies", PATIENCE, || {
        printed(cluster.command(["cluster", "fsck", "--output", "json"]).output()?)
    })?;
    shapes.check(shapes.of("cluster fsck")?, &fsck, &[])?;
    rows.extend(NOT_SHOWN);
    for (commands, fields) in &shapes.rows {
        let shown = fields.starts_with('(') || commands.iter().any(|command| rows.contains(command.as_str()));
        ensure!(shown, "no command of the row {commands:?} was run");
    }
    Ok(())
}

fn printed(output: std::process::Output) -> Result<Value> {
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    serde_json::from_str(&text).with_context(|| format!("no JSON: {text}"))
}

/// Two contexts, one of which is current. They work without DFSCTL_CONFIG, which would win over them.
fn contexts(cluster: &Cluster, dfsctl: &impl Fn(&str) -> Command) -> Result<()> {
    let config = cluster.data_dir().join("dfsctl.toml");
    for name in ["one", "two"] {
        let added = dfsctl(&format!("context add {name} {}", config.display())).output()?;
        ensure!(added.status.success(), "{}", String::from_utf8_lossy(&added.stderr));
    }
    let without = |line: &str| -> Result<std::process::Output> {
        Ok(dfsctl(line).env_remove("DFSCTL_CONFIG").env("XDG_DATA_HOME", cluster.scratch()).output()?)
    };
    ensure!(without("ls dfs://photos/")?.status.success(), "the current context is not used");
    ensure!(without("--context two ls dfs://photos/")?.status.success());
    ensure!(without("context use two")?.status.success());
    let shown = String::from_utf8(without("context show two")?.stdout)?;
    ensure!(shown.contains("(current)"), "{shown}");
    ensure!(without("context rm two")?.status.success());
    let none = without("ls")?;
    ensure!(none.status.code() == Some(2), "a context that is gone is still used");
    Ok(())
}

fn fsck(cluster: &Cluster, bucket: &str) -> Result<(Option<i32>, Value)> {
    let output = cluster.command(["cluster", "fsck", bucket, "--output", "json"]).output()?;
    Ok((output.status.code(), serde_json::from_slice(&output.stdout)?))
}

/// Writes a file of these chunks. So a short file can have many of them.
async fn write_chunks(client: &Client, path: &str, chunks: &[&str]) -> Result<()> {
    let memory = Memory::new(1 << 20);
    let mut writer = client.write(path, 0, None).await?;
    for chunk in chunks {
        let length = chunk.len() as u64;
        let mut plain = Writer::buffer(length);
        plain.extend_from_slice(chunk.as_bytes());
        writer.push(plain, memory.take(length).await).await?;
    }
    writer.commit(None, &PutOptions::default()).await?;
    Ok(())
}

/// fsck used to look only at the current version of each file and at its first 64 pages. So it said "0 lost" and
/// exited with 0 when all copies of an old version were gone, or those of a chunk after the 64th page.
fn hidden_losses(cluster: &Cluster) -> Result<()> {
    for bucket in ["probes", "long", "overwritten"] {
        cluster.dfsctl(["bucket", "create", "--copies", "1", bucket])?;
    }
    let runtime = tokio::runtime::Runtime::new()?;
    // There is one copy of each chunk, so only the chunks on n1 are lost with it.
    runtime.block_on(async {
        let mut config = cluster.config()?;
        config.parallel_chunks = 64;
        let client = Client::connect(config).await?;
        let (mut kept, mut lost) = (None, None);
        for n in 0..64 {
            // Each content is a chunk of its own, whose id decides where it goes. The file keeps it there.
            let (path, content) = (format!("/probes/{n}"), format!("part {n}"));
            write_chunks(&client, &path, &[&content]).await?;
            let chunk = client.stat_with_copies(path.as_str()).await?.worst_chunk.context("a chunk")?;
            let found = if chunk.locations[0].node_id == "n1" { &mut lost } else { &mut kept };
            found.get_or_insert(content);
            if kept.is_some() && lost.is_some() {
                break;
            }
        }
        let (kept, lost) = (kept.context("a chunk elsewhere")?, lost.context("a chunk on n1")?);
        // 64 pages of 64 chunks, all the same, and one more.
        let mut chunks = vec![kept.as_str(); 64 * 64];
        chunks.push(&lost);
        write_chunks(&client, "/long/file", &chunks).await?;
        write_chunks(&client, "/overwritten/file", &[&lost]).await?;
        client.put("/overwritten/file", "small", PutOptions::default()).await?;
        anyhow::Ok(())
    })?;
    cluster.kill_and_wait("n1")?;
    for bucket in ["long", "overwritten"] {
        until("fsck to see what is lost", PATIENCE, || {
            let (code, census) = fsck(cluster, bucket)?;
            ensure!(code == Some(7) && census["files_lost"] == 1, "{bucket}: {code:?} {census}");
            Ok(())
        })?;
    }
    Ok(())
}

/// With two of three nodes down, fsck names the file and exits with 1. With all three down it exits with 7. When all
/// are back, nothing is missing.
fn missing_copies(cluster: &Cluster) -> Result<()> {
    let fsck = || fsck(cluster, "photos");
    let finds = |code: i32, present: u64| {
        until("what fsck finds", PATIENCE, || {
            let (found, census) = fsck()?;
            ensure!(found == Some(code), "{found:?}, not {code}: {census}");
            ensure!(
                census["files"][0]["present"] == present && census["files_lacking_copies"] == 2,
                "{census}"
            );
            Ok(())
        })
    };
    cluster.kill_and_wait("n1")?;
    cluster.kill_and_wait("n2")?;
    finds(1, 1)?;
    // The state lists the chunks of a lost node in steps, after the leader knows that it is down.
    until("status counts them", PATIENCE, || {
        let status = cluster.json(["cluster", "status"])?;
        let copies = &status["chunks_by_copies"][0];
        ensure!(copies["present"] == 1 && copies["wanted"] == 3, "{}", status["chunks_by_copies"]);
        Ok(())
    })?;
    cluster.kill_and_wait("n3")?;
    finds(7, 0)?;
    for node in ["n1", "n2", "n3"] {
        cluster.start_process(node)?;
    }
    until("all copies again", PATIENCE, || {
        let (code, census) = fsck()?;
        ensure!(code == Some(0) && census["files_lacking_copies"] == 0, "{code:?} {census}");
        Ok(())
    })
}
