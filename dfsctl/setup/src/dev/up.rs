//! `dfsctl dev up`.

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

use super::layout::Layout;
use super::plan::{Plan, Role};
use super::process::is_server;
use super::report::{Report, Stopwatch};
use super::servers::{Live, all_ended, end, look, not_ended, running, start, wait_until_ready};
use super::spawn::Spawning;
use super::{conflict, credentials, ports, s3_env};
use crate::signals::Signals;
use crate::{CliError, Output};

const DEFAULT_METADATA: usize = 3;
const DEFAULT_CHUNK_SERVERS: usize = 3;
const DEFAULT_GATEWAYS: usize = 1;
/// The most servers of a role that `up` and `add` make.
pub(super) const MAX_SERVERS: usize = 99;

#[derive(clap::Args, Debug)]
pub(super) struct UpArgs {
    /// Metadata servers of a new cluster [default: 3]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=9))]
    metadata: Option<u8>,
    /// Chunk servers of a new cluster, or more of them for an old one [default: 3]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(0..=99))]
    chunk_servers: Option<u8>,
    /// Gateways for S3 and files over HTTP of a new cluster, or more of them for an old one [default: 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(0..=99))]
    gateways: Option<u8>,
    /// Start a bridge to IPFS too, which exchanges published files with other programs on this machine. Without this, none is
    /// started. DFS_PUBSUB=true makes it announce new CIDs, and DFS_WEBSOCKET_LISTEN=127.0.0.1:4002 lets browsers connect
    #[arg(long)]
    ipfs: bool,
    /// For tests: how long a day of a lifecycle rule is in a new cluster, such as 2s. It never changes, and locks keep real
    /// days [default: 24h]
    #[arg(long, value_name = "TIME", value_parser = parse_day)]
    lifecycle_day: Option<u64>,
    /// Return when the cluster is ready and leave it running
    #[arg(long)]
    detach: bool,
    /// Give up when the cluster is not ready after so many seconds
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = crate::flag_values::seconds)]
    wait: u64,
    /// Stop the cluster when the process that called dfsctl ends, also if it is killed
    #[arg(long, hide = true, conflicts_with = "detach")]
    die_with_parent: bool,
    /// Where the servers of a new cluster listen, when something stands at 127.0.0.1 between them and
    /// their callers, such as a proxy that makes faults
    #[arg(long, hide = true, value_name = "IP")]
    listen_ip: Option<Ipv4Addr>,
}

fn parse_day(text: &str) -> Result<u64, String> {
    let ms = crate::format::parse_duration_ms(text)?;
    (1_000..=86_400_000).contains(&ms).then_some(ms).ok_or_else(|| "a day has 1s to 24h".to_owned())
}

pub(super) async fn run(args: UpArgs, mut layout: Layout, output: Output) -> Result<(), CliError> {
    if args.die_with_parent {
        rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::TERM))
            .map_err(|error| CliError::io("asking for the parent's death signal", error.into()))?;
    }
    let mut signals = Signals::watch()?;
    layout.prepare()?;
    let _only_up = layout.lock_up()?;
    let watch = Stopwatch::start();
    let stages = Stages::new(output);

    let mut begun = Begun::default();
    let ready = tokio::select! {
        ready = bring_up(&args, &layout, output, &stages, &mut begun) => ready,
        () = signals.next() => Err(CliError::interrupted("interrupted before the cluster was ready")),
    };
    let (plan, mut live) = match ready {
        Ok(ready) => ready,
        Err(error) => {
            stages.say("stopping the servers that were started");
            let down = end(begun.not_ended(&layout), signals.next()).await;
            stages.done();
            return down.and(Err(error));
        }
    };
    let servers = look(&layout, &plan, plan.in_cluster()).await?;
    stages.done();
    let report = Report::new(&layout, &plan, servers);
    output.result(&report, || greeting(&layout, &report, watch.seconds(), args.detach))?;
    if args.detach {
        return Ok(());
    }

    tokio::select! {
        gone = all_ended(&live) => {
            gone?;
            output.note("all servers have ended");
            return Ok(());
        }
        () = signals.next() => {}
    }
    output.note("stopping the cluster");
    // Others may have started or added servers meanwhile.
    live.clear();
    let _lock = layout.lock().await?;
    let plan = Plan::existing(&layout)?;
    end(not_ended(&layout, &plan.servers), signals.next()).await
}

/// The servers that this command started. It ends them if it fails.
#[derive(Default)]
struct Begun(Vec<String>);

