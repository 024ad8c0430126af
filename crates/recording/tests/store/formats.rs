//! Packs, names, playlists and MP4 files.

use bytes::Bytes;
use futures_util::TryStreamExt as _;
use media::codec::Codec;
use media::fmp4;
use media::frame::Frame;
use media::manifest::{Config, PartNumber, TrackTimes};
use media::track::{Params, Track, TrackId};
use mp4_atom::{Decode as _, Ftyp, Moov};
use proptest::prelude::*;
use recording::names::{ClipId, Object, init_hash};
use recording::pack::{self, Digest, Segment};
use recording::spool::Spooled;
use recording::{download, playlist};

use crate::{Fixture, START_MS, segment};

proptest! {
    #[test]
    fn packs_are_read_back_or_found_damaged(
        contents in prop::collection::vec((any::<u32>(), any::<u64>(), any::<Vec<u8>>()), 1..20),
        damage: prop::sample::Index,
    ) {
        let segments: Vec<_> = contents
            .into_iter()
            .map(|(msn, epoch, bytes)| (segment(msn.into(), epoch), Bytes::from(bytes)))
            .collect();
        let (name, pieces) = pack::encode(&segments);
        prop_assert_eq!(Object::parse(&Object::Pack(name).to_string()), Some(Object::Pack(name)));
        let mut bytes = pieces.concat();
        let entries = pack::decode(&bytes, bytes.len() as u64).unwrap();
        prop_assert_eq!(entries.len(), segments.len());
        for (entry, (segment, content)) in entries.iter().zip(&segments) {
            prop_assert_eq!((entry.segment, entry.digest), (*segment, Digest::of(content)));
            prop_assert!(bytes[entry.offset as usize..].starts_with(content));
        }
        let cut = damage.index(bytes.len());
        prop_assert!(pack::decode(&bytes[..cut], cut as u64).is_err());
        bytes[damage.index(pieces[0].len())] ^= 4;
        prop_assert!(pack::decode(&bytes, bytes.len() as u64).is_err());
    }

    #[test]
    fn names_have_one_spelling(name in "[+0-2]{0,3}(-[0-9]{1,21}){0,3}(\\.pack|\\.chat\\.json|\\PC)?") {
        prop_assert!(Object::parse(&name).is_none_or(|object| object.to_string() == name));
        prop_assert!(ClipId::parse(&name).is_none_or(|clip| clip.to_string() == name));
    }
}

#[test]
fn pack_format_is_stable() {
    let (name, pieces) = pack::encode(&[(segment(1, 5), "x".into())]);
    let hex: String = pieces.concat().iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(hex, "54575031000000162984fd1b010105e887babbc82e90bf05000001000183adf0e60878");
    assert_eq!(Object::Pack(name).to_string(), "1-1600000002000-2679859653.pack");
}

#[test]
fn largest_header_fits_one_read() {
    let max = u64::MAX;
    let largest =
        Segment { msn: max, start_ms: max, duration: u32::MAX, init: max, ..segment(0, max) };
    let (_, pieces) = pack::encode(&vec![(largest, Bytes::new()); pack::MAX_SEGMENTS]);
    // Length and checksum take four more bytes each at most.
    assert!((pieces[0].len() + 8 * pack::MAX_SEGMENTS) as u64 <= pack::MAX_HEADER_BYTES);
}

#[test]
fn replay_marks_a_gap_as_discontinuity() {
    let wanted = "#EXTM3U\n#EXT-X-VERSION:6\n#EXT-X-TARGETDURATION:1\n#EXT-X-PLAYLIST-TYPE:VOD\n\
        #EXT-X-MAP:URI=\"../main/init-0000000000000000.mp4\"\n#EXT-X-PROGRAM-DATE-TIME:2020-09-13T12:26:41.000Z\n\
        #EXTINF:1.00000,\n../main/s1-5.m4s\n#EXTINF:1.00000,\n../main/s2-6.m4s\n#EXT-X-DISCONTINUITY\n\
        #EXT-X-MAP:URI=\"../main/init-0000000000000000.mp4\"\n#EXT-X-PROGRAM-DATE-TIME:2020-09-13T12:26:49.000Z\n\
        #EXTINF:1.00000,\n../main/s9-6.m4s\n#EXT-X-ENDLIST\n";
    assert_eq!(playlist::vod(&[segment(1, 5), segment(2, 6), segment(9, 6)]), wanted);
}

#[test]
fn dvr_window_ends_at_its_length_or_a_gap() {
    let segments = [1, 2, 5, 6, 7].map(|msn| segment(msn, 5));
    assert_eq!(playlist::window(&segments, 2_000), &segments[3..]);
    assert_eq!(playlist::window(&segments, 60_000), &segments[2..]);
}

#[test]
fn clip_starts_at_a_key_frame() {
    let segments = [0, 1, 2, 3, 4].map(|msn| Segment { independent: msn != 2, ..segment(msn, 5) });
    let clip = ClipId { broadcast: 5, start_ms: START_MS + 2_500, duration_ms: 1_000 };
    assert_eq!(playlist::span(&segments, &playlist::span_of(clip).unwrap()), Ok(&segments[1..4]));
}

/// As when a publisher returns before its held picture has ended.
#[tokio::test]
async fn mp4_shortens_a_sample_that_overlaps() -> anyhow::Result<()> {
    let params = Params::Audio { sample_rate: 48_000, channels: 2, frame_samples: 1024 };
    let (id, config) = (TrackId::Audio, Bytes::from_static(&[0x11, 0x90]));
    let config = Config {
        id: 1,
        tracks: vec![Track { id, codec: Codec::Aac, timescale: 48_000, config, params }],
    };
    let at = |ticks| TrackTimes { video: None, audio: Some(ticks) };
    let (dir, init) = (tempfile::tempdir()?, fmp4::init(&config)?);
    let fixture = Fixture::open(dir.path())?;
    for (msn, dts) in [(1, 48_000), (2, 72_000)] {
        let frame = Frame { track: id, dts, cts: 0, key: true, payload: "x".into() };
        let bytes = fmp4::part(&config, PartNumber(msn), at(dts), at(dts + 48_000), &[frame])?;
        let segment =
            Segment { init: init_hash(&fmp4::init_name(&init)).unwrap(), ..segment(msn, 5) };
        fixture
            .uploader
            .spool
            .append(&fixture.id, &Spooled { segment, init: init.clone(), bytes })
            .await?;
    }
    fixture.upload().await?;
    let library = fixture.library();
    let files =
        download::files(&library, library.recording(&fixture.id).await?, 0..u64::MAX, None).await?;
    let file = files[0].read(&library, 0..u64::MAX).await?.try_collect::<Vec<_>>().await?.concat();
    let mut rest = &file[..];
    Ftyp::decode(&mut rest)?;
    assert_eq!(Moov::decode(&mut rest)?.trak[0].mdia.mdhd.duration, 72_000);
    Ok(())
}
