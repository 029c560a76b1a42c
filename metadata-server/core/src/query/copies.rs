//! Checks how many copies the chunks of all files have, in bounded steps. It looks at every version that is
//! kept, also those of files that were deleted or overwritten.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use dfs_proto::v1;
use dfs_types::limits::MAX_LIST_ENTRIES;
use dfs_types::{BucketId, DfsError, ErrorCode, FileId, RealmId};

use super::buckets::bucket_by_id;
use super::chunks::{ChunkView, view_chunk};
use super::conversions::copies_asked;
use super::files::{FileView, head};
use super::read::{manifest_id, page_entries};
use super::stripes::domains_in_cluster;
use crate::authz::{AccessRequest, Action, Viewer, authorize};
use crate::coding_obstacles::RecodeDemand;
use crate::kv::KvRead;
use crate::rows::files::Files;
use crate::rows::pages::Pages;
use crate::rows::versions::{Newest, Versions};
use crate::rows::{self, ChunkKey, RowError};
use crate::rules::roster::Roster;

/// Versions read from the state at a time; each may have 16 KiB of metadata.
const VERSIONS_AT_ONCE: usize = 64;

/// What one step of the walk saw.
#[derive(Debug, Default)]
pub struct CopiesPage {
    /// Files and versions that this step was the first to look at, and the size of these versions.
    pub files: u64,
    pub versions: u64,
    pub bytes: u64,
    /// Entries of manifests that were looked at.
    pub chunks: u64,
    pub lacking: Vec<LackingVersion>,
    pub unchecked: Vec<UncheckedVersion>,
    /// Those of the chunks that wait for another form.
    pub to_recode: RecodeDemand,
    /// Only from [`list_copies`].
    pub listed: Vec<VersionChunks>,
    /// None: everything was seen.
    pub next: Option<CopiesCursor>,
}

/// A version with a chunk that has fewer copies than wanted. If two steps look at parts of a version, both may
/// report it.
#[derive(Debug)]
pub struct LackingVersion {
    pub file: FileView,
    /// Of the chunk with the fewest copies, among those that lack some.
    pub index: u32,
    pub chunk: ChunkView,
}

/// The chunks of a version that one step looked at, each with its index.
#[derive(Debug)]
pub struct VersionChunks {
    pub path: String,
    pub version: u64,
    pub chunks: Vec<(u32, ChunkView)>,
}

/// A version that was not looked at to its end, because a row of the metadata is inconsistent.
#[derive(Debug)]
pub struct UncheckedVersion {
    pub file_id: FileId,
    pub version: u64,
    /// None: the file's own row is the inconsistent one.
    pub path: Option<String>,
    pub error: DfsError,
}

/// Where the next step begins: behind this version, or inside it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CopiesCursor {
    file: FileId,
    version: u64,
    /// The first chunk of the page that comes next; None: all of the version was seen.
    chunk: Option<u32>,
}

/// Checks versions that the viewer may see, from `from` on (None: from the beginning). If buckets are named,
/// only theirs. The step ends after about `rows` versions and chunks.
///
/// # Errors
/// `io` if the store fails. Inconsistent rows are no error: [`CopiesPage::unchecked`] lists them.
pub fn check_copies(
    kv: &dyn KvRead,
    viewer: &Viewer,
    buckets: &BTreeSet<BucketId>,
    from: Option<CopiesCursor>,
    rows: usize,
) -> Result<CopiesPage, DfsError> {
    step(kv, viewer, buckets, from, rows, false)
}

/// [`check_copies`] that also lists every chunk it looks at: at most `rows` and one page of a manifest.
pub fn list_copies(
    kv: &dyn KvRead,
    viewer: &Viewer,
    buckets: &BTreeSet<BucketId>,
    from: Option<CopiesCursor>,
    rows: usize,
) -> Result<CopiesPage, DfsError> {
    step(kv, viewer, buckets, from, rows, true)
}

