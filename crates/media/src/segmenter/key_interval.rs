//! The longest key-frame interval that an encoder says it may use.
//!
//! In: a key frame. Out: a number of frames. x264 writes its options into the first one; its scene
//! detection makes the first group of pictures shorter than later ones, so what has been seen does not
//! tell how long segments will become.

/// Range of the access unit in which the options are searched: parameter sets come before them.
const SEARCHED_BYTES: usize = 4_096;

/// `uuid_iso_iec_11578` of x264's user data (ISO/IEC 14496-10, D.1.6; `x264_sei_version_write`).
const X264: [u8; 16] = [
    0xdc, 0x45, 0xe9, 0xbd, 0xe6, 0xd9, 0x48, 0xb7, 0x96, 0x2c, 0xd8, 0x20, 0xd9, 0x23, 0xee, 0xef,
];

/// The most frames from one key frame to the next, if the access unit says so; `u32::MAX` where the
/// encoder sets no limit.
pub(super) fn announced(access_unit: &[u8]) -> Option<u32> {
    let head = &access_unit[..access_unit.len().min(SEARCHED_BYTES)];
    let options = after(head, &X264)?;
    let value = after(options, b" keyint=")?;
    if value.starts_with(b"infinite") {
        return Some(u32::MAX);
    }
    let digits = value.iter().take_while(|byte| byte.is_ascii_digit()).count();
    std::str::from_utf8(&value[..digits]).ok()?.parse().ok()
}

fn after<'a>(bytes: &'a [u8], pattern: &[u8]) -> Option<&'a [u8]> {
    let at = bytes.windows(pattern.len()).position(|window| window == pattern)?;
    bytes.get(at + pattern.len()..)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key_frame(options: &str) -> Vec<u8> {
        let parameter_sets = [0, 0, 0, 2, 0x67, 0x64, 0, 0, 0, 2, 0x68, 0xeb];
        [&parameter_sets[..], &[0, 0, 2, 0x9d, 6, 5, 0xff], &X264, options.as_bytes(), &[0, 0x80]]
            .concat()
    }

    #[test]
    fn x264_key_interval_is_read() {
        let cases = [
            ("x264 - core 164 - options: cabac=1 keyint=250 keyint_min=25 scenecut=40", Some(250)),
            ("x264 - core 164 - options: keyint=infinite keyint_min=25", Some(u32::MAX)),
            ("x264 - core 164 - options: cabac=1 keyint=", None),
            ("x264 - core 164 - options: cabac=1 keyint_min=25", None),
            ("", None),
        ];
        for (options, expected) in cases {
            assert_eq!(announced(&key_frame(options)), expected, "{options}");
        }
        assert_eq!(announced(&[0, 0, 0, 2, 0x65, 0x88]), None);
        assert_eq!(announced(&[]), None);
    }
}
