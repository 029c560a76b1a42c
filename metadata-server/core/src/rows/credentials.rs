//! Credentials, by id and by principal. The first API key of a principal has no row here: its hash stands in the row of
//! the principal.

use dfs_proto::v1;
use dfs_types::{CredentialId, PrincipalId};

use super::codec::row;

row!(Credentials: Credential, CredentialId => v1::CredentialRow);
row!(
    /// (principal, credential).
    CredentialsByPrincipal: CredentialByPrincipal, (PrincipalId, CredentialId) => ());
row!(
    /// Every S3 key pair that was ever imported. The row outlives its credential, so a revoked pair cannot come back.
    /// From level 13, also the secret of each revoked root key.
    ImportedAccessKeys: ImportedAccessKey, CredentialId => ());
row!(
    /// (hash of issuer and subject) -> credential.
    CredentialsByIdentity: CredentialByIdentity, [u8; 32] => v1::IdRow);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        let row = v1::CredentialRow {
            principal_id: vec![2; 16].into(),
            kind: v1::CredentialKind::ApiKey.into(),
            label: "ci".into(),
            expires_ms: 5,
            ..Default::default()
        };
        golden::<Credentials>(
            CredentialId([1; 16]),
            row,
            "1301010101010101010101010101010101",
            "011210020202020202020202020202020202021801320263694005",
        );
        golden::<ImportedAccessKeys>(CredentialId([1; 16]), (), "c801010101010101010101010101010101", "01");
        golden::<CredentialsByIdentity>(
            [2; 32],
            v1::IdRow { id: vec![1; 16].into() },
            "d80202020202020202020202020202020202020202020202020202020202020202",
            "010a1001010101010101010101010101010101",
        );
        golden::<CredentialsByPrincipal>(
            (PrincipalId([2; 16]), CredentialId([1; 16])),
            (),
            "140202020202020202020202020202020201010101010101010101010101010101",
            "01",
        );
    }
}
