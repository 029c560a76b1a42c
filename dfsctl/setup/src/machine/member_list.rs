//! Keeps the line `metadata` in the files of this machine's servers and clients up to date, so that they find the cluster after
//! the members with which they were made are gone.

use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::Path;

use dfs_types::ClusterId;
use dfsctl_kit::machine_config::admin_file;

use super::RECOVERY_KIT;
use super::backup_timer::LocalSchedule;
use super::install::{MANAGED_MARK, metadata_setting, setting};
use crate::{CliError, private_file, text_file};

/// Those of root's dfsctl, of the backup schedules, and of a recovery kit that is still here.
pub(super) fn follow_in_clients(cluster: ClusterId, addresses: &[String]) -> Result<(), CliError> {
    let schedules = LocalSchedule::all().into_iter().map(|schedule| schedule.config_file());
    let files = schedules.chain([admin_file(), Path::new(RECOVERY_KIT).join("client/dfsctl.toml")]);
    files
        .filter(|file| text_file::read(file).is_ok_and(|text| text.contains(&cluster.to_string())))
        .try_for_each(|file| follow(&file, addresses))
}

/// For a dfsctl.toml that a set-up has written. A list with a comment, or with another address such as a tunnel's, is the
/// operator's and stays.
pub(crate) fn follow(config: &Path, addresses: &[String]) -> Result<(), CliError> {
    rewrite(config, addresses, |line| {
        let named = line.split('"').filter(|part| addresses.iter().any(|address| address == part));
        is_marked(line) || line.trim_end() == setting("metadata", named.collect::<Vec<_>>()).trim_end()
    })
}

/// Settings that were written by hand have no marked line.
pub(super) fn follow_in_server(settings: &Path, addresses: &[String]) -> Result<(), CliError> {
    rewrite(settings, addresses, is_marked)
}

/// The line for a new dfsctl.toml, which [`follow`] then changes.
pub(crate) fn managed_line(addresses: &[String]) -> String {
    metadata_setting(addresses)
}

fn is_marked(line: &str) -> bool {
    line.starts_with("metadata = [") && line.trim_end().ends_with(MANAGED_MARK)
}

fn rewrite(file: &Path, addresses: &[String], is_managed: impl Fn(&str) -> bool) -> Result<(), CliError> {
    let (old, line) = (text_file::read(file)?, metadata_setting(addresses));
    let new: String =
        old.split_inclusive('\n').map(|old| if is_managed(old) { &line } else { old }).collect();
    if addresses.is_empty() || new == *old {
        return Ok(());
    }
    let failed = |error| CliError::io(format!("changing {}", file.display()), error);
    let before = file.metadata().map_err(failed)?;
    private_file::replace(file, new.as_bytes(), before.mode() & 0o777)?;
    if rustix::process::geteuid().is_root() {
        chown(file, Some(before.uid()), Some(before.gid())).map_err(failed)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_follows_the_members_unless_it_is_the_operators() {
        let tmp = tempfile::tempdir().unwrap();
        let (file, members) = (tmp.path().join("any.toml"), ["a:1", "b:1"].map(str::to_owned));
        let around = |line: &str| format!("# mine\r\n{line}region = \"x\"");
        for (line, in_server, in_client) in [
            (metadata_setting(&["gone:1".to_owned()]).as_str(), true, true),
            ("metadata = [\"a:1\"]\r\n", false, true),
            ("metadata = [\"a:1\"] # only this one\n", false, false),
            ("metadata = [\"a:1\", \"tunnel:1\"]\n", false, false),
        ] {
            private_file::replace(&file, around(line).as_bytes(), private_file::OWNER).unwrap();
            let expected = |follows| if follows { around(&metadata_setting(&members)) } else { around(line) };
            follow_in_server(&file, &members).unwrap();
            assert_eq!(std::fs::read_to_string(&file).unwrap(), expected(in_server));
            follow(&file, &members).unwrap();
            assert_eq!(std::fs::read_to_string(&file).unwrap(), expected(in_client));
            assert_eq!(file.metadata().unwrap().mode() & 0o777, private_file::OWNER);
        }
    }
}
