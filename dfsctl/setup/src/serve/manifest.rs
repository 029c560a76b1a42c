//! `serve.json`: what `serve` knows of its machine. Every disk has all of it, so any one is enough to go on.

use std::collections::BTreeMap;
use std::path::PathBuf;

use dfs_client::v1::ServerRole;
use dfs_proto::join::address;
use serde::{Deserialize, Serialize};

/// The newest. It is written only for a server that has had a metadata disk, which older releases would give a chunk server.
pub(super) const FORMAT: u32 = 2;
const FORMAT_OF_DATA_DISKS: u32 = 1;
/// Metadata disks are numbered from here, so that the names of chunk servers have no gaps.
const FIRST_METADATA_DISK: u32 = 1001;

/// Whether it has a member and no chunk server.
pub(super) fn is_metadata_disk(number: u32) -> bool {
    number >= FIRST_METADATA_DISK
}

/// The file on one disk.
#[derive(Serialize, Deserialize)]
pub(super) struct Label {
    pub format: u32,
    /// Its number in [`Manifest::disks`].
    pub disk: u32,
    pub manifest: Manifest,
}

#[derive(Serialize, Deserialize, Clone, PartialEq, Default)]
pub(super) struct Manifest {
    /// Grows with each change. A disk that was away has a lower one.
    pub generation: u64,
    pub cluster_id: String,
    /// Drawn by a restore onto folders that are all new. It tells their disks from the lost ones, which have the same numbers.
    #[serde(default)]
    pub restore_id: String,
    pub phase: Phase,
    /// The history mark of the backup that was restored, until its recovery has ended. A disk that turns up with this entry has
    /// what the restore has lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_from: Option<String>,
    pub machine: String,
    /// What members and chunk servers advertise.
    pub host: String,
    /// None: on each disk.
    pub kit: Option<PathBuf>,
    pub disks: BTreeMap<u32, DiskRecord>,
    /// While there is one metadata disk, data disks get no members beside it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub single_member: bool,
    /// Names and addresses, as the cluster listed them last.
    pub members: BTreeMap<String, String>,
    /// Whether other machines have joined.
    pub has_peers: bool,
    /// By the server's name.
    pub credentials: BTreeMap<String, Credential>,
    pub admin_key: String,
    /// The lines for S3 tools, with a placeholder for the disk.
    pub s3_env: String,
}

/// Only while founding or restoring may a blank member found a cluster. No chunk server runs then.
#[derive(Serialize, Deserialize, Clone, PartialEq, Default)]
#[serde(rename_all = "snake_case")]
pub(super) enum Phase {
    #[default]
    Founding,
    Running,
    /// No backup has the key of the empty cluster, so its refusal shows that the restore is done.
    Restoring {
        founding_key: String,
        position: u64,
        /// No disk has survived.
        #[serde(default)]
        needs_refill: bool,
    },
    /// The metadata of the backup at this position is restored, and its chunks are not.
    Refilling {
        position: u64,
    },
}

#[derive(Serialize, Deserialize, Clone, PartialEq, Default)]
pub(super) struct DiskRecord {
    /// Where it was seen last.
    pub path: PathBuf,
    /// See [`super::disk::mount_depth`].
    pub mount_depth: usize,
    /// Of its chunk server: 0 until one is chosen.
    pub port: u16,
    /// The cluster has removed its node, or the member of a metadata disk.
    pub removed: bool,
    pub member: Option<MemberRecord>,
}

#[derive(Serialize, Deserialize, Clone, PartialEq)]
pub(super) struct MemberRecord {
    pub name: String,
    pub port: u16,
    pub state: MemberState,
}

#[derive(Serialize, Deserialize, Clone, Copy, PartialEq)]
#[serde(rename_all = "snake_case")]
pub(super) enum MemberState {
    Joining,
    Voter,
    Removed,
}

#[derive(Serialize, Deserialize, Clone, PartialEq)]
pub(super) struct Credential {
    pub key: String,
    pub chain: String,
    pub hosts: Vec<String>,
}

/// A server that belongs on this machine.
pub(super) struct LocalServer {
    pub name: String,
    pub role: ServerRole,
    /// None for the gateway, as its port is 0.
    pub disk: Option<u32>,
    pub port: u16,
}

