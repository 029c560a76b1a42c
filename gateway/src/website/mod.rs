//! Static websites: a bucket's public files under a host name of their own, on the web port. Their scripts run.
//!
//! - [`domains`]: which host names are websites, and how they are kept apart from console, links and S3.
//! - [`locations`]: where redirects lead.
//!
//! Every file is read with an unsigned S3 request that is made up here. So a website publishes nothing by itself, and nothing
//! that a visitor sends can be a credential. A private file, a missing one and a bucket without a website look the same.

pub mod domains;
pub mod locations;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use dfs_client::ErrorCode;
use dfs_client::v1::Website;
use dfs_types::{BucketName, Key, PrincipalId};
use http::header::{
    ACCEPT_RANGES, ALLOW, CONTENT_SECURITY_POLICY, ETAG, IF_MATCH, IF_MODIFIED_SINCE, IF_NONE_MATCH,
    IF_RANGE, IF_UNMODIFIED_SINCE, LAST_MODIFIED, LOCATION, RANGE, REFERER,
};
use http::request::Parts;
use http::{HeaderName, HeaderValue, Method, StatusCode, Uri};
use s3_protocol::stored_headers::{self, REDIRECT};
use server_kit::Problem;

use self::domains::WebsiteDomains;
use crate::content::read;
use crate::cors::{self, Page, Refusal};
use crate::fault::Fault;
use crate::web::html;
use crate::{Gateway, percent, plain_http, signed, telemetry};

/// The visitor's headers that count for the file that the URL names.
static CONDITIONS: [HeaderName; 6] =
    [RANGE, IF_RANGE, IF_MATCH, IF_NONE_MATCH, IF_MODIFIED_SINCE, IF_UNMODIFIED_SINCE];

/// The only route on the host names of websites.
pub fn router(gateway: Gateway, domains: WebsiteDomains) -> Router {
    Router::new().fallback(respond).with_state((gateway, domains))
}

/// Says why a request is not served. The cluster's own words are not for visitors.
pub fn refuse(fault: Fault) -> Response {
    let problem = Problem::from(fault);
    if problem.status().is_server_error() {
        let error = problem.error();
        tracing::warn!(code = %error.code, error = %error.message, "a website cannot be served");
    }
    status_page(problem.status())
}

async fn respond(State((gateway, domains)): State<(Gateway, WebsiteDomains)>, request: Request) -> Response {
    let (head, _) = request.into_parts();
    transport::serve_for(&head.extensions, PrincipalId::EVERYONE);
    let mut response = match domains.bucket(&head.headers).filter(|name| BucketName::new(name).is_ok()) {
        Some(bucket) => {
            let visit = Visit { gateway: &gateway, head: &head, bucket: &bucket };
            Box::pin(visit.serve()).await.unwrap_or_else(refuse)
        }
        None => status_page(StatusCode::NOT_FOUND),
    };
    response.extensions_mut().insert(telemetry::Operation("Website"));
    response
}

/// One request to the website of a bucket.
struct Visit<'a> {
    gateway: &'a Gateway,
    head: &'a Parts,
    bucket: &'a str,
}

