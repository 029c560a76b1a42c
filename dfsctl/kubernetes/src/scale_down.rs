//! Takes servers out of the cluster before `replicas` falls, or refuses. No volume claim is deleted.

use dfs_client::{Client, Policy, v1};
use dfsctl_setup::node::pending_inventory;

use super::api::{apps_path, number};
use super::claims::Claim;
use super::release::Release;
use super::{Job, refusal, status_with_waiting_nodes};
use crate::{CliError, format};

/// The servers of the cluster that would lose their pods.
#[derive(PartialEq, Debug)]
struct Surplus {
    nodes: Vec<String>,
    members: Vec<String>,
}

pub(super) async fn run(job: &mut Job, client: &Client, claims: &[Claim]) -> Result<(), CliError> {
    let release = job.release.clone();
    let (mut runs, mut falls) = (true, false);
    for set in release.sets() {
        let live = job.api.get(&apps_path(&release.namespace, "statefulsets", &set.stateful_set)).await?;
        runs &= live.is_some();
        falls |= live.is_some_and(|live| number(&live, "/spec/replicas") > u64::from(set.replicas));
    }
    let left_behind = left_behind(&release, claims);
    let reused: Vec<&Claim> =
        claims.iter().filter(|claim| claim.retired && release.chunk.keeps(&claim.pod)).collect();
    if runs && (falls || !left_behind.is_empty() || !reused.is_empty()) {
        let status = status_with_waiting_nodes(client).await.map_err(|error| {
            CliError::from(error.context("the cluster must answer before the number of its servers changes"))
                .with_hint("upgrade with the former replicas until it is healthy")
        })?;
        check_reused(&release, &reused, &status)?;
        for claim in reused {
            claim.set_retired(&job.api, &release, false).await?;
        }
        if falls || !left_behind.is_empty() {
            retire(job, client, &status, &left_behind).await?;
        }
    } else {
        check_former_replicas(&left_behind, &reused)?;
    }
    for claim in claims.iter().filter(|claim| claim.retired && release.metadata.keeps(&claim.pod)) {
        claim.set_retired(&job.api, &release, false).await?;
    }
    Ok(())
}

/// Claims that get no pod, and are not known to be out of the cluster.
fn left_behind<'c>(release: &Release, claims: &'c [Claim]) -> Vec<&'c Claim> {
    let is_dropped = |claim: &Claim| release.sets().iter().any(|set| set.drops(&claim.pod));
    claims.iter().filter(|claim| claim.has_volume && !claim.retired && is_dropped(claim)).collect()
}

/// A cluster that does not run can neither drain a server nor say that one was removed, so it starts as it ended.
fn check_former_replicas(left_behind: &[&Claim], reused: &[&Claim]) -> Result<(), CliError> {
    let message = match (left_behind.last(), reused.first()) {
        (Some(claim), _) => {
            format!("the claim {} may have data, and these replicas give it no pod", claim.name)
        }
        (None, Some(claim)) => {
            format!(
                "{} was removed from the cluster, and cannot start on its claim {}",
                claim.pod, claim.name
            )
        }
        (None, None) => return Ok(()),
    };
    Err(refusal(message).with_hint(
        "run `helm upgrade` with the replicas that the cluster had last. The next upgrade can change them",
    ))
}

/// A server that only waits under a name is listed too, without a state.
pub(super) fn is_in_cluster(node: &v1::NodeInfo) -> bool {
    !matches!(node.state(), v1::NodeState::Unspecified | v1::NodeState::Removed)
}

/// A node that was removed can come back only with an empty volume.
fn check_reused(
    release: &Release,
    reused: &[&Claim],
    status: &v1::ClusterStatusResponse,
) -> Result<(), CliError> {
    let is_back =
        |claim: &Claim| status.nodes.iter().any(|node| node.node_id == claim.pod && is_in_cluster(node));
    let names: Vec<&str> =
        reused.iter().filter(|claim| !is_back(claim)).map(|claim| claim.name.as_str()).collect();
    if names.is_empty() {
        return Ok(());
    }
    let (names, namespace) = (names.join(" "), &release.namespace);
    Err(refusal(format!("the chunk servers of {names} were drained and removed, and can return only with new volumes"))
        .with_hint(format!(
            "kubectl -n {namespace} delete pvc --wait=false {names}\nDelete their pods too if they exist, and upgrade again"
        )))
}

