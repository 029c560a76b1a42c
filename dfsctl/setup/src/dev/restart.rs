//! Keeps a server running, for `dfsctl serve`. `dev up` leaves a dead server dead, because people kill them there on purpose.

use std::ffi::OsString;
use std::fs::File;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;

use dfs_types::Backoff;
use rustix::process::Signal;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::servers::{Live, end};
use super::spawn::{Spawning, launch};
use crate::{CliError, Output};

/// A server that has run for longer than the longest delay begins with the first again.
const BACKOFF: Backoff = Backoff::from_millis(100, 10_000);

/// How a server is started. Its output is that of this process.
#[derive(Clone)]
pub(crate) struct Invocation {
    pub program: PathBuf,
    pub arguments: Vec<OsString>,
    /// None removes a variable.
    pub variables: Vec<(String, Option<OsString>)>,
    /// It is not started while this file is missing, as on a disk that was unmounted.
    pub requires: PathBuf,
    /// Becomes its standard input, so that the lock lasts until the server has ended, also if this process is killed.
    pub lock: Option<Arc<File>>,
}

impl Invocation {
    fn start(&self, id: &str) -> Result<Live, CliError> {
        self.requires.metadata().map_err(|error| CliError::io(self.requires.display(), error))?;
        let mut command = Command::new(&self.program);
        for (name, value) in &self.variables {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        let lock = self.lock.as_deref().map(File::try_clone).transpose();
        let lock = lock.map_err(|error| CliError::io("sharing a lock", error))?;
        command.args(&self.arguments).stdin(lock.map_or_else(Stdio::null, Stdio::from));
        let (child, running) = launch(command, id, Spawning { die_with_parent: true })?;
        Ok(Live { id: id.to_owned(), running, child: Some(child) })
    }
}

/// A server that is started again whenever it ends. Dropping this ends it, without waiting.
pub(crate) struct Supervised {
    invocation: watch::Sender<Invocation>,
    signals: mpsc::Sender<Signal>,
    last_ending: watch::Receiver<Option<String>>,
    task: JoinHandle<Result<(), CliError>>,
}

impl Supervised {
    pub fn start(id: String, invocation: Invocation, output: Output) -> Self {
        let (invocation, current) = watch::channel(invocation);
        let (signals, requests) = mpsc::channel(4);
        let (endings, last_ending) = watch::channel(None);
        let task = tokio::spawn(supervise(id, current, requests, endings, output));
        Self { invocation, signals, last_ending, task }
    }

    /// Counts from its next start on.
    pub fn update(&self, invocation: Invocation) {
        self.invocation.send_replace(invocation);
    }

    pub fn signal(&self, signal: Signal) {
        let _ = self.signals.try_send(signal);
    }

    /// How it ended last, if it ever has.
    pub fn last_ending(&self) -> Option<String> {
        self.last_ending.borrow().clone()
    }

    pub async fn stop(self) -> Result<(), CliError> {
        drop(self.signals);
        self.task.await.map_err(|error| CliError::failed(error.to_string()))?
    }
}

async fn supervise(
    id: String,
    invocation: watch::Receiver<Invocation>,
    mut signals: mpsc::Receiver<Signal>,
    endings: watch::Sender<Option<String>>,
    output: Output,
) -> Result<(), CliError> {
    let mut retry = 0;
    while !signals.is_closed() {
        let (since, started) = (Instant::now(), invocation.borrow().start(&id));
        let ending = match started {
            Err(error) => error.message,
            Ok(mut live) => loop {
                tokio::select! {
                    biased;
                    signal = signals.recv() => match signal {
                        Some(signal) => drop(live.running.signal(signal)),
                        None => return stop(live).await,
                    },
                    _ = live.running.ended() => break format!("{id} {}", live.ending()),
                }
            },
        };
        if since.elapsed() > BACKOFF.longest {
            retry = 0;
        }
        let backoff = BACKOFF.delay(retry);
        output.warning(format!("{ending}: starting it again in {:.1} s", backoff.as_secs_f32()));
        endings.send_replace(Some(ending));
        tokio::select! {
            () = sleep(backoff) => retry += 1,
            _ = signals.recv() => {}
        }
    }
    Ok(())
}

async fn stop(mut live: Live) -> Result<(), CliError> {
    let child = live.child.take();
    end(vec![live], std::future::pending()).await?;
    drop(child.map(|mut child| child.try_wait()));
    Ok(())
}
