//! The side of the member that needs a snapshot: it pulls the files that it lacks into its staging area.
//!
//! The work lasts as long as the leader's call, on one thread that may block. The next call resumes it.

use std::cell::Cell;
use std::io;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use dfs_proto::v1;
use dfs_proto::v1::raft_client::RaftClient;
use dfs_types::limits::MAX_STATE_FILES;
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::must_fit;
use crate::network::peers::Peers;
use crate::network::service::Local;
use crate::network::state_files::{STALL, check_name};
use crate::space::Space;
use crate::storage::files;
use crate::storage::snapshot::{SnapshotHandle, Transfer};
use crate::storage::staging::Staging;
use crate::storage::state_store::StateStore;
use crate::types::SnapshotMeta;

/// A source that fails is waited for as long as beginning again would cost, within these bounds.
const MIN_PATIENCE: Duration = Duration::from_secs(10);
const MAX_PATIENCE: Duration = Duration::from_secs(300);

/// Why a fetch ended early.
enum FetchError {
    /// The source may answer later.
    Interrupted(String),
    /// The source does not have the export, or it is not what was offered.
    Unusable(String),
    /// The cause is on this member, or the leader has hung up.
    Local(Status),
}

impl From<io::Error> for FetchError {
    fn from(error: io::Error) -> Self {
        Self::Local(Status::internal(format!("cannot stage the snapshot: {error}")))
    }
}

/// Fetches the offered snapshot, or without an offer resumes the one that was begun. None: there is none to resume.
pub async fn fetch(
    local: &Local,
    request: v1::FetchSnapshotRequest,
) -> Result<Option<(SnapshotMeta, SnapshotHandle)>, Status> {
    let cancelled = CancellationToken::new();
    let _until_the_call_ends = cancelled.clone().drop_guard();
    let fetcher = Fetcher {
        state: Arc::clone(&local.state),
        space: Arc::clone(&local.space),
        peers: local.greeter.peers.clone(),
        raft_id: local.raft_id,
        runtime: Handle::current(),
        cancelled,
        advanced: Cell::new(false),
    };
    let fetched = tokio::task::spawn_blocking(move || fetcher.run(request)).await;
    fetched.map_err(|panic| Status::internal(panic.to_string()))?
}

struct Fetcher {
    state: Arc<StateStore>,
    space: Arc<Space>,
    peers: Peers,
    raft_id: u64,
    runtime: Handle,
    cancelled: CancellationToken,
    /// The source has sent content, or is verifying. One that only lists its files counts as failing.
    advanced: Cell<bool>,
}

/// An export, and a connection to its owner that no other call shares.
struct Source {
    client: RaftClient<Channel>,
    export: Option<v1::SnapshotExport>,
}

impl Fetcher {
    fn run(
        &self,
        request: v1::FetchSnapshotRequest,
    ) -> Result<Option<(SnapshotMeta, SnapshotHandle)>, Status> {
        let mut staging = self.state.staging.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(offer) = request.offer {
            staging
                .begin(offer)
                .map_err(|error| Status::internal(format!("cannot stage the snapshot: {error}")))?;
        }
        let Some(offer) = staging.resumable(request.min_index) else { return Ok(None) };
        let began = Instant::now();
        let fetched = self.fetch(&mut staging, &offer);
        if self.advanced.get() {
            staging.failing_since = None;
            staging.invested += began.elapsed();
        }
        let why = match fetched {
            Ok(snapshot) => return Ok(Some(snapshot)),
            Err(FetchError::Local(status)) => return Err(status),
            Err(FetchError::Unusable(why)) => {
                staging.abandon();
                why
            }
            Err(FetchError::Interrupted(why)) => {
                let patience = staging.invested.clamp(MIN_PATIENCE, MAX_PATIENCE);
                if staging.failing_since.get_or_insert_with(Instant::now).elapsed() > patience {
                    staging.abandon();
                }
                why
            }
        };
        Err(Status::unavailable(format!("fetching the snapshot from {}: {why}", offer.source_name)))
    }

