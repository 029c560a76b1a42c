//! Whether the cluster goes on serving while some of its servers are stopped. It works with what release 0.9 has in its status,
//! because a rolling upgrade asks servers of that release. In doubt the answer is no.

use std::collections::BTreeSet;

use dfs_proto::v1;

use crate::maintenance::maintenances;
use crate::{Finding, Remedy, Setup, Step, text};

/// A voter whose log is shorter than the leader's by so many entries would hold up commits.
const MAX_LAG: u64 = 10_000;
/// Copies that a put needs under the default policy.
const DEFAULT_MIN_ACK: usize = 2;

/// Why `servers` must not be stopped now; empty if they may. A server that is down, or that the status lacks, serves nothing.
/// Neither does one whose disk hangs, or one of another maintenance, which may be stopped at any time.
pub fn ok_to_stop(status: &v1::ClusterStatusResponse, servers: &[String]) -> Vec<Finding> {
    let mut found = Stop { status, servers, away: &[] }.objections();
    let mut others = maintenances(status);
    // A machine may restart its own servers one by one.
    others.retain(|other| !servers.iter().all(|server| other.servers.contains(server)));
    others.iter_mut().for_each(|other| other.servers.retain(|server| !servers.contains(server)));
    others.retain(|other| !other.servers.is_empty());
    let away: Vec<String> = others.iter().flat_map(|other| other.servers.clone()).collect();
    let names: Vec<&str> = others.iter().map(|other| other.name.as_str()).collect();
    for finding in (Stop { status, servers, away: &away }).objections() {
        if found.iter().all(|known| known.code != finding.code) {
            let message =
                format!("{}, because of the maintenance of {}", finding.message, text::names(&names));
            let steps: Vec<Step> = others.iter().map(|other| other.ending()).collect();
            found.push(Finding::problem(finding.code, message, steps).with_reason("other_maintenance"));
        }
    }
    let setup = Setup::of(status);
    found.into_iter().map(|finding| Finding { remedy: setup.word(&finding.steps), ..finding }).collect()
}

/// What a yes leaves open, with a leader of release 0.10 or older. A no in its place would forbid the upgrade.
pub fn unchecked(status: &v1::ClusterStatusResponse) -> Option<&'static str> {
    status.highest_min_ack.is_none().then_some(
        "the leader runs an older release, so these are not checked: chunks that changed since its last count, buckets whose \
         puts need more than two chunk servers, and disks that hang",
    )
}

struct Stop<'a> {
    status: &'a v1::ClusterStatusResponse,
    servers: &'a [String],
    /// Not relied on, although they may run.
    away: &'a [String],
}

