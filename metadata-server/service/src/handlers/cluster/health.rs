//! The findings in the status. `cluster-health` decides them, and this collects what they need beside the status.

use std::collections::BTreeMap;
use std::sync::{MutexGuard, PoisonError};

use cluster_health::{Audience, FindingHistory, HealthFacts, HostNames, Observation};
use dfs_proto::v1;
use dfs_types::DfsError;
use metadata_core::query;
use s3_protocol::policy_check::deny_flaw;

use crate::pipeline::session::Session;
use crate::pipeline::{Method, Operations};

const MAX_INEFFECTIVE_DENIES: usize = 20;
/// Only an earlier release stores a faulty policy, so a search that finds none is seldom repeated.
const POLICY_SEARCH_MS: u64 = 10 * 60 * 1000;

/// What other servers said last. The status is asked for often, so it does not call every chunk server.
#[derive(Default)]
pub(super) struct HealthNotes {
    /// Only workers that have failed.
    workers: Vec<v1::ServerWorkers>,
    member_hosts: HostNames,
    member_devices: BTreeMap<String, String>,
    history: FindingHistory,
    next_policy_search_unix_ms: u64,
}

impl Operations {
    pub(super) fn note_failed_workers(&self, servers: &[v1::ServerWorkers]) {
        let with_failed = servers.iter().filter_map(|server| {
            let workers: Vec<_> =
                server.workers.iter().filter(|one| one.state == "failed").cloned().collect();
            (!workers.is_empty()).then(|| v1::ServerWorkers {
                server: server.server.clone(),
                workers,
                ..Default::default()
            })
        });
        self.health_notes().workers = with_failed.collect();
    }

    /// Host names are not in the status, which every user may see.
    pub(super) fn note_member_sites(
        &self,
        hosts: impl Iterator<Item = (String, String)>,
        devices: impl Iterator<Item = (String, String)>,
    ) {
        let mut notes = self.health_notes();
        notes.member_devices = devices.filter(|(_, device)| !device.is_empty()).collect();
        notes.member_hosts = hosts.filter(|(_, host)| !host.is_empty()).collect();
    }

    /// Before a status is collected.
    pub(super) fn begin_health_round(&self) -> u64 {
        self.health_notes().history.begin_round()
    }

    fn health_notes(&self) -> MutexGuard<'_, HealthNotes> {
        self.parts.admin.health.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Session {
    /// Never fails, because the status is needed most when something cannot be read.
    pub(super) async fn health(&self, status: &v1::ClusterStatusResponse, round: u64) -> v1::HealthReport {
        let mut facts = {
            let notes = self.operations.health_notes();
            HealthFacts {
                workers: notes.workers.clone(),
                host_names: notes.member_hosts.clone(),
                member_devices: notes.member_devices.clone(),
                leads_from_metadata_disk: std::env::var_os(cluster_health::METADATA_DISK_VARIABLE).is_some(),
                is_leader_read_only: self.parts().consensus.is_read_only(),
                ..Default::default()
            }
        };
        self.replicas().add_health_facts(status, &mut facts);
        if let Err(error) = Session::of_cluster(&self.operations, self.deadline).read_facts(&mut facts).await
        {
            facts.read_error = error.message;
        }
        let nodes = cluster_health::writable_nodes(status);
        match self.scan(move |session| query::system::unwritable_buckets(&session.local()?, nodes)).await {
            Ok(buckets) => facts.unwritable_buckets = buckets,
            Err(error) => facts.read_error = error.message,
        }
        match self.ineffective_denies().await {
            Ok(found) => facts.ineffective_denies = found,
            Err(error) => facts.read_error = error.message,
        }
        let audience = if self.may_administer().is_ok() { Audience::Admin } else { Audience::Observer };
        let (is_public, now_ms) = (!self.is_admin(), self.operations.unix_millis());
        let seen = Observation { round, status, is_public, facts: &facts, audience, now_ms };
        self.operations.health_notes().history.evaluate(&seen)
    }

    async fn ineffective_denies(&self) -> Result<Vec<String>, DfsError> {
        let now_ms = self.operations.unix_millis();
        if now_ms < self.operations.health_notes().next_policy_search_unix_ms {
            return Ok(Vec::new());
        }
        let found = self
            .scan(|session| {
                query::system::search_policies(&session.local()?, MAX_INEFFECTIVE_DENIES, &deny_flaw)
            })
            .await?;
        if found.is_empty() {
            self.operations.health_notes().next_policy_search_unix_ms = now_ms + POLICY_SEARCH_MS;
        }
        Ok(found)
    }

    /// The role alone does not say, because an administrator's credential may be restricted.
    pub(super) fn may_administer(&self) -> Result<(), DfsError> {
        Method::GetEnrollment.require(&self.local()?, self.viewer()?)
    }

    async fn read_facts(&self, facts: &mut HealthFacts) -> Result<(), DfsError> {
        let recovery = query::last_recovery(&self.local()?)?;
        facts.restored_unix_ms = recovery.filter(|last| last.from_backup).map(|last| last.unix_ms);
        if query::master_key(&self.local()?)?.is_some_and(|row| row.done_position == 0) {
            facts.rotation_trouble.clone_from(&self.operations.rotation_trouble());
        }
        for (name, server) in self.replicas().waiting.all(self.operations.now()) {
            if query::node(&self.local()?, name.as_str())?.is_none() {
                let (node_id, waits_for) = (name.to_string(), server.why);
                facts.unregistered_nodes.push(v1::NodeInfo { node_id, waits_for, ..Default::default() });
            }
        }
        facts.certificates = self.list_certificates(v1::ListCertificatesRequest {}).await?.certificates;
        facts.enrollment = self.get_enrollment(v1::GetEnrollmentRequest {}).await?;
        Ok(())
    }
}