impl Begun {
    fn not_ended(&self, layout: &Layout) -> Vec<Live> {
        let Ok(Some(plan)) = Plan::load(layout) else { return Vec::new() };
        not_ended(layout, plan.servers.iter().filter(|server| self.0.contains(&server.id)))
    }
}

async fn bring_up(
    args: &UpArgs,
    layout: &Layout,
    output: Output,
    stages: &Stages,
    begun: &mut Begun,
) -> Result<(Plan, Vec<Live>), CliError> {
    let how = Spawning { die_with_parent: args.die_with_parent };
    let (plan, mut live) = {
        let _lock = layout.lock().await?;
        let mut plan = match Plan::load(layout)? {
            Some(plan) => grow(plan, args, layout)?,
            None => {
                stages.say("making keys and certificates");
                create(args, layout)?
            }
        };
        let mut live = running(layout, &plan);
        if !args.ipfs && !live.iter().any(|live| plan.of(Role::IpfsBridge).any(|bridge| bridge.id == live.id))
        {
            plan.use_bridge(false);
        }
        add_consoles(&mut plan, &live, layout)?;
        plan.save(layout)?;
        let missing: Vec<String> = plan
            .in_cluster()
            .map(|server| server.id.clone())
            .filter(|id| !live.iter().any(|live| live.id == *id))
            .collect();
        for id in missing {
            stages.say(&format!("starting {id}"));
            begun.0.push(id.clone());
            live.push(start(layout, &mut plan, &id, how, output).await?);
            // Gives Ctrl-C a chance.
            tokio::task::yield_now().await;
        }
        for id in without_bridge(&plan, &live) {
            stages.say(&format!("starting {id} again, so that it knows the bridge to IPFS"));
            let (ended, others): (Vec<_>, Vec<_>) = live.into_iter().partition(|live| live.id == id);
            live = others;
            end(ended, std::future::pending()).await?;
            live.push(start(layout, &mut plan, &id, how, output).await?);
        }
        // The plan may name an older process for a server that was found running.
        for live in &live {
            if let Some(server) = plan.server_mut(&live.id) {
                server.process = Some(live.running.record());
            }
        }
        plan.save(layout)?;
        (plan, live)
    };
    let tell = |about: &str| stages.say(&format!("waiting for {about}"));
    let gone = wait_until_ready(layout, &plan, &mut live, Duration::from_secs(args.wait), tell).await?;
    // These were removed from the cluster with other commands. Their folders stay, and they are not started again.
    let (ended, live) = live.into_iter().partition(|live| gone.contains(&live.id));
    end(ended, std::future::pending()).await?;
    let _lock = layout.lock().await?;
    let mut plan = Plan::existing(layout)?;
    for id in &gone {
        if let Some(server) = plan.server_mut(id) {
            server.removed = true;
        }
        output.note(format!(
            "{id} was removed from the cluster: it is stopped, and `dfsctl dev up` leaves it out"
        ));
    }
    plan.save(layout)?;
    s3_env::write(layout, &plan, output).await;
    Ok((plan, live))
}

/// Gives a port for the console to each gateway that is about to start without one.
fn add_consoles(plan: &mut Plan, live: &[Live], layout: &Layout) -> Result<(), CliError> {
    let taken = plan.ports();
    let lacking = plan
        .servers
        .iter_mut()
        .filter(|server| server.role == Role::Gateway && server.console_port.is_none());
    let lacking: Vec<_> = lacking.filter(|server| !live.iter().any(|live| live.id == server.id)).collect();
    for (port, gateway) in ports::choose(lacking.len(), &taken, layout.is_default())?.into_iter().zip(lacking)
    {
        gateway.console_port = Some(port);
    }
    Ok(())
}

/// Gateways that were started when there was no bridge, or when it had another address.
fn without_bridge(plan: &Plan, live: &[Live]) -> Vec<String> {
    let Some(bridge) = plan.of(Role::IpfsBridge).next() else { return Vec::new() };
    let address = bridge.address();
    let knows_it =
        |live: &Live| is_server(live.running.pid, Role::Gateway.word(), "--bridge", Path::new(&address));
    let is_gateway = |live: &Live| plan.of(Role::Gateway).any(|gateway| gateway.id == live.id);
    live.iter().filter(|live| is_gateway(live) && !knows_it(live)).map(|live| live.id.clone()).collect()
}

