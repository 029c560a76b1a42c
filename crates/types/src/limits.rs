//! The bounds that several crates share, tied together by const assertions. Others stand beside their code.
//! Sizes in bytes, times in milliseconds unless the name says otherwise.

pub const KIB: u64 = 1024;
pub const MIB: u64 = 1024 * KIB;
pub const GIB: u64 = 1024 * MIB;

// Names.
pub const MIN_BUCKET_NAME_BYTES: usize = 3;
pub const MAX_BUCKET_NAME_BYTES: usize = 63;
pub const MAX_KEY_BYTES: usize = 1024;
pub const MAX_NODE_ID_BYTES: usize = 63;
pub const MAX_DOMAIN_BYTES: usize = 255;
pub const MAX_ADDRESS_BYTES: usize = 255;
pub const MAX_PRINCIPAL_NAME_BYTES: usize = 63;
pub const MAX_LABEL_BYTES: usize = 255;
/// Credentials of one principal, expired ones included.
pub const MAX_CREDENTIALS: usize = 100;
/// Groups of one user.
pub const MAX_GROUPS: usize = 16;
/// Buckets that are shared with one user or group, and users and groups with whom one bucket is shared.
pub const MAX_PERMISSIONS: usize = 1000;
/// Folder grants of one bucket, and those that one user or group holds.
pub const MAX_FOLDER_GRANTS: usize = 1000;
/// Buckets that a restricted credential names.
pub const MAX_RESTRICTION_BUCKETS: usize = 16;
/// The longest life of a credential that ends: a hundred years.
pub const MAX_CREDENTIAL_LIFETIME_MS: u64 = 100 * 365 * 86_400_000;
/// How long an invitation is good, unless the administrator chooses a time.
pub const DEFAULT_INVITATION_MS: u64 = 7 * 86_400_000;
/// Its link stays in mailboxes, so it cannot last for ever.
pub const MAX_INVITATION_MS: u64 = 90 * 86_400_000;
// Logins.
/// The life of an access token. A session gets a new one before it ends.
pub const ACCESS_TOKEN_MS: u64 = 15 * 60_000;
/// How far the members' views of the time may be apart when they check a token.
pub const TOKEN_LEEWAY_MS: u64 = 30_000;
/// The longest access token that is looked at. Ours have about 700 bytes.
pub const MAX_ACCESS_TOKEN_BYTES: usize = 2 * 1024;
/// A session that was not renewed for this time has ended.
pub const SESSION_MS: u64 = 14 * 24 * 3600 * 1000;
/// Sessions of one user. With one more, the one that was not renewed for the longest time ends.
pub const MAX_SESSIONS: usize = 50;
/// The key that signs tokens is replaced after this time, unless the settings say otherwise.
pub const SIGNING_KEY_MS: u64 = 30 * 24 * 3600 * 1000;
/// A new signing key is not used before every member has it.
pub const SIGNING_KEY_NOTICE_MS: u64 = 5_000;
/// Signing keys that are kept at once. An old one is kept until no session needs it any more.
pub const MAX_SIGNING_KEYS: usize = 64;
pub const MIN_PASSWORD_CHARS: usize = 12;
pub const MAX_PASSWORD_BYTES: usize = 1024;
/// Passwords that one server checks at once, and how many may wait for that.
pub const MAX_PASSWORD_CHECKS: usize = 2;
pub const MAX_WAITING_PASSWORD_CHECKS: usize = 32;
/// The cost of a password check (argon2id): memory and passes. Rows with a higher cost are refused.
pub const PASSWORD_MEMORY_KIB: u32 = 19 * 1024;
pub const PASSWORD_PASSES: u32 = 2;
pub const MAX_PASSWORD_MEMORY_KIB: u32 = 256 * 1024;
pub const MAX_PASSWORD_PASSES: u32 = 16;
/// The body of a request for a login, which comes from somebody who has shown no credential.
pub const MAX_LOGIN_BYTES: usize = 8 * 1024;
/// Addresses, and accounts by address, of which one server remembers failed logins.
pub const MAX_REMEMBERED_LOGINS: usize = 10_000;

pub const MAX_USER_METADATA_BYTES: usize = 8 * 1024;
pub const MAX_CONTENT_TYPE_BYTES: usize = 255;

// Tags, as in S3.
pub const MAX_TAGS: usize = 10;
pub const MAX_BUCKET_TAGS: usize = 50;
pub const MAX_TAG_NAME_CHARS: usize = 128;
pub const MAX_TAG_VALUE_CHARS: usize = 256;
/// The tags of a version, sealed. They are in its row.
pub const MAX_SEALED_TAGS_BYTES: usize = 16 * 1024;
/// The tags of a bucket, sealed.
pub const MAX_SEALED_BUCKET_TAGS_BYTES: usize = 80 * 1024;

// Rules of CORS, as in S3.
pub const MAX_CORS_RULES: usize = 100;
/// All rules of a bucket. They are compared for callers without a credential too, so there must not be too many.
pub const MAX_CORS_BYTES: usize = 32 * 1024;

// Chunks (sealing.md).
pub const FRAME_BYTES: usize = 64 * 1024;
pub const MAX_CHUNK_BYTES: u64 = 64 * MIB;
pub const TAG_BYTES: usize = 16;
pub const CHUNK_TRAILER_BYTES: usize = 64;
pub const MAX_SEALED_BYTES: u64 =
    MAX_CHUNK_BYTES + (MAX_CHUNK_BYTES / FRAME_BYTES as u64) * TAG_BYTES as u64 + CHUNK_TRAILER_BYTES as u64;
