//! Uploads whose requests come in any order, over REST and gRPC and at two servers. Whatever was refused before, and whatever
//! runs beside it, a commit that succeeds must have stored exactly the chunks that it named.

use anyhow::{Context as _, Result, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use dfs_client::{Client, DfsError, ErrorCode, FileRef, PutOptions, v1};
use dfs_types::limits::MAX_PAGE_CHUNKS;
use dfs_types::{ChunkId, UploadId};
use prost::Message;
use serde_json::{Value, json};
use tonic::transport::Channel;
use transport::{Dialer, Expect, Role, Tls};

use super::{Context, Scenario, amount};
use crate::abuse::ask::{Answer, Ask};
use crate::cluster::{Cluster, ClusterOptions};
use crate::content;
use crate::scenario::Tier;

pub const NAMED_COMMITS: Scenario = Scenario {
    name: "named-commits",
    about: "Commits over REST and gRPC are refused, repeated, changed and raced at two servers. Each success has \
            stored exactly the chunks that it named.",
    run: named_commits,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

const CHUNK_BYTES: usize = 100;

/// A chunk that nodes have confirmed for one upload.
#[derive(Clone)]
struct SentChunk {
    plain: Vec<u8>,
    entry: v1::PageChunk,
}

struct TestUpload {
    id: UploadId,
    path: String,
    /// Two contents of equal length for each position in the file.
    choices: Vec<[SentChunk; 2]>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Protocol {
    Rest,
    /// Appends pages of so many chunks, and commits if all were acknowledged.
    Pages(usize),
    /// The commit has all chunks, as that of a deferred upload does.
    Deferred,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Mistake {
    None,
    StaleVersion,
    ContentType,
    LacksLastChunk,
    WrongSecret,
}

/// One try to commit an upload.
#[derive(Clone, Debug)]
struct Attempt {
    server: usize,
    protocol: Protocol,
    mistake: Mistake,
    /// Bit `i % 3` chooses the content of chunk `i`.
    pattern: u64,
}

impl Attempt {
    fn drawn(seed: u64, label: &str, only_rest: bool) -> Self {
        let draw = |what: &str, bound: u64| content::number(seed, &format!("{label} {what}"), bound) as usize;
        let protocols =
            [Protocol::Rest, Protocol::Rest, Protocol::Pages(1), Protocol::Pages(3), Protocol::Deferred];
        let protocol = if only_rest { Protocol::Rest } else { protocols[draw("protocol", 5)] };
        let mistake = match draw("mistake", 8) {
            0 | 1 => Mistake::StaleVersion,
            2 => Mistake::ContentType,
            3 => Mistake::LacksLastChunk,
            4 => Mistake::WrongSecret,
            _ => Mistake::None,
        };
        Self { server: draw("server", 2), protocol, mistake, pattern: draw("pattern", 8) as u64 }
    }

    fn rest(mistake: Mistake, pattern: u64) -> Self {
        Self { server: pattern as usize % 2, protocol: Protocol::Rest, mistake, pattern }
    }

    fn chunks(&self, upload: &TestUpload) -> Vec<SentChunk> {
        let choose =
            |(index, two): (usize, &[SentChunk; 2])| two[(self.pattern >> (index % 3)) as usize & 1].clone();
        let mut chunks: Vec<SentChunk> = upload.choices.iter().enumerate().map(choose).collect();
        match (self.mistake, chunks.last_mut()) {
            (Mistake::WrongSecret, Some(last)) => last.entry.secret = vec![7; 32].into(),
            (Mistake::LacksLastChunk, _) => drop(chunks.pop()),
            _ => {}
        }
        chunks
    }
}

struct Uploader {
    seed: u64,
    client: Client,
    key: String,
    /// The leader and a follower.
    servers: Vec<Channel>,
}

fn named_commits(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&ClusterOptions::default().patient_members())?;
    cluster.dfsctl(["bucket", "create", "ledger"])?;
    let config = cluster.config()?;
    let leader = cluster.leader()?;
    let mut members = cluster.role("metadata-server")?;
    members.sort_by_key(|member| member.id != leader);
    tokio::runtime::Runtime::new()?.block_on(async {
        let dialer =
            Dialer::new(Tls::client(&config.ca_pem, Some(config.cluster_id)).map_err(DfsError::from)?);
        let mut servers = Vec::new();
        for member in &members[..2] {
            let channel = dialer.channel(&member.addresses["api"], Expect::any(Role::MetadataServer));
            servers.push(channel.map_err(DfsError::from)?);
        }
        let client = Client::connect(config.clone()).await?;
        let uploader = Uploader { seed: context.seed, client, key: cluster.admin_key()?, servers };
        let mut successes = 0;
        for round in 0..amount("CHAOS_UPLOADS", 40, 1000) {
            successes += uploader.drawn_attempts(round).await.with_context(|| format!("upload {round}"))?;
        }
        println!("  {successes} successful commits had the bytes that they named");
        uploader.completed_multipart().await.context("a multipart upload")?;
        uploader.several_pages().await.context("a file of two pages")
    })
}

impl Uploader {
    /// Returns how many commits succeeded.
    async fn drawn_attempts(&self, round: u64) -> Result<usize> {
        let draw = |what: &str, bound| content::number(self.seed, &format!("{round} {what}"), bound);
        let upload = self.begin(&format!("file-{round}"), 1 + draw("chunks", 3) as usize).await?;
        let only_rest = round.is_multiple_of(2);
        let (mut history, mut committed) = (Vec::new(), Vec::new());
        for step in 0..6 {
            let drawn = |side| Attempt::drawn(self.seed, &format!("{round} {step} {side}"), only_rest);
            let attempts: Vec<Attempt> = (0..=draw(&format!("{step} race"), 2)).map(drawn).collect();
            history.push(attempts.clone());
            let sending = attempts.iter().map(|attempt| self.commit(&upload, attempt));
            let outcomes = futures::future::join_all(sending).await;
            for (attempt, outcome) in attempts.into_iter().zip(outcomes) {
                if outcome.with_context(|| format!("{history:#?}"))? {
                    committed.push(attempt);
                }
            }
            if committed.is_empty() {
                let found = self.client.read(FileRef::from(upload.path.as_str())).await;
                ensure!(
                    found.is_err_and(|error| error.code == ErrorCode::NotFound),
                    "a file without a commit"
                );
            }
        }
        // Refusals over REST leave nothing behind, and a success can always be repeated.
        let last = match committed.first() {
            Some(first) => Some(Attempt { protocol: Protocol::Rest, ..first.clone() }),
            None => only_rest.then(|| Attempt::rest(Mistake::None, draw("last", 8))),
        };
        if let Some(last) = last {
            ensure!(self.commit(&upload, &last).await?, "{last:?} was refused after {history:#?}");
            committed.push(last);
        }
        Ok(committed.len())
    }

    /// Such an upload has ended too, but no commit has named its chunks.
    async fn completed_multipart(&self) -> Result<()> {
        let mut upload = self.begin("parts", 1).await?;
        let options = PutOptions::default();
        upload.id = self.client.begin_multipart(&upload.path, &options).await?;
        let part = self.client.put_part(&upload.path, upload.id, 1, vec![0; CHUNK_BYTES]).await?;
        self.client.complete_multipart(upload.id, &[part], &options).await?;
        ensure!(!self.commit(&upload, &Attempt::rest(Mistake::None, 0)).await?, "it took a commit");
        Ok(())
    }

    /// The first page of such a file is appended before its commit is decided.
    async fn several_pages(&self) -> Result<()> {
        let upload = self.begin("pages", MAX_PAGE_CHUNKS + 2).await?;
        for (mistake, pattern, succeeds) in [
            (Mistake::LacksLastChunk, 7, false),
            (Mistake::StaleVersion, 0, false),
            (Mistake::None, 1, false),
            (Mistake::WrongSecret, 0, false),
            (Mistake::None, 0, true),
            (Mistake::None, 1, false),
            (Mistake::None, 0, true),
        ] {
            let attempt = Attempt::rest(mistake, pattern);
            ensure!(self.commit(&upload, &attempt).await? == succeeds, "{attempt:?} should give {succeeds}");
        }
        Ok(())
    }

    /// Begins an upload, and sends both contents of each chunk. From the fourth chunk on, they repeat.
    async fn begin(&self, name: &str, chunks: usize) -> Result<TestUpload> {
        let path = format!("/ledger/{name}");
        let request = json!({"path": path, "size": chunks * CHUNK_BYTES});
        let plan = self.send(0, Ask::json("POST /init_upload", &request)).await?;
        let id: UploadId = plan.json()["upload_id"].as_str().with_context(|| plan.text.clone())?.parse()?;
        let mut sent = Vec::new();
        for number in 0..2 * chunks.min(3) {
            let plain = content::bytes(self.seed, &format!("{name} {number}"), CHUNK_BYTES);
            let chunk = self.client.put_chunk(id, number as u32 / 2, plain.clone().into()).await?;
            let entry = v1::PageChunk {
                chunk_id: chunk.chunk_id.to_vec().into(),
                size: chunk.size,
                secret: Bytes::copy_from_slice(chunk.secret.expose()),
                receipts: chunk.receipts,
                ..Default::default()
            };
            sent.push(SentChunk { plain, entry });
        }
        let choices = sent.as_chunks::<2>().0.iter().cycle().take(chunks).cloned().collect();
        Ok(TestUpload { id, path, choices })
    }

    /// Whether the attempt succeeded. If it did, the file must have its chunks.
    async fn commit(&self, upload: &TestUpload, attempt: &Attempt) -> Result<bool> {
        let chunks = attempt.chunks(upload);
        let entries: Vec<v1::PageChunk> = chunks.iter().map(|chunk| chunk.entry.clone()).collect();
        let commit = v1::CommitUploadRequest {
            mutation: Some(new_mutation()?),
            upload_id: upload.id.to_vec().into(),
            chunks: entries.len() as u32,
            size: (entries.len() * CHUNK_BYTES) as u64,
            if_version: (attempt.mistake == Mistake::StaleVersion).then_some(1),
            content_type: if attempt.mistake == Mistake::ContentType { "a\nb" } else { "" }.into(),
            ..Default::default()
        };
        let succeeded = match attempt.protocol {
            Protocol::Rest => {
                let ask = Ask::json("POST /commit_upload", &rest_body(upload.id, &commit, &entries)?);
                let answer = self.send(attempt.server, ask).await?;
                ensure!(answer.code < 500, "{} {}", answer.code, answer.text);
                answer.code == 200
            }
            Protocol::Pages(length) => {
                for (page, chunks) in entries.chunks(length).enumerate() {
                    let request = v1::AppendPageRequest {
                        mutation: Some(new_mutation()?),
                        upload_id: commit.upload_id.clone(),
                        first_index: (page * length) as u32,
                        chunks: chunks.to_vec(),
                        check_secrets: true,
                        ..Default::default()
                    };
                    if !self.call(attempt.server, "AppendPage", &request).await? {
                        return Ok(false);
                    }
                }
                self.call(attempt.server, "CommitUpload", &commit).await?
            }
            Protocol::Deferred => {
                let deferred = Some(v1::DeferredContent { chunks: entries, ..Default::default() });
                self.call(attempt.server, "CommitUpload", &v1::CommitUploadRequest { deferred, ..commit })
                    .await?
            }
        };
        if succeeded {
            let stored = self.client.read(FileRef::from(upload.path.as_str())).await;
            let stored = stored
                .with_context(|| format!("{attempt:?} was acknowledged, and the file is unreadable"))?;
            if stored != chunks.iter().flat_map(|chunk| chunk.plain.iter().copied()).collect::<Vec<u8>>() {
                bail!("{attempt:?} was acknowledged, and the file has other bytes");
            }
        }
        Ok(succeeded)
    }

    async fn call(&self, server: usize, method: &str, request: &impl Message) -> Result<bool> {
        let answer =
            self.send(server, Ask::grpc(&format!("Metadata/{method}"), &request.encode_to_vec())).await?;
        ensure!(answer.code != tonic::Code::Internal as u16, "{method}: {}", answer.text);
        Ok(answer.code == 0)
    }

    async fn send(&self, server: usize, ask: Ask) -> Result<Answer> {
        ask.send(&self.servers[server], Some(&self.key), "named-commits").await
    }
}

fn new_mutation() -> Result<v1::Mutation> {
    let mut id = [0; 16];
    getrandom::fill(&mut id).map_err(|error| anyhow::anyhow!("{error}"))?;
    Ok(v1::Mutation { request_id: id.to_vec().into(), ..Default::default() })
}

fn rest_body(upload: UploadId, commit: &v1::CommitUploadRequest, entries: &[v1::PageChunk]) -> Result<Value> {
    let mut chunks = Vec::new();
    for (index, entry) in entries.iter().enumerate() {
        chunks.push(json!({
            "index": index,
            "chunk_id": ChunkId::from_slice(&entry.chunk_id)?.to_string(),
            "size": entry.size,
            "secret": STANDARD.encode(&entry.secret),
            "receipts": entry.receipts.iter().map(|receipt| STANDARD.encode(receipt)).collect::<Vec<_>>(),
        }));
    }
    Ok(json!({
        "upload_id": upload.to_string(),
        "chunks": chunks,
        "if_version": commit.if_version,
        "content_type": commit.content_type,
    }))
}
