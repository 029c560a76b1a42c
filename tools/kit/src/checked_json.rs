//! Small JSON files that carry a checksum, and have a spare copy beside them, because the disk may be the only one. Release 1.0.0-rc.1
//! neither writes nor reads these two, so a file without a checksum counts as it is.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

const CHECKSUM: &str = "checksum";

/// Write it second: alone, it would keep an older release from taking the folder.
pub fn spare_of(file: &Path) -> PathBuf {
    let mut name = file.as_os_str().to_owned();
    name.push(".copy");
    name.into()
}

/// `content` is a struct with the number `format`.
pub fn encode(content: &impl Serialize) -> String {
    let mut object = json!(content);
    object[CHECKSUM] = checksum(object.clone());
    format!("{object:#}\n")
}

/// The file, or else its spare. The error is that of the file itself: `Unsupported` if its format is above `format`.
pub fn read_either<T: DeserializeOwned>(file: &Path, format: u32) -> io::Result<T> {
    read(file, format).or_else(|error| match error.kind() {
        ErrorKind::Unsupported => Err(error),
        _ => read(&spare_of(file), format).or(Err(error)),
    })
}

pub fn read<T: DeserializeOwned>(file: &Path, format: u32) -> io::Result<T> {
    decode(&std::fs::read(file)?, format)
}

pub fn decode<T: DeserializeOwned>(bytes: &[u8], format: u32) -> io::Result<T> {
    let mut object = Value::Object(serde_json::from_slice(bytes)?);
    let stated = object.as_object_mut().and_then(|fields| fields.remove(CHECKSUM));
    if object["format"].as_u64() > Some(format.into()) {
        // The damage may be in this very number.
        let was_written_as = |known: u32| {
            let mut own = object.clone();
            own["format"] = known.into();
            stated == Some(checksum(own))
        };
        if !(1..=format).any(was_written_as) {
            return Err(io::Error::new(ErrorKind::Unsupported, "a newer release has written it"));
        }
    }
    if stated.is_some_and(|stated| stated != checksum(object.clone())) {
        return Err(io::Error::new(ErrorKind::InvalidData, "its checksum is wrong"));
    }
    Ok(serde_json::from_value(object)?)
}

/// Of the compact JSON with sorted keys, so that it also covers fields which this release does not know.
fn checksum(mut object: Value) -> Value {
    object.sort_all_objects();
    blake3::hash(object.to_string().as_bytes()).to_hex().as_str().into()
}
