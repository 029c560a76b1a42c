//! `dfsctl leave`: takes servers off this machine, once the cluster does without them. It never touches a data directory.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use dfs_client::{Client, Config, v1};
use dfs_types::{Clock as _, ClusterId, SystemClock};
use dfsctl_kit::countdown::Countdown;
use serde_json::json;
use transport::Role;

use super::backup_timer::LocalSchedule;
use super::enrollment::EnrollmentCaller;
use super::install::MANAGED_MARK;
use super::local::{LocalServer, needs_admin};
use super::member_label::MemberLabel;
use super::removal_plan::{RemovalPlan, server_of};
use super::system::{self, RENEWAL_TIMER, make_dir, systemctl};
use super::{RECOVERY_KIT, SETTINGS_DIR, client_config, leave_checks, remove, renew};
use crate::cluster::backup::ending::{self, EndCause, withdraw};
use crate::cluster::backup::this_machine;
use crate::{CliError, Context, Exit, format, private_file, text_file};

const EXAMPLES: &str = "\
Examples:
  dfsctl leave
  dfsctl leave b-disk2        only this server
  dfsctl leave --force        the cluster is gone";

/// Take this machine out of its cluster: disable its servers, and delete their settings and keys. Needs root
///
/// With an admin key it first does what `dfsctl machine remove` does. Without one, that command must have run elsewhere. With
/// the last server, the machine's backup schedules end, which `dfsctl cluster check` reports.
/// Data directories and backups stay as they are.
#[derive(clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct LeaveArgs {
    /// Only these servers [default: all of this machine]
    #[arg(value_name = "SERVER", value_delimiter = ',')]
    servers: Vec<String>,
    /// Do not ask the cluster. Settings and keys are moved to /etc/dfs/former/ and not deleted
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    countdown: Countdown,
}

pub async fn run(args: LeaveArgs, context: &Context) -> Result<(), CliError> {
    let all = LocalServer::all()?;
    let named: Vec<String> = args.servers.iter().map(|name| name.trim().to_ascii_lowercase()).collect();
    if let Some(unknown) = named.iter().find(|name| all.iter().all(|server| server.name() != name.as_str())) {
        let names: Vec<&str> = all.iter().map(LocalServer::name).collect();
        let error = CliError::failed(format!("this machine has no server {unknown:?}"));
        return Err(
            CliError { exit: Exit::NotFound, ..error }.with_hint(format!("it has {}", names.join(", ")))
        );
    }
    let is_leaving =
        |server: &&LocalServer| named.is_empty() || named.iter().any(|name| name == server.name());
    let leaving: Vec<&LocalServer> = all.iter().filter(is_leaving).collect();
    leave_checks::must_leave_no_member_behind(&leaving, &all)?;
    let (mut admin, mut removal) = (None, None);
    if !args.force {
        let clusters: Vec<_> =
            leaving.iter().map(|server| (server.name(), server.identity.cluster)).collect();
        leave_checks::must_be_of_one_cluster(&clusters)?;
        let cluster = leaving[0].identity.cluster;
        let of_cluster: Vec<_> = all.iter().filter(|server| server.identity.cluster == cluster).collect();
        let (own, others): (Vec<&LocalServer>, Vec<&LocalServer>) =
            leaving.iter().copied().partition(|server| has_own_certificate(server));
        for server in others {
            context.output.warning(format!(
                "the certificate of {} stays valid: other machines may use it",
                server.name()
            ));
        }
        admin = leaving[0].admin(context).await?;
        match &admin {
            Some(client) => {
                let plan = plan_removal(&own, client).await?;
                removal = Some((remove::check(&plan, client, context.output).await?, plan));
            }
            None => must_be_out(&own, &of_cluster).await?,
        }
    }
    let is_whole = leaving.len() == all.len();
    let names: Vec<&str> = leaving.iter().map(|server| server.name()).collect();
    let schedules = if is_whole { schedules_of(all[0].identity.cluster, context) } else { Vec::new() };
    let in_cluster = removal.iter().flat_map(|(removal, plan)| removal.steps(plan)).collect();
    args.countdown.announce(context, &describe(in_cluster, &schedules, &names, args.force)).await?;
    if let Some(((removal, plan), client)) = removal.zip(admin.as_ref()) {
        context.output.note(remove::carry_out(&plan, removal, client, context).await?.text());
    }
    context.set_interrupt_message("interrupted; the same command goes on");
    let former = args
        .force
        .then(|| Path::new(SETTINGS_DIR).join(format!("former/{}", SystemClock::new().unix_millis())));
    end_backups(schedules, admin.as_ref(), former.as_deref(), context).await?;
    let units =
        leaving.iter().map(|server| server.settings.unit.as_str()).chain(is_whole.then_some(RENEWAL_TIMER));
    systemctl(&["disable", "--now"].into_iter().chain(units).collect::<Vec<_>>()).await?;
    let mut kept: Vec<PathBuf> = Vec::new();
    let in_use = leave_checks::files_of(
        all.iter().filter(|server| !is_leaving(server)).map(|server| &server.settings),
    );
    for server in &leaving {
        kept.extend(server.disk().or_else(|| server.settings.data_dir.clone()));
        kept.extend(uninstall(server, former.as_deref(), &in_use)?);
        kept.extend([server.settings.key.clone()].into_iter().chain(server.settings.master_key_file.clone()));
    }
    let keyless = client_config::keyless_file();
    if is_whole {
        if client_config::is_generated(&keyless) {
            system::remove_file(&keyless)?;
        }
        kept.extend([keyless, Path::new(SETTINGS_DIR).join("admin"), RECOVERY_KIT.into()]);
    } else if !args.force && client_config::is_generated(&keyless) && Config::from_file(&keyless).is_err() {
        // It names the CA file of a server that has left.
        renew::after_setup(context.output).await;
    }
    systemctl(&["daemon-reload"]).await?;
    kept.extend(former);
    let mut seen = BTreeSet::new();
    kept.retain(|path| path.exists() && seen.insert(path.clone()));
    context.output.result(&json!({ "servers": names, "kept": kept }), || {
        let mut text = format!("Stopped and taken off this machine: {}", names.join(", "));
        if !kept.is_empty() {
            text += "\n\nThese were kept. A join takes only empty data directories.\n";
            text.extend(
                kept.iter().map(|path| format!("\n  {}", format::printable(&path.display().to_string()))),
            );
        }
        text
    })
}

