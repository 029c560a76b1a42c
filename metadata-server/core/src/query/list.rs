//! Lists the keys of a bucket. Keys with a common prefix can be folded into one entry, and then the keys behind
//! that prefix are skipped, not read. Each call looks at a bounded number of rows and returns a cursor.
//!
//! A list scans the heads, which is the cheapest way while most of them are listed. Once it has left out more than it has
//! listed, it takes the names from the name index and looks their heads up. So deleted names are skipped too.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_types::ids::hex;
use dfs_types::limits::{MAX_CURSOR_BYTES, MAX_KEY_BYTES, MAX_LIST_ENTRIES};
use dfs_types::{BucketId, DfsError, ErrorCode};

use super::RowBudget;
use super::name_index::indexed_heads;
use crate::authz::Horizon;
use crate::kv::KvRead;
use crate::rows::heads::Heads;
use crate::rows::{self, Pair, Part, RowError, Tail};
use crate::rules::name_index;

/// First byte of a cursor. The bytes of the key at which to go on follow.
const CURSOR_FORMAT: u8 = 1;
const _: () = assert!(2 * (MAX_KEY_BYTES + 1) <= MAX_CURSOR_BYTES);

#[derive(Clone, Debug, Default)]
pub struct ListParams<'a> {
    pub prefix: &'a str,
    /// Empty: no folding.
    pub delimiter: &'a str,
    /// `next_cursor` of the page before. Empty: from the start.
    pub cursor: &'a str,
    /// 1..=1,000; 0 means 1,000.
    pub limit: u32,
    pub include_deleted: bool,
    /// Leaves out the files that are not deleted, and those that were only moved.
    pub only_deleted: bool,
    /// Of the deleted files only those whose delete marker is a version.
    pub include_markers: bool,
    /// Only keys behind this one, in the order of their bytes. Empty: all.
    pub start_after: &'a str,
    pub budget: RowBudget,
    /// Leaves out what was deleted or replaced by then.
    pub horizon: Horizon,
}

