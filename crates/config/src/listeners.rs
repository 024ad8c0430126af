//! Certificates and errors of listeners, with the configuration keys that an operator must change.

use std::{fmt::Display, sync::Arc};

use anyhow::Context as _;
use transport::certificate::{Certificate, TlsFiles};

use crate::Tls;

/// Error of an address that is in use, with its remedy.
#[must_use]
pub fn in_use(key: &str, listen: &impl Display) -> String {
    format!(
        "{key}: cannot start on {listen} (to use another address, pass --set {key}=ADDRESS:PORT; \
         port 0 selects a free port)"
    )
}

/// The certificate of a listener for clients, as `section` of the configuration names it.
///
/// # Errors
/// Names the keys of the files that cannot be used.
pub fn certificate(section: &str, tls: &Tls) -> anyhow::Result<Arc<Certificate>> {
    let files = TlsFiles { cert: tls.cert.clone(), key: tls.key.clone() };
    let cannot = || format!("{section}.tls.cert and {section}.tls.key cannot be used");
    Ok(Arc::new(Certificate::load(files, &[]).with_context(cannot)?))
}

/// The parts of `host` or `host:port`. An IPv6 address needs brackets only before a port.
#[must_use]
pub fn host_and_port(address: &str) -> Option<(&str, Option<u16>)> {
    match address.parse::<std::net::Ipv6Addr>() {
        Ok(_) => Some((address, None)),
        Err(_) => base::authority::split(address),
    }
}
