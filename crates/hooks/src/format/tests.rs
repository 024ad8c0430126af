//! Requests and responses of each format.

use std::sync::Arc;

use base::ClientRequest;
use serde_json::json;

use super::*;
use crate::endpoints::Endpoints;

const NO: &str = "denied by the application";

fn publish(name: &str, query: &str) -> Event {
    let client = ClientRequest {
        path: Some(("live".to_owned(), name.to_owned())),
        app_url: "rtmp://example.org/live?a=1".to_owned(),
        agent: "FMLE/3.0 (compatible; x)".to_owned(),
        ..ClientRequest::default()
    };
    Event {
        address: Some("[::ffff:203.0.113.9]:50000".parse().unwrap()),
        user: "u7".to_owned(),
        protocol: "rtmp",
        session: "ffffffff80000005".to_owned(),
        query: query.to_owned(),
        client: Some(Arc::new(client)),
        ..Event::new(Kind::Publish, "live", "c")
    }
}

fn written(format: Format, event: Event) -> String {
    let kinds = [event.kind].into();
    let config = Config { format, kinds, ..crate::tests::hooks("http://example.org/") };
    let endpoints = Endpoints::new(&config, &[]).unwrap();
    let notification = Notification { id: "1f".to_owned(), at_s: 9, ..Notification::new(event) };
    write(&config, &Options::default(), endpoints.all().next().unwrap(), &notification).text
}

#[test]
fn native_format_omits_credentials() {
    let expected = json!({
        "event": "on_publish", "id": "1f", "time": 9, "node": "o1", "room": "live/c", "app": "live",
        "name": "c", "user": "u7", "protocol": "rtmp", "session": "ffffffff80000005", "address": "203.0.113.9",
    });
    assert_eq!(written(Format::Tidewater, publish("c", "token=secret")), expected.to_string());
}

#[test]
fn srs_format_has_the_fields_of_srs() {
    let expected = json!({
        "server_id": "o1", "service_id": "o1", "action": "on_publish", "client_id": "ffffffff80000005",
        "ip": "203.0.113.9", "vhost": "__defaultVhost__", "app": "live/site", "stream": "cam1",
        "tcUrl": "rtmp://example.org/live?a=1", "param": "?token=secret", "stream_url": "/live/site/cam1",
        "stream_id": "live/c",
    });
    assert_eq!(written(Format::Srs, publish("site/cam1", "token=secret")), expected.to_string());
}

#[test]
fn query_of_a_client_overrides_no_field_of_a_form() {
    let query = "k=a%26b&name=x&+NA%4dE[]=x&[call]=x&type=x&c=1;addr=x&flag";
    assert_eq!(
        written(Format::Nginx, publish("a&b+c=", query)),
        "app=live&flashver=FMLE/3.0%20(compatible%3B%20x)&swfurl=&tcurl=rtmp://example.org/live%3Fa=1&pageurl=\
         &addr=203.0.113.9&clientid=5&call=publish&name=a%26b%2Bc=&type=live&k=a%26b&c=1%3Baddr=x&flag"
    );
}

/// `allow`, a redirect, the targets, the reason for a denial, or `failure`. A redirect has `body` as its location.
fn meaning((format, options): &(Format, Options), kind: Kind, status: u16, body: &[u8]) -> String {
    let location = Some(String::from_utf8_lossy(body).into_owned());
    let response = Response { status, body: body.to_vec().into(), location, ..Response::default() };
    match read(*format, options, kind, &response) {
        Ok(Ok(Approval { redirect: Some(redirect), .. })) => format!("{redirect:?}"),
        Ok(Ok(Approval { targets, .. })) if targets.is_empty() => "allow".to_owned(),
        Ok(Ok(Approval { targets, .. })) => targets.join(" "),
        Ok(Err(reason)) => reason,
        Err(_) => "failure".to_owned(),
    }
}

#[test]
fn responses_are_interpreted() {
    use Format::{Nginx, Srs, Tidewater};
    for (format, status, body, expected) in [
        (Tidewater, 200, "", "allow"),
        (Tidewater, 204, "", "allow"),
        (Tidewater, 200, r#"{"allow":true,"room":"live/x","forward":1}"#, "allow"),
        (Tidewater, 200, r#"{"forward":["rtmp://a/b/c"]}"#, "rtmp://a/b/c"),
        (Tidewater, 200, r#"{"allow":false,"reason":"no\u0007 way"}"#, "no way"),
        (Tidewater, 403, "<html>", NO),
        (Tidewater, 403, r#"{"reason":"banned"}"#, "banned"),
        (Tidewater, 404, "", "failure"),
        (Tidewater, 500, "", "failure"),
        (Tidewater, 302, "x", "failure"),
        (Tidewater, 200, "ok", "failure"),
        (Tidewater, 200, r#"{"allow":"yes"}"#, "failure"),
        (Srs, 200, " 0\n", "allow"),
        (Srs, 200, r#"{"code":0,"msg":"ok","data":{"urls":["x"]}}"#, "allow"),
        (Srs, 200, r#"{"code":403,"msg":"full"}"#, "full"),
        (Srs, 200, "1", NO),
        (Srs, 401, "0", NO),
        (Srs, 404, "0", NO),
        (Srs, 200, "", "failure"),
        (Nginx, 201, "", "allow"),
        (Nginx, 200, r#"{"allow":false}"#, "allow"),
        (Nginx, 302, "", "allow"),
        (Nginx, 302, "public", r#"Name("public")"#),
        (Nginx, 301, "RTMP://a/b/c", r#"Url("RTMP://a/b/c")"#),
        (Nginx, 401, "", NO),
        (Nginx, 500, "", NO),
        (Nginx, 502, "", "failure"),
    ] {
        let config = (format, Options::default());
        let found = meaning(&config, Kind::Publish, status, body.as_bytes());
        assert_eq!(found, expected, "{format:?} {status} {body}");
    }
    let srs = (Srs, Options::default());
    assert_eq!(meaning(&srs, Kind::Forward, 200, br#"{"code":0,"data":{"urls":["x",""]}}"#), "x");
    assert_eq!(meaning(&srs, Kind::Publish, 200, &[0xff]), "failure");
    let renames = (Tidewater, Options { renames: true, ..Options::default() });
    assert_eq!(meaning(&renames, Kind::Publish, 200, br#"{"room":"a/b"}"#), r#"Room("a/b")"#);
    assert_ne!(meaning(&renames, Kind::Publish, 200, br#"{"room":7}"#), "allow");
    let long = format!(r#"{{"allow":false,"reason":"x{}"}}"#, "é".repeat(MAX_TEXT_BYTES));
    assert_eq!(meaning(&renames, Kind::Play, 200, long.as_bytes()).len(), MAX_TEXT_BYTES - 1);
}
