//! `dfsctl cluster backup-schedule`: backups that a systemd timer of this machine runs.

use std::path::{Path, PathBuf};

use dfs_client::v1::{self, BackupEvent};
use dfs_client::{ApiKeyOptions, Client};
use dfs_transfer::backup::BackupFolder;
use dfs_types::ids::hex;
use serde_json::json;
use zeroize::Zeroizing;

use super::ending::{EndCause, forget, key_label, keys_of, revoke_key, withdraw};
use super::record::{self, parse_name, parse_period, records};
use super::target::{mount_point, try_bucket, try_folder};
use super::{BackupJobArgs, KEEP};
use crate::machine::backup_timer::{LocalSchedule, S3Files, calendar, require_systemd};
use crate::machine::disk_layout::{BACKUP_PERIOD_MS, DiskLayout, backup_dir};
use crate::pki::kit::RecoveryKit;
use crate::pki::kit_check;
use crate::s3_flags::S3Flags;
use crate::{CliError, Context, Exit, Output, format};

/// Where `dfsctl cluster init` has the metadata backed up.
pub(crate) const DEFAULT_FOLDER: &str = "/var/backups/dfs";
/// The schedule of a cluster of one machine with two disks.
const SECOND_DISK: &str = "second-disk";
pub(super) const DAY_MS: u64 = 86_400_000;

const ADD_EXAMPLES: &str = "\
Examples:
  dfsctl cluster backup-schedule add --content s3://backups/dfs --s3-credentials offsite.env --keep-last 14
  dfsctl cluster backup-schedule add /mnt/backup/dfs --every 1h";

#[derive(clap::Subcommand, Debug)]
pub(crate) enum ScheduleCommand {
    Add(Box<AddArgs>),
    /// List the schedules of all machines, and the last backups
    #[command(after_help = "Example: dfsctl cluster backup-schedule ls")]
    Ls,
    /// End a schedule. Its backups stay
    ///
    /// On the schedule's machine this removes the timer and the keys. Elsewhere it only makes the cluster forget the
    /// schedule, as for a machine that is gone.
    #[command(after_help = "Example: dfsctl cluster backup-schedule rm content")]
    Rm {
        #[arg(value_parser = parse_name)]
        name: String,
    },
    /// Run a schedule of this machine now, as its timer does
    #[command(after_help = "Example: dfsctl cluster backup-schedule run metadata")]
    Run {
        #[arg(value_parser = parse_name)]
        name: String,
    },
}

/// Back up regularly from this machine, beginning now. It replaces a schedule of the same name. Needs root
///
/// The schedule gets an API key of its own and a copy of the S3 credentials, which only root can read.
#[derive(clap::Args, Debug)]
#[command(after_help = ADD_EXAMPLES)]
pub struct AddArgs {
    /// Folder for the backup; with --content, s3://BUCKET[/PREFIX]
    target: PathBuf,
    /// Also back up the chunks
    #[arg(long)]
    content: bool,
    /// Minutes that divide an hour, hours that divide a day, 1d or 7d
    #[arg(long, value_name = "PERIOD", default_value = "1d", value_parser = parse_period)]
    every: u64,
    /// The name of the schedule [default: metadata, or content]
    #[arg(long, value_parser = parse_name)]
    name: Option<String>,
    /// After each run delete all but the newest N complete snapshots [default: keep all]
    #[arg(long, value_name = "N", requires = "content", value_parser = crate::flag_values::count(1..=1000_u16))]
    keep_last: Option<u16>,
    #[command(flatten)]
    s3: S3Flags,
}

impl AddArgs {
    fn of_folder(target: PathBuf, every: u64, name: Option<String>) -> Self {
        Self { target, content: false, every, name, keep_last: None, s3: S3Flags::default() }
    }
}

pub async fn run(command: ScheduleCommand, context: &Context) -> Result<(), CliError> {
    match command {
        ScheduleCommand::Add(args) => add(&args, context).await,
        ScheduleCommand::Ls => super::list::run(context).await,
        ScheduleCommand::Rm { name } => remove(&name, context).await,
        ScheduleCommand::Run { name } => run_now(&name, context).await,
    }
}

