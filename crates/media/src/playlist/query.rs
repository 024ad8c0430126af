//! Query parameters of a playlist request that its answer hands on to the URIs in it.
//!
//! In: the query string of a request; the text of a media playlist. Out: the same text with the viewer's
//! credentials behind each URI. Players on pages of other origins send no cookies and add nothing to URIs,
//! so a URI has to hold all that its request needs. Whether credentials are valid is not decided here.

/// The parameter with a random ID that a player has chosen for itself.
pub const PLAYER: &str = "tw_player";

/// The parameter of a playlist request that a page sends beside its player, and that is no viewer.
pub const PROBE: &str = "tw_probe";

/// Parameters that let a viewer in.
const CREDENTIALS: [&str; 4] = ["token", "txSecret", "txTime", PLAYER];

/// The parameter that removes the audio-only variant from a multivariant playlist, as tvOS requires.
pub const NO_AUDIO_ONLY: &str = "audio_only=false";

/// Query of the media playlist's URI: what the multivariant playlist was asked with, without playlist
/// directives (`_HLS_…`). Empty, or beginning with `?`.
#[must_use]
pub fn to_playlist(query: &str) -> String {
    joined(query.split('&').filter(|pair| !pair.starts_with("_HLS_") && *pair != NO_AUDIO_ONLY))
}

/// Query of the URIs in a media playlist: the credentials that it was asked with, each once. Empty, or
/// beginning with `?`.
#[must_use]
pub fn credentials(query: &str) -> String {
    let mut first = [None; CREDENTIALS.len()];
    for pair in query.split('&') {
        let is_named = |name| pair.strip_prefix(name).is_some_and(|rest| rest.starts_with('='));
        if let Some(at) = CREDENTIALS.into_iter().position(is_named) {
            first[at].get_or_insert(pair);
        }
    }
    joined(first.into_iter().flatten())
}

/// The same where any parameter may be a credential: all but those that players and edges add to single requests.
#[must_use]
pub fn to_files(query: &str) -> String {
    let is_added =
        |pair: &str| ["_HLS_", "CMCD=", "via=", PROBE].iter().any(|name| pair.starts_with(name));
    joined(query.split('&').filter(|pair| !is_added(pair)))
}

/// `query` without [`PLAYER`].
#[must_use]
pub fn without_player(query: &str) -> String {
    Vec::from_iter(query.split('&').filter(|pair| pair.split('=').next() != Some(PLAYER))).join("&")
}

/// A media playlist whose URIs, in lines and in attributes, end with `query`.
#[must_use]
pub fn with_query(playlist: &str, query: &str) -> String {
    const ATTRIBUTE: &str = "URI=\"";
    let uris = playlist.matches(".m").count();
    let mut out = String::with_capacity(playlist.len() + uris * query.len());
    for line in playlist.lines() {
        let end = if !line.starts_with('#') {
            (!line.is_empty()).then_some(line.len())
        } else {
            let begin = line.find(ATTRIBUTE).map(|at| at + ATTRIBUTE.len());
            begin.and_then(|begin| Some(begin + line.get(begin..)?.find('"')?))
        };
        let (uri, rest) = line.split_at(end.unwrap_or(0));
        out.push_str(uri);
        if end.is_some() {
            out.push_str(query);
        }
        out.push_str(rest);
        out.push('\n');
    }
    out
}

/// The pairs as a query. Those with characters that have no place in a quoted URI are left out: a playlist
/// line must stay one line, and `{$name}` is a variable (RFC 8216bis, 4.3).
fn joined<'a>(pairs: impl Iterator<Item = &'a str>) -> String {
    let is_allowed =
        |b: u8| b.is_ascii_graphic() & !matches!(b, b'"' | b'<' | b'>' | b'#' | b'{' | b'}');
    // Without an early exit, so that the compiler checks many bytes at once.
    let fits = |pair: &&str| pair.bytes().fold(!pair.is_empty(), |all, b| all & is_allowed(b));
    let mut out = String::new();
    for pair in pairs.filter(fits) {
        out.reserve(1 + pair.len());
        out.push(if out.is_empty() { '?' } else { '&' });
        out.push_str(pair);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_credential_is_taken_once() {
        for (query, found) in [
            ("", ""),
            ("_HLS_msn=5&_HLS_part=1", ""),
            ("token=a.b-c_d&_HLS_msn=5", "?token=a.b-c_d"),
            ("txTime=5C&x=1&txSecret=f8&token=t", "?token=t&txSecret=f8&txTime=5C"),
            ("token=a&token=b&tokens=c&token", "?token=a"),
            ("tw_player=7&token=t", "?token=t&tw_player=7"),
            ("token=a%22b", "?token=a%22b"),
            ("token=a\"b&txTime=a b&txSecret={$x}", ""),
        ] {
            assert_eq!(credentials(query), found, "{query}");
        }
    }

    #[test]
    fn playlist_directives_are_removed() {
        assert_eq!(to_playlist("_HLS_skip=YES&a=1&&token=t&_HLS_msn=2"), "?a=1&token=t");
        assert_eq!(to_playlist("_HLS_skip=YES"), "");
    }

    #[test]
    fn every_uri_ends_with_the_query() {
        let text = "#EXTM3U\n#EXT-X-MAP:URI=\"main/i.mp4\"\n\
                    #EXT-X-PART:DURATION=0.2,URI=\"main/p.m4s\",INDEPENDENT=YES\n\
                    #EXTINF:2.0,\nmain/s.m4s\n#EXT-X-PRELOAD-HINT:TYPE=PART,URI=\"main/q.m4s\"\n";
        let expected = "#EXTM3U\n#EXT-X-MAP:URI=\"main/i.mp4?token=t\"\n\
                    #EXT-X-PART:DURATION=0.2,URI=\"main/p.m4s?token=t\",INDEPENDENT=YES\n\
                    #EXTINF:2.0,\nmain/s.m4s?token=t\n\
                    #EXT-X-PRELOAD-HINT:TYPE=PART,URI=\"main/q.m4s?token=t\"\n";
        assert_eq!(with_query(text, "?token=t"), expected);
        assert_eq!(with_query(text, ""), text);
    }
}
