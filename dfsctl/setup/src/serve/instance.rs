//! The state of one `serve`, and how it is read from the disks. A start that is refused has changed no file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use dfs_client::{Client, Config, v1};
use dfsctl_kit::machine_config::ServeNote;
use server_kit::pinned_dir;
use tokio::task::JoinHandle;

use super::backup::BackupRun;
use super::disk::{self, Contents, Disk};
use super::endpoint::Endpoint;
use super::former_server;
use super::kit::{self, Kit};
use super::manifest::{Manifest, Phase};
use super::processes::Process;
use super::restore;
use crate::dev::conflict;
use crate::machine::protection::BucketCache;
use crate::machine::restore::source::Source;
use crate::{CliError, Output};

/// Without --host. The host name would not do: that of a container changes.
const DEFAULT_MACHINE: &str = "main";

pub(super) struct Options<'a> {
    pub paths: Vec<PathBuf>,
    /// Those of them that --metadata-disk names.
    pub metadata_paths: Vec<PathBuf>,
    /// What --host says.
    pub offer: Option<v1::JoinOffer>,
    pub kit: Option<PathBuf>,
    pub restore: Option<Source<'a>>,
    pub endpoint: Endpoint,
}

pub(super) struct Instance {
    pub manifest: Manifest,
    /// As the disks have it.
    pub saved: Manifest,
    pub kit: Kit,
    /// Those of the command line.
    pub paths: Vec<PathBuf>,
    pub metadata_paths: Vec<PathBuf>,
    /// Those that are there now, by number.
    pub disks: BTreeMap<u32, Disk>,
    pub endpoint: Endpoint,
    pub processes: BTreeMap<String, Process>,
    /// By disk: waits until the cluster can give up its predecessor.
    pub replacements: BTreeMap<u32, JoinHandle<Result<(), CliError>>>,
    pub backup: Option<BackupRun>,
    /// The data disks on which the backup of a metadata disk has failed.
    pub failed_backup_disks: BTreeSet<u32>,
    pub buckets: BucketCache,
    /// The cluster's last change before it has listed the kit's API key, which is an audited call. 0: it must be asked.
    pub kit_key_checked_at: u64,
    /// The cluster has listed its removed nodes since the kit or the disks last changed.
    pub knows_removals: bool,
    /// The gateway was started.
    pub has_served: bool,
    pub note: Option<ServeNote>,
    /// The last one on each subject, so that none is repeated.
    pub warnings: BTreeMap<String, String>,
    pub output: Output,
}

