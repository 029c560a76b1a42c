//! A program against the SDK of release 2bbd186: every public item, with its types. It is compiled and never run. If it
//! stops compiling, the SDK broke its users: repair the SDK, and leave this file as it is.

#![allow(dead_code, clippy::needless_update)]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use dfs_client::contexts::Contexts;
use dfs_client::{
    BucketOptions, Client, Condition, Config, DfsError, DfsPath, ErrorCode, FileId, FileRef, ListPage,
    Listing, Multipart, Part, Policy, Progress, ProgressSnapshot, PutChunk, PutOptions, PutResult, ReadRange,
    ReadStream, Result, Source, config, v1,
};
use dfs_types::{ChunkId, ClusterId, Secret, UploadId};
use futures::StreamExt;
use futures::stream::BoxStream;
use zeroize::Zeroizing;

/// A value of exactly this type.
pub fn any<T>() -> T {
    unreachable!("these programs are only compiled")
}

pub fn shareable<T: Clone + Send + Sync + 'static>() {}

fn spawnable(client: &Client) -> impl Send {
    (calls(client), multipart(any()))
}

async fn calls(client: &Client) -> Result<()> {
    let _: v1::CommitPosition = client.abort_upload(any::<UploadId>()).await?;
    let _: v1::ListMembersResponse = client.add_member(any::<&str>(), any::<&str>()).await?;
    let _: v1::Bucket = client.bucket(any::<&str>()).await?;
    let _: Vec<v1::Bucket> = client.buckets().await?;
    let _: v1::ChunkLocations = client.chunk_locations(any::<ChunkId>(), any::<Option<FileRef>>()).await?;
    let _: &Config = client.config();
    let _: v1::NodeInfo = client.confirm_loss(any::<&str>()).await?;
    let _: Client = Client::connect(any::<Config>()).await?;
    let _: v1::FileInfo = client.copy(any::<FileRef>(), any::<&str>(), any::<Condition>()).await?;
    let _: v1::Bucket = client.create_bucket(any::<&str>(), any::<BucketOptions>()).await?;
    let _: v1::PrincipalInfo = client.create_principal(any::<&str>(), any::<v1::Role>()).await?;
    let _: v1::DeleteResponse = client.delete(any::<FileRef>(), any::<Condition>(), any::<bool>()).await?;
    // Its response type was renamed, as the upgrade notes say.
    let _: u64 = client.delete_bucket(any::<&str>()).await?.position;
    let _: v1::NodeInfo = client.drain_node(any::<&str>()).await?;
    let _: Client = Client::from_config_file(any::<&Path>()).await?;
    let _: ListPage = client.list(any::<Listing>()).await?;
    let _: BoxStream<'static, Result<v1::ListEntry>> = client.list_all(any::<Listing>()).boxed();
    let _: Duration = client.longest_operation();
    let _: v1::ListMembersResponse = client.members().await?;
    let _: v1::NodeInfo = client.node(any::<&str>()).await?;
    let _: v1::ListNodesResponse = client.nodes().await?;
    let _: ReadStream = client.open_read(any::<FileRef>(), any::<ReadRange>()).await?;
    let _: Vec<v1::PrincipalInfo> = client.principals().await?;
    let _: PutResult = client.put(any::<&str>(), any::<Source>(), any::<PutOptions>()).await?;
    let _: PutChunk = client.put_chunk(any::<UploadId>(), any::<u32>(), any::<Bytes>()).await?;
    let _: v1::ChunkLocations =
        client.put_chunk_location(any::<ChunkId>(), any::<Option<FileRef>>(), any::<&str>()).await?;
    let _: Multipart = client.put_multipart(any::<&str>(), any::<PutOptions>()).await?;
    let _: v1::RaiseFeatureLevelResponse = client.raise_feature_level(any::<u32>()).await?;
    let _: Bytes = client.read(any::<FileRef>()).await?;
    let _: Bytes = client.read_range(any::<FileRef>(), any::<ReadRange>()).await?;
    let _: v1::ListMembersResponse = client.remove_member(any::<&str>()).await?;
    let _: v1::CommitPosition = client.remove_node(any::<&str>()).await?;
    let _: v1::FileInfo = client.rename(any::<&str>(), any::<&str>(), any::<Condition>()).await?;
    let _: v1::NodeInfo = client.resume_node(any::<&str>()).await?;
    let _: v1::Bucket = client.set_bucket(any::<&str>(), any::<BucketOptions>()).await?;
    let _: v1::FileInfo = client.stat(any::<FileRef>()).await?;
    let _: v1::FileInfo = client.stat_with_copies(any::<FileRef>()).await?;
    let _: v1::ClusterStatusResponse = client.status().await?;
    let _: v1::ListVersionsResponse = client.versions(any::<FileRef>(), any::<&str>()).await?;
    let _: v1::PrincipalInfo = client.who_am_i().await?;
    let _: Client = client.with_memory_bytes(any::<u64>());
    Ok(())
}

