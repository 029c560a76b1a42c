//! Published files by their CID, as gateways to IPFS give them out. `docs/guides/ipfs.md` shows how to use it. Nobody needs a credential.
//!
//! - `GET /ipfs/CID/PATH`: a file, or the page or the list of a folder. `/ipns/NAME/PATH`: the same behind a name.
//! - `?format=raw`, `car` or `tar`: one block, many blocks, or a folder for `tar`.
//! - `CID.ipfs.HOST/PATH`: the same, so that browsers keep the pages of different CIDs apart.
//! - `GET /routing/v1/providers/CID`: who has it.
//!
//! The files, in the order in which a request needs them:
//!
//! - [`address`] and [`host`] read which content is wanted, and [`wanted`] reads in which form.
//! - [`denylist`] has the content that the operator does not want to give out.
//! - [`source`] gets the content from this cluster or from other peers. [`foreign`] limits how many requests ask other peers.
//! - [`file`], [`folder`], [`block`], [`car`] and [`tar`] make the answers. [`part`] cuts out the wanted bytes, and [`types`] finds
//!   the content type.
//! - [`browsers`] sets the headers for browsers and caches, and [`errors`] has the error messages.
//! - [`routing`] answers which peers have a CID.
//!
//! This is no crate of its own, because it needs the gateway's tickets, cache, memory budget and error pages.

mod address;
mod block;
mod browsers;
mod car;
pub mod denylist;
mod errors;
mod file;
mod folder;
mod foreign;
mod host;
mod part;
mod routing;
mod source;
mod tar;
mod types;
mod wanted;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::from_fn;
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use bytes::Bytes;
use dfs_client::{DfsError, ErrorCode};
use dfs_types::PrincipalId;
use dfs_types::limits::MIB;
use http::header::{
    AUTHORIZATION, CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_LOCATION, CONTENT_SECURITY_POLICY,
    CONTENT_TYPE, LOCATION, X_CONTENT_TYPE_OPTIONS,
};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use ipfs_content::{Anywhere, Elsewhere, Published, Root, resolve};
use ipfs_format::uri::{self, IpfsPath};
use ipfs_format::{Cid, FormatError};
use server_kit::{Problem, problem};
use tokio::time::timeout;
use transport::Tls;

use self::address::Address;
use self::browsers::{disposition, for_all_pages, keep_from_others, open_to_pages};
use self::denylist::Denylist;
use self::errors::for_strangers;
use self::foreign::Foreign;
use self::host::Site;
use self::part::{Part, put};
use self::source::{Source, Thing};
use self::wanted::{Format, Query, Wanted};
use super::caller::Callers;
use super::strangers::{SharedMemory, network};
use crate::bridge::Bridge;
use crate::fault::Fault;
use crate::server::requests::until_sent;
use crate::signed::client_address;
use crate::{Gateway, percent, telemetry};

/// Blocks of other peers that one gateway keeps in memory, if it has a bridge.
const FOREIGN_BLOCKS_BYTES: usize = 32 * MIB as usize;

/// For connections, all who read published files are one user, who makes room for others first.
const READERS: PrincipalId = PrincipalId([0xfc; 16]);
/// What a CID stands for never changes.
const FOR_EVER: &str = "public, max-age=29030400, immutable";
/// Other peers have so much time until an answer can begin. `dfsctl` waits a little longer.
const PATIENCE: Duration = Duration::from_secs(45);

/// What an operator can set.
#[derive(Clone, Default, Debug)]
pub struct Options {
    /// Names of this gateway before which a CID may stand, in small letters.
    pub hosts: Vec<String>,
    /// The address of this port for others. None: the one that each caller has used.
    pub web_url: Option<String>,
    pub denylist: Option<PathBuf>,
    /// HOST:PORT of a bridge to IPFS.
    pub bridge: Option<String>,
    /// Everybody may have what other peers have, and not only users.
    pub fetch: bool,
    /// This port has TLS.
    pub is_tls: bool,
}

