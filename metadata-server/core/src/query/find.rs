//! Finds files and folders by a part of their name. It reads the pages of a listing, so it sees what that shows and no more.
//!
//! An index would cost rows in every write, and a feature level. The price of the scan is a call for each 20,000 keys.

use std::fmt;
use std::str::FromStr;

use dfs_types::limits::MAX_KEY_BYTES;
use dfs_types::{DfsError, ErrorCode};
use unicase::UniCase;
use unicode_normalization::UnicodeNormalization as _;

use super::{ListParams, Listed, Listing, RowBudget};
use crate::authz::Authorized;
use crate::kv::KvRead;

/// A call ends with the page of the listing that reaches so many rows more than its [`RowBudget`].
const FIND_EXTRA_ROWS: u32 = 12_500;
/// Joiners and variation selectors only change how their neighbours look, and many keyboards lack them or add them unasked.
const SHAPING: [char; 4] = ['\u{200c}', '\u{200d}', '\u{fe0e}', '\u{fe0f}'];

/// Where a search goes on. It can name a deleted file, so callers get it sealed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FindCursor {
    /// The last key that was searched. Its folders are not found again.
    last_key: String,
    /// Of the listing, which may be past deleted files behind that key.
    list_cursor: String,
}

#[derive(Debug, Default)]
pub struct FindPage {
    /// In the byte order of their keys. A folder is a common prefix.
    pub entries: Vec<Listed>,
    /// None: the end.
    pub next: Option<FindCursor>,
    /// Keys that were compared.
    pub searched: u32,
}

impl Authorized<Listing> {
    /// Ends with the key that reaches `limit` entries. Errors: `invalid_argument` for a text that no name can have.
    pub fn find(
        &self,
        kv: &dyn KvRead,
        text: &str,
        from: FindCursor,
        limit: usize,
        budget: RowBudget,
    ) -> Result<FindPage, DfsError> {
        self.find_bounded(kv, &wanted(text)?, from, limit, budget, budget.rows() + FIND_EXTRA_ROWS)
    }

    fn find_bounded(
        &self,
        kv: &dyn KvRead,
        wanted: &str,
        from: FindCursor,
        limit: usize,
        budget: RowBudget,
        most_rows: u32,
    ) -> Result<FindPage, DfsError> {
        let FindCursor { mut last_key, mut list_cursor } = from;
        let (mut found, mut examined) = (FindPage::default(), 0);
        let names_start = self.prefix.rfind('/').map_or(0, |slash| slash + 1);
        while examined < most_rows {
            let params =
                ListParams { start_after: &last_key, cursor: &list_cursor, budget, ..Default::default() };
            let page = self.files(kv, params)?;
            for listed in page.entries {
                let Listed::File { key, head } = listed else { continue };
                if found.entries.len() >= limit {
                    found.next = Some(FindCursor { last_key, list_cursor: String::new() });
                    return Ok(found);
                }
                found.searched += 1;
                let (mut end, mut is_match) = (names_start, false);
                for name in key[names_start..].split_inclusive('/') {
                    end += name.len();
                    if !name.ends_with('/') {
                        is_match = caseless(name).contains(wanted);
                    } else if !last_key.starts_with(&key[..end]) && caseless(name).contains(wanted) {
                        // The keys of a folder are adjacent, so this is its first one.
                        found.entries.push(Listed::CommonPrefix(key[..end].to_owned()));
                    }
                }
                if is_match {
                    found.entries.push(Listed::File { key: key.clone(), head });
                }
                last_key = key;
            }
            if page.next_cursor.is_empty() {
                return Ok(found);
            }
            examined += page.examined;
            list_cursor = page.next_cursor;
        }
        found.next = Some(FindCursor { last_key, list_cursor });
        Ok(found)
    }
}

fn wanted(text: &str) -> Result<String, DfsError> {
    let text = text.trim_matches(|c: char| c.is_whitespace() || SHAPING.contains(&c));
    let problem = if text.is_empty() {
        "give a part of a name to search for".to_owned()
    } else if text.contains('/') {
        "a name has no slash: search inside the folder, for a part of one name".to_owned()
    } else if text.len() > MAX_KEY_BYTES {
        format!("a name has at most {MAX_KEY_BYTES} bytes: search for a shorter text")
    } else {
        return Ok(caseless(text));
    };
    Err(DfsError::new(ErrorCode::InvalidArgument, problem))
}

/// Unicode's canonical caseless form without [`SHAPING`], composed again so that `e` is no part of `é`.
fn caseless(name: &str) -> String {
    if name.is_ascii() {
        return name.to_ascii_lowercase();
    }
    let decomposed: String = name.chars().filter(|c| !SHAPING.contains(c)).nfd().collect();
    let folded = UniCase::new(decomposed).to_folded_case();
    folded.as_str().nfc().collect()
}

