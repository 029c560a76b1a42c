//! Keeps the cluster and the manifest in step: adds this machine's members, hands a node over to its new disk, and notes what
//! the cluster has removed.

mod beside_ssd;
mod moves;

use cluster_health::machines::machine_of;
use dfs_client::{Client, ErrorCode, v1};
use tokio::time::timeout;

use super::disk::Disk;
use super::history::former_name;
use super::instance::Instance;
use super::manifest::{DiskRecord, MemberState, Phase};
use super::start::PATIENCE;
use crate::CliError;
use crate::machine::disk_layout::{DiskLayout, MEMBERS, member_dir};
use crate::node::redundancy::must_be_redundant;

impl Instance {
    /// For a server without metadata disks, by devices. Folders that all seem to share one count as disks: a virtual machine or Docker Desktop can hide its host's.
    pub fn layout(&self) -> DiskLayout {
        let in_use = self.disks.iter().filter(|(number, _)| !self.manifest.disks[*number].removed);
        let mut in_use: Vec<_> = in_use.collect();
        in_use.sort_by_key(|(number, _)| self.manifest.disks[*number].active_member().is_none());
        let paths: Vec<_> = in_use.into_iter().map(|(_, disk)| disk.path.clone()).collect();
        match DiskLayout::of(&paths) {
            layout if layout.members.len() > 1 || layout.backup.is_some() => layout,
            _ if paths.len() >= MEMBERS => {
                DiskLayout { members: paths[..MEMBERS].to_vec(), ..DiskLayout::default() }
            }
            layout => DiskLayout { backup: paths.get(1).cloned(), ..layout },
        }
    }

    /// Once other machines have members, the operator places them.
    pub fn place_members(&mut self) {
        if self.manifest.remote_members().next().is_some() || self.place_beside_metadata_disks() {
            return;
        }
        let wanted = self.layout().members;
        // A member that an operator has removed stays out, unless only one is left. One that made way for a metadata disk returns.
        let may_return = self.manifest.own_members().count() == 1 || self.manifest.has_had_metadata_disk();
        let is_free =
            |record: &DiskRecord| record.member.is_none() || (may_return && record.active_member().is_none());
        for path in &wanted {
            let number = self.disks.iter().find(|(_, disk)| disk.path == *path).map(|(number, _)| *number);
            if let Some(number) = number.filter(|number| is_free(&self.manifest.disks[number]))
                && self.manifest.own_members().count() < wanted.len()
            {
                self.seat_member(number);
            }
        }
    }

    /// Gives this disk a new member, unless its former one still runs or its data cannot be set aside.
    fn seat_member(&mut self, number: u32) -> bool {
        if self.manifest.disks[&number]
            .member
            .as_ref()
            .is_some_and(|old| self.processes.contains_key(&old.name))
        {
            return false;
        }
        // A disk that has turned up after a restore has the metadata from before it.
        let disk = &self.disks[&number];
        if disk.has_member_data() && self.set_member_aside(disk).is_err() {
            return false;
        }
        self.manifest.add_member(number);
        // The key of a former member of this name may be revoked.
        if let Some(member) = &self.manifest.disks[&number].member {
            self.manifest.credentials.remove(&member.name);
        }
        true
    }

    pub fn set_member_aside(&self, disk: &Disk) -> Result<(), CliError> {
        let former = former_name(&disk.pinned("member"));
        std::fs::rename(disk.pinned("member"), &former)
            .map_err(|error| CliError::io(format!("renaming {}", disk.file("member").display()), error))?;
        self.output.warning(format!(
            "{} had metadata that this server does not use: it is kept in {}",
            disk.path.display(),
            disk.file(&former.file_name().unwrap_or_default().to_string_lossy()).display()
        ));
        Ok(())
    }

    /// Machines may have joined just before the last stop, so that the manifest lacks their members. The members here that have made
    /// room for them still know them. Returns whether the manifest has them now, on the word of their leader.
    pub async fn follow_unnoticed_growth(&mut self) -> bool {
        if self.manifest.phase != Phase::Running {
            return false;
        }
        let Some(client) = self.client_of_other_machines().await else { return false };
        if !timeout(PATIENCE, client.members()).await.is_ok_and(|listed| listed.is_ok()) {
            return false;
        }
        // The upkeep repeats a step that fails, and reports it.
        drop(self.follow_members(&client).await);
        if self.manifest.remote_members().next().is_none() {
            return false;
        }
        self.manifest.has_peers = true;
        let applied = self.apply(&[v1::ServerRole::Metadata]);
        self.report("save", applied);
        true
    }

    /// None if no member here knows of one elsewhere.
    async fn client_of_other_machines(&self) -> Option<Client> {
        let own = self.connect(&self.manifest.admin_key).await.ok()?;
        let surveys = own.surveys().await.into_iter().filter_map(|(_, says)| says.ok());
        let is_remote = |member: &v1::SurveyedMember| {
            self.manifest.disks.values().flat_map(|disk| &disk.member).all(|here| here.name != member.name)
        };
        let remote = surveys.flat_map(|says| says.members).filter(is_remote);
        let mut config = own.config().clone();
        config.members = remote.map(|member| member.address).collect();
        config.members.sort();
        config.members.dedup();
        if config.members.is_empty() { None } else { Client::connect(config).await.ok() }
    }

