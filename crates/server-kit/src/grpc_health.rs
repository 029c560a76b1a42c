//! `grpc.health.v1.Health`, from the same components as `/ready`. It needs no credential either, because load balancers and
//! orchestrators have none, and it says as little.
//!
//! Owner: the server's [`Health`]; nothing is kept here but the list of watches. A watch ends when the
//! server drains, so that it never holds up a shutdown.
//!
//! Anybody may watch, and for as long as they like. When all places are taken, one address has more of them than others
//! have: its oldest watch ends and makes room. So nobody who watches much can keep out those who watch a little, and a
//! place needs no time limit.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use admission::network_of;
use axum::extract::ConnectInfo;
use futures::{Stream, StreamExt};
use tokio::sync::Notify;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::{Health as Service, HealthServer};
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use crate::Health;

/// Watches of gRPC health that one server keeps, as they need no credential.
const MAX_HEALTH_WATCHES: usize = 256;

/// A gRPC service and the components it cannot do without.
#[derive(Clone, Copy, Debug)]
pub struct ServiceHealth {
    /// Full name, such as `dfs.v1.Metadata`.
    pub name: &'static str,
    pub needs: &'static [&'static str],
}

/// Answers for the server as a whole (the empty name: as `/ready`) and for each of its services.
#[derive(Clone)]
pub struct GrpcHealth {
    health: Health,
    services: &'static [ServiceHealth],
    watches: Arc<Watches>,
}

impl GrpcHealth {
    pub fn service(health: Health, services: &'static [ServiceHealth]) -> HealthServer<Self> {
        let watches = Watches::new(MAX_HEALTH_WATCHES);
        HealthServer::new(Self { health, services, watches }).max_decoding_message_size(1024)
    }

    fn status(&self, service: &str) -> Option<ServingStatus> {
        let serves = if service.is_empty() {
            self.health.is_ready()
        } else {
            let known = self.services.iter().find(|known| known.name == service)?;
            self.health.has(known.needs)
        };
        Some(if serves { ServingStatus::Serving } else { ServingStatus::NotServing })
    }
}

fn answer(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status as i32 }
}

#[tonic::async_trait]
impl Service for GrpcHealth {
    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        let status = self.status(&request.get_ref().service);
        status.map(answer).map(Response::new).ok_or_else(|| Status::not_found("no such service here"))
    }

    type WatchStream = Pin<Box<dyn Stream<Item = Result<HealthCheckResponse, Status>> + Send>>;

    /// Sends the status now and then each change of it. The status of an unknown service is `ServiceUnknown`.
    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let remote = request.extensions().get::<ConnectInfo<SocketAddr>>();
        let place = self.watches.enter(remote.map(|remote| network_of(remote.0.ip())));
        let watch = Watch {
            of: self.clone(),
            service: request.into_inner().service,
            changes: self.health.changes(),
            sent: None,
            place,
        };
        Ok(Response::new(futures::stream::unfold(Some(watch), next).boxed()))
    }
}

struct Watch {
    of: GrpcHealth,
    service: String,
    changes: tokio::sync::watch::Receiver<u64>,
    /// The last status that was sent.
    sent: Option<ServingStatus>,
    place: Place,
}

/// The places of all watches.
struct Watches {
    most: usize,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    /// By number: the oldest is the first.
    places: BTreeMap<u64, (Network, Arc<Notify>)>,
    next: u64,
}

/// `None` for a caller without an address.
type Network = Option<IpAddr>;

impl Watches {
    fn new(most: usize) -> Arc<Self> {
        Arc::new(Self { most, table: Mutex::default() })
    }

