//! Findings about single members, chunk servers and gateways.

use dfs_proto::v1;

use crate::machines::machine_of;
use crate::{Condition, Finding, Remedy, Severity, Step, more_space, text};

/// A shorter stall is a warning, because an overloaded disk has them too.
const HUNG_AFTER_MS: u64 = 10_000;

pub(crate) fn findings(status: &v1::ClusterStatusResponse) -> Vec<Finding> {
    let members = status.members.iter().flat_map(of_member).chain(crate::member_progress::findings(status));
    let nodes = status.nodes.iter().flat_map(|node| of_node(node, status.recovery.is_some()));
    let gateways =
        status.gateways.iter().filter_map(|gateway| Some(of_gateway(gateway)?.about(&gateway.name)));
    members.chain(nodes).chain(of_full_nodes(status)).chain(gateways).collect()
}

pub(crate) fn of_read_only_member(name: &str) -> Finding {
    let message = format!(
        "the disk of {name}, the only metadata server, is read-only: nothing can be changed, and the states of chunk servers are not \
         updated"
    );
    let remedy = "files can be read until that server stops, so copy what you need first. Then repair the file system, or copy the \
                  whole disk to a new one";
    Finding::problem("member_read_only", message, remedy).about(name)
}

pub fn distrust_remedy(name: &str) -> String {
    format!("`dfsctl node drain {name}`, or remove the cause and `dfsctl node trust {name}`")
}

/// With a last step for a server of a machine that has joined.
fn or_replace_machine(server: &str, steps: impl IntoIterator<Item = Step>) -> Vec<Step> {
    steps.into_iter().chain(machine_of(server).map(|machine| Remedy::ReplaceMachine.on(machine))).collect()
}

/// The drain comes first, so the disk is given up only when it has no copy left.
fn failing_disk(name: &str) -> Vec<Step> {
    let replace = machine_of(name).map(|_| Remedy::ReplaceDisk);
    let way_out = [Remedy::DrainNode]
        .into_iter()
        .chain(replace)
        .map(|remedy| remedy.on(name).only_if(Condition::DiskFailing));
    [Remedy::RepairDisk.on(name)].into_iter().chain(way_out).collect()
}

fn of_member(member: &v1::Member) -> Vec<Finding> {
    let name = &member.name;
    let mut found = Vec::new();
    if member.waits_to_be_added {
        let message = format!("metadata server {name} runs with an empty disk and takes no part");
        found.push(Finding::problem("member_waits", message, [Remedy::AddMember.on(name)]));
    } else if !member.reachable {
        let remedy = or_replace_machine(name, [Remedy::StartServer.on(name), Remedy::RemoveMember.on(name)]);
        found.push(Finding::problem(
            "member_down",
            format!("metadata server {name} does not answer"),
            remedy,
        ));
    }
    if let Some(disk) = member.disk.filter(|disk| disk.free < disk.reserve) {
        let message = format!("metadata server {name} has only {} of free space", text::size(disk.free));
        let remedy = format!(
            "free at least {} on its disk; until then no new data is taken",
            text::size(disk.reserve - disk.free)
        );
        found.push(Finding::problem("member_disk_full", message, remedy));
    }
    if let Some(keys) = member.keys.as_ref().filter(|keys| !keys.trouble.is_empty()) {
        found.push(if keys.source == "command" {
            let message = format!("metadata server {name} may not start again: {}", keys.trouble);
            let remedy = "keep it running, and mend the command or the key's keeper; its log has the cause";
            Finding::problem("master_key_command", message, remedy)
        } else {
            let message = format!("metadata server {name} does not use its master key file: {}", keys.trouble);
            let remedy =
                "keep a copy of that file, and put the right one there; `dfsctl key status` shows what is needed";
            Finding::problem("master_key_file", message, remedy)
        });
    }
    found.into_iter().map(|finding| finding.about(name)).collect()
}

