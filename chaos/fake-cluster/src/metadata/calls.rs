//! The calls of the service `Metadata`. What each of them does stands in the file of its area.

use dfs_proto::v1::metadata_server::{Metadata, MetadataServer};
use dfs_proto::v1::*;
use dfs_types::ErrorCode;
use tonic::{Request, Response, Status};

use super::{ANN, Shared, error};

pub struct Service(Shared);

pub fn service(world: Shared) -> MetadataServer<Service> {
    MetadataServer::new(Service(world))
}

/// The trait wants all its methods in one place, so each only calls the function of the same name.
macro_rules! answers {
    ($($call:ident($request:ident) -> $answer:ident;)*) => {
        #[tonic::async_trait]
        impl Metadata for Service {
            $(async fn $call(&self, request: Request<$request>) -> Result<Response<$answer>, Status> {
                self.0.$call(request).await
            })*
        }
    };
}

// Only what tests call: the other methods answer `unimplemented`.
answers! {
    who_am_i(WhoAmIRequest) -> PrincipalInfo;
    list_buckets(ListBucketsRequest) -> ListBucketsResponse;
    init_upload(InitUploadRequest) -> InitUploadResponse;
    plan_chunks(PlanChunksRequest) -> PlanChunksResponse;
    append_page(AppendPageRequest) -> CommitPosition;
    get_upload(GetUploadRequest) -> UploadInfo;
    commit_upload(CommitUploadRequest) -> CommitUploadResponse;
    put_part(PutPartRequest) -> CommitPosition;
    complete_multipart(CompleteMultipartRequest) -> CompleteMultipartResponse;
    abort_upload(AbortUploadRequest) -> CommitPosition;
    put_inline(PutInlineRequest) -> CommitUploadResponse;
    stat(StatRequest) -> FileInfo;
    delete_bucket(DeleteBucketRequest) -> DeleteBucketResponse;
    get_bucket(GetBucketRequest) -> Bucket;
    create_bucket(CreateBucketRequest) -> Bucket;
    set_bucket(SetBucketRequest) -> Bucket;
    list(ListRequest) -> ListResponse;
    delete(DeleteRequest) -> DeleteResponse;
    copy(CopyRequest) -> FileInfo;
    set_tags(SetTagsRequest) -> SetTagsResponse;
    get_file_access(GetFileAccessRequest) -> FileAccess;
    get_bucket_tags(GetBucketTagsRequest) -> BucketTags;
    set_bucket_tags(SetBucketTagsRequest) -> CommitPosition;
    get_lifecycle(GetLifecycleRequest) -> Lifecycle;
    get_cors(GetCorsRequest) -> CorsRules;
    set_cors(SetCorsRequest) -> CommitPosition;
    open_read(OpenReadRequest) -> OpenReadResponse;
    use_link(UseLinkRequest) -> CommitPosition;
    publish(PublishRequest) -> PublicationInfo;
    add_published(AddPublishedRequest) -> PublicationInfo;
    unpublish(UnpublishRequest) -> UnpublishResponse;
    list_publications(ListPublicationsRequest) -> ListPublicationsResponse;
    report_replica(ReportReplicaRequest) -> ReportReplicaResponse;
    list_members(ListMembersRequest) -> ListMembersResponse;
    remove_member(RemoveMemberRequest) -> ListMembersResponse;
}

impl Shared {
    /// Somebody who is logged in.
    pub async fn who_am_i(&self, request: Request<WhoAmIRequest>) -> Result<Response<PrincipalInfo>, Status> {
        if request.metadata().get("authorization").is_none_or(|shown| shown != "Bearer dfs_test_key") {
            return Err(error(ErrorCode::Unauthenticated));
        }
        let position = self.enter()?.metadata.position;
        let (principal_id, name) = (ANN.to_vec().into(), "ann".into());
        Ok(Response::new(PrincipalInfo {
            principal_id,
            name,
            by_login: true,
            position,
            ..Default::default()
        }))
    }
}
