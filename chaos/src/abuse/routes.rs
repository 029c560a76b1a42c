//! Every route of REST with every kind of caller. The routes come from the OpenAPI document, which the server makes from its
//! route table. So a route without a line here fails the suite.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};

use super::Case;
use super::ask::Ask;
use super::world::{OK, Who, World};

// Who may call a route.
const KNOWN: &[Who] = &[Who::Eve, Who::Reader, Who::Restricted, Who::Ann, Who::Admin];
/// Not keys that are restricted to files.
const WHOLE: &[Who] = &[Who::Eve, Who::Reader, Who::Ann, Who::Admin];
const USERS: &[Who] = &[Who::Eve, Who::Ann, Who::Admin];
const READERS: &[Who] = &[Who::Reader, Who::Restricted, Who::Ann, Who::Admin];
const OWNERS: &[Who] = &[Who::Ann, Who::Admin];
const ADMIN: &[Who] = &[Who::Admin];

/// Without a credential, by the decision of somebody who added a line here.
const OPEN: &[&str] = &[
    "GET /.well-known/jwks.json",
    "GET /docs",
    "GET /docs/errors",
    "GET /docs/errors/{code}",
    "GET /health",
    "GET /openapi.json",
    "GET /ready",
    "POST /login",
    "POST /token",
];

/// What somebody may not see does not exist for him.
const DENIED: &[u16] = &[403, 404];
const UNKNOWN: &[u16] = &[401];

/// A route, a path and a body for it, and who may call that. `<file>` stands for a new file of ann, and so on.
type Route = (&'static str, &'static str, &'static str, &'static [Who]);

