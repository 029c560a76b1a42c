//! Moving in from a real MinIO. `chaos/s3/moving_in.py` fills it, runs `dfsctl` and compares both sides with boto3.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::Result;

use super::{Context, Scenario, amount};
use crate::cluster::{Cluster, ClusterOptions, checked};
use crate::faults::needs;
use crate::minio::Minio;
use crate::shapes::Shapes;

pub const IMPORT: Scenario = Scenario {
    name: "import-from-minio",
    about: "An import from MinIO is killed twice. Both version listings end up equal in keys, order, sizes, times, ETags, \
            markers and locks. Damaged content is refused, and an imported key pair signs requests.",
    run,
};

fn run(_: &Context) -> Result<()> {
    let python = needs::installed("venv.sh", "chaos/s3/requirements.txt")?;
    let minio = Minio::start()?;
    let cluster = Cluster::start(&ClusterOptions::default().patient_members().gateways(1))?;
    let dfsctl = cluster.command::<&str>([]);
    let mut command = Command::new(python);
    command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("s3/moving_in.py"));
    command.arg(std::path::absolute(dfsctl.get_program())?).arg(minio.credentials_file());
    command.arg(cluster.data_dir().join("s3.env")).arg(amount("CHAOS_IMPORT_KEYS", 30, 3000).to_string());
    command.envs(dfsctl.get_envs().filter_map(|(name, value)| Some((name, value?))));
    command.envs(["AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"].map(|name| (name, "/dev/null")));
    command.env("AWS_EC2_METADATA_DISABLED", "true").env("PYTHONDONTWRITEBYTECODE", "1");
    let reports =
        checked("moving_in.py", command.current_dir(cluster.scratch()).stdin(Stdio::null()).output()?)?;
    let shapes = Shapes::documented()?;
    for report in String::from_utf8(reports)?.lines() {
        shapes.check(shapes.of("import")?, &serde_json::from_str(report)?, &[])?;
    }
    Ok(())
}