/// What all requests for published files share.
pub struct Ipfs {
    gateway: Gateway,
    callers: Callers,
    published: Published,
    memory: SharedMemory,
    /// None: there is no bridge.
    elsewhere: Option<Elsewhere>,
    foreign: Foreign,
    bridge: Option<Bridge>,
    of_bridge: routing::OfBridge,
    denylist: Denylist,
    options: Options,
}

impl Ipfs {
    /// # Errors
    /// If one of the options cannot be used.
    pub fn new(
        gateway: &Gateway,
        memory: &SharedMemory,
        tls: &Tls,
        options: Options,
    ) -> Result<Self, DfsError> {
        let bridge = options.bridge.as_ref();
        let elsewhere = bridge.map(|address| Elsewhere::new(tls.clone(), address, FOREIGN_BLOCKS_BYTES));
        Ok(Self {
            gateway: gateway.clone(),
            callers: Callers::default(),
            published: Published::new(gateway.client.with_shared_memory(&memory.content)),
            memory: memory.clone(),
            elsewhere: elsewhere.transpose()?,
            foreign: Foreign::default(),
            bridge: bridge.map(|address| Bridge::new(tls.clone(), address)).transpose()?,
            of_bridge: routing::OfBridge::default(),
            denylist: options.denylist.as_deref().map_or_else(|| Ok(Denylist::default()), Denylist::load)?,
            options,
        })
    }

    pub fn denylist(&self) -> &Denylist {
        &self.denylist
    }

    pub fn bridge(&self) -> Option<&Bridge> {
        self.bridge.as_ref()
    }

    /// Where others reach the bridge, if there is one.
    pub async fn addresses_of_bridge(&self) -> Vec<String> {
        self.of_bridge.addresses(self.bridge.as_ref()).await
    }

    /// The blocks that a user of the cluster can have: what is published here, and what others have.
    pub fn anywhere(&self) -> Anywhere {
        let (published, elsewhere) =
            (self.published.clone(), self.elsewhere.as_ref().map(Elsewhere::for_another));
        Anywhere { published, elsewhere, from: Bytes::new() }
    }

    pub fn has_own_sites(&self) -> bool {
        !self.options.hosts.is_empty()
    }

    /// Whether the host name of a request says which content is meant. Then no other route of this port counts.
    pub fn is_own_site(&self, headers: &HeaderMap) -> bool {
        matches!(host::site(headers, &self.options.hosts), Site::Content(_))
    }

    /// The address of this port as others reach it.
    fn public_url(&self, head: &Parts) -> String {
        self.options.web_url.clone().unwrap_or_else(|| host::called_as(&head.headers, self.options.is_tls))
    }
}

/// The routes for all host names.
pub fn router(ipfs: &Arc<Ipfs>) -> Router {
    Router::new()
        .route("/ipfs/", get(by_uri))
        .route("/ipns/", get(by_uri))
        .route("/ipfs/{*path}", get(by_path))
        .route("/ipns/{*path}", get(by_path))
        .route("/routing/v1/providers/{cid}", get(routing::providers))
        .route("/routing/v1/peers/{id}", get(routing::peers))
        .route("/routing/v1/ipns/{name}", get(routing::unsupported))
        .method_not_allowed_fallback(problem::method_not_allowed)
        .with_state(Arc::clone(ipfs))
        .layer(from_fn(for_all_pages))
}

/// The only route where the host name says which content is meant.
pub fn own_sites(ipfs: &Arc<Ipfs>) -> Router {
    Router::new().fallback(get(on_own_site)).with_state(Arc::clone(ipfs)).layer(from_fn(for_all_pages))
}

/// Says why a request is not served.
pub fn refuse(fault: Fault) -> Response {
    open_to_pages(Problem::from(fault).into_response())
}

fn answered(answer: Result<Response, Problem>) -> Response {
    answer.unwrap_or_else(|problem| {
        telemetry::ipfs_answered("refused");
        for_strangers(problem).into_response()
    })
}

/// `/ipfs/?uri=ipfs://CID/PATH`, to which a browser can send such addresses if it is set up for that.
async fn by_uri(request: Request) -> Response {
    let (head, _) = request.into_parts();
    answered(Query::of(&head).map_err(Problem::from).and_then(|query| by_address(query.get("uri"))))
}