/// Content up to this size is kept in the metadata service.
pub const MAX_INLINE_BYTES: usize = 16 * 1024;

// Versions.
pub const MAX_PAGE_CHUNKS: usize = 1024;
pub const MAX_VERSION_BYTES: u64 = 64 * 1024 * GIB;
pub const MAX_PAGES_PER_VERSION: u32 = 4096;
/// Plaintext bytes that one bucket or user may have without a quota. Copies of files cost nothing, so the sums could
/// overflow otherwise.
pub const MAX_ACCOUNT_BYTES: u64 = 1 << 62;
/// An ETag or the facts of a part, sealed.
pub const MAX_SEALED_LABEL_BYTES: usize = 128;
/// A sealed root has user metadata, content type and hashes, and room for more.
pub const MAX_SEALED_ROOT_BYTES: usize = 16 * 1024;
/// A wrapped key (66 bytes today) or a node's wrapped secret.
pub const MAX_WRAPPED_BYTES: usize = 256;
/// A bucket may keep old versions for at most 100 years.
pub const MAX_KEEP_MS: u64 = 100 * 366 * 24 * 3600 * 1000;
/// The longest retention that a bucket can give to its new versions, as in S3.
pub const MAX_LOCK_DAYS: u32 = 36_500;
pub const MAX_LOCK_YEARS: u32 = 100;
/// The longest retention that one version can get.
pub const MAX_RETENTION_MS: u64 = 200 * 366 * 24 * 3600 * 1000;
/// Lifecycle rules of one bucket, as in S3. Below feature level 13 it is 100.
pub const MAX_LIFECYCLE_RULES: usize = 1000;
/// All of them together, encoded, so that they fit one command.
pub const MAX_LIFECYCLE_BYTES: usize = 240 * 1024;
/// Bytes of a rule's name, as in S3.
pub const MAX_LIFECYCLE_ID_BYTES: usize = 255;
/// The tags in all lifecycle rules of a bucket together.
pub const MAX_LIFECYCLE_TAG_BYTES: usize = 64 * 1024;
/// Newest past versions that a rule can spare, as in S3.
pub const MAX_LIFECYCLE_KEPT: u32 = 100;
/// The longest time in a rule.
pub const MAX_LIFECYCLE_DAYS: u32 = 36_500;
/// Versions, and uploads, that one command deletes because of such rules. Apply may have to look at
/// [`MAX_LIFECYCLE_KEPT`] others for each, and at the delete markers between them.
pub const MAX_EXPIRED_AT_ONCE: usize = 64;
/// The highest number of copies that a policy may ask for.
pub const MAX_TARGET: u32 = 16;

// Cluster.
/// Every place that looks at all nodes is bounded by this.
pub const MAX_NODES: usize = 4096;
/// Certificates of servers that are revoked at once. Every server of the cluster keeps all of them in memory.
pub const MAX_REVOKED_CERTIFICATES: usize = 256;

// Chunks that a client may plan or read in one call.
pub const MAX_PLAN_CHUNKS: usize = 64;
pub const MAX_RECEIPTS_PER_CHUNK: usize = 16;
pub const MAX_LOCATIONS_PER_CHUNK: usize = 16;

// Raft entries.
pub const MAX_ENTRY_BYTES: usize = 512 * 1024;
pub const MAX_COMMAND_BYTES: usize = 256 * 1024;
pub const MAX_COMMANDS_PER_ENTRY: usize = 4096;
pub const MAX_ENTRIES_IN_FLIGHT: usize = 4;
/// Commands that may wait for the log writer; one more is answered `overloaded`.
pub const MAX_WAITING_COMMANDS: usize = 8192;
/// The bytes of all waiting commands together, so that large commands cannot fill the memory.
pub const MAX_WAITING_BYTES: u64 = 32 * MIB;
/// For so many log entries the results of requests are kept, so that a repeated request does not run again.
pub const REQUEST_WINDOW: u64 = 1 << 20;
/// Default for the space on a metadata server's disk that new data may not use. Of a smaller disk it is this
/// percentage, but at least 512 MiB or an eighth of the disk.
pub const DEFAULT_RESERVE_BYTES: u64 = GIB;
pub const DEFAULT_RESERVE_PERCENT: u64 = 2;
/// Default size of a metadata server's ballast file. Of a small disk it is at most one part in so many.
pub const DEFAULT_BALLAST_BYTES: u64 = 64 * MIB;
pub const MAX_BALLAST_DISK_SHARE: u64 = 16;
/// Most that may be set for it.
pub const MAX_BALLAST_BYTES: u64 = 16 * GIB;
/// With less free space than this the ballast is deleted. It is enough for the write buffers of both databases
/// and a new log file.
pub const CRITICAL_FREE_BYTES: u64 = 32 * MIB;
/// With less than this and no ballast left, no entry is accepted. It is enough for votes and for what is under
/// way.
pub const FULL_FREE_BYTES: u64 = 8 * MIB;
/// How often a metadata server looks at its disk, and the leader asks the others for theirs.
pub const DISK_LOOK_MS: u64 = 1_000;
/// For how long the leader relies on what a voter last said about its disk.
pub const DISK_REPORT_LIFETIME_MS: u64 = 30_000;
/// Servers that were members of the metadata service once. The members tell them that it goes on without them.
pub const MAX_FORMER_MEMBERS: usize = 32;
/// For how long such a call keeps servers without data from forming a cluster of their own. Members call as often as they
/// look at their disks.
pub const CLUSTER_CALL_COUNTS_MS: u64 = 30_000;
/// For how long servers without data wait for such a call before they form a cluster.
pub const FOUNDING_PAUSE_MS: u64 = 4_000;