fn surplus(
    release: &Release,
    status: &v1::ClusterStatusResponse,
    buckets: &[v1::Bucket],
) -> Result<Surplus, CliError> {
    if status.recovery.is_some() {
        return Err(refusal("a recovery is open, so any server may have the only copy of something")
            .with_hint("keep the replicas until `dfsctl cluster end-recovery`"));
    }
    let (leaving, staying): (Vec<&v1::NodeInfo>, Vec<&v1::NodeInfo>) = status
        .nodes
        .iter()
        .filter(|node| is_in_cluster(node))
        .partition(|node| release.chunk.drops(&node.node_id));
    // As after the loss of all metadata volumes. The claims would be labelled as drained.
    if leaving.is_empty() && staying.is_empty() && !status.nodes.is_empty() {
        return Err(refusal("the cluster has let none of the chunk servers in, so it cannot drain any")
            .with_hint("keep the replicas; `dfsctl node ls` says what they wait for"));
    }
    let up = staying.iter().filter(|node| node.is_alive && node.state() == v1::NodeState::Up).count();
    let width = |bucket: &v1::Bucket| match bucket.policy.and_then(|policy| policy.erasure()) {
        Some(code) => code.shards(),
        None => Policy::resolved(bucket.policy).target as usize,
    };
    if let Some(bucket) = buckets.iter().find(|bucket| !leaving.is_empty() && width(bucket) > up) {
        let (name, needed) = (&bucket.name, width(bucket));
        return Err(refusal(format!(
            "the bucket {name} needs {needed} chunk servers, and {up} that are up would be left"
        ))
        .with_hint(format!(
            "keep the replicas, or first ask for fewer copies or shards: `dfsctl bucket set {name} --help`"
        )));
    }
    let dropped = status.members.iter().filter(|member| release.metadata.drops(&member.name));
    let mut members: Vec<String> = dropped.map(|member| member.name.clone()).collect();
    members.sort();
    members.dedup();
    let votes = |pod: &String| {
        status.members.iter().any(|one| one.name == *pod && one.voter && one.counts_for_quorum())
    };
    if let Some(pod) = release.metadata.pods().find(|pod| !members.is_empty() && !votes(pod)) {
        return Err(refusal(format!(
            "{pod} would be one of the members that are left, and does not vote now"
        ))
        .with_hint("bring it back first: `dfsctl cluster members ls`"));
    }
    Ok(Surplus { nodes: leaving.iter().map(|node| node.node_id.clone()).collect(), members })
}

async fn retire(
    job: &mut Job,
    client: &Client,
    status: &v1::ClusterStatusResponse,
    claims: &[&Claim],
) -> Result<(), CliError> {
    let release = job.release.clone();
    let Surplus { nodes, members } = surplus(&release, status, &client.buckets().await?)?;
    if !nodes.is_empty() {
        drain(job, client, status, &nodes).await?;
    }
    // Before any server goes. When helm stops waiting it takes the job's rights away, and the job then ends here with nothing
    // removed. The label also keeps the job of an earlier upgrade from adding a member again.
    for claim in claims {
        claim.set_retired(&job.api, &release, true).await?;
        job.done(format!("labelled the claim {} as retired; it is kept", claim.name));
    }
    for node in &nodes {
        client.remove_node(node).await?;
        job.done(format!("drained and removed {node}"));
    }
    for member in members.iter().rev() {
        client.remove_member(member).await?;
        job.done(format!("removed the member {member}"));
    }
    Ok(())
}

/// All at once, so that no chunk moves to a node that leaves too.
async fn drain(
    job: &mut Job,
    client: &Client,
    status: &v1::ClusterStatusResponse,
    nodes: &[String],
) -> Result<(), CliError> {
    // A plan has no share for a node that is down.
    let planned = status
        .nodes
        .iter()
        .filter(|node| node.state() != v1::NodeState::Down && nodes.contains(&node.node_id));
    let planned = planned.map(|node| node.node_id.clone()).collect();
    let unplaced = client.plan_balance(Vec::new(), planned).await?.unplaced_bytes;
    let names = nodes.join(", ");
    if unplaced > 0 {
        return Err(refusal(format!("without {names}, no chunk server can take {}", format::size(unplaced)))
            .with_hint("keep the replicas, or free space first: `dfsctl node ls`"));
    }
    for node in nodes {
        client.drain_node(node).await?;
    }
    let mut least = u64::MAX;
    loop {
        let awaited = match client.status().await {
            Ok(now) => {
                let leaving = now.nodes.iter().filter(|node| nodes.contains(&node.node_id));
                let left: u64 = leaving.map(|node| node.chunks).sum();
                if left < least {
                    least = left;
                    job.made_progress();
                }
                if left > 0 {
                    format!("{left} chunks to leave {names}")
                } else {
                    let Some(inventories) = pending_inventory::awaited(&now, nodes) else { return Ok(()) };
                    inventories
                }
            }
            Err(error) => format!("the cluster: {}", error.message),
        };
        job.wait_for(awaited).await.map_err(|error| {
            error.with_hint(
                "the drain goes on: upgrade again, or end it with `dfsctl node resume NODE` for each node",
            )
        })?;
    }
}

