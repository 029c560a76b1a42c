//! Keys for the tokens of sessions, by id.

use dfs_proto::v1;
use dfs_types::SigningKeyId;

use super::codec::row;

row!(SigningKeys: SigningKey, SigningKeyId => v1::SigningKeyRow);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        let row = v1::SigningKeyRow {
            modulus: vec![9; 2].into(),
            exponent: vec![1, 0, 1].into(),
            created_ms: 5,
            ..Default::default()
        };
        golden::<SigningKeys>(
            SigningKeyId([1; 16]),
            row,
            "1701010101010101010101010101010101",
            "010a02090912030100012805",
        );
    }
}