// Recovery. After it the log begins above every index that the lost part can have reached: so many entries for
// each second since 2026-01-01, and a gap. Until 2034 versions stay below 2^53, up to which JSON readers are
// exact.
pub const RECOVERY_GAP_ENTRIES: u64 = 1 << 30;
pub const RECOVERY_ENTRIES_PER_SECOND: u64 = 512;
pub const RECOVERY_TIME_BEGINS_UNIX_MS: u64 = 1_767_225_600_000;
/// At least so far above the highest index that is known of the lost part.
pub const RECOVERY_LEAST_GAP_ENTRIES: u64 = 1 << 18;

/// Files of the metadata's state, in a snapshot or a backup. 10^9 small files make about 250,000.
pub const MAX_STATE_FILES: usize = 1 << 24;
/// Files that a request for a backup can name as present: by their hashes, and by prefixes of so many bytes.
pub const MAX_BACKUP_HASHES: usize = 65_536;
pub const MAX_BACKUP_PREFIXES: usize = 500_000;
pub const BACKUP_PREFIX_BYTES: usize = 8;
/// The lease of a content backup lapses after so much cluster time without a renewal.
pub const BACKUP_LEASE_MS: u64 = 60_000;
/// The block cache of a metadata server: its default and its bounds.
pub const BLOCK_CACHE_BYTES: u64 = 128 * MIB;
pub const MIN_BLOCK_CACHE_BYTES: u64 = 8 * MIB;
pub const MAX_BLOCK_CACHE_BYTES: u64 = 1024 * GIB;
/// The default for how much log a metadata server keeps for members that catch up, unless its state is larger.
pub const LOG_RETENTION_BYTES: u64 = 4 * GIB;

// Lists.
pub const MAX_LIST_ENTRIES: u32 = 1000;
pub const MAX_LIST_ROWS_EXAMINED: u32 = 10_000;
/// Files of a folder that one command renames.
pub const MAX_RENAMED_FILES: usize = 1024;
/// Their old and new keys together, which all stand in one entry of the change feed.
pub const MAX_RENAMED_KEY_BYTES: usize = 256 * KIB as usize;
/// Larger folders that are being renamed in one bucket at once.
pub const MAX_RUNNING_MOVES: usize = 16;
/// After this cluster time without a renewal, a lease loses its locks to whoever wants one of them.
pub const LEASE_MS: u64 = 60_000;
pub const MAX_LEASES_OF_USER: u64 = 4096;
pub const MAX_FILE_LOCKS_OF_USER: u64 = 16_384;
/// Of the shared lock on one file.
pub const MAX_LOCK_HOLDERS: usize = 1024;
pub const MAX_CURSOR_BYTES: usize = 2 * MAX_KEY_BYTES + 64;

// Background work proposed in one command.
pub const MAX_CHUNKS_PER_BACKGROUND_COMMAND: usize = 256;
/// Files looked at in one step of a walk over a bucket whose number of copies was changed.
pub const CONVERSION_FILES_A_STEP: usize = 512;

/// Inconsistent rows of the state that are noted. Further ones are counted only.
pub const MAX_INCONSISTENT_ROWS: u64 = 10_000;
/// How many of them `ClusterStatus` lists.
pub const MAX_INCONSISTENT_ROWS_LISTED: usize = 100;

// gRPC.
pub const MAX_GRPC_MESSAGE_BYTES: usize = 4 * 1024 * 1024;
/// The fields of one message, with each element of its lists. Decoded, an element takes up to 100 bytes, also if it is
/// empty and takes two in the message.
pub const MAX_MESSAGE_FIELDS: usize = 2 * MAX_BACKUP_HASHES;
pub const DATA_MESSAGE_BYTES: usize = 256 * 1024;
pub const MAX_STREAMS_PER_CONNECTION: u32 = 64;
pub const MAX_HTTP_BODY_BYTES: usize = 4 * 1024 * 1024;
/// The bytes of all requests that a server receives at once, for calls that are read as a whole. Gateways have as much
/// again, and so have administrators, and callers without a credential.
pub const MAX_BODY_BYTES_IN_FLIGHT: usize = 64 * MIB as usize;
/// Callers without a credential get one of so many parts of their room for each network. That is enough for about a hundred
/// logins at once through one proxy.
pub const STRANGER_ROOM_PARTS: usize = 32;
/// What each of these requests counts beside its head, even if nothing of its body has come: its task and its buffer.
pub const REQUEST_BYTES: usize = 16 * KIB as usize;
/// The part of this that is the buffer. So the first bytes of a body need no more room.
pub const REQUEST_BUFFER_BYTES: usize = 8 * KIB as usize;
/// The body of such a request must have arrived after this time.
pub const BODY_DEADLINE_MS: u64 = DEFAULT_DEADLINE_MS;
/// The bytes of all answers of a metadata server that wait for their callers. If there are more, the user who has most of them
/// loses a connection. A list has at most a few megabytes.
pub const MAX_WAITING_ANSWER_BYTES: usize = 128 * MIB as usize;
/// Path and query of a REST call: a key, a cursor and a delimiter, each percent-encoded, have room.
pub const MAX_URI_BYTES: usize = 16 * 1024;

