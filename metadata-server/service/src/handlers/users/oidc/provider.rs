//! The configured providers, each with a cache of its discovery document and keys. Nothing is fetched before the first use, so a
//! provider that is down does not keep a server from starting.

use std::fmt;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use dfs_types::{DfsError, MonotonicMillis};
use serde_json::Value;
use tokio::time::timeout;

use super::http::ProviderClient;
use super::oauth_client::OAuthClient;
use super::settings::{self, ProviderSettings};
use super::{excerpt, invalid, unusable};

/// Keys are fetched again at this age, so one that the provider has withdrawn stops counting.
const REFRESH_AFTER_MS: u64 = 10 * 60_000;
/// While the provider is down they serve up to this age.
const MAX_AGE_MS: u64 = 24 * 3_600_000;
/// Anybody can invent a `kid`.
const REFETCH_INTERVAL_MS: u64 = 60_000;
/// Between fetches while nothing is cached.
const RETRY_INTERVAL_MS: u64 = 5_000;
/// Less than a gateway waits before it takes this member for dead. The fetch goes on.
const FETCH_WAIT: Duration = Duration::from_millis(2_500);

#[derive(Clone, Default)]
pub struct Providers(Vec<Arc<Provider>>);

impl fmt::Debug for Providers {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_list().entries(self.0.iter().map(|provider| &provider.name)).finish()
    }
}

impl Providers {
    /// # Errors
    /// `invalid_argument` for a mistake in this file, or in one that it names.
    pub fn load(file: &Path) -> Result<Self, DfsError> {
        let wrong = |why: String| invalid(format!("oidc_providers_file: {}: {why}", file.display()));
        let bytes = std::fs::read(file).map_err(|error| wrong(error.to_string()))?;
        let folder = file.parent().unwrap_or(file);
        let all = settings::parse(&bytes).map_err(wrong)?.into_iter().map(|(name, settings)| {
            Provider::new(&name, settings, folder)
                .map(Arc::new)
                .map_err(|why| wrong(format!("[{name}]: {why}")))
        });
        all.collect::<Result<_, _>>().map(Self)
    }

    /// Whether a provider's claims can make users members of this group.
    pub(crate) fn maps_to(&self, group: &str) -> bool {
        self.0.iter().any(|provider| provider.settings.groups.values().any(|ours| ours == group))
    }

    /// Whether a login at this issuer can create a user.
    pub(crate) fn creates_users(&self, issuer: &str) -> bool {
        let mut all = self.0.iter().map(|provider| &provider.settings);
        all.any(|settings| settings.issuer_id() == issuer && !settings.new_user_groups.is_empty())
    }

    /// A provider for logins. An empty name stands for the only one.
    pub(super) fn named(&self, name: &str) -> Result<&Arc<Provider>, DfsError> {
        let all: Vec<_> = self.0.iter().filter(|provider| !provider.settings.client_id.is_empty()).collect();
        match all[..] {
            [] => Err(unusable("this cluster has no single sign-on: see the setting oidc_providers_file")),
            [only] if name.is_empty() => Ok(only),
            _ => all.iter().copied().find(|provider| provider.name == name).ok_or_else(|| {
                let names: Vec<_> = all.iter().map(|provider| provider.name.as_str()).collect();
                invalid(format!("name one of this cluster's identity providers: {}", names.join(", ")))
            }),
        }
    }

    pub(super) fn for_sts(&self, issuer: &str) -> Option<&Arc<Provider>> {
        let found =
            self.0.iter().find(|provider| provider.settings.issuer_id() == issuer.trim_end_matches('/'));
        found.filter(|provider| !provider.settings.sts_audiences.is_empty())
    }
}

pub(super) struct Provider {
    pub name: String,
    pub settings: ProviderSettings,
    pub http: ProviderClient,
    pub code_client: OAuthClient,
    pub device_client: OAuthClient,
    /// The provider has given a device code only with PKCE.
    pub device_needs_pkce: AtomicBool,
    cache: Mutex<Option<Arc<Discovery>>>,
    /// Held during a fetch.
    backoff: Arc<tokio::sync::Mutex<FetchBackoff>>,
}

pub(super) struct Discovery {
    pub document: Value,
    /// JWKs, parsed when they are used: a set may hold kinds that we do not know.
    pub keys: Vec<Value>,
    fetched: MonotonicMillis,
}

