//! What ACLs, the policy or a share with everyone open to anonymous callers. `authz/explain.rs` judges each path, so every answer
//! here is the row of the public in `dfsctl access`.

use std::collections::BTreeMap;
use std::sync::Arc;

use dfs_proto::v1;
use dfs_types::DfsError;
use dfs_types::limits::MAX_LIST_ROWS_EXAMINED;

use super::list::cursor_behind;
use super::{ListParams, Listed, bucket_for, listing, system};
use crate::authz::explain::{EXPLAINED, Explainer, Explanation};
use crate::authz::{Action, Authorized, EVERYONE, OpenTags, Rules, S3Action, Viewer};
use crate::kv::KvRead;
use crate::rows;
use crate::rows::heads::Heads;
use crate::rules::forms;
use crate::rules::versions::file_of;

/// So many levels are searched for a folder that is public as a whole.
const MAX_DEPTH: usize = 8;
/// After so many decisions in one page, a folder is judged by a single name. Only a policy with many wildcards needs more.
const MAX_DECISIONS: usize = 20_000;
/// A name that no policy has. If a file of this name would be public, the policy means all of the folder.
pub(crate) const ANY_NAME: char = '\u{1}';

#[derive(Debug, Default, PartialEq)]
pub struct PublicPage {
    /// An empty key, or one with a slash at its end, is a folder. If all of it can be read, its files are left out.
    pub entries: Vec<(String, Explanation)>,
    /// Empty: this is the last page.
    pub next_cursor: String,
}

/// What anonymous callers can do in the bucket, apart from the ACLs of single files.
pub fn anonymous_access(kv: &dyn KvRead, bucket: &v1::BucketRow) -> Result<Explanation, DfsError> {
    match anonymous_in(kv, bucket)? {
        Some(anonymous) => Explainer::for_anonymous(kv, bucket)?.explain(&anonymous, ("", None), &EXPLAINED),
        None => Ok(Explanation::default()),
    }
}

/// Whether the ACL of a file lets anonymous callers read it. A bucket that once had such a file, and has too many files to look at
/// in one request, is taken to have one still.
pub fn has_public_acl(kv: &dyn KvRead, bucket: &Authorized<v1::BucketRow>) -> Result<bool, DfsError> {
    let may_have = Rules::of(kv, bucket)?.is_some_and(|rules| rules.may_have_public_files(bucket));
    let Some(anonymous) = anonymous_in(kv, bucket)?.filter(|_| may_have) else { return Ok(false) };
    let (mut explainer, most) = (Explainer::for_anonymous(kv, bucket)?, MAX_LIST_ROWS_EXAMINED as usize);
    let heads = rows::scan::<Heads>(kv, &*bucket.id()?, None, most)?;
    for ((_, key), head) in heads.iter().filter(|(_, head)| !head.deleted) {
        let version = system::version(kv, file_of(head)?, head.version)?;
        let Some(version) = version.filter(|version| version.access_list.is_some()) else { continue };
        let access = explainer.explain(&anonymous, (&key.0, Some(&version)), &[S3Action::GetObject])?;
        if access.reads() && access.grounds.iter().any(|ground| ground.source == v1::AccessSource::FileAcl) {
            return Ok(true);
        }
    }
    Ok(heads.len() == most)
}

/// None: nothing in the bucket can name anonymous callers, or an administrator has forbidden them.
fn anonymous_in(kv: &dyn KvRead, bucket: &v1::BucketRow) -> Result<Option<Viewer>, DfsError> {
    if bucket.has_access_row { Viewer::stand_in(kv, EVERYONE, &[]) } else { Ok(None) }
}

/// Examines one page of a listing, for a viewer who manages the bucket. The first page also has the folder itself.
pub fn public_files(
    kv: &dyn KvRead,
    viewer: &Viewer,
    tags: Arc<impl OpenTags + 'static>,
    (bucket, folder): (&str, &str),
    recursive: bool,
    cursor: &str,
) -> Result<PublicPage, DfsError> {
    forms::folder(folder)?;
    let row = bucket_for(kv, viewer, bucket, Action::Manage)?;
    let Some(anonymous) = anonymous_in(kv, &row)? else { return Ok(PublicPage::default()) };
    let (anonymous, explainer) = (anonymous.with_tags(tags), Explainer::for_anonymous(kv, &row)?);
    let mut survey = Survey { anonymous, explainer, folders: BTreeMap::new() };
    let whole = survey.folder(folder)?.clone();
    let by_file = Rules::of(kv, &row)?.is_some_and(|rules| rules.may_have_public_files(&row));
    let is_complete = whole.reads_all() || !(whole.gives_access() || by_file);
    let mut entries = Vec::new();
    entries.extend((cursor.is_empty() && whole.gives_access()).then(|| (folder.to_owned(), whole)));
    if is_complete {
        return Ok(PublicPage { entries, next_cursor: String::new() });
    }

    let delimiter = if recursive { "" } else { "/" };
    let listing = listing(kv, viewer, bucket, folder, Action::List)?;
    let page = listing.files(kv, ListParams { delimiter, cursor, ..Default::default() })?;
    for entry in page.entries {
        let (key, head) = match entry {
            Listed::File { key, head } => (key, head),
            Listed::CommonPrefix { prefix: below, .. } => {
                let access = survey.folder(&below)?.clone();
                entries.extend(access.gives_access().then_some((below, access)));
                continue;
            }
        };
        // The listing has an empty head for a row that cannot be read, and then nobody reads the file.
        let Ok(file) = file_of(&head) else { continue };
        let version = system::version(kv, file, head.version)?;
        // The marker of a folder has no content, and its key would stand for the files below it.
        let is_marker = key.ends_with('/');
        let name = if is_marker { format!("{key}{ANY_NAME}") } else { key.clone() };
        let file = (name.as_str(), version.as_ref().filter(|_| !is_marker));
        if !survey.explainer.explain(&survey.anonymous, file, &[S3Action::GetObject])?.reads() {
            continue;
        }
        for (slash, _) in key[folder.len()..].match_indices('/').take(MAX_DEPTH) {
            let below = &key[..=folder.len() + slash];
            let access = survey.folder(below)?;
            if access.reads_all() {
                entries.push((below.to_owned(), access.clone()));
                return Ok(PublicPage { entries, next_cursor: cursor_behind(below) });
            }
        }
        if !is_marker {
            let access = survey.explainer.explain(&survey.anonymous, file, &EXPLAINED)?;
            entries.push((key, access));
        }
    }
    Ok(PublicPage { entries, next_cursor: page.next_cursor })
}

struct Survey<'a> {
    anonymous: Viewer,
    explainer: Explainer<'a>,
    folders: BTreeMap<String, Explanation>,
}

impl Survey<'_> {
    fn folder(&mut self, key: &str) -> Result<&Explanation, DfsError> {
        if !self.folders.contains_key(key) {
            let is_spent = self.explainer.decisions > MAX_DECISIONS;
            let judged = if is_spent { format!("{key}{ANY_NAME}") } else { key.to_owned() };
            let access = self.explainer.explain(&self.anonymous, (&judged, None), &EXPLAINED)?;
            self.folders.insert(key.to_owned(), access);
        }
        Ok(&self.folders[key])
    }
}
