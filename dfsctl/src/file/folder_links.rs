//! What commands do and say about the share links and grants of a folder that goes. They name a prefix, so they would give the
//! files of a later folder with that name.

use dfs_client::{Client, DfsError, EndedLinks, ErrorCode, v1};
use serde_json::{Value, json};

use super::address::Address;
use super::interrupted::quoted;
use crate::folder_grant::{self, grants_json, revoking_command};
use crate::link::links_json;
use crate::{CliError, Output, format};

#[derive(Default)]
pub(crate) struct LinkReport {
    pub ended: Vec<v1::LinkInfo>,
    /// Links that still work.
    kept: Vec<v1::LinkInfo>,
    pub ended_grants: Vec<v1::FolderGrant>,
    kept_grants: Vec<v1::FolderGrant>,
    /// Some links could not be searched.
    incomplete: bool,
    /// For the links that are left on purpose, by their ids.
    staying: Vec<(Vec<u8>, String)>,
    /// One for each other link or grant that works, and for each folder whose links are not all known.
    warnings: Vec<String>,
    /// A link that had to end still works, or may.
    failure: Option<CliError>,
}

impl LinkReport {
    /// Ends the links and grants of this folder and of the folders below it.
    pub async fn end(client: &Client, folder: &Address) -> Self {
        match client.end_folder_links(&folder.folder()).await {
            Ok(links) => Self::of(links, folder),
            Err(error) => {
                let message =
                    format!("the share links to {folder} were not ended, nor its grants: {}", error.message);
                Self::failed(not_ended(folder, message))
            }
        }
    }

    fn of(links: EndedLinks, folder: &Address) -> Self {
        let failure = |message| Some(not_ended(folder, message));
        let mut report = Self {
            ended: links.ended,
            ended_grants: links.ended_grants,
            incomplete: links.incomplete.is_some(),
            ..Default::default()
        };
        report.warnings.extend(links.incomplete.map(|why| incomplete(folder, &why)));
        for (link, why) in links.kept {
            report.warnings.push(format!("{} could not be ended: {}", describe(&link), why.message));
            report.kept.push(link);
        }
        for (grant, why) in links.kept_grants {
            report.warnings.push(format!(
                "{} could not be ended: {}",
                folder_grant::describe(&grant),
                why.message
            ));
            report.kept_grants.push(grant);
        }
        if !report.kept_grants.is_empty() {
            report.failure = failure(format!("not all grants of {folder} were ended"));
        }
        if !report.kept.is_empty() {
            report.failure = failure(format!("not all share links to {folder} were ended"));
        }
        report
    }

    /// Ends the grants and upload links of a folder that is deleted, and names the other links.
    pub async fn end_deleted(client: &Client, folder: &Address) -> Self {
        let mut found = match client.folder_links(&folder.folder()).await {
            Ok(found) => found,
            Err(why) => return Self::unsearched(folder, &why),
        };
        let (ending, staying): (Vec<_>, Vec<_>) =
            found.links.drain(..).filter(|link| !link.ended).partition(|link| ends_on_delete(link, folder));
        found.links = ending;
        let mut report = Self::of(client.end_links(found).await, folder);
        for link in staying {
            report.keep(link, folder);
        }
        report
    }

    fn keep(&mut self, link: v1::LinkInfo, folder: &Address) {
        self.staying.push((link.link_id.to_vec(), stays(&describe(&link), &ending_command(folder))));
        self.kept.push(link);
    }

    /// What [`end_deleted`](Self::end_deleted) would do.
    pub async fn preview(client: &Client, folders: &[&Address]) -> Self {
        Self::search(client, folders, true).await
    }

    /// Finds the links and grants of these folders and of those below them, and leaves them.
    pub async fn find(client: &Client, folders: &[&Address]) -> Self {
        Self::search(client, folders, false).await
    }

    async fn search(client: &Client, folders: &[&Address], would_end: bool) -> Self {
        let mut report = Self::default();
        for folder in folders {
            let (links, grants, why) = match client.folder_links(&folder.folder()).await {
                Ok(found) => (found.links, found.grants, found.incomplete),
                Err(error) => {
                    report.add(Self::unsearched(folder, &error));
                    continue;
                }
            };
            report.incomplete |= why.is_some();
            report.warnings.extend(why.map(|why| incomplete(folder, &why)));
            for link in links {
                let is_known = |known: &v1::LinkInfo| known.link_id == link.link_id;
                if link.ended || report.kept.iter().chain(&report.ended).any(is_known) {
                    continue;
                }
                if would_end && ends_with_folder(&link, folder) {
                    report.ended.push(link);
                } else {
                    report.keep(link, folder);
                }
            }
            for grant in grants {
                if report.kept_grants.contains(&grant) || report.ended_grants.contains(&grant) {
                    continue;
                }
                if would_end {
                    report.ended_grants.push(grant);
                } else {
                    report.warnings.push(stays(&folder_grant::describe(&grant), &revoking_command(&grant)));
                    report.kept_grants.push(grant);
                }
            }
        }
        report
    }

