//! Admission of callers to the admin listener.
//!
//! In: where a request came from, and its headers. Out: leave, or the [`Problem`] that refuses it. Callers on this
//! machine need no token unless `admin.require_token`; all others, and all callers of `api.listen`, need the bearer
//! token. Since "on this machine" includes the operator's browser, which any web page can make send requests,
//! token-less callers must also look like a tool or like the console: see [`foreign_origin`]. Pure.

use std::net::{IpAddr, SocketAddr};

use auth::{AdminScope, Denylist, verify_admin};
use http::{HeaderMap, StatusCode, header};

use super::problem::Problem;
use config::{Admin, Secret};

/// Headers of reverse proxies: a sender of one passes another caller's request on.
const FORWARDING: [&str; 4] = ["forwarded", "x-forwarded-for", "x-real-ip", "via"];

/// The two ends of a caller's connection.
#[derive(Debug, Clone, Copy)]
pub struct Caller {
    /// The caller's address.
    pub peer: SocketAddr,
    /// The address it connected to.
    pub local: SocketAddr,
}

/// A listener, and with it the rules for its callers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListenerKind {
    /// `admin.listen`.
    Admin,
    /// `api.listen`: always with a token.
    Api,
    /// Calls that another node forwards: always with a token.
    Forwarded,
}

/// A caller and its scopes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Principal {
    /// The caller, for the audit: the name in the token, else its kind.
    pub name: String,
    /// The id of the token, if it is one with scopes.
    pub token: Option<String>,
    /// Scopes of the token; none allows everything.
    scopes: Option<Vec<AdminScope>>,
}

impl Principal {
    pub(crate) fn unlimited(name: &str) -> Self {
        Self { name: name.to_owned(), token: None, scopes: None }
    }

    /// Whether the token has `scope`.
    #[must_use]
    pub fn has_scope(&self, scope: AdminScope) -> bool {
        self.scopes.as_ref().is_none_or(|scopes| scopes.contains(&scope))
    }
}

/// Checks one request, at `now_s` in seconds since 1970.
///
/// # Errors
/// The problem to answer with, and the reason to count.
pub fn authenticate(
    listener: ListenerKind,
    admin: &Admin,
    denylist: &Denylist,
    caller: Caller,
    headers: &HeaderMap,
    now_s: u64,
) -> Result<Principal, (&'static str, Problem)> {
    if let Some(sent) = bearer(headers) {
        if admin.token.is_none() {
            return Err(("token", unauthorized(NO_TOKEN_SET)));
        }
        if admin.tokens().any(|token| constant_time_eq(token, sent)) {
            return Ok(Principal::unlimited("admin"));
        }
        return verify_scoped_token(admin, denylist, sent, now_s);
    }
    let trusted =
        listener == ListenerKind::Admin && !admin.require_token && is_local(caller, headers);
    if !trusted {
        let what = if admin.token.is_some() {
            "authentication required: send the admin token in the header \
             \"Authorization: Bearer …\""
        } else {
            NO_TOKEN_SET
        };
        return Err(("token", unauthorized(what).with_code("token_missing")));
    }
    match foreign_origin(headers) {
        Some(what) => Err(("origin", Problem::new(StatusCode::FORBIDDEN, what))),
        None => Ok(Principal::unlimited("local")),
    }
}

/// A caller with a token that was signed with the admin token.
fn verify_scoped_token(
    admin: &Admin,
    denylist: &Denylist,
    sent: &[u8],
    now_s: u64,
) -> Result<Principal, (&'static str, Problem)> {
    let wrong = |what: &str| ("token", unauthorized(what));
    let sent = std::str::from_utf8(sent).map_err(|_| wrong("the bearer token is invalid"))?;
    let mut results = admin.tokens().map(|token| verify_admin(sent, token.reveal(), now_s));
    let signed = results.find(|result| matches!(result, Ok(_) | Err(auth::AuthError::Expired)));
    let claims =
        signed.unwrap_or(Err(auth::AuthError::BadSignature)).map_err(|denied| match denied {
            auth::AuthError::Expired => {
                ("token", unauthorized("the bearer token has expired").with_code("token_expired"))
            }
            _ => wrong("the bearer token is invalid"),
        })?;
    if !denylist.is_known() {
        return Err(("token", Problem::unavailable(auth::AuthError::Unchecked.to_string())));
    }
    if denylist.revokes_id(&claims.id, now_s) {
        let revoked = unauthorized("the bearer token has been revoked").with_code("token_revoked");
        return Err(("token", revoked));
    }
    Ok(Principal { name: claims.name, token: Some(claims.id), scopes: Some(claims.scopes) })
}

const NO_TOKEN_SET: &str = "this request requires a token, but none is configured on the node; \
                            set TIDEWATER_ADMIN__TOKEN in its environment";

