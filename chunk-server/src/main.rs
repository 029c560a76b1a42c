//! The program is in the library (`program.rs`), because the compiler would translate its async code a second time here.

use std::alloc::System;
use std::process::ExitCode;

use server_kit::allocations::CountingAllocator;

#[global_allocator]
static ALLOCATOR: CountingAllocator<System> = CountingAllocator(System);

server_kit::require_processor!();

fn main() -> ExitCode {
    server_kit::build::declare(option_env!("DFS_BUILD_COMMIT"));
    chunk_server::program::run()
}
