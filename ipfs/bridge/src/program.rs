//! The bridge program: settings, certificates, and the server.

use std::process::ExitCode;

use dfs_types::DfsError;
use server_kit::ProgramSignals;

use crate::server::Server;
use crate::settings::Settings;

/// Does what the command line says.
pub fn run() -> ExitCode {
    server_kit::program::run(serve)
}

async fn serve(settings: Settings, signals: ProgramSignals) -> Result<(), DfsError> {
    let setup = settings.setup()?;
    let tls = settings.load_tls()?;
    let (watched, reloaded) = (tls.clone(), tls.clone());
    let expiries = move || watched.expiries();
    signals.on_reload::<Settings>(settings.basics.certificates()?, expiries, move |pem| {
        Ok(reloaded.replace(&pem.ca, &pem.cert, &pem.key)?)
    })?;
    Server::start(setup, tls, signals.stop).await?.finished().await
}
