//! The metadata-server program: settings, keys, and the server.

use std::process::ExitCode;

use dfs_types::DfsError;
use server_kit::{ProgramSignals, systemd};

use crate::config::Settings;
use crate::self_renewal;
use crate::server::{Doors, Server};

/// Does what the command line says.
pub fn run() -> ExitCode {
    if std::env::args_os().nth(1).is_some_and(|first| first == self_renewal::COMMAND) {
        return self_renewal::run();
    }
    if std::env::args_os().nth(1).is_some_and(|first| first == crate::backup_inspection::COMMAND) {
        return crate::backup_inspection::run();
    }
    server_kit::program::run(serve)
}

async fn serve(settings: Settings, signals: ProgramSignals) -> Result<(), DfsError> {
    let mut setup = settings.setup()?;
    let watch = settings.certificates()?.watch(&[]);
    let (tls, keyring) = settings.load_keys()?;
    let (watched, reloaded) = (tls.clone(), tls.clone());
    let expiries = move || watched.expiries();
    signals.on_reload::<Settings>(watch, expiries, move |pem| {
        Ok(reloaded.replace(&pem.ca, &pem.cert, &pem.key)?)
    })?;
    loop {
        let (tls, keyring) = (tls.clone(), keyring.clone());
        let server =
            Server::start(setup.clone(), tls, keyring, Doors::default(), signals.stop.clone()).await?;
        let again = server.again();
        let ended = systemd::notify_while(server.health().clone(), server.finished()).await;
        if !again.is_wanted() || signals.stop.is_triggered() {
            return ended;
        }
        if let Err(error) = ended {
            tracing::error!(%error, "the server ended");
        }
        setup.rejoin = again.rejoin();
        tracing::info!("starting again on replaced files");
    }
}
