//! Certificates that the operating system trusts, for TLS to servers outside the cluster.
//!
//! In: `SSL_CERT_FILE` and the file system. Out: the path of a PEM file. Reading it is left to the caller, whose
//! error names the setting to change.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

/// Files of Debian, Fedora and Alpine, and of distributions derived from them.
pub const FILES: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"];

/// The file named by `SSL_CERT_FILE`, else the first of [`FILES`] that exists: the order of OpenSSL and libpq.
#[must_use]
pub fn find() -> Option<PathBuf> {
    choose(std::env::var_os("SSL_CERT_FILE"), Path::exists)
}

fn choose(variable: Option<OsString>, exists: impl Fn(&Path) -> bool) -> Option<PathBuf> {
    let named = variable.filter(|file| !file.is_empty()).map(PathBuf::from);
    named.or_else(|| FILES.iter().map(PathBuf::from).find(|path| exists(path)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variable_goes_before_files_of_the_system() {
        let fedora = |path: &Path| path.starts_with("/etc/pki");
        for (variable, found) in [
            (Some("own.pem"), Some("own.pem")),
            (Some(""), Some("/etc/pki/tls/certs/ca-bundle.crt")),
            (None, Some("/etc/pki/tls/certs/ca-bundle.crt")),
        ] {
            assert_eq!(choose(variable.map(OsString::from), fedora), found.map(PathBuf::from));
        }
        assert_eq!(choose(None, |_| false), None);
    }
}
