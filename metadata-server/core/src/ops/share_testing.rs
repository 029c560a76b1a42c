//! What the tests of bound links and grants share. Each content has a length of its own, by which they tell it.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{BucketId, CredentialId, ErrorCode, FileId, PrincipalId};

use crate::authz::{Action, Actions, Viewer};
use crate::query::{self, ListParams, Listed, ListedVersion};
use crate::rows::folder_grants::FolderGrants;
use crate::rules::features::{RELEASE_0_10, RELEASE_0_11};
use crate::testing::*;
use crate::{rows, rules};

/// Ann owns the bucket photos, which keeps what is deleted for a day. Bob has nothing.
pub(super) struct Team {
    pub world: World,
    pub ann: PrincipalId,
    pub bob: PrincipalId,
    pub photos: Bytes,
}

impl Team {
    pub fn new() -> Self {
        Self::at_level(RELEASE_0_11)
    }

    /// Call [`Self::upgrade`] when the shares of release 0.10 are made.
    pub fn released() -> Self {
        Self::at_level(RELEASE_0_10)
    }

    pub fn at_level(level: u32) -> Self {
        let mut world = World::at_level(level);
        let (ann, bob) = (world.user("ann"), world.user("bob"));
        let photos = world.ok(ann, bucket("photos", 3, 24 * 3600 * 1000)).created_id;
        Self { world, ann, bob, photos }
    }

