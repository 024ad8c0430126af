//! What the HTTP handlers share, and the handlers that serve no media: pages, chat, edge lookup and player reports.
//!
//! In: requests that [`crate::server`] has routed. Out: responses with CORS, errors as problem documents.

pub(crate) mod accept;
pub(crate) mod analytics;
pub(crate) mod body;
pub(crate) mod chat_events;
pub(crate) mod chat_socket;
pub(crate) mod client_info;
pub(crate) mod connection;
pub(crate) mod date;
pub(crate) mod link_preview;
pub(crate) mod pages;
pub(crate) mod progress;
pub(crate) mod range;
pub(crate) mod refusal;
pub(crate) mod reply;
pub(crate) mod request_body;
pub(crate) mod route;
pub(crate) mod stream_health;
pub(crate) mod webrtc_session;

use std::net::SocketAddr;
use std::sync::Arc;

use auth::limits::{Account, Operation};
use base::{FeedId, Protocol};
use chat::edge::{ChatRooms, JoinGate};
use http::header::{HOST, REFERER, USER_AGENT};
use http::{HeaderMap, HeaderValue, Method};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use wire::events::ClientKind;

use crate::config::Config;
use crate::metrics::{Metrics, Refusal};
use crate::room::registry::Rooms;
use crate::session::{self, Content, HttpSource, Sessions, Source, ViewError, ViewRequest, Viewer};
use connection::Conn;
use reply::Reply;

/// State shared by all request handlers.
pub(crate) struct App {
    pub(crate) config: Arc<Config>,
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) rooms: Arc<Rooms>,
    pub(crate) metrics: Arc<Metrics>,
    /// The rooms' members, where there are homes to carry them to.
    pub(crate) chat: Option<Arc<ChatRooms>>,
    /// Cancelled when the node shuts down.
    pub(crate) drain: CancellationToken,
    /// Whether viewers should go elsewhere.
    pub(crate) draining: watch::Sender<bool>,
    /// Proxies that are trusted to name the client.
    pub(crate) proxies: client_info::Proxies,
}

impl App {
    pub(crate) fn refuse(&self, reason: Refusal) {
        self.metrics.refuse(reason);
    }

    /// Counts a refusal and returns its response.
    pub(crate) fn refusal(&self, error: &ViewError) -> Reply {
        error.count(&self.metrics);
        refusal::response(error)
    }

    /// Charges an operation to `accounts`; returns the response if a limit is exceeded.
    pub(crate) fn charge(&self, operation: Operation, accounts: &[Account]) -> Option<Reply> {
        self.sessions.charge(operation, accounts).err().map(|error| self.refusal(&error))
    }
}

/// The client of a request, and how it asks.
pub(crate) struct Caller<'a> {
    pub(crate) peer: SocketAddr,
    pub(crate) method: &'a Method,
    pub(crate) headers: &'a HeaderMap,
    pub(crate) query: Option<&'a str>,
    pub(crate) conn: &'a Arc<Conn>,
    /// Whether the request has a body, which is then on its way.
    pub(crate) has_body: bool,
    pub(crate) aliased: Option<&'a Aliased>,
}

/// A request whose path was translated from that of another server.
pub(crate) struct Aliased {
    /// Our own path.
    pub(crate) path: String,
    /// The app and the stream name in the original.
    pub(crate) sent: (String, String),
    /// The folder of the stream's playlists, from that of its multivariant playlist.
    pub(crate) folder: String,
    /// Whether the player expects MPEG-TS segments.
    pub(crate) is_ts: bool,
}

impl<'a> Caller<'a> {
    pub(crate) fn agent(&self) -> &'a [u8] {
        self.headers.get(USER_AGENT).map(HeaderValue::as_bytes).unwrap_or_default()
    }

    pub(crate) fn client_kind(&self) -> ClientKind {
        session::client_kind(self.agent())
    }

    /// The gate that this client must pass to join a room's chat.
    pub(crate) fn gate(&self, app: &App) -> Option<Box<dyn JoinGate>> {
        app.sessions.gate(self.peer, self.query.unwrap_or_default(), self.agent(), self.source(app))
    }

    /// Checks the credentials of this client's `request`.
    pub(crate) async fn authorize<'b>(
        &'b self,
        app: &'b App,
        request: ViewRequest<'b>,
        content: Content,
    ) -> Result<Viewer<'b>, ViewError> {
        let mut viewer = app.sessions.authorize(request, content).await?;
        viewer.source = Source::Http(self.source(app));
        Ok(viewer)
    }

    fn source(&self, app: &App) -> HttpSource<'a> {
        let text =
            |name| self.headers.get(name).and_then(|it| it.to_str().ok()).unwrap_or_default();
        HttpSource {
            is_tls: app.config.tls.is_some(),
            host: text(HOST),
            referer: text(REFERER),
            path: self.aliased.map(|aliased| &aliased.sent),
        }
    }

    /// This client's request to watch `feed`.
    pub(crate) fn view(&self, protocol: Protocol, feed: FeedId) -> ViewRequest<'a> {
        let credentials = client_info::credentials(self.query, self.headers);
        ViewRequest { protocol, feed, credentials, peer: self.peer, agent: self.agent() }
    }
}
