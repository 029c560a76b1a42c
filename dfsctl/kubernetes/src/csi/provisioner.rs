//! Polls claims and PersistentVolumes, and does what is missing. It can create Secrets, but neither read nor delete one,
//! because the master key is in the same namespace.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

use http::Method;
use serde_json::{Value, json};

use super::super::api::{KubernetesApi, core_path, text};
use super::super::secret::Secret;
use super::volume::API_KEY;
use super::{ProvisionerArgs, buckets, claim};
use crate::format::printable;
use crate::{CliError, Context, Exit};

const POLL: Duration = Duration::from_secs(5);
const MAX_BACKOFF: Duration = Duration::from_secs(300);
const CLAIMS: &str = "/api/v1/persistentvolumeclaims";
const VOLUMES: &str = "/api/v1/persistentvolumes";
const CLASSES: &str = "/apis/storage.k8s.io/v1/storageclasses";

struct Provisioner<'a> {
    api: KubernetesApi,
    args: ProvisionerArgs,
    context: &'a Context,
    /// The UIDs of volumes whose Secret is known to exist.
    complete: HashSet<String>,
    /// By UID: when an object last failed, and its backoff.
    failures: HashMap<String, (Instant, Duration)>,
}

pub(super) async fn run(args: ProvisionerArgs, context: &Context) -> Result<(), CliError> {
    let api = KubernetesApi::in_cluster()?;
    let mut provisioner =
        Provisioner { api, args, context, complete: HashSet::new(), failures: HashMap::new() };
    loop {
        if let Err(error) = provisioner.reconcile().await {
            context.output.warning(error.to_string());
        }
        tokio::time::sleep(POLL).await;
    }
}

impl Provisioner<'_> {
    async fn reconcile(&mut self) -> Result<(), CliError> {
        let driver = self.args.driver.clone();
        let mut claims = self.api.list(CLAIMS).await?;
        let mut volumes = self.api.list(VOLUMES).await?;
        claims.retain(|claim| claim::waits_for(&driver, claim));
        claims.retain(|claim| !volumes.iter().any(|volume| name(volume) == claim::volume_name(claim)));
        volumes.retain(|volume| claim::was_made_by(&driver, volume));
        let present: HashSet<&str> = claims.iter().chain(&volumes).map(uid).collect();
        self.complete.retain(|uid| present.contains(uid.as_str()));
        self.failures.retain(|uid, _| present.contains(uid.as_str()));

        for claim in &claims {
            if self.is_due(claim) {
                let result = self.provision(claim).await;
                self.report("PersistentVolumeClaim", claim, "ProvisioningFailed", result).await;
            }
        }
        for volume in &volumes {
            if !self.is_due(volume) {
                continue;
            }
            if claim::is_to_be_deleted(volume) {
                let result = self.delete(volume).await;
                self.report("PersistentVolume", volume, "VolumeFailedDelete", result).await;
            } else if volume["status"]["phase"] == "Bound" && !self.complete.contains(uid(volume)) {
                let result = self.complete_secret(volume).await;
                if result.is_ok() {
                    self.complete.insert(uid(volume).to_owned());
                }
                self.report("PersistentVolume", volume, "ProvisioningFailed", result).await;
            }
        }
        Ok(())
    }

    async fn provision(&self, claim: &Value) -> Result<(), CliError> {
        let class = text(claim, "/spec/storageClassName");
        let found = self.api.get(&format!("{CLASSES}/{class}")).await?;
        let class = found.ok_or_else(|| CliError::usage(format!("there is no StorageClass {class}")))?;
        let plan = claim::plan(&self.args.driver, &self.args.namespace, claim, &class)?;
        buckets::create(&self.context.client().await?, &plan).await?;
        self.create(VOLUMES, &plan.persistent_volume).await?;
        let namespace = text(claim, "/metadata/namespace");
        self.context.output.note(format!(
            "made {} for the claim {namespace}/{}",
            plan.bucket.name,
            name(claim)
        ));
        Ok(())
    }

    /// The volume owns its Secret, so Kubernetes deletes the two together.
    async fn complete_secret(&self, volume: &Value) -> Result<(), CliError> {
        let secrets = core_path(&self.args.namespace, "secrets");
        let mut secret = Secret::absent(&self.args.namespace, name(volume));
        secret.object["metadata"]["ownerReferences"] = json!([claim::reference("PersistentVolume", volume)]);
        // A dry run tells whether it exists, without the right to read it.
        if self.create(&format!("{secrets}?dryRun=All"), &secret.object).await? {
            secret.set(API_KEY, &buckets::new_key(&self.context.client().await?, name(volume)).await?);
            self.create(&secrets, &secret.object).await?;
        }
        Ok(())
    }

    async fn delete(&self, volume: &Value) -> Result<(), CliError> {
        buckets::delete_if_empty(&self.context.client().await?, name(volume)).await?;
        let options =
            json!({ "apiVersion": "v1", "kind": "DeleteOptions", "preconditions": { "uid": uid(volume) } });
        self.api.change(Method::DELETE, &format!("{VOLUMES}/{}", name(volume)), &options).await?;
        self.context.output.note(format!("deleted {}, whose bucket was empty", name(volume)));
        Ok(())
    }

    /// False if the object exists.
    async fn create(&self, path: &str, object: &Value) -> Result<bool, CliError> {
        match self.api.change(Method::POST, path, object).await {
            Ok(()) => Ok(true),
            Err(error) if error.exit == Exit::Conflict => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn is_due(&self, object: &Value) -> bool {
        self.failures.get(uid(object)).is_none_or(|(failed, backoff)| failed.elapsed() >= *backoff)
    }

    /// A failure becomes an event, which `kubectl describe` shows.
    async fn report(&mut self, kind: &str, object: &Value, reason: &str, result: Result<(), CliError>) {
        let former = self.failures.remove(uid(object));
        let Err(error) = result else { return };
        let backoff = former.map_or(POLL, |(_, backoff)| MAX_BACKOFF.min(backoff * 2));
        self.failures.insert(uid(object).to_owned(), (Instant::now(), backoff));
        self.context.output.warning(printable(&format!("{kind} {}: {}", name(object), error.message)));
        let event = json!({
            "apiVersion": "v1",
            "kind": "Event",
            "metadata": { "generateName": "dfs-csi-" },
            "involvedObject": claim::reference(kind, object),
            "type": "Warning",
            "reason": reason,
            "message": error.message,
            "source": { "component": self.args.driver },
        });
        let namespace = object["metadata"]["namespace"].as_str().unwrap_or("default");
        // The log has it too.
        let _ = self.create(&core_path(namespace, "events"), &event).await;
    }
}

fn name(object: &Value) -> &str {
    text(object, "/metadata/name")
}

fn uid(object: &Value) -> &str {
    text(object, "/metadata/uid")
}
