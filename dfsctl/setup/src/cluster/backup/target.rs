//! Checks of a schedule's target: before it is scheduled, and before each run.

use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use dfs_client::Client;
use dfs_transfer::backup::{BackupFolder, Repository};
use zeroize::Zeroizing;

use crate::s3_flags::S3Flags;
use crate::{CliError, Exit, Output, text_file};

/// Makes the folder.
pub(super) fn try_folder(target: &str, client: &Client) -> Result<(), CliError> {
    if target.contains(|c: char| c.is_control() || "\"\\\u{fffd}".contains(c)) || target.contains("/../") {
        return Err(CliError::usage(
            "systemd needs a folder without quotes, backslashes, control characters and `..` in its path",
        ));
    }
    match BackupFolder::open_or_make(Path::new(target))?.last()? {
        Some(last) if last.cluster_id != client.config().cluster_id.to_string() => {
            let message = format!("{target} has a backup of another cluster, {}", last.cluster_id);
            Err(CliError { exit: Exit::Conflict, ..CliError::failed(message) }
                .with_hint("name another folder"))
        }
        _ => Ok(()),
    }
}

/// Lists the bucket with exactly what the service will have. Returns its credentials file and its CA.
pub(super) async fn try_bucket(
    target: &str,
    flags: &S3Flags,
    client: &Client,
    output: Output,
) -> Result<(Zeroizing<String>, Option<Zeroizing<String>>), CliError> {
    let exported = flags.options().export()?;
    if exported.is_temporary {
        output.warning("these S3 credentials have a session token, so the backups fail once it has expired");
    }
    let writing = |error| CliError::io("writing the S3 credentials", error);
    let mut file = tempfile::NamedTempFile::new_in("/run").map_err(writing)?;
    file.write_all(exported.text.as_bytes()).map_err(writing)?;
    let flags = S3Flags {
        s3_credentials: Some(file.path().to_owned()),
        s3_ca: exported.ca.clone(),
        // Somebody waits for this command, and a mistyped address looks like an outage.
        s3_retry_time: flags.s3_retry_time.or(Some(10)),
        ..flags.clone()
    };
    Repository::open(target, flags.open(output)).await?.has_snapshots().await?;
    let ca = exported.ca.as_deref().map(text_file::read).transpose()?;
    if ca.as_ref().is_some_and(|ca| ca.trim().as_bytes() == client.config().ca_pem.trim_ascii()) {
        output.warning(
            "the S3 server has a certificate of this cluster's CA. If it is the cluster's own gateway, the backup is lost with \
             the cluster, and grows with each run",
        );
    }
    Ok((exported.text, ca))
}

/// Where the file system of this folder is mounted. None for the root file system.
pub(super) fn mount_point(folder: &Path) -> Option<PathBuf> {
    folder.canonicalize().ok()?.ancestors().find(|path| is_mount_point(path)).map(Path::to_owned)
}

fn is_mount_point(path: &Path) -> bool {
    let device = |path: &Path| path.metadata().ok().map(|metadata| metadata.dev());
    device(path).is_some_and(|own| path.parent().and_then(device).is_some_and(|parent| parent != own))
}

/// Otherwise the backup would go to the disk below the mount point, and count as a success.
pub(super) fn must_be_mounted(mount_point: &Path) -> Result<(), CliError> {
    if is_mount_point(mount_point) {
        return Ok(());
    }
    Err(CliError::failed(format!("{} is not mounted", mount_point.display())).with_hint(
        "mount it. If the folder has moved for good, give `dfsctl cluster backup-schedule add` again",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_that_has_lost_its_mount_is_refused() {
        assert_eq!(mount_point(Path::new("/proc/self")), Some("/proc".into()));
        assert_eq!(mount_point(Path::new("/")), None);
        must_be_mounted(Path::new("/proc")).unwrap();
        let dir = tempfile::tempdir().unwrap();
        assert!(must_be_mounted(dir.path()).is_err() && must_be_mounted(&dir.path().join("gone")).is_err());
    }
}
