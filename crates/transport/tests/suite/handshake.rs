//! Real handshakes over loopback: who may connect, who is refused, and that the server goes on after each.

use dfs_types::{Clock as _, ClusterId};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use transport::{ChannelPool, Dialer, Expect, ListenLimits, Role, TlsListener, TransportError};

use crate::bench::{self, Cluster, DEADLINE, ask, metadata, node, wait};

/// Dials `server` as `client` and tells whether the handshake and one exchange went through.
/// In TLS 1.3 the client side finishes before the server has looked at its certificate, so only the
/// exchange shows a refusal by the server.
async fn check(server: &transport::Tls, client: &transport::Tls, expect: Expect) -> Result<String, String> {
    let serving = bench::who_am_i(server.clone(), ListenLimits::default()).await;
    let answer = ask(serving.address, client, expect).await;
    let still =
        ask(serving.address, &serving.good_client, Expect::any(server.identity().unwrap().role)).await;
    assert_eq!(still.as_deref(), Ok("nobody"), "the server must live on");
    serving.stop().await;
    answer
}

#[tokio::test]
async fn the_server_meant_is_accepted_and_learns_who_calls() {
    let cluster = Cluster::new(1);
    let server = cluster.server(Role::ChunkServer, "n1");
    for expect in [Expect::any(Role::ChunkServer), node("n1")] {
        let caller = cluster.server(Role::MetadataServer, "m1");
        assert_eq!(
            check(&server, &caller, expect.clone()).await.as_deref(),
            Ok("dfs://01010101-0101-0101-0101-010101010101/metadata-server/m1")
        );
        assert_eq!(check(&server, &cluster.client(), expect).await.as_deref(), Ok("nobody"));
    }
}

#[tokio::test]
async fn a_caller_without_credentials_learns_which_server_answers() {
    let cluster = Cluster::new(1);
    let server = cluster.server(Role::ChunkServer, "n1");
    let serving = bench::who_am_i(server.clone(), ListenLimits::default()).await;
    let (dialer, address) = (Dialer::new(cluster.client()), serving.address.to_string());
    assert_eq!(dialer.identity_at(&address, Role::ChunkServer).await.unwrap(), server.identity().unwrap());
    assert!(dialer.identity_at(&address, Role::MetadataServer).await.is_err());
    serving.stop().await;
}

/// A replaced metadata pod was unready until DNS caches had forgotten its old address.
#[tokio::test]
async fn a_server_is_found_where_it_has_called_from() {
    let cluster = Cluster::new(1);
    let server = cluster.server(Role::MetadataServer, "m2");
    // The name leads to a socket that never answers.
    let (old, listener) = loop {
        let old = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let moved = format!("127.0.0.2:{}", old.local_addr().unwrap().port());
        if let Ok(listener) = TlsListener::bind(&moved, server.clone(), ListenLimits::default()).await {
            break (old, listener);
        }
    };
    let serving = bench::start_on(listener, cluster.client(), axum::Router::new(), Default::default());
    let name = format!("localhost:{}", serving.address.port());
    let dialer = Dialer::new(cluster.server(Role::MetadataServer, "m1")).with_deadline(DEADLINE);
    let peer = transport::PeerAddress(serving.address.ip());
    dialer.note_caller(&name, peer);
    assert!(dialer.open(&name, &metadata("m2"), &[b"h2"]).await.is_ok());
    drop(old);
    dialer.note_caller(&name, peer);
    assert!(dialer.open(&name, &metadata("m3"), &[b"h2"]).await.is_err(), "the certificate decides");
    serving.stop().await;
}

#[tokio::test]
async fn another_role_or_id_than_meant_is_refused_by_the_dialler() {
    let cluster = Cluster::new(1);
    let server = cluster.server(Role::ChunkServer, "n1");
    for expect in [Expect::any(Role::MetadataServer), metadata("n1"), node("n2")] {
        let error = check(&server, &cluster.client(), expect.clone()).await.unwrap_err();
        assert!(error.contains("NotValidForName"), "{expect:?}: {error}");
    }
}

#[tokio::test]
async fn a_foreign_authority_is_refused_by_both_sides() {
    // Both clusters have the same id but different keys. The id alone proves nothing.
    let (ours, theirs) = (Cluster::new(1), Cluster::new(1));
    let server = ours.server(Role::ChunkServer, "n1");
    let error = check(&server, &theirs.client(), node("n1")).await.unwrap_err();
    assert!(error.contains("UnknownIssuer") || error.contains("BadSignature"), "{error}");
    // A caller that trusts our authority but shows a certificate of another.
    let impostor = ours.trusting_but_shown_by(&theirs, Role::MetadataServer, "m1");
    assert!(check(&server, &impostor, node("n1")).await.is_err());
}

