//! Who calls the port for HTTP: somebody with an API key, or with the access token of a session. The metadata service says
//! who that is, before anything of a body is read.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use dfs_client::Client;
use dfs_types::PrincipalId;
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
type Known = BTreeMap<[u8; 32], (PrincipalId, Instant)>;

/// Remembers who has called lately. Clones share it.
#[derive(Clone, Default)]
pub struct Callers {
    known: Arc<Mutex<Known>>,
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
                self.remember(hash, user);
                user
            }
        };
        transport::admit_user(&head.extensions, user);
        Ok((client, user))
    }

    fn find(&self, hash: &[u8; 32]) -> Option<PrincipalId> {
        let known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        known.get(hash).filter(|(_, since)| since.elapsed() < REMEMBERED).map(|(user, _)| *user)
    }

    fn remember(&self, hash: [u8; 32], user: PrincipalId) {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        if known.len() >= MOST_REMEMBERED {
            known.retain(|_, (_, since)| since.elapsed() < REMEMBERED);
        }
        if known.len() < MOST_REMEMBERED {
            known.insert(hash, (user, Instant::now()));
        }
    }
}
