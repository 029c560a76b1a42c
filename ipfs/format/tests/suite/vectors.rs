//! Files and folders whose CIDs Kubo and Helia have computed: ours must be the same. `cid-vectors.json` says at its head how
//! the content is made.

use std::collections::BTreeMap;

use ipfs_format::{Cid, Entry, FileDigester, FileDigests, Folder, Layout, Profile, folder, sha256, symlink};
use serde_json::Value;

fn vectors() -> Value {
    serde_json::from_str(include_str!("../cid-vectors.json")).expect("the vectors are JSON")
}

fn text(value: &Value) -> &str {
    value.as_str().expect("it is text")
}

fn number(value: &Value) -> u64 {
    value.as_u64().expect("it is a number")
}

/// Gives the content of a file to `take`, in pieces of up to 1 MiB.
fn each_piece(content: &Value, mut take: impl FnMut(&[u8])) {
    let mut left = number(&content["size"]) as usize;
    let mut index = 0u64;
    let mut piece = Vec::new();
    while left > 0 {
        let length = left.min(1 << 20);
        piece.clear();
        match text(&content["kind"]) {
            "text" => piece.extend_from_slice(text(&content["seed"]).as_bytes()),
            "zeros" => piece.resize(length, 0),
            "stream" => {
                let mut input = text(&content["seed"]).as_bytes().to_vec();
                let seed_bytes = input.len();
                while piece.len() < length {
                    input.truncate(seed_bytes);
                    input.extend(index.to_be_bytes());
                    piece.extend(sha256(&input));
                    index += 1;
                }
                piece.truncate(length);
            }
            kind => panic!("{kind} is not known"),
        }
        take(&piece);
        left -= length;
    }
}

/// The digests of a file in each profile.
fn digests(content: &Value) -> [FileDigests; 3] {
    if content["kind"] == "zeros" && number(&content["size"]) > 1 << 27 {
        return Profile::ALL.map(|profile| digests_of_zeros(Layout::new(profile, number(&content["size"]))));
    }
    let mut digesters = Profile::ALL.map(FileDigester::new);
    each_piece(content, |piece| digesters.iter_mut().for_each(|digester| digester.push(piece)));
    digesters.map(FileDigester::finish)
}

/// For files of zeros that would take long to hash: all their full leaves are the same. The blocks above are made from
/// digests alone, as a gateway makes them.
fn digests_of_zeros(layout: Layout) -> FileDigests {
    let zeros = vec![0; layout.profile().leaf_bytes() as usize];
    let full = layout.leaf_digest(0, [&zeros]);
    let mut data = Vec::new();
    for index in 0..layout.blocks() {
        let place = layout.place(index).expect("it is one of its blocks");
        let digest = if place.level > 0 {
            let children = layout.children(place);
            let (digests, _) = data.as_chunks::<32>();
            sha256(&layout.node(place, &digests[children.start as usize..children.end as usize]))
        } else if place.number + 1 < layout.leaves() {
            full
        } else {
            let content = layout.content(place);
            layout.leaf_digest(place.number, [&zeros[..(content.end - content.start) as usize]])
        };
        data.extend(digest);
    }
    FileDigests { layout, data }
}

#[test]
fn files_have_the_cids_that_kubo_and_helia_compute() {
    let vectors = vectors();
    let files = vectors["files"].as_array().expect("there are files");
    assert!(files.len() >= 15);
    for file in files {
        for found in digests(&file["content"]) {
            let profile = found.layout.profile().name();
            let expected = &file["cids"][profile];
            let name = format!("{} in {profile}", file["id"]);
            assert_eq!(found.cid().to_string(), text(&expected["cid"]), "{name}");
            assert_eq!(found.layout.dag_size(), number(&expected["dag_size"]), "{name}");
            assert_eq!(found.layout.blocks(), number(&expected["blocks"]), "{name}");
            assert_eq!(u64::from(found.layout.root().level), number(&expected["depth"]), "{name}");
        }
    }
}

enum Thing {
    File(Vec<u8>),
    Link(String),
    Folder(BTreeMap<String, Thing>),
}

/// Puts a thing where its path says, and makes the folders above it.
fn put(root: &mut BTreeMap<String, Thing>, path: &str, thing: Thing) {
    let Some((first, rest)) = path.split_once('/') else {
        root.insert(path.to_owned(), thing);
        return;
    };
    match root.entry(first.to_owned()).or_insert_with(|| Thing::Folder(BTreeMap::new())) {
        Thing::Folder(below) => put(below, rest, thing),
        _ => panic!("{first} is not a folder"),
    }
}

