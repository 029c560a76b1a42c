//! Who can read and write a path, for those who manage its bucket. The pages go through all users and groups of the cluster, and
//! then through all its links. `authz/explain.rs` judges each of them.

use std::sync::Arc;

use dfs_proto::v1;
use dfs_proto::v1::{AccessSource, AccessVerdict, ReaderKind};
use dfs_types::limits::MAX_LIST_ROWS_EXAMINED;
use dfs_types::{CredentialId, DfsError, ErrorCode, PrincipalId};

use super::{credential_of_publication, link_has_ended, publications_below, system};
use crate::authz::explain::{EXPLAINED, Explainer, Explanation, Ground};
use crate::authz::link_makers::passed_on;
use crate::authz::{ALL_USERS, Authorized, EVERYONE, OpenTags, Rules, S3Action, Viewer};
use crate::kv::KvRead;
use crate::rows;
use crate::rows::links::Links;
use crate::rows::principals::Principals;
use crate::rules::versions::file_of;
use crate::rules::{bound_links, publishing};

/// A page ends after so many decisions, which are four for most users.
const MAX_DECISIONS: usize = 1000;
const MAX_PRINCIPALS: usize = 250;
/// So many publications of a folder are examined.
const MAX_PUBLICATIONS: usize = 200;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ReportCursor {
    Principals(Option<PrincipalId>),
    Links(Option<CredentialId>),
}

#[derive(Debug)]
pub struct ReportEntry {
    pub kind: ReaderKind,
    /// Of a link: its maker.
    pub principal: PrincipalId,
    pub link: Option<(CredentialId, v1::LinkRow)>,
    pub access: Explanation,
    /// There may be more grounds.
    pub is_cut: bool,
}

impl ReportEntry {
    pub fn new(kind: ReaderKind, principal: PrincipalId, access: Explanation) -> Self {
        Self { kind, principal, link: None, access, is_cut: false }
    }
}

#[derive(Debug, Default)]
pub struct ReportPage {
    pub entries: Vec<ReportEntry>,
    /// None: this is the last page.
    pub next: Option<ReportCursor>,
    /// These two are as in [`v1::ExplainAccessResponse`].
    pub missing: bool,
    pub file_acls: bool,
}

/// `bucket` is one that the caller manages. `key` is that of a folder if it is empty or ends with a slash.
pub fn access_report(
    kv: &dyn KvRead,
    bucket: &Authorized<v1::BucketRow>,
    tags: Arc<impl OpenTags + 'static>,
    key: &str,
    cursor: ReportCursor,
    with_links: bool,
) -> Result<ReportPage, DfsError> {
    let version = if is_folder(key) { None } else { current_version(kv, bucket, key)? };
    let page = ReportPage {
        missing: !is_folder(key) && version.is_none(),
        file_acls: is_folder(key) && Rules::of(kv, bucket)?.is_some_and(|rules| rules.has_lists()),
        ..Default::default()
    };
    let with_tags = |viewer: Viewer| viewer.with_tags(Arc::clone(&tags));
    let explainer = Explainer::new(kv, bucket)?;
    let mut report = Report { kv, bucket, key, version, with_tags: &with_tags, explainer, page };
    report.page.next = match cursor {
        ReportCursor::Principals(after) => match report.principals(after)? {
            None if with_links => report.links(None)?,
            next => next,
        },
        ReportCursor::Links(after) => report.links(after)?,
    };
    Ok(report.page)
}

fn is_folder(key: &str) -> bool {
    key.is_empty() || key.ends_with('/')
}

fn current_version(
    kv: &dyn KvRead,
    bucket: &Authorized<v1::BucketRow>,
    key: &str,
) -> Result<Option<v1::VersionRow>, DfsError> {
    match system::head(kv, *bucket.id()?, key)?.filter(|head| !head.deleted) {
        Some(head) => system::version(kv, file_of(&head)?, head.version),
        None => Ok(None),
    }
}

/// None: this credential does not work now.
fn admitted(viewer: Result<Viewer, DfsError>) -> Result<Option<Viewer>, DfsError> {
    match viewer {
        Err(error) if matches!(error.code, ErrorCode::Unauthenticated | ErrorCode::PermissionDenied) => {
            Ok(None)
        }
        viewer => viewer.map(Some),
    }
}