impl fmt::Display for FindCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.list_cursor, self.last_key)
    }
}

impl FromStr for FindCursor {
    type Err = DfsError;

    fn from_str(text: &str) -> Result<Self, DfsError> {
        let malformed = || DfsError::new(ErrorCode::InvalidArgument, "the cursor is not one of ours");
        let (list_cursor, last_key) = text.split_once(':').ok_or_else(malformed)?;
        Ok(Self { last_key: last_key.to_owned(), list_cursor: list_cursor.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use dfs_proto::v1;
    use dfs_types::BucketId;

    use super::*;
    use crate::kv::{MemoryKv, Overlay};
    use crate::rows::heads::Heads;
    use crate::rows::{self, Tail};

    const BUCKET: BucketId = BucketId([1; 16]);

    /// Keys that have `gone` in them are deleted.
    fn store(keys: impl IntoIterator<Item = impl Into<String>>) -> MemoryKv {
        let (mut kv, base) = (MemoryKv::new(), MemoryKv::new());
        let mut tx = Overlay::new(&base);
        for key in keys {
            let key: String = key.into();
            let head = v1::HeadRow { deleted: key.contains("gone"), ..Default::default() };
            rows::put::<Heads>(&mut tx, &(BUCKET, Tail(key)), &head);
        }
        kv.apply(tx.into_writes());
        kv
    }

    /// All that is found, and in how many calls.
    fn search(kv: &MemoryKv, prefix: &str, text: &str, limit: usize) -> (Vec<String>, usize) {
        let bucket = v1::BucketRow::default();
        let listing = Authorized::system(Listing { bucket, bucket_id: BUCKET, prefix: prefix.to_owned() });
        let (mut keys, mut calls, mut next) = (Vec::new(), 0, Some(FindCursor::default()));
        while let Some(cursor) = next {
            let cursor = cursor.to_string().parse().unwrap();
            let page = listing
                .find_bounded(kv, &wanted(text).unwrap(), cursor, limit, RowBudget::default(), 1)
                .unwrap();
            keys.extend(page.entries.into_iter().map(|entry| match entry {
                Listed::File { key, .. } | Listed::CommonPrefix(key) => key,
            }));
            (calls, next) = (calls + 1, page.next);
        }
        (keys, calls)
    }

    #[test]
    fn case_normalization_joiners_and_spaces_do_not_count() {
        for (name, text, is_found) in [
            ("Report.PDF", " port.pd\t", true),
            ("Stra\u{df}e", "STRASSE", true),
            ("Caf\u{e9}", "CAFE\u{301}", true),
            ("Cafe\u{301}", "caf\u{c9}", true),
            ("\u{39f}\u{394}\u{39f}\u{3a3}", "\u{3bf}\u{3b4}\u{3bf}\u{3c2}", true),
            ("نامه\u{200c}ها", "نامهها", true),
            ("نامهها", "نامه\u{200c}ها", true),
            ("ශ්\u{200d}රී", "ශ්රී", true),
            ("I \u{2764} you", "\u{2764}\u{fe0f}", true),
            ("Cafe\u{301}", "cafe", false),
            ("a b", "ab", false),
        ] {
            assert_eq!(search(&store([name]), "", text, 10).0.len(), usize::from(is_found), "{name} {text}");
        }
        for text in ["", "  ", "\u{200c} \u{200d}", "a/b", "a".repeat(MAX_KEY_BYTES + 1).as_str()] {
            assert_eq!(wanted(text).unwrap_err().code, ErrorCode::InvalidArgument);
        }
    }

    #[test]
    fn each_folder_below_the_prefix_is_found_once() {
        let kv = store([
            "tax/a",
            "tax/old tax/gone",
            "tax/tax:1/",
            "tax/tax:1/Tax/b",
            "tax/tax:1/Tax/tax",
            "tax/tax:1/c",
            "tax/taxi",
            "taxes",
        ]);
        for limit in [1, 2, 1000] {
            let found = search(&kv, "tax/", "tax", limit).0;
            assert_eq!(found, ["tax/tax:1/", "tax/tax:1/Tax/", "tax/tax:1/Tax/tax", "tax/taxi"], "{limit}");
        }
    }

    #[test]
    fn a_call_ends_at_its_budget_also_among_deleted_files() {
        let deleted = (0..25_000).map(|n| format!("tax/gone {n}"));
        let kv = store(deleted.chain(["tax/a", "tax/tax"].map(String::from)));
        let (found, calls) = search(&kv, "", "tax", 1000);
        assert_eq!(found, ["tax/", "tax/tax"]);
        assert_eq!(calls, 3);
    }
}
