//! What `dfsctl cluster check` finds in joins, the issuing CA and renewals.

use dfs_client::{Client, ErrorCode, v1};
use dfs_types::ids::hex;

use crate::machine::RECOVERY_KIT;
use crate::{CliError, format};

const DAY_MS: u64 = 86_400_000;
/// A certificate for a year is renewed every month, so one with this much left has missed two renewals.
const OVERDUE_MS: u64 = 300 * DAY_MS;
/// Every client needs the renewed root, and that takes time.
const ROOT_WARNING_MS: u64 = 365 * DAY_MS;

/// Code, message and remedy.
type Finding = (&'static str, String, String);

pub(super) async fn findings(client: &Client) -> Result<Vec<Finding>, CliError> {
    match client.enrollment().await {
        Ok(status) => Ok(judge(&status)),
        // The leader is of an older release.
        Err(error) if error.code == ErrorCode::Unimplemented => Ok(Vec::new()),
        Err(error) => Err(error.into()),
    }
}

fn judge(status: &v1::EnrollmentStatus) -> Vec<Finding> {
    let now_ms = status.now.unwrap_or_default().unix_ms;
    let servers_with = |holds: &dyn Fn(&v1::CertificateReport) -> bool| {
        let servers = status.servers.iter().filter(|server| server.report.as_ref().is_some_and(holds));
        Some(servers.map(|server| server.name.as_str()).collect::<Vec<_>>().join(", "))
            .filter(|names| !names.is_empty())
    };
    let mut found = Vec::new();
    if let Some(names) = servers_with(&|report| report.has_recovery_kit) {
        let remedy = format!(
            "copy {RECOVERY_KIT} to two safe places, delete it there, and run `dfsctl pki renew` there"
        );
        found.push(("recovery_kit", format!("the recovery kit is still on the machine of {names}"), remedy));
    }
    for token in status.tokens.iter().filter(|token| !token.admitted) {
        if let Some((offer, claim)) = token.offer.as_ref().zip(token.claim.as_ref()) {
            let remedy = format!(
                "run the command that its `dfsctl join` prints, or refuse it with `dfsctl cluster token rm {}`",
                hex(&token.id())
            );
            found.push((
                "join_waits",
                format!("a machine at {} waits to join as {}", claim.address, offer.machine),
                remedy,
            ));
        }
    }
    for former in &status.former_issuers {
        let remedy = match servers_with(&|report| report.issuer == former.fingerprint) {
            Some(names) => {
                format!("first run `dfsctl pki renew` on the machines of {names}, or wait five minutes")
            }
            None => format!(
                "all servers have renewed: `dfsctl cluster certificates revoke {}`",
                hex(&former.fingerprint)
            ),
        };
        found.push(("former_issuer", "a former issuing CA is not revoked".to_owned(), remedy));
    }
    let Some(issuer) = &status.issuer else { return found };
    if let Some(names) = servers_with(&|report| report.expires_unix_ms < now_ms + OVERDUE_MS) {
        let remedy = "there, `dfsctl pki renew` says why, and `systemctl enable --now dfs-renew.timer` repeats it. Revoke the \
                      certificate of a server that is gone";
        found.push((
            "renewal_overdue",
            format!("the certificates of {names} are not being renewed"),
            remedy.to_owned(),
        ));
    }
    if issuer.expires_unix_ms < now_ms + ROOT_WARNING_MS {
        let remedy =
            "with the recovery kit: `dfsctl pki renew-root`, then `dfsctl pki rotate-issuer`".to_owned();
        found.push((
            "ca_expires",
            format!("the CA expires at {}", format::time(issuer.expires_unix_ms)),
            remedy,
        ));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missed_renewals_and_the_end_of_the_ca_are_found_early() {
        let report = Some(v1::CertificateReport { expires_unix_ms: 365 * DAY_MS, ..Default::default() });
        let codes_on = |day: u64| {
            let status = v1::EnrollmentStatus {
                issuer: Some(v1::ServerCertificate { expires_unix_ms: 500 * DAY_MS, ..Default::default() }),
                servers: vec![v1::EnrolledServer {
                    name: "a-disk1".into(),
                    report: report.clone(),
                    ..Default::default()
                }],
                now: Some(v1::Moment { cluster_ms: 0, unix_ms: day * DAY_MS }),
                ..Default::default()
            };
            judge(&status).into_iter().map(|(code, ..)| code).collect::<Vec<_>>()
        };
        assert!(codes_on(32).is_empty());
        assert_eq!(codes_on(70), ["renewal_overdue"]);
        assert_eq!(codes_on(140), ["renewal_overdue", "ca_expires"]);
    }
}
