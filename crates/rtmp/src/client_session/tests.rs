//! The client's session against another project's server (`rml_rtmp`), and against messages written by hand.

use proptest::prelude::*;
use rml_rtmp::handshake::{Handshake, HandshakeProcessResult, PeerType};
use rml_rtmp::sessions::{
    ServerSession, ServerSessionConfig, ServerSessionEvent as Asked, ServerSessionResult,
};
use rml_rtmp::time::RtmpTimestamp;

use super::*;

fn url() -> StreamUrl {
    StreamUrl::parse("rtmp://host/live", Some("s3cret?sign=abcdef")).unwrap()
}

/// A server that accepts whatever is asked, and what it was asked.
struct Server {
    session: ServerSession,
    asked: Vec<Asked>,
    to_client: Vec<u8>,
}

impl Server {
    /// Shakes hands with `client`, which is given at most `split` bytes at a time.
    fn greet(client: &mut ClientSession, split: usize) -> Self {
        let mut handshake = Handshake::new(PeerType::Server);
        let rest = loop {
            match handshake.process_bytes(&client.take_output()).unwrap() {
                HandshakeProcessResult::InProgress { response_bytes } => {
                    for mut bytes in response_bytes.chunks(split) {
                        assert_eq!(client.receive(&mut bytes).unwrap(), None);
                    }
                }
                HandshakeProcessResult::Completed { response_bytes, remaining_bytes } => {
                    assert_eq!(client.receive(&mut &response_bytes[..]).unwrap(), None);
                    break remaining_bytes;
                }
            }
        };
        let (session, first) = ServerSession::new(ServerSessionConfig::new()).unwrap();
        let mut server = Self { session, asked: Vec::new(), to_client: Vec::new() };
        server.handle(first);
        server.take(&rest);
        server
    }

    fn take(&mut self, bytes: &[u8]) {
        let results = self.session.handle_input(bytes).unwrap();
        self.handle(results);
    }

    fn handle(&mut self, results: Vec<ServerSessionResult>) {
        for result in results {
            match result {
                ServerSessionResult::OutboundResponse(packet) => {
                    self.to_client.extend(packet.bytes);
                }
                ServerSessionResult::RaisedEvent(asked) => {
                    let request = match &asked {
                        Asked::ConnectionRequested { request_id, .. }
                        | Asked::PublishStreamRequested { request_id, .. }
                        | Asked::PlayStreamRequested { request_id, .. } => Some(*request_id),
                        _ => None,
                    };
                    self.asked.push(asked);
                    if let Some(request) = request {
                        let accepted = self.session.accept_request(request).unwrap();
                        self.handle(accepted);
                    }
                }
                ServerSessionResult::UnhandleableMessageReceived(_) => {}
            }
        }
    }

    /// Lets both sides speak until neither has anything to say.
    fn converse(&mut self, client: &mut ClientSession) -> Vec<ClientEvent> {
        let mut events = Vec::new();
        loop {
            let (to_client, to_server) =
                (std::mem::take(&mut self.to_client), client.take_output());
            if to_client.is_empty() && to_server.is_empty() {
                return events;
            }
            self.take(&to_server);
            let mut input = &to_client[..];
            while let Some(event) = client.receive(&mut input).unwrap() {
                events.push(event);
            }
        }
    }
}

#[test]
fn stream_is_published_to_another_server() {
    for split in [1, 1537, 4000] {
        let mut client = ClientSession::new(Purpose::Publish, url(), "tidewater", 7);
        let mut server = Server::greet(&mut client, split);
        assert_eq!(server.converse(&mut client), [ClientEvent::Started]);
        let metadata = {
            let mut body = Vec::new();
            amf0::write(&mut body, &Amf0::from("onMetaData"));
            let width = ("width".to_owned(), Amf0::from(640.0));
            amf0::write(&mut body, &Amf0::EcmaArray(vec![width]));
            body
        };
        client.send(TagKind::Script, 0, &metadata);
        // More than 24 bits of time, and more than a chunk.
        client.send(TagKind::Video, 0x0100_0000, &[7; 100_000]);
        client.send(TagKind::Audio, u32::MAX, &[8; 9]);
        client.finish();
        server.converse(&mut client);
        let is_asked = |wanted: &dyn Fn(&Asked) -> bool| server.asked.iter().any(wanted);
        assert!(is_asked(
            &|asked| matches!(asked, Asked::PublishStreamRequested { app_name, stream_key, .. }
            if app_name == "live" && stream_key == "s3cret?sign=abcdef")
        ));
        assert!(is_asked(&|asked| matches!(asked, Asked::StreamMetadataChanged { metadata, .. }
            if metadata.video_width == Some(640))));
        assert!(is_asked(
            &|asked| matches!(asked, Asked::VideoDataReceived { data, timestamp, .. }
            if data.len() == 100_000 && timestamp.value == 0x0100_0000)
        ));
        assert!(is_asked(&|asked| matches!(asked, Asked::AudioDataReceived { timestamp, .. }
            if timestamp.value == u32::MAX)));
        assert!(is_asked(&|asked| matches!(asked, Asked::PublishStreamFinished { .. })));
    }
}