struct Report<'a> {
    kv: &'a dyn KvRead,
    bucket: &'a Authorized<v1::BucketRow>,
    key: &'a str,
    version: Option<v1::VersionRow>,
    with_tags: &'a dyn Fn(Viewer) -> Viewer,
    explainer: Explainer<'a>,
    page: ReportPage,
}

impl Report<'_> {
    fn access_of(&mut self, id: PrincipalId) -> Result<Explanation, DfsError> {
        let Some(viewer) = Viewer::stand_in(self.kv, id, &[])? else { return Ok(Explanation::default()) };
        self.explainer.explain(&(self.with_tags)(viewer), (self.key, self.version.as_ref()), &EXPLAINED)
    }

    fn principals(&mut self, after: Option<PrincipalId>) -> Result<Option<ReportCursor>, DfsError> {
        let of_all = self.access_of(ALL_USERS)?;
        if after.is_none() {
            let public = self.access_of(EVERYONE)?;
            let (is_public, differs) = (public != Explanation::default(), of_all != public);
            let published = self.publications()?;
            let entries = &mut self.page.entries;
            entries.extend(is_public.then(|| ReportEntry::new(ReaderKind::Public, EVERYONE, public)));
            entries.extend(published);
            entries
                .extend(differs.then(|| ReportEntry::new(ReaderKind::AllUsers, ALL_USERS, of_all.clone())));
        }
        let page = rows::scan::<Principals>(self.kv, &(), after.as_ref(), MAX_PRINCIPALS)?;
        for (examined, (id, row)) in (1..).zip(page) {
            let mut access = if row.removed { of_all.clone() } else { self.access_of(id)? };
            if access != of_all {
                if row.disabled {
                    access.verdicts = [AccessVerdict::No; 4];
                    access.grounds.insert(Ground::of(AccessSource::Disabled));
                }
                let kind = if row.group { ReaderKind::Group } else { ReaderKind::User };
                self.page.entries.push(ReportEntry::new(kind, id, access));
            }
            if examined == MAX_PRINCIPALS || self.explainer.decisions >= MAX_DECISIONS {
                return Ok(Some(ReportCursor::Principals(Some(id))));
            }
        }
        Ok(None)
    }

    /// Only bound links have an index by bucket.
    fn links(&mut self, after: Option<CredentialId>) -> Result<Option<ReportCursor>, DfsError> {
        let most = MAX_LIST_ROWS_EXAMINED as usize;
        for (examined, (id, row)) in (1..).zip(rows::scan::<Links>(self.kv, &(), after.as_ref(), most)?) {
            if row.bucket_id == self.bucket.bucket_id {
                self.link(id, row)?;
            }
            if examined == most || self.explainer.decisions >= MAX_DECISIONS {
                return Ok(Some(ReportCursor::Links(Some(id))));
            }
        }
        Ok(None)
    }

    fn link(&mut self, id: CredentialId, row: v1::LinkRow) -> Result<(), DfsError> {
        let is_inside = is_folder(self.key) && row.key != self.key && row.key.starts_with(self.key);
        let covers = match self.key.strip_prefix(&row.key) {
            None => false,
            // An upload link adds files right in its folder, and replaces none.
            Some(name) if row.upload.is_some() => !name.contains('/') && self.version.is_none(),
            Some(name) => name.is_empty() || row.file_id.is_empty(),
        };
        if !(covers || is_inside) || link_has_ended(self.kv, id, &row)? {
            return Ok(());
        }
        let maker = bound_links::maker(&row)?;
        let Some(viewer) = admitted(Viewer::load(self.kv, maker, id))? else { return Ok(()) };
        let key = if is_inside { row.key.as_str() } else { self.key };
        let version = if is_folder(key) { None } else { current_version(self.kv, self.bucket, key)? };
        let viewer = (self.with_tags)(viewer);
        let mut access = self.explainer.explain(&viewer, (key, version.as_ref()), passed_on(&row))?;
        if is_inside {
            only_some(&mut access);
        }
        access.grounds.retain(|ground| ground.denies || !ground.conditions.is_empty());
        access.grounds.insert(Ground { key: row.key.clone(), ..Ground::of(AccessSource::Link) });
        if access.gives_access() {
            let entry = ReportEntry::new(ReaderKind::Link, maker, access);
            self.page.entries.push(ReportEntry { link: Some((id, row)), ..entry });
        }
        Ok(())
    }

    /// One entry for all that is published at the path.
    fn publications(&mut self) -> Result<Option<ReportEntry>, DfsError> {
        if Viewer::stand_in(self.kv, EVERYONE, &[])?.is_none()
            || publishing::is_blocked(self.kv, self.bucket)?
        {
            return Ok(None);
        }
        // In the index, a zero byte ends the key.
        let prefix = if is_folder(self.key) { self.key.to_owned() } else { format!("{}\0", self.key) };
        let (found, next) = publications_below(self.kv, self.bucket.id()?, &prefix, None, MAX_PUBLICATIONS)?;
        let mut all = Explanation::default();
        for (number, row) in found.into_iter().filter(|(_, row)| !row.folder) {
            let viewer = Viewer::load(self.kv, EVERYONE, credential_of_publication(number));
            let Some(viewer) = admitted(viewer)?.map(self.with_tags) else { continue };
            let version =
                system::version(self.kv, dfs_types::FileId::from_slice(&row.file_id)?, row.version)?;
            let Some(version) = version else { continue };
            let mut one =
                self.explainer.explain(&viewer, (&row.key, Some(&version)), &[S3Action::GetObject])?;
            if one.gives_access() {
                one.grounds.retain(|ground| ground.denies || ground.source == AccessSource::Publication);
                all.grounds.append(&mut one.grounds);
                if all.verdicts[0] != AccessVerdict::Yes {
                    all.verdicts = one.verdicts;
                }
            }
        }
        // What is written there next will be published.
        let publishes = self.bucket.publish() != v1::DagProfile::Unspecified
            && self.version.is_none()
            && ipfs_format::hidden_part(self.key).is_none();
        if publishes {
            all.grounds.insert(Ground::of(AccessSource::Publication));
        }
        if is_folder(self.key) {
            only_some(&mut all);
        }
        if !all.gives_access() && (publishes || next.is_some()) {
            all.verdicts[0] =
                if is_folder(self.key) { AccessVerdict::Some } else { AccessVerdict::Conditional };
        }
        let is_cut = next.is_some();
        Ok(all
            .gives_access()
            .then(|| ReportEntry { is_cut, ..ReportEntry::new(ReaderKind::Ipfs, EVERYONE, all) }))
    }
}