#[derive(Clone, Debug, PartialEq)]
#[allow(
    clippy::large_enum_variant,
    reason = "most entries are files, and a box would cost each an allocation"
)]
pub enum Listed {
    File {
        key: String,
        head: v1::HeadRow,
    },
    /// `marker_serial` is that of the live file whose key is the prefix, or 0.
    CommonPrefix {
        prefix: String,
        marker_serial: u64,
    },
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ListPage {
    pub entries: Vec<Listed>,
    /// Empty: this is the last page. A page without entries can have a cursor. That of a page that is not full can name a
    /// deleted file.
    pub next_cursor: String,
    /// Rows looked at, for metrics and tests.
    pub examined: u32,
}

/// One page. Errors: `invalid_argument` for a malformed cursor or too long a prefix or delimiter,
/// `limit_exceeded` for a limit above 1,000.
pub fn list(kv: &dyn KvRead, bucket: BucketId, params: &ListParams<'_>) -> Result<ListPage, DfsError> {
    list_bounded(kv, bucket, params, params.budget.rows())
}

fn list_bounded(
    kv: &dyn KvRead,
    bucket: BucketId,
    params: &ListParams<'_>,
    bound: u32,
) -> Result<ListPage, DfsError> {
    if params.limit > MAX_LIST_ENTRIES {
        let message = format!("limit is {}, at most {MAX_LIST_ENTRIES} are allowed", params.limit);
        return Err(DfsError::new(ErrorCode::LimitExceeded, message));
    }
    let limit = if params.limit == 0 { MAX_LIST_ENTRIES } else { params.limit } as usize;
    let Range { mut from, to, key_start } = range(bucket, params)?;
    let mut page = ListPage::default();
    // A full page gets this cursor once another entry is found. If any row were enough, it would give away deleted names.
    let mut behind_full_page = None;
    while from < to {
        let left = bound - page.examined;
        let left_out = page.examined as usize - page.entries.len();
        let uses_index = left_out > page.entries.len()
            && !params.include_deleted
            && name_index::is_complete_below(kv, &to)?;
        let scan = |limit| scan_heads(kv, (&from, &to), params, uses_index, limit);
        if left == 0 {
            // If no row follows, there is no next page, so there must be no cursor.
            if !scan(1)?.is_empty() {
                page.next_cursor = behind_full_page.unwrap_or_else(|| write_cursor(&from[key_start..]));
            }
            break;
        }
        // The batches are small if keys are folded, because what was read behind a common prefix is of no use.
        let batch = left.min(if params.delimiter.is_empty() { 256 } else { 32 }) as usize;
        // The rows for the page and one more will probably do, unless as many are left out again.
        let batch = batch.min(limit + 1 - page.entries.len() + left_out);
        let found = scan(batch)?;
        page.entries.reserve(found.len());
        let exhausted = found.len() < batch;
        let mut folded = false;
        for (key, value) in found {
            let ((_, Tail(key)), head) = read_head(kv, &key, value)?;
            let is_listed = match head.deleted {
                true if !params.horizon.shows_deleted(&head) || (head.moved && params.only_deleted) => false,
                true => params.include_deleted || params.include_markers && head.marker,
                false => !params.only_deleted,
            };
            if is_listed && let Some(cursor) = behind_full_page.take() {
                page.next_cursor = cursor;
                return Ok(page);
            }
            page.examined += 1;
            from.truncate(key_start);
            from.extend_from_slice(key.as_bytes());
            from.push(0);
            if !is_listed {
                continue;
            }
            if let Some(common) = fold(&key, params) {
                from = rows::successor(&rows::key_bytes::<Heads>(&(bucket, Tail(common.to_owned()))));
                // A marker is the first key of its folder.
                let marker_serial = if common == key && !head.deleted { head.serial() } else { 0 };
                page.entries.push(Listed::CommonPrefix { prefix: common.to_owned(), marker_serial });
                folded = true;
            } else {
                page.entries.push(Listed::File { key, head });
            }
            if page.entries.len() == limit {
                behind_full_page = Some(write_cursor(&from[key_start..]));
            }
            if folded {
                break;
            }
        }
        if exhausted && !folded {
            break;
        }
    }
    Ok(page)
}

/// The rows that a call may look at: `from <= key bytes < to`. Behind `key_start` bytes the name begins.
struct Range {
    from: Vec<u8>,
    to: Vec<u8>,
    key_start: usize,
}

fn range(bucket: BucketId, params: &ListParams<'_>) -> Result<Range, DfsError> {
    let invalid = |message: &str| Err(DfsError::new(ErrorCode::InvalidArgument, message));
    if params.prefix.len() > MAX_KEY_BYTES || params.delimiter.len() > MAX_KEY_BYTES {
        return invalid("prefix or delimiter is longer than a key can be");
    }
    if params.start_after.len() > MAX_KEY_BYTES {
        return invalid("start_after is longer than a key can be");
    }
    let (mut from, to) = rows::prefix_range::<Heads>(&(bucket, Tail(params.prefix.to_owned())));
    let key_start = from.len() - params.prefix.len();
    // Neither a cursor nor start_after can leave the bucket or the prefix: the later of the beginnings holds.
    if !params.cursor.is_empty() {
        let start = [&from[..key_start], &read_cursor(params.cursor)?].concat();
        from = from.max(start);
    }
    if !params.start_after.is_empty() {
        let start = [&from[..key_start], params.start_after.as_bytes(), &[0]].concat();
        from = from.max(start);
    }
    Ok(Range { from, to, key_start })
}

/// The keys of heads, with their values unless they come from the index.
fn scan_heads(
    kv: &dyn KvRead,
    (from, to): (&[u8], &[u8]),
    params: &ListParams<'_>,
    uses_index: bool,
    limit: usize,
) -> Result<Vec<(Bytes, Option<Bytes>)>, RowError> {
    if uses_index {
        let keys = indexed_heads(kv, (from, to), params.include_markers, limit)?;
        return Ok(keys.into_iter().map(|key| (key.into(), None)).collect());
    }
    Ok(kv.scan(rows_space(), from, to, limit)?.into_iter().map(|(key, value)| (key, Some(value))).collect())
}

/// A name whose row is missing or cannot be read is listed too, but with nothing about its file. So it hides no other name.
/// Reading the file returns the error.
fn read_head(kv: &dyn KvRead, key: &[u8], value: Option<Bytes>) -> Result<Pair<Heads>, RowError> {
    let value = match value {
        Some(value) => value,
        None => kv.get(rows_space(), key)?.unwrap_or_default(),
    };
    match rows::decode::<Heads>(key, &value) {
        Err(RowError::Inconsistent { .. }) => Ok((rows::decode_key::<Heads>(key)?, v1::HeadRow::default())),
        decoded => decoded,
    }
}

fn rows_space() -> crate::kv::Space {
    <Heads as rows::Row>::SPACE
}

/// The cursor of a page that begins behind all keys with this prefix.
pub(super) fn cursor_behind(prefix: &str) -> String {
    write_cursor(&rows::successor(prefix.as_bytes()))
}

/// The common prefix this key folds into, if any.
pub(super) fn fold<'k>(key: &'k str, params: &ListParams<'_>) -> Option<&'k str> {
    if params.delimiter.is_empty() {
        return None;
    }
    let rest = key.get(params.prefix.len()..)?;
    let at = rest.find(params.delimiter)?;
    Some(&key[..params.prefix.len() + at + params.delimiter.len()])
}

pub(super) fn write_cursor(key: &[u8]) -> String {
    let mut bytes = Vec::with_capacity(1 + key.len());
    CURSOR_FORMAT.write(&mut bytes);
    bytes.extend_from_slice(key);
    hex(&bytes)
}

pub(super) fn read_cursor(text: &str) -> Result<Vec<u8>, DfsError> {
    let malformed = || DfsError::new(ErrorCode::InvalidArgument, "the cursor is not one of ours");
    if text.len() > MAX_CURSOR_BYTES || !text.len().is_multiple_of(2) || !text.is_ascii() {
        return Err(malformed());
    }
    let bytes: Option<Vec<u8>> =
        (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).ok()).collect();
    match bytes.ok_or_else(malformed)?.split_first() {
        Some((&CURSOR_FORMAT, key)) => Ok(key.to_vec()),
        _ => Err(malformed()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::{KvError, KvPair, MemoryKv, Overlay, Space};
    use proptest::prelude::*;
    use std::cell::Cell;
    use std::collections::BTreeSet;

    const BUCKET: BucketId = BucketId([1; 16]);

    fn store(keys: &BTreeSet<String>, deleted: &BTreeSet<String>) -> MemoryKv {
        let mut kv = MemoryKv::new();
        let base = MemoryKv::new();
        let mut tx = Overlay::new(&base);
        for key in keys {
            let head = v1::HeadRow { deleted: deleted.contains(key), ..Default::default() };
            rows::put::<Heads>(&mut tx, &(BUCKET, Tail(key.clone())), &head);
        }
        // Another bucket's keys must never show.
        rows::put::<Heads>(&mut tx, &(BucketId([2; 16]), Tail("zz".into())), &v1::HeadRow::default());
        kv.apply(tx.into_writes());
        kv
    }

    fn words(page: &ListPage) -> Vec<String> {
        let word = |entry: &Listed| match entry {
            Listed::File { key, .. } => key.clone(),
            Listed::CommonPrefix { prefix, .. } => format!("{prefix}*"),
        };
        page.entries.iter().map(word).collect()
    }

    #[test]
    fn folding_seeks_over_a_million_keys_in_a_few_rows() {
        let mut keys: BTreeSet<String> = (0..5000).map(|n| format!("big/{n:05}")).collect();
        keys.insert("zoo".into());
        let kv = store(&keys, &BTreeSet::new());
        let page = list(&kv, BUCKET, &ListParams { delimiter: "/", ..Default::default() }).unwrap();
        assert_eq!(words(&page), ["big/*", "zoo"]);
        assert!(page.examined <= 3, "examined {}", page.examined);
    }

    #[test]
    fn a_page_reads_one_row_more_than_it_lists() {
        struct Counted(MemoryKv, Cell<usize>);
        impl KvRead for Counted {
            fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
                self.0.get(space, key)
            }

            fn scan(
                &self,
                space: Space,
                from: &[u8],
                to: &[u8],
                limit: usize,
            ) -> Result<Vec<KvPair>, KvError> {
                self.0.scan(space, from, to, limit).inspect(|rows| self.1.set(self.1.get() + rows.len()))
            }
        }
        let keys = (0..600).map(|n| format!("{n:03}")).collect();
        let kv = Counted(store(&keys, &BTreeSet::new()), Cell::default());
        for limit in [1, 100, 256, 300] {
            let page = list(&kv, BUCKET, &ListParams { limit, ..Default::default() }).unwrap();
            assert_eq!((page.entries.len(), kv.1.take()), (limit as usize, limit as usize + 1));
        }
    }

    #[test]
    fn start_after_leaves_out_what_is_before_it_and_stays_inside_the_prefix() {
        let keys = ["a/1", "a/2", "a/2/x", "b"].map(String::from).into_iter().collect();
        let kv = store(&keys, &BTreeSet::new());
        let after = |prefix, delimiter, start_after| {
            let params = ListParams { prefix, delimiter, start_after, ..Default::default() };
            words(&list(&kv, BUCKET, &params).unwrap())
        };
        assert_eq!(after("", "", "a/2"), ["a/2/x", "b"]);
        assert_eq!(after("a/", "", "a/1"), ["a/2", "a/2/x"]);
        assert_eq!(after("a/", "", "0"), ["a/1", "a/2", "a/2/x"]);
        assert_eq!(after("", "/", "a/1"), ["a/*", "b"]);
        assert!(after("a/", "", "zz").is_empty());
        let long = "k".repeat(MAX_KEY_BYTES + 1);
        let params = ListParams { start_after: &long, ..Default::default() };
        assert_eq!(list(&kv, BUCKET, &params).unwrap_err().code, ErrorCode::InvalidArgument);
    }

    #[test]
    fn the_trash_has_only_deleted_files() {
        let kv = store(&["a", "b", "c"].map(String::from).into(), &["b".to_owned()].into());
        let params = ListParams { include_deleted: true, only_deleted: true, ..Default::default() };
        let page = list(&kv, BUCKET, &params).unwrap();
        assert!(matches!(&page.entries[..], [Listed::File { key, .. }] if key == "b"));
    }

    #[test]
    fn a_page_of_deleted_names_is_empty_with_a_cursor() {
        let keys: BTreeSet<String> = (0..50).map(|n| format!("{n:03}")).collect();
        let kv = store(&keys, &keys);
        let page = list_bounded(&kv, BUCKET, &ListParams::default(), 20).unwrap();
        assert!(page.entries.is_empty() && !page.next_cursor.is_empty());
        assert_eq!(page.examined, 20);
    }

    /// The cursor told whether a deleted name begins with the prefix, so a caller could spell that name out.
    #[test]
    fn a_full_page_has_no_cursor_if_only_deleted_files_follow() {
        let deleted = ["se/x", "secret"].map(String::from).into();
        let kv = store(&["se", "se/x", "secret", "z"].map(String::from).into(), &deleted);
        for delimiter in ["", "/"] {
            let page = |prefix| {
                let params = ListParams { prefix, delimiter, limit: 1, ..Default::default() };
                list(&kv, BUCKET, &params).unwrap()
            };
            assert_eq!(words(&page("se")), ["se"]);
            assert_eq!(page("se").next_cursor, "");
            assert_eq!(page("").next_cursor, write_cursor(b"se\0"));
        }
    }

    /// With a fixed budget, the `start_after` at which the cursor disappears is the name of a deleted file.
    #[test]
    fn with_a_random_budget_no_start_after_decides_whether_there_is_a_cursor() {
        let keys: BTreeSet<String> = (0..7_600).map(|n| format!("{n:04}")).collect();
        let kv = store(&keys, &keys);
        for start_after in ["0099", "0100"] {
            let goes_on = |_| {
                let budget = RowBudget::random(&dfs_types::OsEntropy);
                let params = ListParams { start_after, budget, ..Default::default() };
                !list(&kv, BUCKET, &params).unwrap().next_cursor.is_empty()
            };
            assert!((0..64).any(goes_on) && !(0..64).all(goes_on), "{start_after}");
        }
    }

    #[test]
    fn cursors_of_others_are_refused() {
        let kv = store(&BTreeSet::new(), &BTreeSet::new());
        for cursor in ["zz", "0", "02aa", "é1", &"01".repeat(2000)] {
            let error = list(&kv, BUCKET, &ListParams { cursor, ..Default::default() }).unwrap_err();
            assert_eq!(error.code, ErrorCode::InvalidArgument, "{cursor:?}");
        }
    }

    proptest! {
        /// Pages put together are the sorted, filtered, folded set of keys, whatever the page size.
        #[test]
        fn pages_add_up(
            keys in prop::collection::btree_set("[ab/é]{1,5}", 0..40),
            gone in prop::collection::btree_set("[ab/é]{1,5}", 0..10),
            prefix in "[ab/]{0,2}", delimiter in "(/|a/|)", limit in 1u32..5, bound in 1u32..9,
        ) {
            let kv = store(&keys, &gone);
            let mut expected: Vec<String> = Vec::new();
            for key in keys.iter().filter(|key| !gone.contains(*key) && key.starts_with(&prefix)) {
                let at = if delimiter.is_empty() { None } else { key[prefix.len()..].find(&delimiter) };
                let word = match at {
                    Some(at) => format!("{}*", &key[..prefix.len() + at + delimiter.len()]),
                    None => key.clone(),
                };
                if expected.last() != Some(&word) {
                    expected.push(word);
                }
            }
            let mut found = Vec::new();
            let mut cursor = String::new();
            for _ in 0..200 {
                let params = ListParams { prefix: &prefix, delimiter: &delimiter, cursor: &cursor, limit, ..Default::default() };
                let page = list_bounded(&kv, BUCKET, &params, bound).unwrap();
                prop_assert!(page.examined <= bound && page.entries.len() <= limit as usize);
                found.extend(words(&page));
                cursor = page.next_cursor;
                if cursor.is_empty() {
                    break;
                }
            }
            prop_assert_eq!(found, expected);
        }
    }
}
