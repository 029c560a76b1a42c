//! Certificates and grants that have expired, and are right in every other way. They are made with the keys of the cluster, so
//! nobody has to wait for their end.

use std::process::{Command, Output};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use chunk_format::grant::{Grant, GrantCall, GrantOp, NodeKeys};
use dfs_client::{DfsError, v1};
use dfs_types::{ChunkId, Clock, ClusterId, Incarnation, NodeId, OsEntropy, RealmId, SystemClock};
use metadata_core::query;
use metadata_server_service::keyring::Keyring;
use transport::{Authority, Identity, Role};

use super::nothing_changes;
use super::world::{Counted, World};
use crate::cluster::checked;
use crate::stopped_state::open_state;

const PATIENCE: Duration = Duration::from_secs(60);

/// A clock that shows a day in 2001.
struct LongAgo;

impl Clock for LongAgo {
    fn monotonic_millis(&self) -> u64 {
        0
    }

    fn unix_millis(&self) -> u64 {
        1_000_000_000_000
    }
}

/// No server talks to one whose certificate has expired. This needs curl, because our own code does not load such a certificate.
pub async fn certificates(world: &World<'_>) -> Result<()> {
    let cluster = world.cluster;
    let (ca, ca_key) = (cluster.ca()?, cluster.data_dir().join("ca.key"));
    let authority = Authority::load(&std::fs::read_to_string(&ca)?, &std::fs::read_to_string(ca_key)?)
        .map_err(DfsError::from)?;
    let identity = Identity::new(authority.cluster(), Role::ChunkServer, NodeId::new("n2")?);
    let call = |to: &str, issued_at: &dyn Clock| -> Result<Output> {
        let issued = authority.issue(&identity, &[], issued_at).map_err(DfsError::from)?;
        let file = cluster.scratch().join("shown.pem");
        std::fs::write(&file, format!("{}{}", issued.cert_pem, issued.key_pem))?;
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--show-error", "--noproxy", "*", "--max-time", "60"]);
        curl.arg("--cacert").arg(&ca).arg("--cert").arg(&file);
        curl.arg(format!("https://{}/health", cluster.process(to)?.addresses["api"]));
        curl.output().context("curl")
    };
    let servers = [world.gate.as_str(), "n1"];
    nothing_changes(world, async {
        for to in servers {
            let answered = call(to, &LongAgo)?.status.success();
            ensure!(!answered, "{to} talks to somebody whose certificate has expired");
            world.was_counted(to, Counted::Connection).await?;
            world.tried(29);
        }
        anyhow::Ok(())
    })
    .await?;
    for to in servers {
        checked(&format!("a call to {to} with a good certificate"), call(to, &SystemClock::new())?)?;
    }
    Ok(())
}

/// All that is needed to sign the grants of each chunk server.
pub struct GrantKeys {
    cluster: ClusterId,
    keyring: Keyring,
    nodes: Vec<v1::NodeRow>,
}

impl GrantKeys {
    /// Takes them from the disk of the gate, which is stopped for that.
    pub fn read(world: &World<'_>) -> Result<Self> {
        let cluster = world.cluster;
        cluster.stop_process(&world.gate)?;
        let nodes = query::nodes(&open_state(&cluster.process(&world.gate)?.data_dir)?)?;
        cluster.start_process(&world.gate)?;
        cluster.all_ready(PATIENCE)?;
        Ok(Self {
            cluster: cluster.config()?.cluster_id,
            keyring: Keyring::load(&cluster.data_dir().join("master.key"), Arc::new(OsEntropy))?,
            nodes: nodes.into_iter().map(|node| node.row).collect(),
        })
    }

    /// A grant that differs only in its end from the good one, with which this chunk can be read from this node.
    pub fn expired(&self, good: &[u8], node: &str, realm: &[u8], chunk: &[u8]) -> Result<Bytes> {
        let row = self.nodes.iter().find(|row| row.node_id == node).context("the state lacks the node")?;
        let incarnation = Incarnation::from_slice(&row.incarnation)?;
        let key = NodeKeys::derive(&self.keyring.node_secret(&incarnation, &row.wrapped_secret)?).grant;
        let node = NodeId::new(node)?;
        let (realm, op) = (RealmId::from_slice(realm)?, GrantOp::Get { chunk: ChunkId::from_slice(chunk)? });
        let call = GrantCall { cluster: self.cluster, node: &node, incarnation, realm, op, now_ms: 0 };
        // This also proves that the key is the right one.
        let grant = Grant::verify(good, &key, &call)?;
        Ok(Grant { expires_ms: 0, ..grant }.encode(&key)?.into())
    }
}
