//! The certificates of servers that no server accepts any more. They are one row, because all of them are read at once.

use dfs_proto::v1;

use super::codec::row;
use super::meta::Field;

row!(
    /// Does not exist before the first certificate is revoked.
    RevokedCertificates: RevokedCertificates, Field<0> => v1::RevokedCertificatesRow);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        let certificate = v1::ServerCertificate {
            fingerprint: vec![7; 4].into(),
            server: "chunk-server/n1".into(),
            expires_unix_ms: 9,
        };
        let revoked = v1::RevokedCertificate {
            certificate: Some(certificate),
            revoked_by: vec![1; 2].into(),
            unix_ms: 3,
        };
        let row = v1::RevokedCertificatesRow { certificates: vec![revoked], position: 65536 };
        golden::<RevokedCertificates>(
            Field,
            row,
            "9c00",
            "010a210a190a0407070707120f6368756e6b2d7365727665722f6e31180912020101180310808004",
        );
    }
}
