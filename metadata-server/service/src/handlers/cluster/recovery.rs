//! The `Recovery` service, for operators who have lost some metadata servers. The server that was called answers from
//! its own state, whether there is a leader or not.

use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

use admission::ConcurrencyLimiter;
use dfs_proto::status::{from_status, to_status};
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_proto::v1::recovery_server::{Recovery, RecoveryServer};
use dfs_proto::v1::snapshot_part::Part;
use dfs_types::ids::hex;
use dfs_types::limits::{BACKUP_PREFIX_BYTES, DEFAULT_DEADLINE_MS, MAX_ADDRESS_BYTES};
use dfs_types::{DfsError, ErrorCode, NodeId, Position};
use http::Extensions;
use metadata_core::apply::{ENTRY_FORMAT, LATEST_FEATURE_LEVEL};
use metadata_core::kv::KvRead;
use metadata_core::query;
use metadata_core::rights::Operation;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use crate::pipeline::session::cluster_row;
use crate::pipeline::{Call, Operations, auth};
use crate::raft::{PARTS_IN_FLIGHT, Recovered, StateCopy, Survey, next_part as next};
use crate::start_again::StartAgain;

/// Far more members than a Raft group has.
const MAX_REJOINING: usize = 64;

#[derive(Clone)]
pub struct RecoveryService {
    operations: Operations,
    again: StartAgain,
    /// One backup at a time: each keeps old tables on the disk.
    backups: ConcurrencyLimiter,
}

impl RecoveryService {
    pub fn server(operations: Operations, again: StartAgain) -> RecoveryServer<Self> {
        let backups = ConcurrencyLimiter::new(1, "another backup is under way here");
        RecoveryServer::new(Self { operations, again, backups })
    }

    /// The caller must be an admin according to the state of this server. `recorded::whole_call` has checked that before
    /// the request was read, but the right may have been taken away since.
    fn admit(&self, extensions: &Extensions, operation: Operation) -> Result<(), DfsError> {
        auth::require_here(&self.operations, &*Call::of(extensions)?, operation)
    }

    /// The same, and while there is a leader also according to that. Otherwise somebody whose key was revoked a moment
    /// ago could still get everything from a server that does not know it yet.
    async fn admit_to_backup(&self, extensions: &Extensions) -> Result<(), DfsError> {
        self.admit(extensions, Operation::Backup)?;
        if !self.operations.parts.consensus.leader_is_well() {
            return Ok(());
        }
        // It needs the same right as a backup. The audit log has both under one request id.
        let question = v1::ListPrincipalsRequest { limit: 1, ..Default::default() };
        match self.operations.call(&*Call::of(extensions)?, question).await {
            Err(error) if matches!(error.code, ErrorCode::Unauthenticated | ErrorCode::PermissionDenied) => {
                Err(error)
            }
            // Without a leader, this server's own state must do.
            _ => Ok(()),
        }
    }

    /// A copy of the state, and facts about it.
    async fn copy_for(&self, request: &v1::BackupRequest) -> Result<(StateCopy, v1::BackupHead), DfsError> {
        let parts = &self.operations.parts;
        let deadline = Instant::now() + Duration::from_millis(DEFAULT_DEADLINE_MS);
        let least = Position(request.min_position);
        // Making and checking the copy takes a while. A rotation of the master key can begin or end meanwhile, and then the
        // copy may need the keys of before and after.
        let unix_ms = parts.clock.unix_millis();
        let before = parts.consensus.local_view()?;
        if parts.consensus.leader_is_well() && self.operations.has_pending_rollback(&before)? {
            let why = "the metadata went back in time, and a backup of it could replace a newer one";
            let step = dfs_types::Step::new("check_cluster", &[]);
            return Err(DfsError::new(ErrorCode::FailedPrecondition, why)
                .with_reason("rollback_suspected")
                .with_remedy(": `dfsctl cluster check` shows the way out", [step]));
        }
        let mut masters = query::master_keys_needed(&before)?;
        let before = query::cluster(&before)?;
        let copy = parts.consensus.copy_state(least, deadline).await?;
        let view = parts.consensus.local_view()?;
        let cluster = cluster_row(&view)?;
        masters.extend(query::master_keys_needed(&view)?);
        let master_key_id = before.map_or(cluster.master_key_id, |before| before.master_key_id);
        masters.retain(|id| *id != master_key_id);
        masters.sort_unstable();
        masters.dedup();
        let head = v1::BackupHead {
            cluster_id: cluster.cluster_id,
            master_key_id,
            member: parts.name.clone(),
            position: copy.position.0,
            unix_ms,
            total_bytes: copy.total_bytes,
            files: query::counters(&view)?.files,
            founding_id: cluster.shared_realm_id,
            other_master_key_ids: masters,
            lineage: Some(parts.consensus.lineage()),
        };
        Ok((copy, head))
    }

