//! What `serve` does while it runs, in place of an operator and of systemd's timers. No failure here ends the servers.

pub(super) mod clock;
mod removed_members;

use std::time::Duration;

use dfs_client::Client;
use dfs_client::v1::ServerRole;
use rustix::process::WaitOptions;
use tokio::signal::unix::Signal;
use tokio::time::{Instant, timeout};

use super::history::OUTLIVED;
use super::instance::{Instance, kit_dirs};
use super::kit::{Kit, key_command};
use crate::CliError;
use clock::JumpWatch;

const DISK_POLL: Duration = Duration::from_secs(2);
/// While nothing is left to do.
const CLUSTER_POLL: Duration = Duration::from_secs(10);
/// As `dfs-renew.timer`.
const RENEWAL_POLL: Duration = Duration::from_secs(300);
/// Errors pass during an election, and while a server starts. So many rounds in a row make a warning.
const QUIET_FAILURES: u32 = 8;

impl Instance {
    /// Returns only if other members have outlived the metadata that serves here.
    pub async fn keep_up(&mut self, mut hangup: Signal) -> Result<(), CliError> {
        let (mut cluster_due, mut renewal_due) = (Instant::now(), Instant::now());
        let (mut client, mut failures) = (None, 0);
        let (mut has_kit_spread, mut watch) = (false, JumpWatch::begin());
        loop {
            if timeout(DISK_POLL, hangup.recv()).await.is_ok() {
                self.reload(&self.manifest.gateway_name());
                if key_command().is_some() {
                    let members: Vec<_> =
                        self.manifest.own_members().map(|(_, member)| member.name.clone()).collect();
                    members.iter().for_each(|name| self.reload(name));
                }
            }
            reap_orphans();
            let (now, has_jumped) =
                (Instant::now(), std::mem::replace(&mut watch, JumpWatch::begin()).has_jumped());
            if self.follow_clock() || has_jumped {
                (client, failures, cluster_due, renewal_due) = (None, 0, now + DISK_POLL, now);
            }
            let (have_disks_changed, has_kit_changed) = (self.follow_disks().await, self.follow_kit());
            if have_disks_changed || has_kit_changed {
                (self.knows_removals, has_kit_spread, self.kit_key_checked_at) = (false, false, 0);
                if has_kit_changed {
                    // Without a response, members get the key all the same: they may be waiting for it.
                    let _ = timeout(DISK_POLL, self.learn_removals()).await;
                }
                let applied = self.apply(&ServerRole::ALL);
                self.report("save", applied);
                (cluster_due, renewal_due) = (now, now);
            }
            self.leave_note();

            if now < cluster_due {
                continue;
            }
            // Its calls would wait for servers whose certificates the jump has made invalid.
            let outcome = tokio::select! {
                outcome = self.follow_cluster(&mut client, &mut renewal_due) => outcome,
                () = watch.jump() => continue,
            };
            match &client {
                Some(client) => self.must_not_be_outlived(client).await?,
                None => {
                    for (member, _, ready) in self.probe_members().await.unwrap_or_default() {
                        let heeded = self.heed_lone_member(&member, &ready).await;
                        self.report("member", heeded);
                    }
                }
            }
            let needs_operator = outcome.as_ref().is_err_and(|error| error.reason() == OUTLIVED);
            let outcome = match outcome {
                Err(error) => Err(self.explained(error).await),
                outcome => outcome,
            };
            failures =
                if outcome.is_ok() { 0 } else { failures + if needs_operator { QUIET_FAILURES } else { 1 } };
            if (failures == 0 || failures >= QUIET_FAILURES) && self.report("cluster", outcome) != Some(false)
            {
                cluster_due = now + CLUSTER_POLL;
            }
            // A disk gets a new member only once the former one has ended, which is a round after its removal.
            if self.manifest.own_members().count() == 1 || self.manifest.has_had_metadata_disk() {
                self.place_members();
            }
            let has_failed_write = self
                .disks
                .iter()
                .any(|(number, disk)| !disk.is_writable && !self.manifest.is_retired(*number));
            if self.manifest != self.saved || has_failed_write || (self.knows_removals && !has_kit_spread) {
                has_kit_spread = self.knows_removals;
                let applied = self.apply(&ServerRole::ALL);
                self.report("save", applied);
            }
            // A backup must not reach a disk before the master key that opens it.
            if has_kit_spread {
                self.back_up_if_due(client.as_ref()).await;
            }
        }
    }

    /// Completes the manifest, saves it, and has the servers follow it.
    pub fn apply(&mut self, roles: &[ServerRole]) -> Result<(), CliError> {
        self.place_members();
        self.assign_ports()?;
        self.certify()?;
        let saved = self.save();
        roles.iter().try_for_each(|role| self.run_servers(*role)).and(saved)
    }

    /// Returns whether nothing is left to do. A client that has failed is not kept.
    async fn follow_cluster(
        &mut self,
        kept: &mut Option<Client>,
        renewal_due: &mut Instant,
    ) -> Result<bool, CliError> {
        let client = match kept.take() {
            Some(client) => client,
            None => self.admin_client().await?,
        };
        let (nodes, members) = (self.follow_nodes(&client).await?, self.follow_members(&client).await);
        self.follow_protection(&client).await;
        if Instant::now() >= *renewal_due {
            let has_renewed = self.renew(&client).await?;
            *renewal_due = Instant::now() + if has_renewed { DISK_POLL } else { RENEWAL_POLL };
        }
        let (kit_key, erased) =
            (self.follow_kit_key_after_change(&client).await, self.erase_removed_members(&client).await);
        self.report("kit key", kit_key);
        self.report("erase", erased);
        *kept = Some(client);
        Ok(members? && nodes)
    }

