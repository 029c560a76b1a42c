//! Tells the page that the metadata service is away, in place of the SDK's text about its last attempt.
//!
//! `code` stays, because retries depend on it. The member `cause` distinguishes this from a chunk server that is away.

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use http::StatusCode;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use serde_json::Value;

const MAX_PROBLEM_BYTES: usize = 1024 * 1024;
const OUTAGE_DETAIL: &str = "the gateway reaches no metadata server that leads, so nothing can be read or changed. An \
                             administrator must start more than half of the metadata servers, or mend the network to them";

/// Middleware around all routes.
pub async fn explain(request: Request, next: Next) -> Response {
    let response = next.run(request).await;
    let is_problem =
        response.headers().get(CONTENT_TYPE).is_some_and(|kind| kind == "application/problem+json");
    if !is_problem
        || !matches!(response.status(), StatusCode::SERVICE_UNAVAILABLE | StatusCode::GATEWAY_TIMEOUT)
    {
        return response;
    }
    let (mut head, body) = response.into_parts();
    let document = to_bytes(body, MAX_PROBLEM_BYTES).await.unwrap_or_default();
    head.headers.remove(CONTENT_LENGTH);
    Response::from_parts(head, explained(&document).map_or_else(|| Body::from(document.clone()), Body::from))
}

fn explained(document: &[u8]) -> Option<String> {
    let mut problem: Value = serde_json::from_slice(document).ok()?;
    let detail = problem["detail"].as_str()?;
    if problem["reason"] != "metadata_unavailable" {
        return None;
    }
    let outcome = match problem["code"].as_str()? {
        "unavailable" | "timeout" => "",
        "unknown_outcome" => ". Whether the change was made is not known",
        _ => return None,
    };
    tracing::info!(error = detail, "the console reaches no metadata server");
    problem["detail"] = format!("{OUTAGE_DETAIL}{outcome}").into();
    problem["cause"] = "metadata_unavailable".into();
    Some(problem.to_string())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use axum::Router;
    use axum::middleware::from_fn;
    use axum::routing::get;
    use dfs_client::{Client, Config, v1};
    use dfs_types::{ClusterId, DfsError, ErrorCode, NodeId, SystemClock};
    use server_kit::Problem;
    use tower::ServiceExt as _;
    use transport::{Authority, Identity, Role, Tls};

    use super::*;

    async fn shown(error: DfsError) -> Value {
        let fail = move || std::future::ready(Problem::from(error.clone()));
        let routes = Router::new().route("/", get(fail)).layer(from_fn(explain));
        let response = routes.oneshot(Request::new(Body::empty())).await.unwrap();
        serde_json::from_slice(&to_bytes(response.into_body(), MAX_PROBLEM_BYTES).await.unwrap()).unwrap()
    }

    /// With the only metadata server dead, the page said "os error 111".
    #[tokio::test]
    async fn a_dead_metadata_server_is_named_as_the_cause() {
        let (clock, cluster) = (SystemClock::new(), ClusterId([5; 16]));
        let authority = Authority::create(cluster, &clock).unwrap();
        let identity = Identity::new(cluster, Role::Gateway, NodeId::new("g1").unwrap());
        let issued = authority.issue(&identity, &[], &clock).unwrap();
        let (ca, cert, key) = (authority.cert_pem(), &issued.cert_pem, &issued.key_pem);
        let tls = Tls::server(ca.as_bytes(), cert.as_bytes(), key.as_bytes()).unwrap();
        // The port is this test's, and nothing listens on it.
        let dead = tokio::net::TcpSocket::new_v4().unwrap();
        dead.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let addresses = vec![dead.local_addr().unwrap().to_string()];
        let mut config = Config::new(cluster, addresses, Vec::new(), String::new());
        config.operation_deadline = Duration::from_millis(300);
        let client = Client::for_gateway(config, tls).unwrap();
        let of_call = client.acting_for("token").unwrap().who_am_i().await.map(drop).unwrap_err();
        // It takes the way of a login.
        let of_gateway = client.admit(v1::AdmitRequest::default()).await.map(drop).unwrap_err();
        for error in [of_call, of_gateway] {
            let problem = shown(error.clone()).await;
            assert_eq!(problem["cause"], "metadata_unavailable", "{error}");
            assert_eq!(problem["detail"], OUTAGE_DETAIL);
            assert_eq!(problem["code"], error.code.as_str());
        }
    }

    #[tokio::test]
    async fn a_chunk_server_that_is_away_is_no_outage() {
        let problem = shown(DfsError::new(ErrorCode::Unavailable, "node n1 cannot be reached")).await;
        assert!(problem["cause"].is_null());
        assert_eq!(problem["detail"], "node n1 cannot be reached");
    }
}
