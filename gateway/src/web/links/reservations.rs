//! The uploads that this gateway is receiving for each upload link. The cluster counts a file at its commit, and has its chunks long
//! before. Without reservations a visitor could fill the disks with many uploads that each fit and never finish.
//!
//! They are in memory, so that they end with their requests, also in a crash. The price is that each gateway has its own.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use dfs_client::v1::UploadAllowance;

/// By the secrets of links. Each entry has a request in progress, and those are bounded. Clones share them.
#[derive(Clone, Default)]
pub struct Reservations(Arc<Mutex<HashMap<[u8; 16], Reserved>>>);

#[derive(Clone, Copy, Default)]
struct Reserved {
    bytes: u64,
    files: u64,
}

/// Room for one file, until it is dropped.
pub struct Reservation<'r> {
    all: &'r Reservations,
    link: [u8; 16],
    bytes: u64,
}

impl Reservations {
    /// None: the file does not fit beside the others.
    pub fn reserve(
        &self,
        link: [u8; 16],
        bytes: u64,
        allowance: &UploadAllowance,
    ) -> Option<Reservation<'_>> {
        let mut links = self.lock();
        let others = links.get(&link).copied().unwrap_or_default();
        let total = Reserved { bytes: others.bytes.checked_add(bytes)?, files: others.files + 1 };
        if total.bytes > allowance.bytes_left || total.files > allowance.files_left {
            return None;
        }
        links.insert(link, total);
        Some(Reservation { all: self, link, bytes })
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<[u8; 16], Reserved>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        let mut links = self.all.lock();
        if let Some(had) = links.remove(&self.link).filter(|had| had.files > 1) {
            links.insert(self.link, Reserved { bytes: had.bytes - self.bytes, files: had.files - 1 });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_uploads_of_one_link_share_its_bytes_and_files() {
        let all = Reservations::default();
        let allowance = UploadAllowance { bytes_left: 10, files_left: 2, ..Default::default() };
        let reserve = |link: u8, bytes| all.reserve([link; 16], bytes, &allowance);
        let first = reserve(1, 7).unwrap();
        assert!(reserve(1, 4).is_none() && reserve(1, u64::MAX).is_none() && reserve(2, 10).is_some());
        let second = reserve(1, 3).unwrap();
        assert!(reserve(1, 0).is_none());
        drop(first);
        assert!(reserve(1, 8).is_none() && reserve(1, 7).is_some());
        drop(second);
        assert!(all.lock().is_empty());
    }
}
