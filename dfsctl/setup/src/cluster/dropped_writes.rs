//! The writes that are dropped when one side of a fork is chosen, by `cluster recover` or `members remove --discard-newer`.

use cluster_health::rollback::counted;
use dfs_client::{Client, v1};
use dfsctl_kit::countdown::Countdown;
use serde_json::{Value, json};

use super::{join, revived_access};
use crate::{CliError, Context, format};

/// Members that have the same writes are named together.
fn by_members(forks: &[v1::Fork]) -> Vec<(Vec<&str>, &v1::ForkWrites)> {
    let mut groups: Vec<(Vec<&str>, &v1::ForkWrites)> = Vec::new();
    for fork in forks {
        let Some(writes) = &fork.writes else { continue };
        let is_same = |known: &v1::ForkWrites| {
            (known.count, known.incomplete, &known.listed)
                == (writes.count, writes.incomplete, &writes.listed)
        };
        match groups.iter_mut().find(|(_, known)| is_same(known)) {
            Some((members, _)) => members.push(&fork.member),
            None => groups.push((vec![&fork.member], writes)),
        }
    }
    groups
}

pub(super) fn text(forks: &[v1::Fork]) -> String {
    let mut lines = Vec::new();
    for (members, writes) in by_members(forks) {
        lines.push(format!("This drops what is only on {}: {}", members.join(", "), counted(writes)));
        lines.extend(writes.listed.iter().map(|write| {
            format!(
                "  {}  {}  {}",
                format::time(write.unix_ms),
                write.operation,
                format::printable(&write.resource)
            )
        }));
        if writes.incomplete || writes.count > writes.listed.len() as u64 {
            lines.push("  (the audit log of that side has the others)".to_owned());
        }
    }
    lines.join("\n")
}

pub(super) fn json(forks: &[v1::Fork]) -> Value {
    let one = |write: &v1::ForkWrite| json!({ "time": format::time(write.unix_ms), "operation": write.operation, "resource": write.resource });
    let groups = by_members(forks).into_iter().map(|(members, writes)| {
        let listed: Value = writes.listed.iter().map(one).collect();
        json!({ "members": members, "count": writes.count, "incomplete": writes.incomplete, "writes": listed })
    });
    groups.collect()
}

pub(super) async fn give_up_member(
    client: &Client,
    name: &str,
    countdown: Countdown,
    context: &Context,
) -> Result<v1::ListMembersResponse, CliError> {
    let status = client.status().await?;
    let v1::Rollback { mut ahead, silent, .. } = status.rollback.unwrap_or_default();
    ahead.retain(|fork| fork.member == name);
    let is_newer = !ahead.is_empty() || silent.iter().any(|silent| silent == name);
    let address = match status.members.iter().find(|member| member.name == name) {
        Some(member) => Some(member.address.as_str()),
        None => status.unknown_members.iter().any(|unknown| unknown == name).then_some("HOST:PORT"),
    };
    let Some(address) = address.filter(|_| is_newer) else {
        return Err(CliError::failed(format!(
            "{name} is no member that may have newer metadata than the leader"
        ))
        .with_hint(
            "`dfsctl cluster check` names those that may; any other is removed without --discard-newer",
        ));
    };
    let dropped = match ahead.is_empty() {
        true => {
            format!("This drops every write that is only on the disk of {name}. It cannot be asked for them.")
        }
        false => text(&ahead),
    };
    countdown
        .announce(
            context,
            &format!("{name} is given up, and the cluster goes on from the older state.\n{dropped}"),
        )
        .await?;
    let members = client.give_up_member(name).await.map_err(join::with_hint)?;
    context.output.note(format!(
        "`dfsctl cluster check` shows when writes go on. To use {name} again after that, start it and run \
         `dfsctl cluster members add {name} {address}`"
    ));
    context.output.note(format!("\n{}\n", revived_access::notice("dfsctl", revived_access::SNAPSHOT)));
    Ok(members)
}
