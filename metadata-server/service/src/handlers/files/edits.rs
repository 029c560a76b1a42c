//! The leader's part of an edit: it opens the version that is replaced, and passes its type and metadata on. Apply passes tags and
//! ACL on (`metadata-server/core/src/rules/edits.rs`). The leader adds the tags that hide the edit's sources (`rules/protection.rs`).

use std::collections::BTreeMap;

use chunk_format::root::{Root, open_root};
use dfs_proto::attributes::{GID, MODE, NAMES, UID, outlives_content};
use dfs_proto::{serials, v1};
use dfs_types::derived_names::{MAX_NAMED_SOURCES, backup_sources};
use dfs_types::limits::MAX_TAGS;
use dfs_types::{BucketId, DfsError, DfsPath, ErrorCode, Tags, media_types};
use metadata_core::apply::{RELEASE_0_11, RELEASE_0_13, is_backup_name, require_level};
use metadata_core::authz::{Authorized, S3Action};
use metadata_core::query::{self, FileView};

use super::attributes;
use super::tags::tags_of;
use crate::handlers::uploads::transaction::check_metadata_bytes;
use crate::pipeline::session::{Session, cluster_row, deleted};
use crate::raft::StateView;

/// Only the writer knows whether the new content has it too.
const CONTENT_ENCODING: &str = ":content-encoding";

/// The facts, unless the rename inherits only protection, and what the file has under its new name.
type RenamedEdit = (Option<Box<v1::EditFacts>>, v1::ResealedRoot);

pub(crate) struct Inheritance {
    /// For the command.
    pub facts: Box<v1::EditFacts>,
    /// None if the name has no version, or the caller may not read it.
    pub replaced: Option<Authorized<v1::VersionRow>>,
    /// Of that version, or of an editor's backup of it, or empty.
    root: Root,
    keeps_attributes: bool,
    type_by_name: &'static str,
}

impl Inheritance {
    /// `may_inherit` is from [`Session::tags_of_commit`].
    pub fn into_facts(mut self, may_inherit: bool) -> Box<v1::EditFacts> {
        self.facts.inherits &= may_inherit;
        self.facts
    }

    /// Changes the type and the metadata that the new version brings.
    pub fn pass_on(
        &self,
        content_type: &mut String,
        metadata: &mut BTreeMap<String, String>,
    ) -> Result<(), DfsError> {
        if !self.root.content_type.is_empty() {
            content_type.clone_from(&self.root.content_type);
        } else if content_type.is_empty() {
            content_type.push_str(self.type_by_name);
        }
        for (name, value) in &self.root.user_metadata {
            let is_inherited = match NAMES.contains(&name.as_str()) {
                true => self.keeps_attributes && [MODE, UID, GID].contains(&name.as_str()),
                false => outlives_content(name) && name != CONTENT_ENCODING && !metadata.contains_key(name),
            };
            if is_inherited {
                metadata.insert(name.clone(), value.clone());
            }
        }
        check_metadata_bytes(metadata)
    }
}

/// 0 without a seed. The seed itself stays out of the log.
fn seeded_serial(edit: &v1::Edit) -> Result<u64, DfsError> {
    if edit.seed.is_empty() {
        return Ok(0);
    }
    let seed = edit.seed.as_ref().try_into().map_err(|_| {
        let message =
            format!("the seed of an edit has {} bytes, not {}", serials::SEED_BYTES, edit.seed.len());
        DfsError::new(ErrorCode::InvalidArgument, message)
    })?;
    Ok(serials::of_seed(seed))
}

impl Session {
    /// The tags of a write to `key` that brings `tags`. An edit also gets those that hide the files from which it derives.
    /// `hash` is that of its content, if it is known.
    pub(crate) fn tags_of_write(
        &self,
        view: &StateView,
        edit: Option<&v1::Edit>,
        (bucket, key): (&v1::BucketRow, &str),
        hash: Option<[u8; 32]>,
        tags: Tags,
    ) -> Result<Tags, DfsError> {
        let Some(edit) = edit else { return Ok(tags) };
        if edit.sources.len().max(edit.lookalikes.len()) > MAX_NAMED_SOURCES {
            let message =
                format!("an edit names at most {MAX_NAMED_SOURCES} sources, and as many lookalikes");
            return Err(DfsError::new(ErrorCode::InvalidArgument, message));
        }
        let named = || self.named_sources(view, edit, &bucket.name, hash);
        query::system::protected_tags(view, bucket, key, tags, named, |row| {
            tags_of(&self.parts().keyring, bucket, row)
        })
    }

