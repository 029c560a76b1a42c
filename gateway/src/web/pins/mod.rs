//! The pinning service API of IPFS, with which other programs ask this cluster to keep content: `GET|POST /pins`, and
//! `GET|POST|DELETE /pins/ID`. docs/guides/ipfs.md shows how to use it.
//!
//! Pins are notes in a bucket of the caller (`ipfs/content/src/pins/records.rs`), and no gateway knows anything that the
//! others do not. [`work`]: fetches what is queued. [`filter`]: which pins a caller wants to see. [`answers`]: the JSON.
//!
//! A gateway acts for a caller only with what the caller has shown, and stores no credential. So after a restart it goes on
//! with a pin when its owner asks about it. Programs do that until the pin is there.

mod answers;
mod filter;
mod work;

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use dfs_client::ErrorCode;
use dfs_types::limits::{MAX_INLINE_BYTES, MIB};
use dfs_types::{Clock as _, PrincipalId, SystemClock};
use futures::{StreamExt as _, TryStreamExt as _};
use http::StatusCode;
use http::request::Parts;
use ipfs_content::pins::{Pin, Pins, Record, State as PinState};
use ipfs_format::parse_cid;
use server_kit::{Problem, problem};

use self::answers::{PinResults, PinStatus, refused};
use self::filter::Filter;
use self::work::Work;
use super::caller::Callers;
use super::ipfs::Ipfs;
use crate::Gateway;
use crate::content::{document, memory_for};
use crate::fault::Fault;
use crate::signed::Incoming;

/// As the specification has it.
const MOST_NAME_CHARACTERS: usize = 255;
const MOST_ORIGINS: usize = 20;
/// Memory for making one list of pins. Half of it is for those in the answer. If more fit the question, the client sees that by
/// their count, and asks for the rest.
const LIST_BYTES: u64 = 4 * MIB;
/// Pins of a list whose content is looked up at once.
const CHECKED_AT_ONCE: usize = 16;
/// What a text takes in memory beside its own bytes.
const BYTES_BESIDE_TEXT: usize = 64;

struct Service {
    gateway: Gateway,
    callers: Callers,
    ipfs: Arc<Ipfs>,
    work: Work,
}

type Shared = State<Arc<Service>>;

pub fn router(gateway: &Gateway, ipfs: &Arc<Ipfs>) -> Router {
    let (gateway, ipfs) = (gateway.clone(), Arc::clone(ipfs));
    let work = Work::new(&ipfs);
    Router::new()
        .route("/pins", get(list).post(add))
        .route("/pins/{id}", get(show).post(replace).delete(remove))
        .method_not_allowed_fallback(problem::method_not_allowed)
        .with_state(Arc::new(Service { gateway, callers: Callers::default(), ipfs, work }))
}

async fn list(State(service): Shared, request: Request) -> Response {
    let (head, _) = request.into_parts();
    service.list(&head).await.unwrap_or_else(refused)
}

async fn add(State(service): Shared, request: Request) -> Response {
    service.add(request).await.unwrap_or_else(refused)
}

async fn show(State(service): Shared, request: Request) -> Response {
    let (head, _) = request.into_parts();
    service.show(&head).await.unwrap_or_else(refused)
}

async fn replace(State(service): Shared, request: Request) -> Response {
    service.replace(request).await.unwrap_or_else(refused)
}

async fn remove(State(service): Shared, request: Request) -> Response {
    let (head, _) = request.into_parts();
    service.remove(&head).await.unwrap_or_else(refused)
}

/// The id at the end of a URL.
fn id(head: &Parts) -> &str {
    head.uri.path().rsplit('/').next().unwrap_or_default()
}

/// About how much memory a pin takes in an answer.
fn memory_of(record: &Record) -> u64 {
    let Pin { cid, name, origins, meta } = &record.pin;
    let texts =
        [cid, &record.details].into_iter().chain(name).chain(origins).chain(meta.keys()).chain(meta.values());
    texts.map(|text| (text.len() + BYTES_BESIDE_TEXT) as u64).sum()
}

fn no_such_pin() -> Problem {
    Problem::new(ErrorCode::NotFound, "there is no such pin")
}

impl Service {
    async fn list(&self, head: &Parts) -> Result<Response, Problem> {
        let (client, user) = self.callers.caller(&self.gateway, head).await?;
        let filter = Filter::read(head.uri.query().unwrap_or_default())?;
        let Some(pins) = Pins::find(&client).await? else {
            return Ok(PinResults::default().into_response());
        };
        let memory = memory_for(user, LIST_BYTES).await?;
        tokio::select! {
            found = self.find(&pins, &filter) => Ok(found?.into_response()),
            () = memory.recalled() => {
                Err(Problem::new(ErrorCode::Overloaded, "others need the memory of this list: retry later"))
            }
        }
    }

