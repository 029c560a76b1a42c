//! The links to files that a move ends, and that the cluster does not name: those from below feature level 11, which it cannot
//! find by their path, and those of files that are copied to another bucket and deleted. They are listed before and after the move.

use dfs_client::{Client, v1};

use super::folder_links::LinkReport;
use crate::CliError;

pub(super) struct FileLinks {
    /// Of a file, or of a folder with a slash at its end.
    path: String,
    before: dfs_client::Result<Vec<v1::LinkInfo>>,
}

impl FileLinks {
    /// An error does not keep the files from moving. The command fails after the move.
    pub async fn find(client: &Client, path: String, leaves_bucket: bool) -> Self {
        let mut before = client.file_links(&path).await;
        if let Ok(links) = &mut before {
            links.retain(|link| leaves_bucket || !link.bound);
        }
        Self { path, before }
    }

    /// Those that give nothing any more.
    pub async fn ended(&self, client: &Client) -> LinkReport {
        let unsearched = |why: &str| {
            let message = format!(
                "which share links to files at dfs:/{} the move has ended is unknown: {why}",
                self.path
            );
            LinkReport::failed(
                CliError::failed(message).with_hint("`dfsctl share ls` shows the links that work"),
            )
        };
        let before = match &self.before {
            Ok(links) if links.is_empty() => return LinkReport::default(),
            Ok(links) => links,
            Err(error) => return unsearched(&error.message),
        };
        let after = match client.file_links(&self.path).await {
            Ok(links) => links,
            Err(error) => return unsearched(&error.message),
        };
        let gone = before.iter().filter(|link| after.iter().all(|other| other.link_id != link.link_id));
        let links = gone.map(|link| v1::LinkInfo { ended: true, ..link.clone() }).collect();
        let mut report = LinkReport::default();
        report.record(v1::EndedShares { links, ..Default::default() });
        report
    }
}