    /// Returns whether nothing was left to do.
    pub async fn follow_members(&mut self, client: &Client) -> Result<bool, CliError> {
        let listed = client.members().await?;
        self.must_know_members(&listed, client).await?;
        if self.manifest.restored_from.is_some() && client.status().await?.recovery.is_none() {
            self.manifest.restored_from = None;
        }
        let listed = listed.members;
        self.manifest.members =
            listed.iter().map(|member| (member.name.clone(), member.address.clone())).collect();
        let own: Vec<_> =
            self.manifest.own_members().map(|(number, member)| (number, member.clone())).collect();
        let (mut outcome, had_on_data_disks) = (Ok(true), self.members_on_data_disks());
        for (number, mut member) in own {
            let (name, address) = (&member.name, self.manifest.address(member.port));
            let entries: Vec<_> = listed.iter().filter(|entry| entry.name == *name).collect();
            let votes = |entry: &v1::Member| entry.voter && entry.reachable && entry.address == address;
            let is_voter = matches!(entries[..], [one] if votes(one));
            if entries.is_empty() && member.state == MemberState::Voter {
                // A recovery goes on from one member, and leaves the others out without retiring them.
                let is_left_out = self.manifest.remote_members().next().is_none()
                    && client.status().await?.recovery.is_some();
                member.state = if is_left_out { MemberState::Joining } else { MemberState::Removed };
                self.output.note(format!("{name} is no member of the cluster any more"));
            } else if self.manifest.disks[&number].removed
                && !entries.is_empty()
                && self.manifest.can_spare_member()
            {
                outcome = client.remove_member(name).await.and(outcome).map(|_| false);
            } else if is_voter {
                member.state = MemberState::Voter;
            } else if entries.iter().any(|entry| entry.waits_to_be_added)
                && member_dir(&self.manifest.disks[&number].path).join("damaged").exists()
            {
                // Its disk may fail again and again. `dfsctl cluster check` asks the operator.
            } else if self.processes.contains_key(name) {
                match client.add_member(name, &address).await {
                    Err(error) if error.code == ErrorCode::FailedPrecondition => {
                        self.report_own_history(number, name, error, client).await
                    }
                    Err(error) => outcome = Err(error),
                    // At once: a member that an operator removes before the next round would be added again.
                    Ok(added) if added.members.iter().any(|entry| entry.name == *name && votes(entry)) => {
                        member.state = MemberState::Voter;
                    }
                    Ok(_) => {}
                }
                outcome = outcome.map(|_| false);
            }
            self.manifest.disks.entry(number).or_default().member = Some(member);
        }
        self.follow_metadata_disks(&listed, had_on_data_disks);
        Ok(outcome? && self.move_members(client).await?)
    }

    /// Returns whether all nodes that need no new disk are up, and listed at their present addresses.
    pub async fn follow_nodes(&mut self, client: &Client) -> Result<bool, CliError> {
        let nodes = client.nodes().await?.nodes;
        let is_remote = |node: &v1::NodeInfo| {
            node.state() != v1::NodeState::Removed
                && machine_of(&node.node_id) != Some(&self.manifest.machine)
        };
        self.manifest.has_peers =
            nodes.iter().any(is_remote) || self.manifest.remote_members().next().is_some();
        let mut are_up = true;
        let records: Vec<_> =
            self.manifest.data_disks().map(|(number, record)| (number, record.clone())).collect();
        for (number, record) in records {
            let name = self.manifest.node_name(number);
            let node = match nodes.iter().find(|node| node.node_id == name && !node.incarnation.is_empty()) {
                Some(node) => node.clone(),
                None => match client.node(&name).await {
                    Err(error) if error.code == ErrorCode::NodeNotFound => v1::NodeInfo::default(),
                    node => node?,
                },
            };
            if node.state() == v1::NodeState::Removed {
                self.manifest.disks.entry(number).or_default().removed = true;
            } else if let Some(disk) = self.disks.get(&number) {
                if disk.has_chunk_store() && node.address != self.manifest.address(record.port) {
                    are_up = false;
                } else if node.waits_for.is_empty() {
                    are_up &= node.is_alive && node.free.is_some();
                } else if !disk.has_chunk_store() {
                    self.replace_disk(number, name, client).await;
                }
            }
        }
        self.knows_removals = true;
        Ok(are_up)
    }

    /// Gives the old disk up only if all its chunks have another copy. That can take minutes to find out.
    async fn replace_disk(&mut self, number: u32, name: String, client: &Client) {
        if self.replacements.get(&number).is_some_and(|task| !task.is_finished()) {
            return;
        }
        if let Some(task) = self.replacements.remove(&number) {
            self.report(&format!("replace {number}"), task.await.unwrap_or(Ok(())));
            return;
        }
        let (client, output) = (client.clone(), self.output);
        let replace = async move {
            must_be_redundant(&client, &name, output).await?;
            client.replace_node(&name).await?;
            output.note(format!("{name} runs on its new disk, and repair makes its copies again"));
            Ok(())
        };
        self.replacements.insert(number, tokio::spawn(replace));
    }
}
