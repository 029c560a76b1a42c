//! The users of the suite and what they have, and a note of each refusal for the check at the end.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Deref;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use dfs_client::{Config, DfsError};
use futures::future::try_join_all;
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tonic::transport::Channel;
use transport::{Dialer, Expect, Role, Tls};

use super::ask::{Answer, Ask};
use crate::cluster::{Cluster, Process};
use crate::disks;

/// What says that something was done: the statuses of REST, and the code of gRPC.
pub const OK: &[u16] = &[200, 201, 0];

pub const PASSWORD: &str = "correct horse battery";

/// A second bucket of ann, which `tenants.rs` makes before anything is refused.
pub const THINGS: &str = "things";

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

/// A connection that knows to which server it leads.
pub struct Line {
    pub server: String,
    pub channel: Channel,
}

impl Deref for Line {
    type Target = Channel;

    fn deref(&self) -> &Channel {
        &self.channel
    }
}

/// How the audit log has a refusal whose caller it cannot name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Counted {
    /// A call or a login at a metadata server, without a good credential.
    Credential,
    /// Any other request.
    Request,
    Connection,
}

struct Caller {
    key: Option<String>,
    metadata: Line,
    node: Line,
}

/// What no refused request may change.
#[derive(Default)]
struct Remembered {
    everything: Vec<String>,
    chunk_bytes: u64,
    /// The number of the last look that found it unchanged.
    good_look: u64,
}

