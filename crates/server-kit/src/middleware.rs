//! Middleware from async functions, written as with `axum::middleware`.
//!
//! axum's own clones all the layers below it twice for each request, and each clone is an allocation. So its cost grows with
//! the square of the depth. Here the layers below are shared: a layer takes three allocations, or one if it lies directly on
//! another in `router.layer((outer, inner))`.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::extract::{Request, State};
use axum::response::Response;
use axum::routing::Route;
use futures::FutureExt as _;
use futures::future::{BoxFuture, NeverError};
use tower::{Layer, Service};

/// A layer that passes each request to `middleware`.
pub fn from_fn<F, Fut>(middleware: F) -> FromFnLayer<F>
where
    F: Fn(Request, Next) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Response> + Send + 'static,
{
    FromFnLayer(Arc::new(middleware))
}

/// The same with a clone of `state` for each request.
pub fn from_fn_with_state<S, F, Fut>(
    state: S,
    middleware: F,
) -> FromFnLayer<impl Fn(Request, Next) -> Fut + Send + Sync + 'static>
where
    S: Clone + Send + Sync + 'static,
    F: Fn(State<S>, Request, Next) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Response> + Send + 'static,
{
    from_fn(move |request: Request, next: Next| middleware(State(state.clone()), request, next))
}

/// The layers below a middleware, and the handler.
#[derive(Clone)]
pub struct Next(Below);

#[derive(Clone)]
enum Below {
    Route(Arc<Route>),
    Middleware(Arc<dyn Fn(Request) -> BoxFuture<'static, Response> + Send + Sync>),
}

impl Next {
    pub async fn run(self, request: Request) -> Response {
        match self.0 {
            Below::Route(route) => {
                let responding = Route::clone(&route).call(request);
                let Ok(response) = responding.await;
                response
            }
            Below::Middleware(middleware) => middleware(request).await,
        }
    }
}

/// For functions that take axum's `Next` as well as this one.
impl Service<Request> for Next {
    type Response = Response;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request) -> Self::Future {
        Box::pin(self.clone().run(request).never_error())
    }
}

impl From<Route> for Next {
    fn from(route: Route) -> Self {
        Self(Below::Route(Arc::new(route)))
    }
}

impl<F, Fut> From<FromFn<F>> for Next
where
    F: Fn(Request, Next) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Response> + Send + 'static,
{
    fn from(FromFn { middleware, next }: FromFn<F>) -> Self {
        Self(Below::Middleware(Arc::new(move |request| middleware(request, next.clone()).boxed())))
    }
}

/// What [`from_fn`] returns.
pub struct FromFnLayer<F>(Arc<F>);

impl<F> Clone for FromFnLayer<F> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<F, Inner: Into<Next>> Layer<Inner> for FromFnLayer<F> {
    type Service = FromFn<F>;

    fn layer(&self, inner: Inner) -> FromFn<F> {
        FromFn { middleware: Arc::clone(&self.0), next: inner.into() }
    }
}

/// A middleware with what lies below it.
pub struct FromFn<F> {
    middleware: Arc<F>,
    next: Next,
}

impl<F> Clone for FromFn<F> {
    fn clone(&self) -> Self {
        Self { middleware: Arc::clone(&self.middleware), next: self.next.clone() }
    }
}

impl<F, Fut> Service<Request> for FromFn<F>
where
    F: Fn(Request, Next) -> Fut,
    Fut: Future<Output = Response>,
{
    type Response = Response;
    type Error = Infallible;
    type Future = NeverError<Fut>;

    /// A route is always ready.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request) -> NeverError<Fut> {
        (self.middleware)(request, self.next.clone()).never_error()
    }
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::body::Body;
    use axum::response::IntoResponse as _;
    use axum::routing::get;
    use http::{HeaderValue, StatusCode};
    use tower::ServiceExt as _;

    use super::*;

    /// Refuses the path with its name, and signs the responses that it lets through.
    async fn guard(State(name): State<&'static str>, request: Request, next: Next) -> Response {
        if request.uri().path().ends_with(name) {
            return StatusCode::FORBIDDEN.into_response();
        }
        let mut response = next.run(request).await;
        response.headers_mut().append("passed", HeaderValue::from_static(name));
        response
    }

    #[tokio::test]
    async fn layers_run_in_order_and_each_can_refuse() {
        let named = |name: &'static str| from_fn_with_state(name, guard);
        let router = Router::new().route("/{name}", get(async || "handled"));
        let router: Router = router.layer(named("c")).layer((named("a"), named("b")));
        let cases: [(&str, u16, &[&str]); 5] = [
            ("/x", 200, &["c", "b", "a"]),
            ("/c", 403, &["b", "a"]),
            ("/b", 403, &["a"]),
            ("/a", 403, &[]),
            ("/no/route", 404, &["c", "b", "a"]),
        ];
        for (path, status, passed) in cases {
            let request = Request::get(path).body(Body::empty()).unwrap();
            let response = router.clone().oneshot(request).await.unwrap();
            let signed = response.headers().get_all("passed");
            let signed: Vec<_> = signed.iter().map(|name| name.to_str().unwrap()).collect();
            assert_eq!((response.status().as_u16(), &signed[..]), (status, passed), "{path}");
        }
    }
}
