//! What is left to do after `dfsctl cluster init --restore`, so that each command can print the next.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use dfs_client::Client;
use dfs_client::v1::{self, ServerRole};

use crate::{CliError, Output, format, private_file, text_file};

/// The position of the recovery, a blank, and the command that brings its chunks back. It has no secret.
const CHUNKS_COMMAND: &str = "/etc/dfs/admin/restore-chunks";
/// After that, chunks go to the servers that are there.
const WAIT_LIMIT: Duration = Duration::from_secs(90);
const POLL: Duration = Duration::from_millis(500);
/// Nodes that a text names.
const MAX_NAMED: usize = 32;

pub(crate) fn note_chunks_command(recovery: &v1::OpenRecovery, command: &str) -> Result<(), CliError> {
    let text = format!("{} {command}\n", recovery.position);
    private_file::replace(Path::new(CHUNKS_COMMAND), text.as_bytes(), private_file::OWNER)
}

fn chunks_command(recovery: &v1::OpenRecovery) -> Option<String> {
    let text = text_file::read(Path::new(CHUNKS_COMMAND)).ok()?;
    Some(format::printable(text.strip_prefix(&format!("{} ", recovery.position))?.trim()))
}

/// The chunk servers of the admitted tokens. A recovery begins without tokens, so these have joined since.
fn joined_nodes(enrollment: &v1::EnrollmentStatus) -> BTreeSet<&str> {
    let claims = enrollment.tokens.iter().filter(|token| token.admitted).flat_map(|token| &token.claim);
    let servers = claims.flat_map(|claim| &claim.servers).filter(|server| server.role() == ServerRole::Chunk);
    servers.map(|server| server.name.as_str()).collect()
}

/// A new leader calls nodes alive that it has not heard yet. Only a heartbeat tells their free space.
fn is_ready(node: &v1::NodeInfo) -> bool {
    node.is_alive && node.last_heartbeat_unix_ms > 0 && node.free.is_some()
}

/// The nodes of the restored state that have neither joined again nor been heard.
pub(crate) fn absent_nodes(
    status: &v1::ClusterStatusResponse,
    enrollment: &v1::EnrollmentStatus,
) -> Vec<String> {
    let joined = joined_nodes(enrollment);
    let silent = status.nodes.iter().filter(|node| !node.is_alive || node.last_heartbeat_unix_ms == 0);
    let absent =
        silent.filter(|node| !node.incarnation.is_empty() && !joined.contains(node.node_id.as_str()));
    absent.map(|node| node.node_id.clone()).collect()
}

/// None unless a restore is under way.
pub fn next(status: &v1::ClusterStatusResponse, enrollment: &v1::EnrollmentStatus) -> Option<String> {
    let recovery = status.recovery.filter(|open| open.from_backup)?;
    Some(steps(&absent_nodes(status, enrollment), enrollment, chunks_command(&recovery)))
}

/// The same for a command that has done its own work, and so does not fail for this.
pub(super) async fn ask_next(client: &Client) -> Option<String> {
    next(&client.status().await.ok()?, &client.enrollment().await.ok()?)
}

fn steps(absent: &[String], enrollment: &v1::EnrollmentStatus, chunks_command: Option<String>) -> String {
    let mut text = String::new();
    if !absent.is_empty() {
        let more = if absent.len() > MAX_NAMED { " and more" } else { "" };
        text += &format!(
            "These nodes of the backup are absent so far: {}{more}. A disk that has survived is adopted by a join that names it.\n\n",
            format::printable(&absent[..absent.len().min(MAX_NAMED)].join(", "))
        );
    }
    let now = enrollment.now.unwrap_or_default();
    let open = enrollment.tokens.iter().filter(|token| !token.admitted && !token.has_expired(now));
    let awaited: BTreeSet<_> = open.flat_map(|token| &token.offer).map(|offer| offer.host.as_str()).collect();
    text += &match awaited.is_empty() {
        true => "Next, on this machine:\n".to_owned(),
        false => format!(
            "When {} have joined, and you have approved those that wait, on this machine:\n",
            format::printable(&Vec::from_iter(awaited).join(", "))
        ),
    };
    for command in chunks_command.iter().map(String::as_str).chain(["dfsctl cluster end-recovery"]) {
        text += &format!("\n  {command}");
    }
    text + "\n\nThat deletes the content of files that were written after the backup: wait with it while a newer backup may turn up."
}

