//! Finds the entry of an error code in docs/troubleshooting.md.

use crate::error::ErrorCode;

/// The entry of a code in the Markdown of the guide: from its heading on, up to the next one.
pub fn entry_in(guide: &str, code: ErrorCode) -> &str {
    section(guide, code.as_str()).unwrap_or_default()
}

fn section<'a>(guide: &'a str, word: &str) -> Option<&'a str> {
    let mut rest = guide;
    while let Some(at) = rest.find("\n## ") {
        let start = &rest[at + 1..];
        let end = start[3..].find("\n## ").map_or(start.len(), |next| next + 4);
        let (heading, _) = start.split_once('\n')?;
        if heading[3..].trim() == word {
            return Some(&start[..end]);
        }
        rest = &start[end - 1..];
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The document has an entry for every code and for no other, and its figures are right.
    #[test]
    fn every_code_has_an_entry_and_every_entry_a_code() {
        let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/troubleshooting.md");
        let guide = std::fs::read_to_string(page).unwrap();
        for code in ErrorCode::ALL {
            let entry = section(&guide, code.as_str()).unwrap_or_else(|| panic!("{code} has no entry"));
            assert!(entry.starts_with(&format!("## {code}\n")), "{entry}");
            let facts = format!("HTTP {}", code.http_status());
            assert!(entry.contains(&facts), "{code}: no {facts:?} in {entry}");
            let facts = format!("dfsctl exit {}. ", code.exit_code());
            assert!(entry.contains(&facts), "{code}: no {facts:?} in {entry}");
            assert!(entry.contains("\n- "), "{code}: nothing to do");
            assert_eq!(entry.matches("\n## ").count(), 0, "{code}: more than one entry in {entry}");
        }
        let headings: Vec<_> = guide.lines().filter_map(|line| line.strip_prefix("## ")).collect();
        let codes: Vec<_> = ErrorCode::ALL.iter().map(|code| code.as_str()).collect();
        assert_eq!(headings, codes, "in the order of the list");
    }
}
