//! `dfsctl cluster check`: what needs an operator. What the cluster mends by itself, such as missing replicas, is left out.

use std::collections::BTreeMap;

use dfs_client::{Client, v1};
use dfs_types::{Clock as _, SystemClock};
use serde::Serialize;
use serde_json::json;

use super::status;
use crate::{CliError, Context, format};

/// The servers' logs and docs/alerts.yml warn as early.
const CERTIFICATE_WARNING_MS: u64 = 30 * 86_400_000;

#[derive(Debug, Serialize)]
struct Problem {
    /// A stable word, for scripts.
    code: &'static str,
    message: String,
    remedy: String,
}

#[derive(Default)]
struct Problems(Vec<Problem>);

pub(super) async fn run(client: &Client, context: &Context) -> Result<(), CliError> {
    let status = status::ask(client).await?;
    let (certificates, key, workers) =
        tokio::try_join!(client.certificates(), client.master_key(), client.workers(None, None))?;
    crate::quick_builds::warn_of_servers(context, &workers, &status.gateways);
    let mut problems = Problems::default();
    status.members.iter().for_each(|member| problems.of_member(member));
    status.nodes.iter().for_each(|node| problems.of_node(node));
    status.gateways.iter().for_each(|gateway| problems.of_gateway(gateway));
    problems.of_cluster(&status);
    problems.of_certificates(&certificates.certificates, SystemClock::new().unix_millis());
    problems.of_workers(&workers);
    for (code, message, remedy) in super::check_enrollment::findings(client).await? {
        problems.add(code, message, remedy);
    }
    if !key.trouble.is_empty() {
        let message = format!("the rotation of the master key cannot go on: {}", key.trouble);
        problems.add("rotation_stuck", message, "`dfsctl key status` shows which server lacks which key");
    }
    let Problems(problems) = problems;
    context.output.result(&json!({ "ok": problems.is_empty(), "problems": problems }), || {
        let text = |one: &Problem| {
            format!("{}\n  {}", format::printable(&one.message), format::printable(&one.remedy))
        };
        problems
            .iter()
            .map(text)
            .reduce(|all, next| format!("{all}\n{next}"))
            .unwrap_or_else(|| "nothing needs an operator".to_owned())
    })?;
    match problems.len() {
        0 => Ok(()),
        1 => Err(CliError::failed("1 problem needs an operator")),
        count => Err(CliError::failed(format!("{count} problems need an operator"))),
    }
}

impl Problems {
    fn add(&mut self, code: &'static str, message: String, remedy: impl Into<String>) {
        self.0.push(Problem { code, message, remedy: remedy.into() });
    }

    fn of_member(&mut self, member: &v1::Member) {
        let name = &member.name;
        if member.waits_to_be_added {
            let message = format!("metadata server {name} runs with an empty disk and takes no part");
            self.add("member_waits", message, format!("`dfsctl cluster members add {name}`"));
        } else if !member.reachable {
            let remedy = format!("start it, or take it out with `dfsctl cluster members remove {name}`");
            self.add("member_down", format!("metadata server {name} does not answer"), remedy);
        }
        if let Some(disk) = member.disk.filter(|disk| disk.free < disk.reserve) {
            let message =
                format!("metadata server {name} has only {} of free space", format::size(disk.free));
            let remedy = format!(
                "free at least {} on its disk; until then no new data is taken",
                format::size(disk.reserve - disk.free)
            );
            self.add("member_disk_full", message, remedy);
        }
        if let Some(keys) = member.keys.as_ref().filter(|keys| !keys.trouble.is_empty()) {
            let message =
                format!("metadata server {name} does not use its master key file: {}", keys.trouble);
            self.add(
                "master_key_file",
                message,
                "put the right file there; `dfsctl key status` shows what is needed",
            );
        }
    }

