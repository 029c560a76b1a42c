//! Profiles: the agreed ways to cut content into blocks. One content has one CID in each of them.

use cid::{Cid, Version};

use crate::hash::new_cid;
use crate::{DAG_PB, Digest, RAW};

/// How content is cut into blocks, and how these are named.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Profile {
    /// What `ipfs add` does if nothing else is said. Its CIDs begin with `Qm`.
    #[default]
    UnixfsV0_2015,
    /// The profile of IPIP-0499, with larger blocks. Its CIDs begin with `baf`.
    UnixfsV1_2025,
    /// `ipfs add --cid-version=1 --raw-leaves`, as Kubo did it for years.
    V1Raw256K174,
}

impl Profile {
    pub const ALL: [Profile; 3] = [Profile::UnixfsV0_2015, Profile::UnixfsV1_2025, Profile::V1Raw256K174];

    pub fn name(self) -> &'static str {
        match self {
            Profile::UnixfsV0_2015 => "unixfs-v0-2015",
            Profile::UnixfsV1_2025 => "unixfs-v1-2025",
            Profile::V1Raw256K174 => "v1-raw-256k-174",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|profile| profile.name() == name)
    }

    /// The number of the profile in messages, the state and the log: `DagProfile`.
    pub fn number(self) -> i32 {
        match self {
            Profile::UnixfsV0_2015 => 1,
            Profile::UnixfsV1_2025 => 2,
            Profile::V1Raw256K174 => 3,
        }
    }

    pub fn from_number(number: i32) -> Option<Self> {
        Self::ALL.into_iter().find(|profile| profile.number() == number)
    }

    /// How much of a file one leaf holds.
    pub fn leaf_bytes(self) -> u64 {
        match self {
            Profile::UnixfsV0_2015 | Profile::V1Raw256K174 => 256 * 1024,
            Profile::UnixfsV1_2025 => 1024 * 1024,
        }
    }

    /// The most links that a block of a file has.
    pub fn width(self) -> u64 {
        match self {
            Profile::UnixfsV0_2015 | Profile::V1Raw256K174 => 174,
            Profile::UnixfsV1_2025 => 1024,
        }
    }

    /// Whether leaves are bytes of the file and nothing else.
    pub fn raw_leaves(self) -> bool {
        self != Profile::UnixfsV0_2015
    }

    /// The CID by which links of this profile name a block.
    pub fn cid(self, codec: u64, digest: &Digest) -> Cid {
        let version = if self == Profile::UnixfsV0_2015 { Version::V0 } else { Version::V1 };
        new_cid(version, codec, digest)
    }

    pub fn file_cid(self, root: &Digest, size: u64) -> Cid {
        let is_leaf = size <= self.leaf_bytes();
        self.cid(if is_leaf && self.raw_leaves() { RAW } else { DAG_PB }, root)
    }

    pub fn folder_cid(self, root: &Digest) -> Cid {
        self.cid(DAG_PB, root)
    }
}

#[cfg(test)]
mod tests {
    use super::Profile;

    #[test]
    fn names_and_numbers_lead_back() {
        for profile in Profile::ALL {
            assert_eq!(Profile::from_name(profile.name()), Some(profile));
            assert_eq!(Profile::from_number(profile.number()), Some(profile));
        }
        assert_eq!(Profile::from_number(0), None);
        assert_eq!(Profile::from_name(""), None);
    }
}