#[test]
fn stream_is_played_from_another_server() {
    let mut client = ClientSession::new(Purpose::Play, url(), "tidewater", 7);
    let mut server = Server::greet(&mut client, 4000);
    // Data messages follow.
    assert_eq!(server.converse(&mut client)[0], ClientEvent::Started);
    let at = RtmpTimestamp::new(40);
    let mut sent = 0;
    while !server.asked.iter().any(|asked| matches!(asked, Asked::AcknowledgementReceived { .. })) {
        let body = Bytes::from(vec![9; 50_000]);
        let packet = server.session.send_video_data(1, body.clone(), at, false).unwrap();
        server.to_client = packet.bytes;
        let tag = ClientEvent::Tag { kind: TagKind::Video, timestamp_ms: 40, body };
        assert_eq!(server.converse(&mut client), [tag]);
        sent += 50_000;
        assert!(sent < 3_000_000, "received bytes are acknowledged");
    }
}

#[test]
fn aggregates_are_taken_apart() {
    let mut client = ClientSession::new(Purpose::Play, url(), "tidewater", 7);
    client.phase = Phase::Streaming;
    let tag = |ms| [kind::VIDEO, 0, 0, 1, 0, 0, ms, 0, 0, 0, 0, b'x', 0, 0, 0, 12];
    let mut bytes = Vec::new();
    Writer::default().write(&mut bytes, 6, 500, kind::AGGREGATE, 1, &[tag(0), tag(40)].concat());
    let mut input = &bytes[..];
    for timestamp_ms in [500, 540] {
        let tag = ClientEvent::Tag { kind: TagKind::Video, timestamp_ms, body: "x".into() };
        assert_eq!(client.receive(&mut input).unwrap(), Some(tag));
    }
}

/// A client whose handshake is done and whose stream is asked for.
fn starting() -> (ClientSession, Writer) {
    let mut client = ClientSession::new(Purpose::Publish, url(), "tidewater", 7);
    client.phase = Phase::Starting;
    (client, Writer::default())
}

fn command(client: &mut ClientSession, writer: &Writer, values: &[Amf0]) -> Option<ClientEvent> {
    let mut payload = Vec::new();
    values.iter().for_each(|value| amf0::write(&mut payload, value));
    let mut bytes = Vec::new();
    writer.write(&mut bytes, 3, 0, kind::COMMAND_AMF0, 1, &payload);
    client.receive(&mut &bytes[..]).unwrap()
}

#[test]
fn refusals_are_told_without_the_key() {
    let status = |level: &str, code: &str, description: &str| {
        let members = [("level", level), ("code", code), ("description", description)];
        let members = members.map(|(name, value)| (name.to_owned(), Amf0::from(value)));
        [Amf0::from("onStatus"), Amf0::from(0.0), Amf0::Null, Amf0::Object(members.into())]
    };
    for (level, code, description, expected) in [
        ("error", "NetStream.Publish.BadName", "s3cret is busy", Some("(key) is busy")),
        ("error", "NetStream.Publish.BadName", " ", Some("NetStream.Publish.BadName")),
        ("status", "NetConnection.Connect.Closed", "", Some("NetConnection.Connect.Closed")),
        ("status", "NetStream.Publish.Notify", "hello", None),
    ] {
        let (mut client, writer) = starting();
        let told = command(&mut client, &writer, &status(level, code, description));
        assert_eq!(told, expected.map(|words| ClientEvent::Ended(words.to_owned())), "{code}");
    }
}

#[test]
fn other_protocols_are_errors() {
    let mut client = ClientSession::new(Purpose::Publish, url(), "tidewater", 7);
    let refused = client.receive(&mut &b"HTTP/1.1 400 Bad Request\r\n\r\n"[..]).unwrap_err();
    assert_eq!(refused.to_string(), "handshake: the server does not speak RTMP");
}

proptest! {
    #[test]
    fn any_bytes_of_a_server_are_read_or_refused(
        bytes in proptest::collection::vec(any::<u8>(), 0..600),
        is_play in any::<bool>(),
    ) {
        let purpose = if is_play { Purpose::Play } else { Purpose::Publish };
        let mut client = ClientSession::new(purpose, url(), "tidewater", 7);
        let greeting = [&[VERSION][..], &[0; 2 * HANDSHAKE_BYTES]].concat();
        client.receive(&mut &greeting[..]).unwrap();
        let mut input = &bytes[..];
        while let Ok(Some(_)) = client.receive(&mut input) {}
    }
}
