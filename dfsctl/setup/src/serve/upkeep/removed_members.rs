//! Erases the state that a removed member has left on a disk, once a rotation was to make its master key useless.
//!
//! Such a folder may be the best copy of the metadata after a loss or a rollback. So it goes only if a healthy cluster has
//! revoked that very member, and it stays if it has the files from before a loss.

use std::io;
use std::path::Path;

use dfs_client::Client;
use dfs_types::ids::hex;
use transport::ChainSummary;

use crate::CliError;
use crate::machine::disk_layout::{MEMBERS, member_dir};
use crate::serve::backup_keys::needed_by_member;
use crate::serve::instance::Instance;
use crate::serve::manifest::MemberState;

const FROM_BEFORE_A_LOSS: [&str; 2] = ["damaged", "before-recovery"];
/// It has no keys, and no other member has its records.
const AUDIT_LOG: &str = "audit";
/// Marks the folder as a member's, so it goes last.
const IDENTITY: &str = "identity";

impl Instance {
    pub(super) async fn erase_removed_members(&self, client: &Client) -> Result<(), CliError> {
        for (number, disk) in self.disks.iter().filter(|(_, disk)| disk.is_writable) {
            let member = self.manifest.disks[number].member.as_ref();
            let Some(member) = member.filter(|member| member.state == MemberState::Removed) else { continue };
            let dir = disk.pinned("member");
            let needed = needed_by_member(&dir);
            if needed.is_empty()
                || self.kit.newest_key_id().is_some_and(|newest| needed.contains(&newest))
                || FROM_BEFORE_A_LOSS.iter().any(|name| dir.join(name).exists())
            {
                continue;
            }
            let Some(credential) = self.manifest.credentials.get(&member.name) else { continue };
            let key = client.master_key().await?;
            if key.rotating || key.done_position == 0 || needed.contains(&hex(&key.key_id)) {
                continue;
            }
            if is_revoked(&credential.chain, client).await? && is_healthy(client).await? {
                let shown = member_dir(&disk.path);
                let audit_log = format!("{AUDIT_LOG}.{}-{}", member.name, self.manifest.generation);
                erase(&dir, &disk.pinned(&audit_log))
                    .map_err(|error| CliError::io(format!("erasing {}", shown.display()), error))?;
                self.output.note(format!(
                    "erased the state of the removed {} in {}, which the old master key opened. Its audit log is {}",
                    member.name,
                    shown.display(),
                    disk.file(&audit_log).display()
                ));
            }
        }
        Ok(())
    }
}

async fn is_revoked(chain: &str, client: &Client) -> Result<bool, CliError> {
    let fingerprint = ChainSummary::read(chain)?.key.fingerprint();
    let all = client.certificates().await?.certificates;
    let mut revoked = all.iter().filter(|info| info.revoked_unix_ms > 0).flat_map(|info| &info.certificate);
    Ok(revoked.any(|one| one.fingerprint == fingerprint.0[..]))
}

async fn is_healthy(client: &Client) -> Result<bool, CliError> {
    let status = client.status().await?;
    let voters = status.members.iter().filter(|member| member.counts_for_quorum()).count();
    Ok(voters >= MEMBERS && status.recovery.is_none() && status.rollback.is_none() && status.ahead.is_empty())
}

fn erase(dir: &Path, audit_log: &Path) -> io::Result<()> {
    if dir.join(AUDIT_LOG).exists() {
        std::fs::rename(dir.join(AUDIT_LOG), audit_log)?;
    }
    let mut entries = std::fs::read_dir(dir)?.collect::<io::Result<Vec<_>>>()?;
    entries.sort_by_key(|entry| (entry.file_name() == IDENTITY, !entry.path().is_dir()));
    for entry in entries {
        match entry.file_type()?.is_dir() {
            true => std::fs::remove_dir_all(entry.path())?,
            false => std::fs::remove_file(entry.path())?,
        }
    }
    std::fs::remove_dir(dir)
}
