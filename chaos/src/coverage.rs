//! Which scenarios cover which paths of the repository. `selection.rs` applies these tables to a commit.
//!
//! A name that ends in `*` stands for all scenarios that begin like it. A path that no row names selects every scenario,
//! so the crates that all programs share (`types`, `proto`, `admission`, `atomic-file`, `transport`, `server-kit`) and the harness
//! need no row.

/// Consensus, durability and compatibility with the releases: these run for every commit.
pub const MANDATORY: &[&str] = &[
    "all-copies-damaged",
    "backup-and-restore",
    "combined",
    "content-backup*",
    "crash-at-each-sync",
    "cut-log",
    "diverged-*",
    "erasure-*",
    "five-voters",
    "flat-store",
    "flipped-*",
    "follower-reads",
    "fsync-fails",
    "isolated-member-returns",
    "kill-*",
    "large-packets-vanish",
    "late-delete-tickets",
    "leader-cut-off*",
    "lost-majority",
    "members-change",
    "nodes-follow-the-leader",
    "older-disks",
    "lying-node",
    "one-way-partition",
    "paused-leader",
    "power-loss",
    "released-*",
    "request-costs",
    "restore-with-replaced-key",
    "rolled-back-member",
    "rolling-restart",
    "slow-follower",
    "snapshot-*",
    "unmounted-disks",
    "wiped-member*",
];

/// A change to a file that begins with one of `paths` selects `scenarios`. Every row that matches counts.
pub struct Coverage {
    pub paths: &'static [&'static str],
    pub scenarios: &'static [&'static [&'static str]],
}

const TRANSFERS: &[&str] = &[
    "bit-flips-on-the-wire",
    "bounded-memory",
    "large-file",
    "mirror",
    "pipes",
    "prove*",
    "reads-spread",
    "reads-with-one-dead",
    "same-content-twice",
    "silent-peer",
    "slow-node",
    "small-files",
];
const REPAIR: &[&str] = &[
    "chunk-disk-full",
    "copies-changed",
    "drain-and-remove",
    "orphans-collected",
    "paused-workers",
    "read-only-disk",
    "rebalance",
    "remove-dead-node",
    "spare-takes-over",
];
const ACCESS: &[&str] = &[
    "abuse",
    "abuse-starts",
    "audit-joins",
    "greedy-user",
    "join",
    "key-rotation",
    "login",
    "nothing-in-the-clear",
    "quota-edge",
    "sso-*",
];
const METADATA: &[&str] = &["clock-jumps", "growth", "metadata-disk-full", "start-order"];
const REST: &[&str] = &["http-clients", "openapi-walk", "printed-commands", "rest-walk"];
const S3: &[&str] = &[
    "delta-lake",
    "events-*",
    "gateway-operation",
    "import-from-minio",
    "plain-gateway",
    "s3",
    "s3-real-clients",
    "s3-tools",
    "share-links",
    "slow-s3-clients",
    "sso-*",
];
const IPFS: &[&str] = &["ipfs-*"];
const SDK: &[&str] = &["examples", "object-store", "python-client"];
const COMMANDS: &[&str] = &[
    "check-config",
    "command-line",
    "folders-*",
    "interrupted-scenario",
    "printed-commands",
    "start-order",
    "sync-watch",
];
const MONITORING: &[&str] = &["alert*", "metrics-walk", "one-trace"];
const CONTAINERS: &[&str] = &["compose-walk", "interrupted-walks", "kubernetes-walk"];

