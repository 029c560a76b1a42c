//! An upload and its file over REST, and the answers to wrong requests.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions};
use crate::content;
use crate::curl::Curl;
use crate::scenario::{Tier, Weight};

pub const WALK: Scenario = Scenario {
    name: "rest-walk",
    about: "An upload, lists, locations and a delete work with curl. Wrong requests get a 4xx answer that \
            says why.",
    run: walk,
    tier: Tier::Ci,
    weight: Weight::Alone,
    ..Scenario::DEFAULT
};

fn walk(context: &Context) -> Result<()> {
    const LENGTH: u64 = 9_000_000;
    let cluster = Cluster::start(&ClusterOptions::default())?;
    let curl = Curl::new(&cluster)?;
    cluster.dfsctl(["bucket", "create", "rest"])?;

    let plan = curl.init("/rest/file", LENGTH)?;
    let chunks = plan["chunks"].as_array().context("chunks of the plan")?.clone();
    let size = plan["chunk_size"].as_u64().context("chunk_size")?;
    ensure!(
        chunks.len() as u64 == LENGTH.div_ceil(size),
        "{} chunks of {size} for {LENGTH} bytes",
        chunks.len()
    );
    let whole = content::bytes(context.seed, "rest", LENGTH as usize);
    let mut committed = Vec::new();
    for (index, part) in whole.chunks(size as usize).enumerate() {
        committed.push(curl.send_chunk(&plan, index, part)?);
    }
    let commit = json!({"upload_id": plan["upload_id"], "chunks": committed});
    let done = curl.ok("POST", "/commit_upload", Some(&commit))?;
    ensure!(done["copies"] == 3 && done["target"] == 3, "{done}");
    let again = curl.ok("POST", "/commit_upload", Some(&commit))?;
    ensure!(again["version"] == done["version"], "a repeated commit made another version: {done} {again}");
    ensure!(cluster.dfsctl(["cat", "dfs://rest/file"])? == whole, "the file reads back changed");

    let listed = curl.ok("GET", "/files?prefix=/rest/&limit=10", None)?;
    ensure!(listed.to_string().contains("/rest/file"), "{listed}");
    let id = done["file_id"].as_str().context("file_id")?;
    let file = curl.ok("GET", &format!("/files/{id}"), None)?;
    ensure!(file["size"] == LENGTH && file["path"] == "/rest/file", "{file}");
    let chunk = file["chunks"][0]["chunk_id"].as_str().context("chunk_id")?;
    let nodes = curl.ok("GET", "/nodes", None)?;
    ensure!(nodes.to_string().contains("\"n1\""), "{nodes}");
    curl.ok("GET", "/nodes/n1", None)?;
    let locations = curl.ok("GET", &format!("/chunks/{chunk}/locations"), None)?;
    ensure!(locations.to_string().contains("n2"), "{locations}");

    refusals(&curl, &committed)?;

    curl.ok("DELETE", &format!("/files/{id}"), None)?;
    curl.refused("GET", &format!("/files/{id}"), None, Some(&curl.key), &[404])?;
    let listed = curl.ok("GET", "/files?prefix=/rest/&limit=10", None)?;
    ensure!(!listed.to_string().contains("/rest/file"), "{listed}");
    let cat = cluster.command(["cat", "dfs://rest/file"]).output()?;
    ensure!(cat.status.code() == Some(3), "a deleted file was read: {cat:?}");
    Ok(())
}

fn refusals(curl: &Curl<'_>, committed: &[Value]) -> Result<()> {
    let key = Some(curl.key.as_str());
    let long = format!(r#"{{"path":"/rest/{}","size":1}}"#, "k".repeat(5000));
    let nested = "[".repeat(100_000);
    // These receipts are genuine, but belong to another upload and to other chunks.
    let fresh = curl.init("/rest/fresh", 5)?;
    let foreign = json!({"upload_id": fresh["upload_id"], "chunks": [{"index": 0, "chunk_id": "00".repeat(32),
        "size": 5, "secret": committed[0]["secret"], "receipts": committed[0]["receipts"]}]});
    curl.commit_refused(&foreign, 403, "receipt_refused")?;
    let bodies: &[(&str, &[u16])] = &[
        (r#"{"path":"/nobucket/file","size":1}"#, &[404]),
        (r#"{"path":"/rest/","size":1}"#, &[400]),
        (r#"{"path":"rest/file","size":1}"#, &[400]),
        (r#"{"path":"/rest/a\u0000b","size":1}"#, &[400]),
        (r#"{"path":"/rest/file","size":-1}"#, &[400, 422]),
        (r#"{"path":"/rest/file","size":18446744073709551616}"#, &[400, 422]),
        (r#"{"path":"/rest/file","size":9223372036854775808}"#, &[400, 413]),
        (r#"{"path":"/rest/file","size":1,"owner":"me"}"#, &[400]),
        (r#"{"path":"/rest/file""#, &[400]),
        ("", &[400, 415]),
        ("\u{1}", &[400]),
        (&long, &[400]),
        (&nested, &[400, 413]),
    ];
    for (body, codes) in bodies {
        curl.refused("POST", "/init_upload", Some(body), key, codes)?;
    }
    curl.refused("POST", "/commit_upload", Some(r#"{"upload_id":"x","chunks":[]}"#), key, &[400])?;
    let unknown = r#"{"upload_id":"00000000-0000-7000-8000-000000000000","chunks":[]}"#;
    curl.refused("POST", "/commit_upload", Some(unknown), key, &[404])?;
    for path in
        ["/files?prefix=%ff", "/files?limit=-1", "/files?limit=99999999999", "/files?cursor=zzz", "/files/zz"]
    {
        curl.refused("GET", path, None, key, &[400, 404])?;
    }
    for path in
        ["/files/00000000-0000-7000-8000-000000000000", "/nodes/n99", "/nothing", "/chunks/zz/locations"]
    {
        curl.refused("GET", path, None, key, &[400, 404])?;
    }
    curl.refused("PATCH", "/files", None, key, &[405])?;
    for wrong in [None, Some("nonsense"), Some("dfs_00000000000000000000000000000000_00")] {
        curl.refused("GET", "/files?prefix=/rest/", None, wrong, &[401])?;
    }
    Ok(())
}