    /// The same for a commit, and whether it may inherit. Apply would give it the tags and the ACL of the version that it replaces.
    /// If its named sources close it further than that version, it brings both sets of tags, and gets no ACL.
    pub(crate) fn tags_of_commit(
        &self,
        view: &StateView,
        edit: Option<&v1::Edit>,
        (bucket, key): (&v1::BucketRow, &str),
        hash: Option<[u8; 32]>,
        tags: Tags,
    ) -> Result<(Tags, bool), DfsError> {
        let names_sources = |edit: &v1::Edit| !(edit.sources.is_empty() && edit.lookalikes.is_empty());
        if bucket.has_access_row
            && edit.is_some_and(|edit| !edit.only_protection && names_sources(edit))
            && let Some(inherited) = self.inherited_tags(view, bucket, key)?
        {
            let closed = self.tags_of_write(view, edit, (bucket, key), hash, inherited.clone())?;
            if closed != inherited {
                return Ok((closed, false));
            }
        }
        Ok((self.tags_of_write(view, edit, (bucket, key), hash, tags)?, true))
    }

    /// Those that apply would give an edit of `key`. None: it inherits nothing.
    fn inherited_tags(
        &self,
        view: &StateView,
        bucket: &v1::BucketRow,
        key: &str,
    ) -> Result<Option<Tags>, DfsError> {
        let backup = query::system::backup_key(view, BucketId::from_slice(&bucket.bucket_id)?, key)?;
        let path: DfsPath = format!("/{}/{}", bucket.name, backup.as_deref().unwrap_or(key)).parse()?;
        let row = self.readable(view, &path)?.and_then(|found| found.content());
        row.map(|row| tags_of(&self.parts().keyring, bucket, &row)).transpose()
    }

    /// The tags that arrive tell of their source. So a source counts only if it is the caller's business, and content is compared
    /// only for a caller who may read it.
    fn named_sources(
        &self,
        view: &StateView,
        edit: &v1::Edit,
        bucket: &str,
        hash: Option<[u8; 32]>,
    ) -> Result<Vec<String>, DfsError> {
        let path_of = |key: &str| format!("/{bucket}/{key}").parse::<DfsPath>();
        let mut keys = Vec::new();
        for key in &edit.sources {
            let path = path_of(key)?;
            if self.permitted(view, &path, S3Action::GetObject)?.is_some()
                || self.permitted(view, &path, S3Action::PutObject)?.is_some()
            {
                keys.push(key.clone());
            }
        }
        for key in &edit.lookalikes {
            let Some(row) = self.readable(view, &path_of(key)?)?.and_then(|found| found.content()) else {
                continue;
            };
            let (secret, bound) = self.version_key(view, &row)?;
            let theirs = open_root(&secret, &bound, &row.sealed_root)?.content_hash;
            // What was uploaded in parts has no hash, and may be the same.
            if theirs.zip(hash).is_none_or(|(theirs, own)| theirs == own) {
                keys.push(key.clone());
            }
        }
        Ok(keys)
    }

    /// For a caller who may write to `path`. None: the write inherits at most protection, or the cluster is below feature level 11.
    pub(crate) fn inheritance(
        &self,
        view: &StateView,
        edit: Option<&v1::Edit>,
        bucket: BucketId,
        path: &DfsPath,
    ) -> Result<Option<Inheritance>, DfsError> {
        let Some(edit) = edit.filter(|edit| !edit.only_protection) else { return Ok(None) };
        if cluster_row(view)?.feature_level < RELEASE_0_11 {
            return Ok(None);
        }
        let backup = query::system::backup_key(view, bucket, path.key.as_str())?;
        let backup = backup.map(|key| format!("/{}/{key}", path.bucket).parse::<DfsPath>()).transpose()?;
        let row = self.readable(view, backup.as_ref().unwrap_or(path))?.and_then(|found| found.content());
        let root = match &row {
            Some(row) => {
                let (key, bound) = self.version_key(view, row)?;
                open_root(&key, &bound, &row.sealed_root)?
            }
            None => Root::default(),
        };
        let facts = v1::EditFacts {
            replaced: Some(query::system::opened_version(view, bucket, path.key.as_str())?),
            inherits: row.is_some(),
            writer_id: edit.writer_id.clone(),
            shared_bytes: 0,
            serial: seeded_serial(edit)?,
        };
        Ok(Some(Inheritance {
            facts: Box::new(facts),
            replaced: row.filter(|_| backup.is_none()),
            root,
            keeps_attributes: edit.keeps_attributes,
            type_by_name: media_types::by_name(path.key.as_str()).unwrap_or_default(),
        }))
    }

    /// What a rename brings that is an edit. One whose source the caller may not read is an ordinary rename.
    pub(super) async fn renamed_edit(
        &self,
        request: &v1::RenameRequest,
        bucket: &v1::BucketRow,
        (from, to): (&DfsPath, &DfsPath),
    ) -> Result<Option<RenamedEdit>, DfsError> {
        attributes::check_all(&request.attributes, to)?;
        let found = self.resealed_source(request, bucket, (from, to)).await?;
        // A repeated request gets its first response, although its source is gone.
        if found.is_none() && !request.attributes.is_empty() && self.answered(&request.mutation)?.is_none() {
            let view = self.view().await?;
            require_level(&view, RELEASE_0_11)?;
            let source = query::find_by_path(&view, self.viewer()?, from, None, S3Action::PutObject)?;
            source.row.as_ref().ok_or_else(|| deleted(&source))?;
            let message = "only a rename that is an edit of a file which you may read can set attributes";
            return Err(
                DfsError::new(ErrorCode::FailedPrecondition, message).with_reason("needs_new_version")
            );
        }
        Ok(found)
    }

