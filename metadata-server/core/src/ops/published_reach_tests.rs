//! A CID is served while a publication's blocks reach it and its version is kept, and no longer.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::{MAX_UNPUBLISHED_AT_ONCE, PUBLISHED_PAGE_BYTES};
use dfs_types::{BucketId, PrincipalId};
use ipfs_format::{Digest, Entry, Profile, fingerprint, sha256};

use super::access_list_tests::by_s3;
use super::published_tests::{found, publish};
use crate::query;
use crate::rules::features::{RELEASE_0_11, RELEASE_0_12, RELEASE_0_13};
use crate::testing::*;

const KEEP_MS: u64 = 1000;
const PROFILE: Profile = Profile::UnixfsV0_2015;

type Blocks = Vec<(Digest, Vec<u8>)>;

/// Ann's bucket. A word stands for the content of a file.
struct Site {
    world: World,
    ann: PrincipalId,
    id: Bytes,
}

fn root(content: &str) -> Digest {
    sha256(content.as_bytes())
}

/// The blocks of a folder with these names and roots. Its own root is the last one.
fn listing(entries: impl IntoIterator<Item = (String, Digest)>) -> Blocks {
    let entry = |(name, digest)| Entry { name, cid: PROFILE.folder_cid(&digest), dag_size: 1 };
    ipfs_format::folder(PROFILE, entries.into_iter().map(entry).collect()).unwrap().blocks
}

fn listing_of(contents: &[&str]) -> Blocks {
    listing(contents.iter().map(|content| ((*content).to_owned(), root(content))))
}

impl Site {
    fn new(level: u32, versioning: v1::Versioning) -> Self {
        let mut world = World::at_level(level);
        let ann = world.user("ann");
        let id = world.ok(ann, bucket("site", 3, KEEP_MS)).created_id;
        let mut site = Self { world, ann, id };
        site.set(v1::SetBucket { versioning: versioning.into(), ..Default::default() });
        site
    }

    /// At both levels that are read alike, with and without versioning.
    fn all() -> impl Iterator<Item = Self> {
        [RELEASE_0_11, RELEASE_0_12].into_iter().flat_map(Self::both)
    }

    fn both(level: u32) -> [Self; 2] {
        [v1::Versioning::Off, v1::Versioning::On].map(|versioning| Self::new(level, versioning))
    }

    fn ok(&mut self, kind: Kind) -> v1::CommandResult {
        self.world.ok(self.ann, kind)
    }

    fn set(&mut self, c: v1::SetBucket) {
        self.ok(Kind::SetBucket(v1::SetBucket { name: "site".into(), ..c }));
    }

    fn put(&mut self, key: &str) -> v1::CommandResult {
        self.ok(put_inline(&self.id, key, b"one"))
    }

    fn publish(&mut self, key: &str, content: &str, standalone: bool) {
        let c = publish(&self.world, &self.id, key, root(content));
        self.ok(Kind::Publish(v1::Publish { standalone, ..c }));
    }

    /// As a part of a folder.
    fn add(&mut self, key: &str, content: &str) {
        self.put(key);
        self.publish(key, content, false);
    }

    fn publish_folder(&mut self, key: &str, blocks: &Blocks) -> Digest {
        let (mut data, mut places) = (Vec::new(), Vec::new());
        for (digest, block) in blocks {
            let (offset, length) = (data.len() as u64, block.len() as u32);
            places.push(v1::BlockPlace { fingerprint: fingerprint(digest), offset, length });
            data.extend(block);
        }
        let mut pieces = data.chunks(PUBLISHED_PAGE_BYTES).zip(0..).map(|(piece, number)| {
            let begins_here = |place: &&v1::BlockPlace| place.offset / PUBLISHED_PAGE_BYTES as u64 == number;
            let offset = number * PUBLISHED_PAGE_BYTES as u64;
            (offset, Bytes::copy_from_slice(piece), places.iter().filter(begins_here).copied().collect())
        });
        let (root, (_, first, blocks)) = (blocks.last().unwrap().0, pieces.next().unwrap());
        let begin = v1::Publish {
            bucket_id: self.id.clone(),
            key: key.into(),
            folder: true,
            profile: PROFILE.number(),
            root: root.to_vec().into(),
            data_bytes: data.len() as u64,
            data: first,
            blocks,
            ..Default::default()
        };
        let publication = self.ok(Kind::Publish(begin)).publication;
        for (offset, data, blocks) in pieces {
            self.ok(Kind::AddPublished(v1::AddPublished { publication, offset, data, blocks }));
        }
        root
    }

