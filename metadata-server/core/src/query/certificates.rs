//! Which certificates of servers are revoked.

use dfs_proto::v1;
use dfs_types::DfsError;

use crate::kv::KvRead;
use crate::rows;
use crate::rows::meta::Field;
use crate::rows::revoked_certificates::RevokedCertificates;

pub fn revoked_certificates(kv: &dyn KvRead) -> Result<v1::RevokedCertificatesRow, DfsError> {
    Ok(rows::get::<RevokedCertificates>(kv, &Field)?.unwrap_or_default())
}
