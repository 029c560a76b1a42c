//! The only place that matches the text of a server's message, as a repository check ensures. Servers up to release 0.10 send no
//! reasons, so these are inferred here from sentences that can no longer change. A response that has a reason never comes here.

use dfs_types::{Advice, ErrorCode, Step};

/// Code, a part of the message, and reason. The first that fits counts.
const REASONS: &[(ErrorCode, &str, &str)] = &[
    (ErrorCode::CursorExpired, "had no change feeds", "feed_begins_later"),
    (ErrorCode::CursorExpired, "feed begins later", "feed_begins_later"),
    (ErrorCode::CursorExpired, "are not kept", "feed_trimmed"),
    (ErrorCode::CursorExpired, "your access", "feed_access_changed"),
    (ErrorCode::CursorExpired, "was recovered", "cluster_recovered"),
    (ErrorCode::CursorExpired, "has not reached", "position_not_reached"),
    (ErrorCode::Unavailable, "part of no cluster yet", "no_cluster_yet"),
    (ErrorCode::PermissionDenied, "join token was used already", "join_token_spent"),
    (ErrorCode::Unauthenticated, "this certificate of ", "certificate_revoked"),
    (ErrorCode::Unauthenticated, "Revoked", "certificate_revoked"),
    (ErrorCode::PermissionDenied, "gets no certificate", "server_retired"),
    (ErrorCode::InvalidArgument, "(SSE-C): read it over S3", "customer_key_needed"),
    (ErrorCode::NotFound, " was deleted", "file_deleted"),
    (ErrorCode::VersionMismatch, "the key is taken", "key_taken"),
];

/// A part of the remedy's wording, and its action.
const ACTIONS: &[(&str, &str)] =
    &[("--sso --reauthenticate`", "reauthenticate"), ("its owner can allow it", "share_bucket")];

pub(crate) fn advice(code: ErrorCode, message: &str) -> Advice {
    let known = REASONS.iter().find(|(of, part, _)| *of == code && message.contains(part));
    let reason = known.map_or("", |(_, _, reason)| reason).to_owned();
    let Some((summary, remedy)) = split_remedy(message) else {
        return Advice { reason, ..Advice::default() };
    };
    let action = ACTIONS.iter().find(|(part, _)| remedy.contains(part));
    let steps = vec![Step::new(action.map_or("manual", |(_, action)| action), &[])];
    Advice { reason, summary: summary.to_owned(), steps }
}

/// Before the clause that names a command.
fn split_remedy(message: &str) -> Option<(&str, &str)> {
    let command =
        ["`dfsctl ", "(dfsctl ", " dfsctl node "].iter().filter_map(|start| message.find(start)).min()?;
    let clause = [": ", "; ", " until "].iter().filter_map(|start| message[..=command].rfind(start)).max()?;
    Some(message.split_at(clause))
}

/// The word that `/ready` now has under `codes`, for what it has under `reasons`.
pub fn readiness_code(sentence: &str) -> &'static str {
    match sentence {
        "starting" => "starting",
        "waiting for a cluster" => "no_cluster_yet",
        _ if sentence.starts_with("waits for `dfsctl cluster members add ") => "member_waits",
        _ if sentence.contains("`dfsctl node replace ") => "disk_changed",
        _ => "not_ready",
    }
}

#[cfg(test)]
mod tests {
    use dfs_types::DfsError;

    use super::*;
    use crate::v1;

    fn of_release_0_10(code: ErrorCode, message: &str) -> DfsError {
        v1::ErrorDetail { code: code as u32, message: message.to_owned(), ..Default::default() }.into()
    }

    #[test]
    fn only_the_text_of_an_older_server_is_matched() {
        for (code, part, reason) in REASONS {
            assert_eq!(of_release_0_10(*code, part).reason(), *reason);
            let current = DfsError::new(*code, *part);
            assert_eq!(DfsError::from(v1::ErrorDetail::from(&current)).reason(), code.as_str());
        }
    }

    #[test]
    fn the_remedy_of_an_older_server_is_told_from_its_cause() {
        for (summary, remedy, action) in [
            (
                "bob may not write",
                ": its owner can allow it with `dfsctl bucket share b bob --write`",
                "share_bucket",
            ),
            ("it is read-only", " until `dfsctl import finish`", "manual"),
            ("put: the quota is used", ": delete one, or ask for more (dfsctl quota set)", "manual"),
        ] {
            let error = of_release_0_10(ErrorCode::PermissionDenied, &format!("{summary}{remedy}"));
            assert_eq!(error.advice().summary, summary);
            assert_eq!(error.advice().steps, [Step::new(action, &[])]);
            assert_eq!(DfsError::from(v1::ErrorDetail::from(&error)), error, "a newer member relays it");
        }
    }
}