    /// As the service and its client do it, with `most` publications in a command.
    fn unpublish_in_steps(&mut self, root: Digest, most: usize) {
        let mut after = None;
        loop {
            let (kv, viewer) = (&self.world.kv, self.world.viewer(self.ann));
            let (named, more) = query::to_unpublish(kv, &viewer, &root, most, 9).unwrap();
            let ending = query::with_files_of_folders(kv, &viewer, named, None, after, most).unwrap();
            assert!(ending.publications.len() <= most);
            self.ok(Kind::Unpublish(v1::Unpublish {
                publications: ending.publications,
                ..Default::default()
            }));
            after = ending.next;
            if !more && after.is_none() {
                return;
            }
        }
    }

    fn unpublish(&mut self, root: Digest) {
        self.unpublish_in_steps(root, MAX_UNPUBLISHED_AT_ONCE);
    }

    fn rename(&mut self, from: &str, to: &str) -> u64 {
        let Kind::RenameFile(c) = rename(&self.id, from, to) else { unreachable!() };
        // As a mount does it.
        self.ok(Kind::RenameFile(v1::RenameFile { keep_shares: true, ..c })).version
    }

    fn delete(&mut self, key: &str) {
        self.ok(delete(&self.id, key));
    }

    fn purge(&mut self, key: &str) {
        self.ok(purge(&self.id, key));
    }

    fn serves(&self, digest: Digest) -> bool {
        found(&self.world, digest, 0).is_some()
    }

    /// Those of the contents a to d that are served.
    fn served(&self) -> String {
        ["a", "b", "c", "d"].into_iter().filter(|content| self.serves(root(content))).collect()
    }

    fn queue(&self) -> Vec<u64> {
        let page = query::waiting_to_publish(&self.world.kv, 0).unwrap();
        page.versions.into_iter().map(|(version, _)| version).collect()
    }
}

#[test]
fn a_folder_takes_along_the_files_that_no_other_folder_names() {
    for mut site in Site::all() {
        site.add("p/a", "a");
        site.add("p/b", "b");
        let first = site.publish_folder("p/", &listing_of(&["a", "b"]));
        site.add("p/c", "c");
        let second = site.publish_folder("p/", &listing_of(&["a", "c"]));
        site.unpublish(first);
        assert_eq!((site.served().as_str(), site.serves(first), site.serves(second)), ("ac", false, true));
        site.unpublish(second);
        assert_eq!(site.served(), "");
    }
}

#[test]
fn renamed_files_end_with_their_folder_also_after_an_upgrade() {
    for mut site in Site::all() {
        for content in ["a", "b", "c"] {
            site.add(&format!("p/{content}"), content);
        }
        let folder = site.publish_folder("p/", &listing_of(&["a", "b", "c"]));
        let other = site.publish_folder("p/", &listing_of(&["c"]));
        site.put("q/b");
        for content in ["a", "b", "c"] {
            site.rename(&format!("p/{content}"), &format!("q/{content}"));
        }
        site.put("q/a");
        let admin = site.world.admin;
        site.world.run(admin, Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level: RELEASE_0_12 }));
        assert!(site.served() == "abc" && site.serves(folder));
        site.unpublish_in_steps(folder, 1);
        assert!(site.served() == "c" && !site.serves(folder) && site.serves(other));
    }
}

#[test]
fn an_outer_folder_spares_inner_ones_and_standalone_files() {
    for mut site in Site::both(RELEASE_0_12) {
        for (key, content) in [("p/in/a", "a"), ("p/b", "b"), ("p/c", "c"), ("p/d", "d"), ("copy-of-d", "d")]
        {
            site.add(key, content);
        }
        let inner_blocks = listing_of(&["a"]);
        let inner = site.publish_folder("p/in/", &inner_blocks);
        let names = [("in", inner), ("b", root("b")), ("c", root("c")), ("d", root("d"))];
        let outer_blocks = listing(names.map(|(name, digest)| (name.to_owned(), digest)));
        let outer = site.publish_folder("p/", &[inner_blocks, outer_blocks].concat());
        site.publish("p/b", "b", true);
        site.unpublish(outer);
        assert_eq!((site.served().as_str(), site.serves(inner), site.serves(outer)), ("abd", true, false));
    }
}

#[test]
fn a_listing_is_served_while_one_of_its_own_files_is() {
    for mut site in Site::all() {
        for (key, content) in [("p/in/a", "a"), ("p/b", "b"), ("copy-of-a", "a"), ("copy-of-b", "b")] {
            site.add(key, content);
        }
        let (inner_blocks, empty_blocks) = (listing_of(&["a"]), listing_of(&[]));
        let (inner, empty) = (inner_blocks[0].0, empty_blocks[0].0);
        let names = [("in", inner), ("empty", empty), ("b", root("b"))];
        let outer_blocks = listing(names.map(|(name, digest)| (name.to_owned(), digest)));
        let outer = site.publish_folder("p/", &[inner_blocks, empty_blocks, outer_blocks].concat());
        let listings = |site: &Site| [outer, inner, empty].map(|digest| site.serves(digest));
        assert_eq!(listings(&site), [true; 3]);
        site.purge("p/in/a");
        assert_eq!(listings(&site), [true, false, true]);
        site.delete("p/b");
        assert_eq!(listings(&site), [false; 3]);
    }
}

