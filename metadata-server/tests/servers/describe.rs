//! gRPC health, reflection and the names of methods, as a load balancer and as grpcurl see them.

use crate::support::{Bearer, TestServer};
use dfs_types::limits::{HTTP2_STREAM_WINDOW_BYTES, MAX_BODY_BYTES_IN_FLIGHT};
use futures::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;
use tonic::codegen::InterceptedService;
use tonic::transport::Channel;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;
use tonic_reflection::pb::v1::{ServerReflectionRequest, ServerReflectionResponse};

fn asks(service: &str) -> HealthCheckRequest {
    HealthCheckRequest { service: service.into() }
}

#[tokio::test(flavor = "multi_thread")]
async fn health_needs_no_key_and_a_watch_ends_with_the_server() {
    let server = TestServer::start().await;
    let mut client = HealthClient::new(server.channel(server.anonymous()));
    for service in ["", "dfs.v1.Metadata", "dfs.v1.Cluster", "dfs.v1.Raft"] {
        let answer = client.check(asks(service)).await.unwrap().into_inner();
        assert_eq!(answer.status(), ServingStatus::Serving, "{service}");
    }
    assert_eq!(client.check(asks("dfs.v1.ChunkData")).await.unwrap_err().code(), Code::NotFound);
    let mut watch = client.watch(asks("dfs.v1.Metadata")).await.unwrap().into_inner();
    assert_eq!(watch.message().await.unwrap().unwrap().status(), ServingStatus::Serving);
    let rest = tokio::spawn(async move {
        let told: Vec<_> = watch.by_ref().collect().await;
        told.into_iter().map(|answer| answer.map(|answer| answer.status())).collect::<Vec<_>>()
    });
    server.stop().await;
    let told = rest.await.unwrap();
    assert!(matches!(told.as_slice(), [Ok(ServingStatus::NotServing)]), "{told:?}");
}

type Reflection = ServerReflectionClient<InterceptedService<Channel, Bearer>>;

async fn ask(client: &mut Reflection, message: MessageRequest) -> Result<MessageResponse, Code> {
    let request = ServerReflectionRequest { host: String::new(), message_request: Some(message) };
    let answers = client.server_reflection_info(futures::stream::iter([request])).await;
    let mut answers = answers.map_err(|status| status.code())?.into_inner();
    let answer: ServerReflectionResponse = answers.message().await.map_err(|status| status.code())?.unwrap();
    Ok(answer.message_response.unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn reflection_describes_the_services_to_callers_with_a_key() {
    let server = TestServer::start().await;
    let reflection = |key: Option<&str>| {
        let bearer = Bearer(key.map(str::to_owned));
        ServerReflectionClient::with_interceptor(server.channel(server.anonymous()), bearer)
    };
    let list = || MessageRequest::ListServices(String::new());
    let stranger = format!("dfs_{}_{}", "00".repeat(16), "00".repeat(32));
    for bad in [None, Some(stranger.as_str())] {
        assert_eq!(ask(&mut reflection(bad), list()).await.err(), Some(Code::Unauthenticated), "{bad:?}");
    }
    let readonly = server.principal("eve", dfs_proto::v1::Role::Readonly).await;
    let mut client = reflection(Some(&readonly));
    let MessageResponse::ListServicesResponse(services) = ask(&mut client, list()).await.unwrap() else {
        panic!("not a list")
    };
    let mut names: Vec<_> = services.service.into_iter().map(|service| service.name).collect();
    names.sort();
    assert_eq!(
        names,
        [
            "dfs.v1.Cluster",
            "dfs.v1.Enrollment",
            "dfs.v1.Gateway",
            "dfs.v1.Login",
            "dfs.v1.Metadata",
            "dfs.v1.Raft",
            "dfs.v1.Recovery",
            "dfs.v1.Restarts",
            "dfs.v1.Watch",
            "grpc.health.v1.Health",
            "grpc.reflection.v1.ServerReflection"
        ]
    );
    let symbol = MessageRequest::FileContainingSymbol("dfs.v1.Metadata.Stat".into());
    let MessageResponse::FileDescriptorResponse(files) = ask(&mut client, symbol).await.unwrap() else {
        panic!("no descriptor")
    };
    let text = String::from_utf8_lossy(&files.file_descriptor_proto[0]).into_owned();
    assert!(text.contains("dfs/v1/metadata.proto") && text.contains("StatRequest"));
    let unknown = MessageRequest::FileContainingSymbol("dfs.v1.Nothing".into());
    assert_eq!(ask(&mut client, unknown).await.err(), Some(Code::NotFound));

    // A user could open any number of calls, take no answers, and fill the window of each with questions.
    let (mut open, mut refusal) = (Vec::new(), None);
    for _ in 0..MAX_BODY_BYTES_IN_FLIGHT / 2 / HTTP2_STREAM_WINDOW_BYTES as usize {
        let (sender, questions) = tokio::sync::mpsc::channel::<ServerReflectionRequest>(1);
        match client.server_reflection_info(ReceiverStream::new(questions)).await {
            Ok(answers) => open.push((sender, answers)),
            Err(status) => refusal = Some(status.code()),
        }
    }
    assert_eq!(refusal, Some(Code::ResourceExhausted));
    assert!(ask(&mut reflection(Some(&server.admin_key)), list()).await.is_ok(), "others still have room");
    drop(open);
    server.stop().await;
}

/// The metadata server finds the methods of this service by itself, and not with code that is generated.
#[tokio::test(flavor = "multi_thread")]
async fn only_the_exact_names_of_a_service_are_methods() {
    let server = TestServer::start().await;
    let key = format!("Bearer {}", server.admin_key);
    for (name, refusal) in [
        ("ListBuckets", None),
        ("ListBuckets/", Some("12")),
        ("/ListBuckets", Some("12")),
        ("%4cistBuckets", Some("12")),
        ("listbuckets", Some("12")),
        ("%2e", Some("12")),
        // Only servers call these.
        ("Heartbeat", Some("12")),
        ("Authenticate", Some("12")),
        ("BeginSession", Some("12")),
    ] {
        for (key, refusal) in [(Some(&key), refusal), (None, Some("16"))] {
            let mut request = http::Request::post(format!("/dfs.v1.Metadata/{name}"))
                .header("content-type", "application/grpc");
            if let Some(key) = key {
                request = request.header("authorization", key);
            }
            let empty_message = tonic::body::Body::new(axum::body::Body::from(vec![0u8; 5]));
            let answer = server.send(request.body(empty_message).unwrap()).await;
            let status = answer.headers.get("grpc-status").map(|status| status.to_str().unwrap());
            assert_eq!(status, refusal, "{name}, with a key: {}", key.is_some());
            assert!(!answer.headers.contains_key("content-length"), "{name}: {:?}", answer.headers);
        }
    }
    server.stop().await;
}
