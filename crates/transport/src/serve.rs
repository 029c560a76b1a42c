//! Serving an axum router, gRPC routes included, on one port, with windows sized for bulk data
//! and every wait bounded. A handler that panics answers 500 and takes nothing else with it.

use std::future::Future;
use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Body;
use axum::extract::ConnectInfo;
use axum::response::Response;
use dfs_types::limits;
use futures::FutureExt;
use futures::future::Either;
use http::header::{CONNECTION, HOST, UPGRADE};
use http::{Extensions, HeaderValue, Request, StatusCode, Version};
use hyper::body::{Body as HttpBody, Bytes, Incoming};
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::answers;
use crate::body::{NextFrame, Observed};
use crate::certificate::Revoked;
use crate::connections::{Connection, OpenRequest};
use crate::expectation::Expectation;
use crate::listen::{OnRefusal, TlsListener};
use crate::multiplex::server::{StreamSlot, route};
use crate::stream::{PeerInfo, PeerStream};
use crate::unread::Shared;
use crate::upgrade::UpgradeSlot;

/// A connection that has shown no credential is closed after this time without a request.
const STRANGER_IDLE_MS: u64 = 60_000;
/// The same for clients that have shown one. They connect again when they send their next request.
const CLIENT_IDLE_MS: u64 = 10 * 60_000;

/// What may differ between servers and tests.
#[derive(Clone, Debug)]
pub struct ServeOptions {
    pub max_streams: u32,
    /// How long open requests may go on once the server stops.
    pub drain: Duration,
    /// A stranger's connection without a request for this long is closed.
    pub stranger_idle: Duration,
    /// The same for a client that has shown a credential. Servers of the cluster are never idle.
    pub client_idle: Duration,
    /// How much HTTP/1 reads and keeps ahead of the handlers, and the longest head that it takes.
    pub http1_buffer: usize,
    /// A peer that takes nothing of an answer for so long is disconnected. `None`: it may wait as long as it likes.
    pub answer_stall: Option<Duration>,
    /// How long a client of HTTP/1 may go on with a body that was refused, so that it sees the answer. `None`: the
    /// connection ends at once, and some clients then see a broken connection instead.
    pub refused_body: Option<Duration>,
}

impl Default for ServeOptions {
    fn default() -> Self {
        Self {
            max_streams: limits::MAX_STREAMS_PER_CONNECTION,
            drain: Duration::from_millis(limits::DRAIN_DEADLINE_MS),
            stranger_idle: Duration::from_millis(STRANGER_IDLE_MS),
            client_idle: Duration::from_millis(CLIENT_IDLE_MS),
            http1_buffer: limits::HTTP2_MAX_FRAME_BYTES as usize,
            answer_stall: None,
            refused_body: None,
        }
    }
}

/// Serves until `shutdown` is ready, then takes no new connection, tells the open ones to finish,
/// waits for them up to `options.drain` and cuts off the rest.
///
/// Every request carries two extensions: [`PeerIdentity`](crate::PeerIdentity) and `ConnectInfo<SocketAddr>`; those of
/// servers also their [`Certificate`](crate::Certificate). gRPC: merge `tonic::service::Routes::into_axum_router()`.
pub fn serve(
    listener: TlsListener,
    router: axum::Router,
    shutdown: impl Future<Output = ()> + Send + 'static,
    options: ServeOptions,
) -> Boxed {
    serve_boxed(listener, router, Box::pin(shutdown), options, None)
}

/// As [`serve`], behind a load balancer that spreads connections: a client that never reconnects would never reach a server
/// that is added. After half to all of `max_age`, the next request of an HTTP/1 connection gets `Connection: close`.
pub fn serve_with_max_age(
    listener: TlsListener,
    router: axum::Router,
    shutdown: impl Future<Output = ()> + Send + 'static,
    options: ServeOptions,
    max_age: Duration,
) -> Boxed {
    serve_boxed(listener, router, Box::pin(shutdown), options, Some(max_age))
}

type Boxed = Pin<Box<dyn Future<Output = ()> + Send>>;

/// An async function is compiled in the crate that awaits it or boxes it. With this function, which is not generic, the server
/// of HTTP is compiled once here, and not again for each program.
#[inline(never)]
fn serve_boxed(
    listener: TlsListener,
    router: axum::Router,
    shutdown: Boxed,
    options: ServeOptions,
    max_age: Option<Duration>,
) -> Boxed {
    Box::pin(serve_until(listener, router, shutdown, options, max_age))
}

