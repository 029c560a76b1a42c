//! The gateway program: settings, certificates, and the server.

use std::process::ExitCode;

use dfs_types::DfsError;
use server_kit::{ProgramSignals, Resources, sizing, systemd};

use crate::memory::MemoryPlan;
use crate::server::Server;
use crate::settings::Settings;

/// Other freed memory that glibc keeps: so many MiB in each of at least so many arenas. All of it fits into what a gateway has
/// beside the content of its requests.
const KEPT_MIB: u8 = 15;
const MIN_ARENAS: u8 = 2;

/// Does what the command line says.
pub fn run() -> ExitCode {
    server_kit::program::run(serve)
}

pub(crate) fn size_process(settings: &Settings) {
    let machine = Resources::detect();
    // The start reports a wrong setting.
    let memory_bytes = MemoryPlan::new(settings.memory_bytes, machine).unwrap_or(MemoryPlan::LEAST).total;
    let arenas = sizing::arenas(Resources { memory_bytes, ..machine }, MIN_ARENAS);
    dfs_client::keep_freed_memory(KEPT_MIB, Some(arenas));
    transport::buffers::allow_large_buffers_for(arenas.into());
}

async fn serve(settings: Settings, signals: ProgramSignals) -> Result<(), DfsError> {
    let setup = settings.setup()?;
    let pooled = setup.memory.content_bytes().saturating_add(setup.cache_bytes);
    dfs_client::keep_buffers(usize::try_from(pooled).unwrap_or(usize::MAX));
    let watch = settings.basics.certificates()?.watch(&[&settings.public_cert, &settings.public_key]);
    let tls = settings.load_tls()?;
    let (watched, reloaded) = (tls.clone(), tls.clone());
    let expiries = move || {
        let public = watched.public_expiry().map(|expiry| ("public", expiry));
        watched.expiries().into_iter().chain(public).collect()
    };
    signals.on_reload::<Settings>(watch, expiries, move |pem| {
        let replaced = reloaded.replace(&pem.ca, &pem.cert, &pem.key);
        settings.load_public_tls(&reloaded)?;
        Ok(replaced?)
    })?;
    let server = Server::start(setup, tls, signals.stop).await?;
    systemd::notify_while(server.health().clone(), server.finished()).await
}