/// The refusal of a caller without this scope.
#[must_use]
pub fn missing_scope(scope: AdminScope) -> Problem {
    let what = format!("permission denied: the token lacks the scope {scope}");
    Problem::new(StatusCode::FORBIDDEN, what).with_code("scope_missing")
}

fn unauthorized(what: &str) -> Problem {
    Problem::new(StatusCode::UNAUTHORIZED, what)
}

fn bearer(headers: &HeaderMap) -> Option<&[u8]> {
    let value = headers.get(header::AUTHORIZATION)?.as_bytes();
    let (scheme, token) = value.split_at_checked(7)?;
    scheme.eq_ignore_ascii_case(b"bearer ").then(|| token.trim_ascii())
}

/// Compares in a time that depends on the lengths alone.
fn constant_time_eq(token: &Secret, sent: &[u8]) -> bool {
    let token = token.reveal().as_bytes();
    let differing =
        token.iter().zip(sent).fold(0, |bits, (a, b)| bits | std::hint::black_box(a ^ b));
    token.len() == sent.len() && differing == 0
}

/// On loopback, or on another of this machine's addresses called from that same address; and not a
/// proxy, whose callers may be anywhere.
fn is_local(caller: Caller, headers: &HeaderMap) -> bool {
    let peer = caller.peer.ip().to_canonical();
    let on_this_machine = peer.is_loopback() || peer == caller.local.ip().to_canonical();
    on_this_machine && !FORWARDING.iter().any(|name| headers.contains_key(*name))
}

/// The reason to reject a local request without a token: signs of a web page other than the console.
///
/// Such a page can reach this listener in two ways: across origins, which browsers mark with `Origin` or
/// `Sec-Fetch-Site`, or by a name that it resolves to this address (DNS rebinding), which shows in `Host`: only an
/// address or `localhost` cannot be rebound.
fn foreign_origin(headers: &HeaderMap) -> Option<&'static str> {
    let host = headers.get(header::HOST).and_then(|value| value.to_str().ok()).unwrap_or_default();
    if !host.is_empty() && !is_literal(host) {
        return Some(
            "requests without a token must address this listener by IP address or as localhost",
        );
    }
    is_cross_origin(headers).then_some("cross-origin requests require a token")
}

/// Whether a browser sends the request for a page of another origin.
pub(crate) fn is_cross_origin(headers: &HeaderMap) -> bool {
    let host = headers.get(header::HOST).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let site = headers.get("sec-fetch-site").map(|value| value.as_bytes());
    let foreign_site = matches!(site, Some(b"cross-site" | b"same-site"));
    let foreign_origin = headers.get(header::ORIGIN).is_some_and(|origin| {
        let origin = origin.to_str().unwrap_or_default();
        origin.split_once("://").is_none_or(|(_, authority)| authority != host)
    });
    foreign_site || foreign_origin
}

