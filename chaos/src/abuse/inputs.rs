//! Requests whose content is wrong: fields that nobody may set, numbers at their edges, compressed and broken messages. Beside
//! each of them stands the same request as it should be.

use anyhow::Result;
use dfs_client::v1;
use dfs_client::v1::file_selector::By;
use prost::Message as _;

use super::Case;
use super::ask::Ask;
use super::doors::ORIGINS;
use super::world::{OK, Who, World};

const UNKNOWN: &[u16] = &[401];

/// Row of the table, who asks, the route, a wrong body, the status for it, and a good body.
type Body = (u8, Who, &'static str, &'static str, &'static [u16], &'static str);

const BODIES: &[Body] = &[
    (
        8,
        Who::Ann,
        "POST /files",
        r#"{"path":"/photos/<new>","owner":"eve","size":-1}"#,
        &[400],
        r#"{"path":"/photos/<new>"}"#,
    ),
    (8, Who::Ann, "POST /keys", r#"{"label":"<new>","role":"admin"}"#, &[400], r#"{"label":"<new>"}"#),
    (8, Who::Ann, "POST /buckets", r#"{"name":"<new>","quota":-1}"#, &[400], r#"{"name":"<new>"}"#),
    (
        8,
        Who::Admin,
        "POST /users",
        r#"{"name":"<new>","role":"user","api_key":"dfs_1"}"#,
        &[400],
        r#"{"name":"<new>","role":"user"}"#,
    ),
    (9, Who::Admin, "PUT /users/eve/quota", r#"{"max_bytes":-1}"#, &[400], r#"{"max_bytes":1000000}"#),
    (
        9,
        Who::Admin,
        "PUT /users/eve/quota",
        r#"{"max_bytes":18446744073709551616}"#,
        &[400],
        r#"{"max_bytes":1000000}"#,
    ),
    (
        9,
        Who::Ann,
        "POST /init_upload",
        r#"{"path":"/photos/<new>","size":9223372036854775808}"#,
        &[413],
        r#"{"path":"/photos/<new>","size":0}"#,
    ),
    (
        9,
        Who::Ann,
        "PATCH /buckets/photos",
        r#"{"keep_ms":18446744073709551615}"#,
        &[400],
        r#"{"keep_ms":86400000}"#,
    ),
];

/// Bodies that are no good gRPC message, with the codes for them.
const FRAMES: &[(&[u8], &[u16])] = &[
    // It says that 1 GiB follows.
    (b"\0\x40\0\0\0", &[8]),
    (b"\0\0\0\0\x09ab", &[3]),
    // A field that is longer than the message.
    (b"\0\0\0\0\x02\x0a\x09", &[3]),
    // A text that is no UTF-8.
    (b"\0\0\0\0\x03\x0a\x01\xff", &[3]),
    // It says that it is compressed.
    (b"\x01\0\0\0\0", &[3]),
    (b"", &[3]),
];

pub async fn cases(world: &World<'_>) -> Result<Vec<Case>> {
    let mut cases = Vec::new();
    for (row, who, line, bad, codes, good) in BODIES {
        let bad = Ask::rest(line, world.fill(bad).await?);
        cases.push(pair(*row, *who, bad, codes, Ask::rest(line, world.fill(good).await?)));
    }
    let open = |offset, length| {
        let file = Some(v1::FileSelector { by: Some(By::Path("/photos/large".into())), version: None });
        let request = v1::OpenReadRequest { file, offset, length, ..Default::default() };
        Ask::grpc("Metadata/OpenRead", &request.encode_to_vec())
    };
    for offset in [100_001, 1 << 63, u64::MAX] {
        cases.push(pair(9, Who::Ann, open(offset, u64::MAX), &[3], open(1, u64::MAX)));
    }

    let deep = format!("{}{}", "[".repeat(100_000), "]".repeat(100_000));
    for more in [
        format!(r#""keep_ms":{deep}"#),
        format!(r#""keep_ms":{}"#, "9".repeat(10_000)),
        r#""keep_ms":1e999"#.to_owned(),
        r#""name":"another""#.to_owned(),
    ] {
        let name = world.name();
        let bad = Ask::rest("POST /buckets", format!(r#"{{"name":"{name}",{more}}}"#));
        let good = Ask::rest("POST /buckets", format!(r#"{{"name":"{name}"}}"#));
        cases.push(pair(12, Who::Ann, bad, &[400], good));
    }

    // A page of another site can make a browser send its cookies, and no other credential.
    let cookie = format!("authorization={0}; token={0}; session={0}", world.cluster.admin_key()?);
    for origin in ORIGINS {
        let make = Ask::rest("POST /buckets", world.fill(r#"{"name":"<new>"}"#).await?);
        let ask = make.with("origin", origin).with("cookie", &cookie);
        let done = vec![(Who::Admin, ask.clone(), OK)];
        cases.push(Case { row: 15, ask, refused: vec![(Who::Nobody, UNKNOWN)], done });
    }

    for coding in ["gzip", "deflate", "br"] {
        let make = Ask::rest("POST /buckets", world.fill(r#"{"name":"<new>"}"#).await?);
        cases.push(pair(13, Who::Ann, make.clone().with("content-encoding", coding), &[415], make));
    }
    let list = Ask::grpc("Metadata/ListBuckets", &[]);
    cases.push(pair(13, Who::Ann, list.clone().with("grpc-encoding", "gzip"), &[12], list.clone()));

    for (frame, codes) in FRAMES {
        let bad = Ask::framed("Metadata/ListBuckets", *frame);
        cases.push(pair(31, Who::Ann, bad, codes, list.clone()));
    }
    // Decoded, these two million chunks would take 200 MB.
    let many = Ask::grpc("Metadata/AppendPage", &[0x1a, 0].repeat(2_000_000));
    cases.push(pair(31, Who::Ann, many, &[8], list));
    let make = |name: String, realm| {
        let request_id = blake3::hash(name.as_bytes()).as_bytes()[..16].to_vec().into();
        let mutation = Some(v1::Mutation { request_id, ..Default::default() });
        let request = v1::CreateBucketRequest { mutation, name, realm, ..Default::default() };
        Ask::grpc("Metadata/CreateBucket", &request.encode_to_vec())
    };
    cases.push(pair(31, Who::Ann, make(world.name(), 99), &[3], make(world.name(), 1)));
    Ok(cases)
}

fn pair(row: u8, who: Who, bad: Ask, codes: &'static [u16], good: Ask) -> Case {
    Case { row, ask: bad, refused: vec![(who, codes)], done: vec![(who, good, OK)] }
}
