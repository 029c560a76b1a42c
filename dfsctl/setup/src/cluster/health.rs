//! The findings of `cluster status` and `cluster check`: where they come from, and how they read.

use cluster_health::{Audience, HealthFacts};
use dfs_client::{Client, ErrorCode, v1};
use dfs_types::{Clock as _, SystemClock};

use crate::format;

/// A leader of release 0.9 or older sends no findings, so they are evaluated here from what it does tell.
pub async fn report(client: &Client, status: &v1::ClusterStatusResponse) -> v1::HealthReport {
    if let Some(health) = &status.health {
        return health.clone();
    }
    let (key, certificates, workers, enrollment) = tokio::join!(
        client.master_key(),
        client.certificates(),
        client.workers(None, None),
        client.enrollment()
    );
    if certificates.as_ref().is_err_and(|error| error.code == ErrorCode::PermissionDenied) {
        return cluster_health::report_of(status);
    }
    let mut read_error = String::new();
    let facts = HealthFacts {
        rotation_trouble: or_empty(key, &mut read_error).trouble,
        certificates: or_empty(certificates, &mut read_error).certificates,
        workers: or_empty(workers, &mut read_error).servers,
        enrollment: or_empty(enrollment, &mut read_error),
        ..Default::default()
    };
    let facts = HealthFacts { read_error, ..facts };
    cluster_health::evaluate(status, &facts, Audience::Admin, SystemClock::new().unix_millis())
}

/// What the leader's release lacks is no error.
fn or_empty<T: Default>(response: dfs_client::Result<T>, read_error: &mut String) -> T {
    response.unwrap_or_else(|error| {
        if error.code != ErrorCode::Unimplemented {
            *read_error = error.to_string();
        }
        T::default()
    })
}

/// The message, the code, the remedy and the time of each finding.
pub(super) fn text(findings: &[v1::HealthFinding]) -> String {
    let lines = findings.iter().enumerate().map(|(index, finding)| {
        // Each full disk has the same long remedy.
        let repeats = findings[..index].last().is_some_and(|last| last.remedy == finding.remedy);
        let remedy = if repeats { "as above" } else { finding.remedy.as_str() };
        let since =
            if finding.since_unix_ms == 0 { String::new() } else { format!("\n  {}", since(finding)) };
        format!("{}\n  {}{since}", labelled(finding), format::printable(remedy))
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// The findings that are over, and how far back the leader knows. None: it is of release 0.10.
pub(super) fn ended_text(report: &v1::HealthReport) -> Option<String> {
    let observed =
        (report.observed_since_unix_ms > 0).then(|| format::time(report.observed_since_unix_ms))?;
    let count = if report.ended.is_empty() {
        "no finding".to_owned()
    } else {
        counted(report.ended.len(), "finding")
    };
    let head = format!("{count} ended since {observed} (kept for a day, or until the leader changes)");
    let lines = report.ended.iter().map(|finding| {
        let times =
            if finding.occurrences > 1 { format!(", {} times", finding.occurrences) } else { String::new() };
        let ended = format::time(finding.ended_unix_ms);
        format!("\n  ended {ended}: {} ({}{times})", labelled(finding), since(finding))
    });
    Some(std::iter::once(head).chain(lines).collect())
}

/// The code is what `dfsctl explain` takes.
fn labelled(finding: &v1::HealthFinding) -> String {
    let severity = if finding.warning { "warning: " } else { "" };
    format::printable(&format!("{severity}{} [{}]", finding.message, finding.code))
}

fn since(finding: &v1::HealthFinding) -> String {
    let bound = if finding.may_be_older { "at least " } else { "" };
    format!("{bound}since {}", format::time(finding.since_unix_ms))
}

/// `1 problem, 2 warnings`
pub(super) fn summary(findings: &[v1::HealthFinding]) -> String {
    let warnings = findings.iter().filter(|finding| finding.warning).count();
    let counts = [(findings.len() - warnings, "problem"), (warnings, "warning")];
    let parts: Vec<_> = counts
        .into_iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, noun)| counted(count, noun))
        .collect();
    if parts.is_empty() { "nothing needs an operator".to_owned() } else { parts.join(", ") }
}

/// `1 disk or 1 machine or 1 metadata server`, and zones if there are any.
pub(super) fn may_fail(status: &v1::ClusterStatusResponse, health: &v1::HealthReport) -> String {
    let Some(may) = health.failures_survived else { return "not counted yet".to_owned() };
    let kinds = [
        (Some(may.disks), "disk"),
        (Some(may.machines), "machine"),
        (may.zones, "zone"),
        (Some(may.metadata_servers), "metadata server"),
    ];
    let parts: Vec<_> =
        kinds.into_iter().filter_map(|(count, noun)| Some(counted(count? as usize, noun))).collect();
    match status.fault_tolerance.as_ref().map_or(0, |chunks| chunks.age_ms) {
        0 => parts.join(" or "),
        age_ms => format!("{} (counted within the last {} min)", parts.join(" or "), age_ms.div_ceil(60_000)),
    }
}

fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_may_fail_is_said_only_when_it_is_known() {
        let (mut status, mut health) = (v1::ClusterStatusResponse::default(), v1::HealthReport::default());
        assert_eq!(may_fail(&status, &health), "not counted yet");
        let may = v1::FailuresSurvived { disks: 2, machines: 1, zones: None, metadata_servers: 2 };
        health.failures_survived = Some(may);
        assert_eq!(may_fail(&status, &health), "2 disks or 1 machine or 2 metadata servers");
        health.failures_survived = Some(v1::FailuresSurvived { zones: Some(0), ..may });
        status.fault_tolerance = Some(v1::FaultTolerance { age_ms: 61_000, ..Default::default() });
        assert_eq!(
            may_fail(&status, &health),
            "2 disks or 1 machine or 0 zones or 2 metadata servers (counted within the last 2 min)"
        );
    }

    #[test]
    fn times_say_how_far_back_the_leader_knows() {
        let lasting = v1::HealthFinding {
            code: "node_down".into(),
            message: "a".into(),
            remedy: "b".into(),
            since_unix_ms: 2000,
            may_be_older: true,
            ..Default::default()
        };
        assert_eq!(
            text(std::slice::from_ref(&lasting)),
            "a [node_down]\n  b\n  at least since 1970-01-01T00:00:02Z"
        );
        let ended = v1::HealthFinding { may_be_older: false, ended_unix_ms: 3000, occurrences: 2, ..lasting };
        let report =
            v1::HealthReport { ended: vec![ended], observed_since_unix_ms: 1000, ..Default::default() };
        assert_eq!(
            ended_text(&report).unwrap(),
            "1 finding ended since 1970-01-01T00:00:01Z (kept for a day, or until the leader changes)\n  \
             ended 1970-01-01T00:00:03Z: a [node_down] (since 1970-01-01T00:00:02Z, 2 times)"
        );
        assert_eq!(ended_text(&v1::HealthReport::default()), None);
    }

    #[test]
    fn warnings_are_marked_and_cannot_steer_a_terminal() {
        let finding = |warning| v1::HealthFinding {
            warning,
            code: "x".into(),
            message: "a\nb".into(),
            remedy: "c".into(),
            ..Default::default()
        };
        let findings = [finding(false), finding(true), finding(true)];
        assert_eq!(text(&findings[..2]), "a\\nb [x]\n  c\nwarning: a\\nb [x]\n  as above");
        assert_eq!(summary(&findings), "1 problem, 2 warnings");
    }
}
