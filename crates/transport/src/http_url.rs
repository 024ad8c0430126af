//! `http:` and `https:` URLs from the configuration, the API and the command line. Pure.
//!
//! A URL is validated but not normalised: its path and query may be signed, so they are sent as written. Errors and
//! debug output omit both, because they may hold secrets.

use std::fmt;
use std::ops::Deref;

use http::Uri;

use crate::outbound::Error;

/// A URL with a valid scheme, host and port. Dereferences to its text.
#[derive(Clone, PartialEq, Eq)]
pub struct HttpUrl {
    text: String,
    /// Length of the scheme and the authority.
    origin_len: usize,
}

impl HttpUrl {
    /// Parses a URL, ignoring white space around it and the case of its scheme.
    ///
    /// # Errors
    /// [`Error::Url`] with the reason.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let (scheme, rest) = text.trim().split_once("://").unwrap_or_default();
        let scheme = scheme.to_ascii_lowercase();
        if scheme != "http" && scheme != "https" {
            return Err(Error::Url("the URL must start with http:// or https://"));
        }
        if rest.starts_with("http://") || rest.starts_with("https://") {
            return Err(Error::Url("the URL has its scheme twice"));
        }
        let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
        let host_port = authority.rsplit('@').next().unwrap_or_default();
        base::authority::split(host_port)
            .filter(|(host, _)| !host.contains([';', ',']))
            .ok_or(Error::Url("the URL must have a host, and any port must be from 1 to 65535"))?;
        let text = format!("{scheme}://{rest}");
        Ok(Self { origin_len: text.len() - rest.len() + authority.len(), text })
    }

    /// The URL for a request. URLs that are only handed out to viewers need not pass this check.
    ///
    /// # Errors
    /// [`Error::Url`] if it has a user, or characters that a request cannot carry.
    pub fn uri(&self) -> Result<Uri, Error> {
        if self.origin().contains('@') {
            return Err(Error::Url("the URL must not contain a user and password"));
        }
        let invalid = "the URL has a space or another character that must be encoded";
        self.text.parse().map_err(|_| Error::Url(invalid))
    }

    /// Whether the scheme is `https`.
    #[must_use]
    pub fn is_tls(&self) -> bool {
        self.text.starts_with("https:")
    }

    /// Scheme and authority.
    #[must_use]
    pub fn origin(&self) -> &str {
        &self.text[..self.origin_len]
    }

    /// The path; may be empty.
    #[must_use]
    pub fn path(&self) -> &str {
        self.text[self.origin_len..].split(['?', '#']).next().unwrap_or_default()
    }

    /// Query and fragment with their delimiters; may be empty.
    #[must_use]
    pub fn after_path(&self) -> &str {
        &self.text[self.origin_len + self.path().len()..]
    }

    /// The URL with `suffix` in place of the trailing slashes of its path.
    #[must_use]
    pub fn with_path_suffix(&self, suffix: &str) -> Self {
        let (origin, path) = (self.origin(), self.path().trim_end_matches('/'));
        Self { text: format!("{origin}{path}{suffix}{}", self.after_path()), ..*self }
    }
}

impl Deref for HttpUrl {
    type Target = str;

    fn deref(&self) -> &str {
        &self.text
    }
}

impl fmt::Debug for HttpUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "HttpUrl({:?})", self.origin().rsplit(['/', '@']).next().unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pasted_urls_keep_their_spelling() {
        for (pasted, origin, path, after_path) in [
            (" HTTPS://App.example:443/a/\n", "https://App.example:443", "/a/", ""),
            ("http://127.0.0.1:3000?k=1", "http://127.0.0.1:3000", "", "?k=1"),
            ("http://[::1]:9000#top", "http://[::1]:9000", "", "#top"),
            ("http://h/a/../%7e\\b?u='x'/@y", "http://h", "/a/../%7e\\b", "?u='x'/@y"),
        ] {
            let url = HttpUrl::parse(pasted).unwrap();
            assert_eq!((url.origin(), url.path(), url.after_path()), (origin, path, after_path));
            assert_eq!(*url, [origin, path, after_path].concat());
            url.uri().unwrap();
        }
    }

    #[test]
    fn errors_omit_the_url() {
        for (text, reason) in [
            ("", "must start with"),
            ("secret.example", "must start with"),
            ("ftp://h/secret", "must start with"),
            ("http:/h/secret", "must start with"),
            ("http:\\\\h\\secret", "must start with"),
            ("https://", "must have a host"),
            ("https:///secret", "must have a host"),
            ("http://h:80800/secret", "port"),
            ("http://h:43l8?secret", "port"),
            ("http://h:0", "port"),
            ("https://user:secret@h/", "password"),
            ("http://h/a secret", "space"),
            ("http://h/a\nsecret", "space"),
        ] {
            let error = HttpUrl::parse(text).and_then(|url| url.uri()).unwrap_err().to_string();
            assert!(error.contains(reason) && !error.contains("secret"), "{text}: {error}");
        }
        let url = HttpUrl::parse("https://u:secret@h:1/secret?secret").unwrap();
        assert_eq!(format!("{url:?}"), "HttpUrl(\"h:1\")");
    }

    #[test]
    fn suffix_goes_before_the_query() {
        for (base, joined) in [
            ("http://h", "http://h/x"),
            ("http://h/a/", "http://h/a/x"),
            ("http://h:1?k=/", "http://h:1/x?k=/"),
        ] {
            assert_eq!(&*HttpUrl::parse(base).unwrap().with_path_suffix("/x"), joined);
        }
    }
}
