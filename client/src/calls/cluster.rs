//! Calls about the cluster: its chunk servers and its metadata servers.

use dfs_proto::v1;
use dfs_types::limits::MAX_LIST_ROWS_EXAMINED;

use crate::{Client, ErrorCode, Result};

impl Client {
    pub async fn nodes(&self) -> Result<v1::ListNodesResponse> {
        self.ask(v1::ListNodesRequest {}).await
    }

    pub async fn node(&self, node_id: &str) -> Result<v1::NodeInfo> {
        self.ask(v1::GetNodeRequest { node_id: node_id.to_owned(), only_here_after: None }).await
    }

    /// Admin: how many of all replicas and shards of a node belong to a chunk that cannot be read from the other nodes. None if
    /// servers of release 0.9 have found none among the first 10,000, and the node has more.
    pub async fn chunks_only_on(&self, node_id: &str) -> Result<Option<u64>> {
        let (mut count, mut only_here_after) = (0, Some(Default::default()));
        loop {
            let page = self.ask(v1::GetNodeRequest { node_id: node_id.to_owned(), only_here_after }).await?;
            count += page.chunks_only_here;
            only_here_after = match page.only_here_next {
                Some(next) if !next.is_empty() => Some(next),
                None if count == 0 && page.chunks > u64::from(MAX_LIST_ROWS_EXAMINED) => return Ok(None),
                _ => return Ok(Some(count)),
            };
        }
    }

    /// Admin: moves all chunks of a node to others. The cluster does that in the background; [`Self::node`] shows how
    /// far it is.
    pub async fn drain_node(&self, node_id: &str) -> Result<v1::NodeInfo> {
        let build = |mutation| v1::DrainNodeRequest { mutation: Some(mutation), node_id: node_id.to_owned() };
        self.change(build).await
    }

    /// Admin: ends a drain. The copies that are left on the node count again. `node_conflict` if the node does not
    /// answer.
    pub async fn resume_node(&self, node_id: &str) -> Result<v1::NodeInfo> {
        let build =
            |mutation| v1::ResumeNodeRequest { mutation: Some(mutation), node_id: node_id.to_owned() };
        self.change(build).await
    }

    /// Admin: accepts that a node lost its missing chunks. `failed_precondition` if the cluster does not wait for this.
    pub async fn confirm_loss(&self, node_id: &str) -> Result<v1::NodeInfo> {
        let build = |_: v1::Mutation| v1::ConfirmLossRequest { node_id: node_id.to_owned() };
        self.change(build).await
    }

    /// Admin: believes a node again that has failed a proof of possession. `failed_precondition` while its loss waits for
    /// [`Self::confirm_loss`].
    pub async fn trust_node(&self, node_id: &str) -> Result<v1::NodeInfo> {
        let build = |mutation| v1::TrustNodeRequest { mutation: Some(mutation), node_id: node_id.to_owned() };
        self.change(build).await
    }

    /// Admin: gives up a node's old data directory with all chunks in it, so that its server can start with a new one.
    /// `node_conflict` if no server waits for that.
    pub async fn replace_node(&self, node_id: &str) -> Result<v1::NodeInfo> {
        let build =
            |mutation| v1::ReplaceNodeRequest { mutation: Some(mutation), node_id: node_id.to_owned() };
        self.change(build).await
    }

    /// Admin: removes a node that has no chunks any more. `node_conflict` if it has some.
    pub async fn remove_node(&self, node_id: &str) -> Result<v1::CommitPosition> {
        let build =
            |mutation| v1::RemoveNodeRequest { mutation: Some(mutation), node_id: node_id.to_owned() };
        self.change(build).await
    }

    /// Admin: lets a server take the name of a removed node, with a new data directory.
    pub async fn allow_node(&self, node_id: &str) -> Result<v1::CommitPosition> {
        let build = |mutation| v1::AllowNodeRequest { mutation: Some(mutation), node_id: node_id.to_owned() };
        self.change(build).await
    }

    /// Admin: holds repair and automatic drains for these nodes of `machine`, for at most 24 hours. 0 ends that. A chunk with
    /// one copy left is repaired anyway. It needs feature level 10.
    pub async fn set_maintenance(
        &self,
        machine: &str,
        node_ids: &[String],
        lifetime_ms: u64,
    ) -> Result<v1::CommitPosition> {
        let build = |mutation| v1::SetMaintenanceRequest {
            mutation: Some(mutation),
            name: machine.to_owned(),
            node_ids: node_ids.to_vec(),
            lifetime_ms,
            ..Default::default()
        };
        self.change(build).await
    }

