//! Blocks in memory, for tests.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use ipfs_format::protobuf::{put_bytes, put_number};
use ipfs_format::{
    Cid, DAG_PB, Entry, FileDigester, FileDigests, Layout, Profile, RAW, check, folder, sha256,
};

use crate::{Blocks, Result};

/// A source that has what was put into it.
#[derive(Clone, Default)]
pub(crate) struct InMemory(Arc<Mutex<HashMap<Cid, Bytes>>>);

impl Blocks for InMemory {
    async fn block(&self, cid: &Cid) -> Result<Option<Bytes>> {
        Ok(self.0.lock().unwrap().get(cid).cloned())
    }
}

impl InMemory {
    pub fn put(&self, cid: Cid, block: impl Into<Bytes>) {
        let block = block.into();
        assert!(check(&cid, &block), "{cid}");
        self.0.lock().unwrap().insert(cid, block);
    }

    pub fn remove(&self, cid: &Cid) {
        assert!(self.0.lock().unwrap().remove(cid).is_some());
    }

    /// A block that is plain bytes.
    pub fn put_raw(&self, block: impl Into<Bytes>) -> Cid {
        let block = block.into();
        let cid = Profile::UnixfsV1_2025.cid(RAW, &sha256(&block));
        self.put(cid, block);
        cid
    }

    /// A dag-pb block with any links (CID, name, size) and any data.
    pub fn put_links(&self, links: &[(Cid, &str, u64)], data: &[u8]) -> Cid {
        let mut block = Vec::new();
        for (cid, name, size) in links {
            let mut link = Vec::new();
            put_bytes(&mut link, 1, &cid.to_bytes());
            put_bytes(&mut link, 2, name.as_bytes());
            put_number(&mut link, 3, *size);
            put_bytes(&mut block, 2, &link);
        }
        put_bytes(&mut block, 1, data);
        let cid = Profile::V1Raw256K174.cid(DAG_PB, &sha256(&block));
        self.put(cid, block);
        cid
    }

    /// All blocks of a file.
    pub fn put_file(&self, profile: Profile, content: &[u8]) -> FileDigests {
        let mut digester = FileDigester::new(profile);
        digester.push(content);
        let file = digester.finish();
        let digests = file.data.as_chunks::<32>().0;
        for (index, digest) in digests.iter().enumerate() {
            self.put_block(&file.layout, index as u64, digest, digests, content);
        }
        file
    }

    fn put_block(&self, layout: &Layout, index: u64, digest: &[u8; 32], all: &[[u8; 32]], content: &[u8]) {
        let place = layout.place(index).unwrap();
        let block = if place.level == 0 {
            let (before, after) = layout.leaf_frame(place.number);
            let range = layout.content(place);
            [&before[..], &content[range.start as usize..range.end as usize], &after].concat()
        } else {
            let below = layout.children(place);
            layout.node(place, &all[below.start as usize..below.end as usize])
        };
        self.put(layout.profile().cid(layout.codec(place), digest), block);
    }

    /// All blocks of a folder whose entries are short raw blocks with their own names.
    pub fn put_folder(&self, profile: Profile, names: impl Iterator<Item = String>) -> Cid {
        let entries = names.map(|name| {
            let cid = cid_of(&name);
            self.put(cid, name.clone());
            Entry { name, cid, dag_size: 1 }
        });
        let folder = folder(profile, entries.collect()).unwrap();
        for (digest, block) in folder.blocks {
            self.put(profile.folder_cid(&digest), block);
        }
        folder.cid
    }
}

/// The CID of a text as a raw block.
pub(crate) fn cid_of(text: &str) -> Cid {
    Profile::UnixfsV1_2025.cid(RAW, &sha256(text.as_bytes()))
}
