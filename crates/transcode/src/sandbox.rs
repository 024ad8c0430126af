//! Limits of an ffmpeg process, which decodes publishers' bytes.
//!
//! The running program starts itself with [`COMMAND`], limits that process and replaces it with ffmpeg: bounded memory,
//! low priority for video, no environment, no sockets, no files but programs and libraries, and no life beyond the
//! node's.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};

use landlock::{
    ABI, Access as _, AccessFs, Ruleset, RulesetAttr as _, RulesetCreatedAttr as _, RulesetStatus,
    path_beneath_rules,
};
use rustix::process::{Resource, Rlimit, Signal, nice, set_parent_process_death_signal, setrlimit};
use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};
use tokio::process::Command;

/// The subcommand that calls [`exec`] with its arguments.
pub const COMMAND: &str = "run-confined";

/// The node's own work comes before video. Audio takes little, and viewers hear each delay.
const VIDEO_NICENESS: i32 = 5;

const DENIED_CALLS: [libc::c_long; 6] = [
    libc::SYS_socket,
    libc::SYS_io_uring_setup,
    libc::SYS_kill,
    libc::SYS_ptrace,
    libc::SYS_process_vm_readv,
    libc::SYS_process_vm_writev,
];

/// What a program needs to load. Not all of `/usr`, whose `local/etc` may hold keys.
const READABLE: [&str; 10] = [
    "/bin",
    "/lib",
    "/lib64",
    "/usr/bin",
    "/usr/lib",
    "/usr/lib64",
    "/usr/local/bin",
    "/usr/local/lib",
    "/nix/store",
    "/etc/ld.so.cache",
];

/// A command that runs `program` under the limits; further arguments are the program's.
pub(crate) fn command(
    program: &str,
    memory_bytes: u64,
    allows_files: bool,
    is_video: bool,
) -> Command {
    // This path stays valid when an upgrade replaces the file.
    let mut command = Command::new("/proc/self/exe");
    command.arg0("tidewater").arg(COMMAND).args(allows_files.then_some("--allow-files"));
    command.args(is_video.then_some("--video"));
    command.args(["--", &memory_bytes.to_string(), program]);
    command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
    command
}

/// Limits this process and replaces it with `program`.
///
/// # Errors
/// If the kernel refuses a limit, or the program cannot be run.
pub fn exec(
    memory_bytes: u64,
    allows_files: bool,
    is_video: bool,
    program: &str,
    args: &[OsString],
) -> io::Result<Infallible> {
    let mut command = std::process::Command::new(program);
    command.args(args);
    set_parent_process_death_signal(Some(Signal::KILL))?;
    if is_video {
        nice(VIDEO_NICENESS)?;
    }
    if !allows_files {
        hide_files(program)?;
    }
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

/// Lets this process read [`READABLE`], `program` and the libraries installed with it, and write nothing.
fn hide_files(program: &str) -> io::Result<()> {
    let program = locate(program)?;
    let folder = program.parent().filter(|folder| folder.ends_with("bin"));
    let own_libraries = folder.map(|folder| folder.with_file_name("lib"));
    let readable = READABLE.map(PathBuf::from).into_iter().chain(own_libraries).chain([program]);
    let status = Ruleset::default()
        .handle_access(AccessFs::from_all(ABI::V3))
        .and_then(Ruleset::create)
        .and_then(|rules| {
            rules.add_rules(path_beneath_rules(readable, AccessFs::from_read(ABI::V3)))
        })
        .and_then(landlock::RulesetCreated::restrict_self)
        .map_err(io::Error::other)?;
    if status.ruleset == RulesetStatus::NotEnforced {
        return Err(io::Error::other("the kernel or a system call filter does not allow Landlock"));
    }
    Ok(())
}

/// The file that `program` names, directly or through `PATH`.
fn locate(program: &str) -> io::Result<PathBuf> {
    let path = std::env::var_os("PATH").filter(|_| !program.contains('/')).unwrap_or_default();
    let mut candidates = std::env::split_paths(&path).map(|folder| folder.join(program));
    candidates.find(|file| file.is_file()).as_deref().unwrap_or(Path::new(program)).canonicalize()
}
