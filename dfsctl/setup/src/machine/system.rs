//! What the operating system does for a set-up: the service user, files and folders with exact modes, and systemd.

use std::fs::{self, DirBuilder, Permissions};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _, chown};
use std::path::Path;

use tokio::process::Command;

use crate::{CliError, Exit, private_file};

pub(super) const RENEWAL_TIMER: &str = "dfs-renew.timer";
const INSTALL_HINT: &str = "install the package or the tarball first (docs/operations/install.md). Without systemd, set the \
                            servers up by hand (docs/operations/deploy.md)";

/// The user and group `dfs`.
#[derive(Clone, Copy)]
pub(super) struct ServiceUser {
    pub uid: u32,
    pub gid: u32,
}

impl ServiceUser {
    /// Also checks all else that a set-up needs of the system, before anything is changed.
    pub async fn find() -> Result<Self, CliError> {
        must_be_root()?;
        let not_installed =
            |error: CliError| CliError { exit: Exit::Failed, ..error }.with_hint(INSTALL_HINT);
        systemctl(&["daemon-reload"]).await.map_err(not_installed)?;
        systemctl(&["cat", RENEWAL_TIMER]).await.map_err(not_installed)?;
        let id = async |flag| {
            let text = output(Command::new("id").args([flag, "dfs"])).await.map_err(not_installed)?;
            text.trim().parse().map_err(|_| CliError::failed(format!("`id {flag} dfs` printed no number")))
        };
        Ok(Self { uid: id("-u").await?, gid: id("-g").await? })
    }

    /// The server reads it, and cannot change it.
    pub fn write_secret(self, path: &Path, text: &str) -> Result<(), CliError> {
        private_file::replace(path, text.as_bytes(), private_file::OWNER_AND_GROUP)?;
        chown(path, None, Some(self.gid))
            .map_err(|error| CliError::io(format!("giving {} to dfs", path.display()), error))
    }
}

pub(super) fn must_be_root() -> Result<(), CliError> {
    if rustix::process::geteuid().is_root() {
        return Ok(());
    }
    let error = CliError::failed("this command changes /etc/dfs and controls the servers, so it needs root");
    Err(CliError { exit: Exit::Denied, ..error }.with_hint("run it with sudo"))
}

pub(super) fn write_public(path: &Path, text: &str) -> Result<(), CliError> {
    private_file::replace(path, text.as_bytes(), 0o644)
}

/// With this mode whatever the umask is, and durably. A folder that exists stays as it is.
pub(super) fn make_dir(path: &Path, mode: u32) -> Result<(), CliError> {
    let Some(parent) = path.parent().filter(|_| !path.is_dir()) else { return Ok(()) };
    make_dir(parent, 0o755)?;
    DirBuilder::new()
        .mode(mode)
        .create(path)
        .and_then(|()| fs::set_permissions(path, Permissions::from_mode(mode)))
        .and_then(|()| atomic_file::sync_dir(parent))
        .map_err(|error| CliError::io(format!("making {}", path.display()), error))
}

pub(super) fn remove_file(path: &Path) -> Result<(), CliError> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(CliError::io(format!("removing {}", path.display()), error))
        }
        _ => Ok(()),
    }
}

pub(super) async fn systemctl(arguments: &[&str]) -> Result<(), CliError> {
    output(Command::new("systemctl").args(arguments)).await.map(drop)
}

pub(super) async fn active_state(unit: &str) -> Result<String, CliError> {
    let arguments = ["show", "--property=ActiveState", "--value", unit];
    Ok(output(Command::new("systemctl").args(arguments)).await?.trim().to_owned())
}

/// What the command prints, if it succeeds.
pub(super) async fn output(command: &mut Command) -> Result<String, CliError> {
    let words = std::iter::once(command.as_std().get_program()).chain(command.as_std().get_args());
    let line = words.map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ");
    let done = command
        .kill_on_drop(true)
        .output()
        .await
        .map_err(|error| CliError::io(format!("running `{line}`"), error))?;
    if !done.status.success() {
        let said = String::from_utf8_lossy(&done.stderr);
        return Err(CliError::failed(format!("`{line}` failed: {}", said.trim().replace('\n', " "))));
    }
    Ok(String::from_utf8_lossy(&done.stdout).into_owned())
}