fn of_node(node: &v1::NodeInfo, in_recovery: bool) -> Vec<Finding> {
    let name = &node.node_id;
    let mut found: Vec<Finding> = of_node_state(node, in_recovery).into_iter().collect();
    if node.distrusted {
        let message = format!("chunk server {name} has failed a proof of possession");
        let drain = Remedy::DrainNode.on(name).only_if(Condition::DiskFailing);
        found.push(Finding::problem("node_distrusted", message, [Remedy::TrustNode.on(name), drain]));
    }
    if node.write_stalled_ms > 0 {
        let message = format!(
            "a write to the disk of chunk server {name} has hung for {} s",
            node.write_stalled_ms / 1000
        );
        let severity =
            if node.write_stalled_ms < HUNG_AFTER_MS { Severity::Warning } else { Severity::Problem };
        found.push(Finding { severity, ..Finding::problem("node_stalled", message, failing_disk(name)) });
    } else if node.degraded {
        let message = format!("chunk server {name} is much slower than the others, or its transfers stall");
        let remedy =
            "check its network link, its MTU and its disk; it comes back by itself once the cause is gone";
        found.push(Finding::warning("node_degraded", message, remedy));
    }
    if node.absence_held {
        let message =
            format!("chunk server {name} lacked {} chunks at its last inventory", node.absent_chunks);
        let remedy = [Remedy::MountDisk.on(name), Remedy::ConfirmLoss.on(name)];
        found.push(Finding::problem("loss_unconfirmed", message, remedy));
    }
    if node.disk_state() == v1::DiskState::ReadOnly {
        let message = format!("the disk of chunk server {name} takes no writes");
        found.push(Finding::problem("disk_read_only", message, failing_disk(name)));
    }
    found.into_iter().map(|finding| finding.about(name)).collect()
}

fn of_full_nodes(status: &v1::ClusterStatusResponse) -> Vec<Finding> {
    let mut remedy = None;
    let finding = |name: &str| {
        let mut steps = remedy.get_or_insert_with(|| more_space::steps(status)).clone();
        for step in steps.iter_mut().filter(|step| **step == Remedy::AddDisk.step()) {
            *step = Remedy::AddDisk.on(name);
        }
        Finding::problem("node_full", format!("chunk server {name} is full"), steps).about(name)
    };
    more_space::full_nodes(status).map(finding).collect()
}

fn of_node_state(node: &v1::NodeInfo, in_recovery: bool) -> Option<Finding> {
    let name = &node.node_id;
    if node.waits_reason == "disk_changed" {
        let message =
            format!("chunk server {name} is not accepted: the cluster needs its former data directory");
        let steps =
            [Remedy::MountDisk, Remedy::RestartServer, Remedy::ReplaceNode].map(|remedy| remedy.on(name));
        return Some(Finding::problem("node_waits", message, steps).with_reason("disk_changed"));
    }
    if !node.waits_for.is_empty() {
        return Some(Finding::problem(
            "node_waits",
            format!("chunk server {name} is not accepted"),
            &node.waits_for,
        ));
    }
    let is_down = format!("chunk server {name} is down");
    match node.state() {
        v1::NodeState::Down if node.maintenance_until_unix_ms > 0 => {
            let message = format!(
                "{is_down}, and its maintenance ends at {}",
                text::time(node.maintenance_until_unix_ms)
            );
            Some(
                Finding::warning("node_down", message, [Remedy::StartServer.on(name)])
                    .with_reason("in_maintenance"),
            )
        }
        // Its disk may have the only copies, and an empty one in its place would give them up.
        v1::NodeState::Down if in_recovery => {
            let join = machine_of(name).map(|_| Step::manual("on a new machine, join again with this disk"));
            let later = Step::manual("it can be removed after the recovery").only_if(Condition::DiskLost);
            let steps: Vec<Step> =
                [Remedy::StartServer.on(name)].into_iter().chain(join).chain([later]).collect();
            Some(Finding::problem("node_down", is_down, steps))
        }
        v1::NodeState::Down => {
            let way_out: &[Remedy] = match machine_of(name) {
                Some(_) => &[Remedy::ShowNode, Remedy::ReplaceDisk],
                None => &[Remedy::ShowNode, Remedy::RetireNode],
            };
            let way_out = way_out.iter().map(|remedy| remedy.on(name).only_if(Condition::DiskLost));
            let steps = or_replace_machine(name, [Remedy::StartServer.on(name)].into_iter().chain(way_out));
            Some(Finding::problem("node_down", is_down, steps))
        }
        _ => None,
    }
}

