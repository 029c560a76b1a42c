//! Starts servers, waits until they are ready, and ends them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::process::Child;
use std::time::Duration;

use rustix::process::Signal;
use tokio::time::{Instant, sleep, timeout};

use super::layout::Layout;
use super::plan::{Plan, Role, Server};
use super::process::{Running, find, processes_of};
use super::ready::{Prober, Readiness};
use super::removed::removed;
use super::report::ServerReport;
use super::spawn::{Spawning, last_lines, log_hint, spawn};
use super::{conflict, ports, unavailable};
use crate::{CliError, Output};

/// How long a server may take to end in good order before it is killed.
const END_PATIENCE: Duration = Duration::from_secs(15);
/// How long a killed process may take to end. The kernel finishes its disk writes first, and some disks stand still for a while.
const KILL_PATIENCE: Duration = Duration::from_secs(30);
const READY_POLL: Duration = Duration::from_millis(100);
/// A server that was just added may give such a reason for a moment.
const SETTLED: Duration = Duration::from_secs(2);
/// After this time the reasons are shown too. A server that starts has reasons that pass and would only worry people.
const EXPLAIN_AFTER: Duration = Duration::from_secs(5);
/// Between two questions whether those that are not ready were removed from the cluster.
const REMOVED_POLL: Duration = Duration::from_secs(2);

/// A server that a command started or found.
pub(super) struct Live {
    pub id: String,
    pub running: Running,
    /// If this process started it: tells how it ended.
    pub child: Option<Child>,
}

impl Live {
    /// How it ended, for people.
    pub fn ending(&mut self) -> String {
        match self.child.as_mut().and_then(|child| child.try_wait().ok().flatten()) {
            Some(status) => format!("ended ({status})"),
            None => "ended".into(),
        }
    }
}

/// Starts one server and notes it in the plan, which is saved. The caller holds the lock. If the server was killed a moment ago,
/// this waits until nothing is left of it.
pub(super) async fn start(
    layout: &Layout,
    plan: &mut Plan,
    id: &str,
    how: Spawning,
    output: Output,
) -> Result<Live, CliError> {
    let ip = plan.listen_ip();
    let server = plan.server_mut(id).expect("the caller took the name from the plan");
    let ip = if server.role.keeps_data() { ip } else { Ipv4Addr::LOCALHOST };
    let mut former = not_ended(layout, [&*server]);
    former.retain(|live| !live.running.is_alive());
    until_gone(&former).await?;
    let held = server.ports().find(|port| !ports::is_free(ip, *port));
    if let Some(held) = held {
        take_another_port(server, held, output)?;
        plan.save(layout)?;
    }
    let server = plan.servers.iter().find(|server| server.id == id).expect("as above");
    let (child, running) = spawn(layout, plan, server, how)?;
    let record = running.record();
    plan.server_mut(id).expect("as above").process = Some(record);
    if let Err(error) = plan.save(layout) {
        // The plan does not have it, so no later command would end it.
        let _ = running.signal(Signal::KILL);
        return Err(error);
    }
    Ok(Live { id: id.to_owned(), running, child: Some(child) })
}

/// Another process has taken the port of a stopped server. It gets as many others as it has. A metadata server cannot, because
/// the other members know its address.
fn take_another_port(server: &mut Server, port: u16, output: Output) -> Result<(), CliError> {
    let held = format!("port {port} of {} is in use by another process", server.id);
    if server.role == Role::MetadataServer {
        return Err(conflict(held).with_hint(format!("`ss -ltnp 'sport = :{port}'` shows which")));
    }
    let taken: BTreeSet<u16> = server.ports().collect();
    let free = ports::choose(taken.len(), &taken, false)?;
    server.port = free[0];
    let second = free.get(1).copied();
    match server.role {
        Role::IpfsBridge => server.peer_port = second,
        _ => server.web_port = second,
    }
    server.console_port = free.get(2).copied();
    output.note(format!("{held}: it gets port {}", server.port));
    Ok(())
}

/// Every server of the plan that runs.
pub(super) fn running(layout: &Layout, plan: &Plan) -> Vec<Live> {
    let live =
        |server: &Server| Some(Live { id: server.id.clone(), running: find(layout, server)?, child: None });
    plan.servers.iter().filter_map(live).collect()
}

