//! Sample entries: how an init segment names a codec and gives its decoder's configuration.
//!
//! In: a [`Track`]. Out: the entry of its codec, made of the configuration record (bindings of each codec to ISO/IEC
//! 14496-12).

use mp4_atom::{
    Ac3, Ac3SpecificBox, Atom, Audio, Av01, Av1c, Avc1, Avcc, Codec as SampleEntry, Dfla, Dops,
    Eac3, Ec3SpecificBox, Flac, Hvc1, Hvcc, Mp4a, Opus, OpusChannelMapping, Visual, Vp09, VpcC,
    esds,
};

use super::init::{INIT, failed};
use crate::codec::{Codec, flac};
use crate::error::Error;
use crate::track::{Params, Track};

/// The sample entry of a track.
///
/// # Errors
/// When its codec is not carried or its configuration record cannot be read.
pub(super) fn sample_entry(track: &Track) -> Result<SampleEntry, Error> {
    match track.params {
        Params::Video { width, height } => {
            let visual = Visual { data_reference_index: 1, width, height, ..Visual::default() };
            video(track, visual)
        }
        Params::Audio { sample_rate, channels, .. } => {
            let audio = Audio {
                data_reference_index: 1,
                channel_count: u16::from(channels),
                sample_size: 16,
                // 16.16 fixed point has no room for rates above 65,535 Hz: decoders then go by the
                // configuration record.
                sample_rate: u16::try_from(sample_rate).unwrap_or(0).into(),
            };
            self::audio(track, audio)
        }
    }
}

fn video(track: &Track, visual: Visual) -> Result<SampleEntry, Error> {
    let record = &track.config;
    Ok(match track.codec {
        Codec::Avc => {
            SampleEntry::Avc1(Avc1 { visual, avcc: read::<Avcc>(record)?, ..Avc1::default() })
        }
        Codec::Hevc => {
            SampleEntry::Hvc1(Hvc1 { visual, hvcc: read::<Hvcc>(record)?, ..Hvc1::default() })
        }
        Codec::Av1 => {
            SampleEntry::Av01(Av01 { visual, av1c: read::<Av1c>(record)?, ..Av01::default() })
        }
        Codec::Vp9 => {
            SampleEntry::Vp09(Vp09 { visual, vpcc: read::<VpcC>(record)?, ..Vp09::default() })
        }
        other => return Err(unsupported(other)),
    })
}

fn audio(track: &Track, audio: Audio) -> Result<SampleEntry, Error> {
    let config = &track.config;
    Ok(match track.codec {
        Codec::Aac => SampleEntry::Mp4a(mp4a(config, audio)),
        Codec::Opus => SampleEntry::Opus(Opus { audio, dops: dops(config)?, btrt: None }),
        Codec::Flac => {
            // Version and flags stand before the block, and its header.
            let body = [&[0; 4][..], &flac::PREFIX[4..], config].concat();
            SampleEntry::Flac(Flac { audio, dfla: read::<Dfla>(&body)? })
        }
        Codec::Ac3 => SampleEntry::Ac3(Ac3 { audio, dac3: read::<Ac3SpecificBox>(config)? }),
        Codec::Eac3 => SampleEntry::Eac3(Eac3 { audio, dec3: read::<Ec3SpecificBox>(config)? }),
        other => return Err(unsupported(other)),
    })
}

fn unsupported(codec: Codec) -> Error {
    Error::Unsupported { what: INIT, name: codec.name().into() }
}

/// A box from its content.
fn read<A: Atom>(mut body: &[u8]) -> Result<A, Error> {
    A::decode_body(&mut body).map_err(|e| failed(&e))
}

/// The content of an identification header in big-endian order.
fn dops(header: &[u8]) -> Result<Dops, Error> {
    let [_, _, _, _, _, _, _, _, _, channels, s0, s1, r0, r1, r2, r3, g0, g1, family, table @ ..] =
        header
    else {
        return Err(Error::Truncated { what: INIT });
    };
    let channel_mapping = match table {
        [stream_count, coupled_count, mapping @ ..] if *family != 0 => Some(OpusChannelMapping {
            family: *family,
            stream_count: *stream_count,
            coupled_count: *coupled_count,
            channel_mapping: mapping.to_vec(),
        }),
        _ => None,
    };
    Ok(Dops {
        output_channel_count: *channels,
        pre_skip: u16::from_le_bytes([*s0, *s1]),
        input_sample_rate: u32::from_le_bytes([*r0, *r1, *r2, *r3]),
        output_gain: i16::from_le_bytes([*g0, *g1]),
        channel_mapping,
    })
}

fn mp4a(config: &[u8], audio: Audio) -> Mp4a {
    Mp4a {
        audio,
        esds: mp4_atom::Esds {
            es_desc: esds::EsDescriptor {
                // 14496-14, 3.1.2: 0 in files; the track's own id is used.
                es_id: 0,
                dec_config: esds::DecoderConfig {
                    object_type_indication: 0x40, // audio, 14496-3
                    stream_type: 5,               // audio stream
                    dec_specific: Some(esds::DecoderSpecific {
                        raw: config.to_vec(),
                        ..esds::DecoderSpecific::default()
                    }),
                    ..esds::DecoderConfig::default()
                },
                ..esds::EsDescriptor::default()
            },
        },
        btrt: None,
        taic: None,
    }
}
