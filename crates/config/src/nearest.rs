//! Suggestions for misspelt names.

use strsim::osa_distance;

/// The known name that is the fewest edits away from `wrong`, if few enough to be a typing error.
///
/// A key (`section.key`) is near too when only its section is wrong.
pub(super) fn nearest(
    wrong: &str,
    known: impl Iterator<Item = &'static str>,
) -> Option<&'static str> {
    let last = |name: &str| name.rsplit('.').next().unwrap_or_default().to_owned();
    let limit = 2 + wrong.len() / 6;
    known
        .map(|name| {
            let moved = name.contains('.') && last(name) == last(wrong);
            let edits = osa_distance(wrong, name);
            (if moved { edits.min(limit) } else { edits }, edits, name)
        })
        .filter(|(rank, ..)| *rank <= limit)
        .min()
        .map(|(.., name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn suggestion(wrong: &str) -> Option<&'static str> {
        nearest(
            wrong,
            ["hls.part", "hls.segment", "rtmp.listen", "admin.listen", "room.open_gifts"]
                .into_iter(),
        )
    }

    #[test]
    fn suggests_nearest_key() {
        assert_eq!(suggestion("hls.prat"), Some("hls.part"));
        assert_eq!(suggestion("hls.segmant"), Some("hls.segment"));
        assert_eq!(suggestion("hls.parts"), Some("hls.part"));
        assert_eq!(suggestion("room.opengifts"), Some("room.open_gifts"));
    }

    #[test]
    fn suggests_key_of_another_section() {
        assert_eq!(suggestion("auth.open_gifts"), Some("room.open_gifts"));
        assert_eq!(suggestion("rtpm.listen"), Some("rtmp.listen"));
    }

    #[test]
    fn suggests_nothing_for_unrelated_names() {
        assert_eq!(suggestion("color"), None);
        assert_eq!(suggestion("video.bitrate"), None);
    }
}
