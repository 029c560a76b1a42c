//! What is left to do after a bucket's number of copies was changed: its stored files get the same number.

use dfs_proto::v1;
use dfs_types::{BucketId, UploadId};

use super::codec::row;

row!(
    /// (bucket): its files are gone through one after another.
    Conversions: Conversion, BucketId => v1::ConversionRow);
row!(
    /// (manifest): its pages are gone through one after another.
    ManifestConversions: ManifestConversion, UploadId => v1::ManifestConversionRow);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        golden::<Conversions>(
            BucketId([3; 16]),
            v1::ConversionRow { position: 5, files: 9, files_done: 2 },
            "8003030303030303030303030303030303",
            "01080510091802",
        );
        golden::<ManifestConversions>(
            UploadId([3; 16]),
            v1::ManifestConversionRow { next: 64 },
            "8103030303030303030303030303030303",
            "010840",
        );
    }
}