#[test]
fn a_purged_listing_comes_back_only_if_it_is_published_again() {
    let mut site = Site::new(RELEASE_0_12, v1::Versioning::Off);
    site.add("p/a", "a");
    site.add("p/b", "b");
    let blocks = listing_of(&["a", "b"]);
    let folder = site.publish_folder("p/", &blocks);
    site.purge("p/a");
    site.purge("p/b");
    site.add("p/a", "a");
    assert!(!site.serves(folder));
    site.publish_folder("p/", &blocks);
    assert!(site.serves(folder));
}

/// It has shards, several pieces of data, and more links than one call looks at.
#[test]
fn a_large_folder_ends_in_steps() {
    let mut site = Site::new(RELEASE_0_12, v1::Versioning::Off);
    let names: Vec<String> = (0..9000).map(|number| format!("file-{number}")).collect();
    let stored: Vec<&String> = names.iter().step_by(100).collect();
    for name in &stored {
        site.add(&format!("p/{name}"), name);
    }
    let blocks = listing(names.iter().map(|name| (name.clone(), root(name))));
    let folder = site.publish_folder("p/", &blocks);
    assert!(blocks.len() > 200 && site.serves(folder));
    assert!(blocks[..20].iter().all(|(digest, _)| site.serves(*digest)), "a listing needs all its shards");
    site.unpublish_in_steps(folder, 80);
    assert!(query::publications_page(&site.world.kv, 0, 1).unwrap().is_empty());
}

#[test]
fn older_versions_follow_their_file_until_it_is_deleted() {
    for mut site in Site::both(RELEASE_0_12) {
        site.add("x", "a");
        site.add("x", "b");
        site.put("y");
        site.rename("x", "y");
        assert_eq!(site.served(), "ab");
        // The old name is another file's.
        site.add("x", "c");
        site.rename("x", "w");
        site.rename("y", "z");
        assert_eq!(site.served(), "abc");
        site.delete("w");
        assert_eq!(site.served(), "ab");
        site.delete("z");
        assert_eq!(site.served(), "");
        site.put("z");
        site.rename("z", "y");
        assert_eq!(site.served(), "");
    }
}

#[test]
fn a_save_keeps_the_cids_of_the_versions_that_are_kept() {
    for mut site in Site::both(RELEASE_0_12) {
        site.add("x", "a");
        site.add("x", "b");
        for _ in 0..2 {
            site.rename("x", "x~");
            site.put("x");
            assert_eq!(site.served(), "ab");
            site.delete("x~");
            site.purge("x~");
            site.world.release_all();
            assert_eq!(site.served(), "ab");
        }
        // A save that fails renames its backup back.
        site.rename("x", "x~");
        site.rename("x~", "x");
        assert_eq!(site.served(), "ab");
        site.rename("x", "x~");
        site.delete("x~");
        site.put("x");
        assert_eq!(site.served(), "", "this was a delete");
    }
}

#[test]
fn a_file_that_was_moved_to_the_name_of_a_backup_stops_with_its_delete() {
    for remove in [Site::delete, Site::purge] {
        let mut site = Site::new(RELEASE_0_12, v1::Versioning::On);
        site.add("x", "a");
        site.ok(rename(&site.id, "x", "x~"));
        site.put("x");
        remove(&mut site, "x~");
        assert_eq!(site.served(), "");
    }
}

#[test]
fn only_new_content_is_queued() {
    let mut site = Site::new(RELEASE_0_12, v1::Versioning::On);
    let private = site.put("private");
    site.set(v1::SetBucket { publish: Some(PROFILE.number()), ..Default::default() });
    site.ok(copy(&private.file_id, private.version, &site.id, "copy"));
    site.rename("private", "moved");
    assert!(site.queue().is_empty());

    site.put("new");
    let renamed = site.rename("new", "x");
    assert_eq!(site.queue(), [renamed]);
    site.publish("x", "a", false);
    let file = site.world.head(&site.id, "x").unwrap().file_id;
    let copied = site.ok(copy(&file, renamed, &site.id, "y")).version;
    assert_eq!(site.queue(), [copied], "its content is public");
    site.delete("y");
    site.delete("x");
    site.ok(copy(&file, renamed, &site.id, "x"));
    assert!(site.queue().is_empty(), "a restore");

    let other = site.ok(bucket("other", 3, 0)).created_id;
    let foreign = site.ok(put_inline(&other, "a", b"one"));
    let copied = site.ok(copy(&foreign.file_id, foreign.version, &site.id, "z")).version;
    assert_eq!(site.queue(), [copied], "it is new to this bucket");
}

