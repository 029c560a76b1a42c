//! The operations by name. `metadata.proto` declares them, and `dfs_proto::metadata_methods!` makes a table of that
//! (name, function, messages). The dispatcher and what decodes requests are generated from it.
//!
//! The right that each operation needs stands under the same name in [`metadata_core::rights`]: an operation without a
//! right does not compile.

pub(crate) use dfs_proto::metadata_methods;
use dfs_types::{DfsError, ErrorCode};
use metadata_core::authz::{self, AccessRequest, Viewer};
use metadata_core::kv::KvRead;
use metadata_core::rights::{self, Right};

/// Calls `$then!` with the operations of the `Cluster` gRPC service.
macro_rules! cluster_methods {
    ($then:ident) => {
        $then! {
            RegisterNode, register_node, RegisterNodeRequest, RegisterNodeResponse;
            Heartbeat, heartbeat, HeartbeatRequest, HeartbeatResponse;
        }
    };
}
pub(crate) use cluster_methods;

/// Calls `$then!` with what a member asks of the leader after it has checked a password or a refresh token.
macro_rules! session_methods {
    ($then:ident) => {
        $then! {
            BeginSession, begin_session, BeginSessionRequest, SessionTokens;
            RenewSession, renew_session, RenewSessionRequest, SessionTokens;
        }
    };
}
pub(crate) use session_methods;

macro_rules! method_enum {
    ($($name:ident, $function:ident, $request:ident, $response:ident;)*) => {
        /// An operation, by its name in the .proto files.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Method {
            $($name,)*
            /// Chunk servers alone, by certificate.
            RegisterNode,
            /// Chunk servers alone, by certificate.
            Heartbeat,
            /// A follower that does not know an API key or a session asks the leader.
            Authenticate,
            /// A member checks a login, and asks the leader for the hash of the password.
            FindPassword,
            /// A member checks a signature, and asks the leader for an S3 key that it does not know.
            FindS3Key,
            /// A gateway asks a member about published files, and the leader answers.
            AskPublished,
            /// A machine asks a member to join or to renew a certificate, and the leader answers.
            Enroll,
            /// A member has verified a token of an identity provider, and the leader applies its claims.
            Federate,
            /// A member has verified a request to MinIO's admin API, and the leader runs it.
            MinioAdmin,
            /// A follower has a batch of reads, and asks the leader how far it must have applied the log.
            ReadIndex,
            /// Members alone, for somebody who has shown a password.
            BeginSession,
            /// Members alone, for somebody who has shown a refresh token.
            RenewSession,
        }

        impl Method {
            pub const ALL: &'static [Method] = &[
                $(Method::$name,)*
                Method::RegisterNode,
                Method::Heartbeat,
                Method::Authenticate,
                Method::FindPassword,
                Method::FindS3Key,
                Method::AskPublished,
                Method::Enroll,
                Method::Federate,
                Method::MinioAdmin,
                Method::ReadIndex,
                Method::BeginSession,
                Method::RenewSession,
            ];

            /// The name on the wire, in logs and metrics.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Method::$name => stringify!($name),)*
                    Method::RegisterNode => "RegisterNode",
                    Method::Heartbeat => "Heartbeat",
                    Method::Authenticate => "Authenticate",
                    Method::FindPassword => "FindPassword",
                    Method::FindS3Key => "FindS3Key",
                    Method::AskPublished => "AskPublished",
                    Method::Enroll => "Enroll",
                    Method::Federate => "Federate",
                    Method::MinioAdmin => "MinioAdmin",
                    Method::ReadIndex => "ReadIndex",
                    Method::BeginSession => "BeginSession",
                    Method::RenewSession => "RenewSession",
                }
            }

            pub fn from_name(name: &str) -> Option<Method> {
                match name {
                    $(stringify!($name) => Some(Method::$name),)*
                    _ => Method::ALL.iter().rev().copied().find(|method| method.as_str() == name),
                }
            }

            /// Its row in the table of rights; none for what only servers may call.
            fn operation(self) -> Option<rights::Operation> {
                match self {
                    $(Method::$name => Some(rights::Operation::$name),)*
                    Method::BeginSession => Some(rights::Operation::BeginSession),
                    Method::RenewSession => Some(rights::Operation::RenewSession),
                    Method::RegisterNode
                    | Method::Heartbeat
                    | Method::Authenticate
                    | Method::FindPassword
                    | Method::FindS3Key
                    | Method::AskPublished
                    | Method::Enroll
                    | Method::Federate
                    | Method::MinioAdmin
                    | Method::ReadIndex => None,
                }
            }
        }
    };
}
metadata_methods!(method_enum);

impl Method {
    /// The right a principal needs; none: no principal may call it.
    pub fn right(self) -> Option<Right> {
        self.operation().map(rights::Operation::right)
    }

    /// Whether the call can be repeated although it may have run: it changes nothing, or the same thing each time.
    pub fn repeats_safely(self) -> bool {
        !matches!(self.right(), Some(Right::Write | Right::Administer | Right::Account | Right::Internal))
    }

    /// Refuses callers whose role or credential does not allow the operation. What they may do in a bucket is decided
    /// where the bucket is looked up.
    pub fn require(self, kv: &dyn KvRead, viewer: &Viewer) -> Result<(), DfsError> {
        let refused = || DfsError::new(ErrorCode::PermissionDenied, "only servers may call this");
        authz::require(kv, viewer, AccessRequest::Operation(self.operation().ok_or_else(refused)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_proto::v1::Role;

    #[test]
    fn names_read_back() {
        for method in Method::ALL {
            assert_eq!(Method::from_name(method.as_str()), Some(*method));
        }
        assert_eq!(Method::from_name("Nothing"), None);
    }

    #[test]
    fn roles_get_no_more_than_the_table_says() {
        for method in Method::ALL {
            let expected = match method.right() {
                None | Some(Right::Internal) => [false; 4],
                Some(Right::Administer) => [true, false, false, false],
                Some(Right::Write) => [true, true, false, false],
                Some(Right::Read | Right::Observe | Right::Account) => [true, true, true, false],
            };
            let roles = [Role::Admin, Role::User, Role::Readonly, Role::Unspecified];
            let may = |role| {
                let caller = rights::Caller::Principal(role);
                method.operation().is_some_and(|operation| rights::allowed(caller, operation))
            };
            assert_eq!(roles.map(may), expected, "{method:?}");
        }
    }
}
