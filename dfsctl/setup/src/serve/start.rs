//! The start: members, chunk servers, and last the gateway, so that a client's first request finds its key and its bucket.
//!
//! Each stage begins when the one before answers. A server that had to retry would wait for its own backoff.

use std::time::Duration;

use dfs_client::v1::ServerRole;
use dfs_client::{Client, ErrorCode};
use dfs_types::NodeId;
use dfsctl_kit::machine_config::ServeNote;
use futures::future::join_all;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};
use transport::probe::own_address;
use transport::{Dialer, Expect, Role, Tls};

use super::backup::way_off_failing_disk;
use super::default_code;
use super::files::{CA_PLACEHOLDER, ca_line};
use super::first_buckets::FirstBuckets;
use super::instance::Instance;
use super::manifest::{MemberRecord, MemberState, Phase};
use super::root_key::{self, RootKey};
use crate::http_environment::without_http_lines;
use crate::{CliError, Context, Exit, text_file};

/// After this time the start says what it waits for, or goes on without a server that it can spare.
pub(super) const PATIENCE: Duration = Duration::from_secs(10);
/// The leader takes a node at a new address only after the old one has been silent for a while.
const PATIENCE_AFTER_MOVE: Duration = Duration::from_secs(40);
/// In place of the lines for S3 tools, as after a restore. The file still has those for curl.
const NO_KEY_PAIR: &str = "# No S3 credentials are stored here: `dfsctl s3key create` makes some.\n";

/// A member, and the status and the body of its `/ready`.
pub(super) type MemberProbe = (MemberRecord, Option<u16>, String);

/// Polls often at first, and less so the longer it takes.
pub(super) struct Poll(pub Instant);

impl Poll {
    pub fn begin() -> Self {
        Self(Instant::now())
    }

    pub fn is_late(&self) -> bool {
        self.0.elapsed() > PATIENCE
    }

    pub async fn wait(&self) {
        sleep((self.0.elapsed() / 20).clamp(Duration::from_millis(4), Duration::from_secs(2))).await;
    }
}

impl Instance {
    pub async fn start(
        &mut self,
        pair: Option<RootKey>,
        buckets: FirstBuckets,
        context: &Context,
    ) -> Result<(), CliError> {
        self.note = ServeNote::take();
        self.leave_note();
        // A member that went back in time leads for a moment, and then gives way to the others.
        loop {
            self.await_leader().await?;
            match self.start_under_leader(pair.clone(), buckets.clone(), context).await {
                Err(error) if error.exit == Exit::Unavailable && !self.has_served => {
                    let error = self.explained(error).await;
                    self.report::<()>("leader", Err(error));
                    sleep(Duration::from_secs(1)).await;
                }
                outcome => return outcome,
            }
        }
    }

    async fn start_under_leader(
        &mut self,
        pair: Option<RootKey>,
        buckets: FirstBuckets,
        context: &Context,
    ) -> Result<(), CliError> {
        let client = self.admin_client().await?;
        let is_new = self.manifest.phase == Phase::Founding;
        let mut patience = PATIENCE;
        if !is_new {
            self.await_own_history(&client).await?;
        }
        if is_new {
            let chunk_disks: Vec<_> = self.present_data_disks().map(|(_, disk)| disk.path.clone()).collect();
            default_code::choose(&chunk_disks, &client, self.output).await?;
            self.manifest.phase = Phase::Running;
            self.await_members(&client, true).await?;
            if self.manifest.members.len() > 1 {
                self.output.note("all metadata servers are members now: none waits for a command");
            }
            self.save()?;
            self.run_servers(ServerRole::Metadata)?;
        } else if self.has_moved() {
            patience = PATIENCE_AFTER_MOVE;
            self.await_members(&client, false).await?;
        } else if self.manifest.own_members().any(|(_, member)| member.state == MemberState::Joining) {
            // So that the cluster lists the members of added disks before anything reports on it.
            self.await_members(&client, false).await?;
        }
        self.run_servers(ServerRole::Chunk)?;
        let access_key = self.set_up_keys(pair, &client).await;
        let access_key = self.unless_full(access_key, "the key pair")?.flatten();

        self.await_nodes(&client, is_new, patience).await?;
        if !is_new {
            self.look_for_rollback(&client).await;
        }
        // Disks without a member have waited for a new master key, which the next backup may need.
        let saved = self.save();
        self.report("save", saved);
        let created = buckets.create(&client, self.output).await;
        self.unless_full(created, "the buckets")?;
        self.first_backup(&client).await;
        self.run_servers(ServerRole::Gateway)?;
        self.has_served = true;
        let poll = Poll::begin();
        while TcpStream::connect(own_address((self.endpoint.listen, self.endpoint.s3_port).into()))
            .await
            .is_err()
        {
            self.must_not_have_ended(ServerRole::Gateway, true)?;
            poll.wait().await;
        }
        self.greet(access_key.as_deref(), &client, context).await
    }

    /// Returns the administrator's access key.
    async fn set_up_keys(
        &mut self,
        pair: Option<RootKey>,
        client: &Client,
    ) -> Result<Option<String>, CliError> {
        self.install_issuer(client).await?;
        let home = self.home()?;
        let s3_env = home.pinned("s3.env");
        let access_key =
            root_key::apply(pair, client, &self.endpoint, &s3_env, &home.file("ca.pem"), self.output).await?;
        let lines = text_file::read(&s3_env).unwrap_or_default();
        self.manifest.s3_env = match without_http_lines(&lines) {
            "" => NO_KEY_PAIR.to_owned(),
            lines => lines.replace(&ca_line(home), CA_PLACEHOLDER),
        };
        let saved = self.save();
        self.report("save", saved);
        Ok(access_key)
    }