#[tokio::test]
async fn another_cluster_of_the_same_authority_is_refused_by_both_sides() {
    let (one, two) = Cluster::two_of_one_authority();
    let server = one.server(Role::ChunkServer, "n1");
    let caller = two.server(Role::MetadataServer, "m1");
    assert!(check(&server, &caller, node("n1")).await.is_err());
    // Trusting both authorities, a client of the other cluster is not served by this one.
    let stranger = transport::Tls::client(one.ca_pem().as_bytes(), Some(two.id)).unwrap();
    let error = check(&server, &stranger, node("n1")).await.unwrap_err();
    assert!(error.contains("NotValidForName"), "{error}");
    let nobodys = transport::Tls::client(one.ca_pem().as_bytes(), Some(ClusterId([9; 16])));
    assert!(nobodys.is_err());
}

#[tokio::test]
async fn plaintext_silence_and_old_tls_leave_the_server_alive() {
    let cluster = Cluster::new(1);
    // Callers that answer need less than this, also on a busy machine.
    let limits = ListenLimits { handshake: std::time::Duration::from_secs(3), ..Default::default() };
    let serving = bench::who_am_i(cluster.server(Role::ChunkServer, "n1"), limits).await;

    let mut plain = TcpStream::connect(serving.address).await.unwrap();
    plain.write_all(b"GET /health HTTP/1.1\r\nhost: x\r\n\r\n").await.unwrap();
    let mut answer = Vec::new();
    let _ = wait(plain.read_to_end(&mut answer)).await;
    assert!(answer.starts_with(b"HTTP/1.1 400 ") && answer.ends_with(b"instead of http://\n"), "{answer:?}");

    // A caller that sends nothing is disconnected at the handshake deadline.
    let mut silent = TcpStream::connect(serving.address).await.unwrap();
    let _ = wait(silent.read_to_end(&mut answer)).await;

    // A ClientHello that offers TLS 1.2 only, complete and well formed.
    let mut old = TcpStream::connect(serving.address).await.unwrap();
    old.write_all(&bench::client_hello_tls12()).await.unwrap();
    answer.clear();
    let _ = wait(old.read_to_end(&mut answer)).await;
    assert_eq!(answer.first(), Some(&21), "a TLS alert: {answer:?}");

    // Callers that leave after a whole ClientHello, or after a part of one.
    for length in [5, 40, usize::MAX] {
        let hello = bench::client_hello_tls12();
        let mut gone = TcpStream::connect(serving.address).await.unwrap();
        gone.write_all(&hello[..hello.len().min(length)]).await.unwrap();
        drop(gone);
    }
    let answer = ask(serving.address, &serving.good_client, node("n1")).await;
    assert_eq!(answer.as_deref(), Ok("nobody"));
    serving.stop().await;
}

