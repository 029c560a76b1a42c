//! Tells a caller who has reached the wrong one of our ports which one the request is for.
//!
//! A hint follows from the request alone, and is a constant text. So it reveals neither an address nor whether something exists.

use axum::body::Body;
use axum::extract::{MatchedPath, Request, State};
use axum::response::{IntoResponse as _, Response};
use dfs_types::ErrorCode;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, WWW_AUTHENTICATE};
use http::request::Parts;
use http::{HeaderName, Method, StatusCode};

use crate::Problem;
use crate::middleware::Next;

/// The first segments of the paths of each port.
const FILES_PATHS: &[&str] = &["b", "s", "events", "ipfs", "ipns", "ipfs-bridge", "pins", "health", "ready"];
const CONSOLE_PATHS: &[&str] = &["api", "session"];
const REST_PATHS: &[&str] = &[
    "buckets",
    "changes",
    "chunks",
    "cluster",
    "commit_upload",
    "docs",
    "files",
    "folders",
    "groups",
    "init_upload",
    "invitations",
    "keys",
    "links",
    "login",
    "logout",
    "nodes",
    "openapi.json",
    "stat",
    "token",
    "upload_links",
    "uploads",
    "users",
    "whoami",
];
/// REST has a route that takes this for a file's id.
const FORM_UPLOAD: &str = "/files/upload";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Port {
    S3,
    Files,
    Console,
    Rest,
}

impl Port {
    /// The port that a request looks meant for. Most of the paths could also begin with a bucket's name.
    pub fn meant_by(head: &Parts) -> Option<Self> {
        let is_presigned = || head.uri.query().is_some_and(|query| query.contains("X-Amz-Signature="));
        if starts_with(head, AUTHORIZATION, "AWS") || (!has_bearer_token(head) && is_presigned()) {
            return Some(Self::S3);
        }
        match head.uri.path().split('/').nth(1)? {
            "" => starts_with(head, ACCEPT, "text/html").then_some(Self::Console),
            first if FILES_PATHS.contains(&first) || head.uri.path() == FORM_UPLOAD => Some(Self::Files),
            first if REST_PATHS.contains(&first) => Some(Self::Rest),
            first => CONSOLE_PATHS.contains(&first).then_some(Self::Console),
        }
    }

    /// For a request that has come to this port, and is meant for another one.
    pub fn hint(self, meant: Self) -> String {
        format!("This port is for {}. {}", self.purpose(), meant.directions())
    }

    fn directions(self) -> String {
        let place = match self {
            Self::S3 => "the gateway's S3 port (AWS_ENDPOINT_URL in s3.env; by default 9000)",
            Self::Files => {
                "the gateway's web port (DFS_FILES_URL in s3.env; by default 9002 with dfsctl serve, and 9001 with cluster init, Compose and Helm)"
            }
            Self::Console => {
                "the console's port (by default 9001 with dfsctl serve, and 9002 with Compose and Helm)"
            }
            Self::Rest => "the port of a metadata server (DFS_REST_URL in s3.env)",
        };
        format!("For {}, use {place}", self.purpose())
    }

    fn purpose(self) -> &'static str {
        match self {
            Self::S3 => "S3",
            Self::Files => "files over HTTP",
            Self::Console => "the web console",
            Self::Rest => "the REST interface",
        }
    }
}

/// S3 clients and the console's page never send one.
pub fn has_bearer_token(head: &Parts) -> bool {
    starts_with(head, AUTHORIZATION, "Bearer ")
}

fn starts_with(head: &Parts, name: HeaderName, start: &str) -> bool {
    let found = head.headers.get(name).and_then(|value| value.as_bytes().get(..start.len()));
    found.is_some_and(|found| found.eq_ignore_ascii_case(start.as_bytes()))
}

/// A layer for the routes of the port `own`, which is not that of S3. It replaces the refusal of a request for another port.
pub async fn middleware(State(own): State<Port>, request: Request, next: Next) -> Response {
    let (head, body) = request.into_parts();
    let is_own_route = head.extensions.get::<MatchedPath>().is_some()
        && head.uri.path() != FORM_UPLOAD
        && !(own == Port::Console && has_bearer_token(&head));
    let meant = Port::meant_by(&head).filter(|meant| *meant != own && (*meant == Port::S3 || !is_own_route));
    let response = next.run(Request::from_parts(head, body)).await;
    let Some(meant) = meant else { return response };
    // An S3 client would take the console's page for an empty list of buckets.
    let is_page_for_s3 = (own, meant) == (Port::Console, Port::S3) && response.status().is_success();
    if !(is_page_for_s3 || matches!(response.status().as_u16(), 400 | 401 | 403 | 404 | 405 | 421)) {
        return response;
    }
    let hinted = refusal(Some(meant), &own.hint(meant));
    // The port's other headers stay, such as those that restrict browsers.
    let ((mut head, _), (new, body)) = (response.into_parts(), hinted.into_parts());
    head.status = new.status;
    head.headers.remove(CONTENT_LENGTH);
    head.headers.remove(WWW_AUTHENTICATE);
    head.headers.extend(new.headers);
    Response::from_parts(head, body)
}

/// A layer for a port that has only gRPC and a few routes. gRPC refuses with the HTTP status 200, which an S3 client takes for
/// a stored object: `aws s3 mv` would then delete its source.
pub async fn grpc_only(request: Request, next: Next) -> Response {
    let (head, body) = request.into_parts();
    if starts_with(&head, CONTENT_TYPE, "application/grpc") && head.method == Method::POST {
        return next.run(Request::from_parts(head, body)).await;
    }
    let meant = Port::meant_by(&head);
    let response = next.run(Request::from_parts(head, body)).await;
    let content_type = response.headers().get(CONTENT_TYPE);
    if !content_type.is_some_and(|found| found.as_bytes().starts_with(b"application/grpc")) {
        return response;
    }
    let directions = meant.unwrap_or(Port::S3).directions();
    refusal(meant, &format!("This port is for gRPC within the cluster. {directions}"))
}

fn refusal(meant: Option<Port>, hint: &str) -> Response {
    if meant == Some(Port::S3) {
        // S3 clients show only XML, and take 404 for an object that does not exist.
        let error = format!("<Error><Code>InvalidRequest</Code><Message>{hint}</Message></Error>");
        (StatusCode::BAD_REQUEST, [(CONTENT_TYPE, "application/xml")], Body::from(error)).into_response()
    } else {
        Problem::new(ErrorCode::NotFound, format!("there is no such route. {hint}")).into_response()
    }
}
