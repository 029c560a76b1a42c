//! Paths below the mount's root, without a slash at either end. The root is the empty path.

pub(crate) const MAX_NAME_BYTES: usize = 255;

/// What the keys in this directory begin with. It is also the key of its marker.
pub(crate) fn prefix(directory: &str) -> String {
    if directory.is_empty() { String::new() } else { format!("{directory}/") }
}

pub(crate) fn join(directory: &str, name: &str) -> String {
    prefix(directory) + name
}

/// The directory and the name.
pub(crate) fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}

/// Whether a directory can show this part of a key.
pub(crate) fn is_name(name: &str) -> bool {
    !matches!(name, "" | "." | "..") && name.len() <= MAX_NAME_BYTES
}

/// Whether the path is this directory, or lies in it at any depth.
pub(crate) fn is_within(path: &str, directory: &str) -> bool {
    path.strip_prefix(directory)
        .is_some_and(|rest| directory.is_empty() || rest.is_empty() || rest.starts_with('/'))
}