/// wget, Python's urllib and http.client, Node's https, Java's HttpsURLConnection and most proxies name no protocol in
/// their handshake. Once all of them were refused: the connection closed without an answer. No ALPN means HTTP/1.1.
#[tokio::test]
async fn a_client_without_alpn_speaks_http1() {
    let cluster = Cluster::new(1);
    let serving = bench::who_am_i(cluster.server(Role::ChunkServer, "n1"), ListenLimits::default()).await;
    let dialer = transport::Dialer::new(cluster.client());
    let ask = async |alpn: &[&[u8]], request: &[u8]| {
        let mut stream = dialer.open(&serving.address.to_string(), &node("n1"), alpn).await?;
        let _ = stream.write_all(request).await;
        let mut answer = Vec::new();
        let _ = wait(stream.read_to_end(&mut answer)).await;
        Ok::<_, TransportError>(String::from_utf8_lossy(&answer).into_owned())
    };
    let request = b"GET /who HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n";
    for alpn in [&[][..], &[&b"http/1.1"[..]]] {
        let answer = ask(alpn, request).await.unwrap();
        assert!(answer.starts_with("HTTP/1.1 200") && answer.ends_with("nobody"), "{alpn:?}: {answer:?}");
    }
    // HTTP/1.0, which nginx uses by default for the servers behind it.
    let answer = ask(&[], b"GET /who HTTP/1.0\r\n\r\n").await.unwrap();
    assert!(answer.starts_with("HTTP/1.0 200") && answer.ends_with("nobody"), "{answer:?}");
    // HTTP/2 is used only if both sides agreed on it in the handshake. A request that looks like the
    // beginning of HTTP/2 does not make the server change to it.
    let answer = ask(&[], b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.unwrap();
    assert!(answer.is_empty() || answer.starts_with("HTTP/1.1 4"), "{answer:?}");
    // A caller that names only protocols that the server does not know wants another service (RFC 7301).
    let refused = ask(&[b"smtp", b"h3"], request).await.unwrap_err();
    assert!(refused.to_string().contains("NoApplicationProtocol"), "{refused}");
    serving.stop().await;
}

#[tokio::test]
async fn certificates_are_replaced_while_serving() {
    let cluster = Cluster::new(1);
    let server = cluster.server(Role::ChunkServer, "n1");
    let other = cluster.pems(Role::ChunkServer, "n2");
    let ca = cluster.ca_pem();
    let refused = server.replace(ca.as_bytes(), other.cert_pem.as_bytes(), other.key_pem.as_bytes());
    assert!(refused.unwrap_err().to_string().contains("another server"));
    let new = cluster.pems(Role::ChunkServer, "n1");
    server.replace(ca.as_bytes(), new.cert_pem.as_bytes(), new.key_pem.as_bytes()).unwrap();
    assert_eq!(check(&server, &cluster.client(), node("n1")).await.as_deref(), Ok("nobody"));
}

/// Certificates are valid for years, and there was no way to stop one that was stolen.
#[tokio::test]
async fn a_revoked_certificate_counts_no_more_on_either_side() {
    let cluster = Cluster::new(1);
    let server = cluster.server(Role::ChunkServer, "n1");
    let [stolen, renewed] = [(); 2].map(|()| cluster.server(Role::MetadataServer, "m1"));
    let serving = bench::who_am_i(server.clone(), ListenLimits::default()).await;
    let address = serving.address.to_string();
    let fingerprint = |tls: &transport::Tls| tls.certificate().unwrap().fingerprint;

    let open = Dialer::new(stolen.clone()).channel(&address, node("n1")).unwrap();
    assert!(bench::ask_on(open.clone()).await.unwrap().ends_with("/m1"));
    server.revoke([fingerprint(&stolen)].into());
    // The open connection ends, and there is no new one.
    wait(async { while bench::ask_on(open.clone()).await.is_ok() {} }).await;
    assert!(ask(serving.address, &stolen, node("n1")).await.is_err());
    assert!(ask(serving.address, &renewed, node("n1")).await.unwrap().ends_with("/m1"));
    let refusal = async |tls: &transport::Tls| Dialer::new(tls.clone()).refusal(&address, &node("n1")).await;
    assert_eq!(refusal(&stolen).await.as_deref(), Some("CertificateRevoked"));
    assert_eq!(refusal(&renewed).await, None);

    // The same for a server that is called, although a connection to it is open.
    let pool = ChannelPool::new(Dialer::new(renewed.clone()));
    let call = async || bench::ask_on(pool.get(&address, &node("n1")).unwrap()).await;
    assert!(call().await.is_ok());
    renewed.revoke([fingerprint(&server)].into());
    let refused = call().await.unwrap_err();
    assert!(refused.contains("Revoked"), "{refused}");
    renewed.revoke(Default::default());
    server.revoke(Default::default());
    assert!(call().await.is_ok() && ask(serving.address, &stolen, node("n1")).await.is_ok());
    serving.stop().await;
}

#[test]
fn a_certificate_is_known_by_its_key() {
    let cluster = Cluster::new(1);
    let pems = cluster.pems(Role::ChunkServer, "n1");
    let (identity, certificate) = transport::Certificate::read(pems.cert_pem.as_bytes()).unwrap();
    assert_eq!(identity, bench::identity(1, Role::ChunkServer, "n1"));
    let years = certificate.expires_unix_ms.saturating_sub(bench::clock().unix_millis()) / (365 * 86_400_000);
    assert_eq!(years, 4, "{certificate:?}");
    assert!(transport::Certificate::read(cluster.ca_pem().as_bytes()).is_err());
    assert!(transport::Certificate::read(b"nonsense").is_err());
}

#[test]
fn unfit_material_is_refused_at_the_start() {
    let (cluster, foreign) = (Cluster::new(1), Cluster::new(2));
    let (one, two) = (cluster.pems(Role::ChunkServer, "n1"), cluster.pems(Role::ChunkServer, "n2"));
    let ca = cluster.ca_pem();
    let check = |ca: &str, cert: &str, key: &str| {
        transport::Tls::server(ca.as_bytes(), cert.as_bytes(), key.as_bytes()).map(|_| ()).unwrap_err()
    };
    for error in [
        check(&ca, &one.cert_pem, &two.key_pem),
        check(&foreign.ca_pem(), &one.cert_pem, &one.key_pem),
        check("", &one.cert_pem, &one.key_pem),
        check(&ca, "nonsense", &one.key_pem),
        check(&ca, &one.cert_pem, ""),
        check(&ca, &ca, &one.key_pem),
    ] {
        assert!(matches!(error, TransportError::Credentials(_)), "{error}");
    }
}

/// A clock that is six years behind.
struct Behind;

impl dfs_types::Clock for Behind {
    fn monotonic_millis(&self) -> dfs_types::MonotonicMillis {
        0
    }

    fn unix_millis(&self) -> u64 {
        bench::clock().unix_millis() - 6 * 365 * 86_400_000
    }
}

/// A server checks its own certificate at its start as it checks those of others.
#[test]
fn an_expired_certificate_is_refused() {
    let authority = transport::Authority::create(ClusterId([1; 16]), &Behind).unwrap();
    let server = |clock: &dyn dfs_types::Clock| {
        let issued = authority.issue(&bench::identity(1, Role::MetadataServer, "m1"), &[], clock).unwrap();
        let ca = authority.cert_pem().as_bytes();
        transport::Tls::server(ca, issued.cert_pem.as_bytes(), issued.key_pem.as_bytes())
    };
    assert!(server(&bench::clock()).is_ok());
    let refused = server(&Behind).unwrap_err().to_string();
    assert!(refused.to_lowercase().contains("expired"), "{refused}");
}

#[test]
fn a_server_knows_when_its_certificate_and_its_issuer_expire() {
    let ours = transport::Authority::create(ClusterId([1; 16]), &Behind).unwrap();
    let unrelated = transport::Authority::create(ClusterId([2; 16]), &bench::clock()).unwrap();
    let issued = ours.issue(&bench::identity(1, Role::MetadataServer, "m1"), &[], &bench::clock()).unwrap();
    let trusted = format!("{}{}", unrelated.cert_pem(), ours.cert_pem());
    let tls =
        transport::Tls::server(trusted.as_bytes(), issued.cert_pem.as_bytes(), issued.key_pem.as_bytes());
    let now = bench::clock().unix_millis();
    let days_left = |(name, expiry): (&'static str, u64)| (name, (expiry - now).div_ceil(86_400_000));
    let found: Vec<_> = tls.unwrap().expiries().into_iter().map(days_left).collect();
    assert_eq!(found, [("server", 5 * 365), ("ca", 4 * 365)]);
}

#[test]
fn an_authority_reads_back_what_it_wrote() {
    let cluster = Cluster::new(7);
    let again = transport::Authority::load(&cluster.ca_pem(), &cluster.ca_key()).unwrap();
    assert_eq!(again.cluster(), ClusterId([7; 16]));
    let issued = again
        .issue(&bench::identity(7, Role::ChunkServer, "n1"), &["host.example".into()], &bench::clock())
        .unwrap();
    transport::Tls::server(
        cluster.ca_pem().as_bytes(),
        issued.cert_pem.as_bytes(),
        issued.key_pem.as_bytes(),
    )
    .unwrap();
    assert!(again.issue(&bench::identity(8, Role::ChunkServer, "n1"), &[], &bench::clock()).is_err());
    assert!(
        again.issue(&bench::identity(7, Role::ChunkServer, "n1"), &["ü".into()], &bench::clock()).is_err()
    );
}

#[tokio::test]
async fn only_a_server_may_listen_and_a_taken_port_says_so() {
    let cluster = Cluster::new(1);
    let limits = ListenLimits::default();
    assert!(TlsListener::bind("127.0.0.1:0", cluster.client(), limits).await.is_err());
    let server = cluster.server(Role::ChunkServer, "n1");
    let first = TlsListener::bind("127.0.0.1:0", server.clone(), limits).await.unwrap();
    let second = TlsListener::bind(&first.local_addr().to_string(), server, limits).await;
    assert!(matches!(second.map(|_| ()), Err(TransportError::Bind { .. })));
    tokio::time::timeout(DEADLINE, async { drop(first) }).await.unwrap();
}
