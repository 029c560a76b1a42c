//! The outermost layer of every server: a request gets its id and span, and counts in the metrics.

use std::panic::AssertUnwindSafe;
use std::pin::pin;

use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use dfs_types::ErrorCode;
use futures::FutureExt as _;

use crate::http_metrics::Measurement;
use crate::middleware::Next;
use crate::request_id::{self, HEADER, RequestIdText};
use crate::{GrpcMethods, Problem};

/// [`run`] for [`from_fn_with_state`](crate::middleware::from_fn_with_state), to be put on after all routes are.
pub async fn middleware(State(methods): State<GrpcMethods>, request: Request, next: Next) -> Response {
    run(&methods, request, |request| next.run(request)).await
}

/// Takes the caller's id, or makes one if that is missing or not fit, and gives it back in the response. If `next` panics, the
/// response is `internal` with that id, so that the log's line is found.
pub async fn run<F: Future<Output = Response>>(
    methods: &GrpcMethods,
    mut request: Request,
    next: impl FnOnce(Request) -> F,
) -> Response {
    let given = request.headers().get(HEADER).and_then(|value| value.to_str().ok());
    let id = given.and_then(RequestIdText::parse).unwrap_or_else(RequestIdText::generate);
    let header = id.header();
    request.headers_mut().insert(HEADER, header.clone());
    let span = request_id::span_of(&id, &request, methods);
    let measurement = Measurement::begin(methods, &request);
    // Pinned here, so that the wrappers below move a reference, and not a future of some kilobytes.
    let work = pin!(async move { next(request).await });
    let guarded = AssertUnwindSafe(work).catch_unwind().map(|outcome| match outcome {
        Ok(response) => {
            measurement.end(&response);
            response
        }
        Err(_) => panicked(),
    });
    let mut response = request_id::scope_in(span, id, guarded).await;
    response.headers_mut().insert(HEADER, header);
    response
}

fn panicked() -> Response {
    // What happened and where is on the line before: see `logging`.
    tracing::error!("a handler panicked");
    let message = "this is a fault of the server; its log has details under the request id";
    Problem::new(ErrorCode::Internal, message).into_response()
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::body::Body;
    use axum::routing::get;
    use tower::ServiceExt as _;

    use super::*;
    use crate::middleware::from_fn_with_state;

    async fn check(given: Option<&str>) -> (String, String) {
        let router = Router::new()
            .route("/", get(|| async { request_id::current().map_or(String::new(), |id| id.to_string()) }))
            .layer(from_fn_with_state(GrpcMethods::default(), middleware));
        let mut request = Request::builder().uri("/");
        if let Some(id) = given {
            request = request.header(HEADER, id);
        }
        let response = router.oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
        let echoed = response.headers()[HEADER].to_str().unwrap().to_owned();
        let body = axum::body::to_bytes(response.into_body(), 1024).await.unwrap();
        (echoed, String::from_utf8(body.to_vec()).unwrap())
    }

    #[tokio::test]
    async fn a_fit_id_is_kept_and_another_replaced() {
        for good in ["abc-1", &*"x".repeat(128)] {
            assert_eq!(check(Some(good)).await, (good.to_owned(), good.to_owned()));
        }
        for bad in [None, Some(""), Some("a b"), Some("a\"b"), Some(&*"x".repeat(129))] {
            let (echoed, seen) = check(bad).await;
            assert_eq!(echoed, seen);
            assert_eq!(echoed.len(), 36, "{bad:?} gave {echoed}");
        }
    }

    #[tokio::test]
    async fn a_panic_is_a_problem_with_the_id() {
        async fn broken() -> &'static str {
            panic!("on purpose")
        }
        let layer = from_fn_with_state(GrpcMethods::default(), middleware);
        let router = Router::new().route("/", get(broken)).layer(layer);
        let request = Request::get("/").header(HEADER, "r-7").body(Body::empty()).unwrap();
        let response = router.oneshot(request).await.unwrap();
        assert_eq!((response.status().as_u16(), &response.headers()[HEADER]), (500, &"r-7".parse().unwrap()));
        let body = axum::body::to_bytes(response.into_body(), 1024).await.unwrap();
        let document: serde_json::Value = serde_json::from_slice(&body).unwrap();
        assert_eq!((&document["code"], &document["request_id"]), (&"internal".into(), &"r-7".into()));
    }
}
