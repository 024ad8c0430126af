//! Plays a camera over RTSP, with RTP on the same TCP connection.

mod decode_times;
mod lip_sync;
mod reactor;

use std::net::SocketAddr;

use bytes::Bytes;
use futures_util::{FutureExt as _, StreamExt as _};
use http::StatusCode;
use media::codec::Codec;
use media::packet::{Packet, Timing, Unusable};
use media::track::TrackId;
use percent_encoding::percent_decode_str;
use retina::client::{
    Credentials, Demuxed, InitialTimestampPolicy, PlayOptions, Session, SessionOptions,
    SetupOptions, Stream, TeardownPolicy,
};
use retina::codec::{CodecItem, ParametersRef};
use tokio::time::Instant;
use transport::outbound::Outbound;
use url::Url;

use self::decode_times::DecodeTimes;
use self::lip_sync::LipSync;
use super::failure::Failure;

const DEFAULT_PORT: u16 = 554;
/// Frames that one read returns.
const MAX_BATCH: usize = 64;

pub(super) struct Player {
    session: Demuxed,
    /// Configurations that precede the first frame.
    first: Vec<Packet>,
    /// The latest video configuration.
    video_config: Bytes,
    /// Repeated with each frame, so that the room keeps its warning.
    unsupported_audio: Option<Packet>,
    began: Instant,
    lip_sync: LipSync,
    decode_times: DecodeTimes,
}

impl Player {
    pub(super) async fn open(
        outbound: &Outbound,
        url: Url,
        agent: &str,
    ) -> Result<(SocketAddr, Self), Failure> {
        let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let [username, password] =
            [url.username(), url.password().unwrap_or_default()].map(decoded);
        let credentials = (!username.is_empty()).then_some(Credentials { username, password });
        let describe = |server: SocketAddr| {
            // To tear a session down, the library would connect to an address that the server names.
            let options = SessionOptions::default().teardown(TeardownPolicy::Never);
            let options = options.creds(credentials.clone()).user_agent(agent.to_owned());
            let checked =
                Url::parse(&format!("rtsp://{server}{}", &url[url::Position::BeforePath..]));
            async move {
                let checked = checked.map_err(|error| Failure::Url(error.to_string()))?;
                Ok::<_, Failure>((
                    server,
                    reactor::register(Session::describe(checked, options)).await?,
                ))
            }
        };
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let (server, mut session) =
            outbound.connect_with(host, url.port().unwrap_or(DEFAULT_PORT), describe).await?;
        let (mut first, mut unsupported_audio) = (Vec::new(), None);
        for (kind, media) in [(TrackId::Video, "video"), (TrackId::Audio, "audio")] {
            let streams =
                session.streams().iter().enumerate().filter(|(_, it)| it.media() == media);
            let rank = |it: &Stream| (codec_of(it).is_none(), codec_of(it) != Some(Codec::Aac));
            let Some((index, stream)) = streams.min_by_key(|(_, it)| rank(it)) else { continue };
            let name = printable(stream.encoding_name());
            match (codec_of(stream), stream.parameters()) {
                (None, _) if kind == TrackId::Video => {
                    let why =
                        format!("the video codec {name} is not supported; choose H.264 or H.265");
                    return Err(Failure::Unusable(why));
                }
                (None, _) => {
                    let reason = Unusable::Unsupported(name.into());
                    unsupported_audio = Some(Packet::Unusable { kind, track: 0, reason });
                    continue;
                }
                (Some(codec @ Codec::Aac), Some(ParametersRef::Audio(audio))) => {
                    first.push(Packet::Config {
                        track: 0,
                        codec,
                        data: audio.extra_data().to_vec().into(),
                    });
                }
                // A sequence will follow, so the room does not start without video.
                _ => first.extend(
                    (kind == TrackId::Video).then_some(Packet::EndOfSequence { kind, track: 0 }),
                ),
            }
            session.setup(index, SetupOptions::default()).await?;
        }
        let options = PlayOptions::default().initial_timestamp(InitialTimestampPolicy::Permissive);
        let session = session.play(options).await?.demuxed()?;
        let (video_config, lip_sync, decode_times) = Default::default();
        Ok((
            server,
            Self {
                session,
                first,
                video_config,
                unsupported_audio,
                began: Instant::now(),
                lip_sync,
                decode_times,
            },
        ))
    }

