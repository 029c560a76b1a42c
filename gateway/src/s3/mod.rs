//! S3. Buckets stand in the path, or in the host name if an operator has named one.
//!
//! - [`address`]: which bucket and key a request names. [`route`]: which operation it is. [`request`]: what all operations
//!   need of it.
//! - [`buckets`], [`objects`], [`list`], [`copy`], [`delete_many`]: the operations, by what they are about.
//! - [`multipart`], [`list_multiparts`]: uploads in parts. [`complete`]: how they become an object. [`kept_parts`]: what is
//!   remembered of parts. [`slow`]: answers that take long.
//! - [`post_object`]: forms of web pages. `customer_key`: objects under a key that only their owner has.
//! - [`access`]: access lists and policies. [`tagging`]: tags of objects and buckets. [`cors`]: which web pages may use a
//!   bucket. `website`: its configuration as a static website.
//! - [`absent`]: what S3 can set and we cannot. [`refused`]: headers and elements that ask for such things.
//!   `misplaced`: headers that count only for other operations.
//! - [`versioning`]: whether a bucket keeps all versions. [`list_versions`]: lists them. [`versions`]: how they are named.
//! - [`locks`]: versions that nobody may delete yet. [`lifecycle`]: what a bucket deletes by itself.
//! - `notifications`: which changes go to webhooks. `listen`: MinIO's API for watching a bucket.
//! - [`own_headers`]: what users say of their objects, in `encoded_words` if it is not ASCII.
//! - [`attributes`]: what is known of an object. `health`: MinIO's health paths. `sts`: temporary credentials.
//! - [`error`]: what goes wrong, in the words of S3. [`xml`]: its documents, in and out.

pub mod absent;
pub mod access;
pub mod address;
pub mod attributes;
pub mod buckets;
pub mod complete;
pub mod copy;
pub mod cors;
mod customer_key;
pub mod delete_many;
pub(crate) mod empty_pages;
mod encryption;
pub mod error;
mod health;
pub mod kept_parts;
pub mod lifecycle;
pub mod list;
pub mod list_multiparts;
pub mod list_versions;
mod listen;
pub mod locks;
mod misplaced;
pub mod multipart;
mod notifications;
pub mod objects;
pub mod own_headers;
pub mod post_object;
pub mod refused;
pub mod request;
pub mod route;
pub mod slow;
mod sts;
pub mod tagging;
pub mod versioning;
pub mod versions;
mod website;
pub mod xml;

use std::sync::Arc;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use dfs_client::v1::AccessSetting;
use futures::future::BoxFuture;
use http::header::HOST;
use http::request::Parts;
use http::{HeaderName, Method};
use s3_protocol::Operation;
use server_kit::wrong_port::{Port, has_bearer_token};
use server_kit::{Health, request_id};

use crate::signed::{caller, caller_of_one_call};
use crate::{Gateway, percent, telemetry, virtual_host};

use address::Address;
use error::S3Error;
use request::Request;

const REQUEST_ID: HeaderName = HeaderName::from_static("x-amz-request-id");

/// All requests on the port for S3. Routes of axum cannot tell operations apart that differ only in their query.
pub async fn answer(gateway: &Arc<Gateway>, health: &Health, request: axum::extract::Request) -> Response {
    let (head, body) = request.into_parts();
    if let Some(response) = health::probe(&head, &gateway.behaviour.hosts, health) {
        return response;
    }
    let (uri, host) = (head.uri.clone(), head.headers.get(HOST).cloned());
    let (meant, has_token) = (Port::meant_by(&head), has_bearer_token(&head));
    let mut name = None;
    let mut answer = serve(gateway, head, body, &mut name).await.unwrap_or_else(|error| {
        let names_nothing = ["NoSuchBucket", "InvalidBucketName"].contains(&error.code());
        let is_for_bucket =
            uri.path() == "/" && ["MethodNotAllowed", "InvalidArgument"].contains(&error.code());
        let may_be_hosted =
            gateway.behaviour.hosts.is_empty() && virtual_host::could_name_bucket(host.as_ref());
        let needs_hint = may_be_hosted && (names_nothing || is_for_bucket);
        // A path such as /users/ may name a bucket, and so may the host.
        let hosts = &gateway.behaviour.hosts;
        let is_hosted =
            host.as_ref().is_some_and(|host| virtual_host::bucket_in(host.as_bytes(), hosts).is_some());
        let is_not_s3 = has_token || (!is_hosted && error.code() == "InvalidBucketName");
        let error = match meant.filter(|meant| is_not_s3 && *meant != Port::S3) {
            Some(meant) => error.with_hint(&Port::S3.hint(meant)),
            None if needs_hint => error.with_hint(virtual_host::HINT),
            None => error,
        };
        error.about(uri.path()).into_response()
    });
    if let Some(id) = request_id::current() {
        answer.headers_mut().insert(REQUEST_ID, id.header());
    }
    if let Some(name) = name {
        answer.extensions_mut().insert(telemetry::Operation(name));
    }
    answer
}

