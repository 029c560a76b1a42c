//! What the chart tells its jobs: all names and numbers of one Helm release, as JSON.

use dfs_client::ErasureCode;
use dfs_types::input::is_bare_number;
use dfs_types::{Actions, BucketName};
use dfsctl_kit::flag_values::minutes_warning;
use serde::Deserialize;

use crate::{CliError, format};

#[derive(Deserialize, Clone, Debug)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Release {
    pub namespace: String,
    /// The Secret with `ca.pem` and `ca.key`. If it does not exist beside certificates, the root is offline.
    pub authority_secret: String,
    /// The Secret with `master.key` and `admin.key`.
    pub keys_secret: String,
    /// The operator has made `keys_secret`, so no job makes a master key or a root.
    pub keys_exist: bool,
    /// The Secret with `dfsctl.toml`, `ca.pem` and `admin.key`.
    pub client_secret: String,
    pub metadata: ServerSet,
    pub chunk: ServerSet,
    pub gateways: Vec<GatewayCertificate>,
    pub gateway_deployment: Option<String>,
    pub s3_endpoint: String,
    pub s3_region: String,
    pub buckets: Vec<BucketSpec>,
    pub s3_keys: Vec<S3KeySpec>,
    /// A job fails when nothing has moved for so long.
    pub patience_seconds: u64,
    pub ok_to_stop: bool,
    /// Metadata and chunk servers get a renewed certificate without a new pod.
    pub reloads_certificates: bool,
    // The chart of release 0.10 writes none of the rest.
    /// One pod runs `dfsctl serve`, and has the keys on `standalone_claim`.
    #[serde(default)]
    pub standalone: bool,
    #[serde(default)]
    pub standalone_claim: String,
    #[serde(default)]
    pub backup_claim: String,
    /// By the names of their StatefulSets.
    #[serde(default)]
    pub claim_templates: Vec<VolumeSpec>,
    /// The claims that are objects of the release.
    #[serde(default)]
    pub single_claims: Vec<VolumeSpec>,
    pub rollout_job: Option<String>,
}

#[derive(Deserialize, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub(super) struct VolumeSpec {
    pub name: String,
    /// Where the values have it, such as `chunk.storage`.
    pub values: String,
    /// That of a PersistentVolumeClaim.
    pub spec: serde_json::Value,
}

/// A StatefulSet. Each pod is a server with the pod's name.
#[derive(Deserialize, Clone, Debug)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct ServerSet {
    pub stateful_set: String,
    pub replicas: u32,
    /// A pod's host name is its name, a dot, and this.
    pub domain: String,
    pub port: u16,
    /// The name of the volume claim template.
    pub claim: String,
    /// Has `ca.pem`, and `POD.pem` and `POD.key` for each pod.
    pub secret: String,
    /// Further names in each pod's certificate.
    pub hosts: Vec<String>,
}

/// One certificate for all pods of a kind, in a Secret with `ca.pem`, `cert.pem` and `key.pem`.
#[derive(Deserialize, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub(super) struct GatewayCertificate {
    pub id: String,
    pub secret: String,
    pub hosts: Vec<String>,
}

/// A setting that is absent is left to the cluster and its users.
#[derive(Deserialize, Clone, Debug, Default)]
#[serde(deny_unknown_fields)]
pub(super) struct BucketSpec {
    pub name: String,
    pub copies: Option<u32>,
    pub erasure: Option<String>,
    pub versioning: Option<bool>,
    pub keep: Option<String>,
}

#[derive(Deserialize, Clone, Debug)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct S3KeySpec {
    pub secret_name: String,
    pub namespace: String,
    /// Empty: all buckets.
    pub buckets: Vec<String>,
    pub access: Access,
    pub prefix: String,
}

#[derive(Deserialize, Clone, Copy, Debug)]
#[serde(rename_all = "lowercase")]
pub(super) enum Access {
    Read,
    Write,
    Edit,
    Manage,
}

