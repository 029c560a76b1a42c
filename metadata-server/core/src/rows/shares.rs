//! What apply needs to move and end bound links and grants.

use dfs_proto::v1;
use dfs_types::{BucketId, CredentialId};

use super::codec::{Part, Tail, row};
use super::key::KeySink;
use super::versions::Newest;

/// (bucket, prefix that ends with a slash).
pub type FolderKey = (BucketId, Tail);

row!(
    /// (bucket, key, link), for bound links.
    LinksByKey: LinkByKey, (BucketId, Terminated, CredentialId) => ());
row!(
    /// A folder that has a bound link or grant.
    SharedFolders: SharedFolder, FolderKey => v1::SharedFolderRow);
row!(
    /// A shared folder whose last known file is gone. Ticks look through the rest of its trash.
    EmptiedFolders: EmptiedFolder, FolderKey => ());
row!(
    /// (bucket, number of the rename).
    FormerNames: FormerName, (BucketId, Newest) => v1::FormerNameRow);

/// A key in the middle of a row's key. It ends with a zero byte, which no key has.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Terminated(pub String);

impl Part for Terminated {
    fn write(&self, out: &mut impl KeySink) {
        out.extend_from_slice(self.0.as_bytes());
        out.push(0);
    }
    fn read(bytes: &mut &[u8]) -> Option<Self> {
        let end = bytes.iter().position(|byte| *byte == 0)?;
        let text = std::str::from_utf8(&bytes[..end]).ok()?.to_owned();
        *bytes = &bytes[end + 1..];
        Some(Self(text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        let (bucket, folder) = (BucketId([1; 16]), Tail("a/".into()));
        golden::<LinksByKey>(
            (bucket, Terminated("a".into()), CredentialId([2; 16])),
            (),
            "e801010101010101010101010101010101610002020202020202020202020202020202",
            "01",
        );
        golden::<SharedFolders>(
            (bucket, folder.clone()),
            v1::SharedFolderRow { counted_to: "a/b".into(), live: 2, lost_marker: true },
            "e901010101010101010101010101010101612f",
            "010a03612f6210021801",
        );
        golden::<EmptiedFolders>((bucket, folder), (), "ea01010101010101010101010101010101612f", "01");
        golden::<FormerNames>(
            (bucket, Newest(1)),
            v1::FormerNameRow { from: "a/".into(), to: "b/".into(), position: 3, ..Default::default() },
            "eb01010101010101010101010101010101fffffffffffffffe",
            "010a02612f1202622f1803",
        );
    }
}
