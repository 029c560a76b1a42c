//! Reads the parts of large folders, and finds names in them. `folder` writes them, always with 256 slots. Others may have
//! chosen another number.

use cid::Cid;

use crate::FormatError;
use crate::block::{Entry, entry};
use crate::dag_pb::Link;
use crate::murmur::murmur3;
use crate::unixfs::{MURMUR3, Message};

/// A part of a large folder. It has entries, and further parts with more of them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Shard {
    /// How many bits of a name's hash choose the slot.
    bits: u32,
    children: Vec<Child>,
    /// The slot of each child. They ascend.
    slots: Vec<u16>,
    /// The hash of each child's name. 0 for further parts.
    hashes: Vec<u64>,
}

/// The bits with which the hashes of all names in one part of a large folder begin. They follow from the slots that lead to
/// this part.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct HashStart {
    bits: u64,
    length: u32,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Child {
    Entry(Entry),
    Shard(Cid),
}

/// Where a name leads from a shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    Entry(Entry),
    /// Look there, one deeper.
    Shard(Cid),
    /// The folder has no such name.
    Missing,
}

impl Shard {
    pub(crate) fn read(message: &Message, links: &[Link]) -> Result<Self, FormatError> {
        if message.hash_function != MURMUR3 {
            return Err(FormatError::Damaged("a folder has an unknown hash function"));
        }
        if !message.fanout.is_power_of_two() || !(8..=1024).contains(&message.fanout) {
            return Err(FormatError::Damaged("a folder has an impossible number of slots"));
        }
        // Names begin with their slot, in as many hexadecimal digits as the last slot needs.
        let bits = message.fanout.ilog2();
        let digits = bits.div_ceil(4) as usize;
        let (mut children, mut slots) = (Vec::with_capacity(links.len()), Vec::with_capacity(links.len()));
        let mut hashes = Vec::with_capacity(links.len());
        for link in links {
            let found = link.name.split_at_checked(digits);
            let found = found.and_then(|(slot, name)| Some((read_slot(slot)?, name)));
            let (slot, name) = found
                .filter(|(slot, _)| u64::from(*slot) < message.fanout)
                .ok_or(FormatError::Damaged("a name in a large folder does not say its slot"))?;
            // Otherwise a small folder could seem to have more names than there is room for anywhere.
            if slots.last().is_some_and(|last| *last >= slot) {
                return Err(FormatError::Damaged("a large folder has its slots in a wrong order"));
            }
            slots.push(slot);
            hashes.push(if name.is_empty() { 0 } else { murmur3(name) });
            children.push(if name.is_empty() {
                Child::Shard(link.cid)
            } else {
                Child::Entry(entry(link, digits)?)
            });
        }
        Ok(Self { bits, children, slots, hashes })
    }

    /// Entries and further parts, in the order of the block.
    pub fn children(&self) -> &[Child] {
        &self.children
    }

    /// The further parts, each with the bits with which the hashes of its names begin. `start` has these bits for this part.
    /// For the root of a folder it is the default.
    ///
    /// # Errors
    /// If a name is not where its hash says, because nobody would find it there. This check also means that a part can be in
    /// one place only, so every folder has an end.
    pub fn parts(&self, start: HashStart) -> Result<Vec<(Cid, HashStart)>, FormatError> {
        let length = start.length + self.bits;
        let too_deep = FormatError::Damaged("a folder has more parts in one another than a hash has bits");
        let left = 64u32.checked_sub(length).ok_or(too_deep)?;
        let mut parts = Vec::new();
        for ((child, slot), hash) in self.children.iter().zip(&self.slots).zip(&self.hashes) {
            let bits = (start.bits << self.bits) | u64::from(*slot);
            match child {
                Child::Shard(cid) => parts.push((*cid, HashStart { bits, length })),
                Child::Entry(_) if hash >> left == bits => {}
                Child::Entry(_) => {
                    return Err(FormatError::Damaged("a name in a large folder is not where its hash says"));
                }
            }
        }
        Ok(parts)
    }

    /// Looks a name up. `depth` is 0 in the root of the folder.
    pub fn step(&self, name: &str, depth: u32) -> Step {
        // The slot is the next bits of the hash, from the top.
        let used = depth.saturating_mul(self.bits);
        let Some(left) = 64u32.checked_sub(used.saturating_add(self.bits)) else {
            return Step::Missing;
        };
        let slot = (murmur3(name.as_bytes()) >> left) & ((1 << self.bits) - 1);
        let in_slot = self.children.iter().zip(&self.slots).filter(|(_, at)| u64::from(**at) == slot);
        for (child, _) in in_slot {
            match child {
                Child::Entry(entry) if entry.name == name => return Step::Entry(entry.clone()),
                Child::Shard(cid) => return Step::Shard(*cid),
                Child::Entry(_) => {}
            }
        }
        Step::Missing
    }
}

/// Hexadecimal digits and nothing else.
fn read_slot(digits: &[u8]) -> Option<u16> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    digits.iter().map(digit).try_fold(0, |slot, digit| Some((slot << 4) | digit? as u16))
}
