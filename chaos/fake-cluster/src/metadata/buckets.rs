//! Buckets, with their tags and their rules for the pages of other sites.

use dfs_proto::members;
use dfs_proto::v1::*;
use dfs_types::ErrorCode;
use tonic::{Request, Response, Status};

use super::{ANN, KEEP_MS, Shared, error};

impl Shared {
    pub async fn list_buckets(
        &self,
        request: Request<ListBucketsRequest>,
    ) -> Result<Response<ListBucketsResponse>, Status> {
        assert_eq!(request.metadata().get("authorization").unwrap(), "Bearer dfs_test_key");
        let world = self.enter()?;
        if world.metadata.refuses_lists {
            return Err(error(ErrorCode::PermissionDenied));
        }
        let position = world.metadata.position;
        let mut response = Response::new(ListBucketsResponse { position, ..Default::default() });
        if request.metadata().contains_key(members::HEADER) {
            let named = members::to_header(&world.metadata.members).parse().unwrap();
            response.metadata_mut().insert(members::HEADER, named);
        }
        Ok(response)
    }

    pub async fn delete_bucket(
        &self,
        _: Request<DeleteBucketRequest>,
    ) -> Result<Response<DeleteBucketResponse>, Status> {
        let world = self.enter()?;
        if world.metadata.files.is_empty() && world.metadata.kept.is_empty() {
            let position = world.metadata.position;
            return Ok(Response::new(DeleteBucketResponse { position, ..Default::default() }));
        }
        Err(error(ErrorCode::BucketNotEmpty))
    }

    pub async fn get_bucket(&self, request: Request<GetBucketRequest>) -> Result<Response<Bucket>, Status> {
        let (name, world) = (request.into_inner().name, self.enter()?);
        if !world.metadata.has_bucket(&name) {
            return Err(error(ErrorCode::BucketNotFound));
        }
        let position = world.metadata.position;
        let stored = Some(Amount { bytes: 0, files: world.metadata.files.len() as u64 });
        let usage = Some(Usage { stored, ..Default::default() });
        Ok(Response::new(Bucket {
            name,
            owner: ANN.to_vec().into(),
            keep_ms: KEEP_MS,
            position,
            usage,
            publishing_refused: world.metadata.publishing_refused.clone(),
            ..Default::default()
        }))
    }

    pub async fn create_bucket(
        &self,
        request: Request<CreateBucketRequest>,
    ) -> Result<Response<Bucket>, Status> {
        let (name, mut world) = (request.into_inner().name, self.enter()?);
        if !world.metadata.buckets.insert(name.clone()) {
            return Err(error(ErrorCode::AlreadyExists));
        }
        Ok(Response::new(Bucket { name, owner: ANN.to_vec().into(), ..Default::default() }))
    }

    /// Ignores all settings, as an older release does with those that it does not know.
    pub async fn set_bucket(&self, request: Request<SetBucketRequest>) -> Result<Response<Bucket>, Status> {
        let (name, position) = (request.into_inner().name, self.enter()?.metadata.position);
        Ok(Response::new(Bucket { name, owner: ANN.to_vec().into(), position, ..Default::default() }))
    }

    pub async fn get_bucket_tags(
        &self,
        _: Request<GetBucketTagsRequest>,
    ) -> Result<Response<BucketTags>, Status> {
        let world = self.enter()?;
        let tags = world.metadata.bucket_tags.clone();
        Ok(Response::new(BucketTags { tags, position: world.metadata.position }))
    }

    pub async fn set_bucket_tags(
        &self,
        request: Request<SetBucketTagsRequest>,
    ) -> Result<Response<CommitPosition>, Status> {
        let mut world = self.enter()?;
        world.metadata.bucket_tags = request.into_inner().tags;
        Ok(Response::new(CommitPosition { position: world.metadata.position }))
    }

    /// No bucket has rules.
    pub async fn get_lifecycle(
        &self,
        _: Request<GetLifecycleRequest>,
    ) -> Result<Response<Lifecycle>, Status> {
        Ok(Response::new(Lifecycle { position: self.enter()?.metadata.position, ..Default::default() }))
    }

    pub async fn get_cors(&self, _: Request<GetCorsRequest>) -> Result<Response<CorsRules>, Status> {
        let world = self.enter()?;
        let rules = world.metadata.cors.clone();
        Ok(Response::new(CorsRules { rules, position: world.metadata.position }))
    }

    pub async fn set_cors(
        &self,
        request: Request<SetCorsRequest>,
    ) -> Result<Response<CommitPosition>, Status> {
        let mut world = self.enter()?;
        world.metadata.cors = request.into_inner().rules;
        Ok(Response::new(CommitPosition { position: world.metadata.position }))
    }
}
