//! The packages of `make dist`, unpacked outside the checkout.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, binaries, checked};
use crate::faults::needs;
use crate::scenario::Tier;

pub const PACKAGES: Scenario = Scenario {
    name: "packages",
    about: "The tarball and the .deb have the same programs, which run a cluster. The units are valid, and their checks pass \
            with the settings files of the package and the keys of dfsctl pki.",
    run,
    tier: Tier::Ci,
    ..Scenario::DEFAULT
};

/// Each server's program, and the name that its settings file has for it.
const SERVERS: [(&str, &str); 3] = [("metadata-server", "m1"), ("chunk-server", "n1"), ("gateway", "g1")];

fn run(_: &Context) -> Result<()> {
    let cluster = Cluster::start(&ClusterOptions::default().metadata(1).gateways(1))?;
    let folder = cluster.scratch();
    let mut dist = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/dist.sh"));
    checked("dist.sh", dist.arg(&folder).env("DFS_BIN_DIR", binaries()?).output()?)?;
    shell(&folder, "sha256sum --check SHA256SUMS && dpkg-deb --extract distribute_*.deb root")?;
    shell(
        &folder,
        "mkdir local && tar -C local --strip-components=1 -xf distribute-*.tar.gz && diff -r local/bin root/usr/bin",
    )?;
    let root = folder.join("root");
    for file in [
        "share/man/man1/dfsctl-sync.1.gz",
        "share/bash-completion/completions/dfsctl",
        "lib/sysusers.d/distribute.conf",
    ] {
        ensure!(fs::metadata(root.join("usr").join(file)).context(file)?.len() > 0, "{file} is empty");
    }
    // The holders of BSD licences in a crate's NOTICE, in a bundled C++ library, and in the web console.
    for holder in ["Latigo LLC", "The LevelDB Authors", "Kevin Decker"] {
        for tree in ["local", "root/usr"] {
            let notices = fs::read_to_string(folder.join(tree).join("share/doc/distribute/THIRD-PARTY"));
            ensure!(notices.context("THIRD-PARTY")?.contains(holder), "{tree} lacks the notice of {holder}");
        }
    }
    for tree in ["local", "root/usr"] {
        let dead = dead_links(&folder.join(tree).join("share/doc/distribute").canonicalize()?)?;
        ensure!(dead.is_empty(), "the documents in {tree} have {} dead links: {dead:#?}", dead.len());
    }
    debian_version(&folder)?;
    sbom(&folder)?;
    units(&root)?;

    let programs = root.join("usr/bin");
    cluster.stop_all(&cluster.ids()?)?;
    cluster.up_with(&programs)?;
    for process in cluster.processes()? {
        let line = fs::read(format!("/proc/{}/cmdline", process.pid))?;
        ensure!(
            line.starts_with(programs.as_os_str().as_encoded_bytes()),
            "{} is not of the package",
            process.id
        );
    }
    let dfsctl = |args: &[&str]| {
        checked("dfsctl", cluster.command_of(&programs, args).current_dir(&programs).output()?)
    };
    dfsctl(&["bucket", "create", "files"])?;
    dfsctl(&["put", "gateway", "dfs://files/"])?;
    ensure!(
        dfsctl(&["cat", "dfs://files/gateway"])? == fs::read(programs.join("gateway"))?,
        "other bytes came back"
    );
    needs::root()?;
    shell(&folder, concat!("'", env!("CARGO_MANIFEST_DIR"), "/../scripts/deb-test.sh' distribute_*.deb"))
        .map(drop)
}

fn shell(folder: &Path, line: &str) -> Result<Vec<u8>> {
    checked(line, Command::new("sh").args(["-c", line]).current_dir(folder).output()?)
}