    /// Admin: the same for metadata servers and gateways that go away without a chunk server. It needs feature level 11.
    pub async fn set_server_maintenance(
        &self,
        machine: &str,
        servers: &[String],
        lifetime_ms: u64,
    ) -> Result<v1::CommitPosition> {
        let build = |mutation| v1::SetMaintenanceRequest {
            mutation: Some(mutation),
            name: machine.to_owned(),
            servers: servers.to_vec(),
            lifetime_ms,
            ..Default::default()
        };
        self.change(build).await
    }

    /// Each node's share of the stored bytes, and what rebalancing does.
    pub async fn balance(&self) -> Result<v1::BalanceReport> {
        self.plan_balance(Vec::new(), Vec::new()).await
    }

    /// A dry run: the shares if these nodes were added and those drained. It changes nothing.
    pub async fn plan_balance(
        &self,
        add: Vec<v1::HypotheticalNode>,
        drain: Vec<String>,
    ) -> Result<v1::BalanceReport> {
        self.ask(v1::GetBalanceRequest { add, drain }).await
    }

    /// Admin: starts rebalancing without its delay, if a node is more than 1 point from its share. `failed_precondition` during
    /// a pause or a recovery.
    pub async fn start_rebalancing(&self) -> Result<v1::BalanceReport> {
        self.set_balance(None, true).await
    }

    /// Admin: no further round of moves starts until [`Self::resume_rebalancing`]. Repair and drains go on.
    pub async fn pause_rebalancing(&self) -> Result<v1::BalanceReport> {
        self.set_balance(Some(true), false).await
    }

    /// Admin: ends a pause.
    pub async fn resume_rebalancing(&self) -> Result<v1::BalanceReport> {
        self.set_balance(Some(false), false).await
    }

    async fn set_balance(&self, paused: Option<bool>, start_now: bool) -> Result<v1::BalanceReport> {
        self.change(|mutation| v1::SetBalanceRequest { mutation: Some(mutation), paused, start_now }).await
    }

    /// Admin: the background workers of the metadata servers and the chunk servers, or only those of one server or of one
    /// name. A server that does not answer is listed without workers.
    pub async fn workers(&self, server: Option<&str>, name: Option<&str>) -> Result<v1::ListWorkersResponse> {
        let [server, name] = [server, name].map(|text| text.unwrap_or_default().to_owned());
        self.ask(v1::ListWorkersRequest { server, name }).await
    }

    /// Admin: pauses a worker wherever it runs, or on one chunk server. The pause outlasts restarts and leaders, and has taken
    /// effect when [`Self::workers`] says `paused`. `failed_precondition` for a worker on which the cluster depends.
    pub async fn pause_worker(&self, name: &str, node_id: Option<&str>) -> Result<v1::CommitPosition> {
        self.set_worker(name, node_id, true).await
    }

    /// Admin: ends the pause on one chunk server, or all pauses of this worker.
    pub async fn resume_worker(&self, name: &str, node_id: Option<&str>) -> Result<v1::CommitPosition> {
        self.set_worker(name, node_id, false).await
    }

    async fn set_worker(
        &self,
        name: &str,
        node_id: Option<&str>,
        paused: bool,
    ) -> Result<v1::CommitPosition> {
        let build = |mutation| v1::SetWorkerRequest {
            mutation: Some(mutation),
            name: name.to_owned(),
            node_id: node_id.unwrap_or_default().to_owned(),
            paused,
        };
        self.change(build).await
    }

    pub async fn status(&self) -> Result<v1::ClusterStatusResponse> {
        self.ask(v1::ClusterStatusRequest {}).await
    }

    pub async fn members(&self) -> Result<v1::ListMembersResponse> {
        self.ask(v1::ListMembersRequest {}).await
    }

    /// Admin: adds a metadata server, or gives a member its new raft id or address.
    pub async fn add_member(&self, name: &str, address: &str) -> Result<v1::ListMembersResponse> {
        let build = |mutation| v1::AddMemberRequest {
            mutation: Some(mutation),
            name: name.to_owned(),
            address: address.to_owned(),
        };
        self.change(build).await
    }

    pub async fn remove_member(&self, name: &str) -> Result<v1::ListMembersResponse> {
        self.take_member_out(name, false).await
    }

