//! Where an RTMP URL from the back-end leads: to another server, or to an app of this one.

use std::net::IpAddr;

use base::ClientRequest;
use config::Config;
use rtmp::address::literal_path;
use rtmp::url::{StreamUrl, UrlError};

pub(crate) enum Destination {
    /// A restream target, with its stream name.
    Remote(String),
    /// The app and the stream name, and the request of a publisher that would use the URL.
    Local((String, String), ClientRequest),
}

impl Destination {
    /// `name` completes a URL that ends with its app.
    pub(crate) fn parse(url: &str, name: &str, config: &Config) -> Result<Self, UrlError> {
        let url = StreamUrl::parse(url, None).or_else(|_| StreamUrl::parse(url, Some(name)))?;
        if !is_loopback(&url.host) || url.port != config.rtmp.listen.port() {
            return Ok(Self::Remote(format!("{}/{}", url.tc_url(), url.name)));
        }
        let path = literal_path(&url.app, &url.name);
        let request = ClientRequest {
            path: Some(path.clone()),
            stream_query: url.name.split_once('?').map(|(_, query)| query.to_owned()),
            app_url: url.tc_url(),
            ..ClientRequest::default()
        };
        Ok(Self::Local(path, request))
    }
}

/// Whether the host of a URL is this machine.
pub(super) fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}
