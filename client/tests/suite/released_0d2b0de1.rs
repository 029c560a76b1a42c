//! A program against the SDK of release 0d2b0de1: every public item that `released_2bbd186.rs` does not cover. It is compiled
//! and never run. If it stops compiling, the SDK broke its users: repair the SDK, and leave this file as it is.

#![allow(dead_code, clippy::needless_update)]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use dfs_client::v1::AccessSetting;
use dfs_client::{
    ApiKeyOptions, BucketOptions, ChunkCache, Client, Condition, Config, CopyOptions, DfsError, ErrorCode,
    FileId, FileRef, LinkOptions, Memory, NewLink, Policy, PutOptions, PutResult, QuotaOf, Result, Session,
    Source, Tags, Tap, UploadId, Writer, config, keep_freed_memory, session, v1,
};
use dfs_types::ClusterId;
use dfs_types::error::ChunkNeed;
use futures::stream::Empty;
use tokio::sync::OwnedSemaphorePermit;
use tonic::Streaming;
use transport::Tls;
use zeroize::Zeroizing;

use crate::released_2bbd186::{any, shareable};

fn spawnable(client: &Client) -> impl Send {
    (calls(client), writing(any(), any()))
}

async fn calls(client: &Client) -> Result<()> {
    let _: v1::CommitPosition = client.abort_multipart(any::<UploadId>()).await?;
    let _: v1::CommitPosition = client.accept_certificate(any::<&[u8]>()).await?;
    let _: Client = client.acting_for(any::<&str>())?;
    let _: Option<Client> = client.acting_for_signer(any::<&v1::AdmitRequest>());
    let _: v1::PublicationInfo = client.add_published(any::<v1::AddPublishedRequest>()).await?;
    let _: v1::AdmitResponse = client.admit(any::<v1::AdmitRequest>()).await?;
    let _: Option<&v1::AdmitResponse> = client.admitted();
    let _: v1::CommitPosition = client.allow_node(any::<&str>()).await?;
    let _: Vec<v1::ApiKeyInfo> = client.api_keys(any::<&str>()).await?;
    let _: String = client.authorization().await?;
    let _: Streaming<v1::BackupPart> =
        client.backup(any::<&str>(), any::<u64>(), any::<Vec<Bytes>>()).await?;
    let _: UploadId = client.begin_multipart(any::<&str>(), any::<&PutOptions>()).await?;
    let _: v1::BucketAccess = client.bucket_access(any::<&str>(), any::<AccessSetting>()).await?;
    let _: Tags = client.bucket_tags(any::<&str>()).await?;
    let _: v1::ListBucketVersionsResponse =
        client.bucket_versions(any::<v1::ListBucketVersionsRequest>()).await?;
    let _: v1::ListCertificatesResponse = client.certificates().await?;
    let _: v1::CheckCopiesResponse = client.check_copies(any::<&[String]>(), any::<&str>()).await?;
    let _: v1::CheckPiecesResponse = client.check_pieces(any::<v1::CheckPiecesRequest>()).await?;
    let _: v1::CompleteMultipartResponse = client
        .complete_multipart(any::<UploadId>(), any::<&[v1::ChosenPart]>(), any::<&PutOptions>())
        .await?;
    let _: v1::FileInfo =
        client.copy_with(any::<FileRef>(), any::<&str>(), any::<Condition>(), any::<&CopyOptions>()).await?;
    let _: Vec<v1::CorsRule> = client.cors(any::<&str>()).await?;
    let _: v1::ApiKeyInfo = client.create_api_key(any::<&ApiKeyOptions>(), any::<&str>()).await?;
    let _: v1::PrincipalInfo = client.create_group(any::<&str>()).await?;
    let _: NewLink = client.create_link(any::<&str>(), any::<&LinkOptions>()).await?;
    let _: v1::S3KeyInfo = client.create_s3_key(any::<&ApiKeyOptions>(), any::<&str>()).await?;
    let _: v1::DeleteResponse = client.delete_as(any::<FileRef>(), any::<v1::DeleteRequest>()).await?;
    let _: v1::DeleteBucketResponse = client.delete_bucket(any::<&str>()).await?;
    let _: v1::CommitPosition = client.end_recovery(any::<u64>()).await?;
    let _: v1::FileAccess = client.file_access(any::<FileRef>()).await?;
    let _: Vec<v1::CorsRule> = client.find_cors(any::<&str>()).await?;
    let _: Vec<v1::FoundPublished> =
        client.find_published(any::<[u8; 32]>(), any::<Bytes>(), any::<Vec<u64>>()).await?;
    let _: Client = Client::for_gateway(any::<Config>(), any::<Tls>())?;
    let _: v1::CommitPosition = client.forbid_strangers(any::<bool>()).await?;
    let _: Option<String> = client.last_server();
    let _: Vec<v1::LifecycleRule> = client.lifecycle(any::<&str>()).await?;
    let _: Vec<v1::LinkInfo> = client.links(any::<&str>()).await?;
    let _: v1::ListPublicationsResponse =
        client.list_publications(any::<v1::ListPublicationsRequest>()).await?;
    let _: Vec<v1::PublishedRoot> = client.list_published(any::<u64>(), any::<u32>()).await?;
    let _: Session = client.log_in(any::<&str>(), any::<&str>(), any::<&str>()).await?;
    let _: v1::CommitPosition = client.log_out(any::<bool>()).await?;
    let _: v1::MasterKeyInfo = client.master_key().await?;
    let _: Vec<String> = client.metadata_servers();
    let _: v1::ListMultipartsResponse = client.multiparts(any::<v1::ListMultipartsRequest>()).await?;
    let _: Option<v1::ToPublish> = client.next_to_publish().await?;
    let _: v1::OpenLinkResponse = client.open_link(any::<v1::OpenLinkRequest>()).await?;
    let _: v1::ListPartsResponse = client.parts(any::<UploadId>(), any::<u32>(), any::<u32>()).await?;
    let _: v1::PrincipalInfo = client.principal(any::<&str>()).await?;
    let _: v1::PublicationInfo = client.publish(any::<v1::PublishRequest>()).await?;
    let _: v1::ChosenPart =
        client.put_part(any::<&str>(), any::<UploadId>(), any::<u32>(), any::<Source>()).await?;
    let _: v1::ReadAuditResponse = client.read_audit(any::<v1::ReadAuditRequest>()).await?;
    let _: Bytes = client.read_published(any::<u64>(), any::<u64>(), any::<u32>()).await?;
    let _: v1::RecoverResponse = client.recover(any::<&str>(), any::<&[String]>()).await?;
    let _: v1::CommitPosition = client.remove_link(any::<&[u8]>()).await?;
    let _: v1::CommitPosition = client.remove_principal(any::<&str>()).await?;
    let _: v1::NodeInfo = client.replace_node(any::<&str>()).await?;
    let _: v1::RestoreResponse =
        client.restore(any::<&str>(), any::<u64>(), any::<Empty<v1::SnapshotPart>>()).await?;
    let _: v1::CommitPosition = client.revoke_api_key(any::<&[u8]>()).await?;
    let _: v1::CommitPosition = client.revoke_certificate(any::<&v1::ServerCertificate>()).await?;
    let _: v1::MasterKeyInfo = client.rotate_master_key(any::<u32>(), any::<&[u8]>()).await?;
    let _: Vec<v1::S3KeyInfo> = client.s3_keys(any::<&str>()).await?;
    let _: v1::CommitPosition = client.set_bucket_access(any::<v1::SetBucketAccessRequest>()).await?;
    let _: v1::CommitPosition = client.set_bucket_tags(any::<&str>(), any::<&Tags>()).await?;
    let _: v1::CommitPosition = client.set_cors(any::<&str>(), any::<&[v1::CorsRule]>()).await?;
    let _: v1::CommitPosition =
        client.set_file_access(any::<FileRef>(), any::<Option<v1::AccessList>>()).await?;
    let _: v1::CommitPosition = client.set_lifecycle(any::<&str>(), any::<&[v1::LifecycleRule]>()).await?;
    let _: v1::SetLockResponse = client.set_lock(any::<FileRef>(), any::<v1::SetLockRequest>()).await?;
    let _: v1::PrincipalInfo = client.set_membership(any::<&str>(), any::<&str>(), any::<bool>()).await?;
    let _: v1::CommitPosition = client.set_password(any::<&str>(), any::<&str>(), any::<&str>()).await?;
    let _: v1::PrincipalInfo =
        client.set_principal(any::<&str>(), any::<Option<v1::Role>>(), any::<Option<bool>>()).await?;
    let _: v1::Usage = client.set_quota(any::<&QuotaOf>(), any::<v1::Quota>(), any::<bool>()).await?;
    let _: v1::SetTagsResponse = client.set_tags(any::<FileRef>(), any::<&Tags>()).await?;
    let _: v1::Bucket = client.share_bucket(any::<&str>(), any::<&str>(), any::<u32>()).await?;
    let _: Option<&Memory> = client.shared_memory();
    let _: Vec<(String, Result<v1::SurveyResponse>)> = client.surveys().await;
    let _: Tags = client.tags(any::<FileRef>()).await?;
    let _: v1::UnpublishResponse = client.unpublish(any::<v1::UnpublishRequest>()).await?;
    let _: v1::CommitPosition = client.use_link(any::<bool>()).await?;
    let _: v1::VerifyAuditResponse = client.verify_audit(any::<v1::VerifyAuditRequest>()).await?;
    let _: Client = client.with_cache(any::<&ChunkCache>());
    let _: Client = client.with_shared_memory(any::<&Memory>());
    let _: Writer = client.write(any::<&str>(), any::<u64>(), any::<Option<Policy>>()).await?;
    let _: Writer = client.write_part(any::<&str>(), any::<UploadId>(), any::<u64>()).await?;
    Ok(())
}

