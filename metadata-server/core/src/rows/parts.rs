//! Multipart uploads, in the order in which they are listed, and their parts. The upload itself, and that of each part, is
//! a row of `uploads.rs`.

use dfs_proto::v1;
use dfs_types::ids::{from_hex, hex};
use dfs_types::{BucketId, UploadId};

use super::Tail;
use super::codec::row;

row!(
    /// (bucket, [`listed_as`]): those that are open.
    Multiparts: Multipart, (BucketId, Tail) => ());
row!(
    /// (multipart upload, number).
    Parts: Part, (UploadId, u32) => v1::PartRow);

/// The key of a multipart upload, and its id. No key has a NUL, so uploads of one key stand together.
pub fn listed_as(key: &str, upload: UploadId) -> Tail {
    Tail(format!("{key}\0{}", hex(upload.as_bytes())))
}

/// The opposite. None if it is not such a text.
pub fn listed(tail: &Tail) -> Option<(&str, UploadId)> {
    let (key, id) = tail.0.split_once('\0')?;
    Some((key, UploadId(from_hex(id)?)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        let upload = UploadId([3; 16]);
        let tail = listed_as("a", upload);
        assert_eq!(listed(&tail), Some(("a", upload)));
        assert_eq!(listed(&Tail("a".into())), None);
        golden::<Multiparts>(
            (BucketId([2; 16]), tail),
            (),
            "a00202020202020202020202020202020261003033303330333033303330333033303330333033303330333033303330333033",
            "01",
        );
        let row = v1::PartRow { upload_id: vec![4; 16].into(), size: 9, ..Default::default() };
        golden::<Parts>(
            (upload, 7),
            row,
            "a10303030303030303030303030303030300000007",
            "010a10040404040404040404040404040404041009",
        );
    }
}