    fn fetch(
        &self,
        staging: &mut Staging,
        offer: &v1::SnapshotOffer,
    ) -> Result<(SnapshotMeta, SnapshotHandle), FetchError> {
        let transfer = self.state.arriving.begin(offer.total_bytes);
        let own = self.state.path();
        // At least so much is missing. This comes before the source reads its whole state for us.
        let at_hand = staging.bytes()? + files::list_if_present(&own)?.1;
        self.must_fit(offer.total_bytes.saturating_sub(at_hand))?;

        let client = self.peers.dedicated_client(&offer.source_name, &offer.source_address);
        let export = v1::SnapshotExport {
            source_raft_id: offer.source_raft_id,
            reader_raft_id: self.raft_id,
            index: offer.index,
        };
        let client = client.map_err(|error| FetchError::Unusable(error.to_string()))?;
        let mut source = Source { client, export: Some(export) };
        let manifest = self.manifest(&mut source, offer, &transfer)?;
        staging.retain(&manifest)?;
        let mut missing = offer.total_bytes;
        for file in &manifest {
            self.ensure_wanted()?;
            staging.adopt(file, &own)?;
            let present = staging.present_bytes(file);
            transfer.add(present);
            missing -= present;
        }
        self.must_fit(missing)?;
        tracing::info!(
            source = offer.source_name,
            index = offer.index,
            total_bytes = offer.total_bytes,
            missing_bytes = missing,
            "fetching a snapshot"
        );
        for file in manifest.iter().filter(|file| !staging.has(file)) {
            self.fetch_file(&mut source, staging, file, &transfer)?;
        }
        let handle = self.state.incoming()?;
        staging.assemble(&manifest, handle.path())?;
        match self.state.inspect(handle.path()) {
            Ok((last_log_id, last_membership)) if last_log_id.is_some_and(|id| id.index == offer.index) => {
                Ok((SnapshotMeta { last_log_id, last_membership }, handle))
            }
            other => {
                // A staged file may be the cause, and would be again.
                staging.clear_up_to(u64::MAX)?;
                let why =
                    other.map_or_else(|error| error.to_string(), |_| "it is not what was offered".into());
                Err(FetchError::Unusable(why))
            }
        }
    }

    fn manifest(
        &self,
        source: &mut Source,
        offer: &v1::SnapshotOffer,
        transfer: &Transfer<'_>,
    ) -> Result<Vec<v1::SnapshotFile>, FetchError> {
        let mut manifest: Vec<v1::SnapshotFile> = Vec::new();
        loop {
            let after = manifest.last().map_or_else(String::new, |file| file.name.clone());
            let request = v1::ListSnapshotRequest { export: source.export, after };
            let page = self.wait(source.client.list_snapshot(request))?.into_inner();
            transfer.verified(page.verified_rows);
            self.advanced.set(self.advanced.get() || page.files.is_empty());
            manifest.extend(page.files);
            if !page.more || manifest.len() > MAX_STATE_FILES {
                break;
            }
        }
        let total = manifest.iter().try_fold(0u64, |sum, file| sum.checked_add(file.length));
        let is_sound =
            |file: &v1::SnapshotFile| check_name(&file.name).is_ok() && file.blake3.len() == blake3::OUT_LEN;
        if manifest.len() > MAX_STATE_FILES
            || total != Some(offer.total_bytes)
            || !manifest.iter().all(is_sound)
        {
            return Err(FetchError::Unusable("its list of files is not what was offered".into()));
        }
        Ok(manifest)
    }

    fn fetch_file(
        &self,
        source: &mut Source,
        staging: &Staging,
        file: &v1::SnapshotFile,
        transfer: &Transfer<'_>,
    ) -> Result<(), FetchError> {
        let mut writer = staging.append(file)?;
        // Others write to this disk too.
        self.must_fit(file.length - writer.offset())?;
        let request = v1::ReadSnapshotRequest {
            export: source.export,
            name: file.name.clone(),
            offset: writer.offset(),
        };
        let mut pieces = self.wait(source.client.read_snapshot(request))?.into_inner();
        while let Some(piece) = self.wait(pieces.message())? {
            writer.write(&piece.data)?;
            self.advanced.set(true);
            transfer.add(piece.data.len() as u64);
        }
        Ok(writer.finish()?)
    }

    fn must_fit(&self, bytes: u64) -> Result<(), FetchError> {
        self.space.look()?;
        must_fit(bytes, self.space.room()).map_err(|why| FetchError::Local(Status::resource_exhausted(why)))
    }

    fn ensure_wanted(&self) -> Result<(), FetchError> {
        if self.cancelled.is_cancelled() { Err(hung_up()) } else { Ok(()) }
    }

    /// Waits for the source.
    fn wait<T>(&self, call: impl Future<Output = Result<T, Status>>) -> Result<T, FetchError> {
        self.runtime.block_on(async {
            tokio::select! {
                biased;
                () = self.cancelled.cancelled() => Err(hung_up()),
                answer = timeout(STALL, call) => match answer {
                    Ok(Ok(answer)) => Ok(answer),
                    Ok(Err(status)) if matches!(status.code(), Code::NotFound | Code::FailedPrecondition) => {
                        Err(FetchError::Unusable(status.message().to_owned()))
                    }
                    Ok(Err(status)) => Err(FetchError::Interrupted(status.message().to_owned())),
                    Err(_) => Err(FetchError::Interrupted("it stands still".into())),
                },
            }
        })
    }
}

fn hung_up() -> FetchError {
    FetchError::Local(Status::cancelled("the leader has hung up"))
}
