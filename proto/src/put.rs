//! Sends a chunk to a node: first the header, then the bytes when the node says that it has memory for them.
//! Clients use this, and chunk servers that forward a chunk. The bytes are not copied (`frames.rs`).

use std::pin::pin;
use std::time::Duration;

use dfs_types::cache::LruCache;
use dfs_types::limits::MAX_NODES;
use futures::future::{Either, select};
use futures::{Stream, StreamExt as _};
use tonic::body::Body;
use tonic::codec::Codec as _;
use tonic::codegen::http::StatusCode;
use tonic::transport::Channel;
use tonic::{IntoStreamingRequest, Request, Status, Streaming};

use crate::codec::SizedCodec;
use crate::frames::{self, Encoded, NodeChannel};
use crate::v1::chunk_data_client::ChunkDataClient;
use crate::v1::{PutRequest, PutResponse, put_request::Part};

pub const PATH: &str = "/dfs.v1.ChunkData/Put";
/// Ample for the receipts and failures of all nodes of a chunk.
const MAX_ANSWER_BYTES: usize = 320 * 1024;

/// A server that knows `ask_first` begins to answer at once. One of release 0.1 waits for the bytes. So after
/// this time they are sent without an answer.
pub const FIRST_ANSWER: Duration = Duration::from_millis(100);

/// The connection to a node on which [`put`] can make its call.
pub trait PutChannel {
    /// Begins the call, and returns its responses.
    fn open(
        self,
        request: Request<impl Stream<Item = PutRequest> + Send + 'static>,
    ) -> impl Future<Output = Result<Streaming<PutResponse>, Status>> + Send;
}

impl PutChannel for Channel {
    async fn open(
        self,
        request: Request<impl Stream<Item = PutRequest> + Send + 'static>,
    ) -> Result<Streaming<PutResponse>, Status> {
        Over(self).open(request).await
    }
}

/// Any other connection to a node.
pub struct Over<C>(pub C);

impl<C: NodeChannel> PutChannel for Over<C> {
    async fn open(
        mut self,
        request: Request<impl Stream<Item = PutRequest> + Send + 'static>,
    ) -> Result<Streaming<PutResponse>, Status> {
        let answers = frames::call(&mut self.0, PATH, request.map(body)).await?;
        let decoder = SizedCodec::<PutRequest, PutResponse>::default().decoder();
        Ok(Streaming::new_response(decoder, answers, StatusCode::OK, None, Some(MAX_ANSWER_BYTES)))
    }
}

/// What programs for release 0.8 pass. It copies the bytes.
impl PutChannel for &mut ChunkDataClient<Channel> {
    async fn open(
        self,
        request: Request<impl Stream<Item = PutRequest> + Send + 'static>,
    ) -> Result<Streaming<PutResponse>, Status> {
        Ok(self.put(request).await?.into_inner())
    }
}

/// Makes the call. The stream of `request` must give the header and then wait until `send_bytes` is called.
/// `too_late` must end after [`FIRST_ANSWER`].
///
/// # Errors
/// The status of the call.
pub async fn put(
    node: impl PutChannel,
    request: impl IntoStreamingRequest<Message = PutRequest>,
    too_late: impl Future<Output = ()>,
    send_bytes: impl Fn(),
) -> Result<PutResponse, Status> {
    exchange(node, request, too_late, send_bytes, || {}).await
}

/// The nodes that have asked for the bytes of a put, and so are not of release 0.1. Such a node gets no bytes unasked, however
/// late it answers: it is busy then, and would refuse them. They would also fill the window of its connection, and so stop the
/// puts that it has admitted.
pub struct AskingNodes(LruCache<String, ()>);

impl Default for AskingNodes {
    fn default() -> Self {
        Self(LruCache::with_max_entries(MAX_NODES))
    }
}

impl AskingNodes {
    /// As [`put`], to the node with this id.
    ///
    /// # Errors
    /// The status of the call.
    pub async fn put(
        &self,
        id: &str,
        node: impl PutChannel,
        request: impl IntoStreamingRequest<Message = PutRequest>,
        too_late: impl Future<Output = ()>,
        send_bytes: impl Fn(),
    ) -> Result<PutResponse, Status> {
        let too_late = async {
            too_late.await;
            if self.0.get(id).is_some() {
                std::future::pending::<()>().await;
            }
        };
        exchange(node, request, too_late, send_bytes, || self.0.insert(id.to_owned(), ())).await
    }

    /// For a node that has stalled, because an older program may have replaced it.
    pub fn forget(&self, id: &str) {
        self.0.remove(&id.to_owned());
    }
}

async fn exchange(
    node: impl PutChannel,
    request: impl IntoStreamingRequest<Message = PutRequest>,
    too_late: impl Future<Output = ()>,
    send_bytes: impl Fn(),
    on_asked: impl Fn(),
) -> Result<PutResponse, Status> {
    let call = node.open(request.into_streaming_request());
    let answer = match select(pin!(call), pin!(too_late)).await {
        Either::Left((answer, _)) => answer,
        Either::Right(((), answer)) => {
            send_bytes();
            answer.await
        }
    };
    let mut answers = answer?;
    let mut result = None;
    // The answers are read to the end. Otherwise the call would be reset.
    while let Some(answer) = answers.message().await? {
        // The result has at least one receipt.
        match answer.receipts.is_empty() {
            true => {
                on_asked();
                send_bytes();
            }
            false => result = Some(answer),
        }
    }
    result.ok_or_else(|| Status::internal("the node ended the put without a result"))
}

pub(crate) fn body(messages: impl Stream<Item = PutRequest> + Send + 'static) -> Body {
    let encoded = messages.map(|message| match message.part {
        Some(Part::Data(data)) => Encoded::data(data),
        _ => Encoded::whole(&message),
    });
    frames::request(encoded.boxed())
}
