//! Lists that say what their files were at a restore point. Each file is authorized as by ListVersions and Stat.

use dfs_proto::v1;
use dfs_types::{DfsError, DfsPath};
use metadata_core::authz::Action;
use metadata_core::query;

use super::read::history_info;
use crate::pipeline::Method;
use crate::pipeline::session::Session;
use crate::raft::StateView;

/// How many versions of a file are read at first, and then at most. The caller pages through a longer history itself.
const HISTORY_DEPTHS: [usize; 2] = [4, 32];

impl Session {
    pub(super) fn earlier_versions(
        &self,
        view: &StateView,
        point: v1::RestorePoint,
        entries: &[v1::ListEntry],
    ) -> Result<Vec<v1::EarlierVersion>, DfsError> {
        Method::ListVersions.require(view, self.viewer()?)?;
        let earlier = entries.iter().filter_map(|entry| match &entry.kind {
            // One file's error must not fail the page. The caller gets it when it asks for that file.
            Some(v1::list_entry::Kind::File(head)) if point.concerns(head) => {
                self.earlier_version(view, point, head).ok().flatten()
            }
            _ => None,
        });
        Ok(earlier.collect())
    }

    fn earlier_version(
        &self,
        view: &StateView,
        point: v1::RestorePoint,
        head: &v1::FileInfo,
    ) -> Result<Option<v1::EarlierVersion>, DfsError> {
        let (viewer, path): (_, DfsPath) = (self.viewer()?, head.path.parse()?);
        let found = query::find_by_path(view, viewer, &path, None, Action::History)?;
        let stat = |version| {
            let found = query::find_by_path(view, viewer, &path, Some(version), Action::Read)?;
            self.full_info(view, &found, 0)
        };
        for depth in HISTORY_DEPTHS {
            let history = query::history(view, viewer, &found, None, depth)?;
            let infos: Vec<_> = history.iter().map(|entry| history_info(entry, 0)).collect();
            let index = infos.iter().position(|info| point.selects(info));
            if index.is_none() && history.len() == depth {
                continue;
            }
            let next = index.and_then(|index| infos[..index].last());
            let mut selected = index.map(|index| infos[index].clone());
            if let Some(selected) = &mut selected {
                let next = next.map(|next| next.version);
                selected.succession = Some(query::succession(view, &found, selected.version, next)?);
            }
            let Some(mut earlier) = point.earlier(head, selected.as_ref()) else { break };
            earlier
                .set_evidence(point.evidence(selected.as_ref(), next.map_or(0, |next| next.updated_unix_ms)));
            for later in &infos[..index.unwrap_or(infos.len())] {
                earlier.renamed_since |= point.had_file_of(later)
                    || (later.has_derived_serial()
                        && query::succession(view, &found, later.version, None)?.may_be_renamed);
            }
            if !earlier.same_as_current && selected.is_some_and(|then| head.may_be_same_as(&then)) {
                earlier.same_as_current = stat(head.version)?.is_same_as(&stat(earlier.version)?);
            }
            return Ok(Some(earlier));
        }
        Ok(None)
    }
}
