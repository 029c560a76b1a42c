//! All findings of a cluster, as one caller may see them.

use dfs_proto::v1;

use crate::{
    Finding, HostNames, Severity, backups, certificates, cluster, maintenance, servers, survival, versions,
};

/// The code that stands for findings which the caller may not see.
pub const ADMIN_ONLY: &str = "admin_only";

/// What findings need beside the status. Only administrators may see the last four.
#[derive(Default)]
pub struct HealthFacts {
    /// Why a rotation of the master key cannot go on; empty if it can, or none runs.
    pub rotation_trouble: String,
    pub host_names: HostNames,
    pub certificates: Vec<v1::CertificateInfo>,
    pub enrollment: v1::EnrollmentStatus,
    pub workers: Vec<v1::ServerWorkers>,
    /// Why some of these facts are missing; empty if none is.
    pub read_error: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    Admin,
    /// Other users, and the metrics.
    Observer,
}

pub fn evaluate(
    status: &v1::ClusterStatusResponse,
    facts: &HealthFacts,
    audience: Audience,
    now_ms: u64,
) -> v1::HealthReport {
    let mut found = servers::findings(status);
    found.extend(cluster::findings(status));
    let mut restricted = certificates::of_expiries(&facts.certificates, now_ms);
    restricted.extend(cluster::of_workers(&facts.workers));
    restricted.extend(certificates::of_enrollment(&facts.enrollment));
    if !facts.read_error.is_empty() {
        let message = format!("certificates, keys or workers could not be checked: {}", facts.read_error);
        restricted.push(Finding::problem(
            "check_incomplete",
            message,
            "ask again; if it stays, the leader's log has the cause",
        ));
    }
    match audience {
        Audience::Admin => found.extend(restricted),
        Audience::Observer => found.extend(concealed(&restricted)),
    }
    found.extend(cluster::of_rotation(&facts.rotation_trouble));
    found.extend(backups::findings(status, now_ms));
    found.extend(maintenance::findings(status, now_ms));
    found.extend(versions::findings(status));
    found.sort_by_key(|finding| finding.severity);
    v1::HealthReport {
        findings: found.into_iter().map(message).collect(),
        failures_survived: survival::failures_survived(status, &facts.host_names),
    }
}

/// The leader's report. For a leader of release 0.9 it is what the status alone shows.
pub fn report_of(status: &v1::ClusterStatusResponse) -> v1::HealthReport {
    status.health.clone().unwrap_or_else(|| {
        let mut report = evaluate(status, &HealthFacts::default(), Audience::Observer, 0);
        let text = "the leader runs an older release, which does not check certificates, keys and workers";
        report.findings.push(message(Finding::warning(
            "check_incomplete",
            text,
            "run `dfsctl cluster check` as an administrator",
        )));
        report
    })
}

/// Says that there is something, so that nobody is told that all is well, and not what it is or how many.
fn concealed(restricted: &[Finding]) -> Option<Finding> {
    Some(Finding {
        code: ADMIN_ONLY,
        severity: restricted.iter().map(|finding| finding.severity).min()?,
        message: "something needs an operator that only administrators may see".to_owned(),
        remedy: "run `dfsctl cluster check` as an administrator".to_owned(),
    })
}

fn message(finding: Finding) -> v1::HealthFinding {
    let Finding { code, severity, message, remedy } = finding;
    v1::HealthFinding { code: code.to_owned(), warning: severity == Severity::Warning, message, remedy }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_observer_learns_only_that_an_administrator_is_needed() {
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
        assert_eq!(problems(Audience::Observer), [ADMIN_ONLY]);
        assert!(!format!("{:?}", seen_by(Audience::Observer)).contains("vault"));
    }
}
