//! Connection strings as libpq and hosting providers write them. Pure.
//!
//! In: a URL. Out: the URL with the parameters that tokio-postgres reads, and those that are read here. A
//! parameter that cannot be honoured is refused with what to write instead.

use std::borrow::Cow;
use std::path::PathBuf;

use percent_encoding::percent_decode_str;

/// A URL taken apart.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ConnInfo {
    /// The rest for tokio-postgres.
    pub(super) url: String,
    /// `sslrootcert`, unless it is `system`.
    pub(super) root: Option<PathBuf>,
}

impl ConnInfo {
    /// Reads a URL.
    ///
    /// # Errors
    /// The parameter that cannot be honoured, and the remedy. Never holds the password.
    pub(super) fn read(url: &str) -> Result<Self, String> {
        let start = url.find("://").map_or(0, |at| at + 3);
        let credentials = credentials(&url[start..]);
        // tokio-postgres ends credentials at the first `@` anywhere, so that none may follow where there are none.
        let url = match credentials {
            Some(_) => Cow::Borrowed(url),
            None => Cow::Owned(url.replace('@', "%40")),
        };
        let host = start + credentials.unwrap_or(0);
        let Some(query) = url[host..].find('?').map(|at| host + at) else {
            return Ok(Self { url: url.into_owned(), root: None });
        };
        let mut root = None;
        let mut left = Vec::new();
        for pair in url[query + 1..].split('&').filter(|pair| !pair.is_empty()) {
            let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
            let value = percent_decode_str(value).decode_utf8_lossy();
            match parameter(key, &value)? {
                Parameter::Left => left.push(pair.to_owned()),
                Parameter::Instead(text) => left.push(text.to_owned()),
                Parameter::Root => root = Some(PathBuf::from(&*value)),
                Parameter::Ignored => {}
            }
        }
        let separator = if left.is_empty() { "" } else { "?" };
        Ok(Self { url: format!("{}{separator}{}", &url[..query], left.join("&")), root })
    }
}

/// Length of the user and password in a URL without its scheme: they end at an `@` before the first `/`. libpq
/// reads a password with a bare `/` as a port and a database; here it is a password if a database follows.
fn credentials(rest: &str) -> Option<usize> {
    let at = rest.find('@')?;
    let is_password = |before: &str| {
        let path = rest[at..].split('?').next();
        !before.contains('?') && path.is_some_and(|path| path.contains('/'))
    };
    let before = &rest[..at];
    (!before.contains('/') || is_password(before)).then_some(at)
}

/// Treatment of a parameter.
enum Parameter {
    /// tokio-postgres reads it.
    Left,
    /// tokio-postgres reads this in its place.
    Instead(&'static str),
    /// The file with the certificates to trust.
    Root,
    /// Without it nothing changes.
    Ignored,
}

fn parameter(key: &str, value: &str) -> Result<Parameter, String> {
    Ok(match (key, value) {
        // Encrypted connections always check the certificate and the host's name.
        ("sslmode", "verify-ca" | "verify-full") | ("ssl", "true") => {
            Parameter::Instead("sslmode=require")
        }
        ("sslmode", "allow") => Parameter::Instead("sslmode=prefer"),
        ("sslrootcert", "" | "system") => Parameter::Ignored,
        ("sslrootcert", _) => Parameter::Root,
        ("sslcert" | "sslkey" | "sslpassword", value) if !value.is_empty() => {
            return Err(format!("{key}: client certificates are not supported; use a password"));
        }
        ("target_session_attrs", "any" | "primary") => {
            Parameter::Instead("target_session_attrs=read-write")
        }
        ("target_session_attrs", "read-only" | "standby" | "prefer-standby") => {
            return Err(format!(
                "{key}={value}: the event store needs write access; use read-write"
            ));
        }
        ("gssencmode" | "require_auth", value) if !matches!(value, "" | "disable" | "prefer") => {
            return Err(format!("{key}={value} is not supported; remove it"));
        }
        ("service" | "passfile", _) => {
            return Err(format!(
                "{key} is not supported; specify the host, user and password in the URL"
            ));
        }
        (
            "sslcert"
            | "sslkey"
            | "sslpassword"
            | "sslcompression"
            | "sslsni"
            | "gssencmode"
            | "require_auth"
            | "fallback_application_name"
            | "client_encoding",
            _,
        ) => Parameter::Ignored,
        _ => Parameter::Left,
    })
}

#[cfg(test)]
mod tests {
    use tokio_postgres::Config;
    use tokio_postgres::config::Host;

