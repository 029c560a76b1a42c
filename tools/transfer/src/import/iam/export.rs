//! The file of `mc admin cluster iam export`. It has secrets, so no type here is `Debug`, and no error quotes it.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tool_kit::CliError;
use zeroize::Zeroizing;

/// Most objects, lists and commas in one file. A parsed object takes about 600 bytes, however short its text is.
const MAX_FILE_VALUES: usize = 250_000;

/// MinIO's users, groups, service accounts and policies.
pub struct IamExport {
    /// Grows with the time at which MinIO wrote the file.
    pub(super) exported: u64,
    pub(super) policies: BTreeMap<String, Value>,
    pub(super) users: BTreeMap<String, User>,
    pub(super) groups: BTreeMap<String, Group>,
    pub(super) service_accounts: BTreeMap<String, ServiceAccount>,
    pub(super) user_policies: BTreeMap<String, Mapping>,
    pub(super) group_policies: BTreeMap<String, Mapping>,
}

#[derive(Deserialize)]
#[serde(from = "String")]
pub(super) struct Secret(pub Zeroizing<String>);

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct User {
    pub secret_key: Secret,
    pub status: Status,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Group {
    pub status: Status,
    pub members: Option<Vec<String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ServiceAccount {
    pub parent: String,
    pub secret_key: Secret,
    pub status: Status,
    #[serde(default)]
    pub claims: Value,
    #[serde(default)]
    pub session_policy: Value,
    pub expiration: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Mapping {
    /// Names, separated by commas.
    pub policy: String,
}

#[derive(Deserialize)]
pub(super) struct Status(String);

impl Status {
    pub fn is_enabled(&self) -> bool {
        matches!(self.0.as_str(), "enabled" | "on")
    }
}

impl From<String> for Secret {
    fn from(text: String) -> Self {
        Self(Zeroizing::new(text))
    }
}

impl IamExport {
    /// The limit of the ZIP file, and of each file in it.
    pub const MAX_BYTES: usize = 16 << 20;

    /// Reads the ZIP file.
    pub fn read(archive: &[u8]) -> Result<Self, CliError> {
        if archive.len() > Self::MAX_BYTES {
            return Err(too_large("the file in --iam"));
        }
        let export = Self::from_files(&|name| super::zip::file(archive, name, Self::MAX_BYTES))?;
        Ok(Self { exported: super::zip::time(archive).unwrap_or_default() as u64, ..export })
    }

    pub fn access_keys(&self) -> Vec<String> {
        self.users.keys().chain(self.service_accounts.keys()).cloned().collect()
    }

    /// Each file must be there, because any of them can hold a Deny.
    pub(super) fn from_files(files: Files<'_>) -> Result<Self, CliError> {
        Ok(Self {
            exported: 0,
            policies: table(files, "policies.json")?,
            users: table(files, "users.json")?,
            groups: table(files, "groups.json")?,
            service_accounts: table(files, "svcaccts.json")?,
            user_policies: table(files, "user_mappings.json")?,
            group_policies: table(files, "group_mappings.json")?,
        })
    }
}

type Files<'f> = &'f dyn Fn(&str) -> Option<Zeroizing<Vec<u8>>>;

fn table<T: DeserializeOwned>(files: Files<'_>, name: &str) -> Result<BTreeMap<String, T>, CliError> {
    let unusable = |why: String| {
        CliError::usage(format!("the file in --iam is not an export of MinIO: {name} {why}"))
            .with_hint("name the ZIP file that `mc admin cluster iam export ALIAS` writes")
    };
    let content = files(name).ok_or_else(|| unusable("is missing or damaged".to_owned()))?;
    let values = content.iter().filter(|byte| matches!(byte, b'{' | b'[' | b',')).count();
    if content.len() > IamExport::MAX_BYTES || values > MAX_FILE_VALUES {
        return Err(too_large(&format!("{name} of the file in --iam")));
    }
    let table: Option<BTreeMap<String, T>> = serde_json::from_slice(&content).map_err(|error| {
        unusable(format!("has an unknown form at line {}, column {}", error.line(), error.column()))
    })?;
    Ok(table.unwrap_or_default())
}

fn too_large(what: &str) -> CliError {
    let mebibytes = IamExport::MAX_BYTES >> 20;
    CliError::usage(format!("{what} is too large (limit {mebibytes} MiB, and {MAX_FILE_VALUES} JSON values)"))
        .with_hint("name the ZIP file that `mc admin cluster iam export ALIAS` writes")
}
