//! Results of requests, so that a repeated request gets the same answer and does not run again. There is an
//! index by position, so that old ones can be forgotten.

use dfs_proto::v1;
use dfs_types::{PrincipalId, RequestId};

use super::codec::row;

row!(Requests: Request, (PrincipalId, RequestId) => v1::RequestRow);
row!(
    /// (position, caller, request id).
    RequestsByPosition: RequestByPosition, (u64, PrincipalId, RequestId) => ());

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        let key = (PrincipalId([1; 16]), RequestId([7; 16]));
        golden::<Requests>(
            key,
            v1::RequestRow { position: 65536, result: None, fingerprint: Default::default() },
            "700101010101010101010101010101010107070707070707070707070707070707",
            "0108808004",
        );
        golden::<Requests>(
            key,
            v1::RequestRow { position: 65536, result: None, fingerprint: vec![9; 2].into() },
            "700101010101010101010101010101010107070707070707070707070707070707",
            "01088080041a020909",
        );
        golden::<RequestsByPosition>(
            (65536, key.0, key.1),
            (),
            "7100000000000100000101010101010101010101010101010107070707070707070707070707070707",
            "01",
        );
    }
}