async fn multipart(upload: Multipart) -> Result<()> {
    let _: UploadId = upload.upload_id();
    let part: Part = upload.put_part(any::<Bytes>()).await?;
    let _: u64 = part.size();
    let _: PutResult = upload.complete(any::<&[Part]>()).await?;
    upload.abort().await
}

/// Structs that may gain fields.
fn options() {
    let _ = PutOptions {
        if_version: any::<Option<u64>>(),
        policy: any::<Option<Policy>>(),
        content_type: any::<String>(),
        user_metadata: any::<BTreeMap<String, String>>(),
        progress: any::<Option<Progress>>(),
        resume_file: any::<Option<PathBuf>>(),
        ..Default::default()
    };
    let _ = BucketOptions {
        policy: any::<Option<Policy>>(),
        keep_ms: any::<Option<u64>>(),
        realm: any::<v1::RealmKind>(),
        ..Default::default()
    };
    let _ = Condition {
        if_version: any::<Option<u64>>(),
        if_to_version: any::<Option<u64>>(),
        ..Default::default()
    };
    let _ = Listing {
        bucket: any::<String>(),
        prefix: any::<String>(),
        delimiter: any::<String>(),
        cursor: any::<String>(),
        limit: any::<u32>(),
        include_deleted: any::<bool>(),
        start_after: any::<String>(),
        ..Default::default()
    };
}

/// Structs that gain no field, and an enum that gains no variant.
fn closed_types(source: Source) {
    let _ = Policy { target: any::<u32>(), min_ack: any::<u32>() };
    let _ = ReadRange { offset: any::<u64>(), length: any::<Option<u64>>() };
    let _ = ProgressSnapshot {
        total_bytes: any::<u64>(),
        done_bytes: any::<u64>(),
        sent_bytes: any::<u64>(),
        stored_chunks: any::<u64>(),
        files: any::<u64>(),
    };
    let _ = PutChunk {
        index: any::<u32>(),
        chunk_id: any::<ChunkId>(),
        size: any::<u64>(),
        secret: any::<Secret<32>>(),
        receipts: any::<Vec<Bytes>>(),
    };
    let _ = Contexts { current: any::<Option<String>>(), contexts: any::<BTreeMap<String, PathBuf>>() };
    match source {
        Source::Bytes(bytes) => drop::<Bytes>(bytes),
        Source::File(path) => drop::<PathBuf>(path),
        Source::Reader(reader) => drop::<Box<dyn tokio::io::AsyncRead + Send + Unpin>>(reader),
    }
}

/// `Config`, `PutResult` and `DfsError` are closed since 0d2b0de1, whose program has their literals.
fn fields(config: Config, done: PutResult, error: DfsError, stream: ReadStream) {
    let _: (ClusterId, Vec<String>, Vec<u8>) = (config.cluster_id, config.metadata, config.ca_pem);
    let _: Zeroizing<String> = config.api_key;
    let _: [Duration; 3] = [config.operation_deadline, config.transfer_patience, config.hedge_delay];
    let _: (u64, usize) = (config.memory_bytes, config.parallel_chunks);
    let _: (FileId, u64, u64, u32, u32) = (done.file_id, done.version, done.size, done.copies, done.target);
    let _: (ErrorCode, String, Vec<dfs_types::error::ChunkNeed>) = (error.code, error.message, error.chunks);
    let _: (&v1::FileInfo, u64) = (&stream.info, stream.length);
    let _: BoxStream<'static, Result<Bytes>> = stream.boxed();
}