    async fn restore_from(&self, mut stream: Streaming<v1::SnapshotPart>) -> Result<Recovered, DfsError> {
        let parts = &self.operations.parts;
        must_be_new(&parts.consensus.local_view()?)?;
        if !self.operations.leads() || parts.consensus.members().await.len() != 1 {
            let why = "a backup is restored into a metadata server that is the only member";
            return Err(DfsError::new(ErrorCode::FailedPrecondition, why));
        }
        let first = next(&mut stream).await.map_err(|status| from_status(&status))?;
        let Some(Part::Head(head)) = first else {
            return Err(DfsError::new(ErrorCode::InvalidArgument, "a backup begins with its head"));
        };
        check_rejoin(&head.rejoin)?;
        let (keyring, cluster) = (parts.keyring.clone(), parts.cluster);
        let now = parts.clock.unix_millis();
        let accept = move |kv: &dyn KvRead| {
            let refuse = |why: &str| Err(DfsError::new(ErrorCode::FailedPrecondition, why));
            let Some(row) = query::cluster(kv)? else { return refuse("the backup holds no cluster") };
            if row.cluster_id != cluster.as_bytes()[..] {
                return refuse(
                    "the backup is of another cluster: start the metadata servers with certificates of the old authority",
                );
            }
            if let Some(id) = query::master_keys_needed(kv)?.iter().find(|id| !keyring.has_master(id)) {
                return refuse(&format!(
                    "the master key file of this server lacks the key {}, which wrapped keys in the backup: add its \
                     line from the copy of the file that you keep with the backup (`dfsctl key ls FILE` shows the ids)",
                    hex(id)
                ));
            }
            if row.feature_level > LATEST_FEATURE_LEVEL {
                return refuse("the backup was made by a newer release: start that");
            }
            Ok(entry_from(row.feature_level, LATEST_FEATURE_LEVEL, now, true))
        };
        let received = parts.consensus.receive_backup(head.total_bytes, &mut stream).await?;
        let (consensus, again) = (parts.consensus.clone(), self.again.clone());
        to_the_end(async move {
            // Somebody may have written while the backup came.
            let restored = consensus.restore(received, accept, must_be_new, now).await?;
            again.and_add(head.rejoin);
            Ok(restored)
        })
        .await
    }

    async fn recover_as(&self, request: v1::RecoverRequest) -> Result<Recovered, DfsError> {
        let lost: BTreeSet<String> = request.lost.into_iter().collect();
        let parts = &self.operations.parts;
        let now = parts.clock.unix_millis();
        let first = first_entry(&self.operations, false)?;
        let recovered = parts.consensus.recover(&lost, first, now).await?;
        tracing::warn!(?lost, "this member goes on without the others");
        self.again.now();
        Ok(recovered)
    }
}

fn check_rejoin(members: &[v1::RejoiningMember]) -> Result<(), DfsError> {
    if members.len() > MAX_REJOINING || members.iter().any(|one| one.address.len() > MAX_ADDRESS_BYTES) {
        let why = format!(
            "a restore adds at most {MAX_REJOINING} members, each with an address of at most {MAX_ADDRESS_BYTES} bytes"
        );
        return Err(DfsError::new(ErrorCode::InvalidArgument, why));
    }
    members.iter().try_for_each(|one| NodeId::new(one.name.as_str()).map(drop))
}

/// Refuses to replace a state that has buckets.
fn must_be_new(kv: &dyn KvRead) -> Result<(), DfsError> {
    match query::counters(kv)?.buckets {
        0 => Ok(()),
        _ => Err(DfsError::new(
            ErrorCode::FailedPrecondition,
            "this cluster has buckets: a backup is restored into a new one only",
        )),
    }
}

/// Runs work that must not stop half way, even if the caller hangs up. A new group takes effect at the next start, so
/// this server must start again at once when one was made.
async fn to_the_end(
    work: impl Future<Output = Result<Recovered, DfsError>> + Send + 'static,
) -> Result<Recovered, DfsError> {
    let ended = tokio::spawn(work).await;
    ended.unwrap_or_else(|panic| Err(DfsError::new(ErrorCode::Internal, panic.to_string())))
}

