//! One open chunk file, and how its epoch and quarantine mark change in place.
//!
//! The valid slot with the higher sequence counts. A change writes one slot, syncs, writes the other, and syncs. That costs
//! a second fsync, and gives two things that writing only one slot would not:
//!
//! - A slot that rots takes no epoch back.
//! - If the slots agree, the older one is durable, also after a failed fsync or the death of the process, when the page
//!   cache shows more than the disk has. So a change overwrites the newer slot first, and a change that is already there
//!   needs no write.
//!
//! Slots that differ are settled before a change is answered.

use std::io;
use std::sync::Arc;

use chunk_format::tree::{group_count, root_of_groups};
use dfs_types::Position;

use super::slot::{self, BLOCK_BYTES, SEALED_OFFSET, SLOT_BYTES, Slot};
use crate::store::disk::{DiskFile, read_exact_at, write_all_at};
use crate::store::{ChunkKey, ChunkMeta, StoreError};

/// A way to fill a buffer from a file, such as [`read_exact_at`].
pub type ReadExact = fn(&dyn DiskFile, &mut [u8], u64) -> io::Result<()>;

pub struct ChunkFile {
    /// None: the disk has damaged its inode.
    file: Option<Arc<dyn DiskFile>>,
    key: ChunkKey,
    length: u64,
    slots: [Option<Slot>; 2],
    /// The disk answered with an error for a slot.
    read_failed: bool,
}

impl ChunkFile {
    pub fn load(file: Arc<dyn DiskFile>, key: ChunkKey) -> io::Result<Self> {
        let length = file.length()?;
        let mut read_failed = false;
        let slots = [0, BLOCK_BYTES].map(|offset| {
            let mut bytes = [0u8; SLOT_BYTES];
            let read = read_exact_at(file.as_ref(), &mut bytes, offset);
            read_failed |= read.as_ref().is_err_and(|error| error.kind() != io::ErrorKind::UnexpectedEof);
            read.ok().and_then(|()| Slot::decode(&bytes, &key))
        });
        Ok(Self { file: Some(file), key, length, slots, read_failed })
    }

    pub fn unopened(key: ChunkKey) -> Self {
        Self { file: None, key, length: 0, slots: [None; 2], read_failed: true }
    }

    /// A file without a valid slot is a quarantined copy with epoch 0. Its groups may still be the last good ones.
    pub fn meta(&self) -> ChunkMeta {
        match self.newest() {
            Some((_, slot)) => slot.meta,
            None => ChunkMeta {
                sealed_length: slot::sealed_length(self.length),
                epoch: Position(0),
                quarantined: true,
            },
        }
    }

    pub fn file_length(&self) -> u64 {
        self.length
    }

    /// Whether the epoch is unknown only because the disk does not give it.
    pub fn is_unreadable(&self) -> bool {
        self.read_failed && self.newest().is_none()
    }

    pub fn must_hold(&self, offset: u64, len: usize) -> Result<(), StoreError> {
        let sealed_length = self.meta().sealed_length;
        if offset.checked_add(len as u64).is_some_and(|end| end <= sealed_length) {
            Ok(())
        } else if self.newest().is_none() {
            // The caller may know the length better.
            Err(StoreError::Damaged(format!("the file of chunk {} has no valid header", self.key)))
        } else {
            Err(StoreError::OutOfRange(format!("{len} bytes at {offset} of {sealed_length}")))
        }
    }

    /// `offset` counts from the first sealed byte.
    pub fn read(&self, buffer: &mut [u8], offset: u64, read_exact: ReadExact) -> Result<(), StoreError> {
        let read = self.file().and_then(|file| read_exact(file, buffer, SEALED_OFFSET + offset));
        read.map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => {
                StoreError::Damaged(format!("the file of chunk {} is cut short", self.key))
            }
            _ => StoreError::Io(format!("the file of chunk {}: {error}", self.key)),
        })
    }

    /// The chunk id is their checksum.
    pub fn groups(&self) -> Result<Vec<[u8; 32]>, StoreError> {
        let sealed_length = self.meta().sealed_length;
        let mut groups = vec![[0u8; 32]; group_count(sealed_length) as usize];
        self.read(groups.as_flattened_mut(), sealed_length, read_exact_at)?;
        if root_of_groups(&groups) != Some(self.key.chunk) {
            return Err(StoreError::Damaged("the group hashes do not make the chunk id".to_owned()));
        }
        Ok(groups)
    }

    /// Makes `meta` durable. A file without a valid slot stays as it is. The caller has locked the chunk's path.
    pub fn update(&mut self, meta: ChunkMeta) -> io::Result<()> {
        self.settle()?;
        let Some((at, newest)) = self.newest().filter(|(_, slot)| slot.meta != meta) else { return Ok(()) };
        self.write(at, Slot { sequence: newest.sequence + 1, meta })?;
        self.write(1 - at, Slot { sequence: newest.sequence + 2, meta })
    }

    /// Makes the slots agree, after an interrupted change or rot. The caller has locked the chunk's path.
    pub fn settle(&mut self) -> io::Result<()> {
        let Some((at, newest)) = self.newest() else { return Ok(()) };
        match self.slots[1 - at] {
            Some(other) if other.meta == newest.meta => return Ok(()),
            // It may be in the page cache only, or be the only durable copy of a confirmed epoch. Writing the same bytes
            // again is right in both cases.
            Some(_) => self.write(at, newest)?,
            None => {}
        }
        self.write(1 - at, Slot { sequence: newest.sequence + 1, ..newest })
    }

    fn newest(&self) -> Option<(usize, Slot)> {
        let valid = self.slots.iter().enumerate().filter_map(|(at, slot)| Some((at, (*slot)?)));
        valid.max_by_key(|(_, slot)| slot.sequence)
    }

    fn write(&mut self, at: usize, slot: Slot) -> io::Result<()> {
        let file = self.file()?;
        write_all_at(file, &slot.encode(&self.key), at as u64 * BLOCK_BYTES)?;
        file.sync()?;
        self.slots[at] = Some(slot);
        Ok(())
    }

    fn file(&self) -> io::Result<&dyn DiskFile> {
        self.file.as_deref().ok_or_else(|| io::Error::other("the disk cannot open it"))
    }
}

/// Writes what surrounds the sealed bytes of a new file, and syncs all of it.
pub fn complete(file: &dyn DiskFile, key: &ChunkKey, meta: ChunkMeta, groups: &[[u8; 32]]) -> io::Result<()> {
    write_all_at(file, groups.as_flattened(), SEALED_OFFSET + meta.sealed_length)?;
    let slots = [0, 1].map(|sequence| Slot { sequence, meta }.encode(key));
    write_all_at(file, slots.as_flattened(), 0)?;
    file.sync()
}