impl Visit<'_> {
    async fn serve(&self) -> Result<Response, Fault> {
        let Self { gateway, head, bucket } = *self;
        let website = gateway.websites.get(&gateway.client, bucket).await?;
        let Some(website) = &*website else { return Ok(status_page(StatusCode::NOT_FOUND)) };
        let page = Page::of(head);
        if let Some(page) = page.as_ref().filter(|page| page.asks) {
            return match cors::preflight(gateway, bucket, page, &[]).await {
                Ok(headers) => Ok((StatusCode::OK, headers).into_response()),
                Err(Refusal::Forbidden) => Ok(status_page(StatusCode::FORBIDDEN)),
                Err(Refusal::Failed(error)) => Err(error.into()),
            };
        }
        if head.method != Method::GET && head.method != Method::HEAD {
            return Ok(([(ALLOW, "GET, HEAD")], status_page(StatusCode::METHOD_NOT_ALLOWED)).into_response());
        }
        let path =
            head.uri.path().strip_prefix('/').ok_or_else(|| Fault::malformed("the URL has no path"))?;
        let mut response = if website.redirect_host.is_empty() {
            let key = percent::decode(path).ok_or_else(|| Fault::malformed("the path cannot be decoded"))?;
            self.document(website, &key).await?
        } else {
            let location = locations::of_other_host(website, &head.uri, plain_http::browser_has_tls(head));
            redirect(StatusCode::MOVED_PERMANENTLY, &location)?
        };
        cors::show(gateway, page.as_ref().zip(Some(bucket)), &[], &mut response).await;
        Ok(response)
    }

    async fn document(&self, website: &Website, key: &str) -> Result<Response, Fault> {
        let (index, method) = (&website.index_document, &self.head.method);
        let is_folder = key.is_empty() || key.ends_with('/');
        let named = if is_folder { format!("{key}{index}") } else { key.to_owned() };
        if let Some(response) = self.read(&named, method, &CONDITIONS).await? {
            return match response.headers().get(LOCATION) {
                Some(location) => {
                    Ok((StatusCode::MOVED_PERMANENTLY, [(LOCATION, location.clone())]).into_response())
                }
                None => Ok(response),
            };
        }
        if !is_folder && self.read(&format!("{key}/{index}"), &Method::HEAD, &[]).await?.is_some() {
            return redirect(StatusCode::FOUND, &locations::of_folder(key, self.head.uri.query()));
        }
        let mut page = self.read(&website.error_document, method, &[]).await?;
        // People write the document as a path. A key may begin with a slash too, so that one comes first.
        if let Some(key) = website.error_document.strip_prefix('/').filter(|_| page.is_none()) {
            page = self.read(key, method, &[]).await?;
        }
        let Some(mut response) = page else { return Ok(status_page(StatusCode::NOT_FOUND)) };
        *response.status_mut() = StatusCode::NOT_FOUND;
        // These are about the error document, and not about the URL.
        for name in [ETAG, LAST_MODIFIED, ACCEPT_RANGES, LOCATION] {
            response.headers_mut().remove(name);
        }
        Ok(response)
    }

    /// The response for a file, with `Location` if it is a redirect. None: the anonymous caller cannot read it.
    async fn read(
        &self,
        key: &str,
        method: &Method,
        conditions: &[HeaderName],
    ) -> Result<Option<Response>, Fault> {
        if Key::new(key).is_err() {
            return Ok(None);
        }
        let path = format!("/{}/{key}", self.bucket);
        let head = self.unsigned_request(&path, method, conditions)?;
        let found = async {
            let (caller, _) = signed::caller_of_one_call(self.gateway, &head, Body::empty()).await?;
            let found = read::answer(&caller.client, (&path).into(), &head, None).await;
            caller.check(&head)?;
            found
        };
        let (info, mut response) = match found.await {
            Ok(found) => found,
            Err(fault) if is_absent(&fault) => return Ok(None),
            Err(fault) => return Err(fault),
        };
        let headers = response.headers_mut();
        headers.remove(CONTENT_SECURITY_POLICY);
        headers.remove(REDIRECT);
        if let Some(location) = stored_headers::redirect(&info).and_then(locations::of_file) {
            headers.insert(LOCATION, location);
        }
        Ok(Some(response))
    }

    /// Bucket policies see the visitor's address, TLS and Referer.
    fn unsigned_request(
        &self,
        path: &str,
        method: &Method,
        conditions: &[HeaderName],
    ) -> Result<Parts, Fault> {
        let (mut head, ()) = http::Request::new(()).into_parts();
        head.method = method.clone();
        head.uri = Uri::try_from(percent::encode(path, false))
            .map_err(|_| Fault::malformed("the key cannot stand in a URL"))?;
        head.extensions = self.head.extensions.clone();
        for (name, value) in &self.head.headers {
            if *name == REFERER || conditions.contains(name) {
                head.headers.append(name.clone(), value.clone());
            }
        }
        Ok(head)
    }
}

/// `invalid_argument` is what a file under a customer's key gets.
fn is_absent(fault: &Fault) -> bool {
    use ErrorCode::{BucketNotFound, InvalidArgument, NotFound, PermissionDenied, Unauthenticated};
    match fault {
        Fault::Cluster(error) => {
            matches!(
                error.code,
                NotFound | BucketNotFound | PermissionDenied | Unauthenticated | InvalidArgument
            )
        }
        other => matches!(other, Fault::Deleted(_)),
    }
}

fn redirect(status: StatusCode, location: &str) -> Result<Response, Fault> {
    let location = HeaderValue::from_bytes(location.as_bytes())
        .map_err(|_| Fault::malformed("the URL cannot stand in a header"))?;
    Ok((status, [(LOCATION, location)]).into_response())
}

fn status_page(status: StatusCode) -> Response {
    (status, html::page(&status.to_string(), "")).into_response()
}
