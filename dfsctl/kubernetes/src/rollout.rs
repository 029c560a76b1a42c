//! Brings the pods to the state of the release: takes new servers into the cluster, replaces outdated pods as
//! `rollout_plan.rs` decides, and waits until all are ready. It keeps nothing between runs.

use std::collections::{BTreeMap, BTreeSet};

use dfs_client::{Client, ErrorCode, v1};
use http::Method;
use serde_json::json;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use transport::{Expect, Role};

use super::api::{apps_path, core_path, host_and_port, number};
use super::claims::{self, Claim};
use super::keys::ReleaseSecrets;
use super::release::{Release, ServerSet};
use super::rollout_plan::{Pod, PodSet, RolloutStep, is_rolled_out, next_step};
use super::scale_down::is_in_cluster;
use super::{CALL_TIMEOUT, Job, POLL_TIMEOUT, provision, refusal, status_with_waiting_nodes};
use crate::cluster::join::take_in;
use crate::rest_connection::dialer;
use crate::{CliError, Exit};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum RolloutScope {
    Everything,
    /// Only pods that serve another certificate than their Secret has.
    Certificates,
}

enum Round {
    Changed,
    Waiting(String),
    Done,
}

struct Rollout<'r> {
    job: &'r mut Job,
    client: &'r Client,
    secrets: &'r ReleaseSecrets,
    scope: RolloutScope,
    /// By the uid of a pod: whether it serves an old certificate.
    old_certificates: BTreeMap<String, bool>,
    replaced: BTreeSet<String>,
    allowed: BTreeSet<String>,
    has_provisioned: bool,
}

pub(super) async fn run(
    job: &mut Job,
    secrets: &ReleaseSecrets,
    scope: RolloutScope,
) -> Result<(), CliError> {
    let client = &secrets.client(&job.release, POLL_TIMEOUT).await?;
    let (old_certificates, replaced, allowed) = (BTreeMap::new(), BTreeSet::new(), BTreeSet::new());
    let mut rollout =
        Rollout { job, client, secrets, scope, old_certificates, replaced, allowed, has_provisioned: false };
    loop {
        match rollout.round().await {
            Ok(Round::Done) => return Ok(()),
            Ok(Round::Changed) => {}
            Ok(Round::Waiting(awaited)) => rollout.job.wait_for(awaited).await?,
            Err(error) if error.exit == Exit::Denied || error.code == super::REFUSED => return Err(error),
            Err(error) => rollout.job.wait_for(format!("this to end: {}", error.message)).await?,
        }
    }
}

