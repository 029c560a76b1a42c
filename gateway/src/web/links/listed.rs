//! What is in a shared folder, a bounded part at a time.

use dfs_client::v1::list_entry::Kind;
use dfs_client::{Client, Listing};

use crate::s3::empty_pages::EmptyPages;

/// Entries that are in memory at once. Each of their names can have a thousand bytes.
const AT_ONCE: u32 = 100;

pub struct Listed {
    client: Client,
    listing: Listing,
    ended: bool,
}

impl Listed {
    /// All files whose keys begin with `prefix`.
    pub fn all(client: &Client, bucket: &str, prefix: &str) -> Self {
        let listing = Listing { limit: AT_ONCE, ..Listing::under(bucket, prefix) };
        Self { client: client.clone(), listing, ended: false }
    }

    /// The files and folders right there, from a [`place`](Self::place) on.
    pub fn one_level(client: &Client, bucket: &str, prefix: &str, place: String) -> Self {
        let mut listed = Self::all(client, bucket, prefix);
        listed.listing.delimiter = "/".to_owned();
        listed.listing.cursor = place;
        listed
    }

    /// The next entries; none at the end. The cluster looks at a bounded number of names in each call, so some responses are
    /// empty.
    pub async fn next(&mut self) -> dfs_client::Result<Vec<Kind>> {
        let mut empty_pages = EmptyPages::default();
        while !self.ended {
            let page = self.client.list(self.listing.clone()).await?;
            self.ended = page.next_cursor.is_empty();
            self.listing.cursor = page.next_cursor;
            let entries: Vec<_> = page.entries.into_iter().filter_map(|entry| entry.kind).collect();
            if !entries.is_empty() {
                return Ok(entries);
            }
            if !self.ended {
                empty_pages.count()?;
            }
        }
        Ok(Vec::new())
    }

    /// Where the next entries begin; empty: there are none.
    pub fn place(&self) -> &str {
        &self.listing.cursor
    }
}
