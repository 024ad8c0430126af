//! Warnings about a running push that its streamer can act on.
//!
//! In: nothing; ingest and the segmenter name what they find. Out: a code for programs and one line
//! for people that says what to change.

use crate::codec::Codec;
use crate::codec::nal::RareFormat;

/// Something wrong with a push that is served all the same.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Warning {
    /// Key frames are too far apart.
    KeyFrameInterval,
    /// Media arrives more slowly than it plays.
    SlowerThanRealTime {
        /// Arrival in percent of real time.
        percent: u64,
    },
    /// Media arrives much faster than it plays.
    FasterThanRealTime,
    /// Fewer frames arrive than the metadata announces.
    FrameRate {
        /// Frames a second by the metadata.
        announced: u64,
        /// Frames a second that arrive.
        measured: u64,
    },
    /// More bits arrive than the metadata announces.
    BitRate {
        /// The rate by the metadata.
        announced_kbps: u64,
        /// The rate that arrives.
        measured_kbps: u64,
    },
    /// A track is left out because its codec is not carried.
    UnsupportedTrack {
        /// `video` or `audio`.
        track: &'static str,
        /// The codec as users know it.
        codec: String,
    },
    /// The audio is silent because its conversion to AAC has failed.
    Unconverted {
        /// The reason.
        why: String,
    },
    /// HEVC comes under the codec id of H.264 and is left out.
    MislabelledHevc,
    /// Frames of a track have come for seconds, and none of them can be decoded.
    Undecodable {
        /// `video` or `audio`.
        track: &'static str,
        /// The fault.
        why: String,
    },
    /// The picture has a format that few players show.
    RareFormat(RareFormat),
    /// Players that cannot play the codec of a track are in use.
    CodecSupport(Codec),
    /// The configuration of AAC is not announced as FLV asks for, and is made from the frames.
    AacConfiguration,
    /// All video frames have the same timestamp.
    EqualTimestamps,
    /// No frame that decoding can start at has come for a long time.
    NoKeyFrame,
    /// No sound has come for some seconds; silence is served.
    NoSound,
    /// No picture has come for some seconds; the last one is served.
    NoPicture,
    /// The publisher is connected and sends nothing.
    Starved,
    /// The publisher's return is awaited.
    Disconnected,
    /// The publisher has connected again lately, so many times.
    Reconnects(u32),
    /// Frames refer to the GOP before theirs.
    OpenGop,
    /// The pictures consist of two fields.
    Interlaced,
    /// Timestamps have jumped lately.
    TimestampJump,
    /// Packets were lost lately and not retransmitted in time.
    PacketLoss,
    /// The same over WebRTC, which has no latency to set.
    WebRtcLoss,
    /// There is no video, and the connection is a likely cause.
    VideoLost,
    /// A WebRTC publisher's key frames are too far apart. A browser sends them as often as its uplink allows.
    RareKeyFrames,
    /// The key frames of a further video track are not those of the first, so this rendition is not listed.
    UnalignedTrack(String),
    /// The backup encoder of this broadcast cannot take over.
    BackupLost,
    /// The backup encoder is on air, and the main one cannot take over.
    MainLost,
    /// The encoder that stands by has so few key frames that a switch would wait for one.
    StandbyKeyFrameInterval,
}

impl Warning {
    /// The warning that a codec deserves.
    #[must_use]
    pub fn of_codec(codec: Codec) -> Option<Self> {
        missing_players(codec).map(|_| Self::CodecSupport(codec))
    }

    /// The warning's name in the API. It never changes.
    #[must_use]
    pub fn code(&self) -> &'static str {
        match self {
            Self::KeyFrameInterval | Self::RareKeyFrames => "key_frame_interval",
            Self::SlowerThanRealTime { .. } => "slower_than_real_time",
            Self::FasterThanRealTime => "faster_than_real_time",
            Self::FrameRate { .. } => "frame_rate",
            Self::BitRate { .. } => "bit_rate",
            Self::UnsupportedTrack { .. } | Self::Unconverted { .. } => "unsupported_track",
            Self::MislabelledHevc => "mislabelled_hevc",
            Self::Undecodable { .. } => "undecodable_track",
            Self::RareFormat(_) => "rare_picture_format",
            Self::CodecSupport(_) => "codec_support",
            Self::AacConfiguration => "aac_configuration",
            Self::EqualTimestamps => "equal_timestamps",
            Self::NoKeyFrame => "no_key_frame",
            Self::NoSound => "no_sound",
            Self::NoPicture | Self::VideoLost => "no_picture",
            Self::Starved => "starved",
            Self::Disconnected => "disconnected",
            Self::Reconnects(_) => "reconnects",
            Self::OpenGop => "open_gop",
            Self::Interlaced => "interlaced",
            Self::TimestampJump => "timestamp_jump",
            Self::PacketLoss | Self::WebRtcLoss => "packet_loss",
            Self::UnalignedTrack(_) => "unaligned_track",
            Self::BackupLost => "backup_lost",
            Self::MainLost => "main_lost",
            Self::StandbyKeyFrameInterval => "standby_key_frame_interval",
        }
    }
}

