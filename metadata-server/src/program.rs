//! The metadata-server program: settings, keys, and the server.

use std::process::ExitCode;
use std::time::Duration;

use dfs_types::{DfsError, ErrorCode};
use server_kit::{PinnedDir, ProgramSignals, Shutdown, systemd};
use tokio::signal::unix::{Signal, SignalKind, signal};
use transport::Tls;

use crate::config::{Settings, Setup};
use crate::keyring::Keyring;
use crate::self_renewal;
use crate::server::{Doors, Server};

/// While the server cannot use what `master_key_command` gave last.
const KEY_COMMAND_RETRY: Duration = Duration::from_secs(10);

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
    // Before the command runs, so that a SIGHUP meanwhile does not end the process.
    let hangup = signal(SignalKind::hangup())
        .map_err(|error| DfsError::new(ErrorCode::Io, format!("signals: {error}")))?;
    let (tls, keyring) = tokio::select! {
        biased;
        loaded = settings.load_keys() => loaded?,
        () = signals.stop.wait() => return Ok(()),
    };
    if settings.master_key_command.is_some() {
        tokio::spawn(follow_key_command(keyring.clone(), hangup));
    }
    let (watched, reloaded) = (tls.clone(), tls.clone());
    let expiries = move || watched.expiries();
    signals.on_reload::<Settings>(watch, expiries, move |pem| {
        Ok(reloaded.replace(&pem.ca, &pem.cert, &pem.key)?)
    })?;
    let named = setup.data_dir.display().to_string();
    let data_dir = PinnedDir::open_or_make(&setup.data_dir, 0o700)
        .map_err(|error| DfsError::new(ErrorCode::Io, format!("data directory {named}: {error}")))?
        .leak();
    setup.data_dir = data_dir.path().to_owned();
    let mut serving = Box::pin(run_member(setup, tls, keyring, &signals.stop));
    tokio::select! {
        ended = &mut serving => return ended,
        () = data_dir.replaced() => signals.stop.trigger(),
    }
    // What it acknowledged from now on would be missing at its next start.
    serving.await?;
    Err(DfsError::new(
        ErrorCode::FailedPrecondition,
        format!(
            "{named} is another directory now, because a disk was mounted there or taken away. This member's data is whole in the \
             former one: put that back, and start the server again"
        ),
    ))
}

async fn run_member(mut setup: Setup, tls: Tls, keyring: Keyring, stop: &Shutdown) -> Result<(), DfsError> {
    loop {
        let (tls, keyring) = (tls.clone(), keyring.clone());
        let server = Server::start(setup.clone(), tls, keyring, Doors::default(), stop.clone()).await?;
        let again = server.again();
        let ended = systemd::notify_while(server.health().clone(), server.finished()).await;
        if !again.is_wanted() || stop.is_triggered() {
            return ended;
        }
        if let Err(error) = ended {
            tracing::error!(%error, "the server ended");
        }
        setup.rejoin = again.rejoin();
        tracing::info!("starting again on replaced files");
    }
}

/// Runs `master_key_command` at each SIGHUP, and then until its output is usable. It ends with the runtime.
async fn follow_key_command(keyring: Keyring, mut hangup: Signal) {
    let mut logged = None;
    loop {
        let is_asked = tokio::time::timeout(KEY_COMMAND_RETRY, hangup.recv()).await.is_ok();
        if !is_asked && keyring.report().trouble.is_empty() {
            continue;
        }
        let failure = keyring.refresh().await.err().map(|error| error.message);
        if let Some(error) = failure.as_ref().filter(|_| is_asked || failure != logged) {
            tracing::error!(%error, "the server keeps its master keys, but could not start again");
        }
        logged = failure;
    }
}