/// `name` gets that of the operation, for metrics.
async fn serve(
    gateway: &Arc<Gateway>,
    head: Parts,
    body: Body,
    name: &mut Option<&'static str>,
) -> Result<Response, S3Error> {
    if head.method == Method::OPTIONS {
        *name = Some("Preflight");
        return Box::pin(cors::preflight(gateway, &head)).await;
    }
    // The one operation whose path is neither a bucket nor an object.
    if head.method == Method::POST
        && head.uri.path() == "/WriteGetObjectResponse"
        && head.uri.query().is_none()
    {
        return Err(S3Error::new("NotImplemented", "Object Lambda is not supported"));
    }
    let address = Address::of(&head.uri, &head.headers, &gateway.behaviour.hosts)?;
    if sts::is_sts(&head, &address) {
        return Ok(Box::pin(sts::serve(gateway, head, body, name)).await);
    }
    if post_object::is_form(&head, &address) {
        *name = Some("PostObject");
        return Box::pin(post_object::post(Arc::clone(gateway), head, address, body)).await;
    }
    let query = percent::query(head.uri.query().unwrap_or_default())
        .ok_or_else(|| S3Error::new("InvalidURI", "Couldn't parse the specified URI."))?;
    let operation = route::operation(&head, &address, &query)?;
    *name = Some(route::label(operation));
    // Which key one with a leading slash stands for comes with the ticket.
    let (caller, body) = match route::needs_one_call(operation) && !address.key.starts_with('/') {
        true => caller_of_one_call(gateway, &head, body).await?,
        false => (Box::pin(caller(gateway, &head)).await?, body),
    };
    let request = Request::new(Arc::clone(gateway), caller, head, address, query);
    let answer = check_and_run(operation, &request, body).await;
    // Whatever else went wrong does not matter to somebody whose signature is not good.
    request.caller.check(&request.head)?;
    answer.map_err(|error| request.described(error))
}

/// For an operation that [needs one call](route::needs_one_call), this runs before the signature is known to be good: the
/// cluster verifies it with the first call of `request.client()`, and `Caller::check` passes if there was none.
///
/// Invariant: until that call is answered, such a handler acts only through `request.client()`, reads and changes nothing
/// that the gateway keeps for other callers, and answers only with an error that follows from the request alone.
async fn check_and_run(operation: Operation, request: &Request, body: Body) -> Result<Response, S3Error> {
    refused::check(&request.head.method, request.headers())?;
    refused::check_minio_extensions(operation, request.headers())?;
    misplaced::check(operation, &request.head)?;
    locks::check(operation, request.headers())?;
    request.check_owner("x-amz-expected-bucket-owner", &request.address.bucket).await?;
    let mut answer = run_boxed(operation, request, body).await?;
    if route::takes_customer_key(operation) {
        customer_key::confirm(request.headers(), answer.headers_mut());
    }
    Ok(answer)
}

/// A future is as large as its largest branch, and each layer above moves all of it. So the frequent operations get a box of
/// their own size, and the others share one.
fn run_boxed(
    operation: Operation,
    request: &Request,
    body: Body,
) -> BoxFuture<'_, Result<Response, S3Error>> {
    match operation {
        Operation::GetObject | Operation::HeadObject => Box::pin(objects::get(request)),
        Operation::PutObject => Box::pin(objects::put(request, body)),
        _ => Box::pin(run(operation, request, body)),
    }
}

