//! The volume claims of a release. They outlive their pods and the release, so they say which servers may still have data.

use http::Method;
use serde_json::{Value, json};

use super::api::{KubernetesApi, core_path, text};
use super::release::Release;
use crate::CliError;

/// On the claim of a server that a job has taken out of the cluster. A new install cannot ask the cluster, which does not run yet.
const RETIRED: &str = "dfs/retired";
const KIND: &str = "persistentvolumeclaims";

#[derive(Clone, PartialEq, Debug)]
pub(super) struct Claim {
    pub name: String,
    pub pod: String,
    pub has_volume: bool,
    pub retired: bool,
}

impl Claim {
    pub async fn list(api: &KubernetesApi, release: &Release) -> Result<Vec<Self>, CliError> {
        let all = api.list(&core_path(&release.namespace, KIND)).await?;
        Ok(all.iter().filter_map(|object| Self::of(object, release)).collect())
    }

    /// By its name, because that is how a StatefulSet finds it, whatever its labels.
    fn of(object: &Value, release: &Release) -> Option<Self> {
        let name = text(object, "/metadata/name");
        let pod = release.sets().into_iter().find_map(|set| {
            name.strip_prefix(set.claim.as_str())?.strip_prefix('-').filter(|pod| set.ordinal(pod).is_some())
        })?;
        Some(Self {
            name: name.to_owned(),
            pod: pod.to_owned(),
            has_volume: !text(object, "/spec/volumeName").is_empty(),
            retired: object["metadata"]["labels"][RETIRED] == "true",
        })
    }

    pub async fn set_retired(
        &self,
        api: &KubernetesApi,
        release: &Release,
        retired: bool,
    ) -> Result<(), CliError> {
        let patch = json!({ "metadata": { "labels": { RETIRED: retired.then_some("true") } } });
        let path = format!("{}/{}", core_path(&release.namespace, KIND), self.name);
        api.change(Method::PATCH, &path, &patch).await
    }
}

#[cfg(test)]
mod tests {
    use super::super::release::tests::release;
    use super::*;

    #[test]
    fn claims_are_found_by_name() {
        let claim = |name: &str| {
            let metadata = json!({ "name": name, "labels": { "dfs/retired": "true" } });
            Claim::of(&json!({ "metadata": metadata, "spec": { "volumeName": "v" } }), &release(3, 3))
        };
        let found =
            Claim { name: "data-chunk-7".into(), pod: "chunk-7".into(), has_volume: true, retired: true };
        assert_eq!(claim("data-chunk-7"), Some(found));
        assert_eq!((claim("data-other-chunk-0"), claim("backups")), (None, None));
    }
}
