//! Sends events to a URL of the back-end. Time limits are the caller's.
//!
//! Requests over TLS share connections, because a handshake costs more than an event. Without TLS each has its own: a
//! connection is cheap there, and simple servers accept one at a time.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::{Request, Uri, header};
use transport::http_client::{HttpClient, MAX_RESPONSE_BYTES, USER_AGENT};
use transport::http_url::HttpUrl;
use transport::outbound::{Error, Outbound};

/// Longest idle time of a connection that is reused: shorter than that of load balancers.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Client {
    http: Arc<HttpClient>,
    uri: Uri,
    is_tls: bool,
    is_get: bool,
}

/// The content of a request.
pub(crate) struct Body {
    pub(crate) text: String,
    /// Whether it is a URL-encoded form, and not JSON.
    pub(crate) is_form: bool,
}

#[derive(Default)]
pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) body: Bytes,
    /// The server's clock.
    pub(crate) date: Option<SystemTime>,
    pub(crate) retry_after: Option<Duration>,
    pub(crate) location: Option<String>,
}

impl Client {
    pub(crate) fn new(url: &HttpUrl, outbound: Outbound) -> Result<Self, Error> {
        let (uri, is_tls) = (url.uri()?, url.is_tls());
        if is_tls {
            outbound.check_certificates()?;
        }
        let http = Arc::new(HttpClient::new(outbound, is_tls.then_some(IDLE_TIMEOUT)));
        Ok(Self { http, uri, is_tls, is_get: false })
    }

    /// A client for another URL of the same server, with the same connections.
    pub(crate) fn at(&self, url: &HttpUrl, is_get: bool) -> Result<Self, Error> {
        Ok(Self { http: Arc::clone(&self.http), uri: url.uri()?, is_tls: self.is_tls, is_get })
    }

    pub(crate) async fn send(
        &self,
        headers: &[(&str, &str)],
        Body { mut text, is_form }: Body,
    ) -> Result<Response, Error> {
        let request = if is_form && self.is_get {
            let separator = if self.uri.query().is_some() { '&' } else { '?' };
            Request::get(format!("{}{separator}{}", self.uri, std::mem::take(&mut text)))
        } else {
            let media_type = if is_form { "x-www-form-urlencoded" } else { "json" };
            Request::post(&self.uri)
                .header(header::CONTENT_TYPE, format!("application/{media_type}"))
        };
        let mut request = request.header(header::USER_AGENT, USER_AGENT);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        if !self.is_tls {
            request = request.header(header::CONNECTION, "close");
        }
        let response =
            self.http.fetch(request.body(text.into_bytes().into())?, MAX_RESPONSE_BYTES).await?;
        let (head, body) = response.into_parts();
        let text = |name| head.headers.get(name).and_then(|value| value.to_str().ok());
        let date = text(header::DATE).and_then(|date| httpdate::parse_http_date(date).ok());
        let retry_after = text(header::RETRY_AFTER).and_then(|text| pause(text, date));
        let location = head.headers.get(header::LOCATION);
        let location = location.map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
        Ok(Response { status: head.status.as_u16(), body, date, retry_after, location })
    }
}

/// A `Retry-After`: seconds, or a time by the server's clock.
fn pause(text: &str, date: Option<SystemTime>) -> Option<Duration> {
    if let Ok(seconds) = text.trim().parse() {
        return Some(Duration::from_secs(seconds));
    }
    let until = httpdate::parse_http_date(text).ok()?;
    until.duration_since(date.unwrap_or_else(SystemTime::now)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let date = httpdate::parse_http_date("Sun, 06 Nov 1994 08:49:37 GMT").ok();
        assert_eq!(pause("120", date), Some(Duration::from_secs(120)));
        assert_eq!(pause("Sun, 06 Nov 1994 08:50:37 GMT", date), Some(Duration::from_secs(60)));
        assert_eq!(pause("soon", date), None);
    }
}
