//! The rendered manifests of k8s/, read into the typed bindings of the Kubernetes API and written again:
//! whatever the types do not know (a misspelt field, a value of another type) is lost on the way or
//! refused, so what comes out must say what went in. `scripts/k8s.sh check` does the rest: schemas of three
//! versions, rules of our own, and that these files are what the chart and the overlays render to.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::autoscaling::v2::HorizontalPodAutoscaler;
use k8s_openapi::api::core::v1::{ConfigMap, Namespace, Pod, Service, ServiceAccount};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// What people apply, below k8s/.
const FILES: &[&str] = &[
    "rendered/small.yaml",
    "rendered/production.yaml",
    "rendered/zones.yaml",
    "rendered/ipfs.yaml",
    "client/deployment.yaml",
    "client/pod.yaml",
    NAMESPACES,
];
const NAMESPACES: &str = "namespaces.yaml";

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../k8s")
}

fn documents(file: &Path) -> Vec<Value> {
    let text = std::fs::read_to_string(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    serde_saphyr::from_multiple(&text).unwrap_or_else(|error| panic!("{}: {error}", file.display()))
}

/// What typed reading and writing makes of it.
fn through<T: DeserializeOwned + Serialize>(document: &Value) -> Result<Value, String> {
    let typed: T = serde_json::from_value(document.clone()).map_err(|error| error.to_string())?;
    serde_json::to_value(&typed).map_err(|error| error.to_string())
}

fn round_trip(document: &Value) -> Result<Value, String> {
    match document["kind"].as_str().unwrap_or_default() {
        "ConfigMap" => through::<ConfigMap>(document),
        "Deployment" => through::<Deployment>(document),
        "HorizontalPodAutoscaler" => through::<HorizontalPodAutoscaler>(document),
        "Namespace" => through::<Namespace>(document),
        "NetworkPolicy" => through::<NetworkPolicy>(document),
        "Pod" => through::<Pod>(document),
        "PodDisruptionBudget" => through::<PodDisruptionBudget>(document),
        "Service" => through::<Service>(document),
        "ServiceAccount" => through::<ServiceAccount>(document),
        "StatefulSet" => through::<StatefulSet>(document),
        // The Prometheus operator's own kind; `k8s/check.py` looks at it.
        "ServiceMonitor" => Ok(document.clone()),
        other => Err(format!("the kind {other:?} is not looked at: add it here")),
    }
}

#[test]
fn manifests_say_the_same_after_the_typed_bindings() {
    let mut kinds = BTreeMap::<String, u32>::new();
    for file in FILES {
        for document in documents(&folder().join(file)) {
            let name = format!("{file}: {} {}", document["kind"], document["metadata"]["name"]);
            let again = round_trip(&document).unwrap_or_else(|error| panic!("{name}: {error}"));
            assert_eq!(again, document, "{name} says something else after reading and writing");
            *kinds.entry(document["kind"].as_str().unwrap().to_owned()).or_default() += 1;
        }
    }
    assert_eq!(kinds["StatefulSet"], 9, "{kinds:?}");
    assert_eq!(kinds["Deployment"], 5, "{kinds:?}");
    assert_eq!(kinds["PodDisruptionBudget"], 12, "{kinds:?}");
    assert!(!kinds.contains_key("Secret"), "no key is kept in a manifest");
}

/// `kubectl delete -k` took the Namespace, and with it all claims and the master key.
#[test]
fn deleting_what_is_applied_leaves_claims_and_keys() {
    for file in FILES.iter().filter(|file| **file != NAMESPACES) {
        for document in documents(&folder().join(file)) {
            let kind = document["kind"].as_str().unwrap();
            assert!(!["Namespace", "PersistentVolumeClaim", "Secret"].contains(&kind), "{file} has a {kind}");
            let retention = &document["spec"]["persistentVolumeClaimRetentionPolicy"];
            assert!(kind != "StatefulSet" || retention["whenDeleted"] == "Retain", "{file}: {retention}");
        }
    }
}

#[test]
fn namespaces_are_restricted_and_exempt_from_pruning() {
    let namespaces = documents(&folder().join(NAMESPACES));
    let names: Vec<_> = namespaces.iter().map(|namespace| &namespace["metadata"]["name"]).collect();
    assert_eq!(names, ["dfs", "dfs-client"]);
    for metadata in namespaces.iter().map(|namespace| &namespace["metadata"]) {
        assert_eq!(metadata["labels"]["pod-security.kubernetes.io/enforce"], "restricted");
        assert_eq!(metadata["annotations"]["argocd.argoproj.io/sync-options"], "Prune=false,Delete=false");
        assert_eq!(metadata["annotations"]["kustomize.toolkit.fluxcd.io/prune"], "disabled");
    }
}

/// The round trip finds what it is for.
#[test]
fn a_misspelt_field_and_a_wrong_type_do_not_come_through() {
    let all = documents(&folder().join("rendered/small.yaml"));
    let stateful_set = all.iter().find(|document| document["kind"] == "StatefulSet").unwrap();
    let mut misspelt = stateful_set.clone();
    misspelt["spec"]["podManagmentPolicy"] = "Parallel".into();
    assert_ne!(round_trip(&misspelt).unwrap(), misspelt);
    let mut wrong = stateful_set.clone();
    wrong["spec"]["replicas"] = "three".into();
    assert!(round_trip(&wrong).is_err());
}

/// An image of another version than the programs would be found only in the cluster.
#[test]
fn images_have_the_version_of_this_source() {
    let tag = format!(":{}", env!("CARGO_PKG_VERSION"));
    for file in FILES {
        for document in documents(&folder().join(file)) {
            let pod = match document["kind"].as_str() {
                Some("StatefulSet" | "Deployment") => &document["spec"]["template"]["spec"],
                Some("Pod") => &document["spec"],
                _ => continue,
            };
            let image = pod["containers"][0]["image"].as_str().unwrap();
            assert!(image.ends_with(&tag), "{file}: {image}");
        }
    }
}

/// Kubernetes refuses to change these fields, and claims and Secrets are found by these names.
#[test]
fn an_installation_of_a_release_keeps_its_names_selectors_claims_and_secrets() {
    let all = documents(&folder().join("rendered/ipfs.yaml"));
    for (name, component, secrets) in [
        ("metadata", "metadata-server", vec!["metadata-tls", "cluster-keys"]),
        ("chunk", "chunk-server", vec!["chunk-tls"]),
        ("bridge", "ipfs-bridge", vec!["bridge-tls"]),
        ("gateway", "gateway", vec!["gateway-tls"]),
    ] {
        let has_pods = |document: &&Value| document["spec"]["template"].is_object();
        let owner = all.iter().filter(has_pods).find(|document| document["metadata"]["name"] == name);
        let spec = &owner.unwrap()["spec"];
        let selected =
            json!({ "app.kubernetes.io/name": "distribute", "app.kubernetes.io/component": component });
        assert_eq!(spec["selector"], json!({ "matchLabels": selected }));
        let volumes = spec["template"]["spec"]["volumes"].as_array().unwrap();
        let mounted: Vec<&str> =
            volumes.iter().filter_map(|volume| volume["secret"]["secretName"].as_str()).collect();
        assert_eq!(mounted, secrets);
        if name != "gateway" {
            assert_eq!(spec["serviceName"], name);
            let labels =
                json!({ "app.kubernetes.io/name": "distribute", "app.kubernetes.io/part-of": "distribute" });
            let claim = &spec["volumeClaimTemplates"][0]["metadata"];
            assert_eq!(*claim, json!({ "name": "data", "labels": labels }));
        }
    }
}

#[test]
fn the_chart_has_the_version_the_alerts_and_the_dashboard_of_this_source() {
    let chart = &documents(&folder().join("chart/Chart.yaml"))[0];
    assert_eq!(chart["version"], env!("CARGO_PKG_VERSION"));
    assert_eq!(chart["appVersion"], env!("CARGO_PKG_VERSION"));
    for file in ["alerts.yml", "grafana-dashboard.json"] {
        let read = |within: &str| std::fs::read(folder().join(within).join(file)).unwrap();
        assert!(read("chart/files") == read("../docs"), "{file} has changed: scripts/k8s.sh render");
    }
}
