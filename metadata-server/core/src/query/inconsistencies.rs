//! Rows that commands could not use, because they contradict others.

use dfs_proto::v1;
use dfs_types::DfsError;

use crate::kv::{KvRead, Space};
use crate::rows::inconsistencies::{self as kept, InconsistencyCount};
use crate::rows::meta::Field;
use crate::rows::{self, Kind, Pair, Raw};

/// An inconsistent row, or work that was set aside because of one.
#[derive(Clone, Debug, PartialEq)]
pub struct Inconsistent {
    /// Kind and key of the row, for people.
    pub name: String,
    /// Name of the row that is inconsistent. Empty: it is this row itself.
    pub because_of: String,
    /// The row does not exist, although another one refers to it.
    pub missing: bool,
    pub row: v1::InconsistencyRow,
}

#[derive(Clone, Debug, PartialEq, Default)]
pub struct Inconsistencies {
    pub count: v1::InconsistencyCountRow,
    /// In the order of their keys.
    pub rows: Vec<Inconsistent>,
}

/// How many there are. All members must have the same number.
pub fn inconsistency_count(kv: &dyn KvRead) -> Result<v1::InconsistencyCountRow, DfsError> {
    Ok(rows::get::<InconsistencyCount>(kv, &Field)?.unwrap_or_default())
}

/// At most `limit` of the rows.
pub fn inconsistencies(kv: &dyn KvRead, limit: usize) -> Result<Inconsistencies, DfsError> {
    let count = inconsistency_count(kv)?;
    if count.rows == 0 {
        return Ok(Inconsistencies { count, rows: Vec::new() });
    }
    let found = rows::scan::<kept::Inconsistencies>(kv, &Field::<1>, None, limit)?;
    let view = |((_, Raw(key)), row): Pair<kept::Inconsistencies>| -> Result<Inconsistent, DfsError> {
        let set_aside = !row.value.is_empty();
        let space = match Kind::of(&key) {
            Some(Kind::Inline | Kind::PublishedPage) => Space::Inline,
            _ => Space::State,
        };
        Ok(Inconsistent {
            name: rows::name(&key),
            because_of: if row.because_of.is_empty() { String::new() } else { rows::name(&row.because_of) },
            missing: !set_aside && kv.get(space, &key).map_err(rows::RowError::from)?.is_none(),
            row,
        })
    };
    Ok(Inconsistencies { count, rows: found.into_iter().map(view).collect::<Result<_, DfsError>>()? })
}
