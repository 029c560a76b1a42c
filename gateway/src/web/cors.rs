//! Web pages of other sites that use files over HTTP. The CORS rules of the bucket hold here too.

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use dfs_client::ErrorCode;
use http::StatusCode;
use http::request::Parts;
use server_kit::Problem;

use crate::cors::{self, Page, Refusal};
use crate::{Gateway, percent};

/// Middleware (`axum::middleware::from_fn_with_state`).
pub async fn middleware(State(gateway): State<Gateway>, request: Request, next: Next) -> Response {
    let (head, body) = request.into_parts();
    let Some(bucket) = bucket(&head).or_else(|| super::events::bucket(&head)) else {
        return next.run(Request::from_parts(head, body)).await;
    };
    let page = Page::of(&head);
    if let Some(page) = page.as_ref().filter(|page| page.asks) {
        return preflight(&gateway, &bucket, page).await;
    }
    let mut answer = next.run(Request::from_parts(head, body)).await;
    cors::show(&gateway, page.as_ref().zip(Some(bucket.as_str())), &[], &mut answer).await;
    answer
}

async fn preflight(gateway: &Gateway, bucket: &str, page: &Page) -> Response {
    match cors::preflight(gateway, bucket, page, &[]).await {
        Ok(answer) => (StatusCode::NO_CONTENT, answer).into_response(),
        Err(Refusal::Failed(error)) => Problem::from(error).into_response(),
        Err(Refusal::Forbidden) => {
            let detail = "no CORS rule of the bucket allows this";
            Problem::new(ErrorCode::PermissionDenied, detail).into_response()
        }
    }
}

/// The bucket of a file that is asked for by its name.
fn bucket(head: &Parts) -> Option<String> {
    let (bucket, _) = head.uri.path().strip_prefix("/b/")?.split_once('/')?;
    percent::decode(bucket)
}
