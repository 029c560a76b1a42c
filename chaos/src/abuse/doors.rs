//! Who has no right, or none any more, at each server of the cluster.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

use super::ask::Ask;
use super::nothing_changes;
use super::world::{Who, World, text};

/// What is open to everybody says that a server lives, and nothing about what it has.
pub async fn strangers(world: &World<'_>) -> Result<()> {
    let folder = world.cluster.data_dir().display().to_string();
    let told = |text: &str| [folder.as_str(), "photos", "dfs_"].iter().any(|word| text.contains(word));
    let key = world.cluster.admin_key()?;
    for (process, channel) in &world.servers {
        for path in ["/health", "/ready"] {
            let answer = world.ask_at(channel, None, &Ask::rest(&format!("GET {path}"), "")).await?;
            let json = answer.json();
            let fields: BTreeSet<&str> =
                json.as_object().with_context(|| path.to_owned())?.keys().map(String::as_str).collect();
            let mut coarse = BTreeSet::from(["build", "id", "role", "status", "version"]);
            if process.role == "chunk-server" {
                // Whole percents, which do not show the size of a put.
                let disk = json["disk"].as_object().with_context(|| answer.text.clone())?;
                let is_percent = |field| disk[field].as_u64().is_some_and(|percent| percent <= 100);
                ensure!(
                    disk.keys().eq(["free_percent", "reclaimable_percent", "state"])
                        && is_percent("free_percent")
                        && is_percent("reclaimable_percent"),
                    "{}",
                    answer.text
                );
                coarse.insert("disk");
            }
            ensure!(fields == coarse && !told(&answer.text), "{} {path}: {}", process.id, answer.text);
        }
        let is_node = process.role == "chunk-server";
        nothing_changes(world, async {
            for path in ["/metrics", "/debug/pprof/heap", "/debug/vars", "/actuator/env", "/.git/config"] {
                let ask = Ask::rest(&format!("GET {path}"), "");
                let answer = world.ask_at(channel, None, &ask).await?;
                // A chunk server takes an unknown path for a method of gRPC that it does not have.
                let is_refused = answer.code >= 400 || answer.header("grpc-status") == "12";
                ensure!(is_refused && !told(&answer.text), "{} {path}: {}", process.id, answer.text);
                world.was_refused(channel, false, &ask, &answer, &[answer.code]).await?;
                world.tried(19);
                // A chunk server shows its metrics to servers: see `servers.rs`.
                if is_node {
                    continue;
                }
                let answer = world.ask_at(channel, Some(&key), &ask).await?;
                if path == "/metrics" {
                    ensure!(answer.code == 200, "{} {path}: {}", process.id, answer.text);
                } else {
                    // The other paths exist for nobody.
                    world.was_refused(channel, true, &ask, &answer, &[404]).await?;
                }
            }
            anyhow::Ok(())
        })
        .await?;
    }
    Ok(())
}

/// Sites whose pages are not ours.
pub const ORIGINS: [&str; 3] = ["https://evil.example", "null", "https://localhost.evil.example"];

/// No answer allows a page of another site to read it, or to send a credential.
pub async fn other_origins(world: &World<'_>) -> Result<()> {
    nothing_changes(world, async {
        for origin in ORIGINS {
            for (who, line) in [(Who::Nobody, "OPTIONS /buckets"), (Who::Ann, "GET /buckets")] {
                let ask =
                    Ask::rest(line, "").with("origin", origin).with("access-control-request-method", "GET");
                let answer = world.ask(who, &ask).await?;
                let allows = answer.headers.keys().any(|name| name.as_str().starts_with("access-control"));
                let is_refused = answer.code >= 400 && who == Who::Nobody;
                let is_right = !allows && (answer.code < 300 || is_refused);
                ensure!(is_right, "{ask} from {origin}: {} {:?}", answer.code, answer.headers);
                if is_refused {
                    world.was_refused(world.line(who, &ask), false, &ask, &answer, &[401, 405]).await?;
                }
            }
        }
        anyhow::Ok(())
    })
    .await
}

/// How rights end, with a request that needs them and its status afterwards. `USER` and `KEY` are a new user and the id of
/// the user's API key.
const ENDS: &[(&str, &str, &str, &str, u16)] = &[
    ("DELETE /users/USER", "", "GET /whoami", "", 401),
    ("DELETE /keys/KEY", "", "GET /whoami", "", 401),
    ("PATCH /users/USER", r#"{"disabled":true}"#, "GET /whoami", "", 403),
    ("PATCH /users/USER", r#"{"role":"readonly"}"#, "POST /buckets", r#"{"name":"<new>"}"#, 403),
];

/// Somebody loses a right. The next call is refused by every metadata server, not only by the one that made the change.
pub async fn ended_rights(world: &World<'_>) -> Result<()> {
    let members = || world.servers.iter().filter(|(process, _)| process.role == "metadata-server");
    for (end, change, line, body, status) in ENDS {
        let name = world.name();
        let made = world.done(Who::Admin, &Ask::json("POST /users", &json!({"name": name}))).await?;
        let key = text(&made, "api_key")?;
        let keys = world.done(Who::Admin, &Ask::rest(&format!("GET /keys?user={name}"), "")).await?;
        let id = text(&keys["keys"][0], "key_id")?;
        for (process, channel) in members() {
            let ask = Ask::rest(line, world.fill(body).await?);
            let answer = world.ask_at(channel, Some(&key), &ask).await?;
            ensure!(answer.code < 300, "{}, before {end}: {ask}: {}", process.id, answer.text);
        }
        let end = end.replace("USER", &name).replace("KEY", &id);
        world.done(Who::Admin, &Ask::rest(&end, *change)).await?;
        nothing_changes(world, async {
            for (process, channel) in members() {
                let ask = Ask::rest(line, world.fill(body).await?);
                let answer = world.ask_at(channel, Some(&key), &ask).await?;
                let checked = world.was_refused(channel, true, &ask, &answer, &[*status]).await;
                checked.with_context(|| format!("{}, after {end}", process.id))?;
            }
            anyhow::Ok(())
        })
        .await?;
        world.tried(6);
    }
    Ok(())
}