/// For `dfsctl cluster init`: schedules the daily metadata backup, and records the recovery kit. The cluster works without
/// both, so a failure is a warning. Returns a paragraph for the result.
pub(crate) async fn set_up(client: &Client, kit: &RecoveryKit, output: Output) -> String {
    if let Err(error) = kit_check::confirm(kit, client).await {
        output.warning(format!(
            "the recovery kit is not recorded, which `dfsctl pki check-kit` does: {}",
            error.message
        ));
    }
    let args = AddArgs::of_folder(DEFAULT_FOLDER.into(), DAY_MS, None);
    // It may be the backup from which this cluster is being restored.
    let has_backup = BackupFolder::whole(&args.target).is_ok();
    match install(&args, client, output).await {
        Ok(schedule) => {
            if !has_backup && let Err(error) = schedule.start(true).await {
                output.warning(format!("the first backup has failed: {}", error.message));
            }
            format!(
                "The metadata is backed up daily into {DEFAULT_FOLDER}, which is lost with this machine. For a copy of everything\n\
                 elsewhere: dfsctl cluster backup-schedule add --content s3://BUCKET/PREFIX --s3-credentials FILE"
            )
        }
        Err(error) => {
            output.warning(format!("no backup is scheduled: {}", error.message));
            "No backup is scheduled: dfsctl cluster backup-schedule add FOLDER".to_owned()
        }
    }
}

/// Schedules the backup to the second of two disks, and ends it when three disks have the metadata itself.
pub(crate) async fn follow_layout(
    layout: Option<&DiskLayout>,
    client: &Client,
    output: Output,
) -> Result<(), CliError> {
    let Some(layout) = layout else { return Ok(()) };
    if let Some(disk) = &layout.backup {
        let args = AddArgs::of_folder(backup_dir(disk), BACKUP_PERIOD_MS, Some(SECOND_DISK.to_owned()));
        let has_backup = BackupFolder::whole(&args.target).is_ok();
        let schedule = install(&args, client, output).await?;
        if !has_backup {
            schedule.start(true).await?;
        }
    } else if let Some(schedule) = LocalSchedule::read(SECOND_DISK)?.filter(|_| layout.members.len() > 1) {
        schedule.uninstall().await?;
        withdraw(client, &schedule, EndCause::NotWanted, output).await?;
    }
    Ok(())
}

async fn add(args: &AddArgs, context: &Context) -> Result<(), CliError> {
    super::must_fit_kind(&args.target, args.content, &args.s3)?;
    let job = record::job(&args.target, args.content, Some(args.every), args.name.as_deref());
    let (name, times) = (&job.name, calendar(&job.name, job.period_ms)?);
    require_systemd().await?;
    let client = context.client().await?;
    let known = records(&client).await?.unwrap_or_default();
    let former = known
        .iter()
        .map(v1::BackupRecord::job)
        .find(|former| former.name == *name && !former.ended && !former.has_target_of(&job));
    if let Some(former) = former.filter(|_| !LocalSchedule::read(name).is_ok_and(|local| local.is_some())) {
        let message =
            format!("the schedule {name} exists on {}, and backs up to {}", former.machine, former.target);
        return Err(CliError { exit: Exit::Conflict, ..CliError::failed(message) }.with_hint(format!(
            "give this one another --name, or end that one with `dfsctl cluster backup-schedule rm {name}`"
        )));
    }
    context.set_interrupt_message("interrupted; give the same command again");
    let schedule = install(args, &client, context.output).await?;
    // The first content backup can take days.
    schedule.start(!args.content).await.map_err(|error| CliError {
        message: format!("{name} is scheduled, but its first run has failed: {}", error.message),
        ..error
    })?;
    let unit = schedule.unit("service");
    let value = json!({
        "name": name,
        "content": job.content,
        "target": job.target,
        "every_seconds": job.period_ms / 1000,
        "calendar": times,
        "unit": unit,
    });
    context.output.result(&value, || {
        let instead = former.map(|former| format!(", and not to {} any more", former.target)).unwrap_or_default();
        let first = if job.content { format!("has begun: `journalctl -fu {unit}` follows it") } else { "is complete".to_owned() };
        format!("The schedule {name} backs up to {} every {} ({times}){instead}.\nThe first backup {first}.\n{KEEP}", job.target, job.period())
    })
}

