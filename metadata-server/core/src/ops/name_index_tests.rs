//! Lists behind deleted names. The tests count the rows that a list reads, and compare lists with and without the name index.
//! That the index equals the heads is an invariant, which every command of every test checks.

use std::cell::Cell;

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::Versioning;
use dfs_proto::v1::command::Kind;
use dfs_types::{BucketId, ErrorCode, PrincipalId};
use proptest::prelude::*;

use crate::kv::{KvError, KvPair, KvRead, MemoryKv, Overlay, Space};
use crate::query::{self, ListParams, Listed, ListedVersion};
use crate::rows::heads::Heads;
use crate::rows::meta::{ClusterMeta, Field};
use crate::rows::{self, Tail};
use crate::rules::features::{RELEASE_0_11, RELEASE_0_12};
use crate::testing::*;

const DELETED: usize = 600;

struct CountedKv<'a> {
    kv: &'a MemoryKv,
    rows: Cell<usize>,
}

impl KvRead for CountedKv<'_> {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        self.rows.set(self.rows.get() + 1);
        self.kv.get(space, key)
    }

    fn scan(&self, space: Space, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<KvPair>, KvError> {
        self.kv.scan(space, from, to, limit).inspect(|rows| self.rows.set(self.rows.get() + rows.len()))
    }
}

struct Case {
    world: World,
    ann: PrincipalId,
    photos: Bytes,
}

fn set_versioning(versioning: Versioning) -> Kind {
    Kind::SetBucket(v1::SetBucket {
        name: "photos".into(),
        versioning: versioning.into(),
        ..Default::default()
    })
}

impl Case {
    fn new(level: u32) -> Self {
        let mut world = World::at_level(level);
        let ann = world.user("ann");
        let photos = world.ok(ann, bucket("photos", 1, 1000)).created_id;
        Self { world, ann, photos }
    }

    /// Many deleted files in `a/` and in `c/`, and the live ones `b/live` and `d`.
    fn with_deleted_names(level: u32, has_versions: bool) -> Self {
        let mut case = Self::new(level);
        if has_versions {
            case.world.ok(case.ann, set_versioning(Versioning::On));
        }
        let gone = || (0..DELETED).map(|number| format!("{}/{number}", ["a", "c"][number % 2]));
        let puts =
            gone().chain(["b/live".into(), "d".into()]).map(|key| put_inline(&case.photos, &key, b"1"));
        let kinds = puts.chain(gone().map(|key| delete(&case.photos, &key)));
        let principal_id: Bytes = case.ann.to_vec().into();
        let command =
            |kind| v1::Command { principal_id: principal_id.clone(), kind: Some(kind), ..Default::default() };
        let results = case.world.entry(kinds.map(command).collect());
        assert!(results.iter().all(|result| result.error.is_none()));
        case
    }

    fn id(&self) -> BucketId {
        BucketId::from_slice(&self.photos).unwrap()
    }

    fn raise(&mut self) {
        let admin = self.world.admin;
        self.world.ok(admin, Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level: RELEASE_0_12 }));
    }

    /// One step. False: the backfill was complete.
    fn backfill(&mut self, count: u32) -> bool {
        self.world.ok(CLUSTER, Kind::IndexNames(v1::IndexNames { count })).count > 0
    }

    /// The first page, and how many rows it has read.
    fn page(&self, delimiter: &str, limit: u32) -> (Vec<String>, usize) {
        let kv = CountedKv { kv: &self.world.kv, rows: Cell::default() };
        let page =
            query::system::list(&kv, self.id(), &ListParams { delimiter, limit, ..Default::default() });
        let name = |(Listed::File { key: name, .. } | Listed::CommonPrefix { prefix: name, .. })| name;
        (page.unwrap().entries.into_iter().map(name).collect(), kv.rows.get())
    }

    fn assert_skips_deleted_names(&self) {
        for (delimiter, first) in [("", "b/live"), ("/", "b/")] {
            let (names, rows) = self.page(delimiter, 1);
            assert_eq!(names, [first]);
            assert!(rows <= 12, "{rows} rows were read");
        }
        let (names, rows) = self.page("", 1000);
        assert_eq!(names, ["b/live", "d"]);
        assert!(rows <= 270, "{rows} rows were read");
    }
}

/// A list of one key read every deleted name before it, and every one behind it to see whether a page follows.
#[test]
fn a_list_reads_neither_the_trash_nor_delete_markers() {
    for has_versions in [false, true] {
        Case::with_deleted_names(RELEASE_0_12, has_versions).assert_skips_deleted_names();
    }
}

#[test]
fn a_list_of_versions_skips_the_trash_and_shows_delete_markers() {
    let mut case = Case::with_deleted_names(RELEASE_0_12, false);
    case.world.ok(case.ann, set_versioning(Versioning::On));
    case.world.ok(case.ann, delete(&case.photos, "b/live"));
    let kv = CountedKv { kv: &case.world.kv, rows: Cell::default() };
    let page = query::system::bucket_versions(&kv, case.id(), &ListParams::default(), None).unwrap();
    let versions = page.entries.iter().map(|entry| match entry {
        ListedVersion::Version { key, row, .. } => (key.as_str(), row.marker),
        ListedVersion::CommonPrefix(_) => unreachable!("no delimiter"),
    });
    assert_eq!(versions.collect::<Vec<_>>(), [("b/live", true), ("b/live", false), ("d", false)]);
    assert!(kv.rows.get() <= 90, "{} rows were read", kv.rows.get());
}

