//! `serve.json` on one disk. A checksum tells a damaged one, and a spare copy beside it stands in, because the disk may be the
//! only one. Release 0.11 neither writes nor reads these two, so a label without a checksum counts as it is.

use std::io::{self, ErrorKind};
use std::path::Path;

use serde_json::{Value, json};

use super::disk::LABEL;
use super::files::{Durability, write};
use super::manifest::{FORMAT, Label};
use crate::CliError;

const SPARE: &str = "serve.json.copy";
const CHECKSUM: &str = "checksum";

impl Label {
    /// `folder`: the `metadata` of a disk.
    pub fn read(folder: &Path) -> Result<Self, CliError> {
        Self::read_either(folder)
            .map_err(|error| CliError::io(format!("reading {}", folder.join(LABEL).display()), error))
    }

    /// The error is that of the label itself: `Unsupported` if a newer release has written it.
    pub fn read_either(folder: &Path) -> io::Result<Self> {
        read_file(&folder.join(LABEL)).or_else(|error| match error.kind() {
            ErrorKind::Unsupported => Err(error),
            _ => read_file(&folder.join(SPARE)).or(Err(error)),
        })
    }

    /// What is wrong with the label in `folder`, if it ever had one.
    pub fn damage(folder: &Path) -> Option<io::Error> {
        let error = read_file(&folder.join(LABEL)).err()?;
        (error.kind() != ErrorKind::NotFound || folder.join(SPARE).exists()).then_some(error)
    }

    /// The spare comes second: alone, it would keep release 0.11 from taking the folder.
    pub fn write(&self, folder: &Path) -> Result<(), CliError> {
        let text = self.encode();
        [LABEL, SPARE].iter().try_for_each(|name| write(&folder.join(name), &text, Durability::Synced))
    }

    fn encode(&self) -> String {
        let mut label = json!(self);
        label[CHECKSUM] = checksum(label.clone());
        format!("{label:#}\n")
    }
}

fn read_file(file: &Path) -> io::Result<Label> {
    decode(&std::fs::read(file)?)
}

fn decode(bytes: &[u8]) -> io::Result<Label> {
    let mut label = Value::Object(serde_json::from_slice(bytes)?);
    let stated = label.as_object_mut().and_then(|fields| fields.remove(CHECKSUM));
    if label["format"].as_u64() > Some(FORMAT.into()) {
        // The damage may be in this very number.
        let mut own = label.clone();
        own["format"] = FORMAT.into();
        if stated != Some(checksum(own)) {
            return Err(io::Error::new(ErrorKind::Unsupported, "a newer release has written it"));
        }
    }
    if stated.is_some_and(|stated| stated != checksum(label.clone())) {
        return Err(io::Error::new(ErrorKind::InvalidData, "its checksum is wrong"));
    }
    Ok(serde_json::from_value(label)?)
}

/// Of the compact JSON with sorted keys, so that it also covers fields which this release does not know.
fn checksum(mut label: Value) -> Value {
    label.sort_all_objects();
    blake3::hash(label.to_string().as_bytes()).to_hex().as_str().into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::serve::manifest::Manifest;

    #[test]
    fn no_flipped_bit_changes_what_is_read_or_passes_for_a_newer_release() {
        let mut manifest = Manifest { generation: 7, machine: "main".to_owned(), ..Manifest::default() };
        manifest.add_member(1);
        let text = Label { format: FORMAT, disk: 1, manifest }.encode();
        assert_eq!(decode(text.as_bytes()).unwrap().encode(), text);
        for bit in 0..text.len() * 8 {
            let mut bytes = text.clone().into_bytes();
            bytes[bit / 8] ^= 1 << (bit % 8);
            match decode(&bytes) {
                Ok(label) => assert_eq!(label.encode(), text, "bit {bit}"),
                Err(error) => assert_ne!(error.kind(), ErrorKind::Unsupported, "bit {bit}"),
            }
        }
    }
}
