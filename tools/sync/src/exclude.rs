//! The patterns of `--exclude` and `--exclude-from`, which are read as lines of a `.gitignore` are.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use glob::{MatchOptions, Pattern};
use ignore::gitignore::{Gitignore, GitignoreBuilder};
use tool_kit::{CliError, Reporter, text_file};

/// So many unused patterns of files are named. A `.gitignore` has many.
const MAX_NAMED: usize = 5;
/// Editors of Windows begin a file with it, and `cat` leaves it at the start of later lines.
const BOM: char = '\u{feff}';

/// One pattern.
#[derive(Clone, Debug)]
pub struct Exclude {
    text: String,
    rule: Gitignore,
    /// Only for `--exclude`. Scripts rely on it, and `--delete` would take the files that it alone matches.
    plain: Option<PlainGlob>,
    is_from_file: bool,
}

impl Exclude {
    /// The value of `--exclude`. It is never a comment, and `./top` means `/top`.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (bang, pattern) = text.split_at(usize::from(text.starts_with('!') && text.len() > 1));
        // `build/ ` is not anchored.
        let pattern =
            Some(pattern.trim_end_matches(' ')).filter(|rest| rest.ends_with('/')).unwrap_or(pattern);
        let path = pattern.trim_end_matches('/');
        let relative = path.strip_prefix("./").unwrap_or(path).trim_start_matches('/');
        if relative.is_empty() {
            return Err("write a pattern such as *.tmp, build/ or /top".to_owned());
        }
        let start = match () {
            () if path.contains('/') => "/",
            () if relative.starts_with(['#', '!']) => "\\",
            () => "",
        };
        let end = if pattern.ends_with('/') { "/" } else { "" };
        let plain = PlainGlob::parse(text);
        let rule = match git_rule(&format!("{bang}{start}{relative}{end}")) {
            Err(_) if plain.is_some() => Gitignore::empty(),
            rule => rule?,
        };
        Ok(Self { text: text.to_owned(), rule, plain, is_from_file: false })
    }

    /// The patterns of a file in the form of a `.gitignore`. Blocks.
    pub fn read(path: &Path) -> Result<Vec<Self>, CliError> {
        let text = text_file::read_verbatim(path)?;
        // As in UTF-16 without a byte order mark, or the output of `find -print0`. No pattern would match.
        if text.contains('\0') {
            let path = path.display();
            return Err(CliError::usage(format!(
                "{path} has NUL bytes: save it as UTF-8, with a pattern on each line"
            )));
        }
        let lines =
            lines(&text).zip(1..).filter(|(line, _)| !line.starts_with('#') && !line.trim().is_empty());
        let parse = |(line, number): (&str, usize)| {
            let wrong = |why| CliError::usage(format!("{}, line {number}: {why}", path.display()));
            // git lets `./top` match nothing, which is never what was meant.
            let (bang, path) = line.split_at(usize::from(line.starts_with('!')));
            let path = path.strip_prefix('.').filter(|rest| rest.starts_with('/')).unwrap_or(path);
            let rule = git_rule(&format!("{bang}{path}")).map_err(wrong)?;
            Ok(Self { text: line.to_owned(), rule, plain: None, is_from_file: true })
        };
        lines.map(parse).collect()
    }

    /// True: it excludes the entry. False: it takes it back in. None: it does not match.
    fn verdict(&self, key: &str, is_directory: bool) -> Option<bool> {
        if self.plain.as_ref().is_some_and(|plain| plain.matches(key, is_directory)) {
            return Some(true);
        }
        let matched = self.rule.matched(key, is_directory);
        (!matched.is_none()).then(|| matched.is_ignore())
    }
}

/// All patterns of a run. The last one that matches decides.
#[derive(Debug, Default)]
pub struct Excludes(Vec<(Exclude, AtomicBool)>);

impl Excludes {
    pub fn new(patterns: Vec<Exclude>) -> Self {
        Self(patterns.into_iter().map(|pattern| (pattern, AtomicBool::new(false))).collect())
    }