/// With the host's name, for an operator who is in the wrong terminal. `steps`: those of the removal from the cluster.
fn describe(
    mut steps: Vec<String>,
    schedules: &[LocalSchedule],
    servers: &[&str],
    keeps_keys: bool,
) -> String {
    for step in schedules.iter().map(|schedule| ending::step(&schedule.name, &schedule.target)) {
        if !steps.contains(&step) {
            steps.push(step);
        }
    }
    let keys = if keeps_keys {
        "move their settings and keys away, without asking the cluster"
    } else {
        "delete their settings and keys"
    };
    steps.push(format!("stop and disable {}, and {keys}", servers.join(", ")));
    format!("You are on {}. This will\n  {}", this_machine(), steps.join("\n  "))
}

fn schedules_of(cluster: ClusterId, context: &Context) -> Vec<LocalSchedule> {
    let mut all = LocalSchedule::all();
    all.retain(|schedule| {
        !context.read_config(&schedule.config_file()).is_ok_and(|config| config.cluster_id != cluster)
    });
    all
}

/// For a member that the cluster has just removed.
pub(super) async fn take_off(server: &LocalServer) -> Result<(), CliError> {
    let all = LocalServer::all()?;
    let others = all.iter().filter(|other| other.name() != server.name());
    systemctl(&["disable", "--now", &server.settings.unit]).await?;
    uninstall(server, None, &leave_checks::files_of(others.map(|other| &other.settings)))?;
    systemctl(&["daemon-reload"]).await
}

/// Gateways and bridges that were set up by hand may share theirs.
fn has_own_certificate(server: &LocalServer) -> bool {
    matches!(server.identity.role, Role::MetadataServer | Role::ChunkServer)
        || text_file::read(&server.settings.file).is_ok_and(|text| text.contains(MANAGED_MARK))
}

async fn plan_removal(servers: &[&LocalServer], client: &Client) -> Result<RemovalPlan, CliError> {
    let (status, certificates) = (client.status().await?, client.certificates().await?.certificates);
    // After a recovery or an adoption, another key has the name of a server whose own is revoked.
    let is_superseded = |server: &LocalServer| {
        let is_own = |info: &v1::CertificateInfo| {
            info.certificate
                .as_ref()
                .is_some_and(|one| one.fingerprint == server.certificate.fingerprint.to_vec())
        };
        certificates.iter().any(|info| is_own(info) && info.revoked_unix_ms > 0)
            && certificates.iter().any(|info| server_of(info) == server.name() && info.revoked_unix_ms == 0)
    };
    let names: Vec<String> = servers
        .iter()
        .filter(|server| !is_superseded(server))
        .map(|server| server.name().to_owned())
        .collect();
    let plan = RemovalPlan::of_servers(&names, &status);
    for local in servers {
        for server in plan.servers.iter().filter(|server| server.name == local.name()) {
            let state = system::active_state(&local.settings.unit).await?;
            leave_checks::must_not_run_elsewhere(server, &state, &status)?;
        }
    }
    Ok(plan)
}

