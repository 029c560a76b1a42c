//! Finds copies that an S3 server has and does not list. MinIO lists nothing below `a/` while `a` has a version or a delete marker,
//! although it stores and serves those objects. Whoever restores from a listing would miss them, so they count as failures.

use std::collections::BTreeSet;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use tool_kit::CliError;
use tool_kit::address::Address;

use super::compare::Comparison;
use super::files::CONCURRENT_FILES;
use super::report::stop;
use super::target::Target;

const HIDDEN_COPY: &str = "hidden_copy";
const MAX_SUSPECTS: usize = 100_000;

/// The folders that a server may hide.
#[derive(Default)]
pub(super) struct Suspects {
    /// Each has a copy that no listing has shown.
    above: BTreeSet<String>,
    /// Each has the name of a new copy. The source lacks most of them.
    namesakes: BTreeSet<String>,
}

impl Suspects {
    /// `top`: the mirrored folder.
    pub fn add(&mut self, path: &str, top: &str, is_new: bool) {
        // The object `a/` is not inside `a/`.
        let ends = path.match_indices('/').map(|(slash, _)| slash + 1);
        let ends = ends.filter(|end| (top.len()..path.len()).contains(end));
        self.above.extend(ends.map(|end| path[..end].to_owned()));
        if is_new && !path.ends_with('/') {
            self.namesakes.insert(format!("{path}/"));
        }
    }

    pub fn is_full(&self) -> bool {
        self.above.len() + self.namesakes.len() >= MAX_SUSPECTS
    }

    /// Calls `fail` for each copy that the server has in a folder which it lists as empty.
    pub async fn find_hidden(
        &self,
        comparison: &Comparison<'_>,
        fail: &mut dyn FnMut(&str, CliError),
    ) -> Result<(), CliError> {
        let Comparison { source, destination: Target::S3(s3), folder: scope, .. } = *comparison else {
            return Ok(());
        };
        let address = |folder: &str| Address {
            bucket: scope.bucket.clone(),
            key: folder[scope.bucket.len() + "//".len()..].to_owned(),
        };
        let probes = stream::iter(self.above.union(&self.namesakes)).map(|folder| async move {
            let address = address(folder);
            let has_files = self.above.contains(folder) || source.has_files(&address).await?;
            Ok::<_, CliError>((has_files && !s3.lists_below(&address).await?).then_some(folder))
        });
        let unlisted: Vec<_> = probes.buffered(CONCURRENT_FILES).try_collect().await?;
        let mut outer = None::<&str>;
        for folder in unlisted.into_iter().flatten() {
            if outer.is_some_and(|outer| folder.starts_with(outer)) {
                continue;
            }
            outer = Some(folder);
            let object = s3.url_of(folder);
            let copies = source.listing(&address(folder)).map_ok(|(path, _)| async move {
                let is_hidden = path != *folder && s3.find(&path, false).await?.is_some();
                Ok::<_, CliError>(is_hidden.then_some(path))
            });
            let mut copies = std::pin::pin!(copies.try_buffered(CONCURRENT_FILES));
            while let Some(copy) = copies.try_next().await? {
                if let Some(path) = copy {
                    fail(&path, hidden(object.trim_end_matches('/')));
                }
            }
        }
        Ok(())
    }
}

fn hidden(object: &str) -> CliError {
    let message = format!(
        "the S3 server has its copy but does not list it, so a restore would miss it. MinIO does so while {object} has a version \
         or a delete marker. Rename the folder at the source. Or rename the file of that name, wait for its new copy, and remove \
         all versions of {object}. That deletes them permanently, so first download any that you need"
    );
    stop(HIDDEN_COPY, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_folder_from_the_mirrored_one_down_may_be_hidden() {
        let mut suspects = Suspects::default();
        suspects.add("/b/in/notes/2027/a", "/b/in/", false);
        suspects.add("/b/in/marker/", "/b/in/", true);
        suspects.add("/b/in/new", "/b/in/", true);
        assert_eq!(Vec::from_iter(suspects.above), ["/b/in/", "/b/in/notes/", "/b/in/notes/2027/"]);
        assert_eq!(Vec::from_iter(suspects.namesakes), ["/b/in/new/"]);
    }
}
