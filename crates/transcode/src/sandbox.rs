//! Limits of an ffmpeg process, which decodes publishers' bytes.
//!
//! The running program starts itself with [`COMMAND`], limits that process and replaces it with ffmpeg: bounded memory,
//! low priority, no environment, no sockets, and no life beyond the node's. The files of the node's user stay within
//! its reach.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt as _;

use rustix::process::{Resource, Rlimit, Signal, nice, set_parent_process_death_signal, setrlimit};
use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};
use tokio::process::Command;

/// The subcommand that calls [`exec`] with its arguments.
pub const COMMAND: &str = "run-confined";

/// The node's own work comes first.
const NICENESS: i32 = 5;

const DENIED_CALLS: [libc::c_long; 6] = [
    libc::SYS_socket,
    libc::SYS_io_uring_setup,
    libc::SYS_kill,
    libc::SYS_ptrace,
    libc::SYS_process_vm_readv,
    libc::SYS_process_vm_writev,
];

/// A command that runs `program` under the limits; further arguments are the program's.
pub(crate) fn command(program: &str, memory_bytes: u64) -> Command {
    // This path stays valid when an upgrade replaces the file.
    let mut command = Command::new("/proc/self/exe");
    command.arg0("tidewater").args([COMMAND, "--", &memory_bytes.to_string(), program]);
    command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
    command
}

/// Limits this process and replaces it with `program`.
///
/// # Errors
/// If the kernel refuses a limit, or the program cannot be run.
pub fn exec(memory_bytes: u64, program: &str, args: &[OsString]) -> io::Result<Infallible> {
    let mut command = std::process::Command::new(program);
    command.args(args);
    set_parent_process_death_signal(Some(Signal::KILL))?;
    nice(NICENESS)?;
    let rules: BTreeMap<_, _> = DENIED_CALLS.map(|call| (call, Vec::new())).into();
    let arch = std::env::consts::ARCH.try_into().map_err(io::Error::other)?;
    let deny = SeccompAction::Errno(libc::EPERM.cast_unsigned());
    let filter =
        SeccompFilter::new(rules, SeccompAction::Allow, deny, arch).and_then(BpfProgram::try_from);
    seccompiler::apply_filter(&filter.map_err(io::Error::other)?).map_err(io::Error::other)?;
    for (resource, limit) in
        [(Resource::Core, 0), (Resource::Fsize, 0), (Resource::Data, memory_bytes)]
    {
        setrlimit(resource, Rlimit { current: Some(limit), maximum: Some(limit) })?;
    }
    Err(command.exec())
}
