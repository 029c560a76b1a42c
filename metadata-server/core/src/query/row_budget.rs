//! How many rows one page of a list may examine.
//!
//! A page that ends early tells that so many hidden rows follow its start. With a fixed budget, a binary search over the start
//! finds the name of a deleted file, and sealing the cursor does not help. With a random one, starts that are one row apart
//! differ only in statistics. It does not hide a prefix that hundreds of rows share among thousands.

use dfs_types::Entropy;
use dfs_types::limits::MAX_LIST_ROWS_EXAMINED;

/// One uniform draw has sharp edges, at which a few thousand calls tell two neighbours apart. The sum of four has none.
const DRAWS: u32 = 4;
const MAX_DRAW: u32 = MAX_LIST_ROWS_EXAMINED / 2 / DRAWS;

/// The default is the whole budget, for callers who may see every row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowBudget(u32);

impl Default for RowBudget {
    fn default() -> Self {
        Self(MAX_LIST_ROWS_EXAMINED)
    }
}

impl RowBudget {
    /// Between half of the budget and all of it.
    pub fn random(entropy: &dyn Entropy) -> Self {
        let draw = |_| {
            let mut bytes = [0; 4];
            entropy.fill(&mut bytes);
            u32::from_le_bytes(bytes) % (MAX_DRAW + 1)
        };
        Self(MAX_LIST_ROWS_EXAMINED - (0..DRAWS).map(draw).sum::<u32>())
    }

    pub(super) fn rows(self) -> u32 {
        self.0
    }
}