fn step(
    kv: &dyn KvRead,
    viewer: &Viewer,
    buckets: &BTreeSet<BucketId>,
    from: Option<CopiesCursor>,
    rows: usize,
    with_chunks: bool,
) -> Result<CopiesPage, DfsError> {
    let mut walk = Walk {
        with_chunks,
        kv,
        viewer,
        only: buckets,
        rows,
        looked_at: 0,
        seen: BTreeMap::new(),
        roster: Roster::default(),
        // An inconsistent node row must not end the check.
        domains: domains_in_cluster(kv).unwrap_or(1),
        file: None,
        page: CopiesPage::default(),
    };
    let mut after = None;
    if let Some(cursor) = from {
        let key = (cursor.file, Newest(cursor.version));
        walk.begin_file(cursor.file)?;
        // A version that was dropped meanwhile has nothing left to look at.
        if let Some(first) = cursor.chunk
            && let Some(row) = rows::get::<Versions>(kv, &key)?
            && walk.chunks(cursor.version, row, first)?
        {
            return Ok(walk.page);
        }
        after = Some(key);
    }
    loop {
        let batch = rows::scan_each::<Versions>(kv, &(), after.as_ref(), VERSIONS_AT_ONCE)?;
        let end = batch.len() < VERSIONS_AT_ONCE;
        for ((file, version), row) in batch {
            if walk.is_full() {
                walk.page.next =
                    after.map(|(file, version)| CopiesCursor { file, version: version.0, chunk: None });
                return Ok(walk.page);
            }
            if walk.version(file, version.0, row)? {
                return Ok(walk.page);
            }
            after = Some((file, version));
        }
        if end {
            return Ok(walk.page);
        }
    }
}

/// What the walk knows of a file.
enum Owner {
    Seen(Box<(v1::FileRow, v1::BucketRow)>),
    /// The viewer may not see the file or did not ask for its bucket, or the file is purged.
    Hidden,
    /// Nobody can say whose it is.
    Unknown(DfsError),
}

struct Walk<'a> {
    kv: &'a dyn KvRead,
    viewer: &'a Viewer,
    only: &'a BTreeSet<BucketId>,
    /// After how many versions and chunks the step ends, and how many it has looked at.
    rows: usize,
    looked_at: usize,
    with_chunks: bool,
    /// Buckets looked up in this step.
    seen: BTreeMap<BucketId, Option<v1::BucketRow>>,
    roster: Roster,
    domains: usize,
    /// The file of the last version.
    file: Option<(FileId, Owner)>,
    page: CopiesPage,
}