fn by_address(address: Option<&str>) -> Result<Response, Problem> {
    let address = address.ok_or_else(|| Fault::malformed("published files are below /ipfs/CID"))?;
    let wrong = |error: FormatError| Fault::malformed(error.to_string());
    let (kind, root, path) = match uri::parse(address) {
        Ok(IpfsPath { cid, path }) => ("ipfs", cid.to_string(), path),
        Err(FormatError::AddressHasName) => {
            let found = uri::parse_named(address).map_err(wrong)?;
            ("ipns", found.name, found.path)
        }
        Err(error) => return Err(wrong(error).into()),
    };
    let parts = std::iter::once(root).chain(path);
    let url: String = parts.map(|part| format!("/{}", percent::encode(&part, true))).collect();
    Ok(moved(&format!("/{kind}{url}")))
}

fn moved(url: &str) -> Response {
    redirect(StatusCode::MOVED_PERMANENTLY, url)
}

fn redirect(status: StatusCode, url: &str) -> Response {
    telemetry::ipfs_answered("redirect");
    let mut response = status.into_response();
    put(response.headers_mut(), LOCATION, url);
    response
}

async fn by_path(State(ipfs): State<Arc<Ipfs>>, request: Request) -> Response {
    let (head, _) = request.into_parts();
    answered(ipfs.by_path(&head).await)
}

async fn on_own_site(State(ipfs): State<Arc<Ipfs>>, request: Request) -> Response {
    let (head, _) = request.into_parts();
    answered(ipfs.on_own_site(&head).await)
}

impl Ipfs {
    async fn by_path(&self, head: &Parts) -> Result<Response, Problem> {
        let (address, wanted) = (Address::in_path(head.uri.path())?, Wanted::read(head)?);
        if head.headers.get("service-worker").is_some() {
            // It could answer for everything else at this address.
            return Err(Fault::malformed("no page here can have a service worker").into());
        }
        if let Site::Gateway(host) = host::site(&head.headers, &self.options.hosts)
            && wanted.format == Format::Content
        {
            let site = host::own_site(&address.root, &host)?;
            let scheme = host::scheme(&head.headers, self.options.is_tls);
            let path = Some(address.behind_root()).filter(|path| !path.is_empty()).unwrap_or("/");
            return Ok(moved(&format!("{scheme}://{site}{path}{}", query_of(head))));
        }
        if let Some(url) = address.with_new_key() {
            return Ok(redirect(StatusCode::FOUND, &format!("{url}{}", query_of(head))));
        }
        let mut response = self.answer(head, &address, &wanted).await?;
        // Pages of all publishers have this address, and to one another these are strangers. So browsers run no scripts in
        // them.
        let policy = response.headers_mut().entry(CONTENT_SECURITY_POLICY);
        policy.or_insert(HeaderValue::from_static("sandbox"));
        Ok(response)
    }

    async fn on_own_site(&self, head: &Parts) -> Result<Response, Problem> {
        let Site::Content(root) = host::site(&head.headers, &self.options.hosts) else {
            return Err(Problem::new(ErrorCode::NotFound, "there is no such site"));
        };
        // A root that is too long for the name of a host is refused here too, so that nobody relies on it.
        host::own_site(&root, "")?;
        let address = Address::on_site(root, head.uri.path())?;
        self.answer(head, &address, &Wanted::read(head)?).await
    }

    async fn answer(&self, head: &Parts, address: &Address, wanted: &Wanted) -> Result<Response, Problem> {
        transport::serve_for(&head.extensions, network(head));
        self.denylist.check(&address.root, &address.path)?;
        let path = match &address.root {
            Root::Cid(cid) => IpfsPath { cid: *cid, path: address.path.clone() },
            Root::Name(name) => self.behind_name(head, name, &address.path).await?,
            Root::Wrong(error) => return Err(Fault::malformed(error.to_string()).into()),
        };
        let asked = Asked { head, address, wanted, path: &path };
        let response = match self.give(&asked, None).await {
            Err(problem) if problem.status() == StatusCode::NOT_FOUND => {
                self.ask_others(&asked, problem).await?
            }
            given => given?,
        };
        transport::admit_user(&head.extensions, READERS);
        Ok(response)
    }

