//! The program is in the library (`program.rs`), because the compiler would translate its async code a second time here.

use std::process::ExitCode;

use server_kit::allocations::CountingAllocator;

/// Also for RocksDB, whose cache has blocks of all sizes: with a million files glibc's allocator takes a sixth of the leader's
/// time. This costs 20 MiB. Version 3 of mimalloc takes 60 MiB more, and jemalloc over a minute to compile.
#[global_allocator]
static ALLOCATOR: CountingAllocator<mimalloc::MiMalloc> = CountingAllocator(mimalloc::MiMalloc);

server_kit::require_processor!();

fn main() -> ExitCode {
    server_kit::build::declare(option_env!("DFS_BUILD_COMMIT"));
    metadata_server::program::run()
}