async fn run(operation: Operation, request: &Request, body: Body) -> Result<Response, S3Error> {
    match operation {
        Operation::ListBuckets => buckets::list(request).await,
        Operation::CreateBucket => buckets::create(request, body).await,
        Operation::HeadBucket => buckets::head(request).await,
        Operation::DeleteBucket => buckets::delete(request).await,
        Operation::GetBucketLocation => buckets::location(request).await,
        Operation::ListObjects => list::objects(request).await,
        Operation::ListObjectsV2 => list::objects_v2(request).await,
        Operation::ListObjectVersions => list_versions::list(request).await,
        Operation::GetBucketVersioning => versioning::get(request).await,
        Operation::PutBucketVersioning => versioning::put(request, body).await,
        Operation::GetObjectLockConfiguration => locks::get_rule(request).await,
        Operation::PutObjectLockConfiguration => locks::put_rule(request, body).await,
        Operation::GetBucketLifecycleConfiguration => lifecycle::get(request).await,
        Operation::PutBucketLifecycleConfiguration => lifecycle::put(request, body).await,
        Operation::DeleteBucketLifecycle => lifecycle::delete(request).await,
        Operation::GetObjectRetention => locks::get_retention(request).await,
        Operation::PutObjectRetention => locks::put_retention(request, body).await,
        Operation::GetObjectLegalHold => locks::get_hold(request).await,
        Operation::PutObjectLegalHold => locks::put_hold(request, body).await,
        Operation::DeleteObjects => delete_many::delete(request, body).await,
        Operation::GetObject | Operation::HeadObject => objects::get(request).await,
        Operation::GetObjectAttributes => attributes::get(request).await,
        Operation::PutObject => objects::put(request, body).await,
        Operation::CopyObject => copy::object(request).await,
        Operation::DeleteObject => objects::delete(request).await,
        Operation::CreateMultipartUpload => multipart::create(request).await,
        Operation::ListMultipartUploads => list_multiparts::list(request).await,
        Operation::UploadPart => multipart::put_part(request, body).await,
        Operation::UploadPartCopy => copy::part(request).await,
        Operation::ListParts => multipart::parts(request).await,
        Operation::CompleteMultipartUpload => complete::complete(request, body).await,
        Operation::AbortMultipartUpload => multipart::abort(request).await,
        Operation::GetObjectTagging => tagging::get(request).await,
        Operation::PutObjectTagging => tagging::put(request, body).await,
        Operation::DeleteObjectTagging => tagging::delete(request).await,
        Operation::GetBucketTagging => tagging::get_of_bucket(request).await,
        Operation::PutBucketTagging => tagging::put_of_bucket(request, body).await,
        Operation::DeleteBucketTagging => tagging::delete_of_bucket(request).await,
        Operation::GetBucketCors => cors::get(request).await,
        Operation::PutBucketCors => cors::put(request, body).await,
        Operation::DeleteBucketCors => cors::delete(request).await,
        Operation::GetBucketWebsite => website::get(request).await,
        Operation::PutBucketWebsite => website::put(request, body).await,
        Operation::DeleteBucketWebsite => website::delete(request).await,
        Operation::GetBucketAcl => access::get(request, AccessSetting::List).await,
        Operation::GetObjectAcl => access::get_of_object(request).await,
        Operation::PutBucketAcl | Operation::PutObjectAcl => access::put_list(request, body).await,
        Operation::GetBucketPolicy => access::get(request, AccessSetting::Policy).await,
        Operation::PutBucketPolicy => access::put(request, AccessSetting::Policy, body).await,
        Operation::DeleteBucketPolicy => access::delete(request, AccessSetting::Policy).await,
        Operation::GetBucketPolicyStatus => access::get(request, AccessSetting::PolicyStatus).await,
        Operation::GetPublicAccessBlock => access::get(request, AccessSetting::PublicAccessBlock).await,
        Operation::PutPublicAccessBlock => access::put(request, AccessSetting::PublicAccessBlock, body).await,
        Operation::DeletePublicAccessBlock => access::delete(request, AccessSetting::PublicAccessBlock).await,
        Operation::GetBucketOwnershipControls => access::get(request, AccessSetting::ObjectOwnership).await,
        Operation::PutBucketOwnershipControls => {
            access::put(request, AccessSetting::ObjectOwnership, body).await
        }
        Operation::DeleteBucketOwnershipControls => {
            access::delete(request, AccessSetting::ObjectOwnership).await
        }
        Operation::GetBucketAccelerateConfiguration => {
            absent::get(request, "AccelerateConfiguration", "").await
        }
        Operation::GetBucketLogging => absent::get(request, "BucketLoggingStatus", "").await,
        Operation::GetBucketNotificationConfiguration => notifications::get(request).await,
        Operation::PutBucketNotificationConfiguration => notifications::put(request, body).await,
        Operation::ListenBucketNotification => listen::listen(request).await,
        Operation::GetBucketRequestPayment => {
            absent::get(request, "RequestPaymentConfiguration", absent::PAYER).await
        }
        Operation::GetBucketReplication => {
            absent::never_set(request, operation, "ReplicationConfigurationNotFoundError").await
        }
        Operation::DeleteBucketReplication => absent::delete(request).await,
        Operation::GetBucketEncryption => encryption::get(request).await,
        Operation::PutBucketEncryption => encryption::put(request, body).await,
        Operation::DeleteBucketEncryption => encryption::delete(request).await,
    }
}
