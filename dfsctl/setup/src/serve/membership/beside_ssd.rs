//! The members of a server with metadata disks. Each of those has one, and data disks make up three. Only a server that had a
//! single member when it got its single metadata disk stays at one, with a backup: nothing here goes from three to one by itself,
//! unless just two disks are left.
//!
//! A member is first added and then removed, and only while all members keep up.

use std::collections::BTreeSet;
use std::path::Path;

use dfs_client::{Client, v1};
use server_kit::device::backing_of;

use super::moves::is_sound;
use crate::CliError;
use crate::machine::disk_layout::MEMBERS;
use crate::serve::instance::Instance;
use crate::serve::manifest::{Manifest, MemberState, is_metadata_disk};

impl Manifest {
    /// How many members belong on data disks. None without a metadata disk.
    fn wanted_on_data_disks(&self) -> Option<usize> {
        let data_disks = self.data_disks().count();
        match self.metadata_disks().count() {
            0 => None,
            1 if self.single_member || data_disks < MEMBERS - 1 => Some(0),
            count => Some(MEMBERS.saturating_sub(count)),
        }
    }

    /// The data disks in use that have a member, first those that should keep it. `M-meta` comes last, because it is the one that
    /// a machine keeps when the cluster grows.
    fn data_disks_with_members(&self) -> Vec<u32> {
        let members =
            self.data_disks().filter_map(|(number, record)| Some((number, record.active_member()?)));
        let mut members: Vec<_> = members.collect();
        members.sort_by_key(|(_, member)| member.name == self.first_member_name());
        members.into_iter().map(|(number, _)| number).collect()
    }

    /// Whether the member on this disk is the third beside two on metadata disks, which commit faster without it.
    pub fn avoids_leading(&self, disk: u32) -> bool {
        self.wanted_on_data_disks() == Some(1)
            && self.remote_members().next().is_none()
            && self.data_disks_with_members().first() == Some(&disk)
    }

    /// Whether a metadata disk is in use, and yet no quorum is without a data disk.
    pub fn commits_wait_for_data_disk(&self) -> bool {
        self.wanted_on_data_disks() == Some(MEMBERS - 1) && self.remote_members().next().is_none()
    }

    /// The data disk whose member leaves next.
    fn surplus_member(&self) -> Option<u32> {
        let wanted = self.wanted_on_data_disks()?;
        self.data_disks_with_members().into_iter().skip(wanted).next_back()
    }
}

impl Instance {
    /// Returns false if there is no metadata disk.
    pub(super) fn place_beside_metadata_disks(&mut self) -> bool {
        let Some(wanted) = self.manifest.wanted_on_data_disks() else { return false };
        let vacant = self.manifest.metadata_disks().filter(|(_, record)| record.member.is_none());
        let vacant: Vec<_> =
            vacant.map(|(number, _)| number).filter(|number| self.disks.contains_key(number)).collect();
        for number in vacant {
            self.seat_member(number);
        }
        while self.manifest.data_disks_with_members().len() < wanted
            && self.data_disk_for_member().is_some_and(|number| self.seat_member(number))
        {}
        true
    }

    /// On a device without a member if possible, and not where one was removed.
    fn data_disk_for_member(&self) -> Option<u32> {
        let device = |path: &Path| backing_of(path).device;
        let members = self.manifest.own_members().filter_map(|(number, _)| self.disks.get(&number));
        let (taken, system) =
            (members.map(|disk| device(&disk.path)).collect::<BTreeSet<_>>(), device(Path::new("/")));
        let free = self.manifest.data_disks().filter(|(number, record)| {
            record.active_member().is_none() && self.disks.get(number).is_some_and(|disk| disk.is_writable)
        });
        let best = free.min_by_key(|(_, record)| {
            let own = device(&record.path);
            (taken.contains(&own), record.member.is_some(), own == system)
        });
        best.map(|(number, _)| number)
    }

