//! Disks that can lose their power. A data directory is on a mounted image. To lose power, the image is copied as the block
//! device has it, so everything that is only in the page cache is lost.
//!
//! The scenario's thread has its own mount namespace. So nothing stays mounted when the last of its processes has ended.

use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, bail, ensure};

use super::needs;

/// The journal is not written on a timer, so that only data that was fsynced is on the device.
const COMMIT_SECONDS: u32 = 300;

/// Gives the calling thread its own mount namespace, and all processes that it starts from now on.
pub fn private_mounts() -> Result<()> {
    needs::root()?;
    // SAFETY: this system call takes no pointers. File descriptors stay shared, and only the table of mounts and the
    // working directory of this thread become its own.
    #[allow(unsafe_code)]
    let refused = unsafe { libc::unshare(libc::CLONE_NEWNS) } != 0;
    if refused {
        let error = std::io::Error::last_os_error();
        return needs::missing(format!("the kernel gives no mount namespace: {error}"));
    }
    run(Command::new("mount").args(["--make-rprivate", "/"]))
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileSystem {
    Ext4,
    Xfs,
}

impl FileSystem {
    /// The smallest size that the file system accepts and that has enough room for a server.
    fn image_bytes(self) -> u64 {
        match self {
            FileSystem::Ext4 => 768 << 20,
            FileSystem::Xfs => 768 << 20,
        }
    }

    fn format(self, image: &Path) -> Result<()> {
        match self {
            FileSystem::Ext4 => {
                let program = needs::program(&["mkfs.ext4"], "e2fsprogs")?;
                run(Command::new(program).args(["-q", "-F", "-m0", "-E", "lazy_itable_init=1"]).arg(image))
            }
            FileSystem::Xfs => {
                let program = needs::program(&["mkfs.xfs"], "xfsprogs")?;
                run(Command::new(program).args(["-q", "-f"]).arg(image))
            }
        }
    }

    fn options(self) -> String {
        match self {
            FileSystem::Ext4 => format!("loop,commit={COMMIT_SECONDS},errors=remount-ro"),
            FileSystem::Xfs => "loop".to_owned(),
        }
    }
}

/// One data directory on an image.
pub struct Disk {
    image: PathBuf,
    target: PathBuf,
    system: FileSystem,
}

impl Disk {
    /// Moves the content of `target` onto a new image and mounts that there. No process may use the folder meanwhile.
    pub fn under(target: &Path, folder: &Path, name: &str, system: FileSystem) -> Result<Self> {
        let image = folder.join(format!("{name}.img"));
        std::fs::File::create(&image)?.set_len(system.image_bytes())?;
        system.format(&image)?;
        let aside = folder.join(format!("{name}.before"));
        let mode = std::fs::metadata(target)?.permissions().mode();
        std::fs::rename(target, &aside)?;
        std::fs::create_dir(target)?;
        let disk = Self { image, target: target.to_owned(), system };
        disk.mount()?;
        let _ = std::fs::remove_dir(target.join("lost+found"));
        run(Command::new("cp").arg("-a").arg(aside.join(".")).arg(target))?;
        std::fs::set_permissions(target, std::fs::Permissions::from_mode(mode))?;
        run(Command::new("sync").arg("-f").arg(target))?;
        std::fs::remove_dir_all(aside)?;
        Ok(disk)
    }

    fn mount(&self) -> Result<()> {
        let mut command = Command::new("mount");
        command.args(["-o", &self.system.options()]).arg(&self.image).arg(&self.target);
        match run(&mut command) {
            Ok(()) => Ok(()),
            Err(error) => {
                needs::missing(format!("the kernel does not mount {:?} images: {error:#}", self.system))
            }
        }
    }

    /// Makes the kernel believe that the file system is damaged, so that it refuses all writes. This works only with
    /// ext4.
    pub fn go_read_only(&self) -> Result<()> {
        let output =
            Command::new("findmnt").args(["-n", "-o", "SOURCE", "--target"]).arg(&self.target).output()?;
        let device = String::from_utf8(output.stdout)?;
        let name = Path::new(device.trim()).file_name().context("a device under the mount")?;
        let trigger = Path::new("/sys/fs/ext4").join(name).join("trigger_fs_error");
        match std::fs::write(&trigger, "1") {
            Ok(()) => Ok(()),
            Err(error) => needs::missing(format!("{}: {error}", trigger.display())),
        }
    }

    /// Makes every write hang, until the result is dropped.
    pub fn freeze(&self) -> Result<Frozen> {
        let program = needs::program(&["fsfreeze"], "util-linux")?;
        let is_mounted = self.target.metadata()?.dev() != self.target.join("..").metadata()?.dev();
        ensure!(
            is_mounted,
            "{} is not mounted, and the machine's own disk would freeze",
            self.target.display()
        );
        let mut thaw = Command::new("sh");
        thaw.args(["-c", r#"read -r _; exec "$0" --unfreeze "$1""#]).arg(&program).arg(&self.target);
        let frozen = Frozen(thaw.stdin(Stdio::piped()).process_group(0).spawn()?);
        run(Command::new(program).arg("--freeze").arg(&self.target))?;
        Ok(frozen)
    }

    /// Checks the file system and mounts it again. No process may use it meanwhile.
    pub fn repair(&self) -> Result<()> {
        run(Command::new("umount").arg(&self.target)).context("somebody still uses the disk")?;
        let check = needs::program(&["e2fsck"], "e2fsprogs")?;
        let output = Command::new(check).arg("-p").arg(&self.image).output()?;
        // 1: errors were corrected.
        ensure!(matches!(output.status.code(), Some(0 | 1)), "{}", String::from_utf8_lossy(&output.stdout));
        self.mount()
    }

    /// Loses power: keeps only what is on the block device. No process may use the disk meanwhile.
    pub fn lose_power(&self) -> Result<()> {
        let crashed = self.image.with_extension("crashed");
        run(Command::new("cp").args(["--sparse=always", "--reflink=auto"]).args([&self.image, &crashed]))?;
        // Unmounting writes the data that must be lost, but to the old image, which is not used again.
        run(Command::new("umount").arg(&self.target)).context("somebody still uses the disk")?;
        std::fs::rename(&crashed, &self.image)?;
        self.mount()
    }
}

/// A process that thaws the disk when its input closes, so also if the scenario is killed. A frozen server cannot be ended.
pub struct Frozen(Child);

impl Drop for Frozen {
    fn drop(&mut self) {
        // This closes its input first.
        let _ = self.0.wait();
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // Unmounts lazily, because servers may still use the disk. They end with the cluster.
        let _ = run(Command::new("umount").arg("-l").arg(&self.target));
    }
}

fn run(command: &mut Command) -> Result<()> {
    let output = command.output().with_context(|| format!("{command:?}"))?;
    if !output.status.success() {
        bail!("{command:?}: {}", String::from_utf8_lossy(&output.stderr).trim());
    }
    ensure!(output.status.success());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write as _;

    /// After a power loss only synced data is there.
    fn only_what_was_synced_survives(system: FileSystem) {
        let done = std::thread::spawn(move || -> Result<()> {
            private_mounts()?;
            let folder = tempfile::tempdir()?;
            let target = folder.path().join("target");
            std::fs::create_dir(&target)?;
            std::fs::write(target.join("before"), b"there before")?;
            let disk = Disk::under(&target, folder.path(), "d", system)?;
            let mut synced = std::fs::File::create(target.join("synced"))?;
            synced.write_all(b"synced")?;
            synced.sync_all()?;
            std::fs::File::open(&target)?.sync_all()?;
            std::fs::File::create(target.join("unsynced"))?.write_all(b"unsynced")?;
            synced.write_all(b" and not")?;
            drop(synced);
            disk.lose_power()?;
            ensure!(std::fs::read(target.join("before"))? == b"there before");
            ensure!(std::fs::read(target.join("synced"))? == b"synced");
            ensure!(
                std::fs::read(target.join("unsynced")).is_ok_and(|bytes| bytes.is_empty())
                    || !target.join("unsynced").exists()
            );
            Ok(())
        })
        .join()
        .expect("the thread does not panic");
        match done {
            // Without root this test has nothing to do.
            Err(error) if error.downcast_ref::<needs::Missing>().is_some() => eprintln!("{error:#}"),
            done => done.unwrap(),
        }
    }

    #[test]
    fn ext4_keeps_only_what_was_synced() {
        only_what_was_synced_survives(FileSystem::Ext4);
    }

    #[test]
    fn xfs_keeps_only_what_was_synced() {
        only_what_was_synced_survives(FileSystem::Xfs);
    }
}
