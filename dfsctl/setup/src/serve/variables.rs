//! The variables that have no flag. Each can also name a file, as `NAME_FILE`, which is how containers get secrets.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use zeroize::Zeroizing;

use crate::{CliError, text_file};

/// The first pair that is set counts.
pub(super) const ROOT_PAIRS: [[&str; 2]; 3] = [
    ["DFS_ROOT_USER", "DFS_ROOT_PASSWORD"],
    ["MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD"],
    ["MINIO_ACCESS_KEY", "MINIO_SECRET_KEY"],
];
pub(super) const BUCKETS: &str = "DFS_BUCKETS";
/// Compose files for MinIO name a secret without its folder.
const SECRETS_DIR: &str = "/run/secrets";

pub(super) const HELP: &str = "\
Variables, each also as NAME_FILE with the path of a file:
  DFS_ROOT_USER, DFS_ROOT_PASSWORD  The administrator's key pair, for S3 and the console [default: generated]
  MINIO_ROOT_USER, MINIO_ROOT_PASSWORD  The same; so are the older MINIO_ACCESS_KEY, MINIO_SECRET_KEY
  DFS_BUCKETS  Buckets to create if they are missing, such as photos,backups";

/// The environment.
pub(super) type Lookup<'l> = &'l dyn Fn(&str) -> Option<OsString>;

/// All of them. No server needs one.
pub(super) fn names() -> impl Iterator<Item = String> {
    ROOT_PAIRS
        .into_iter()
        .flatten()
        .chain([BUCKETS])
        .flat_map(|name| [name.to_owned(), format!("{name}_FILE")])
}

/// The value without white space around it. An empty variable counts as unset, and an empty file is an error.
pub(super) fn read(name: &str, lookup: Lookup<'_>) -> Result<Option<Zeroizing<String>>, CliError> {
    let file_variable = format!("{name}_FILE");
    let value = text(name, lookup)?;
    let Some(file) = text(&file_variable, lookup)? else { return Ok(value) };
    let (given, mounted) = (PathBuf::from(file.as_str()), Path::new(SECRETS_DIR).join(file.as_str()));
    let path = if !given.exists() && mounted.exists() { mounted } else { given };
    let content = text_file::read_not_blank(&path, "the value")
        .map_err(|error| CliError::usage(format!("{file_variable}: {}", error.message)))?;
    let content = trimmed(&content);
    if value.is_some_and(|value| value != content) {
        return Err(CliError::usage(format!("{name} and {file_variable} differ: set only one of them")));
    }
    Ok(Some(content))
}

fn text(name: &str, lookup: Lookup<'_>) -> Result<Option<Zeroizing<String>>, CliError> {
    let value = lookup(name).unwrap_or_default().into_string().map(Zeroizing::new);
    let value = value.map_err(|_| CliError::usage(format!("{name} is not UTF-8")))?;
    Ok(Some(trimmed(&value)).filter(|value| !value.is_empty()))
}

fn trimmed(text: &str) -> Zeroizing<String> {
    Zeroizing::new(text.trim_start_matches('\u{feff}').trim().to_owned())
}

#[cfg(test)]
pub(super) fn lookup_in(set: &[(&str, &str)]) -> impl Fn(&str) -> Option<OsString> {
    move |name| set.iter().find(|(found, _)| *found == name).map(|(_, value)| value.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_comes_from_the_variable_or_its_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let in_file = ("A_FILE", file.path().to_str().unwrap());
        let value = |set: &[(&str, &str)]| read("A", &lookup_in(set)).map(|value| value.as_deref().cloned());
        assert!(value(&[in_file]).unwrap_err().message.starts_with("A_FILE: "));
        std::fs::write(file.path(), "\u{feff}a b\r\n").unwrap();
        for set in [[("A", "a b\r"), ("A_FILE", "")], [("A", ""), in_file], [("A", "a b"), in_file]] {
            assert_eq!(value(&set).unwrap().as_deref(), Some("a b"), "{set:?}");
        }
        assert_eq!(value(&[("A", "")]).unwrap(), None);
        assert!(value(&[("A", "other"), in_file]).is_err());
    }
}
