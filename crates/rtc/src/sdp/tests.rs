//! Offers as clients make them, and damaged ones.

use proptest::prelude::*;

use super::*;
use crate::crypto;

pub(crate) const OFFER: &str = "v=0
o=- 1 2 IN IP4 127.0.0.1
s=-
t=0 0
a=group:BUNDLE 0 1
m=audio 9 UDP/TLS/RTP/SAVPF 0 111
c=IN IP4 0.0.0.0
a=candidate:1 1 udp 2113937151 5d1f-4c.local 52000 typ host
a=ice-ufrag:abcd
a=ice-pwd:abcdefghijklmnopqrstuvwx
a=fingerprint:sha-256 00:01:02:03:04:05:06:07:08:09:0A:0B:0C:0D:0E:0F:10:11:12:13:14:15:16:17:18:19:1A:1B:1C:1D:1E:1F
a=setup:actpass
a=mid:0
a=sendrecv
a=rtcp-mux
a=rtpmap:0 PCMU/8000
a=rtpmap:111 OPUS/48000/2
m=video 9 UDP/TLS/RTP/SAVPF 96 104 102 103
c=IN IP4 0.0.0.0
a=ice-ufrag:abcd
a=ice-pwd:abcdefghijklmnopqrstuvwx
a=setup:actpass
a=mid:1
a=extmap:13 urn:3gpp:video-orientation
a=rtcp-mux
a=rtpmap:96 VP8/90000
a=rtpmap:104 H264/90000
a=fmtp:104 packetization-mode=0;profile-level-id=42001f
a=rtpmap:102 H264/90000
a=rtcp-fb:102 nack
a=fmtp:102 packetization-mode=1;profile-level-id=640c34
a=rtpmap:103 rtx/90000
a=fmtp:103 apt=102
";

/// The audio and the video of [`OFFER`], with congestion feedback.
pub(crate) fn tracks() -> Vec<Track> {
    let offer = OFFER.replace("a=rtcp-mux", &format!("a=extmap:3 {TRANSPORT_EXTENSION}"));
    Offer::parse(&offer, Direction::Play).unwrap().tracks
}

fn answer(offer: &str, direction: Direction) -> Result<String, Error> {
    let candidate = Candidate::host("192.0.2.1:8189".parse().unwrap(), "udp").unwrap();
    Ok(Offer::parse(offer, direction)?.accept(crypto::config(), &[candidate])?.1)
}

#[test]
fn answer_has_h264_and_stereo_opus_in_one_stream() {
    let answer = answer(OFFER, Direction::Play).unwrap();
    for (part, count) in [
        ("a=ice-lite\r\n", 1),
        ("SAVPF 111\r\n", 1),
        ("SAVPF 102 103\r\n", 1),
        ("sprop-stereo=1", 1),
        ("a=sendonly\r\n", 2),
        ("a=rtcp-mux-only\r\n", 2),
        ("a=msid:tidewater ", 2),
        ("video-orientation", 0),
    ] {
        assert_eq!(answer.matches(part).count(), count, "{part} in {answer}");
    }
    assert!(answer.contains("192.0.2.1 8189 typ host"), "{answer}");
}

#[test]
fn redundant_audio_is_agreed_with_viewers_only() {
    let offer = OFFER.replace("0 111", "111 63").replace("0 PCMU/8000", "63 red/48000/2");
    let played = answer(&offer, Direction::Play).unwrap();
    assert!(played.contains("SAVPF 111 63\r\n") && played.contains("a=fmtp:63 111/111\r\n"));
    assert!(!answer(&offer, Direction::Publish).unwrap().contains("red/"));
}

#[test]
fn offers_are_refused_whole_with_the_reason() {
    for (from, to, status, reason) in [
        ("mode=1", "mode=0", 422, "H.264 with packetization-mode=1"),
        ("OPUS", "G722", 422, "include Opus"),
        ("a=sendrecv", "a=recvonly", 422, "must have a=sendonly"),
        ("m=", "m=x", 422, "no video or audio"),
        ("a=mid:1", "a=x", 400, "a=mid"),
        ("a=ice-pwd", "a=x", 400, "a=ice-pwd"),
        ("a=fingerprint", "a=x", 400, "fingerprint"),
        ("v=0", "{}", 400, "v=0"),
    ] {
        let error = answer(&OFFER.replace(from, to), Direction::Publish).unwrap_err();
        assert!(error.status() == status && error.to_string().contains(reason), "{to}: {error}");
    }
    let twice = format!("{OFFER}m=video{}", OFFER.split_once("m=video").unwrap().1);
    assert!(answer(&twice, Direction::Publish).unwrap_err().to_string().contains("at most one"));
}

proptest! {
    #[test]
    fn rearranged_offers_are_answered_or_refused(moves in prop::collection::vec(any::<(usize, usize, usize)>(), 1..5)) {
        let mut lines = Vec::from_iter(OFFER.lines());
        for (from, to, cut) in moves {
            let line = lines[from % lines.len()];
            let to = to % lines.len();
            lines[to] = line.get(..cut % (2 * line.len() + 1)).unwrap_or(line);
        }
        match answer(&lines.join("\n"), Direction::Publish) {
            Ok(answer) => prop_assert!(answer.contains("a=recvonly"), "{}", answer),
            Err(error) => prop_assert!(matches!(error.status(), 400 | 422)),
        }
    }
}
