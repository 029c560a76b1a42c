//! An operator who runs `cluster check`, and takes the steps of every remedy literally. So a cluster that waits for something
//! without naming it does not become whole, and advice that loses data fails the run.
//!
//! Beside the status, the operator knows only the hardware: which machines and disks no longer exist. The metadata and the
//! content of disks are out of reach.

use cluster_health::{Condition, Remedy};
use dfs_proto::v1;
use dfs_types::DfsError;

use crate::faults::MAX_NODES;
use crate::world::{World, sleep_ms};
use crate::{admin, heartbeats};

/// Between two looks once the faults have ended.
const ATTENTIVE_MS: u64 = 4_000;

pub async fn attend(world: World) {
    let mut seen = Vec::new();
    loop {
        sleep_ms(world.with(|state| if state.is_stormy { state.profile.operator_ms } else { ATTENTIVE_MS }))
            .await;
        let Ok(status) = world.status() else { continue };
        let findings = status.health.clone().unwrap_or_default().findings;
        for finding in &findings {
            if !seen.contains(finding) {
                world.with(|state| state.announce(format!("CHECK {}: {}", finding.code, finding.message)));
            }
            let mut steps = finding.steps.iter().filter(|step| applies(&world, &status, step));
            if let Err(error) = steps.try_for_each(|step| take(&world, &status, step)) {
                let text = format!("the remedy of {} is refused: {}", finding.code, error.message);
                world.with(|state| state.note(0, text));
            }
        }
        seen = findings;
    }
}

/// No loss of data is ever accepted.
fn applies(world: &World, status: &v1::ClusterStatusResponse, step: &v1::RemedyStep) -> bool {
    let is_lost = |listed: &v1::NodeInfo| {
        world.with(|state| {
            let node = &state.nodes[state.node_named(&listed.node_id)];
            node.is_gone || node.incarnation.0[..] != listed.incarnation[..]
        })
    };
    let mut targets = status.nodes.iter().filter(|node| step.targets.contains(&node.node_id));
    match Condition::from_word(&step.condition) {
        Some(Condition::DiskLost) => targets.all(is_lost),
        Some(Condition::RightDisk) => !targets.any(is_lost),
        Some(Condition::DiskFailing) => world.with(|state| state.random.percent(20)),
        Some(Condition::NothingNewer) => true,
        _ => step.condition.is_empty(),
    }
}

fn take(world: &World, status: &v1::ClusterStatusResponse, step: &v1::RemedyStep) -> Result<(), DfsError> {
    let each = |call: fn(&World, &str) -> Result<(), DfsError>| {
        step.targets.iter().try_for_each(|name| call(world, name))
    };
    let Some(remedy) = Remedy::from_word(&step.action) else { return Ok(()) };
    match remedy {
        Remedy::DrainNode => each(admin::drain),
        Remedy::ResumeNode => each(admin::resume),
        Remedy::RemoveNode => each(admin::remove),
        Remedy::RetireNode => each(admin::drain).and_then(|()| each(admin::remove)),
        Remedy::ReplaceNode => each(admin::replace),
        Remedy::ConfirmLoss => each(admin::confirm_loss),
        Remedy::TrustNode => each(admin::trust),
        Remedy::EndRecovery => admin::end_recovery(world, status.recovery.map_or(0, |open| open.position)),
        Remedy::AddDisk => {
            add_node(world, status);
            Ok(())
        }
        // Work on servers and disks takes as long as their fault lasts (`faults.rs`), and a lost machine gets no new disk.
        // The other steps only show something, or are about members, backups and the maintenance.
        _ => Ok(()),
    }
}

/// One at a time, and while faults ask for ever more, only a few.
fn add_node(world: &World, status: &v1::ClusterStatusResponse) {
    let may_add = world.with(|state| {
        let is_shown = |name: &str| status.nodes.iter().any(|node| node.node_id == name);
        state.nodes.iter().all(|node| node.is_gone || is_shown(node.name.as_str()))
            && state.nodes.len() < if state.is_stormy { MAX_NODES } else { 2 * MAX_NODES }
    });
    if may_add {
        heartbeats::join(world, None);
    }
}
