//! Writes folders. A small one is a single block that links to its entries. A large one is a tree of blocks, its shards
//! (a HAMT): each has 256 slots, and the next byte of a name's hash says in which slot the name is.

use cid::Cid;

use crate::block::Entry;
use crate::dag_pb::{data_bytes, link_bytes, put_data, put_link};
use crate::hash::sha256;
use crate::limits::MAX_NAME_BYTES;
use crate::murmur::murmur3;
use crate::{Digest, FormatError, Profile, unixfs};

/// Folders that are larger than this are written in shards. What is counted depends on the profile.
const MAX_PLAIN_BYTES: u64 = 256 * 1024;

/// The slots of a shard that we write.
const FANOUT: u64 = 256;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Folder {
    pub cid: Cid,
    /// The bytes of all blocks: its own, and those of everything in it.
    pub dag_size: u64,
    /// The folder's own blocks, with their digests. The root is the last one.
    pub blocks: Vec<(Digest, Vec<u8>)>,
}

/// Writes a folder. The entries can come in any order.
pub fn folder(profile: Profile, mut entries: Vec<Entry>) -> Result<Folder, FormatError> {
    if !entries.iter().all(|entry| is_name(&entry.name)) {
        return Err(FormatError::BadName);
    }
    entries.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    if entries.windows(2).any(|pair| pair[0].name == pair[1].name) {
        return Err(FormatError::SameName);
    }
    let mut writer = Writer { profile, blocks: Vec::new() };
    let (cid, dag_size) = if counted_bytes(profile, &entries) > MAX_PLAIN_BYTES {
        let mut hashed: Vec<_> =
            entries.into_iter().map(|entry| (murmur3(entry.name.as_bytes()), entry)).collect();
        hashed.sort_by_key(|(hash, _)| *hash);
        writer.shard(&hashed, 0)?
    } else {
        let links = entries.iter().map(|entry| (entry.name.as_str(), entry.cid, entry.dag_size));
        writer.block(links, &unixfs::folder())
    };
    Ok(Folder { cid, dag_size, blocks: writer.blocks })
}

/// The path up to and including its first name that begins with a dot, and the slash behind that. None: nothing in it is hidden.
pub fn hidden_part(path: &str) -> Option<&str> {
    let mut end = 0;
    path.split_inclusive('/').find_map(|name| {
        end += name.len();
        (name.starts_with('.') && !matches!(name.trim_end_matches('/'), "." | "..")).then(|| &path[..end])
    })
}

/// Whether a path can lead to an entry with this name, and a program can write it to a disk without leaving its folder.
pub(crate) fn is_name(name: &str) -> bool {
    // In archives and for the system a name ends at a zero byte.
    (1..=MAX_NAME_BYTES).contains(&name.len()) && !name.contains(['/', '\0']) && name != "." && name != ".."
}

/// Older profiles count only names and CIDs, and the newest the whole block.
fn counted_bytes(profile: Profile, entries: &[Entry]) -> u64 {
    let links = entries.iter().map(|entry| (entry.name.len() as u64, entry.cid.encoded_len() as u64, entry));
    match profile {
        Profile::UnixfsV0_2015 | Profile::V1Raw256K174 => links.map(|(name, cid, _)| name + cid).sum(),
        Profile::UnixfsV1_2025 => {
            let links: u64 = links.map(|(name, cid, entry)| link_bytes(cid, name, entry.dag_size)).sum();
            links + data_bytes(unixfs::folder().len() as u64)
        }
    }
}

/// The block of a symbolic link, and its CID. An entry of a folder then links to it.
pub fn symlink(profile: Profile, target: &str) -> (Cid, Vec<u8>) {
    let mut block = Vec::new();
    put_data(&mut block, &unixfs::symlink(target));
    (profile.folder_cid(&sha256(&block)), block)
}

struct Writer {
    profile: Profile,
    blocks: Vec<(Digest, Vec<u8>)>,
}

impl Writer {
    /// Writes the shard of these entries, which have the first `depth` bytes of their hash in common and are sorted by it.
    fn shard(&mut self, entries: &[(u64, Entry)], depth: u32) -> Result<(Cid, u64), FormatError> {
        let shift = 56u32.checked_sub(8 * depth).ok_or(FormatError::SameHash)?;
        let mut links = Vec::new();
        // A number of 256 bits, in which the last bit stands for slot 0.
        let mut taken = [0u8; FANOUT as usize / 8];
        for in_slot in entries.chunk_by(|(a, _), (b, _)| a >> shift == b >> shift) {
            let slot = (in_slot[0].0 >> shift) as u8;
            taken[31 - usize::from(slot / 8)] |= 1 << (slot % 8);
            links.push(match in_slot {
                [(_, entry)] => (format!("{slot:02X}{}", entry.name), entry.cid, entry.dag_size),
                _ => {
                    let (cid, dag_size) = self.shard(in_slot, depth + 1)?;
                    (format!("{slot:02X}"), cid, dag_size)
                }
            });
        }
        let zeros = taken.iter().take_while(|byte| **byte == 0).count();
        let links = links.iter().map(|(name, cid, dag_size)| (name.as_str(), *cid, *dag_size));
        Ok(self.block(links, &unixfs::shard(&taken[zeros..], FANOUT)))
    }

    /// Writes one block, and says its CID and the bytes of all blocks from it on.
    fn block<'a>(&mut self, links: impl Iterator<Item = (&'a str, Cid, u64)>, message: &[u8]) -> (Cid, u64) {
        let (mut block, mut below) = (Vec::new(), 0u64);
        for (name, cid, dag_size) in links {
            put_link(&mut block, &cid, name, dag_size);
            below = below.saturating_add(dag_size);
        }
        put_data(&mut block, message);
        let digest = sha256(&block);
        let dag_size = below.saturating_add(block.len() as u64);
        self.blocks.push((digest, block));
        (self.profile.folder_cid(&digest), dag_size)
    }
}
