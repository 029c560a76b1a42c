//! What a publication says of a block, before anybody has read the content. The digest of the block decides all of that, so
//! publishers who say different things cannot all tell the truth.

use dfs_client::v1::FoundPublished;
use ipfs_format::{Digest, Layout, Place, Profile};

use crate::checked::{DIGEST_BYTES, sha256};

/// A block of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Claim {
    pub codec: u64,
    /// How many bytes of the file are below it.
    content: u64,
    /// Its own length.
    bytes: u64,
}

impl Claim {
    pub fn new(layout: &Layout, place: Place) -> Self {
        let content = layout.content(place);
        let (codec, bytes) = (layout.codec(place), layout.block_bytes(place));
        Self { codec, content: content.end - content.start, bytes }
    }

    /// None: it is a block of a folder, or of a file that this build does not know.
    pub fn of(found: &FoundPublished) -> Option<Self> {
        let profile = Profile::from_number(found.profile).filter(|_| !found.folder)?;
        let layout = Layout::new(profile, found.size);
        Some(Self::new(&layout, layout.place(found.offset / DIGEST_BYTES)?))
    }

    /// Whether both can be true. The same bytes can be an inner block of one file, and the content of another one.
    pub fn agrees_with(self, other: Self) -> bool {
        self.bytes == other.bytes && (self.codec != other.codec || self.content == other.content)
    }
}

/// Whether a publication can have a block with this digest, as far as its row tells. An empty file has no bytes that could be
/// compared with the digest later.
pub(crate) fn can_have(found: &FoundPublished, digest: &Digest) -> bool {
    if found.folder {
        return sha256(&[&found.block]) == *digest;
    }
    let is_empty_one = |profile| Layout::new(profile, 0).leaf_digest(0, [b""]) == *digest;
    found.size > 0 || Profile::from_number(found.profile).is_none_or(is_empty_one)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claim(profile: Profile, size: u64, index: u64) -> Claim {
        let offset = index * DIGEST_BYTES;
        Claim::of(&FoundPublished { profile: profile.number(), size, offset, ..Default::default() }).unwrap()
    }

    #[test]
    fn a_block_has_one_length() {
        let (old, new) = (Profile::UnixfsV0_2015, Profile::UnixfsV1_2025);
        // The root of a file with two leaves, and other files of which it is said to be a block.
        let root = claim(old, 300_000, 2);
        for (other, agrees) in [
            (root, true),
            (claim(old, 300_001, 2), false),
            (claim(old, root.bytes, 0), false),
            (claim(old, 900_000, 4), false),
            (claim(new, root.bytes, 0), true),
            (claim(new, root.bytes + 1, 0), false),
        ] {
            assert_eq!((root.agrees_with(other), other.agrees_with(root)), (agrees, agrees), "{other:?}");
        }
        assert!(claim(new, 1000, 0).agrees_with(claim(Profile::V1Raw256K174, 1000, 0)));
    }

    #[test]
    fn folders_claim_nothing_that_was_not_checked() {
        let folder = FoundPublished { folder: true, profile: 1, block: "names".into(), ..Default::default() };
        assert_eq!(Claim::of(&folder), None);
        assert!(can_have(&folder, &sha256(&[b"names"])) && !can_have(&folder, &sha256(&[b"other"])));
        assert_eq!(Claim::of(&FoundPublished { profile: 99, size: 5, ..Default::default() }), None);
    }
}
