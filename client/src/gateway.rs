//! What gateways need beside the calls that everybody makes. A gateway serves many users, and acts for each of them with
//! what that user has shown.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use dfs_proto::v1;
use transport::Tls;

use crate::client::Inner;
use crate::credential::{Credential, ask};
use crate::signed::Signed;
use crate::{Client, Config, Result};

impl Client {
    /// The client of a gateway. It shows the gateway's certificate, and acts for nobody until
    /// [`acting_for`](Self::acting_for) says for whom.
    ///
    /// # Errors
    /// `invalid_argument` when the configuration cannot be used.
    pub fn for_gateway(config: Config, tls: Tls) -> Result<Self> {
        Self::with(Config { asks_leader: true, ..config }, tls, Credential::None, true)
    }

    /// From now on, reads that come at once are spread over all metadata servers of the configuration. They stay linearizable.
    /// It holds for all clients that share this one's connections. Only for gateways.
    pub fn use_follower_reads(&self) {
        if let Some(batcher) = &self.inner.rpc.batcher {
            batcher.use_followers();
        }
    }

    /// From now on, chunk servers that have a Unix socket in `dir` are reached through it, and are the first to be asked for a
    /// chunk or sent one. It holds for all clients that share this one's connections. Call it before the first transfer.
    pub fn use_local_sockets(&self, dir: PathBuf) {
        self.inner.dials.dialer().use_sockets(dir);
    }

    /// How many of the chunk servers that were needed so far are reached through a Unix socket.
    pub fn local_nodes(&self) -> usize {
        self.inner.dials.dialer().local_nodes()
    }

    /// How the gets from chunk servers went since the last call, for all clients that share this one's connections. A gateway
    /// reports that in its heartbeat.
    pub fn take_observed_transfers(&self) -> Vec<v1::ObservedTransfers> {
        self.inner.dials.transfers.take()
    }

    /// The same client with this credential: a ticket, an API key, or the access token of a session. It shares connections
    /// and all else.
    ///
    /// # Errors
    /// `invalid_argument` if the text cannot be a credential. No server is asked.
    pub fn acting_for(&self, credential: &str) -> Result<Self> {
        Ok(self.showing(Credential::token(credential)?, self.is_for_plain_http()))
    }

    /// The same client for somebody who has signed this. It goes along with the first call, so nobody has to
    /// [ask](Self::admit) for a ticket before. None if it is too long for that. Only for gateways.
    ///
    /// If the signature is refused, the call fails, and [`admitted`](Self::admitted) says why.
    pub fn acting_for_signer(&self, request: &v1::AdmitRequest) -> Option<Self> {
        Signed::new(request)
            .map(|signed| self.showing(Credential::Signed(Box::new(signed)), self.is_for_plain_http()))
    }

    /// What the metadata service has answered about something that [went along](Self::acting_for_signer). None if no call was
    /// answered yet.
    pub fn admitted(&self) -> Option<&v1::AdmitResponse> {
        self.inner.rpc.signed().and_then(Signed::answer)
    }

    /// The same client for callers who have come without TLS. It acts for nobody. Bucket policies see `aws:SecureTransport`
    /// as false in its calls, and in those of all clients that are made from it. Only for gateways.
    pub fn for_plain_http(&self) -> Self {
        self.showing(Credential::None, true)
    }

    /// Whether it was made from a client [for callers without TLS](Self::for_plain_http).
    pub fn is_for_plain_http(&self) -> bool {
        self.inner.rpc.plain_http
    }

    /// The same client for a caller at this address. It acts for nobody. Login limits, bucket policies and the audit log see the
    /// address in its calls, and in those of all clients that are made from it. Only for gateways.
    pub fn for_caller_at(&self, address: IpAddr) -> Self {
        self.derived(Credential::None, self.is_for_plain_http(), Some(address))
    }

    pub(crate) fn showing(&self, credential: Credential, plain_http: bool) -> Self {
        self.derived(credential, plain_http, self.inner.rpc.caller_address)
    }

    fn derived(&self, credential: Credential, plain_http: bool, caller_address: Option<IpAddr>) -> Self {
        let Inner { config, rpc, dials, longest, awake, pace } = &*self.inner;
        let inner = Inner {
            config: Arc::clone(config),
            rpc: rpc.derived(credential, plain_http, caller_address),
            dials: Arc::clone(dials),
            longest: longest.clone(),
            awake: awake.clone(),
            pace: Arc::clone(pace),
        };
        Self { inner: Arc::new(inner), ..self.clone() }
    }

    /// Asks for a ticket for what somebody has signed. A refusal is an answer too. Only for gateways.
    ///
    /// # Errors
    /// `overloaded` or `unavailable` if nobody can say now whether the signature is good.
    pub async fn admit(&self, request: v1::AdmitRequest) -> Result<v1::AdmitResponse> {
        let deadline = self.inner.awake.deadline(self.operation());
        ask(&self.inner.dials, &self.inner.rpc.servers, &deadline, request).await
    }

    /// Asks for a ticket for somebody who has opened a share link. A refusal is an answer too. Only for gateways.
    ///
    /// # Errors
    /// As [`admit`](Self::admit); `overloaded` also if this address has guessed passwords and must wait.
    pub async fn open_link(&self, request: v1::OpenLinkRequest) -> Result<v1::OpenLinkResponse> {
        let deadline = self.inner.awake.deadline(self.operation());
        ask(&self.inner.dials, &self.inner.rpc.servers, &deadline, request).await
    }

