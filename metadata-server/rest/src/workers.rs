//! `/cluster/workers`.

use std::str::FromStr;

use axum::Json;
use dfs_proto::v1;
use dfs_types::DfsError;

use super::Answer;
use super::asked::{Asked, Body, InPath, Plain};
use super::problems::{OfWorkerChange, OfWorkerLook};
use super::shapes::{SetWorker, WorkerChanged, WorkerList};

/// The name of a worker in a path. The leader knows which ones there are.
pub struct WorkerName(String);

impl FromStr for WorkerName {
    type Err = DfsError;

    fn from_str(text: &str) -> Result<Self, DfsError> {
        Ok(Self(text.to_owned()))
    }
}

/// List background workers
///
/// Only for administrators. A server that does not answer is listed without workers.
#[utoipa::path(get, path = "/cluster/workers", tag = "cluster", operation_id = "list_workers",
    params(
        ("server" = Option<String>, Query, description = "only this metadata server or chunk server"),
        ("name" = Option<String>, Query, description = "only the workers of this name"),
    ),
    responses((status = 200, description = "The workers of each server.", body = WorkerList), OfWorkerLook))]
pub async fn list_workers(asked: Asked) -> Answer<WorkerList> {
    let query = asked.query(&["server", "name"])?;
    let [server, name] = ["server", "name"].map(|field| query.text(field).unwrap_or_default().to_owned());
    Ok(Json(asked.call(v1::ListWorkersRequest { server, name }).await?.into()))
}

/// Pause or resume a worker
///
/// Only for administrators. A pause outlasts restarts and changes of the leader. It has taken effect when the list says
/// `paused`.
#[utoipa::path(put, path = "/cluster/workers/{name}", tag = "cluster", operation_id = "set_worker", request_body = SetWorker,
    params(("name" = String, Path, description = "name of the worker", example = "scrub")),
    responses((status = 200, description = "The change is committed.", body = WorkerChanged), OfWorkerChange))]
pub async fn set_worker(
    Plain(asked): Plain,
    InPath(name): InPath<WorkerName>,
    Body(wanted): Body<SetWorker>,
) -> Answer<WorkerChanged> {
    let node_id = wanted.node_id.unwrap_or_default();
    let request =
        v1::SetWorkerRequest { mutation: asked.new_mutation(), name: name.0, node_id, paused: wanted.paused };
    Ok(Json(WorkerChanged { position: asked.call(request).await?.position }))
}