// Connections (transport). Windows are sized so that one stream fills a fast link; frames so that one of them carries a
// data message with all that gRPC puts around it.
pub const HTTP2_STREAM_WINDOW_BYTES: u32 = 4 * MIB as u32;
pub const HTTP2_CONNECTION_WINDOW_BYTES: u32 = 16 * MIB as u32;
pub const HTTP2_MAX_FRAME_BYTES: u32 = DATA_MESSAGE_BYTES as u32 + KIB as u32;
/// What TLS encrypts at once where chunks are sent, and keeps if the peer does not take it. This is half a frame, so two calls
/// to the system send one. With the 64 KiB that are usual elsewhere it would take five, the last one for a few bytes.
pub const TLS_BATCH_BYTES: usize = HTTP2_MAX_FRAME_BYTES as usize / 2 + KIB as usize;
pub const MAX_HEADER_LIST_BYTES: u32 = 32 * KIB as u32;
/// Chunks under target that one cluster status counts by copies.
pub const MAX_DEFICITS_LOOKED_AT: usize = 1000;
/// API keys unknown to a metadata server about which it asks the leader at once.
pub const MAX_KEY_QUESTIONS: usize = 64;
pub const MAX_CONNECTIONS: usize = 4096;
/// How many of [`MAX_CONNECTIONS`] are kept for servers of the cluster.
pub const CONNECTIONS_FOR_SERVERS: usize = 256;
/// How many of [`MAX_CONNECTIONS`] may belong to peers that have shown no credential yet.
pub const MAX_STRANGERS: usize = 512;
/// How many of these may come from one address. So one address cannot take all places. It is far more than one
/// proxy or one machine needs between handshake and first request.
pub const STRANGERS_PER_ADDRESS: usize = 256;
pub const MAX_POOLED_CHANNELS: usize = 1024;
pub const HEADER_READ_DEADLINE_MS: u64 = 10_000;
pub const CONNECT_DEADLINE_MS: u64 = 5_000;
pub const CONNECT_ATTEMPT_DEADLINE_MS: u64 = 2_000;
/// After this time without any data a connection is tested by an HTTP/2 PING. Together with the time for the
/// answer it is well below a call's deadline. So a caller whose peer does not answer any more has time to ask
/// another one.
pub const KEEPALIVE_INTERVAL_MS: u64 = 2_000;
pub const KEEPALIVE_TIMEOUT_MS: u64 = 5_000;
pub const DRAIN_DEADLINE_MS: u64 = 10_000;

// Fair shares of callers (admission/src/fair_shares.rs).
/// Who has waited for so long although it has little gets something that others have to give back.
pub const RECALL_AFTER_MS: u64 = 1_000;
/// Requests of users that the metadata leader works on at once. One with a long message counts as several, so that
/// users cannot take all the room for waiting commands.
pub const MAX_USER_REQUESTS: u64 = 768;
pub const BYTES_PER_USER_REQUEST: u64 = 32 * KIB;
/// Requests of users that a metadata server passes on to the leader at once. They share one connection.
pub const MAX_USER_REQUESTS_PASSED_ON: u64 = MAX_STREAMS_PER_CONNECTION as u64;

// Times (ms), the defaults of settings.
pub const RAFT_HEARTBEAT_MS: u64 = 200;
pub const ELECTION_MIN_MS: u64 = 1_000;
pub const ELECTION_MAX_MS: u64 = 2_000;
/// For how long a leader that stops tries to hand over its role. After that it stops all the same.
pub const HAND_OFF_MS: u64 = 3_000;
pub const NODE_HEARTBEAT_MS: u64 = 1_000;
pub const NODE_SUSPECT_MS: u64 = 5_000;
pub const NODE_DOWN_MS: u64 = 15_000;
pub const REPAIR_DELAY_MS: u64 = 30_000;
/// Rebalancing starts when the same nodes have been uneven for this long.
pub const REBALANCE_DELAY_MS: u64 = 600_000;
/// Pause between two looks at everything that a chunk server has.
pub const INVENTORY_INTERVAL_MS: u64 = 3_600 * 1000;
/// The files of a metadata server may keep the key of a deleted bucket for so long. Erasing it makes a new snapshot
/// and cuts the log, so it is not done for each bucket.
pub const ERASE_DELAY_MS: u64 = 3_600 * 1000;
/// And so much longer if the bucket was deleted while a member catches up.
pub const MAX_ERASE_POSTPONEMENT_MS: u64 = 24 * 3_600 * 1000;
/// How much data background copies may move to and from one chunk server.
pub const REPAIR_BYTES_PER_SECOND: u64 = 64 * MIB;
pub const TICK_MS: u64 = 1_000;
/// One tick never advances cluster time by more than this.
pub const MAX_TICK_MS: u64 = 5_000;
/// The same from feature level 12 on, where an idle cluster ticks rarely.
pub const MAX_IDLE_TICK_MS: u64 = 180_000;
pub const GRANT_LIFETIME_MS: u64 = 60_000;
/// Chunks that are planned but not stored yet. The leader reserves space on nodes for them.
pub const MAX_RESERVATIONS: usize = 65_536;
/// Trash keeps an unreferenced chunk at least two grant lifetimes.
pub const TRASH_PERIOD_MS: u64 = 2 * GRANT_LIFETIME_MS;
pub const EPOCH_FLOOR_LAG_MS: u64 = 24 * 3600 * 1000;
pub const UPLOAD_EXPIRY_MS: u64 = 24 * 3600 * 1000;
pub const DEFAULT_KEEP_MS: u64 = 24 * 3600 * 1000;
/// The same for a home bucket, and for one that is made in the console.
pub const HOME_KEEP_MS: u64 = 30 * DEFAULT_KEEP_MS;
/// Longest a call without a deadline of its own may take.
pub const DEFAULT_DEADLINE_MS: u64 = 10_000;
/// Longest that a server works on one call, if its caller is known and wants to wait for so long.
pub const MAX_DEADLINE_MS: u64 = 60_000;
/// The longest time that a client can be set to wait for a call, in seconds. It tries again until that is over.
pub const MAX_TIMEOUT_SECONDS: u64 = 3600;

