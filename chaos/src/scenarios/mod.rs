//! The list of all scenarios. Each file has those about one kind of fault.

use std::time::Instant;

use anyhow::{Context as _, Result};

use crate::faults::needs::{ALLOW_SKIP, Missing};
use crate::scenario::Scenario;

mod abuse;
mod abuse_starts;
mod alert_rules;
mod alerts;
mod audit;
mod backup_faults;
mod begun_reads;
mod by_hand;
mod catch_up;
mod check_config;
mod clocks;
mod clones;
mod combined;
mod command_line;
mod compression;
mod console;
mod containers;
mod content_backup;
mod copies;
mod damaged;
mod degraded;
mod deltas;
mod diverged;
mod drained_nodes;
mod erasure;
mod erasure_faults;
mod erasure_stalls;
mod events;
mod failed_puts;
mod flat;
mod folders;
mod follower_reads;
mod full;
mod gateway_operation;
mod greedy_user;
mod growth;
mod http_clients;
mod identical;
mod idle;
mod import;
mod index;
mod interrupted;
mod ipfs_browser;
mod ipfs_gateway;
mod ipfs_helia;
mod ipfs_nat;
mod ipfs_peers;
mod ipfs_pubsub;
mod ipfs_sizes;
mod ipfs_strangers;
mod ipfs_unpublished;
mod join;
mod key_rotation;
mod kills;
mod large_packets;
mod last_copies;
mod late;
mod login;
mod lying_node;
mod margins;
mod members;
mod memory;
mod metadata_disk;
mod metadata_rot;
mod metrics;
mod minio_rights;
mod mirror;
mod mount;
mod named_commits;
mod named_refusals;
mod nodes;
mod object_store;
mod older_disks;
mod openapi;
mod packages;
mod partitions;
mod paused;
mod plain_gateway;
mod power;
mod printed;
mod processors;
mod prove;
mod prove_evm;
mod quotas;
mod readers;
mod reads;
mod rebalance;
mod recovery;
mod released;
mod request_costs;
mod rest;
mod restore_gaps;
mod resumed;
mod rolled_back;
mod rolled_back_majority;
mod rolling;
mod rot;
mod s3;
mod s3_tools;
mod sdk;
mod secrecy;
mod serials;
mod serve;
mod serve_access;
mod share_links;
mod shared_buckets;
mod slow_clients;
mod slow_follower;
mod small_disk;
mod snapshots;
mod soak;
mod sso;
mod start_order;
mod state_goes_back;
mod stopping;
mod store_once;
mod sync_trees;
mod sync_watch;
mod syncs;
mod traced;
mod tutorial;
mod typed_values;
mod unmounted;
mod upgrade;
mod wire;
mod workers;

/// The argument of every scenario.
pub struct Context {
    pub seed: u64,
}

impl Context {
    /// Uses the given seed, or `CHAOS_SEED`, or draws one.
    pub fn new(seed: Option<u64>) -> Self {
        let drawn = || {
            let mut raw = [0u8; 8];
            getrandom::fill(&mut raw).expect("the kernel's random number generator failed");
            u64::from_be_bytes(raw) % 1_000_000
        };
        Self { seed: Self::fixed_seed(seed).unwrap_or_else(drawn) }
    }

    /// The given seed, or `CHAOS_SEED`.
    pub fn fixed_seed(seed: Option<u64>) -> Option<u64> {
        seed.or_else(|| std::env::var("CHAOS_SEED").ok()?.parse().ok())
    }
}

/// The number of rounds or steps: the usual one, or that of an environment variable for longer runs.
fn rounds(variable: &str, usual: u64) -> u64 {
    std::env::var(variable).ok().and_then(|text| text.parse().ok()).unwrap_or(usual)
}

/// The same for scenarios that do less after each change than in `make test-chaos`, which sets `CHAOS_FULL=1`.
fn amount(variable: &str, few: u64, all: u64) -> u64 {
    rounds(variable, if is_full_size() { all } else { few })
}

/// Whether scenarios do all that they can.
pub fn is_full_size() -> bool {
    std::env::var("CHAOS_FULL").is_ok_and(|text| text == "1")
}