    /// Also takes up the work on pins that nobody works on.
    async fn find(&self, pins: &Pins, filter: &Filter) -> Result<PinResults, Problem> {
        let delegates = self.delegates().await;
        let fitting = pins.each().await?.try_filter(|record| {
            self.work.go_on(pins, record);
            std::future::ready(filter.takes_in_any_state(record))
        });
        let mut all =
            fitting.map_ok(|record| pins.checked_root(record)).try_buffered(CHECKED_AT_ONCE).boxed();
        let (mut found, mut bytes) = (PinResults::default(), 0);
        while let Some(record) = all.try_next().await? {
            if !filter.takes(&record) {
                continue;
            }
            found.count += 1;
            if found.results.len() < filter.limit && bytes < LIST_BYTES / 2 {
                bytes += memory_of(&record);
                found.results.push(PinStatus::new(&record, &delegates));
            }
        }
        Ok(found)
    }

    async fn show(&self, head: &Parts) -> Result<Response, Problem> {
        let pins = self.pins(head).await?;
        let record = pins.get(id(head)).await?;
        self.work.go_on(&pins, &record);
        Ok(PinStatus::new(&pins.checked(record).await?, &self.delegates().await).into_response())
    }

    async fn add(&self, request: Request) -> Result<Response, Problem> {
        let (head, body) = request.into_parts();
        let (client, user) = self.callers.caller(&self.gateway, &head).await?;
        let pin = self.read(user, Incoming::plain(&head.headers, body)?).await?;
        let pins = Pins::open(&client).await?;
        let record = pins.add(pin, PinState::Queued, SystemClock::default().unix_millis(), None).await?;
        Ok(self.begin(&pins, &record).await)
    }

    /// Nobody sees the old pin from now on. Its content stays until the new one is pinned, because that may need it.
    async fn replace(&self, request: Request) -> Result<Response, Problem> {
        let (head, body) = request.into_parts();
        let (client, user) = self.callers.caller(&self.gateway, &head).await?;
        let pins = Pins::find(&client).await?.ok_or_else(no_such_pin)?;
        pins.get(id(&head)).await?;
        let pin = self.read(user, Incoming::plain(&head.headers, body)?).await?;
        let record = pins.replace(id(&head), pin, SystemClock::default().unix_millis()).await?;
        Ok(self.begin(&pins, &record).await)
    }

    async fn remove(&self, head: &Parts) -> Result<Response, Problem> {
        let pins = self.pins(head).await?;
        let record = pins.hide(id(head), None).await?;
        self.work.go_on(&pins, &record);
        Ok(StatusCode::ACCEPTED.into_response())
    }

    /// The pins of a caller who must have some.
    async fn pins(&self, head: &Parts) -> Result<Pins, Problem> {
        let (client, _) = self.callers.caller(&self.gateway, head).await?;
        Pins::find(&client).await?.ok_or_else(no_such_pin)
    }

    /// Begins the work for a new pin, and makes the answer.
    async fn begin(&self, pins: &Pins, record: &Record) -> Response {
        self.work.go_on(pins, record);
        let status = PinStatus::new(record, &self.delegates().await).into_response();
        (StatusCode::ACCEPTED, status).into_response()
    }

    /// The pin in a body.
    async fn read(&self, user: PrincipalId, mut incoming: Incoming) -> Result<Pin, Problem> {
        let document = document(user, &mut incoming).await?;
        // No note has room for more, and parsing can make it ten times as large.
        if document.bytes.len() > 2 * MAX_INLINE_BYTES {
            return Err(Fault::TooLarge(MAX_INLINE_BYTES as u64).into());
        }
        let pin: Pin = serde_json::from_slice(&document.bytes)
            .map_err(|error| Fault::malformed(format!("the body is no pin: {error}")))?;
        let cid = parse_cid(&pin.cid).map_err(|error| Fault::malformed(format!("cid: {error}")))?;
        if pin.name.as_ref().is_some_and(|name| name.chars().count() > MOST_NAME_CHARACTERS) {
            return Err(Fault::malformed("a name can have 255 characters").into());
        }
        if pin.origins.len() > MOST_ORIGINS {
            return Err(Fault::malformed("a pin can have 20 origins").into());
        }
        self.ipfs.denylist().check_block(&cid)?;
        Ok(pin)
    }

    async fn delegates(&self) -> Vec<String> {
        self.ipfs.addresses_of_bridge().await
    }
}
