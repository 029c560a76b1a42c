//! Labels: short facts beside a version or a part, such as its ETag. They are sealed with the key of the bucket
//! (`crates/chunk-format/src/label.rs`), so only the leader can read them.

use bytes::{Bytes, BytesMut};
use chunk_format::keys::Kek;
use chunk_format::label::{Etag, PartLabel};
use dfs_proto::v1;
use dfs_proto::v1::checksum::Kind;
use dfs_types::{DfsError, Entropy, ErrorCode};

use crate::keyring::Keyring;
use crate::pipeline::session::Session;

fn invalid(message: impl Into<String>) -> DfsError {
    DfsError::new(ErrorCode::InvalidArgument, message)
}

fn digest(bytes: &[u8]) -> Result<[u8; 16], DfsError> {
    let wrong = |_| invalid(format!("the digest of an ETag has 16 bytes, not {}", bytes.len()));
    bytes.try_into().map_err(wrong)
}

/// Refuses an ETag that cannot be one.
pub(crate) fn check_etag(etag: Option<&v1::EntityTag>) -> Result<(), DfsError> {
    etag.map_or(Ok(()), |etag| digest(&etag.digest).map(drop))
}

/// The ETag that a caller gave for a version. Empty: the caller gave none. Below feature level 4 apply does not store it.
pub(crate) fn seal_etag(
    kek: &Kek,
    etag: Option<&v1::EntityTag>,
    entropy: &dyn Entropy,
) -> Result<Bytes, DfsError> {
    let Some(etag) = etag else { return Ok(Bytes::new()) };
    Ok(Etag { digest: digest(&etag.digest)?, parts: etag.parts }.seal(kek, entropy).into())
}

/// Opens the ETags of the versions in a bucket. The key of the bucket is unwrapped for the first one, and only once.
pub(crate) struct Etags<'a> {
    keyring: &'a Keyring,
    bucket: &'a v1::BucketRow,
    kek: Option<Kek>,
}

impl<'a> Etags<'a> {
    pub fn of(session: &'a Session, bucket: &'a v1::BucketRow) -> Self {
        Self::with(&session.parts().keyring, bucket)
    }

    pub fn with(keyring: &'a Keyring, bucket: &'a v1::BucketRow) -> Self {
        Self { keyring, bucket, kek: None }
    }

    /// The key of the bucket.
    pub fn kek(&mut self) -> Result<&Kek, DfsError> {
        Ok(match &mut self.kek {
            Some(kek) => kek,
            none => none.insert(self.keyring.kek_of(self.bucket)?),
        })
    }

    /// None: who wrote the version gave none.
    pub fn open(&mut self, sealed: &[u8]) -> Result<Option<v1::EntityTag>, DfsError> {
        let etag = self.unseal(sealed)?;
        Ok(etag.map(|etag| v1::EntityTag { digest: etag.digest.to_vec().into(), parts: etag.parts }))
    }

    /// The same for a list, whose digests share the allocation of `digests`.
    pub fn open_into(
        &mut self,
        sealed: &[u8],
        digests: &mut BytesMut,
    ) -> Result<Option<v1::EntityTag>, DfsError> {
        Ok(self.unseal(sealed)?.map(|etag| {
            digests.extend_from_slice(&etag.digest);
            v1::EntityTag { digest: digests.split().freeze(), parts: etag.parts }
        }))
    }

    fn unseal(&mut self, sealed: &[u8]) -> Result<Option<Etag>, DfsError> {
        Ok(if sealed.is_empty() { None } else { Etag::open(self.kek()?, sealed) })
    }
}

/// How many bytes a checksum of this kind has.
fn checksum_bytes(kind: Kind) -> usize {
    match kind {
        Kind::Unspecified => 0,
        Kind::Crc32 | Kind::Crc32c => 4,
        Kind::Crc64nvme => 8,
        Kind::Sha1 => 20,
        Kind::Sha256 => 32,
    }
}

/// What is kept of a part. It must have an ETag, because a completion names parts by their ETags.
pub(crate) fn part_label(request: &v1::PutPartRequest) -> Result<PartLabel, DfsError> {
    let etag = request.etag.as_ref().ok_or_else(|| invalid("a part needs an ETag"))?;
    let digest = digest(&etag.digest)?;
    let mut label = PartLabel { digest, parts: etag.parts, checksum_kind: 0, checksum: [0; 32] };
    if let Some(checksum) = &request.checksum {
        let kind = checksum.kind();
        if kind == Kind::Unspecified || checksum.value.len() != checksum_bytes(kind) {
            return Err(invalid("the checksum is of no known kind, or has the length of another one"));
        }
        label.checksum_kind = kind as u8;
        label.checksum[..checksum.value.len()].copy_from_slice(&checksum.value);
    }
    Ok(label)
}

/// A part as lists show it.
pub(crate) fn shown_part(kek: &Kek, number: u32, row: &v1::PartRow) -> v1::PartInfo {
    let label = PartLabel::open(kek, &row.sealed);
    let checksum = label.and_then(|label| {
        let kind = Kind::try_from(i32::from(label.checksum_kind)).ok()?;
        let value = Bytes::copy_from_slice(&label.checksum[..checksum_bytes(kind)]);
        (kind != Kind::Unspecified).then(|| v1::Checksum { kind: kind.into(), value })
    });
    v1::PartInfo {
        number,
        size: row.size,
        etag: label.map(|label| v1::EntityTag { digest: label.digest.to_vec().into(), parts: label.parts }),
        checksum,
        unix_ms: row.unix_ms,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_types::{OsEntropy, Secret};

    fn put(digest: usize, checksum: Option<(Kind, usize)>) -> v1::PutPartRequest {
        v1::PutPartRequest {
            etag: Some(v1::EntityTag { digest: vec![1; digest].into(), parts: 1 }),
            checksum: checksum
                .map(|(kind, bytes)| v1::Checksum { kind: kind.into(), value: vec![2; bytes].into() }),
            ..Default::default()
        }
    }

    #[test]
    fn parts_are_shown_with_what_they_were_put_with() {
        let kek = Kek { generation: 1, secret: Secret::new([7; 32]) };
        let kinds =
            [(Kind::Crc32, 4), (Kind::Crc32c, 4), (Kind::Crc64nvme, 8), (Kind::Sha1, 20), (Kind::Sha256, 32)];
        for checksum in kinds.map(Some).into_iter().chain([None]) {
            let request = put(16, checksum);
            let sealed = part_label(&request).unwrap().seal(&kek, &OsEntropy);
            let row = v1::PartRow { size: 5, sealed: sealed.into(), ..Default::default() };
            let shown = shown_part(&kek, 3, &row);
            assert_eq!((shown.number, shown.size), (3, 5));
            assert_eq!((shown.etag, shown.checksum), (request.etag, request.checksum));
        }
    }

    #[test]
    fn hashes_of_wrong_lengths_are_refused() {
        let bad = [
            v1::PutPartRequest::default(),
            put(15, None),
            put(16, Some((Kind::Crc32, 5))),
            put(16, Some((Kind::Unspecified, 0))),
        ];
        for request in bad {
            assert_eq!(part_label(&request).unwrap_err().code, ErrorCode::InvalidArgument, "{request:?}");
        }
        let kek = Kek { generation: 1, secret: Secret::new([7; 32]) };
        let short = v1::EntityTag { digest: vec![1; 4].into(), parts: 0 };
        assert!(seal_etag(&kek, Some(&short), &OsEntropy).is_err());
        assert!(seal_etag(&kek, None, &OsEntropy).unwrap().is_empty());
    }
}