/// Machines that have outlived their disks do not join, so their chunk servers wait under the old names.
fn refused_disks(status: &v1::ClusterStatusResponse) -> Option<String> {
    let waiting =
        status.nodes.iter().filter(|node| !node.waits_for.is_empty() && !node.incarnation.is_empty());
    let names: Vec<_> = waiting.take(MAX_NAMED).map(|node| node.node_id.as_str()).collect();
    (!names.is_empty()).then(|| {
        format::printable(&format!(
            "these chunk servers are not accepted, and get no chunks: {}. If their old disks are lost, and not just unmounted, \
             give --replace-nodes in place of --chunks-only",
            names.join(", ")
        ))
    })
}

/// If machines have joined during a recovery: waits until their disks take chunks, and the lost ones are known to be down.
/// Otherwise the first server would get all chunks, and erasure-coded ones as replicas.
pub(super) async fn await_joined(client: &Client, output: Output) -> Result<(), CliError> {
    let (began, mut is_told) = (Instant::now(), false);
    loop {
        let status = client.status().await?;
        if status.recovery.is_none() {
            return Ok(());
        }
        if !is_told && let Some(warning) = refused_disks(&status) {
            output.warning(warning);
        }
        let enrollment = client.enrollment().await?;
        let mut awaited = joined_nodes(&enrollment);
        if awaited.is_empty() {
            return Ok(());
        }
        awaited.retain(|name| !status.nodes.iter().any(|node| node.node_id == *name && is_ready(node)));
        let is_settled = |node: &v1::NodeInfo| is_ready(node) || node.state() == v1::NodeState::Down;
        if began.elapsed() > WAIT_LIMIT || (awaited.is_empty() && status.nodes.iter().all(is_settled)) {
            for name in awaited {
                output.warning(format!("restoring without chunk server {name}: it does not respond"));
            }
            return Ok(());
        }
        if !std::mem::replace(&mut is_told, true) {
            output.note(format!(
                "waiting up to {} s until each chunk server is up or down",
                WAIT_LIMIT.as_secs()
            ));
        }
        tokio::time::sleep(POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_steps_name_absent_nodes_and_the_joins_that_are_awaited() {
        let node = |name: &str, last_heartbeat_unix_ms: u64| v1::NodeInfo {
            node_id: name.into(),
            incarnation: vec![1; 16].into(),
            is_alive: true,
            last_heartbeat_unix_ms,
            ..Default::default()
        };
        let nodes = vec![node("a-disk1", 0), node("a-disk2", 5), node("b-disk1", 0)];
        let status = v1::ClusterStatusResponse { nodes, ..Default::default() };
        let adopted = v1::EnrolledServer {
            name: "b-disk1".into(),
            role: ServerRole::Chunk.into(),
            ..Default::default()
        };
        let token = |host: &str, admitted: bool| v1::JoinTokenRow {
            offer: Some(v1::JoinOffer { host: host.into(), ..Default::default() }),
            expires: Some(v1::Moment { cluster_ms: 9, unix_ms: 9 }),
            claim: admitted.then(|| v1::JoinClaim { servers: vec![adopted.clone()], ..Default::default() }),
            admitted,
            ..Default::default()
        };
        let tokens = vec![token("b.example", true), token("c.example", false)];
        let enrollment = v1::EnrollmentStatus { tokens, ..Default::default() };
        assert_eq!(next(&status, &enrollment), None, "no recovery is open");
        let absent = absent_nodes(&status, &enrollment);
        assert_eq!(absent, ["a-disk1"]);
        assert_eq!(refused_disks(&status), None);
        let nodes = vec![v1::NodeInfo { waits_for: "it is empty".into(), ..node("c-disk1", 0) }];
        assert!(refused_disks(&v1::ClusterStatusResponse { nodes, ..status }).unwrap().contains("c-disk1"));
        let text = steps(&absent, &enrollment, Some("chunks".into()));
        assert!(
            text.contains("When c.example have")
                && text.contains("\n  chunks\n  dfsctl cluster end-recovery"),
            "{text}"
        );
    }
}