const ROUTES: &[Route] = &[
    ("GET /access", "/access?path=/photos/", "", OWNERS),
    ("GET /buckets", "/buckets", "", KNOWN),
    ("POST /buckets", "/buckets", r#"{"name":"<new>"}"#, USERS),
    ("GET /buckets/{name}", "/buckets/photos", "", READERS),
    ("PATCH /buckets/{name}", "/buckets/photos", r#"{"keep_ms":86400000}"#, OWNERS),
    ("DELETE /buckets/{name}", "/buckets/<bucket>", "", OWNERS),
    (
        "PUT /buckets/{name}/permissions",
        "/buckets/photos/permissions",
        r#"{"with":"<user>","access":"read"}"#,
        OWNERS,
    ),
    ("PUT /buckets/{name}/quota", "/buckets/photos/quota", r#"{"max_files":100000}"#, ADMIN),
    ("GET /changes", "/changes?prefix=/photos/", "", READERS),
    ("GET /chunks/{id}/locations", "/chunks/<chunk>/locations?path=/photos/large", "", READERS),
    (
        "PUT /chunks/{id}/locations",
        "/chunks/<chunk>/locations",
        r#"{"node_id":"n1","file_id":"<large>"}"#,
        ADMIN,
    ),
    ("GET /cluster", "/cluster", "", WHOLE),
    ("GET /cluster/members", "/cluster/members", "", WHOLE),
    ("GET /cluster/workers", "/cluster/workers", "", ADMIN),
    ("PUT /cluster/workers/{name}", "/cluster/workers/repair", r#"{"paused":false}"#, ADMIN),
    ("POST /commit_upload", "/commit_upload", r#"{"upload_id":"<upload>","chunks":[]}"#, OWNERS),
    ("GET /files", "/files?prefix=/photos/", "", READERS),
    ("POST /files", "/files", r#"{"path":"/photos/<new>"}"#, OWNERS),
    ("GET /files/{id}", "/files/<file>", "", READERS),
    ("DELETE /files/{id}", "/files/<file>", "", OWNERS),
    ("POST /files/{id}/rename", "/files/<file>/rename", r#"{"path":"/photos/<new>"}"#, OWNERS),
    // Older versions are for those who may manage the bucket.
    ("GET /files/{id}/versions", "/files/<file>/versions", "", &[Who::Reader, Who::Ann, Who::Admin]),
    ("GET /folders/grants", "/folders/grants?path=/photos/", "", READERS),
    (
        "PUT /folders/grants",
        "/folders/grants",
        r#"{"path":"<folder>","with":"<user>","access":"read"}"#,
        OWNERS,
    ),
    ("POST /folders/rename", "/folders/rename", r#"{"from":"<folder>","to":"/photos/<new>"}"#, OWNERS),
    ("POST /groups", "/groups", r#"{"name":"<new>"}"#, ADMIN),
    ("PUT /groups/{name}/members", "/groups/<group>/members", r#"{"user":"eve","member":true}"#, ADMIN),
    ("POST /init_upload", "/init_upload", r#"{"path":"/photos/<new>","size":0}"#, OWNERS),
    ("POST /invitations", "/invitations", r#"{"user":"<user>"}"#, ADMIN),
    ("GET /keys", "/keys?user=ann", "", OWNERS),
    ("POST /keys", "/keys", r#"{"user":"ann","label":"<new>","buckets":["photos"]}"#, OWNERS),
    ("DELETE /keys/{id}", "/keys/<key>", "", OWNERS),
    ("GET /links", "/links?user=ann", "", OWNERS),
    ("POST /links", "/links", r#"{"path":"/photos/large"}"#, &[Who::Reader, Who::Ann, Who::Admin]),
    ("DELETE /links/{id}", "/links/<link>", "", OWNERS),
    ("POST /logout", "/logout", r#"{"everywhere":true}"#, WHOLE),
    ("GET /metrics", "/metrics", "", WHOLE),
    ("GET /nodes", "/nodes", "", WHOLE),
    ("GET /nodes/{id}", "/nodes/n1", "", WHOLE),
    ("GET /policies", "/policies", "", ADMIN),
    ("GET /policies/{name}", "/policies/<policy>", "", ADMIN),
    ("PUT /policies/{name}", "/policies/<new>", r#"{"document":"{\"Statement\":[]}"}"#, ADMIN),
    ("DELETE /policies/{name}", "/policies/<policy>", "", ADMIN),
    (
        "PUT /policies/{name}/attachments",
        "/policies/<policy>/attachments",
        r#"{"with":"<user>","attached":true}"#,
        ADMIN,
    ),
    ("GET /s3_keys", "/s3_keys?user=ann", "", OWNERS),
    ("POST /s3_keys", "/s3_keys", r#"{"user":"ann","label":"<new>","policy":"{\"Statement\":[]}"}"#, OWNERS),
    ("DELETE /s3_keys/{id}", "/s3_keys/<s3key>", "", OWNERS),
    ("GET /stat", "/stat?path=/photos/large", "", READERS),
    ("POST /upload_links", "/upload_links", r#"{"path":"<folder>","max_bytes":1,"max_files":1}"#, OWNERS),
    ("GET /uploads/{id}", "/uploads/<upload>", "", OWNERS),
    ("DELETE /uploads/{id}", "/uploads/<upload>", "", OWNERS),
    ("GET /users", "/users", "", ADMIN),
    ("POST /users", "/users", r#"{"name":"<new>"}"#, ADMIN),
    ("GET /users/{name}", "/users/ann", "", OWNERS),
    ("PATCH /users/{name}", "/users/<user>", r#"{"disabled":true}"#, ADMIN),
    ("DELETE /users/{name}", "/users/<user>", "", ADMIN),
    ("PUT /users/{name}/password", "/users/ann/password", r#"{"password":"correct horse battery"}"#, OWNERS),
    ("PUT /users/{name}/quota", "/users/<user>/quota", r#"{"max_files":9}"#, ADMIN),
    ("GET /whoami", "/whoami", "", KNOWN),
];

/// Everybody who may not call a route is refused. Then the first of those who may sends the same request, and the others
/// one like it.
pub async fn cases(world: &World<'_>) -> Result<Vec<Case>> {
    every_route_has_a_line(world).await?;
    let mut cases = Vec::new();
    for (route, path, body, may) in ROUTES {
        let method = route.split(' ').next().unwrap_or_default();
        let fresh = async || -> Result<Ask> {
            Ok(Ask::rest(&format!("{method} {}", world.fill(path).await?), world.fill(body).await?))
        };
        let ask = fresh().await?;
        let mut done = vec![(may[0], ask.clone(), OK)];
        for who in &may[1..] {
            done.push((*who, fresh().await?, OK));
        }
        let others = Who::ALL.into_iter().filter(|who| !may.contains(who));
        let refused = others.map(|who| (who, if who.is_known() { DENIED } else { UNKNOWN })).collect();
        cases.push(Case { row: 7, ask, refused, done });
    }
    Ok(cases)
}

async fn every_route_has_a_line(world: &World<'_>) -> Result<()> {
    let document = world.done(Who::Nobody, &Ask::rest("GET /openapi.json", "")).await?;
    let (mut open, mut closed) = (BTreeSet::new(), BTreeSet::new());
    for (path, methods) in document["paths"].as_object().context("no paths in /openapi.json")? {
        for (method, operation) in methods.as_object().with_context(|| path.clone())? {
            let is_open = operation["security"][0].as_object().is_some_and(|needs| needs.is_empty());
            let routes = if is_open { &mut open } else { &mut closed };
            routes.insert(format!("{} {path}", method.to_uppercase()));
        }
    }
    let known = ROUTES.iter().map(|(route, ..)| (*route).to_owned()).collect();
    let differ: Vec<&String> = closed.symmetric_difference(&known).collect();
    ensure!(differ.is_empty(), "say in abuse/routes.rs who may call these routes: {differ:?}");
    let known = OPEN.iter().map(|route| (*route).to_owned()).collect();
    let differ: Vec<&String> = open.symmetric_difference(&known).collect();
    ensure!(differ.is_empty(), "should everybody be able to call these routes? {differ:?}");
    Ok(())
}
