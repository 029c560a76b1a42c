//! A client of the service `Enrollment`. It shows no certificate, so an expired one is no obstacle. It sends nothing before
//! the handshake has shown a metadata server of the trusted root.

use std::time::Duration;

use dfs_client::{DfsError, ErrorCode, v1};
use dfs_proto::status::from_status;
use dfs_proto::v1::enrollment_client::EnrollmentClient;
use transport::{ChannelPool, Dialer, Expect, Role, Tls};

/// A little more than a server gives an anonymous call.
const CALL_LIMIT: Duration = Duration::from_secs(15);

pub(crate) struct EnrollmentCaller {
    pool: ChannelPool,
    /// The first one is asked first.
    addresses: Vec<String>,
}

impl EnrollmentCaller {
    pub fn new(root_pem: &str, addresses: Vec<String>) -> Result<Self, DfsError> {
        Ok(Self { pool: ChannelPool::new(Dialer::new(Tls::client(root_pem.as_bytes(), None)?)), addresses })
    }

    pub async fn join(&mut self, request: &v1::JoinRequest) -> Result<v1::JoinResponse, DfsError> {
        self.call(async |pool, address| {
            let mut client = EnrollmentClient::new(pool.get(address, &Expect::any(Role::MetadataServer))?);
            Ok(client.join(request.clone()).await.map_err(|status| from_status(&status))?.into_inner())
        })
        .await
    }

    pub async fn renew(
        &mut self,
        request: &v1::RenewCertificateRequest,
    ) -> Result<v1::RenewCertificateResponse, DfsError> {
        self.call(async |pool, address| {
            let mut client = EnrollmentClient::new(pool.get(address, &Expect::any(Role::MetadataServer))?);
            Ok(client
                .renew_certificate(request.clone())
                .await
                .map_err(|status| from_status(&status))?
                .into_inner())
        })
        .await
    }

    pub async fn admin_challenge(
        &mut self,
        request: &v1::GetAdminChallengeRequest,
    ) -> Result<v1::AdminChallenge, DfsError> {
        self.call(async |pool, address| {
            let mut client = EnrollmentClient::new(pool.get(address, &Expect::any(Role::MetadataServer))?);
            Ok(client
                .get_admin_challenge(request.clone())
                .await
                .map_err(|status| from_status(&status))?
                .into_inner())
        })
        .await
    }

    pub async fn recover_admin(
        &mut self,
        request: &v1::RecoverAdminRequest,
    ) -> Result<v1::RecoveredAdmin, DfsError> {
        self.call(async |pool, address| {
            let mut client = EnrollmentClient::new(pool.get(address, &Expect::any(Role::MetadataServer))?);
            Ok(client
                .recover_admin(request.clone())
                .await
                .map_err(|status| from_status(&status))?
                .into_inner())
        })
        .await
    }

    /// Tries each server once. All calls are idempotent.
    async fn call<T>(
        &mut self,
        attempt: impl AsyncFn(&ChannelPool, &str) -> Result<T, DfsError>,
    ) -> Result<T, DfsError> {
        let mut causes = Vec::new();
        for _ in 0..self.addresses.len() {
            let address = &self.addresses[0];
            match tokio::time::timeout(CALL_LIMIT, attempt(&self.pool, address)).await {
                Ok(Err(error)) if error.is_retryable() => causes.push(error.message),
                Ok(outcome) => return outcome,
                Err(_) => causes.push(format!("{address} did not respond in time")),
            }
            self.addresses.rotate_left(1);
        }
        Err(DfsError::new(
            ErrorCode::Unavailable,
            format!("no metadata server of the cluster took the call: {}", causes.join("; ")),
        ))
    }
}
