//! The clients to which a rule or a webhook URL applies. Pure.

use std::str::FromStr;

use crate::stream_name;

/// An app or all apps, optionally only over RTMP or over all other protocols: `live`, `*`, `live:rtmp`, `*:other`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Scope {
    /// As written, and as in its rooms.
    app: Option<(String, String)>,
    is_rtmp: Option<bool>,
}

impl Scope {
    /// The app that it names.
    #[must_use]
    pub fn app(&self) -> Option<&str> {
        self.app.as_ref().map(|(written, _)| &**written)
    }

    /// Whether it covers a client of `app` with this protocol.
    #[must_use]
    pub fn covers(&self, app: &str, protocol: &str) -> bool {
        self.app.as_ref().is_none_or(|(_, own)| own == app) && self.covers_protocol(protocol)
    }

    /// Whether it covers this protocol in any app.
    #[must_use]
    pub fn covers_protocol(&self, protocol: &str) -> bool {
        self.is_rtmp.is_none_or(|is_rtmp| is_rtmp == (protocol == "rtmp"))
    }
}

impl FromStr for Scope {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("the scope {text:?}; expected APP, APP:rtmp or APP:other");
        let (app, is_rtmp) = match text.split_once(':') {
            None => (text, None),
            Some((app, "rtmp")) => (app, Some(true)),
            Some((app, "other")) => (app, Some(false)),
            Some(_) => return Err(wrong()),
        };
        let app = match app {
            "*" => None,
            _ if app.is_empty() || app.contains(['/', '*']) => return Err(wrong()),
            _ => {
                let room = stream_name::viewer_room(app, "a").map_err(|_| wrong())?;
                Some((app.to_owned(), room.app().to_owned()))
            }
        };
        Ok(Self { app, is_rtmp })
    }
}
