//! Atomic replacement of files that hold keys, certificates and secrets.

use std::fs::{self, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

/// Writes `bytes` to `path`; readers see the old content or the new one. A new file gets `mode`. A replaced one keeps
/// its owner, group and the group's permissions, so that root can renew a file that a service reads. Blocks.
///
/// # Errors
/// Those of the file system.
pub fn replace(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    let mut staged = path.as_os_str().to_owned();
    staged.push(".new");
    let staged = PathBuf::from(staged);
    // A leftover of an interrupted run may have any mode.
    match fs::remove_file(&staged) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&staged)?;
    // Only root can give a file away.
    if let Ok(old) = fs::metadata(path)
        && fchown(&file, Some(old.uid()), Some(old.gid())).is_ok()
    {
        file.set_permissions(Permissions::from_mode(mode | old.mode() & 0o040))?;
    }
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&staged, path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaced_file_keeps_owner_and_group_access() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("node.key");
        replace(&path, b"old", 0o600).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o600);
        // Without root the owner stays this user.
        let _ = std::os::unix::fs::chown(&path, Some(4242), Some(4243));
        fs::set_permissions(&path, Permissions::from_mode(0o644)).unwrap();
        let old = fs::metadata(&path).unwrap();
        replace(&path, b"new", 0o600).unwrap();
        let new = fs::metadata(&path).unwrap();
        assert_eq!((new.uid(), new.gid(), new.mode() & 0o777), (old.uid(), old.gid(), 0o640));
        assert_eq!(fs::read(&path).unwrap(), b"new");
    }
}
