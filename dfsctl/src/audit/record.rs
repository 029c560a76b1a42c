//! How a record is printed: a line for people, or a JSON document in a line.

use dfs_client::{ErrorCode, v1};
use serde_json::{Value, json};

use crate::{CliError, Output, format};

/// A record, and where it was found.
pub(super) struct Found {
    /// The metadata server that recorded it; empty for a change.
    pub member: String,
    pub entry: v1::AuditEntry,
}

pub(super) fn print(output: Output, found: &Found) -> Result<(), CliError> {
    match output.is_json() {
        true => output.line(&document(found).to_string()),
        false => output.line(&line(found)),
    }
}

fn outcome(record: &v1::AuditRecord) -> &'static str {
    match record.error {
        0 => "ok",
        number => ErrorCode::from_number(number).unwrap_or(ErrorCode::Internal).as_str(),
    }
}

fn document(found: &Found) -> Value {
    let record = found.entry.record.clone().unwrap_or_default();
    let asked = record.asked.clone().unwrap_or_default();
    let credential = match record.credential_id.is_empty() {
        true => &record.principal_id,
        false => &record.credential_id,
    };
    json!({
        "at": format::time(record.unix_ms),
        "unix_ms": record.unix_ms,
        "log": if found.member.is_empty() { "changes" } else { found.member.as_str() },
        "number": found.entry.number,
        "event": record.event,
        "user": found.entry.user,
        "by_link": found.entry.by_link,
        "credential_id": format::id(credential),
        "server": record.node_id,
        "operation": asked.operation,
        "path": asked.path,
        "details": asked.details,
        "address": asked.address_text(),
        "request_id": record.request_id_text(),
        "result": outcome(&record),
        "count": record.count.max(1),
        "position": record.position,
    })
}

/// `2026-11-21T10:20:30Z  ann  Delete /photos/a  ok  from 10.0.0.7  request 01ab..`
fn line(found: &Found) -> String {
    let record = found.entry.record.clone().unwrap_or_default();
    let asked = record.asked.clone().unwrap_or_default();
    let who = match (found.entry.user.as_str(), record.node_id.as_str()) {
        ("", "") => "-",
        ("", server) => server,
        (user, _) => user,
    };
    let who = if found.entry.by_link { format!("a visitor of {who}'s link") } else { who.to_owned() };
    let mut what =
        if record.event.is_empty() { asked.operation.clone() } else { format!("EVENT {}", record.event) };
    for part in [&asked.path, &asked.details] {
        if !part.is_empty() {
            what = format!("{what} {part}");
        }
    }
    let mut line = format!("{}  {who}  {what}", format::time(record.unix_ms));
    if record.event.is_empty() {
        line = format!("{line}  {}", outcome(&record));
    }
    if record.count > 1 && record.event.is_empty() {
        line = format!("{line}  {} times", record.count);
    }
    if !asked.address.is_empty() {
        line = format!("{line}  from {}", asked.address_text());
    }
    let request = record.request_id_text();
    if !request.is_empty() {
        line = format!("{line}  request {request}");
    }
    format::printable(&line)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(user: &str, path: &str) -> Found {
        let asked = v1::Asked {
            operation: "Delete".into(),
            path: path.into(),
            address: vec![10, 0, 0, 7].into(),
            ..Default::default()
        };
        let record = v1::AuditRecord {
            unix_ms: 1_000,
            asked: Some(asked),
            request_id: vec![0xab; 16].into(),
            error: ErrorCode::PermissionDenied as u32,
            ..Default::default()
        };
        Found {
            member: "m1".into(),
            entry: v1::AuditEntry { number: 7, record: Some(record), user: user.into(), by_link: false },
        }
    }

    #[test]
    fn a_record_is_one_line_whatever_its_names_are() {
        let id = "ab".repeat(16);
        assert_eq!(
            line(&found("ann", "/photos/a")),
            format!(
                "1970-01-01T00:00:01Z  ann  Delete /photos/a  permission_denied  from 10.0.0.7  request {id}"
            )
        );
        let forged = found("eve\n1970-01-01T00:00:02Z  ann  Delete", "/a\u{1b}[2J\u{202e}");
        assert!(!line(&forged).contains(|letter: char| letter.is_control() || letter == '\u{202e}'));
        let document = document(&forged).to_string();
        assert_eq!(document.lines().count(), 1);
        let document: Value = serde_json::from_str(&document).unwrap();
        assert_eq!((&document["log"], &document["result"]), (&json!("m1"), &json!("permission_denied")));
        assert_eq!(document["user"], "eve\n1970-01-01T00:00:02Z  ann  Delete");
    }
}
