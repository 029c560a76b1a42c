//! The API key that a `dfsctl.toml` names, for programs that run longer than a key is good.

use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use dfs_types::ClusterId;
use tonic::metadata::{Ascii, MetadataValue};

use crate::credential::{Credential, header};
use crate::{Client, Config, Result};

const READ_INTERVAL: Duration = Duration::from_secs(1);

impl Client {
    /// The same client, which reads this `dfsctl.toml` and its key again: once a second while it makes calls, and when a server
    /// refuses the key. A file that cannot be read, has no key or is for another cluster changes nothing. A client that has a
    /// session, or no key, stays as it is.
    ///
    /// # Errors
    /// `invalid_argument` if the present key cannot be one.
    pub fn following_key_of(&self, config_file: PathBuf) -> Result<Self> {
        let config = self.config();
        if config.session_file.is_some() || config.api_key.is_empty() {
            return Ok(self.clone());
        }
        let held = Mutex::new((header(&config.api_key)?, Instant::now()));
        let key = ConfiguredKey { config_file, cluster: config.cluster_id, held };
        Ok(self.showing(Credential::Configured(key), self.inner.rpc.plain_http))
    }
}

pub(crate) struct ConfiguredKey {
    config_file: PathBuf,
    cluster: ClusterId,
    /// The key, and when the last read began.
    held: Mutex<(MetadataValue<Ascii>, Instant)>,
}

impl ConfiguredKey {
    pub fn as_it_is(&self) -> MetadataValue<Ascii> {
        self.held().0.clone()
    }

    pub async fn present(&self) -> MetadataValue<Ascii> {
        let is_due = self.held().1.elapsed() >= READ_INTERVAL;
        if is_due { self.read().await } else { self.as_it_is() }
    }

    pub async fn read(&self) -> MetadataValue<Ascii> {
        self.held().1 = Instant::now();
        let file = self.config_file.clone();
        if let Ok(Ok(config)) = tokio::task::spawn_blocking(move || Config::from_file(file)).await
            && config.cluster_id == self.cluster
            && !config.api_key.is_empty()
            && let Ok(key) = header(&config.api_key)
        {
            self.held().0 = key;
        }
        self.as_it_is()
    }

    fn held(&self) -> MutexGuard<'_, (MetadataValue<Ascii>, Instant)> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
