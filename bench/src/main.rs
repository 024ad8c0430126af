//! The command `bench`: see `bench --help`.

use std::process::ExitCode;

/// With glibc's malloc, simulated browsers spend a tenth of their CPU time on allocation.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    bench::cli::main()
}
