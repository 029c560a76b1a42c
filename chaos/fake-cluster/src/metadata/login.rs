//! Logins. Nobody has a password here, so only an invitation begins a session.

use dfs_proto::v1::login_server::{Login, LoginServer};
use dfs_proto::v1::{LoginRequest, SessionTokens};
use dfs_types::ErrorCode;
use tonic::{Request, Response, Status};

use super::error;

/// The token of ann's invitation.
pub const INVITATION: &str = "dfsi_test_invitation";

pub struct Service;

pub fn service() -> LoginServer<Service> {
    LoginServer::new(Service)
}

#[tonic::async_trait]
impl Login for Service {
    async fn login(&self, request: Request<LoginRequest>) -> Result<Response<SessionTokens>, Status> {
        let LoginRequest { user, password, invitation, .. } = request.into_inner();
        if user != "ann" || password.is_empty() || invitation != INVITATION {
            return Err(error(ErrorCode::Unauthenticated));
        }
        Ok(Response::new(SessionTokens {
            access_token: "dfs_test_key".to_owned(),
            user,
            ..Default::default()
        }))
    }
}