impl Stop<'_> {
    fn objections(&self) -> Vec<Finding> {
        let mut found = Vec::from_iter(self.quorum());
        if self.alive().any(|node| self.servers.contains(&node.node_id)) {
            found.extend(self.starting());
            found.extend(crate::copies::rising(self.status));
            found.extend(self.reads());
            found.extend(self.writes());
        }
        found.extend(self.gateways());
        found
    }

    fn alive(&self) -> impl Iterator<Item = &v1::NodeInfo> {
        self.status.nodes.iter().filter(|node| node.is_alive)
    }

    fn stays(&self, name: &String) -> bool {
        !self.servers.contains(name) && !self.away.contains(name)
    }

    fn quorum(&self) -> Option<Finding> {
        let voters: Vec<&v1::Member> = self.status.members.iter().filter(|member| member.voter).collect();
        if !voters.iter().any(|member| member.reachable && self.servers.contains(&member.name)) {
            return None;
        }
        let newest = voters.iter().map(|member| member.applied_index).max().unwrap_or(0);
        let is_ready = |member: &&v1::Member| {
            member.counts_for_quorum()
                && (member.applied_index == 0 || newest - member.applied_index <= MAX_LAG)
        };
        let (left, unready): (Vec<_>, Vec<_>) =
            voters.iter().copied().filter(|member| self.stays(&member.name)).partition(is_ready);
        if 2 * left.len() > voters.len() {
            return None;
        }
        let mend = |member: &v1::Member| match &member.name {
            name if member.write_stalled_ms > 0 => Remedy::RepairDisk.on(name),
            name if member.waits_to_be_added => Remedy::AddMember.on(name),
            name if !member.reachable => Remedy::StartServer.on(name),
            name => Remedy::Wait
                .on(name)
                .worded(format!("wait until `dfsctl cluster members ls` shows {name} caught up")),
        };
        let steps = match (voters.len(), unready.is_empty()) {
            (..3, _) => {
                vec![Step::manual("add metadata servers until there are three, or accept the outage")]
            }
            (_, true) => vec![Step::manual("stop fewer at a time")],
            (_, false) => unready.into_iter().map(mend).collect(),
        };
        let message =
            format!("{} of {} metadata servers would be left, which is no quorum", left.len(), voters.len());
        Some(Finding::problem("stop_loses_quorum", message, steps))
    }

    /// A node that opens its store counts as alive, and so does one that a new leader has not heard yet. Neither has a free space.
    fn starting(&self) -> Option<Finding> {
        let unready: Vec<_> =
            self.alive().filter(|node| self.stays(&node.node_id) && node.free.is_none()).collect();
        (!unready.is_empty()).then(|| {
            let message = format!(
                "the leader has not heard yet that these nodes serve their chunks: {}",
                names(&unready)
            );
            not_known(&message, "ask again in a few seconds").with_reason("nodes_starting")
        })
    }

    fn reads(&self) -> Option<Finding> {
        let status = self.status;
        let is_lost = |node: &&v1::NodeInfo| !self.stays(&node.node_id) || node.write_stalled_ms > 0;
        let holders: Vec<_> = self.alive().filter(|node| node.chunks > 0).filter(is_lost).collect();
        if !holders.iter().any(|node| self.servers.contains(&node.node_id))
            || status.chunks <= status.trash_chunks
        {
            return None;
        }
        let Some(may_fail) = &status.fault_tolerance else {
            let message = "the leader has not counted yet how many failures the chunks survive";
            return Some(
                not_known(message, "ask again when `dfsctl cluster status` shows it")
                    .with_reason("not_counted"),
            );
        };
        let zones: BTreeSet<&str> = holders.iter().map(|node| node.zone.as_str()).collect();
        let is_survived = holders.len() <= may_fail.nodes.unwrap_or(may_fail.disks) as usize
            || domains(&holders) <= may_fail.machines as usize
            || zones.len() <= may_fail.zones as usize;
        if is_survived {
            return self.unsure_count(may_fail, domains(&holders));
        }
        let mut steps = self.mending();
        steps.push(if status.deficits > 0 || !steps.is_empty() {
            Remedy::Wait.step().worded("wait for repair: `dfsctl cluster status`")
        } else {
            Step::manual(
                "stop fewer at a time, or keep more copies in more failure domains: `dfsctl bucket ls -l`",
            )
        });
        if may_fail.age_ms > 0 {
            steps.push(
                Remedy::Wait
                    .step()
                    .worded("new copies may count only after the leader's next pass over all chunks"),
            );
        }
        let message = format!("some chunks may be unreadable without {}", names(&holders));
        Some(Finding::problem("stop_loses_chunks", message, steps))
    }

    /// Why a count that allows the stop may not hold. Every code survives one failure domain, so a conversion holds up no rolling
    /// restart: a busy cluster may always have one.
    fn unsure_count(&self, may_fail: &v1::FaultTolerance, domains: usize) -> Option<Finding> {
        let status = self.status;
        if status
            .recovery_progress
            .as_ref()
            .is_some_and(|nodes| nodes.listening || !nodes.counting.is_empty())
        {
            let message = "a recovery is open, and not every chunk server has said yet which copies it has";
            Some(not_known(message, "ask again in a minute").with_reason("not_counted"))
        } else if domains <= 1 {
            None
        } else if status.chunks_to_recode > 0 {
            let message = "chunks wait for a conversion, and may survive fewer failures afterwards";
            let remedy =
                "stop one machine at a time, or ask again when `dfsctl cluster status` shows no conversion";
            Some(not_known(message, remedy).with_reason("conversion_running"))
        } else if may_fail.age_ms > 0 && unchecked(status).is_some() {
            let message =
                "the leader runs an older release, whose count leaves out the chunks that have changed since";
            Some(
                Finding::problem("stop_not_known", message, "stop one machine at a time")
                    .with_reason("count_outdated"),
            )
        } else {
            None
        }
    }

    /// A put that cannot place a stripe writes replicas, so `min_ack` decides for erasure codes too.
    fn writes(&self) -> Option<Finding> {
        let up: Vec<_> = self.alive().filter(|node| node.state() == v1::NodeState::Up).collect();
        if !writable(&up).iter().any(|node| self.servers.contains(&node.node_id)) {
            return None;
        }
        let all = self.status.nodes.len();
        let needed = match self.status.highest_min_ack {
            None | Some(0) => DEFAULT_MIN_ACK.min(all),
            Some(min_ack) => min_ack as usize,
        };
        // A commit demands a copy in a domain that is up, also if its disks take none.
        let are_spread = |up: &[&v1::NodeInfo]| domains(&writable(up)) >= needed.min(domains(up));
        let staying: Vec<_> = up.iter().copied().filter(|node| self.stays(&node.node_id)).collect();
        let left = writable(&staying);
        let message = if left.len() < needed {
            format!("{} of {all} chunk servers would take new chunks, and a put needs {needed}", left.len())
        } else if are_spread(&up) && !are_spread(&staying) {
            format!(
                "only {} would take new chunks, which are in too few failure domains for a put",
                names(&left)
            )
        } else {
            return None;
        };
        let mut steps = self.mending();
        if steps.is_empty() {
            steps.push(Step::manual(
                "stop fewer at a time, or add a chunk server: `dfsctl node ls`, `dfsctl bucket ls -l`",
            ));
        }
        Some(Finding::problem("stop_blocks_writes", message, steps))
    }

    /// For the chunk servers that should serve meanwhile, and do not.
    fn mending(&self) -> Vec<Step> {
        let step = |remedy: Remedy, applies: fn(&v1::NodeInfo) -> bool| {
            let nodes = self.status.nodes.iter().filter(|node| self.stays(&node.node_id) && applies(node));
            Some(remedy.on_all(nodes.map(|node| &node.node_id))).filter(|step| !step.targets.is_empty())
        };
        let start = step(Remedy::StartServer, |node| !node.is_alive);
        start.into_iter().chain(step(Remedy::RepairDisk, |node| node.write_stalled_ms > 0)).collect()
    }

    /// Replicas may share a name. Each mention of it stops one of them.
    fn gateways(&self) -> Option<Finding> {
        let up = self.status.gateways.iter().filter(|gateway| gateway.state() == v1::GatewayState::Up);
        let up: Vec<&String> = up.map(|gateway| &gateway.name).collect();
        let [stopping, away] =
            [self.servers, self.away].map(|names| names.iter().filter(|name| up.contains(name)).count());
        (stopping > 0 && stopping + away >= up.len()).then(|| {
            let message = "no gateway would be left for S3, share links and the console";
            Finding::problem("stop_last_gateway", message, "start another gateway, or accept the outage")
        })
    }
}

fn not_known(message: &str, remedy: &str) -> Finding {
    Finding::problem("stop_not_known", message, [Remedy::Wait.step().worded(remedy)])
}

fn names(nodes: &[&v1::NodeInfo]) -> String {
    nodes.iter().map(|node| node.node_id.as_str()).collect::<Vec<_>>().join(", ")
}

fn domains(nodes: &[&v1::NodeInfo]) -> usize {
    nodes.iter().map(|node| &node.domain).collect::<BTreeSet<_>>().len()
}

fn writable<'n>(up: &[&'n v1::NodeInfo]) -> Vec<&'n v1::NodeInfo> {
    let is_stuck =
        |node: &v1::NodeInfo| matches!(node.disk_state(), v1::DiskState::Full | v1::DiskState::ReadOnly);
    up.iter()
        .copied()
        .filter(|node| !is_stuck(node) && !node.distrusted && node.write_stalled_ms == 0)
        .collect()
}

#[cfg(test)]
mod tests;
