//! Handshakes with certificates of an issuing CA, and with a root of which only the key is known.

use dfs_types::{Clock as _, ClusterId};
use transport::ca::pinned_root;
use transport::{Authority, ChainSummary, Dialer, IssuingCa, ListenLimits, Role, ServerKey, Tls};

use crate::bench::{self, ask, clock, identity, metadata, wait};

const CLUSTER: ClusterId = ClusterId([1; 16]);
const DAY_MS: u64 = 86_400_000;

/// A metadata server under an issuing CA of its own.
fn server(root: &Authority, name: &str) -> (Tls, ChainSummary) {
    let (issuer, _) = IssuingCa::create(root, &clock()).unwrap();
    let key = ServerKey::generate().unwrap();
    let chain = issuer
        .sign(&identity(1, Role::MetadataServer, name), &[], &key.public(), clock().unix_millis())
        .unwrap();
    let tls = Tls::server(root.cert_pem().as_bytes(), chain.as_bytes(), key.pem().as_bytes()).unwrap();
    assert_eq!(tls.certificate().unwrap().fingerprint, key.public().fingerprint());
    (tls, ChainSummary::read(&chain).unwrap())
}

#[tokio::test]
async fn a_revoked_issuer_takes_its_certificates_with_it() {
    let root = Authority::create(CLUSTER, &clock()).unwrap();
    let [(m1, of_m1), (stolen, of_stolen), (m3, _)] = ["m1", "m2", "m3"].map(|name| server(&root, name));
    let serving = bench::who_am_i(m1.clone(), ListenLimits::default()).await;
    let open = Dialer::new(stolen.clone()).channel(&serving.address.to_string(), metadata("m1")).unwrap();
    assert!(bench::ask_on(open.clone()).await.unwrap().ends_with("/m2"));
    m1.revoke([of_stolen.issuer.unwrap()].into());
    wait(async { while bench::ask_on(open.clone()).await.is_ok() {} }).await;
    assert!(ask(serving.address, &stolen, metadata("m1")).await.is_err());
    assert!(ask(serving.address, &m3, metadata("m1")).await.is_ok());
    m3.revoke([of_m1.issuer.unwrap()].into());
    assert!(ask(serving.address, &m3, metadata("m1")).await.unwrap_err().contains("Revoked"));
    serving.stop().await;
}

#[tokio::test]
async fn a_pinned_key_admits_only_the_servers_of_that_root() {
    let [root, impostor] = [(); 2].map(|()| Authority::create(CLUSTER, &clock()).unwrap());
    let pinned = pinned_root(CLUSTER, &ChainSummary::read(root.cert_pem()).unwrap().key).unwrap();
    let joiner = Tls::client(pinned.as_bytes(), None).unwrap();
    for (signer, is_accepted) in [(&root, true), (&impostor, false)] {
        let serving = bench::who_am_i(server(signer, "m1").0, ListenLimits::default()).await;
        assert_eq!(ask(serving.address, &joiner, metadata("m1")).await.is_ok(), is_accepted);
        serving.stop().await;
    }
}

#[test]
fn a_certificate_lasts_a_year_and_is_due_after_a_month() {
    let (_, chain) = server(&Authority::create(CLUSTER, &clock()).unwrap(), "m1");
    let signed = chain.begins_unix_ms + DAY_MS;
    assert_eq!(chain.expires_unix_ms, signed + 365 * DAY_MS);
    let moments = [signed - 2 * DAY_MS, signed, signed + 29 * DAY_MS, signed + 30 * DAY_MS];
    assert_eq!(moments.map(|now| chain.is_due(now)), [true, false, false, true]);
}
