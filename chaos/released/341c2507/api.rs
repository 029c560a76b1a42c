// Made by chaos/released/api.py from the sources of 341c2507. Each line uses one public item as it was released.
// If one stops compiling, today's code broke the release's users: repair the code, and leave this file as it is.
const _: () = {
    fn f(a0: &admission::ByteBudget) -> admission::EvenShare {
        <admission::ByteBudget>::even_share(a0)
    }
};
const _: () = {
    use admission::EvenShare as _;
};
const _: () = {
    fn f(a0: &admission::EvenShare) -> u64 {
        <admission::EvenShare>::bytes(a0)
    }
};
const _: () = {
    fn f(a0: &admission::FairLimiter) -> bool {
        <admission::FairLimiter>::has_waiters(a0)
    }
};
const _: () = {
    fn f(a0: &admission::FairLimiter, a1: u64) {
        <admission::FairLimiter>::resize(a0, a1)
    }
};
const _: () = {
    use admission::Resources as _;
};
const _: () = {
    fn f(a0: usize, a1: u64) -> admission::Resources {
        admission::Resources { cores: a0, memory_bytes: a1 }
    }
};
const _: () = {
    fn f(s: &mut admission::Resources, v: usize) {
        s.cores = v
    }
};
const _: () = {
    fn f(s: &mut admission::Resources, v: u64) {
        s.memory_bytes = v
    }
};
const _: () = {
    fn f(v: admission::Resources) -> impl Clone + Copy + Eq + PartialEq + std::fmt::Debug {
        v
    }
};
const _: () = {
    fn f(a0: admission::Resources, a1: u64) -> usize {
        <admission::Resources>::cores_with(a0, a1)
    }
};
const _: () = {
    fn f() -> admission::Resources {
        <admission::Resources>::detect()
    }
};
const _: () = {
    use admission::pages as _;
};
const _: () = {
    fn f(a0: &mut [std::mem::MaybeUninit<u8>]) {
        admission::pages::discard(a0)
    }
};
const _: () = {
    fn f(a0: std::time::Duration, a1: fn()) {
        admission::pages::release_periodically(a0, a1)
    }
};
const _: () = {
    fn f(a0: &mut [std::mem::MaybeUninit<u8>]) {
        admission::pages::use_huge_pages(a0)
    }
};
const _: () = {
    fn f(a0: &mut [std::mem::MaybeUninit<u8>]) {
        admission::pages::use_small_pages(a0)
    }
};
const _: () = {
    use chunk_format::buffers::PageAdvice as _;
};
const _: () = {
    fn f(
        a0: fn(&mut [std::mem::MaybeUninit<u8>]),
        a1: fn(&mut [std::mem::MaybeUninit<u8>]),
        a2: fn(&mut [std::mem::MaybeUninit<u8>]),
    ) -> chunk_format::buffers::PageAdvice {
        chunk_format::buffers::PageAdvice { use_huge_pages: a0, use_small_pages: a1, discard: a2 }
    }
};
const _: () = {
    fn f(s: &mut chunk_format::buffers::PageAdvice, v: fn(&mut [std::mem::MaybeUninit<u8>])) {
        s.discard = v
    }
};
const _: () = {
    fn f(s: &mut chunk_format::buffers::PageAdvice, v: fn(&mut [std::mem::MaybeUninit<u8>])) {
        s.use_huge_pages = v
    }
};
const _: () = {
    fn f(s: &mut chunk_format::buffers::PageAdvice, v: fn(&mut [std::mem::MaybeUninit<u8>])) {
        s.use_small_pages = v
    }
};
const _: () = {
    fn f(v: chunk_format::buffers::PageAdvice) -> impl Clone + Copy {
        v
    }
};
const _: () = {
    fn f(a0: chunk_format::buffers::PageAdvice, a1: fn(std::time::Duration, fn())) {
        chunk_format::buffers::manage_pages(a0, a1)
    }
};
const _: () = {
    use chunk_format::page::ChunkListHasher as _;
};
const _: () = {
    fn f(v: chunk_format::page::ChunkListHasher) -> impl Default {
        v
    }
};
const _: () = {
    fn f(a0: &mut chunk_format::page::ChunkListHasher, a1: &[u8], a2: u64, a3: &[u8]) {
        <chunk_format::page::ChunkListHasher>::chunk(a0, a1, a2, a3)
    }
};
const _: () = {
    fn f(a0: &chunk_format::page::ChunkListHasher) -> [u8; 32] {
        <chunk_format::page::ChunkListHasher>::finish(a0)
    }
};
const _: () = {
    fn f() -> chunk_format::page::ChunkListHasher {
        <chunk_format::page::ChunkListHasher>::new()
    }
};
const _: () = {
    fn f(a0: &chunk_format::seal::ContentSecret, a1: u64, a2: &[u8]) -> bool {
        chunk_format::seal::secret_fits(a0, a1, a2)
    }
};
const _: () = {
    use dfs_client::AccessReport as _;
};
const _: () = {
    fn f(s: &mut dfs_client::AccessReport, v: Vec<dfs_proto::v1::AccessEntry>) {
        s.entries = v
    }
};
const _: () = {
    fn f(s: &mut dfs_client::AccessReport, v: bool) {
        s.file_acls = v
    }
};
const _: () = {
    fn f(s: &mut dfs_client::AccessReport, v: bool) {
        s.missing = v
    }
};
const _: () = {
    fn f(v: dfs_client::AccessReport) -> impl Clone + Default + PartialEq + std::fmt::Debug {
        v
    }
};
const _: () = {
    fn f(
        a0: &dfs_client::Client,
        a1: &str,
        a2: &str,
        a3: bool,
    ) -> impl Future<Output = dfs_client::Result<dfs_proto::v1::PrincipalInfo>> + Send {
        <dfs_client::Client>::attach_iam_policy(a0, a1, a2, a3)
    }
};
const _: () = {
    fn f(
        a0: &dfs_client::Client,
        a1: &dfs_client::ApiKeyOptions,
        a2: &str,
        a3: Option<(&str, &str)>,
        a4: &str,
    ) -> impl Future<Output = dfs_client::Result<dfs_proto::v1::S3KeyInfo>> + Send {
        <dfs_client::Client>::create_s3_key_with_policy(a0, a1, a2, a3, a4)
    }
};
const _: () = {
    fn f(
        a0: &dfs_client::Client,
        a1: &str,
    ) -> impl Future<Output = dfs_client::Result<dfs_proto::v1::DeleteBucketResponse>> + Send {
        <dfs_client::Client>::delete_bucket_with_trash(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: &dfs_client::Client,
        a1: &str,
    ) -> impl Future<Output = dfs_client::Result<dfs_proto::v1::CommitPosition>> + Send {
        <dfs_client::Client>::delete_iam_policy(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: &dfs_client::Client,
        a1: u64,
        a2: &[String],
    ) -> impl Future<Output = dfs_client::Result<dfs_proto::v1::CommitPosition>> + Send {
        <dfs_client::Client>::end_recovery_on(a0, a1, a2)
    }
};
const _: () = {
    fn f(
        a0: &dfs_client::Client,
        a1: &str,
    ) -> impl Future<Output = dfs_client::Result<dfs_client::AccessReport>> + Send {
        <dfs_client::Client>::explain_access(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: &dfs_client::Client,
    ) -> impl Future<Output = dfs_client::Result<Vec<dfs_proto::v1::IamPolicyInfo>>> + Send {
        <dfs_client::Client>::iam_policies(a0)
    }
};
const _: () = {
    fn f(
        a0: &dfs_client::Client,
        a1: &str,
    ) -> impl Future<Output = dfs_client::Result<dfs_proto::v1::IamPolicyInfo>> + Send {
        <dfs_client::Client>::iam_policy(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: &dfs_client::Client,
        a1: dfs_proto::v1::MinioAdminRequest,
    ) -> impl Future<Output = dfs_client::Result<dfs_proto::v1::MinioAdminResponse>> + Send {
        <dfs_client::Client>::minio_admin(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: &dfs_client::Client,
        a1: Vec<dfs_proto::v1::Arrival>,
    ) -> impl Future<Output = dfs_client::Result<dfs_client::NewReaders>> + Send {
        <dfs_client::Client>::new_readers(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: &dfs_client::Client,
    ) -> impl Future<Output = dfs_client::Result<dfs_proto::v1::CommitPosition>> + Send {
        <dfs_client::Client>::open_recovery(a0)
    }
};
const _: () = {
    fn f(
        a0: &dfs_client::Client,
        a1: &str,
        a2: &str,
        a3: &dfs_client::IamPolicyOptions,
    ) -> impl Future<Output = dfs_client::Result<dfs_proto::v1::IamPolicyInfo>> + Send {
        <dfs_client::Client>::put_iam_policy(a0, a1, a2, a3)
    }
};
const _: () = {
    fn f(
        a0: &dfs_client::Client,
        a1: &str,
        a2: (&str, &str),
        a3: u64,
        a4: &str,
    ) -> impl Future<Output = dfs_client::Result<dfs_proto::v1::S3KeyInfo>> + Send {
        <dfs_client::Client>::replace_s3_key(a0, a1, a2, a3, a4)
    }
};
const _: () = {
    fn f(
        a0: &dfs_client::Client,
        a1: &str,
        a2: bool,
    ) -> impl Future<Output = dfs_client::Result<dfs_proto::v1::Bucket>> + Send {
        <dfs_client::Client>::set_bucket_key(a0, a1, a2)
    }
};
const _: () = {
    fn f(
        a0: &dfs_client::Client,
        a1: Option<dfs_proto::v1::Policy>,
    ) -> impl Future<Output = dfs_client::Result<dfs_proto::v1::SetDefaultRedundancyResponse>> + Send {
        <dfs_client::Client>::set_default_redundancy(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: &dfs_client::Client,
        a1: &str,
        a2: bool,
        a3: Option<&str>,
    ) -> impl Future<Output = dfs_client::Result<dfs_proto::v1::PrincipalInfo>> + Send {
        <dfs_client::Client>::set_managed_user(a0, a1, a2, a3)
    }
};
const _: () = {
    fn f(
        a0: &dfs_client::Client,
        a1: &[u8],
    ) -> impl Future<Output = dfs_client::Result<(u64, dfs_client::StillPublished)>> + Send {
        <dfs_client::Client>::unpublish_root(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: &dfs_client::Client,
        a1: dfs_types::UploadId,
    ) -> impl Future<Output = dfs_client::Result<Option<u64>>> + Send {
        <dfs_client::Client>::upload_size(a0, a1)
    }
};
const _: () = {
    fn f(a0: dfs_client::HashedChunk, a1: impl Send + Sync + 'static) -> dfs_client::HashedChunk {
        <dfs_client::HashedChunk>::holding(a0, a1)
    }
};
const _: () = {
    use dfs_client::IamPolicyOptions as _;
};
const _: () = {
    fn f(s: &mut dfs_client::IamPolicyOptions, v: String) {
        s.owner = v
    }
};
const _: () = {
    fn f(s: &mut dfs_client::IamPolicyOptions, v: dfs_client::PolicyReach) {
        s.reach = v
    }
};
const _: () = {
    fn f(v: dfs_client::IamPolicyOptions) -> impl Clone + Default + std::fmt::Debug {
        v
    }
};
const _: () = {
    use dfs_client::NewReaders as _;
};
const _: () = {
    fn f(s: &mut dfs_client::NewReaders, v: u32) {
        s.more = v
    }
};
const _: () = {
    fn f(s: &mut dfs_client::NewReaders, v: Vec<dfs_proto::v1::NewReader>) {
        s.named = v
    }
};
const _: () = {
    fn f(v: dfs_client::NewReaders) -> impl Clone + Default + PartialEq + std::fmt::Debug {
        v
    }
};
const _: () = {
    fn f(a0: &dfs_client::NewReaders) -> bool {
        <dfs_client::NewReaders>::is_empty(a0)
    }
};
const _: () = {
    fn f(
        a0: &dfs_client::PinnedFile,
        a1: u64,
        a2: dfs_types::ChunkId,
    ) -> impl Future<Output = dfs_client::Result<dfs_client::ReadStream>> + Send {
        <dfs_client::PinnedFile>::read_chunk(a0, a1, a2)
    }
};
const _: () = {
    use dfs_client::PolicyReach as _;
};
const _: () = {
    fn f(v: dfs_client::PolicyReach) -> impl Clone + Default + Eq + PartialEq + std::fmt::Debug {
        v
    }
};
const _: () = {
    fn f() -> dfs_client::PolicyReach {
        dfs_client::PolicyReach::AllBuckets {}
    }
};
const _: () = {
    fn f(a0: Vec<String>) -> dfs_client::PolicyReach {
        dfs_client::PolicyReach::Only { 0: a0 }
    }
};
const _: () = {
    fn f() -> dfs_client::PolicyReach {
        dfs_client::PolicyReach::Unchanged {}
    }
};
const _: () = {
    fn f(s: &mut dfs_client::StillPublished, v: bool) {
        s.has_left_files = v
    }
};
const _: () = {
    fn f(a0: dfs_client::Watcher) -> dfs_client::Watcher {
        <dfs_client::Watcher>::accepting_rollback(a0)
    }
};
const _: () = {
    fn f(a0: dfs_client::Watcher, a1: Option<dfs_proto::v1::HistoryMark>) -> dfs_client::Watcher {
        <dfs_client::Watcher>::with_history(a0, a1)
    }
};
const _: () = {
    fn f(a0: &mut dfs_client::Writer) -> impl Future<Output = dfs_client::Result<()>> + Send {
        <dfs_client::Writer>::keep_alive(a0)
    }
};
const _: () = {
    fn f(a0: usize) {
        dfs_client::keep_buffers(a0)
    }
};
const _: () = {
    fn f(
        a0: dfs_proto::v1::RestorePoint,
        a1: &dfs_proto::v1::FileInfo,
        a2: &dfs_proto::v1::EarlierVersion,
        a3: bool,
    ) -> Result<dfs_client::restore::Action, dfs_types::DfsError> {
        <dfs_client::restore::Action>::checked(a0, a1, a2, a3)
    }
};
const _: () = {
    use dfs_client::restore::PurgeScope as _;
};
const _: () = {
    fn f(v: dfs_client::restore::PurgeScope) -> impl Clone + Copy + Eq + PartialEq + std::fmt::Debug {
        v
    }
};
const _: () = {
    fn f() -> dfs_client::restore::PurgeScope {
        dfs_client::restore::PurgeScope::Trash {}
    }
};
const _: () = {
    fn f() -> dfs_client::restore::PurgeScope {
        dfs_client::restore::PurgeScope::WithMoved {}
    }
};
const _: () = {
    fn f(
        a0: dfs_client::restore::PurgeScope,
        a1: &dfs_client::Client,
        a2: &str,
        a3: &str,
        a4: &str,
    ) -> impl Future<Output = dfs_client::Result<(Vec<dfs_proto::v1::FileInfo>, String)>> + Send {
        <dfs_client::restore::PurgeScope>::page(a0, a1, a2, a3, a4)
    }
};
const _: () = {
    fn f(
        a0: dfs_client::restore::PurgeScope,
        a1: &dfs_client::Client,
        a2: &str,
        a3: u64,
    ) -> impl Future<Output = dfs_client::Result<dfs_proto::v1::DeleteResponse>> + Send {
        <dfs_client::restore::PurgeScope>::purge(a0, a1, a2, a3)
    }
};
const _: () = {
    use dfs_client::serials as _;
};
const _: () = {
    use dfs_client::serials::SEED_BYTES as _;
};
const _: () = {
    use dfs_client::serials::born_or_created as _;
};
const _: () = {
    use dfs_client::serials::of_birth as _;
};
const _: () = {
    use dfs_client::serials::of_history as _;
};
const _: () = {
    use dfs_client::serials::of_seed as _;
};
const _: () = {
    use dfs_client::serials::or_derived as _;
};
const _: () = {
    use dfs_proto::history as _;
};
const _: () = {
    fn f() -> usize {
        dfs_proto::history::MAX_FOLLOWED_HISTORIES
    }
};
const _: () = {
    use dfs_proto::history::Standing as _;
};
const _: () = {
    fn f(v: dfs_proto::history::Standing) -> impl Clone + Copy + Eq + PartialEq + std::fmt::Debug {
        v
    }
};
const _: () = {
    fn f() -> dfs_proto::history::Standing {
        dfs_proto::history::Standing::Contained {}
    }
};
const _: () = {
    fn f() -> dfs_proto::history::Standing {
        dfs_proto::history::Standing::Lost {}
    }
};
const _: () = {
    fn f() -> dfs_proto::history::Standing {
        dfs_proto::history::Standing::Superseded {}
    }
};
const _: () = {
    fn f() -> dfs_proto::history::Standing {
        dfs_proto::history::Standing::Unknown {}
    }
};
const _: () = {
    fn f() -> u64 {
        dfs_proto::history::UNKNOWN_DIGEST
    }
};
const _: () = {
    fn f(a0: &[dfs_proto::v1::LineageSpan]) -> impl Iterator<Item = std::ops::Range<u64>> + Clone {
        dfs_proto::history::skipped(a0)
    }
};
const _: () = {
    use dfs_proto::put::AskingNodes as _;
};
const _: () = {
    fn f(v: dfs_proto::put::AskingNodes) -> impl Default {
        v
    }
};
const _: () = {
    fn f(a0: &dfs_proto::put::AskingNodes, a1: &str) {
        <dfs_proto::put::AskingNodes>::forget(a0, a1)
    }
};
const _: () = {
    async fn f(
        a0: &dfs_proto::put::AskingNodes,
        a1: &str,
        a2: impl dfs_proto::put::PutChannel,
        a3: impl tonic::IntoStreamingRequest<Message = dfs_proto::v1::PutRequest>,
        a4: impl Future<Output = ()>,
        a5: impl Fn(),
    ) -> Result<dfs_proto::v1::PutResponse, tonic::Status> {
        <dfs_proto::put::AskingNodes>::put(a0, a1, a2, a3, a4, a5).await
    }
};
const _: () = {
    use dfs_proto::serials as _;
};
const _: () = {
    fn f() -> usize {
        dfs_proto::serials::SEED_BYTES
    }
};
const _: () = {
    fn f(a0: u64, a1: u64) -> u64 {
        dfs_proto::serials::born_or_created(a0, a1)
    }
};
const _: () = {
    fn f(a0: &[u8], a1: u64, a2: u64) -> u64 {
        dfs_proto::serials::of_birth(a0, a1, a2)
    }
};
const _: () = {
    fn f(a0: &[u8]) -> u64 {
        dfs_proto::serials::of_history(a0)
    }
};
const _: () = {
    fn f(a0: &[u8; dfs_proto::serials::SEED_BYTES]) -> u64 {
        dfs_proto::serials::of_seed(a0)
    }
};
const _: () = {
    fn f(a0: u64, a1: &[u8]) -> u64 {
        dfs_proto::serials::or_derived(a0, a1)
    }
};
const _: () = {
    fn f(a0: &dfs_proto::v1::FeedEntryRow, a1: dfs_proto::v1::FileChangeKind) -> u32 {
        <dfs_proto::v1::FeedEntryRow>::folder_bytes(a0, a1)
    }
};
const _: () = {
    fn f(a0: &dfs_proto::v1::FileChange) -> bool {
        <dfs_proto::v1::FileChange>::has_derived_serial(a0)
    }
};
const _: () = {
    fn f<'s>(a0: &'s dfs_proto::v1::FileChange) -> Option<&'s str> {
        <dfs_proto::v1::FileChange>::renamed_folder(a0)
    }
};
const _: () = {
    fn f(a0: &dfs_proto::v1::FileChange) -> u64 {
        <dfs_proto::v1::FileChange>::serial(a0)
    }
};
const _: () = {
    fn f(a0: &dfs_proto::v1::FileInfo) -> u64 {
        <dfs_proto::v1::FileInfo>::born_unix_ms(a0)
    }
};
const _: () = {
    fn f(a0: &dfs_proto::v1::FileInfo) -> bool {
        <dfs_proto::v1::FileInfo>::has_derived_serial(a0)
    }
};
const _: () = {
    fn f(a0: &dfs_proto::v1::FileInfo) -> u64 {
        <dfs_proto::v1::FileInfo>::serial(a0)
    }
};
const _: () = {
    fn f(a0: &dfs_proto::v1::HeadRow) -> u64 {
        <dfs_proto::v1::HeadRow>::born_unix_ms(a0)
    }
};
const _: () = {
    fn f(a0: &dfs_proto::v1::HeadRow) -> u64 {
        <dfs_proto::v1::HeadRow>::serial(a0)
    }
};
const _: () = {
    fn f(v: dfs_proto::v1::HistoryMark) -> impl std::fmt::Display {
        v
    }
};
const _: () = {
    fn f(v: dfs_proto::v1::HistoryMark) -> impl std::str::FromStr<Err = dfs_types::DfsError> {
        v
    }
};
const _: () = {
    fn f(a0: u64, a1: &[dfs_proto::v1::LineageSpan]) -> Option<dfs_proto::v1::HistoryMark> {
        <dfs_proto::v1::HistoryMark>::at(a0, a1)
    }
};
const _: () = {
    fn f(a0: &dfs_proto::v1::HistoryMark) -> bool {
        <dfs_proto::v1::HistoryMark>::has_author(a0)
    }
};
const _: () = {
    fn f(a0: &dfs_proto::v1::HistoryMark, a1: &dfs_proto::v1::HistoryMark) -> bool {
        <dfs_proto::v1::HistoryMark>::has_author_of(a0, a1)
    }
};
const _: () = {
    fn f(a0: &dfs_proto::v1::HistoryMark, a1: &dfs_proto::v1::HistoryMark) -> bool {
        <dfs_proto::v1::HistoryMark>::is_same_leadership(a0, a1)
    }
};
const _: () = {
    fn f(a0: &dfs_proto::v1::HistoryMark, a1: &[dfs_proto::v1::LineageSpan]) -> dfs_proto::history::Standing {
        <dfs_proto::v1::HistoryMark>::standing(a0, a1)
    }
};
const _: () = {
    fn f(a0: &[dfs_proto::v1::LineageSpan]) -> Option<dfs_proto::v1::HistoryMark> {
        <dfs_proto::v1::HistoryMark>::tip(a0)
    }
};
const _: () = {
    fn f(a0: dfs_proto::v1::RestorePoint, a1: &dfs_proto::v1::FileInfo) -> bool {
        <dfs_proto::v1::RestorePoint>::had_file_of(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: dfs_proto::v1::RestorePoint,
        a1: &dfs_proto::v1::FileInfo,
        a2: &dfs_proto::v1::EarlierVersion,
    ) -> bool {
        <dfs_proto::v1::RestorePoint>::may_displace(a0, a1, a2)
    }
};
const _: () = {
    fn f(a0: dfs_types::ErasureCode, a1: &[usize]) -> bool {
        <dfs_types::ErasureCode>::fits(a0, a1)
    }
};
const _: () = {
    fn f(a0: &[usize]) -> Option<dfs_types::ErasureCode> {
        <dfs_types::ErasureCode>::suggested(a0)
    }
};
const _: () = {
    fn f(a0: &[u8]) -> std::borrow::Cow<'_, [u8]> {
        dfs_types::input::as_utf8(a0)
    }
};
const _: () = {
    fn f() -> usize {
        dfs_types::limits::MAX_ARRIVALS
    }
};
const _: () = {
    fn f() -> usize {
        dfs_types::limits::MAX_ATTACHED_POLICIES
    }
};
const _: () = {
    fn f() -> usize {
        dfs_types::limits::MAX_IAM_POLICY_BYTES
    }
};
const _: () = {
    fn f() -> usize {
        dfs_types::limits::MAX_IAM_POLICY_TEXTS
    }
};
const _: () = {
    fn f() -> u64 {
        dfs_types::limits::MAX_IDLE_TICK_MS
    }
};
const _: () = {
    fn f() -> usize {
        dfs_types::limits::MAX_REACHED_BUCKETS
    }
};
const _: () = {
    use dfs_types::pem as _;
};
const _: () = {
    fn f(a0: &[u8]) -> Result<String, String> {
        dfs_types::pem::certificates(a0)
    }
};
const _: () = {
    fn f(a0: &[u8]) -> Result<zeroize::Zeroizing<String>, String> {
        dfs_types::pem::private_key(a0)
    }
};
const _: () = {
    fn f(a0: &transport::Authority, a1: u64) -> Result<String, transport::TransportError> {
        <transport::Authority>::cert_pem_until(a0, a1)
    }
};
const _: () = {
    use transport::CallLoad as _;
};
const _: () = {
    fn f(
        a0: &transport::ChannelPool,
        a1: &str,
        a2: &transport::Expect,
        a3: bool,
    ) -> Result<(transport::MultiplexedChannel, transport::CallLoad), transport::TransportError> {
        <transport::ChannelPool>::least_busy(a0, a1, a2, a3)
    }
};
const _: () = {
    fn f(a0: transport::Dialer, a1: transport::PoolLimits) -> transport::ChannelPool {
        <transport::ChannelPool>::with_limits(a0, a1)
    }
};
const _: () = {
    use transport::PoolLimits as _;
};
const _: () = {
    fn f(a0: usize, a1: usize, a2: std::time::Duration) -> transport::PoolLimits {
        transport::PoolLimits { per_server: a0, extra: a1, idle: a2 }
    }
};
const _: () = {
    fn f(s: &mut transport::PoolLimits, v: usize) {
        s.extra = v
    }
};
const _: () = {
    fn f(s: &mut transport::PoolLimits, v: std::time::Duration) {
        s.idle = v
    }
};
const _: () = {
    fn f(s: &mut transport::PoolLimits, v: usize) {
        s.per_server = v
    }
};
const _: () = {
    fn f(v: transport::PoolLimits) -> impl Default {
        v
    }
};
const _: () = {
    fn f(v: transport::PoolLimits) -> impl Clone + Copy + Eq + PartialEq + std::fmt::Debug {
        v
    }
};
const _: () = {
    fn f(a0: usize, a1: u64) -> transport::PoolLimits {
        <transport::PoolLimits>::for_machine(a0, a1)
    }
};
const _: () = {
    fn f(a0: usize) {
        transport::buffers::allow_large_buffers_for(a0)
    }
};
