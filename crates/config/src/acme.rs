//! The `acme` section, and the public addresses that follow from it.

use std::{net::IpAddr, path::PathBuf, str::FromStr};

use wire::credentials::Subject;

use super::{Config, types::Host};

/// Most names in a certificate.
pub const MAX_DOMAINS: usize = 100;

/// A DNS name that a CA can validate over HTTP, in lower case.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Domain(String);

impl FromStr for Domain {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let name = text.trim().trim_end_matches('.').to_ascii_lowercase();
        let is_name = name.parse::<IpAddr>().is_err() && !name.starts_with('[');
        match Host::try_from(name.clone()) {
            Ok(_) if is_name && name.len() <= 253 => Ok(Self(name)),
            _ => Err(format!(
                "{text:?}; expected an ASCII (Punycode) DNS name such as live.example.org, \
                 without scheme, port or wildcard"
            )),
        }
    }
}

impl std::fmt::Display for Domain {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl Config {
    /// The subject of this node's automatic certificate, if it has one.
    #[must_use]
    pub fn acme_subject(&self) -> Option<Subject> {
        let mut domains: Vec<_> = self.acme.domains.iter().map(Domain::to_string).collect();
        domains.sort();
        domains.dedup();
        let directory = self.acme.directory.as_ref()?.to_string();
        (!domains.is_empty()).then_some(Subject { directory, domains })
    }

    /// The file with the certificate and key of `subject`.
    #[must_use]
    pub fn acme_file(&self, subject: &Subject) -> PathBuf {
        let name = format!("{} {}", subject.directory, subject.domains.join(" "));
        self.acme_path(&name, "pem")
    }

    /// The file with the account at `acme.directory`.
    #[must_use]
    pub fn acme_account_file(&self) -> PathBuf {
        self.acme_path(self.acme.directory.as_ref().map_or("", |url| url), "account")
    }

    fn acme_path(&self, name: &str, extension: &str) -> PathBuf {
        let digest = ring::digest::digest(&ring::digest::SHA256, name.as_bytes());
        let name: String = digest.as_ref()[..12].iter().map(|byte| format!("{byte:02x}")).collect();
        self.node.data.join("acme").join(name).with_extension(extension)
    }

    /// The host in publish and playback URLs.
    #[must_use]
    pub fn public_host(&self) -> Option<String> {
        let host = self.public.host.as_deref().cloned();
        host.or_else(|| self.acme.domains.first().map(Domain::to_string))
    }

    /// The base URL for viewers, without a trailing slash, as far as the configuration determines it.
    #[must_use]
    pub fn viewer_url(&self) -> Option<String> {
        let trimmed = |url: &super::types::Url| url.trim_end_matches('/').to_owned();
        let of_host = || Some(self.viewer_url_at(&self.public_host()?));
        let public = self.public.http.as_ref().map(trimmed).or_else(of_host);
        public.or_else(|| self.http.advertise.as_ref().map(trimmed))
    }

    /// The base URL of `http.listen` under the name `host`.
    #[must_use]
    pub fn viewer_url_at(&self, host: &str) -> String {
        match (self.http.tls().is_some(), self.http.listen.port()) {
            (true, 443) => format!("https://{host}"),
            (false, 80) => format!("http://{host}"),
            (true, port) => format!("https://{host}:{port}"),
            (false, port) => format!("http://{host}:{port}"),
        }
    }

    /// `host:port` for publishers, as far as the configuration determines it.
    #[must_use]
    pub fn push_address(&self) -> Option<String> {
        let of_host = || Some(format!("{}:{}", self.public_host()?, self.rtmp.listen.port()));
        self.rtmp.advertise.as_ref().map(ToString::to_string).or_else(of_host)
    }

    /// The scheme of publish URLs. With a certificate from files it stays `rtmp`, as in earlier releases.
    #[must_use]
    pub fn push_scheme(&self) -> &'static str {
        if self.acme.domains.is_empty() { "rtmp" } else { "rtmps" }
    }

    /// Gives the automatic certificate to the listeners that have no other.
    pub(super) fn use_acme(&mut self) {
        let Some(file) = self.acme_subject().map(|subject| self.acme_file(&subject)) else {
            return;
        };
        for (cert, key) in [
            (&mut self.http.tls_cert, &mut self.http.tls_key),
            (&mut self.rtmp.tls_cert, &mut self.rtmp.tls_key),
            (&mut self.api.tls_cert, &mut self.api.tls_key),
        ] {
            if cert.is_none() && key.is_none() {
                (*cert, *key) = (Some(file.clone()), Some(file.clone()));
            }
        }
    }
}
