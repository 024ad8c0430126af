//! Offers and answers as WHIP (RFC 9725, 4.4) and WHEP constrain them. Pure.
//!
//! str0m parses SDP and writes the answer, but accepts a section without a common codec by disabling it. Here an offer
//! is taken whole or refused with the reason.

#[cfg(test)]
pub(crate) mod tests;

use std::fmt::Write as _;
use std::time::Instant;

use str0m::change::SdpOffer;
use str0m::format::{Codec, FormatParams};
use str0m::media::{Frequency, Mid};
use str0m::{Candidate, IceCreds, Rtc, RtcConfig};

use crate::{Error, Kind};

/// The stream of both tracks in answers. Browsers synchronize only the tracks of one stream.
const STREAM_ID: &str = "tidewater";
const TRANSPORT_EXTENSION: &str =
    "http://www.ietf.org/id/draft-holmer-rmcat-transport-wide-cc-extensions-01";

/// The way of the media.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// From the client: WHIP.
    Publish,
    /// To the client: WHEP.
    Play,
}

/// A client's offer that the server can take.
#[derive(Debug)]
pub struct Offer {
    pub(crate) direction: Direction,
    pub(crate) tracks: Vec<Track>,
    pub(crate) credentials: IceCreds,
    pub(crate) is_ffmpeg: bool,
    sdp: SdpOffer,
}

/// A media section, and the codec chosen for it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Track {
    pub(crate) kind: Kind,
    pub(crate) mid: Mid,
    pub(crate) pt: u8,
    /// The payload types of retransmissions, and of audio with redundancy.
    pub(crate) rtx: Option<u8>,
    pub(crate) red: Option<u8>,
    pub(crate) has_nack: bool,
    /// The id of the header extension with the transport-wide sequence number.
    pub(crate) transport_id: Option<u8>,
    format: FormatParams,
}

impl Offer {
    /// Reads and checks an offer.
    ///
    /// # Errors
    /// Names what is malformed, or what the client must change.
    pub fn parse(text: &str, direction: Direction) -> Result<Self, Error> {
        let (own, other) = match direction {
            Direction::Publish => ("a=sendonly", "a=recvonly"),
            Direction::Play => ("a=recvonly", "a=sendonly"),
        };
        // An ICE-lite peer learns the client's addresses from its checks.
        let lines = lines(text).filter(|line| !line.starts_with("a=candidate:"));
        let lines = Vec::from_iter(lines.map(|line| if line == "a=sendrecv" { own } else { line }));
        if lines.first() != Some(&"v=0") {
            return Err(Error::Malformed("it does not begin with v=0".to_owned()));
        }
        if let Some(line) = lines.iter().find(|line| [other, "a=inactive"].contains(line)) {
            return Err(Error::Unacceptable(format!(
                "the offer has {line}; every track must have {own}"
            )));
        }
        let (mut normal, mut tracks) = (String::new(), Vec::<Track>::new());
        for section in lines.chunk_by(|_, next| !next.starts_with("m=")) {
            section.iter().for_each(|line| normal.extend([line, "\r\n"]));
            if !section[0].starts_with("m=") {
                continue;
            }
            if !section.contains(&own) {
                normal.extend([own, "\r\n"]);
            }
            let Some(track) = Track::of(section)? else { continue };
            if tracks.iter().any(|known| known.kind == track.kind) {
                return Err(Error::Unacceptable(
                    "offer at most one video and one audio track".to_owned(),
                ));
            }
            tracks.push(track);
        }
        if tracks.is_empty() {
            return Err(Error::Unacceptable("the offer has no video or audio track".to_owned()));
        }
        let credentials = ice_credentials(text)
            .ok_or_else(|| Error::Malformed("a=ice-ufrag or a=ice-pwd is missing".to_owned()))?;
        let sdp = SdpOffer::from_sdp_string(&normal).map_err(Error::malformed)?;
        let is_ffmpeg = lines.contains(&"s=FFmpegPublishSession");
        Ok(Self { direction, tracks, credentials, is_ffmpeg, sdp })
    }

    /// Whether it has a track of this kind.
    #[must_use]
    pub fn has(&self, kind: Kind) -> bool {
        self.tracks.iter().any(|track| track.kind == kind)
    }

    /// A peer connection that has accepted it, and the answer.
    pub(crate) fn accept(
        self,
        mut config: RtcConfig,
        candidates: &[Candidate],
    ) -> Result<(Rtc, String), Error> {
        for &Track { kind, pt, rtx, format, .. } in &self.tracks {
            let (codec, rate, channels) = match kind {
                Kind::Video => (Codec::H264, Frequency::NINETY_KHZ, None),
                Kind::Audio => (Codec::Opus, Frequency::FORTY_EIGHT_KHZ, Some(2)),
            };
            config.codec_config().add_config(
                pt.into(),
                rtx.map(Into::into),
                codec,
                rate,
                channels,
                format,
            );
        }
        let mut rtc = config.set_ice_lite(true).build(Instant::now());
        for candidate in candidates {
            rtc.add_local_candidate(candidate.clone());
        }
        let answer = rtc.sdp_api().accept_offer(self.sdp).map_err(Error::malformed)?;
        let is_agreed = |track: &Track| {
            rtc.media(track.mid).is_some_and(|it| !it.disabled() && !it.remote_pts().is_empty())
        };
        if !self.tracks.iter().all(is_agreed) {
            return Err(Error::Unacceptable(
                "a track is disabled, or its payload types conflict".to_owned(),
            ));
        }
        let audio = self.tracks.iter().find(|track| track.kind == Kind::Audio);
        let red = audio.and_then(|track| Some((track.pt, track.red?)));
        let red = red.filter(|_| self.direction == Direction::Play);
        Ok((rtc, complete(&answer.to_sdp_string(), red)))
    }
}