    /// Where a path behind a name leads now.
    async fn behind_name(&self, head: &Parts, name: &str, path: &[String]) -> Result<IpfsPath, Problem> {
        let unknown = || Problem::new(ErrorCode::NotFound, "this gateway has no bridge to look up names");
        // It may lead somewhere soon, so this is no 404.
        let nowhere = || {
            let detail = "this name does not resolve, or no peer that knows it has responded";
            Problem::new(ErrorCode::Unavailable, detail).with_status(StatusCode::BAD_GATEWAY)
        };
        let bridge = self.bridge.as_ref().ok_or_else(unknown)?;
        let _place = self.foreign.place(head).await?;
        let mut found = bridge.resolve_name(name).await?.ok_or_else(nowhere)?;
        found.path.extend_from_slice(path);
        self.denylist.check(&Root::Cid(found.cid), &found.path)?;
        Ok(found)
    }

    /// For what is not published here.
    async fn ask_others(&self, asked: &Asked<'_>, problem: Problem) -> Result<Response, Problem> {
        if asked.wanted.only_if_here {
            return Err(problem.with_status(StatusCode::PRECONDITION_FAILED));
        }
        let Some(elsewhere) = &self.elsewhere else { return Err(problem) };
        if !self.options.fetch {
            if !asked.head.headers.contains_key(AUTHORIZATION) {
                return Err(problem);
            }
            self.callers.client(&self.gateway, asked.head).await?;
        }
        let place = self.foreign.place(asked.head).await?;
        let given = timeout(PATIENCE, self.give(asked, Some(elsewhere.for_another()))).await;
        let late = |_| Problem::new(ErrorCode::Timeout, "other peers have not sent it in time");
        let mut response = given.map_err(late)??;
        if !self.options.fetch {
            keep_from_others(response.headers_mut());
        }
        Ok(until_sent(response, Some(place), ()))
    }

    async fn give(&self, asked: &Asked<'_>, elsewhere: Option<Elsewhere>) -> Result<Response, Problem> {
        let Asked { head, wanted, path, .. } = *asked;
        let published = crate::plain_http::published(&self.published, head);
        let anywhere = Anywhere { published, elsewhere, from: client_address(head) };
        let SharedMemory { content: memory, reserve, .. } = self.memory.clone();
        let source = Source { anywhere, memory, reserve, denylist: Denylist::default() };
        self.denylist.check_block(&path.cid)?;
        let found = resolve(&source, path).await?;
        self.denylist.check_way(&found.roots, &path.path)?;
        let source = Source { denylist: self.denylist.clone(), ..source };
        let cid = found.cid();
        let (kind, mut response) = match wanted.format {
            Format::Content => self.content(asked, &source, &found.roots).await?,
            Format::Raw => ("raw", block::answer(head, &source, cid).await?),
            Format::Car(car) => ("car", car::answer(head, source, path, car).await?),
            Format::Tar => {
                let name = path.path.last().cloned().unwrap_or_else(|| cid.to_string());
                ("tar", tar::answer(head, source, *cid, name).await?)
            }
        };
        if !response.status().is_redirection() || response.status() == StatusCode::NOT_MODIFIED {
            telemetry::ipfs_answered(kind);
            asked.label(response.headers_mut(), &found.roots);
        }
        Ok(response)
    }

