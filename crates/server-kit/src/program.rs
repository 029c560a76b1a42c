//! What all server programs have in common: settings, `--check-config`, `--print-config`, logs, threads, signals and exit
//! codes. The `main` of a program only names its settings and what to serve.
//!
//! SIGTERM and SIGINT end the program in an orderly way ([`crate::shutdown`]). At SIGHUP it reopens its log file and reads again
//! what can change while it runs: the log level, and the certificates through [`ProgramSignals::on_reload`]. If something is wrong with the new
//! ones, the log says so and the old ones stay. The certificates are also read again when their files change.

use std::future::Future;
use std::io::{self, Write as _};
use std::process::ExitCode;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use clap::{CommandFactory, FromArgMatches};
use dfs_types::{DfsError, ErrorCode};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::certificates::{CertificateWatch, Pem};
use crate::config::report::Report;
use crate::config::{self, Action};
use crate::expiry::{Expiries, ExpiryMonitor};
use crate::logging::LogHandle;
use crate::metrics::{self, Metric};
use crate::probe::{self, Probe};
use crate::{LogSettings, Shutdown, build, hardening, logging, program_file, shutdown};

/// How long blocking work may go on after everything else has stopped.
const LAST_WORK: Duration = Duration::from_secs(1);
/// How often the files of certificates are polled.
const CERTIFICATE_POLL: Duration = Duration::from_secs(2);
/// Wrong usage or settings.
const USAGE_EXIT: u8 = 2;
/// Can be changed by SIGHUP.
const LOG_LEVEL: &str = "log_level";

/// Settings of a server program.
pub trait ServerSettings:
    CommandFactory + FromArgMatches + Serialize + DeserializeOwned + Default + Send + 'static
{
    /// What the server records beside [`metrics::COMMON`].
    const METRICS: &'static [Metric];

    /// Where and how much to log.
    fn logs(&self) -> LogSettings;

    /// How many threads run async work on a machine with so many cores.
    fn threads(cores: usize) -> usize {
        cores
    }

    /// Sets up what the whole process shares, such as the allocator. It runs before any thread starts, and before the settings
    /// are checked.
    fn size_process(&self) {}

    /// All that can be found wrong without the network, and without changing the data directory: values,
    /// files of keys and certificates, addresses to listen on, and whose the data directory is.
    fn check(&self) -> Result<(), DfsError>;

    /// Asks the server that runs with these settings: the status and body of its answer to `GET path`.
    ///
    /// # Errors
    /// Why there is no answer.
    fn ask(&self, path: &str) -> impl Future<Output = Result<(Option<u16>, String), DfsError>>;
}

/// What signals ask of a running program: to stop, or to read its settings and certificates again.
pub struct ProgramSignals {
    pub stop: Shutdown,
    log: LogHandle,
    started_with: Report,
}

impl ProgramSignals {
    /// Listens to SIGHUP and watches the files from here on. Each time, `replace` gets what the files of certificates have then. `expiries` says
    /// when those in use expire, which is [reported](crate::expiry) from here on.
    ///
    /// # Errors
    /// `io` when the system refuses the signal.
    pub fn on_reload<S: ServerSettings>(
        &self,
        watch: CertificateWatch,
        expiries: impl Fn() -> Expiries + Send + Sync + 'static,
        mut replace: impl FnMut(&Pem) -> Result<(), DfsError> + Send + 'static,
    ) -> Result<(), DfsError> {
        let (log, started_with) = (self.log.clone(), self.started_with.clone());
        let monitor = ExpiryMonitor::start(self.stop.clone(), expiries);
        let CertificateWatch { certificates, mut files } = watch;
        let reload = Arc::new(Mutex::new(move |is_asked: bool| {
            if !is_asked && !files.poll() {
                return;
            }
            files.load(|| {
                let replaced = certificates.read().and_then(|pem| replace(&pem));
                match &replaced {
                    Ok(()) => tracing::info!("certificates reread"),
                    Err(error) => tracing::error!(error = %error.message, "the old certificates stay"),
                }
                replaced.is_ok()
            });
            monitor.report();
        }));
        let reload = move |is_asked: bool| (*reload.lock().unwrap_or_else(PoisonError::into_inner))(is_asked);
        let (stop, polled) = (self.stop.clone(), reload.clone());
        tokio::spawn(async move {
            while tokio::time::timeout(CERTIFICATE_POLL, stop.wait()).await.is_err() {
                let polled = polled.clone();
                // A panic is in the log already.
                drop(tokio::task::spawn_blocking(move || polled(false)).await);
            }
        });
        shutdown::on_hangup(&self.stop, move || {
            log.reopen();
            reload(true);
            if let Err(error) = reread::<S>(&log, &started_with) {
                tracing::error!(error = %error.message, "the old settings stay");
            }
        })
        .map_err(signals)
    }
}

