//! An index that cannot be written, with the changes since it was opened in memory. It is for a store that is only read. The
//! changes are lost when the process ends.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::{Index, IndexBatch, IndexError, IndexRow};

/// How many changes of its chunk index a node keeps in memory while its disk accepts no writes: about 200 MiB.
const MAX_INDEX_ROWS_IN_MEMORY: usize = 1 << 20;

/// Rows that changed; none for those that were removed.
type Changes = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

pub struct LayeredIndex {
    below: Option<Box<dyn Index>>,
    changes: Mutex<Changes>,
}

impl LayeredIndex {
    pub fn new(below: Option<Box<dyn Index>>) -> Self {
        Self { below, changes: Mutex::default() }
    }

    fn changes(&self) -> MutexGuard<'_, Changes> {
        self.changes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Index for LayeredIndex {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, IndexError> {
        if let Some(changed) = self.changes().get(key) {
            return Ok(changed.clone());
        }
        self.below.as_ref().map_or(Ok(None), |below| below.get(key))
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<IndexRow>, IndexError> {
        if from >= to || limit == 0 {
            return Ok(Vec::new());
        }
        let changes = self.changes();
        let range = changes.range::<[u8], _>((Bound::Included(from), Bound::Excluded(to)));
        let mut changed = range.map(|(key, value)| (key.as_slice(), value.as_ref())).peekable();
        let mut rows: Vec<IndexRow> = Vec::new();
        let mut from = from.to_vec();
        loop {
            let page = self.below.as_ref().map_or(Ok(Vec::new()), |below| below.scan(&from, to, limit))?;
            let last = page.len() < limit;
            for (key, value) in page {
                while let Some((before, value)) = changed.next_if(|(changed, _)| *changed < key.as_slice()) {
                    rows.extend(value.map(|value| (before.to_vec(), value.clone())));
                }
                from = [key.as_slice(), &[0]].concat();
                match changed.next_if(|(changed, _)| *changed == key.as_slice()) {
                    Some((_, value)) => rows.extend(value.map(|value| (key, value.clone()))),
                    None => rows.push((key, value)),
                }
                if rows.len() >= limit {
                    rows.truncate(limit);
                    return Ok(rows);
                }
            }
            if last {
                let rest = changed.filter_map(|(key, value)| Some((key.to_vec(), value?.clone())));
                let room = limit - rows.len();
                rows.extend(rest.take(room));
                return Ok(rows);
            }
        }
    }

    fn write(&self, batch: &IndexBatch, _: bool) -> Result<(), IndexError> {
        let mut changes = self.changes();
        if changes.len() + batch.rows.len() > MAX_INDEX_ROWS_IN_MEMORY {
            return Err(IndexError::Disk(format!(
                "it cannot be written, and more than {MAX_INDEX_ROWS_IN_MEMORY} changes do not fit the memory"
            )));
        }
        changes.extend(batch.rows.iter().cloned());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::memory::MemoryIndex;
    use super::*;

    #[test]
    fn behaves_with_and_without_an_index_below() {
        super::super::suite::behaves_as_an_ordered_map(&LayeredIndex::new(None));
        super::super::suite::behaves_as_an_ordered_map(&LayeredIndex::new(Some(Box::new(
            MemoryIndex::default(),
        ))));
    }

    /// Every page of every length is that of a plain map with the same rows.
    #[test]
    fn pages_over_changed_removed_and_untouched_rows() {
        let below = MemoryIndex::default();
        let plain = MemoryIndex::default();
        let mut old = IndexBatch::default();
        (0..40u8).step_by(2).for_each(|key| old.put(vec![key], vec![key]));
        let mut new = IndexBatch::default();
        for key in 0..40u8 {
            match key % 5 {
                0 => new.remove(vec![key]),
                1 => new.put(vec![key], vec![99]),
                _ => {}
            }
        }
        for batch in [&old, &new] {
            plain.write(batch, true).unwrap();
        }
        below.write(&old, true).unwrap();
        let layered = LayeredIndex::new(Some(Box::new(below)));
        layered.write(&new, true).unwrap();
        for from in 0..41u8 {
            for limit in 0..45 {
                let page = |index: &dyn Index| index.scan(&[from], &[38], limit).unwrap();
                assert_eq!(page(&layered), page(&plain), "{limit} from {from}");
            }
            assert_eq!(layered.get(&[from]).unwrap(), plain.get(&[from]).unwrap());
        }
    }
}