    /// A server whose disk is full, or whose metadata went back in time, must start, so that an operator can mend that.
    fn unless_full<T>(&mut self, outcome: Result<T, CliError>, what: &str) -> Result<Option<T>, CliError> {
        match outcome {
            Err(error) if ErrorCode::from_word(error.code) == Some(ErrorCode::NoSpace) => {
                let hint = format!("a change of {what} takes effect at the next start with free space");
                Ok(self.report(what, Err(error.with_hint(hint))))
            }
            Err(error) if matches!(error.reason(), "rollback_suspected" | "member_ahead") => {
                let hint = format!(
                    "a change of {what} takes effect at the first start after the recovery has opened"
                );
                Ok(self.report(what, Err(error.with_hint(hint))))
            }
            outcome => outcome.map(Some),
        }
    }

    fn has_moved(&self) -> bool {
        let manifest = &self.manifest;
        manifest.own_members().any(|(_, own)| {
            manifest.members.get(&own.name).is_some_and(|old| *old != manifest.address(own.port))
        })
    }

    /// A new cluster waits for all of them, without a limit.
    pub async fn await_nodes(
        &mut self,
        client: &Client,
        is_new: bool,
        patience: Duration,
    ) -> Result<(), CliError> {
        let poll = Poll::begin();
        while !self.follow_nodes(client).await.unwrap_or(false) && (is_new || poll.0.elapsed() < patience) {
            self.must_not_have_ended(ServerRole::Chunk, is_new)?;
            poll.wait().await;
        }
        Ok(())
    }

    /// The member starts again with the backup, and until then it is ready as the empty cluster, whose key `founding` has.
    pub async fn await_restored(&self, founding: &Client) -> Result<(), CliError> {
        let poll = Poll::begin();
        while !founding.status().await.is_err_and(|error| Exit::from(error.code) == Exit::Denied) {
            self.must_not_have_ended(ServerRole::Metadata, true)?;
            poll.wait().await;
        }
        Ok(())
    }

    /// A new cluster acknowledges no write before all its members vote.
    async fn await_members(&mut self, client: &Client, is_new: bool) -> Result<(), CliError> {
        let poll = Poll::begin();
        loop {
            match self.follow_members(client).await {
                Ok(true) => return Ok(()),
                _ if poll.is_late() && !is_new => return Ok(()),
                outcome if poll.is_late() => drop(self.report("members", outcome)),
                _ => {}
            }
            self.must_not_have_ended(ServerRole::Metadata, is_new)?;
            poll.wait().await;
        }
    }

    /// Starts the members. It waits without a limit: a disk may be mounted yet, and `dfsctl cluster recover` needs them running.
    pub async fn await_leader(&mut self) -> Result<(), CliError> {
        let poll = Poll::begin();
        self.run_servers(ServerRole::Metadata)?;
        if self.manifest.remote_members().next().is_some() {
            return Ok(());
        }
        loop {
            let mut is_explained = false;
            let probes = self.probe_members().await?;
            for (member, status, body) in &probes {
                if *status == Some(200) {
                    return Ok(());
                }
                is_explained |= self.heed_lone_member(member, body).await?;
            }
            self.must_not_have_ended(ServerRole::Metadata, self.manifest.phase != Phase::Running)?;
            if poll.is_late() && !is_explained {
                if self.follow_unnoticed_growth().await {
                    return Ok(());
                }
                let hint =
                    "they need most of their disks. If those are lost for good, see `dfsctl cluster recover`";
                let waiting = CliError::failed("waiting for the metadata servers").with_hint(hint);
                let error = self.standstill(&probes).await.unwrap_or(waiting);
                self.report::<()>("leader", Err(error));
                if self.follow_disks().await {
                    self.apply(&[ServerRole::Metadata])?;
                }
            }
            poll.wait().await;
        }
    }

    /// Asks each member here for `/ready`. One that does not respond is left out.
    pub async fn probe_members(&self) -> Result<Vec<MemberProbe>, CliError> {
        let dialer = &Dialer::new(Tls::client(self.kit.root.cert_pem().as_bytes(), Some(self.kit.cluster))?);
        let mut probes = Vec::new();
        for (_, member) in self.manifest.own_members() {
            let expect = Expect::server(Role::MetadataServer, NodeId::new(member.name.as_str())?);
            let address = own_address((self.listen_ip(), member.port).into()).to_string();
            probes.push(async move {
                let got = transport::probe(dialer, &address, &expect, "/ready").await.ok()?;
                Some((member.clone(), got.status, got.body))
            });
        }
        Ok(join_all(probes).await.into_iter().flatten().collect())
    }

    /// One server that ends may have a bad disk. If all do, a setting is wrong.
    fn must_not_have_ended(&self, role: ServerRole, needs_all: bool) -> Result<(), CliError> {
        let of_role = self.processes.values().filter(|process| process.role == role);
        let endings: Vec<_> = of_role.map(|process| process.supervised.last_ending()).collect();
        match endings.iter().flatten().next() {
            Some(ending)
                if needs_all || (endings.iter().all(Option::is_some) && !self.manifest.has_peers) =>
            {
                let members = self.manifest.own_members().filter_map(|(number, _)| self.disks.get(&number));
                let read_only =
                    members.filter(|_| role == ServerRole::Metadata).find(|disk| disk.is_read_only());
                let hint = read_only.map_or("its own message is above".to_owned(), |disk| {
                    format!("{} is read-only. {}", disk.path.display(), way_off_failing_disk(&disk.path))
                });
                Err(CliError::failed(format!("the start failed: {ending}")).with_hint(hint))
            }
            _ => Ok(()),
        }
    }
}
