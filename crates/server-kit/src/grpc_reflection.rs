//! gRPC server reflection, v1 and v1alpha, from the descriptors of the .proto files. These routes check no credential; the
//! server that uses them puts its own check around them.

use std::sync::{Arc, LazyLock};

use axum::Router;
use axum::extract::Request;
use axum::response::IntoResponse as _;
use axum::routing::any;
use dfs_types::{DfsError, ErrorCode};
use tonic::Status;
use tonic::service::Routes;
use tonic_reflection::server::Builder;
use tower::ServiceExt as _;

use crate::ServiceHealth;

/// A symbol or file name is short; nothing larger is read.
const MAX_REQUEST_BYTES: usize = 16 * 1024;
const V1: &str = "grpc.reflection.v1.ServerReflection";
const V1ALPHA: &str = "grpc.reflection.v1alpha.ServerReflection";

/// Routes that describe `services`, the health service and themselves. `descriptors`: an encoded
/// `FileDescriptorSet`.
///
/// They are decoded at the first call, which most servers never get: that takes time at a start, and megabytes for good.
pub fn routes(descriptors: &'static [u8], services: &'static [ServiceHealth]) -> Router {
    let decoded = Arc::new(LazyLock::new(move || decode(descriptors, services)));
    let handler = any(move |request: Request| async move {
        match &**decoded {
            Ok(routes) => routes.clone().oneshot(request).await.into_response(),
            Err(error) => Status::internal(error.message.clone()).into_http(),
        }
    });
    Router::new()
        .route(&format!("/{V1}/{{*rest}}"), handler.clone())
        .route(&format!("/{V1ALPHA}/{{*rest}}"), handler)
}

fn decode(descriptors: &'static [u8], services: &[ServiceHealth]) -> Result<Router, DfsError> {
    let builder = |own: &str| {
        let builder = Builder::configure()
            .register_encoded_file_descriptor_set(descriptors)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
            .with_service_name("grpc.health.v1.Health")
            .with_service_name(own);
        services.iter().fold(builder, |builder, service| builder.with_service_name(service.name))
    };
    let broken = |error: tonic_reflection::server::Error| {
        DfsError::new(ErrorCode::Internal, format!("the descriptors of the .proto files: {error}"))
    };
    let v1 = builder(V1).build_v1().map_err(broken)?;
    let v1alpha = builder(V1ALPHA).build_v1alpha().map_err(broken)?;
    Ok(Routes::from(Router::new())
        .add_service(v1.max_decoding_message_size(MAX_REQUEST_BYTES))
        .add_service(v1alpha.max_decoding_message_size(MAX_REQUEST_BYTES))
        .into_axum_router())
}