fn only_some(access: &mut Explanation) {
    for verdict in access.verdicts.iter_mut().filter(|verdict| **verdict != AccessVerdict::No) {
        *verdict = AccessVerdict::Some;
    }
}

#[cfg(test)]
mod tests {
    use dfs_types::{Action, Actions, Tags};

    use super::*;
    use crate::query::bucket_for;
    use crate::testing::{World, share};

    struct NoTags;

    impl OpenTags for NoTags {
        fn open_tags(&self, _: &v1::BucketRow, _: &v1::VersionRow) -> Option<Tags> {
            None
        }
    }

    #[test]
    fn pages_name_each_user_once_and_leave_out_who_has_only_what_all_have() {
        let (mut world, owner, _) = World::at_level_4().and_nodes(&["a"], 1);
        let users: Vec<_> = (0..2 * MAX_PRINCIPALS).map(|n| world.user(&format!("user{n}"))).collect();
        let writers: Vec<_> = users.iter().copied().step_by(7).collect();
        world.ok(owner, share("photos", ALL_USERS, Actions::READ));
        for writer in &writers {
            world.ok(owner, share("photos", *writer, Actions::WRITE));
        }
        let bucket = bucket_for(&world.kv, &world.viewer(owner), "photos", Action::Manage).unwrap();
        let (mut entries, mut pages, mut next) = (Vec::new(), 0, Some(ReportCursor::Principals(None)));
        while let Some(cursor) = next {
            let page = access_report(&world.kv, &bucket, Arc::new(NoTags), "", cursor, true).unwrap();
            entries.extend(page.entries);
            (next, pages) = (page.next, pages + 1);
        }
        assert!(pages >= 3, "{pages}");
        assert_eq!(entries[0].kind, ReaderKind::AllUsers);
        entries.retain(|entry| users.contains(&entry.principal));
        assert_eq!(entries.len(), writers.len());
        for writer in writers {
            let entry = entries.iter().find(|entry| entry.principal == writer).unwrap();
            assert_eq!(entry.access.verdicts, [AccessVerdict::Yes; 4]);
        }
    }
}
