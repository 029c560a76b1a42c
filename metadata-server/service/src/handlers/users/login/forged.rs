//! Forged tokens: each is refused, and beside them the good one is taken. All are checked as a member checks them, with
//! nothing but a state. So the verdict is the same on every member, whatever its clock says.

use std::net::TcpListener;
use std::sync::{Arc, LazyLock};

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use chunk_format::keys::Masters;
use chunk_format::login::RefreshToken;
use dfs_proto::v1;
use dfs_types::limits::{ACCESS_TOKEN_MS, TOKEN_LEEWAY_MS};
use dfs_types::{ClusterId, CredentialId, ErrorCode, OsEntropy, PrincipalId, SigningKeyId};
use jsonwebtoken::{Algorithm, EncodingKey, Header, encode};
use metadata_core::kv::{MemoryKv, Space, WriteSet};
use metadata_core::rows::{self, Row, meta, signing_keys::SigningKeys};
use serde_json::{Value, json};

use super::signing_keys::{self, SigningKey, generate};
use super::tokens::{Shown, sign, verify};
use crate::keyring::Keyring;

const CLUSTER: ClusterId = ClusterId([0xc1; 16]);
const SHOWN: Shown = Shown { principal: PrincipalId([1; 16]), session: CredentialId([2; 16]) };
const NOW: v1::ClockRow = v1::ClockRow { cluster_ms: 50_000, epoch_floor: 0, unix_ms: 1_800_000_000_000 };

/// A state with one signing key, and the key itself. Making one takes a while.
struct World {
    kv: MemoryKv,
    key: SigningKey,
    row: v1::SigningKeyRow,
}

static WORLD: LazyLock<World> = LazyLock::new(|| {
    let masters = Masters::parse(&format!("1:{}\n", "3c".repeat(32))).unwrap();
    let keyring = Keyring::new(masters, Arc::new(OsEntropy));
    let id = SigningKeyId([0xab; 16]);
    let made = generate(&keyring, id).unwrap();
    let row = v1::SigningKeyRow {
        modulus: made.modulus,
        exponent: made.exponent,
        wrapped_secret: made.wrapped_secret,
        sealed_private_key: made.sealed_private_key,
        ..Default::default()
    };
    let key = signing_keys::open(&keyring, id, &row).unwrap();
    let mut world = World { kv: MemoryKv::new(), key, row };
    put::<SigningKeys>(&mut world.kv, &id, &world.row);
    put::<meta::Clock>(&mut world.kv, &meta::Field, &NOW);
    world
});

fn put<R: Row>(kv: &mut MemoryKv, key: &R::Key, value: &R::Value) {
    let mut writes = WriteSet::default();
    writes.put(Space::State, rows::key_bytes::<R>(key), rows::encode(value));
    kv.apply(writes);
}

fn good() -> String {
    sign(&WORLD.key, CLUSTER, SHOWN, &NOW).unwrap()
}

fn refused(token: &str) {
    match verify(&WORLD.kv, CLUSTER, token) {
        Err(error) => assert_eq!(error.code, ErrorCode::Unauthenticated, "{token}"),
        Ok(shown) => panic!("{token} was taken: {shown:?}"),
    }
}

/// The three parts of the good token.
fn parts() -> [String; 3] {
    let parts: Vec<String> = good().split('.').map(str::to_owned).collect();
    parts.try_into().unwrap()
}

fn part(value: &Value) -> String {
    URL_SAFE_NO_PAD.encode(value.to_string())
}

fn claims() -> Value {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(&parts()[1]).unwrap()).unwrap()
}

fn own_header() -> Header {
    Header { kid: Some(WORLD.key.id.to_string()), ..Header::new(Algorithm::RS256) }
}

#[test]
fn the_good_token_is_taken() {
    assert_eq!(verify(&WORLD.kv, CLUSTER, &good()).unwrap(), SHOWN);
    // As other programs would check it.
    assert_eq!(WORLD.row.modulus.len(), 256);
    let [header, body, signature] = parts();
    for changed in [
        format!("{header}.{body}"),
        format!("{header}.{body}."),
        format!("{header}.{body}.{signature}.{signature}"),
        format!("{header}.{body}.{}", signature.replace(&signature[..4], "AAAA")),
        format!("{header}.{}.{signature}", part(&json!({"sub": "x"}))),
        format!("{header} .{body}.{signature}"),
        "..".to_owned(),
        ".".repeat(1000),
        "a".repeat(100_000),
        String::new(),
    ] {
        refused(&changed);
    }
}

#[test]
fn no_other_algorithm_is_taken() {
    let [_, body, signature] = parts();
    for algorithm in
        ["none", "None", "nOnE", "NONE", "", "RS384", "RS512", "PS256", "HS256", "ES256", "EdDSA"]
    {
        let header = part(&json!({"typ": "JWT", "alg": algorithm, "kid": WORLD.key.id.to_string()}));
        for signature in ["", signature.as_str()] {
            refused(&format!("{header}.{body}.{signature}"));
        }
    }
}

/// DER: a tag, a length and the content.
fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = content.len();
    let mut out = vec![tag];
    match length {
        0..128 => out.push(length as u8),
        128..256 => out.extend([0x81, length as u8]),
        _ => out.extend([0x82, (length >> 8) as u8, length as u8]),
    }
    out.extend(content);
    out
}

