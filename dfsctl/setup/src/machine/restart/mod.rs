//! `dfsctl machine restart`: restarts this machine's servers one at a time, each when the cluster can do without it.
//!
//! The metadata server comes first. While all members are of release 0.9, root has no way to the status without an API key,
//! but can see whether the other members are ready. Once restarted, this machine's member gives the status for the rest.

mod members;
mod preflight;
mod safety;
mod units;

use std::time::Duration;

use serde_json::json;
use tokio::time::{Instant, sleep};

use self::safety::SafetyCheck;
use self::units::ServerUnit;
use super::{SETTINGS_DIR, installed, system};
use crate::{CliError, Context, Exit, Output, format};

const POLL: Duration = Duration::from_secs(1);
const READY_POLL: Duration = Duration::from_millis(300);

const EXAMPLES: &str = "\
Examples:
  dfsctl machine restart
  dfsctl machine restart --wait 2h
  dfsctl machine restart --accept stop_last_gateway";

/// Restart this machine's servers, each when that is safe, and wait until they are ready
///
/// Run it on every machine after an upgrade, first on those with a metadata server. If several machines run it at once, they
/// take turns. On the only machine of a cluster it interrupts the service. It needs root, and no API key.
#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct RestartArgs {
    /// How long to wait until a server may stop, and again until it is ready
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = format::parse_duration_ms)]
    wait: u64,
    /// Restart despite these findings, as a cluster with one gateway needs. Requests can fail meanwhile
    #[arg(long, value_name = "CODE", value_delimiter = ',', value_parser = ACCEPTABLE)]
    accept: Vec<String>,
    /// Restart without asking the cluster. Requests can fail meanwhile
    #[arg(long, conflicts_with = "accept")]
    force: bool,
}

/// The findings of `ok_to_stop`.
const ACCEPTABLE: [&str; 5] =
    ["stop_loses_quorum", "stop_loses_chunks", "stop_blocks_writes", "stop_last_gateway", "stop_not_known"];

pub(crate) async fn run(args: RestartArgs, context: &Context) -> Result<(), CliError> {
    system::must_be_root()?;
    let (mut running, mut stopped) = (Vec::new(), Vec::new());
    for file in installed::settings_files()? {
        let unit = installed::unit_of(&file).unwrap_or_default();
        if units::is_stopped(&unit).await? {
            context
                .output
                .warning(format!("{unit} is stopped and stays so: `systemctl start {unit}` starts it"));
            stopped.push(unit);
        } else {
            running.push(ServerUnit::read(&file)?);
        }
    }
    let first = running.first().ok_or_else(|| {
        CliError::failed(format!("no server runs with settings in {SETTINGS_DIR}"))
            .with_hint("run this on a machine of the cluster")
    })?;
    system::systemctl(&["daemon-reload"]).await?;
    for server in &running {
        preflight::check_settings(&server.settings.unit, context.output).await?;
    }
    context.set_interrupt_message(
        "interrupted; a restart that has begun goes on. The same command begins again",
    );
    let mut check = match args.force {
        true => None,
        false => Some(SafetyCheck::new(first, &running, args.accept, context)?),
    };
    if let Some(safety) = &mut check
        && safety.is_only_machine().await
    {
        context.output.warning("this is the cluster's only machine, so the restart interrupts the service");
        check = None;
    }
    let (limit, mut restarted) = (Duration::from_millis(args.wait), Vec::new());
    for server in &running {
        let outcome = restart_safely(server, check.as_mut(), limit, context.output).await;
        let version = outcome.map_err(|mut error| {
            let left: Vec<_> = running[restarted.len()..].iter().map(|server| server.name.as_str()).collect();
            error.message += &format!(" (not done: {})", left.join(", "));
            error
        })?;
        restarted.push((server, version));
    }
    let servers: Vec<_> = restarted
        .iter()
        .map(|(server, version)| json!({ "id": server.name, "unit": server.settings.unit, "version": version }))
        .collect();
    context.output.result(&json!({ "servers": servers, "stopped": stopped }), || {
        let lines =
            restarted.iter().map(|(server, version)| format!("{} is ready, version {version}", server.name));
        lines.collect::<Vec<_>>().join("\n")
    })
}

/// Returns the version that runs afterwards.
async fn restart_safely(
    server: &ServerUnit,
    check: Option<&mut SafetyCheck<'_>>,
    limit: Duration,
    output: Output,
) -> Result<String, CliError> {
    let Some(check) = check else { return restart(server, limit, output).await };
    let mut wait = Wait::new(limit, POLL, output);
    while let Err(why) = check.acquire(server).await {
        check.members.release().await;
        let hint = "the same command waits again, and --wait sets for how long. Where requests may fail meanwhile, --accept \
                    CODE goes past one finding and --force past all of them";
        wait.pause(format!("{} may not stop yet: {why}", server.name), hint).await?;
    }
    // After a failure the leases are left to expire, because the status may not show yet that the server is down.
    let version = tokio::select! {
        outcome = restart(server, limit, output) => outcome?,
        never = check.members.renew() => match never {},
    };
    check.members.release().await;
    Ok(version)
}

async fn restart(server: &ServerUnit, limit: Duration, output: Output) -> Result<String, CliError> {
    let unit = &server.settings.unit;
    let hint = format!("`journalctl -u {unit}` has its log. Restart no other machine until it is ready");
    output.note(format!("restarting {}", server.name));
    system::systemctl(&["restart", unit.as_str()]).await.map_err(|error| error.with_hint(hint.as_str()))?;
    let mut wait = Wait::new(limit, READY_POLL, output);
    loop {
        match server.ready_version().await {
            Ok(version) => return Ok(version),
            Err(why) => wait.pause(format!("{} is not ready yet: {why}", server.name), &hint).await?,
        }
    }
}

/// Says each new reason for waiting once.
struct Wait {
    began: Instant,
    limit: Duration,
    poll: Duration,
    output: Output,
    said: String,
}

impl Wait {
    fn new(limit: Duration, poll: Duration, output: Output) -> Self {
        Self { began: Instant::now(), limit, poll, output, said: String::new() }
    }

    async fn pause(&mut self, why: String, hint: &str) -> Result<(), CliError> {
        if self.began.elapsed() >= self.limit {
            return Err(CliError { exit: Exit::Unavailable, ..CliError::failed(why) }.with_hint(hint));
        }
        if why != self.said {
            self.output.note(format::printable(&why));
            self.said = why;
        }
        sleep(self.poll).await;
        Ok(())
    }
}
