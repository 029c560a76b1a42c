//! Reads blocks that others have written, and our own, as somebody does who has nothing but a CID and a way to get blocks.

use std::collections::BTreeMap;

use bytes::Bytes;
use ipfs_format::*;
use proptest::prelude::*;
use serde_json::Value;

/// Blocks by their digest, so that it does not matter with which CID somebody links to them.
#[derive(Default)]
struct Blocks(BTreeMap<Digest, Bytes>);

impl Blocks {
    fn add(&mut self, block: impl Into<Bytes>) {
        let block = block.into();
        self.0.insert(sha256(&block), block);
    }

    fn node(&self, cid: &Cid) -> Node {
        let digest = digest_of(cid).expect("it is a SHA-256");
        let block = self.0.get(&digest).unwrap_or_else(|| panic!("{cid} is missing")).clone();
        assert!(check(cid, &block));
        decode(cid, block).unwrap_or_else(|error| panic!("{cid}: {error}"))
    }

    /// The content of a file, from the block on.
    fn content(&self, cid: &Cid) -> Vec<u8> {
        match self.node(cid) {
            Node::Raw(bytes) => bytes.to_vec(),
            Node::File { data, parts, size } => {
                let mut content = data.to_vec();
                for part in parts {
                    let below = self.content(&part.cid);
                    assert_eq!(below.len() as u64, part.size);
                    content.extend(below);
                }
                assert_eq!(content.len() as u64, size);
                content
            }
            other => panic!("{cid} is not a file: {other:?}"),
        }
    }

    /// The names of a folder, sorted.
    fn names(&self, cid: &Cid) -> Vec<String> {
        let mut names = Vec::new();
        match self.node(cid) {
            Node::Folder(entries) => names.extend(entries.into_iter().map(|entry| entry.name)),
            Node::Shard(shard) => {
                for child in shard.children() {
                    match child {
                        Child::Entry(entry) => names.push(entry.name.clone()),
                        Child::Shard(cid) => names.extend(self.names(cid)),
                    }
                }
            }
            other => panic!("{cid} is not a folder: {other:?}"),
        }
        names.sort();
        names
    }

    /// Looks a name up, and reads no more blocks than needed.
    fn find(&self, folder: &Cid, name: &str) -> Option<Entry> {
        let mut at = *folder;
        for depth in 0.. {
            match self.node(&at) {
                Node::Folder(entries) => return entries.into_iter().find(|entry| entry.name == name),
                Node::Shard(shard) => match shard.step(name, depth) {
                    Step::Entry(entry) => return Some(entry),
                    Step::Shard(next) => at = next,
                    Step::Missing => return None,
                },
                other => panic!("{at} is not a folder: {other:?}"),
            }
        }
        None
    }
}

/// The root and the blocks of a DAG in `foreign.json`. ipfs-unixfs-importer 17.1.1 wrote them.
fn foreign(dag: &Value) -> (Cid, Blocks) {
    let mut blocks = Blocks::default();
    for hex in dag["blocks"].as_array().unwrap() {
        let hex = hex.as_str().unwrap();
        let bytes = (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap());
        blocks.add(bytes.collect::<Vec<_>>());
    }
    (parse_cid(dag["root"].as_str().unwrap()).unwrap(), blocks)
}

#[test]
fn files_of_others_can_be_read_in_every_shape() {
    let foreign_dags: Value = serde_json::from_str(include_str!("../foreign.json")).unwrap();
    let text = foreign_dags["text"].as_str().unwrap();
    let files = foreign_dags["files"].as_object().unwrap();
    assert!(files.len() >= 5);
    for (shape, dag) in files {
        let (root, blocks) = foreign(dag);
        assert_eq!(String::from_utf8(blocks.content(&root)).unwrap(), text, "{shape}");
    }
}

#[test]
fn folders_of_others_can_have_any_number_of_slots() {
    let foreign_dags: Value = serde_json::from_str(include_str!("../foreign.json")).unwrap();
    let mut names: Vec<_> =
        foreign_dags["names"].as_array().unwrap().iter().map(|n| n.as_str().unwrap()).collect();
    names.sort_unstable();
    for (slots, dag) in foreign_dags["folders"].as_object().unwrap() {
        let (root, blocks) = foreign(dag);
        assert_eq!(blocks.names(&root), names, "{slots}");
        for name in &names {
            let entry = blocks.find(&root, name).unwrap_or_else(|| panic!("{name} is missing in {slots}"));
            assert_eq!(blocks.content(&entry.cid), name.as_bytes());
        }
        assert_eq!(blocks.find(&root, "é99"), None);
    }
}

