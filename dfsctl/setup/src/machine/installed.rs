//! The servers that are set up on this machine, by joining or by hand: one for each settings file that a unit reads.

use std::path::{Path, PathBuf};

use cluster_health::machines::{disk_of_member, machine_of};
use serde::Deserialize;
use server_kit::MasterKeySource;

use super::SETTINGS_DIR;
use crate::{CliError, text_file};

pub(super) const METADATA_UNIT: &str = "dfs-metadata-server.service";
/// As whom the units run.
pub(super) const SERVICE_USER: &str = "dfs";

/// What the commands of this machine need of a settings file.
#[derive(Deserialize, Clone)]
pub(crate) struct InstalledServer {
    #[serde(skip)]
    pub file: PathBuf,
    #[serde(skip)]
    pub unit: String,
    pub id: Option<String>,
    pub ca: PathBuf,
    pub cert: PathBuf,
    pub key: PathBuf,
    pub data_dir: Option<PathBuf>,
    pub master_key_file: Option<PathBuf>,
    pub master_key_command: Option<String>,
    pub listen: Option<String>,
    pub advertise: Option<String>,
    pub s3_listen: Option<String>,
    pub web_listen: Option<String>,
    #[serde(default)]
    pub metadata: Vec<String>,
}

impl InstalledServer {
    pub fn read(file: &Path) -> Result<Self, CliError> {
        let read: Self = toml::from_str(&text_file::read(file)?)
            .map_err(|error| CliError::failed(format!("{}: {}", file.display(), error.message())))?;
        Ok(Self { file: file.to_owned(), unit: unit_of(file).unwrap_or_default(), ..read })
    }

    /// Whether it is a metadata server.
    pub(super) fn is_member(&self) -> bool {
        self.unit.starts_with("dfs-metadata-server")
    }

    /// Of a metadata server. Root runs a command as the server would.
    pub(super) fn master_key_source(&self) -> Result<MasterKeySource, CliError> {
        MasterKeySource::from_settings(self.master_key_file.clone(), self.master_key_command.as_deref())
            .map(|source| source.for_user(SERVICE_USER))
            .map_err(|error| CliError::failed(format!("{}: {}", self.file.display(), error.message)))
    }

    /// The data disk on which this metadata server keeps its state.
    pub(super) fn member_disk(&self) -> Option<&Path> {
        self.data_dir.as_deref().filter(|_| self.is_member()).and_then(super::disk_layout::disk_of)
    }

    /// Where it reaches a metadata server. A metadata server reaches itself.
    pub fn metadata_addresses(&self) -> Vec<String> {
        match self.metadata.is_empty() {
            true => self.advertise.iter().chain(&self.listen).take(1).cloned().collect(),
            false => self.metadata.clone(),
        }
    }

    /// The last one answers probes.
    pub fn ports(&self) -> Vec<u16> {
        let addresses = [&self.listen, &self.s3_listen, &self.web_listen].into_iter().flatten();
        addresses.filter_map(|address| address.rsplit_once(':')?.1.parse().ok()).collect()
    }
}

pub(crate) fn metadata_settings() -> PathBuf {
    Path::new(SETTINGS_DIR).join("metadata-server.toml")
}

/// Of one of this machine's metadata servers.
pub(crate) fn master_key_source() -> Option<MasterKeySource> {
    settings_files().ok()?.iter().find_map(|file| InstalledServer::read(file).ok()?.master_key_source().ok())
}

/// Under which this machine has joined.
pub(crate) fn machine_name() -> Option<String> {
    let name = |file: &PathBuf| machine_of(&InstalledServer::read(file).ok()?.id?).map(str::to_owned);
    settings_files().ok()?.iter().find_map(name)
}

/// Those of metadata servers first, because the others depend on them.
pub(crate) fn settings_files() -> Result<Vec<PathBuf>, CliError> {
    let listed =
        std::fs::read_dir(SETTINGS_DIR).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut files: Vec<PathBuf> =
        listed.map_err(|error| CliError::io(format!("reading {SETTINGS_DIR}"), error))?;
    files.retain(|file| unit_of(file).is_some());
    let is_member = |file: &Path| unit_of(file).is_some_and(|unit| unit.starts_with("dfs-metadata-server"));
    files.sort_by_key(|file| (!is_member(file), *file != metadata_settings(), file.clone()));
    Ok(files)
}

pub(super) fn unit_of(settings: &Path) -> Option<String> {
    match settings.file_name()?.to_str()?.strip_suffix(".toml")? {
        program @ ("metadata-server" | "chunk-server" | "gateway" | "ipfs-bridge") => {
            Some(format!("dfs-{program}.service"))
        }
        other => match other.strip_prefix("metadata-server-") {
            Some(name) => disk_of_member(name).map(|_| format!("dfs-metadata-server@{name}.service")),
            None => Some(format!("dfs-chunk-server@{}.service", other.strip_prefix("chunk-server-")?)),
        },
    }
}