impl Walk<'_> {
    fn is_full(&self) -> bool {
        self.looked_at >= self.rows
            || self.page.lacking.len() + self.page.unchecked.len() >= MAX_LIST_ENTRIES as usize
    }

    fn begin_file(&mut self, id: FileId) -> Result<(), DfsError> {
        let owner = match self.look_up(id) {
            Ok(owner) => owner,
            Err(error) if error.code == ErrorCode::Io => return Err(error),
            // The file may be in any bucket, so only those who may see all buckets learn of it.
            Err(error) if self.only.is_empty() && self.viewer.is_admin() => Owner::Unknown(error),
            Err(_) => Owner::Hidden,
        };
        self.file = Some((id, owner));
        Ok(())
    }

    fn look_up(&mut self, id: FileId) -> Result<Owner, DfsError> {
        let file = rows::must_get::<Files>(self.kv, &id)?;
        let bucket = BucketId::from_slice(&file.bucket_id)?;
        if !self.seen.contains_key(&bucket) {
            let mut row = bucket_by_id(self.kv, bucket)?;
            if let Some(found) = &row
                && !authorize(self.kv, self.viewer, AccessRequest::Permission(found, Action::History))?
                    .is_allowed()
            {
                row = None;
            }
            let wanted = self.only.is_empty() || self.only.contains(&bucket);
            self.seen.insert(bucket, row.filter(|_| wanted));
        }
        Ok(match self.seen[&bucket].clone() {
            Some(bucket) if !file.purged => Owner::Seen(Box::new((file, bucket))),
            _ => Owner::Hidden,
        })
    }

    /// Looks at one version from its beginning. True if the step ended in it.
    fn version(
        &mut self,
        file: FileId,
        version: u64,
        row: Result<v1::VersionRow, RowError>,
    ) -> Result<bool, DfsError> {
        self.looked_at += 1;
        let is_new = self.file.as_ref().is_none_or(|(last, _)| *last != file);
        if is_new {
            self.begin_file(file)?;
        }
        match &self.file {
            Some((_, Owner::Seen(..))) => {}
            Some((_, Owner::Unknown(error))) => {
                let error = error.clone();
                self.page.unchecked.push(UncheckedVersion { file_id: file, version, path: None, error });
                return Ok(false);
            }
            _ => return Ok(false),
        }
        self.page.files += u64::from(is_new);
        self.page.versions += 1;
        match row {
            Ok(row) => {
                self.page.bytes += row.size;
                self.chunks(version, row, 0)
            }
            Err(error) => self.give_up(version, error.into()).map(|()| false),
        }
    }

    /// Notes that a version of the present file cannot be checked. A store that fails ends the walk.
    fn give_up(&mut self, version: u64, error: DfsError) -> Result<(), DfsError> {
        if error.code == ErrorCode::Io {
            return Err(error);
        }
        if let Some((file_id, Owner::Seen(seen))) = &self.file {
            let (file, bucket) = seen.as_ref();
            let path = Some(format!("/{}/{}", bucket.name, file.key));
            self.page.unchecked.push(UncheckedVersion { file_id: *file_id, version, path, error });
        }
        Ok(())
    }

    /// Looks at the chunks of a version of the present file, from the page that begins at `first`. True if the step
    /// ended in it.
    fn chunks(&mut self, version: u64, row: v1::VersionRow, first: u32) -> Result<bool, DfsError> {
        // Inline content has as many copies as there are metadata servers.
        if row.inline || row.manifest_id.is_empty() {
            return Ok(false);
        }
        let Some((id, Owner::Seen(seen))) = &self.file else { return Ok(false) };
        let (id, (file, bucket)) = (*id, seen.as_ref().clone());
        let mut worst = None;
        if self.with_chunks {
            let path = format!("/{}/{}", bucket.name, file.key);
            self.page.listed.push(VersionChunks { path, version, chunks: Vec::new() });
        }
        let asked = copies_asked(self.kv, &bucket, file.detached, &row);
        match asked.and_then(|asked| self.pages(&row, first, asked, &mut worst)) {
            Ok(next) if next < row.chunks => {
                self.page.next = Some(CopiesCursor { file: id, version, chunk: Some(next) });
            }
            Ok(_) => {}
            Err(error) => self.give_up(version, error)?,
        }
        if let Some((index, chunk)) = worst {
            let head = match file.detached {
                true => None,
                // If the name cannot be read, no version is its current one.
                false => head(self.kv, BucketId::from_slice(&file.bucket_id)?, &file.key).ok().flatten(),
            };
            let current = head.is_some_and(|head| head.version == version);
            let (file, row) = (file.into(), Some(row));
            let view = FileView { bucket, file_id: id, file, version, row, marker: None, current };
            self.page.lacking.push(LackingVersion { file: view, index, chunk });
        }
        Ok(self.page.next.is_some())
    }

    /// Looks at pages until the step is full, and answers at which chunk the next one begins. `worst`: the chunk with the
    /// fewest copies among those that lack some.
    fn pages(
        &mut self,
        row: &v1::VersionRow,
        mut first: u32,
        asked: u32,
        worst: &mut Option<(u32, ChunkView)>,
    ) -> Result<u32, DfsError> {
        let (manifest, realm) = (manifest_id(row)?, RealmId::from_slice(&row.realm_id)?);
        while first < row.chunks && !self.is_full() {
            let page = rows::must_get::<Pages>(self.kv, &(manifest, first))?;
            let entries = page_entries(&page)?;
            for (place, entry) in entries.iter().enumerate() {
                let key = ChunkKey { realm, chunk: entry.chunk };
                let mut chunk = view_chunk(self.kv, &mut self.roster, key)?;
                self.page.to_recode.add_chunk(&chunk, self.domains);
                chunk.wanted = chunk.wanted.max(asked);
                if let Some(listed) = self.page.listed.last_mut() {
                    listed.chunks.push((first + place as u32, chunk.clone()));
                    self.looked_at += chunk.own_stripe().map_or(0, |stripe| stripe.shards.len());
                }
                let fewer = worst.as_ref().is_none_or(|(_, least)| chunk.present < least.present);
                if chunk.present < chunk.wanted && fewer {
                    *worst = Some((first + place as u32, chunk));
                }
            }
            self.page.chunks += entries.len() as u64;
            self.looked_at += entries.len();
            first += entries.len().max(1) as u32;
        }
        Ok(first)
    }
}