/// Players in use that cannot play a codec.
fn missing_players(codec: Codec) -> Option<&'static str> {
    match codec {
        Codec::Avc | Codec::Aac => None,
        Codec::Hevc => {
            Some("browsers without a hardware decoder for it, nor on many Android phones")
        }
        Codec::Av1 => Some("Safari on devices made before late 2023, nor over HTTP-FLV"),
        Codec::Vp9 => Some("Safari and iOS apps, nor over HTTP-FLV"),
        Codec::Opus => Some("WeChat, nor in Safari before version 17"),
        Codec::Flac => Some("WeChat and many TVs"),
        Codec::Ac3 | Codec::Eac3 => Some("Chrome, Firefox and WeChat"),
        Codec::Mp3 | Codec::Alaw | Codec::Mulaw => Some("browsers"),
    }
}

fn rarity(format: RareFormat) -> &'static str {
    match format {
        RareFormat::Yuv422 => "4:2:2",
        RareFormat::Yuv444 => "4:4:4",
        RareFormat::HighBitDepth => "more than 8 bits",
    }
}

fn remedy(track: &str, codec: &str) -> &'static str {
    if track == "video" {
        "set the encoder to H.264"
    } else if [Codec::Mp3, Codec::Alaw, Codec::Mulaw].iter().any(|it| it.name() == codec) {
        "set the encoder to AAC, or add a transcoder"
    } else if codec.starts_with("AAC") {
        "set the encoder to AAC-LC in stereo or 5.1"
    } else {
        "set the encoder to AAC"
    }
}

impl std::fmt::Display for Warning {
    #[expect(clippy::too_many_lines, reason = "one text for each warning")]
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::KeyFrameInterval => f.write_str("set the key-frame interval to 1–2 s"),
            Self::SlowerThanRealTime { percent } => write!(
                f,
                "media arrives at {percent} % of real time: lower the bit rate, or check the \
                 connection and the encoder's load"
            ),
            Self::FasterThanRealTime => f.write_str(
                "media arrives faster than real time: publish in real time (ffmpeg: -re)",
            ),
            Self::FrameRate { announced, measured } => write!(
                f,
                "receiving {measured} fps, but the encoder announced {announced}: lower the \
                 resolution or choose a faster encoder preset"
            ),
            Self::BitRate { announced_kbps, measured_kbps } => write!(
                f,
                "receiving {measured_kbps} kbit/s, but the encoder announced {announced_kbps}: \
                 use a constant bit rate (ffmpeg: -maxrate and -bufsize)"
            ),
            Self::UnsupportedTrack { track, codec } => {
                write!(f, "{track} is dropped: {codec} is not supported; {}", remedy(track, codec))
            }
            Self::Unconverted { why } => {
                write!(f, "audio is silent: its conversion to AAC failed: {why}")
            }
            Self::MislabelledHevc => f.write_str(
                "video is dropped: it is HEVC labelled as H.264; set the encoder to H.264",
            ),
            Self::Undecodable { track, why } => {
                write!(f, "{track} cannot be decoded ({why}); restart the encoder or try another")
            }
            Self::RareFormat(format) => {
                let found = rarity(*format);
                write!(f, "the video has {found}, which few phones can play; use 8-bit 4:2:0")
            }
            Self::CodecSupport(codec) => {
                let wanted = if codec.is_video() { "H.264" } else { "AAC" };
                let players = missing_players(*codec).unwrap_or("some players");
                write!(f, "{} does not play in {players}; {wanted} plays everywhere", codec.title())
            }
            Self::AacConfiguration => f.write_str(
                "the audio configuration is missing and was inferred; update the encoder",
            ),
            Self::EqualTimestamps => f.write_str(
                "all video frames have the same timestamp; update or restart the encoder",
            ),
            Self::NoKeyFrame => f.write_str(
                "no key frame for 10 s, so new viewers see nothing; set an interval of 1–2 s",
            ),
            Self::NoSound => f.write_str("no audio: check the microphone and the encoder's audio"),
            Self::NoPicture => f.write_str("no video: check the camera and the encoder's video"),
            Self::Starved => f.write_str("no media received: check the connection and encoder"),
            Self::Disconnected => f.write_str("the encoder has disconnected: check its connection"),
            Self::Reconnects(count) => {
                write!(f, "the encoder reconnected ({count}×): check its connection")
            }
            Self::OpenGop => f.write_str("open GOPs may not play: close or transcode them"),
            Self::Interlaced => f.write_str("interlaced video shows combing: deinterlace it"),
            Self::TimestampJump => {
                f.write_str("timestamps jump: check the encoder's source and clock")
            }
            Self::PacketLoss => f.write_str("packet loss: lower the bit rate or raise SRT latency"),
            Self::WebRtcLoss => {
                f.write_str("packet loss: lower the bit rate or use a better connection")
            }
            Self::VideoLost => {
                f.write_str("no video arrives: check the connection, then the source")
            }
            Self::RareKeyFrames => f.write_str(
                "few key frames: a browser needs a faster uplink, an encoder an interval of 1–2 s",
            ),
            Self::BackupLost => f.write_str("the backup encoder is not ready: check it"),
            Self::StandbyKeyFrameInterval => {
                f.write_str("set the standby encoder's key-frame interval to 1–2 s")
            }
            Self::MainLost => f.write_str("the backup is on air: check the main encoder"),
            Self::UnalignedTrack(name) => write!(
                f,
                "{name} is not offered: give all video tracks the same key-frame interval, without \
                 scene detection"
            ),
        }
    }
}