impl Rollout<'_> {
    async fn round(&mut self) -> Result<Round, CliError> {
        let release = self.job.release.clone();
        // It can take as long as a call's deadline, so the pods are read after it.
        let status = status_with_waiting_nodes(self.client).await;
        let sets = [
            self.pods(&release.metadata, Role::MetadataServer).await?,
            self.pods(&release.chunk, Role::ChunkServer).await?,
        ];
        let is_upgrade = self.scope == RolloutScope::Everything;
        if !is_upgrade
            && self.replaced.is_empty()
            && !sets.iter().flat_map(|set| &set.pods).any(|pod| pod.outdated)
        {
            return Ok(Round::Done);
        }
        // New servers are not ready before this, and would hold up all others.
        let admitted = match &status {
            Ok(status) if is_upgrade => self.admit(status, &sets[0]).await,
            _ => Ok(false),
        };
        if matches!(admitted, Ok(true)) {
            return Ok(Round::Changed);
        }
        if is_upgrade
            && !self.has_provisioned
            && status.as_ref().is_ok_and(|status| first_absent(&release, status).is_none())
        {
            // Applications wait for their Secrets, and a rollout takes minutes. What fails here is tried and reported after it.
            self.has_provisioned = true;
            let client = self.secrets.client(&release, CALL_TIMEOUT).await?;
            let _ = provision::run(self.job, &client).await;
            return Ok(Round::Changed);
        }
        match next_step(&sets, status.as_ref().map_or("", |status| status.leader.as_str())) {
            RolloutStep::Delete(pod) => self.replace(pod, false).await,
            RolloutStep::Evict(pod) => {
                if pod.ready && release.ok_to_stop {
                    let findings = cluster_health::ok_to_stop(&status?, std::slice::from_ref(&pod.name));
                    if let Some(finding) = findings.first() {
                        let (name, why, remedy) = (&pod.name, &finding.message, &finding.remedy);
                        return Ok(Round::Waiting(format!(
                            "{name} to be safe to stop: {why} ({remedy}; hooks.okToStop=false does not ask)"
                        )));
                    }
                }
                self.replace(pod, true).await
            }
            RolloutStep::Wait(awaited) => {
                admitted?;
                if let Err(error) = &status
                    && error.code == ErrorCode::Unauthenticated
                    && sets[0].pods.iter().all(|pod| pod.ready)
                {
                    return Err(self.refused_key());
                }
                let reason = status.ok().and_then(|status| operator_step(&status));
                Ok(Round::Waiting(awaited + &reason.map_or_else(String::new, |reason| format!(": {reason}"))))
            }
            RolloutStep::Done => match status {
                Err(error) if error.code == ErrorCode::Unauthenticated => Err(self.refused_key()),
                status => self.settled(&status?).await,
            },
        }
    }

    fn refused_key(&self) -> CliError {
        refusal(format!("the cluster refuses admin.key of the Secret {}", self.job.release.client_secret))
            .with_hint("put an API key of an administrator there, and upgrade again")
    }

    async fn pods(&mut self, set: &ServerSet, role: Role) -> Result<PodSet, CliError> {
        let (api, namespace, name) = (&self.job.api, &self.job.release.namespace, &set.stateful_set);
        let live = api.get(&apps_path(namespace, "statefulsets", name)).await?;
        let live = live.filter(|live| number(live, "/spec/replicas") == u64::from(set.replicas)).ok_or_else(
            || {
                refusal(format!(
                    "the StatefulSet {name} is gone, or has not {} replicas as the values say",
                    set.replicas
                ))
                .with_hint("set the replicas with `helm upgrade`")
            },
        )?;
        let labels = live["spec"]["selector"]["matchLabels"].as_object().into_iter().flatten();
        let selector: Vec<String> = labels
            .map(|(label, value)| format!("{label}%3D{}", value.as_str().unwrap_or_default()))
            .collect();
        let pods = api
            .list(&format!("{}?labelSelector={}", core_path(namespace, "pods"), selector.join(",")))
            .await?;
        let mut found = PodSet::of(set, &live, &pods);
        for pod in &mut found.pods {
            pod.outdated &= self.scope == RolloutScope::Everything;
            // Once for each name, so that a Secret that changes meanwhile causes no endless rollout.
            let is_current = self.job.release.reloads_certificates || self.replaced.contains(&pod.name);
            if pod.ready && !pod.outdated && !is_current {
                pod.outdated = self.has_old_certificate(pod, set, role).await?;
            }
        }
        Ok(found)
    }

    /// Without the sidecar a pod mounts only its own entries of the Secret, and the kubelet never updates such a mount.
    async fn has_old_certificate(
        &mut self,
        pod: &Pod,
        set: &ServerSet,
        role: Role,
    ) -> Result<bool, CliError> {
        if let Some(known) = self.old_certificates.get(&pod.uid) {
            return Ok(*known);
        }
        let pem = self.secrets.named(&set.secret).require(&format!("{}.pem", pod.name))?;
        let pem = dfs_types::pem::certificates(pem.as_bytes()).map_err(|error| {
            CliError::failed(format!("{}.pem in the Secret {}: {error}", pod.name, set.secret))
        })?;
        let wanted = CertificateDer::from_pem_slice(pem.as_bytes()).ok();
        let address = host_and_port(&pod.ip, set.port);
        let stream = dialer(self.client)?.open(&address, &Expect::any(role), &[b"h2"]).await?;
        let is_old =
            stream.get_ref().1.peer_certificates().and_then(|chain| chain.first()) != wanted.as_ref();
        self.old_certificates.insert(pod.uid.clone(), is_old);
        Ok(is_old)
    }

    /// Whether a server was let in.
    async fn admit(
        &mut self,
        status: &v1::ClusterStatusResponse,
        members: &PodSet,
    ) -> Result<bool, CliError> {
        let release = self.job.release.clone();
        let waiting =
            status.nodes.iter().filter(|node| !is_in_cluster(node) && release.chunk.keeps(&node.node_id));
        for node in waiting {
            if !self.allowed.contains(&node.node_id) {
                match self.client.allow_node(&node.node_id).await {
                    Ok(_) => {
                        self.job.done(format!("allowed {} to return with an empty volume", node.node_id))
                    }
                    Err(error) if matches!(error.code, ErrorCode::NodeNotFound | ErrorCode::NodeConflict) => {
                    }
                    Err(error) => return Err(error.into()),
                }
                self.allowed.insert(node.node_id.clone());
            }
        }
        let Some(pod) = members.pods.iter().find(|pod| pod.running && !votes(status, &pod.name)) else {
            return Ok(false);
        };
        if Claim::list(&self.job.api, &release)
            .await?
            .iter()
            .any(|claim| claim.retired && claim.pod == pod.name)
        {
            return Err(CliError::failed(format!("a later upgrade takes {} out of the cluster", pod.name)));
        }
        take_in(self.client, &pod.name, &release.metadata.address(&pod.name), self.job.output).await?;
        self.job.done(format!("added the member {}", pod.name));
        Ok(true)
    }

    /// An eviction respects the disruption budget, so it is safe beside a `kubectl drain`.
    async fn replace(&mut self, pod: &Pod, evict: bool) -> Result<Round, CliError> {
        let namespace = &self.job.release.namespace;
        let path = format!("{}/{}", core_path(namespace, "pods"), pod.name);
        let options = json!({ "preconditions": { "uid": pod.uid } });
        if evict {
            let metadata = json!({ "name": pod.name, "namespace": namespace });
            let eviction = json!({ "apiVersion": "policy/v1", "kind": "Eviction", "metadata": metadata, "deleteOptions": options });
            self.job.api.change(Method::POST, &format!("{path}/eviction"), &eviction).await?;
        } else {
            self.job.api.change(Method::DELETE, &path, &options).await?;
        }
        self.replaced.insert(pod.name.clone());
        self.job.done(format!("replaced the pod {}", pod.name));
        Ok(Round::Changed)
    }

    /// All pods are ready. The cluster must see them too, and the gateways must serve.
    async fn settled(&mut self, status: &v1::ClusterStatusResponse) -> Result<Round, CliError> {
        let release = &self.job.release;
        if let Some(pod) = first_absent(release, status) {
            return Ok(Round::Waiting(format!("the cluster to count {pod} as up")));
        }
        if let Some(name) = &release.gateway_deployment {
            let deployment = self.job.api.get(&apps_path(&release.namespace, "deployments", name)).await?;
            if !deployment.as_ref().is_some_and(is_rolled_out) {
                return Ok(Round::Waiting(format!("the pods of {name} to be up to date and ready")));
            }
        }
        // The chart of release 0.10 gives no right to it.
        if self.scope == RolloutScope::Everything && release.rollout_job.is_some() {
            let mut kept = Claim::list(&self.job.api, release).await?;
            kept.retain(|claim| release.chunk.keeps(&claim.pod));
            claims::record_incarnations(&self.job.api, release, &kept, status).await?;
        }
        let warnings = abandoned_drains(&release.chunk, status);
        self.job.report.warnings.extend(warnings);
        Ok(Round::Done)
    }
}

