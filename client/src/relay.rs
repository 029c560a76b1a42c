//! Calls that a gateway passes on for a browser, with the retries and request ids of all other calls.

use std::time::Duration;

use bytes::Bytes;
use dfs_proto::{Question, v1};
use tonic::Status;

use crate::credential::ask_encoded;
use crate::outgoing::{AnyAnswer, Encoded};
use crate::{Client, Result};

/// One try has to outlast the server's calls to an identity provider.
const RELAYED_LOGIN_DEADLINE: Duration = Duration::from_secs(60);

#[derive(Default)]
struct EncodedResponse(Bytes);

impl AnyAnswer for EncodedResponse {
    fn set(&mut self, message: Bytes) -> std::result::Result<u64, Status> {
        self.0 = message;
        Ok(0)
    }
}

#[doc(hidden)]
impl Client {
    /// A read with encoded messages. `path` is as in `/dfs.v1.Metadata/Stat`.
    pub async fn relay_read(&self, path: &'static str, message: Bytes) -> Result<Bytes> {
        let (request, mut response) = (Encoded { path, message }, EncodedResponse::default());
        self.inner.rpc.read_encoded(&self.inner.dials, self.operation(), &request, &mut response).await?;
        Ok(response.0)
    }

    /// The same for a change, which is made at most once.
    pub async fn relay_change(
        &self,
        path: &'static str,
        encode: &mut (dyn FnMut(v1::Mutation) -> Bytes + Send),
    ) -> Result<Bytes> {
        let mut response = EncodedResponse::default();
        let mut build = |mutation| Encoded { path, message: encode(mutation) };
        self.inner.rpc.mutate_encoded(&self.inner.dials, self.operation(), &mut build, &mut response).await?;
        Ok(response.0)
    }

    /// A call of the service `Login`, from the address of [`for_caller_at`](Self::for_caller_at).
    pub async fn relay_login<Q: Question>(&self, request: Q) -> Result<Q::Answer> {
        let (request, mut response) = (Encoded::of(&request), Q::Answer::default());
        let (rpc, deadline) = (&self.inner.rpc, self.inner.awake.deadline(RELAYED_LOGIN_DEADLINE));
        ask_encoded(&self.inner.dials, &rpc.servers, &deadline, rpc.caller_address, &request, &mut response)
            .await?;
        Ok(response)
    }
}