/// All scenarios that `chaos run` and `chaos test` know.
pub const SCENARIOS: &[Scenario] = &[
    abuse::ABUSE,
    abuse_starts::ABUSE_STARTS,
    alert_rules::ALERT_RULES,
    alerts::ALERTS_WALK,
    alerts::ALERTS_OF_SERVERS,
    audit::AUDIT_JOINS,
    combined::COMBINED,
    command_line::COMMAND_LINE,
    compression::COMPRESSION,
    console::CONSOLE_FILES,
    console::CONSOLE_SHARING,
    console::CONSOLE_OPERATOR,
    console::CONSOLE_ABUSE,
    console::CONSOLE_SSO,
    console::CONSOLE_SCALE,
    console::CONSOLE_FINDING,
    console::CONSOLE_VIEWING,
    console::CONSOLE_MOVING,
    console::CONSOLE_GRANTING,
    console::CONSOLE_OWNING,
    console::CONSOLE_RECIPIENT,
    console::CONSOLE_RUNNING,
    console::CONSOLE_SETTINGS,
    console::CONSOLE_SAVING,
    console::CONSOLE_HISTORY,
    console::CONSOLE_EVERYDAY,
    console::CONSOLE_DOWNLOADS,
    containers::COMPOSE_WALK,
    containers::HELM_WALK,
    containers::KUBERNETES_WALK,
    containers::SERVE_IMAGE,
    interrupted::INTERRUPTED_SCENARIO,
    interrupted::INTERRUPTED_WALKS,
    resumed::RESUMED_SUITE,
    ipfs_browser::IPFS_BROWSER,
    ipfs_gateway::IPFS_GATEWAY,
    ipfs_helia::IPFS_HELIA,
    ipfs_nat::IPFS_NAT,
    ipfs_peers::IPFS_PEERS,
    ipfs_pubsub::IPFS_PUBSUB,
    ipfs_sizes::IPFS_SIZES,
    ipfs_strangers::IPFS_STRANGERS,
    ipfs_unpublished::IPFS_UNPUBLISHED,
    folders::SYNC,
    sync_trees::TREES,
    sync_trees::EXFAT,
    sync_trees::LAST_COPIES,
    sync_watch::SYNC_WATCH,
    sync_watch::FOLDERS,
    sync_watch::MOUNTS,
    events::STREAMS,
    events::WEBHOOKS,
    events::FAILOVER,
    events::PARITY,
    events::UPGRADE,
    folders::RESTORE,
    restore_gaps::RESTORE_GAPS,
    restore_gaps::RESTORE_UPGRADE,
    readers::CASES,
    readers::CONSENT,
    readers::SEEDS,
    readers::KEPT_SHARES,
    readers::PUBLISHED,
    readers::POLICY_GUIDE,
    readers::DENIES,
    readers::PUBLIC,
    readers::NARROW_KEYS,
    readers::DERIVED_FILES,
    readers::REFUSALS,
    last_copies::SEEDS,
    minio_rights::CASES,
    minio_rights::SEEDS,
    minio_rights::UPGRADE,
    clones::CLONE_AS_OF,
    gateway_operation::GATEWAY_OPERATION,
    check_config::CHECK_CONFIG,
    packages::PACKAGES,
    join::JOIN,
    join::INIT_RESTORE,
    join::INIT_TWO_DISKS,
    join::INIT_THREE_DISKS,
    join::ONE_MACHINE_GROWS,
    join::GROWN_SERVE,
    join::MACHINES_GO,
    join::SIX_DISKS,
    join::KEY_KEEPER,
    join::KEY_KEEPER_MOVE,
    greedy_user::GREEDY_USER,
    growth::GROWTH,
    identical::LARGE_FILE,
    identical::SMALL_FILES,
    identical::PIPES_AND_RANGES,
    key_rotation::KEY_ROTATION,
    kills::CHUNK_SERVER_MID_PUT,
    kills::LEADER_MID_PUT,
    kills::EVERYTHING_MID_PUT,
    kills::READS_WITH_ONE_DEAD,
    members::MEMBERS_CHANGE,
    members::WIPED_MEMBER,
    catch_up::WIPED_MEMBER_CATCHES_UP,
    members::CUT_LOG,
    damaged::ALL_COPIES_DAMAGED,
    degraded::DEGRADED_NODE,
    degraded::DEGRADED_ENCODER,
    index::FLIPPED_INDEX,
    erasure::ERASURE_LOSSES,
    erasure::ERASURE_CONVERSION,
    erasure::ERASURE_RESTORE,
    erasure::ERASURE_LOST_MAJORITY,
    erasure_faults::ERASURE_CRASHES,
    erasure_faults::ERASURE_POWER_LOSS,
    erasure_faults::ERASURE_BAD_DISKS,
    erasure_stalls::ERASURE_STALLS,
    stopping::OK_TO_STOP,
    stopping::MAINTENANCE,
    stopping::FROZEN_DISKS,
    flat::FLAT_STORE,
    full::CHUNK_DISK_FULL,
    full::READ_ONLY_DISK,
    metadata_rot::FLIPPED_METADATA,
    diverged::DIVERGED_LEADER,
    diverged::DIVERGED_FOLLOWER,
    rolled_back::ROLLED_BACK_MEMBER,
    rolled_back_majority::ROLLED_BACK_MAJORITY,
    rolled_back_majority::ROLLED_BACK_UNNOTICED,
    rolled_back_majority::ROLLED_BACK_ON_PURPOSE,
    rolled_back_majority::ROLLED_BACK_APART,
    power::POWER_LOSS,
    syncs::FSYNC_FAILS,
    syncs::CRASH_AT_EACH_SYNC,
    clocks::CLOCK_JUMPS,
    copies::COPIES_CHANGED,
    idle::IDLE_DISK,
    late::LATE_DELETE_TICKETS,
    login::LOGIN,
    sso::SSO_CHECKS,
    sso::SSO_DIALECTS,
    sso::SSO_PROVIDERS,
    memory::BOUNDED_MEMORY,
    http_clients::HTTP_CLIENTS,
    openapi::WALK,
    partitions::FIVE_VOTERS,
    partitions::ISOLATED_MEMBER_RETURNS,
    large_packets::LARGE_PACKETS_VANISH,
    large_packets::NODES_FOLLOW_THE_LEADER,
    partitions::LEADER_CUT_OFF,
    partitions::LEADER_CUT_OFF_WITH_LEASE,
    follower_reads::FOLLOWER_READS,
    partitions::ONE_WAY_PARTITION,
    slow_follower::SLOW_FOLLOWER,
    nodes::ORPHANS_COLLECTED,
    nodes::DRAIN_AND_REMOVE,
    nodes::REMOVE_DEAD_NODE,
    metadata_disk::METADATA_DISK_FULL,
    metrics::WALK,
    metrics::LINT,
    paused::PAUSED_LEADER,
    workers::PAUSED_WORKERS,
    plain_gateway::PLAIN_GATEWAY,
    quotas::QUOTA_EDGE,
    reads::READS_SPREAD,
    begun_reads::READS_COMPLETE,
    serials::SERIALS,
    rebalance::REBALANCE,
    recovery::LOST_MAJORITY,
    recovery::BACKUP_AND_RESTORE,
    recovery::RESTORE_WITH_REPLACED_KEY,
    state_goes_back::STATE_GOES_BACK,
    drained_nodes::RESTORE_AFTER_DRAINS,
    drained_nodes::REMOVAL_AFTER_RESTORE,
    drained_nodes::A_THIRD_STAYS_DOWN,
    state_goes_back::ROLLED_BACK_CLUSTER,
    content_backup::TOTAL_LOSS,
    content_backup::UPKEEP,
    backup_faults::BAD_CHUNKS,
    backup_faults::REFUSALS,
    backup_faults::OUTAGE,
    backup_faults::THROTTLED,
    backup_faults::CEPH,
    mirror::MIRROR,
    mirror::FAIL_BACK,
    mirror::FAIL_BACK_BY_FEED,
    mirror::FEED,
    mirror::PROTECTION,
    mirror::TO_S3,
    mount::POSIX,
    mount::PROGRAMS,
    mount::SHARING,
    mount::FAULTS,
    mount::PROMISES,
    mount::RANDOM,
    mount::TWIN,
    mount::IDENTITY,
    mount::LOCKS,
    mount::RENAMES,
    mount::UPGRADE,
    released::DATA,
    released::INTERFACE,
    released::LINKS,
    released::MULTIPART,
    released::PROTO,
    request_costs::REQUEST_COSTS,
    rest::WALK,
    rolling::ROLLING_RESTART,
    rot::FLIPPED_BYTES,
    rot::FLIPPED_AND_VERIFIED,
    rot::PUT_ONTO_ROT,
    failed_puts::FAILED_PUTS,
    object_store::BEHAVIOUR,
    older_disks::OLDER_DISKS,
    lying_node::LYING_NODE,
    margins::ABSENT_SHARDS,
    margins::ADMITTED_ROT,
    margins::ROTTEN_MARGIN,
    printed::PRINTED_COMMANDS,
    serve::SUPERVISION,
    serve::DISKS,
    serve::FIRST_LAYOUT,
    serve::DEFAULT_CODE,
    serve::TWO_DEAD_DISKS,
    serve::METADATA_DISK,
    serve::IDLE_DISKS,
    serve::FULL_DISK,
    serve::READ_ONLY_DISK,
    serve::RESTORE,
    serve::HISTORIES,
    serve::LIFE,
    serve::PROMISES,
    serve::REVOCATIONS,
    serve::FOREIGN_DISK,
    serve::SLIPS,
    serve::MASTER_KEYS,
    serve::WRONG_CLOCK,
    serve::LEFT_KEYS,
    serve::SYNC_ROLLBACK,
    serve::IP_FAMILIES,
    serve::EXPIRY,
    serve::BUSY_GATEWAY,
    serve::BUSY_NODES,
    serve::CSI_PROVISIONER,
    serve::BENCH_CLUSTER,
    serve::EMPTIED_BUCKET,
    serve::DELETED_BUCKETS,
    tutorial::TUTORIAL,
    typed_values::TYPED_VALUES,
    prove::PROVE,
    prove_evm::PROVE_EVM,
    s3::S3,
    s3::REAL_CLIENTS,
    s3::MODEL,
    s3::ROLES,
    import::IMPORT,
    import::ALL,
    import::FAULTS,
    import::CEPH,
    import::CLIENT,
    s3_tools::S3_TOOLS,
    s3_tools::DELTA_LAKE,
    sdk::EXAMPLES,
    sdk::PYTHON_CLIENT,
    serve_access::SERVE_KEYS,
    serve_access::SERVE_PROXIES,
    serve_access::SERVE_WEBSITES,
    serve_access::SERVE_ADDRESSES,
    serve_access::SERVE_LIKE_MINIO,
    serve_access::SERVE_MC_ADMIN,
    serve_access::SERVE_ORDINARY_REQUESTS,
    serve_access::SERVE_CONSOLE_ADDRESS,
    secrecy::NOTHING_IN_THE_CLEAR,
    share_links::SHARE_LINKS,
    shared_buckets::EDIT_LEVEL,
    shared_buckets::FOLDER_LINKS,
    slow_clients::SLOW_S3_CLIENTS,
    snapshots::SNAPSHOT_INSTALL_KILLED,
    soak::SOAK,
    start_order::START_ORDER,
    store_once::SAME_CONTENT_TWICE,
    deltas::DELTAS,
    containers::SYSTEMD_WALK,
    traced::ONE_TRACE,
    unmounted::UNMOUNTED_DISKS,
    named_commits::NAMED_COMMITS,
    named_refusals::NAMED_REFUSALS,
    small_disk::SMALL_METADATA_DISK,
    by_hand::UPLOAD,
    by_hand::SDK_HEALTH,
    processors::OLDEST_PROCESSOR,
    upgrade::UPGRADE,
    upgrade::UPGRADE_RAISED_EARLY,
    wire::BIT_FLIPS_ON_THE_WIRE,
    wire::SILENT_PEER,
    wire::SLOW_NODE,
];

