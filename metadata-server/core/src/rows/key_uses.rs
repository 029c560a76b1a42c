//! The networks from which each API key was used.

use dfs_proto::v1;
use dfs_types::CredentialId;

use super::codec::row;

row!(KeyUses: KeyUse, CredentialId => v1::KeyUseRow);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        golden::<KeyUses>(
            CredentialId([1; 16]),
            v1::KeyUseRow { networks: vec![vec![10, 0, 0].into()] },
            "9a01010101010101010101010101010101",
            "010a030a0000",
        );
    }
}
