//! The manual's sessions with curl and grpcurl, typed against `dfsctl serve`, and what `dfsctl chunk` refuses.

use std::fs::{self, File};
use std::net::TcpListener;
use std::process::Child;
use std::time::Duration;

use anyhow::{Result, ensure};
use rustix::process::{Pid, Signal, kill_process};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions};
use crate::faults::needs;
use crate::scenario::Tier;
use crate::transcript::{output_matches, shell};
use crate::wait::until;

pub const UPLOAD: Scenario = Scenario {
    name: "upload-by-hand",
    about: "The lines of docs/guides/upload-by-hand.md work as printed. `dfsctl chunk` refuses input that does not fit the plan, \
            and chunks that the file does not have.",
    run: upload,
    tier: Tier::Ci,
    ..Scenario::DEFAULT
};

pub const SDK_HEALTH: Scenario = Scenario {
    name: "sdk-health",
    about: "The grpcurl lines of docs/guides/sdk.md work as printed.",
    run: sdk_health,
    ..Scenario::DEFAULT
};

const PAGE: &str = include_str!("../../../docs/guides/upload-by-hand.md");
const SDK_GUIDE: &str = include_str!("../../../docs/guides/sdk.md");
const START_TIME: Duration = Duration::from_secs(120);

/// They run in the folder that the page leaves. Each has a script, its exit code, and a part of what it prints.
const CASES: &[(&str, i32, &str)] = &[
    ("head -c 100 part.0 > short; put 0 short", 2, "planned with 4194304 bytes, but short has 100"),
    ("put 0 original", 2, "original has more"),
    ("put 0 part.2", 2, "part.2 has 611392"),
    ("put 2 part.0", 2, "planned with 611392 bytes"),
    ("put 3 part.2", 2, "the chunks 0 to 2"),
    ("put 0 /dev/null", 2, "has 0"),
    ("put 0 /dev/zero", 2, "has more"),
    ("head -c 4194303 part.0 | put 0 -", 2, "standard input has 4194303"),
    ("put 2 <(cat part.2; echo)", 2, "has more"),
    ("cat part.2 | put 2 -", 0, r#""size":611392"#),
    // The first response to `/init_upload` lists only the chunks 0 to 63.
    ("plan 268435466; put 64 part.2", 2, "planned with 10 bytes"),
    ("plan 268435466; put 64 <(head -c 10 part.2)", 0, r#""index":64"#),
    ("plan 0; put 0 part.2", 2, "the upload is empty"),
    ("plan -1 || put 0 part.0", 2, "holds an error"),
    (
        "plan 611392; put 0 part.2 | jq --slurpfile p next.json --slurpfile s sent.json \
         '{upload_id: $p[0].upload_id, chunks: [.secret = $s[0].secret]}' | rest /commit_upload -d @-",
        22,
        "the secret does not open this chunk",
    ),
    ("get 3 stat.json", 2, "the chunks 0 to 2"),
    ("get 0 plan.json", 2, "is not the response of GET /stat"),
    ("get 0 <(jq '.chunks[0].chunk_id = .chunks[1].chunk_id' stat.json)", 3, "has no chunk"),
    ("get 1 <(jq '.chunks[1].offset += 1' stat.json)", 3, "has no chunk"),
    ("get 1 <(jq '.chunks[1].offset = 9000000' stat.json)", 3, "has no chunk"),
    ("get 0 <(rest '/stat?path=/by-hand/file&first_chunk=2')", 2, "first_chunk=0"),
    ("get 2 <(rest '/stat?path=/by-hand/file&first_chunk=2') | cmp - part.2", 0, ""),
    ("dfsctl put sent.json dfs://by-hand/file; get 1 stat.json | cmp - part.1", 0, ""),
    ("get 0 <(rest '/stat?path=/by-hand/file')", 2, "dfsctl cat"),
    ("dfsctl rm --purge dfs://by-hand/file; get 0 stat.json", 3, ""),
];

/// Runs before each of the [`CASES`]. `plan` begins an upload, and `put` sends a chunk of it. The output ends with the exit code.
const PREAMBLE: &str = r#"
plan() { rest /init_upload -d "{\"path\": \"/by-hand/next\", \"size\": $1}" > next.json; }
put() { dfsctl chunk put --plan next.json --index "$@"; }
get() { dfsctl chunk get --index "$1" --stat "$2"; }
plan 9000000
exec 2>&1
trap 'printf "\nexit %s" $?; exit 0' EXIT"#;

fn upload(_: &Context) -> Result<()> {
    needs::file(&["/usr/bin/jq", "/usr/local/bin/jq"], "jq")?;
    let serve = Serve::start()?;
    serve.type_page(PAGE, "")?;
    let mut failures = Vec::new();
    for (script, code, part) in CASES {
        let printed = serve.shell(&format!(". ./session{PREAMBLE}\n{script}"))?;
        if !printed.ends_with(&format!("\nexit {code}")) || !printed.contains(part) {
            failures.push(format!("{script}\nshould exit with {code} and print {part:?}, but:\n{printed}"));
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n\n"));
    Ok(())
}

fn sdk_health(_: &Context) -> Result<()> {
    let programs = needs::installed("programs.sh", "chaos/sdk/programs.txt")?;
    Serve::start()?.type_page(SDK_GUIDE, &format!("PATH={}:$PATH", programs.display()))
}

/// `dfsctl serve ~/storage` on free ports. The home folder is the scratch folder of a cluster that never starts.
struct Serve {
    process: Child,
    home: Cluster,
}

impl Serve {
    fn start() -> Result<Self> {
        let home = Cluster::prepare(&ClusterOptions::default())?;
        let (folder, greeting) = (home.scratch(), home.scratch().join("greeting"));
        let mut command = home.command(["serve", "--listen", "127.0.0.1"]);
        command.arg(folder.join("storage")).env("HOME", &folder).stdout(File::create(&greeting)?);
        for name in ["DFSCTL_CONFIG", "DFS_DATA_DIR", "XDG_STATE_HOME", "XDG_CONFIG_HOME", "XDG_DATA_HOME"] {
            command.env_remove(name);
        }
        let listeners = ["s3", "console", "web"].map(|name| (name, TcpListener::bind("127.0.0.1:0")));
        for (name, listener) in listeners {
            command.arg(format!("--{name}-port={}", listener?.local_addr()?.port()));
        }
        let mut serve = Self { process: command.spawn()?, home };
        let ended = until("serve to be ready", START_TIME, || {
            let ended = serve.process.try_wait()?;
            ensure!(ended.is_some() || fs::read_to_string(&greeting)?.contains("Ready"), "it is starting");
            Ok(ended)
        })?;
        ensure!(ended.is_none(), "serve has ended: {ended:?}");
        Ok(serve)
    }

    fn shell(&self, script: &str) -> Result<String> {
        shell(
            &self.home,
            &format!("export HOME=$PWD TMPDIR=$PWD; unset DFSCTL_CONFIG DFS_DATA_DIR\n{script}"),
        )
    }

    /// Types all sessions of a page in one shell, and compares their output. The file `session` resumes that shell.
    fn type_page(&self, page: &str, preparation: &str) -> Result<()> {
        let blocks = page.split("```").filter_map(|block| block.strip_prefix("console\n"));
        let lines: Vec<&str> = blocks.flat_map(str::lines).collect();
        let commands: Vec<&str> = lines.iter().filter_map(|line| line.strip_prefix("$ ")).collect();
        let shown: Vec<&str> = lines.iter().copied().filter(|line| !line.starts_with("$ ")).collect();
        ensure!(!shown.is_empty(), "the page has no session with output");
        let save = "{ export -p; declare -f; echo 'cd \"$PWD\"'; } > ~/session";
        let printed = self.shell(&format!("{preparation}\n{}\n{save}", commands.join("\n")))?;
        let printed_lines: Vec<&str> = printed.lines().collect();
        ensure!(
            output_matches(&shown, &printed_lines),
            "the page shows\n{}\nbut got\n{printed}",
            shown.join("\n")
        );
        Ok(())
    }
}

impl Drop for Serve {
    fn drop(&mut self) {
        if matches!(self.process.try_wait(), Ok(None)) {
            let _ = kill_process(Pid::from_child(&self.process), Signal::TERM);
            let _ = self.process.wait();
        }
    }
}
