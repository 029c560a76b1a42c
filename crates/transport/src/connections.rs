//! The connections of one port: which ones may stay, and which one makes room when there are too many.
//!
//! A server of the cluster is known by its certificate. A client is known as soon as one of its requests has shown a
//! credential that the server accepts ([`admit`]). All other connections are strangers. There are few places for
//! strangers, and one that has been here long makes room for the next. So a new connection always has the moment
//! that it needs to show its credential, and connections that never show one can only push out each other. If new
//! connections were refused instead, somebody who opens many and does nothing would lock out everybody else.
//!
//! When known clients have taken all places, the one with most connections makes room, as long as it has more than an
//! equal share. So one user can have nearly all of them while nobody else comes, and keeps nobody out.
//!
//! The limit for one address counts only strangers. Many known clients may come from one address: through a proxy, from
//! a node of a Kubernetes cluster, or in a load test.
//!
//! Callers who do not take their answers can lose their connection too (`answers.rs`).
//!
//! A stranger may send more than the requests have taken so far. The rest stays in the socket or in a large buffer
//! (see [`Connection::poll_may_read`]), because the windows of HTTP/2 would make the server keep 16 MiB for each connection.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::task::{Context, Poll};

use admission::network_of;
use dfs_types::PrincipalId;
use dfs_types::limits::{HTTP2_MAX_FRAME_BYTES, KIB};
use futures::task::AtomicWaker;
use tokio::sync::SetOnce;
use tokio::time::Instant;

use crate::answers::ConnectionHandle;
use crate::listen::ListenLimits;

/// Bytes that HTTP gets of a stranger's connection before a credential: one frame of data, which may begin with the grant
/// for the rest, and the heads of some requests.
const MAX_STRANGER_BYTES: usize = HTTP2_MAX_FRAME_BYTES as usize + 64 * KIB as usize;

/// Says that a request has shown a valid credential, by the request's extensions: its connection keeps its place from
/// now on. Does nothing for requests that came in some other way than through this crate.
pub fn admit(extensions: &http::Extensions) {
    if let Some(connection) = extensions.get::<Arc<Connection>>() {
        connection.admit(None);
    }
}

/// The same, and whose credential it was. Until somebody says that, a connection counts as one of user zero.
pub fn admit_user(extensions: &http::Extensions, user: PrincipalId) {
    if let Some(connection) = extensions.get::<Arc<Connection>>() {
        connection.admit(Some(user));
    }
    serve_for(extensions, user);
}

/// Says for whom a request is served, and nothing of its connection. That of callers without a credential stays a
/// stranger's. This also distinguishes people with a share link.
pub fn serve_for(extensions: &http::Extensions, user: PrincipalId) {
    if let Some(request) = extensions.get::<RequestUser>() {
        // The user who was named first has shown the credential of this request.
        let _ = request.0.set(user);
    }
}

/// Whose credential one request has shown. A server that wants to know it puts this into the extensions of the request,
/// and [`admit_user`] or [`serve_for`] fills it in. The connection does not say it, because a proxy sends requests of several
/// users through one.
#[derive(Clone, Default)]
pub struct RequestUser(Arc<SetOnce<PrincipalId>>);

impl RequestUser {
    /// Waits until the user is known. That may never be.
    pub async fn known(&self) -> PrincipalId {
        *self.0.wait().await
    }
}

/// Who has sent a request, for as long as the connection lasts. A handler can keep this after it has answered.
pub struct Caller(Weak<Connection>);

impl Caller {
    /// By the request's extensions.
    pub fn of(extensions: &http::Extensions) -> Self {
        Self(extensions.get::<Arc<Connection>>().map_or_else(Weak::new, Arc::downgrade))
    }

    /// Whose credential the connection has shown first. `None` for strangers, for servers of the cluster, and on a Unix socket.
    pub fn user(&self) -> Option<PrincipalId> {
        self.0.upgrade().filter(|connection| !connection.is_shared())?.user.get().copied()
    }

