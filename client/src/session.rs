//! A session in a file: what a login gives, and what clients of the same user share. A process that needs a fresh access
//! token first renews it for all.
//!
//! The file has mode 0600 and is replaced as a whole. Its folder is locked meanwhile, so that two processes do not renew at
//! once. If they do all the same, because one of them was stopped while it had the lock, they get the same tokens.

use std::fs::File;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use dfs_proto::v1;
use dfs_types::{Clock as _, ClusterId, DfsError, ErrorCode, SystemClock};
use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize};
use zeroize::{Zeroize, ZeroizeOnDrop};

use crate::Result;

/// How long a process waits for another one that renews the session.
const LOCK_PATIENCE: Duration = Duration::from_secs(5);

/// The tokens of a session. They cannot be printed.
#[derive(Clone, Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
#[serde(deny_unknown_fields)]
pub struct Session {
    cluster_id: String,
    /// The user who is logged in.
    pub user: String,
    pub(crate) access_token: String,
    /// By the clock of this machine.
    renew_unix_ms: u64,
    pub(crate) refresh_token: String,
    /// When the session ends, unless it is renewed before.
    pub expires_unix_ms: u64,
}

fn now() -> u64 {
    SystemClock::default().unix_millis()
}

fn failed(path: &Path, error: &std::io::Error) -> DfsError {
    DfsError::new(ErrorCode::Io, format!("session file {}: {error}", path.display()))
}

fn ended(why: &str) -> DfsError {
    DfsError::new(ErrorCode::Unauthenticated, why).with_advice("log in again with `dfsctl login`")
}

impl Session {
    pub(crate) fn of(cluster: ClusterId, mut tokens: v1::SessionTokens) -> Self {
        Self {
            cluster_id: cluster.to_string(),
            user: std::mem::take(&mut tokens.user),
            access_token: std::mem::take(&mut tokens.access_token),
            // Some time before the end, so that no call meets it.
            renew_unix_ms: now() + tokens.access_token_ms / 5 * 4,
            refresh_token: std::mem::take(&mut tokens.refresh_token),
            expires_unix_ms: tokens.session_expires_unix_ms,
        }
    }

    /// Reads a session file.
    ///
    /// # Errors
    /// `unauthenticated` if there is none, `failed_precondition` if others may read it or it is for another cluster.
    pub fn load(path: &Path, cluster: ClusterId) -> Result<Self> {
        let text = match std::fs::read_to_string(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Err(ended("you are not logged in")),
            text => zeroize::Zeroizing::new(text.map_err(|error| failed(path, &error))?),
        };
        let refuse = |why: &str| {
            let message = format!("session file {}: {why}", path.display());
            Err(DfsError::new(ErrorCode::FailedPrecondition, message))
        };
        let mode = std::fs::metadata(path).map_err(|error| failed(path, &error))?.mode();
        if mode & 0o077 != 0 {
            return refuse(
                "others may use it; run chmod 600, and `dfsctl logout --everywhere` if you do not trust them",
            );
        }
        let Ok(session) = serde_json::from_str::<Self>(&text) else {
            return refuse("it is damaged: log in again with `dfsctl login`");
        };
        if session.cluster_id != cluster.to_string() {
            return refuse("it is for another cluster");
        }
        Ok(session)
    }

    /// Replaces the file, with its folder.
    ///
    /// # Errors
    /// `io`.
    pub fn store(&self, path: &Path) -> Result<()> {
        let text =
            zeroize::Zeroizing::new(serde_json::to_string(self).map_err(|error| {
                DfsError::new(ErrorCode::Internal, format!("writing a session: {error}"))
            })?);
        let write = || {
            if let Some(folder) = path.parent() {
                std::fs::create_dir_all(folder)?;
            }
            let options = atomic_file::Options { mode: Some(0o600), sync_dir: false, ..Default::default() };
            atomic_file::replace(path, text.as_bytes(), options)
        };
        write().map_err(|error| failed(path, &error))
    }

    /// Removes the file, if there is one.
    ///
    /// # Errors
    /// `io`.
    pub fn remove(path: &Path) -> Result<()> {
        match std::fs::remove_file(path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(failed(path, &error)),
            _ => Ok(()),
        }
    }

    /// Whether the access token can still be used, unless a server has refused it already.
    fn is_good(&self, refused: Option<&str>) -> bool {
        refused != Some(self.access_token.as_str()) && now() < self.renew_unix_ms
    }
}

/// A session file in use by a client.
pub(crate) struct SessionFile {
    path: PathBuf,
    cluster: ClusterId,
    held: tokio::sync::Mutex<Option<Session>>,
}

impl SessionFile {
    pub fn new(path: PathBuf, cluster: ClusterId) -> Self {
        Self { path, cluster, held: tokio::sync::Mutex::default() }
    }

    /// The access token as it is in the file, perhaps too old.
    pub fn as_it_is(&self) -> Result<String> {
        Ok(std::mem::take(&mut Session::load(&self.path, self.cluster)?.access_token))
    }

