//! Asks another member something that only members may ask. It is about the audit log (`audit.rs`) or its workers, and
//! can be asked twice: it reads, or says how far a log goes. So if the connection breaks, it is sent again on a new one.

use std::time::Duration;

use dfs_proto::status::from_status;
use dfs_proto::v1;
use dfs_proto::v1::raft_client::RaftClient;
use dfs_types::limits::MAX_GRPC_MESSAGE_BYTES;
use dfs_types::{DfsError, ErrorCode, NodeId};
use tokio::time::{Instant, timeout_at};
use transport::{ChannelPool, Expect, Role};

use crate::pipeline::route::Tries;
use crate::raft::Member;

/// A member that cannot be reached is asked again for so long.
const PATIENCE: Duration = Duration::from_secs(3);

/// The answer of this member, which can be an error in [`v1::ForwardResponse`].
///
/// # Errors
/// No answer came: why.
pub async fn ask(
    members: &ChannelPool,
    member: &Member,
    question: v1::ForwardRequest,
    deadline: Instant,
) -> Result<v1::ForwardResponse, DfsError> {
    let expect = Expect::server(Role::MetadataServer, NodeId::new(member.name.as_str())?);
    let until = deadline.min(Instant::now() + PATIENCE);
    let mut tries = Tries::new();
    loop {
        let channel = members.get(&member.address, &expect)?;
        let mut client = RaftClient::new(channel).max_decoding_message_size(MAX_GRPC_MESSAGE_BYTES);
        let error = match timeout_at(deadline, client.forward(question.clone())).await {
            Ok(Ok(answer)) => return Ok(answer.into_inner()),
            // A broken connection has no gRPC code of its own. Here it is `unavailable`, like a refused one.
            Ok(Err(status)) => from_status(&status),
            Err(_) => DfsError::new(ErrorCode::Timeout, "it is too slow"),
        };
        if !tries.again(Some(&error), until).await {
            return Err(error);
        }
        members.discard(&member.address, &expect);
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use axum::Router;
    use axum::body::Body;
    use bytes::Bytes;
    use dfs_types::{ClusterId, SystemClock};
    use http::{HeaderMap, HeaderValue, Response};
    use http_body_util::{BodyExt, Full};
    use prost::Message;
    use tokio::io::AsyncReadExt;
    use transport::{Authority, Dialer, Identity, ListenLimits, ServeOptions, Tls, TlsListener};

    use super::*;

    const QUESTION: &str = "member.ReadAudit";

    /// What gRPC sends for one message: a byte that says that it is not compressed, its length, and the status behind it.
    async fn answer() -> Response<Body> {
        let message = v1::ForwardResponse { payload: "found".into(), ..Default::default() }.encode_to_vec();
        let mut sent = vec![0];
        sent.extend((message.len() as u32).to_be_bytes());
        sent.extend(message);
        let mut status = HeaderMap::new();
        status.insert("grpc-status", HeaderValue::from_static("0"));
        Response::new(Body::new(Full::<Bytes>::from(sent).with_trailers(ready(Some(Ok(status))))))
    }

    /// `dfsctl audit search` failed if the connection to a member broke just then. The error of a broken connection has
    /// the gRPC code `Unknown`, and only after `Unavailable` the member was asked again.
    #[tokio::test]
    async fn a_member_is_asked_again_if_its_connection_breaks() {
        let (clock, cluster) = (SystemClock::new(), ClusterId([5; 16]));
        let authority = Authority::create(cluster, &clock).unwrap();
        let identity = Identity::new(cluster, Role::MetadataServer, NodeId::new("m1").unwrap());
        let issued = authority.issue(&identity, &[], &clock).unwrap();
        let (ca, cert, key) = (authority.cert_pem(), &issued.cert_pem, &issued.key_pem);
        let tls = Tls::server(ca.as_bytes(), cert.as_bytes(), key.as_bytes()).unwrap();
        let mut listener =
            TlsListener::bind("127.0.0.1:0", tls.clone(), ListenLimits::default()).await.unwrap();
        let member = Member { name: "m1".into(), raft_id: 1, address: listener.local_addr().to_string() };
        let serving = tokio::spawn(async move {
            let mut first = listener.accept().await.unwrap();
            let mut seen = Vec::new();
            while !seen.windows(QUESTION.len()).any(|part| part == QUESTION.as_bytes()) {
                assert_ne!(first.read_buf(&mut seen).await.unwrap(), 0, "the question comes first");
            }
            drop(first);
            let router = Router::new().fallback(answer);
            transport::serve(listener, router, pending(), ServeOptions::default()).await;
        });

        let members = ChannelPool::new(Dialer::new(tls));
        let question = v1::ForwardRequest { method: QUESTION.into(), ..Default::default() };
        let deadline = Instant::now() + Duration::from_secs(60);
        let answer = ask(&members, &member, question, deadline).await.unwrap();
        assert_eq!(answer.payload, "found");
        serving.abort();
    }
}
