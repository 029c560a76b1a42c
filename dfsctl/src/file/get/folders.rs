//! The folders of `get -r`. A new one gets no wider mode than its marker has. One that exists stays as it is: it may be the
//! user's home. If it lets in more users than its marker does, what arrives below it is closed to those users instead.

use std::collections::BTreeMap;
use std::fs::{DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::Path;

use crate::CliError;
use crate::file::address::local_parts;
use crate::file::batch::Failure;
use crate::safe_write::{Root, widest};

pub(super) struct Marker {
    pub address: String,
    /// Below the target, with a slash at the end. Empty for the target itself.
    pub key: String,
    pub mode: Option<u32>,
}

pub(super) struct Folders {
    pub root: Root,
    /// By the key of a folder that is more open than its marker: the widest mode of what is below it.
    limits: BTreeMap<String, u32>,
}

impl Folders {
    /// Makes the target and the folders of the markers, ahead of their files. Also returns those that failed. Blocks.
    pub fn make(target: &Path, mut markers: Vec<Marker>) -> io::Result<(Self, Vec<Failure>)> {
        markers.sort_by(|a, b| a.key.cmp(&b.key));
        let mode = markers.first().filter(|marker| marker.key.is_empty()).and_then(|marker| marker.mode);
        target.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        DirBuilder::new().recursive(true).mode(widest(mode)).create(target)?;
        let mut folders = Self { root: Root::open(target)?, limits: BTreeMap::new() };
        let mut failed = Vec::new();
        for marker in markers {
            if let Err(error) = folders.make_one(&marker) {
                folders.limits.insert(marker.key, widest(Some(0)));
                failed.push(Failure::new(marker.address, error));
            }
        }
        Ok((folders, failed))
    }

    /// The widest mode that the folders above this key allow it.
    pub fn limit(&self, key: &str) -> Option<u32> {
        let above = std::iter::once("").chain(key.match_indices('/').map(|(slash, _)| &key[..=slash]));
        above.filter_map(|folder| self.limits.get(folder).copied()).reduce(|a, b| a & b)
    }

    fn make_one(&mut self, Marker { key, mode, .. }: &Marker) -> Result<(), CliError> {
        let parts = key.strip_suffix('/').map_or(Ok(Vec::new()), local_parts).map_err(CliError::failed)?;
        let wanted = widest(*mode) & widest(self.limit(key));
        let make = || {
            self.root.make(&parts[..parts.len().saturating_sub(1)])?;
            File::from(self.root.make_within(&parts, Some(wanted))?).metadata()
        };
        let made = make().map_err(|error| CliError::io(format_args!("making {key}"), error))?;
        // The right to search lets a class in, and stands for all three of its bits.
        let intruders = (made.permissions().mode() & !wanted & 0o011) * 0o7;
        if intruders != 0 {
            *self.limits.entry(key.clone()).or_insert(0o777) &= !intruders;
        }
        Ok(())
    }
}
