//! Addresses in the cluster, `dfs://bucket/key`, `s3://bucket/key` or `/bucket/key`, and how local paths become keys and
//! keys become local paths. Nothing here looks whether a file exists.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use dfs_types::path::split_path;
use dfs_types::{DfsPath, Key};

use crate::CliError;

/// A bucket and a key that may be empty (the whole bucket) or end with a slash (a directory).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Address {
    pub bucket: String,
    pub key: String,
}

impl Address {
    /// A command for which `s3://` means another server asks [`is_s3`] first.
    pub fn parse(text: &str) -> Result<Self, CliError> {
        let (bucket, key) =
            split_path(url_path(text).unwrap_or(text)).map_err(|error| CliError::usage(error.message))?;
        Ok(Self { bucket: bucket.as_str().to_owned(), key: key.to_owned() })
    }

    /// The source and the destination of a copy inside the cluster. Who writes just one of them with `s3://` means another
    /// server, and must not get the bucket of that name here.
    pub fn parse_pair(from: &str, to: &str) -> Result<(Self, Self), CliError> {
        let pair = (Self::parse(from)?, Self::parse(to)?);
        if is_s3(from) != is_s3(to) {
            return Err(CliError::usage("this command reaches no other S3 server: if both addresses are in the cluster, write both with dfs://")
                .with_hint("`dfsctl import` copies a bucket from another server"));
        }
        Ok(pair)
    }

    /// Whether it can only mean a directory.
    pub fn is_directory(&self) -> bool {
        self.key.is_empty() || self.key.ends_with('/')
    }

    /// The prefix under which the files of this directory are.
    pub fn prefix(&self) -> String {
        if self.is_directory() { self.key.clone() } else { format!("{}/", self.key) }
    }

    /// As the cluster writes it.
    pub fn path(&self) -> String {
        format!("/{}/{}", self.bucket, self.key)
    }

    /// The same of this directory, with a slash at its end.
    pub fn folder(&self) -> String {
        format!("/{}/{}", self.bucket, self.prefix())
    }

    /// The last name: of the key, or of the bucket for all of it.
    pub fn name(&self) -> &str {
        let name = self.key.trim_end_matches('/').rsplit('/').next().unwrap_or("");
        if name.is_empty() { &self.bucket } else { name }
    }

    /// `name` inside this directory.
    pub fn join(&self, name: &str) -> Self {
        Self { bucket: self.bucket.clone(), key: format!("{}{name}", self.prefix()) }
    }

    /// The address of a file.
    pub fn file(&self) -> Result<DfsPath, CliError> {
        if self.key.is_empty() {
            let message = format!("{self} names a bucket: name a file in it, or use -r for all its files");
            return Err(CliError::usage(message));
        }
        if self.is_directory() {
            return Err(CliError::usage(format!("{self} names a directory: name a file, or use -r")));
        }
        self.to_string().parse::<DfsPath>().map_err(|error| CliError::usage(error.message))
    }
}

impl std::fmt::Display for Address {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "dfs://{}/{}", self.bucket, self.key)
    }
}

/// `/bucket/key` of `dfs://bucket/key` or `s3://bucket/key`. `None` for all other texts.
pub fn url_path(text: &str) -> Option<&str> {
    let (scheme, _) = text.split_once("://")?;
    (scheme.eq_ignore_ascii_case("dfs") || is_s3(text)).then(|| &text[scheme.len() + ":/".len()..])
}

pub fn is_s3(text: &str) -> bool {
    text.split_once("://").is_some_and(|(scheme, _)| scheme.eq_ignore_ascii_case("s3"))
}

/// Whether this is the empty object with which S3 tools make a folder exist: its key ends with a slash.
pub fn is_folder_marker(info: &dfs_client::v1::FileInfo) -> bool {
    info.size == 0 && info.path.ends_with('/') && !info.deleted
}

/// The last name of a local path: `None` for `.`, `..`, `/` and `dir/.`, whose content is meant.
pub fn local_name(path: &Path) -> Option<&OsStr> {
    // `Path::file_name` ignores a trailing `/.`, which for cp means "the content of".
    let text = path.as_os_str().as_encoded_bytes();
    if text.ends_with(b"/.") { None } else { path.file_name() }
}

/// The key for a file that was found under a directory, or why it cannot have one.
pub fn key_of(relative: &Path) -> Result<String, String> {
    let mut key = String::new();
    for part in relative {
        let part = part.to_str().ok_or_else(|| "its name is not valid UTF-8".to_owned())?;
        if !key.is_empty() {
            key.push('/');
        }
        key.push_str(part);
    }
    Key::new(key).map(|key| key.as_str().to_owned()).map_err(|error| error.message)
}