#[test]
fn older_names_are_listed_during_the_backfill_and_skipped_after_it() {
    for has_versions in [false, true] {
        let mut case = Case::with_deleted_names(RELEASE_0_11, has_versions);
        case.world.fails(
            CLUSTER,
            Kind::IndexNames(v1::IndexNames { count: 1 }),
            ErrorCode::FailedPrecondition,
        );
        assert_eq!(query::names_to_index(&case.world.kv).unwrap(), None);
        case.raise();
        while query::names_to_index(&case.world.kv).unwrap().is_some() {
            let (names, rows) = case.page("", 1);
            assert!(names == ["b/live"] && rows > DELETED, "{names:?} after {rows} rows");
            assert!(case.backfill(200));
        }
        assert!(!case.backfill(200));
        case.assert_skips_deleted_names();
    }
}

#[test]
fn a_head_that_cannot_be_read_stops_no_backfill_and_stays_listed() {
    let mut case = Case::with_deleted_names(RELEASE_0_11, false);
    case.raise();
    case.world.plant::<Heads>(&(case.id(), Tail("b/live".into())), Some(b"\x07"));
    let step = query::names_to_index(&case.world.kv).unwrap().map(Kind::IndexNames);
    let command = v1::Command { principal_id: CLUSTER.to_vec().into(), kind: step, ..Default::default() };
    let (writes, _) = super::dry_run(&case.world.kv, case.world.position() + 1, &command).unwrap();
    case.world.kv.apply(writes);
    case.assert_skips_deleted_names();
}

/// All pages of a list of files, and of one of versions.
fn all_pages(
    kv: &dyn KvRead,
    bucket: BucketId,
    params: &ListParams<'_>,
) -> (Vec<Listed>, Vec<ListedVersion>) {
    let (mut files, mut versions, mut cursor) = (Vec::new(), Vec::new(), String::new());
    loop {
        let page =
            query::system::list(kv, bucket, &ListParams { cursor: &cursor, ..params.clone() }).unwrap();
        files.extend(page.entries);
        cursor = page.next_cursor;
        if cursor.is_empty() {
            break;
        }
    }
    loop {
        let params = ListParams { cursor: &cursor, ..params.clone() };
        let page = query::system::bucket_versions(kv, bucket, &params, None).unwrap();
        versions.extend(page.entries);
        cursor = page.next_cursor;
        if cursor.is_empty() {
            return (files, versions);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]
    /// Also while the backfill is anywhere among the names that commands change.
    #[test]
    fn the_index_changes_no_list(
        steps in prop::collection::vec((0u8..14, "[ab]/[abc]|[ac]", "[ab]/[abc]|[ac]"), 1..70),
        raised_at in 0usize..30, prefix in "(|a|b/)", delimiter in "(|/)", limit in 1u32..3, include_markers: bool,
    ) {
        let mut case = Case::new(RELEASE_0_11);
        for (number, (what, key, other)) in steps.into_iter().enumerate() {
            if number == raised_at {
                case.raise();
            }
            let (photos, bucket_id) = (&case.photos, case.photos.clone());
            let (caller, kind) = match what {
                0..=3 => (case.ann, put_inline(photos, &key, b"1")),
                4..=6 => (case.ann, delete(photos, &key)),
                7 => (case.ann, purge(photos, &key)),
                8 => (case.ann, rename(photos, &key, &other)),
                9 => {
                    let (from, to) = (format!("{}/", &key[..1]), format!("{}/", &other[..1]));
                    (case.ann, Kind::RenamePrefix(v1::RenamePrefix { bucket_id, from, to, ..Default::default() }))
                }
                10 => {
                    let current = case.world.head(photos, &key).map_or(1, |head| head.version);
                    (case.ann, delete_version(photos, &key, current))
                }
                11 => (case.ann, set_versioning(if key < other { Versioning::On } else { Versioning::Suspended })),
                _ => (CLUSTER, Kind::IndexNames(v1::IndexNames { count: 2 })),
            };
            case.world.run(caller, kind);

            let mut unindexed = Overlay::new(&case.world.kv);
            let cluster = rows::must_get::<ClusterMeta>(&unindexed, &Field).unwrap();
            rows::put::<ClusterMeta>(&mut unindexed, &Field, &v1::ClusterRow { feature_level: RELEASE_0_11, ..cluster });
            let params = ListParams { prefix: &prefix, delimiter: &delimiter, limit, include_markers, ..Default::default() };
            prop_assert_eq!(all_pages(&case.world.kv, case.id(), &params), all_pages(&unindexed, case.id(), &params));
        }
    }
}
