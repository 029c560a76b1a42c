//! Content backups and restores at an S3 server that refuses, spoils and throttles. The cases are in `chaos/s3/backups.py`.
//! `CHAOS_BACKUP_CASES` names others than a scenario's own.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::Result;

use super::{Context, Scenario};
use crate::ceph::Ceph;
use crate::cluster::{Cluster, checked};
use crate::coded;
use crate::faults::needs;
use crate::minio::Minio;
use crate::python;
use crate::scenario::Tier;

pub const BAD_CHUNKS: Scenario = Scenario {
    name: "content-backup-bad-chunks",
    about: "Of 103 chunks at MinIO some are refused, damaged or cut short. A restore brings back all others and lists the \
            files that stay lost, and --verify sends them again.",
    run: |context| at_minio(context, "verify_sends_bad_chunks_again restore_passes_bad_chunks"),
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

pub const REFUSALS: Scenario = Scenario {
    name: "backup-refusals",
    about: "Refused writes and unreadable snapshots stop no backup. Pruning deletes nothing if a listing is incomplete or \
            a kept snapshot cannot be read. 29 plain runs mend every damaged object.",
    run: |context| {
        at_minio(
            context,
            "backup_passes_refused_chunks a_bad_snapshot_stops_no_backup prune_deletes_nothing_on_a_guess \
             a_month_of_runs_mends_everything",
        )
    },
    ..Scenario::DEFAULT
};

pub const OUTAGE: Scenario = Scenario {
    name: "backup-outage",
    about: "A restore from a server that gives no chunk ends early and calls no file lost. It gets past 40 bad chunks in \
            a row.",
    run: |context| at_minio(context, "restore_tells_an_outage_from_a_loss"),
    ..Scenario::DEFAULT
};

pub const THROTTLED: Scenario = Scenario {
    name: "backup-throttled",
    about: "A backup and a restore each outlast 15 s of 503 SlowDown.",
    run: |context| at_minio(context, "throttling_is_waited_for"),
    ..Scenario::DEFAULT
};

pub const CEPH: Scenario = Scenario {
    name: "backup-to-ceph",
    about: "Backups to Ceph list and prune across pages, below a prefix with characters that need encoding. After every \
            disk is deleted, all files come back from it.",
    run: |context| {
        let ceph = Ceph::start()?;
        run(context, &ceph.credentials_file(), "listings_have_several_pages restore_passes_bad_chunks")
    },
    ..Scenario::DEFAULT
};

fn at_minio(context: &Context, cases: &str) -> Result<()> {
    let minio = Minio::start()?;
    run(context, &minio.credentials_file(), cases)
}

fn run(context: &Context, credentials: &Path, cases: &str) -> Result<()> {
    let python = needs::installed("venv.sh", "chaos/s3/requirements.txt")?;
    let cluster = Cluster::start(&coded::options(3).metadata(1))?;
    let cases = std::env::var("CHAOS_BACKUP_CASES").unwrap_or_else(|_| cases.to_owned());
    let mut command = python::script(Command::new(python), "s3/backups.py", &cluster);
    command.arg(credentials).arg(context.seed.to_string()).args(cases.split_whitespace());
    checked("backups.py", command.stdin(Stdio::null()).output()?).map(drop)
}
