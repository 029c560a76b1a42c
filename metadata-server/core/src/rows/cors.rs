//! CORS rules of buckets. They are not sealed: any member tells them to gateways, for browsers that nobody knows.

use dfs_proto::v1;
use dfs_types::BucketId;

use super::codec::row;

row!(
    /// (bucket).
    Cors: Cors, BucketId => v1::CorsRow);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::testing::golden;

    #[test]
    fn rows() {
        let rule = v1::CorsRule { methods: vec!["GET".into()], max_age_s: Some(5), ..Default::default() };
        golden::<Cors>(
            BucketId([1; 16]),
            v1::CorsRow { rules: vec![rule] },
            "aa01010101010101010101010101010101",
            "010a071a034745543005",
        );
    }
}