/// All processes of these servers, also those that were killed a moment ago and may still write to the disk.
pub(super) fn not_ended<'a>(layout: &Layout, servers: impl IntoIterator<Item = &'a Server>) -> Vec<Live> {
    let mut all = Vec::new();
    for server in servers {
        let live = |running| Live { id: server.id.clone(), running, child: None };
        all.extend(processes_of(layout, server).map(live));
    }
    all
}

/// Waits until all of `live` are ready. It does not wait for servers that need a command of the operator, nor for those
/// that were removed from the cluster. Returns the names of the removed ones. Calls `tell` with what it waits for,
/// whenever that changes.
pub(super) async fn wait_until_ready(
    layout: &Layout,
    plan: &Plan,
    live: &mut [Live],
    patience: Duration,
    mut tell: impl FnMut(&str),
) -> Result<Vec<String>, CliError> {
    let prober = Prober::new(layout, plan)?;
    let deadline = Instant::now() + patience;
    let explain_at = Instant::now() + EXPLAIN_AFTER;
    let (mut told, mut reasons, mut since) = (String::new(), String::new(), Instant::now());
    let (mut ask_at, mut gone) = (Instant::now() + REMOVED_POLL, Vec::new());
    loop {
        let ended = live.iter_mut().find(|live| live.running.has_ended());
        if let Some(ended) = ended {
            let log = layout.server(&ended.id).log;
            let tail = last_lines(&log, 5);
            let ending = ended.ending();
            let message = format!("{} {ending} before it was ready", ended.id);
            return Err(CliError::failed(message).with_hint(log_hint(&log) + &tail));
        }
        let mut waiting = not_ready(&prober, plan, live).await;
        if !waiting.is_empty() && Instant::now() >= ask_at {
            let ids: Vec<String> = waiting
                .iter()
                .filter(|(_, state)| !waits_for_operator(state))
                .map(|(id, _)| id.clone())
                .collect();
            gone = removed(layout, plan, &ids).await;
            ask_at = Instant::now() + REMOVED_POLL;
        }
        waiting.retain(|(id, _)| !gone.contains(id));
        if waiting.is_empty() {
            return Ok(gone);
        }
        let about: Vec<String> =
            waiting.iter().filter_map(|(id, state)| Some(format!("{id} ({})", state.reason()?))).collect();
        let about = about.join(", ");
        if Instant::now() >= deadline {
            let seconds = patience.as_secs();
            let logs = layout.root().join("*/server.log");
            return Err(unavailable(format!("not ready after {seconds} s: {about}"))
                .with_hint(format!("the logs: {}", logs.display())));
        }
        if about != reasons {
            reasons = about;
            since = Instant::now();
        }
        let ids: Vec<&str> = waiting.iter().map(|(id, _)| id.as_str()).collect();
        let now = if Instant::now() < explain_at { ids.join(", ") } else { reasons.clone() };
        if now != told {
            tell(&now);
            told = now;
        }
        if waiting.iter().all(|(_, state)| waits_for_operator(state)) && since.elapsed() >= SETTLED {
            return Ok(gone);
        }
        sleep(READY_POLL).await;
    }
}

fn waits_for_operator(readiness: &Readiness) -> bool {
    matches!(readiness, Readiness::WaitsForOperator(_))
}

async fn not_ready(prober: &Prober, plan: &Plan, live: &[Live]) -> Vec<(String, Readiness)> {
    let servers = plan.servers.iter().filter(|server| live.iter().any(|live| live.id == server.id));
    let asked = servers.map(|server| async {
        let readiness = prober.ask(server).await;
        (readiness != Readiness::Ready).then(|| (server.id.clone(), readiness))
    });
    futures::future::join_all(asked).await.into_iter().flatten().collect()
}

/// Asks servers to end, and kills them if that takes too long or `hurry` resolves.
pub(super) async fn end(live: Vec<Live>, hurry: impl Future<Output = ()>) -> Result<(), CliError> {
    signal_all(&live, Signal::TERM)?;
    // A process that was stopped with SIGSTOP gets the signal only when it continues.
    signal_all(&live, Signal::CONT)?;
    tokio::select! {
        all = timeout(END_PATIENCE, all_ended(&live)) => {
            if let Ok(all) = all {
                return all;
            }
        }
        () = hurry => {}
    }
    kill(live).await
}