    pub fn of(patterns: &[&str]) -> Result<Self, String> {
        patterns.iter().copied().map(Exclude::parse).collect::<Result<_, _>>().map(Self::new)
    }

    /// Whether this file or directory itself is excluded.
    pub fn matches(&self, key: &str, is_directory: bool) -> bool {
        let mut is_excluded = false;
        for (pattern, is_used) in self.0.iter().filter(|_| !key.is_empty()) {
            if let Some(verdict) = pattern.verdict(key, is_directory) {
                is_used.fetch_or(verdict || is_excluded, Ordering::Relaxed);
                is_excluded = verdict;
            }
        }
        is_excluded
    }

    /// Whether this file, this `directory/`, or a directory above it is excluded.
    pub fn covers(&self, key: &str) -> bool {
        key.match_indices('/').any(|(slash, _)| self.matches(&key[..slash], true))
            || (!key.ends_with('/') && self.matches(key, false))
    }

    /// Names the patterns that have matched nothing so far.
    pub fn warn_unused(&self, reporter: &dyn Reporter) {
        let unused = self.0.iter().filter(|(_, is_used)| !is_used.load(Ordering::Relaxed));
        let (of_files, of_flags): (Vec<&Exclude>, Vec<&Exclude>) =
            unused.map(|(pattern, _)| pattern).partition(|pattern| pattern.is_from_file);
        for Exclude { text, .. } in of_flags {
            let advice = match () {
                () if text.contains([',', ' ', '|']) => ": give each pattern its own --exclude",
                () if text.starts_with('!') => ": ! only takes back in what an earlier pattern excludes",
                () if text.starts_with('/') => ": a leading / means the synced directory",
                () => "",
            };
            reporter.warning(&format!("--exclude '{text}' matches nothing on either side{advice}"));
        }
        if !of_files.is_empty() {
            let named: Vec<&str> = of_files.iter().take(MAX_NAMED).map(|one| one.text.as_str()).collect();
            let more = match of_files.len() - named.len() {
                0 => String::new(),
                more => format!(" and {more} more"),
            };
            let named = named.join("', '");
            reporter.warning(&format!("--exclude-from: nothing on either side matches '{named}'{more}"));
        }
    }
}

/// The lines of a file, without byte order marks. As in git, a CR behind `Icon` or behind wildcards alone is content:
/// `Icon` CR CR LF names the folder icons of macOS, and not a folder `Icon`.
fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.split('\n').flat_map(split_at_cr).map(|line| line.trim_start_matches(BOM))
}

/// Unlike git, it takes any other CR for a line end, as in the files of classic Mac OS and those that were converted to
/// CR LF twice. Otherwise such a file would exclude nothing.
fn split_at_cr(line: &str) -> Vec<&str> {
    let (mut parts, mut rest) = (Vec::new(), line);
    while let Some(mut end) = cr_outside_classes(rest) {
        if rest[..end].ends_with("Icon") && rest[end..].starts_with("\r\r") {
            end += 1;
        }
        parts.push(&rest[..end]);
        rest = &rest[end + 1..];
    }
    if !rest.is_empty() || parts.is_empty() {
        parts.push(rest);
    }
    // Wildcards alone continue a pattern, as in `Icon` CR `*`. As a line of their own they would exclude everything.
    let is_pattern = |part: &&str| part.contains(|c: char| !c.is_whitespace() && !"*?/".contains(c));
    let has_comment = parts[0].trim_start_matches(BOM).starts_with('#');
    let names_icons = parts[0].trim_end_matches('\r').ends_with("Icon")
        || !is_pattern(&parts[0].trim_start_matches([BOM, '!']));
    match has_comment || !names_icons || parts[1..].iter().any(is_pattern) {
        true => parts,
        false => vec![line.strip_suffix('\r').unwrap_or(line)],
    }
}

