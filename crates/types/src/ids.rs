//! Ids. Each has a type of its own, so that none can be used in place of another. They mean nothing to users.
//! Ids of 16 bytes are printed as UUIDs, and all others as hex in lower case.

use std::fmt;
use std::str::FromStr;

use crate::doors::{Clock, Entropy};
use crate::error::{DfsError, ErrorCode};
use crate::limits::MAX_NODE_ID_BYTES;
use crate::short_string::ShortString;

const DIGITS: &[u8; 16] = b"0123456789abcdef";

/// Writes `bytes` as lower-case hex.
pub fn hex(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len() * 2);
    for byte in bytes {
        text.push(DIGITS[usize::from(byte >> 4)] as char);
        text.push(DIGITS[usize::from(byte & 15)] as char);
    }
    text
}

/// Reads exactly `N` bytes of hex, either case.
pub fn from_hex<const N: usize>(text: &str) -> Option<[u8; N]> {
    let digits = text.as_bytes();
    if digits.len() != N * 2 {
        return None;
    }
    let mut out = [0u8; N];
    for (place, pair) in out.iter_mut().zip(digits.chunks_exact(2)) {
        let high = (pair[0] as char).to_digit(16)?;
        let low = (pair[1] as char).to_digit(16)?;
        *place = (high * 16 + low) as u8;
    }
    Some(out)
}

macro_rules! uuid_id {
    ($(#[$doc:meta])* $name:ident, $word:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
        pub struct $name(pub [u8; 16]);

        impl $name {
            /// The id from its 16 bytes, or an `invalid_argument` error for any other length.
            pub fn from_slice(bytes: &[u8]) -> Result<Self, DfsError> {
                bytes.try_into().map(Self).map_err(|_| {
                    DfsError::new(ErrorCode::InvalidArgument, concat!($word, " must be 16 bytes"))
                })
            }

            /// A new id: UUIDv7 by the given wall clock, so that ids sort roughly by age.
            pub fn generate(clock: &dyn Clock, entropy: &dyn Entropy) -> Self {
                let mut random = [0u8; 10];
                entropy.fill(&mut random);
                Self(*uuid::Builder::from_unix_timestamp_millis(clock.unix_millis(), &random).into_uuid().as_bytes())
            }

            pub fn as_bytes(&self) -> &[u8; 16] {
                &self.0
            }

            pub fn to_vec(self) -> Vec<u8> {
                self.0.to_vec()
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                uuid::Uuid::from_bytes(self.0).hyphenated().fmt(f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}({self})", stringify!($name))
            }
        }

        impl FromStr for $name {
            type Err = DfsError;
            fn from_str(text: &str) -> Result<Self, DfsError> {
                uuid::Uuid::parse_str(text).map(|id| Self(*id.as_bytes())).map_err(|_| {
                    DfsError::new(ErrorCode::InvalidArgument, format!(concat!("{:?} is not a ", $word), text))
                })
            }
        }
    };
}

uuid_id!(
    /// A cluster. The id is drawn when the cluster is made.
    ClusterId, "cluster id");
uuid_id!(
    /// A bucket; its name may change, its id never does.
    BucketId, "bucket id");
uuid_id!(
    /// A file. The id stays the same when the file gets a new version or another name.
    FileId, "file id");
uuid_id!(
    /// A lease, under which a mount holds its locks on files.
    LeaseId, "lease id");
uuid_id!(
    /// An upload, from its beginning to its commit.
    UploadId, "upload id");
uuid_id!(
    /// Somebody who may call the cluster: a user, or the administrator that every cluster has.
    PrincipalId, "principal id");

impl PrincipalId {
    /// Callers without a credential, and those who are meant by what everybody may do. No principal has this id.
    pub const EVERYONE: Self = Self([0xfe; 16]);
    /// All users of the cluster. No principal has this id either.
    pub const ALL_USERS: Self = Self([0xff; 16]);
}

uuid_id!(
    /// One way for a principal to prove who it is, such as an API key. A principal's first key has the id of the
    /// principal.
    CredentialId, "credential id");
uuid_id!(
    /// A key that signs the tokens of sessions.
    SigningKeyId, "signing key id");
uuid_id!(
    /// A realm: files in it share chunks with the same content, and their chunks are sealed with keys that
    /// follow from its secret.
    RealmId, "realm id");
uuid_id!(
    /// One formatted data directory of a chunk server.
    Incarnation, "incarnation");
uuid_id!(
    /// An order from the metadata leader to a chunk server.
    TaskId, "task id");
uuid_id!(
    /// A request. The caller draws the id once and uses it again for retries, so that the request runs only
    /// once.
    RequestId, "request id");

macro_rules! hash_id {
    ($(#[$doc:meta])* $name:ident, $word:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
        pub struct $name(pub [u8; 32]);

        impl $name {
            pub fn from_slice(bytes: &[u8]) -> Result<Self, DfsError> {
                bytes.try_into().map(Self).map_err(|_| {
                    DfsError::new(ErrorCode::InvalidArgument, concat!($word, " must be 32 bytes"))
                })
            }

            pub fn as_bytes(&self) -> &[u8; 32] {
                &self.0
            }

            pub fn to_vec(self) -> Vec<u8> {
                self.0.to_vec()
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                let digits = self.0.map(|byte| [byte >> 4, byte & 15].map(|half| DIGITS[usize::from(half)]));
                f.write_str(std::str::from_utf8(digits.as_flattened()).expect("hex is ASCII"))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}({self})", stringify!($name))
            }
        }

        impl FromStr for $name {
            type Err = DfsError;
            fn from_str(text: &str) -> Result<Self, DfsError> {
                from_hex(text).map(Self).ok_or_else(|| {
                    let message = format!(concat!("{:?} is not a ", $word, " (64 hex digits)"), text);
                    DfsError::new(ErrorCode::InvalidArgument, message)
                })
            }
        }
    };
}

hash_id!(
    /// BLAKE3-256 of a chunk's sealed bytes.
    ChunkId, "chunk id");
hash_id!(
    /// SHA-256 of the public key in a server's certificate.
    Fingerprint, "fingerprint");

/// What names a chunk everywhere: the same bytes in two realms are two chunks. Ordered by realm, then chunk id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ChunkKey {
    pub realm: RealmId,
    pub chunk: ChunkId,
}

