//! Names what a change of access ends besides: the links whose makers lose their access, and Denies. The cluster finds both by a
//! dry run, because some responses are `Copy` or `Eq` in the released SDK, and so cannot get a list of links.

use dfs_client::v1::preview_change_request::Change;
use dfs_client::{Client, v1};
use serde_json::{Value, json};

use crate::file::folder_links::LinkReport;
use crate::link::links_json;
use crate::{CliError, Output, format};

pub(crate) struct SideEffects(dfs_client::Result<v1::ChangePreview>);

impl SideEffects {
    /// Call it before the change. An error does not prevent the change, whose own refusal is the one that counts.
    pub async fn of(client: &Client, change: Change) -> Self {
        Self(client.preview_change(change).await)
    }

    /// For the announcement of a change.
    pub fn plan(&self) -> Vec<String> {
        let Ok(preview) = &self.0 else { return Vec::new() };
        let mut links = LinkReport::default();
        links.record(preview.ended_shares.clone().unwrap_or_default());
        let denies = preview.ended_denies.iter().map(|deny| format!("This will end {}", describe(deny)));
        denies.chain(links.lines("This will end")).collect()
    }

    /// Call it after the change. Returns the links as JSON, and fails if they are not known.
    pub fn name_ended(self, output: Output) -> Result<Value, CliError> {
        let preview = self.0.map_err(|error| {
            let message = format!(
                "the change is made, but which links and Denies it has ended is unknown: {}",
                error.message
            );
            CliError::failed(message).with_hint("`dfsctl access dfs://BUCKET/` shows who has access now")
        })?;
        preview.ended_denies.iter().for_each(|deny| output.note(format!("ended {}", describe(deny))));
        Ok(name(preview.ended_shares.unwrap_or_default(), output))
    }
}

fn describe(deny: &v1::EndedDeny) -> String {
    let more = if deny.more_users > 0 { format!(" and {} more", deny.more_users) } else { String::new() };
    format::printable(&format!(
        "a Deny of the policy {} for {}{more}: {} on {}",
        deny.policy_name,
        deny.users.join(", "),
        deny.actions.join(", "),
        deny.resources.join(", ")
    ))
}

/// Names the links that a change has ended, and returns them as JSON.
pub(crate) fn name(ended: v1::EndedShares, output: Output) -> Value {
    let mut links = LinkReport::default();
    links.record(ended);
    links.ended_lines().iter().for_each(|line| output.note(line));
    links.warn(output);
    json!(links_json(&links.ended))
}