fn cr_outside_classes(text: &str) -> Option<usize> {
    if text.trim_start_matches(BOM).starts_with('#') {
        return text.find('\r');
    }
    let mut rest = text;
    loop {
        rest = &rest[rest.find(['\r', '[', '\\'])?..];
        rest = match rest.split_at(1) {
            ("\r", _) => return Some(text.len() - rest.len()),
            ("[", after) => class(after).map_or(after, |(_, after)| after),
            (_, escaped) => escaped.strip_prefix(['[', '\\']).unwrap_or(escaped),
        };
    }
}

fn git_rule(line: &str) -> Result<Gitignore, String> {
    let why = |error: ignore::Error| match error {
        ignore::Error::Glob { err, .. } => err,
        other => other.to_string(),
    };
    let mut builder = GitignoreBuilder::new(".");
    builder.allow_unclosed_class(false).add_line(None, &for_globset(line)).map_err(why)?;
    builder.build().map_err(why)
}

/// Where the crate's syntax is not git's: it has `{a,b}`, takes `***` for three stars, and knows no backslash inside `[]`.
fn for_globset(line: &str) -> String {
    let (mut out, mut rest) = (String::new(), line);
    while let Some(next) = rest.chars().next() {
        rest = &rest[next.len_utf8()..];
        match next {
            '\\' => {
                let escaped = rest.chars().next();
                rest = &rest[escaped.map_or(0, char::len_utf8)..];
                out.extend(std::iter::once(next).chain(escaped));
            }
            '{' | '}' => out.extend(['\\', next]),
            '*' if rest.starts_with('*') => {
                rest = rest.trim_start_matches('*');
                out += "**";
            }
            '[' => match class(rest) {
                Some((class, after)) => {
                    out += &class;
                    rest = after;
                }
                None => out.push(next),
            },
            _ => out.push(next),
        }
    }
    out
}

/// The class that `text` continues, without backslashes, and what follows it. None: it is not closed.
fn class(text: &str) -> Option<(String, &str)> {
    let (negation, body) = text.split_at(usize::from(text.starts_with(['!', '^'])));
    // Escaped characters that have a meaning in a class go where they have none.
    let (mut first, mut middle, mut last, mut rest) = ("", String::new(), String::new(), body);
    loop {
        let is_start = rest.len() == body.len();
        let named = rest.strip_prefix("[:").and_then(|name| name.find(":]")).map(|length| length + 4);
        let length = match (named, rest.chars().next()?) {
            (Some(length), _) => length,
            (None, ']') if !is_start => {
                return Some((format!("[{negation}{first}{middle}{last}]"), &rest[1..]));
            }
            (None, '\\') => {
                let escaped = rest[1..].chars().next()?;
                match escaped {
                    ']' => first = "]",
                    '-' => last.push('-'),
                    '!' | '^' => last.insert(0, escaped),
                    _ => middle.push(escaped),
                }
                rest = &rest[1 + escaped.len_utf8()..];
                continue;
            }
            (None, other) => other.len_utf8(),
        };
        middle += &rest[..length];
        rest = &rest[length..];
    }
}

/// A pattern in which only `*`, `?` and `[]` have a meaning, and stand for characters where git counts bytes.
#[derive(Clone, Debug)]
struct PlainGlob {
    pattern: Pattern,
    /// It is about the whole key, and not about a name at any depth.
    is_anchored: bool,
    only_directories: bool,
}

impl PlainGlob {
    fn parse(text: &str) -> Option<Self> {
        // Read plainly, these classes would mean something else than they say, or the opposite.
        if text.contains("[^") || text.contains("[:") {
            return None;
        }
        let path = text.trim_end_matches('/');
        let pattern = Pattern::new(path.strip_prefix("./").unwrap_or(path).trim_start_matches('/')).ok()?;
        Some(Self { pattern, is_anchored: path.contains('/'), only_directories: text.ends_with('/') })
    }