impl Release {
    /// Also checks what only the last job uses, so that a mistake stops an upgrade before it changes anything.
    pub fn parse(json: &str) -> Result<Self, CliError> {
        let release: Self = serde_json::from_str(json).map_err(|error| {
            CliError::usage(format!("the description of the release cannot be read: {error}"))
                .with_hint("use the dfsctl image of the chart's own version")
        })?;
        if release.metadata.replicas == 0 || release.chunk.replicas == 0 {
            return Err(CliError::usage("a cluster needs metadata servers and chunk servers: replicas is 0"));
        }
        for (at, bucket) in release.buckets.iter().enumerate() {
            if release.buckets[..at].iter().any(|other| other.name == bucket.name) {
                return Err(bucket.invalid("it is named twice"));
            }
            BucketName::new(bucket.name.as_str()).map_err(|error| bucket.invalid(error.message))?;
            bucket.keep_ms()?;
            if bucket.code()?.is_some() && bucket.copies.is_some() {
                return Err(bucket.invalid("give copies or erasure, not both"));
            }
        }
        let own = release.secret_names();
        for (at, key) in release.s3_keys.iter().enumerate() {
            if key.prefix.contains('*') || key.prefix.contains("://") {
                let message = format!("s3Keys: {}: prefix is a folder, such as app/", key.secret_name);
                return Err(CliError::usage(message));
            }
            let is_own = key.namespace == release.namespace && own.contains(&key.secret_name.as_str());
            if is_own || release.s3_keys[..at].iter().any(|other| other.label() == key.label()) {
                let name = &key.secret_name;
                return Err(CliError::usage(format!("s3Keys: the Secret {name} has another use already")));
            }
        }
        Ok(release)
    }

    /// In the order in which they are written: nothing is stored before the key that it depends on.
    pub fn secret_names(&self) -> Vec<&str> {
        let first = [&self.authority_secret, &self.keys_secret, &self.metadata.secret, &self.chunk.secret];
        let gateways = self.gateways.iter().map(|gateway| &gateway.secret);
        first.into_iter().chain(gateways).chain([&self.client_secret]).map(String::as_str).collect()
    }

    pub fn drops(&self, pod: &str) -> bool {
        self.sets().iter().any(|set| set.drops(pod))
    }

    pub fn sets(&self) -> [&ServerSet; 2] {
        [&self.metadata, &self.chunk]
    }
}

impl ServerSet {
    pub fn pods(&self) -> impl Iterator<Item = String> {
        (0..self.replicas).map(|ordinal| format!("{}-{ordinal}", self.stateful_set))
    }

    /// None if no pod of this StatefulSet can have the name.
    pub fn ordinal(&self, pod: &str) -> Option<u32> {
        let digits = pod.strip_prefix(self.stateful_set.as_str())?.strip_prefix('-')?;
        digits.parse::<u32>().ok().filter(|ordinal| ordinal.to_string() == digits)
    }

    pub fn keeps(&self, pod: &str) -> bool {
        self.ordinal(pod).is_some_and(|ordinal| ordinal < self.replicas)
    }

    pub fn drops(&self, pod: &str) -> bool {
        self.ordinal(pod).is_some_and(|ordinal| ordinal >= self.replicas)
    }

    pub fn host(&self, pod: &str) -> String {
        format!("{pod}.{}", self.domain)
    }

    pub fn address(&self, pod: &str) -> String {
        format!("{}:{}", self.host(pod), self.port)
    }
}

impl BucketSpec {
    pub fn code(&self) -> Result<Option<ErasureCode>, CliError> {
        let code = self.erasure.as_deref().map(|text| text.trim().parse::<ErasureCode>());
        code.transpose().map_err(|error| self.invalid(error))
    }

    /// Refuses a retention that may be meant much longer than it would be read.
    pub fn keep_ms(&self) -> Result<Option<u64>, CliError> {
        let Some(given) = self.keep.as_deref().map(str::trim) else { return Ok(None) };
        let ms = format::parse_duration_ms(given).map_err(|error| self.invalid(error))?;
        let no_unit =
            (is_bare_number(given) && ms > 0).then(|| format!("needs a unit: write {given}d or {given}s"));
        match no_unit.or_else(|| minutes_warning(given)) {
            Some(why) => Err(self.invalid(format!("the trash retention {given} {why}"))),
            None => Ok(Some(ms)),
        }
    }

