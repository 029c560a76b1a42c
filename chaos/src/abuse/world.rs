//! The users of the suite and what they have, and a note of each refusal for the check at the end.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use dfs_client::{Config, DfsError};
use serde_json::{Value, json};
use tonic::transport::Channel;
use transport::{Dialer, Expect, Role, Tls};

use super::ask::{Answer, Ask};
use crate::cluster::{Cluster, Process};

/// What says that something was done: the statuses of REST, and the code of gRPC.
pub const OK: &[u16] = &[200, 201, 0];

pub const PASSWORD: &str = "correct horse battery";

/// Who asks.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Who {
    /// Shows no credential.
    Nobody,
    /// Shows a key of ann that was revoked.
    Revoked,
    /// A user with whom nothing is shared.
    Eve,
    /// The bucket is shared with this user for everything, but the role `readonly` allows only to read.
    Reader,
    /// Shows a key of ann that is only for reading.
    Restricted,
    /// The bucket `photos` is hers.
    Ann,
    Admin,
}

impl Who {
    pub const ALL: [Self; 7] =
        [Self::Nobody, Self::Revoked, Self::Eve, Self::Reader, Self::Restricted, Self::Ann, Self::Admin];

    pub fn is_known(self) -> bool {
        !matches!(self, Self::Nobody | Self::Revoked)
    }
}

struct Caller {
    key: Option<String>,
    metadata: Channel,
    node: Channel,
}

pub struct World<'a> {
    pub cluster: &'a Cluster,
    /// A metadata server that does not lead. Strangers call this one.
    pub gate: String,
    /// Every server, with a connection that has shown no credential.
    pub servers: Vec<(Process, Channel)>,
    /// Opens connections without a certificate.
    pub dialer: Dialer,
    callers: BTreeMap<Who, Caller>,
    /// A file with a chunk, and the id of the chunk.
    large: String,
    chunk: String,
    names: Cell<u64>,
    requests: Cell<u64>,
    /// Ids of refused requests, which the audit log must have.
    pub refusals: RefCell<Vec<String>>,
    /// Refusals of strangers, which are counted there.
    pub strangers: Cell<u64>,
    /// Inputs that were tried, by row of the table.
    pub tried: RefCell<BTreeMap<u8, usize>>,
}

fn next(counter: &Cell<u64>) -> u64 {
    counter.set(counter.get() + 1);
    counter.get()
}

/// A text in an answer.
pub fn text(value: &Value, field: &str) -> Result<String> {
    Ok(value[field].as_str().with_context(|| format!("no {field} in {value}"))?.to_owned())
}

