//! `/health` says whether this process is alive, `/ready` whether it can take requests. Both need no credential, so they
//! use fixed sentences and say nothing about what is stored.
//!
//! A server is ready when none of its components gives a reason against it. At the start every component counts as not
//! ready until it says otherwise. A server that drains is never ready again.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use http::StatusCode;
use serde_json::{Value, json};
use tokio::sync::watch;

/// The component that stands for the server as a whole.
const SERVER: &str = "server";

/// A cheap handle, shared by all parts of a server.
#[derive(Clone)]
pub struct Health {
    shared: Arc<Shared>,
}

struct Shared {
    version: &'static str,
    role: &'static str,
    id: String,
    reasons: Mutex<Reasons>,
    details: Mutex<BTreeMap<&'static str, Value>>,
    ready: watch::Sender<bool>,
    /// Counts changes of the reasons.
    changes: watch::Sender<u64>,
}

impl Shared {
    /// With the server's name as a label, because a leader records the same metric for chunk servers, and because tests run
    /// several servers in one process.
    fn record(&self, ready: bool) {
        metrics::gauge!("fs_node_health_status", "node" => self.id.clone()).set(f64::from(u8::from(ready)));
    }
}

/// By component: a stable word, and a sentence.
type Obstacles = BTreeMap<&'static str, (String, Cow<'static, str>)>;

#[derive(Default)]
struct Reasons {
    failed: Option<&'static str>,
    not_ready: Obstacles,
}

impl Health {
    /// All `components` start as not ready, for the reason `starting`.
    pub fn new(
        role: &'static str,
        id: impl Into<String>,
        version: &'static str,
        components: &[&'static str],
    ) -> Self {
        let not_ready: BTreeMap<_, _> =
            components.iter().map(|name| (*name, ("starting".into(), "starting".into()))).collect();
        let (ready, _) = watch::channel(not_ready.is_empty());
        let reasons = Mutex::new(Reasons { failed: None, not_ready });
        let changes = watch::Sender::new(0);
        let shared =
            Shared { version, role, id: id.into(), reasons, details: Mutex::default(), ready, changes };
        shared.record(*shared.ready.borrow());
        Self { shared: Arc::new(shared) }
    }

    pub fn ready(&self, component: &'static str) {
        self.change(|reasons| {
            reasons.not_ready.remove(component);
        });
    }

    /// `reason` says nothing secret, because callers without a credential can read it.
    pub fn not_ready(&self, component: &'static str, reason: impl Into<Cow<'static, str>>) {
        self.not_ready_because(component, "not_ready", reason);
    }

    /// `code` is a stable word, for programs that act on the cause.
    pub fn not_ready_because(
        &self,
        component: &'static str,
        code: &str,
        reason: impl Into<Cow<'static, str>>,
    ) {
        self.change(|reasons| {
            reasons.not_ready.insert(component, (code.to_owned(), reason.into()));
        });
    }

    /// Sets a field of the responses that does not affect readiness. Callers without a credential can read it.
    pub fn detail(&self, field: &'static str, value: Value) {
        self.shared.details.lock().unwrap_or_else(PoisonError::into_inner).insert(field, value);
    }

    /// The server stops: it is alive, but not ready any more.
    pub fn draining(&self) {
        self.not_ready(SERVER, "draining");
    }

    /// Only a restart can help: `/health` answers 503 so that a supervisor does that.
    pub fn failed(&self, reason: &'static str) {
        self.change(|reasons| reasons.failed = Some(reason));
    }

    pub fn is_ready(&self) -> bool {
        *self.shared.ready.borrow()
    }

    /// `ready`, or why not, in one line.
    pub(crate) fn summary(&self) -> String {
        let reasons = self.reasons();
        let each = reasons.not_ready.iter().map(|(component, (_, reason))| format!("{component}: {reason}"));
        let all: Vec<_> = reasons.failed.map(str::to_owned).into_iter().chain(each).collect();
        if all.is_empty() { "ready".to_owned() } else { format!("not ready: {}", all.join("; ")) }
    }

    /// Whether a service that needs these components can be asked now.
    pub(crate) fn has(&self, components: &[&str]) -> bool {
        let reasons = self.reasons();
        let missing = |name: &str| reasons.not_ready.contains_key(name);
        reasons.failed.is_none() && !missing(SERVER) && !components.iter().any(|name| missing(name))
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.reasons().not_ready.contains_key(SERVER)
    }

    /// Wakes at every change of a reason.
    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.shared.changes.subscribe()
    }

