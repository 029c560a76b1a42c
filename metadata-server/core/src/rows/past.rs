//! Past versions: those that are not current any more, and stay until somebody deletes them by their number. Between them
//! a file can have any number of versions that are only kept for a while, and nobody should have to look at those.
//!
//! With only a flag in the version's row, a page of a listing would have to read all versions that are merely kept, to find
//! the next one that S3 shows.

use dfs_types::FileId;

use super::codec::row;
use super::versions::Newest;

row!(
    /// (file, inverted version), as in the rows of versions.
    PastVersions: PastVersion, (FileId, Newest) => ());

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        golden::<PastVersions>(
            (FileId([2; 16]), Newest(65536)),
            (),
            "a202020202020202020202020202020202fffffffffffeffff",
            "01",
        );
    }
}
