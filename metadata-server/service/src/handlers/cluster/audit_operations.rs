//! The names that records of the audit log have as their operation, for a picker.

use dfs_proto::v1;
use dfs_types::DfsError;

use crate::pipeline::Method;
use crate::pipeline::session::Session;

/// What is recorded without being a method that users call.
const OTHER_OPERATIONS: &[&str] = &[
    "Admit",
    "AssumeRole",
    "Backup",
    "Call",
    "CheckPieces",
    "Connect",
    "EnrollServer",
    "FinishOidc",
    "Join",
    "Login",
    "MinioAdmin",
    "OpenLink",
    "Recover",
    "RecoverAdmin",
    "RegisterNode",
    "RenewCertificate",
    "Request",
    "Restore",
    "Server",
    "Survey",
];

impl Session {
    pub(crate) async fn list_audit_operations(
        &self,
        _: v1::ListAuditOperationsRequest,
    ) -> Result<v1::ListAuditOperationsResponse, DfsError> {
        let methods =
            Method::ALL.iter().filter(|method| method.right().is_some()).map(|method| method.as_str());
        let mut operations: Vec<String> =
            methods.chain(OTHER_OPERATIONS.iter().copied()).map(str::to_owned).collect();
        operations.sort_unstable();
        Ok(v1::ListAuditOperationsResponse { operations })
    }
}
