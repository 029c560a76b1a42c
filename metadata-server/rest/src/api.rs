//! The route table and the OpenAPI 3.1 document. Both are made from one list of handlers, so they always have the same
//! paths.

use axum::{Router, middleware};
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityScheme};
use utoipa::openapi::tag::TagBuilder;
use utoipa::openapi::{
    ComponentsBuilder, InfoBuilder, LicenseBuilder, OpenApi, OpenApiBuilder, SecurityRequirement,
    ServerBuilder,
};
use utoipa::{OpenApi as _, PartialSchema as _, ToSchema as _};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::problems::{ChunkNeed, ProblemDocument};
use super::{
    Rest, buckets, changes, cluster, docs, files, folders, guard, links, login, policies, quotas, s3_keys,
    sharing, uploads, users, workers,
};

const INTRODUCTION: &str = "\
Metadata of a Distribute cluster over REST: names, versions, uploads, nodes. Content goes between clients and chunk servers, \
sealed; `dfsctl` and the SDK do that part.

Every metadata server answers every call; one that does not lead passes it on. Reads are linearizable: they show everything that was \
answered before they began.";

const TAGS: &[(&str, &str)] = &[
    ("files", "Names and versions."),
    ("buckets", "What files live in."),
    ("uploads", "Writing a file of any size, chunk by chunk."),
    ("chunks", "Where chunks are."),
    ("links", "Share links, for people without an account."),
    ("login", "Sessions for people, and their passwords."),
    ("users", "Users, groups, and their API keys and S3 keys."),
    ("policies", "IAM policies, and who has access to a path."),
    ("cluster", "Nodes, metadata servers, and who the caller is."),
    ("server", "This one server. No call is passed on."),
];

/// `/health` and `/ready`, whose handlers every server shares.
#[derive(utoipa::OpenApi)]
#[openapi(paths(health, ready))]
struct Shared;

/// Is the server alive?
///
/// No credential needed. 503 means that only a restart can help.
#[utoipa::path(get, path = "/health", tag = "server", operation_id = "health", security(()),
    responses((status = 200, description = "Alive.", body = docs::HealthAnswer), (status = 503, description = "Failed.", body = docs::HealthAnswer), docs::OfOpen))]
#[allow(dead_code)]
fn health() {}

/// May the server be sent requests?
///
/// No credential needed. 503 while it starts, drains, has no leader, or lags behind the leader; `reasons` says which.
#[utoipa::path(get, path = "/ready", tag = "server", operation_id = "ready", security(()),
    responses((status = 200, description = "Ready.", body = docs::HealthAnswer), (status = 503, description = "Not ready.", body = docs::HealthAnswer), docs::OfOpen))]
#[allow(dead_code)]
fn ready() {}

/// All routes, and the document about them.
pub(super) struct Parts {
    /// Behind the credential check.
    pub with_credential: Router<Rest>,
    /// For callers who have no credential yet.
    pub logins: Router<Rest>,
    /// What everybody may read.
    pub open: Router,
    pub document: OpenApi,
}

pub(super) fn parts() -> Parts {
    let json = OpenApiRouter::with_openapi(base())
        .routes(routes!(files::list_files, files::create_file))
        .routes(routes!(files::get_file, files::delete_file))
        .routes(routes!(files::list_versions))
        .routes(routes!(files::rename_file))
        .routes(routes!(folders::rename_folder))
        .routes(routes!(files::stat))
        .routes(routes!(changes::list_changes))
        .routes(routes!(buckets::list_buckets, buckets::create_bucket))
        .routes(routes!(buckets::get_bucket, buckets::set_bucket, buckets::delete_bucket))
        .routes(routes!(uploads::init_upload))
        .routes(routes!(uploads::commit_upload))
        .routes(routes!(uploads::get_upload, uploads::abort_upload))
        .routes(routes!(cluster::get_locations, cluster::put_location))
        .routes(routes!(cluster::list_nodes))
        .routes(routes!(cluster::get_node))
        .routes(routes!(cluster::cluster_status))
        .routes(routes!(cluster::list_members))
        .routes(routes!(workers::list_workers))
        .routes(routes!(workers::set_worker))
        .routes(routes!(cluster::whoami))
        .routes(routes!(users::list_users, users::create_user))
        .routes(routes!(users::get_user, users::set_user, users::remove_user))
        .routes(routes!(users::create_group))
        .routes(routes!(users::set_member))
        .routes(routes!(users::list_keys, users::create_key))
        .routes(routes!(users::revoke_key))
        .routes(routes!(s3_keys::list_s3_keys, s3_keys::create_s3_key))
        .routes(routes!(s3_keys::revoke_s3_key))
        .routes(routes!(policies::list_policies))
        .routes(routes!(policies::get_policy, policies::put_policy, policies::remove_policy))
        .routes(routes!(policies::set_attachment))
        .routes(routes!(policies::explain_access))
        .routes(routes!(users::share_bucket))
        .routes(routes!(links::list_links, links::create_link))
        .routes(routes!(links::remove_link))
        .routes(routes!(sharing::list_folder_grants, sharing::share_folder))
        .routes(routes!(sharing::create_upload_link))
        .routes(routes!(sharing::invite_user))
        .routes(routes!(quotas::set_bucket_quota))
        .routes(routes!(quotas::set_user_quota))
        .routes(routes!(login::log_out))
        .routes(routes!(login::set_password))
        .layer(middleware::from_fn(guard::json_is_acceptable));
    let metrics = OpenApiRouter::default().routes(routes!(super::metrics));
    let (with_credential, mut document) = json.merge(metrics).split_for_parts();
    let logins = OpenApiRouter::default()
        .routes(routes!(login::log_in))
        .routes(routes!(login::refresh))
        .routes(routes!(login::keys))
        .layer(middleware::from_fn(guard::json_is_acceptable));
    let (logins, login_document) = logins.split_for_parts();
    document.merge(login_document);
    let open = OpenApiRouter::default()
        .routes(routes!(docs::openapi))
        .routes(routes!(docs::page))
        .routes(routes!(docs::errors))
        .routes(routes!(docs::error));
    let (open, open_document) = open.split_for_parts();
    document.merge(open_document);
    document.merge(Shared::openapi());
    Parts { with_credential, logins, open, document }
}

/// The document served at `/openapi.json`.
pub fn document() -> OpenApi {
    parts().document
}

fn base() -> OpenApi {
    let bearer = {
        let mut bearer = Http::new(HttpAuthScheme::Bearer);
        bearer.description = Some("An API key, `dfs_..._...`, which is the content of a key file. Or the access token of a session: see `POST /login`.".to_owned());
        SecurityScheme::Http(bearer)
    };
    let components = ComponentsBuilder::new()
        .security_scheme("bearer", bearer)
        .schema(ProblemDocument::name(), ProblemDocument::schema())
        .schema(ChunkNeed::name(), ChunkNeed::schema())
        .build();
    let info = InfoBuilder::new()
        .title("Distribute")
        .version(env!("CARGO_PKG_VERSION"))
        .description(Some(INTRODUCTION))
        .license(Some(LicenseBuilder::new().name("Apache-2.0").identifier(Some("Apache-2.0")).build()))
        .build();
    OpenApiBuilder::new()
        .info(info)
        .servers(Some([ServerBuilder::new().url("/").description(Some("the server that answered")).build()]))
        .components(Some(components))
        .security(Some([SecurityRequirement::new("bearer", Vec::<String>::new())]))
        .tags(Some(
            TAGS.iter().map(|(name, about)| TagBuilder::new().name(*name).description(Some(*about)).build()),
        ))
        .build()
}
