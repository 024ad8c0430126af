//! POSTs events to the back-end's URL. Time limits are the caller's.
//!
//! Requests over TLS share connections, because a handshake costs more than an event. Without TLS each has its own: a
//! connection is cheap there, and simple servers accept one at a time.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::{Request, Uri, header};
use transport::http_client::{HttpClient, MAX_RESPONSE_BYTES, USER_AGENT};
use transport::http_url::HttpUrl;
use transport::outbound::{Error, Outbound};

/// Longest idle time of a connection that is reused: shorter than that of load balancers.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Client {
    http: HttpClient,
    uri: Uri,
    is_tls: bool,
}

#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) body: Bytes,
    /// The server's clock.
    pub(crate) date: Option<SystemTime>,
    pub(crate) retry_after: Option<Duration>,
}

impl Client {
    pub(crate) fn new(url: &HttpUrl, outbound: Outbound) -> Result<Self, Error> {
        let (uri, is_tls) = (url.uri()?, url.is_tls());
        if is_tls {
            outbound.check_certificates()?;
        }
        Ok(Self { http: HttpClient::new(outbound, is_tls.then_some(IDLE_TIMEOUT)), uri, is_tls })
    }

    pub(crate) async fn post(
        &self,
        headers: &[(&str, &str)],
        json: Vec<u8>,
    ) -> Result<Response, Error> {
        let mut request = Request::post(&self.uri)
            .header(header::USER_AGENT, USER_AGENT)
            .header(header::CONTENT_TYPE, "application/json");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        if !self.is_tls {
            request = request.header(header::CONNECTION, "close");
        }
        let response = self.http.fetch(request.body(json.into())?, MAX_RESPONSE_BYTES).await?;
        let (head, body) = response.into_parts();
        let text = |name| head.headers.get(name).and_then(|value| value.to_str().ok());
        let date = text(header::DATE).and_then(|date| httpdate::parse_http_date(date).ok());
        let retry_after = text(header::RETRY_AFTER).and_then(|text| pause(text, date));
        Ok(Response { status: head.status.as_u16(), body, date, retry_after })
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
