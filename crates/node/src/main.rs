//! The binary `tidewater`. Everything is in the library, so that tests can start nodes in-process.

use std::ffi::c_long;
use std::process::ExitCode;

/// Long-lived processes with many short-lived buffers: mimalloc fragments less than glibc's malloc.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Freed memory is returned in pieces of this size. With mimalloc's 2 MiB, a room keeps 3 to 5 % more.
const PURGE_KIB: c_long = 64;

fn main() -> ExitCode {
    mimalloc::option_set(mimalloc::sys::mi_option_arena_purge_min_size, PURGE_KIB);
    node::cli::main()
}