/// The public key is known to everybody. Some libraries took it as the secret of HS256.
#[test]
fn the_public_key_is_no_secret() {
    let integer = |bytes: &[u8]| der(2, &[&[0][..], bytes].concat());
    let pkcs1 = der(0x30, &[integer(&WORLD.row.modulus), der(2, &WORLD.row.exponent)].concat());
    let algorithm = der(0x30, &[0x06, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 1, 5, 0]);
    let spki = der(0x30, &[algorithm, der(3, &[&[0][..], &pkcs1].concat())].concat());
    let pem = |der: &[u8], name: &str| {
        let text = STANDARD.encode(der);
        let lines: Vec<&str> =
            text.as_bytes().chunks(64).map(|line| std::str::from_utf8(line).unwrap()).collect();
        format!("-----BEGIN {name}-----\n{}\n-----END {name}-----", lines.join("\n"))
    };
    let text = pem(&spki, "PUBLIC KEY");
    let secrets = [
        spki.clone(),
        pkcs1.clone(),
        WORLD.row.modulus.to_vec(),
        text.clone().into_bytes(),
        format!("{text}\n").into_bytes(),
        format!(" {text}").into_bytes(),
        pem(&pkcs1, "RSA PUBLIC KEY").into_bytes(),
    ];
    for secret in secrets {
        let header = Header { alg: Algorithm::HS256, ..own_header() };
        refused(&encode(&header, &claims(), &EncodingKey::from_secret(&secret).unwrap()).unwrap());
    }
}

#[test]
fn a_header_cannot_choose_the_key() {
    let masters = Masters::parse(&format!("1:{}\n", "11".repeat(32))).unwrap();
    let attackers = Keyring::new(masters, Arc::new(OsEntropy));
    let made = generate(&attackers, WORLD.key.id).unwrap();
    let row = v1::SigningKeyRow {
        wrapped_secret: made.wrapped_secret,
        sealed_private_key: made.sealed_private_key,
        ..Default::default()
    };
    let forged = signing_keys::open(&attackers, WORLD.key.id, &row).unwrap();
    refused(&sign(&forged, CLUSTER, SHOWN, &NOW).unwrap());

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let url = format!("http://{}/keys", listener.local_addr().unwrap());
    let id = WORLD.key.id.to_string();
    let jwk = json!({"kty": "RSA", "n": URL_SAFE_NO_PAD.encode(&made.modulus), "e": "AQAB", "kid": id});
    let mut headers = vec![
        json!({"jku": url}),
        json!({"x5u": url}),
        json!({"jwk": jwk}),
        json!({"x5c": [STANDARD.encode(&made.modulus)]}),
        json!({"crit": ["b64"], "b64": true}),
        json!({"url": url}),
        json!({"made_up": 1}),
        json!({"typ": "JOSE"}),
    ];
    for kid in
        ["../../etc/passwd", "/dev/null", "a\0b", "' OR 1=1 --", "", &id.to_uppercase(), &format!("{{{id}}}")]
    {
        headers.push(json!({"kid": kid}));
    }
    headers.push(json!({"kid": SigningKeyId([8; 16]).to_string()}));
    for extra in headers {
        let mut header = json!({"typ": "JWT", "alg": "RS256", "kid": id});
        header.as_object_mut().unwrap().extend(extra.as_object().unwrap().clone());
        // Signed by the attacker, and by the cluster itself: the header alone is a reason to refuse.
        for key in [&forged.private, &WORLD.key.private] {
            let header: Header = serde_json::from_value(header.clone()).unwrap();
            refused(&encode(&header, &claims(), key).unwrap());
        }
    }
    assert!(listener.accept().is_err(), "a server went to look for a key");
}

#[test]
fn claims_must_be_those_of_this_cluster() {
    let signed = |name: &str, value: Value| {
        let mut claims = claims();
        claims[name] = value;
        encode(&own_header(), &claims, &WORLD.key.private).unwrap()
    };
    assert!(verify(&WORLD.kv, CLUSTER, &signed("aud", json!("distribute"))).is_ok());
    for (name, value) in [
        ("iss", json!(ClusterId([0xc2; 16]).to_string())),
        ("iss", json!("")),
        ("iss", Value::Null),
        ("aud", json!("another")),
        ("aud", json!([])),
        ("aud", Value::Null),
        ("sub", json!("ann")),
        ("sid", json!("")),
        ("exp", json!("9999999999")),
        ("exp", Value::Null),
        ("exp", json!(-1)),
        ("admin", json!(true)),
    ] {
        refused(&signed(name, value));
    }
    refused(&sign(&WORLD.key, ClusterId([0xc2; 16]), SHOWN, &NOW).unwrap());
    // A refresh token is not an access token, and the other way round.
    let refresh = RefreshToken { principal: SHOWN.principal, session: SHOWN.session, generation: 0 };
    let refresh = refresh.to_text(&WORLD.key.secret, &CLUSTER);
    refused(&refresh);
    assert_eq!(RefreshToken::verify(&good(), &WORLD.key.secret, &CLUSTER), None);
}

#[test]
fn the_time_of_the_state_decides() {
    let issued = |unix_ms: u64| sign(&WORLD.key, CLUSTER, SHOWN, &v1::ClockRow { unix_ms, ..NOW }).unwrap();
    let taken = |token: &str| verify(&WORLD.kv, CLUSTER, token).is_ok();
    assert!(taken(&issued(NOW.unix_ms - ACCESS_TOKEN_MS - TOKEN_LEEWAY_MS)));
    assert!(taken(&issued(NOW.unix_ms + TOKEN_LEEWAY_MS)));
    refused(&issued(NOW.unix_ms - ACCESS_TOKEN_MS - TOKEN_LEEWAY_MS - 1000));
    refused(&issued(NOW.unix_ms + TOKEN_LEEWAY_MS + 1000));
    refused(&issued(NOW.unix_ms - 3_600_000));
    refused(&issued(NOW.unix_ms + 3_600_000));
}
