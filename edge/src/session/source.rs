//! What a viewer has sent beside its credentials. It is only copied if a webhook is called.

use base::{ClientRequest, RoomId};

/// The request of a viewer.
#[derive(Clone, Copy, Default)]
pub(crate) enum Source<'a> {
    #[default]
    Unknown,
    Http(HttpSource<'a>),
    /// RTMP or SRT.
    Socket(&'a ClientRequest),
}

/// The parts of an HTTP request.
#[derive(Clone, Copy)]
pub(crate) struct HttpSource<'a> {
    pub(crate) is_tls: bool,
    pub(crate) host: &'a str,
    pub(crate) referer: &'a str,
    /// See [`ClientRequest::path`].
    pub(crate) path: Option<&'a (String, String)>,
}

impl Source<'_> {
    pub(super) fn request(self, room: &RoomId, agent: &[u8]) -> ClientRequest {
        let agent = String::from_utf8_lossy(agent).into_owned();
        let HttpSource { is_tls, host, referer, path } = match self {
            Self::Unknown => return ClientRequest { agent, ..ClientRequest::default() },
            Self::Socket(request) => return request.clone(),
            Self::Http(source) => source,
        };
        let (scheme, app) = (if is_tls { "https" } else { "http" }, room.app());
        ClientRequest {
            path: path.cloned(),
            app_url: if host.is_empty() {
                String::new()
            } else {
                format!("{scheme}://{host}/{app}")
            },
            page_url: referer.to_owned(),
            agent,
            ..ClientRequest::default()
        }
    }
}