// Chunk servers.
/// Received slices are hashed and written in batches of this size.
pub const INGEST_BATCH_BYTES: usize = MIB as usize;
/// How long a node may delay the node before it. The time is multiplied by the number of nodes from there to
/// the end of the list.
pub const FORWARD_STALL_MS: u64 = 4_000;
/// Copies of repair that one chunk server pulls at once.
pub const MAX_COPIES: usize = 8;
pub const MAX_FAULTS_PER_HEARTBEAT: usize = 256;
/// Counts of refusals in one heartbeat. When half of them are in use, further addresses are counted together.
pub const MAX_REFUSALS_PER_HEARTBEAT: usize = 128;
/// Ways of putting the groups of quarantined copies together that are tried when no list of group values is good.
pub const MAX_MERGE_TRIES: usize = 4096;
pub const MAX_FAULTS_WAITING: usize = 16_384;
pub const MAX_INVENTORY_ENTRIES: u32 = 4_096;
/// Inventories that a leader waits for at once. Each answer may take 400 KB.
pub const MAX_INVENTORIES_AT_ONCE: usize = 64;
/// How many copies a leader has under way at once, however large the cluster is. There are also bounds for each
/// node.
pub const MAX_COPIES_UNDER_WAY: usize = 4_096;
pub const HEARTBEAT_DEADLINE_MS: u64 = 3_000;

// The audit log.
/// One page of a search: records in the answer, their bytes, and records that were looked at.
pub const AUDIT_PAGE_ENTRIES: usize = 1000;
pub const AUDIT_PAGE_BYTES: usize = MIB as usize;
pub const AUDIT_PAGE_LOOKS: u64 = 50_000;
/// Faults that one step of a check returns.
pub const MAX_AUDIT_FAULTS: usize = 100;
/// One file of a metadata server's own log. Its oldest file is deleted when all together have too many bytes.
pub const AUDIT_FILE_BYTES: u64 = 16 * MIB;
/// What the audit log may take on the disk of a metadata server: a half for the changes, a half for its own file. Of a
/// small disk it is at most one part in so many.
pub const AUDIT_BYTES: u64 = GIB;
pub const MAX_AUDIT_DISK_SHARE: u64 = 16;
pub const MIN_AUDIT_BYTES: u64 = 4 * MIB;
/// Records that may wait for the file.
pub const MAX_WAITING_RECORDS: usize = 8192;
/// Addresses, and names that were tried there, whose refusals are counted apart in one minute. All others are counted
/// together.
pub const MAX_COUNTED_REFUSALS: usize = 256;
/// Networks that are remembered of one API key.
pub const MAX_KEY_NETWORKS: usize = 32;
/// Users, addresses and accounts whose calls are counted to find bursts.
pub const MAX_ALARM_SUBJECTS: usize = 10_000;
/// Ends of audit logs, and uses of API keys, that one tick notes.
pub const MAX_AUDIT_NOTES: usize = 256;
// How many of each within a minute are a security event, unless the settings say otherwise.
pub const ALARM_REFUSALS: u64 = 30;
pub const ALARM_DELETES: u64 = 1000;
pub const ALARM_OVERWRITES: u64 = 1000;
pub const ALARM_READS: u64 = 5000;