async fn writing(mut writer: Writer, memory: Memory) -> Result<()> {
    let permit: OwnedSemaphorePermit = memory.take(any::<u64>()).await;
    let _: Option<OwnedSemaphorePermit> = memory.try_take(any::<u64>());
    let _: Option<OwnedSemaphorePermit> = memory.fit(any::<OwnedSemaphorePermit>(), any::<u64>());
    let buffer: BytesMut = Writer::buffer(any::<u64>());
    writer.push(buffer, permit).await?;
    let _: PutResult = writer.commit(any::<Option<[u8; 32]>>(), any::<&PutOptions>()).await?;
    any::<Writer>().keep_as_part(any::<u32>(), any::<v1::EntityTag>(), any::<Option<v1::Checksum>>()).await
}

/// Structs that may gain fields.
fn options() {
    let _ = PutOptions {
        etag: any::<Option<v1::EntityTag>>(),
        tags: any::<BTreeMap<String, String>>(),
        lock: any::<Option<v1::Lock>>(),
        tap: any::<Option<Tap>>(),
        ..Default::default()
    };
    let _ = BucketOptions {
        versioning: any::<v1::Versioning>(),
        object_lock: any::<Option<v1::ObjectLock>>(),
        owner: any::<String>(),
        publish: any::<Option<v1::DagProfile>>(),
        ..Default::default()
    };
    let _ = ApiKeyOptions {
        user: any::<String>(),
        label: any::<String>(),
        lifetime_ms: any::<u64>(),
        buckets: any::<Vec<String>>(),
        actions: any::<u32>(),
        ..Default::default()
    };
    let _ = LinkOptions {
        lifetime_ms: any::<u64>(),
        password: any::<Zeroizing<String>>(),
        max_uses: any::<u64>(),
        ..Default::default()
    };
    let _ = CopyOptions {
        metadata: any::<Option<(String, BTreeMap<String, String>)>>(),
        tags: any::<Option<Tags>>(),
        lock: any::<Option<v1::Lock>>(),
        ..Default::default()
    };
}

