//! The cluster as a whole: status, and members of the metadata service.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::{MAX_ADDRESS_BYTES, MAX_INCONSISTENT_ROWS_LISTED};
use dfs_types::{DfsError, ErrorCode, NodeId};
use metadata_core::query;

use crate::pipeline::Operations;
use crate::pipeline::session::{Session, cluster_row};

/// How often members are asked for something that each of them has to say. A busy one may be late once.
const TRIES: usize = 3;

/// The highest feature level that every member knows; 0 if one did not say.
fn supported(members: &[v1::Member]) -> u32 {
    members.iter().map(|member| member.feature_level).min().unwrap_or(0)
}

fn inconsistent_row(found: query::Inconsistent) -> v1::InconsistentRow {
    v1::InconsistentRow {
        row: found.name,
        because_of: found.because_of,
        missing: found.missing,
        commands: found.row.commands,
        first: found.row.first,
        last: found.row.last,
    }
}

impl Operations {
    pub(super) async fn members_message(&self) -> Vec<v1::Member> {
        let members = self.parts.consensus.members().await;
        let hosts = members.iter().map(|status| (status.member.name.clone(), status.machine.clone()));
        let devices = members.iter().map(|status| (status.member.name.clone(), status.device.clone()));
        self.note_member_sites(hosts, devices);
        members
            .into_iter()
            .map(|status| v1::Member {
                name: status.member.name,
                raft_id: status.member.raft_id,
                address: status.member.address,
                voter: status.voter,
                leader: status.leader,
                applied_index: status.last_log_index.unwrap_or(0),
                reachable: status.reachable,
                lagging: status.lagging,
                write_stalled_ms: status.write_stalled_ms,
                disk: status.disk,
                feature_level: status.feature_level.unwrap_or(0),
                waits_to_be_added: status.waits_to_be_added,
                state_transfer: status.state_transfer,
                keys: status.keys,
                version: status.version,
                supervisor: status.supervisor,
                program_replaced: status.program_replaced,
            })
            .collect()
    }
}

impl Session {
    pub(super) async fn members_message(&self) -> Vec<v1::Member> {
        self.operations.members_message().await
    }

    /// The members, for a change that needs the word of each of them. If one does not answer, all are asked again.
    pub(super) async fn members_who_must_answer(&self) -> Vec<v1::Member> {
        for _ in 1..TRIES {
            let members = self.members_message().await;
            if members.iter().all(|member| member.reachable) {
                return members;
            }
        }
        self.members_message().await
    }

    pub async fn cluster_status(
        &self,
        _: v1::ClusterStatusRequest,
    ) -> Result<v1::ClusterStatusResponse, DfsError> {
        let round = self.operations.begin_health_round();
        let view = self.view().await?;
        let cluster = cluster_row(&view)?;
        let raft = self.parts().consensus.metrics_snapshot();
        let members = self.members_message().await;
        let rollback = self.rollback_status().await;
        let gateways = self.operations.gateways(&members).await;
        let looked_at = view.clone();
        let looking = self.scan(move |session| {
            let inconsistencies = query::inconsistencies(&looked_at, MAX_INCONSISTENT_ROWS_LISTED)?;
            Ok((inconsistencies, session.replicas().chunk_status(&looked_at)?))
        });
        let (mut inconsistencies, of_chunks) = looking.await?;
        // Everybody may ask for the status, and these rows are named by what is in their keys, such as names of files.
        if !self.is_admin() {
            inconsistencies.rows.clear();
        }
        let status = v1::ClusterStatusResponse {
            maintenances: query::server_maintenances(&cluster, self.operations.moment(&view)?),
            cluster_id: cluster.cluster_id,
            leader: self.parts().name.clone(),
            term: raft.term,
            last_change_position: self.parts().consensus.last_edit().0,
            position: view.position().0,
            gateways,
            rollback,
            feature_level_supported: supported(&members),
            members,
            inconsistent_count: inconsistencies.count.rows,
            inconsistent: inconsistencies.rows.into_iter().map(inconsistent_row).collect(),
            strangers_forbidden: cluster.strangers_forbidden,
            allows_public_acls: cluster.allows_public_acls
                || cluster.feature_level < metadata_core::apply::RELEASE_0_13,
            link_policy: cluster.link_policy,
            backups: Some(self.backup_status(&view)?),
            ..of_chunks
        };
        Ok(v1::ClusterStatusResponse { health: Some(self.health(&status, round).await), ..status })
    }

