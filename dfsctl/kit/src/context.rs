//! What every command needs: where to print, and the cluster to talk to.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use dfs_client::config::{contexts_file, login_file};
use dfs_client::contexts::Contexts;
use dfs_client::{Client, Config};

use crate::known_servers::KnownServers;
use crate::machine_config;
use crate::{CliError, Exit, Output};

type Says = Box<dyn Fn() -> String + Send>;

/// Cheap to clone.
#[derive(Clone)]
pub struct Context {
    pub output: Output,
    config: Option<PathBuf>,
    name: Option<String>,
    timeout: Option<Duration>,
    on_interrupt: Arc<Mutex<Option<Says>>>,
    known_servers: Arc<Mutex<Option<(KnownServers, Client)>>>,
}

impl Context {
    /// `name`: of a cluster that `dfsctl context` knows. `timeout`: how long a call may take, if that was said.
    pub fn new(
        config: Option<PathBuf>,
        name: Option<String>,
        timeout: Option<Duration>,
        output: Output,
    ) -> Self {
        let (on_interrupt, known_servers) = (Arc::default(), Arc::default());
        Self { output, config, name, timeout, on_interrupt, known_servers }
    }

    /// The same output and time-out for another cluster.
    pub fn of_cluster(&self, config: Option<PathBuf>, name: Option<String>) -> Self {
        Self::new(config, name, self.timeout, self.output)
    }

    /// How long a call may take, if the command line or the environment says so.
    pub fn timeout(&self) -> Option<Duration> {
        self.timeout
    }

    /// Whether the command line names a cluster.
    pub fn names_cluster(&self) -> bool {
        self.config.is_some() || self.name.is_some()
    }

    /// The configuration file in use.
    pub fn config_file(&self) -> Result<PathBuf, CliError> {
        match (&self.config, &self.name) {
            (Some(path), _) => Ok(path.clone()),
            (None, Some(name)) => {
                let file = contexts_file().unwrap_or_default();
                find(&Contexts::load(&file)?, name)
            }
            (None, None) => Config::find().or_else(|error| {
                // A context that is broken must not lead to another cluster.
                let is_chosen = contexts_file()
                    .is_some_and(|file| !Contexts::load(&file).is_ok_and(|all| all.current.is_none()));
                machine_config::find().filter(|_| !is_chosen).ok_or_else(|| error.into())
            }),
        }
    }

    /// What a configuration file says, and what the command line says instead.
    pub fn read_config(&self, file: &Path) -> Result<Config, CliError> {
        let mut config = Config::from_file(file)?;
        if let Some(timeout) = self.timeout {
            config.set_timeout(timeout);
        }
        Ok(config)
    }

    /// A client of the configured cluster. It asks the metadata server first that answered the last command, and also knows
    /// those that the configuration does not name.
    pub async fn client(&self) -> Result<Client, CliError> {
        self.client_with(|_| {}).await
    }

    /// The same, and its calls go to the metadata server that leads.
    pub async fn client_of_the_leader(&self) -> Result<Client, CliError> {
        self.client_with(|config| config.asks_leader = true).await
    }

    /// The same with the API key in this file, in place of the configured key or session.
    pub async fn client_with_key(&self, file: &Path) -> Result<Client, CliError> {
        let key = crate::text_file::read_not_blank(file, "an API key")?;
        self.client_with(|config| {
            (config.api_key, config.session_file) = (key.trim().to_owned().into(), None)
        })
        .await
    }

    async fn client_with(&self, change: impl FnOnce(&mut Config)) -> Result<Client, CliError> {
        let file = self.config_file()?;
        let mut config = self.read_config(&file)?;
        // Somebody who has logged in wants to be that user.
        let session = login_file(config.cluster_id, &file).filter(|session| session.is_file());
        config.session_file = config.session_file.or(session);
        change(&mut config);
        if file == machine_config::keyless_file()
            && config.api_key.is_empty()
            && config.session_file.is_none()
        {
            let error = CliError::failed("you are not logged in to this machine's cluster");
            return Err(CliError { exit: Exit::Denied, ..error }.with_hint(
                "use `dfsctl login`, or name a dfsctl.toml that has an API key with --config. Root on the first machine has one",
            ));
        }
        let known = KnownServers::tell(&mut config);
        let client = Client::connect(config).await?;
        *self.known_servers.lock().unwrap_or_else(PoisonError::into_inner) = Some((known, client.clone()));
        Ok(client)
    }

    /// When the command has ended: notes for the next one which metadata server answered, and where the others are.
    pub fn keep_known_servers(&self) {
        if let Some((known, client)) = &*self.known_servers.lock().unwrap_or_else(PoisonError::into_inner) {
            known.keep(client);
        }
    }

    /// What to say when Ctrl-C ends the command from here on.
    pub fn set_interrupt_message(&self, message: impl Into<String>) {
        let message = message.into();
        self.say_when_interrupted(move || message.clone());
    }

    /// The same, made when it happens, so that it can tell how far the command came.
    pub fn say_when_interrupted(&self, says: impl Fn() -> String + Send + 'static) {
        *self.on_interrupt.lock().unwrap_or_else(PoisonError::into_inner) = Some(Box::new(says));
    }

    pub fn interrupt_message(&self) -> String {
        let says = self.on_interrupt.lock().unwrap_or_else(PoisonError::into_inner);
        says.as_ref().map_or_else(|| "interrupted".to_owned(), |says| says())
    }
}

/// The hint that errors of this kind usually have is about files, so it is left out.
pub fn find(contexts: &Contexts, name: &str) -> Result<PathBuf, CliError> {
    contexts.get(name).map_err(|error| CliError { hint: None, ..error.into() })
}