// Gateways.
/// Parts of one multipart upload, as in S3.
pub const MAX_PARTS: u32 = 10_000;
/// Multipart uploads that one user has begun and that are open at once, in all buckets. They do not expire. Jobs that write
/// many files and complete them together need thousands.
pub const MAX_MULTIPARTS_OF_USER: u64 = 10_000;
/// What a caller has signed, as a gateway shows it: path, query and signed headers.
pub const MAX_SIGNED_BYTES: usize = 2 * MAX_HEADER_LIST_BYTES as usize;
/// If what was signed is not longer than this, it goes along with the first call of its request, in a header.
pub const MAX_SIGNED_ALONG_BYTES: usize = 4 * KIB as usize;
/// Calls of Stat and OpenRead that a gateway sends in one batch.
pub const MAX_BATCHED_READS: usize = 64;
/// The longest that a read waits for the call before it, so that it can be part of a batch.
pub const READ_BATCH_WAIT_MS: u64 = 5;
/// The time in which a follower must catch up for a batch of reads.
pub const FOLLOWER_READ_MS: u64 = 1_000;
/// A gateway sends no batch for so long to a follower that has failed one.
pub const FOLLOWER_BACKOFF_MS: u64 = 30_000;
/// The responses of one such batch. A full batch of inline files fits.
pub const MAX_BATCH_RESPONSE_BYTES: usize = 2 * MIB as usize;
/// All that a form of a web page has beside the file. It is read before the signature can be checked.
pub const MAX_FORM_BYTES: usize = 32 * 1024;
/// How far the time of a signed request may be from that of the cluster.
pub const SIGNATURE_LEEWAY_MS: u64 = 15 * 60_000;
/// The longest life of a presigned URL.
pub const MAX_PRESIGNED_MS: u64 = 7 * 24 * 3600 * 1000;
/// The life of a ticket for a request with content of an object, and the longest that a body may take.
pub const TICKET_MS: u64 = 6 * 3600 * 1000;
/// The life of a ticket for any other request.
pub const SHORT_TICKET_MS: u64 = 10 * 60_000;
/// Signatures of pieces of a body that are checked with one call.
pub const MAX_CHECKED_PIECES: usize = 4096;
/// Requests that one gateway serves at once.
pub const MAX_GATEWAY_REQUESTS: u64 = 2048;
/// The content of all requests that one gateway has in memory at once, in each direction.
pub const GATEWAY_CONTENT_BYTES: u64 = 128 * MIB;
/// So much of it each request has without asking. A client that sends a byte a second needs no more.
pub const GATEWAY_FREE_BYTES: u64 = 32 * KIB;
/// Content of files that were read lately, which one gateway keeps in memory unless its settings say otherwise.
pub const GATEWAY_CACHE_BYTES: u64 = 64 * MIB;
/// What one gateway takes at most, whatever its clients do.
pub const GATEWAY_MEMORY_BYTES: u64 = 512 * MIB;
/// A request on which nothing moves for this long is ended.
pub const GATEWAY_STALL_MS: u64 = 30_000;
/// The longest document that a caller may send to a gateway: 10,000 parts with their checksums, or 1,000 long keys.
pub const MAX_DOCUMENT_BYTES: usize = 4 * MIB as usize;
/// Keys that one request may delete.
pub const MAX_DELETED_KEYS: usize = 1000;
/// Headers of a request to S3 that policies and access lists look at, as a ticket has them.
pub const MAX_FACTS_BYTES: usize = 8 * KIB as usize;

// Access lists and policies.
/// Entries of an access list, as in S3.
pub const MAX_LISTED_GRANTS: usize = 100;
/// A bucket policy as its owner writes it, as in S3.
pub const MAX_POLICY_BYTES: usize = 20 * KIB as usize;
/// All texts of a policy: principals, actions, resources, and values of conditions. They are compared for each request.
pub const MAX_POLICY_TEXTS: usize = 512;
/// Of the JSON of an IAM policy. MinIO allows 20 KiB, and a policy grows when its `NotAction` is spelled out.
pub const MAX_IAM_POLICY_BYTES: usize = 64 * KIB as usize;
/// Actions, resources and values of one IAM policy together. Each request of its holders is compared with them.
pub const MAX_IAM_POLICY_TEXTS: usize = 2048;
/// IAM policies that are attached to one user or group.
pub const MAX_ATTACHED_POLICIES: usize = 10;
/// Buckets that an imported IAM policy reaches by name.
pub const MAX_REACHED_BUCKETS: usize = 4096;
/// A session policy as its token carries it. Any policy of the 2,048 characters that AWS allows packs into less.
pub const MAX_SESSION_POLICY_BYTES: usize = 3 * KIB as usize;
/// Files that callers without a credential may put into one bucket. The owner allows as many again with each change of the
/// access list or the policy.
pub const MAX_FILES_OF_STRANGERS: u64 = 10_000;
/// All callers without an account together can make 20 changes a second. A download with a share link that has a limit is a
/// change too. What they do not use is left for later.
pub const MS_PER_CHANGE_OF_STRANGERS: u64 = 50;
/// The most changes that are left for later: as many as one request can delete.
pub const MAX_CHANGES_OF_STRANGERS: u64 = 1000;
const _: () = assert!(MAX_CHANGES_OF_STRANGERS >= MAX_DELETED_KEYS as u64);

// Share links.
/// Links of one user, ended ones included.
pub const MAX_LINKS: usize = 1000;
/// Bound links of all users in one bucket. One command moves or ends them.
pub const MAX_BUCKET_LINKS: usize = 10_000;
/// Files and folders about which one `NewReaders` asks.
pub const MAX_ARRIVALS: usize = 128;
/// Links whose uses one tick counts.
pub const MAX_LINK_NOTES: usize = 256;
/// Requests of people with links that one gateway serves at once. They take no places of its users.
pub const MAX_LINK_REQUESTS: u64 = 256;
/// The content that all these requests share in memory, together with those for published files. Each has a little of its own
/// beside it.
pub const LINK_CONTENT_BYTES: u64 = 32 * MIB;

