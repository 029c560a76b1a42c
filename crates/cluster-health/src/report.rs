//! All findings of a cluster, as one caller may see them.

use std::collections::BTreeMap;

use dfs_proto::v1;

use crate::{
    Finding, HostNames, RepairActivity, Setup, backups, certificates, cluster, copies, lost_chunks,
    maintenance, metadata_spreading, repair, servers, single_failures, storable, survival, versions,
};

/// What findings need beside the status. Only administrators may see the last six.
#[derive(Default)]
pub struct HealthFacts {
    /// Why a rotation of the master key cannot go on; empty if it can, or none runs.
    pub rotation_trouble: String,
    pub host_names: HostNames,
    /// By name, of the members that have named one.
    pub member_devices: BTreeMap<String, String>,
    /// Whether the leader runs with [`crate::METADATA_DISK_VARIABLE`].
    pub leads_from_metadata_disk: bool,
    /// The only member serves reads from a disk that has become read-only.
    pub is_leader_read_only: bool,
    pub repair: RepairActivity,
    /// When the metadata was restored from a backup, if that was its last recovery.
    pub restored_unix_ms: Option<u64>,
    /// Servers that wait for their first registration. The status does not list them.
    pub unregistered_nodes: Vec<v1::NodeInfo>,
    /// Name and `min_ack` of the buckets that need more than the [`crate::writable_nodes`].
    pub unwritable_buckets: Vec<(String, u32)>,
    /// A sentence for each stored policy with a Deny that would be refused today.
    pub ineffective_denies: Vec<String>,
    pub certificates: Vec<v1::CertificateInfo>,
    pub enrollment: v1::EnrollmentStatus,
    pub workers: Vec<v1::ServerWorkers>,
    /// Why some of these facts are missing; empty if none is.
    pub read_error: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    Admin,
    /// Other users, and the metrics. They get the same codes, but no message that is made of those facts.
    Observer,
}

pub fn evaluate(
    status: &v1::ClusterStatusResponse,
    facts: &HealthFacts,
    audience: Audience,
    now_ms: u64,
) -> v1::HealthReport {
    report(found_in(status, facts, now_ms), status, facts, audience)
}

/// In the order of the report.
pub(crate) fn found_in(status: &v1::ClusterStatusResponse, facts: &HealthFacts, now_ms: u64) -> Vec<Finding> {
    let mut found = servers::findings(status);
    found.extend(facts.is_leader_read_only.then(|| servers::of_read_only_member(&status.leader)));
    let nodes = facts.unregistered_nodes.clone();
    found.extend(servers::findings(&v1::ClusterStatusResponse { nodes, ..Default::default() }));
    found.extend(lost_chunks::findings(status));
    found.extend(cluster::findings(status));
    found.extend(repair::of_outage(status, facts.repair));
    found.extend(copies::rising(status));
    found.extend(metadata_spreading::finding(status, facts));
    let mut restricted = certificates::of_expiries(&facts.certificates, status, now_ms);
    restricted.extend(copies::unwritable(status, &facts.unwritable_buckets));
    restricted.extend(facts.ineffective_denies.iter().map(|sentence| {
        let remedy = "store the policy again, corrected, with `dfsctl bucket policy` or `dfsctl policy put`. For an S3 key, \
                      create a new key and revoke this one";
        Finding::problem("deny_ineffective", format!("a Deny protects less than it seems to, in {sentence}"), remedy).about(sentence)
    }));
    restricted.extend(cluster::of_workers(&facts.workers));
    restricted.extend(certificates::of_enrollment(&facts.enrollment));
    if !facts.read_error.is_empty() {
        let message =
            format!("certificates, keys, buckets or workers could not be checked: {}", facts.read_error);
        restricted.push(Finding::problem(
            "check_incomplete",
            message,
            "ask again; if it stays, the leader's log has the cause",
        ));
    }
    found.extend(restricted.into_iter().map(|finding| Finding { is_restricted: true, ..finding }));
    found.extend(cluster::of_rotation(&facts.rotation_trouble));
    found.extend(single_failures::findings(status, facts));
    found.extend(backups::findings(status, facts.restored_unix_ms, now_ms));
    found.extend(maintenance::findings(status, now_ms));
    found.extend(versions::findings(status));
    maintenance::excuse(status, &mut found);
    // Before the servers whose loss is its cause.
    found.sort_by_key(|finding| finding.code != "chunks_unreadable");
    if let Some(rollback) = &status.rollback {
        found.retain(|finding| crate::rollback::keeps(rollback, finding));
        found.splice(..0, crate::rollback::findings(rollback, status));
    }
    found.sort_by_key(|finding| finding.severity);
    found
}