fn functions(mut contexts: Contexts, progress: Progress, error: DfsError, code: ErrorCode) -> Result<()> {
    let _: Config = Config::new(any::<ClusterId>(), any::<Vec<String>>(), any::<Vec<u8>>(), any::<String>());
    let _: Config = config::Config::from_file(Config::find()?)?;
    let _: [Option<PathBuf>; 3] = [config::contexts_file(), config::default_dev_dir(), config::state_dir()];

    let _: Contexts = Contexts::load(any::<&Path>())?;
    contexts.add(any::<&str>(), any::<PathBuf>())?;
    let _: PathBuf = contexts.get(any::<&str>())?;
    contexts.remove(any::<&str>())?;
    contexts.store(any::<&Path>())?;

    let path: DfsPath = "/bucket/key".parse()?;
    let _: [FileRef; 3] = [any::<&str>().into(), any::<String>().into(), any::<&String>().into()];
    let _: [FileRef; 2] = [(&path).into(), FileRef::from(any::<FileId>()).at_version(any::<u64>())];
    let _: [Source; 3] = [any::<Bytes>().into(), any::<Vec<u8>>().into(), "text".into()];
    let _: [Source; 2] = [Source::file("name"), Source::reader(tokio::io::empty())];
    let _: [Listing; 2] = [Listing::all("bucket"), Listing::under("bucket", "prefix")];
    let _: v1::Policy = Policy::copies(any::<u32>()).into();
    let _: [ReadRange; 2] = [ReadRange::new(any::<u64>(), any::<u64>()), ReadRange::default()];
    let _: v1::ListResponse = any::<ListPage>();

    let _: [Progress; 3] = [Progress::new(), Progress::default(), Progress::with_total(any::<u64>())];
    progress.add_total(any::<u64>());
    progress.add_done(any::<u64>());
    progress.add_file();
    let _: ProgressSnapshot = progress.snapshot();

    let _: bool = error.is_retryable();
    let _: Box<dyn std::error::Error + Send + Sync> = DfsError::new(code, "message").context("where").into();
    let _: (&str, &str, u16, u8) = (code.as_str(), code.meaning(), code.http_status(), code.exit_code());
    let _: [Option<ErrorCode>; 2] =
        [ErrorCode::from_number(any::<u32>()), ErrorCode::from_word(any::<&str>())];
    Ok(())
}

fn traits() {
    fn value<T: Copy + Eq + std::fmt::Debug>() {}
    fn printable<T: Clone + std::fmt::Debug>() {}
    shareable::<(Client, Config, Multipart, Part, Progress, PutOptions, DfsError)>();
    value::<(Policy, PutResult, ProgressSnapshot, ReadRange, ErrorCode, FileId, Option<UploadId>)>();
    printable::<(BucketOptions, Condition, Contexts, FileRef, Listing, Progress, DfsPath)>();
    let _: [Condition; 2] = [any::<Condition>(); 2];
}

const CODES: &[ErrorCode] = &[
    ErrorCode::InvalidArgument,
    ErrorCode::InvalidName,
    ErrorCode::LimitExceeded,
    ErrorCode::Unauthenticated,
    ErrorCode::PermissionDenied,
    ErrorCode::BucketNotFound,
    ErrorCode::NotFound,
    ErrorCode::AlreadyExists,
    ErrorCode::VersionMismatch,
    ErrorCode::BucketNotEmpty,
    ErrorCode::UploadNotFound,
    ErrorCode::ChunksMissing,
    ErrorCode::ReceiptRefused,
    ErrorCode::GrantRefused,
    ErrorCode::ManifestMismatch,
    ErrorCode::NotEnoughNodes,
    ErrorCode::NoSpace,
    ErrorCode::Integrity,
    ErrorCode::Unavailable,
    ErrorCode::Timeout,
    ErrorCode::UnknownOutcome,
    ErrorCode::RequestTooOld,
    ErrorCode::Overloaded,
    ErrorCode::NodeNotFound,
    ErrorCode::NodeConflict,
    ErrorCode::ChunkNotFound,
    ErrorCode::FailedPrecondition,
    ErrorCode::Unimplemented,
    ErrorCode::Internal,
    ErrorCode::Io,
    ErrorCode::PrincipalNotFound,
];
