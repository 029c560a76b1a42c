//! Digests of blocks, and the CIDs that name them.

use bytes::Bytes;
use cid::multibase::{self, Base};
use cid::multihash::Multihash;
use cid::{Cid, Version};
use sha2::{Digest as _, Sha256, Sha512};

use crate::FormatError;
use crate::limits::{MAX_CID_BYTES, MAX_CID_TEXT_BYTES};

/// The SHA-256 of a block.
pub type Digest = [u8; 32];

// Numbers of hash functions.
const IDENTITY: u64 = 0x00;
const SHA2_256: u64 = 0x12;
const SHA2_512: u64 = 0x13;
const BLAKE3: u64 = 0x1e;

pub fn sha256(bytes: &[u8]) -> Digest {
    Sha256::digest(bytes).into()
}

/// The SHA-256 of a block whose middle lies in several pieces.
pub(crate) fn sha256_framed(
    before: &[u8],
    pieces: impl IntoIterator<Item = impl AsRef<[u8]>>,
    after: &[u8],
) -> Digest {
    let mut hasher = Sha256::new_with_prefix(before);
    for piece in pieces {
        hasher.update(piece);
    }
    hasher.update(after);
    hasher.finalize().into()
}

/// The SHA-256 that a CID has. None: it has another hash, or only a part of this one.
pub fn digest_of(cid: &Cid) -> Option<Digest> {
    let hash = cid.hash();
    if hash.code() == SHA2_256 { hash.digest().try_into().ok() } else { None }
}

/// The first 8 bytes of a digest. A request that publishes a folder names the blocks of the folder by them. The fingerprints
/// in the index of the state are others: they come from a hash of the digest (docs/reference/formats.md).
pub fn fingerprint(digest: &Digest) -> u64 {
    let [a, b, c, d, e, f, g, h, ..] = *digest;
    u64::from_be_bytes([a, b, c, d, e, f, g, h])
}

/// The hash of a block by the function with this number. None: the function is not known here, or the hash is the block
/// itself and too long.
pub fn hash_with(function: u64, block: &[u8]) -> Option<Multihash<64>> {
    let hash = match function {
        IDENTITY => Multihash::wrap(function, block),
        SHA2_256 => Multihash::wrap(function, &sha256(block)),
        SHA2_512 => Multihash::wrap(function, &Sha512::digest(block)[..]),
        BLAKE3 => Multihash::wrap(function, blake3::hash(block).as_bytes()),
        _ => return None,
    };
    hash.ok()
}

/// Whether these bytes are the block that the CID names. If the hash function is not known here, the answer is no.
pub fn check(cid: &Cid, block: &[u8]) -> bool {
    hash_with(cid.hash().code(), block).is_some_and(|hash| hash == *cid.hash())
}

/// Whether a block that somebody sends can be checked against this CID. If not, nobody should be asked for it. That is so if
/// the function is unknown, if only a part of the hash is there, and if the CID holds the block itself.
pub fn can_check(cid: &Cid) -> bool {
    hash_with(cid.hash().code(), &[]).is_some_and(|hash| hash.size() == cid.hash().size())
}

/// The block of a CID that holds it, as the CIDs of very small files may. Nobody has to be asked for it.
pub fn inline_block(cid: &Cid) -> Option<Bytes> {
    (cid.hash().code() == IDENTITY).then(|| Bytes::copy_from_slice(cid.hash().digest()))
}

/// The same CID in version 1. Its text has only small letters, so it is also good where programs do not keep capital
/// letters, such as in the names of hosts.
pub fn as_v1(cid: &Cid) -> Cid {
    Cid::new_v1(cid.codec(), *cid.hash())
}

pub(crate) fn new_cid(version: Version, codec: u64, digest: &Digest) -> Cid {
    let hash = Multihash::wrap(SHA2_256, digest).expect("a CID has room for 32 bytes");
    match version {
        Version::V0 => Cid::new_v0(hash).expect("it is a SHA-256"),
        Version::V1 => Cid::new_v1(codec, hash),
    }
}

/// Reads a CID that takes up all these bytes.
pub fn read_cid(mut bytes: &[u8]) -> Result<Cid, FormatError> {
    let cid = take_cid(&mut bytes)?;
    if bytes.is_empty() { Ok(cid) } else { Err(FormatError::NotACid) }
}

/// Reads the CID with which these bytes begin, and leaves the rest.
pub(crate) fn take_cid(bytes: &mut &[u8]) -> Result<Cid, FormatError> {
    Cid::read_bytes(bytes).map_err(|_| FormatError::NotACid)
}