impl ChunkKey {
    pub fn new(realm: RealmId, chunk: ChunkId) -> Self {
        Self { realm, chunk }
    }

    /// From the two ids in a message.
    pub fn from_slices(realm: &[u8], chunk: &[u8]) -> Result<Self, DfsError> {
        Ok(Self::new(RealmId::from_slice(realm)?, ChunkId::from_slice(chunk)?))
    }
}

impl fmt::Display for ChunkKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.realm, self.chunk)
    }
}

/// The name of a chunk server, chosen by its operator: 1-63 bytes of `a-z 0-9 . -`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(ShortString);

impl NodeId {
    /// `parse` does the same without making a `String`.
    pub fn new(text: impl Into<String>) -> Result<Self, DfsError> {
        text.into().parse()
    }

    pub fn as_str(&self) -> &str {
        self.0.as_str()
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NodeId({self})")
    }
}

impl FromStr for NodeId {
    type Err = DfsError;
    fn from_str(text: &str) -> Result<Self, DfsError> {
        let fits = !text.is_empty() && text.len() <= MAX_NODE_ID_BYTES;
        if fits
            && text.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'.' || b == b'-')
        {
            Ok(Self(ShortString::new(text)))
        } else {
            Err(DfsError::new(
                ErrorCode::InvalidArgument,
                format!("{text:?} is not a node id (1-63 of a-z 0-9 . -)"),
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_read_back_what_they_print() {
        let file = FileId([7; 16]);
        assert_eq!(file.to_string().parse::<FileId>().unwrap(), file);
        let chunk = ChunkId([0xab; 32]);
        assert_eq!(chunk.to_string(), "ab".repeat(32));
        assert_eq!(chunk.to_string().parse::<ChunkId>().unwrap(), chunk);
        assert!("zz".parse::<ChunkId>().is_err());
        assert!(FileId::from_slice(&[0; 15]).is_err());
    }

    #[test]
    fn node_ids_are_plain_names() {
        for good in ["n1", "rack-2.node-10"] {
            assert_eq!(NodeId::new(good).unwrap().as_str(), good);
        }
        for bad in ["", "N1", "n/1", "n\0", &"n".repeat(64)] {
            assert!(NodeId::new(bad).is_err(), "{bad:?}");
        }
    }
}
