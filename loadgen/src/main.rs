//! The `loadgen` program. All of it is in the library.

#![forbid(unsafe_code)]

use std::process::ExitCode;

use mimalloc::MiMalloc;

/// Uses mimalloc, because each request makes dozens of small allocations across several threads, mostly in the SDK.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> ExitCode {
    atoll_loadgen::run(std::env::args_os())
}
