//! /etc/dfs/serve.env as people save it, rewritten for systemd. Its own reader skips a line with `export` or a byte order mark, and
//! the unit would then serve its default folder.

use std::path::Path;

use zeroize::Zeroizing;

use super::metadata_disks;
use crate::{CliError, Output, text_file};

/// The unit's variable with the folders.
pub(super) const DISKS: &str = "DISKS";

/// A missing file has no variables.
pub(super) fn print_normalized(file: &Path, output: Output) -> Result<(), CliError> {
    if file.symlink_metadata().is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound) {
        return Ok(());
    }
    let text = normalize(&text_file::read(file)?).map_err(|number| {
        CliError::usage(format!("line {number} of {} does not set {DISKS}", file.display()))
            .with_hint(format!("write it as {DISKS}=/mnt/a /mnt/b, or begin it with #"))
    })?;
    output.line(&text)
}

/// The error is the number of a line that seems to name the folders, in a file that has no `DISKS`.
fn normalize(text: &str) -> Result<Zeroizing<String>, usize> {
    let (mut lines, mut has_disks, mut near_miss) = (Vec::new(), false, None);
    let (mut quote, mut is_continued) = (None, false);
    for (index, line) in text.lines().enumerate() {
        if quote.is_some() || is_continued {
            quote = quote.filter(|quote| !is_closed(line, *quote));
            is_continued = line.ends_with('\\');
            lines.push(line);
            continue;
        }
        let line = line.trim_start();
        if line.starts_with(['#', ';']) {
            continue;
        }
        let exported = line.split_once(char::is_whitespace).filter(|(word, _)| *word == "export");
        let mut line = exported.map_or(line, |(_, rest)| rest.trim_start());
        let (name, value) = line.split_once('=').map_or((line, ""), |(name, value)| (name.trim_end(), value));
        let value = value.trim_start();
        quote =
            value.chars().next().filter(|first| "\"'".contains(*first) && !is_closed(&value[1..], *first));
        if [DISKS, metadata_disks::VARIABLE].contains(&name) && line.contains('=') {
            has_disks |= name == DISKS;
            // Only here, because a password may have " #".
            line = [" #", "\t#"].iter().fold(line, |line, mark| line.split(mark).next().unwrap_or(line));
        } else if is_like_disks(if name == "Environment" { value } else { name }) {
            near_miss.get_or_insert(index + 1);
        }
        is_continued = line.ends_with('\\');
        lines.push(line);
    }
    near_miss.filter(|_| !has_disks).map_or_else(|| Ok(Zeroizing::new(lines.join("\n"))), Err)
}

fn is_closed(text: &str, quote: char) -> bool {
    match quote {
        '"' => text.replace("\\\\", "").replace("\\\"", "").contains(quote),
        _ => text.contains(quote),
    }
}

/// `disks`, `DISK`, `DFS_DISKS`, `set DISKS`, `DISKS: /mnt/a`; but no setting such as `DFS_DISK_LIMIT`.
fn is_like_disks(name: &str) -> bool {
    let words = name.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words
        .filter_map(|word| word.rsplit('_').next())
        .any(|last| ["disk", "disks"].contains(&last.to_ascii_lowercase().as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_systemd_would_misread_changes() {
        let check = |text: &str, expected: Result<&str, usize>| {
            assert_eq!(
                normalize(text).as_deref().map(String::as_str).map_err(|line| *line),
                expected,
                "{text}"
            );
        };
        check("# disks\n export\tDISKS=/a /b # new\nexport P=a #b", Ok("DISKS=/a /b\nP=a #b"));
        check("DFS_SERVE_METADATA_DISKS=/ssd # fast", Ok("DFS_SERVE_METADATA_DISKS=/ssd"));
        for kept in [
            "C='a\nexport B=1\n#'",
            "C=\"a\\\"\nexport B=1\"",
            "DISKS=/a \\\n /disks",
            "exported=1",
            "A_DISK_B=1",
        ] {
            check(kept, Ok(kept));
        }
        for wrong in
            ["disks=/a", "DFS_DISKS=/a", "DISKS: /a", "DISKS", "set DISKS=/a", "Environment=DISKS=/a"]
        {
            check(&format!("A=1\n{wrong}"), Err(2));
        }
    }
}
