//! The erasure codes that there are, and how people write them: `4+2` is four data shards and two parity shards.

use std::fmt;
use std::str::FromStr;

use crate::limits::MIB;
use crate::{ChunkId, ChunkKey, DfsError, ErrorCode, RealmId};

/// A chunk with fewer sealed bytes gets m + 1 replicas: its shards would be mostly padding, and cost k seeks.
pub const MIN_CODED_BYTES: u64 = MIB;
/// The most shards that a stripe has.
pub const MAX_SHARDS: usize = (MAX_DATA_SHARDS + MAX_PARITY_SHARDS) as usize;
const SHARD_REALM_MASK: [u8; 16] = *b"dfs shard realm1";

const MIN_DATA_SHARDS: u32 = 2;
const MAX_DATA_SHARDS: u32 = 16;
const MAX_PARITY_SHARDS: u32 = 4;
/// With one parity shard, any second failure among the disks of a stripe loses it. Wider stripes make that too likely.
const MAX_DATA_SHARDS_WITH_ONE_PARITY: u32 = 4;
/// From so many disks on, three of them fail together often enough to plan for it.
const MANY_DISKS: usize = 30;
const PARITY_FOR_MANY_DISKS: usize = 3;
/// Data and parity shards, the cheapest first. Beyond eight data shards, a chunk costs a hard disk too many seeks.
const SUGGESTED: [(u8, u8); 4] = [(8, 3), (4, 2), (3, 2), (2, 2)];

/// k data shards and m parity shards. Stored trailers are read with the same bounds, so these may grow and never shrink.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct ErasureCode {
    data: u8,
    parity: u8,
}

/// Why a text or two numbers are no erasure code.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ErasureCodeError {
    #[error("write an erasure code as DATA+PARITY, from 2+1 to 16+4: for example 4+2")]
    Syntax,
    #[error("an erasure code with 1 data shard is replication: ask for copies, or use 2 to 16 data shards")]
    Replication,
    #[error("an erasure code has 2 to 16 data shards, not {data}")]
    DataShards { data: u32 },
    #[error("an erasure code has 1 to 4 parity shards, not {parity}")]
    ParityShards { parity: u32 },
    #[error(
        "{data}+1 loses data when any two disks of a stripe fail, so 1 parity shard is allowed only up to 4+1: use {data}+2"
    )]
    TooLittleParity { data: u32 },
}

impl ErasureCode {
    pub fn new(data: u32, parity: u32) -> Result<Self, ErasureCodeError> {
        if data == 1 {
            return Err(ErasureCodeError::Replication);
        }
        if !(MIN_DATA_SHARDS..=MAX_DATA_SHARDS).contains(&data) {
            return Err(ErasureCodeError::DataShards { data });
        }
        if !(1..=MAX_PARITY_SHARDS).contains(&parity) {
            return Err(ErasureCodeError::ParityShards { parity });
        }
        if parity == 1 && data > MAX_DATA_SHARDS_WITH_ONE_PARITY {
            return Err(ErasureCodeError::TooLittleParity { data });
        }
        Ok(Self { data: data as u8, parity: parity as u8 })
    }

    /// Every code, ordered by k and then by m.
    pub fn all() -> impl Iterator<Item = Self> {
        (MIN_DATA_SHARDS..=MAX_DATA_SHARDS)
            .flat_map(|data| (1..=MAX_PARITY_SHARDS).filter_map(move |parity| Self::new(data, parity).ok()))
    }

    /// The code for failure domains with so many disks each. It survives two disks, and still [fits](Self::fits) after the
    /// loss of any one, so that a lost shard can be rebuilt. None: the disks are too few, or too unevenly spread.
    pub fn suggested(disks_by_domain: &[usize]) -> Option<Self> {
        let without_one_of = |domain: usize| {
            let mut left = disks_by_domain.to_vec();
            left[domain] = left[domain].saturating_sub(1);
            left
        };
        SUGGESTED.into_iter().map(|(data, parity)| Self { data, parity }).find(|code| {
            code.fits(disks_by_domain)
                && (0..disks_by_domain.len()).all(|domain| code.fits(&without_one_of(domain)))
        })
    }

    /// Whether failure domains with so many disks each can take a stripe: one shard on a disk, and at most m in a domain if
    /// there are several.
    pub fn fits(self, disks_by_domain: &[usize]) -> bool {
        let has_several = disks_by_domain.iter().filter(|disks| **disks > 0).count() > 1;
        let most_in_one = if has_several { self.parity_shards() } else { MAX_SHARDS };
        disks_by_domain.iter().map(|disks| most_in_one.min(*disks)).sum::<usize>() >= self.shards()
    }

    /// k: how many shards give the chunk back.
    pub fn data_shards(self) -> usize {
        self.data.into()
    }

    /// m: how many shards may be lost.
    pub fn parity_shards(self) -> usize {
        self.parity.into()
    }

    /// k and m, as messages have them.
    pub fn numbers(self) -> (u32, u32) {
        (self.data.into(), self.parity.into())
    }

    /// k + m. The data shards have the indices below k.
    pub fn shards(self) -> usize {
        self.data_shards() + self.parity_shards()
    }

