//! What surrounds each request on a port, from the outside in: the client behind a proxy, the request id with the common
//! metrics, and admission.
//!
//! Ports with routes have these as layers. The port for S3 has no routes and most of the requests, so it calls them as
//! functions: each layer of a router costs allocations.

use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::response::{IntoResponse as _, Response};
use server_kit::middleware::{Next, from_fn, from_fn_with_state};
use server_kit::{GrpcMethods, Health, Shutdown, observe};
use tower::ServiceExt as _;

use super::proxies::TrustedProxies;
use super::requests::{self, Requests};
use super::stopping;
use crate::{Gateway, minio_admin, s3, virtual_host, web};

/// Request ids, metrics and admission around all these routes.
pub(super) fn observed(routes: Router, requests: Requests) -> Router {
    routes.layer((
        from_fn_with_state(GrpcMethods::default(), observe::middleware),
        from_fn_with_state(requests, requests::middleware),
    ))
}

/// The outermost layer of a port.
pub(super) struct Edge {
    pub proxies: TrustedProxies,
    pub has_tls: bool,
    pub shutdown: Shutdown,
}

impl Edge {
    pub fn around(self, routes: Router) -> Router {
        let edge = Arc::new(self);
        routes.layer(from_fn(move |request: Request, next: Next| {
            let edge = Arc::clone(&edge);
            async move { edge.run(request, |request| next.run(request)).await }
        }))
    }

    async fn run<F: Future<Output = Response>>(
        &self,
        mut request: Request,
        next: impl FnOnce(Request) -> F,
    ) -> Response {
        self.proxies.mark(&mut request, self.has_tls);
        let mut response = next(request).await;
        stopping::close_connection(&self.shutdown, &mut response);
        response
    }
}

pub(super) struct S3Port {
    pub edge: Edge,
    pub requests: Requests,
    pub gateway: Arc<Gateway>,
    pub health: Health,
    /// The [`observed`] routes of share links, if they have the same public address as S3.
    pub links: Option<Router>,
}

impl S3Port {
    pub fn into_router(self) -> Router {
        let shared = Arc::new((self, GrpcMethods::default()));
        Router::new().fallback(move |request: Request| async move {
            let (port, methods) = &*shared;
            port.edge.run(request, |request| port.respond(methods, request)).await
        })
    }

    async fn respond(&self, methods: &GrpcMethods, request: Request) -> Response {
        if let Some(links) = self.links.as_ref().filter(|_| self.is_link(&request)) {
            let response = Box::pin(links.clone().oneshot(request)).await.into_response();
            return web::sandbox::by_default(response).await;
        }
        if minio_admin::is_admin_request(&request, &self.gateway.behaviour.hosts) {
            let handle = |request| minio_admin::answer(&self.gateway, request);
            return Box::pin(observe::run(methods, request, |request| self.requests.admit(request, handle)))
                .await;
        }
        let handle = |request| s3::answer(&self.gateway, &self.health, request);
        let admit = |request| self.requests.admit(request, handle);
        observe::run(methods, request, |request| s3::cors::around(&self.gateway, request, admit)).await
    }

    /// No bucket can be called `s`. But where the host names the bucket, `/s/` begins a key.
    fn is_link(&self, request: &Request) -> bool {
        let hosts = &self.gateway.behaviour.hosts;
        request.uri().path().starts_with("/s/")
            && matches!(virtual_host::bucket(request.uri(), request.headers(), hosts), Ok(None))
    }
}
