//! Calls for a metadata service that has no leader any more. Each call goes to one server, which answers for itself.
//! Nothing is repeated.

use std::time::Duration;

use dfs_proto::status::from_status;
use dfs_proto::v1;
use dfs_proto::v1::recovery_client::RecoveryClient;
use dfs_types::{DfsError, ErrorCode};
use futures::future::join_all;
use tokio::time::timeout;
use tonic::transport::Channel;

use crate::outgoing::{new_call_id, outgoing};
use crate::{Client, Result};

/// A server asks others that do not answer several times, which takes this long.
const SURVEY_LIMIT: Duration = Duration::from_secs(8);
/// The server copies its log into the new state before it answers.
const RECOVER_LIMIT: Duration = Duration::from_secs(600);

/// How long a transfer of so many bytes may take: at least 1 MiB a second is expected.
pub(crate) fn deadline_for(bytes: u64) -> Duration {
    RECOVER_LIMIT + Duration::from_secs(bytes >> 20)
}

impl Client {
    pub(crate) fn recovery_client(&self, address: &str) -> Result<RecoveryClient<Channel>> {
        Ok(RecoveryClient::new(self.inner.dials.metadata(address)?.channel()))
    }

    pub(crate) fn for_one_server<M>(&self, message: M) -> Result<tonic::Request<M>> {
        let mut request = outgoing(message, &new_call_id());
        request.metadata_mut().insert("authorization", self.inner.rpc.authorization_as_it_is()?);
        Ok(request)
    }

    /// Asks each metadata server that the client knows what it has, and which of the others answer it.
    pub async fn surveys(&self) -> Vec<(String, Result<v1::SurveyResponse>)> {
        let asked = self.metadata_servers().into_iter().map(|address| async move {
            let answer = async {
                let mut client = self.recovery_client(&address)?;
                let answer = client.survey(self.for_one_server(v1::SurveyRequest {})?).await;
                Ok(answer.map_err(|status| from_status(&status))?.into_inner())
            };
            let late =
                || Err(DfsError::new(ErrorCode::Timeout, "the metadata server did not answer in time"));
            let says = timeout(SURVEY_LIMIT, answer).await.unwrap_or_else(|_| late());
            (address, says)
        });
        join_all(asked).await
    }

    /// Admin: makes the metadata server at `address` the only member of a working cluster, because those named are lost
    /// for good. It starts again and leads a moment later. `failed_precondition` if it can see that they are not.
    pub async fn recover(&self, address: &str, lost: &[String]) -> Result<v1::RecoverResponse> {
        let request = self.for_one_server(v1::RecoverRequest { lost: lost.to_vec() })?;
        let mut client = self.recovery_client(address)?;
        let late = |_| {
            DfsError::new(
                ErrorCode::UnknownOutcome,
                "the metadata server did not answer in time. It may have done it",
            )
        };
        let answer = timeout(RECOVER_LIMIT, client.recover(request)).await.map_err(late)?;
        Ok(answer.map_err(|status| from_status(&status))?.into_inner())
    }
}
