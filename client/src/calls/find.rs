//! Search by name.

use dfs_proto::v1;

use crate::{Client, Result};

impl Client {
    /// One page of the files and folders below a prefix whose name contains a text, whatever its case. A call searches about
    /// 20,000 keys, so a page may be empty and still have a cursor. It needs the right to list the prefix.
    ///
    /// ```no_run
    /// use dfs_client::{Client, v1};
    ///
    /// # async fn example(client: Client) -> dfs_client::Result<()> {
    /// let mut request = v1::FindNamesRequest { bucket: "docs".into(), text: "invoice".into(), ..Default::default() };
    /// loop {
    ///     let page = client.find(request.clone()).await?;
    ///     println!("{:?}", page.entries);
    ///     if page.next_cursor.is_empty() {
    ///         break;
    ///     }
    ///     request.cursor = page.next_cursor;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// `invalid_argument` for a text that is empty or has a slash; `unimplemented` from older servers.
    pub async fn find(&self, request: v1::FindNamesRequest) -> Result<v1::FindNamesResponse> {
        self.ask(request).await
    }
}