    fn note_report(&mut self, packet: &retina::rtcp::ReceivedCompoundPacket) {
        let report = packet.pkts().next().and_then(|first| first.as_sender_report().ok()?);
        if let Some((report, time)) = report.zip(packet.rtp_timestamp()) {
            let is_video = self.session.streams()[packet.stream_id()].media() == "video";
            self.lip_sync.report(
                is_video,
                (time.elapsed_secs() * 1e6) as i64,
                report.ntp_timestamp().0,
            );
        }
    }

    pub(super) async fn read(&mut self, out: &mut Vec<Packet>) -> Result<(), Failure> {
        self.read_item(out).await?;
        for _ in 1..MAX_BATCH {
            let Some(read) = self.read_item(out).now_or_never() else {
                break;
            };
            read?;
        }
        Ok(())
    }

    /// Cancel-safe.
    async fn read_item(&mut self, out: &mut Vec<Packet>) -> Result<(), Failure> {
        let (stream, timestamp, key, data) =
            match self.session.next().await.ok_or(Failure::Closed)?? {
                CodecItem::VideoFrame(it) => (
                    it.stream_id(),
                    it.timestamp(),
                    it.is_random_access_point(),
                    it.into_data().into(),
                ),
                CodecItem::AudioFrame(it) => {
                    (it.stream_id(), it.timestamp(), true, Bytes::copy_from_slice(it.data()))
                }
                CodecItem::Rtcp(it) => {
                    self.note_report(&it);
                    return Ok(());
                }
                _ => return Ok(()),
            };
        let Some(codec) = codec_of(&self.session.streams()[stream]) else { return Ok(()) };
        let (ticks, timescale) = (timestamp.elapsed(), timestamp.clock_rate());
        let mut frame = Packet::Frame {
            track: 0,
            codec,
            timing: Timing { dts: ticks, pts: ticks, timescale },
            key,
            data,
        };
        let time_us = frame.time_us().unwrap_or_default();
        let now_us = self.began.elapsed().as_micros() as i64;
        let Some(shift_us) = self.lip_sync.shift_us(codec.is_video(), time_us, now_us) else {
            return Ok(());
        };
        frame.shift(shift_us);
        out.append(&mut self.first);
        // The library leaves parameter sets only in IDR pictures, which a stream with open GOPs lacks.
        if let Some(ParametersRef::Video(video)) = self.session.streams()[stream].parameters()
            && video.extra_data() != self.video_config
        {
            self.video_config = Bytes::copy_from_slice(video.extra_data());
            out.push(Packet::Config { track: 0, codec, data: self.video_config.clone() });
        }
        out.extend(self.unsupported_audio.clone());
        self.decode_times.push(frame, out);
        Ok(())
    }
}

fn codec_of(stream: &Stream) -> Option<Codec> {
    let is_g711 =
        stream.clock_rate_hz() == 8_000 && stream.channels().is_none_or(|it| it.get() == 1);
    match stream.encoding_name() {
        "h264" => Some(Codec::Avc),
        "h265" => Some(Codec::Hevc),
        "mpeg4-generic" if stream.parameters().is_some() => Some(Codec::Aac),
        "pcma" if is_g711 => Some(Codec::Alaw),
        "pcmu" if is_g711 => Some(Codec::Mulaw),
        _ => None,
    }
}

impl From<retina::Error> for Failure {
    fn from(error: retina::Error) -> Self {
        let status = error.status_code().and_then(|code| StatusCode::from_u16(code).ok());
        match (status, printable(&error.to_string())) {
            (Some(status), _) if status.is_redirection() => {
                Self::Url("RTSP redirects are not followed; use the final URL".to_owned())
            }
            (Some(status), _) if !status.is_success() => Self::Status(status),
            (_, text) => Self::Io(std::io::Error::other(text)),
        }
    }
}

/// The first line of a text that may quote the server, up to any URL or path: some cameras have credentials there.
fn printable(text: &str) -> String {
    let words = text.split(char::is_control).next().unwrap_or_default().split(' ');
    base::text::clip(
        &Vec::from_iter(words.take_while(|word| !word.contains(['/', '?', '&', '{']))).join(" "),
    )
}