    pub fn upgrade(&mut self) {
        self.world
            .ok(self.world.admin, Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level: RELEASE_0_11 }));
    }

    pub fn with_versioning(mut self, versioning: v1::Versioning) -> Self {
        self.set_versioning(versioning);
        self
    }

    pub fn set_versioning(&mut self, versioning: v1::Versioning) {
        let c = v1::SetBucket { name: "photos".into(), versioning: versioning.into(), ..Default::default() };
        self.by_ann(Kind::SetBucket(c));
    }

    pub fn bucket_id(&self) -> BucketId {
        BucketId::from_slice(&self.photos).unwrap()
    }

    pub fn by_ann(&mut self, kind: Kind) -> v1::CommandResult {
        self.world.ok(self.ann, kind)
    }

    pub fn put(&mut self, key: &str, length: usize) -> v1::CommandResult {
        self.by_ann(put_inline(&self.photos, key, &vec![1; length]))
    }

    pub fn delete(&mut self, key: &str) -> v1::CommandResult {
        self.by_ann(delete(&self.photos, key))
    }

    pub fn grant(&mut self, prefix: &str, to: PrincipalId, actions: Actions) {
        let (bucket_id, subject_id) = (self.photos.clone(), to.to_vec().into());
        let c = v1::SetFolderGrant { bucket_id, prefix: prefix.into(), subject_id, actions: actions.bits() };
        self.by_ann(Kind::SetFolderGrant(c));
    }

    /// The folders of which the user holds a grant.
    pub fn held(&self, who: PrincipalId) -> Vec<String> {
        let grants = rows::scan::<FolderGrants>(&self.world.kv, &(self.bucket_id(), who), None, usize::MAX);
        grants.unwrap().into_iter().map(|((_, _, prefix), _)| prefix.0).collect()
    }

    /// Of a file, or of a folder if the names end with a slash.
    pub fn renaming(&self, from: &str, to: &str, keep_links: bool) -> Kind {
        let (bucket_id, is_folder, from, to) =
            (self.photos.clone(), from.ends_with('/'), from.into(), to.into());
        match is_folder {
            true => Kind::RenamePrefix(v1::RenamePrefix {
                bucket_id,
                from,
                to,
                keep_links,
                replace_empty: true,
                keep_shares: false,
            }),
            false => {
                Kind::RenameFile(v1::RenameFile { bucket_id, from, to, keep_links, ..Default::default() })
            }
        }
    }

    /// What a mount sends when an editor begins to save.
    pub fn backing_up(&self, key: &str) -> Kind {
        let Kind::RenameFile(c) = rename(&self.photos, key, &format!("{key}~")) else { unreachable!() };
        Kind::RenameFile(v1::RenameFile { keep_shares: true, ..c })
    }

    pub fn rename(&mut self, from: &str, to: &str, keep_links: bool) -> v1::CommandResult {
        self.by_ann(self.renaming(from, to, keep_links))
    }

    pub fn new_link(&self, key: &str) -> v1::PutLink {
        let file = self.world.head(&self.photos, key).filter(|_| !key.ends_with('/'));
        let file_id = file.map(|head| head.file_id).unwrap_or_default();
        v1::PutLink {
            link_id: fresh(),
            bucket_id: self.photos.clone(),
            key: key.into(),
            file_id,
            ..Default::default()
        }
    }

    pub fn link(&mut self, maker: PrincipalId, key: &str) -> CredentialId {
        let made = self.world.ok(maker, Kind::PutLink(self.new_link(key)));
        CredentialId::from_slice(&made.created_id).unwrap()
    }

    pub fn upload_link(&mut self, maker: PrincipalId, key: &str) -> CredentialId {
        let limits = Some(v1::UploadLimits { max_bytes: 99, max_files: 9 });
        let c = v1::PutUploadLink { link: Some(self.new_link(key)), limits };
        CredentialId::from_slice(&self.world.ok(maker, Kind::PutUploadLink(c)).created_id).unwrap()
    }

    /// None: it is deleted for good.
    pub fn link_row(&self, id: CredentialId) -> Option<v1::LinkRow> {
        query::link(&self.world.kv, id).unwrap()
    }

    pub fn visitor(&self, id: CredentialId) -> Option<Viewer> {
        Viewer::load(&self.world.kv, rules::bound_links::maker(&self.link_row(id)?).unwrap(), id).ok()
    }

    /// The content that a visitor of the link gets under this key.
    pub fn gives(&self, id: CredentialId, key: &str) -> Option<u64> {
        let path = format!("/photos/{key}").parse().unwrap();
        let found = query::find_by_path(&self.world.kv, &self.visitor(id)?, &path, None, Action::Read);
        Some(found.ok()?.row.as_ref()?.size)
    }

    pub fn reads_version(&self, viewer: &Viewer, file: &[u8], version: u64) -> Result<(), ErrorCode> {
        let file = FileId::from_slice(file).unwrap();
        let found = query::find_by_id(&self.world.kv, viewer, file, Some(version), Action::Read);
        found.map(drop).map_err(|error| error.code)
    }

    /// The contents in the history of a key, newest first.
    pub fn history(&self, who: PrincipalId, key: &str) -> Vec<u64> {
        let (kv, viewer, path) = (&self.world.kv, self.world.viewer(who), format!("/photos/{key}"));
        let Ok(found) = query::find_by_path(kv, &viewer, &path.parse().unwrap(), None, Action::History)
        else {
            return Vec::new();
        };
        let history = query::history(kv, &viewer, &found, None, 99).unwrap();
        history.into_iter().filter_map(|entry| entry.row).map(|row| row.size).collect()
    }

    /// The contents in S3's list of versions.
    pub fn listed_versions(&self, who: PrincipalId, prefix: &str) -> Vec<u64> {
        let kv = &self.world.kv;
        let listing = query::listing(kv, &self.world.viewer(who), "photos", prefix, Action::History).unwrap();
        let size = |entry| match entry {
            ListedVersion::Version { row, .. } if !row.marker => Some(row.size),
            _ => None,
        };
        listing
            .versions(kv, ListParams::default(), None)
            .unwrap()
            .entries
            .into_iter()
            .filter_map(size)
            .collect()
    }

    /// The deleted keys. `only_deleted` is what the trash asks for.
    pub fn deleted(&self, who: PrincipalId, prefix: &str, only_deleted: bool) -> Vec<String> {
        let kv = &self.world.kv;
        let listing = query::listing(kv, &self.world.viewer(who), "photos", prefix, Action::History).unwrap();
        let page =
            listing.files(kv, ListParams { include_deleted: true, only_deleted, ..Default::default() });
        let key = |entry| match entry {
            Listed::File { key, head } if head.deleted => Some(key),
            _ => None,
        };
        page.unwrap().entries.into_iter().filter_map(key).collect()
    }
}

/// The paths of the links, and then of the grants, that a command says it has ended.
pub(super) fn ended(result: &v1::CommandResult) -> Vec<&str> {
    let Some(ended) = &result.ended_shares else { return Vec::new() };
    let links = ended.links.iter().map(|link| link.path.as_str());
    links.chain(ended.grants.iter().map(|grant| grant.path.as_str())).collect()
}
