//! Finds out whether a server that is slow says anything at all. A connection that fell silent is closed only after
//! [`KEEPALIVE_TIMEOUT_MS`](dfs_types::limits::KEEPALIVE_TIMEOUT_MS), because on a slow link an answer can be behind many
//! bytes. A new connection has nothing before it, and a server answers it also while all its calls wait for a disk. So
//! who waits for a server for [`QUIET`] tries one, and gives the server up if that stays silent too.
//!
//! Callers that wait for the same server share the attempts, so that they cost an overloaded server almost nothing.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use dfs_types::limits::MAX_POOLED_CHANNELS;
use tokio::time::{Instant, sleep, timeout};

use crate::dial::{Dialer, Expect};
use crate::error::TransportError;
use crate::probe::PROBE_DEADLINE;

/// A server on which nothing moves for so long is tried.
const QUIET: Duration = Duration::from_secs(1);
/// The pause between two looks, and for how long the outcome of an attempt counts.
const PAUSE: Duration = Duration::from_millis(500);

type Server = (String, Expect);

/// The last attempt: when it ended, and whether the server was silent. It is locked during an attempt.
type Seen = Arc<tokio::sync::Mutex<Option<(Instant, bool)>>>;

/// A cheap handle. Clones share what they know.
#[derive(Clone)]
pub struct Silence {
    dialer: Dialer,
    seen: Arc<Mutex<BTreeMap<Server, Seen>>>,
}

impl Silence {
    pub fn new(dialer: Dialer) -> Self {
        Self { dialer, seen: Arc::default() }
    }

    /// Returns when the server is silent. `idle` says for how long nothing has moved; while that is short, the server is
    /// not tried.
    pub async fn of(&self, address: &str, expect: &Expect, idle: impl Fn() -> Duration) {
        loop {
            sleep(PAUSE).await;
            let before = idle();
            if before >= QUIET {
                if self.is_silent(address, expect).await && idle() > before {
                    return;
                }
                sleep(QUIET).await;
            }
        }
    }

    async fn is_silent(&self, address: &str, expect: &Expect) -> bool {
        let seen = self.seen(address, expect);
        let mut seen = seen.lock().await;
        if let Some((at, silent)) = *seen
            && at.elapsed() < PAUSE
        {
            return silent;
        }
        let silent = match timeout(PROBE_DEADLINE, self.dialer.open(address, expect, &[b"h2"])).await {
            Err(_) | Ok(Err(TransportError::Deadline { .. })) => true,
            Ok(Err(TransportError::Connect { source, .. })) => source.kind() == ErrorKind::TimedOut,
            // A refusal is an answer, and calls on the old connection hear of it too.
            Ok(_) => false,
        };
        *seen = Some((Instant::now(), silent));
        silent
    }

    fn seen(&self, address: &str, expect: &Expect) -> Seen {
        let mut all = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        if all.len() >= MAX_POOLED_CHANNELS {
            all.clear();
        }
        Arc::clone(all.entry((address.to_owned(), expect.clone())).or_default())
    }
}

#[cfg(test)]
mod tests {
    use dfs_types::{ClusterId, NodeId, SystemClock};

    use super::*;
    use crate::{Authority, Identity, ListenLimits, Role, Tls, TlsListener};

    /// Paused time would run ahead of the sockets, so this takes some seconds.
    #[tokio::test]
    async fn only_a_server_that_does_not_answer_new_connections_is_silent() {
        let (clock, cluster) = (SystemClock::new(), ClusterId([3; 16]));
        let authority = Authority::create(cluster, &clock).unwrap();
        let name = NodeId::new("n1").unwrap();
        let issued =
            authority.issue(&Identity::new(cluster, Role::ChunkServer, name.clone()), &[], &clock).unwrap();
        let ca = authority.cert_pem().as_bytes();
        let tls = Tls::server(ca, issued.cert_pem.as_bytes(), issued.key_pem.as_bytes()).unwrap();
        let mut slow = TlsListener::bind("127.0.0.1:0", tls, ListenLimits::default()).await.unwrap();
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let addresses = [slow.local_addr().to_string(), silent.local_addr().unwrap().to_string()];
        // Its calls hang, and it still accepts.
        let accepting = tokio::spawn(async move { while let Some(_stream) = slow.accept().await {} });

        let silence = Silence::new(Dialer::new(Tls::client(ca, Some(cluster)).unwrap()));
        let expect = Expect::server(Role::ChunkServer, name);
        let begun = Instant::now();
        let idle = || QUIET + begun.elapsed();
        let [slow, silent] = addresses.each_ref().map(|address| silence.of(address, &expect, idle));
        tokio::select! {
            () = slow => panic!("a slow server was given up"),
            () = silent => {}
        }
        let busy = silence.of(&addresses[1], &expect, || Duration::ZERO);
        assert!(timeout(QUIET + PAUSE, busy).await.is_err(), "it is tried although something moves");
        accepting.abort();
    }
}