impl Track {
    /// None for a data channel, which is accepted and not used.
    fn of(section: &[&str]) -> Result<Option<Self>, Error> {
        let mut fields = section[0].split(' ');
        let (kind, encoding, remedy) = match fields.next() {
            Some("m=video") => (Kind::Video, "H264/90000", "H.264 with packetization-mode=1"),
            Some("m=audio") => (Kind::Audio, "opus/48000/2", "Opus"),
            _ => return Ok(None),
        };
        let values = |name| section.iter().filter_map(move |line| line.strip_prefix(name));
        let of_type = |name| {
            values(name).filter_map(|value| {
                let (pt, value) = value.split_once(' ')?;
                Some((pt.parse::<u8>().ok().filter(|pt| *pt < 128)?, value))
            })
        };
        let format = |pt| {
            let line = of_type("a=fmtp:").find(|(of, _)| *of == pt);
            FormatParams::parse_line(line.map_or("", |(_, line)| line))
        };
        // At most 128 types, so that the search stays short.
        let offered = fields.skip(2).take(128).filter_map(|pt| pt.parse::<u8>().ok());
        let pt = offered
            .filter(|pt| {
                of_type("a=rtpmap:")
                    .any(|(of, name)| of == *pt && name.eq_ignore_ascii_case(encoding))
            })
            .find(|pt| kind == Kind::Audio || format(*pt).packetization_mode == Some(1))
            .ok_or_else(|| {
                Error::Unacceptable(format!("no codec in common; the offer must include {remedy}"))
            })?;
        let repairs = format!("apt={pt}");
        let rtx =
            of_type("a=fmtp:").find(|(_, line)| line.split(';').any(|it| it.trim() == repairs));
        let mid = values("a=mid:").next().filter(|mid| is_id(mid, 16));
        let mid = mid.ok_or_else(|| Error::Malformed("a=mid is missing or invalid".to_owned()))?;
        let red = of_type("a=rtpmap:").find(|(_, name)| name.eq_ignore_ascii_case("red/48000/2"));
        let has_feedback = |wanted| {
            values("a=rtcp-fb:")
                .filter_map(|line| line.split_once(' '))
                .any(|(of, name)| name == wanted && (of == "*" || of.parse() == Ok(pt)))
        };
        let transport_id = of_type("a=extmap:").find(|(_, uri)| *uri == TRANSPORT_EXTENSION);
        Ok(Some(Self {
            kind,
            mid: mid.into(),
            pt,
            rtx: rtx.map(|(pt, _)| pt),
            red: red.map(|(pt, _)| pt),
            has_nack: has_feedback("nack"),
            transport_id: transport_id.map(|(id, _)| id).filter(|id| (1..15).contains(id)),
            format: match kind {
                Kind::Video => format(pt),
                Kind::Audio => {
                    FormatParams::parse_line("minptime=10;useinbandfec=1;stereo=1;sprop-stereo=1")
                }
            },
        }))
    }
}

fn is_id(text: &str, max_bytes: usize) -> bool {
    (1..=max_bytes).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic())
}

fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.trim_start_matches('\u{feff}').lines().map(str::trim).filter(|line| !line.is_empty())
}

/// The ICE credentials in an offer or in a fragment (RFC 8840).
pub(crate) fn ice_credentials(text: &str) -> Option<IceCreds> {
    let value =
        |name| lines(text).find_map(|line| line.strip_prefix(name)).filter(|it| is_id(it, 256));
    Some(IceCreds {
        ufrag: value("a=ice-ufrag:")?.to_owned(),
        pass: value("a=ice-pwd:")?.to_owned(),
    })
}

/// Adds what the library's answers lack. `red` has the payload types of Opus and of its redundancy.
fn complete(answer: &str, red: Option<(u8, u8)>) -> String {
    let mut text = String::new();
    for line in lines(answer) {
        let _ = match line.split_once("msid:") {
            Some((start, ids)) => {
                let track = ids.split_once(' ').map_or(ids, |(_, track)| track);
                write!(text, "{start}msid:{STREAM_ID} {track}\r\n")
            }
            None if line.starts_with("m=audio")
                && let Some((_, red)) = red =>
            {
                write!(text, "{line} {red}\r\n")
            }
            None if line.contains(" opus/")
                && let Some((opus, red)) = red =>
            {
                write!(
                    text,
                    "{line}\r\na=rtpmap:{red} red/48000/2\r\na=fmtp:{red} {opus}/{opus}\r\n"
                )
            }
            None if line == "a=rtcp-mux" => write!(text, "{line}\r\na=rtcp-mux-only\r\n"),
            None if line.starts_with("a=msid-semantic:") => {
                write!(text, "a=msid-semantic: WMS {STREAM_ID}\r\n")
            }
            None => write!(text, "{line}\r\n"),
        };
    }
    text
}

/// The response to an ICE restart (RFC 9725, 4.3.3).
pub(crate) fn restart_fragment(own: &IceCreds, first: &Track, candidates: &[Candidate]) -> String {
    let (IceCreds { ufrag, pass }, Track { mid, pt, .. }) = (own, first);
    let kind = if first.kind == Kind::Video { "video" } else { "audio" };
    let mut text = format!(
        "a=ice-lite\r\nm={kind} 9 UDP/TLS/RTP/SAVPF {pt}\r\na=mid:{mid}\r\na=ice-ufrag:{ufrag}\r\na=ice-pwd:{pass}\r\n"
    );
    candidates.iter().for_each(|candidate| text.extend(["a=", &candidate.to_sdp_string(), "\r\n"]));
    text + "a=end-of-candidates\r\n"
}