#[test]
fn a_copy_that_a_gateway_rewrites_is_queued_only_from_another_bucket() {
    for (source, is_queued) in
        [("site/a", false), ("/%73ite%2Fa", false), ("site2/a", true), ("other/site/a", true)]
    {
        let mut site = Site::new(RELEASE_0_12, v1::Versioning::On);
        site.set(v1::SetBucket { publish: Some(PROFILE.number()), ..Default::default() });
        let put = by_s3(site.ann, &[("x-amz-copy-source", source)], put_inline(&site.id, "b", b"one"));
        assert_eq!(site.world.command(put).error, None);
        assert_eq!(site.queue().len(), usize::from(is_queued), "{source}");
    }
}

#[test]
fn a_name_ends_what_its_backup_has_taken_along() {
    let of_backups = |site: &Site, who, key| {
        let id = BucketId::from_slice(&site.id).unwrap();
        let (found, queued) =
            query::publications_of_backups(&site.world.kv, &site.world.viewer(who), id, key, 9).unwrap();
        (found.len(), queued)
    };
    for mut site in Site::both(RELEASE_0_12) {
        let bob = site.world.user("bob");
        site.add("x", "a");
        site.add("x", "b");
        site.rename("x", "x~");
        site.add("x", "c");
        site.add("y~", "d");
        assert_eq!(of_backups(&site, site.ann, "x"), (2, vec![]));
        assert_eq!(of_backups(&site, bob, "x"), (0, vec![]));
        assert_eq!(of_backups(&site, site.ann, "y"), (0, vec![]), "it never was a backup");
        site.set(v1::SetBucket { publish: Some(PROFILE.number()), ..Default::default() });
        site.put("z");
        let backup = site.rename("z", "z~");
        assert_eq!(of_backups(&site, site.ann, "z"), (0, vec![backup]));
    }
}

#[test]
fn from_level_12_on_removing_a_delete_marker_brings_no_cid_back() {
    for (level, served) in [(RELEASE_0_11, "ab"), (RELEASE_0_12, "")] {
        let mut site = Site::new(level, v1::Versioning::On);
        site.add("x", "a");
        site.add("x", "b");
        let marker = site.ok(delete(&site.id, "x")).version;
        let Kind::DeleteFile(c) = delete(&site.id, "x") else { unreachable!() };
        site.ok(Kind::DeleteFile(v1::DeleteFile { version: Some(marker), ..c }));
        assert_eq!(site.served(), served);
        site.publish("x", "b", true);
        assert!(site.serves(root("b")));
    }
}

/// Members of the last release must write the same rows.
#[test]
fn below_level_12_commands_are_applied_as_before() {
    let mut site = Site::new(RELEASE_0_11, v1::Versioning::On);
    site.put("x");
    site.publish("x", "a", true);
    site.add("x", "b");
    site.publish_folder("", &listing_of(&["a"]));
    site.put("private");
    site.set(v1::SetBucket { publish: Some(PROFILE.number()), ..Default::default() });
    site.rename("x", "y");
    let moved = site.rename("private", "moved");
    assert_eq!((site.queue(), site.served().as_str()), (vec![moved], "b"));
    for (_, row) in query::publications_page(&site.world.kv, 0, 9).unwrap() {
        assert!(!row.standalone && row.named_file_id.is_empty());
        assert_eq!((row.renewed_position, row.renamed_position), (0, 0));
    }
}

/// A bucket that publishes all it gets published `.env`.
#[test]
fn hidden_files_are_not_handed_to_a_gateway() {
    for level in [RELEASE_0_12, RELEASE_0_13] {
        let mut site = Site::new(level, v1::Versioning::Off);
        site.set(v1::SetBucket { publish: Some(PROFILE.number()), ..Default::default() });
        let hidden = site.put(".env").version;
        for key in ["a/.git/config", "a/b.txt"] {
            site.put(key);
        }
        let waiting = query::waiting_to_publish(&site.world.kv, 0).unwrap().versions;
        assert_eq!(waiting.iter().map(|(_, file)| file.key.as_str()).collect::<Vec<_>>(), ["a/b.txt"]);
        assert_eq!(query::is_to_publish(&site.world.kv, hidden).unwrap(), level == RELEASE_0_12);
    }
}
