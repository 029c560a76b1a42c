//! The program is in the library (`program.rs`), because the compiler would translate its async code a second time here.

use std::process::ExitCode;

use mimalloc::MiMalloc;
use server_kit::allocations::CountingAllocator;

#[global_allocator]
static ALLOCATOR: CountingAllocator<MiMalloc> = CountingAllocator(MiMalloc);

fn main() -> ExitCode {
    server_kit::build::declare(option_env!("DFS_BUILD_COMMIT"));
    gateway::program::run()
}