pub(crate) fn is_literal(host: &str) -> bool {
    let bare = match host.rsplit_once(':') {
        Some((bare, port)) if port.parse::<u16>().is_ok() => bare,
        _ => host,
    };
    let bare = bare.strip_prefix('[').and_then(|b| b.strip_suffix(']')).unwrap_or(bare);
    bare.eq_ignore_ascii_case("localhost") || bare.parse::<IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admin(token: Option<&str>, require_token: bool) -> Admin {
        Admin {
            listen: "127.0.0.1:8081".to_owned().try_into().unwrap(),
            require_token,
            token: token.map(|t| Secret::new(t.to_owned())),
            backup_token: None,
        }
    }

    fn caller(peer: &str) -> Caller {
        let local = if peer.starts_with("127.") { "127.0.0.1:8081" } else { "10.0.0.1:8081" };
        Caller { peer: peer.parse().unwrap(), local: local.parse().unwrap() }
    }

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        pairs.iter().map(|(k, v)| (k.parse().unwrap(), v.parse().unwrap())).collect()
    }

    fn status(
        listener: ListenerKind,
        admin: &Admin,
        peer: &str,
        sent: &[(&'static str, &str)],
    ) -> Option<u16> {
        authenticate(listener, admin, &Denylist::default(), caller(peer), &headers(sent), NOW_S)
            .err()
            .map(|(_, p)| p.status().as_u16())
    }

    const NOW_S: u64 = 1_795_000_000;
    const LOCAL: &str = "127.0.0.1:5000";
    const REMOTE: &str = "10.0.0.9:5000";

    #[test]
    fn local_tools_need_no_token() {
        let admin = admin(None, false);
        for host in ["127.0.0.1:8081", "localhost:8081", "[::1]:8081", "localhost"] {
            assert_eq!(
                status(ListenerKind::Admin, &admin, LOCAL, &[("host", host)]),
                None,
                "{host}"
            );
        }
        assert_eq!(
            status(ListenerKind::Admin, &admin, "10.0.0.1:5000", &[("host", "10.0.0.1")]),
            None
        );
    }

    #[test]
    fn remote_callers_need_token() {
        let admin = admin(Some("s3cret"), false);
        assert_eq!(status(ListenerKind::Admin, &admin, REMOTE, &[]), Some(401));
        let right = [("authorization", "Bearer s3cret"), ("host", "node.example.org")];
        assert_eq!(status(ListenerKind::Admin, &admin, REMOTE, &right), None);
        for wrong in ["Bearer s3cre", "Bearer s3crets", "Bearer ", "Basic s3cret", "s3cret"] {
            let sent = [("authorization", wrong)];
            assert_eq!(status(ListenerKind::Admin, &admin, REMOTE, &sent), Some(401), "{wrong}");
        }
        // A wrong token is wrong from loopback too: a script that sends one wants to know.
        let sent = [("authorization", "Bearer nope")];
        assert_eq!(status(ListenerKind::Admin, &admin, LOCAL, &sent), Some(401));
    }

    #[test]
    fn token_is_limited_to_its_scopes() {
        let admin = admin(Some("s3cret"), true);
        let claims = auth::AdminClaims {
            name: "shop".to_owned(),
            scopes: vec![AdminScope::Read],
            expires_s: NOW_S,
            issued_s: NOW_S,
            id: "j1".to_owned(),
        };
        let token = auth::sign_admin(&claims, "s3cret").unwrap();
        let bearer = format!("Bearer {token}");
        let sent = headers(&[("authorization", &bearer)]);
        let denylist = Denylist::default();
        let at = |now_s| {
            authenticate(ListenerKind::Api, &admin, &denylist, caller(REMOTE), &sent, now_s)
        };
        let principal = at(NOW_S).unwrap();
        assert_eq!((principal.name.as_str(), principal.token.as_deref()), ("shop", Some("j1")));
        assert!(principal.has_scope(AdminScope::Read) && !principal.has_scope(AdminScope::Keys));
        assert_eq!(at(NOW_S + 3600).unwrap_err().1.status(), StatusCode::UNAUTHORIZED);
        let unknown = Denylist::unknown();
        let early = authenticate(ListenerKind::Api, &admin, &unknown, caller(REMOTE), &sent, NOW_S);
        assert_eq!(early.unwrap_err().1.status(), StatusCode::SERVICE_UNAVAILABLE);
        assert!(Principal::unlimited("admin").has_scope(AdminScope::Cluster));
    }

    #[test]
    fn remote_callers_are_rejected_without_token_set() {
        let admin = admin(None, false);
        assert_eq!(status(ListenerKind::Admin, &admin, REMOTE, &[]), Some(401));
        let sent = [("authorization", "Bearer ")];
        assert_eq!(status(ListenerKind::Admin, &admin, REMOTE, &sent), Some(401));
    }

    #[test]
    fn api_listener_always_needs_token() {
        assert_eq!(status(ListenerKind::Api, &admin(Some("t"), false), LOCAL, &[]), Some(401));
        assert_eq!(status(ListenerKind::Admin, &admin(Some("t"), true), LOCAL, &[]), Some(401));
        let right = [("authorization", "bearer t")];
        assert_eq!(status(ListenerKind::Api, &admin(Some("t"), false), LOCAL, &right), None);
    }

    #[test]
    fn forwarded_requests_are_not_local() {
        let admin = admin(None, false);
        for header in FORWARDING {
            assert_eq!(
                status(ListenerKind::Admin, &admin, LOCAL, &[(header, "1.2.3.4")]),
                Some(401)
            );
        }
    }

    #[test]
    fn cross_origin_requests_are_rejected() {
        let admin = admin(None, false);
        let own = ("host", "127.0.0.1:8081");
        for foreign in [
            &[own, ("origin", "https://evil.example")][..],
            &[own, ("origin", "null")],
            &[own, ("origin", "http://127.0.0.1:9999")],
            &[own, ("sec-fetch-site", "cross-site")],
            &[own, ("sec-fetch-site", "same-site")],
            &[("host", "rebound.evil.example:8081")],
        ] {
            assert_eq!(
                status(ListenerKind::Admin, &admin, LOCAL, foreign),
                Some(403),
                "{foreign:?}"
            );
        }
        for console in [
            &[own, ("origin", "http://127.0.0.1:8081"), ("sec-fetch-site", "same-origin")][..],
            &[own, ("sec-fetch-site", "none")],
        ] {
            assert_eq!(status(ListenerKind::Admin, &admin, LOCAL, console), None, "{console:?}");
        }
    }
}
