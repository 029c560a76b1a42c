//! The few calls to the Kubernetes API that the jobs need, with the ServiceAccount of the pod. Objects stay JSON, so an update
//! keeps the fields that this program does not know.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dfs_transfer::s3_remote::tls_config;
use http::{Method, StatusCode};
use http_client::{ClientConfig, start_tls};
use serde_json::Value;
use tokio::net::TcpStream;

use crate::rest_connection::RestConnection;
use crate::{CliError, Exit, text_file};

const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const REQUEST_DEADLINE: Duration = Duration::from_secs(30);
const ATTEMPTS: u32 = 6;
const BACKOFF: Duration = Duration::from_secs(2);

pub(super) struct KubernetesApi {
    host: String,
    port: u16,
    tls: Arc<ClientConfig>,
}

/// The path of a kind of objects in the core API group, such as `secrets`.
pub(super) fn core_path(namespace: &str, kind: &str) -> String {
    format!("/api/v1/namespaces/{namespace}/{kind}")
}

pub(super) fn apps_path(namespace: &str, kind: &str, name: &str) -> String {
    format!("/apis/apps/v1/namespaces/{namespace}/{kind}/{name}")
}

/// Empty if there is no string at this JSON pointer.
pub(super) fn text<'o>(object: &'o Value, pointer: &str) -> &'o str {
    object.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

/// The API leaves out numbers that are 0.
pub(super) fn number(object: &Value, pointer: &str) -> u64 {
    object.pointer(pointer).and_then(Value::as_u64).unwrap_or_default()
}

impl KubernetesApi {
    pub fn in_cluster() -> Result<Self, CliError> {
        let host = std::env::var("KUBERNETES_SERVICE_HOST").ok();
        let port = std::env::var("KUBERNETES_SERVICE_PORT").ok().and_then(|port| port.parse::<u16>().ok());
        let Some((host, port)) = host.zip(port) else {
            return Err(CliError::usage(
                "this command runs only in a pod: KUBERNETES_SERVICE_HOST is not set",
            )
            .with_hint("`helm install` and `helm upgrade` run it as a job"));
        };
        let config = tls_config(Some(&Path::new(SERVICE_ACCOUNT).join("ca.crt")))?;
        Ok(Self { host, port, tls: Arc::new(config) })
    }

    /// None only if the API server says that there is no such object.
    pub async fn get(&self, path: &str) -> Result<Option<Value>, CliError> {
        match self.send(Method::GET, path, None).await? {
            (StatusCode::NOT_FOUND, body) if text(&body, "/reason") == "NotFound" => Ok(None),
            response => successful(&Method::GET, path, response).map(Some),
        }
    }

    pub async fn list(&self, path: &str) -> Result<Vec<Value>, CliError> {
        let mut list = successful(&Method::GET, path, self.send(Method::GET, path, None).await?)?;
        match list.get_mut("items").map(Value::take) {
            Some(Value::Array(items)) => Ok(items),
            _ => Err(CliError::failed(format!("Kubernetes returns no list for {path}"))),
        }
    }

    /// A PATCH is a JSON merge patch.
    pub async fn change(&self, method: Method, path: &str, body: &Value) -> Result<(), CliError> {
        successful(&method, path, self.send(method.clone(), path, Some(body)).await?).map(drop)
    }

    /// Every change of the jobs is idempotent or has a precondition, so a request may be sent again.
    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<(StatusCode, Value), CliError> {
        let mut attempt = 1;
        loop {
            let response = tokio::time::timeout(REQUEST_DEADLINE, self.send_once(&method, path, body)).await;
            let response = response.unwrap_or_else(|_| Err(self.unreachable("no response in time")));
            if attempt == ATTEMPTS || response.as_ref().is_ok_and(|(status, _)| !status.is_server_error()) {
                return response;
            }
            tokio::time::sleep(BACKOFF * attempt).await;
            attempt += 1;
        }
    }

    async fn send_once(
        &self,
        method: &Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<(StatusCode, Value), CliError> {
        // The kubelet replaces the token while a long job runs.
        let token = text_file::read(&Path::new(SERVICE_ACCOUNT).join("token"))?;
        let socket = TcpStream::connect((self.host.as_str(), self.port)).await;
        let socket = socket.map_err(|error| self.unreachable(error))?;
        let stream =
            start_tls(&self.tls, &self.host, socket).await.map_err(|error| self.unreachable(error))?;
        let authorization = Some(format!("Bearer {}", token.trim()));
        let mut connection =
            RestConnection::over(stream, &host_and_port(&self.host, self.port), authorization).await?;
        let kind = if *method == Method::PATCH { "application/merge-patch+json" } else { "application/json" };
        let request = http::Request::builder().method(method.clone()).uri(path);
        let request = request.header("accept", "application/json").header("content-type", kind);
        let body = body.map_or_else(Bytes::new, |body| Bytes::from(body.to_string()));
        let response = connection.send(request, body).await?;
        Ok((response.status(), serde_json::from_slice(response.body()).unwrap_or_default()))
    }

    fn unreachable(&self, why: impl std::fmt::Display) -> CliError {
        let address = host_and_port(&self.host, self.port);
        let error = CliError::failed(format!("cannot reach the Kubernetes API at {address}: {why}"));
        CliError { exit: Exit::Unavailable, ..error }
            .with_hint("a NetworkPolicy or a firewall must let the job's pod reach the API server")
    }
}

pub(super) fn host_and_port(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

fn successful(method: &Method, path: &str, (status, body): (StatusCode, Value)) -> Result<Value, CliError> {
    if status.is_success() && body.is_object() {
        return Ok(body);
    }
    let error = CliError::failed(format!(
        "Kubernetes answers {status} to {method} {path}: {}",
        text(&body, "/message")
    ));
    Err(match status {
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => CliError { exit: Exit::Denied, ..error },
        StatusCode::CONFLICT => CliError { exit: Exit::Conflict, ..error }.with_hint(
            "the object was changed meanwhile, and nothing was overwritten: repeat the helm command",
        ),
        _ => error,
    })
}