fn entry(profile: Profile, name: &str, thing: &Thing) -> Entry {
    let (cid, dag_size) = match thing {
        Thing::File(content) => {
            let mut digester = FileDigester::new(profile);
            digester.push(content);
            let found = digester.finish();
            (found.cid(), found.layout.dag_size())
        }
        Thing::Link(target) => {
            let (cid, block) = symlink(profile, target);
            (cid, block.len() as u64)
        }
        Thing::Folder(below) => {
            let written = write(profile, below);
            (written.cid, written.dag_size)
        }
    };
    Entry { name: name.to_owned(), cid, dag_size }
}

fn write(profile: Profile, root: &BTreeMap<String, Thing>) -> Folder {
    // They come in any order, so this is the reverse of the right one.
    let entries = root.iter().rev().map(|(name, thing)| entry(profile, name, thing)).collect();
    folder(profile, entries).expect("the names are good")
}

/// The content of a folder, as `generator` in the vectors says.
fn tree(entries: &Value) -> BTreeMap<String, Thing> {
    let mut root = BTreeMap::new();
    if let Some(list) = entries.as_array() {
        for entry in list {
            let thing = match text(&entry["kind"]) {
                "dir" => Thing::Folder(BTreeMap::new()),
                "symlink" => Thing::Link(text(&entry["link"]).to_owned()),
                _ => {
                    let mut content = Vec::new();
                    each_piece(entry, |piece| content.extend_from_slice(piece));
                    Thing::File(content)
                }
            };
            put(&mut root, text(&entry["path"]), thing);
        }
        return root;
    }
    let count = number(&entries["n"]) as usize;
    for i in 0..count {
        let (name, content) = match text(&entries["rule"]) {
            "numbered" => (format!("file-{i:06}.txt"), format!("{}/{i}", text(&entries["tag"]))),
            "padded" => {
                let extra = if i + 1 == count { number(&entries["last_extra"]) } else { 0 };
                let length = (number(&entries["len"]) + extra) as usize;
                let name = format!("{:x<length$}", format!("f{i:05}"));
                (name.clone(), name)
            }
            rule => panic!("{rule} is not known"),
        };
        root.insert(name, Thing::File(content.into_bytes()));
    }
    root
}

#[test]
fn folders_have_the_cids_that_kubo_and_helia_compute() {
    let vectors = vectors();
    let folders = vectors["directories"].as_array().expect("there are folders");
    assert!(folders.len() >= 5);
    for vector in folders {
        let root = tree(&vector["entries"]);
        for profile in Profile::ALL {
            let expected = &vector["cids"][profile.name()];
            let name = format!("{} in {}", vector["id"], profile.name());
            let found = write(profile, &root);
            assert_eq!(found.cid.to_string(), text(&expected["cid"]), "{name}");
            assert_eq!(found.dag_size, number(&expected["dag_size"]), "{name}");
            assert_eq!(found.blocks.len() > 1, expected["hamt"] == true, "{name}");
        }
    }
}

/// What it is, its content, and in each profile its CID and the bytes of all its blocks.
type Case = (&'static str, BTreeMap<String, Thing>, [(&'static str, u64); 3]);