pub struct World<'a> {
    pub cluster: &'a Cluster,
    /// A metadata server that does not lead. Strangers call this one.
    pub gate: String,
    /// Every server, with a connection that has shown no credential.
    pub servers: Vec<(Process, Line)>,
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
    /// Refusals that are only counted there, by the server that refused.
    pub counted: RefCell<BTreeMap<(String, Counted), u64>>,
    remembered: Mutex<Remembered>,
    /// Looks at the state that have begun.
    looks: Cell<u64>,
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
        let connect = |process: &Process| -> Result<Line> {
            let role = if process.role == "chunk-server" { Role::ChunkServer } else { Role::MetadataServer };
            let channel =
                dialer.channel(&process.addresses["api"], Expect::any(role)).map_err(DfsError::from)?;
            Ok(Line { server: process.id.clone(), channel })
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
            counted: RefCell::default(),
            remembered: Mutex::default(),
            looks: Cell::default(),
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
            "folder" => (Who::Ann, "POST /files", json!({"path": format!("/photos/{name}/")}), "path"),
            "upload" => {
                let body = json!({"path": format!("/photos/{name}"), "size": 0});
                (Who::Ann, "POST /init_upload", body, "upload_id")
            }
            "bucket" => (Who::Ann, "POST /buckets", json!({"name": name}), "name"),
            "key" | "s3key" => {
                let line = if thing == "key" { "POST /keys" } else { "POST /s3_keys" };
                let made = self.done(Who::Ann, &Ask::json(line, &json!({"label": name}))).await?;
                return text(&made["key"], "key_id");
            }
            "policy" => {
                let body = json!({"document": r#"{"Statement":[]}"#});
                self.done(Who::Admin, &Ask::json(&format!("PUT /policies/{name}"), &body)).await?;
                return Ok(name);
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
        self.ask_at(self.line(who, ask), self.callers[&who].key.as_deref(), ask).await
    }

    /// Where this caller sends this request.
    pub fn line(&self, who: Who, ask: &Ask) -> &Line {
        let caller = &self.callers[&who];
        if ask.for_node { &caller.node } else { &caller.metadata }
    }

    /// The connection of this caller to a metadata server, and the key that it shows.
    pub fn caller(&self, who: Who) -> (&Line, Option<&str>) {
        let caller = &self.callers[&who];
        (&caller.metadata, caller.key.as_deref())
    }

    /// An id that no request has yet.
    pub fn request_id(&self) -> String {
        format!("abuse-{}", next(&self.requests))
    }

    pub async fn ask_at(&self, channel: &Channel, key: Option<&str>, ask: &Ask) -> Result<Answer> {
        ask.send(channel, key, &self.request_id()).await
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

    /// The request must be refused with one of these codes, and change nothing.
    pub async fn refused(&self, who: Who, ask: &Ask, codes: &[u16]) -> Result<()> {
        let answer = self.ask(who, ask).await?;
        let checked = self.was_refused(self.line(who, ask), who.is_known(), ask, &answer, codes).await;
        checked.with_context(|| format!("by {who:?}"))
    }

    /// The answer must have one of these codes, and nothing may have changed. Notes how the audit log must have it. `has_key`:
    /// the request has shown an API key that the cluster knows, or knew a moment ago.
    pub async fn was_refused(
        &self,
        line: &Line,
        has_key: bool,
        ask: &Ask,
        answer: &Answer,
        codes: &[u16],
    ) -> Result<()> {
        let (code, text) = (answer.code, &answer.text);
        ensure!(codes.contains(&code), "{code}, not one of {codes:?}: {ask}: {text}");
        let server = line.server.as_str();
        let is_node =
            self.servers.iter().any(|(process, _)| process.id == server && process.role == "chunk-server");
        let kind = match code {
            _ if is_node => Counted::Request,
            401 | 16 => Counted::Credential,
            _ if has_key => return self.was_refused_by_id(&answer.id).await.with_context(|| ask.to_string()),
            403 | 7 | 429 => Counted::Credential,
            _ => Counted::Request,
        };
        self.was_counted(server, kind).await.with_context(|| ask.to_string())
    }

    /// A request of a user was refused. Nothing may have changed, and the audit log must have its id.
    pub async fn was_refused_by_id(&self, id: &str) -> Result<()> {
        self.refusals.borrow_mut().push(id.to_owned());
        self.is_unchanged().await
    }

    /// This server has refused somebody whom it does not know. Nothing may have changed, and the audit log must count it.
    pub async fn was_counted(&self, server: &str, kind: Counted) -> Result<()> {
        *self.counted.borrow_mut().entry((server.to_owned(), kind)).or_default() += 1;
        self.is_unchanged().await
    }

    /// From now on [`World::is_unchanged`] compares with the present state.
    pub async fn remember_state(&self) -> Result<()> {
        let (everything, chunk_bytes) = (self.everything().await?, disks::chunk_bytes(self.cluster)?);
        *self.remembered.lock().await = Remembered { everything, chunk_bytes, good_look: 0 };
        Ok(())
    }

    /// A look that begins after this call must find the remembered state. One look runs at a time, and it serves all callers
    /// who have waited for it. So hundreds of refusals side by side need only dozens of looks.
    pub async fn is_unchanged(&self) -> Result<()> {
        let too_early = self.looks.get();
        let mut before = self.remembered.lock().await;
        if before.good_look > too_early {
            return Ok(());
        }
        let look = next(&self.looks);
        let (everything, chunk_bytes) = (self.everything().await?, disks::chunk_bytes(self.cluster)?);
        let changed: Vec<&String> =
            everything.iter().filter(|line| !before.everything.contains(line)).collect();
        ensure!(
            everything == before.everything && chunk_bytes == before.chunk_bytes,
            "a refused request has changed something: {changed:#?}, and {} bytes of chunks to {chunk_bytes}",
            before.chunk_bytes
        );
        before.good_look = look;
        Ok(())
    }

    /// Another input of this row was tried.
    pub fn tried(&self, row: u8) {
        *self.tried.borrow_mut().entry(row).or_default() += 1;
    }

    /// What an administrator sees of buckets, files, users, keys and quotas.
    pub async fn everything(&self) -> Result<Vec<String>> {
        let mut seen = Vec::new();
        let paths = [
            "/buckets",
            "/buckets/photos",
            "/files?prefix=/photos/&include_deleted=true",
            &format!("/buckets/{THINGS}"),
            &format!("/files?prefix=/{THINGS}/&include_deleted=true"),
            "/users",
            "/keys?user=ann",
            "/keys?user=eve",
            "/s3_keys?user=ann",
            "/policies",
            "/links?user=ann",
            "/links?user=eve",
        ];
        let asks = paths.map(|path| Ask::rest(&format!("GET {path}"), ""));
        let answers = try_join_all(asks.iter().map(|ask| self.done(Who::Admin, ask))).await?;
        for (path, answer) in paths.into_iter().zip(answers) {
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
