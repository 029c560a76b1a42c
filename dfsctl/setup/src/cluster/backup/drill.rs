//! `dfsctl cluster backup drill`: finds the backup and the master key, and reports what the drill of `dfs-transfer` finds.

use std::path::{Path, PathBuf};

use chunk_format::keys::Masters;
use dfs_client::v1;
use dfs_transfer::backup::{
    Backup, BackupFolder, DrillOptions, DrillReport, OpenSnapshot, Repository, StateSource, drill, is_s3_url,
};
use serde_json::json;
use server_kit::MasterKeySource;

use super::super::content_report::{add_fields, integrity};
use super::record::{full_target, parse_name, records};
use crate::machine::backup_timer::LocalSchedule;
use crate::pki::key_source;
use crate::pki::kit::RecoveryKit;
use crate::s3_flags::S3Flags;
use crate::{CliError, Context, Exit, format};

const EXAMPLES: &str = "\
Examples:
  dfsctl cluster backup drill                                     (the backup that this machine makes)
  dfsctl cluster backup drill /mnt/backup/dfs --kit recovery-kit
  dfsctl cluster backup drill s3://backups/dfs --s3-credentials offsite.env --kit recovery-kit --sample 1000";

/// Prove that the latest backup opens, and verify a sample of its files
///
/// It only reads the backup, starts no server and needs no cluster. It needs the program metadata-server, and room for a
/// copy of the metadata. To back up into a folder named drill, write ./drill.
#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct DrillArgs {
    /// Folder of a backup, or s3://BUCKET[/PREFIX] [default: that of this machine's schedule, the content backup first;
    /// without one, the last that the cluster has recorded]
    #[arg(value_name = "BACKUP")]
    backup: Option<PathBuf>,
    /// The backup of this machine's schedule with this name
    #[arg(long, conflicts_with = "backup", value_parser = parse_name)]
    name: Option<String>,
    /// The recovery kit, which is then proved too [default: the master key of this machine's metadata server]
    #[arg(long, value_name = "DIR")]
    kit: Option<PathBuf>,
    /// A master key file, in place of the kit
    #[arg(long, value_name = "FILE", conflicts_with = "kit")]
    master_key_file: Option<PathBuf>,
    /// A shell command that prints that file
    #[arg(long, value_name = "COMMAND", conflicts_with_all = ["kit", "master_key_file"])]
    master_key_command: Option<String>,
    /// How many files to verify, chosen at random among all versions [default: 100]
    #[arg(long, value_name = "N", value_parser = crate::flag_values::count(1..=100_000_u32))]
    sample: Option<u32>,
    /// The snapshot of a content backup [default: the newest]
    #[arg(long, value_name = "NAME")]
    snapshot: Option<String>,
    /// Where the copy of the metadata lies meanwhile [default: TMPDIR, or /tmp]
    #[arg(long, value_name = "DIR")]
    work_dir: Option<PathBuf>,
    /// That of a backup into the folder `drill`.
    #[arg(long, hide = true)]
    pub(super) verify: bool,
    #[command(flatten)]
    s3: S3Flags,
}

impl DrillArgs {
    /// Whether the line has nothing that only a drill takes.
    pub(super) fn is_bare(&self) -> bool {
        [&self.backup, &self.kit, &self.master_key_file, &self.work_dir].iter().all(|path| path.is_none())
            && self.master_key_command.is_none()
            && self.name.is_none()
            && self.snapshot.is_none()
            && self.sample.is_none()
            && !self.names_s3_server()
    }

    fn names_s3_server(&self) -> bool {
        self.s3.s3_credentials.is_some() || self.s3.s3_endpoint.is_some()
    }

    /// The backup, and the S3 server if it has one.
    async fn locate(&self, context: &Context) -> Result<(PathBuf, S3Flags), CliError> {
        let mut local = LocalSchedule::all();
        local.retain(|schedule| match (&self.backup, &self.name) {
            (Some(backup), _) => schedule.target == full_target(backup),
            (None, name) => name.as_ref().is_none_or(|name| *name == schedule.name),
        });
        if let Some(schedule) = local.iter().min_by_key(|schedule| !schedule.content) {
            let mut s3 = if self.names_s3_server() { self.s3.clone() } else { schedule.s3_flags() };
            s3.s3_retry_time = self.s3.s3_retry_time.or(s3.s3_retry_time);
            return Ok((schedule.target.clone().into(), s3));
        }
        let found = match (&self.backup, &self.name) {
            (None, None) => last_recorded(context).await.map(reachable).transpose()?,
            (backup, _) => backup.clone(),
        };
        let backup = found.ok_or_else(|| {
            CliError { exit: Exit::NotFound, ..CliError::failed("no backup is named, and none was found among this machine's schedules") }
                .with_hint("name its folder or s3://BUCKET/PREFIX; only root sees the schedules. To back up into a folder named drill, write ./drill")
        })?;
        Ok((backup, self.s3.clone()))
    }
}

async fn last_recorded(context: &Context) -> Option<v1::BackupJob> {
    let records = records(&context.client().await.ok()?).await.ok()??;
    let known =
        records.into_iter().filter(|record| record.success_unix_ms != 0 && !record.job().target.is_empty());
    known.max_by_key(|record| record.success_unix_ms)?.job
}

fn reachable(job: v1::BackupJob) -> Result<PathBuf, CliError> {
    if job.content || Path::new(&job.target).try_exists().unwrap_or(true) {
        return Ok(job.target.into());
    }
    let message =
        format!("the last backup went into {} on {}, and that folder is not here", job.target, job.machine);
    Err(CliError { exit: Exit::NotFound, ..CliError::failed(format::printable(&message)) }
        .with_hint("run the drill on that machine, or name a copy of the folder"))
}

