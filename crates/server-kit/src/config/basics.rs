//! Settings that a gateway and a bridge to IPFS have in common: how they find the cluster and prove who they are, and what they
//! tell their operator.

use std::net::SocketAddr;
use std::path::PathBuf;

use dfs_types::limits::DRAIN_DEADLINE_MS;
use dfs_types::{DfsError, ErrorCode};
use serde::{Deserialize, Serialize};

use super::{ConfigError, required};
use crate::certificates::CertificateFiles;
use crate::{LogFormat, LogSettings};

/// A part of the settings of a server, which clap and serde put in with `flatten`.
#[derive(clap::Args, Serialize, Deserialize, Clone, Debug)]
#[serde(default)]
pub struct ServerBasics {
    /// IP:PORT for /metrics in plain HTTP, without a credential [default: none]
    #[arg(long)]
    pub metrics_listen: Option<String>,
    /// Seconds that requests may go on when this server is stopped [default: 10]
    #[arg(long)]
    pub drain_seconds: Option<u64>,
    /// Certificate of the cluster's authority, PEM.
    #[arg(long)]
    pub ca: Option<PathBuf>,
    /// This server's certificate, PEM; reread at SIGHUP.
    #[arg(long)]
    pub cert: Option<PathBuf>,
    /// Its private key, PEM; nobody else may read the file.
    #[arg(long)]
    pub key: Option<PathBuf>,
    /// HOST:PORT of metadata servers; any one of them is enough.
    #[arg(long, value_delimiter = ',')]
    pub metadata: Vec<String>,
    /// A level or directives, such as info or info,h2=warn [default: info]
    #[arg(long)]
    pub log_level: Option<String>,
    /// json or plain [default: json]
    #[arg(long, value_enum)]
    pub log_format: Option<LogFormat>,
    /// Append logs here instead of writing them to standard error.
    #[arg(long)]
    pub log_file: Option<PathBuf>,
    /// Settings file (TOML).
    #[arg(long)]
    #[serde(skip)]
    pub config: Option<PathBuf>,
}

impl Default for ServerBasics {
    fn default() -> Self {
        Self {
            metrics_listen: None,
            drain_seconds: Some(DRAIN_DEADLINE_MS / 1000),
            ca: None,
            cert: None,
            key: None,
            metadata: Vec::new(),
            log_level: Some("info".to_owned()),
            log_format: Some(LogFormat::Json),
            log_file: None,
            config: None,
        }
    }
}

impl ServerBasics {
    /// Certificates and private key.
    pub fn certificates(&self) -> Result<CertificateFiles, ConfigError> {
        CertificateFiles::from_settings(&self.ca, &self.cert, &self.key)
    }

    /// At least one metadata server.
    pub fn metadata(&self) -> Result<Vec<String>, ConfigError> {
        required(Some(self.metadata.clone()).filter(|servers| !servers.is_empty()), "metadata")
    }

    /// # Errors
    /// `invalid_argument` if it is not IP:PORT.
    pub fn metrics_listen(&self) -> Result<Option<String>, DfsError> {
        match &self.metrics_listen {
            Some(_) => Ok(Some(listen_address("metrics_listen", &self.metrics_listen)?.to_string())),
            None => Ok(None),
        }
    }

    /// What the program `program` logs, and where. `id` is the name of this server.
    pub fn logs(&self, program: &str, id: Option<&str>) -> LogSettings {
        LogSettings {
            format: self.log_format.unwrap_or_default(),
            level: self.log_level.clone().unwrap_or_else(|| "info".to_owned()),
            file: self.log_file.clone(),
            server: format!("{program}/{}", id.unwrap_or("?")),
        }
    }
}

/// The address of the setting `name`.
///
/// # Errors
/// `invalid_argument` if it is not given, or not IP:PORT.
pub fn listen_address(name: &str, given: &Option<String>) -> Result<SocketAddr, DfsError> {
    let text = required(given.clone(), name)?;
    let wrong = |_| DfsError::new(ErrorCode::InvalidArgument, format!("{name}: {text:?} is not IP:PORT"));
    text.parse().map_err(wrong)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::load_from;

    #[derive(clap::Parser, Serialize, Deserialize, Default, Debug)]
    #[serde(default)]
    struct Settings {
        #[arg(long)]
        id: Option<String>,
        #[command(flatten)]
        #[serde(flatten)]
        basics: ServerBasics,
    }

    fn check(file: &str, line: &[&str]) -> Result<Settings, ConfigError> {
        let written = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(written.path(), file).unwrap();
        let config = ["server", "--config", written.path().to_str().unwrap()];
        load_from::<Settings, Settings>(config.iter().chain(line).map(Into::into), &|_| None)
    }

    #[test]
    fn they_are_given_like_all_other_settings() {
        let file = "id = \"g1\"\ndrain_seconds = 3\nmetadata = [\"m1:1\"]\nlog_format = \"plain\"\n";
        let settings = check(file, &["--metadata", "m2:1,m3:1"]).unwrap();
        let basics = settings.basics;
        assert_eq!((settings.id.as_deref(), basics.drain_seconds), (Some("g1"), Some(3)));
        assert_eq!((basics.metadata().unwrap().len(), basics.log_format), (2, Some(LogFormat::Plain)));
        assert_eq!(basics.log_level.as_deref(), Some("info"));
    }

    /// serde does not say which field of a flattened struct it could not read.
    #[test]
    fn a_wrong_value_in_the_file_is_named() {
        for name in ["id", "drain_seconds", "metadata", "log_format"] {
            let error = check(&format!("log_level = \"warn\"\n{name} = false"), &[]).unwrap_err().to_string();
            assert!(error.starts_with(&format!("setting {name} (")), "{error}");
        }
        let error = check("drain_second = 3", &[]).unwrap_err().to_string();
        assert!(error.contains("did you mean \"drain_seconds\""), "{error}");
    }
}