    /// A good access token. `refused` is one that a server did not take. `renew` gets the refresh token.
    pub async fn access_token<Fut>(
        &self,
        refused: Option<&str>,
        renew: impl FnOnce(String) -> Fut,
    ) -> Result<String>
    where
        Fut: Future<Output = Result<v1::SessionTokens>>,
    {
        let mut held = self.held.lock().await;
        if let Some(session) = held.as_ref().filter(|session| session.is_good(refused)) {
            return Ok(session.access_token.clone());
        }
        let _lock = self.lock().await;
        // Another process may have renewed the session, or have logged in as somebody else.
        let mut session = Session::load(&self.path, self.cluster)?;
        if !session.is_good(refused) {
            let tokens = renew(session.refresh_token.clone()).await.map_err(|error| match error.code {
                ErrorCode::Unauthenticated => ended("your session has ended"),
                _ => error.context("renewing the session"),
            })?;
            session = Session::of(self.cluster, tokens);
            if let Err(error) = session.store(&self.path) {
                // This process can go on. The next one can use the old refresh token once.
                tracing::warn!(%error, "the renewed session is not written down");
            }
        }
        Ok(held.insert(session).access_token.clone())
    }

    /// Waits for other processes. `None` if one of them does not get ready; the servers can cope with that.
    async fn lock(&self) -> Option<File> {
        // The parent of a bare file name is an empty path, which cannot be opened.
        let parent = self.path.parent().filter(|parent| !parent.as_os_str().is_empty());
        let folder = parent.unwrap_or(Path::new(".")).to_owned();
        let locking = tokio::task::spawn_blocking(move || {
            let folder = File::open(folder).ok()?;
            flock(&folder, FlockOperation::LockExclusive).ok()?;
            Some(folder)
        });
        tokio::time::timeout(LOCK_PATIENCE, locking).await.ok()?.ok()?
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;
    use std::sync::atomic::{AtomicU32, Ordering};

    const CLUSTER: ClusterId = ClusterId([1; 16]);

    fn tokens(generation: u32, access_token_ms: u64) -> v1::SessionTokens {
        v1::SessionTokens {
            access_token: format!("access-{generation}"),
            access_token_ms,
            refresh_token: format!("refresh-{generation}"),
            user: "ann".into(),
            ..Default::default()
        }
    }

    #[test]
    fn the_file_is_for_its_owner_and_its_cluster() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("sessions/one.json");
        let code = |cluster| Session::load(&path, cluster).err().map(|error| error.code);
        assert_eq!(code(CLUSTER), Some(ErrorCode::Unauthenticated));
        Session::of(CLUSTER, tokens(1, 1000)).store(&path).unwrap();
        assert_eq!(std::fs::metadata(&path).unwrap().mode() & 0o777, 0o600);
        assert_eq!(code(CLUSTER), None);
        assert_eq!(code(ClusterId([2; 16])), Some(ErrorCode::FailedPrecondition));
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o640)).unwrap();
        assert_eq!(code(CLUSTER), Some(ErrorCode::FailedPrecondition));
        Session::remove(&path).unwrap();
        Session::remove(&path).unwrap();
        assert_eq!(std::fs::read_dir(path.parent().unwrap()).unwrap().count(), 0, "no other file stays");
    }

    /// No lock was taken for a file that was named without its folder, so several processes could renew at once.
    #[tokio::test]
    async fn a_bare_file_name_is_locked_too() {
        let held = SessionFile::new("one.json".into(), CLUSTER).lock().await;
        assert!(held.is_some());
        let folder = File::open(".").unwrap();
        assert!(flock(&folder, FlockOperation::NonBlockingLockExclusive).is_err());
        drop(held);
        flock(&folder, FlockOperation::NonBlockingLockExclusive).unwrap();
    }

    /// Each client stands for a process of its own.
    #[tokio::test]
    async fn many_clients_renew_a_session_once() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("one.json");
        Session::of(CLUSTER, tokens(0, 0)).store(&path).unwrap();
        let renewed = AtomicU32::new(0);
        let renewed = &renewed;
        let renew = |shown: String| async move {
            let number = renewed.fetch_add(1, Ordering::SeqCst);
            assert_eq!(shown, format!("refresh-{number}"));
            // The others come to the lock meanwhile.
            tokio::task::yield_now().await;
            Ok(tokens(number + 1, 60_000))
        };
        let clients: Vec<_> = (0..8).map(|_| SessionFile::new(path.clone(), CLUSTER)).collect();
        let all = clients.iter().map(|client| client.access_token(None, renew));
        for token in futures::future::join_all(all).await {
            assert_eq!(token.unwrap(), "access-1");
        }
        assert_eq!(renewed.load(Ordering::SeqCst), 1);
        // A token that a server refuses is renewed before its time, and once for all.
        for client in &clients {
            assert_eq!(client.access_token(Some("access-1"), renew).await.unwrap(), "access-2");
        }
        assert_eq!(renewed.load(Ordering::SeqCst), 2);
        let refuse = |_| async { Err(DfsError::new(ErrorCode::Unauthenticated, "no")) };
        let error = clients[0].access_token(Some("access-2"), refuse).await.unwrap_err();
        assert!(
            error.code == ErrorCode::Unauthenticated && error.message.contains("dfsctl login"),
            "{error}"
        );
        assert!(error.has_advice, "dfsctl would add a hint about API keys");
    }
}
