//! What a server tells systemd: its state, for units of `Type=notify`, and the priority of each line in the journal.
//!
//! A unit has started once the server's port is open. That must not wait for `/ready`: a member without a quorum would hold up
//! its machine's boot until other machines are up, and a chunk server that rebuilds its index for hours would too. The status
//! line of `systemctl status` says why a server is not ready.

use std::ffi::OsStr;
use std::io::{self, Write};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

use crate::Health;

/// systemd's queue is full for a moment when many units start.
const SEND_LIMIT: Duration = Duration::from_secs(30);

/// Says that the server has started, and then each change of its readiness, until `serving` ends. A server that starts again
/// inside its process calls this again. Without systemd it only awaits `serving`.
pub async fn notify_while<T>(health: Health, serving: impl Future<Output = T>) -> T {
    let reporting = std::env::var_os("NOTIFY_SOCKET").map(|socket| tokio::spawn(report(socket, health)));
    let outcome = serving.await;
    if let Some(task) = reporting {
        task.abort();
    }
    outcome
}

/// It never sends STOPPING=1: a member also drains before it starts again inside its process, and systemd would kill it then.
async fn report(socket: std::ffi::OsString, health: Health) {
    let (mut changes, mut sent) = (health.changes(), String::new());
    loop {
        let message = format!("READY=1\nSTATUS={}", health.summary().replace('\n', " "));
        if message != sent {
            let (socket, text) = (socket.clone(), message.clone());
            if let Ok(Err(error)) = tokio::task::spawn_blocking(move || send(&socket, &text)).await {
                tracing::warn!(%error, "systemd was not told the state of this server");
            }
            sent = message;
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}

fn send(socket: &OsStr, message: &str) -> io::Result<()> {
    let address = match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(socket)?,
    };
    let sender = UnixDatagram::unbound()?;
    sender.set_write_timeout(Some(SEND_LIMIT))?;
    sender.send_to_addr(message.as_bytes(), &address).map(drop)
}

/// Standard error while it is connected to the journal.
pub(crate) struct Journal;

impl Journal {
    /// The variable alone is no proof: a process whose standard error is redirected inherits it.
    pub fn find() -> Option<Self> {
        let (named, stderr) = (std::env::var("JOURNAL_STREAM").ok()?, rustix::fs::fstat(io::stderr()).ok()?);
        (named == format!("{}:{}", stderr.st_dev, stderr.st_ino)).then_some(Self)
    }
}

impl MakeWriter<'_> for Journal {
    type Writer = PriorityWriter<io::Stderr>;

    fn make_writer(&self) -> Self::Writer {
        PriorityWriter(Level::INFO, io::stderr())
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> Self::Writer {
        PriorityWriter(*event.level(), io::stderr())
    }
}

/// Begins each line with its syslog priority, which journald takes off. Each write is one whole event.
pub(crate) struct PriorityWriter<W>(Level, W);

impl<W: Write> Write for PriorityWriter<W> {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let prefix: &[u8] = match self.0 {
            Level::ERROR => b"<3>",
            Level::WARN => b"<4>",
            Level::INFO => b"<6>",
            _ => b"<7>",
        };
        let lines: Vec<&[u8]> =
            event.split_inclusive(|byte| *byte == b'\n').flat_map(|line| [prefix, line]).collect();
        self.1.write_all(&lines.concat()).map(|()| event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.1.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_line_of_an_event_has_its_priority() {
        let mut written = Vec::new();
        PriorityWriter(Level::WARN, &mut written).write_all(b"one\n<0>two\n").unwrap();
        PriorityWriter(Level::ERROR, &mut written).write_all(b"{}\n").unwrap();
        assert_eq!(written, b"<4>one\n<4><0>two\n<3>{}\n");
    }

    #[tokio::test]
    async fn a_member_without_a_quorum_has_started_and_says_what_it_lacks() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("notify");
        let systemd = tokio::net::UnixDatagram::bind(&path).unwrap();
        let next = async || {
            let mut message = [0; 256];
            let length = systemd.recv(&mut message).await.unwrap();
            String::from_utf8_lossy(&message[..length]).into_owned()
        };
        let health = Health::new("metadata-server", "m1", "1", &["cluster"]);
        health.not_ready("cluster", "no\nleader");
        let reporting = tokio::spawn(report(path.into(), health.clone()));
        assert_eq!(next().await, "READY=1\nSTATUS=not ready: cluster: no leader");
        health.ready("cluster");
        assert_eq!(next().await, "READY=1\nSTATUS=ready");
        reporting.abort();
    }
}
