//! `dfsctl bench bare`: the floor of small requests. A server that has our runtime and our libraries for HTTP and gRPC, and
//! nothing else: no TLS, no router, no layers, no log. `scripts/counts.sh` counts it beside the real servers.
//!
//! It stores nothing, reads nothing, and listens only on the loopback interface.

use std::alloc::System;
use std::convert::Infallible;
use std::net::{Ipv4Addr, SocketAddr};

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde::Serialize;
use server_kit::allocations::{self, CountingAllocator};
use tokio::net::TcpListener;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Endpoint, Server};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

use crate::{CliError, Context};

/// It serves all of dfsctl, but only this command reads the counts.
#[global_allocator]
static ALLOCATOR: CountingAllocator<System> = CountingAllocator(System);

const OBJECT_BYTES: usize = 64 << 10;

#[derive(clap::Args, Debug)]
pub(super) struct Bare {
    /// For each request, make one empty gRPC call to the bare server with this gRPC port
    #[arg(long, value_name = "PORT")]
    call: Option<u16>,
}

#[derive(Serialize)]
struct Ports {
    http_port: u16,
    grpc_port: u16,
}

#[derive(Clone)]
struct Handler {
    object: Bytes,
    backend: Option<HealthClient<Channel>>,
}

/// Serves until it is interrupted.
pub(super) async fn run(args: &Bare, context: &Context) -> Result<(), CliError> {
    let backend = match args.call {
        Some(port) => Some(connect(port).await?),
        None => None,
    };
    let ((http, http_port), (grpc, grpc_port)) = (listen().await?, listen().await?);
    let text = || format!("HTTP on 127.0.0.1:{http_port}, gRPC on 127.0.0.1:{grpc_port}. Ctrl-C ends it");
    context.output.result(&Ports { http_port, grpc_port }, text)?;
    tokio::try_join!(serve_http(http, Handler::new(backend)), serve_grpc(grpc)).map(drop)
}

async fn listen() -> Result<(TcpListener, u16), CliError> {
    let failed = |error: std::io::Error| CliError::io("listening on 127.0.0.1", error);
    let listener = TcpListener::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).await.map_err(failed)?;
    let port = listener.local_addr().map_err(failed)?.port();
    Ok((listener, port))
}

async fn connect(port: u16) -> Result<HealthClient<Channel>, CliError> {
    let failed =
        |error: tonic::transport::Error| CliError::failed(format!("no bare server on port {port}: {error}"));
    let endpoint = Endpoint::from_shared(format!("http://127.0.0.1:{port}")).map_err(failed)?;
    Ok(HealthClient::new(endpoint.connect().await.map_err(failed)?))
}

async fn serve_grpc(listener: TcpListener) -> Result<(), CliError> {
    let (_reporter, service) = tonic_health::server::health_reporter();
    let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
    let served = Server::builder().serve_with_incoming(service, incoming).await;
    served.map_err(|error| CliError::failed(format!("serving gRPC: {error}")))
}

async fn serve_http(listener: TcpListener, handler: Handler) -> Result<(), CliError> {
    let failed = |error: std::io::Error| CliError::io("accepting a connection", error);
    loop {
        let (stream, _) = listener.accept().await.map_err(failed)?;
        stream.set_nodelay(true).map_err(failed)?;
        let handler = handler.clone();
        let service = service_fn(move |request: Request<Incoming>| handler.clone().respond(request));
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

impl Handler {
    fn new(backend: Option<HealthClient<Channel>>) -> Self {
        Self { object: vec![7u8; OBJECT_BYTES].into(), backend }
    }

    /// A put is read and dropped. Every other path than `/metrics` is the same object.
    async fn respond(self, request: Request<Incoming>) -> Result<Response<Full<Bytes>>, Infallible> {
        if request.uri().path() == "/metrics" {
            let total = allocations::total();
            let text = format!(
                "process_allocations_total {}\nprocess_allocated_bytes_total {}\n",
                total.calls, total.bytes
            );
            return Ok(Response::new(Full::new(Bytes::from(text))));
        }
        let content = if request.method() == Method::PUT { Bytes::new() } else { self.object };
        let mut body = request.into_body();
        while let Some(Ok(_)) = body.frame().await {}
        let mut response = Response::new(Full::new(content));
        if let Some(mut backend) = self.backend
            && backend.check(HealthCheckRequest::default()).await.is_err()
        {
            *response.status_mut() = StatusCode::BAD_GATEWAY;
        }
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[tokio::test]
    async fn a_get_through_a_call_returns_the_object() {
        let ((http, http_port), (grpc, grpc_port)) = (listen().await.unwrap(), listen().await.unwrap());
        let get = async {
            let handler = Handler::new(Some(connect(grpc_port).await.unwrap()));
            tokio::spawn(serve_http(http, handler));
            let mut stream = tokio::net::TcpStream::connect(("127.0.0.1", http_port)).await.unwrap();
            stream.write_all(b"GET /a HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n").await.unwrap();
            let mut response = Vec::new();
            stream.read_to_end(&mut response).await.unwrap();
            response
        };
        let response = tokio::select! {
            response = get => response,
            ended = serve_grpc(grpc) => panic!("the gRPC server ended: {ended:?}"),
        };
        assert!(response.starts_with(b"HTTP/1.1 200") && response.ends_with(&[7; OBJECT_BYTES]));
    }
}
