//! What every server needs once, so that no server writes it twice: settings, logs, metrics, health,
//! request ids, middleware, shutdown, background workers, problem documents, credentials, hardening.
//!
//! Knows nothing of what a server does, and of no other crate of the project but `dfs-types`, `admission`,
//! `background-work` and `traces`.

pub mod allocations;
pub mod blocking;
pub mod build;
pub mod certificates;
pub mod config;
pub mod credentials;
pub mod device;
pub mod expiry;
pub mod grpc_health;
pub mod grpc_methods;
pub mod grpc_reflection;
pub mod hardening;
pub mod health;
mod http_metrics;
pub mod log_file;
pub mod logging;
pub mod machine;
pub mod master_key_source;
pub mod metrics;
pub mod middleware;
pub mod mounts;
pub mod observe;
pub mod pinned_dir;
pub mod preflight;
pub mod probe;
pub mod problem;
pub mod processor;
pub mod program;
pub mod program_file;
pub mod request_id;
pub mod secret_command;
pub mod secret_file;
mod series;
pub mod shutdown;
pub mod sizing;
mod span_fields;
pub mod supervisor;
pub mod system_entries;
pub mod systemd;
#[cfg(any(test, feature = "test-folder"))]
pub mod test_folder;
pub mod write_stalls;
pub mod wrong_port;

mod file_stamp;

pub use admission::{Resources, bindable_ip};
pub use background_work as worker;
pub use blocking::BlockingPool;
pub use config::ConfigError;
pub use credentials::{ApiKey, bearer};
pub use grpc_health::{GrpcHealth, ServiceHealth};
pub use grpc_methods::GrpcMethods;
pub use hardening::open_files;
pub use health::Health;
pub use log_file::LogFile;
pub use logging::{LogFormat, LogSettings};
pub use master_key_source::MasterKeySource;
pub use pinned_dir::PinnedDir;
pub use probe::Probe;
pub use problem::Problem;
pub use program::{ProgramSignals, ServerSettings};
pub use shutdown::Shutdown;
pub use worker::{Backoff, Next, Work, WorkerStatus, Workers};
