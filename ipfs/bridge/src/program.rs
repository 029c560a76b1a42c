//! The bridge program: settings, certificates, and the server.

use std::process::ExitCode;

use dfs_types::DfsError;
use server_kit::{ProgramSignals, systemd};

use crate::server::Server;
use crate::settings::Settings;

/// Does what the command line says.
pub fn run() -> ExitCode {
    server_kit::program::run(serve)
}

async fn serve(settings: Settings, signals: ProgramSignals) -> Result<(), DfsError> {
    let setup = settings.setup()?;
    let watch = settings.basics.certificates()?.watch(&[]);
    let tls = settings.load_tls()?;
    let (watched, reloaded) = (tls.clone(), tls.clone());
    let expiries = move || watched.expiries();
    signals.on_reload::<Settings>(watch, expiries, move |pem| {
        Ok(reloaded.replace(&pem.ca, &pem.cert, &pem.key)?)
    })?;
    let server = Server::start(setup, tls, signals.stop).await?;
    systemd::notify_while(server.health().clone(), server.finished()).await
}