    /// Ends the connection, with all requests on it. This is for callers that do not take their answers, because these stay in
    /// memory until then. Servers of the cluster keep their connections: those have the calls of many users, and a server
    /// gives up a call that does not go on. So do gateways on a Unix socket.
    pub fn disconnect(&self) {
        if let Some(connection) = self.0.upgrade().filter(|connection| !connection.is_shared()) {
            connection.handle.leave();
        }
    }
}

/// All connections of one port whose handshake is done.
pub(crate) struct Connections {
    limits: ListenLimits,
    /// Only gateways can connect, although they show no certificate.
    of_gateways: bool,
    table: Mutex<Table>,
    /// Bytes of answers that wait for callers.
    waiting: AtomicUsize,
}

#[derive(Default)]
struct Table {
    servers: usize,
    /// Clients that have shown a credential, by user and number.
    clients: BTreeMap<PrincipalId, BTreeMap<u64, Arc<ConnectionHandle>>>,
    /// The sum of `clients`.
    known: usize,
    /// By number, so the one that came first is the first.
    strangers: BTreeMap<u64, Stranger>,
    next: u64,
    /// The log has said that there are too many connections. It does not say so for each of them.
    crowded: bool,
}

struct Stranger {
    network: IpAddr,
    handle: Arc<ConnectionHandle>,
    requests: Arc<Mutex<Requests>>,
}

impl Table {
    fn all(&self) -> usize {
        self.servers + self.known + self.strangers.len()
    }

    /// Ends the newest connection of the user who has most, if that is more than an equal share of so many places.
    /// Returns false if nobody has.
    fn dismiss_client(&mut self, places: usize) -> bool {
        let share = (places / (self.clients.len() + 1)).max(1);
        let most = self.clients.iter().max_by_key(|(_, connections)| connections.len());
        let Some((user, connections)) = most.filter(|(_, connections)| connections.len() > share) else {
            return false;
        };
        let newest = connections.last_key_value().map(|(number, _)| *number);
        let user = *user;
        newest.and_then(|number| self.forget_client(user, number)).is_some_and(|handle| {
            handle.leave();
            true
        })
    }

    fn forget_client(&mut self, user: PrincipalId, number: u64) -> Option<Arc<ConnectionHandle>> {
        let connections = self.clients.get_mut(&user)?;
        let handle = connections.remove(&number)?;
        if connections.is_empty() {
            self.clients.remove(&user);
        }
        self.known -= 1;
        Some(handle)
    }

    /// Ends one of the strangers' connections that `meant` accepts. Returns false if there is none. It is the one that has been
    /// idle longest, so that the download of a public file goes on. But it is always in the older half, because the newer
    /// ones may be about to show a credential.
    fn dismiss(&mut self, meant: impl Fn(&Stranger) -> bool) -> bool {
        let all: Vec<_> = self.strangers.iter().filter(|(_, stranger)| meant(stranger)).collect();
        let idle = all[..all.len() / 2].iter().filter_map(|(number, stranger)| {
            let requests = lock(&stranger.requests);
            (requests.open == 0).then_some((requests.since, **number))
        });
        let oldest = idle.min().map(|(_, number)| number).or(all.first().map(|(number, _)| **number));
        let Some(stranger) = oldest.and_then(|number| self.strangers.remove(&number)) else { return false };
        stranger.handle.leave();
        true
    }

    /// If more bytes of answers than `most` wait, ends the connection with most of them, of the user who has most. Those of
    /// strangers count as one user's.
    fn dismiss_greediest(&self, most: usize) {
        let strangers: Vec<_> = self.strangers.values().map(|stranger| &stranger.handle).collect();
        let clients = self.clients.values().map(|connections| connections.values().collect::<Vec<_>>());
        let users: Vec<(usize, Vec<&Arc<ConnectionHandle>>)> = clients
            .chain([strangers])
            .map(|handles| (handles.iter().map(|handle| handle.waiting()).sum::<usize>(), handles))
            .collect();
        if users.iter().map(|(bytes, _)| *bytes).sum::<usize>() <= most {
            // Enough comes back from connections that end already.
            return;
        }
        let greedy = users.into_iter().max_by_key(|(bytes, _)| *bytes);
        let handle =
            greedy.and_then(|(_, handles)| handles.into_iter().max_by_key(|handle| handle.waiting()));
        if let Some(handle) = handle {
            tracing::info!(bytes = handle.waiting(), "closing a connection whose answers nobody takes");
            handle.leave();
        }
    }
}

