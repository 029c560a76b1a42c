//! Spare copies of the small files without which a node cannot start. The disk may be the only one, so a flipped bit in such a file
//! must not cost its chunks.
//!
//! `NAME.copy` has the text of `NAME` with a checksum. It is written only once that text is final and a cluster has accepted it, so a
//! whole spare is right wherever the two differ. Older releases ignore it.

use std::io;
use std::path::Path;

use super::identity::{read, write};

pub(super) fn checked_line(text: &str) -> String {
    format!("{text} {}\n", &blake3::hash(text.as_bytes()).to_hex()[..16])
}

pub(super) fn checked_text(line: &[u8]) -> Option<&str> {
    let line = str::from_utf8(line).ok()?;
    line.rsplit_once(' ').map(|(text, _)| text).filter(|text| checked_line(text) == line)
}

/// What the file `name` must have. None without a whole spare.
fn content(dir: &Path, name: &str) -> Option<Vec<u8>> {
    let line = read(&dir.join(format!("{name}.copy"))).ok()?;
    Some(format!("{}\n", checked_text(&line)?).into_bytes())
}

pub(super) fn read_either(dir: &Path, name: &str) -> io::Result<Vec<u8>> {
    content(dir, name).map_or_else(|| read(&dir.join(name)), Ok)
}

/// Makes the file and its spare hold `line`. A disk that takes no write does without, and the store reports it.
pub(super) fn keep(dir: &Path, name: &str, line: &[u8]) {
    let Some(spare) = content(dir, name) else {
        let text = checked_line(String::from_utf8_lossy(line).trim_end());
        _ = write(dir, &format!("{name}.copy"), text.as_bytes());
        return;
    };
    if !read(&dir.join(name)).is_ok_and(|found| found == spare) {
        tracing::warn!(
            "the file {name} is damaged or missing, and is replaced by {name}.copy: check this disk"
        );
        _ = write(dir, name, &spare);
    }
}
