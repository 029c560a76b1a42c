//! Findings while the leader's metadata has gone back in time. They replace most others, which would be drawn from the older state:
//! it takes a member with the newer one for lagging, and chunks that have moved for lost.

use dfs_proto::v1;

use crate::{Condition, Finding, Remedy, Setup, Step, Supervisor, text};

/// Writes that a finding names.
const MAX_NAMED: usize = 5;
const REVOKE_AGAIN: &str = "revoke again what the older state has brought back: `dfsctl user ls`, `dfsctl apikey ls`, `dfsctl s3key ls`, \
                            `dfsctl share ls` and `dfsctl ipfs publications` list users, keys, links and publications, and \
                            `dfsctl access dfs://BUCKET/` shows what the older shares and policies allow";
const REVOKE_NOW: &str = "keys, users, links and publications that were revoked since the snapshot work again: revoke them now, which \
                          holds in either state";

/// Whether another finding is still shown, because it may be what keeps the recovery from opening.
pub(crate) fn keeps(rollback: &v1::Rollback, finding: &Finding) -> bool {
    rollback.ahead.is_empty()
        && rollback.silent.is_empty()
        && matches!(finding.code, "node_ahead" | "member_disk" | "member_disk_full")
}

pub(crate) fn findings(rollback: &v1::Rollback, status: &v1::ClusterStatusResponse) -> Vec<Finding> {
    let of_member = |name: &String| match status.members.iter().all(|member| member.name != *name)
        && !status.members.is_empty()
    {
        true => of_unknown(name),
        false => of_silent(name, &status.members),
    };
    let mut found: Vec<Finding> = rollback.silent.iter().map(of_member).collect();
    found.extend(of_fork(rollback, &Setup::of(status)));
    if found.is_empty() {
        let message = "the metadata went back in time, and no write is taken until a recovery has opened";
        found.push(Finding::problem(
            "rollback_suspected",
            message,
            [Remedy::Wait.step(), Step::manual("after a minute, the leader's log says what holds it up")],
        ));
    }
    found
}

/// Of chunk servers that delete nothing, while the cluster takes writes.
pub(crate) fn of_kept_chunks(status: &v1::ClusterStatusResponse) -> Vec<Finding> {
    let mut steps = vec![
        Step::manual("check the files with `dfsctl cluster fsck`"),
        Step::manual(REVOKE_AGAIN),
        Remedy::EndRecovery.step(),
    ];
    let mut doubt = String::new();
    if !status.unknown_members.is_empty() {
        doubt = format!(
            ". They know members that may have newer metadata: {}",
            status.unknown_members.join(", ")
        );
        steps = vec![Remedy::StartServer.on_all(&status.unknown_members)];
        steps.extend(way_to_newer(&status.unknown_members).1);
        steps.push(Remedy::EndRecovery.step().only_if(Condition::DiskLost));
    }
    if status.recovery.is_some() {
        let message = format!("a recovery is open, and chunk servers keep what no file refers to{doubt}");
        return vec![Finding::problem("recovery_open", message, steps)];
    }
    let mut names: Vec<&String> =
        status.ahead.iter().map(|node| &node.node_id).chain(&status.nodes_ahead).collect();
    names.sort_unstable();
    names.dedup();
    if status.unknown_members.is_empty() {
        let start = "start all metadata servers and chunk servers, and keep their disks: one of them may have the newer metadata";
        steps = vec![Step::manual(start), Remedy::EndRecovery.step()];
    }
    let of = |name: &String| {
        let message = format!(
            "chunk server {name} has heard of metadata that the cluster lacks, and deletes nothing{doubt}"
        );
        Finding::problem("node_ahead", message, steps.clone()).about(name)
    };
    names.into_iter().map(of).collect()
}

/// How to go on from members that the leader's history never had, as a sentence and as steps.
pub fn way_to_newer(members: &[String]) -> (String, Vec<Step>) {
    let sentence = format!(
        "to go on from {}, stop the other metadata servers, and run `dfsctl cluster recover` on one of those machines; to give \
         that metadata up, stop those servers",
        members.join(", ")
    );
    (sentence.clone(), vec![Step::manual(sentence)])
}

fn of_unknown(name: &str) -> Finding {
    let message = format!(
        "the metadata went back to before {name} was a member, so no write is taken: the disk of {name} may have the newer state"
    );
    let mut steps = vec![Remedy::StartServer.on(name)];
    steps.extend(way_to_newer(&[name.to_owned()]).1);
    steps.extend([Step::manual(REVOKE_NOW), Remedy::GiveUpMember.on(name).only_if(Condition::DiskLost)]);
    Finding::problem("rollback_suspected", message, steps).about(name)
}

fn of_silent(name: &str, members: &[v1::Member]) -> Finding {
    let (state, mut steps) = match members
        .iter()
        .any(|member| member.name == name && member.waits_to_be_added)
    {
        true => ("runs without its data", vec![Remedy::MountDisk.on(name), Remedy::RestartServer.on(name)]),
        false => ("does not answer", vec![Remedy::StartServer.on(name)]),
    };
    steps.push(Remedy::GiveUpMember.on(name).only_if(Condition::DiskLost));
    let message = format!(
        "the metadata went back in time, so no write is taken: {name} {state}, and its disk may have the newer state"
    );
    Finding::problem("rollback_suspected", message, steps).about(name)
}