impl Discovery {
    /// Dex does not name itself, but its paths are fixed.
    pub fn is_dex(&self) -> bool {
        let issuer = self.document["issuer"].as_str().unwrap_or_default().trim_end_matches('/');
        self.document["jwks_uri"] == format!("{issuer}/keys")
            && self.document["device_authorization_endpoint"] == format!("{issuer}/device/code")
    }
}

#[derive(Default)]
struct FetchBackoff {
    until: MonotonicMillis,
    failure: Option<DfsError>,
}

impl Provider {
    fn new(name: &str, settings: ProviderSettings, folder: &Path) -> Result<Self, String> {
        let ca = settings.ca.as_ref().map(|file| folder.join(file));
        let client = |id: &str, secret_file: Option<&Path>, setting: &str| {
            let file = secret_file.map(|file| folder.join(file));
            OAuthClient::new(id, file.as_deref(), settings.client_auth)
                .map_err(|why| format!("{setting}: {why}"))
        };
        let main_client =
            || client(&settings.client_id, settings.client_secret_file.as_deref(), "client_secret_file");
        let code_client = main_client()?;
        let device_client = match &settings.device_client_id {
            Some(id) => {
                client(id, settings.device_client_secret_file.as_deref(), "device_client_secret_file")?
            }
            None => main_client()?,
        };
        Ok(Self {
            name: name.to_owned(),
            http: ProviderClient::new(&settings.issuer, ca.as_deref())?,
            code_client,
            device_client,
            device_needs_pkce: AtomicBool::new(false),
            settings,
            cache: Mutex::default(),
            backoff: Arc::default(),
        })
    }

    pub async fn discovery(self: &Arc<Self>, now: MonotonicMillis) -> Result<Arc<Discovery>, DfsError> {
        match self.cached(now, REFRESH_AFTER_MS) {
            Some(found) => Ok(found),
            None => self.refetch(now).await,
        }
    }

    /// Fetches unless that was tried a short while ago, and gives the newest that there is.
    pub async fn refetch(self: &Arc<Self>, now: MonotonicMillis) -> Result<Arc<Discovery>, DfsError> {
        let failure = timeout(FETCH_WAIT, self.fetch_once(now)).await.ok().flatten();
        let late =
            || unusable(format!("the identity provider {} did not answer in time: try again", self.name));
        self.cached(now, MAX_AGE_MS).ok_or_else(|| failure.unwrap_or_else(late))
    }

    fn cached(&self, now: MonotonicMillis, max_age_ms: u64) -> Option<Arc<Discovery>> {
        let cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        cache.clone().filter(|found| now < found.fetched + max_age_ms)
    }

    /// Gives the error of the latest fetch.
    async fn fetch_once(self: &Arc<Self>, now: MonotonicMillis) -> Option<DfsError> {
        let mut backoff = Arc::clone(&self.backoff).lock_owned().await;
        if now < backoff.until {
            return backoff.failure.clone();
        }
        let is_first = self.cached(now, MAX_AGE_MS).is_none();
        backoff.until = now + if is_first { RETRY_INTERVAL_MS } else { REFETCH_INTERVAL_MS };
        let this = Arc::clone(self);
        // In a task, or a caller who hangs up would use up everybody's fetch.
        let task = tokio::spawn(async move {
            let fetched = this.fetch(now).await;
            backoff.failure = fetched.as_ref().err().cloned();
            match fetched {
                Ok(found) => {
                    *this.cache.lock().unwrap_or_else(PoisonError::into_inner) = Some(Arc::new(found))
                }
                Err(error) => tracing::warn!(provider = this.name, %error, "OpenID Connect discovery failed"),
            }
            backoff.failure.clone()
        });
        task.await.ok().flatten()
    }

    async fn fetch(&self, now: MonotonicMillis) -> Result<Discovery, DfsError> {
        let issuer = self.settings.issuer_id();
        let document = self.http.get(&format!("{issuer}/.well-known/openid-configuration"), None).await?;
        let named = document["issuer"].as_str().unwrap_or_default();
        if named.trim_end_matches('/') != issuer {
            return Err(unusable(format!(
                "the identity provider {issuer} names another issuer: {}",
                excerpt(named)
            )));
        }
        match self.http.get(self.http.url_in(&document, "jwks_uri")?, None).await?["keys"].take() {
            Value::Array(keys) => Ok(Discovery { document, keys, fetched: now }),
            _ => Err(unusable(format!("the identity provider {issuer} has no keys at its jwks_uri"))),
        }
    }
}