/// One that was stopped in order is no problem: gateways come and go with the load.
fn of_gateway(gateway: &v1::GatewayInfo) -> Option<Finding> {
    let v1::GatewayInfo { name, address, .. } = gateway;
    match gateway.state() {
        v1::GatewayState::Down => {
            let message = format!(
                "gateway {name} at {address} has been silent since {}",
                text::time(gateway.last_seen_unix_ms)
            );
            let revoke =
                Step::manual("revoke its certificate (`dfsctl cluster certificates ls`), or wait 25 hours");
            let remedy =
                or_replace_machine(name, [Remedy::StartServer.on(name), revoke.only_if(Condition::Unwanted)]);
            Some(Finding::problem("gateway_down", message, remedy))
        }
        v1::GatewayState::Up if gateway.version.is_empty() => {
            let message =
                format!("gateway {name} at {address} runs an older release than the metadata servers");
            Some(Finding::problem(
                "gateway_outdated",
                message,
                "install the new release there, and restart it",
            ))
        }
        v1::GatewayState::Up if gateway.cut_for_memory > 0 => {
            let message = format!(
                "gateway {name} at {address} ran out of memory for uploads in the last hour, and stored {} chunks shorter than \
                 usual: such chunks are rarely deduplicated, and the shortest are not erasure-coded",
                gateway.cut_for_memory
            );
            let remedy = format!(
                "raise its setting memory_bytes above {} and restart it, or add a gateway. Under `dfsctl serve`, set the variable \
                 DFS_MEMORY_BYTES",
                text::size(gateway.memory_bytes)
            );
            Some(Finding::warning("gateway_memory_low", message, remedy))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_degraded_node_is_a_warning() {
        let found = of_node(&v1::NodeInfo { degraded: true, ..Default::default() }, false);
        assert_eq!((found.len(), found[0].code, found[0].severity), (1, "node_degraded", Severity::Warning));
    }

    #[test]
    fn a_gateway_that_names_no_version_is_outdated() {
        let gateway = v1::GatewayInfo { state: v1::GatewayState::Up.into(), ..Default::default() };
        assert_eq!(of_gateway(&gateway).unwrap().code, "gateway_outdated");
    }

    #[test]
    fn the_remedy_for_a_node_that_is_down_fits_how_it_was_set_up() {
        let down = |name: &str, maintenance_until_unix_ms| {
            let state = v1::NodeState::Down.into();
            let node =
                v1::NodeInfo { node_id: name.into(), state, maintenance_until_unix_ms, ..Default::default() };
            of_node_state(&node, false).unwrap()
        };
        let (joined, by_hand) = (down("b-disk2", 0).remedy, down("n1", 0).remedy);
        assert!(
            joined.contains("`dfsctl disk replace b-disk2`") && joined.contains("`dfsctl machine remove b`")
        );
        assert!(by_hand.contains("`dfsctl node remove n1`") && !by_hand.contains("machine"));
        assert_eq!([down("n1", 0).severity, down("n1", 5).severity], [Severity::Problem, Severity::Warning]);
        let absent = v1::NodeInfo { state: v1::NodeState::Down.into(), ..Default::default() };
        assert!(of_node_state(&absent, true).unwrap().remedy.contains("after the recovery"));
    }
}
