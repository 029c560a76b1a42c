//! How far the audit log of each metadata server goes, by its name.

use dfs_proto::v1;

use super::Tail;
use super::codec::row;

row!(AuditEnds: AuditEnd, Tail => v1::AuditEndRow);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        let end = v1::AuditEnd { next: 3, hash: vec![9; 2].into() };
        let row = v1::AuditEndRow { end: Some(end), unix_ms: 5 };
        golden::<AuditEnds>(Tail("m1".into()), row, "996d31", "010a060803120209091005");
    }
}