pub(crate) fn report(
    found: Vec<Finding>,
    status: &v1::ClusterStatusResponse,
    facts: &HealthFacts,
    audience: Audience,
) -> v1::HealthReport {
    let shown = |finding: Finding| match audience {
        Audience::Observer if finding.is_restricted => concealed(&finding),
        _ => finding,
    };
    let setup = Setup::of(status);
    let worded = |finding: Finding| finding.worded_for(&setup);
    let storable = storable::by_default(status).filter(|_| !facts.is_leader_read_only);
    v1::HealthReport {
        storable,
        storable_with_code: storable.and_then(|by_default| storable::with_code(status, &by_default)),
        findings: found.into_iter().map(shown).map(worded).collect(),
        repair: repair::reasons(status, facts.repair).into_iter().map(worded).collect(),
        failures_survived: survival::failures_survived(status, facts),
        ..Default::default()
    }
}

/// The leader's report. For a leader of release 0.9 it is what the status alone shows.
pub fn report_of(status: &v1::ClusterStatusResponse) -> v1::HealthReport {
    status.health.clone().unwrap_or_else(|| {
        let mut report = evaluate(status, &HealthFacts::default(), Audience::Observer, 0);
        let text = "the leader runs an older release, which does not check certificates, keys and workers";
        report.findings.push(v1::HealthFinding::from(Finding::warning(
            "check_incomplete",
            text,
            "run `dfsctl cluster check` as an administrator",
        )));
        report
    })
}

/// Without the names, addresses and errors in its texts.
fn concealed(finding: &Finding) -> Finding {
    let message = concealed_message(finding.code);
    let remedy = "run `dfsctl cluster check` as an administrator";
    Finding { severity: finding.severity, ..Finding::problem(finding.code, message, remedy) }
}

pub(crate) fn concealed_message(code: &str) -> String {
    format!("{code}: only administrators see the details")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The console said "No problems" beside "Survives the loss of 0 disks".
    #[test]
    fn a_cluster_that_needs_each_disk_gets_a_warning_with_the_cause() {
        let (chunks, metadata) = ("makes files unreadable", "stops the metadata service");
        for (machines, chunk_disks, causes) in [
            (&["a", "b", "c"][..], 2, &[""; 0][..]),
            (&["a", "b", "c"][..], 0, &[chunks][..]),
            (&["a", "b"][..], 2, &[metadata][..]),
            (&["a", "b"][..], 0, &[chunks, metadata][..]),
        ] {
            let mut status = crate::machines::tests::joined(machines);
            status.fault_tolerance.as_mut().unwrap().disks = chunk_disks;
            let report = evaluate(&status, &HealthFacts::default(), Audience::Observer, 1);
            assert_eq!(report.failures_survived.unwrap().disks == 0, !causes.is_empty());
            let found: Vec<_> =
                report.findings.iter().filter(|one| one.code == "no_fault_tolerance").collect();
            assert_eq!(found.len(), causes.len(), "{found:?}");
            for (finding, cause) in found.iter().zip(causes) {
                assert!(finding.warning && finding.message.contains(*cause), "{finding:?}");
            }
        }
    }

    /// It was a warning, so `cluster check` exited with 0.
    #[test]
    fn a_deny_without_effect_is_a_problem() {
        let status = crate::machines::tests::joined(&["a", "b", "c"]);
        let facts = HealthFacts { ineffective_denies: vec!["the policy hr".into()], ..Default::default() };
        let findings = evaluate(&status, &facts, Audience::Admin, 1).findings;
        assert!(findings.iter().any(|one| one.code == "deny_ineffective" && !one.warning), "{findings:?}");
    }

    /// It was the sixth row, below each dead server.
    #[test]
    fn unreadable_data_comes_first() {
        let mut status = crate::machines::tests::joined(&["a", "b", "c"]);
        for node in &mut status.nodes {
            (node.is_alive, node.state) = (false, v1::NodeState::Down.into());
        }
        status.unreadable_chunks = Some(2);
        let findings = evaluate(&status, &HealthFacts::default(), Audience::Observer, 1).findings;
        assert_eq!(
            [findings[0].code.as_str(), findings[1].code.as_str()],
            ["chunks_unreadable", "node_down"]
        );
    }

    #[test]
    fn an_observer_gets_the_same_codes_without_the_details() {
        let report = Some(v1::CertificateReport { has_recovery_kit: true, ..Default::default() });
        let servers = vec![v1::EnrolledServer { name: "vault-meta".into(), report, ..Default::default() }];
        let failed =
            v1::WorkerInfo { state: "failed".into(), last_error: "/vault/file".into(), ..Default::default() };
        let facts = HealthFacts {
            enrollment: v1::EnrollmentStatus { servers, ..Default::default() },
            workers: vec![v1::ServerWorkers { workers: vec![failed], ..Default::default() }],
            ..Default::default()
        };
        let seen_by =
            |audience| evaluate(&v1::ClusterStatusResponse::default(), &facts, audience, 1).findings;
        let problems = |audience| -> Vec<String> {
            seen_by(audience)
                .into_iter()
                .take_while(|finding| !finding.warning)
                .map(|finding| finding.code)
                .collect()
        };
        assert_eq!(problems(Audience::Admin), ["worker_failed", "recovery_kit"]);
        assert_eq!(problems(Audience::Observer), ["worker_failed", "recovery_kit"]);
        assert!(!format!("{:?}", seen_by(Audience::Observer)).contains("vault"));
    }
}
