//! The chunk-server program: settings, certificates, the store, and the server.

use std::process::ExitCode;
use std::sync::Arc;

use admission::pages::{discard, release_periodically, use_huge_pages, use_small_pages};
use chunk_format::buffers::{self, PageAdvice};
use dfs_types::limits::DEFAULT_RESERVE_BYTES;
use dfs_types::{DfsError, ErrorCode, OsEntropy};
use server_kit::{PinnedDir, ProgramSignals, systemd};

use crate::node::identity::Identity;
use crate::server::{ChunkServer, OpenStore, Opened};
use crate::settings::Settings;
use crate::sizing::Sizing;
use crate::store::flat::{FlatSettings, FlatStore};
use crate::store::segment::{SegmentStore, Settings as StoreSettings};
use crate::store::{StoreError, StoreKind};

/// The buffer pool, for chunks that are encoded and their parity. These count in the memory for erasure coding.
const POOLED_BYTES: u64 = 48 << 20;
/// What each malloc arena keeps of the memory that is freed.
const KEPT_MIB: u8 = 16;

/// Does what the command line says.
pub fn run() -> ExitCode {
    server_kit::program::run(serve)
}

pub(crate) fn size_process(sizing: Sizing) {
    buffers::keep_buffers(usize::try_from(sizing.scaled(POOLED_BYTES)).unwrap_or(usize::MAX));
    buffers::manage_pages(PageAdvice { use_huge_pages, use_small_pages, discard }, release_periodically);
    admission::keep_freed_memory(KEPT_MIB, Some(sizing.busy_cores()));
    transport::buffers::allow_large_buffers_for(sizing.busy_cores().into());
}

async fn serve(settings: Settings, signals: ProgramSignals) -> Result<(), DfsError> {
    let mut setup = settings.setup()?;
    let watch = settings.certificates()?.watch(&[]);
    let tls = settings.load_tls()?;
    let (watched, reloaded) = (tls.clone(), tls.clone());
    let expiries = move || watched.expiries();
    signals.on_reload::<Settings>(watch, expiries, move |pem| {
        Ok(reloaded.replace(&pem.ca, &pem.cert, &pem.key)?)
    })?;
    // A start that is refused makes no directory.
    tls.must_be(transport::Role::ChunkServer, setup.node.as_str())?;
    let data_dir = PinnedDir::open_or_make(&setup.data_dir, 0o777)
        .map_err(|error| DfsError::new(ErrorCode::Io, format!("{}: {error}", setup.data_dir.display())))?;
    setup.data_dir = data_dir.leak().path().to_owned();
    let server = ChunkServer::start(setup, tls, open_store(&settings), signals.stop).await?;
    systemd::notify_while(server.health().clone(), server.finished()).await
}

/// The directory says which store it has. The setting counts only when it is formatted.
fn open_store(settings: &Settings) -> OpenStore {
    let (segments, flat) = (open_segments(settings), open_flat(settings));
    Arc::new(move |path, incarnation| {
        match Identity::read(path)
            .map_err(|error| StoreError::Io(error.message))?
            .map(|identity| identity.store)
        {
            Some(StoreKind::Segment) => segments(path, incarnation),
            Some(StoreKind::Flat) => flat(path, incarnation),
            None => Err(StoreError::Refused("its file IDENTITY is gone: put the file back".to_owned())),
        }
    })
}

fn open_flat(settings: &Settings) -> OpenStore {
    let capacity_bytes = settings.capacity.unwrap_or(0);
    Arc::new(move |path, incarnation| {
        // Unlike that of a segment store, this store's own reserve is smaller than a member's.
        let headroom_bytes = match metadata_headroom(path) {
            0 => 0,
            bytes => bytes + DEFAULT_RESERVE_BYTES,
        };
        let flat = FlatSettings { incarnation, capacity_bytes, headroom_bytes };
        let (store, report) = FlatStore::open_directory(path, flat)?;
        tracing::info!(store = StoreKind::Flat.as_str(), chunks = report.chunks, "store open");
        Ok(Opened { store: Arc::new(store), report })
    })
}

/// A member that shares the disk refuses all new data of the cluster when it runs short, so the chunks must stop well before.
fn metadata_headroom(data_dir: &std::path::Path) -> u64 {
    const MAX_BYTES: u64 = 16 << 30;
    let disk = rustix::fs::statvfs(data_dir.join("metadata"));
    disk.map_or(0, |disk| (disk.f_blocks.saturating_mul(disk.f_frsize) / 50).min(MAX_BYTES))
}

fn open_segments(settings: &Settings) -> OpenStore {
    let (capacity, segment_bytes) = (settings.capacity, settings.segment_bytes);
    let direct_writes = settings.direct_writes.unwrap_or_default();
    Arc::new(move |path, incarnation| {
        let mut store = StoreSettings::new(incarnation);
        if let Some(bytes) = segment_bytes {
            store = store.with_segment_bytes(bytes);
        }
        store.capacity_bytes = capacity.unwrap_or(0);
        store.direct_writes = direct_writes;
        store.reserve_bytes += metadata_headroom(path);
        let (store, report) = SegmentStore::open_directory(path, Arc::new(OsEntropy), store)?;
        tracing::info!(
            store = StoreKind::Segment.as_str(),
            segments = report.segments,
            chunks = report.chunks,
            rebuilt = report.rebuilt,
            recovered = report.recovered,
            voided = report.voided,
            direct_writes,
            "store open"
        );
        Ok(Opened { store: Arc::new(store), report })
    })
}