/// A new cluster's plan, keys and certificates. The plan is written by the caller, last of all: until
/// then a crash leaves a folder in which the next `up` begins again.
fn create(args: &UpArgs, layout: &Layout) -> Result<Plan, CliError> {
    let metadata = args.metadata.map_or(DEFAULT_METADATA, usize::from);
    let chunk_servers = args.chunk_servers.map_or(DEFAULT_CHUNK_SERVERS, usize::from);
    let gateways = args.gateways.map_or(DEFAULT_GATEWAYS, usize::from);
    let cluster = credentials::create(layout)?;
    let mut plan = Plan::new(cluster.to_string());
    plan.listen_ip = args.listen_ip;
    plan.lifecycle_day_ms = args.lifecycle_day;
    let pairs = gateways + usize::from(args.ipfs);
    let ports = ports::choose(metadata + chunk_servers + 2 * pairs, &plan.ports(), layout.is_default())?;
    let (for_metadata, others) = ports.split_at(metadata);
    let (for_chunks, others) = others.split_at(chunk_servers);
    let (for_gateways, for_bridge) = others.split_at(2 * gateways);
    for port in for_metadata {
        plan.add(Role::MetadataServer, *port, None);
    }
    for port in for_chunks {
        plan.add(Role::ChunkServer, *port, None);
    }
    for pair in for_gateways.chunks_exact(2) {
        plan.add_gateway(pair[0], pair[1]);
    }
    for pair in for_bridge.chunks_exact(2) {
        plan.add_bridge(pair[0], pair[1]);
    }
    plan.initial_members = plan.of(Role::MetadataServer).map(|server| server.id.clone()).collect();
    for server in &plan.servers {
        credentials::issue(layout, server)?;
    }
    Ok(plan)
}

/// An old cluster's plan, with more chunk servers and gateways, and a bridge, if they were asked for.
fn grow(mut plan: Plan, args: &UpArgs, layout: &Layout) -> Result<Plan, CliError> {
    let metadata = plan.of(Role::MetadataServer).count();
    if args.metadata.is_some_and(|wanted| usize::from(wanted) != metadata) {
        return Err(conflict(format!("this cluster has {metadata} metadata servers"))
            .with_hint("`dfsctl dev add --metadata` adds one to a running cluster"));
    }
    if args.lifecycle_day.is_some() && args.lifecycle_day != plan.lifecycle_day_ms {
        return Err(conflict("this cluster was founded with another day for lifecycle rules")
            .with_hint("--data-dir with a new folder makes another cluster"));
    }
    let have = plan.of(Role::ChunkServer).count();
    let wanted = args.chunk_servers.map_or(have, usize::from);
    if wanted < have {
        return Err(conflict(format!("this cluster has {have} chunk servers"))
            .with_hint("`dfsctl dev stop NAME` stops one"));
    }
    for port in ports::choose(wanted - have, &plan.ports(), layout.is_default())? {
        let id = plan.add(Role::ChunkServer, port, None);
        let server = plan.server_mut(&id).expect("it was just added");
        credentials::issue(layout, server)?;
    }
    let have = plan.of(Role::Gateway).count();
    let wanted = args.gateways.map_or(have, usize::from);
    if wanted < have {
        return Err(conflict(format!("this cluster has {have} gateways"))
            .with_hint("`dfsctl dev stop NAME` stops one"));
    }
    for pair in ports::choose(2 * (wanted - have), &plan.ports(), layout.is_default())?.chunks_exact(2) {
        let id = plan.add_gateway(pair[0], pair[1]);
        let server = plan.server_mut(&id).expect("it was just added");
        credentials::issue(layout, server)?;
    }
    if args.ipfs {
        plan.use_bridge(true);
    }
    if args.ipfs && plan.of(Role::IpfsBridge).next().is_none() {
        let ports = ports::choose(2, &plan.ports(), layout.is_default())?;
        let id = plan.add_bridge(ports[0], ports[1]);
        let server = plan.server_mut(&id).expect("it was just added");
        credentials::issue(layout, server)?;
    }
    Ok(plan)
}

fn greeting(layout: &Layout, report: &Report, seconds: f64, detach: bool) -> String {
    let ready = match report.ready {
        true => format!("The cluster is ready after {seconds:.1} s."),
        false => format!("The cluster works after {seconds:.1} s. The table says what the others wait for."),
    };
    let mut lines = vec![report.table(), String::new(), ready];
    if !layout.is_default() {
        lines.push(format!("To use it: export DFSCTL_CONFIG={}", layout.config().display()));
    }
    lines.push(
        "To try it: dfsctl bucket create demo && dfsctl put FILE dfs://demo/ && dfsctl ls -l dfs://demo/"
            .into(),
    );
    let s3_env = layout.s3_env();
    if s3_env.is_file() {
        lines.push(format!(
            "For S3 tools: . {} && aws --endpoint-url \"$AWS_ENDPOINT_URL\" s3 ls",
            s3_env.display()
        ));
        lines.push("For a browser: dfsctl dev console".into());
    }
    lines.push(match (detach, layout.is_default()) {
        (false, _) => "Ctrl-C stops it; the data stays.".into(),
        (true, true) => "`dfsctl dev down` stops it; the data stays.".into(),
        (true, false) => {
            format!("`dfsctl dev down --data-dir {}` stops it; the data stays.", layout.root().display())
        }
    });
    lines.join("\n")
}

