//! The program is in the library (`program.rs`), because the compiler would translate its async code a second time here.

use std::process::ExitCode;

/// Also for RocksDB. With a million files a sixth of the leader's time went into the system's own allocator
/// (docs/decisions.md).
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    server_kit::build::declare(option_env!("DFS_BUILD_COMMIT"));
    metadata_server::program::run()
}