/// Tries the target, and then writes the schedule.
async fn install(args: &AddArgs, client: &Client, output: Output) -> Result<LocalSchedule, CliError> {
    let job = record::job(&args.target, args.content, Some(args.every), args.name.as_deref());
    let mut schedule = LocalSchedule {
        name: job.name.clone(),
        target: record::full_target(&args.target),
        content: args.content,
        period_ms: args.every,
        keep_last: args.keep_last,
        s3_virtual_hosted: args.s3.s3_virtual_hosted,
        s3_retry_time: args.s3.s3_retry_time,
        ..LocalSchedule::default()
    };
    let s3 =
        if args.content { Some(try_bucket(&schedule.target, &args.s3, client, output).await?) } else { None };
    if !args.content {
        try_folder(&schedule.target, client)?;
        schedule.mount_point = mount_point(Path::new(&schedule.target));
    }
    let former = LocalSchedule::read(&job.name).ok().flatten();
    let label = key_label(&job);
    let key =
        client.create_api_key(&ApiKeyOptions { label, ..Default::default() }, "").await.map_err(|error| {
            CliError::from(error)
                .with_hint("a schedule gets an API key of its own: run this with an administrator's API key")
        })?;
    if key.expires_unix_ms != 0 {
        output.warning(format!(
            "the backups end at {}, because the schedule's API key expires with yours: add it with a key that does not expire",
            format::time(key.expires_unix_ms)
        ));
    }
    schedule.credential_id = hex(&key.credential_id);
    let api_key = Zeroizing::new(key.api_key);
    let files = s3
        .as_ref()
        .map(|(credentials, ca)| S3Files { credentials, ca_pem: ca.as_ref().map(|pem| pem.as_str()) });
    if let Some(former) = &former {
        // A run would lose its key, and take the place of the first run with the new settings.
        former.stop().await?;
    }
    schedule.install(client, &api_key, files).await?;
    if let Some(former) = former {
        revoke_key(client, &former, output).await;
    }
    record::tell(client, &job, BackupEvent::Scheduled, "", output).await;
    Ok(schedule)
}

async fn remove(name: &str, context: &Context) -> Result<(), CliError> {
    let (client, local) = (context.client().await, LocalSchedule::read(name)?);
    let Some(local) = local else {
        let client = client?;
        // First, so that the command can be repeated.
        let known = records(&client).await?.unwrap_or_default().into_iter().filter_map(|record| record.job);
        let jobs: Vec<_> = known.filter(|job| job.name == name).collect();
        for id in keys_of(&client, &jobs, &[]).await? {
            client.revoke_api_key(&id).await?;
        }
        let job = forget(&client, name).await?.ok_or_else(|| no_schedule(name))?;
        return context.output.result(&json!({ "name": name, "timer_removed": false }), || {
            format!(
                "The cluster has forgotten the schedule {name}, which ran on {}. If its timer, cron job or CronJob still exists, end\n\
                 it there. The API key of a timer is revoked, but the next run of another job brings the schedule back.",
                format::printable(&job.machine)
            )
        });
    };
    require_systemd().await?;
    let name_it = || format!("name the schedule's cluster with --config {}", local.config_file().display());
    let client = client.map_err(|error| error.with_hint(name_it()))?;
    if context.read_config(&local.config_file()).is_ok_and(|own| own.cluster_id != client.config().cluster_id)
    {
        let error = CliError::failed(format!("this machine's schedule {name} is of another cluster"));
        return Err(CliError { exit: Exit::Conflict, ..error }.with_hint(name_it()));
    }
    // First, because the cluster may be gone.
    local.uninstall().await?;
    withdraw(&client, &local, EndCause::NotWanted, context.output).await.map_err(|error| {
        let message =
            format!("the timer and its keys are removed, but the cluster was not told: {}", error.message);
        CliError { message, ..error }
            .with_hint("if the cluster still exists, give the same command again as its administrator")
    })?;
    context.output.result(&json!({ "name": name, "timer_removed": true }), || {
        format!("The schedule {name} has ended. Its backups stay.")
    })
}

fn no_schedule(name: &str) -> CliError {
    CliError { exit: Exit::NotFound, ..CliError::failed(format!("this machine has no schedule {name}")) }
        .with_hint("`dfsctl cluster backup-schedule ls` shows the schedules and their machines")
}

async fn run_now(name: &str, context: &Context) -> Result<(), CliError> {
    let schedule = LocalSchedule::read(name)?.ok_or_else(|| no_schedule(name))?;
    let args = BackupJobArgs {
        verify: false,
        content: schedule.content,
        keep_last: schedule.keep_last,
        every: Some(schedule.period_ms),
        name: Some(schedule.name.clone()),
        mount_point: schedule.mount_point.clone(),
        s3: schedule.s3_flags(),
    };
    let own = context.of_cluster(Some(schedule.config_file()), None);
    let outcome = super::back_up_and_record(Path::new(&schedule.target), &args, &own).await;
    own.keep_known_servers();
    outcome
}