    use super::*;

    #[test]
    fn provider_urls_are_read_as_by_libpq() {
        for (given, left, root) in [
            ("postgres://u:p@h/d", "postgres://u:p@h/d", None),
            (
                "postgresql://u:p@ep-1.example/d?sslmode=require&channel_binding=require",
                "postgresql://u:p@ep-1.example/d?sslmode=require&channel_binding=require",
                None,
            ),
            (
                "postgres://u:p@h:6543/d?sslmode=verify-full&sslrootcert=%2Fetc%2Fdb%20ca.pem",
                "postgres://u:p@h:6543/d?sslmode=require",
                Some("/etc/db ca.pem"),
            ),
            ("postgres://u:a?b@h/d?sslrootcert=system", "postgres://u:a?b@h/d", None),
            (
                "postgres://a,b/d?target_session_attrs=primary",
                "postgres://a,b/d?target_session_attrs=read-write",
                None,
            ),
        ] {
            let expected = ConnInfo { url: left.to_owned(), root: root.map(PathBuf::from) };
            assert_eq!(ConnInfo::read(given), Ok(expected));
        }
    }

    /// The expected values are those of `PQconninfoParse` in libpq 15, but for the last two.
    #[test]
    fn url_parts_are_those_of_libpq() {
        for (url, [user, password, host, database]) in [
            ("postgresql://host/db?user=a@b", ["a@b", "", "host", "db"]),
            ("postgresql://host/db?user=a@b&sslmode=disable", ["a@b", "", "host", "db"]),
            ("postgresql://host?user=a@b", ["host?user=a", "", "b", ""]),
            ("postgresql://host/d@b", ["", "", "host", "d@b"]),
            ("postgresql://h:5433/d@b?user=u", ["u", "", "h", "d@b"]),
            ("postgres://h/d?user=u&password=a?b@c", ["u", "a?b@c", "h", "d"]),
            ("postgres://u@h/d?password=a@b", ["u", "a@b", "h", "d"]),
            ("postgres://u:a?b@h/d", ["u", "a?b", "h", "d"]),
            ("postgres://u:a%40b@[::1]/d?sslmode=allow", ["u", "a@b", "::1", "d"]),
            ("postgres://[::1]/d?user=a@b", ["a@b", "", "::1", "d"]),
            // A bare `/` in a password.
            ("postgres://u:a/b@h/d?sslmode=allow", ["u", "a/b", "h", "d"]),
            ("postgres://u:1/b@h/d", ["u", "1/b", "h", "d"]),
        ] {
            let read: Config = ConnInfo::read(url).unwrap().url.parse().unwrap();
            let [Host::Tcp(read_host)] = read.get_hosts() else { panic!("{url}: {read:?}") };
            let read_password = String::from_utf8_lossy(read.get_password().unwrap_or_default());
            let parts = [
                read.get_user().unwrap_or_default(),
                &read_password,
                read_host,
                read.get_dbname().unwrap_or_default(),
            ];
            assert_eq!(parts, [user, password, host, database], "{url}");
        }
    }

    #[test]
    fn unsupported_parameter_names_the_remedy() {
        for (query, remedy) in [
            ("sslcert=c.pem&sslkey=k.pem", "use a password"),
            ("target_session_attrs=standby", "use read-write"),
            ("service=main", "in the URL"),
            ("gssencmode=require", "remove it"),
        ] {
            let refused = ConnInfo::read(&format!("postgres://u:hush@h/d?{query}")).unwrap_err();
            assert!(refused.contains(remedy) && !refused.contains("hush"), "{refused}");
        }
    }
}
