//! The signals that ask dfsctl to end: Ctrl-C, SIGTERM, and SIGHUP when the terminal closes.

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::CliError;

pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
    /// None: this program shall go on when its terminal closes.
    hangup: Option<Signal>,
}

impl Signals {
    /// From now on these signals do not end the process by themselves.
    pub fn watch() -> Result<Self, CliError> {
        let watch = |kind| signal(kind).map_err(|error| CliError::io("watching for signals", error));
        Ok(Self {
            interrupt: watch(SignalKind::interrupt())?,
            terminate: watch(SignalKind::terminate())?,
            hangup: if ignores_hangup() { None } else { Some(watch(SignalKind::hangup())?) },
        })
    }

    /// Waits for the next signal.
    pub async fn next(&mut self) {
        let Self { interrupt, terminate, hangup } = self;
        let closed = async {
            match hangup {
                Some(hangup) => hangup.recv().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = closed => {}
        }
    }
}

/// Whether `nohup` or a shell began this program so that SIGHUP does nothing. Watching for the signal would end that.
fn ignores_hangup() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    // A bit for each signal. SIGHUP is the first one.
    ignored.is_some_and(|bits| u64::from_str_radix(bits.trim(), 16).is_ok_and(|bits| bits & 1 != 0))
}