impl<'a> World<'a> {
    /// Must be called within a runtime, which keeps the connections.
    pub async fn make(cluster: &'a Cluster) -> Result<Self> {
        let config = Config::from_file(cluster.data_dir().join("dfsctl.toml"))?;
        let dialer =
            Dialer::new(Tls::client(&config.ca_pem, Some(config.cluster_id)).map_err(DfsError::from)?);
        let connect = |process: &Process| -> Result<Channel> {
            let role = if process.role == "chunk-server" { Role::ChunkServer } else { Role::MetadataServer };
            Ok(dialer.channel(&process.addresses["api"], Expect::any(role)).map_err(DfsError::from)?)
        };
        let (members, nodes) = (cluster.role("metadata-server")?, cluster.role("chunk-server")?);
        let leader = cluster.leader()?;
        let gate = members.iter().find(|member| member.id != leader).context("a follower")?;
        let caller = |who: Who, key: Option<String>| -> Result<(Who, Caller)> {
            // All members are called, whether they lead or not.
            let member = if who.is_known() { &members[who as usize % members.len()] } else { gate };
            Ok((who, Caller { key, metadata: connect(member)?, node: connect(&nodes[0])? }))
        };
        let mut servers = Vec::new();
        for process in members.iter().chain(&nodes) {
            servers.push((process.clone(), connect(process)?));
        }
        let mut world = Self {
            cluster,
            gate: gate.id.clone(),
            servers,
            dialer: dialer.clone(),
            callers: BTreeMap::from([
                caller(Who::Nobody, None)?,
                caller(Who::Admin, Some(cluster.admin_key()?))?,
            ]),
            large: String::new(),
            chunk: String::new(),
            names: Cell::default(),
            requests: Cell::default(),
            refusals: RefCell::default(),
            strangers: Cell::default(),
            tried: RefCell::default(),
        };
        for (who, name, role) in
            [(Who::Ann, "ann", "user"), (Who::Eve, "eve", "user"), (Who::Reader, "reader", "readonly")]
        {
            let made = world
                .done(Who::Admin, &Ask::json("POST /users", &json!({"name": name, "role": role})))
                .await?;
            world.callers.extend([caller(who, Some(text(&made, "api_key")?))?]);
        }
        let key = |label: &str, access: Option<&str>| {
            Ask::json("POST /keys", &json!({"label": label, "access": access}))
        };
        let reading = world.done(Who::Ann, &key("reading", Some("read"))).await?;
        let revoked = world.done(Who::Ann, &key("revoked", None)).await?;
        let id = text(&revoked["key"], "key_id")?;
        world.done(Who::Ann, &Ask::rest(&format!("DELETE /keys/{id}"), "")).await?;
        world.callers.extend([
            caller(Who::Restricted, Some(text(&reading, "api_key")?))?,
            caller(Who::Revoked, Some(text(&revoked, "api_key")?))?,
        ]);
        world.done(Who::Ann, &Ask::rest("POST /buckets", r#"{"name":"photos"}"#)).await?;
        let share = r#"{"with":"reader","access":"manage"}"#;
        world.done(Who::Ann, &Ask::rest("PUT /buckets/photos/permissions", share)).await?;
        let source = cluster.scratch().join("large");
        std::fs::write(&source, vec![7u8; 100_000])?;
        cluster.dfsctl([Path::new("put"), &source, Path::new("dfs://photos/large")])?;
        let large = world.done(Who::Ann, &Ask::rest("GET /stat?path=/photos/large", "")).await?;
        world.large = text(&large, "file_id")?;
        world.chunk = text(&large["chunks"][0], "chunk_id")?;
        Ok(world)
    }

    /// The API keys of all callers.
    pub fn keys(&self) -> Vec<String> {
        self.callers.values().filter_map(|caller| caller.key.clone()).collect()
    }

    /// A name that nothing has yet.
    pub fn name(&self) -> String {
        format!("made-{}", next(&self.names))
    }

    /// Makes a user with the password [`PASSWORD`]. Returns the name.
    pub async fn user_with_password(&self) -> Result<String> {
        let name = self.thing("user").await?;
        let set = Ask::json(&format!("PUT /users/{name}/password"), &json!({"password": PASSWORD}));
        self.done(Who::Admin, &set).await?;
        Ok(name)
    }

    /// Replaces each `<thing>` by one that was made for this text alone.
    pub async fn fill(&self, template: &str) -> Result<String> {
        let mut text = template.to_owned();
        while let Some((before, rest)) = text.split_once('<') {
            let (thing, after) = rest.split_once('>').with_context(|| template.to_owned())?;
            let made = self.thing(thing).await?;
            text = format!("{before}{made}{after}");
        }
        Ok(text)
    }

    async fn thing(&self, thing: &str) -> Result<String> {
        let name = self.name();
        let (who, line, body, field) = match thing {
            "new" => return Ok(name),
            "large" => return Ok(self.large.clone()),
            "chunk" => return Ok(self.chunk.clone()),
            "file" => (Who::Ann, "POST /files", json!({"path": format!("/photos/{name}")}), "file_id"),
            "upload" => {
                let body = json!({"path": format!("/photos/{name}"), "size": 0});
                (Who::Ann, "POST /init_upload", body, "upload_id")
            }
            "bucket" => (Who::Ann, "POST /buckets", json!({"name": name}), "name"),
            "key" => {
                let made = self.done(Who::Ann, &Ask::json("POST /keys", &json!({"label": name}))).await?;
                return text(&made["key"], "key_id");
            }
            "link" => {
                let body = json!({"path": "/photos/large"});
                let made = self.done(Who::Ann, &Ask::json("POST /links", &body)).await?;
                return text(&made["link"], "link_id");
            }
            "user" => {
                self.done(Who::Admin, &Ask::json("POST /users", &json!({"name": name}))).await?;
                return Ok(name);
            }
            "group" => (Who::Admin, "POST /groups", json!({"name": name}), "name"),
            _ => bail!("nobody can make <{thing}>"),
        };
        text(&self.done(who, &Ask::json(line, &body)).await?, field)
    }

    pub async fn ask(&self, who: Who, ask: &Ask) -> Result<Answer> {
        let caller = &self.callers[&who];
        let channel = if ask.for_node { &caller.node } else { &caller.metadata };
        self.ask_at(channel, caller.key.as_deref(), ask).await
    }

    pub async fn ask_at(&self, channel: &Channel, key: Option<&str>, ask: &Ask) -> Result<Answer> {
        ask.send(channel, key, &format!("abuse-{}", next(&self.requests))).await
    }

    /// The request must succeed. Returns the JSON of the answer.
    pub async fn done(&self, who: Who, ask: &Ask) -> Result<Value> {
        self.accepted(who, ask, OK).await.map(|answer| answer.json())
    }

    /// The request must have one of these codes, which say that the caller may send it.
    pub async fn accepted(&self, who: Who, ask: &Ask, codes: &[u16]) -> Result<Answer> {
        let answer = self.ask(who, ask).await?;
        let (code, text) = (answer.code, &answer.text);
        ensure!(codes.contains(&code), "{who:?} may do this, and gets {code}: {ask}: {text}");
        Ok(answer)
    }

    /// The request must be refused with one of these codes.
    pub async fn refused(&self, who: Who, ask: &Ask, codes: &[u16]) -> Result<()> {
        let answer = self.ask(who, ask).await?;
        self.note_refusal(&answer, ask, codes).with_context(|| format!("by {who:?}"))?;
        if !who.is_known() && !ask.for_node && matches!(answer.code, 401 | 16) {
            self.note_stranger();
        }
        Ok(())
    }

    /// The gate has refused somebody without a good credential, and its audit log must count that.
    pub fn note_stranger(&self) {
        next(&self.strangers);
    }

    /// Checks a refusal, and notes it for the audit log if it is about somebody's rights.
    pub fn note_refusal(&self, answer: &Answer, ask: &Ask, codes: &[u16]) -> Result<()> {
        let (code, text) = (answer.code, &answer.text);
        ensure!(codes.contains(&code), "{code}, not one of {codes:?}: {ask}: {text}");
        let is_about_rights = matches!(code, 403 | 404 | 5 | 7);
        if is_about_rights && ask.is_operation() {
            self.refusals.borrow_mut().push(answer.id.clone());
        }
        Ok(())
    }

    /// Another input of this row was tried.
    pub fn tried(&self, row: u8) {
        *self.tried.borrow_mut().entry(row).or_default() += 1;
    }

    /// What an administrator sees of buckets, files, users, keys and quotas.
    pub async fn everything(&self) -> Result<Vec<String>> {
        let mut seen = Vec::new();
        for path in [
            "/buckets",
            "/buckets/photos",
            "/files?prefix=/photos/&include_deleted=true",
            "/users",
            "/keys?user=ann",
            "/keys?user=eve",
            "/links?user=ann",
            "/links?user=eve",
        ] {
            let answer = self.done(Who::Admin, &Ask::rest(&format!("GET {path}"), "")).await?;
            for (field, value) in answer.as_object().with_context(|| path.to_owned())? {
                match value {
                    // An element in a line, so that a difference is short.
                    Value::Array(list) => seen.extend(list.iter().map(|one| lasting(path, one))),
                    _ if field == "position" => {}
                    _ => seen.push(format!("{path} {field} {}", lasting("", value))),
                }
            }
        }
        Ok(seen)
    }
}

/// Without the position of the state, which grows all the time.
fn lasting(path: &str, value: &Value) -> String {
    let mut value = value.clone();
    if let Some(fields) = value.as_object_mut() {
        fields.remove("position");
    }
    format!("{path} {value}")
}