/// The links and pictures of the packaged documents that lead to no file of the package.
fn dead_links(documents: &Path) -> Result<Vec<String>> {
    let (mut links, mut dead) = (0, Vec::new());
    for name in String::from_utf8(shell(documents, "find . -name '*.md'")?)?.lines() {
        let page = documents.join(name);
        let text = fs::read_to_string(&page)?;
        for (link, _) in text.split("](").skip(1).filter_map(|rest| rest.split_once(')')) {
            let path = link.split_once('#').map_or(link, |(path, _)| path);
            if path.is_empty() || path.contains("://") {
                continue;
            }
            links += 1;
            let target = page.parent().context("a folder")?.join(path).canonicalize();
            if !target.is_ok_and(|target| target.starts_with(documents)) {
                dead.push(format!("{name}: {link}"));
            }
        }
    }
    ensure!(links > 100, "only {links} links were found in {}", documents.display());
    Ok(dead)
}

/// apt upgrades from the last release to a release candidate, and from that to its release.
fn debian_version(folder: &Path) -> Result<()> {
    let ours = env!("CARGO_PKG_VERSION");
    let (relation, release) = ours.split_once('-').map_or(("eq", ours), |(release, _)| ("lt", release));
    let line = format!(
        "version=$(dpkg-deb --field distribute_*.deb Version) && dpkg --compare-versions $version gt 1.0.0~rc.1 && \
         dpkg --compare-versions $version {relation} {release}"
    );
    shell(folder, &line).map(drop)
}

fn sbom(folder: &Path) -> Result<()> {
    shell(folder, "grep -q 'cdx.json$' SHA256SUMS").context("SHA256SUMS lacks the SBOM")?;
    let sbom: Value = serde_json::from_slice(&shell(folder, "cat distribute-*.cdx.json")?)?;
    ensure!(sbom["metadata"]["component"]["version"] == env!("CARGO_PKG_VERSION"), "{}", sbom["metadata"]);
    let components = sbom["components"].as_array().context("components")?;
    let has = |name: &str| components.iter().any(|component| component["name"] == name);
    for name in ["metadata-server", "librocksdb-sys", "rustls", "preact"] {
        ensure!(has(name), "the SBOM lacks {name}");
    }
    for name in ["proptest", "serde_derive", "typescript"] {
        ensure!(!has(name), "the SBOM has {name}, which no program contains");
    }
    let has_bridge = folder.join("local/bin/ipfs-bridge").exists();
    ensure!(has("libp2p") == has_bridge, "libp2p belongs into the SBOM only with the bridge");
    Ok(())
}

/// Follows docs/operations/deploy.md with all paths below `root`.
fn units(root: &Path) -> Result<()> {
    let below_root = |file: PathBuf| -> Result<String> {
        let text = fs::read_to_string(&file).with_context(|| file.display().to_string())?;
        let paths = ["/usr/bin/", "/etc/dfs", "/var/lib/dfs"].into_iter();
        Ok(paths.fold(text, |text, path| text.replace(path, &format!("{}{path}", root.display()))))
    };
    let members = "m1=m1.example:8080,m2=m2.example:8080,m3=m3.example:8080";
    shell(
        root,
        &format!(
            "usr/bin/dfsctl pki init secrets --metadata {members} --chunk-server n1=n1.example --gateway g1=s3.example"
        ),
    )?;
    for (program, name) in SERVERS {
        shell(
            root,
            &format!(
                "install -D -m 600 -t etc/dfs/{name} secrets/{name}/* && mkdir -p var/lib/dfs/{program}"
            ),
        )?;
        let settings = below_root(root.join(format!("usr/share/distribute/{program}.toml")))?;
        fs::write(root.join(format!("etc/dfs/{program}.toml")), settings)?;
        let unit = below_root(root.join(format!("usr/lib/systemd/system/dfs-{program}.service")))?;
        let check = unit
            .lines()
            .find_map(|line| line.strip_prefix("ExecStartPre="))
            .context("a check before the start")?;
        shell(root, check)?;
        fs::write(root.join(format!("dfs-{program}.service")), &unit)?;
        shell(
            root,
            &format!("! command -v systemd-analyze || systemd-analyze verify ./dfs-{program}.service"),
        )?;
    }
    Ok(())
}
