//! What follows an approval on the way from one machine to three. Three of five members on the first machine would be a quorum
//! that is lost with it, so the further members on its disks leave. They do so last, one at a time, and only while all others answer.

use cluster_health::machines::{disk_of_member, host_of};
use dfs_client::{Client, v1};

use super::disk_layout::has_grown;
use super::local::LocalServer;
use super::removal_plan::RemovalPlan;
use super::{leave, member_list, remove};
use crate::{CliError, Context, Exit, format};

pub(crate) const TOKEN_LINE: &str = "dfsctl cluster token create HOST --roles metadata,chunk,gateway";

/// Can be repeated. Returns lines for the result.
pub(crate) async fn settle(client: &Client, context: &Context) -> Result<Vec<String>, CliError> {
    let (status, cluster, mut lines) = (client.status().await?, client.config().cluster_id, Vec::new());
    let mut local = LocalServer::all().unwrap_or_default();
    local.retain(|server| server.identity.cluster == cluster);
    let surplus = surplus(&status.members)?;
    if !surplus.is_empty() {
        let plan = RemovalPlan::of_servers(&surplus, &status);
        remove::carry_out(&plan, remove::check(&plan, client, context.output).await?, client, context)
            .await?;
        let names = format::printable(&surplus.join(" "));
        lines.push(format!("removed {names}: three machines have the metadata now"));
        if !local.iter().any(|server| server.name() == surplus[0]) {
            lines.push(format!(
                "if `cluster init` has set their machine up, run there as root: dfsctl leave {names}"
            ));
        }
    }
    if let Some(finding) = cluster_health::backups::same_machine(&status) {
        context
            .output
            .warning(format::printable(&format!("{}. To add one, {}", finding.message, finding.remedy)));
    }
    if local.is_empty() {
        return Ok(lines);
    }
    let addresses = client.enrollment().await?.members;
    local.iter().try_for_each(|server| member_list::follow_in_server(&server.settings.file, &addresses))?;
    member_list::follow_in_clients(cluster, &addresses)?;
    let members = client.members().await?.members;
    for server in local.iter().filter(|server| has_grown(&members) && disk_of_member(server.name()).is_some())
    {
        if server.settings.member_disk().is_some()
            && members.iter().all(|member| member.name != server.name())
        {
            leave::take_off(server).await?;
            lines.extend(
                server.settings.data_dir.iter().map(|dir| format!("{} is not used any more", dir.display())),
            );
        }
    }
    Ok(lines)
}

/// The members on disks beside which their machine has another voter. Members that an operator has placed are never among them.
fn surplus(members: &[v1::Member]) -> Result<Vec<String>, CliError> {
    let rank =
        |member: &v1::Member| (disk_of_member(&member.name).is_some(), !member.voter, member.name.clone());
    let is_surplus = |member: &&v1::Member| {
        let mut beside =
            members.iter().filter(|other| other.voter && host_of(&other.address) == host_of(&member.address));
        disk_of_member(&member.name).is_some()
            && beside.any(|other| other.name != member.name && rank(other) < rank(member))
    };
    let (leaving, staying): (Vec<&v1::Member>, Vec<&v1::Member>) = members.iter().partition(is_surplus);
    if leaving.is_empty() || !has_grown(members) {
        return Ok(Vec::new());
    }
    if let Some(silent) = staying.iter().find(|member| member.voter && !member.counts_for_quorum()) {
        let error = CliError::failed(format::printable(&format!(
            "the joins are approved, but {} keeps several members, and the cluster stops with it, because {} {}",
            host_of(&leaving[0].address),
            silent.name,
            if silent.reachable { "does not keep up with the leader" } else { "does not answer" }
        )));
        return Err(CliError { exit: Exit::Unavailable, ..error }
            .with_hint("start or remove that one, and give the same command again"));
    }
    Ok(leaving.into_iter().map(|member| member.name.clone()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_on_disks_leave_only_when_three_machines_vote_and_answer() {
        // The first letter is the host. `?` marks a learner, and `!` a silent member.
        let leaving = |names: &str| {
            let member = |name: &str| v1::Member {
                name: format!("{}-meta", name.trim_end_matches(['?', '!'])),
                address: format!("{}:1", &name[..1]),
                voter: !name.ends_with('?'),
                reachable: !name.ends_with('!'),
                ..Default::default()
            };
            surplus(&names.split(' ').map(member).collect::<Vec<_>>()).ok().map(|names| names.join(" "))
        };
        for (members, expected) in [
            ("a a-disk2 a-disk3! b c", Some("a-disk2-meta a-disk3-meta")),
            ("a-disk2 a-disk3 b c", Some("a-disk3-meta")),
            ("a a-disk2 a-disk3 b c?", Some("")),
            ("a a2 a3 b c!", Some("")),
            ("a! a-disk2 a-disk3 b c", None),
            ("a a-disk2 a-disk3 b! c", None),
        ] {
            assert_eq!(leaving(members).as_deref(), expected, "{members}");
        }
    }
}