/// Shows what `up` is doing: on a terminal a line that changes, elsewhere a new line for each step.
struct Stages {
    output: Output,
    bar: Option<ProgressBar>,
}

impl Stages {
    fn new(output: Output) -> Self {
        let bar = output.draws_progress().then(|| {
            let bar = ProgressBar::new_spinner();
            let style = ProgressStyle::with_template("{spinner} {wide_msg}");
            bar.set_style(style.unwrap_or_else(|_| ProgressStyle::default_spinner()));
            bar.enable_steady_tick(Duration::from_millis(100));
            bar
        });
        Self { output, bar }
    }

    fn say(&self, stage: &str) {
        match &self.bar {
            Some(bar) => bar.set_message(stage.to_owned()),
            None => self.output.note(stage),
        }
    }

    fn done(&self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(metadata: Option<u8>, chunk_servers: Option<u8>) -> UpArgs {
        UpArgs {
            metadata,
            chunk_servers,
            gateways: None,
            ipfs: false,
            detach: true,
            wait: 1,
            die_with_parent: false,
            listen_ip: None,
            lifecycle_day: None,
        }
    }

    #[test]
    fn a_cluster_is_made_once_and_grows() {
        let dir = tempfile::tempdir().unwrap();
        let mut layout = Layout::resolve(Some(dir.path().to_owned())).unwrap();
        layout.prepare().unwrap();
        let plan = create(&args(Some(1), Some(2)), &layout).unwrap();
        assert_eq!(plan.initial_members, ["m1"]);
        let ids: Vec<&str> = plan.servers.iter().map(|server| server.id.as_str()).collect();
        assert_eq!((ids, plan.ports().len()), (vec!["m1", "n1", "n2", "g1"], 5));

        assert_eq!(grow(plan.clone(), &args(None, None), &layout).unwrap(), plan);
        assert_eq!(grow(plan.clone(), &args(Some(1), Some(2)), &layout).unwrap(), plan);
        assert!(grow(plan.clone(), &args(Some(3), None), &layout).is_err());
        assert!(grow(plan.clone(), &args(None, Some(1)), &layout).is_err());
        let more = UpArgs { gateways: Some(2), ..args(None, Some(4)) };
        let grown = grow(plan.clone(), &more, &layout).unwrap();
        assert_eq!(grown.servers[..3], plan.servers[..3]);
        assert_eq!((grown.servers.len(), grown.ports().len()), (7, 9));
        assert!(layout.server("n4").cert.is_file() && layout.server("g2").cert.is_file());
        assert!(!layout.server("g2").data.exists());
        let fewer = UpArgs { gateways: Some(1), ..args(None, None) };
        assert!(grow(grown, &fewer, &layout).is_err());

        let bridged = grow(plan.clone(), &UpArgs { ipfs: true, ..args(None, None) }, &layout).unwrap();
        assert_eq!(bridged.of(Role::IpfsBridge).map(|server| server.id.as_str()).collect::<Vec<_>>(), ["b1"]);
        assert_eq!(
            grow(bridged.clone(), &UpArgs { ipfs: true, ..args(None, None) }, &layout).unwrap(),
            bridged
        );
        assert!(layout.server("b1").cert.is_file() && !layout.server("b1").data.exists());
        let mut left_out = bridged.clone();
        left_out.use_bridge(false);
        assert_eq!(left_out.of(Role::IpfsBridge).count(), 0);
        let again = grow(left_out, &UpArgs { ipfs: true, ..args(None, None) }, &layout).unwrap();
        assert_eq!(again, bridged, "it is the same bridge, and not another one");

        // One that an older release made gets a gateway only if it is asked for.
        let mut old = plan;
        old.servers.retain(|server| server.role != Role::Gateway);
        assert_eq!(grow(old.clone(), &args(None, None), &layout).unwrap(), old);
        assert_eq!(grow(old, &fewer, &layout).unwrap().of(Role::Gateway).count(), 1);
    }
}
