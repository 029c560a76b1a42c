//! Watches claims and PersistentVolumes, and does what is missing. It can create Secrets, but neither read nor delete one,
//! because the master key is in the same namespace.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Instant;

use dfs_types::{Backoff, Tags};
use http::Method;
use serde_json::{Value, json};
use tokio::sync::watch;

use super::super::api::{KubernetesApi, core_path, text};
use super::super::secret::Secret;
use super::reflector::{ObjectCache, Reflector};
use super::volume::API_KEY;
use super::{ProvisionerArgs, buckets, claim};
use crate::format::printable;
use crate::{CliError, Context, Exit};

const BACKOFF: Backoff = Backoff::from_millis(5_000, 300_000);
const CLAIMS: &str = "/api/v1/persistentvolumeclaims";
const VOLUMES: &str = "/api/v1/persistentvolumes";
const CLASSES: &str = "/apis/storage.k8s.io/v1/storageclasses";

struct Provisioner<'a> {
    api: &'a KubernetesApi,
    args: &'a ProvisionerArgs,
    context: &'a Context,
    /// The UIDs of volumes whose Secret is known to exist.
    complete: HashSet<String>,
    /// By the UID of a volume: the tags that its bucket is known to have.
    tagged: HashMap<String, Tags>,
    /// By UID: when an object last failed, and how many retries have failed.
    failures: HashMap<String, (Instant, u32)>,
}

pub(super) async fn run(args: ProvisionerArgs, context: &Context) -> Result<(), CliError> {
    let (api, args) = (&KubernetesApi::in_cluster()?, &args);
    let (cache, claims) = watch::channel(None);
    let of_claims = Reflector { api, path: CLAIMS, driver: &args.driver, concerns: claim::waits_for, cache };
    let (cache, volumes) = watch::channel(None);
    let of_volumes =
        Reflector { api, path: VOLUMES, driver: &args.driver, concerns: claim::was_made_by, cache };
    let provisioner = Provisioner {
        api,
        args,
        context,
        complete: HashSet::new(),
        tagged: HashMap::new(),
        failures: HashMap::new(),
    };
    tokio::join!(
        of_claims.run(context.output),
        of_volumes.run(context.output),
        provisioner.run(claims, volumes)
    );
    Ok(())
}

impl Provisioner<'_> {
    async fn run(
        mut self,
        mut claims: watch::Receiver<ObjectCache>,
        mut volumes: watch::Receiver<ObjectCache>,
    ) {
        loop {
            if let (Some(claims), Some(volumes)) = (snapshot(&mut claims), snapshot(&mut volumes)) {
                self.reconcile(&claims, &volumes).await;
            }
            tokio::select! {
                _ = claims.changed() => {}
                _ = volumes.changed() => {}
                () = tokio::time::sleep(BACKOFF.first) => {}
            }
        }
    }

    async fn reconcile(&mut self, claims: &[Arc<Value>], volumes: &[Arc<Value>]) {
        let present: HashSet<&str> = claims.iter().chain(volumes).map(|object| uid(object)).collect();
        self.complete.retain(|uid| present.contains(uid.as_str()));
        self.tagged.retain(|uid, _| present.contains(uid.as_str()));
        self.failures.retain(|uid, _| present.contains(uid.as_str()));

        let names: HashSet<&str> = volumes.iter().map(|volume| name(volume)).collect();
        for claim in claims {
            if self.is_due(claim) && !names.contains(claim::volume_name(claim).as_str()) {
                let result = self.provision(claim).await;
                self.report("PersistentVolumeClaim", claim, "ProvisioningFailed", result).await;
            }
        }
        for volume in volumes {
            if !self.is_due(volume) {
                continue;
            }
            // None of these steps waits for the success of another.
            let tagged = self.tag(volume).await;
            let (reason, result) = if claim::is_to_be_deleted(volume) {
                ("VolumeFailedDelete", self.delete(volume).await)
            } else {
                ("ProvisioningFailed", self.complete_secret(volume).await)
            };
            self.report("PersistentVolume", volume, reason, result.and(tagged)).await;
        }
    }

    async fn tag(&mut self, volume: &Value) -> Result<(), CliError> {
        if let Some(tags) = claim::tags(volume).filter(|tags| self.tagged.get(uid(volume)) != Some(tags)) {
            buckets::add_tags(&self.context.client().await?, name(volume), &tags).await?;
            self.tagged.insert(uid(volume).to_owned(), tags);
        }
        Ok(())
    }

    async fn provision(&self, claim: &Value) -> Result<(), CliError> {
        let class = text(claim, "/spec/storageClassName");
        let found = self.api.get(&format!("{CLASSES}/{class}")).await?;
        let class = found.ok_or_else(|| CliError::usage(format!("there is no StorageClass {class}")))?;
        let plan = claim::plan(&self.args.driver, &self.args.namespace, claim, &class)?;
        buckets::create(&self.context.client().await?, &plan).await?;
        if !self.create(VOLUMES, &plan.persistent_volume).await? {
            return Ok(());
        }
        let namespace = text(claim, "/metadata/namespace");
        self.context.output.note(format!(
            "made {} for the claim {namespace}/{}",
            plan.bucket.name,
            name(claim)
        ));
        Ok(())
    }

    /// The volume owns its Secret, so Kubernetes deletes the two together.
    async fn complete_secret(&mut self, volume: &Value) -> Result<(), CliError> {
        if volume["status"]["phase"] != "Bound" || self.complete.contains(uid(volume)) {
            return Ok(());
        }
        let secrets = core_path(&self.args.namespace, "secrets");
        let mut secret = Secret::absent(&self.args.namespace, name(volume));
        secret.object["metadata"]["ownerReferences"] = json!([claim::reference("PersistentVolume", volume)]);
        // A dry run tells whether it exists, without the right to read it.
        if self.create(&format!("{secrets}?dryRun=All"), &secret.object).await? {
            secret.set(API_KEY, &buckets::new_key(&self.context.client().await?, name(volume)).await?);
            self.create(&secrets, &secret.object).await?;
        }
        self.complete.insert(uid(volume).to_owned());
        Ok(())
    }

    async fn delete(&self, volume: &Value) -> Result<(), CliError> {
        // The cache may lag behind an administrator who has changed the policy, or bound the volume again.
        let current =
            self.api.list(&format!("{VOLUMES}?fieldSelector=metadata.name%3D{}", name(volume))).await?;
        if !current.iter().any(|now| uid(now) == uid(volume) && claim::is_to_be_deleted(now)) {
            return Ok(());
        }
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
        self.failures.get(uid(object)).is_none_or(|(failed, retry)| failed.elapsed() >= BACKOFF.delay(*retry))
    }

    /// A failure becomes an event, which `kubectl describe` shows.
    async fn report(&mut self, kind: &str, object: &Value, reason: &str, result: Result<(), CliError>) {
        let former = self.failures.remove(uid(object));
        let Err(error) = result else { return };
        let retry = former.map_or(0, |(_, retry)| retry + 1);
        self.failures.insert(uid(object).to_owned(), (Instant::now(), retry));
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

fn snapshot(cache: &mut watch::Receiver<ObjectCache>) -> Option<Vec<Arc<Value>>> {
    cache.borrow_and_update().as_ref().map(|objects| objects.values().cloned().collect())
}

fn name(object: &Value) -> &str {
    text(object, "/metadata/name")
}

fn uid(object: &Value) -> &str {
    text(object, "/metadata/uid")
}
