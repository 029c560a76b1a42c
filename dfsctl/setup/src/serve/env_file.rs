//! /etc/dfs/serve.env as people save it, rewritten for systemd. Its own reader skips a line with `export` or a byte order mark, and
//! takes a comment behind a value for a part of it. Here a line has one clear reading, or the start fails with its number. No
//! message has a value, which may be a secret.

mod names;

use std::path::Path;

use zeroize::Zeroizing;

use super::kit::KEY_COMMAND_VARIABLE;
use crate::{CliError, Output, text_file};

/// The unit's variable with the folders.
pub(super) const DISKS: &str = "DISKS";

struct Assignment {
    line: usize,
    name: String,
    /// As systemd reads it, with its quotes.
    value: Zeroizing<String>,
}

/// A missing file has no variables.
pub(super) fn print_normalized(file: &Path, output: Output) -> Result<(), CliError> {
    if file.symlink_metadata().is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound) {
        return Ok(());
    }
    let at = |line: usize| format!("line {line} of {}", file.display());
    let assignments = parse(&text_file::read(file)?)
        .map_err(|(line, why)| CliError::usage(format!("{} {why}", at(line))))?;
    let settings = std::cell::LazyCell::new(names::server_settings);
    let mut text = Zeroizing::new(String::new());
    for Assignment { line, name, value } in &assignments {
        if names::OVERRIDDEN.contains(&name.as_str()) {
            output.warning(format!(
                "{} sets {name}, which `dfsctl serve` does not pass to its servers",
                at(*line)
            ));
        } else if !names::is_known(name) && !settings.contains(name) {
            output.warning(format!("{} sets {name}, which is no setting of Distribute", at(*line)));
        }
        text.extend([name.as_str(), "=", value.as_str(), "\n"]);
    }
    output.line(text.trim_end())
}

/// The error has the number of a line, and the rest of a sentence about it.
fn parse(text: &str) -> Result<Vec<Assignment>, (usize, String)> {
    let (mut assignments, mut lines) = (Vec::<Assignment>::new(), text.lines().zip(1..));
    while let Some((first, line)) = lines.next() {
        let first = first.trim_start();
        if first.is_empty() || first.starts_with(['#', ';']) {
            continue;
        }
        let exported = first.split_once(char::is_whitespace).filter(|(word, _)| *word == "export");
        let split = exported.map_or(first, |(_, rest)| rest).split_once('=');
        let Some((name, rest)) =
            split.map(|(name, rest)| (name.trim(), rest)).filter(|(name, _)| is_name(name))
        else {
            return Err((line, "is not of the form NAME=VALUE: correct it, or begin it with #".to_owned()));
        };
        if let Some(meant) = names::meant_by(name, rest) {
            return Err((
                line,
                format!("does not set {meant}: write it as {meant}=VALUE, or begin it with #"),
            ));
        }
        let mut rest = Zeroizing::new(rest.to_owned());
        while is_continued(&rest) {
            let Some((next, _)) = lines.next() else { break };
            rest.extend(["\n", next]);
        }
        let value = value_of(name, &rest).map_err(|why| (line, why.to_owned()))?;
        if let Some(earlier) = assignments.iter().find(|one| one.name == name && one.value.as_str() != value)
        {
            return Err((
                line,
                format!("sets {name} again, after line {}: remove one of the two", earlier.line),
            ));
        }
        assignments.push(Assignment { line, name: name.to_owned(), value: Zeroizing::new(value.to_owned()) });
    }
    Ok(assignments)
}

