//! `dfsctl dev add`, `stop`, `start` and `kill`.

use std::time::Duration;

use dfs_client::Client;

use super::layout::Layout;
use super::plan::{Plan, Role};
use super::report::Report;
use super::servers::{
    Live, end, kill as kill_servers, look, named, not_ended, running, start as start_server, wait_until_ready,
};
use super::spawn::Spawning;
use super::up::MAX_SERVERS;
use super::{conflict, credentials, ports};
use crate::cluster::join;
use crate::signals::Signals;
use crate::{CliError, Context, Output};

/// How long `add` and `start` wait for readiness.
const READY_PATIENCE: Duration = Duration::from_secs(60);

#[derive(clap::Args, Debug)]
pub(super) struct AddArgs {
    /// Add a metadata server and make it a member
    #[arg(long)]
    metadata: bool,
    /// Failure domain of the chunk server [default: its name]
    #[arg(long, conflicts_with = "metadata")]
    domain: Option<String>,
}

pub(super) async fn add(args: AddArgs, layout: Layout, context: &Context) -> Result<(), CliError> {
    let (layout, output) = (layout.existing()?, context.output);
    let role = if args.metadata { Role::MetadataServer } else { Role::ChunkServer };
    let (plan, live, address) = {
        let _lock = layout.lock().await?;
        let mut plan = Plan::existing(&layout)?;
        if !has_majority(&plan, &running(&layout, &plan)) {
            return Err(
                conflict("a server can only be added to a running cluster").with_hint("`dfsctl dev up`")
            );
        }
        if plan.of(role).count() >= MAX_SERVERS {
            return Err(conflict(format!("there are {MAX_SERVERS} servers of that role already")));
        }
        let port = ports::choose(1, &plan.ports(), layout.is_default())?[0];
        let id = plan.add(role, port, args.domain);
        let server = plan.server_mut(&id).expect("it was just added");
        let address = server.address();
        credentials::issue(&layout, server)?;
        plan.save(&layout)?;
        let live = start_server(&layout, &mut plan, &id, Spawning::default(), output).await?;
        (plan, live, address)
    };
    let id = live.id.clone();
    if args.metadata {
        output.note(format!("{id} joins the metadata service"));
        let client = Client::connect(context.read_config(&layout.config())?).await?;
        join::take_in(&client, &id, &address, output).await?;
    }
    let mut live = [live];
    wait_until_ready(&layout, &plan, &mut live, READY_PATIENCE, |about| {
        output.note(format!("waiting for {about}"))
    })
    .await?;
    report(&layout, &plan, &[id], output).await
}

pub(super) async fn start(names: Vec<String>, layout: Layout, output: Output) -> Result<(), CliError> {
    let layout = layout.existing()?;
    let (plan, mut started, majority) = {
        let _lock = layout.lock().await?;
        let mut plan = Plan::existing(&layout)?;
        let ids: Vec<String> = named(&plan, &names)?.iter().map(|server| server.id.clone()).collect();
        let before = running(&layout, &plan);
        let mut started = Vec::new();
        for id in ids {
            // Started on purpose, so `up` may start it again.
            plan.server_mut(&id).expect("it was named").removed = false;
            if before.iter().any(|live| live.id == id) {
                output.note(format!("{id} is running already"));
            } else {
                started.push(start_server(&layout, &mut plan, &id, Spawning::default(), output).await?);
            }
        }
        plan.save(&layout)?;
        // A server that has ended at once counts too. The wait below then says why it ended.
        let majority = has_majority(&plan, before.iter().chain(&started));
        (plan, started, majority)
    };
    if majority {
        let tell = |about: &str| output.note(format!("waiting for {about}"));
        for id in wait_until_ready(&layout, &plan, &mut started, READY_PATIENCE, tell).await? {
            output.note(match id.starts_with('m') {
                true => {
                    format!("{id} runs, but it is not a member of the cluster: `dfsctl cluster members add {id} HOST:PORT` adds it")
                }
                false => format!("{id} runs, and was removed from the cluster: its log says what to do"),
            });
        }
        // A gateway may have got another port.
        if plan.of(Role::Gateway).any(|gateway| started.iter().any(|live| live.id == gateway.id)) {
            let _lock = layout.lock().await?;
            super::s3_env::write(&layout, &Plan::existing(&layout)?, output).await;
        }
    } else {
        // Nothing can be ready without a leader, so there is nothing to wait for.
        output.note("too few metadata servers run for the cluster to be ready");
    }
    report(&layout, &plan, &names, output).await
}

pub(super) async fn stop(names: Vec<String>, layout: Layout, output: Output) -> Result<(), CliError> {
    let layout = layout.existing()?;
    let mut signals = Signals::watch()?;
    let _lock = layout.lock().await?;
    let plan = Plan::existing(&layout)?;
    end(these(&layout, &plan, &names, output)?, signals.next()).await?;
    report(&layout, &plan, &names, output).await
}

pub(super) async fn kill(names: Vec<String>, layout: Layout, output: Output) -> Result<(), CliError> {
    let layout = layout.existing()?;
    let _lock = layout.lock().await?;
    let plan = Plan::existing(&layout)?;
    kill_servers(these(&layout, &plan, &names, output)?).await?;
    report(&layout, &plan, &names, output).await
}

/// The named servers, as far as they have not ended.
fn these(layout: &Layout, plan: &Plan, names: &[String], output: Output) -> Result<Vec<Live>, CliError> {
    let wanted = named(plan, names)?;
    let live = not_ended(layout, wanted.iter().copied());
    for server in wanted {
        if !live.iter().any(|live| live.id == server.id) {
            output.note(format!("{} does not run", server.id));
        }
    }
    Ok(live)
}

fn has_majority<'a>(plan: &Plan, live: impl IntoIterator<Item = &'a Live>) -> bool {
    let members = plan.of(Role::MetadataServer).count();
    let is_member = |live: &&Live| plan.of(Role::MetadataServer).any(|server| server.id == live.id);
    let up = live.into_iter().filter(is_member).count();
    up * 2 > members
}

/// The named servers as they are now.
async fn report(layout: &Layout, plan: &Plan, names: &[String], output: Output) -> Result<(), CliError> {
    let servers = look(layout, plan, named(plan, names)?.into_iter()).await?;
    let report = Report::new(layout, plan, servers);
    output.result(&report, || report.table())
}
