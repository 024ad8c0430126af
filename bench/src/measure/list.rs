//! All measurements, with their scenarios and targets.

use super::cases::Promise::{AtLeast, AtMost};
use super::cases::viewers::{
    carry, cold_edge, fanout, hinted, ingest, latency, low_latency, memory, reload, terminated,
};
use super::cases::{Case, Document, Load, Output, Peer, Scheme, Setting, per_cpu, room};
use super::{documents, outputs};
use crate::requests::Pattern;

/// As many runs as the command line says.
const ALL: u32 = u32::MAX;

const PLAIN: Case = Case {
    name: "",
    about: "",
    preset: "",
    settings: &[],
    scheme: Scheme::Http,
    counts_upstreams: false,
    setting: Setting::Cluster,
    max_runs: ALL,
    figures: |_| None,
};

const fn requests(scheme: Scheme, document: Document, pattern: Pattern) -> Case {
    Case {
        preset: include_str!("../../presets/requests.toml"),
        scheme,
        setting: Setting::Requests(document, pattern),
        figures: |o| documents::requests(o, None),
        ..PLAIN
    }
}

/// All measurements, in the order of `RESULTS-all.md`.
pub(crate) const CASES: &[Case] = &[
    Case {
        name: "production",
        about: "the most viewers on one core, by LL-HLS and pushed: TLS, a token each, chat, player reports, 50 rooms, churn",
        preset: include_str!("../../presets/production.toml"),
        scheme: Scheme::Http2,
        setting: Setting::Production,
        ..PLAIN
    },
    Case {
        name: "llhls-h2",
        about: "CPU of a viewer with a token, pushed and by LL-HLS on HTTP/2, against HTTP/1.1 for guests and MediaMTX",
        preset: include_str!("../../presets/llhls-h2.toml"),
        scheme: Scheme::Http2,
        setting: Setting::Browsers,
        ..PLAIN
    },
    Case {
        name: "rooms",
        about: "CPU and memory of a room of 2 Mbit/s, publishers out of phase; CPU against a release (--released)",
        preset: include_str!("../../presets/rooms.toml"),
        setting: Setting::Density,
        ..PLAIN
    },
    Case {
        name: "whep",
        about: "CPU and memory for 150 WHEP viewers of 2 Mbit/s with audio, against MediaMTX",
        preset: include_str!("../../presets/whep.toml"),
        settings: &["webrtc.listen=127.0.0.1:0", "webrtc.convert_audio=true"],
        setting: Setting::Realtime(Load::Whep),
        ..PLAIN
    },
    Case {
        name: "srt",
        about: "CPU and memory for 20 SRT streams of 2 Mbit/s, against MediaMTX, which neither segments nor keeps them",
        preset: include_str!("../../presets/srt.toml"),
        setting: Setting::Realtime(Load::Srt),
        ..PLAIN
    },
    Case {
        name: "srt-play",
        about: "CPU and memory for 20 SRT players of 2 Mbit/s, against MediaMTX",
        preset: include_str!("../../presets/srt.toml"),
        settings: &["srt.play=true"],
        setting: Setting::Realtime(Load::SrtPlayers),
        ..PLAIN
    },
    Case {
        name: "pull-rtsp",
        about: "CPU and memory for 20 RTSP sources of 2 Mbit/s, against MediaMTX, which neither segments nor keeps them",
        preset: include_str!("../../presets/srt.toml"),
        settings: &["forward.allow_private=true"],
        setting: Setting::Realtime(Load::Pull("rtsp://HOST:8554/live/s0")),
        ..PLAIN
    },
    Case {
        name: "pull-srt",
        about: "CPU and memory for 20 SRT sources of 2 Mbit/s, against MediaMTX, which neither segments nor keeps them",
        preset: include_str!("../../presets/srt.toml"),
        settings: &["forward.allow_private=true"],
        setting: Setting::Realtime(Load::Pull("srt://HOST:8890?streamid=read:live/s0")),
        ..PLAIN
    },
    Case {
        name: "pull-hls",
        about: "CPU and memory for 20 HLS sources of 2 Mbit/s, against MediaMTX, which neither segments nor keeps them",
        preset: include_str!("../../presets/srt.toml"),
        settings: &["forward.allow_private=true"],
        setting: Setting::Realtime(Load::Pull("http://HOST:8888/live/s0/index.m3u8")),
        ..PLAIN
    },
    Case {
        name: "fanout-33",
        about: "HTTP-FLV to 1,000 viewers of 2 Mbit/s, chunks of 33 ms, against a bare send loop",
        preset: include_str!("../../presets/flv-1000.toml"),
        settings: &["http.flv_max_flush=33ms"],
        setting: Setting::Beside(&[Peer::SendLoop { interval_ms: 33 }]),
        figures: |o| fanout(o, &[AtLeast(0.95)]),
        ..PLAIN
    },
    Case {
        name: "fanout-350",
        about: "the same with chunks of up to 350 ms, as an edge makes them for that many; against a send loop and others",
        preset: include_str!("../../presets/flv-1000.toml"),
        setting: Setting::Beside(&[
            Peer::SendLoop { interval_ms: 350 },
            Peer::NginxRtmp { hls: false },
            Peer::NodeMediaServer,
        ]),
        figures: |o| fanout(o, &[AtLeast(0.85), AtLeast(3.0), AtLeast(3.0)]),
        ..PLAIN
    },
    Case {
        name: "carry-3000",
        about: "HTTP-FLV to 3,000 viewers of 2 Mbit/s, and how many one core would carry by that",
        preset: include_str!("../../presets/flv-3000.toml"),
        figures: carry,
        ..PLAIN
    },
    Case {
        name: "rtmp-1000",
        about: "CPU of the edge for each of 1,000 RTMP players of 2 Mbit/s, beside as many HTTP-FLV viewers",
        preset: include_str!("../../presets/flv-1000.toml"),
        settings: &["rtmp.play=true"],
        setting: Setting::Output(Output::Players),
        figures: outputs::players,
        ..PLAIN
    },
    Case {
        name: "restream-16",
        about: "CPU of the home for each of 16 restream targets of a room of 2 Mbit/s",
        preset: include_str!("../../presets/restream.toml"),
        settings: &["forward.allow_private=true"],
        setting: Setting::Output(Output::Restream),
        figures: outputs::restream,
        ..PLAIN
    },
    Case {
        name: "request-playlist",
        about: "requests for the media playlist, kept connections, against nginx with the same bytes in a file",
        figures: |o| documents::requests(o, Some(AtLeast(1.5))),
        ..requests(Scheme::Http, Document::Playlist, Pattern::Kept)
    },
    Case {
        name: "request-part",
        about: "the same for a part of 50 KB",
        figures: |o| documents::requests(o, Some(AtLeast(1.2))),
        ..requests(Scheme::Http, Document::Part, Pattern::Kept)
    },
    Case {
        name: "request-segment",
        about: "the same for a segment of 500 KB",
        ..requests(Scheme::Http, Document::Segment, Pattern::Kept)
    },
    Case {
        name: "tls-playlist",
        about: "requests for the media playlist over TLS, against nginx with the same certificate and cipher",
        figures: |o| documents::requests(o, Some(AtLeast(1.5))),
        ..requests(Scheme::Https, Document::Playlist, Pattern::Kept)
    },
    Case {
        name: "tls-part",
        about: "the same for a part of 50 KB",
        figures: |o| documents::requests(o, Some(AtLeast(2.0))),
        ..requests(Scheme::Https, Document::Part, Pattern::Kept)
    },
    Case {
        name: "tls-segment",
        about: "the same for a segment of 500 KB",
        figures: |o| documents::requests(o, Some(AtLeast(2.0))),
        ..requests(Scheme::Https, Document::Segment, Pattern::Kept)
    },
    Case {
        name: "h2-playlist",
        about: "requests for the media playlist over TLS and HTTP/2, against nginx",
        figures: |o| documents::requests(o, Some(AtLeast(1.0))),
        ..requests(Scheme::Http2, Document::Playlist, Pattern::Kept)
    },
    Case {
        name: "h2-part",
        about: "the same for a part of 50 KB",
        ..requests(Scheme::Http2, Document::Part, Pattern::Kept)
    },
    Case {
        name: "h2-segment",
        about: "the same for a segment of 500 KB",
        ..requests(Scheme::Http2, Document::Segment, Pattern::Kept)
    },
    Case {
        name: "tls-handshake",
        about: "full TLS handshakes, each with one request, against nginx",
        figures: documents::handshakes,
        ..requests(Scheme::Https, Document::ShortPlaylist, Pattern::Handshakes { resumed: false })
    },
    Case {
        name: "tls-resumption",
        about: "the same with resumed sessions",
        figures: documents::handshakes,
        ..requests(Scheme::Https, Document::ShortPlaylist, Pattern::Handshakes { resumed: true })
    },
    Case {
        name: "tls-memory",
        about: "memory of each of 3,000 idle TLS connections beyond the first 1,000, against nginx",
        max_runs: 1,
        figures: |o| documents::memory(o, None),
        ..requests(Scheme::Https, Document::ShortPlaylist, Pattern::Once)
    },
    Case {
        name: "h2-memory",
        about: "the same with HTTP/2",
        figures: |o| documents::memory(o, Some(AtMost(2.5))),
        ..requests(Scheme::Http2, Document::ShortPlaylist, Pattern::Once)
    },
    Case {
        name: "tls-flv",
        about: "HTTP-FLV over TLS to 1,000 viewers of 2 Mbit/s, against nginx terminating TLS for the edge",
        preset: include_str!("../../presets/flv-1000.toml"),
        scheme: Scheme::Https,
        setting: Setting::Beside(&[Peer::NginxTls]),
        figures: |o| terminated(o, "MB per CPU-s", per_cpu, Some(AtLeast(1.5))),
        ..PLAIN
    },
    Case {
        name: "h2-flv",
        about: "the same over HTTP/2",
        preset: include_str!("../../presets/flv-1000.toml"),
        scheme: Scheme::Http2,
        setting: Setting::Beside(&[Peer::NginxTls]),
        figures: |o| terminated(o, "MB per CPU-s", per_cpu, None),
        ..PLAIN
    },
    Case {
        name: "tls-room",
        about: "deliveries to 1,000 members over wss, one message in a write, against nginx terminating TLS",
        preset: include_str!("../../presets/room-1000.toml"),
        settings: AT_ONCE,
        scheme: Scheme::Https,
        setting: Setting::Beside(&[Peer::NginxTls]),
        figures: |o| terminated(o, room::UNIT, room::per_cpu, Some(AtLeast(1.5))),
        ..PLAIN
    },
    Case {
        name: "ingest",
        about: "CPU of the home for each of 20 publishers of 2 Mbit/s, replicating all to one edge, against nginx-rtmp with HLS",
        preset: include_str!("../../presets/ingest.toml"),
        setting: Setting::Beside(&[Peer::NginxRtmp { hls: true }]),
        figures: |o| ingest(o, Some(AtMost(0.6))),
        ..PLAIN
    },
    Case {
        name: "ingest-unwatched",
        about: "the same without viewers, so that neither server sends the streams on",
        preset: include_str!("../../presets/ingest-unwatched.toml"),
        setting: Setting::Beside(&[Peer::NginxRtmp { hls: true }]),
        figures: |o| ingest(o, None),
        ..PLAIN
    },
    Case {
        name: "flv-idle",
        about: "age of a frame at an HTTP-FLV viewer, pushed to the home and carried to the edge; 10 viewers",
        preset: include_str!("../../presets/flv-idle.toml"),
        figures: |o| latency(o, Some(AtMost(20.0)), Some(AtMost(60.0))),
        ..PLAIN
    },
    Case {
        name: "playlist-100",
        about: "part complete at the home to the last byte of the held playlist; 100 LL-HLS viewers waiting",
        preset: include_str!("../../presets/playlist-100.toml"),
        figures: |o| reload(o, AtMost(4.0)),
        ..PLAIN
    },
    Case {
        name: "playlist-1000",
        about: "the same with 1,000 waiting",
        preset: include_str!("../../presets/playlist-1000.toml"),
        figures: |o| reload(o, AtMost(15.0)),
        ..PLAIN
    },
    Case {
        name: "playlist-5000",
        about: "the same with 5,000 waiting, for parts of a second so that the load generator keeps up",
        preset: include_str!("../../presets/playlist-5000.toml"),
        settings: LONG_PARTS,
        figures: |o| reload(o, AtMost(60.0)),
        ..PLAIN
    },
    Case {
        name: "part-5000",
        about: "part complete at the home to its last byte; 5,000 LL-HLS viewers waiting for it, 50 KB",
        preset: include_str!("../../presets/part-5000.toml"),
        settings: LONG_PARTS,
        figures: hinted,
        ..PLAIN
    },
    Case {
        name: "llhls-1000",
        about: "1,000 LL-HLS viewers of 2 Mbit/s with blocking reload and the hinted part asked ahead",
        preset: include_str!("../../presets/llhls-1000.toml"),
        figures: low_latency,
        ..PLAIN
    },
    Case {
        name: "cold-edge",
        about: "2,000 HTTP-FLV viewers within one second at an edge that has nothing",
        preset: include_str!("../../presets/cold-edge.toml"),
        counts_upstreams: true,
        figures: cold_edge,
        ..PLAIN
    },
    Case {
        name: "memory-1000",
        about: "growth of the edge's resident memory for each of 1,000 HTTP-FLV viewers",
        preset: include_str!("../../presets/memory-1000.toml"),
        max_runs: 1,
        figures: memory,
        ..PLAIN
    },
    Case {
        name: "memory-10000",
        about: "the same with 10,000",
        preset: include_str!("../../presets/memory-10000.toml"),
        max_runs: 1,
        figures: memory,
        ..PLAIN
    },
    Case {
        name: "room-1000",
        about: "deliveries to 1,000 members of a room, 200 bytes, one message in a write, against others",
        preset: include_str!("../../presets/room-1000.toml"),
        settings: AT_ONCE,
        setting: Setting::Beside(ROOM_PEERS),
        figures: |o| room::fanout(o, None, None),
        ..PLAIN
    },
    Case {
        name: "room-1000-8",
        about: "the same with eight messages on their way, which may share a write; an edge collects them for 20 ms",
        preset: include_str!("../../presets/room-1000-8.toml"),
        settings: &["room.max_tick=20ms", "room.chat_per_second=1000"],
        setting: Setting::Beside(ROOM_PEERS),
        figures: |o| room::fanout(o, Some(0.9), Some(1.2)),
        ..PLAIN
    },
    Case {
        name: "room-5000",
        about: "deliveries to 5,000 members of a room, 200 bytes, one message in a write, against a send loop",
        preset: include_str!("../../presets/room-5000.toml"),
        settings: AT_ONCE,
        setting: Setting::Beside(&[Peer::Repeater { by: "loop" }]),
        figures: |o| room::fanout(o, None, None),
        ..PLAIN
    },
    Case {
        name: "room-20",
        about: "20 messages a second to 1,000 members of a room, from an edge through the home and back",
        preset: include_str!("../../presets/room-20-per-second.toml"),
        figures: room::talk,
        ..PLAIN
    },
    Case {
        name: "room-mix",
        about: "talk, likes, gifts and returns in a room of 1,000",
        preset: include_str!("../../presets/room-mix.toml"),
        settings: &["room.open_gifts=true"],
        figures: room::talk,
        ..PLAIN
    },
    Case {
        name: "members-10000",
        about: "growth of the edge's resident memory for each of 10,000 members who say nothing",
        preset: include_str!("../../presets/members-idle-10000.toml"),
        max_runs: 1,
        figures: room::memory,
        ..PLAIN
    },
    Case {
        name: "reconnect-storm",
        about: "5,000 members lose their connection at once and resume within half a second",
        preset: include_str!("../../presets/reconnect-storm.toml"),
        figures: room::storm,
        ..PLAIN
    },
];

/// Few parts, and as large as those of 200 ms at 2 Mbit/s where the stream has 400 kbit/s.
const LONG_PARTS: &[&str] = &["hls.part=1s", "hls.segment=2s"];
/// Ticks as short as they go and chat unsampled, as at the servers beside it.
const AT_ONCE: &[&str] = &["room.max_tick=5ms", "room.chat_per_second=1000"];
const ROOM_PEERS: &[Peer] = &[
    Peer::Repeater { by: "loop" },
    Peer::Repeater { by: "tokio" },
    Peer::Ws,
    Peer::Picows,
    Peer::Nchan,
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::{Options, Scenario};

    #[test]
    fn every_preset_is_a_scenario() {
        for case in CASES {
            let mut options: Options = toml::from_str(case.preset).unwrap();
            options.target = vec!["http://edge".into()];
            options.rtmp = Some("rtmp://home".into());
            let scenario = Scenario::new(options).unwrap();
            assert!(scenario.publishers > 0 || !scenario.viewers.is_empty(), "{}", case.name);
        }
        let mut names: Vec<_> = CASES.iter().map(|c| c.name).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), CASES.len());
    }
}