fn is_name(text: &str) -> bool {
    text.starts_with(|first: char| !first.is_ascii_digit())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

fn is_continued(rest: &str) -> bool {
    match rest.trim_start() {
        value if value.starts_with(['"', '\'']) => split_quoted(value).is_none(),
        _ => before_comment(rest).is_none() && rest.ends_with('\\'),
    }
}

/// The value with its two quotes, and what follows. None: the quote is not closed.
fn split_quoted(value: &str) -> Option<(&str, &str)> {
    let (quote, mut bytes) = (*value.as_bytes().first()?, value.bytes().enumerate().skip(1));
    while let Some((at, byte)) = bytes.next() {
        if byte == quote {
            return Some(value.split_at(at + 1));
        } else if byte == b'\\' && quote == b'"' {
            bytes.next();
        }
    }
    None
}

/// None without a comment. As in a shell, one begins only behind a blank.
fn before_comment(text: &str) -> Option<&str> {
    text.match_indices('#').map(|(at, _)| &text[..at]).find(|before| before.ends_with(char::is_whitespace))
}

/// `rest`: all behind the `=`.
fn value_of<'t>(name: &str, rest: &'t str) -> Result<&'t str, &'static str> {
    const QUOTE_IT: &str =
        "has a value that is unclear: put all of it between ' and ', and a comment behind that";
    let is_secret = name.ends_with("PASSWORD") || name.ends_with("SECRET_KEY");
    let is_command = name == KEY_COMMAND_VARIABLE;
    let mut value = rest.trim();
    if value.starts_with(['"', '\'']) {
        let (quoted, after) = split_quoted(value).ok_or("opens a quote that is not closed")?;
        if !before_comment(after).unwrap_or(after).trim().is_empty() {
            return Err(QUOTE_IT);
        }
        if quoted.starts_with('\'') {
            return Ok(quoted);
        }
        value = quoted;
    } else {
        if let Some(before) = before_comment(rest) {
            // The # may be a part of these.
            if is_secret || before.contains(['"', '\'']) {
                return Err(QUOTE_IT);
            }
            value = before.trim();
        }
        // systemd drops a backslash, and keeps the other marks in the value.
        let has_backslash = value.split("\\\n").any(|part| part.contains('\\'));
        let has_curly_quote = value.starts_with(['“', '”', '„', '‘', '’']);
        if has_backslash || has_curly_quote || (!is_secret && !is_command && has_stray_marks(value)) {
            return Err(QUOTE_IT);
        }
    }
    if name.ends_with(DISKS) && value.contains([',', ';', '(', '[', '{', '*']) {
        return Err(
            "has a pattern or a separator that is not read here: write each folder out, with blanks between them",
        );
    }
    let is_home = |word: &str| word.trim_start_matches('"').starts_with('~');
    let expands = match is_secret {
        true => value.contains("${") || value.contains("$("),
        false => !is_command && (value.contains(['$', '`']) || value.split_whitespace().any(is_home)),
    };
    if expands {
        return Err(
            "has a $, ` or ~, which is not expanded here: write the value out, or put it between ' and '",
        );
    }
    Ok(value)
}

/// A second statement, a comment or a list as other formats write them, or a character that cannot be seen.
fn has_stray_marks(value: &str) -> bool {
    let is_assignment = |word: &str| word.split_once('=').is_some_and(|(name, _)| names::is_ours(name));
    let is_invisible = |c: char| (!c.is_ascii() && c.is_whitespace()) || matches!(c, '\u{200b}' | '\u{feff}');
    value.split_whitespace().any(|word| word.starts_with([';', '=']) || word == "//" || is_assignment(word))
        || value.ends_with([';', '"', '\''])
        || value.contains(is_invisible)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<String, usize> {
        let lines = parse(text).map_err(|(line, _)| line)?;
        Ok(lines.iter().map(|one| format!("{}={}", one.name, *one.value)).collect::<Vec<_>>().join("\n"))
    }

    #[test]
    fn only_what_systemd_would_misread_changes() {
        for (text, expected) in [
            ("# disks\n export\tDISKS=/a /b # new\n\n; old", "DISKS=/a /b"),
            ("DFS_SERVE_KIT=/kit # off the disks, it's safer \\\nA=1", "DFS_SERVE_KIT=/kit\nA=1"),
            ("DFS_SERVE_KIT = \"/a #b\"\t# \"c\"", "DFS_SERVE_KIT=\"/a #b\""),
            ("DFS_SERVE_HOST= # none yet", "DFS_SERVE_HOST="),
            ("DFS_ROOT_PASSWORD='a #b' # c", "DFS_ROOT_PASSWORD='a #b'"),
        ] {
            assert_eq!(read(text).as_deref(), Ok(expected), "{text}");
        }
        for kept in [
            "C='a\nexport B=1\n#'",
            "C=\"a\\\"\nexport B=1\"",
            "DISKS=/a \\\n /disks",
            "exported=1",
            "A_DISK_B=1",
            "DFS_ROOT_PASSWORD=#a$b;'",
            "DFS_SERVE_HOST=main=nas.example",
            "DFS_MASTER_KEY_COMMAND=vault read \"$KEY\"",
        ] {
            assert_eq!(read(kept).as_deref(), Ok(kept));
        }
    }

    #[test]
    fn a_line_without_one_reading_is_refused() {
        for wrong in [
            "disks=/a",
            "DFS_DISKS=/a",
            "DISKS: /a",
            "DISKS",
            "set DISKS=/a",
            "Environment=DISKS=/a",
            "[Service]",
            "DISKS=\"/a\" \"/b\"",
            "DISKS=/a,/b",
            "DISKS=/a DFS_BUCKETS=photos",
            "dfs_serve_kit=/kit",
            "DFS_KIT=/kit",
            "DFS_SERVE_KITS=/kit",
            "DFS_ROOT_PASWORD=secret",
            "DFS_SERVE_KIT=\"/kit\nB=1",
            "DFS_SERVE_KIT=“/kit”",
            "DFS_SERVE_KIT=/kit ; off the disks",
            "DFS_SERVE_KIT=$HOME/kit",
            "DFS_SERVE_KIT=~/kit",
            "DFS_ROOT_PASSWORD=a #b",
            "DFS_ROOT_PASSWORD=a\\b",
            "A=2",
        ] {
            assert_eq!(read(&format!("A=1\n{wrong}")), Err(2), "{wrong}");
        }
    }
}
