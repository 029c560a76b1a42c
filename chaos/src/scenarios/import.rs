//! Moving in from a real MinIO and a real Ceph. Scripts in `chaos/s3/` fill them, run `dfsctl` and compare both sides with boto3.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::Result;

use super::{Context, Scenario, amount};
use crate::ceph::Ceph;
use crate::cluster::{Cluster, ClusterOptions, checked};
use crate::faults::needs;
use crate::minio::Minio;
use crate::python;
use crate::shapes::Shapes;

pub const IMPORT: Scenario = Scenario {
    name: "import-from-minio",
    about: "An import from MinIO is killed twice. Both version listings end up equal in keys, order, sizes, times, ETags, \
            markers and locks. Damaged content is refused, and an imported key pair signs requests.",
    run: |context| {
        let server = Minio::start()?;
        run("moving_in.py", &server.credentials_file(), context)
    },
    ..Scenario::DEFAULT
};

pub const ALL: Scenario = Scenario {
    name: "import-all",
    about: "A MinIO with its buckets, settings, users, groups and policies is imported in one command. Each old key then gets \
            the same decision from both servers. What exists here is not taken over, and a second run follows the source.",
    run: |context| {
        let mc = needs::installed("programs.sh", "chaos/s3/programs.txt")?.join("mc");
        let server = Minio::start()?;
        run_with(
            "import_all.py",
            &server.credentials_file(),
            context,
            "import --all",
            &[("MC", mc.as_path())],
        )
    },
    ..Scenario::DEFAULT
};

pub const FAULTS: Scenario = Scenario {
    name: "import-through-faults",
    about: "Imports from MinIO through a server that hides keys, refuses, damages, unpacks, throttles and breaks off. No key \
            shows a stale version, nothing is public before the answer, and `finish` reads only what has changed.",
    run: |context| {
        let server = Minio::start()?;
        run("import_faults.py", &server.credentials_file(), context)
    },
    ..Scenario::DEFAULT
};

pub const CEPH: Scenario = Scenario {
    name: "import-from-ceph",
    about: "The same from Ceph, which does not encode its markers and does not tell the parts of an object.",
    run: |context| {
        let server = Ceph::start()?;
        run("import_faults.py", &server.credentials_file(), context)
    },
    ..Scenario::DEFAULT
};

pub const CLIENT: Scenario = Scenario {
    name: "remote-s3-client",
    about: "The client for other S3 servers obeys Retry-After, sends fewer requests when throttled, outlasts an outage and its \
            credentials, resumes bodies and uses proxies. A wrong endpoint fails quickly.",
    run: |context| {
        let server = Minio::start()?;
        run("remote_client.py", &server.credentials_file(), context)
    },
    ..Scenario::DEFAULT
};

fn run(script: &str, credentials: &Path, context: &Context) -> Result<()> {
    run_with(script, credentials, context, "import", &[])
}

/// `shape` is the command whose reports the script prints. `programs` become variables.
fn run_with(
    script: &str,
    credentials: &Path,
    context: &Context,
    shape: &str,
    programs: &[(&str, &Path)],
) -> Result<()> {
    let python = needs::installed("venv.sh", "chaos/s3/requirements.txt")?;
    let cluster = Cluster::start(&ClusterOptions::default().patient_members().gateways(1))?;
    let mut command = python::script(Command::new(python), &format!("s3/{script}"), &cluster);
    command.envs(programs.iter().copied()).arg(credentials);
    command.arg(cluster.data_dir().join("s3.env")).arg(amount("CHAOS_IMPORT_KEYS", 30, 3000).to_string());
    command.arg(context.seed.to_string());
    command.args(std::env::var("CHAOS_IMPORT_CASES").unwrap_or_default().split_whitespace());
    let reports = checked(script, command.stdin(Stdio::null()).output()?)?;
    let shapes = Shapes::documented()?;
    for report in String::from_utf8(reports)?.lines() {
        shapes.check(shapes.of(shape)?, &serde_json::from_str(report)?, &[])?;
    }
    Ok(())
}
