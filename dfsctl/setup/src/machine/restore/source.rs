//! The backup of `cluster init --restore` and `serve --restore`. It is read and compared with the kit before the machine is changed.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use dfs_client::Client;
use dfs_client::v1::ServerRole;
use dfs_transfer::backup::{
    Backup, BackupFolder, OpenSnapshot, Repository, StateSource, describe_snapshot, is_s3_url,
};
use dfs_types::ids::hex;
use transport::{ChainSummary, Dialer, Tls};

use super::founder;
use crate::cluster::backup::DEFAULT_FOLDER;
use crate::cluster::restore::fill_founder;
use crate::machine::backup_timer::LocalSchedule;
use crate::machine::disk_layout::backup_dir;
use crate::pki::key_source;
use crate::pki::kit::RecoveryKit;
use crate::s3_flags::S3Flags;
use crate::{CliError, Context, Exit, Output, format};

// Beside a flag --restore.
#[derive(clap::Args, Debug)]
pub(crate) struct SourceOptions {
    /// The snapshot of a content backup [default: the newest]
    #[arg(long, value_name = "NAME", requires = "restore", help_heading = "Restore")]
    snapshot: Option<String>,
    #[command(flatten)]
    s3: S3Flags,
}

pub(crate) struct Source<'a> {
    pub backup: Backup,
    pub path: &'a Path,
    /// The path and the flags of its server, for a shell.
    words: String,
    /// With the name of the snapshot.
    content: Option<(Repository, String)>,
}

impl<'a> Source<'a> {
    pub async fn open(path: &'a Path, options: &SourceOptions, context: &Context) -> Result<Self, CliError> {
        let words = options.s3.with_source(path);
        if !is_s3_url(&path.to_string_lossy()) {
            if options.snapshot.is_some() {
                return Err(CliError::usage("only a content backup at s3://BUCKET has snapshots"));
            }
            return Ok(Self { backup: BackupFolder::whole(path)?.1, path, words, content: None });
        }
        let repository = Repository::open(&path.to_string_lossy(), options.s3.open(context.output)).await?;
        let (name, backup) = describe_snapshot(&repository, options.snapshot.as_deref()).await?;
        Ok(Self { backup, path, words, content: Some((repository, name)) })
    }

    pub fn has_content(&self) -> bool {
        self.content.is_some()
    }

    pub fn repository(&self) -> Option<&Repository> {
        self.content.as_ref().map(|(repository, _)| repository)
    }

    /// The arguments of dfsctl that put the chunks of a content backup back.
    pub fn chunks_command(&self) -> String {
        format!("cluster restore {} --chunks-only", self.words)
    }

    pub fn member_addresses(&self) -> Vec<String> {
        let members = self.backup.topology.iter().filter(|server| server.role == ServerRole::Metadata.word());
        members.map(|server| server.address.clone()).chain([self.backup.address.clone()]).collect()
    }

    /// Refuses if a metadata server of the backup still runs with its data.
    pub async fn must_have_no_survivor(&self, kit: &RecoveryKit) -> Result<(), CliError> {
        let dialer = Dialer::new(Tls::client(kit.root.cert_pem().as_bytes(), Some(kit.root.cluster()))?);
        founder::must_all_be_blank(&founder::survey(&dialer, &self.member_addresses()).await)
    }

    /// Tells it from other backups of the same cluster.
    pub fn label(&self) -> String {
        format::printable(&format!("{} (position {})", self.backup.taken, self.backup.position))
    }

    /// The scheduled backups of this machine may have outlived the metadata.
    pub fn warn_of_newer_backup(&self, disks: &[PathBuf], output: Output) {
        let scheduled = LocalSchedule::all().into_iter().map(|schedule| PathBuf::from(schedule.target));
        let on_disks = disks.iter().map(|disk| backup_dir(disk));
        for folder in scheduled.chain(on_disks).chain([DEFAULT_FOLDER.into()]).collect::<BTreeSet<_>>() {
            let Ok((_, local)) = BackupFolder::whole(&folder) else { continue };
            if local.cluster_id == self.backup.cluster_id && local.position > self.backup.position {
                output.warning(format::printable(&format!(
                    "{} has a newer backup of the metadata, that of {}. Once the recovery has ended, the next scheduled \
                     backup replaces it",
                    folder.display(),
                    local.taken
                )));
            }
        }
    }

    pub async fn must_open_with(&self, kit: &RecoveryKit) -> Result<(), CliError> {
        let refuse = |message: String, hint: &str| {
            Err(CliError { exit: Exit::Conflict, ..CliError::failed(format::printable(&message)) }
                .with_hint(hint))
        };
        let (backup, keys) = (&self.backup, &kit.master_key);
        if backup.cluster_id != format::id(kit.root.cluster().as_bytes()) {
            let message =
                format!("the backup is of cluster {}, the kit of {}", backup.cluster_id, kit.root.cluster());
            return refuse(message, "name the recovery kit of the backup's cluster");
        }
        let (_, masters) = key_source::read(keys).await?;
        let mut needed = std::iter::once(&backup.master_key_id).chain(&backup.other_master_key_ids);
        if let Some(id) = needed.find(|id| !masters.iter().any(|master| hex(&master.id()) == **id)) {
            return refuse(
                format!("{keys} lacks the master key {id}, which the backup needs"),
                "the key was rotated between the two: add its line from another copy of the file (`dfsctl key ls FILE` shows the \
                 ids), or restore another backup",
            );
        }
        if !ChainSummary::read(kit.root.cert_pem())?.allows_issuer {
            return refuse(
                "this root's certificate allows no issuing CA, which joining machines need".to_owned(),
                "run `dfsctl pki renew-root` on the kit first, and give the new ca.pem to all clients",
            );
        }
        Ok(())
    }

    /// `client` is one of the empty cluster that has only the member `founder`.
    pub async fn restore_into(
        &self,
        client: &Client,
        founder: &str,
        context: &Context,
    ) -> Result<(), CliError> {
        let state = match &self.content {
            Some((repository, name)) => {
                let snapshot = OpenSnapshot::open(repository, Some(name), client).await?;
                if snapshot.missing_chunks() > 0 {
                    let missing = snapshot.missing_chunks();
                    context
                        .output
                        .warning(format!("the backup of this snapshot could not copy {missing} chunks"));
                }
                StateSource::S3(snapshot)
            }
            None => {
                let (folder, backup) = BackupFolder::whole(self.path)?;
                StateSource::Folder(folder, backup)
            }
        };
        fill_founder(client, founder, &state, context).await
    }
}
