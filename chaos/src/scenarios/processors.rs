//! The programs under QEMU's user-mode emulation, which raises SIGILL for an instruction that its processor lacks.
//!
//! Only a release build has the RocksDB of `scripts/rocksdb.sh`, so before a release run this with the packaged programs in
//! `DFS_BIN_DIR`.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, binaries, checked};
use crate::faults::needs;
use crate::scenario::Weight;
use crate::{content, stranger};

pub const OLDEST_PROCESSOR: Scenario = Scenario {
    name: "oldest-processor",
    about: "Under QEMU, dfsctl and all servers put and get files on x86-64-v2, x86-64-v2-AES and x86-64-v3, which lack PCLMULQDQ. \
            On an older processor the servers and `dfsctl serve` say what it lacks.",
    run,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

const V2: &str = "qemu64,+popcnt,+pni,+sse4.1,+sse4.2,+ssse3";
/// The CPU types of Proxmox, and what each adds to [`V2`].
const SUPPORTED: [(&str, &str); 3] = [
    ("x86-64-v2", ""),
    ("x86-64-v2-AES", ",+aes"),
    ("x86-64-v3", ",+aes,+avx,+avx2,+bmi1,+bmi2,+f16c,+fma,+abm,+movbe,+xsave"),
];
/// QEMU's models, and the end of the list of what each lacks.
const TOO_OLD: [(&str, &str); 2] =
    [("kvm64", "SSSE3, SSE4.1, SSE4.2, POPCNT."), ("Penryn", "lacks SSE4.2, POPCNT.")];
/// Each takes other libraries.
const BUCKETS: [(&str, &str); 3] =
    [("copies", "--copies=3"), ("coded", "--erasure=2+1"), ("compressed", "--compression=zstd")];
/// An inline file, and one that is long enough for erasure coding.
const LENGTHS: [usize; 2] = [1000, 1_200_000];

fn run(context: &Context) -> Result<()> {
    if !cfg!(target_arch = "x86_64") {
        println!("  only x86-64 has an oldest processor");
        return Ok(());
    }
    let qemu = needs::file(&["/usr/bin/qemu-x86_64"], "qemu-user")?;
    let cluster = Cluster::start(&ClusterOptions::default().metadata(1).chunk_servers(3).gateways(1))?;
    for (bucket, option) in BUCKETS {
        cluster.dfsctl(["bucket", "create", bucket, option])?;
    }
    for (name, added) in SUPPORTED {
        let programs = emulated(&qemu, &format!("{V2}{added}"), &cluster.scratch().join(name))?;
        cluster.stop_all(&cluster.ids()?)?;
        put_and_get(&cluster, &programs, name, context.seed)
            .with_context(|| format!("on {name}\n{}", cluster.log_tails(5)))?;
        for process in cluster.processes()? {
            let program = fs::read_link(format!("/proc/{}/exe", process.pid))?;
            ensure!(program == qemu.canonicalize()?, "{} runs {}", process.id, program.display());
        }
        println!("  {name}: the files came back");
    }
    for (model, lacks) in TOO_OLD {
        let programs = emulated(&qemu, model, &cluster.scratch().join(model))?;
        let mut serve = cluster.command_of(&programs, ["serve", "--listen=127.0.0.1"]);
        serve.args(free_ports()?).arg(programs.join("disk"));
        let servers = ["metadata-server", "chunk-server"].map(|name| Command::new(programs.join(name)));
        for mut command in servers.into_iter().chain([serve]) {
            let output = command.output()?;
            let said = String::from_utf8_lossy(&output.stderr);
            let is_clear =
                ["needs an x86-64-v2 processor", lacks, "CPU type"].iter().all(|part| said.contains(part));
            ensure!(output.status.code() == Some(1) && is_clear, "{command:?}: {}: {said}", output.status);
        }
        println!("  {model}: refused");
    }
    Ok(())
}

/// Fills `folder` with scripts that have the programs' names, and run them on this processor.
fn emulated(qemu: &Path, cpu: &str, folder: &Path) -> Result<PathBuf> {
    fs::create_dir(folder)?;
    // dfsctl takes the servers from beside its own file, and recognizes a server's process by the first argument.
    let dfsctl = folder.join("dfsctl-itself");
    fs::copy(binaries()?.join("dfsctl"), &dfsctl)?;
    for name in ["dfsctl", "metadata-server", "chunk-server", "gateway"] {
        let program = if name == "dfsctl" { dfsctl.clone() } else { binaries()?.join(name) };
        let line = format!("exec -a {name} '{}' -cpu {cpu} '{}' \"$@\"", qemu.display(), program.display());
        fs::write(folder.join(name), format!("#!/usr/bin/env bash\n{line}\n"))?;
        fs::set_permissions(folder.join(name), fs::Permissions::from_mode(0o755))?;
    }
    Ok(folder.to_owned())
}

fn put_and_get(cluster: &Cluster, programs: &Path, label: &str, seed: u64) -> Result<()> {
    cluster.up_with(programs)?;
    let dfsctl = |args: &[&str]| checked("dfsctl", cluster.command_of(programs, args).output()?);
    let key = format!("authorization: Bearer {}", cluster.admin_key()?);
    let web = cluster.process("g1")?.addresses["web"].clone();
    let source = cluster.scratch().join("source").display().to_string();
    // Each has other bytes, so that no put is deduplicated. Half of each byte is random, so that zstd has work to do.
    let write_source = |path: &str, length: usize| {
        let bytes: Vec<u8> = content::bytes(seed, path, length).iter().map(|byte| byte & 0x0f).collect();
        fs::write(&source, &bytes).map(|()| bytes)
    };
    for (bucket, _) in BUCKETS {
        for length in LENGTHS {
            let path = format!("{bucket}/{label}-{length}");
            let (bytes, address) = (write_source(&path, length)?, format!("dfs://{path}"));
            dfsctl(&["put", &source, &address])?;
            ensure!(dfsctl(&["cat", &address])? == bytes, "{address} has other bytes");

            let url = format!("https://{web}/b/{path}-by-gateway");
            let bytes = write_source(&format!("{path}-by-gateway"), length)?;
            let (status, body) = stranger::ask(cluster, &url, &["-H", &key, "-T", &source])?;
            ensure!((200..300).contains(&status), "{url}: {status} {}", String::from_utf8_lossy(&body));
            ensure!(stranger::get(cluster, &url, &["-H", &key])? == bytes, "{url} has other bytes");
        }
    }
    Ok(())
}

/// The options that give `dfsctl serve` ports which are free now.
fn free_ports() -> Result<Vec<String>> {
    let listeners = ["s3", "console", "web"].map(|name| (name, std::net::TcpListener::bind("127.0.0.1:0")));
    let mut options = Vec::new();
    for (name, listener) in listeners {
        options.push(format!("--{name}-port={}", listener?.local_addr()?.port()));
    }
    Ok(options)
}