#[cfg(test)]
mod tests {
    use super::super::release::tests::release;
    use super::*;

    fn cluster(members: u32, nodes: u32) -> v1::ClusterStatusResponse {
        let all = release(members, nodes);
        let member = |name| v1::Member { name, voter: true, reachable: true, ..Default::default() };
        let state = v1::NodeState::Up.into();
        let node = |node_id| v1::NodeInfo { node_id, state, is_alive: true, ..Default::default() };
        v1::ClusterStatusResponse {
            members: all.metadata.pods().map(member).collect(),
            nodes: all.chunk.pods().map(node).collect(),
            ..Default::default()
        }
    }

    fn claim(pod: &str, has_volume: bool, retired: bool) -> Claim {
        Claim { name: format!("data-{pod}"), pod: pod.into(), has_volume, retired }
    }

    #[test]
    fn only_servers_that_lose_their_pods_leave() {
        let mut status = cluster(5, 4);
        status.nodes.push(v1::NodeInfo { node_id: "outside".into(), ..status.nodes[0].clone() });
        status.nodes.push(v1::NodeInfo { node_id: "chunk-9".into(), ..Default::default() });
        let members = vec!["metadata-3".to_owned(), "metadata-4".to_owned()];
        let found = surplus(&release(3, 3), &status, &[v1::Bucket::default()]).unwrap();
        assert_eq!(found, Surplus { nodes: vec!["chunk-3".into()], members });
    }

    #[test]
    fn what_is_left_must_be_enough() {
        let refused = |status: &v1::ClusterStatusResponse, nodes: u32, policy: Option<v1::Policy>| {
            surplus(&release(3, nodes), status, &[v1::Bucket { policy, ..Default::default() }])
                .unwrap_err()
                .message
        };
        assert!(refused(&cluster(3, 3), 2, None).contains("needs 3"));
        assert!(
            refused(&cluster(3, 6), 5, Some(v1::Policy::coded("4+2".parse().unwrap()))).contains("needs 6")
        );
        let mut status = cluster(5, 4);
        status.members[1].reachable = false;
        assert!(refused(&status, 4, None).starts_with("metadata-1"));
        status.nodes[0].is_alive = false;
        assert!(refused(&status, 3, None).contains("2 that are up"));
        status.recovery = Some(v1::OpenRecovery::default());
        assert!(refused(&status, 4, None).contains("recovery"));
    }

    #[test]
    fn a_claim_with_data_is_never_left_without_a_pod() {
        let claims = [
            claim("chunk-2", true, false),
            claim("chunk-3", true, false),
            claim("chunk-4", true, true),
            claim("chunk-5", false, false),
            claim("metadata-3", true, false),
        ];
        assert_eq!(left_behind(&release(3, 3), &claims), [&claims[1], &claims[4]]);
    }

    #[test]
    fn a_cluster_that_does_not_run_starts_with_its_former_replicas() {
        check_former_replicas(&[], &[]).unwrap();
        let (with_data, retired) = (claim("chunk-3", true, false), claim("chunk-3", true, true));
        assert!(check_former_replicas(&[&with_data], &[]).unwrap_err().message.contains("may have data"));
        assert!(check_former_replicas(&[], &[&retired]).unwrap_err().message.contains("was removed"));
    }

    #[test]
    fn an_empty_cluster_in_front_of_old_volumes_retires_none() {
        let mut status = cluster(3, 4);
        status.nodes.iter_mut().for_each(|node| node.set_state(v1::NodeState::Unspecified));
        assert!(
            surplus(&release(3, 3), &status, &[]).unwrap_err().message.contains("none of the chunk servers")
        );
    }

    #[test]
    fn the_claim_of_a_node_of_the_cluster_is_never_named_for_deletion() {
        let retired = claim("chunk-3", true, true);
        let error = check_reused(&release(3, 4), &[&retired], &cluster(3, 3)).unwrap_err();
        assert!(error.hint.unwrap().contains("data-chunk-3"));
        check_reused(&release(3, 4), &[&retired], &cluster(3, 4)).unwrap();
    }
}
