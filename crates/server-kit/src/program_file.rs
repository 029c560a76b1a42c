//! Whether the program was replaced on disk since this process started, so that a restart would run another one.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::Shutdown;
use crate::file_stamp::FileStamp;

const INTERVAL: Duration = Duration::from_secs(2);

static IS_REPLACED: AtomicBool = AtomicBool::new(false);

/// As of a few seconds ago. It touches no disk, so heartbeats can ask.
pub fn is_replaced() -> bool {
    IS_REPLACED.load(Ordering::Relaxed)
}

struct ProgramFile {
    path: PathBuf,
    started: FileStamp,
}

impl ProgramFile {
    /// By the path that a unit names, which may lead through a symbolic link to one of several releases.
    fn own() -> Option<Self> {
        let named = std::env::args_os().next().map(PathBuf::from);
        let path = named.filter(|path| path.is_absolute()).or_else(|| std::env::current_exe().ok())?;
        Some(Self { started: FileStamp::of(&path)?, path })
    }

    /// A program that is gone is not replaced: a restart would fail.
    fn is_replaced(&self) -> bool {
        FileStamp::of(&self.path).is_some_and(|now| !now.has_content_of(&self.started))
    }
}

/// Keeps [`is_replaced`] current until the shutdown.
pub(crate) fn watch(stop: Shutdown) {
    let Some(program) = ProgramFile::own().map(std::sync::Arc::new) else { return };
    tokio::spawn(async move {
        while tokio::time::timeout(INTERVAL, stop.wait()).await.is_err() {
            let program = std::sync::Arc::clone(&program);
            let Ok(replaced) = tokio::task::spawn_blocking(move || program.is_replaced()).await else {
                return;
            };
            if !IS_REPLACED.swap(replaced, Ordering::Relaxed) && replaced {
                tracing::info!(
                    "the program was replaced on disk: a restart runs the new one, and `dfsctl cluster check` says how"
                );
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn only_another_file_at_the_path_is_a_replacement() {
        let folder = tempfile::tempdir().unwrap();
        let (path, new) = (folder.path().join("gateway"), folder.path().join("gateway.dpkg-new"));
        fs::write(&path, "old").unwrap();
        fs::write(&new, "new").unwrap();
        let program = ProgramFile { started: FileStamp::of(&path).unwrap(), path: path.clone() };
        fs::set_permissions(&path, fs::Permissions::from_mode(0o750)).unwrap();
        assert!(!program.is_replaced());
        fs::remove_file(&path).unwrap();
        assert!(!program.is_replaced());
        fs::rename(&new, &path).unwrap();
        assert!(program.is_replaced());
    }
}
