//! `dfsctl cluster check`: the findings, and an exit code for cron.

use admin_json::Finding;
use dfs_client::{Client, v1};
use serde_json::json;

use super::{health, status};
use crate::node::liveness::{is_unheard, settled_status};
use crate::{CliError, Context};

pub(super) async fn run(client: &Client, context: &Context) -> Result<(), CliError> {
    // First, so that the status has the workers that have failed just now. Only administrators get this list.
    let workers = client.workers(None, None).await.map_err(status::explained)?;
    let status = settled_status(client, unheard, context.output).await.map_err(status::explained)?;
    crate::quick_builds::warn_of_servers(context, &workers, &status.gateways);
    let mut findings = health::report(client, &status).await.findings;
    if let Some(finding) = of_unheard(&status) {
        findings.insert(findings.partition_point(|other| !other.warning), finding);
    }
    let of_kind = |warning: bool| -> Vec<Finding> {
        findings.iter().filter(|finding| finding.warning == warning).map(Finding::from).collect()
    };
    let (problems, warnings) = (of_kind(false), of_kind(true));
    let value = json!({ "ok": problems.is_empty(), "problems": problems, "warnings": warnings });
    context.output.result(&value, || match findings.is_empty() {
        true => health::summary(&findings),
        false => health::text(&findings),
    })?;
    match problems.len() {
        0 => Ok(()),
        1 => Err(CliError::failed("1 problem needs an operator")),
        count => Err(CliError::failed(format!("{count} problems need an operator"))),
    }
}

fn unheard(status: &v1::ClusterStatusResponse) -> Vec<&str> {
    status.nodes.iter().filter(|node| is_unheard(node)).map(|node| node.node_id.as_str()).collect()
}

/// For those that outlast the wait. As a finding of the leader, it would follow every election.
fn of_unheard(status: &v1::ClusterStatusResponse) -> Option<v1::HealthFinding> {
    let names = unheard(status);
    (!names.is_empty() && status.rollback.is_none()).then(|| {
        let message = format!(
            "the leader has not heard from these chunk servers: {}",
            cluster_health::text::names(&names)
        );
        cluster_health::Finding::problem(
            "node_unheard",
            message,
            "start those that do not run, and ask again",
        )
        .into()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// After a restore, the check did not name the nodes that were long gone.
    #[test]
    fn a_node_that_stays_unheard_is_a_problem() {
        let node =
            v1::NodeInfo { node_id: "n1".into(), state: v1::NodeState::Up.into(), ..Default::default() };
        let mut status = v1::ClusterStatusResponse { nodes: vec![node], ..Default::default() };
        let finding = of_unheard(&status).unwrap();
        assert!(!finding.warning && finding.message.ends_with("n1"), "{finding:?}");
        status.nodes[0].last_heartbeat_unix_ms = 1;
        assert_eq!(of_unheard(&status), None);
    }
}