impl Instance {
    pub async fn open(options: &Options<'_>, output: Output) -> Result<Self, CliError> {
        let mut found = Vec::new();
        for path in &options.paths {
            let is_labelled = matches!(disk::inspect(path)?, Contents::Labelled(_));
            let lock = if is_labelled { Some(Disk::lock(path).await?) } else { None };
            let contents = lock.as_ref().map_or_else(|| disk::inspect(path), Disk::inspect)?;
            found.push((path, contents, lock));
        }
        let labels = found.iter().filter_map(|(_, contents, _)| match contents {
            Contents::Labelled(label) => Some(&label.manifest),
            _ => None,
        });
        // A disk that was put back and has run alone may have the highest generation, and know nothing of the others.
        let newest = labels.clone().max_by_key(|manifest| (manifest.disks.len(), manifest.generation));
        let generation = labels.map(|manifest| manifest.generation).max().unwrap_or(0);
        let saved = Manifest { generation, ..newest.cloned().unwrap_or_default() };
        let mut manifest = saved.clone();
        manifest.kit = options.kit.as_deref().map(disk::absolute).transpose()?.or(manifest.kit);
        if let Some(dir) = manifest.kit.as_deref().map(disk::real_path)
            && options.paths.iter().any(|path| dir.starts_with(disk::real_path(path)))
        {
            return Err(CliError::usage("--kit needs a folder outside the disks, of which any may die"));
        }
        let labelled: Vec<&Disk> = found.iter().filter_map(|(.., lock)| lock.as_ref()).collect();
        if manifest.phase == Phase::Founding && labelled.iter().any(|disk| disk.has_chunk_store()) {
            manifest.phase = Phase::Running;
        }
        // Also after a first start that was cut off before any server ran.
        let is_unused =
            manifest.phase == Phase::Founding && !labelled.iter().any(|disk| disk.has_member_data());
        let numbered = found.iter().filter_map(|(_, contents, lock)| match contents {
            Contents::Labelled(label) => Some((&label.disk, lock.as_ref()?)),
            _ => None,
        });
        let dirs = kit_dirs(&manifest, numbered);
        let (kit, is_new) = match (Kit::read(&dirs, &manifest.cluster_id), &options.restore) {
            (_, Some(source)) if is_unused => (restore::adopt_cluster(&mut manifest, source).await?, true),
            (_, Some(source)) if source.backup.cluster_id != manifest.cluster_id => {
                return Err(restore::of_another_cluster(source));
            }
            (Err(_), None) if is_unused => {
                let kit = draw_cluster(&mut manifest, options)?;
                former_server::check(&options.paths, output)?;
                (kit, true)
            }
            (read, _) => (read?, false),
        };
        let mut instance = Self {
            manifest,
            saved,
            kit,
            paths: options.paths.clone(),
            metadata_paths: options.metadata_paths.clone(),
            disks: BTreeMap::new(),
            endpoint: options.endpoint.clone(),
            processes: BTreeMap::new(),
            replacements: BTreeMap::new(),
            backup: None,
            failed_backup_disks: BTreeSet::new(),
            buckets: BucketCache::default(),
            kit_key_checked_at: 0,
            knows_removals: false,
            has_served: false,
            note: None,
            warnings: BTreeMap::new(),
            output,
        };
        let mut others = Vec::new();
        for (path, contents, lock) in found {
            let number = match &contents {
                Contents::Labelled(label) if is_new => Some(label.disk),
                _ => instance.recognize(path, &contents)?,
            };
            match (number, contents, lock) {
                (Some(number), _, Some(disk)) => instance.attach(number, disk),
                (Some(number), _, None) => {
                    instance.attach(number, instance.lock_as(path, Some(number)).await?)
                }
                (None, Contents::Unusable(error), _) if !instance.had_disk_at(path) => return Err(error),
                (None, ..) => others.push(path),
            }
        }
        instance.must_agree_with_options()?;
        instance.prepare(&others, options).await?;
        if let Some(dir) = instance.manifest.kit.as_ref().filter(|_| is_new && options.restore.is_none()) {
            instance.kit.write(dir)?;
        }
        Ok(instance)
    }

    /// `others`: the folders that are no known disks.
    async fn prepare(&mut self, others: &[&PathBuf], options: &Options<'_>) -> Result<(), CliError> {
        match &options.restore {
            Some(source) => self.begin_restore(source)?,
            None => self.must_have_metadata()?,
        }
        self.choose_host(options.offer.as_ref().map(|offer| offer.host.as_str())).await?;
        self.must_have_free_ports().await?;
        for path in others {
            match self.take(path).await {
                Err(error) if !self.had_disk_at(path) => return Err(error),
                taken => self.report(&path.to_string_lossy(), taken),
            };
        }
        self.report_missing_disks();
        match &options.restore {
            Some(source) => self.place_restored_member(source.path)?,
            None => self.place_members(),
        }
        self.assign_ports()?;
        self.certify()?;
        let saved = self.save();
        if self.manifest.phase != Phase::Running {
            return saved;
        }
        // A full disk must start, so that files can be deleted.
        self.report("save", saved);
        Ok(())
    }

    fn had_disk_at(&self, path: &PathBuf) -> bool {
        self.saved.disks.values().any(|record| record.path == *path)
    }

    /// The disk whose files the gateway and dfsctl use.
    pub fn home(&self) -> Result<&Disk, CliError> {
        let rank = |(number, disk): &(&u32, &Disk)| (!disk.is_writable, self.manifest.disks[*number].removed);
        self.disks.iter().min_by_key(rank).map(|(_, disk)| disk).ok_or_else(|| conflict("no disk is left"))
    }