    async fn follow_kit_key_after_change(&mut self, client: &Client) -> Result<(), CliError> {
        let last_change = client.status().await?.last_change_position;
        if last_change == 0 || last_change != self.kit_key_checked_at {
            self.follow_kit_key(client).await?;
            self.kit_key_checked_at = last_change;
        }
        Ok(())
    }

    /// With a client of its own, because none is kept before the first round or after a failure.
    async fn learn_removals(&mut self) -> Result<(), CliError> {
        let client = self.connect(&self.manifest.admin_key).await?;
        self.follow_nodes(&client).await.map(drop)
    }

    /// Returns whether an operator has changed it.
    fn follow_kit(&mut self) -> bool {
        let read = Kit::read(&kit_dirs(&self.manifest, self.disks.iter()), &self.manifest.cluster_id);
        self.report("kit", read).is_some_and(|kit| self.kit.follow(kit))
    }

    pub fn leave_note(&mut self) {
        if let (Ok(config), Some(note)) = (self.home().map(|disk| disk.file("dfsctl.toml")), &mut self.note) {
            note.point_to(&config);
        }
    }
}

/// PID 1 inherits what `docker exec` leaves behind. Orphans become children of the main thread, which runs this. The servers are
/// children of other threads, which wait for them.
fn reap_orphans() {
    const WNOTHREAD: WaitOptions = WaitOptions::from_bits_retain(0x2000_0000);
    while std::process::id() == 1
        && matches!(rustix::process::wait(WaitOptions::NOHANG | WNOTHREAD), Ok(Some(_)))
    {}
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::fs;

    use clap::{Args as _, FromArgMatches as _};

    use super::*;
    use crate::Output;
    use crate::serve::disk::Disk;
    use crate::serve::endpoint::EndpointArgs;
    use crate::serve::manifest::Manifest;

    fn without_disks() -> Instance {
        let matches = EndpointArgs::augment_args(clap::Command::new("serve")).get_matches_from(["serve"]);
        let (kit, admin_key) = Kit::draw().unwrap();
        Instance {
            manifest: Manifest { cluster_id: kit.cluster.to_string(), admin_key, ..Manifest::default() },
            saved: Manifest::default(),
            kit,
            paths: Vec::new(),
            metadata_paths: Vec::new(),
            disks: BTreeMap::new(),
            endpoint: EndpointArgs::from_arg_matches(&matches).unwrap().resolve(None).unwrap(),
            processes: BTreeMap::new(),
            replacements: BTreeMap::new(),
            backup: None,
            failed_backup_disks: BTreeSet::new(),
            buckets: Default::default(),
            kit_key_checked_at: 0,
            knows_removals: false,
            has_served: false,
            note: None,
            warnings: BTreeMap::new(),
            output: Output::default(),
        }
    }

    #[tokio::test]
    async fn a_disk_that_has_left_gets_no_new_key() {
        const KEYS: &str = "recovery-kit/master.key";
        let (dir, mut instance) = (tempfile::tempdir().unwrap(), without_disks());
        let folder = |number: u32| dir.path().join(number.to_string());
        let file = |number: u32, name: &str| folder(number).join("metadata").join(name);
        let read = |number: u32, name: &str| fs::read_to_string(file(number, name)).unwrap();
        let add_key = |number: u32, generation: u32| {
            let text = format!("{}\n{generation}:{generation:064}\n", read(number, KEYS).trim_end());
            fs::write(file(number, KEYS), text).unwrap();
        };
        for number in 1..=4 {
            fs::create_dir(folder(number)).unwrap();
            instance.attach(number, Disk::lock(&folder(number)).await.unwrap());
        }
        instance.manifest.add_member(3);
        instance.save().unwrap();
        let on_second = || [KEYS, "admin.key", "serve.json"].map(|name| read(2, name));
        let before = on_second();

        for number in [2, 3] {
            instance.manifest.disks.get_mut(&number).unwrap().removed = true;
        }
        instance.report_missing_disks();
        assert!(instance.warnings["lost 2"].ends_with(" out"));
        assert!(instance.warnings["lost 3"].contains("keep that folder"), "it has the only metadata");
        instance.manifest.admin_key = "another".to_owned();
        add_key(1, 2);
        assert!(instance.follow_kit());
        instance.save().unwrap();
        assert_eq!(on_second(), before, "it has left");
        assert_eq!(read(3, KEYS), read(1, KEYS), "its member needs the key");
        assert_ne!(read(4, KEYS), read(1, KEYS), "the cluster may have removed it");
        instance.knows_removals = true;
        instance.save().unwrap();
        assert_eq!((read(4, KEYS), on_second()), (read(1, KEYS), before));

        instance.follow_kit();
        add_key(2, 3);
        assert!(!instance.follow_kit(), "a stale kit must not replace the one in use");
    }
}
