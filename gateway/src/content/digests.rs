//! Hashes and checksums of content, computed while it passes.

use aws_lc_rs::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA256};
use crc_fast::CrcAlgorithm;
use dfs_client::v1::Checksum;
use dfs_client::v1::checksum::Kind;

use super::md5::Md5;

/// So much goes into all hashes while it is in the processor's cache.
const PIECE_BYTES: usize = 64 * 1024;

/// What is to be computed.
#[derive(Clone, Copy, Default, Debug)]
pub struct Wanted {
    pub md5: bool,
    pub checksum: Option<Kind>,
}

/// All hashes of one body.
pub struct Digests {
    content: Option<Box<blake3::Hasher>>,
    md5: Option<Md5>,
    checksum: Option<(Kind, Running)>,
}

enum Running {
    /// With its length in bytes.
    Crc(Box<crc_fast::Digest>, usize),
    Sha(Context),
}

/// What was computed.
#[derive(Clone, PartialEq, Debug)]
pub struct Found {
    /// BLAKE3, which the cluster keeps with the version. None without [`Digests::continue_content`].
    pub content: Option<[u8; 32]>,
    pub md5: Option<[u8; 16]>,
    pub checksum: Option<Checksum>,
}

impl Digests {
    pub fn new(wanted: Wanted) -> Self {
        let crc = |algorithm, bytes| Some(Running::Crc(Box::new(crc_fast::Digest::new(algorithm)), bytes));
        let running = |kind| match kind {
            Kind::Crc32 => crc(CrcAlgorithm::Crc32IsoHdlc, 4),
            Kind::Crc32c => crc(CrcAlgorithm::Crc32Iscsi, 4),
            Kind::Crc64nvme => crc(CrcAlgorithm::Crc64Nvme, 8),
            Kind::Sha1 => Some(Running::Sha(Context::new(&SHA1_FOR_LEGACY_USE_ONLY))),
            Kind::Sha256 => Some(Running::Sha(Context::new(&SHA256))),
            Kind::Unspecified => None,
        };
        let checksum = wanted.checksum.and_then(|kind| Some((kind, running(kind)?)));
        Self { content: None, md5: wanted.md5.then(Md5::default), checksum }
    }

    pub fn update(&mut self, bytes: &[u8]) {
        bytes.chunks(PIECE_BYTES).for_each(|piece| self.update_piece(piece));
    }

    fn update_piece(&mut self, bytes: &[u8]) {
        if let Some(content) = &mut self.content {
            content.update(bytes);
        }
        if let Some(md5) = &mut self.md5 {
            md5.update(bytes);
        }
        match &mut self.checksum {
            Some((_, Running::Crc(crc, _))) => crc.update(bytes),
            Some((_, Running::Sha(sha))) => sha.update(bytes),
            None => {}
        }
    }

    /// Computes the BLAKE3 hash of all content from here on. `so_far` has hashed all bytes before.
    pub fn continue_content(&mut self, so_far: blake3::Hasher) {
        self.content = Some(Box::new(so_far));
    }

    pub fn finish(self) -> Found {
        let checksum = self.checksum.map(|(kind, running)| {
            let value = match running {
                Running::Crc(crc, bytes) => crc.finalize().to_be_bytes()[8 - bytes..].to_vec(),
                Running::Sha(sha) => sha.finish().as_ref().to_vec(),
            };
            Checksum { kind: kind.into(), value: value.into() }
        });
        let content = self.content.map(|content| content.finalize().into());
        Found { content, md5: self.md5.map(Md5::finish), checksum }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_types::ids::hex;

    /// The well-known values for "123456789".
    #[test]
    fn each_kind_has_its_check_value() {
        for (kind, value) in [
            (Kind::Crc32, "cbf43926"),
            (Kind::Crc32c, "e3069283"),
            (Kind::Crc64nvme, "ae8b14860a799888"),
            (Kind::Sha1, "f7c3bc1d808e04732adf679965ccc34ca7ae3441"),
            (Kind::Sha256, "15e2b0d3c33891ebb0f1ef609ec419420c20e320ce94c65fbc8c3312448eb225"),
        ] {
            let mut digests = Digests::new(Wanted { md5: true, checksum: Some(kind) });
            digests.continue_content(blake3::Hasher::new());
            digests.update(b"1234");
            digests.update(b"56789");
            let found = digests.finish();
            assert_eq!(hex(&found.checksum.unwrap().value), value, "{kind:?}");
            assert_eq!(hex(&found.md5.unwrap()), "25f9e794323b453885f5181f1b624d0b");
            assert_eq!(found.content, Some(*blake3::hash(b"123456789").as_bytes()));
        }
    }
}