/// Writes a folder of files that hold their own names.
fn folder_of(profile: Profile, names: &[String]) -> (Folder, Blocks) {
    let mut blocks = Blocks::default();
    let entries = names.iter().map(|name| {
        let mut digester = FileDigester::new(profile);
        digester.push(name.as_bytes());
        let found = digester.finish();
        let (before, after) = found.layout.leaf_frame(0);
        blocks.add([&before[..], name.as_bytes(), &after].concat());
        Entry { name: name.clone(), cid: found.cid(), dag_size: found.layout.dag_size() }
    });
    let folder = folder(profile, entries.collect()).unwrap();
    for (digest, block) in &folder.blocks {
        blocks.add(block.clone());
        assert!(blocks.0.contains_key(digest));
    }
    (folder, blocks)
}

#[test]
fn every_name_is_found_in_a_large_folder_and_no_other() {
    let names: Vec<_> = (0..10_000).map(|id| format!("{id}.json")).collect();
    for profile in Profile::ALL {
        let (folder, blocks) = folder_of(profile, &names);
        assert!(folder.blocks.len() > 256, "it is written in shards");
        assert_eq!(folder.blocks.last().map(|(digest, _)| profile.folder_cid(digest)), Some(folder.cid));
        for name in names.iter().step_by(97) {
            let entry = blocks.find(&folder.cid, name).expect("it is there");
            assert_eq!(blocks.content(&entry.cid), name.as_bytes());
        }
        assert_eq!(blocks.find(&folder.cid, "10000.json"), None);
        assert_eq!(blocks.names(&folder.cid).len(), names.len());
    }
}

proptest! {
    #[test]
    fn folders_with_any_names_come_back(names in prop::collection::btree_set("[^/\\x00]{1,40}", 0..40)) {
        let names: Vec<_> = names.into_iter().filter(|name| name != "." && name != "..").collect();
        for profile in Profile::ALL {
            let (folder, blocks) = folder_of(profile, &names);
            prop_assert_eq!(blocks.names(&folder.cid), names.clone());
        }
    }

    /// Whatever somebody sends leads to an answer or an error.
    #[test]
    fn no_block_makes_a_reader_panic(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        let cid = Profile::default().folder_cid(&sha256(&bytes));
        let _ = links(&cid, &bytes.clone().into());
        let _ = decode(&cid, bytes.into());
    }

    /// Random bytes rarely get far. Blocks that are almost right do.
    #[test]
    fn no_damage_makes_a_reader_panic(
        which in any::<prop::sample::Index>(),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
        cut in any::<prop::sample::Index>(),
    ) {
        let foreign_dags: Value = serde_json::from_str(include_str!("../foreign.json")).unwrap();
        let dags = ["files", "folders"].into_iter().flat_map(|kind| foreign_dags[kind].as_object().unwrap().values());
        let blocks: Vec<_> = dags.flat_map(|dag| foreign(dag).1.0).collect();
        let (digest, block) = &blocks[which.index(blocks.len())];
        let cid = Profile::default().folder_cid(digest);
        let mut damaged = block.to_vec();
        for (at, byte) in changes {
            let at = at.index(damaged.len());
            damaged[at] = byte;
        }
        prop_assert!(damaged[..] == block[..] || !check(&cid, &damaged));
        for block in [damaged.clone(), damaged[..cut.index(damaged.len())].to_vec()] {
            if let Ok(Node::Shard(shard)) = decode(&cid, block.into()) {
                shard.step("é1", 0);
                shard.step("é1", u32::MAX);
            }
        }
    }
}

/// A protobuf field with bytes.
fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
    [&[(number << 3) | 2, u8::try_from(bytes.len()).unwrap()][..], bytes].concat()
}

fn decode_pb(block: Vec<u8>) -> Result<Node, FormatError> {
    decode(&Profile::UnixfsV0_2015.folder_cid(&[0; 32]), block.into())
}

#[test]
fn blocks_of_old_and_odd_encoders_are_understood() {
    let leaf = Profile::UnixfsV1_2025.file_cid(&[7; 32], 5);
    let link = |more: &[u8]| field(2, &[field(1, &leaf.to_bytes()), more.to_vec()].concat());
    let file = |data: &[u8], parts: &[u64], size| Node::File {
        data: Bytes::copy_from_slice(data),
        parts: parts.iter().map(|size| FilePart { cid: leaf, size: *size }).collect(),
        size,
    };
    let (size_5, size_6) = ([3 << 3, 5], [3 << 3, 6]);

    // Data before links, a link with neither name nor size, and no size of the whole file.
    let block = [field(1, &[8, 2, 32, 5]), link(&[])].concat();
    assert_eq!(decode_pb(block), Ok(file(b"", &[5], 5)));
    // Content in a block that links to more of it.
    let block =
        [link(&size_5), field(1, &[&[8, 2][..], &field(2, b"abc"), &[24, 8, 32, 5]].concat())].concat();
    assert_eq!(decode_pb(block), Ok(file(b"abc", &[5], 8)));
    // Sizes of all parts in one field, and a field from the future.
    let message = [&[8, 2][..], &field(4, &[5, 6]), &field(12, b"new")].concat();
    let block = [link(&size_5), link(&size_6), field(1, &message)].concat();
    assert_eq!(decode_pb(block), Ok(file(b"", &[5, 6], 11)));
    // No sizes at all: those of raw leaves stand in the links.
    let block = [link(&size_5), link(&size_6), field(1, &[8, 2])].concat();
    assert_eq!(decode_pb(block), Ok(file(b"", &[5, 6], 11)));
    // The kind is left out, which means bytes.
    assert_eq!(decode_pb(field(1, &field(2, b"abc"))), Ok(file(b"abc", &[], 3)));
    // Blocks that are no part of a file or folder.
    assert_eq!(decode_pb(link(&[])), Ok(Node::Other));
    assert_eq!(decode_pb(field(1, &[8, 3])), Ok(Node::Other));
    assert_eq!(decode(&Cid::new_v1(0x71, *leaf.hash()), Bytes::new()), Ok(Node::Other));
    assert_eq!(links(&Cid::new_v1(0x71, *leaf.hash()), &Bytes::new()), Err(FormatError::UnknownCodec(0x71)));

    let (cid, block) = symlink(Profile::UnixfsV0_2015, "../a");
    assert_eq!(decode(&cid, block.into()), Ok(Node::Symlink("../a".to_owned())));
}