    fn enter(self: &Arc<Self>, network: Network) -> Place {
        let mut table = self.table();
        if table.places.len() >= self.most {
            table.make_room();
        }
        let number = table.next;
        table.next += 1;
        let leave = Arc::new(Notify::new());
        table.places.insert(number, (network, Arc::clone(&leave)));
        Place { all: Arc::clone(self), number, leave }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Table {
    /// Ends the oldest watch of the network that has the most; of several such networks, the one whose watch is oldest.
    fn make_room(&mut self) {
        let mut counts: BTreeMap<Network, usize> = BTreeMap::new();
        for (network, _) in self.places.values() {
            *counts.entry(*network).or_default() += 1;
        }
        let most = counts.values().max().copied().unwrap_or_default();
        let oldest = self.places.iter().find(|(_, (network, _))| counts[network] == most);
        let number = oldest.map(|(number, _)| *number);
        if let Some((_, leave)) = number.and_then(|number| self.places.remove(&number)) {
            leave.notify_one();
        }
    }
}

struct Place {
    all: Arc<Watches>,
    number: u64,
    leave: Arc<Notify>,
}

impl Drop for Place {
    fn drop(&mut self) {
        self.all.table().places.remove(&self.number);
    }
}

/// The next answer of a watch, and the watch if it goes on.
async fn next(watch: Option<Watch>) -> Option<(Result<HealthCheckResponse, Status>, Option<Watch>)> {
    let mut watch = watch?;
    loop {
        // This comes first, so that a change after the next line wakes the wait below.
        watch.changes.mark_unchanged();
        let status = watch.of.status(&watch.service).unwrap_or(ServingStatus::ServiceUnknown);
        let ends = watch.of.health.is_draining();
        if watch.sent != Some(status) || ends {
            watch.sent = Some(status);
            return Some((Ok(answer(status)), (!ends).then_some(watch)));
        }
        tokio::select! {
            // The sender lives as long as the health that this watch holds.
            changed = watch.changes.changed() => changed.ok()?,
            () = watch.place.leave.notified() => {
                let why = "watch ended to free its slot for other callers: use Check, or watch again later";
                return Some((Err(Status::resource_exhausted(why)), None));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERVICES: &[ServiceHealth] = &[
        ServiceHealth { name: "dfs.v1.A", needs: &["store"] },
        ServiceHealth { name: "dfs.v1.B", needs: &["store", "cluster"] },
    ];

    fn parts() -> (Health, GrpcHealth) {
        let health = Health::new("chunk-server", "n1", "1.2.3", &["store", "cluster"]);
        (health.clone(), GrpcHealth { health, services: SERVICES, watches: Watches::new(4) })
    }

    async fn check(of: &GrpcHealth, service: &str) -> Result<i32, tonic::Code> {
        let request = Request::new(HealthCheckRequest { service: service.into() });
        of.check(request).await.map(|answer| answer.into_inner().status).map_err(|status| status.code())
    }

    #[tokio::test]
    async fn each_service_waits_for_what_it_needs() {
        let (health, of) = parts();
        let (yes, no) = (ServingStatus::Serving as i32, ServingStatus::NotServing as i32);
        assert_eq!(check(&of, "dfs.v1.A").await, Ok(no));
        health.ready("store");
        assert_eq!(check(&of, "dfs.v1.A").await, Ok(yes));
        assert_eq!((check(&of, "dfs.v1.B").await, check(&of, "").await), (Ok(no), Ok(no)));
        health.ready("cluster");
        assert_eq!((check(&of, "dfs.v1.B").await, check(&of, "").await), (Ok(yes), Ok(yes)));
        assert_eq!(check(&of, "dfs.v1.C").await, Err(tonic::Code::NotFound));
        health.draining();
        assert_eq!((check(&of, "dfs.v1.A").await, check(&of, "").await), (Ok(no), Ok(no)));
    }

    #[tokio::test]
    async fn a_failed_server_serves_nothing() {
        let (health, of) = parts();
        health.ready("store");
        health.failed("disk");
        assert_eq!(check(&of, "dfs.v1.A").await, Ok(ServingStatus::NotServing as i32));
    }

    #[tokio::test]
    async fn a_watch_tells_changes_and_ends_with_the_server() {
        let (health, of) = parts();
        let watch = async |service: &str| {
            of.watch(Request::new(HealthCheckRequest { service: service.into() })).await
        };
        let mut a = watch("dfs.v1.A").await.unwrap().into_inner();
        let mut unknown = watch("dfs.v1.C").await.unwrap().into_inner();
        let mut told = async || a.next().await.map(|answer| answer.unwrap().status);
        assert_eq!(told().await, Some(ServingStatus::NotServing as i32));
        // The watch gets no message about components that its service does not need.
        health.ready("cluster");
        health.ready("store");
        assert_eq!(told().await, Some(ServingStatus::Serving as i32));
        health.draining();
        assert_eq!(told().await, Some(ServingStatus::NotServing as i32));
        assert_eq!(told().await, None);
        let first = unknown.next().await.unwrap().unwrap().status;
        assert_eq!(first, ServingStatus::ServiceUnknown as i32);
        drop((a, unknown));
        assert!(of.watches.table().places.is_empty(), "a watch that ended gives its place back");
    }

    /// A caller that opened as many watches as there are places could keep out all others for as long as it
    /// liked.
    #[tokio::test]
    async fn one_address_with_many_watches_makes_room_for_others() {
        let (_, of) = parts();
        let watch = async |address: &str| {
            let mut request = Request::new(HealthCheckRequest { service: String::new() });
            request.extensions_mut().insert(ConnectInfo(SocketAddr::new(address.parse().unwrap(), 1)));
            let mut watch = of.watch(request).await.unwrap().into_inner();
            assert!(watch.next().await.unwrap().is_ok());
            watch
        };
        let friend = watch("10.0.0.1").await;
        // All addresses of one IPv6 network count as one caller.
        let mut greedy = Vec::new();
        for address in ["2001:db8::1", "2001:db8::2", "2001:db8::3", "2001:db8::4", "2001:db8::5"] {
            greedy.push(watch(address).await);
        }
        let other = watch("10.0.0.2").await;
        let left = greedy.split_off(3);
        for mut ended in greedy {
            assert_eq!(ended.next().await.unwrap().unwrap_err().code(), tonic::Code::ResourceExhausted);
            assert!(ended.next().await.is_none());
        }
        of.health.ready("store");
        of.health.ready("cluster");
        for mut stays in [friend, other].into_iter().chain(left) {
            assert_eq!(stays.next().await.unwrap().unwrap().status, ServingStatus::Serving as i32);
        }
    }
}