fn of_fork(rollback: &v1::Rollback, setup: &Setup<'_>) -> Option<Finding> {
    let newer =
        rollback.ahead.iter().filter_map(|fork| fork.writes.as_ref()).max_by_key(|writes| writes.count)?;
    let ahead: Vec<&str> = rollback.ahead.iter().map(|fork| fork.member.as_str()).collect();
    let behind: Vec<&str> = rollback
        .behind
        .iter()
        .map(String::as_str)
        .filter(|name| rollback.silent.iter().all(|silent| silent != name))
        .collect();
    let dropped = rollback.dropped.clone().unwrap_or_default();
    let (kept, lost) = (text::names(&ahead), text::names(&behind));
    let message = format!(
        "{lost} went back in time, so no write is taken. The newer metadata is on {kept}, with {} that the leader lacks. A recovery \
         from there drops what was written since the rollback: {}",
        counted(newer),
        named(&dropped)
    );
    let is_none = |writes: &v1::ForkWrites| writes.count == 0 && !writes.incomplete;
    if !is_none(&dropped) && rollback.ahead.iter().flat_map(|fork| &fork.writes).all(is_none) {
        // Only the leader's side has anything to lose.
        let steps: Vec<Step> = ahead.iter().map(|name| Remedy::GiveUpMember.on(name).only_if("")).collect();
        return Some(Finding::problem("member_ahead", message, steps));
    }
    // A silent member may have still more, so it must not be named as lost unasked.
    let steps = [Remedy::StopServer.on_all(&behind), Remedy::Recover.on_all(&rollback.behind)];
    let mut steps = match rollback.silent.is_empty() {
        true => steps.to_vec(),
        false => [Remedy::StartServer.on_all(&rollback.silent)]
            .into_iter()
            .chain(steps.map(|step| step.only_if(Condition::DiskLost)))
            .collect(),
    };
    if !is_none(&dropped) {
        steps.insert(
            0,
            Step::manual("first download what was written since the rollback, to store it again afterwards"),
        );
    }
    // These start a stopped member again. The recovery works all the same, because members that know of the fork take no writes.
    if behind
        .iter()
        .any(|name| matches!(setup.supervisor_of(name), Supervisor::Serve | Supervisor::Kubernetes))
    {
        steps.retain(|step| Remedy::from_word(&step.action) != Some(Remedy::StopServer));
    }
    steps.extend(ahead.iter().map(|name| Remedy::GiveUpMember.on(name)));
    Some(Finding::problem("member_ahead", message, steps))
}

/// "3 writes", or what is known of their number.
pub fn counted(writes: &v1::ForkWrites) -> String {
    let noun = if writes.count == 1 { "write" } else { "writes" };
    match (writes.count, writes.incomplete) {
        (0, true) => "an unknown number of writes".to_owned(),
        (0, false) => "no write of a user".to_owned(),
        (count, true) => format!("at least {count} {noun}"),
        (count, false) => format!("{count} {noun}"),
    }
}

fn named(writes: &v1::ForkWrites) -> String {
    let first = writes.listed.iter().take(MAX_NAMED);
    let first: Vec<_> = first.map(|write| format!("{} {:?}", write.operation, write.resource)).collect();
    match first.len() as u64 {
        0 => counted(writes),
        all if all == writes.count => format!("{} ({})", counted(writes), first.join(", ")),
        _ => format!("{} ({}; dfsctl cluster recover lists more)", counted(writes), first.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Audience, HealthFacts, evaluate};

    #[test]
    fn writes_since_the_rollback_are_saved_first_or_kept() {
        let writes = |count| Some(v1::ForkWrites { count, ..Default::default() });
        for (newer, actions) in [(0, "give_up_member"), (3, "manual stop_server recover")] {
            let ahead = vec![v1::Fork { member: "m3".into(), after_index: 9, writes: writes(newer) }];
            let rollback =
                v1::Rollback { ahead, silent: vec![], behind: vec!["m1".into()], dropped: writes(10_000) };
            let steps = of_fork(&rollback, &Setup::default()).unwrap().steps.into_iter();
            let outright: Vec<_> =
                steps.filter(|step| step.condition.is_empty()).map(|step| step.action).collect();
            assert_eq!(outright.join(" "), actions);
        }
    }

    #[test]
    fn no_step_gives_up_the_newer_state_outright() {
        let writes = Some(v1::ForkWrites { count: 33, ..Default::default() });
        let fork = v1::Fork { member: "m3".into(), after_index: 9, writes };
        let names = |text: &str| text.split_whitespace().map(str::to_owned).collect();
        for (ahead, silent, behind, outright) in [
            (vec![], "m3", "m1 m2 m3", "start_server m3"),
            (vec![fork.clone()], "", "m1 m2", "stop_server m1,m2; recover m1,m2"),
            (vec![fork], "m5", "m1 m2 m4 m5", "start_server m5; start_server m5"),
        ] {
            let rollback =
                Some(v1::Rollback { ahead, silent: names(silent), behind: names(behind), dropped: None });
            let status = v1::ClusterStatusResponse {
                rollback,
                recovery: Some(Default::default()),
                ..Default::default()
            };
            let found = evaluate(&status, &HealthFacts::default(), Audience::Admin, 0).findings;
            let steps =
                found.iter().flat_map(|finding| &finding.steps).filter(|step| step.condition.is_empty());
            let steps: Vec<_> =
                steps.map(|step| format!("{} {}", step.action, step.targets.join(","))).collect();
            assert_eq!(steps.join("; "), outright);
        }
    }
}
