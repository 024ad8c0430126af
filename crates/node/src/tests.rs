//! Defaults that crates below `config` have of their own must equal those of the configuration.

use media::feed::Limits;
use media::segmenter::Settings;

use crate::config::Config;

#[test]
fn media_defaults_equal_the_configuration() {
    let Config { hls, room, .. } = Config::default();
    let configured = Settings {
        part_ms: hls.part.as_millis() as u32,
        segment_ms: hls.segment.as_millis() as u32,
        target_duration_s: hls.target_duration.as_secs() as u32,
        max_target_duration_s: hls.max_target_duration.as_secs() as u32,
        window: *hls.window as usize,
        window_ms: hls.window_time.as_millis() as u32,
        render_version: media::manifest::RENDER_VERSION,
    };
    assert_eq!(Settings::default(), configured);
    assert_eq!(Limits::default().max_bytes, *room.cache);
}
