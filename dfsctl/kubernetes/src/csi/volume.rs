//! What the kubelet asks to have mounted. The author of any pod can write an inline volume, so only known options pass.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tonic::Status;

use super::messages::{NodePublishVolumeRequest, READER_ONLY};

/// The entry of a volume's Secret.
pub(super) const API_KEY: &str = "api.key";
const ATTRIBUTES: [&str; 3] = ["bucket", "prefix", "mountOptions"];

/// One volume in one pod. The mounter stores it as JSON, so a new field needs a default.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Volume {
    pub volume_id: String,
    pub target: String,
    /// `dfs://BUCKET/PREFIX`
    pub address: String,
    pub read_only: bool,
    pub no_exec: bool,
    pub strict: bool,
    /// Options of `dfsctl mount` that have a value, without their dashes.
    pub options: BTreeMap<String, String>,
}

impl Volume {
    pub fn parse(request: &NodePublishVolumeRequest) -> Result<Self, Status> {
        let capability = request.volume_capability.as_ref();
        let capability =
            capability.ok_or_else(|| Status::invalid_argument("volume_capability is missing"))?;
        let mount = capability.mount.as_ref();
        let mount =
            mount.ok_or_else(|| Status::invalid_argument("only volumeMode: Filesystem is supported"))?;
        let context = &request.volume_context;
        // Kubernetes' own attributes have a domain before a slash.
        if let Some(name) =
            context.keys().find(|name| !name.contains('/') && !ATTRIBUTES.contains(&name.as_str()))
        {
            let known = ATTRIBUTES.join(", ");
            return Err(Status::invalid_argument(format!(
                "unknown volume attribute {name:?}: there are {known}"
            )));
        }
        let attribute = |name: &str| context.get(name).map_or("", |value| value.trim());
        let bucket = attribute("bucket").trim_start_matches("dfs://").trim_matches('/');
        if bucket.is_empty() || bucket.contains('/') {
            return Err(Status::invalid_argument(
                "the volume attribute `bucket` must be the name of a bucket; a folder goes into `prefix`",
            ));
        }
        let is_reader = capability.access_mode.as_ref().is_some_and(|mode| READER_ONLY.contains(&mode.value));
        // A pod may run as any user, and must be able to write what has no mode stored, such as the root.
        let modes = [("dir-mode", "777"), ("file-mode", "666")];
        let mut volume = Self {
            volume_id: request.volume_id.clone(),
            target: request.target_path.clone(),
            address: format!("dfs://{bucket}/{}", attribute("prefix").trim_matches('/')),
            read_only: request.readonly || is_reader,
            no_exec: false,
            strict: false,
            options: modes.into_iter().map(|(name, mode)| (name.to_owned(), mode.to_owned())).collect(),
        };
        let lists = mount.mount_flags.iter().map(String::as_str).chain([attribute("mountOptions")]);
        for option in lists.flat_map(|list| list.split(',')) {
            volume.set(option)?;
        }
        if !mount.volume_mount_group.is_empty() {
            volume.set(&format!("gid={}", mount.volume_mount_group))?;
        }
        Ok(volume)
    }

    fn set(&mut self, option: &str) -> Result<(), Status> {
        let (name, value) = option.split_once('=').unwrap_or((option, ""));
        let (name, value) = (name.trim().trim_start_matches('-').replace('_', "-"), value.trim());
        let is_valid = match name.as_str() {
            "uid" | "gid" => value.parse::<u32>().is_ok(),
            "file-mode" | "dir-mode" => u32::from_str_radix(value, 8).is_ok_and(|mode| mode <= 0o7777),
            _ => false,
        };
        match (name.as_str(), value) {
            ("" | "rw" | "nosuid" | "nodev" | "noatime" | "allow-other", "") => {}
            ("ro" | "read-only", "") => self.read_only = true,
            ("noexec" | "no-exec", "") => self.no_exec = true,
            ("strict", "") => self.strict = true,
            _ if is_valid => {
                self.options.insert(name.clone(), value.to_owned());
            }
            _ => {
                return Err(Status::invalid_argument(format!(
                    "wrong mount option {option:?}: there are ro, noexec, strict, uid=NUMBER, gid=NUMBER, \
                     file-mode=OCTAL and dir-mode=OCTAL"
                )));
            }
        }
        Ok(())
    }

    /// For `dfsctl mount`.
    pub fn arguments(&self) -> Vec<String> {
        let mut arguments = vec![self.address.clone(), "--allow-other".to_owned()];
        let flags = [("--read-only", self.read_only), ("--no-exec", self.no_exec), ("--strict", self.strict)];
        arguments.extend(flags.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag.to_owned()));
        arguments.extend(self.options.iter().map(|(name, value)| format!("--{name}={value}")));
        arguments
    }
}

pub(super) fn api_key(request: &NodePublishVolumeRequest) -> Result<String, Status> {
    let key = request.secrets.get(API_KEY).map_or("", |key| key.trim_start_matches('\u{feff}').trim());
    if key.is_empty() {
        return Err(Status::invalid_argument(format!(
            "the volume needs a nodePublishSecretRef to a Secret that has an API key as {API_KEY}"
        )));
    }
    Ok(key.to_owned())
}
