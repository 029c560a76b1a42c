//! Who would gain access to files by a move, a copy or a restore.

use std::collections::BTreeMap;

use dfs_proto::v1;
use dfs_types::limits::MAX_ARRIVALS;
use dfs_types::path::split_path;

use crate::{Client, Result};

#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct NewReaders {
    /// The widest come first.
    pub named: Vec<v1::NewReader>,
    /// At least so many more shares gain. Mostly the caller may not list them.
    pub more: u32,
}

impl NewReaders {
    pub fn is_empty(&self) -> bool {
        self.named.is_empty() && self.more == 0
    }
}

impl Client {
    /// Who could read these files under their new names, and has not had them. It changes nothing, and leaves out the arrivals
    /// that the caller could not carry out.
    ///
    /// # Errors
    /// `unimplemented` if the servers are of release 1.0.0-rc.1 or older.
    pub async fn new_readers(&self, arrivals: Vec<v1::Arrival>) -> Result<NewReaders> {
        let mut by_bucket = BTreeMap::<String, Vec<v1::Arrival>>::new();
        for arrival in arrivals {
            let bucket = split_path(&arrival.to)?.0.as_str().to_owned();
            by_bucket.entry(bucket).or_default().push(arrival);
        }
        let (mut named, mut more) = (BTreeMap::new(), 0);
        for batch in by_bucket.values().flat_map(|arrivals| arrivals.chunks(MAX_ARRIVALS)) {
            let mut cursor = String::new();
            loop {
                let page = self.ask(v1::NewReadersRequest { arrivals: batch.to_vec(), cursor }).await?;
                for reader in page.readers {
                    named.entry((reader.kind, reader.name.clone(), reader.link_id.clone())).or_insert(reader);
                }
                // Pages can count the same share.
                more = page.more.max(more);
                cursor = page.next_cursor;
                if cursor.is_empty() {
                    break;
                }
            }
        }
        Ok(NewReaders { named: named.into_values().collect(), more })
    }
}
