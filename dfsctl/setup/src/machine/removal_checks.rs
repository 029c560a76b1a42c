//! Why a removal must not begin. The cluster checks each step again, but by then the steps before it cannot be undone.

use std::time::Duration;

use cluster_health::{Remedy, Setup, Supervisor};
use dfs_client::Client;
use dfs_client::v1::{self, ServerRole};

use super::removal_plan::{RemovalPlan, refusal};
use crate::interrupted::quoted;
use crate::{CliError, Output};

/// A replacement that was approved a moment ago gets so many pauses to register its disks.
const JOIN_POLLS: u32 = 60;
const JOIN_POLL: Duration = Duration::from_secs(1);

pub(super) fn must_keep_quorum(
    plan: &RemovalPlan,
    status: &v1::ClusterStatusResponse,
    output: Output,
) -> Result<(), CliError> {
    if status.rollback.is_some() {
        let message = "the metadata went back in time, and any disk may have what was lost".to_owned();
        return Err(refusal(message, "`dfsctl cluster check` shows the way out"));
    }
    if plan.with_role(ServerRole::Metadata).next().is_none() {
        return Ok(());
    }
    let (left, answering) = plan.voters_left(status);
    if 2 * answering <= left {
        let message = format!(
            "{left} metadata servers would be left, of which {answering} answer and keep up: that is no quorum"
        );
        return Err(refusal(
            message,
            format!("start those that are down, or {}", replacement_first(plan, status)),
        ));
    }
    if left < 3 {
        output.warning(format!(
            "with {left} metadata servers left, none may fail: add one with `dfsctl cluster token create NAME=HOST --roles \
             metadata-server,chunk-server,gateway`"
        ));
    }
    Ok(())
}

fn replacement_first(plan: &RemovalPlan, status: &v1::ClusterStatusResponse) -> String {
    let setup = Setup::of(status);
    let is_served = |name: &str| setup.supervisor_of(name) == Supervisor::Serve;
    match plan.machines.first() {
        Some(old) => format!(
            "let its replacement join first, at this or another host:\n\n  dfsctl cluster token create {} --replaces {}\n",
            quoted(old.host()),
            quoted(&old.name)
        ),
        None if plan.servers.iter().any(|server| is_served(&server.name)) => {
            format!("first {}", setup.word(&[Remedy::AddDisk.step()]))
        }
        None => plan
            .alternative
            .unwrap_or("add one first, with `dfsctl disk add` or `dfsctl cluster token create`")
            .to_owned(),
    }
}

pub(super) async fn must_keep_chunks(
    plan: &RemovalPlan,
    status: &v1::ClusterStatusResponse,
    client: &Client,
    output: Output,
) -> Result<(), CliError> {
    if plan.with_role(ServerRole::Chunk).next().is_none() {
        return Ok(());
    }
    if status.recovery.is_some() {
        let message =
            "a recovery is open, so a node may have the only copies of chunks that are not listed".to_owned();
        return Err(refusal(
            message,
            "start every machine that still exists. If no newer backup or metadata disk can turn up: `dfsctl cluster end-recovery`",
        ));
    }
    must_spare_last_copies(plan, status)?;
    for dead in plan.with_role(ServerRole::Chunk).filter(|server| !server.is_up) {
        if let Some(only @ 1..) = client.chunks_only_on(&dead.name).await? {
            let message = format!(
                "{} is down, and {only} of its chunks cannot be read from the other nodes",
                dead.name
            );
            let hint = "start it, or any other chunk server that is down. `dfsctl cluster fsck` names the files, and \
                        docs/operations/nodes.md says what to do if they are lost";
            return Err(refusal(message, hint));
        }
    }
    let buckets = client.buckets().await?;
    let mut polls = 0;
    loop {
        let now = client.status().await?;
        let Some(why) = plan.too_wide(&now, &buckets) else { break };
        if polls == JOIN_POLLS || !is_disk_joining(&now, client).await {
            let hint = format!(
                "keep fewer copies (`dfsctl bucket set BUCKET --copies N`), or {}",
                replacement_first(plan, &now)
            );
            return Err(refusal(why, hint));
        }
        if polls == 0 {
            output.note("waiting for the chunk servers that are joining");
        }
        polls += 1;
        tokio::time::sleep(JOIN_POLL).await;
    }
    Ok(())
}

/// Without lost chunks the cluster only waits for an inventory, which ends by itself.
fn must_spare_last_copies(plan: &RemovalPlan, status: &v1::ClusterStatusResponse) -> Result<(), CliError> {
    let is_leaving =
        |node: &&v1::NodeInfo| plan.with_role(ServerRole::Chunk).any(|server| server.name == node.node_id);
    let needed = status.nodes.iter().filter(is_leaving).find(|node| node.may_have_last_copies);
    match (needed, status.unreadable_chunks) {
        (Some(node), Some(lost @ 1..)) => Err(refusal(
            format!(
                "{lost} chunks cannot be read, and {} may have copies of them that are not listed",
                node.node_id
            ),
            "keep its disk. `dfsctl cluster check` says what to do",
        )),
        _ => Ok(()),
    }
}

/// Whether a chunk server is admitted and has not registered yet.
pub(crate) async fn is_disk_joining(status: &v1::ClusterStatusResponse, client: &Client) -> bool {
    let is_new = |server: &v1::EnrolledServer| {
        server.role() == ServerRole::Chunk && status.nodes.iter().all(|node| node.node_id != server.name)
    };
    client.enrollment().await.is_ok_and(|enrollment| enrollment.servers.iter().any(is_new))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_removal_begins_that_would_take_the_last_copies() {
        let is_refused = |leaving: &str, unreadable_chunks| {
            let node = |name: &str| v1::NodeInfo {
                node_id: name.into(),
                may_have_last_copies: name == "n1",
                ..Default::default()
            };
            let status = v1::ClusterStatusResponse {
                nodes: vec![node("n1"), node("n2")],
                unreadable_chunks,
                ..Default::default()
            };
            must_spare_last_copies(&RemovalPlan::of_servers(&[leaving.to_owned()], &status), &status).is_err()
        };
        assert!(is_refused("n1", Some(3)));
        assert!(!is_refused("n2", Some(3)) && !is_refused("n1", Some(0)));
    }
}