impl Label {
    pub fn new(disk: u32, manifest: Manifest) -> Self {
        let format = if manifest.has_had_metadata_disk() { FORMAT } else { FORMAT_OF_DATA_DISKS };
        Self { format, disk, manifest }
    }
}

impl DiskRecord {
    pub fn active_member(&self) -> Option<&MemberRecord> {
        self.member.as_ref().filter(|member| member.state != MemberState::Removed)
    }

    /// A member that outlasts the node on its disk still needs the master key.
    pub fn has_left(&self) -> bool {
        self.removed && self.active_member().is_none()
    }
}

impl Manifest {
    pub fn node_name(&self, disk: u32) -> String {
        format!("{}-disk{disk}", self.machine)
    }

    /// The server by whose name an operator removes this disk.
    pub fn server_on(&self, disk: u32) -> String {
        let member = self.disks.get(&disk).and_then(|record| record.member.as_ref());
        match (is_metadata_disk(disk), member) {
            (true, Some(member)) => member.name.clone(),
            (true, None) => format!("{}-meta", self.node_name(disk)),
            (false, _) => self.node_name(disk),
        }
    }

    pub fn first_member_name(&self) -> String {
        format!("{}-meta", self.machine)
    }

    pub fn gateway_name(&self) -> String {
        format!("{}-gateway", self.machine)
    }

    pub fn address(&self, port: u16) -> String {
        address(&self.host, port.into())
    }

    pub fn has_had_metadata_disk(&self) -> bool {
        self.disks.keys().any(|number| is_metadata_disk(*number))
    }

    /// Those that have a chunk server, also if they are missing.
    pub fn data_disks(&self) -> impl Iterator<Item = (u32, &DiskRecord)> {
        let all = self.disks.range(..FIRST_METADATA_DISK).map(|(number, record)| (*number, record));
        all.filter(|(_, record)| !record.removed)
    }

    /// For a new disk.
    pub fn next_number(&self, is_for_metadata: bool) -> u32 {
        let mut same_kind = self.disks.keys().filter(|number| is_metadata_disk(**number) == is_for_metadata);
        same_kind.next_back().map_or(if is_for_metadata { FIRST_METADATA_DISK } else { 1 }, |last| last + 1)
    }

    /// Whether nothing is written to this disk. If all have left, the gateway still needs its files on them.
    pub fn is_retired(&self, disk: u32) -> bool {
        self.disks.get(&disk).is_some_and(DiskRecord::has_left)
            && !self.disks.values().all(DiskRecord::has_left)
    }

    /// With the numbers of their disks.
    pub fn own_members(&self) -> impl Iterator<Item = (u32, &MemberRecord)> {
        self.disks.iter().filter_map(|(number, disk)| Some((*number, disk.active_member()?)))
    }

    /// The addresses of the members on other machines.
    pub fn remote_members(&self) -> impl Iterator<Item = &String> {
        let is_remote = |name: &String| self.own_members().all(|(_, own)| own.name != *name);
        self.members.iter().filter(move |(name, _)| is_remote(name)).map(|(_, address)| address)
    }

    /// All but the removed ones.
    pub fn servers(&self) -> Vec<LocalServer> {
        let server = |name, role, disk, port| LocalServer { name, role, disk, port };
        let mut all = vec![server(self.gateway_name(), ServerRole::Gateway, None, 0)];
        for (number, member) in self.own_members() {
            all.push(server(member.name.clone(), ServerRole::Metadata, Some(number), member.port));
        }
        for (number, disk) in self.data_disks() {
            all.push(server(self.node_name(number), ServerRole::Chunk, Some(number), disk.port));
        }
        all
    }

    /// The first one is `M-meta`, which stays when the cluster grows. The others are named after their disks.
    pub fn add_member(&mut self, disk: u32) {
        let first = self.first_member_name();
        let is_taken = self.disks.values().flat_map(|disk| &disk.member).any(|member| member.name == first);
        let name = if is_taken { format!("{}-meta", self.node_name(disk)) } else { first };
        self.disks.entry(disk).or_default().member =
            Some(MemberRecord { name, port: 0, state: MemberState::Joining });
    }
}
