//! The chunk-server program: settings, certificates, the segment store, and the server.

use std::process::ExitCode;
use std::sync::Arc;

use dfs_types::{DfsError, OsEntropy};
use server_kit::ProgramSignals;

use crate::server::{ChunkServer, OpenStore, Opened};
use crate::settings::Settings;
use crate::store::segment::{SegmentStore, Settings as StoreSettings};

/// Does what the command line says.
pub fn run() -> ExitCode {
    server_kit::program::run(serve)
}

async fn serve(settings: Settings, signals: ProgramSignals) -> Result<(), DfsError> {
    let setup = settings.setup()?;
    let tls = settings.load_tls()?;
    let (watched, reloaded) = (tls.clone(), tls.clone());
    let expiries = move || watched.expiries();
    signals.on_reload::<Settings>(settings.certificates()?, expiries, move |pem| {
        Ok(reloaded.replace(&pem.ca, &pem.cert, &pem.key)?)
    })?;
    ChunkServer::start(setup, tls, open_segments(&settings), signals.stop).await?.finished().await
}

fn open_segments(settings: &Settings) -> OpenStore {
    let (capacity, segment_bytes) = (settings.capacity, settings.segment_bytes);
    Arc::new(move |path, incarnation| {
        let mut store = StoreSettings::new(incarnation);
        if let Some(bytes) = segment_bytes {
            store = store.with_segment_bytes(bytes);
        }
        store.capacity_bytes = capacity.unwrap_or(0);
        let (store, report) = SegmentStore::open_directory(path, Arc::new(OsEntropy), store)?;
        tracing::info!(
            segments = report.segments,
            chunks = report.chunks,
            rebuilt = report.rebuilt,
            recovered = report.recovered,
            voided = report.voided,
            "store open"
        );
        Ok(Opened { store: Arc::new(store), report })
    })
}
