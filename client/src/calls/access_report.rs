//! Who can read and write a path, and why.

use dfs_proto::v1;

use crate::{Client, Result};

#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct AccessReport {
    /// The widest come first, and then by name. A user who has just what all users have is left out.
    pub entries: Vec<v1::AccessEntry>,
    /// No file has this name now.
    pub missing: bool,
    /// Files in this folder may have ACLs of their own, which the entries leave out.
    pub file_acls: bool,
}

impl Client {
    /// For those who manage the bucket. The path of a folder ends with a slash.
    ///
    /// # Errors
    /// `unimplemented` if the servers are of release 1.0.0-rc.1 or older.
    pub async fn explain_access(&self, path: &str) -> Result<AccessReport> {
        let (mut entries, mut cursor) = (Vec::new(), String::new());
        loop {
            let page = self
                .ask(v1::ExplainAccessRequest { path: path.to_owned(), cursor, without_links: false })
                .await?;
            entries.extend(page.entries);
            if page.next_cursor.is_empty() {
                entries.sort_by(|a, b| (a.kind, &a.name).cmp(&(b.kind, &b.name)));
                return Ok(AccessReport { entries, missing: page.missing, file_acls: page.file_acls });
            }
            cursor = page.next_cursor;
        }
    }
}
