//! What stands at the beginning of a path of IPFS: a CID behind `/ipfs/`, or a name behind `/ipns/`.

use cid::multibase::Base;
use cid::multihash::Multihash;
use ipfs_format::{Cid, DAG_PB, FormatError, parse_cid};

/// The longest domain, and the longest key.
const MAX_NAME_BYTES: usize = 253;
/// The codec of CIDs that are keys of IPNS.
const KEY: u64 = 0x72;

/// Where a path begins.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Root {
    Cid(Cid),
    /// A key of IPNS, or a domain whose DNS says what is meant. Made by [`Root::name`].
    Name(String),
    /// It should be a CID or a name.
    Wrong(FormatError),
}

impl Root {
    /// Reads what stands behind `/ipns/`. It has one form from here on, however it was written: a denylist has it once. It
    /// becomes a part of host names too, so it has only their letters. Otherwise a link to it could lead to any other host.
    pub fn name(text: &str) -> Self {
        if let Some(key) = key(text) {
            return Self::Name(key);
        }
        let name = text.strip_suffix('.').unwrap_or(text);
        let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if (1..=MAX_NAME_BYTES).contains(&name.len()) && name.bytes().all(fits) {
            Self::Name(name.to_ascii_lowercase())
        } else {
            Self::Wrong(FormatError::NotAnAddress)
        }
    }
}

/// A key of IPNS in base 36, in which the usual ones are short enough for a host name. Many people still have the older form, a
/// hash without a codec, such as `12D3Koo..` or `Qm..`.
fn key(text: &str) -> Option<String> {
    let hash = match parse_cid(text) {
        Ok(cid) if [KEY, DAG_PB].contains(&cid.codec()) => *cid.hash(),
        Ok(_) => return None,
        // Domains have dots.
        Err(_) if text.contains('.') || text.len() > MAX_NAME_BYTES => return None,
        Err(_) => Multihash::from_bytes(&Base::Base58Btc.decode(text).ok()?).ok()?,
    };
    Cid::new_v1(KEY, hash).to_string_of_base(Base::Base36Lower).ok()
}