/// Runs one scenario, printing its seed so that a failure can be run again.
pub fn run(scenario: &Scenario, context: &Context) -> Result<()> {
    let start = Instant::now();
    println!("{} --seed {}", scenario.name, context.seed);
    let mut result = (scenario.run)(context);
    crate::ended::give_way();
    let mut verdict = if result.is_ok() { "held" } else { "BROKEN" };
    // Skipped only if that variable allows it, so that a green run means that every scenario ran. There is one
    // exception: on a machine without FUSE, `s3-tools` holds without s3fs, and prints that it was left out.
    if let Err(error) = &result
        && error.downcast_ref::<Missing>().is_some()
        && std::env::var(ALLOW_SKIP).is_ok_and(|text| text == "1")
    {
        println!("  SKIPPED: {error:#}");
        (result, verdict) = (Ok(()), "skipped");
    }
    println!(
        "{} --seed {}: {verdict} after {:.1} s",
        scenario.name,
        context.seed,
        start.elapsed().as_secs_f64()
    );
    result.with_context(|| format!("run again: chaos run {} --seed {}", scenario.name, context.seed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_scenario_has_a_description_and_a_name_of_its_own() {
        let mut names = std::collections::BTreeSet::new();
        for Scenario { name, about, .. } in SCENARIOS {
            assert!(!name.is_empty() && !about.is_empty() && names.insert(name), "{name}: {about}");
        }
    }
}
