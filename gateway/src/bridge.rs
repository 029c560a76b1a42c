//! The bridge to IPFS, a program of its own that speaks with other peers. Only servers with the certificate of a gateway may ask
//! it. Blocks come from it in another way (`Elsewhere` of the crate `ipfs-content`).

use std::time::Duration;

use dfs_client::DfsError;
use dfs_client::v1::bridge_client::BridgeClient;
use dfs_client::v1::{
    ConnectRequest, DhtStatusRequest, DhtStatusResponse, FindProvidersRequest, ListAnnouncementsRequest,
    ListAnnouncementsResponse, ListPeersRequest, ListPeersResponse, Peer, ResolveNameRequest,
};
use dfs_proto::status::from_status;
use ipfs_format::Cid;
use ipfs_format::uri::{self, IpfsPath};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};
use transport::{Dialer, Expect, Role, Tls};

/// How long the bridge may ask others.
const PATIENCE: Duration = Duration::from_secs(30);

/// A cheap handle; clones share the connection.
#[derive(Clone)]
pub struct Bridge {
    client: BridgeClient<Channel>,
}

impl Bridge {
    /// # Errors
    /// `invalid_argument` if `address` is not HOST:PORT.
    pub fn new(tls: Tls, address: &str) -> Result<Self, DfsError> {
        let channel = Dialer::new(tls).channel(address, Expect::any(Role::Gateway))?;
        Ok(Self { client: BridgeClient::new(channel) })
    }

    /// Where a key of IPNS or a domain leads now. None: nowhere.
    ///
    /// # Errors
    /// `unavailable` if the bridge does not answer.
    pub async fn resolve_name(&self, name: &str) -> Result<Option<IpfsPath>, DfsError> {
        let request = request(ResolveNameRequest { name: name.to_owned() });
        let found = answer(self.client.clone().resolve_name(request).await)?;
        Ok(uri::parse(&found.path).ok())
    }

    /// Peers that say they have this.
    ///
    /// # Errors
    /// As [`resolve_name`](Self::resolve_name).
    pub async fn find_providers(&self, cid: &Cid, limit: u32) -> Result<Vec<Peer>, DfsError> {
        let request = request(FindProvidersRequest { cid: cid.to_bytes().into(), limit });
        Ok(answer(self.client.clone().find_providers(request).await)?.peers)
    }

    /// The bridge itself, and the peers to which it is connected.
    ///
    /// # Errors
    /// As [`resolve_name`](Self::resolve_name).
    pub async fn list_peers(&self) -> Result<ListPeersResponse, DfsError> {
        answer(self.client.clone().list_peers(request(ListPeersRequest {})).await)
    }

    /// # Errors
    /// As [`resolve_name`](Self::resolve_name).
    pub async fn dht_status(&self) -> Result<DhtStatusResponse, DfsError> {
        answer(self.client.clone().dht_status(request(DhtStatusRequest {})).await)
    }

    /// The messages on the cluster's gossipsub topic behind a cursor.
    ///
    /// # Errors
    /// As [`resolve_name`](Self::resolve_name), and `failed_precondition` if PubSub is off.
    pub async fn announcements(&self, after: String) -> Result<ListAnnouncementsResponse, DfsError> {
        answer(self.client.clone().list_announcements(request(ListAnnouncementsRequest { after })).await)
    }

    /// Connects to a peer.
    ///
    /// # Errors
    /// If the address is not one, or nobody answers there.
    pub async fn connect(&self, address: &str) -> Result<(), DfsError> {
        let request = request(ConnectRequest { address: address.to_owned() });
        answer(self.client.clone().connect_peer(request).await).map(drop)
    }
}

fn request<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(PATIENCE);
    request
}

fn answer<T>(asked: Result<Response<T>, Status>) -> Result<T, DfsError> {
    asked.map(Response::into_inner).map_err(|status| from_status(&status).context("the bridge to IPFS"))
}