/// Ends servers at once.
pub(super) async fn kill(live: Vec<Live>) -> Result<(), CliError> {
    signal_all(&live, Signal::KILL)?;
    until_gone(&live).await
}

/// Waits for the end of servers that were killed.
async fn until_gone(live: &[Live]) -> Result<(), CliError> {
    match timeout(KILL_PATIENCE, all_ended(live)).await {
        Ok(all) => all,
        Err(_) => {
            let left: Vec<&str> =
                live.iter().filter(|live| !live.running.has_ended()).map(|live| live.id.as_str()).collect();
            Err(CliError::failed(format!(
                "these servers were killed, but have not ended yet: {}",
                left.join(", ")
            )))
        }
    }
}

fn signal_all(live: &[Live], signal: Signal) -> Result<(), CliError> {
    for live in live {
        live.running
            .signal(signal)
            .map_err(|error| CliError::io(format!("signalling {}", live.id), error))?;
    }
    Ok(())
}

pub(super) async fn all_ended(live: &[Live]) -> Result<(), CliError> {
    for live in live {
        live.running
            .ended()
            .await
            .map_err(|error| CliError::io(format!("waiting for {}", live.id), error))?;
    }
    Ok(())
}

/// The servers with their present state.
pub(super) async fn look<'a>(
    layout: &Layout,
    plan: &Plan,
    servers: impl Iterator<Item = &'a Server>,
) -> Result<Vec<ServerReport>, CliError> {
    let prober = Prober::new(layout, plan)?;
    let prober = &prober;
    let looks = servers.map(|server| async move {
        let running = find(layout, server);
        let readiness: Option<Readiness> = match &running {
            Some(_) => Some(prober.ask(server).await),
            None => None,
        };
        ServerReport::new(layout, server, running.as_ref(), readiness.as_ref())
    });
    Ok(futures::future::join_all(looks).await)
}

/// The servers with these names, none twice. Fails if the plan lacks one.
pub(super) fn named<'a>(plan: &'a Plan, names: &[String]) -> Result<Vec<&'a Server>, CliError> {
    let mut servers = BTreeMap::new();
    for name in names {
        let found = plan.servers.iter().find(|server| server.id == *name).ok_or_else(|| {
            let ids: Vec<&str> = plan.servers.iter().map(|server| server.id.as_str()).collect();
            super::not_found(format!("there is no server {name:?}"))
                .with_hint(format!("the cluster has {}", ids.join(", ")))
        })?;
        servers.insert(name, found);
    }
    Ok(servers.into_values().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_the_plans() {
        let mut plan = Plan::new(String::new());
        plan.add(Role::ChunkServer, 1, None);
        plan.add(Role::ChunkServer, 2, None);
        let ids = |names: &[&str]| {
            let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
            named(&plan, &names).map(|found| found.iter().map(|server| server.id.clone()).collect::<Vec<_>>())
        };
        assert_eq!(ids(&["n2", "n1", "n2"]).unwrap(), ["n1", "n2"]);
        assert_eq!(ids(&["n3"]).unwrap_err().exit, crate::Exit::NotFound);
    }

    #[test]
    fn a_taken_port() {
        let holder = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = holder.local_addr().unwrap().port();
        let mut plan = Plan::new(String::new());
        plan.add(Role::MetadataServer, port, None);
        plan.add(Role::ChunkServer, port, None);
        plan.add_gateway(port - 1, port);
        let output = Output { quiet: true, ..Output::default() };
        let refused = take_another_port(&mut plan.servers[0], port, output).unwrap_err();
        assert_eq!(refused.exit, crate::Exit::Conflict);
        take_another_port(&mut plan.servers[1], port, output).unwrap();
        assert_ne!(plan.servers[1].port, port);
        assert_eq!(plan.servers[1].web_port, None);
        take_another_port(&mut plan.servers[2], port, output).unwrap();
        plan.add_bridge(port, port - 1);
        take_another_port(&mut plan.servers[3], port, output).unwrap();
        for server in &plan.servers[2..] {
            let ports: BTreeSet<u16> = server.ports().collect();
            assert!(ports.len() == 2 && !ports.contains(&port));
        }
        assert!(plan.servers[3].peer_port.is_some() && plan.servers[3].web_port.is_none());
    }
}