    /// Raises the feature level by one, if every member has just said that its build knows the next one. A member that
    /// does not know it would stop when it applies the command.
    pub(crate) async fn raise_feature_level(
        &self,
        request: v1::RaiseFeatureLevelRequest,
    ) -> Result<v1::RaiseFeatureLevelResponse, DfsError> {
        let level = request.level;
        if cluster_row(&self.view().await?)?.feature_level < level {
            let members = self.members_who_must_answer().await;
            if let Some(member) = members.iter().find(|member| member.feature_level < level) {
                let name = &member.name;
                let why = match member.feature_level {
                    0 => format!(
                        "member {name} does not answer, so it is not known whether its release supports this"
                    ),
                    known => format!("member {name} knows level {known} at most: upgrade it first"),
                };
                return Err(DfsError::new(
                    ErrorCode::FailedPrecondition,
                    format!("the feature level cannot be raised to {level}: {why}"),
                ));
            }
        }
        let kind = Kind::RaiseFeatureLevel(v1::RaiseFeatureLevel { level });
        let result = self.propose(&request.mutation, kind).await?;
        Ok(v1::RaiseFeatureLevelResponse { level, position: result.position })
    }

    pub async fn list_members(&self, _: v1::ListMembersRequest) -> Result<v1::ListMembersResponse, DfsError> {
        let position = self.view().await?.position().0;
        let former_members = self.parts().consensus.former_members()?;
        let lineage = Some(self.parts().consensus.lineage());
        Ok(v1::ListMembersResponse {
            members: self.members_message().await,
            position,
            former_members,
            lineage,
        })
    }

    pub async fn add_member(
        &self,
        request: v1::AddMemberRequest,
    ) -> Result<v1::ListMembersResponse, DfsError> {
        let name = NodeId::new(request.name.as_str())?;
        // Without an address, the member keeps the one it has.
        let address = if request.address.is_empty() {
            let members = self.parts().consensus.members().await;
            members
                .into_iter()
                .find(|status| status.member.name == name.as_str())
                .map(|status| status.member.address)
                .ok_or_else(|| {
                    DfsError::new(
                        ErrorCode::InvalidArgument,
                        format!("{name} is not a member yet: give its address"),
                    )
                })?
        } else {
            request.address
        };
        let port = address.rsplit_once(':').and_then(|(host, port)| (!host.is_empty()).then_some(port));
        if address.len() > MAX_ADDRESS_BYTES || port.is_none_or(|port| port.parse::<u16>().is_err()) {
            return Err(DfsError::new(ErrorCode::InvalidArgument, format!("{address:?} is not HOST:PORT")));
        }
        let level = cluster_row(&self.view().await?)?.feature_level;
        self.parts().consensus.add_member(name.as_str(), &address, level, self.deadline).await?;
        self.list_members(v1::ListMembersRequest {}).await
    }

    pub(crate) async fn remove_member(
        &self,
        request: v1::RemoveMemberRequest,
    ) -> Result<v1::ListMembersResponse, DfsError> {
        let name = NodeId::new(request.name.as_str())?;
        match request.discard_newer {
            true => self.give_up_member(name.as_str()).await?,
            false => self.parts().consensus.remove_member(name.as_str(), self.deadline).await?,
        }
        self.list_members(v1::ListMembersRequest {}).await
    }
}
