//! The web console: a port of its own with the page (`gateway/console/`) and what that calls. It keeps no state and has no
//! rights: every call shows the token from the caller's cookie to the metadata service.
//!
//! - [`site`]: under which name it is reached. [`guard`]: refuses requests of other pages.
//! - [`assets`]: the page. [`session`], [`cookies`], [`codes`]: logins.
//! - [`api`]: `POST /api/METHOD`, which is either [`relay`] or one of [`sharing`].
//! - [`restore`], [`trash`], [`prove`]: methods that do one page of what a command of dfsctl does.
//! - [`outage`]: the error while no metadata server leads.
//! - [`content`]: uploads, downloads and thumbnails. [`zip`]: several files at once. `GET /events/BUCKET` is that of the web port.

mod api;
pub(crate) mod assets;
mod codes;
mod content;
mod cookies;
mod guard;
mod outage;
mod prove;
mod relay;
mod restore;
mod session;
mod sharing;
mod site;
mod trash;
mod wire;
mod zip;

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use axum::Router;
use axum::middleware::from_fn_with_state;
use axum::routing::{get, post};
use dfs_client::Client;
use dfs_types::PrincipalId;
use http::request::Parts;
use server_kit::problem;
use tokio::sync::Semaphore;

pub(crate) use self::content::inert;
pub use self::site::ConsoleSite;
use crate::Gateway;
use crate::fault::Fault;
use crate::web::caller::Callers;
use crate::web::strangers::SharedMemory;

#[derive(Clone, Debug)]
pub struct ConsoleOptions {
    pub listen: String,
    pub site: ConsoleSite,
    /// OpenID Connect providers that get a button.
    pub providers: Vec<String>,
    pub login_codes: Option<PathBuf>,
    /// For the settings of S3 clients that the page shows. None: [`ConsoleSite::url_of_port`].
    pub s3_url: Option<String>,
}

/// The gateway's ports whose addresses the page shows.
pub struct OtherPorts {
    pub scheme: &'static str,
    pub s3: SocketAddr,
    pub web: SocketAddr,
    /// Where share links and published files are served. None: [`ConsoleSite::url_of_port`].
    pub web_url: Option<String>,
}

struct Console {
    gateway: Gateway,
    options: ConsoleOptions,
    ports: OtherPorts,
    callers: Callers,
    zip_memory: SharedMemory,
    publishing: Semaphore,
}

pub fn router(
    gateway: &Gateway,
    options: ConsoleOptions,
    ports: OtherPorts,
    zip_memory: &SharedMemory,
) -> Router {
    let site = options.site.clone();
    let console = Console {
        gateway: gateway.clone(),
        options,
        ports,
        callers: Callers::default(),
        zip_memory: zip_memory.clone(),
        publishing: Semaphore::new(1),
    };
    Router::new()
        .route("/session/{action}", post(session::handle))
        .route("/api/{method}", post(api::handle))
        .route("/content", get(content::download).put(content::upload))
        .route("/thumbnail", get(content::thumbnail))
        .route("/zip", get(zip::folder).post(zip::selection))
        .with_state(Arc::new(console))
        .merge(crate::web::events_router(gateway.clone()))
        .route_layer(from_fn_with_state(site.clone(), guard::same_origin))
        .merge(assets::router())
        .method_not_allowed_fallback(problem::method_not_allowed)
        .layer(axum::middleware::from_fn(outage::explain))
        .layer(from_fn_with_state(site, guard::own_host))
}

impl Console {
    async fn caller(&self, head: &Parts) -> Result<(Client, PrincipalId), Fault> {
        self.callers.caller(&self.gateway, head).await
    }
}

/// An extension of the console's requests: their calls name this address. Otherwise one person's wrong passwords would lock out
/// all users of the gateway.
#[derive(Clone, Copy)]
pub struct BrowserAddress(pub IpAddr);
