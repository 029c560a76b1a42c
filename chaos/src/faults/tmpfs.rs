//! A small disk in memory, which a scenario can fill.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

const PAGE_BYTES: u64 = 4096;

/// Mounts a new file system over a folder and moves the content of the folder onto it.
pub struct Mount {
    pub at: PathBuf,
}

impl Mount {
    pub fn over(at: &Path, bytes: u64) -> Result<Self> {
        let aside = at.with_extension("aside");
        std::fs::rename(at, &aside)?;
        std::fs::create_dir(at)?;
        let size = format!("size={bytes},mode=0700");
        run(Command::new("mount").args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(at))
            .context("this scenario mounts a small disk: run it as root")?;
        let mount = Self { at: at.to_owned() };
        run(Command::new("cp").arg("-a").arg(aside.join(".")).arg(at))?;
        std::fs::remove_dir_all(aside)?;
        Ok(mount)
    }

    pub fn filler(&self) -> PathBuf {
        self.at.join("filler")
    }

    pub fn free(&self) -> Result<u64> {
        let stat = rustix::fs::statvfs(&self.at)?;
        Ok(stat.f_bavail * stat.f_frsize)
    }

    /// Fills the disk up to the last `left` bytes.
    pub fn fill(&self, left: u64) -> Result<()> {
        let file = std::fs::OpenOptions::new().create(true).append(true).open(self.filler())?;
        let mut left = left;
        loop {
            let (at, more) = (file.metadata()?.len(), self.free()?.saturating_sub(left));
            if more == 0 {
                return Ok(());
            }
            match rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), at, more) {
                // The server has taken a page of it meanwhile.
                Err(rustix::io::Errno::NOSPC) => left += PAGE_BYTES,
                outcome => return Ok(outcome?),
            }
        }
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        // Lazily: the server may still be in there.
        let _ = Command::new("umount").arg("-l").arg(&self.at).output();
    }
}

fn run(command: &mut Command) -> Result<()> {
    let output = command.output()?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