fn not_ours() -> DfsError {
    DfsError::new(ErrorCode::InvalidArgument, "the cursor is not one of ours")
}

impl fmt::Display for CopiesCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.file, self.version)?;
        self.chunk.map_or(Ok(()), |chunk| write!(f, ".{chunk}"))
    }
}

impl FromStr for CopiesCursor {
    type Err = DfsError;

    fn from_str(text: &str) -> Result<Self, DfsError> {
        let mut parts = text.split('.');
        let mut part = || parts.next().ok_or_else(not_ours);
        let file = part()?.parse().map_err(|_| not_ours())?;
        let version = part()?.parse().map_err(|_| not_ours())?;
        let chunk = parts.next().map(str::parse).transpose().map_err(|_| not_ours())?;
        if parts.next().is_some() {
            return Err(not_ours());
        }
        Ok(Self { file, version, chunk })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::chunks::Chunks;
    use crate::testing::{World, begin, bucket, commit, delete, page, set_bucket, upload_id};

    /// Path, version, chunk index and copies.
    type Lacking = (String, u64, u32, u32);

    /// Walks to the end in steps of `rows`: what lacks copies, and the sums.
    fn walk(world: &World, who: dfs_types::PrincipalId, rows: usize) -> (Vec<Lacking>, [u64; 3]) {
        let (mut lacking, mut sums, mut from) = (Vec::new(), [0; 3], None);
        loop {
            let step = check_copies(&world.kv, &world.viewer(who), &BTreeSet::new(), from, rows).unwrap();
            assert!(step.versions + step.chunks <= rows as u64 + 3, "about {rows} rows");
            for found in step.lacking {
                let present = found.chunk.present;
                lacking.push((found.file.file.key, found.file.version, found.index, present));
            }
            sums = [sums[0] + step.files, sums[1] + step.versions, sums[2] + step.chunks];
            let Some(next) = step.next else { return (lacking, sums) };
            assert_eq!(next.to_string().parse::<CopiesCursor>().unwrap(), next);
            from = Some(next);
        }
    }

    /// fsck looked at the current versions alone, and at their first 64 pages.
    #[test]
    fn every_page_of_every_version_is_seen() {
        let mut world = World::new();
        for (name, domain) in [("n1", "a"), ("n2", "b"), ("n3", "c")] {
            world.node(name, domain);
        }
        let ann = world.user("ann");
        let photos = world.ok(ann, bucket("photos", 3, 1_000_000)).created_id;
        let at = [world.at("n1"), world.at("n2"), world.at("n3")];
        let c = begin(&world, ann, &photos, "long", 3);
        let upload = world.ok(ann, c).created_id;
        for first in 0..70u32 {
            let copies = if first == 69 { &at[..2] } else { &at[..] };
            world.ok(ann, page(&upload, first, &[first as u8], copies));
        }
        let long = world.ok(ann, commit(&upload, 70)).version;
        world.file(ann, &photos, "old", &[100, 101], &["n1", "n2"]);
        world.file(ann, &photos, "old", &[102], &["n1", "n2", "n3"]);
        world.file(ann, &photos, "gone", &[103], &["n1", "n2"]);
        world.ok(ann, delete(&photos, "gone"));
        let bob = world.user("bob");
        let other = world.ok(bob, bucket("other", 3, 0)).created_id;
        world.file(bob, &other, "hidden", &[1], &["n1", "n2"]);

        let (mut lacking, sums) = walk(&world, ann, 10_000);
        lacking.sort();
        let shown: Vec<(&str, u32, u32)> =
            lacking.iter().map(|(key, _, index, present)| (key.as_str(), *index, *present)).collect();
        assert_eq!(shown, [("gone", 0, 2), ("long", 69, 2), ("old", 0, 2)], "what lacks copies");
        assert_eq!(sums, [3, 4, 74]);
        assert_eq!(lacking[1].1, long);
        for rows in [1, 2, 7] {
            let (mut steps, same) = walk(&world, ann, rows);
            steps.sort();
            steps.dedup_by_key(|(_, version, _, _)| *version);
            assert_eq!((steps.len(), same), (3, sums), "{rows} rows a step");
        }
        assert_eq!(walk(&world, world.admin, 10_000).1[0], 4);
    }

    /// Stored files lack a copy from the moment their bucket asks for one more, also before their chunks are converted.
    #[test]
    fn a_bucket_that_wants_more_copies_is_lacking_them_at_once() {
        let (mut world, ann, photos) = World::at_level_2().and_nodes(&["a", "b", "c"], 2);
        let upload = world.upload_at(ann, &photos, "a", &[1], &["n1", "n2"], 2, false);
        world.ok(ann, commit(&upload, 1));
        assert_eq!(walk(&world, ann, 100).0, []);
        world.ok(ann, set_bucket("photos", 3));
        let found = check_copies(&world.kv, &world.viewer(ann), &BTreeSet::new(), None, 100).unwrap();
        let lacking: Vec<_> =
            found.lacking.iter().map(|found| (found.chunk.present, found.chunk.wanted)).collect();
        assert_eq!(lacking, [(2, 3)]);
    }

    /// fsck ended with an error at the first inconsistent row, and said nothing of all files behind it.
    #[test]
    fn inconsistent_rows_are_reported_and_hide_no_other_file() {
        let (mut world, ann, photos) = World::with_nodes(&["a", "b", "c"], 3);
        let nodes = ["n1", "n2", "n3"];
        let mut files = Vec::new();
        for chunk in 1..=5 {
            files.push(world.file(ann, &photos, &format!("f{chunk}"), &[chunk], &nodes));
        }
        let id = |at: usize| FileId::from_slice(&files[at].file_id).unwrap();
        world.plant::<Files>(&id(0), None);
        world.plant::<Versions>(&(id(1), Newest(files[1].version)), Some(b"\x07"));
        world.plant::<Chunks>(&world.chunk_key(ann, 3), None);
        world.plant::<Pages>(&(upload_id(&world.manifest(id(3), files[3].version)), 0), None);

        for rows in [1, 100] {
            let (mut unchecked, mut chunks, mut from) = (Vec::new(), 0, None);
            loop {
                let admin = world.viewer(world.admin);
                let step = check_copies(&world.kv, &admin, &BTreeSet::new(), from, rows).unwrap();
                unchecked.extend(step.unchecked.into_iter().map(|found| (found.file_id, found.path)));
                chunks += step.chunks;
                from = step.next;
                if from.is_none() {
                    break;
                }
            }
            unchecked.sort();
            let path = |name: &str| Some(format!("/photos/{name}"));
            let all = [(id(0), None), (id(1), path("f2")), (id(2), path("f3")), (id(3), path("f4"))];
            assert_eq!((unchecked.as_slice(), chunks), (all.as_slice(), 1), "{rows} rows a step");
        }
        // Nobody knows whose the first file is: only an administrator hears of it.
        let anns = check_copies(&world.kv, &world.viewer(ann), &BTreeSet::new(), None, 100).unwrap();
        assert_eq!(anns.unchecked.len(), 3);
    }

    #[test]
    fn foreign_cursors_are_refused() {
        for text in ["", "x", "1.2", "00000000-0000-0000-0000-000000000000.1.2.3"] {
            assert!(text.parse::<CopiesCursor>().is_err(), "{text}");
        }
    }
}