/// `main` of a server program. Exit codes: 0 ended in order, 1 failed, 2 wrong usage or settings.
pub fn run<S, F>(serve: impl FnOnce(S, ProgramSignals) -> F) -> ExitCode
where
    S: ServerSettings,
    F: Future<Output = Result<(), DfsError>>,
{
    let loaded = config::load::<S, S>().unwrap_or_else(|error| error.exit());
    match loaded.action {
        Action::Print => return print(&loaded.report.to_string()),
        Action::Metrics => {
            let (common, own) = (metrics::markdown(metrics::COMMON), metrics::markdown(S::METRICS));
            let program = S::command();
            return print(&format!("## Every server\n\n{common}\n## {}\n\n{own}", program.get_name()));
        }
        Action::Check => return check(&loaded.settings),
        Action::Probe(probe) => return ask(&loaded.settings, probe),
        Action::Serve => {}
    }
    loaded.settings.size_process();
    let log = match prepare::<S>(&loaded.settings.logs()) {
        Ok(log) => log,
        Err(error) => {
            eprintln!("error: {error}");
            return ExitCode::FAILURE;
        }
    };
    for (name, meant) in misspelt::<S>() {
        tracing::warn!(name, meant, "this variable is not a setting");
    }
    let mut threads = tokio::runtime::Builder::new_multi_thread();
    // Tokio reads this variable itself, but only if nobody names a number.
    if std::env::var_os("TOKIO_WORKER_THREADS").is_none() {
        threads.worker_threads(S::threads(crate::Resources::detect().cores));
    }
    let runtime = match threads.enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            tracing::error!(%error, "no threads");
            return ExitCode::FAILURE;
        }
    };
    let result = runtime.block_on(async {
        let stop = Shutdown::on_signals().map_err(signals)?;
        program_file::watch(stop.clone());
        serve(loaded.settings, ProgramSignals { stop, log, started_with: loaded.report }).await
    });
    runtime.shutdown_timeout(LAST_WORK);
    traces::flush(LAST_WORK);
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!(code = %error.code, error = %error.message, "the server ends");
            ExitCode::FAILURE
        }
    }
}

fn check<S: ServerSettings>(settings: &S) -> ExitCode {
    for (name, meant) in misspelt::<S>() {
        eprintln!("warning: {name} is not a setting; did you mean {meant}?");
    }
    let logs = settings.logs();
    let usable =
        logging::check(&logs).map_err(|error| DfsError::new(ErrorCode::InvalidArgument, error.to_string()));
    // Channels need a runtime to be made. This one never runs, so none of them connects.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let _context = runtime.as_ref().map(tokio::runtime::Runtime::enter);
    match usable.and_then(|()| settings.check()) {
        Ok(()) => print(&format!("{} would start with these settings\n", logs.server)),
        Err(error) => {
            eprintln!("error: {}", error.message);
            ExitCode::from(USAGE_EXIT)
        }
    }
}

/// Prints what was asked for. It is not a failure if the reader stops early, as `head` does.
pub(crate) fn print(text: &str) -> ExitCode {
    let mut out = io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            eprintln!("error: writing to standard output: {error}");
            ExitCode::FAILURE
        }
        _ => ExitCode::SUCCESS,
    }
}

fn ask<S: ServerSettings>(settings: &S, probe: Probe) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let answer = runtime
        .map_err(|error| DfsError::new(ErrorCode::Io, format!("threads: {error}")))
        .and_then(|runtime| runtime.block_on(settings.ask(probe.path())));
    probe::report(answer)
}

fn misspelt<S: ServerSettings>() -> impl Iterator<Item = (String, String)> {
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    config::misspelt::<S>(names).into_iter()
}

/// Before any key is read and any thread started.
fn prepare<S: ServerSettings>(logs: &LogSettings) -> anyhow::Result<LogHandle> {
    hardening::harden()?;
    let log = logging::init(logs)?;
    let id = logs.server.split('/').next_back().unwrap_or_default();
    metrics::install(id, S::METRICS)?;
    build::announce(&logs.server);
    hardening::raise_open_files();
    Ok(log)
}

/// Reads flags, environment and settings file again. Only the log level takes effect; other changes are only logged.
fn reread<S: ServerSettings>(log: &LogHandle, started_with: &Report) -> Result<(), DfsError> {
    let loaded = config::load::<S, S>()?;
    let logs = loaded.settings.logs();
    log.set_level(&logs.level)
        .map_err(|error| DfsError::new(ErrorCode::InvalidArgument, error.to_string()))?;
    tracing::info!(filter = logs.level, "log level in force");
    for name in started_with.changed(&loaded.report) {
        if name != LOG_LEVEL {
            tracing::warn!(name, "this setting changed; it takes effect at the next start");
        }
    }
    Ok(())
}

fn signals(error: std::io::Error) -> DfsError {
    DfsError::new(ErrorCode::Io, format!("signals: {error}"))
}