    fn of_node(&mut self, node: &v1::NodeInfo) {
        let name = &node.node_id;
        let is_drained = node.state() == v1::NodeState::Draining && node.chunks == 0;
        if !node.waits_for.is_empty() {
            self.add("node_waits", format!("chunk server {name} is not accepted"), &node.waits_for);
        } else if is_drained {
            self.add(
                "node_drained",
                format!("chunk server {name} is drained"),
                format!("`dfsctl node remove {name}`"),
            );
        } else if node.state() == v1::NodeState::Down {
            let remedy = format!(
                "start it; if it is lost, `dfsctl node show {name}` says what only it has, and `dfsctl node remove {name}` takes it out"
            );
            self.add("node_down", format!("chunk server {name} is down"), remedy);
        }
        if node.distrusted {
            let message = format!("chunk server {name} has failed a proof of possession");
            self.add("node_distrusted", message, crate::node::distrust_remedy(name));
        }
        if node.absence_held {
            let message =
                format!("chunk server {name} lacked {} chunks at its last inventory", node.absent_chunks);
            self.add(
                "loss_unconfirmed",
                message,
                format!("bring its disk back, or `dfsctl node confirm-loss {name}`"),
            );
        }
        match node.disk_state() {
            v1::DiskState::ReadOnly => {
                let remedy = format!("repair the disk, or `dfsctl node drain {name}` and replace it");
                self.add(
                    "disk_read_only",
                    format!("the disk of chunk server {name} takes no writes"),
                    remedy,
                );
            }
            v1::DiskState::Full if node.state() == v1::NodeState::Up => {
                let remedy = "add a chunk server, or free space with `dfsctl rm -r --purge --only-deleted dfs://BUCKET/`";
                self.add("node_full", format!("chunk server {name} is full"), remedy);
            }
            _ => {}
        }
    }

    /// One that was stopped in order is no problem: gateways come and go with the load.
    fn of_gateway(&mut self, gateway: &v1::GatewayInfo) {
        let v1::GatewayInfo { name, address, .. } = gateway;
        match gateway.state() {
            v1::GatewayState::Down => {
                let since = format::time(gateway.last_seen_unix_ms);
                let remedy = "start it; if it is lost, revoke its certificate (`dfsctl cluster certificates ls`), or wait 25 hours";
                self.add(
                    "gateway_down",
                    format!("gateway {name} at {address} has been silent since {since}"),
                    remedy,
                );
            }
            v1::GatewayState::Up if gateway.version.is_empty() => {
                let message =
                    format!("gateway {name} at {address} runs an older release than the metadata servers");
                self.add("gateway_outdated", message, "install the new release there, and restart it");
            }
            _ => {}
        }
    }

    fn of_cluster(&mut self, status: &v1::ClusterStatusResponse) {
        let chunks = |counts: &dyn Fn(&v1::CopiesCount) -> bool| -> u64 {
            status.lacking.iter().filter(|count| counts(count)).map(|count| count.chunks).sum()
        };
        if let lost @ 1.. = chunks(&|count| count.present == 0) {
            let remedy = "start the chunk servers that are down; `dfsctl cluster fsck` names the files";
            self.add("chunks_unreadable", format!("{lost} chunks cannot be read"), remedy);
        }
        let usable = status
            .nodes
            .iter()
            .filter(|node| matches!(node.state(), v1::NodeState::Up | v1::NodeState::Suspect))
            .count();
        if let short @ 1.. = chunks(&|count| count.wanted as usize > usable) {
            let message = format!(
                "{short} chunks want more copies than the {usable} chunk servers that are up can hold"
            );
            self.add(
                "too_few_nodes",
                message,
                "start or add chunk servers, or lower `dfsctl bucket set BUCKET --copies`",
            );
        }
        for obstacle in &status.coding_obstacles {
            self.add(
                "coding_blocked",
                format!("chunks are not converted: {}", obstacle.message),
                &obstacle.remedy,
            );
        }
        if status.inconsistent_count > 0 {
            let message = format!("the metadata is inconsistent at {} rows", status.inconsistent_count);
            self.add("inconsistent", message, "`dfsctl explain inconsistent` says what to do");
        }
        for name in &status.nodes_ahead {
            let message = format!(
                "chunk server {name} has heard of a later state of the metadata than the cluster has"
            );
            let remedy = "if the metadata was put back from a snapshot, start all chunk servers and metadata servers: a recovery \
                          opens when most chunk servers agree. If not, stop this one, delete the file POSITION in its data \
                          directory, and start it";
            self.add("node_ahead", message, remedy);
        }
        if status.recovery.is_some() {
            let message = "a recovery is open, and chunk servers keep what no file refers to".to_owned();
            self.add("recovery_open", message, "check the files, then `dfsctl cluster end-recovery`");
        }
        if status.feature_level_supported > status.feature_level {
            let message = format!(
                "the upgrade is not finished: the feature level is {} of {}",
                status.feature_level, status.feature_level_supported
            );
            self.add(
                "feature_level",
                message,
                "`dfsctl cluster feature-level raise`; there is no way back from that",
            );
        }
        for pause in &status.paused_workers {
            let node =
                if pause.node_id.is_empty() { String::new() } else { format!(" --node {}", pause.node_id) };
            let remedy = format!("`dfsctl cluster workers resume {}{node}`", pause.name);
            self.add("worker_paused", format!("the worker {} is paused", pause.name), remedy);
        }
    }

