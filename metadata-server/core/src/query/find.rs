//! Finds files and folders by a part of their name. It reads the pages of a listing, so it sees what that shows and no more.
//!
//! An index would cost rows in every write, and a feature level. The price of the scan is a call for each 20,000 keys.

use std::fmt;
use std::str::FromStr;

use dfs_types::{DfsError, ErrorCode};

use super::{ListParams, Listed, Listing, NamePattern, RowBudget};
use crate::authz::Authorized;
use crate::kv::KvRead;

/// A call ends with the page of the listing that reaches so many rows more than its [`RowBudget`].
const FIND_EXTRA_ROWS: u32 = 12_500;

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
    /// Ends with the key that reaches `limit` entries.
    pub fn find(
        &self,
        kv: &dyn KvRead,
        wanted: &NamePattern,
        from: FindCursor,
        limit: usize,
        budget: RowBudget,
    ) -> Result<FindPage, DfsError> {
        self.find_bounded(kv, wanted, from, limit, budget, budget.rows() + FIND_EXTRA_ROWS)
    }

    fn find_bounded(
        &self,
        kv: &dyn KvRead,
        wanted: &NamePattern,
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
                    let Some(folder) = name.strip_suffix('/') else {
                        is_match = wanted.matches(name);
                        break;
                    };
                    if !last_key.starts_with(&key[..end]) && wanted.matches(folder) {
                        // The keys of a folder are adjacent, so this is its first one.
                        found
                            .entries
                            .push(Listed::CommonPrefix { prefix: key[..end].to_owned(), marker_serial: 0 });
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
        let listing = Authorized::system(Listing {
            bucket,
            bucket_id: BUCKET,
            prefix: prefix.to_owned(),
            horizon: Default::default(),
        });
        let (mut keys, mut calls, mut next) = (Vec::new(), 0, Some(FindCursor::default()));
        while let Some(cursor) = next {
            let cursor = cursor.to_string().parse().unwrap();
            let page = listing
                .find_bounded(
                    kv,
                    &NamePattern::new(text, true).unwrap(),
                    cursor,
                    limit,
                    RowBudget::default(),
                    1,
                )
                .unwrap();
            keys.extend(page.entries.into_iter().map(|entry| match entry {
                Listed::File { key, .. } | Listed::CommonPrefix { prefix: key, .. } => key,
            }));
            (calls, next) = (calls + 1, page.next);
        }
        (keys, calls)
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
        assert_eq!(search(&kv, "tax/", "*:1", 1000).0, ["tax/tax:1/"]);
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