    /// A metadata disk goes with its member. `had_on_data_disks`: [`Self::members_on_data_disks`] before the manifest followed `listed`.
    pub(super) fn follow_metadata_disks(&mut self, listed: &[v1::Member], had_on_data_disks: usize) {
        let left_out = self.left_out_metadata_disks();
        let gone = self.manifest.metadata_disks().filter(|(number, record)| {
            let is_listed =
                record.member.iter().any(|own| listed.iter().any(|member| member.name == own.name));
            let was_removed = record.member.iter().any(|own| own.state == MemberState::Removed);
            // `dfsctl cluster recover` leaves no member that an operator could remove.
            was_removed || (!is_listed && left_out.contains(number))
        });
        for number in gone.map(|(number, _)| number).collect::<Vec<_>>() {
            self.manifest.retire_metadata_disk(number);
        }
        // An operator has removed all members but that on the metadata disk.
        if listed.len() == 1
            && self.members_on_data_disks() < had_on_data_disks
            && self.manifest.metadata_disks().count() == 1
        {
            self.manifest.single_member = true;
        }
    }

    pub(super) fn members_on_data_disks(&self) -> usize {
        self.manifest.data_disks_with_members().len()
    }

    /// Takes one step. Returns whether nothing is left to do for now.
    pub(super) async fn leave_data_disks(&mut self, client: &Client) -> Result<bool, CliError> {
        let manifest = &self.manifest;
        let Some(number) = manifest.surplus_member() else { return Ok(true) };
        let is_ready = |number: u32| {
            let is_voter = manifest.disks[&number]
                .active_member()
                .is_some_and(|member| member.state == MemberState::Voter);
            is_voter && self.disks.get(&number).is_some_and(|disk| disk.is_writable)
        };
        let own: Vec<_> = manifest.own_members().map(|(number, _)| number).collect();
        if !manifest.metadata_disks().map(|(number, _)| number).chain(own.iter().copied()).all(is_ready)
            || own.iter().any(|number| !is_metadata_disk(*number) && manifest.disks[number].removed)
        {
            return Ok(true);
        }
        let has_backup = || self.backup_plan().is_some_and(|(target, _)| self.has_recent_backup(target));
        if (own.len() <= MEMBERS && !has_backup()) || !is_sound(&client.status().await?) {
            return Ok(true);
        }
        let note = format!("the metadata has moved off {}", manifest.disks[&number].path.display());
        self.take_member_out(number, note, client).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a disk, in the order in which they were added: `d` for data, `s` for metadata. A capital one has a member.
    fn server(disks: &str, single_member: bool) -> Manifest {
        let mut manifest = Manifest { machine: "m".to_owned(), single_member, ..Manifest::default() };
        for letter in disks.chars() {
            let number = manifest.next_number(letter.eq_ignore_ascii_case(&'s'));
            manifest.disks.entry(number).or_default();
            if letter.is_uppercase() {
                manifest.add_member(number);
            }
        }
        manifest
    }

    #[test]
    fn members_leave_data_disks_but_three_never_become_one() {
        let staying = |disks: &str, single_member| {
            let mut manifest = server(disks, single_member);
            while let Some(number) = manifest.surplus_member() {
                manifest.disks.entry(number).or_default().member = None;
            }
            manifest.own_members().map(|(number, _)| number).collect::<Vec<_>>()
        };
        assert_eq!(staying("DDDd", false), [1, 2, 3]);
        assert_eq!(staying("DDDdS", false), [2, 3, 1001]);
        assert_eq!(staying("DDDdSS", false), [2, 1001, 1002]);
        assert_eq!(staying("DDDdSSS", false), [1001, 1002, 1003]);
        assert_eq!(staying("DdS", true), [1001]);
        assert_eq!(staying("DS", false), [1001], "two disks have no room for three");
    }

    #[test]
    fn at_most_one_member_avoids_leading_and_only_beside_two_metadata_disks() {
        let avoiding = |disks: &str| {
            let manifest = server(disks, false);
            manifest
                .disks
                .keys()
                .copied()
                .filter(|number| manifest.avoids_leading(*number))
                .collect::<Vec<_>>()
        };
        assert_eq!([avoiding("SSDd"), avoiding("DDDSS")], [[1], [2]]);
        assert!(["DDD", "SDD", "SSSd"].iter().all(|disks| avoiding(disks).is_empty()));
    }
}
