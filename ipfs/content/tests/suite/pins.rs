//! Keeping content under the CID that it has already, on the fake cluster of the SDK.

use bytes::Bytes;
use dfs_client::{Client, Config, Memory, Progress, PutOptions};
use fake_cluster::{CLUSTER, Cluster};
use ipfs_content::pins::{Keeper, Pin, Pins, State};
use ipfs_content::{
    Blocks, ErrorCode, FolderTree, Published, Result, publish_file, publish_folder, send_folder,
};
use ipfs_format::{Cid, Digest, Profile, sha256};
use transport::Role;

const MIB: usize = 1 << 20;

/// Keeps what the same cluster publishes. Where blocks come from makes no difference.
fn keeper(cluster: &Cluster) -> Keeper<Published> {
    let config = Config::new(CLUSTER, cluster.metadata.clone(), Vec::new(), String::new());
    let gateway = Client::for_gateway(config, cluster.tls(Role::Gateway, "g1")).unwrap();
    Keeper {
        client: cluster.client.clone(),
        blocks: Published::new(gateway),
        memory: Memory::new(8 * MIB as u64),
        progress: Progress::new(),
    }
}

async fn put(cluster: &Cluster, path: &str, content: &[u8]) {
    cluster.client.put(path, content.to_vec(), PutOptions::default()).await.unwrap();
}