impl Connections {
    pub fn new(limits: ListenLimits) -> Arc<Self> {
        Arc::new(Self { limits, of_gateways: false, table: Mutex::default(), waiting: AtomicUsize::new(0) })
    }

    /// Those of a Unix socket. Each is a stranger until it shows a grant, and then carries the calls of many users.
    pub fn of_gateways(limits: ListenLimits) -> Arc<Self> {
        Arc::new(Self { limits, of_gateways: true, table: Mutex::default(), waiting: AtomicUsize::new(0) })
    }

    /// A place for a connection after its handshake. `None` if all places are taken and nobody has to make room.
    pub fn enter(self: &Arc<Self>, remote: IpAddr, is_server: bool) -> Option<Arc<Connection>> {
        let mut table = self.lock();
        let limits = &self.limits;
        let network = network_of(remote);
        if !is_server {
            let from_there = table.strangers.values().filter(|stranger| stranger.network == network).count();
            if from_there >= limits.strangers_per_address {
                table.dismiss(|stranger| stranger.network == network);
            } else if table.strangers.len() >= limits.strangers {
                table.dismiss(|_| true);
            }
        }
        let for_clients = limits.connections.saturating_sub(limits.for_servers);
        let full = table.all() >= limits.connections
            || (!is_server && table.known + table.strangers.len() >= for_clients);
        if full && !table.dismiss(|_| true) && !table.dismiss_client(for_clients) {
            if !std::mem::replace(&mut table.crowded, true) {
                tracing::warn!(%remote, limit = limits.connections, "too many connections: closing new ones");
            }
            return None;
        }
        let number = table.next;
        table.next += 1;
        let handle = Arc::new(ConnectionHandle::default());
        let requests = Arc::new(Mutex::new(Requests { open: 0, since: Instant::now() }));
        if is_server {
            table.servers += 1;
        } else {
            let stranger = Stranger { network, handle: Arc::clone(&handle), requests: Arc::clone(&requests) };
            table.strangers.insert(number, stranger);
        }
        Some(Arc::new(Connection {
            all: Arc::clone(self),
            number,
            is_server,
            known: AtomicBool::new(is_server),
            user: OnceLock::new(),
            handle,
            requests,
            unread: AtomicUsize::new(0),
            reader: AtomicWaker::new(),
        }))
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        lock(&self.table)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// One connection. The stream, the requests on it and their answers share it; its place is free when all are gone.
pub(crate) struct Connection {
    all: Arc<Connections>,
    number: u64,
    is_server: bool,
    /// By certificate or by the credential of a request.
    known: AtomicBool,
    /// Whose credential was shown first.
    user: OnceLock<PrincipalId>,
    handle: Arc<ConnectionHandle>,
    requests: Arc<Mutex<Requests>>,
    /// Bytes that came from a stranger and that no request has taken.
    unread: AtomicUsize,
    reader: AtomicWaker,
}

struct Requests {
    open: usize,
    /// When the last one was answered, or the connection began.
    since: Instant,
}

impl Connection {
    fn admit(&self, user: Option<PrincipalId>) {
        if self.is_known() && (user.is_none() || self.is_server || self.user.get().is_some()) {
            return;
        }
        let mut table = self.all.lock();
        let was_stranger = table.strangers.remove(&self.number).is_some();
        // A connection that has to make room is not counted any more.
        if was_stranger || table.forget_client(PrincipalId::default(), self.number).is_some() {
            let user = user.map_or_else(PrincipalId::default, |user| *self.user.get_or_init(|| user));
            table.clients.entry(user).or_default().insert(self.number, Arc::clone(&self.handle));
            table.known += 1;
            self.known.store(true, Ordering::Release);
        }
        drop(table);
        self.reader.wake();
    }

    /// Whether it carries the calls of many users, so that none of them may end it or be charged for it.
    fn is_shared(&self) -> bool {
        self.is_server || self.all.of_gateways
    }

    fn is_known(&self) -> bool {
        self.known.load(Ordering::Acquire)
    }

    /// Ready while more may be read from the peer. Of a stranger, no more than [`MAX_STRANGER_BYTES`] wait for the
    /// requests that they are for.
    pub fn poll_may_read(&self, cx: &mut Context<'_>) -> Poll<()> {
        let may = || self.is_known() || self.unread.load(Ordering::Acquire) < MAX_STRANGER_BYTES;
        if may() {
            return Poll::Ready(());
        }
        self.reader.register(cx.waker());
        if may() { Poll::Ready(()) } else { Poll::Pending }
    }

    pub fn received(&self, bytes: usize) {
        if !self.is_known() {
            self.unread.fetch_add(bytes, Ordering::AcqRel);
        }
    }

    /// A request took so many bytes of its body. The frames around them were read as well, so a little more is taken off;
    /// otherwise the frames would add up over a long body.
    pub fn taken(&self, bytes: usize) {
        if !self.is_known() {
            let gone = bytes + bytes / 16 + 64;
            let less = |unread: usize| Some(unread.saturating_sub(gone));
            let _ = self.unread.fetch_update(Ordering::AcqRel, Ordering::Acquire, less);
            self.reader.wake();
        }
    }

    /// Resolves when the connection has to make room for another, or its caller does not take an answer.
    pub async fn has_to_leave(&self) {
        self.handle.has_to_leave().await;
    }

    /// So many bytes of an answer wait for the caller. False: they are not counted.
    pub fn answer_waits(&self, bytes: usize) -> bool {
        let Some(most) = self.all.limits.answer_bytes.filter(|_| !self.is_server) else { return false };
        self.handle.add(bytes);
        if self.all.waiting.fetch_add(bytes, Ordering::AcqRel) + bytes > most {
            self.all.lock().dismiss_greediest(most);
        }
        true
    }

    /// The caller has taken these bytes, or gets them no more.
    pub fn answer_is_gone(&self, bytes: usize) {
        self.handle.remove(bytes);
        self.all.waiting.fetch_sub(bytes, Ordering::AcqRel);
    }

    /// Since when no request is open. `None` while there is one, and always for a server of the cluster.
    pub fn idle_since(&self) -> Option<Instant> {
        let requests = self.requests();
        (requests.open == 0 && !self.is_server).then_some(requests.since)
    }

    /// Whether no credential was shown yet.
    pub fn is_stranger(&self) -> bool {
        !self.is_known()
    }

    pub fn begin_request(self: &Arc<Self>) -> OpenRequest {
        self.requests().open += 1;
        OpenRequest(Arc::clone(self))
    }

    fn requests(&self) -> MutexGuard<'_, Requests> {
        lock(&self.requests)
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let mut table = self.all.lock();
        if self.is_server {
            table.servers -= 1;
        } else if self.is_known() {
            table.forget_client(self.user.get().copied().unwrap_or_default(), self.number);
        } else {
            table.strangers.remove(&self.number);
        }
        if table.all() < self.all.limits.connections / 4 * 3 {
            table.crowded = false;
        }
    }
}

/// A request from its head to the end of its answer.
pub(crate) struct OpenRequest(Arc<Connection>);

impl OpenRequest {
    pub fn connection(&self) -> &Arc<Connection> {
        &self.0
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        let mut requests = self.0.requests();
        requests.open -= 1;
        requests.since = Instant::now();
        if requests.open == 0 && !self.0.is_known() {
            // Bytes that came for requests that are over are not kept.
            self.0.unread.store(0, Ordering::Release);
            self.0.reader.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::answers::{ANSWER_BUFFER_BYTES, counted};
    use futures::FutureExt;
    use futures::future::poll_fn;
    use hyper::body::Bytes;

    fn all(strangers: usize, strangers_per_address: usize) -> Arc<Connections> {
        let limits = ListenLimits {
            connections: 8,
            for_servers: 2,
            strangers,
            strangers_per_address,
            ..Default::default()
        };
        Connections::new(limits)
    }

    fn enter(all: &Arc<Connections>, from: &str) -> Arc<Connection> {
        all.enter(from.parse().unwrap(), false).expect("a newcomer finds a place")
    }

    fn user(number: u8) -> PrincipalId {
        PrincipalId([number; 16])
    }

    fn leaves(connection: &Connection) -> bool {
        connection.has_to_leave().now_or_never().is_some()
    }

    #[test]
    fn the_oldest_stranger_makes_room_and_first_one_of_the_same_address() {
        let all = all(4, 2);
        let [first, second] = ["10.0.0.1", "10.0.0.2"].map(|from| enter(&all, from));
        let third = enter(&all, "10.0.0.2");
        let fourth = enter(&all, "10.0.0.2");
        assert!(leaves(&second) && !leaves(&first), "the address has two places");
        let fifth = enter(&all, "10.0.0.3");
        let sixth = enter(&all, "10.0.0.4");
        assert!(leaves(&first), "there are four places in all");
        for stays in [third, fourth, fifth, sixth] {
            assert!(!leaves(&stays));
        }
    }

    /// Browsers keep their connections for a while. Nine new ones a second ended each long download of a public file.
    #[test]
    fn a_stranger_who_is_served_stays_while_old_ones_are_idle() {
        let all = all(4, 4);
        let served = enter(&all, "10.0.0.1");
        let _request = served.begin_request();
        let idle: Vec<_> = (0..20).map(|_| enter(&all, "10.0.0.1")).collect();
        assert!(!leaves(&served) && leaves(&idle[16]));
        // Open requests do not keep a newcomer out.
        let _requests = [idle[17].begin_request(), idle[18].begin_request()];
        let newcomer = enter(&all, "10.0.0.1");
        assert!(leaves(&served) && !leaves(&idle[19]) && !leaves(&newcomer));
    }

    #[test]
    fn who_showed_a_credential_stays_and_does_not_count_for_its_address() {
        let all = all(4, 1);
        let known: Vec<_> = (0..6)
            .map(|number| {
                let connection = enter(&all, "10.0.0.1");
                connection.admit(Some(user(number)));
                connection
            })
            .collect();
        assert!(known.iter().all(|connection| !leaves(connection)));
        // Every place for clients is taken by one that may keep it.
        assert!(all.enter("10.0.0.9".parse().unwrap(), false).is_none());
        let servers = [1, 2].map(|_| all.enter("10.0.0.1".parse().unwrap(), true).unwrap());
        assert!(all.enter("10.0.0.1".parse().unwrap(), true).is_none());
        drop((known, servers));
        assert_eq!(all.lock().all(), 0);
    }

    /// One user could open all connections that a server takes, and keep everybody else out.
    #[test]
    fn the_user_with_most_connections_makes_room() {
        let all = all(4, 4);
        let known = |number| {
            let connection = enter(&all, "10.0.0.1");
            // A login shows a password, and the next request whose it was.
            connection.admit(None);
            connection.admit(Some(user(number)));
            connection
        };
        let greedy: Vec<_> = (0..6).map(|_| known(1)).collect();
        let others = [2, 3].map(known);
        let left: Vec<_> = greedy.iter().map(|connection| leaves(connection)).collect();
        assert_eq!(left, [false, false, false, false, true, true], "the newest go first");
        assert!(others.iter().all(|connection| !leaves(connection)));
        assert_eq!(all.lock().known, 6);
        drop((greedy, others));
        let table = all.lock();
        assert_eq!((table.all(), table.clients.len()), (0, 0));
    }

    #[test]
    fn a_caller_that_takes_no_answer_leaves_unless_it_is_a_server() {
        let all = all(4, 4);
        for is_server in [false, true] {
            let connection = all.enter("10.0.0.1".parse().unwrap(), is_server).unwrap();
            let mut extensions = http::Extensions::new();
            extensions.insert(Arc::clone(&connection));
            let caller = Caller::of(&extensions);
            assert!(!leaves(&connection));
            caller.disconnect();
            assert_eq!(leaves(&connection), !is_server);
            drop((connection, extensions));
            assert_eq!(all.lock().all(), 0, "the place of the connection is free");
            caller.disconnect();
        }
    }

    #[test]
    fn no_user_owns_or_ends_the_connection_of_a_gateway_on_a_socket() {
        let connection = enter(&Connections::of_gateways(ListenLimits::default()), "127.0.0.1");
        let mut extensions = http::Extensions::new();
        extensions.insert(Arc::clone(&connection));
        assert!(connection.is_stranger());
        admit_user(&extensions, user(1));
        let caller = Caller::of(&extensions);
        caller.disconnect();
        assert!(!connection.is_stranger() && !leaves(&connection));
        assert_eq!(caller.user(), None);
    }

    /// One user could ask for long lists over many connections, and take none of them.
    #[test]
    fn the_user_whose_answers_take_most_loses_the_connection_with_most_of_them() {
        // Each answer counts one of these more than it has.
        let unit = ANSWER_BUFFER_BYTES;
        let all = Connections::new(ListenLimits { answer_bytes: Some(103 * unit), ..Default::default() });
        let known = |number| {
            let connection = enter(&all, "10.0.0.1");
            connection.admit(Some(user(number)));
            connection
        };
        let [modest, small, large] = [1, 2, 2].map(known);
        let server = all.enter("10.0.0.1".parse().unwrap(), true).unwrap();
        let who_leaves = || [&modest, &small, &large, &server].map(|connection| leaves(connection));
        let answer = |connection, units: usize| counted(vec![7u8; units * unit].into(), connection);

        let mut kept = vec![answer(&modest, 45), answer(&small, 20), answer(&large, 35)];
        kept.push(answer(&server, 200));
        assert_eq!(who_leaves(), [false; 4], "they have just enough room");
        kept.push(answer(&modest, 1));
        assert_eq!(who_leaves(), [false, false, true, false]);
        // Its bytes are still there, but will be gone soon.
        kept.push(answer(&modest, 30));
        assert_eq!(who_leaves(), [false; 4]);
        assert!(kept.iter().all(|bytes| bytes.iter().all(|byte| *byte == 7)));
        drop(kept);
        assert_eq!(all.waiting.load(Ordering::Acquire), 0);
    }

    /// With all connections that one user can have, a quarter of a million short answers took two gigabytes, and counted as a few
    /// megabytes.
    #[test]
    fn short_answers_count_with_their_buffers() {
        let most = 3 * ANSWER_BUFFER_BYTES;
        let all = Connections::new(ListenLimits { answer_bytes: Some(most), ..Default::default() });
        let connection = enter(&all, "10.0.0.1");
        connection.admit(Some(user(1)));
        let answer = || counted(Bytes::from_static(b"yes"), &connection);
        let _two = [answer(), answer()];
        assert!(!leaves(&connection));
        let _third = answer();
        assert!(leaves(&connection));
    }

    #[tokio::test]
    async fn requests_of_several_users_may_share_a_connection() {
        let all = all(4, 4);
        let connection = enter(&all, "10.0.0.1");
        for number in [1, 2] {
            let request = RequestUser::default();
            let mut extensions = http::Extensions::new();
            extensions.insert(Arc::clone(&connection));
            extensions.insert(request.clone());
            assert_eq!(request.known().now_or_never(), None);
            admit_user(&extensions, user(number));
            assert_eq!(request.known().await, user(number));
        }
        assert_eq!(connection.user.get(), Some(&user(1)), "the connection counts for the first");
    }

    /// HTTP/2 lets a caller send 16 MiB before anything reads them. The server also kept them for callers
    /// that had not shown a credential yet.
    #[tokio::test]
    async fn little_is_read_ahead_of_a_stranger() {
        let all = all(4, 4);
        let connection = enter(&all, "10.0.0.1");
        let may_read = || poll_fn(|cx| connection.poll_may_read(cx));
        let request = connection.begin_request();
        connection.received(MAX_STRANGER_BYTES);
        assert_eq!(may_read().now_or_never(), None);
        // There is room for more bytes when a handler has read some, or when the request has ended.
        let (_, ()) = tokio::join!(may_read(), async { connection.taken(1000) });
        connection.received(MAX_STRANGER_BYTES);
        let (_, ()) = tokio::join!(may_read(), async { drop(request) });
        connection.received(MAX_STRANGER_BYTES);
        let (_, ()) = tokio::join!(may_read(), async { connection.admit(None) });
        connection.received(usize::MAX);
        assert_eq!(may_read().now_or_never(), Some(()));
    }
}