/// Structs that gain no field, and an enum that gains no variant.
fn closed_types(quota: QuotaOf) {
    let _ = Config {
        cluster_id: any::<ClusterId>(),
        metadata: any::<Vec<String>>(),
        members: any::<Vec<String>>(),
        first_server: any::<Option<String>>(),
        finds_members: any::<bool>(),
        asks_leader: any::<bool>(),
        ca_pem: any::<Vec<u8>>(),
        api_key: any::<Zeroizing<String>>(),
        session_file: any::<Option<PathBuf>>(),
        operation_deadline: any::<Duration>(),
        transfer_patience: any::<Duration>(),
        memory_bytes: any::<u64>(),
        parallel_chunks: any::<usize>(),
        hedge_delay: any::<Duration>(),
        domain: any::<String>(),
        web_url: any::<String>(),
    };
    let _ = PutResult {
        file_id: any::<FileId>(),
        version: any::<u64>(),
        size: any::<u64>(),
        copies: any::<u32>(),
        target: any::<u32>(),
        own_id: any::<bool>(),
    };
    let _ = DfsError {
        code: any::<ErrorCode>(),
        message: any::<String>(),
        chunks: any::<Vec<ChunkNeed>>(),
        row: any::<Vec<u8>>(),
        delete_marker: any::<String>(),
        has_advice: any::<bool>(),
    };
    let _ = NewLink { url_path: any::<Zeroizing<String>>(), info: any::<v1::LinkInfo>() };
    match quota {
        QuotaOf::Bucket(name) | QuotaOf::User(name) => drop::<String>(name),
    }
}

fn functions(mut config: Config, session: session::Session, error: DfsError) -> Result<()> {
    keep_freed_memory(any::<u8>(), any::<Option<u8>>());
    config.set_timeout(any::<Duration>());
    let _: Option<PathBuf> = config::login_file(any::<ClusterId>(), any::<&Path>());
    let _: Policy = Policy::resolved(any::<Option<v1::Policy>>());
    let _: Memory = Memory::new(any::<u64>());
    let _: ChunkCache = ChunkCache::new(any::<u64>(), any::<fn(bool)>());
    let _: Tap = Tap::new(|_: u64, _: &[u8]| {});

    let _: Session = Session::load(any::<&Path>(), any::<ClusterId>())?;
    let _: (&String, u64) = (&session.user, session.expires_unix_ms);
    session.store(any::<&Path>())?;
    Session::remove(any::<&Path>())?;

    let _: bool = error.code.is_not_found();
    let _: DfsError = error.with_advice(any::<&str>());
    shareable::<(ApiKeyOptions, ChunkCache, CopyOptions, LinkOptions, Memory, QuotaOf, Session, Tap)>();
    Ok(())
}

const CODES: &[ErrorCode] = &[ErrorCode::Inconsistent, ErrorCode::QuotaExceeded, ErrorCode::AccessListsOff];
