//! The patterns of `--exclude`, which are read as lines of a `.gitignore` are.

use glob::{MatchOptions, Pattern};

const OPTIONS: MatchOptions = MatchOptions {
    case_sensitive: true,
    require_literal_separator: true,
    require_literal_leading_dot: false,
};

#[derive(Clone, Debug)]
pub struct Exclude {
    pattern: Pattern,
    /// It is about the whole key, and not about a name at any depth.
    is_anchored: bool,
    only_directories: bool,
}

impl Exclude {
    pub fn parse(text: &str) -> Result<Self, String> {
        let path = text.trim_end_matches('/');
        let relative = path.strip_prefix("./").unwrap_or(path).trim_start_matches('/');
        if relative.is_empty() {
            return Err("write a pattern such as *.tmp, build/ or /top".to_owned());
        }
        let pattern = Pattern::new(relative).map_err(|error| error.msg.to_owned())?;
        Ok(Self { pattern, is_anchored: path.contains('/'), only_directories: text.ends_with('/') })
    }

    /// Whether it names this file or directory itself.
    pub fn matches(&self, key: &str, is_directory: bool) -> bool {
        let name = if self.is_anchored { key } else { key.rsplit('/').next().unwrap_or(key) };
        (is_directory || !self.only_directories) && self.pattern.matches_with(name, OPTIONS)
    }

    /// Whether it names this file or a directory above it.
    pub fn covers(&self, key: &str) -> bool {
        self.matches(key, false) || key.match_indices('/').any(|(slash, _)| self.matches(&key[..slash], true))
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
            ("build/", "a/build", false),
            ("/top", "top/x", true),
            ("/top", "a/top", false),
            ("./top", "a/top", false),
            ("cache/*", "cache/a/b", true),
            ("a/*.o", "a/b/c.o", false),
            ("a/**/*.o", "a/b/c/d.o", true),
            (".git/**", ".git/a/b", true),
        ] {
            assert_eq!(Exclude::parse(pattern).unwrap().covers(key), covered, "{pattern} {key}");
        }
        assert!(["", "/", "a["].iter().all(|bad| Exclude::parse(bad).is_err()));
    }
}
