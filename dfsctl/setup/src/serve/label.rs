//! `serve.json` on one disk, with its checksum and its spare copy.

use std::io::{self, ErrorKind};
use std::path::Path;

use tool_kit::checked_json::{self, spare_of};

use super::disk::LABEL;
use super::files::{Durability, write};
use super::manifest::{FORMAT, Label};
use crate::CliError;

impl Label {
    /// `folder`: the `metadata` of a disk.
    pub fn read(folder: &Path) -> Result<Self, CliError> {
        Self::read_either(folder)
            .map_err(|error| CliError::io(format!("reading {}", folder.join(LABEL).display()), error))
    }

    /// The error is that of the label itself: `Unsupported` if a newer release has written it.
    pub fn read_either(folder: &Path) -> io::Result<Self> {
        checked_json::read_either(&folder.join(LABEL), FORMAT)
    }

    /// What is wrong with the label in `folder`, if it ever had one.
    pub fn damage(folder: &Path) -> Option<io::Error> {
        let file = folder.join(LABEL);
        let error = checked_json::read::<Self>(&file, FORMAT).err()?;
        (error.kind() != ErrorKind::NotFound || spare_of(&file).exists()).then_some(error)
    }

    pub fn write(&self, folder: &Path) -> Result<(), CliError> {
        let (file, text) = (folder.join(LABEL), checked_json::encode(self));
        [&file, &spare_of(&file)].iter().try_for_each(|file| write(file, &text, Durability::Synced))
    }
}

#[cfg(test)]
mod tests {
    use tool_kit::checked_json::{decode, encode};

    use super::*;
    use crate::serve::manifest::Manifest;

    /// With a member on this disk.
    fn label(disk: u32) -> String {
        let mut manifest = Manifest { generation: 7, machine: "main".to_owned(), ..Manifest::default() };
        manifest.add_member(disk);
        encode(&Label::new(disk, manifest))
    }

    #[test]
    fn no_flipped_bit_changes_what_is_read_or_passes_for_a_newer_release() {
        for text in [label(1), label(1001)] {
            assert_eq!(encode(&decode::<Label>(text.as_bytes(), FORMAT).unwrap()), text);
            for bit in 0..text.len() * 8 {
                let mut bytes = text.clone().into_bytes();
                bytes[bit / 8] ^= 1 << (bit % 8);
                match decode::<Label>(&bytes, FORMAT) {
                    Ok(label) => assert_eq!(encode(&label), text, "bit {bit}"),
                    Err(error) => assert_ne!(error.kind(), ErrorKind::Unsupported, "bit {bit}"),
                }
            }
        }
    }

    #[test]
    fn only_a_metadata_disk_makes_a_label_too_new_for_older_releases() {
        let read =
            |disk: u32| decode::<Label>(label(disk).as_bytes(), 1).map(drop).map_err(|error| error.kind());
        assert_eq!((read(1), read(1001)), (Ok(()), Err(ErrorKind::Unsupported)));
        assert!(!label(1).contains("single_member"));
    }
}