/// Reads a CID as people write it, in any base.
pub fn parse_cid(text: &str) -> Result<Cid, FormatError> {
    if text.len() > MAX_CID_TEXT_BYTES {
        return Err(FormatError::NotACid);
    }
    if Version::is_v0_str(text) {
        let bytes = Base::Base58Btc.decode(text).map_err(|_| FormatError::NotACid)?;
        return read_cid(&bytes);
    }
    // Browsers write the host part of an address in small letters.
    if text.len() == 46 && text.starts_with("qm") {
        return Err(FormatError::CidInLowerCase);
    }
    let (_, bytes) = multibase::decode(text).map_err(|_| FormatError::NotACid)?;
    // Only version 1 is written with a letter for its base.
    let is_v1 = bytes.first() == Some(&1) && bytes.len() <= MAX_CID_BYTES;
    if is_v1 { read_cid(&bytes) } else { Err(FormatError::NotACid) }
}

#[cfg(test)]
mod tests {
    use cid::multibase::Base::*;

    use super::*;
    use crate::{DAG_PB, RAW};

    const EMPTY_FOLDER: &str = "QmUNLLsPACCz1vLxQVkXqqLX5R1X345qqfHbsf67hvA3Nn";

    #[test]
    fn cids_are_read_in_all_bases() {
        let v0 = parse_cid(EMPTY_FOLDER).unwrap();
        assert_eq!((v0.version(), v0.codec()), (Version::V0, DAG_PB));
        let v1 = as_v1(&v0);
        assert_eq!(v1.to_string(), "bafybeiczsscdsbs7ffqz55asqdf3smv6klcw3gofszvwlyarci47bgf354");
        assert_eq!(digest_of(&v0), digest_of(&v1));
        for base in [Base32Lower, Base32Upper, Base58Btc, Base36Lower, Base16Lower, Base64Url, Base64Pad] {
            assert_eq!(parse_cid(&v1.to_string_of_base(base).unwrap()), Ok(v1), "{base:?}");
        }
    }

    #[test]
    fn what_is_no_cid_is_refused() {
        let v0 = parse_cid(EMPTY_FOLDER).unwrap();
        assert_eq!(parse_cid(&EMPTY_FOLDER.to_lowercase()), Err(FormatError::CidInLowerCase));
        let in_a_base = format!("z{EMPTY_FOLDER}");
        let with_more = format!("b{}", Base32Lower.encode([as_v1(&v0).to_bytes(), vec![0]].concat()));
        let long = format!("b{}", "a".repeat(300));
        for text in ["", "b", "Qm", "hello", "🚀", "é", "/ipfs/", &in_a_base, &with_more, &long] {
            assert_eq!(parse_cid(text), Err(FormatError::NotACid), "{text}");
        }
    }

    #[test]
    fn blocks_are_checked_against_every_hash_that_others_use() {
        let block = b"hello world";
        let hashes: [(u64, Vec<u8>); 4] = [
            (IDENTITY, block.to_vec()),
            (SHA2_256, sha256(block).to_vec()),
            (SHA2_512, Sha512::digest(block).to_vec()),
            (BLAKE3, blake3::hash(block).as_bytes().to_vec()),
        ];
        for (code, digest) in hashes {
            let cid = Cid::new_v1(RAW, Multihash::wrap(code, &digest).unwrap());
            assert!(check(&cid, block) && !check(&cid, b"hello worlds"), "{code:#x}");
            // Part of a hash proves less.
            let short = Cid::new_v1(RAW, Multihash::wrap(code, &digest[..4]).unwrap());
            assert!(!check(&short, block), "{code:#x}");
            assert_eq!((can_check(&cid), can_check(&short)), (code != IDENTITY, false), "{code:#x}");
            assert_eq!(digest_of(&short), None);
            assert_eq!(inline_block(&cid).as_deref(), (code == IDENTITY).then_some(&block[..]));
        }
        let unknown = Cid::new_v1(RAW, Multihash::wrap(0x14, &sha256(block)).unwrap());
        assert!(!check(&unknown, block) && !can_check(&unknown));
    }

    #[test]
    fn a_fingerprint_is_the_first_eight_bytes() {
        let digest = std::array::from_fn(|at| at as u8);
        assert_eq!(fingerprint(&digest), 0x0001_0203_0405_0607);
    }
}
