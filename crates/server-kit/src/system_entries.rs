//! What file systems, NAS appliances and desktops leave in a folder by themselves. A folder with nothing else counts as empty.

use std::ffi::OsStr;

const NAMES: [&str; 38] = [
    // File systems, their quotas and snapshots.
    "lost+found",
    "aquota.user",
    "aquota.group",
    "quota.user",
    "quota.group",
    ".zfs",
    ".snap",
    ".snapshot",
    ".snapshots",
    "~snapshot",
    // Synology, QNAP, TrueNAS and Samba.
    "@eaDir",
    "@tmp",
    "#recycle",
    "#snapshot",
    "@Recycle",
    "@Recently-Snapshot",
    ".@__thumb",
    ".streams",
    ".recycle",
    ".windows",
    // macOS and Netatalk.
    ".DS_Store",
    ".DocumentRevisions-V100",
    ".Spotlight-V100",
    ".TemporaryItems",
    ".Trashes",
    ".fseventsd",
    ".AppleDB",
    ".AppleDesktop",
    ".AppleDouble",
    "Network Trash Folder",
    // Windows.
    "$RECYCLE.BIN",
    "System Volume Information",
    "Thumbs.db",
    "desktop.ini",
    // Linux desktops, and Git.
    ".Trash",
    ".directory",
    ".gitkeep",
    ".keep",
];
/// A user's trash, and macOS's attributes of another entry.
const PREFIXES: [&str; 2] = [".Trash-", "._"];

pub fn is_system_entry(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    NAMES.iter().any(|known| name.eq_ignore_ascii_case(known))
        || PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}
