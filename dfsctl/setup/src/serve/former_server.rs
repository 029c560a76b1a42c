//! Before a new server is founded: this user's last one may only have been left out of the folders, or its disk is not there.

use std::path::PathBuf;

use dfsctl_kit::machine_config::ServeNote;

use super::disk::{LABEL, real_path};
use super::env_file::DISKS;
use crate::dev::conflict;
use crate::interrupted::quoted;
use crate::{CliError, Output};

/// A person may run several servers, and reads the warning. The unit dfs-serve has one, and its clients would find it empty.
pub(super) fn check(paths: &[PathBuf], output: Output) -> Result<(), CliError> {
    let (Some(note), Some(config)) = (ServeNote::path(), ServeNote::config()) else { return Ok(()) };
    let Some(disk) = config.ancestors().nth(2) else { return Ok(()) };
    if paths.iter().any(|path| real_path(path) == real_path(disk)) {
        if !config.exists() {
            output.warning(format!(
                "your last server was in {}, where no data is now, so that folder becomes a new, empty server. If you expected \
                 its files, stop this one and mount its disk. If the disk is dead, other machines of its cluster go on without \
                 it, and a single machine needs --restore on an empty folder",
                disk.display()
            ));
        }
        return Ok(());
    }
    let (shown, is_unit) = (disk.display(), super::variable(DISKS).is_some());
    match (config.with_file_name(LABEL).exists(), is_unit) {
        (true, true) => {
            let message = format!("{DISKS} names only new folders, and this server has its data in {shown}");
            return Err(conflict(message).with_hint(format!(
                "nothing was changed. To add disks, name {shown} and the server's other folders in {DISKS} too. For a new, empty \
                 server instead, run `rm {}`, which leaves that data where it is",
                quoted(&note.to_string_lossy())
            )));
        }
        (true, false) => output.warning(format!(
            "these folders become a new, empty server. Your last one is in {shown}: to add disks to it, name its folders too"
        )),
        (false, true) => output.warning(format!(
            "the folders in {DISKS} become a new, empty server. The last one was in {shown}, where no data is now"
        )),
        (false, false) => {}
    }
    Ok(())
}