async fn serve_until(
    mut listener: TlsListener,
    router: axum::Router,
    mut shutdown: Boxed,
    options: ServeOptions,
    max_age: Option<Duration>,
) {
    // Puts the layers around all handlers now. Otherwise axum does it again for each request.
    let router: axum::Router = router.with_state(());
    let (stop, stopped) = watch::channel(false);
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            () = &mut shutdown => break,
            accepted = listener.accept() => match accepted {
                Some(stream) => {
                    connections.spawn(connection(
                        stream,
                        router.clone(),
                        stopped.clone(),
                        options.clone(),
                        listener.revoked.clone(),
                        listener.on_refusal.clone(),
                        max_age,
                    ));
                }
                None => break,
            },
            // Finished connections are collected as they end. A panic in one of them ends only that one.
            Some(_) = connections.join_next() => {}
        }
    }
    drop(listener);
    stop.send_replace(true);
    let drained = timeout(options.drain, async { while connections.join_next().await.is_some() {} }).await;
    if drained.is_err() {
        tracing::warn!(open = connections.len(), "cutting off connections that did not finish");
        connections.shutdown().await;
    }
}

fn tuned_http1(options: &ServeOptions) -> http1::Builder {
    let mut builder = http1::Builder::new();
    // hyper's deadline would count idle time too. The stream has one that begins with the head.
    builder.header_read_timeout(None).max_buf_size(options.http1_buffer);
    builder
}

fn tuned_http2(options: &ServeOptions) -> http2::Builder<TokioExecutor> {
    let mut builder = http2::Builder::new(TokioExecutor::new());
    builder
        .timer(TokioTimer::new())
        .initial_stream_window_size(limits::HTTP2_STREAM_WINDOW_BYTES)
        .initial_connection_window_size(limits::HTTP2_CONNECTION_WINDOW_BYTES)
        .max_frame_size(limits::HTTP2_MAX_FRAME_BYTES)
        .max_header_list_size(limits::MAX_HEADER_LIST_BYTES)
        .max_concurrent_streams(options.max_streams)
        .keep_alive_interval(Duration::from_millis(limits::KEEPALIVE_INTERVAL_MS))
        .keep_alive_timeout(Duration::from_millis(limits::KEEPALIVE_TIMEOUT_MS));
    builder
}

async fn connection(
    mut stream: PeerStream,
    router: axum::Router,
    mut stopped: watch::Receiver<bool>,
    options: ServeOptions,
    revoked: Revoked,
    on_refusal: OnRefusal,
    max_age: Option<Duration>,
) {
    let info = stream.info().clone();
    let (remote, chain) = (info.remote, stream.peer_chain());
    let connection = Arc::clone(stream.connection());
    if let Some(most) = options.answer_stall {
        stream.limit_stall(most);
    }
    if let Some(most) = options.refused_body.filter(|_| !stream.is_http2()) {
        stream.listen_after_the_end(most);
    }
    let expiry = max_age.map(|age| Instant::now() + jittered(age, remote));
    let upgrade = UpgradeSlot::default();
    // The memory of a stream is bounded for each connection, and a user of the network can have thousands.
    let may_multiplex = info.certificate.is_some() || stream.is_unix();
    let slot = may_multiplex.then(|| StreamSlot::new(Arc::clone(&connection), stopped.clone()));
    let service = {
        let upgrade = upgrade.clone();
        let (connection, on_refusal) = (Arc::clone(&connection), on_refusal.clone());
        let of_peer = peer_extensions(info, Arc::clone(&connection));
        service_fn(move |mut request: Request<Incoming>| {
            let of_hyper = std::mem::replace(request.extensions_mut(), of_peer.clone());
            request.extensions_mut().extend(of_hyper);
            if request.headers().contains_key(UPGRADE) {
                request.extensions_mut().insert(upgrade.clone());
            }
            if let Some(slot) = &slot {
                slot.attach(&mut request);
            }
            let is_refused = !has_one_host(&request);
            if is_refused {
                on_refusal.call(remote);
            }
            let is_expired = expiry.is_some_and(|expiry| expiry <= Instant::now());
            answer(router.clone(), request, connection.begin_request(), is_refused, is_expired)
        })
    };
    // The handshake has decided which protocol it is. The first bytes are not used for that, because a stranger chooses
    // them.
    let mut serving = pin!(match stream.is_http2() {
        false => Either::Left(
            tuned_http1(&options).serve_connection(TokioIo::new(stream), service).with_upgrades()
        ),
        true => Either::Right(tuned_http2(&options).serve_connection(TokioIo::new(stream), service)),
    });
    let mut look = pin!(sleep(options.stranger_idle.min(options.client_idle)));
    let mut revoked = pin!(revoked.revokes(chain));
    let mut closing = false;
    loop {
        tokio::select! {
            ended = serving.as_mut() => {
                if let Err(error) = ended {
                    tracing::debug!(%remote, %error, "connection ended with an error");
                    if error.is_parse() {
                        on_refusal.call(remote);
                    }
                    return;
                }
                break;
            }
            () = connection.has_to_leave() => {
                tracing::debug!(%remote, "closed: another connection needs the place, or an answer was not taken");
                return;
            }
            () = revoked.as_mut() => {
                tracing::warn!(%remote, "closed: the certificate of this server was revoked");
                return;
            }
            () = look.as_mut(), if !closing => {
                let most = if connection.is_stranger() { options.stranger_idle } else { options.client_idle };
                let now = Instant::now();
                let ends = connection.idle_since().map_or(now + most, |since| since + most);
                if ends > now {
                    look.as_mut().reset(ends);
                    continue;
                } else if connection.is_stranger() {
                    tracing::debug!(%remote, "closed: it has shown no credential and sent no request");
                    return;
                }
            }
            // An error means that `serve` itself has ended. Then this stops as well.
            _ = stopped.wait_for(|stop| *stop), if !closing => {}
        }
        // A request that is on its way is still answered.
        closing = true;
        match serving.as_mut().as_pin_mut() {
            Either::Left(http1) => http1.graceful_shutdown(),
            Either::Right(http2) => http2.graceful_shutdown(),
        }
    }
    if let Some(upgraded) = upgrade.take() {
        let _open = connection.begin_request();
        tokio::select! {
            () = upgraded => {}
            () = connection.has_to_leave() => {}
            () = revoked => {}
        }
    }
}

