//! The part of MinIO's admin API that set-up scripts use through `mc admin`: which command a request is, and which name one of
//! MinIO's users or groups has here.

use dfs_types::limits::MAX_PRINCIPAL_NAME_BYTES;

/// Before the version of the API.
pub const PREFIX: &str = "/minio/admin/";
/// Of a request. MinIO allows a policy 20 KiB.
pub const MAX_BODY_BYTES: usize = 32 * 1024;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AdminCommand {
    AddUser,
    UserInfo,
    ListUsers,
    RemoveUser,
    SetUserStatus,
    /// `mc admin user info` asks for each group of the user.
    GroupInfo,
    CreatePolicy,
    PolicyInfo,
    ListPolicies,
    AttachPolicy,
    DetachPolicy,
    AddServiceAccount,
    ServiceAccountInfo,
    ListServiceAccounts,
    /// The service accounts of several users.
    ListAccessKeys,
    RemoveServiceAccount,
}

impl AdminCommand {
    /// None: it is not supported.
    pub fn of(method: &str, path: &str) -> Option<Self> {
        Some(match (method, path.strip_prefix(PREFIX)?.strip_prefix("v3/")?) {
            ("PUT", "add-user") => Self::AddUser,
            ("GET", "user-info") => Self::UserInfo,
            ("GET", "list-users") => Self::ListUsers,
            ("DELETE", "remove-user") => Self::RemoveUser,
            ("PUT", "set-user-status") => Self::SetUserStatus,
            ("GET", "group") => Self::GroupInfo,
            ("PUT", "add-canned-policy") => Self::CreatePolicy,
            ("GET", "info-canned-policy") => Self::PolicyInfo,
            ("GET", "list-canned-policies") => Self::ListPolicies,
            ("POST", "idp/builtin/policy/attach") => Self::AttachPolicy,
            ("POST", "idp/builtin/policy/detach") => Self::DetachPolicy,
            ("PUT", "add-service-account") => Self::AddServiceAccount,
            ("GET", "info-service-account") => Self::ServiceAccountInfo,
            ("GET", "list-service-accounts") => Self::ListServiceAccounts,
            ("GET", "list-access-keys-bulk") => Self::ListAccessKeys,
            ("DELETE", "delete-service-account") => Self::RemoveServiceAccount,
            _ => return None,
        })
    }

    pub fn is_read(self) -> bool {
        matches!(
            self,
            Self::UserInfo
                | Self::ListUsers
                | Self::GroupInfo
                | Self::PolicyInfo
                | Self::ListPolicies
                | Self::ServiceAccountInfo
                | Self::ListServiceAccounts
                | Self::ListAccessKeys
        )
    }
}

/// The name here of a user or group of MinIO. It leaves space for a number, which it gets if the name is taken.
pub fn valid_name(source: &str) -> String {
    let valid =
        |c: char| if c.is_ascii_alphanumeric() || "._-@+".contains(c) { c.to_ascii_lowercase() } else { '-' };
    source.chars().map(valid).take(MAX_PRINCIPAL_NAME_BYTES - 6).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_has_one_method_and_one_version() {
        assert_eq!(AdminCommand::of("PUT", "/minio/admin/v3/add-user"), Some(AdminCommand::AddUser));
        assert_eq!(AdminCommand::of("GET", "/minio/admin/v3/add-user"), None);
        assert_eq!(AdminCommand::of("PUT", "/minio/admin/v4/add-user"), None);
        assert_eq!(AdminCommand::of("PUT", "/photos/admin/v3/add-user"), None);
    }
}