/// The first entry of a new history. Its only member is this build, so it begins at the level this build knows.
fn first_entry(operations: &Operations, from_backup: bool) -> Result<v1::Entry, DfsError> {
    let row = query::cluster(&operations.parts.consensus.local_view()?)?;
    let level = row.map_or(LATEST_FEATURE_LEVEL, |row| row.feature_level);
    Ok(entry_from(level, LATEST_FEATURE_LEVEL, operations.parts.clock.unix_millis(), from_backup))
}

pub(super) fn entry_from(level: u32, least_level: u32, unix_ms: u64, from_backup: bool) -> v1::Entry {
    let raise = |level| Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level });
    let kinds =
        (level + 1..=least_level).map(raise).chain([Kind::BeginRecovery(v1::BeginRecovery { from_backup })]);
    let command = |kind| v1::Command {
        principal_id: vec![0; 16].into(),
        unix_ms,
        kind: Some(kind),
        ..Default::default()
    };
    v1::Entry { format: ENTRY_FORMAT, commands: kinds.map(command).collect() }
}

fn answer(name: &str, survey: Survey) -> v1::SurveyResponse {
    let (last_log_term, last_log_index) = survey.last.unwrap_or_default();
    let members = survey.members.into_iter().map(|member| {
        let (last_log_term, last_log_index) = member.last.unwrap_or_default();
        v1::SurveyedMember {
            name: member.name,
            address: member.address,
            answers: member.answers,
            last_log_term,
            last_log_index,
        }
    });
    v1::SurveyResponse {
        name: name.to_owned(),
        members: members.collect(),
        majority: survey.majority,
        last_log_term,
        last_log_index,
        last_change_unix_ms: survey.last_change_unix_ms,
        forks: survey.forks,
        applied_index: survey.applied,
        outlived_by: survey.outlived_by,
    }
}

#[tonic::async_trait]
impl Recovery for RecoveryService {
    async fn survey(
        &self,
        request: Request<v1::SurveyRequest>,
    ) -> Result<Response<v1::SurveyResponse>, Status> {
        let admitted = self.admit(request.extensions(), Operation::Recover);
        admitted.map_err(|error| to_status(&error))?;
        let parts = &self.operations.parts;
        Ok(Response::new(answer(&parts.name, parts.consensus.survey().await)))
    }

    async fn recover(
        &self,
        request: Request<v1::RecoverRequest>,
    ) -> Result<Response<v1::RecoverResponse>, Status> {
        let admitted = self.admit(request.extensions(), Operation::Recover);
        admitted.map_err(|error| to_status(&error))?;
        let (this, request) = (self.clone(), request.into_inner());
        let recovered = to_the_end(async move { this.recover_as(request).await }).await;
        let recovered = recovered.map_err(|error| to_status(&error))?;
        Ok(Response::new(v1::RecoverResponse {
            from_position: recovered.from.0,
            position: recovered.start.0,
        }))
    }

    async fn backup(
        &self,
        request: Request<v1::BackupRequest>,
    ) -> Result<Response<BoxStream<v1::BackupPart>>, Status> {
        let admitted = self.admit_to_backup(request.extensions()).await;
        admitted.map_err(|error| to_status(&error))?;
        let one = self.backups.try_acquire().map_err(|error| to_status(&error))?;
        let request = request.into_inner();
        let (copy, head) = self.copy_for(&request).await.map_err(|error| to_status(&error))?;
        let (parts, stream) = mpsc::channel(PARTS_IN_FLIGHT);
        let head = v1::BackupPart { part: Some(v1::backup_part::Part::Head(head)) };
        // The channel has room for it.
        drop(parts.try_send(Ok(head)));
        tokio::task::spawn_blocking(move || {
            let _one = one;
            let prefixes = request.have_prefixes.chunks_exact(BACKUP_PREFIX_BYTES);
            let present: HashSet<&[u8]> = request.have.iter().map(|hash| &hash[..]).chain(prefixes).collect();
            let have = |hash: &[u8]| present.contains(hash) || present.contains(&hash[..BACKUP_PREFIX_BYTES]);
            if let Err(error) = copy.send(have, &parts) {
                tracing::warn!(%error, "a backup ended early");
                let error = DfsError::new(ErrorCode::Io, error.to_string());
                drop(parts.try_send(Err(to_status(&error))));
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(stream))))
    }

    async fn restore(
        &self,
        request: Request<Streaming<v1::SnapshotPart>>,
    ) -> Result<Response<v1::RestoreResponse>, Status> {
        let admitted = self.admit(request.extensions(), Operation::Restore);
        admitted.map_err(|error| to_status(&error))?;
        let restored = self.restore_from(request.into_inner()).await.map_err(|error| to_status(&error))?;
        Ok(Response::new(v1::RestoreResponse { from_position: restored.from.0, position: restored.start.0 }))
    }
}
