//! The STUN and TURN servers that clients are told of (RFC 9725, 4.6).

use base64::Engine as _;
use ring::hmac;

/// Time for which TURN credentials made from a secret are valid: longer than a broadcast.
const LIFETIME_S: u64 = 24 * 3600;

/// How clients log in to TURN servers.
#[derive(Debug, Clone, Copy)]
pub enum Login<'a> {
    /// With this user name and password.
    Fixed(&'a str, &'a str),
    /// With credentials that expire, signed with a secret that the servers share (draft-uberti-behave-turn-rest-00).
    Secret(&'a str),
}

/// The values of the `Link` headers that name these servers.
#[must_use]
pub fn links(urls: &[String], login: Option<Login<'_>>, now_unix_s: u64) -> Vec<String> {
    let credentials = login.map(|login| match login {
        Login::Fixed(user, password) => (user.to_owned(), password.to_owned()),
        Login::Secret(secret) => {
            let user = format!("{}:tidewater", now_unix_s + LIFETIME_S);
            let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.as_bytes());
            let password =
                base64::prelude::BASE64_STANDARD.encode(hmac::sign(&key, user.as_bytes()));
            (user, password)
        }
    });
    let quoted = |text: &str| text.replace('\\', r"\\").replace('"', r#"\""#);
    let link = |url: &String| match credentials.as_ref().filter(|_| url.starts_with("turn")) {
        None => format!(r#"<{url}>; rel="ice-server""#),
        Some((user, password)) => format!(
            r#"<{url}>; rel="ice-server"; username="{}"; credential="{}"; credential-type="password""#,
            quoted(user),
            quoted(password)
        ),
    };
    urls.iter().map(link).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_turn_servers_get_credentials_and_those_stay_text() {
        let urls = ["stun:a.example", "turns:b.example:443?transport=tcp"].map(str::to_owned);
        let [stun, turn] = &links(&urls, Some(Login::Fixed("u", r#"a"\b"#)), 0)[..] else {
            panic!("one for each");
        };
        assert_eq!(stun, r#"<stun:a.example>; rel="ice-server""#);
        assert!(turn.contains(r#"; username="u"; credential="a\"\\b";"#), "{turn}");
    }
}