/// Folders that the vectors leave out: symbolic links, names in all scripts, and those that are just large enough for
/// shards. These CIDs are of ipfs-unixfs-importer 17.1.1, which Helia uses. (It loses files of a folder that gets shards
/// while subfolders come in, so these came first.)
#[test]
fn other_folders_have_the_cids_that_helia_computes() {
    let file = |content: String| Thing::File(content.into_bytes());
    let padded = |count: usize, length: usize| {
        let name =
            move |i: usize| format!("{:x<1$}", format!("f{i:05}"), length + usize::from(i + 1 == count));
        (0..count).map(move |i| (name(i), name(i)))
    };
    let mut mixed = BTreeMap::new();
    put(&mut mixed, "link", Thing::Link("../a/ü".to_owned()));
    put(&mut mixed, "empty", file(String::new()));
    put(&mut mixed, "Z", file("z".to_owned()));
    put(&mut mixed, "a b%20#?", file("x".to_owned()));
    put(&mut mixed, "ä/ö/🦀", file("crab".to_owned()));
    put(&mut mixed, "none", Thing::Folder(BTreeMap::new()));
    let scripts = (0..6000).map(|i| (format!("名前-{i}-🦀-{}", "é".repeat(i % 7)), file(i.to_string())));
    let mut nested = BTreeMap::new();
    for i in 0..9000 {
        let below = if i % 3 == 0 { format!("sub{}/", i % 30) } else { String::new() };
        put(&mut nested, &format!("big/{below}number {i}"), file(i.to_string()));
    }
    let one_slot = [
        "xhdaogadkcgoauzcRZHy[nw!X)c36,%d",
        "xhdaogadkcgoauzc60QElVjWJU+FjT>b",
        "xhdaogadkcgoauzc10E#*Gi^i9{GOkAl",
    ];
    let one_slot = one_slot.map(|name| (name.to_owned(), name.to_owned()));
    let cases: [Case; 7] = [
        (
            "a link",
            BTreeMap::from([("link".to_owned(), Thing::Link("b".to_owned()))]),
            [
                ("QmSVE4qUppedx7obmcPxR7BshrqGLAL2JSh7ifqY3ubCY4", 57),
                ("bafybeihpx42m5xa7thazhl75jvzg26yld4btnjt2eoj3pvtfcqj5tzhtmi", 59),
                ("bafybeihpx42m5xa7thazhl75jvzg26yld4btnjt2eoj3pvtfcqj5tzhtmi", 59),
            ],
        ),
        (
            "a mixture",
            mixed,
            [
                ("QmSBrgKPm4UBW8buXTzrdz8JvYMNs2RLa1p1Jp7CvpKoos", 431),
                ("bafybeibfytzcmb5jmn455bz4qmbx3fysbfup6fxpfhf2ac7xfo2ocqaf4u", 417),
                ("bafybeibfytzcmb5jmn455bz4qmbx3fysbfup6fxpfhf2ac7xfo2ocqaf4u", 417),
            ],
        ),
        (
            "names in many scripts",
            scripts.collect(),
            [
                ("Qmc4W5ARBGQDyAn9BotMU24wRfesWJx3kHVuyUcNvSQsqE", 515_083),
                ("bafybeiaykkrlj5nlep3spvet5hqcmcdbzsbljzlogc4gwqc6chl7mzd6ri", 480_137),
                ("bafybeiaykkrlj5nlep3spvet5hqcmcdbzsbljzlogc4gwqc6chl7mzd6ri", 480_137),
            ],
        ),
        (
            "folders in a large one",
            nested,
            [
                ("QmTtuWsZJqDP6KjNrJcE7TuYYh3pxdnkrotqsVUupjeBJi", 638_380),
                ("bafybeibknz7zcg5x6vmmck6khsdefeaimpxluajyc2rjxuvwz5pena6s4q", 585_442),
                ("bafybeibknz7zcg5x6vmmck6khsdefeaimpxluajyc2rjxuvwz5pena6s4q", 585_442),
            ],
        ),
        (
            "one byte more than 256 KiB of names and CIDs",
            padded(4096, 30).map(|(n, c)| (n, file(c))).collect(),
            [
                ("QmNNL1ycPsowUTSvCBpZAdXxRhXKsMWFKY3iUaZ1kzoVGM", 490_833),
                ("bafybeibnlfbwp7ujbm2udouqe2el6jfgazj42adxxiblemm72lgrpj54ju", 467_023),
                ("bafybeibnlfbwp7ujbm2udouqe2el6jfgazj42adxxiblemm72lgrpj54ju", 467_023),
            ],
        ),
        (
            "one byte more than a block of 256 KiB",
            padded(3855, 24).map(|(n, c)| (n, file(c))).collect(),
            [
                ("QmNmK6ey2ZpjnKY6q6nfi2kzWUhN67JoZdbr7GaX3ooL9r", 377_796),
                ("bafybeid3q4d67ct2peuawhcoguoa75fzear4rkbheylijgmq5gefbg7anq", 393_657),
                ("bafybeianoq4sh33f36gwxnxhcm5jp4zw5puhmfsg7fjnitj2qjwjndgpba", 354_666),
            ],
        ),
        (
            "names that only the last byte of their hash tells apart, so shards are as deep as they can be",
            padded(960, 250).chain(one_slot).map(|(n, c)| (n, file(c))).collect(),
            [
                ("QmX7wM413JMwoKjXhDe9BXVnn1cVoUrTBjNW1u4ATHj6Qk", 556_386),
                ("bafybeif3tpde3lj7owkbbmgpru2ptcoljiftxf76i4njdv5e24td3pvowm", 548_228),
                ("bafybeif3tpde3lj7owkbbmgpru2ptcoljiftxf76i4njdv5e24td3pvowm", 548_228),
            ],
        ),
    ];
    for (name, root, expected) in cases {
        for (profile, (cid, dag_size)) in Profile::ALL.into_iter().zip(expected) {
            let found = write(profile, &root);
            let cid: Cid = ipfs_format::parse_cid(cid).expect("it is a CID");
            assert_eq!((found.cid, found.dag_size), (cid, dag_size), "{name} in {}", profile.name());
        }
    }
}
