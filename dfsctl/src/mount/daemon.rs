//! Detaching. A process with threads cannot fork, so the command starts itself again and waits for the child's one line of output.
//!
//! The child keeps the parent's standard error and process group until it has mounted. So its errors reach the user, Ctrl-C ends
//! it, and it does not trigger the automount that it is about to serve.

use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal};

use crate::signals::Signals;
use crate::{CliError, Output, blocking};

const CHILD_VARIABLE: &str = "DFSCTL_MOUNT_CHILD";
/// A longer log replaces the one before it.
const MAX_LOG_BYTES: u64 = 8 << 20;
const LOG_CHECK_INTERVAL: Duration = Duration::from_secs(10);

pub(super) fn is_child() -> bool {
    std::env::var_os(CHILD_VARIABLE).is_some()
}

/// Returns when the child has mounted. If the child fails, this process exits with its code.
pub(super) async fn spawn(output: Output, signals: &mut Signals) -> Result<(), CliError> {
    let failed = |error| CliError::io("starting the mount's process", error);
    let mut child = Command::new(std::env::current_exe().map_err(failed)?)
        // If the helper is a copy and no link, its name would have the arguments translated again.
        .arg0("dfsctl")
        .args(super::fstab::command_line()?.into_iter().skip(1))
        .env(CHILD_VARIABLE, "1")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(failed)?;
    let stdout = child.stdout.take().expect("invariant: standard output is piped");
    let line = tokio::select! {
        line = blocking(move || BufReader::new(stdout).lines().next()) => line?,
        () = signals.next() => {
            // It may have ended by the same signal.
            let _ = rustix::process::kill_process(Pid::from_child(&child), Signal::TERM);
            return Err(CliError::interrupted("interrupted before the mount was ready"));
        }
    };
    if let Some(Ok(line)) = line {
        return output.line(&line);
    }
    let status = blocking(move || child.wait()).await?.map_err(failed)?;
    match status.code() {
        // The child has printed its error.
        Some(code) if code != 0 => std::process::exit(code),
        _ => Err(CliError::failed(format!("the mount's process ended before it had mounted ({status})"))),
    }
}

/// Leaves the terminal and the working directory, and then sends all output to `log`. The parent reports success as soon as
/// `announce` has printed its line, so what can fail comes before that.
pub(super) fn detach(log: &Path, announce: impl FnOnce() -> Result<(), CliError>) -> Result<(), CliError> {
    let failed = |error| CliError::io(format!("opening {}", log.display()), error);
    let file = open_log(log).map_err(failed)?;
    rustix::process::setsid().map_err(|error| CliError::io("leaving the terminal", error.into()))?;
    std::env::set_current_dir("/").map_err(|error| CliError::io("changing to /", error))?;
    announce()?;
    redirect_output(&file).map_err(failed)
}

/// Never returns.
pub(super) async fn rotate_log(log: Option<&Path>) {
    let Some(log) = log else { return std::future::pending().await };
    loop {
        if std::fs::metadata(log).is_ok_and(|metadata| metadata.len() > MAX_LOG_BYTES)
            && let Err(error) =
                std::fs::rename(log, log.with_extension("1")).and_then(|()| redirect_output(&open_log(log)?))
        {
            tracing::warn!(%error, "cannot rotate the log");
        }
        tokio::time::sleep(LOG_CHECK_INTERVAL).await;
    }
}

fn open_log(log: &Path) -> std::io::Result<File> {
    File::options().append(true).create(true).mode(0o600).open(log)
}

fn redirect_output(file: &File) -> std::io::Result<()> {
    for stream in [libc::STDOUT_FILENO, libc::STDERR_FILENO] {
        // SAFETY: both descriptors are open, and the standard stream stays open under its number.
        #[allow(unsafe_code)]
        let result = unsafe { libc::dup2(file.as_raw_fd(), stream) };
        if result < 0 {
            return Err(std::io::Error::last_os_error());
        }
    }
    Ok(())
}
