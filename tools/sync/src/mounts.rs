//! File systems that are mounted inside the folder. One that is missing looks like a directory whose files were deleted, so the
//! baseline records where they were.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};
use tool_kit::{CliError, Exit};

use crate::baseline::Baseline;
use crate::exclude::Excludes;

/// Blocks. Before Linux 5.8, a bind mount within one file system is not seen.
pub(crate) fn is_mount(path: &Path) -> bool {
    match statx(CWD, path, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::empty()) {
        Ok(found) if found.stx_attributes_mask.contains(StatxAttributes::MOUNT_ROOT) => {
            found.stx_attributes.contains(StatxAttributes::MOUNT_ROOT)
        }
        _ => {
            let device = |path: &Path| path.symlink_metadata().ok().map(|meta| meta.dev());
            device(path).zip(device(&path.join(".."))).is_some_and(|(own, above)| own != above)
        }
    }
}

/// Blocks. Fails if a recorded mount is missing, unless it is excluded. `forget`: it is gone for good.
pub(crate) fn check(
    baseline: &Baseline,
    folder: &Path,
    excludes: &Excludes,
    forget: bool,
) -> Result<(), CliError> {
    for key in baseline.mounts() {
        let path = folder.join(key.trim_end_matches('/'));
        if excludes.covers(&key) || is_mount(&path) {
            continue;
        }
        if !forget {
            let message = format!(
                "a file system was mounted at {} and is missing, so the sync has stopped",
                path.display()
            );
            let error = CliError { exit: Exit::Conflict, code: "mount_missing", ..CliError::failed(message) };
            let pattern = glob::Pattern::escape(&key).replace('\'', "?");
            return Err(error.with_hint(format!(
                "mount it, or add --exclude '/{pattern}'. If it is gone for good, --forget-mounts syncs what is there now"
            )));
        }
        baseline.set_mount(&key, false);
    }
    Ok(())
}