/// The path of a key below a local directory, as plain file names. Refuses keys that would leave the directory, and
/// keys that a file system cannot tell from others.
pub fn local_parts(key: &str) -> Result<Vec<&str>, String> {
    let parts: Vec<&str> = key.split('/').collect();
    for part in &parts {
        let why = match *part {
            "" => "it has an empty name between slashes",
            "." | ".." => "it has a name . or ..",
            part if part.contains('\0') => "it contains a NUL byte",
            _ => continue,
        };
        return Err(format!("its key cannot be a local path: {why}"));
    }
    Ok(parts)
}

/// The key without empty names, which S3 allows and no file system has: `/a//b` becomes `a/b`.
pub fn without_empty_names(key: &str) -> String {
    let mut plain = key.split('/').filter(|name| !name.is_empty()).collect::<Vec<_>>().join("/");
    if key.ends_with('/') && !plain.is_empty() {
        plain.push('/');
    }
    plain
}

/// Gives `a//b` the local name `a/b`. If another file has that name, the key stays as it is, and fails later. Returns the former
/// key of each that was changed.
pub fn drop_empty_names(keys: Vec<&mut String>) -> BTreeMap<String, String> {
    let mut former = BTreeMap::new();
    if keys.iter().any(|key| key.starts_with('/') || key.contains("//")) {
        let mut taken: BTreeSet<String> = keys.iter().map(|key| String::clone(key)).collect();
        for key in keys {
            let plain = without_empty_names(key);
            if taken.insert(plain.clone()) {
                former.insert(plain.clone(), std::mem::replace(key, plain));
            }
        }
    }
    former
}

/// Joins checked parts, for messages.
pub fn joined(root: &Path, parts: &[&str]) -> PathBuf {
    parts.iter().fold(root.to_owned(), |path, part| path.join(part))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_in_both_spellings() {
        let file = Address::parse("dfs://photos/2026/a b.jpg").unwrap();
        assert_eq!(file, Address::parse("/photos/2026/a b.jpg").unwrap());
        assert_eq!(
            (file.name(), file.prefix().as_str(), file.is_directory()),
            ("a b.jpg", "2026/a b.jpg/", false)
        );
        let bucket = Address::parse("dfs://photos").unwrap();
        assert_eq!((bucket.name(), bucket.prefix().as_str()), ("photos", ""));
        assert_eq!(bucket.join("x").to_string(), "dfs://photos/x");
        assert_eq!(Address::parse("/photos/d/").unwrap().join("x").key, "d/x");
        assert_eq!(Address::parse("/photos/d").unwrap().join("x").key, "d/x");
        assert_eq!(Address::parse("/photos/d/").unwrap().name(), "d");
        assert!(bucket.file().is_err());
        for bad in ["photos/a", "dfs://P/a", ""] {
            assert_eq!(Address::parse(bad).unwrap_err().exit, crate::Exit::Usage, "{bad}");
        }
    }

    #[test]
    fn s3_means_this_cluster_unless_it_stands_against_dfs() {
        for text in ["s3://photos/a://b", "S3://photos/a://b", "DFS://photos/a://b", "/photos/a://b"] {
            assert_eq!(Address::parse(text).unwrap().to_string(), "dfs://photos/a://b", "{text}");
        }
        assert!(Address::parse("gs://photos/a").is_err() && Address::parse("s3://").is_err());
        assert!(Address::parse_pair("s3://abc/a", "s3://abc/b").is_ok());
        assert!(Address::parse_pair("/abc/a", "dfs://abc/b").is_ok());
        assert!(Address::parse_pair("s3://abc/a", "dfs://abc/b").is_err());
        assert!(Address::parse_pair("dfs://abc/a", "s3://abc/b").is_err());
    }

    #[test]
    fn only_plain_names_become_local_paths() {
        assert_eq!(local_parts("a/-rf/ü b").unwrap(), ["a", "-rf", "ü b"]);
        for bad in ["", "/etc/passwd", "../x", "a/../../x", "a/./b", "a//b", "a/", "..", "a\0b"] {
            assert!(local_parts(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn local_files_become_keys() {
        assert_eq!(key_of(Path::new("d/-x/ü b")).unwrap(), "d/-x/ü b");
        assert!(key_of(Path::new(&"k".repeat(1025))).is_err());
        use std::os::unix::ffi::OsStrExt;
        assert!(key_of(Path::new(OsStr::from_bytes(b"\xff"))).is_err());
        assert_eq!(local_name(Path::new("a/b/")), Some(OsStr::new("b")));
        assert_eq!(local_name(Path::new("a/.")), None);
        assert_eq!(local_name(Path::new("..")), None);
    }
}
