//! The records of backups and of the recovery kit: the calls that write them, and their part of the status.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::DfsError;
use metadata_core::kv::KvRead;
use metadata_core::query;
use transport::PublicKey;
use transport::ca::root_of_key;

use crate::pipeline::session::Session;

impl Session {
    pub(crate) async fn record_backup(
        &self,
        request: v1::RecordBackupRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let v1::RecordBackupRequest { mutation, backup_job: mut job, event, error } = request;
        if let Some(job) = &mut job {
            // The name of a device holds only until its machine boots again, so the verdict is stored.
            let device = std::mem::take(&mut job.device);
            job.on_source_device = !device.is_empty() && {
                let members = self.parts().consensus.members().await;
                members.iter().filter(|member| member.voter).all(|member| member.device == device)
            };
        }
        let kind = Kind::RecordBackup(v1::RecordBackup { job, event, error });
        Ok(v1::CommitPosition { position: self.propose(&mutation, kind).await?.position })
    }

    pub(crate) async fn record_kit(
        &self,
        request: v1::RecordKitRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let kind = Kind::RecordKit(v1::RecordKit { kit: request.kit });
        Ok(v1::CommitPosition { position: self.propose(&request.mutation, kind).await?.position })
    }

    pub(super) fn backup_status(&self, kv: &dyn KvRead) -> Result<v1::BackupStatus, DfsError> {
        let v1::BackupRecordsRow { mut records, kit } = query::backup_records(kv)?;
        if !self.is_admin() {
            for record in &mut records {
                record.error.clear();
                if let Some(job) = &mut record.job {
                    job.target.clear();
                    job.machine.clear();
                    job.cluster_machine.clear();
                }
            }
        }
        let roots = self.parts().pipeline.members.dialer().tls().ca_pem();
        let root_key = kit.as_ref().and_then(|kit| PublicKey::from_slice(&kit.root_key).ok());
        Ok(v1::BackupStatus {
            is_recorded: query::records_backups(kv)?,
            records,
            kit,
            trusts_kit_root: root_key
                .is_some_and(|key| root_of_key(&String::from_utf8_lossy(&roots), &key).is_some()),
            needed_master_key_ids: query::master_keys_needed(kv)?,
            master_key_was_rotated: query::master_key(kv)?.is_some(),
        })
    }
}