    fn invalid(&self, why: impl std::fmt::Display) -> CliError {
        CliError::usage(format!("buckets: {}: {why}", self.name))
    }
}

impl S3KeySpec {
    pub const LABEL_PREFIX: &str = "kubernetes:";

    /// By this the cluster knows which key was made for which Secret.
    pub fn label(&self) -> String {
        format!("{}{}/{}", Self::LABEL_PREFIX, self.namespace, self.secret_name)
    }

    pub fn actions(&self) -> u32 {
        let actions = match self.access {
            Access::Read => Actions::READ,
            Access::Write => Actions::WRITE,
            Access::Edit => Actions::EDIT,
            Access::Manage => Actions::ALL,
        };
        actions.bits()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn description(members: u32, nodes: u32) -> Value {
        let set = |name: &str, replicas: u32, hosts: &[&str]| {
            json!({
                "statefulSet": name, "replicas": replicas, "domain": format!("{name}.dfs.svc"), "port": 8080,
                "claim": "data", "secret": format!("{name}-tls"), "hosts": hosts,
            })
        };
        json!({
            "namespace": "dfs", "authoritySecret": "authority", "keysSecret": "cluster-keys", "keysExist": false,
            "clientSecret": "dfsctl", "metadata": set("metadata", members, &["api.dfs.svc"]),
            "chunk": set("chunk", nodes, &[]),
            "gateways": [{ "id": "gateway", "secret": "gateway-tls", "hosts": ["gateway.dfs.svc"] }],
            "s3Endpoint": "https://gateway.dfs.svc:9000", "s3Region": "us-east-1", "buckets": [], "s3Keys": [],
            "patienceSeconds": 60, "okToStop": true, "reloadsCertificates": true,
        })
    }

    pub fn release(members: u32, nodes: u32) -> Release {
        Release::parse(&description(members, nodes).to_string()).unwrap()
    }

    #[test]
    fn only_its_own_pods_belong_to_a_set() {
        let chunk = release(3, 3).chunk;
        assert!(chunk.keeps("chunk-2") && chunk.drops("chunk-3") && chunk.drops("chunk-10"));
        for other in ["chunk", "chunk-", "chunk-03", "chunk-+4", "chunk-b-4", "big-chunk-4", "n4"] {
            assert_eq!(chunk.ordinal(other), None, "{other}");
        }
    }

    #[test]
    fn mistakes_in_the_values_are_found_before_anything_changes() {
        let key = |name: &str| json!({ "secretName": name, "namespace": "dfs", "buckets": [], "access": "read", "prefix": "" });
        let mut address = key("app");
        address["prefix"] = json!("s3://photos/app/");
        for (field, value, says) in [
            ("s3Keys", json!([address]), "prefix is a folder"),
            ("buckets", json!([{ "name": "abc", "erasure": "four" }]), "buckets: abc"),
            ("buckets", json!([{ "name": "abc", "keep": "soon" }]), "buckets: abc"),
            ("buckets", json!([{ "name": "abc", "erasure": "4+2", "copies": 2 }]), "not both"),
            ("buckets", json!([{ "name": "abc" }, { "name": "abc" }]), "twice"),
            ("buckets", json!([{ "name": "My Photos" }]), "buckets: My Photos"),
            ("s3Keys", json!([key("cluster-keys")]), "another use"),
            ("s3Keys", json!([key("app"), key("app")]), "another use"),
        ] {
            let mut wrong = description(3, 3);
            wrong[field] = value;
            let error = Release::parse(&wrong.to_string()).unwrap_err();
            assert!(error.message.contains(says), "{error}");
        }
    }

    #[test]
    fn a_retention_that_may_be_meant_otherwise_is_refused() {
        let read = |keep: &str| BucketSpec { keep: Some(keep.into()), ..Default::default() }.keep_ms();
        assert!(read("30").unwrap_err().message.contains("30d"));
        assert!(read("6m").unwrap_err().message.contains("6months"));
        assert_eq!(["0", "30s", "6min"].map(|keep| read(keep).unwrap()), [0, 30_000, 360_000].map(Some));
    }
}