/// A server of the release that the cluster does not count as up.
fn first_absent(release: &Release, status: &v1::ClusterStatusResponse) -> Option<String> {
    let serves = |node: &v1::NodeInfo| matches!(node.state(), v1::NodeState::Up | v1::NodeState::Draining);
    let is_up =
        |pod: &str| status.nodes.iter().any(|node| node.node_id == pod && node.is_alive && serves(node));
    let member = release.metadata.pods().find(|pod| !votes(status, pod));
    member.or_else(|| release.chunk.pods().find(|pod| !is_up(pod)))
}

fn votes(status: &v1::ClusterStatusResponse, name: &str) -> bool {
    status.members.iter().any(|member| member.name == name && member.voter)
}

/// `prepare` ends only the drains that an upgrade began, and only of servers that run.
fn abandoned_drains(chunk: &ServerSet, status: &v1::ClusterStatusResponse) -> Vec<String> {
    let draining = status.nodes.iter().filter(|node| node.state() == v1::NodeState::Draining);
    let kept = draining.map(|node| &node.node_id).filter(|name| chunk.keeps(name));
    kept.map(|name| {
        format!("{name} drains, and takes no new chunks. To end that: `dfsctl node resume {name}`")
    })
    .collect()
}

/// What a server with a lost volume waits for. Only an operator knows that the volume is lost, so no job does it.
fn operator_step(status: &v1::ClusterStatusResponse) -> Option<String> {
    if let Some(member) = status.members.iter().find(|member| member.waits_to_be_added) {
        return Some(format!(
            "{0} has an empty volume, and waits for `dfsctl cluster members add {0}`",
            member.name
        ));
    }
    status.nodes.iter().find(|node| !node.waits_for.is_empty()).map(|node| node.waits_for.clone())
}

#[cfg(test)]
mod tests {
    use super::super::release::tests::release;
    use super::*;

    #[test]
    fn a_drain_of_a_pod_that_stays_is_reported() {
        let state = v1::NodeState::Draining.into();
        let node = |name: &str| v1::NodeInfo { node_id: name.into(), state, ..Default::default() };
        let status =
            v1::ClusterStatusResponse { nodes: vec![node("chunk-3"), node("n7")], ..Default::default() };
        assert!(abandoned_drains(&release(3, 3).chunk, &status).is_empty());
        assert!(abandoned_drains(&release(3, 4).chunk, &status)[0].contains("node resume chunk-3"));
    }
}