// Published files.
/// The data of a publication is sent and kept in pieces of this length: the digests of 2,048 blocks.
pub const PUBLISHED_PAGE_BYTES: usize = 64 * KIB as usize;
pub const DIGEST_BYTES: usize = 32;
/// Blocks of a folder that begin in one piece.
pub const MAX_BLOCKS_IN_PAGE: usize = PUBLISHED_PAGE_BYTES / DIGEST_BYTES;
/// The longest block of a folder, as peers of IPFS exchange them. Ours are seldom longer than 256 KiB.
pub const MAX_FOLDER_BLOCK_BYTES: u32 = 2 * MIB as u32;
/// What one call reads of the data of a publication.
pub const MAX_PUBLISHED_READ_BYTES: usize = 256 * KIB as usize;
/// Publications with the same block at which one search looks, if nobody can read the first ones. It looks at those of all
/// publishers in turns.
pub const MAX_SAME_BLOCKS: usize = 4096;
/// The same if somebody can read one of them.
pub const ENOUGH_SAME_BLOCKS: usize = 64;
/// Publishers of one block of whom a search finds a publication each. Only so many of them can lie together, and hide what
/// another one has published.
pub const MAX_SAME_PUBLISHERS: usize = 16;
/// Publications that such a search can leave out, because they could not be read.
pub const MAX_LEFT_OUT: usize = 64;
/// The data of all publications in the buckets of one user: digests of 32 TiB in blocks of 256 KiB. Every metadata server
/// keeps it, and an index that is as large.
pub const MAX_PUBLISHED_BYTES_OF_OWNER: u64 = 4 * GIB;
/// How many publications these can be.
pub const MAX_PUBLICATIONS_OF_OWNER: u64 = 10_000_000;
/// How many there can be for each file that a quota allows. A file can be published in three profiles, also in older versions,
/// and folders need no file at all.
pub const MAX_PUBLICATIONS_PER_FILE: u64 = 8;
/// Publications that one command ends.
pub const MAX_UNPUBLISHED_AT_ONCE: usize = 256;
/// Publications that go along when their file is renamed, or end when it is put again after it was deleted.
pub const MAX_RENAMED_PUBLICATIONS: usize = 64;

// Published files, as a gateway gives them to everybody.
/// Requests that one gateway serves at once. They take no places of its users.
pub const MAX_IPFS_REQUESTS: u64 = 256;
/// Memory for what they and people with share links cannot do without: the entries of large folders, and the lists of zips.
pub const STRANGERS_RESERVE_BYTES: u64 = 16 * MIB;
/// What a gateway has in memory of a file while it computes its CID.
pub const PUBLISHING_BYTES: u64 = 8 * MIB;
/// The largest file that a gateway publishes because its bucket wants it. The digests of its blocks have 64 MiB, and are in
/// memory until all content was read.
pub const MAX_FILE_TO_PUBLISH_BYTES: u64 = 512 * GIB;
/// Content that a gateway stores because somebody has pinned it, on its way to chunk servers.
pub const PINNING_BYTES: u64 = 8 * MIB;

// Chunk lengths by offset inside a version.
pub const CHUNK_BYTES_FIRST: u64 = 4 * MIB;
pub const CHUNK_BYTES_SECOND: u64 = 16 * MIB;
pub const CHUNK_BYTES_THIRD: u64 = 64 * MIB;

/// The chunk length a writer uses at `offset` of a file: 4 MiB for the first GiB, 16 MiB up to
/// 64 GiB, then 64 MiB, so that the count of chunks grows more slowly than the file.
pub const fn chunk_bytes_at(offset: u64) -> u64 {
    if offset < GIB {
        CHUNK_BYTES_FIRST
    } else if offset < 64 * GIB {
        CHUNK_BYTES_SECOND
    } else {
        CHUNK_BYTES_THIRD
    }
}

const _: () = assert!(CHUNK_BYTES_THIRD <= MAX_CHUNK_BYTES);
const _: () = assert!(MAX_LIFECYCLE_BYTES + 4 * MAX_LIFECYCLE_RULES + 8 * 1024 <= MAX_COMMAND_BYTES);
// A due version names each rule that is about its tags, in two bytes.
const _: () =
    assert!(MAX_EXPIRED_AT_ONCE * (MAX_KEY_BYTES + 2 * MAX_LIFECYCLE_RULES + 128) <= MAX_COMMAND_BYTES);
/// The most bytes that a sealed tag takes: its texts, and their lengths.
const TAG_ENTRY_BYTES: usize = 4 * (MAX_TAG_NAME_CHARS + MAX_TAG_VALUE_CHARS) + 4;
const _: () = assert!(MAX_TAGS * TAG_ENTRY_BYTES + 64 <= MAX_SEALED_TAGS_BYTES);
const _: () = assert!(MAX_BUCKET_TAGS * TAG_ENTRY_BYTES + 64 <= MAX_SEALED_BUCKET_TAGS_BYTES);
const _: () = assert!(MAX_COMMAND_BYTES * 2 <= MAX_ENTRY_BYTES);
const _: () = assert!(MAX_ACCOUNT_BYTES <= u64::MAX / 2 - MAX_VERSION_BYTES);
const _: () = assert!(MAX_ENTRY_BYTES * 4 <= MAX_GRPC_MESSAGE_BYTES);
const _: () = assert!(MAX_COMMANDS_PER_ENTRY <= 1 << 16);
// The cluster's own commands always have room.
const _: () = assert!(MAX_USER_REQUESTS * BYTES_PER_USER_REQUEST <= MAX_WAITING_BYTES / 4 * 3);
const _: () = assert!(MAX_USER_REQUESTS <= MAX_WAITING_COMMANDS as u64 / 2);
const _: () = assert!(MAX_INVENTORY_ENTRIES as usize * 128 <= MAX_GRPC_MESSAGE_BYTES);
const _: () = assert!(2 * TOKEN_LEEWAY_MS < ACCESS_TOKEN_MS && ACCESS_TOKEN_MS < SESSION_MS);
const _: () = assert!(MAX_SESSIONS < MAX_CREDENTIALS);
// A request that waits for memory always gets it from others, which then send what they have.
const _: () = assert!(MAX_GATEWAY_REQUESTS * GATEWAY_FREE_BYTES <= GATEWAY_CONTENT_BYTES / 2);
const _: () = assert!(2 * MAX_CHECKED_PIECES * 72 < MAX_GRPC_MESSAGE_BYTES);
// A ticket has two places and the facts of its request, and must fit into a header.
const _: () = assert!((2 * (MAX_KEY_BYTES + 256) + MAX_FACTS_BYTES) * 2 <= MAX_HEADER_LIST_BYTES as usize);
// One for a bucket has a session policy in place of the keys. In base64 it may take half of the headers.
const _: () =
    assert!((1024 + MAX_SESSION_POLICY_BYTES + MAX_FACTS_BYTES) * 8 / 3 <= MAX_HEADER_LIST_BYTES as usize);