fn cid(profile: Profile, root: &[u8], size: u64) -> Cid {
    profile.file_cid(&root.try_into().unwrap(), size)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_keeps_its_cid_in_every_profile() {
    let cluster = Cluster::start(3).await;
    let keeper = keeper(&cluster);
    for length in [0, 5, 17 * 1024, 9 * MIB + 3] {
        let content: Vec<u8> = (0..length).map(|at| (at ^ (at >> 9)) as u8).collect();
        let path = format!("/bucket/{length}");
        put(&cluster, &path, &content).await;
        for profile in Profile::ALL {
            let published =
                publish_file(&cluster.client, path.as_str().into(), profile, |_| {}).await.unwrap();
            let cid = cid(profile, &published.root, published.size);
            let copy = format!("/bucket/kept/{length}/{}", profile.name());
            let kept = keeper.keep(&cid, &copy).await.unwrap();
            assert_eq!((kept.root, kept.size), (published.root, length as u64), "{copy}");
            assert!(cluster.client.read(&copy).await.unwrap() == content, "{copy}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_keeps_its_cid_with_links_and_empty_folders() {
    let cluster = Cluster::start(3).await;
    let profile = Profile::default();
    for (name, content) in [("1.json", "{}"), ("d/2.json", "{ \"a\": 1 }\n")] {
        put(&cluster, &format!("/bucket/site/{name}"), content.as_bytes()).await;
    }
    publish_folder(&cluster.client, "/bucket/site", profile, |_, _| {}).await.unwrap();
    let file = |path: &str| {
        let world = cluster.world.lock();
        let found = world.metadata.published.iter().find(|found| found.info.path == path).unwrap();
        let info = found.info.clone();
        (cid(profile, &info.root, info.size), info.size, info.dag_size)
    };
    let mut tree = FolderTree::new(profile);
    let (one, two) = (file("/bucket/site/1.json"), file("/bucket/site/d/2.json"));
    tree.add("1.json", one.0, one.1, one.2).unwrap();
    tree.add("d/2.json", two.0, two.1, two.2).unwrap();
    tree.go_to(Some("empty")).unwrap();
    tree.add_symlink("link", "d/2.json").unwrap();
    let folder = tree.finish().unwrap();
    let (root, dag_size) = (folder.root, folder.dag_size);
    send_folder(&cluster.client, "/bucket/other/", profile, folder).await.unwrap();

    let kept = keeper(&cluster).keep(&profile.folder_cid(&root), "/bucket/kept").await.unwrap();
    assert_eq!((&kept.root[..], kept.size, kept.dag_size), (&root[..], one.1 + two.1, dag_size));
    assert_eq!(cluster.client.read("/bucket/kept/d/2.json").await.unwrap(), "{ \"a\": 1 }\n");
}

/// Has all but one block, and says so when this file is published.
#[derive(Clone)]
struct Gap {
    blocks: Published,
    missing: Cid,
    world: fake_cluster::Shared,
    after: &'static str,
}

impl Blocks for Gap {
    async fn block(&self, cid: &Cid) -> Result<Option<Bytes>> {
        if *cid != self.missing {
            return Blocks::block(&self.blocks, cid).await;
        }
        let is_there = |world: &fake_cluster::World| {
            world.metadata.published.iter().any(|published| published.info.path == self.after)
        };
        self.world.until(is_there).await;
        Ok(None)
    }
}

/// If nobody gave a block, everything that was fetched before was deleted. So a large folder whose only owner went away for a
/// moment began from the start each time.
#[tokio::test(flavor = "multi_thread")]
async fn what_is_stored_stays_while_a_block_is_missing() {
    let cluster = Cluster::start(3).await;
    let profile = Profile::default();
    for name in ["1.json", "2.json"] {
        put(&cluster, &format!("/bucket/site/{name}"), name.as_bytes()).await;
    }
    let folder = publish_folder(&cluster.client, "/bucket/site", profile, |_, _| {}).await.unwrap();
    let folder = profile.folder_cid(&folder.root[..].try_into().unwrap());
    let second = publish_file(&cluster.client, "/bucket/site/2.json".into(), profile, |_| {}).await.unwrap();
    let all = keeper(&cluster);
    let blocks = Gap {
        blocks: all.blocks.clone(),
        missing: cid(profile, &second.root, second.size),
        world: cluster.world.clone(),
        after: "/bucket/kept/1.json",
    };
    let (client, memory) = (all.client.clone(), all.memory.clone());
    let part = Keeper { client, blocks, memory, progress: Progress::new() };
    assert_eq!(part.keep(&folder, "/bucket/kept").await.unwrap_err().code, ErrorCode::NotFound);
    let version = || cluster.world.lock().metadata.version_of("/bucket/kept/1.json");
    let stored = version();
    assert!(stored.is_some());
    all.keep(&folder, "/bucket/kept").await.unwrap();
    assert_eq!(version(), stored, "it was fetched again");
}

/// Somebody who had unpublished pinned content could not pin it again if nobody else had it, although all of it was here.
#[tokio::test(flavor = "multi_thread")]
async fn what_is_stored_is_published_again_and_not_fetched() {
    let cluster = Cluster::start(3).await;
    let profile = Profile::V1Raw256K174;
    for name in ["file", "site/1.json", "site/d/2.json"] {
        put(&cluster, &format!("/bucket/{name}"), name.as_bytes()).await;
    }
    let file = publish_file(&cluster.client, "/bucket/file".into(), profile, |_| {}).await.unwrap();
    let site = publish_folder(&cluster.client, "/bucket/site", profile, |_, _| {}).await.unwrap();
    let site = profile.folder_cid(&site.root[..].try_into().unwrap());
    let pins = [(cid(profile, &file.root, file.size), "/bucket/kept/file"), (site, "/bucket/kept/site")];
    let keeper = keeper(&cluster);
    for (cid, path) in &pins {
        keeper.keep(cid, path).await.unwrap();
    }
    let versions = || {
        let world = cluster.world.lock();
        let paths = world.metadata.files.keys();
        paths.map(|path| (path.clone(), world.metadata.version_of(path))).collect::<Vec<_>>()
    };
    let stored = versions();
    for published in &mut cluster.world.lock().metadata.published {
        published.ended = true;
    }
    for (cid, path) in &pins {
        let root = keeper.keep(cid, path).await.unwrap().root;
        assert_eq!(profile.folder_cid(&root[..].try_into().unwrap()).hash(), cid.hash());
    }
    assert_eq!(versions(), stored, "it was stored again");
}

/// All files in the place of a pin were published before anybody looked whether they belong to it. A private file could be had
/// for a moment, and for good if the pinned folder was still published.
#[tokio::test(flavor = "multi_thread")]
async fn private_files_in_the_place_of_a_pin_are_never_published() {
    let cluster = Cluster::start(3).await;
    let profile = Profile::default();
    put(&cluster, "/bucket/site/page", b"public").await;
    let site = publish_folder(&cluster.client, "/bucket/site", profile, |_, _| {}).await.unwrap();
    let site = profile.folder_cid(&site.root[..].try_into().unwrap());
    put(&cluster, "/bucket/kept/private", b"secret").await;
    // The second time only the block of the folder is published, so the page must come from what is stored.
    for _ in 0..2 {
        keeper(&cluster).keep(&site, "/bucket/kept").await.unwrap();
        let mut world = cluster.world.lock();
        let published = &mut world.metadata.published;
        // Those that have ended are in this list too.
        assert!(published.iter().all(|found| found.info.path != "/bucket/kept/private"));
        assert!(published.iter().any(|found| found.info.path == "/bucket/kept/page" && !found.ended));
        for file in published.iter_mut().filter(|found| !found.info.folder) {
            file.ended = true;
        }
    }
}

/// Somebody had changed a file of a pinned folder. Pinning the folder again put the old content over it without a word.
#[tokio::test(flavor = "multi_thread")]
async fn a_file_with_other_content_is_not_replaced() {
    let cluster = Cluster::start(3).await;
    let profile = Profile::default();
    put(&cluster, "/bucket/site/page", b"old").await;
    let site = publish_folder(&cluster.client, "/bucket/site", profile, |_, _| {}).await.unwrap();
    let site = profile.folder_cid(&site.root[..].try_into().unwrap());
    let keeper = keeper(&cluster);
    for (folder, own) in [("/bucket/one", "new"), ("/bucket/two", "longer")] {
        let page = format!("{folder}/page");
        put(&cluster, &page, own.as_bytes()).await;
        assert_eq!(keeper.keep(&site, folder).await.unwrap_err().code, ErrorCode::AlreadyExists);
        assert_eq!(cluster.client.read(&page).await.unwrap(), own);
    }
}

/// `pin rm` failed if somebody worked on the pin in the same moment. What that one stored afterwards stayed for ever, and was
/// given out.
#[tokio::test(flavor = "multi_thread")]
async fn a_pin_on_which_somebody_works_can_be_removed() {
    let cluster = Cluster::start(3).await;
    let pins = Pins::open(&cluster.client).await.unwrap();
    let pin = Pin { cid: Profile::default().folder_cid(&[7; 32]).to_string(), ..Pin::default() };
    let mut record = pins.add(pin, State::Pinning, 1_766_566_800_000, None).await.unwrap();
    let earlier = record.clone();
    record.details = "1 file is stored".to_owned();
    pins.save(&mut record).await.unwrap();
    pins.remove(earlier).await.unwrap();
    assert!(pins.all().await.unwrap().is_empty());

    put(&cluster, &record.path, b"late").await;
    publish_file(&cluster.client, record.path.as_str().into(), Profile::default(), |_| {}).await.unwrap();
    assert_eq!(pins.save(&mut record).await.unwrap_err().code, ErrorCode::VersionMismatch);
    pins.clean_up(&record).await.unwrap();
    let world = cluster.world.lock();
    assert!(world.metadata.files.is_empty() && world.metadata.published.iter().all(|found| found.ended));
}

/// A program that still works on a pin must not delete it when it finds it replaced, because the new pin may need its content.
#[tokio::test(flavor = "multi_thread")]
async fn a_pin_on_which_somebody_works_can_be_replaced() {
    let cluster = Cluster::start(3).await;
    let pins = Pins::open(&cluster.client).await.unwrap();
    let pin = Pin { cid: Profile::default().folder_cid(&[7; 32]).to_string(), ..Pin::default() };
    let mut old = pins.add(pin.clone(), State::Pinning, 1_766_566_800_000, None).await.unwrap();
    put(&cluster, &old.path, b"kept").await;
    let new = pins.replace(&old.id(), pin.clone(), 1_766_566_801_000).await.unwrap();
    assert_eq!(pins.save(&mut old).await.unwrap_err().code, ErrorCode::VersionMismatch);
    pins.clean_up(&old).await.unwrap();
    // A second request for the same comes too late. The pin that it leaves has no right to the old one.
    assert!(pins.replace(&old.id(), pin, 1_766_566_802_000).await.is_err());
    let late = pins.all().await.unwrap().remove(0);
    pins.remove(late).await.unwrap();
    assert!(cluster.world.lock().metadata.files.contains_key(&old.path));
    pins.remove(new).await.unwrap();
    assert!(cluster.world.lock().metadata.files.is_empty());
}

/// Such a note was read ten thousand times, and all copies were kept. Then the pin removed itself.
#[tokio::test(flavor = "multi_thread")]
async fn a_pin_that_says_that_it_replaces_itself_stays() {
    let cluster = Cluster::start(3).await;
    let pins = Pins::open(&cluster.client).await.unwrap();
    let pin = Pin { cid: Profile::default().folder_cid(&[7; 32]).to_string(), ..Pin::default() };
    let mut record = pins.add(pin, State::Pinned, 1_766_566_800_000, None).await.unwrap();
    (record.replaces, record.replaced_by) = (Some(record.id()), Some(record.id()));
    pins.save(&mut record).await.unwrap();
    pins.finish_replacement(record.clone()).await.unwrap();
    assert_eq!(pins.get(&record.id()).await.unwrap(), record);
}

/// The bytes of a file in a block of another kind than any of our profiles writes.
#[tokio::test(flavor = "multi_thread")]
async fn what_would_get_another_cid_is_refused_and_leaves_nothing() {
    let cluster = Cluster::start(3).await;
    let profile = Profile::default();
    let block = b"\x0a\x0b\x08\x00\x12\x05hello\x18\x05".to_vec();
    let foreign: Digest = sha256(&block);
    let mut tree = FolderTree::new(profile);
    tree.add("file", profile.folder_cid(&foreign), 5, block.len() as u64).unwrap();
    let mut folder = tree.finish().unwrap();
    folder.blocks.push((foreign, block));
    let root = folder.root;
    send_folder(&cluster.client, "/bucket/other/", profile, folder).await.unwrap();

    let keeper = keeper(&cluster);
    for wanted in [foreign, root] {
        let error = keeper.keep(&profile.folder_cid(&wanted), "/bucket/kept").await.unwrap_err();
        assert_eq!(error.code, ErrorCode::Unimplemented, "{error}");
    }
    assert!(cluster.world.lock().metadata.files.is_empty());
    let missing = keeper.keep(&profile.folder_cid(&[9; 32]), "/bucket/kept").await.unwrap_err();
    assert_eq!(missing.code, ErrorCode::NotFound);
}

/// Strangers can make such things from a few small blocks. What is needed to keep them would not fit into memory.
#[tokio::test(flavor = "multi_thread")]
async fn files_without_end_and_paths_that_no_file_can_have_are_refused() {
    let cluster = Cluster::start(1).await;
    let profile = Profile::default();
    let layout = ipfs_format::Layout::new(profile, 1 << 40);
    let parts = layout.children(layout.root());
    let block = layout.node(layout.root(), &vec![[7; 32]; (parts.end - parts.start) as usize]);
    let blocks = vec![(sha256(&block), block)];
    let file = ipfs_content::FolderBlocks { root: blocks[0].0, size: 1, dag_size: 1, blocks };
    let mut tree = FolderTree::new(profile);
    tree.go_to(Some(&["a".repeat(600), "b".repeat(600), "c".to_owned()].join("/"))).unwrap();
    for (path, blocks, expected) in [
        ("/bucket/file/", file, ErrorCode::LimitExceeded),
        ("/bucket/folder/", tree.finish().unwrap(), ErrorCode::InvalidName),
    ] {
        let cid = profile.folder_cid(&blocks.root);
        send_folder(&cluster.client, path, profile, blocks).await.unwrap();
        let error = keeper(&cluster).keep(&cid, "/bucket/kept").await.unwrap_err();
        assert_eq!(error.code, expected, "{error}");
    }
}
