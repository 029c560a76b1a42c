//! The audit log: what calls leave in it, and who may read it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use dfs_proto::v1;
use dfs_proto::v1::metadata_client::MetadataClient;
use dfs_proto::v1::raft_client::RaftClient;
use dfs_types::{Clock, ErrorCode, MonotonicMillis, SystemClock};
use metadata_server::server::Doors;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use transport::{Dialer, Expect, Role};

use crate::support::uploads::{bucket, by_path};
use crate::support::{Bearer, Client, TestCluster, TestServer, code, eventually, mutation, registration};

pub(crate) async fn read(client: &mut Client, member: &str, filter: v1::AuditFilter) -> Vec<v1::AuditEntry> {
    let request = v1::ReadAuditRequest { member: member.into(), filter: Some(filter), ..Default::default() };
    client.read_audit(request).await.unwrap().into_inner().entries
}

/// User, operation, path, error and address of a record.
fn facts(entry: &v1::AuditEntry) -> (String, String, String, u32, String) {
    let record = entry.record.clone().unwrap();
    let asked = record.asked.unwrap();
    let address = asked.address_text();
    (entry.user.clone(), asked.operation, asked.path, record.error, address)
}

#[tokio::test(flavor = "multi_thread")]
async fn who_what_from_where_and_under_which_id() {
    let server = TestServer::start().await;
    let mut admin = server.admin();
    let ann = server.principal("ann", v1::Role::User).await;
    let by_id = || v1::AuditFilter { request_id: "test-1".into(), ..Default::default() };
    let record = |user: &str, operation: &str, path: &str, error: u32| {
        (user.to_owned(), operation.to_owned(), path.to_owned(), error, "127.0.0.1".to_owned())
    };

    // A change, a look, and a refusal. All REST calls of the tests have the same request id.
    assert_eq!(server.rest("POST", "/buckets", Some(&ann), r#"{"name":"photos"}"#).await.status, 201);
    assert_eq!(server.rest("GET", "/stat?path=/photos/a", Some(&ann), "").await.status, 404);
    assert_eq!(server.rest("GET", "/users", Some(&ann), "").await.status, 403);
    let changes: Vec<_> = read(&mut admin, "", by_id()).await.iter().map(facts).collect();
    assert_eq!(changes, [record("ann", "CreateBucket", "/photos/", 0)]);
    let own: Vec<_> = read(&mut admin, "m1", by_id()).await.iter().map(facts).collect();
    let expected = [
        record("ann", "Stat", "/photos/a", ErrorCode::NotFound as u32),
        record("ann", "ListPrincipals", "", ErrorCode::PermissionDenied as u32),
    ];
    assert_eq!(own, expected);

    // A file that is named by its id has its path in the record.
    let mut user = server.client_with(Some(&ann));
    let put = v1::PutInlineRequest { mutation: mutation(), path: "/photos/a".into(), ..Default::default() };
    let file_id = user.put_inline(put).await.unwrap().into_inner().file_id;
    let by = Some(v1::file_selector::By::FileId(file_id));
    let file = Some(v1::FileSelector { by, version: None });
    user.open_read(v1::OpenReadRequest { file, ..Default::default() }).await.unwrap();
    let of_file = v1::AuditFilter { path: "/photos/a".into(), refused: false, ..Default::default() };
    let last = read(&mut admin, "m1", of_file).await.pop().unwrap();
    assert_eq!(facts(&last), record("ann", "OpenRead", "/photos/a", 0));

    // The record had the id of the request that made an S3 key. Somebody with a copy of the log and a lent key of the user
    // could repeat that request, and got the secret of a key that never expires.
    let new_key = |mutation| v1::CreateS3KeyRequest { mutation, ..Default::default() };
    let first = mutation();
    let made = user.create_s3_key(new_key(first.clone())).await.unwrap().into_inner();
    let repeated = user.create_s3_key(new_key(first)).await.unwrap().into_inner();
    assert_eq!(repeated.secret_key, made.secret_key);
    let changes = read(&mut admin, "", v1::AuditFilter::default()).await;
    let logged = changes.into_iter().find(|entry| facts(entry).1 == "CreateS3Key").unwrap();
    let copied = v1::Mutation { request_id: logged.record.unwrap().request_id, ..Default::default() };
    assert_eq!(code(user.create_s3_key(new_key(Some(copied))).await), ErrorCode::InvalidArgument);

    let denied = user.read_audit(v1::ReadAuditRequest::default()).await;
    assert_eq!(code(denied), ErrorCode::PermissionDenied);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mass_delete_is_a_security_event() {
    let server = TestServer::start_with(|settings| settings.alarms = vec!["mass_delete=5".into()]).await;
    let mut admin = server.admin();
    let ann = server.principal("ann", v1::Role::User).await;
    let mut user = server.client_with(Some(&ann));
    bucket(&mut user, "photos").await;
    for number in 0..5 {
        let path = format!("/photos/{number}");
        let put = v1::PutInlineRequest { mutation: mutation(), path: path.clone(), ..Default::default() };
        user.put_inline(put).await.unwrap();
        let delete = v1::DeleteRequest { mutation: mutation(), file: by_path(&path), ..Default::default() };
        user.delete(delete).await.unwrap();
    }
    let found = eventually("the event", || {
        let mut admin = admin.clone();
        async move {
            let events = v1::AuditFilter { events: true, ..Default::default() };
            read(&mut admin, "m1", events).await.pop()
        }
    })
    .await;
    let record = found.record.unwrap();
    assert_eq!((found.user.as_str(), record.event.as_str()), ("ann", "mass_delete"));
    // Everything so far fits together.
    for changes in [true, false] {
        let request = v1::VerifyAuditRequest { member: "m1".into(), changes, ..Default::default() };
        let checked = admin.verify_audit(request).await.unwrap().into_inner();
        assert!(checked.faults.is_empty() && checked.records > 0, "{checked:?}");
    }
    server.stop().await;
}

/// The security events so far.
async fn events(admin: &Client) -> Vec<v1::AuditEntry> {
    read(&mut admin.clone(), "m1", v1::AuditFilter { events: true, ..Default::default() }).await
}

/// Waits for a security event. It must be the only one, have this name, and be about ann.
async fn the_event_of_ann(admin: &Client, name: &str) -> v1::AuditEntry {
    let mut found =
        eventually(name, || async { Some(events(admin).await).filter(|all| !all.is_empty()) }).await;
    assert_eq!(found.len(), 1, "{found:?}");
    let entry = found.remove(0);
    assert_eq!((entry.user.as_str(), entry.record.as_ref().unwrap().event.as_str()), ("ann", name));
    entry
}

pub(crate) async fn put_empty(client: &mut Client, path: &str) {
    let put = v1::PutInlineRequest { mutation: mutation(), path: path.into(), ..Default::default() };
    client.put_inline(put).await.unwrap();
}

/// Bob puts as many files as ann, but his names are new.
#[tokio::test(flavor = "multi_thread")]
async fn a_mass_overwrite_is_a_security_event() {
    let server = TestServer::start_with(|settings| settings.alarms = vec!["mass_overwrite=5".into()]).await;
    let mut bob = server.client_with(Some(&server.principal("bob", v1::Role::User).await));
    let mut ann = server.client_with(Some(&server.principal("ann", v1::Role::User).await));
    bucket(&mut bob, "notes").await;
    bucket(&mut ann, "photos").await;
    for number in 0..10 {
        put_empty(&mut bob, &format!("/notes/{number}")).await;
        put_empty(&mut ann, "/photos/a").await;
    }
    the_event_of_ann(&server.admin(), "mass_overwrite").await;
    server.stop().await;
}

/// A clock that the test can put forward.
pub(crate) struct Skipping {
    pub machine: SystemClock,
    pub skipped_ms: AtomicU64,
}

impl Clock for Skipping {
    fn monotonic_millis(&self) -> MonotonicMillis {
        self.machine.monotonic_millis() + self.skipped_ms.load(Ordering::SeqCst)
    }

    fn unix_millis(&self) -> u64 {
        self.machine.unix_millis()
    }
}

/// A server that has just started does not know yet what is usual for a user.
#[tokio::test(flavor = "multi_thread")]
async fn unusual_reads_are_a_security_event() {
    let clock = Arc::new(Skipping { machine: SystemClock::new(), skipped_ms: AtomicU64::new(0) });
    let doors = Doors { clock: clock.clone(), ..Doors::default() };
    let server =
        TestServer::start_with_doors(|settings| settings.alarms = vec!["unusual_reads=5".into()], doors)
            .await;
    let admin = server.admin();
    let mut ann = server.client_with(Some(&server.principal("ann", v1::Role::User).await));
    bucket(&mut ann, "photos").await;
    put_empty(&mut ann, "/photos/a").await;
    let open = || v1::OpenReadRequest { file: by_path("/photos/a"), ..Default::default() };
    for _ in 0..5 {
        ann.open_read(open()).await.unwrap();
    }
    assert!(events(&admin).await.is_empty());
    clock.skipped_ms.store(20 * 60_000, Ordering::SeqCst);
    for _ in 0..10 {
        ann.open_read(open()).await.unwrap();
    }
    the_event_of_ann(&admin, "unusual_reads").await;
    server.stop().await;
}

/// A client whose connection reaches the server from this address of the machine.
async fn client_from(server: &TestServer, address: &str, key: &str) -> Client {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(format!("{address}:0").parse().unwrap()).unwrap();
    let target: std::net::SocketAddr = server.address.parse().unwrap();
    let relay = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let relay_address = relay.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        let (mut near, _) = relay.accept().await.unwrap();
        let mut far = socket.connect(target).await.unwrap();
        // Either side may break off when the test ends.
        let _ = tokio::io::copy_bidirectional(&mut near, &mut far).await;
    });
    let channel = Dialer::new(server.anonymous()).channel(&relay_address, Expect::any(Role::MetadataServer));
    MetadataClient::with_interceptor(channel.unwrap(), Bearer(Some(key.to_owned())))
}

/// The first use of a key is no event, and neither is one from another machine of the same network.
#[tokio::test(flavor = "multi_thread")]
async fn a_key_from_a_new_network_is_a_security_event() {
    let server = TestServer::start().await;
    let admin = server.admin();
    let key = server.principal("ann", v1::Role::User).await;
    bucket(&mut server.client_with(Some(&key)), "first").await;
    // The next tick notes the network in the state. Nearly all entries of an idle cluster are ticks.
    let position = || async {
        admin.clone().cluster_status(v1::ClusterStatusRequest {}).await.unwrap().into_inner().position
    };
    let used = position().await;
    eventually("some ticks", || async { (position().await >= used + 20).then_some(()) }).await;

    bucket(&mut client_from(&server, "127.0.0.9", &key).await, "second").await;
    bucket(&mut client_from(&server, "127.0.1.9", &key).await, "third").await;
    let event = the_event_of_ann(&admin, "key_from_new_network").await;
    assert_eq!(facts(&event).4, "127.0.1.9");
    server.stop().await;
}

/// Calls that only members may make left no trace, no matter who made them.
#[tokio::test(flavor = "multi_thread")]
async fn a_stranger_who_calls_like_a_member_is_noticed() {
    let server = TestServer::start_with(|settings| settings.alarms = vec!["refused_logins=3".into()]).await;
    let mut stranger = RaftClient::new(server.channel(server.anonymous()));
    for _ in 0..3 {
        assert_eq!(code(stranger.hello(v1::HelloRequest::default()).await), ErrorCode::Unauthenticated);
    }
    let admin = server.admin();
    let found = eventually("the event", || {
        let mut admin = admin.clone();
        async move {
            let events = v1::AuditFilter { events: true, ..Default::default() };
            read(&mut admin, "m1", events).await.pop()
        }
    })
    .await;
    assert_eq!(found.record.unwrap().event, "refused_logins");
    server.stop().await;
}

/// A removed chunk server asks each second whether it may come back. That is not somebody who guesses passwords.
#[tokio::test(flavor = "multi_thread")]
async fn a_chunk_server_that_is_not_let_in_is_no_security_event() {
    let server = TestServer::start_with(|settings| settings.alarms = vec!["refused_logins=3".into()]).await;
    let mut removed = server.as_server(Role::ChunkServer, "n9");
    for _ in 0..5 {
        let request = v1::RegisterNodeRequest { node_id: "n9".into(), ..Default::default() };
        assert!(removed.register_node(request).await.is_err());
    }
    let mut admin = server.admin();
    let events = || v1::AuditFilter { events: true, ..Default::default() };
    // When this look is recorded, so is everything before it.
    read(&mut admin, "m1", events()).await;
    assert!(read(&mut admin, "m1", events()).await.is_empty());
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_of_every_member_is_read_through_any_of_them() {
    let cluster = TestCluster::start(3).await;
    for server in &cluster.servers {
        let mut admin = server.admin();
        for member in ["m1", "m2", "m3"] {
            read(&mut admin, member, v1::AuditFilter::default()).await;
            for changes in [true, false] {
                let request = v1::VerifyAuditRequest { member: member.into(), changes, ..Default::default() };
                let checked = admin.verify_audit(request).await.unwrap().into_inner();
                assert!(checked.faults.is_empty(), "{member}: {checked:?}");
            }
        }
        let request = v1::ReadAuditRequest { member: "m9".into(), ..Default::default() };
        assert_eq!(code(admin.read_audit(request).await), ErrorCode::NodeNotFound);
    }
    for server in cluster.servers {
        server.stop().await;
    }
}

/// Always the same minute.
struct OneMinute(SystemClock);

impl Clock for OneMinute {
    fn monotonic_millis(&self) -> MonotonicMillis {
        self.0.monotonic_millis()
    }

    fn unix_millis(&self) -> u64 {
        1_800_000_000_000
    }
}

/// Each of their calls would otherwise push out older records.
#[tokio::test(flavor = "multi_thread")]
async fn strangers_leave_one_record_and_not_one_for_each_call() {
    // They are counted by minute.
    let doors = Doors { clock: Arc::new(OneMinute(SystemClock::new())), ..Doors::default() };
    let server = TestServer::start_with_doors(|_| {}, doors).await;
    for _ in 0..7 {
        assert_eq!(server.rest("GET", "/buckets", None, "").await.status, 401);
    }
    let dir = server.stop_for_now().await;
    let log = std::fs::read_dir(dir.path().join("data/audit")).unwrap().next().unwrap().unwrap().path();
    let bytes = std::fs::read(log).unwrap();
    // One record for all of them.
    let name = b"Call";
    assert_eq!(bytes.windows(name.len()).filter(|part| part == name).count(), 1);
}

/// Each start ended with an error when a file of the log could not be read, and no command helped.
#[tokio::test(flavor = "multi_thread")]
async fn a_server_starts_without_a_file_of_its_log() {
    let mut cluster = TestCluster::start(1).await;
    read(&mut cluster.servers[0].admin(), "m1", v1::AuditFilter::default()).await;
    let disk = cluster.servers.pop().unwrap().stop_for_now().await;
    for file in std::fs::read_dir(disk.path().join("data/audit")).unwrap() {
        let path = file.unwrap().path();
        // A folder can be opened, and reading it is an error.
        std::fs::remove_file(&path).unwrap();
        std::fs::create_dir(path).unwrap();
    }
    let server = cluster.start_again("m1", disk).await;
    server.health.until_ready().await;
    let fault = eventually("a check names the gap", || {
        let mut admin = server.admin();
        async move {
            let request = v1::VerifyAuditRequest { member: "m1".into(), ..Default::default() };
            let checked = admin.verify_audit(request).await.ok()?.into_inner();
            checked.faults.first().cloned()
        }
    })
    .await;
    assert_eq!((fault.kind(), fault.first), (v1::audit_fault::Kind::Missing, 1));
    server.stop().await;
}

/// Requests that cannot be read, failed handshakes and all that chunk servers refused were in no record. So somebody could
/// probe a cluster unseen.
#[tokio::test(flavor = "multi_thread")]
async fn refusals_that_no_operation_sees_are_recorded_and_are_no_security_event() {
    let clock = Arc::new(NextMinute { machine: SystemClock::new(), minutes: AtomicU64::new(0) });
    let doors = Doors { clock: clock.clone(), ..Doors::default() };
    let server =
        TestServer::start_with_doors(|settings| settings.alarms = vec!["refused_logins=1".into()], doors)
            .await;
    let ann = server.principal("ann", v1::Role::User).await;
    assert_eq!(server.rest("POST", "/buckets", Some(&ann), "{").await.status, 400);
    assert_eq!(server.rest("GET", "/s/secret", Some(&ann), "").await.status, 404);
    assert_eq!(server.rest("POST", "/login", None, "{").await.status, 400);
    let mut plaintext = TcpStream::connect(server.address.as_str()).await.unwrap();
    plaintext.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();

    let (mut node, register) = (server.as_server(Role::ChunkServer, "n1"), registration("n1", "a"));
    let error = ErrorCode::GrantRefused as u32;
    let beat = v1::HeartbeatRequest {
        node_id: "n1".into(),
        incarnation: register.incarnation.clone(),
        refusals: vec![v1::CountedRefusal {
            address: vec![10, 0, 0, 7].into(),
            error,
            connection: false,
            count: 5,
        }],
        ..Default::default()
    };
    node.register_node(register).await.unwrap();
    assert!(!node.heartbeat(beat).await.unwrap().into_inner().register_again);

    let entries = eventually("all five records", || {
        clock.minutes.fetch_add(1, Ordering::SeqCst);
        let mut admin = server.admin();
        async move {
            let refused = v1::AuditFilter { refused: true, ..Default::default() };
            Some(read(&mut admin, "m1", refused).await).filter(|all| all.len() >= 5)
        }
    })
    .await;
    let shown = |entry: &v1::AuditEntry| {
        let (user, operation, _, error, address) = facts(entry);
        let record = entry.record.clone().unwrap();
        let (id, count, error) =
            (record.request_id_text(), record.count, ErrorCode::from_number(error).unwrap());
        format!("{user}|{operation}|{}|{error}|{address}|{id}|{count}", record.asked.unwrap().details)
    };
    let mut found: Vec<String> = entries.iter().map(shown).collect();
    found.sort();
    let expected = [
        r#"ann|Call|request="/buckets"|invalid_argument|127.0.0.1|test-1|0"#,
        r#"ann|Call|request="/s"|not_found|127.0.0.1|test-1|0"#,
        "|Connect||invalid_argument|127.0.0.1||1",
        r#"|Request|at="n1"|grant_refused|10.0.0.7||5"#,
        "|Request||invalid_argument|127.0.0.1||1",
    ];
    assert_eq!(found, expected);
    assert!(events(&server.admin()).await.is_empty());
    server.stop().await;
}

/// A wall clock that the test can put forward by minutes.
struct NextMinute {
    machine: SystemClock,
    minutes: AtomicU64,
}

impl Clock for NextMinute {
    fn monotonic_millis(&self) -> MonotonicMillis {
        self.machine.monotonic_millis()
    }

    fn unix_millis(&self) -> u64 {
        self.machine.unix_millis() + self.minutes.load(Ordering::SeqCst) * 60_000
    }
}
