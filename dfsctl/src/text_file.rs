//! Reads text files that people have saved: keys, certificates, policies.

use std::io;
use std::path::Path;

use dfs_types::input::plain_text;
use zeroize::Zeroizing;

use crate::CliError;

/// Without byte order marks, and also from UTF-16. It may hold a secret.
pub(crate) fn read(path: &Path) -> Result<Zeroizing<String>, CliError> {
    let text = std::fs::read(path).and_then(|bytes| decode(&Zeroizing::new(bytes)));
    text.map_err(|error| CliError::io(format_args!("reading {}", path.display()), error))
}

pub(crate) fn decode(bytes: &[u8]) -> io::Result<Zeroizing<String>> {
    let not_text = |_| io::Error::new(io::ErrorKind::InvalidData, "it is not text: save it as UTF-8");
    String::from_utf8(plain_text(bytes).into_owned()).map(Zeroizing::new).map_err(not_text)
}