    /// A file, or what a folder answers. `roots` are the folders on the way there, and the last one is what was asked for.
    async fn content(
        &self,
        asked: &Asked<'_>,
        source: &Source,
        roots: &[Cid],
    ) -> Result<(&'static str, Response), Problem> {
        let Asked { head, address, wanted, path } = *asked;
        let cid = roots.last().unwrap_or(&path.cid);
        let etag = format!("\"{cid}\"");
        Ok(match source.open(cid).await? {
            Thing::File(file) => {
                let name = wanted.filename.as_deref().unwrap_or(address.name());
                ("file", file::answer(head, &file, name, &etag).await?)
            }
            // The address of a folder ends with a slash, because links in its page begin there.
            Thing::Folder if !address.is_folder => {
                ("redirect", moved(&format!("{}{}", address.folder_url(), query_of(head))))
            }
            Thing::Folder => {
                if let Some(page) = folder::page(source, cid).await? {
                    let names = [&path.path[..], &[folder::PAGE.to_owned()]].concat();
                    self.denylist.check_way(&[roots, &[page]].concat(), &names)?;
                    if let Thing::File(file) = source.open(&page).await? {
                        return Ok(("file", file::answer(head, &file, folder::PAGE, &etag).await?));
                    }
                }
                ("folder", folder::list(head, source, cid, address).await?)
            }
            Thing::Symlink(path) => {
                let part = Part::of(&head.headers, &etag, path.len() as u64);
                let range = part.range();
                let path = Bytes::from(path).slice(range.start as usize..range.end as usize);
                let mut response = part.respond(&etag, path.into());
                put(response.headers_mut(), CONTENT_TYPE, "inode/symlink");
                ("file", response)
            }
            Thing::Other => {
                let detail = "this is neither a file nor a folder; `?format=raw` gives the block";
                let problem = Problem::new(ErrorCode::InvalidArgument, detail);
                return Err(problem.with_status(StatusCode::NOT_ACCEPTABLE));
            }
        })
    }
}

/// What a request is about.
struct Asked<'a> {
    head: &'a Parts,
    address: &'a Address,
    wanted: &'a Wanted,
    /// The address, with the CID to which a name has led.
    path: &'a IpfsPath,
}

impl Asked<'_> {
    /// Adds the headers that all content has.
    fn label(&self, headers: &mut HeaderMap, roots: &[Cid]) {
        let cid = roots.last().map(Cid::to_string).unwrap_or_default();
        let roots: Vec<_> = roots.iter().map(Cid::to_string).collect();
        put(headers, HeaderName::from_static("x-ipfs-path"), &self.address.text);
        put(headers, HeaderName::from_static("x-ipfs-roots"), &roots.join(","));
        put(headers, X_CONTENT_TYPE_OPTIONS, "nosniff");
        if !matches!(self.address.root, Root::Cid(_)) {
            // The name may lead elsewhere soon.
            headers.remove(CACHE_CONTROL);
        } else if !headers.contains_key(CACHE_CONTROL) {
            put(headers, CACHE_CONTROL, FOR_EVER);
        }
        if let Some(url) = &self.wanted.own_url {
            put(headers, CONTENT_LOCATION, url);
        }
        let end = match self.wanted.format {
            Format::Content => None,
            Format::Raw => Some("bin"),
            Format::Car(_) => Some("car"),
            Format::Tar => Some("tar"),
        };
        let own_name = end.map(|end| format!("{cid}.{end}"));
        let name = self.wanted.filename.as_ref().or(own_name.as_ref());
        let is_download = self.wanted.is_download || end.is_some();
        if name.is_some() || is_download {
            put(headers, CONTENT_DISPOSITION, &disposition(is_download, name.map_or("", String::as_str)));
        }
    }
}

/// The query with its question mark; nothing if there is none.
fn query_of(head: &Parts) -> String {
    head.uri.query().map(|query| format!("?{query}")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_all_kinds_lead_to_a_path() {
        const CID: &str = "QmXoypizjW3WknFiJnKLwHCnL72vedxjQkDDP1mXWo6uco";
        let location = |address: &str| {
            let answer = by_address(Some(address)).ok()?;
            Some(answer.headers()[LOCATION].to_str().unwrap().to_owned())
        };
        let want = format!("/ipfs/{CID}/wiki/a%20b.html");
        assert_eq!(location(&format!("ipfs://{CID}/wiki/a%20b.html")), Some(want));
        assert_eq!(location("ipns://example.com/a").as_deref(), Some("/ipns/example.com/a"));
        assert_eq!(location("https://evil.test/"), None);
    }
}
