//! The change feed as its real clients meet it. The scripts are in `chaos/events/`.

use std::io::Write as _;
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;

use super::{Context, Scenario, amount};
use crate::census;
use crate::cluster::{Cluster, ClusterOptions, checked};
use crate::faults::needs;
use crate::minio::Minio;
use crate::python;
use crate::scenario::Need;

pub const STREAMS: Scenario = Scenario {
    name: "events-streams",
    about: "REST, SSE, WebSocket, dfsctl watch and mc watch show the same changes, resume, and end with a revocation.",
    run: |context| run_script(context, "streams.py", ClusterOptions::default().patient_members().gateways(1)),
    ..Scenario::DEFAULT
};

pub const WEBHOOKS: Scenario = Scenario {
    name: "events-webhooks",
    about: "Bucket notifications are signed, filtered and kept in order while their receiver fails, hangs and redirects.",
    run: |context| {
        // The feeds' budget follows that of the audit log.
        let options = ClusterOptions::default().patient_members().gateways(1).set("DFS_AUDIT_BYTES", 4 << 20);
        run_script(context, "webhooks.py", options)
    },
    ..Scenario::DEFAULT
};

pub const FAILOVER: Scenario = Scenario {
    name: "events-failover",
    about: "Watchers and a webhook get every change in order while leaders and gateways are killed.",
    run: |context| run_script(context, "failover.py", ClusterOptions::default().gateways(2)),
    ..Scenario::DEFAULT
};

pub const PARITY: Scenario = Scenario {
    name: "events-parity",
    about: "The same S3 operations give the events of a real MinIO, and Powertools accepts them in the form of AWS.",
    run: |context| {
        let options = ClusterOptions::default().patient_members().gateways(1);
        run_script(context, PARITY_SCRIPT, options.set("DFS_LIFECYCLE_DAY_MS", 1000))
    },
    ..Scenario::DEFAULT
};

pub const UPGRADE: Scenario = Scenario {
    name: "events-upgrade",
    about: "A rule that a former release has stored keeps its events, and members of both releases keep the same feed.",
    run: |context| run_script(context, UPGRADE_SCRIPT, ClusterOptions::default().patient_members()),
    needs: &[Need::FormerPrograms],
    ..Scenario::DEFAULT
};

/// It also needs MinIO and Powertools.
const PARITY_SCRIPT: &str = "parity.py";
/// It gets a cluster of a former release.
const UPGRADE_SCRIPT: &str = "upgrade.py";
const WEBHOOK_SECRET: &str = "whsec_b25seSBmb3IgdGhlIHNjZW5hcmlvcyBvZiBldmVudHM=";

fn run_script(context: &Context, script: &str, options: ClusterOptions) -> Result<()> {
    let compares = script == PARITY_SCRIPT;
    let former =
        std::env::var_os(needs::FORMER_PROGRAMS).filter(|_| script == UPGRADE_SCRIPT).map(PathBuf::from);
    if let Some(former) = &former {
        let help = checked("--help", Command::new(former.join("metadata-server")).arg("--help").output()?)?;
        if !String::from_utf8_lossy(&help).contains("--notification-targets-file") {
            println!("  that release has no notifications");
            return Ok(());
        }
    } else if script == UPGRADE_SCRIPT {
        return needs::missing("it needs the programs of a former release, which `make test-upgrade` builds");
    }
    let requirements = if compares { "chaos/events/requirements.txt" } else { "chaos/s3/requirements.txt" };
    let python = needs::installed("venv.sh", requirements)?;
    let programs = needs::installed("programs.sh", "chaos/s3/programs.txt")?;
    // The servers must know the receiver's address before the script runs, so the script gets the socket as its standard input.
    let receiver = TcpListener::bind("127.0.0.1:0")?;
    let mut targets = tempfile::NamedTempFile::new()?;
    for (name, more) in [
        ("single", "groups = ['editors']\nauth_token = 'token'"),
        ("batched", "batch = 500"),
        ("aws", if former.is_some() { "" } else { "format = 'aws'" }),
    ] {
        let url = format!("http://{}/{name}", receiver.local_addr()?);
        writeln!(targets, "[{name}]\nurl = '{url}'\nsecret = '{WEBHOOK_SECRET}'\n{more}")?;
    }
    let url = format!("http://{}/minio", receiver.local_addr()?);
    let settings = [
        ("MINIO_NOTIFY_WEBHOOK_ENABLE_hook", "on"),
        ("MINIO_NOTIFY_WEBHOOK_ENDPOINT_hook", url.as_str()),
        // Otherwise its events have no order.
        ("MINIO_API_SYNC_EVENTS", "on"),
    ];
    let minio = compares.then(|| Minio::start_with(&settings)).transpose()?;
    let options = options.set("DFS_NOTIFICATION_TARGETS_FILE", targets.path().display());
    let cluster = match &former {
        Some(former) => {
            let cluster = Cluster::prepare(&options)?;
            cluster.up_with(former)?;
            cluster
        }
        None => Cluster::start(&options)?,
    };
    let mut command = python::script(Command::new(python), &format!("events/{script}"), &cluster);
    command
        .envs(minio.as_ref().map(|minio| ("MINIO_CREDENTIALS", minio.credentials_file())))
        .env("MC", programs.join("mc"))
        .env("WEBHOOK_SECRET", WEBHOOK_SECRET)
        .env("CHANGES", amount("CHAOS_CHANGES", 1200, 100_000).to_string())
        .env("SEED", context.seed.to_string())
        .stdin(OwnedFd::from(receiver));
    print!("{}", String::from_utf8(checked(script, command.output()?)?)?);
    if former.is_some() {
        // Members of both releases have applied the same entries, and must have the same state.
        println!("  {:?}", census::take(&cluster)?);
    }
    Ok(())
}