    async fn resealed_source(
        &self,
        request: &v1::RenameRequest,
        bucket: &v1::BucketRow,
        (from, to): (&DfsPath, &DfsPath),
    ) -> Result<Option<RenamedEdit>, DfsError> {
        let edit = request.edit.as_ref();
        if edit.is_none() || from == to {
            return Ok(None);
        }
        let mut view = self.local()?;
        let mut source = self.readable(&view, from)?;
        if source.is_none() {
            // A new leader may not have applied its write yet.
            view = self.view().await?;
            source = self.readable(&view, from)?;
        }
        let bucket_id = BucketId::from_slice(&bucket.bucket_id)?;
        let Some(source) = source else { return Ok(None) };
        let mut inheritance = self.inheritance(&view, edit, bucket_id, to)?;
        let mut tags = self.renamed_tags(&view, &source, to.key.as_str())?;
        if let Some(inheritance) = inheritance.as_mut().filter(|inheritance| inheritance.facts.inherits)
            && !is_backup_name(from.key.as_str(), to.key.as_str())
            && let Some(both) = self.saved_tags(&view, &source, to.key.as_str())?
        {
            (inheritance.facts.inherits, tags) = (false, Some(both));
        }
        if inheritance.is_none() && tags.is_none() {
            return Ok(None);
        }
        if let Some(inheritance) = &mut inheritance
            && is_backup_name(from.key.as_str(), to.key.as_str())
        {
            // The saved file inherits from this backup, which therefore takes nothing from an older one.
            (inheritance.facts.inherits, inheritance.root) = (false, Root::default());
        }
        let root = self.reseal(&view, &source, |root| {
            if let Some(inheritance) = &inheritance {
                inheritance.pass_on(&mut root.content_type, &mut root.user_metadata)?;
            }
            attributes::set_all(root, &request.attributes)
        })?;
        let sealed_tags = tags.map(|tags| self.seal_tags(bucket, &tags)).transpose()?;
        Ok(Some((inheritance.map(|inheritance| inheritance.facts), v1::ResealedRoot { sealed_tags, ..root })))
    }

    /// A temporary file has only the tags that hide its sources, and keeps them when it is saved over `to`. None: `to` has them too.
    fn saved_tags(&self, view: &StateView, source: &FileView, to: &str) -> Result<Option<Tags>, DfsError> {
        let Some(row) = source.row.as_ref().filter(|row| !row.sealed_tags.is_empty()) else {
            return Ok(None);
        };
        if cluster_row(view)?.feature_level < RELEASE_0_13
            || !query::system::compares_tags(view, &source.bucket)?
        {
            return Ok(None);
        }
        let Some(inherited) = self.inherited_tags(view, &source.bucket, to)? else { return Ok(None) };
        let own = tags_of(&self.parts().keyring, &source.bucket, row)?;
        let mut both = inherited.clone();
        both.extend(own.clone());
        if both.len() > MAX_TAGS {
            both = own;
        }
        // A value of the temporary file must not open what the replaced file hides.
        let both =
            self.tags_of_write(view, Some(&v1::Edit::protected()), (&source.bucket, to), None, both)?;
        Ok((both != inherited).then_some(both))
    }

    /// The tags that a renamed file needs under the key `to`. None: its own will do.
    fn renamed_tags(&self, view: &StateView, source: &FileView, to: &str) -> Result<Option<Tags>, DfsError> {
        // A backup derives from the file that is renamed, and not from an older backup.
        let is_backup = backup_sources(to).contains(&source.file.key);
        let Some(row) = source.row.as_ref().filter(|_| source.bucket.has_access_row && !is_backup) else {
            return Ok(None);
        };
        let own = tags_of(&self.parts().keyring, &source.bucket, row)?;
        let tags =
            self.tags_of_write(view, Some(&v1::Edit::protected()), (&source.bucket, to), None, own.clone())?;
        Ok((tags != own && cluster_row(view)?.feature_level >= RELEASE_0_13).then_some(tags))
    }

    /// The file at `path`, if there is one that the caller may read.
    fn readable(&self, view: &StateView, path: &DfsPath) -> Result<Option<Authorized<FileView>>, DfsError> {
        Ok(self.permitted(view, path, S3Action::GetObject)?.filter(|found| found.row.is_some()))
    }

    /// The same for another action, and also if the file is deleted.
    fn permitted(
        &self,
        view: &StateView,
        path: &DfsPath,
        action: S3Action,
    ) -> Result<Option<Authorized<FileView>>, DfsError> {
        match query::find_by_path(view, self.viewer()?, path, None, action) {
            Ok(found) => Ok(Some(found)),
            Err(error) if error.code.is_not_found() || error.code == ErrorCode::PermissionDenied => Ok(None),
            Err(error) => Err(error),
        }
    }
}
