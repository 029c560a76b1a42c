//! Reads text files that people have saved: keys, certificates, policies.

use std::io;
use std::path::Path;

use dfs_types::input::{as_utf8, plain_text};
use zeroize::Zeroizing;

use crate::CliError;

/// Without byte order marks, and also from UTF-16. It may hold a secret.
pub fn read(path: &Path) -> Result<Zeroizing<String>, CliError> {
    read_with(path, decode)
}

/// The same for a format in which a CR can be content. Line ends, and byte order marks of UTF-8, stay as they are.
pub fn read_verbatim(path: &Path) -> Result<Zeroizing<String>, CliError> {
    read_with(path, |bytes| text_of(as_utf8(bytes).into_owned()))
}

fn read_with(
    path: &Path,
    decode: fn(&[u8]) -> io::Result<Zeroizing<String>>,
) -> Result<Zeroizing<String>, CliError> {
    let text = std::fs::read(path).and_then(|bytes| decode(&Zeroizing::new(bytes)));
    text.map_err(|error| CliError::io(format_args!("reading {}", path.display()), error))
}

/// As [`read`], for a file that a flag names, where no content must not pass for a value. A failed `command > FILE` leaves such
/// a file. `what`: what it should hold.
pub fn read_not_blank(path: &Path, what: &str) -> Result<Zeroizing<String>, CliError> {
    let text = read(path)?;
    must_not_be_blank(&text, path, what)?;
    Ok(text)
}

pub fn must_not_be_blank(text: &str, path: &Path, what: &str) -> Result<(), CliError> {
    if text.chars().all(|c| c.is_whitespace() || c == '\u{feff}') {
        return Err(CliError::usage(format!("{} is empty or blank, and must hold {what}", path.display())));
    }
    Ok(())
}

pub fn decode(bytes: &[u8]) -> io::Result<Zeroizing<String>> {
    text_of(plain_text(bytes).into_owned())
}

fn text_of(bytes: Vec<u8>) -> io::Result<Zeroizing<String>> {
    let not_text = |_| io::Error::new(io::ErrorKind::InvalidData, "it is not text: save it as UTF-8");
    String::from_utf8(bytes).map(Zeroizing::new).map_err(not_text)
}
