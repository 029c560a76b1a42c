//! Keeps a copy of those objects of one kind that concern the driver: lists them in pages, and then watches. Kubernetes cannot
//! select by driver, so foreign objects arrive too, and are dropped at once.

use std::collections::BTreeMap;
use std::sync::Arc;

use dfs_types::Backoff;
use serde_json::Value;
use tokio::sync::watch;

use super::super::api::{KubernetesApi, text};
use crate::format::printable;
use crate::{CliError, Output};

const BACKOFF: Backoff = Backoff::from_millis(1_000, 30_000);

/// By UID. None until the first list is complete.
pub(super) type ObjectCache = Option<BTreeMap<String, Arc<Value>>>;

pub(super) struct Reflector<'a> {
    pub api: &'a KubernetesApi,
    pub path: &'static str,
    pub driver: &'a str,
    pub concerns: fn(&str, &Value) -> bool,
    pub cache: watch::Sender<ObjectCache>,
}

impl Reflector<'_> {
    /// Never returns.
    pub async fn run(self, output: Output) {
        let (mut version, mut failures) = (None, 0);
        loop {
            match self.follow(&mut version).await {
                Ok(()) if version.is_some() => failures = 0,
                result => {
                    if let Err(error) = result {
                        output.warning(printable(&error.to_string()));
                    }
                    failures += 1;
                }
            }
            tokio::time::sleep(BACKOFF.delay(failures)).await;
        }
    }

    /// One watch. `version` is the resourceVersion at which the next one resumes. None: it must list first.
    async fn follow(&self, version: &mut Option<String>) -> Result<(), CliError> {
        let from = match version.take() {
            Some(from) => from,
            None => self.list().await?,
        };
        let mut watch = self.api.watch(self.path, version.insert(from)).await?;
        while let Some(mut event) = watch.next_event().await.inspect_err(|_| *version = None)? {
            let object = event.get_mut("object").map(Value::take).unwrap_or_default();
            *version = object["metadata"]["resourceVersion"].as_str().map(str::to_owned);
            match text(&event, "/type") {
                "BOOKMARK" => {}
                kind @ ("ADDED" | "MODIFIED" | "DELETED") => self.apply(object, kind != "DELETED"),
                _ => {
                    *version = None;
                    // 410 Gone is routine: the API server keeps only minutes of history.
                    if object["code"] == 410 {
                        return Ok(());
                    }
                    let why = text(&object, "/message");
                    return Err(CliError::failed(format!(
                        "Kubernetes refuses to watch {}: {why}",
                        self.path
                    )));
                }
            }
        }
        Ok(())
    }

    async fn list(&self) -> Result<String, CliError> {
        let (objects, version) = self.api.list_filtered(self.path, |object| self.select(object)).await?;
        let entry = |object: Value| (text(&object, "/metadata/uid").to_owned(), Arc::new(object));
        self.cache.send_replace(Some(objects.into_iter().map(entry).collect()));
        Ok(version)
    }

    fn apply(&self, object: Value, exists: bool) {
        let uid = text(&object, "/metadata/uid").to_owned();
        self.cache.send_if_modified(|cache| {
            let objects = cache.get_or_insert_default();
            match self.select(object).filter(|_| exists) {
                Some(object) => {
                    objects.insert(uid, Arc::new(object));
                    true
                }
                None => objects.remove(&uid).is_some(),
            }
        });
    }

    /// `managedFields` takes most of an object's memory.
    fn select(&self, mut object: Value) -> Option<Value> {
        object.get_mut("metadata")?.as_object_mut()?.remove("managedFields");
        (self.concerns)(self.driver, &object).then_some(object)
    }
}