    /// What to tell an operator who chooses this code for a cluster of so many disks, if anything.
    pub fn warning(self, disks: usize) -> Option<String> {
        (disks >= MANY_DISKS && self.parity_shards() < PARITY_FOR_MANY_DISKS).then(|| {
            format!(
                "{self} can lose data when {} of the {disks} disks fail together: from {MANY_DISKS} disks on, use at least \
                 {PARITY_FOR_MANY_DISKS} parity shards, such as {}+{PARITY_FOR_MANY_DISKS}",
                self.parity + 1,
                self.data
            )
        })
    }
}

impl RealmId {
    /// The realm of the shards of this realm's chunks, and the other way round. So a shard on a disk says where its chunk
    /// belongs, and no manifest can name a shard.
    pub fn of_shards(self) -> Self {
        Self(std::array::from_fn(|at| self.0[at] ^ SHARD_REALM_MASK[at]))
    }
}

impl ChunkKey {
    /// The key of this chunk's shard with this id. For the key of a shard and a chunk id it gives the chunk's key.
    pub fn across_stripe(self, id: ChunkId) -> Self {
        Self::new(self.realm.of_shards(), id)
    }
}

impl FromStr for ErasureCode {
    type Err = ErasureCodeError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        // `parse` alone would take a sign, and so `4++2`.
        let number = |text: &str| {
            let digits = Some(text.trim()).filter(|text| text.bytes().all(|byte| byte.is_ascii_digit()));
            digits.and_then(|digits| digits.parse().ok()).ok_or(ErasureCodeError::Syntax)
        };
        let (data, parity) = text.split_once('+').ok_or(ErasureCodeError::Syntax)?;
        Self::new(number(data)?, number(parity)?)
    }
}

impl fmt::Display for ErasureCode {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}+{}", self.data, self.parity)
    }
}

impl From<ErasureCodeError> for DfsError {
    fn from(error: ErasureCodeError) -> Self {
        DfsError::new(ErrorCode::InvalidArgument, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::ErasureCodeError::*;
    use super::*;

    #[test]
    fn every_code_is_read_as_it_is_written() {
        assert_eq!(ErasureCode::all().count(), 48);
        for code in ErasureCode::all() {
            assert_eq!(code.to_string().parse(), Ok(code));
        }
        let code: ErasureCode = " 16 + 4\n".parse().unwrap();
        assert_eq!((code.data_shards(), code.parity_shards(), code.shards()), (16, 4, 20));
    }

    #[test]
    fn what_is_no_code_is_refused_with_its_reason() {
        let malformed =
            ["", "+", "4", "4+", "+2", "4 2", "4,2", "4:2", "4++2", "+4+2", "4+2+1", "-4+2", "4+2.0", "४+2"];
        for text in malformed.into_iter().chain(["4+99999999999", "1 6+4", "rs4+2"]) {
            assert_eq!(text.parse::<ErasureCode>(), Err(Syntax), "{text:?}");
        }
        for (text, error) in [
            ("1+2", Replication),
            ("0+2", DataShards { data: 0 }),
            ("17+4", DataShards { data: 17 }),
            ("260+2", DataShards { data: 260 }),
            ("4+0", ParityShards { parity: 0 }),
            ("4+5", ParityShards { parity: 5 }),
            ("4+258", ParityShards { parity: 258 }),
            ("5+1", TooLittleParity { data: 5 }),
        ] {
            assert_eq!(text.parse::<ErasureCode>(), Err(error), "{text}");
        }
        let error = DfsError::from("8+1".parse::<ErasureCode>().unwrap_err());
        assert_eq!(error.code, ErrorCode::InvalidArgument);
        assert!(error.message.ends_with("use 8+2"), "{error}");
    }

    #[test]
    fn a_suggested_code_leaves_a_spare_and_survives_one_of_several_domains() {
        let suggested =
            |disks: &[usize]| ErasureCode::suggested(disks).map_or("-".to_owned(), |code| code.to_string());
        let alone = [0, 4, 5, 6, 7, 11, 12, 60].map(|disks| suggested(&[disks]));
        assert_eq!(alone, ["-", "-", "2+2", "3+2", "4+2", "4+2", "8+3", "8+3"]);
        for (disks, code) in [
            (&[][..], "-"),
            (&[12, 0], "8+3"),
            (&[12, 1], "-"),
            (&[12, 1, 1], "-"),
            (&[12, 12], "2+2"),
            (&[2, 2, 2], "3+2"),
            (&[12, 3, 3], "4+2"),
            (&[3, 3, 3, 3], "8+3"),
        ] {
            assert_eq!(suggested(disks), code, "{disks:?}");
        }
    }

    #[test]
    fn many_disks_want_three_parity_shards() {
        let warning = |code: &str, disks| code.parse::<ErasureCode>().unwrap().warning(disks);
        assert_eq!((warning("4+2", 29), warning("4+3", 1000)), (None, None));
        assert_eq!(
            warning("4+2", 30).unwrap(),
            "4+2 can lose data when 3 of the 30 disks fail together: from 30 disks on, use at least 3 parity shards, such as 4+3"
        );
    }
}
