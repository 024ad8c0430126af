//! The HTTP request that opens a member's WebSocket.
//!
//! In: the request's headers. Out: an [`Upgrade`], with the response head that accepts it, or what is wrong with the
//! request.

use bytes::Bytes;
use http::HeaderMap;
use http::header::{AUTHORIZATION, SEC_WEBSOCKET_PROTOCOL};
use transport::websocket::{BadUpgrade, accept, deflate};
use wire::events::ClientKind;
use wire::room::model::Form;

use super::join::JoinGate;
use super::tick::Encoding;

/// An upgrade request that can be accepted.
pub struct Upgrade {
    pub(super) encoding: Encoding,
    /// The head of the response.
    pub(super) head: Bytes,
    /// The token of the request's Authorization header.
    pub(super) bearer: Option<String>,
    pub(super) client: ClientKind,
    pub(super) gate: Option<Box<dyn JoinGate>>,
}

impl Upgrade {
    /// Reads the upgrade request of a `client`.
    ///
    /// # Errors
    /// [`BadUpgrade`].
    pub fn read(headers: &HeaderMap, client: ClientKind) -> Result<Self, BadUpgrade> {
        let key = accept(headers)?;
        let offered = headers.get_all(SEC_WEBSOCKET_PROTOCOL).into_iter();
        let mut offered =
            offered.filter_map(|v| v.to_str().ok()).flat_map(|v| v.split(',').map(str::trim));
        let protocol = offered.find_map(|name| form(name).map(|form| (name, form)));
        let extension = deflate::accept(headers);
        let mut head = format!(
            "HTTP/1.1 101 Switching Protocols\r\nupgrade: websocket\r\nconnection: Upgrade\r\n\
             sec-websocket-accept: {key}\r\n"
        );
        if let Some((name, _)) = protocol {
            head.push_str(&format!("sec-websocket-protocol: {name}\r\n"));
        }
        if let Some(extension) = extension {
            head.push_str(&format!("sec-websocket-extensions: {extension}\r\n"));
        }
        head.push_str("\r\n");
        let form = protocol.map_or(Form::Json, |(_, form)| form);
        let encoding = Encoding { form, deflate: extension.is_some() };
        let bearer = bearer(headers).map(str::to_owned);
        Ok(Self { encoding, head: head.into(), bearer, client, gate: None })
    }

    /// The same request, which must also pass `gate`.
    #[must_use]
    pub fn with_gate(self, gate: Option<Box<dyn JoinGate>>) -> Self {
        Self { gate, ..self }
    }
}

/// The token of an Authorization header (RFC 6750, 2.1).
#[must_use]
pub fn bearer(headers: &HeaderMap) -> Option<&str> {
    let text = headers.get(AUTHORIZATION)?.to_str().ok()?;
    let (scheme, token) = text.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

fn form(name: &str) -> Option<Form> {
    match name {
        "tidewater.v1.json" => Some(Form::Json),
        "tidewater.v1.pb" => Some(Form::Protobuf),
        _ => None,
    }
}