    /// Waits until everything is ready.
    pub async fn until_ready(&self) {
        // An error would mean that the sender is gone, and `self` holds it.
        let _ = self.shared.ready.subscribe().wait_for(|ready| *ready).await;
    }

    /// `GET /health` and `GET /ready`.
    pub fn routes(&self) -> Router {
        Router::new().route("/health", get(health)).route("/ready", get(ready)).with_state(self.clone())
    }

    fn change(&self, change: impl FnOnce(&mut Reasons)) {
        let mut reasons = self.reasons();
        change(&mut reasons);
        let now = reasons.failed.is_none() && reasons.not_ready.is_empty();
        self.shared.ready.send_if_modified(|was| std::mem::replace(was, now) != now);
        self.shared.record(now);
        drop(reasons);
        self.shared.changes.send_modify(|count| *count += 1);
    }

    fn reasons(&self) -> MutexGuard<'_, Reasons> {
        self.shared.reasons.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn answer(&self, status: StatusCode, word: &str, reasons: Obstacles) -> Response {
        let build = crate::build::info();
        let mut body = json!({
            "status": word,
            "version": self.shared.version,
            "role": self.shared.role,
            "id": self.shared.id,
            "build": { "commit": build.commit, "rustc": build.rustc, "profile": build.profile },
        });
        for (field, value) in self.shared.details.lock().unwrap_or_else(PoisonError::into_inner).iter() {
            body[*field] = value.clone();
        }
        for (component, (code, reason)) in reasons {
            body["codes"][component] = code.into();
            body["reasons"][component] = reason.into();
        }
        (status, Json(body)).into_response()
    }
}

async fn health(State(health): State<Health>) -> Response {
    let failed = health.reasons().failed;
    match failed {
        None => health.answer(StatusCode::OK, "ok", Obstacles::new()),
        Some(reason) => health.answer(
            StatusCode::SERVICE_UNAVAILABLE,
            "failed",
            [(SERVER, ("failed".into(), reason.into()))].into(),
        ),
    }
}

async fn ready(State(health): State<Health>) -> Response {
    let reasons = {
        let reasons = health.reasons();
        let mut all = reasons.not_ready.clone();
        if let Some(reason) = reasons.failed {
            all.insert(SERVER, ("failed".into(), reason.into()));
        }
        all
    };
    if reasons.is_empty() {
        health.answer(StatusCode::OK, "ready", reasons)
    } else {
        health.answer(StatusCode::SERVICE_UNAVAILABLE, "not_ready", reasons)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::body::Body;
    use axum::extract::Request;
    use tower::ServiceExt;

    async fn get(health: &Health, path: &str) -> (u16, Value) {
        let request = Request::builder().uri(path).body(Body::empty()).unwrap();
        let response = health.routes().oneshot(request).await.unwrap();
        let status = response.status().as_u16();
        let body = axum::body::to_bytes(response.into_body(), 4096).await.unwrap();
        (status, serde_json::from_slice(&body).unwrap())
    }

    #[tokio::test]
    async fn ready_when_every_component_is() {
        let health = Health::new("chunk-server", "n1", "1.2.3", &["store", "cluster"]);
        let (status, body) = get(&health, "/health").await;
        assert_eq!((status, &body["version"]), (200, &json!("1.2.3")));
        assert_eq!(body["build"]["profile"], if cfg!(debug_assertions) { "debug" } else { "release" });
        assert!(body["build"]["rustc"].as_str().unwrap().starts_with("1."), "{body}");
        let (status, body) = get(&health, "/ready").await;
        assert_eq!((status, &body["reasons"]["store"]), (503, &json!("starting")));
        health.ready("store");
        assert!(!health.is_ready());
        health.ready("cluster");
        health.until_ready().await;
        let (status, body) = get(&health, "/ready").await;
        assert_eq!((status, &body["status"], &body["version"]), (200, &json!("ready"), &json!("1.2.3")));
        health.draining();
        assert_eq!(get(&health, "/ready").await.0, 503);
        assert_eq!(get(&health, "/health").await.0, 200);
        health.failed("disk");
        assert_eq!(get(&health, "/health").await.0, 503);
    }
}
