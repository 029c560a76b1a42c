//! The membership of the metadata service.

use dfs_proto::v1::*;
use dfs_types::ErrorCode;
use tonic::{Request, Response, Status};

use super::{Shared, State, error};

fn listing(state: &State) -> Response<ListMembersResponse> {
    let member = |name: &String| Member { name: name.clone(), ..Default::default() };
    let members = state.member_names.iter().map(member).collect();
    Response::new(ListMembersResponse { members, position: state.position, ..Default::default() })
}

impl Shared {
    pub async fn list_members(
        &self,
        _: Request<ListMembersRequest>,
    ) -> Result<Response<ListMembersResponse>, Status> {
        Ok(listing(&self.enter()?.metadata))
    }

    /// Ignores the request id, as the real service does.
    pub async fn remove_member(
        &self,
        request: Request<RemoveMemberRequest>,
    ) -> Result<Response<ListMembersResponse>, Status> {
        let mut world = self.enter()?;
        if !world.metadata.member_names.remove(&request.into_inner().name) {
            return Err(error(ErrorCode::NotFound));
        }
        if world.metadata.forget_answers > 0 {
            world.metadata.forget_answers -= 1;
            return Err(error(ErrorCode::UnknownOutcome));
        }
        Ok(listing(&world.metadata))
    }
}