    pub fn kit_dir(&self, disk: &Disk) -> PathBuf {
        self.manifest.kit.clone().unwrap_or_else(|| disk.file(kit::FOLDER))
    }

    /// Those that can answer come first.
    pub fn metadata_addresses(&self) -> Vec<String> {
        let mut own: Vec<_> = self.manifest.own_members().collect();
        own.sort_by_key(|(number, member)| {
            (!self.disks.contains_key(number), !self.manifest.members.contains_key(&member.name))
        });
        let own = own.into_iter().map(|(_, member)| self.manifest.address(member.port));
        own.chain(self.manifest.remote_members().cloned()).collect()
    }

    pub fn rest_url(&self) -> String {
        format!("https://{}", self.metadata_addresses().into_iter().next().unwrap_or_default())
    }

    pub async fn connect(&self, api_key: &str) -> Result<Client, CliError> {
        let root = self.kit.root.cert_pem().as_bytes().to_vec();
        let config =
            Config::new(self.kit.cluster, self.metadata_addresses(), root, api_key.trim().to_owned());
        Ok(Client::connect(config).await?)
    }

    /// Warns of an error, unless it is the same as the last one on this subject.
    pub fn report<T>(&mut self, subject: &str, outcome: Result<T, CliError>) -> Option<T> {
        match &outcome {
            Ok(_) => drop(self.warnings.remove(subject)),
            Err(error) => {
                let hint = error.hint.as_ref().map(|hint| format!(" ({hint})")).unwrap_or_default();
                let text = pinned_dir::shown(&format!("{}{hint}", error.message)).into_owned();
                if self.warnings.insert(subject.to_owned(), text.clone()).as_ref() != Some(&text) {
                    self.output.warning(text);
                }
            }
        }
        outcome.ok()
    }
}

/// The kit of a retired disk is stale: with keys added to it, it could replace the one in use.
pub(super) fn kit_dirs<'d>(
    manifest: &Manifest,
    disks: impl Iterator<Item = (&'d u32, &'d Disk)>,
) -> Vec<PathBuf> {
    let in_use = disks.filter(|(number, _)| !manifest.is_retired(**number));
    match &manifest.kit {
        Some(dir) => vec![dir.clone()],
        None => in_use.map(|(_, disk)| disk.pinned(kit::FOLDER)).collect(),
    }
}

fn draw_cluster(manifest: &mut Manifest, options: &Options<'_>) -> Result<Kit, CliError> {
    if kit::key_command().is_some() {
        let message = format!(
            "no folder has a cluster's data, and a new one takes no key from {}",
            kit::KEY_COMMAND_VARIABLE
        );
        return Err(conflict(message).with_hint(
            "nothing was changed. Mount the disks. For a new server, start once without that variable and with --kit, and store \
             the kit's master.key where the command reads it",
        ));
    }
    if let Some(dir) = &manifest.kit {
        if [kit::MASTER_KEY, "ca.key", "ca.pem", "authority"].iter().any(|name| dir.join(name).exists()) {
            let message = format!("{} has the keys of a cluster, and no folder has its data", dir.display());
            return Err(conflict(message).with_hint(
                "nothing was changed. Mount its disks, or add `--restore BACKUP` if they are lost. For a new server, name an \
                 empty folder with --kit",
            ));
        }
        crate::machine::disks::must_be_mounted(dir)?;
        if disk::is_volatile(dir) && !options.paths.iter().all(|path| disk::is_volatile(path)) {
            let message = format!(
                "{} ends with this container or at a reboot, and with it the only master key",
                dir.display()
            );
            return Err(conflict(message).with_hint("mount a volume there, or leave --kit out"));
        }
    }
    let (kit, admin_key) = Kit::draw()?;
    *manifest = Manifest {
        generation: manifest.generation,
        cluster_id: kit.cluster.to_string(),
        machine: options.offer.as_ref().map_or(DEFAULT_MACHINE, |offer| &offer.machine).to_owned(),
        kit: manifest.kit.take(),
        admin_key,
        ..Manifest::default()
    };
    Ok(kit)
}