/// The cluster renews the certificate of every server that it still counts on, and says so to the holder of the key.
async fn must_be_out(servers: &[&LocalServer], all: &[&LocalServer]) -> Result<(), CliError> {
    let mut addresses: Vec<String> = all.iter().flat_map(|server| server.settings.metadata.clone()).collect();
    addresses.extend(
        Config::from_file(client_config::keyless_file()).into_iter().flat_map(|config| config.metadata),
    );
    addresses.sort();
    addresses.dedup();
    let own_member = all.iter().filter(|server| server.identity.role == Role::MetadataServer);
    // Last, because a member that was removed reaches no leader.
    for own in own_member.filter_map(|server| server.settings.advertise.clone()) {
        addresses.retain(|address| *address != own);
        addresses.push(own);
    }
    let mut caller = EnrollmentCaller::new(&text_file::read(&all[0].settings.ca)?, addresses)?;
    for server in servers {
        let request = renew::request(&server.settings, &text_file::read(&server.settings.cert)?)?;
        match caller.renew(&request).await {
            Err(error) if matches!(error.reason().as_str(), "server_retired" | "certificate_revoked") => {}
            Err(error) => {
                let message = format!(
                    "cannot tell whether the cluster still needs {}: {}",
                    server.name(),
                    error.message
                );
                let hint = "nothing was changed. If `dfsctl machine ls` does not list it, or the cluster is gone: --force";
                return Err(CliError { message, ..CliError::from(error) }.with_hint(hint));
            }
            Ok(_) => {
                let names: Vec<&str> = servers.iter().map(|server| server.name()).collect();
                let message = format!(
                    "{} is still part of the cluster, so it must be removed before it leaves",
                    server.name()
                );
                return Err(needs_admin(message, &format!("dfsctl machine remove {}", names.join(" "))));
            }
        }
    }
    Ok(())
}

/// Each schedule has an admin key. With `former`, the cluster is not told, and the keys of the S3 server are kept for a restore.
async fn end_backups(
    schedules: Vec<LocalSchedule>,
    admin: Option<&Client>,
    former: Option<&Path>,
    context: &Context,
) -> Result<(), CliError> {
    for schedule in schedules {
        let (name, file) = (&schedule.name, schedule.config_file());
        let client = match (former, admin) {
            (Some(former), _) => {
                let dir = file.with_file_name("");
                let reading = |error| CliError::io(format!("reading {}", dir.display()), error);
                for entry in std::fs::read_dir(&dir).map_err(reading)? {
                    keep(&entry.map_err(reading)?.path(), former, &format!("backups/{name}"))?;
                }
                None
            }
            (None, Some(admin)) => Some(Ok(admin.clone())),
            (None, None) => Some(context.of_cluster(Some(file), None).client().await),
        };
        schedule.uninstall().await?;
        context.output.warning(ending::notice(name, &schedule.target));
        if let Some(client) = client
            && let Err(error) =
                async { withdraw(&client?, &schedule, EndCause::MachineLeft, context.output).await }.await
            // `machine remove` has told the cluster, and revoked the schedule's key.
            && (admin.is_some() || error.exit != Exit::Denied)
        {
            context.output.warning(format!(
                "the cluster was not told, and reports {name} only once it is late: {}",
                error.message
            ));
        }
    }
    Ok(())
}

/// A durable copy, and not a rename: the file may be on another file system.
fn keep(file: &Path, former: &Path, folder: &str) -> Result<(), CliError> {
    let bytes =
        std::fs::read(file).map_err(|error| CliError::io(format!("reading {}", file.display()), error))?;
    let folder = former.join(folder);
    make_dir(former, 0o700)?;
    make_dir(&folder, 0o700)?;
    private_file::replace(&folder.join(file.file_name().unwrap_or_default()), &bytes, private_file::OWNER)
}

/// Only what a join writes. Keys elsewhere are the operator's own files. Returns those that stay because they are `in_use`.
fn uninstall(
    server: &LocalServer,
    former: Option<&Path>,
    in_use: &[PathBuf],
) -> Result<Vec<PathBuf>, CliError> {
    if let Some(disk) = server.settings.member_disk().filter(|_| former.is_none()) {
        // It fails on a dead disk.
        drop(MemberLabel::remove(disk));
    }
    let keys = Path::new(SETTINGS_DIR).join(server.name());
    let drop_ins = PathBuf::from(format!("/etc/systemd/system/{}.d", server.settings.unit));
    let mut paths = vec![drop_ins.join("disk.conf"), server.settings.file.clone()];
    if server.settings.key == keys.join("key.pem") {
        paths.extend(
            ["master.key", "key.pem", "cert.pem", "cert.reload", "ca.pem"].map(|file| keys.join(file)),
        );
    }
    let (shared, paths): (Vec<PathBuf>, Vec<PathBuf>) =
        paths.into_iter().partition(|path| path.canonicalize().is_ok_and(|real| in_use.contains(&real)));
    for path in paths.iter().filter(|path| path.exists()) {
        if let Some(former) = former {
            keep(path, former, server.name())?;
        }
        system::remove_file(path)?;
    }
    // They stay if the operator has put other files there.
    let _ = [keys, drop_ins].map(std::fs::remove_dir);
    Ok(shared)
}
