//! Who gets certificates from the cluster: its issuing CA, join tokens, and the keys of enrolled servers.

use dfs_proto::v1;

use super::Tail;
use super::codec::row;
use super::meta::Field;

row!(
    /// Does not exist in a cluster whose certificates all come from the offline root.
    Issuer: Issuer, Field<0> => v1::IssuerRow);
row!(
    /// By the id of the token.
    JoinTokens: JoinToken, [u8; 8] => v1::JoinTokenRow);
row!(
    /// By the name of the server. A row outlives its server, so that no joiner gets the name again.
    EnrolledServers: EnrolledServer, Tail => v1::EnrolledServer);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        let issuer = v1::IssuerRow { wrapped_key: vec![9].into(), ..Default::default() };
        golden::<Issuer>(Field, issuer, "c000", "011a0109");
        let token = v1::JoinTokenRow { secret_hash: vec![7].into(), admitted: true, ..Default::default() };
        golden::<JoinTokens>([7; 8], token, "c10707070707070707", "010a01072801");
        let server = v1::EnrolledServer { role: 2, name: "a".into(), ..Default::default() };
        golden::<EnrolledServers>(Tail("a".into()), server, "c261", "010802120161");
    }
}