    /// A search has failed. That is no failure if the caller may never see these links, because the command has done all that it can.
    fn unsearched(folder: &Address, why: &DfsError) -> Self {
        match why.code {
            ErrorCode::PermissionDenied => {
                Self { incomplete: true, warnings: vec![incomplete(folder, why)], ..Default::default() }
            }
            _ => Self::failed(not_ended(folder, incomplete(folder, why))),
        }
    }

    pub fn failed(failure: CliError) -> Self {
        Self { incomplete: true, failure: Some(failure), ..Default::default() }
    }

    /// Notes what the cluster has ended with a rename or a delete.
    pub fn record(&mut self, shares: v1::EndedShares) {
        self.ended.extend(shares.links);
        self.ended_grants.extend(shares.grants);
        if shares.more > 0 {
            self.warnings
                .push(format!("{} more links or grants have ended, which are not named", shares.more));
        }
    }

    /// A link or grant can have ended with the last file, while or after it was searched for.
    pub fn add(&mut self, other: Self) {
        for link in other.ended {
            if !self.ended.iter().any(|known| known.link_id == link.link_id) {
                self.ended.push(link);
            }
        }
        for grant in other.ended_grants {
            if !self.ended_grants.iter().any(|known| (&known.path, &known.name) == (&grant.path, &grant.name))
            {
                self.ended_grants.push(grant);
            }
        }
        self.kept.extend(other.kept);
        self.staying.extend(other.staying);
        let has_ended = |id: &[u8]| self.ended.iter().any(|link| link.link_id == id);
        self.kept.retain(|link| !has_ended(&link.link_id));
        self.staying.retain(|(id, _)| !has_ended(id));
        self.kept_grants.extend(other.kept_grants);
        self.incomplete |= other.incomplete;
        self.warnings.extend(other.warnings);
        self.failure = self.failure.take().or(other.failure);
    }

    pub fn is_complete(&self) -> bool {
        self.failure.is_none() && self.warnings.is_empty() && self.staying.is_empty()
    }

    pub fn ended_and_kept_json(&self) -> Value {
        json!({
            "ended_links": links_json(&self.ended),
            "ended_grants": grants_json(&self.ended_grants),
            "kept_links": links_json(&self.kept),
            "kept_grants": grants_json(&self.kept_grants),
            "links_incomplete": self.incomplete,
        })
    }

    /// One line for each link and grant that was ended.
    pub fn ended_lines(&self) -> Vec<String> {
        self.lines("ended")
    }

    pub fn lines(&self, verb: &str) -> Vec<String> {
        let ended =
            self.ended.iter().map(describe).chain(self.ended_grants.iter().map(folder_grant::describe));
        ended.map(|what| format::printable(&format!("{verb} {what}"))).collect()
    }

    pub fn warn(&self, output: Output) {
        self.staying.iter().for_each(|(_, warning)| output.warning(warning));
        self.warnings.iter().for_each(|warning| output.warning(warning));
    }

    /// Prints the warnings. Fails if a link that had to end still works.
    pub fn outcome(self, output: Output) -> Result<(), CliError> {
        self.warn(output);
        self.failure.map_or(Ok(()), Err)
    }
}

/// Those that dfsctl ends. Scripts delete a folder and put it again behind a link of release 0.10 that reads it. A bucket stays
/// when it is emptied.
fn ends_on_delete(link: &v1::LinkInfo, folder: &Address) -> bool {
    link.upload.is_some() && link.path != format!("/{}/", folder.bucket)
}

/// With those that the cluster ends.
fn ends_with_folder(link: &v1::LinkInfo, folder: &Address) -> bool {
    (link.bound || link.upload.is_some()) && link.path != format!("/{}/", folder.bucket)
}

fn not_ended(folder: &Address, message: String) -> CliError {
    CliError::failed(message).with_hint(format!(
        "a link or grant gives whatever is put under its name later. Its maker or an administrator can end it with `{}`",
        ending_command(folder)
    ))
}

pub(crate) fn ending_command(folder: &Address) -> String {
    format!("dfsctl share rm -r {}", quoted(&format!("dfs:/{}", folder.folder())))
}

pub(crate) fn describe(link: &v1::LinkInfo) -> String {
    format!("the share link {} of {} to dfs:/{}", format::id(&link.link_id), link.user, link.path)
}

pub(super) fn stays(what: &str, command: &str) -> String {
    format!("{what} stays, and gives whatever is put there later: `{command}` ends it")
}

fn incomplete(folder: &Address, why: &DfsError) -> String {
    format!("share links to {folder} may stay, because not all could be searched: {}", why.message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_that_fails_is_no_success() {
        let folder = Address::parse("dfs://photos/in/").unwrap();
        let fails = |code| LinkReport::unsearched(&folder, &DfsError::new(code, "why")).failure.is_some();
        assert_eq!([ErrorCode::Unavailable, ErrorCode::PermissionDenied].map(fails), [true, false]);
    }
}