// Base64 makes a third more of it, and the ticket that comes back may name the key twice.
const _: () = assert!(MAX_SIGNED_ALONG_BYTES * 4 <= MAX_HEADER_LIST_BYTES as usize);
// A piece of the data of a publication, and the places of the blocks that begin there.
const _: () = assert!(PUBLISHED_PAGE_BYTES + MAX_BLOCKS_IN_PAGE * 32 + 16 * 1024 <= MAX_COMMAND_BYTES);
const _: () = assert!(2 * MAX_FOLDER_BLOCK_BYTES as usize <= MAX_GRPC_MESSAGE_BYTES);
// The document of a policy and what was read of it.
const _: () = assert!(MAX_POLICY_BYTES * 4 <= MAX_COMMAND_BYTES);
const _: () = assert!(MAX_IAM_POLICY_BYTES * 2 + MAX_REACHED_BUCKETS * 16 + 32 * 1024 <= MAX_COMMAND_BYTES);
const _: () = assert!(2 * SESSION_MS / SIGNING_KEY_MS + 3 < MAX_SIGNING_KEYS as u64);
const _: () = assert!(4 * MAX_PASSWORD_BYTES < MAX_LOGIN_BYTES);
const _: () = assert!(TRASH_PERIOD_MS >= 2 * GRANT_LIFETIME_MS);
const _: () = assert!(NODE_SUSPECT_MS < NODE_DOWN_MS);
const _: () = assert!(RAFT_HEARTBEAT_MS * 3 < ELECTION_MIN_MS);
const _: () = assert!(MAX_GRPC_MESSAGE_BYTES * 8 <= MAX_BODY_BYTES_IN_FLIGHT);
// One user has room for all requests that the leader works on at once, each with a head of 2 KiB.
const _: () = assert!(
    MAX_USER_REQUESTS as usize
        * (REQUEST_BYTES - REQUEST_BUFFER_BYTES + (BYTES_PER_USER_REQUEST + 2 * KIB) as usize)
        <= MAX_BODY_BYTES_IN_FLIGHT / 2
);
const _: () = assert!(MAX_GRPC_MESSAGE_BYTES * 32 <= MAX_WAITING_ANSWER_BYTES);
// A page's clear list, secrets and locations fit one command.
const _: () = assert!(MAX_PAGE_CHUNKS * (32 + 4 + 32) + 64 * 1024 <= MAX_COMMAND_BYTES);
const _: () = assert!(CONNECTIONS_FOR_SERVERS + MAX_STRANGERS < MAX_CONNECTIONS);
const _: () = assert!(STRANGERS_PER_ADDRESS < MAX_STRANGERS);
const _: () = assert!(CONNECT_ATTEMPT_DEADLINE_MS <= CONNECT_DEADLINE_MS);
const _: () = assert!(KEEPALIVE_INTERVAL_MS + KEEPALIVE_TIMEOUT_MS + 3_000 <= DEFAULT_DEADLINE_MS);
const _: () =
    assert!(DEFAULT_DEADLINE_MS <= MAX_DEADLINE_MS && MAX_DEADLINE_MS <= MAX_TIMEOUT_SECONDS * 1000);
// Each threshold of a disk is below the one before, with enough space between them for what is under way when
// one is reached.
const _: () =
    assert!(FULL_FREE_BYTES * 2 <= CRITICAL_FREE_BYTES && CRITICAL_FREE_BYTES * 4 <= DEFAULT_RESERVE_BYTES);
const _: () = assert!(DEFAULT_BALLAST_BYTES <= MAX_BALLAST_BYTES);
const _: () = assert!(MAX_ENTRY_BYTES * MAX_ENTRIES_IN_FLIGHT * 2 <= FULL_FREE_BYTES as usize);
// A request for a backup fits one message.
const _: () = assert!(MAX_BACKUP_HASHES * 40 <= MAX_GRPC_MESSAGE_BYTES);
const _: () = assert!(MAX_BACKUP_PREFIXES * BACKUP_PREFIX_BYTES + 64 <= MAX_GRPC_MESSAGE_BYTES);
// A page has four fields and its receipts for each chunk.
const _: () = assert!(MAX_PAGE_CHUNKS * (4 + MAX_RECEIPTS_PER_CHUNK) * 2 <= MAX_MESSAGE_FIELDS);
const _: () = assert!(DISK_LOOK_MS * 4 <= DISK_REPORT_LIFETIME_MS);
const _: () = assert!(DISK_LOOK_MS * 4 <= CLUSTER_CALL_COUNTS_MS);
// The answer of another server that is called in the same round may come a second late.
const _: () = assert!(DISK_LOOK_MS * 4 <= FOUNDING_PAUSE_MS);
// A page of a search has its records, and one more that was long, in one message.
const _: () = assert!(AUDIT_PAGE_BYTES + 2 * MAX_COMMAND_BYTES < MAX_GRPC_MESSAGE_BYTES);