    /// Admin: removes a member although it has, or may have, writes that the others lost in a rollback. Those are lost for good.
    pub async fn give_up_member(&self, name: &str) -> Result<v1::ListMembersResponse> {
        self.take_member_out(name, true).await
    }

    async fn take_member_out(&self, name: &str, discard_newer: bool) -> Result<v1::ListMembersResponse> {
        let was_member = self.members().await?.members.iter().any(|member| member.name == name);
        let build = |mutation| v1::RemoveMemberRequest {
            mutation: Some(mutation),
            name: name.to_owned(),
            discard_newer,
        };
        match self.change(build).await {
            // Raft's membership entries carry no request id, so a retry finds the member gone. That happens when a
            // leader removes itself and steps down before it has answered.
            Err(error) if was_member && error.code == ErrorCode::NotFound => self.members().await,
            outcome => outcome,
        }
    }

    /// Admin: the certificates that servers have shown to the leader, and those that are revoked.
    pub async fn certificates(&self) -> Result<v1::ListCertificatesResponse> {
        self.ask(v1::ListCertificatesRequest {}).await
    }

    /// Admin: no server accepts this certificate any more. `failed_precondition` while a metadata server uses it.
    pub async fn revoke_certificate(
        &self,
        certificate: &v1::ServerCertificate,
    ) -> Result<v1::CommitPosition> {
        let build = |mutation| v1::RevokeCertificateRequest {
            mutation: Some(mutation),
            certificate: Some(certificate.clone()),
        };
        self.change(build).await
    }

    /// Admin: takes that back.
    pub async fn accept_certificate(&self, fingerprint: &[u8]) -> Result<v1::CommitPosition> {
        let build = |mutation| v1::AcceptCertificateRequest {
            mutation: Some(mutation),
            fingerprint: fingerprint.to_vec().into(),
        };
        self.change(build).await
    }

    /// Admin: ends the recovery at `position` (`status().recovery`). From then on the cluster deletes chunks again that
    /// no file uses. It fails with `unavailable` until the nodes that are up are counted (`status().recovery_progress`).
    pub async fn end_recovery(&self, position: u64) -> Result<v1::CommitPosition> {
        let build =
            |mutation| v1::EndRecoveryRequest { mutation: Some(mutation), position, ..Default::default() };
        self.change(build).await
    }

    /// The same, for an operator who was told what these of `status().ahead` keep. Other nodes go on keeping their chunks. With
    /// `position` 0 no recovery is open, and the nodes have missed the end of one.
    pub async fn end_recovery_on(&self, position: u64, nodes: &[String]) -> Result<v1::CommitPosition> {
        let told = Some(v1::ToldNodes { node_ids: nodes.to_vec() });
        let build = |mutation| v1::EndRecoveryRequest {
            mutation: Some(mutation),
            position,
            told: told.clone(),
            open_first: false,
        };
        self.change(build).await
    }

    /// Admin: has a recovery open if any chunk server shows a rollback (`status().nodes_ahead`). By itself the cluster waits for half
    /// of them.
    pub async fn open_recovery(&self) -> Result<v1::CommitPosition> {
        let build = |mutation| v1::EndRecoveryRequest {
            mutation: Some(mutation),
            open_first: true,
            ..Default::default()
        };
        self.change(build).await
    }

    /// Which generation of the master key wraps the keys of the cluster, and which ones the servers have.
    pub async fn master_key(&self) -> Result<v1::MasterKeyInfo> {
        self.ask(v1::GetMasterKeyRequest {}).await
    }

    /// Admin: wraps all keys again with this generation of the master key, in the background. [`Self::master_key`] shows
    /// how far that is. `failed_precondition` if a metadata server does not have this generation.
    pub async fn rotate_master_key(&self, generation: u32, key_id: &[u8]) -> Result<v1::MasterKeyInfo> {
        let build = |mutation| v1::RotateMasterKeyRequest {
            mutation: Some(mutation),
            generation,
            key_id: key_id.to_vec().into(),
        };
        self.change(build).await
    }

    /// Admin: raises the feature level to `level`, which must be the next one. This cannot be undone.
    /// `failed_precondition` if a metadata server is too old for it.
    pub async fn raise_feature_level(&self, level: u32) -> Result<v1::RaiseFeatureLevelResponse> {
        let build = |mutation| v1::RaiseFeatureLevelRequest { mutation: Some(mutation), level };
        self.change(build).await
    }
}
