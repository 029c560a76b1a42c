//! Names the links that end because a change takes access from their makers. Some responses have no list of them, and cannot get
//! one because their released types are `Copy` or `Eq`. Then the links are listed before and after the change.

use std::collections::BTreeSet;

use dfs_client::{Client, v1};
use serde_json::{Value, json};

use crate::Output;
use crate::file::folder_links::LinkReport;
use crate::link::links_json;

pub(crate) enum LinkScope {
    /// Those of all users below `/bucket/` or one of its folders.
    Folder(String),
    /// Those that these users have made.
    Makers(Vec<String>),
}

impl LinkScope {
    /// Call it before the change. An error does not prevent the change, and becomes a warning.
    pub async fn watch(self, client: &Client) -> WatchedLinks {
        let mut before = self.links(client).await;
        if let Ok(links) = &mut before {
            links.retain(|link| !link.ended || link.suspended);
        }
        WatchedLinks { scope: self, before }
    }

    async fn links(&self, client: &Client) -> dfs_client::Result<Vec<v1::LinkInfo>> {
        match self {
            Self::Folder(folder) => client.links_below(folder).await,
            Self::Makers(users) => {
                let mut links = Vec::new();
                for user in users {
                    links.extend(client.links(user).await?);
                }
                Ok(links)
            }
        }
    }
}

pub(crate) struct WatchedLinks {
    scope: LinkScope,
    before: dfs_client::Result<Vec<v1::LinkInfo>>,
}

impl WatchedLinks {
    /// Names those that are gone, and returns them as JSON.
    pub async fn name_ended(self, client: &Client, output: Output) -> Value {
        let links = self.gone(client).await.unwrap_or_else(|error| {
            output.warning(format!("share links may have ended unnamed: {}", error.message));
            Vec::new()
        });
        name(v1::EndedShares { links, ..Default::default() }, output)
    }

    async fn gone(self, client: &Client) -> dfs_client::Result<Vec<v1::LinkInfo>> {
        let mut links = self.before?;
        if !links.is_empty() {
            let after = self.scope.links(client).await?;
            let left: BTreeSet<_> = after.iter().map(|link| &link.link_id).collect();
            links.retain(|link| !left.contains(&link.link_id));
        }
        Ok(links.into_iter().map(|link| v1::LinkInfo { ended: true, suspended: false, ..link }).collect())
    }
}

/// Names the links that a change has ended, and returns them as JSON.
pub(crate) fn name(ended: v1::EndedShares, output: Output) -> Value {
    let mut links = LinkReport::default();
    links.record(ended);
    links.ended_lines().iter().for_each(|line| output.note(line));
    links.warn(output);
    json!(links_json(&links.ended))
}
