//! Settings for OBS: server, stream key, and the configuration of multitrack video.

use serde_json::{Value, json};
use transcode::Rung;
use wire::RoomId;

use crate::view;

/// The version of the format that OBS 32 reads.
const SCHEMA_VERSION: &str = "2025-01-25";

/// Size of the first track, which is the stream itself: that of OBS's default canvas.
const MAIN_LINES: u16 = 1080;

/// The settings for a push URL of `room`. The smaller rungs of `ladder` are further video tracks.
pub(super) fn settings(push_url: &str, room: &RoomId, ladder: &[Rung]) -> Option<view::Obs> {
    let app_end = push_url.find(room.as_str())? + room.app().len();
    let (server, key) = (push_url.get(..app_end)?, push_url.get(app_end + 1..)?);
    let smaller = ladder.iter().copied().filter(|rung| rung.lines < MAIN_LINES);
    let tracks: Vec<Value> =
        [Rung::new(MAIN_LINES)].into_iter().chain(smaller).map(track).collect();
    // No secret: OBS takes the key from its own settings.
    let multitrack = json!({
        "meta": {"service": "Tidewater", "schema_version": SCHEMA_VERSION, "config_id": "tidewater"},
        "ingest_endpoints": [{"protocol": "RTMP", "url_template": format!("{server}/{{stream_key}}")}],
        "encoder_configurations": tracks,
        "audio_configurations": {
            "live": [{"codec": "aac", "track_id": 0, "channels": 2, "settings": {"bitrate": 128}}],
        },
    });
    Some(view::Obs { server: server.to_owned(), key: key.to_owned(), multitrack })
}

/// x264 is the one encoder that every installation has.
fn track(rung: Rung) -> Value {
    let (width, height) = rung.scale(16, 9);
    json!({
        "type": "obs_x264",
        "width": width,
        "height": height,
        "framerate": {"numerator": 30, "denominator": 1},
        "canvas_index": 0,
        "settings": {
            "rate_control": "CBR",
            "bitrate": rung.kbps,
            "keyint_sec": 1,
            "profile": "high",
            "tune": "zerolatency",
            "x264opts": "scenecut=0",
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn multitrack_follows_the_ladder() {
        let ladder = ["1440p", "720p", "480p@900k"].map(|rung| rung.parse().unwrap());
        let room = RoomId::parse("live/c").unwrap();
        let obs = settings("rtmp://host/live/c?token=s3cret", &room, &ladder).unwrap();
        let tracks = obs.multitrack["encoder_configurations"].as_array().unwrap().iter();
        let tracks: Value =
            tracks.map(|t| json!([t["width"], t["height"], t["settings"]["bitrate"]])).collect();
        assert_eq!(tracks, json!([[1920, 1080, 5200], [1280, 720, 2500], [854, 480, 900]]));
        assert_eq!(
            obs.multitrack["ingest_endpoints"][0]["url_template"],
            "rtmp://host/live/{stream_key}"
        );
        assert!(!obs.multitrack.to_string().contains("s3cret"));
    }
}