    /// Of each server the certificate that it has shown last counts.
    fn of_certificates(&mut self, all: &[v1::CertificateInfo], now_ms: u64) {
        let mut shown: Vec<_> =
            all.iter().filter(|info| info.revoked_unix_ms == 0 && info.shown_unix_ms > 0).collect();
        shown.sort_by_key(|info| info.shown_unix_ms);
        let certificates = shown.into_iter().filter_map(|info| info.certificate.as_ref());
        let expiries: BTreeMap<&str, u64> =
            certificates.map(|one| (one.server.as_str(), one.expires_unix_ms)).collect();
        for (server, expires_ms) in expiries {
            if (1..now_ms.saturating_add(CERTIFICATE_WARNING_MS)).contains(&expires_ms) {
                let message = format!("the certificate of {server} expires at {}", format::time(expires_ms));
                self.add(
                    "certificate_expires",
                    message,
                    "make a new one with `dfsctl pki issue --renew`, copy it there, and send SIGHUP",
                );
            }
        }
    }

    fn of_workers(&mut self, list: &v1::ListWorkersResponse) {
        for server in &list.servers {
            for worker in server.workers.iter().filter(|worker| worker.state == "failed") {
                let message = format!(
                    "the worker {} of {} has failed: {}",
                    worker.name, server.server, worker.last_error
                );
                self.add(
                    "worker_failed",
                    message,
                    "the server's log has the cause; remove it, and restart the server",
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn codes(find: impl FnOnce(&mut Problems)) -> Vec<&'static str> {
        let mut problems = Problems::default();
        find(&mut problems);
        problems.0.iter().map(|problem| problem.code).collect()
    }

    #[test]
    fn what_repair_can_mend_is_no_problem() {
        let up = v1::NodeInfo { state: v1::NodeState::Up.into(), ..Default::default() };
        let of = |present, nodes| {
            let lacking = vec![v1::CopiesCount { present, wanted: 3, chunks: 5 }];
            let status =
                v1::ClusterStatusResponse { lacking, nodes: vec![up.clone(); nodes], ..Default::default() };
            codes(|problems| problems.of_cluster(&status))
        };
        assert_eq!(of(2, 3), [""; 0]);
        assert_eq!(of(2, 2), ["too_few_nodes"]);
        assert_eq!(of(0, 3), ["chunks_unreadable"]);
    }

    #[test]
    fn a_gateway_that_names_no_version_is_outdated() {
        let gateway = v1::GatewayInfo { state: v1::GatewayState::Up.into(), ..Default::default() };
        assert_eq!(codes(|problems| problems.of_gateway(&gateway)), ["gateway_outdated"]);
    }

    #[test]
    fn a_certificate_that_was_replaced_may_expire() {
        let shown = |shown_unix_ms, expires_unix_ms| v1::CertificateInfo {
            certificate: Some(v1::ServerCertificate {
                server: "gateway/g1".into(),
                expires_unix_ms,
                ..Default::default()
            }),
            shown_unix_ms,
            ..Default::default()
        };
        let (soon, late) = (CERTIFICATE_WARNING_MS, 2 * CERTIFICATE_WARNING_MS);
        assert_eq!(codes(|problems| problems.of_certificates(&[shown(2, late), shown(1, soon)], 5)), [""; 0]);
        assert_eq!(
            codes(|problems| problems.of_certificates(&[shown(1, late), shown(2, soon)], 5)),
            ["certificate_expires"]
        );
    }
}
