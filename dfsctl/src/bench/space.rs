//! Divides the space of `dfsctl bench cluster` among its rows. Deleted objects count too, because no server frees their
//! space at once.

use std::collections::BTreeSet;

use super::row::{Operation, Row};
use crate::{CliError, format};

/// Small objects fill no space, but each has to be kept in memory and deleted.
const MAX_REQUESTS_THAT_STORE: usize = 200_000;

/// Each row has a reserve, without which it could not run. A row that stores also gets an equal share of the bytes that are
/// spare when it begins.
pub(super) struct SpaceBudget {
    spare_bytes: u64,
    storing_rows_left: u64,
}

impl SpaceBudget {
    pub fn new(bytes: u64, rows: &[Row]) -> Result<Self, CliError> {
        let (mut reserved, mut filled) = (0, BTreeSet::new());
        for row in rows {
            reserved += row.clients() as u64 * row.bytes_stored_each();
            if row.working_set() > 0 && filled.insert(row.folder()) {
                reserved += row.working_set() as u64 * row.size;
            }
        }
        let spare_bytes = bytes.checked_sub(reserved).ok_or_else(|| {
            let message =
                format!("these rows need {}, and --space is {}", format::size(reserved), format::size(bytes));
            let least = reserved.div_ceil(1 << 20);
            CliError::usage(message)
                .with_hint(format!("give --space {least}M or more, or fewer rows with --row"))
        })?;
        let storing_rows_left = rows.iter().filter(|row| row.bytes_stored_each() > 0).count() as u64;
        Ok(Self { spare_bytes, storing_rows_left })
    }

    /// How many requests the next row may begin.
    pub fn max_requests(&self, row: &Row) -> usize {
        let share = self.spare_bytes / self.storing_rows_left.max(1);
        let further = share.checked_div(row.bytes_stored_each());
        further.map_or(usize::MAX, |further| row.clients() + (further as usize).min(MAX_REQUESTS_THAT_STORE))
    }

    pub fn spend(&mut self, row: &Row, requests: usize) {
        if matches!(row.operation, Operation::Put | Operation::Mix) {
            self.spare_bytes -= requests.saturating_sub(row.clients()) as u64 * row.bytes_stored_each();
            self.storing_rows_left -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::row::Rows;
    use super::*;

    #[test]
    fn rows_that_take_all_they_may_stay_within_the_space() {
        let Rows(rows) = "put-1m-1,get-1m-4,put-8m-4-slow4,get-1m-9,mix-1m-3".parse().unwrap();
        let (working_set, least) = (128 << 20, 199 << 20);
        assert!(SpaceBudget::new(least - 1, &rows).is_err());
        for bytes in [least, least + (5 << 20), 1 << 30] {
            let (mut budget, mut stored) = (SpaceBudget::new(bytes, &rows).unwrap(), working_set);
            for row in rows.iter().filter(|row| row.bytes_stored_each() > 0) {
                let requests = budget.max_requests(row);
                budget.spend(row, requests);
                stored += requests as u64 * row.bytes_stored_each();
            }
            assert!(stored <= bytes && bytes - stored < 2 << 20, "{stored} of {bytes}");
        }
    }
}