pub(super) async fn run(args: &DrillArgs, context: &Context) -> Result<(), CliError> {
    let (path, s3) = args.locate(context).await?;
    let target = path.to_string_lossy();
    let kit = args.kit.as_deref().map(RecoveryKit::open_keys).transpose()?;
    let key_file = kit.as_ref().map(RecoveryKit::master_key_file).or_else(|| args.master_key_file.clone());
    let key_source = key_source::named_or_installed(key_file, args.master_key_command.as_deref(), context)
        .ok_or_else(|| {
            CliError::usage("a drill needs the master key, and none was found on this machine")
                .with_hint("name it with --kit DIR, --master-key-file FILE or --master-key-command COMMAND")
        })?;
    let (master_keys, masters) = key_source::read(&key_source).await?;
    context.set_interrupt_message("interrupted; the backup is as it was");

    let repository;
    let source = if is_s3_url(&target) {
        repository = Repository::open(&target, s3.open(context.output)).await?;
        StateSource::S3(OpenSnapshot::open_offline(&repository, args.snapshot.as_deref(), &masters).await?)
    } else if args.snapshot.is_some() {
        return Err(CliError::usage("only a content backup has snapshots"));
    } else {
        let (folder, backup) = BackupFolder::whole(&path)?;
        StateSource::Folder(folder, backup)
    };
    let backup = source.backup();
    must_open(backup, kit.as_ref(), &masters, &key_source)?;

    let mut folder = tempfile::Builder::new();
    folder.prefix("dfs-drill-").permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700));
    let work_dir = args.work_dir.as_ref().map_or_else(|| folder.tempdir(), |dir| folder.tempdir_in(dir));
    let work_dir = work_dir.map_err(|error| {
        CliError::io("making a folder for the copy of the metadata", error)
            .with_hint("name a place with --work-dir")
    })?;
    let options = DrillOptions {
        program: &metadata_server(),
        work_dir: work_dir.path(),
        master_keys: &master_keys,
        sample: args.sample.unwrap_or(100),
    };
    let report = drill(&source, &options, &context.output).await?;

    let is_whole = report.failures.is_empty() && report.missing_chunks == 0;
    let key_file = match &key_source {
        MasterKeySource::File(file) => Some(file),
        MasterKeySource::Command(_) => None,
    };
    let mut value = json!({ "ok": is_whole, "backup": target, "taken": backup.taken, "files": backup.user_files, "master_key_file": key_file });
    add_fields(&mut value, json!(report));
    context.output.result(&value, || {
        let head = format!(
            "opened {} with {key_source}: the metadata of {} files as of {} is intact",
            format::printable(&target),
            backup.user_files,
            format::printable(&backup.taken)
        );
        let unproved =
            if kit.is_some() { "" } else { "\nThe recovery kit was not tried: --kit DIR does that." };
        format!("{head}\n{}{unproved}", summary(&report))
    })?;
    if is_whole {
        return Ok(());
    }
    let message = format!(
        "{} of {} sampled files fail, and the backup lacks {} chunks",
        report.failures.len(),
        report.sampled,
        report.missing_chunks
    );
    Err(integrity(message)
        .with_hint("back up again with --verify, which replaces what is damaged, and repeat the drill"))
}

fn must_open(
    backup: &Backup,
    kit: Option<&RecoveryKit>,
    masters: &Masters,
    key_source: &MasterKeySource,
) -> Result<(), CliError> {
    let denied = |message: String| CliError { exit: Exit::Denied, ..CliError::failed(message) };
    if let Some(cluster) = kit.map(|kit| kit.root.cluster()).filter(|id| id.to_string() != backup.cluster_id)
    {
        return Err(denied(format!(
            "the kit is of cluster {cluster}, the backup of {}",
            format::printable(&backup.cluster_id)
        )));
    }
    let has = |id: &str| masters.iter().any(|master| dfs_types::ids::hex(&master.id()) == id);
    match std::iter::once(&backup.master_key_id).chain(&backup.other_master_key_ids).find(|id| !has(id)) {
        None => Ok(()),
        Some(id) => Err(denied(format!("{key_source} lacks the master key {}, which this backup needs", format::printable(id)))
            .with_hint("`dfsctl key ls FILE` shows the ids. While the cluster runs, back up again, or mend the kit with `dfsctl pki check-kit DIR --update`")),
    }
}

/// The one beside dfsctl is of the same release.
fn metadata_server() -> PathBuf {
    const NAME: &str = "metadata-server";
    let beside = std::env::current_exe().ok().map(|own| own.with_file_name(NAME));
    beside.filter(|program| program.is_file()).unwrap_or_else(|| NAME.into())
}

fn summary(report: &DrillReport) -> String {
    let mut lines = vec![match report.sampled {
        0 => "it has no file to verify".to_owned(),
        sampled => format!(
            "sampled {sampled} versions, and verified the whole content of {} ({} read)",
            report.verified,
            format::size(report.verified_bytes)
        ),
    }];
    if report.verified_in_part > 0 {
        lines.push(format!(
            "of {} long files, chunks from all over each were verified",
            report.verified_in_part
        ));
    }
    if report.metadata_only > 0 {
        lines.push(format!(
            "of {} files only the keys and chunk lists were verified: their content is on the chunk servers, not in this backup",
            report.metadata_only
        ));
    }
    for failure in &report.failures {
        let (path, error) = (format::printable(&failure.path), format::printable(&failure.error));
        lines.push(format!("FAILED {path}, version {}: {error}", failure.version));
    }
    lines.join("\n")
}