    /// Exchanges an access token or API key for a ticket that can list and read this bucket for six hours, unless the session or
    /// key ends before. Only for gateways.
    ///
    /// # Errors
    /// `unauthenticated` if the credential is not good; `unimplemented` from a member of an older release.
    pub async fn issue_read_ticket(&self, credential: &str, bucket: &str) -> Result<String> {
        let deadline = self.inner.awake.deadline(self.operation());
        let (credential, bucket) = (credential.to_owned(), bucket.to_owned());
        let request = v1::IssueReadTicketRequest { credential, bucket };
        Ok(ask(&self.inner.dials, &self.inner.rpc.servers, &deadline, request).await?.ticket)
    }

    /// Passes on a signed request to MinIO's admin API. A refusal is an answer too. Only for gateways.
    ///
    /// # Errors
    /// As [`admit`](Self::admit), and those of the calls that the request stands for.
    pub async fn minio_admin(&self, request: v1::MinioAdminRequest) -> Result<v1::MinioAdminResponse> {
        let deadline = self.inner.awake.deadline(self.operation());
        ask(&self.inner.dials, &self.inner.rpc.servers, &deadline, request).await
    }

    /// Asks whether these pieces of a body were signed by this key. Only for gateways.
    ///
    /// # Errors
    /// As [`admit`](Self::admit).
    pub async fn check_pieces(&self, request: v1::CheckPiecesRequest) -> Result<v1::CheckPiecesResponse> {
        let deadline = self.inner.awake.deadline(self.operation());
        ask(&self.inner.dials, &self.inner.rpc.servers, &deadline, request).await
    }

    /// The CORS rules of a bucket, as some metadata server knows them now. Only for gateways, which answer browsers before
    /// anybody has signed anything.
    ///
    /// # Errors
    /// `unavailable` if no metadata server answers.
    pub async fn find_cors(&self, bucket: &str) -> Result<Vec<v1::CorsRule>> {
        let deadline = self.inner.awake.deadline(self.operation());
        let request = v1::FindCorsRequest { bucket: bucket.to_owned() };
        Ok(ask(&self.inner.dials, &self.inner.rpc.servers, &deadline, request).await?.rules)
    }

    /// The website that visitors of a bucket get, as some metadata server knows it now. Only for gateways.
    ///
    /// # Errors
    /// `unavailable` if no metadata server answers.
    pub async fn find_website(&self, bucket: &str) -> Result<Option<v1::Website>> {
        let deadline = self.inner.awake.deadline(self.operation());
        let request = v1::FindWebsiteRequest { bucket: bucket.to_owned() };
        Ok(ask(&self.inner.dials, &self.inner.rpc.servers, &deadline, request).await?.website)
    }

    /// Finds a published block by its SHA-256 digest. `client_address` is that of somebody who asks the gateway for it, or
    /// empty. Only for gateways and bridges to IPFS, as the next calls are.
    ///
    /// A publisher can have sent the digests of something else, and that shows only when the content is read. So the answer has
    /// one publication of each publisher, the oldest first. `left_out` are publications that could not be read, in their order.
    ///
    /// # Errors
    /// `unavailable` if the metadata service cannot say it now.
    pub async fn find_published(
        &self,
        digest: [u8; 32],
        client_address: Bytes,
        left_out: Vec<u64>,
    ) -> Result<Vec<v1::FoundPublished>> {
        let deadline = self.inner.awake.deadline(self.operation());
        let digest = Bytes::copy_from_slice(&digest);
        let request = v1::FindPublishedRequest {
            digest,
            client_address,
            left_out,
            plain_http: self.is_for_plain_http(),
        };
        let mut first = ask(&self.inner.dials, &self.inner.rpc.servers, &deadline, request).await?;
        let others = std::mem::take(&mut first.others);
        Ok(std::iter::once(first).chain(others).filter(|found| found.publication != 0).collect())
    }

    /// A part of the data of a publication, at most 256 KiB. It is shorter at the end of the data.
    ///
    /// # Errors
    /// `not_found` if the publication has ended.
    pub async fn read_published(&self, publication: u64, offset: u64, length: u32) -> Result<Bytes> {
        let deadline = self.inner.awake.deadline(self.operation());
        let request = v1::ReadPublishedRequest { publication, offset, length };
        Ok(ask(&self.inner.dials, &self.inner.rpc.servers, &deadline, request).await?.data)
    }

    /// Some of the roots that are published, in the order in which they were. The next ones come after the last of them. Empty:
    /// there are no more.
    ///
    /// # Errors
    /// As [`find_published`](Self::find_published).
    pub async fn list_published(&self, after: u64, limit: u32) -> Result<Vec<v1::PublishedRoot>> {
        let mut after = after;
        loop {
            let deadline = self.inner.awake.deadline(self.operation());
            let request = v1::ListPublishedRequest { after, limit };
            let page = ask(&self.inner.dials, &self.inner.rpc.servers, &deadline, request).await?;
            // A page can be empty because nobody can read what is in it.
            if !page.roots.is_empty() || page.next == 0 {
                return Ok(page.roots);
            }
            after = page.next;
        }
    }

    /// A file that this gateway shall publish, with a ticket for it. None: there is nothing to do now.
    ///
    /// # Errors
    /// As [`find_published`](Self::find_published).
    pub async fn next_to_publish(&self) -> Result<Option<v1::ToPublish>> {
        let deadline = self.inner.awake.deadline(self.operation());
        let request = v1::NextToPublishRequest {};
        let next = ask(&self.inner.dials, &self.inner.rpc.servers, &deadline, request).await?;
        Ok(Some(next).filter(|next| !next.path.is_empty()))
    }
}