pub const COVERAGE: &[Coverage] = &[
    Coverage { paths: &["crates/metadata-raft/"], scenarios: &[METADATA, ACCESS, MONITORING] },
    Coverage {
        paths: &["metadata-server/src/leader/", "metadata-server/src/node_registry/"],
        scenarios: &[METADATA, REPAIR, TRANSFERS, ACCESS, MONITORING, &["events-*", "s3"]],
    },
    Coverage { paths: &["metadata-server/src/audit/"], scenarios: &[ACCESS, &["share-links"]] },
    Coverage { paths: &["metadata-server/src/rest/"], scenarios: &[REST, &["abuse"]] },
    Coverage {
        paths: &["metadata-server/src/pipeline/", "metadata-server/src/handlers/", "crates/metadata-core/"],
        scenarios: &[METADATA, REPAIR, TRANSFERS, ACCESS, REST, S3, IPFS, SDK, COMMANDS, MONITORING],
    },
    Coverage {
        paths: &["chunk-server/", "crates/chunk-format/"],
        scenarios: &[
            TRANSFERS,
            REPAIR,
            ACCESS,
            REST,
            MONITORING,
            CONTAINERS,
            &["check-config", "start-order"],
        ],
    },
    Coverage {
        paths: &["client/"],
        scenarios: &[TRANSFERS, REPAIR, ACCESS, S3, IPFS, SDK, COMMANDS, &["one-trace"]],
    },
    Coverage {
        paths: &["crates/s3-protocol/"],
        scenarios: &[S3, IPFS, REST, CONTAINERS, &["abuse", "metrics-walk"]],
    },
    Coverage { paths: &["gateway/"], scenarios: &[S3, IPFS, MONITORING, CONTAINERS, &["printed-commands"]] },
    Coverage {
        paths: &[
            "gateway/",
            "client/",
            "dfsctl/src/dev/",
            "metadata-server/src/handlers/",
            "metadata-server/src/audit/",
            "chaos/console/",
        ],
        scenarios: &[&["console-*"]],
    },
    Coverage { paths: &["ipfs/"], scenarios: &[IPFS, CONTAINERS, &["metrics-walk", "printed-commands"]] },
    Coverage {
        paths: &["dfsctl/"],
        scenarios: &[
            COMMANDS,
            TRANSFERS,
            REPAIR,
            ACCESS,
            IPFS,
            CONTAINERS,
            &["events-*", "gateway-operation", "import-from-minio", "share-links"],
        ],
    },
    Coverage { paths: &["object-store/", "examples/"], scenarios: &[SDK, &["http-clients"]] },
    Coverage { paths: &["chaos/events/"], scenarios: &[&["events-*"]] },
    Coverage { paths: &["examples/ethereum/", "chaos/ethereum/"], scenarios: &[&["prove-evm"]] },
    Coverage {
        paths: &[
            "crates/traces/",
            "chaos/alerts/",
            "docs/alerts",
            "docs/grafana-dashboard.json",
            "docs/reference/metrics.md",
        ],
        scenarios: &[MONITORING],
    },
    Coverage {
        paths: &["docker/", "k8s/", ".dockerignore", "scripts/docker", "scripts/k8s"],
        scenarios: &[CONTAINERS],
    },
    Coverage {
        paths: &["scripts/dist", "scripts/deb", "dfsctl/src/pki/", "docs/systemd"],
        scenarios: &[&["packages", "join"]],
    },
    Coverage { paths: &["docs/operations/joining.md", "chaos/src/joining/"], scenarios: &[&["join"]] },
    // Scenarios run the commands that these documents print.
    Coverage { paths: &["README.md", "docs/reference/dfsctl.md", "scripts/run"], scenarios: &[COMMANDS] },
    Coverage {
        paths: &[
            "chaos/s3/",
            "docs/guides/s3-clients.md",
            "docs/reference/s3-compatibility.md",
            "docs/operations/gateways.md",
            "docs/guides/http-and-links.md",
        ],
        scenarios: &[S3, &["printed-commands"]],
    },
    Coverage { paths: &["chaos/sso/"], scenarios: &[&["sso-*"]] },
    Coverage { paths: &["chaos/ipfs/", "docs/guides/ipfs.md"], scenarios: &[IPFS] },
    Coverage { paths: &["chaos/openapi-walk/", "docs/reference/rest.md"], scenarios: &[REST] },
];

/// Files that no scenario runs or reads, unless a row names the file itself.
pub fn is_inert(path: &str) -> bool {
    const FOLDERS: &[&str] =
        &["docs/", "chaos/fake-cluster/", "chaos/model-check/", "chaos/repository-checks/"];
    FOLDERS.iter().any(|folder| path.starts_with(folder))
        || path.ends_with(".md")
        || path.contains("/tests/")
        || path.ends_with("tests.rs")
}