#[test]
fn blocks_that_would_mislead_are_refused() {
    let leaf = Profile::UnixfsV0_2015.file_cid(&[7; 32], 5);
    let link = |name: &[u8]| field(2, &[field(1, &leaf.to_bytes()), field(2, name)].concat());
    let is_damaged = |block: Vec<u8>| matches!(decode_pb(block), Err(FormatError::Damaged(_)));
    for name in [&b".."[..], b".", b"", b"a/b", b"/etc", b"..\0a"] {
        assert!(is_damaged([link(name), field(1, &[8, 1])].concat()), "{name:?}");
    }
    // UnixFS: a shard with 256 slots. Its names say no slot, or are not in the order of their slots.
    let shard = |names: &[&str]| {
        let links: Vec<_> = names.iter().flat_map(|name| link(name.as_bytes())).collect();
        [links, field(1, &[8, 5, 0x28, 0x22, 0x30, 0x80, 2])].concat()
    };
    for names in [&["x"][..], &["+1a"], &["01a", "01b"], &["02", "01"]] {
        assert!(is_damaged(shard(names)), "{names:?}");
    }
    assert!(decode_pb(shard(&["01a", "02", "FFb"])).is_ok());
    // Not UTF-8, but harmless.
    assert!(decode_pb([link(b"\xfcber"), field(1, &[8, 1])].concat()).is_ok());
    // A file whose parts have no sizes, or sizes that no file has.
    assert!(is_damaged([link(b""), field(1, &[8, 2])].concat()));
    let largest = [&[32][..], &[0xff; 9], &[1]].concat();
    assert!(is_damaged(
        [link(b""), link(b""), field(1, &[&[8, 2][..], &largest, &largest].concat())].concat()
    ));
    // Data twice, and a link with two CIDs.
    assert!(is_damaged([field(1, &[8, 2]), field(1, &[8, 1])].concat()));
    assert!(is_damaged(field(2, &field(1, &leaf.to_bytes()).repeat(2))));
    // A link to nowhere, and one with more than a CID.
    assert!(is_damaged(field(2, &field(2, b"a"))));
    assert_eq!(
        decode_pb(field(2, &field(1, &[&leaf.to_bytes()[..], &[0]].concat()))),
        Err(FormatError::NotACid)
    );
    assert_eq!(decode_pb(vec![0; MAX_BLOCK_BYTES + 1]), Err(FormatError::BlockTooLarge));
    // A block of links only, so many that they would take a hundred times its bytes.
    let small = field(2, &field(1, &[1, 0x55, 0, 0]));
    assert!(is_damaged(small.repeat(MAX_LINKS + 1)));
    assert!(decode_pb(small.repeat(MAX_LINKS)).is_ok());
}

#[test]
fn folders_that_nobody_could_read_are_not_written() {
    let profile = Profile::default();
    let entry =
        |name: &&str| Entry { name: (*name).to_owned(), cid: profile.folder_cid(&[7; 32]), dag_size: 1 };
    let write =
        |names: &[&str]| folder(profile, names.iter().map(entry).collect()).map(|folder| folder.blocks.len());
    for name in ["", ".", "..", "a/b", "a\0b", &"x".repeat(MAX_NAME_BYTES + 1)] {
        assert_eq!(write(&[name]), Err(FormatError::BadName));
    }
    assert_eq!(write(&["a", "b", "a"]), Err(FormatError::SameName));
    assert!(write(&["a", "A", "..."]).is_ok());

    // Anybody who knows the hash function can make such names. They only matter where shards are needed.
    let same_hash = ["two names with the same hash....", "name 00002164703]nMd_GPu0#A`P\x14U8"];
    assert!(write(&same_hash).is_ok());
    let mut names: Vec<_> = (0..8000).map(|number| number.to_string()).collect();
    names.extend(same_hash.map(str::to_owned));
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    assert_eq!(write(&names), Err(FormatError::SameHash));
}
