//! What becomes of the members when the cluster removes a disk. A machine of a grown cluster keeps a member, and a machine
//! that is left with two disks goes back to one member and a backup.

use dfs_client::{Client, v1};
use dfs_types::{Clock as _, SystemClock};

use crate::machine::disk_layout::{BACKUP_PERIOD_MS, MEMBERS};
use crate::serve::instance::Instance;
use crate::serve::manifest::{Manifest, MemberRecord, MemberState};
use crate::{CliError, format};

impl Manifest {
    /// Whether the members on removed disks stay, because no other member takes their place.
    pub fn needs_removed_members(&self) -> bool {
        let has_successor = self.members_in_use().next().is_some();
        match self.remote_members().next() {
            Some(_) => !has_successor,
            None => self.members.len() < MEMBERS,
        }
    }

    /// Whether a member on a removed disk can be removed now.
    pub(super) fn can_spare_member(&self) -> bool {
        let has_successor = self.members_in_use().any(|member| member.state == MemberState::Voter);
        self.members.len() >= MEMBERS && (has_successor || self.remote_members().next().is_none())
    }

    fn members_in_use(&self) -> impl Iterator<Item = &MemberRecord> {
        self.own_members().filter(|(number, _)| !self.disks[number].removed).map(|(_, member)| member)
    }
}

impl Instance {
    /// Takes one step. Returns whether nothing was left to do.
    pub(super) async fn move_members(&mut self, client: &Client) -> Result<bool, CliError> {
        let has_grown = self.manifest.remote_members().next().is_some();
        match has_grown {
            _ if !self.has_served => Ok(true),
            true => self.place_successor(client).await,
            false if self.manifest.metadata_disks().next().is_some() => self.leave_data_disks(client).await,
            false => self.reduce_to_one_member(client).await,
        }
    }

    async fn place_successor(&mut self, client: &Client) -> Result<bool, CliError> {
        if self.manifest.own_members().next().is_none() || !self.manifest.needs_removed_members() {
            return Ok(true);
        }
        // The removal of a whole machine drains all its disks first.
        let nodes = client.nodes().await?.nodes;
        let stays = |number: u32| {
            let name = self.manifest.node_name(number);
            nodes
                .iter()
                .any(|node| node.node_id == name && node.state() == v1::NodeState::Up && node.is_alive)
        };
        let found = self.disks.iter().find(|(number, disk)| disk.is_writable && stays(**number));
        let Some((&number, disk)) = found else { return Ok(true) };
        let path = disk.path.display().to_string();
        if self.seat_member(number) {
            self.output.note(format!("this machine's metadata server moves to {path}"));
        }
        Ok(false)
    }

    /// Two members stop when either disk dies. The one beside the backup leaves, once that backup is as new as it must be from then on.
    async fn reduce_to_one_member(&mut self, client: &Client) -> Result<bool, CliError> {
        let manifest = &self.manifest;
        let voters = manifest.members_in_use().filter(|member| member.state == MemberState::Voter).count();
        if (voters, manifest.own_members().count(), manifest.members.len()) != (2, 2, 2)
            || manifest.has_peers
            || self.missing_disks().next().is_some()
            || !self.disks.iter().all(|(number, disk)| disk.is_writable || manifest.disks[number].removed)
            || self.layout().members.len() > 1
        {
            return Ok(true);
        }
        let Some((number, _)) = self.backup_plan() else { return Ok(true) };
        let record = &manifest.disks[&number];
        if record.active_member().is_none()
            || !self.has_recent_backup(number)
            || !is_sound(&client.status().await?)
        {
            return Ok(true);
        }
        let note = format!(
            "two disks are left, so {} has a backup of the metadata in place of a metadata server",
            record.path.display()
        );
        self.take_member_out(number, note, client).await
    }

    pub(super) fn has_recent_backup(&self, disk: u32) -> bool {
        let now = SystemClock::new().unix_millis();
        let recent = format::time(now.saturating_sub(BACKUP_PERIOD_MS))..=format::time(now);
        self.backup_on(disk).is_some_and(|backup| recent.contains(&backup.taken))
    }

    /// Returns false, as a step does after which more may be left to do.
    pub(super) async fn take_member_out(
        &mut self,
        disk: u32,
        note: String,
        client: &Client,
    ) -> Result<bool, CliError> {
        let Some(member) = self.manifest.disks[&disk].active_member().cloned() else { return Ok(false) };
        client.remove_member(&member.name).await?;
        self.output.note(note);
        // At once: after a restart with a third disk, this would look like an operator's removal.
        self.manifest.members.remove(&member.name);
        self.manifest.disks.entry(disk).or_default().member =
            Some(MemberRecord { state: MemberState::Removed, ..member });
        self.apply(&v1::ServerRole::ALL).map(|()| false)
    }
}

/// Whether a member can be taken out: no other one may have metadata that the leader lacks, and all keep up.
pub(super) fn is_sound(status: &v1::ClusterStatusResponse) -> bool {
    status.rollback.is_none()
        && status.recovery.is_none()
        && status.members.iter().all(v1::Member::counts_for_quorum)
}