    fn matches(&self, key: &str, is_directory: bool) -> bool {
        let options = MatchOptions { require_literal_separator: true, ..MatchOptions::new() };
        let name = if self.is_anchored { key } else { key.rsplit('/').next().unwrap_or(key) };
        (is_directory || !self.only_directories) && self.pattern.matches_with(name, options)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_are_those_of_gitignore() {
        for (pattern, key, covered) in [
            ("*.tmp", "a/b/.c.tmp", true),
            ("*.tmp", "a.tmp/b", true),
            ("*.tmp", "a.tmpl", false),
            ("build/", "a/build/x", true),
            ("build/", "a/build/", true),
            ("build/", "a/build", false),
            ("build/ ", "a/build/x", true),
            ("/top", "top/x", true),
            ("/top", "a/top", false),
            ("cache/*", "cache/a/b", true),
            ("cache/*", "cache/", false),
            ("a/*.o", "a/b/c.o", false),
            ("a/**/*.o", "a/b/c/d.o", true),
            ("a/***/b", "a/x/y/b", true),
            (".git/**", ".git/a/b", true),
            (r"\#*\#", "a/#b#", true),
            ("*.[[:digit:]]", "a.1", true),
            ("[^a]", "a", false),
            (r"[a\]]x", "]x", true),
            (r"[a\-c]", "-", true),
            ("{a,b}", "a", false),
            ("*", "", false),
        ] {
            assert_eq!(Excludes::of(&[pattern]).unwrap().covers(key), covered, "{pattern} {key}");
        }
        assert!(["", "/", "a["].iter().all(|bad| Exclude::parse(bad).is_err()));
    }

    #[test]
    fn a_flag_also_matches_as_a_plain_glob() {
        for name in ["#a#", "!a", "!", "a ", r"a\b", r"a\", "{a,b}"] {
            assert!(Excludes::of(&[name]).unwrap().covers(name), "{name}");
        }
        let excludes = Excludes::of(&["./top", "?.[äö]"]).unwrap();
        assert_eq!(["top", "a/top", "ü.ö"].map(|key| excludes.covers(key)), [true, false, true]);
    }

    #[test]
    fn the_last_pattern_decides_but_not_inside_an_excluded_directory() {
        let excludes = Excludes::of(&["*.tmp", "build/", "!keep.tmp"]).unwrap();
        assert_eq!(
            ["a.tmp", "keep.tmp", "build/keep.tmp"].map(|key| excludes.covers(key)),
            [true, false, true]
        );
    }

    /// Every CR was once a line end, so the usual line for the icons of macOS skipped all folders named `Icon`.
    #[test]
    fn a_cr_is_content_unless_it_separates_patterns() {
        for (text, wanted) in [
            ("a\nIcon\r\r\nb", &["a", "Icon\r", "b"][..]),
            ("Icon\r\r", &["Icon\r"]),
            ("secret\r\r\n*.key\r \nlast\r*", &["secret", "", "*.key", " ", "last", "*"]),
            ("a\r\nIcon\r\r\r\n", &["a", "Icon\r\r", ""]),
            ("Icon\r*\nIcon\r/\nIcon\r \n*\r\r", &["Icon\r*", "Icon\r/", "Icon\r ", "*\r"]),
            ("Icon[\r]\nIcon[ \r]x", &["Icon[\r]", "Icon[ \r]x"]),
            ("\u{feff}# [\r*\r\u{feff}!a]\r", &["# [", "*", "!a]"]),
            ("a\r\rIcon\r\rIcon\r\\[\rb]\r\nc", &["a", "", "Icon\r", "Icon", "\\[", "b]", "c"]),
        ] {
            assert_eq!(lines(text).collect::<Vec<_>>(), wanted, "{text:?}");
        }
    }

    #[test]
    fn a_file_may_come_from_windows() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("ignore");
        std::fs::write(&path, "\u{feff}*.o \r\n\r\n#a\r\n./top\r\n!./b.o\r\n").unwrap();
        let excludes = Excludes::new(Exclude::read(&path).unwrap());
        assert_eq!(["a.o", "#a", "top", "b.o"].map(|key| excludes.covers(key)), [true, false, true, false]);
        std::fs::write(&path, "a\nb[\n").unwrap();
        assert!(Exclude::read(&path).unwrap_err().message.contains("line 2"));
    }
}