/// What every request of a connection carries.
fn peer_extensions(info: PeerInfo, connection: Arc<Connection>) -> Extensions {
    let mut extensions = Extensions::new();
    extensions.insert(info.identity);
    extensions.insert(ConnectInfo::<SocketAddr>(info.remote));
    if let Some(certificate) = info.certificate {
        extensions.insert(certificate);
        extensions.insert(crate::PeerAddress(info.remote.ip().to_canonical()));
    }
    extensions.insert(connection);
    extensions
}

/// By the client's port, so that the connections of a pool do not all reconnect at once.
fn jittered(age: Duration, remote: SocketAddr) -> Duration {
    age / 128 * (64 + u32::from(remote.port() % 64))
}

/// RFC 9112 wants exactly one host. With two, a proxy in front may go by the other one.
fn has_one_host(request: &Request<Incoming>) -> bool {
    let hosts = request.headers().get_all(HOST).iter().count();
    hosts == 1 || (hosts == 0 && request.version() != Version::HTTP_11)
}

async fn answer(
    router: axum::Router,
    request: Request<Incoming>,
    open: OpenRequest,
    is_refused: bool,
    is_expired: bool,
) -> Result<Response<impl HttpBody<Data = Bytes, Error = axum::Error>>, std::convert::Infallible> {
    let target = request.uri().path_and_query().cloned();
    let version = request.version();
    let http1 = version < Version::HTTP_2;
    let mut last = false;
    let mut response = if is_refused {
        last = http1;
        only_status(StatusCode::BAD_REQUEST)
    } else {
        let expectation = Expectation::of(&request);
        let (head, body) = request.into_parts();
        let body = counted(body, Arc::clone(open.connection()));
        let (body, rest) = if body.is_end_stream() && matches!(expectation, Expectation::None) {
            (Body::empty(), None)
        } else if http1 {
            let (body, rest) = Shared::twice(body);
            (Body::new(body), Some(rest))
        } else {
            (Body::new(body), None)
        };
        let request = Request::from_parts(head, body);
        let response = match AssertUnwindSafe(route(router, request)).catch_unwind().await {
            Ok(Ok(response)) => response,
            Ok(Err(never)) => match never {},
            Err(_) => {
                let path = match target.as_ref().map_or("", |target| target.path()) {
                    // The rest is the secret of a share link, which no log may have.
                    path if path.starts_with("/s/") => "/s/",
                    path => path,
                };
                tracing::error!(path, "a handler panicked");
                only_status(StatusCode::INTERNAL_SERVER_ERROR)
            }
        };
        if let Some(rest) = rest {
            last = !rest.read_rest(expectation).await;
        }
        response
    };
    if last || (is_expired && http1 && response.status() != StatusCode::SWITCHING_PROTOCOLS) {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        // Otherwise hyper adds `keep-alive` to that header for a client of HTTP/1.0.
        *response.version_mut() = version;
    }
    // The request is open until its answer is sent or given up.
    let hold = move |frame: NextFrame<axum::Error>, _: &mut Context<'_>| {
        frame.map_ok(|frame| frame.map_data(|bytes| answers::counted(bytes, open.connection())))
    };
    Ok(response.map(|body| Observed::new(body, hold)))
}

/// The body of a request; its connection learns how much of it the handler takes.
fn counted(body: Incoming, connection: Arc<Connection>) -> impl HttpBody<Data = Bytes, Error = hyper::Error> {
    Observed::new(body, move |next: NextFrame<hyper::Error>, _: &mut Context<'_>| {
        if let Poll::Ready(Some(Ok(frame))) = &next {
            connection.taken(frame.data_ref().map_or(0, Bytes::len));
        }
        next
    })
}

fn only_status(status: StatusCode) -> Response {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = status;
    response
}
