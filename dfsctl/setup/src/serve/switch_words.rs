//! `--plain-http true`: to the parser the word is one more folder, which would become a disk and get the master key. So is the
//! second host in `--certificate-hosts a.example b.example`.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use super::disk::LABEL;
use crate::CliError;
use crate::machine::disk_layout::FOLDER;

const VALUES: [&str; 17] = [
    "true", "false", "t", "f", "yes", "no", "y", "n", "on", "off", "1", "0", "enable", "enabled", "disable",
    "disabled", "",
];

const LISTS: [&str; 2] = ["--certificate-hosts", "--public-url"];

/// `line`: all arguments of the program. A folder that is a disk already stays one.
pub(super) fn refuse_values_as_folders(line: &[OsString], dirs: &[PathBuf]) -> Result<(), CliError> {
    for (switch, word) in line.iter().zip(line.iter().skip(1)) {
        let (switch, folder) = (switch.to_string_lossy(), Path::new(word));
        // What follows an option with a value is that value, and is not among the folders.
        let is_switch =
            switch.starts_with('-') && switch != "--" && !switch.trim_end_matches('=').contains('=');
        let word = word.to_string_lossy();
        // Compose's lists and systemd's variables pass quotes on.
        let value = word.trim().trim_matches(['=', '"', '\'']).to_ascii_lowercase();
        if is_switch
            && VALUES.contains(&value.as_str())
            && dirs.iter().any(|dir| dir.as_os_str() == folder)
            && !folder.join(FOLDER).join(LABEL).exists()
        {
            let switch = switch.trim_end_matches('=');
            return Err(CliError::usage(format!("{switch} is a switch, so `{word}` after it would become a disk"))
                .with_hint(format!(
                    "write {switch} alone to turn it on, or leave it out. For a folder of that name, write ./{word}"
                )));
        }
    }
    refuse_hosts_as_folders(line, dirs)
}

fn refuse_hosts_as_folders(line: &[OsString], dirs: &[PathBuf]) -> Result<(), CliError> {
    let words: Vec<_> = line.iter().map(|word| word.to_string_lossy()).collect();
    for (at, option) in words.iter().enumerate() {
        let (option, value_at) =
            option.split_once('=').map_or((&**option, at + 1), |(option, _)| (option, at));
        let Some([value, word]) = words.get(value_at..value_at + 2).filter(|_| LISTS.contains(&option))
        else {
            continue;
        };
        let folder = Path::new(&**word);
        let is_host = !word.contains('/')
            && !word.starts_with('.')
            && (word.contains(['.', ':', ',']) || word == "localhost" || value.ends_with(','));
        if (is_host || word.contains("://")) && dirs.iter().any(|dir| dir == folder) && !folder.exists() {
            return Err(CliError::usage(format!(
                "{option} takes one word, so `{word}` after it would become a disk"
            ))
            .with_hint(format!(
                "join the values with commas and no spaces. For a folder of that name, write ./{word}"
            )));
        }
    }
    Ok(())
}
