//! The audit log of changes: a row for each entry that changed something on somebody's behalf, numbered from 1.

use dfs_proto::v1;

use super::codec::row;

row!(Changes: Change, u64 => v1::ChangesRow);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::audit::End;
    use crate::rows::testing::golden;
    use prost::Message as _;

    /// With the record inside, whose format is that of the members' own files too.
    #[test]
    fn rows() {
        let asked = v1::Asked {
            operation: "Rename".into(),
            path: "/photos/a".into(),
            details: "to=\"/photos/b\"".into(),
            address: vec![10, 0, 0, 7].into(),
            request_id: "r-1".into(),
        };
        let record = v1::AuditRecord {
            unix_ms: 1000,
            asked: Some(asked),
            principal_id: vec![1; 16].into(),
            credential_id: vec![2; 16].into(),
            request_id: vec![3; 16].into(),
            position: 65536,
            ..Default::default()
        };
        let mut end = End::START;
        let block = end.append(vec![record.encode_to_vec().into()]);
        golden::<Changes>(
            7,
            v1::ChangesRow { block: Some(block), bytes_before: 5 },
            "980000000000000007",
            "010a93010801122000000000000000000000000000000000000000000000000000000000000000001a6d08e807122e0a0652656e\
             616d6512092f70686f746f732f611a0e746f3d222f70686f746f732f622222040a0000072a03722d311a10010101010101010101\
             0101010101010122100202020202020202020202020202020232100303030303030303030303030303030340808004\
             1005",
        );
    }
}
