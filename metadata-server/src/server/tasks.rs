//! What a server does beside serving: it says whether it is ready, follows the master keys, and goes down in order.

use std::time::Duration;

use dfs_types::{DfsError, ErrorCode};
use server_kit::{Health, Next, Shutdown, Work};
use tokio::task::JoinError;

use super::CLUSTER;
use crate::pipeline::Operations;
use crate::raft::Consensus;

/// How often the server checks whether it is ready, and whether it still is. A change of the state makes it check too.
const WHILE_NOT_READY: Duration = Duration::from_millis(100);
const WHILE_READY: Duration = Duration::from_millis(500);
/// How often the master key file is read again.
const REREAD_INTERVAL: Duration = Duration::from_secs(1);
/// The reason of a member that other members of its cluster have left behind.
const OUTLIVED: &str = "member_outlived";
// Callers without a credential can read these, so they say nothing about what is stored.
const LACKS_KEY: &str = "the master key file lacks a key that this server's state needs. If the key was replaced while the \
                         server was away, the newer state comes from the other members: it waits for that";
const UNREADABLE: &str = "this server cannot read its own state, and its log says why. While most of the other metadata \
                          servers are up, it gives its data up and then says which command brings it back. If it is the \
                          only one, restore a backup";

/// When the end is asked for: hands the lead over, then lets the server go down.
pub(super) async fn leave(
    asked: Shutdown,
    shutdown: Shutdown,
    consensus: Consensus,
    health: Health,
) -> Result<(), DfsError> {
    tokio::select! {
        () = asked.wait() => {}
        () = shutdown.wait() => return Ok(()),
    }
    health.draining();
    if !consensus.hand_off().await {
        tracing::warn!("the lead was not handed over: the other members elect a leader");
    }
    shutdown.trigger();
    Ok(())
}

pub(super) async fn stopping(shutdown: Shutdown, health: Health) {
    shutdown.wait().await;
    health.draining();
}

/// Keeps saying whether this server is ready for requests, and takes over what the state says about keys and
/// certificates. Ends with an error if it lacks a master key that the cluster needs, because then keys could not be
/// unwrapped. If the state cannot be read, nobody knows that, and the server stays (`metadata-raft/src/own_state.rs`).
pub(super) async fn watch_readiness(
    operations: Operations,
    health: Health,
    shutdown: Shutdown,
) -> Result<(), DfsError> {
    let mut was_readable = true;
    let mut changes = operations.parts.consensus.watch_changes();
    loop {
        let followed = operations.follow_own_master_key();
        if let Err(error) = &followed
            && was_readable
        {
            tracing::error!(%error, "this server cannot read its own state");
        }
        was_readable = followed.is_ok();
        let there_is_a_cluster = match followed {
            Ok(Ok(there_is_one)) => Ok(there_is_one),
            Ok(Err(_)) if operations.may_be_from_before_a_rotation().await => Err(LACKS_KEY),
            Ok(Err(error)) => return Err(error),
            Err(_) => Err(UNREADABLE),
        };
        operations.follow_revoked_certificates();
        operations.note_own_certificate();
        let is_caught_up = operations.parts.consensus.is_caught_up();
        let mut pause = WHILE_NOT_READY;
        let apart = operations.parts.consensus.ensure_not_apart().err();
        let there_is_a_cluster =
            apart.as_ref().map_or(there_is_a_cluster, |apart| Err(apart.message.as_str()));
        match (there_is_a_cluster, operations.parts.consensus.leader_is_well()) {
            (Err(why), _) if apart.as_ref().is_some_and(|apart| apart.reason() == OUTLIVED) => {
                health.not_ready_because(CLUSTER, OUTLIVED, why.to_owned());
            }
            (Err(why), _) => health.not_ready(CLUSTER, why.to_owned()),
            _ if operations.parts.consensus.is_stalled() => {
                health.not_ready(CLUSTER, "writes to its disk hang");
            }
            (Ok(true), true) if is_caught_up => {
                health.ready(CLUSTER);
                pause = WHILE_READY;
            }
            (Ok(true), true) => health.not_ready(CLUSTER, "catching up with the leader"),
            (Ok(true), false) => match operations.parts.consensus.way_back() {
                Some(command) => {
                    health
                        .not_ready(CLUSTER, format!("taken out of the cluster: `{command}` brings it back"));
                }
                None => health.not_ready(CLUSTER, "no leader"),
            },
            (Ok(false), _) => match operations.parts.consensus.awaited_command() {
                Some(command) => {
                    health.not_ready_because(CLUSTER, "member_waits", format!("waits for `{command}`"))
                }
                None => health.not_ready_because(CLUSTER, "no_cluster_yet", "waiting for a cluster"),
            },
        }
        tokio::select! {
            () = shutdown.wait() => return Ok(()),
            () = changes.wait(pause) => {}
        }
    }
}

/// Reads the master key file again and again, so that a new generation needs no restart.
pub(super) struct MasterKeyReload(pub Operations);

impl Work for MasterKeyReload {
    async fn step(&mut self) -> Result<Next, DfsError> {
        let operations = self.0.clone();
        let read = tokio::task::spawn_blocking(move || operations.reread_master_keys()).await;
        if let Err(Ok(panic)) = read.map_err(JoinError::try_into_panic) {
            std::panic::resume_unwind(panic);
        }
        Ok(Next::After(REREAD_INTERVAL))
    }
}

/// Ends the server when consensus has ended.
pub(super) async fn watch_consensus(
    consensus: Consensus,
    health: Health,
    shutdown: Shutdown,
) -> Result<(), DfsError> {
    let ended = async {
        let reason = consensus.stopped().await;
        consensus.serve_reads_while_read_only().await;
        reason
    };
    tokio::select! {
        () = shutdown.wait() => Ok(()),
        reason = ended => {
            health.failed("consensus stopped");
            Err(DfsError::new(ErrorCode::Io, format!("consensus stopped: {reason}")))
        }
    }
}
