//! The child process that turns H.264 key frames into JPEG.
//!
//! It confines itself before it reads any input: limited memory, and no system calls but those for its pipes and its
//! heap. Where that is not possible it does not run.

use std::io::{Read as _, Write as _};

use rustix::process::{Resource, Rlimit, setrlimit};
use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};

use crate::{Error, Result};

/// Memory of the process; a picture that needs more is not decoded.
const MAX_MEMORY_BYTES: u64 = 512 << 20;

const ALLOWED_CALLS: [libc::c_long; 12] = [
    libc::SYS_read,
    libc::SYS_write,
    libc::SYS_brk,
    libc::SYS_mmap,
    libc::SYS_mremap,
    libc::SYS_munmap,
    libc::SYS_mprotect,
    libc::SYS_madvise,
    libc::SYS_futex,
    libc::SYS_clock_gettime,
    libc::SYS_exit,
    libc::SYS_exit_group,
];

/// Answers frames on standard input until it closes; with no bytes for a frame that cannot be decoded.
///
/// # Errors
/// If the process cannot be confined, or a pipe breaks.
pub fn serve() -> Result<()> {
    confine()?;
    let (mut input, mut output) = (std::io::stdin().lock(), std::io::stdout().lock());
    let mut len = [0; 4];
    while input.read_exact(&mut len).is_ok() {
        let mut frame = Vec::new();
        input.by_ref().take(u32::from_be_bytes(len).into()).read_to_end(&mut frame)?;
        let jpeg = thumbnail::from_h264(&frame).unwrap_or_default();
        output.write_all(&(jpeg.len() as u32).to_be_bytes())?;
        output.write_all(&jpeg)?;
        output.flush()?;
    }
    Ok(())
}

/// Limits the memory of this process and the system calls of this thread, for good.
///
/// # Errors
/// If the kernel refuses.
pub fn confine() -> Result<()> {
    for (resource, limit) in [
        (Resource::Data, MAX_MEMORY_BYTES),
        (Resource::As, 2 * MAX_MEMORY_BYTES),
        (Resource::Core, 0),
    ] {
        setrlimit(resource, Rlimit { current: Some(limit), maximum: Some(limit) })
            .map_err(Error::unavailable)?;
    }
    let rules = ALLOWED_CALLS.into_iter().map(|call| (call, Vec::new())).collect();
    let arch = std::env::consts::ARCH.try_into().map_err(Error::unavailable)?;
    let refuse = SeccompAction::Errno(libc::EPERM.cast_unsigned());
    let filter = SeccompFilter::new(rules, refuse, SeccompAction::Allow, arch)
        .and_then(BpfProgram::try_from);
    seccompiler::apply_filter(&filter.map_err(Error::unavailable)?).map_err(Error::unavailable)
}
