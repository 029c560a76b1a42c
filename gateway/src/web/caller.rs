//! Who calls the port for HTTP: somebody with an API key, or with the access token of a session. The metadata service says
//! who that is, before anything of a body is read.

use std::sync::Arc;
use std::time::Duration;

use dfs_client::Client;
use dfs_types::PrincipalId;
use dfs_types::cache::LruCache;
use http::request::Parts;
use server_kit::bearer;
use tokio::time::Instant;

use crate::Gateway;
use crate::fault::Fault;

/// For so long nobody asks again whose credential it is. That gives no rights: every call shows the credential, and the
/// metadata service looks at it each time.
const REMEMBERED: Duration = Duration::from_secs(10);
const MOST_REMEMBERED: usize = 1024;

/// Hashes of credentials, whose they are, and since when we know it.
type Known = LruCache<[u8; 32], (PrincipalId, Instant)>;

/// Remembers who has called lately. Clones share it.
#[derive(Clone)]
pub struct Callers {
    known: Arc<Known>,
}

impl Default for Callers {
    fn default() -> Self {
        Self { known: Arc::new(LruCache::with_max_entries(MOST_REMEMBERED)) }
    }
}

impl Callers {
    /// A client that acts for the caller.
    ///
    /// # Errors
    /// `unauthenticated` if no good credential was shown.
    pub async fn client(&self, gateway: &Gateway, head: &Parts) -> Result<Client, Fault> {
        self.caller(gateway, head).await.map(|(client, _)| client)
    }

    /// The same, with who it is.
    ///
    /// # Errors
    /// As [`client`](Self::client).
    pub async fn caller(&self, gateway: &Gateway, head: &Parts) -> Result<(Client, PrincipalId), Fault> {
        let credential = bearer(&head.headers)?;
        let client = gateway.client_for(head).acting_for(credential)?;
        let hash = *blake3::hash(credential.as_bytes()).as_bytes();
        let remembered = self.find(&hash);
        let user = match remembered {
            Some(user) => user,
            None => {
                let user = PrincipalId::from_slice(&client.who_am_i().await?.principal_id)?;
                self.known.insert(hash, (user, Instant::now()));
                user
            }
        };
        transport::admit_user(&head.extensions, user);
        Ok((client, user))
    }

    fn find(&self, hash: &[u8; 32]) -> Option<PrincipalId> {
        self.known.get(hash).filter(|(_, since)| since.elapsed() < REMEMBERED).map(|(user, _)| user)
    }
}
