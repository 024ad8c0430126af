//! The position of a browser-like LL-HLS viewer, which plays every part.
//!
//! Pure. In: playlists and arrival times. Out: the parts to fetch, and stalls. Media time is the sum of the listed
//! durations, so stalls are detected without parsing media.

use crate::player::Player;
use crate::tail::{self, Part};

pub(super) struct Playhead {
    /// URI of the newest part received.
    newest: String,
    media_micros: u64,
    player: Player,
}

impl Playhead {
    /// Starts `hold_back_micros` before the end of `playlist`; also returns the parts that fill this buffer.
    pub(super) fn start(playlist: &str, hold_back_micros: u64) -> (Self, Vec<Part<'_>>) {
        let mut media_micros = 0;
        let mut parts = Vec::new();
        for part in tail::newest_parts(playlist) {
            if media_micros >= hold_back_micros {
                break;
            }
            media_micros += part.micros;
            parts.insert(0, part);
        }
        let newest = parts.last().map(|part| part.uri.to_owned()).unwrap_or_default();
        (Self { newest, media_micros, player: Player::new(hold_back_micros) }, parts)
    }

    /// The listed parts that have not been received, oldest first.
    pub(super) fn missing<'a>(&self, playlist: &'a str) -> Vec<Part<'a>> {
        let mut parts: Vec<_> =
            tail::newest_parts(playlist).take_while(|part| part.uri != self.newest).collect();
        parts.reverse();
        parts
    }

    /// Records the arrival of `part`; returns whether the buffer had run empty.
    pub(super) fn received(&mut self, part: Part<'_>, now_micros: u64) -> bool {
        part.uri.clone_into(&mut self.newest);
        self.media_micros += part.micros;
        self.player.arrived(now_micros, self.media_micros)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn playlist(parts: u64) -> String {
        (0..parts)
            .map(|n| format!("#EXT-X-PART:DURATION=0.2,URI=\"p{n}\"\n#EXTINF:1,\ns\n"))
            .collect()
    }

    #[test]
    fn no_part_is_skipped() {
        let uris = |parts: Vec<Part<'_>>| parts.iter().map(|part| part.uri).collect::<String>();
        let first = playlist(5);
        let (playhead, buffer) = Playhead::start(&first, 600_000);
        assert_eq!(uris(buffer), "p2p3p4");
        assert_eq!(uris(playhead.missing(&playlist(8))), "p5p6p7");
    }

    #[test]
    fn a_part_later_than_the_buffer_is_a_stall() {
        for (delay, expected) in [(350_000, 0), (450_000, 1)] {
            let (mut playhead, _) = Playhead::start(&playlist(5), 600_000);
            let stalls = (6..30).filter(|count| {
                let text = playlist(*count);
                let now = count * 200_000 + if *count >= 20 { delay } else { 0 };
                playhead.received(playhead.missing(&text)[0], now)
            });
            assert_eq!(stalls.count(), expected);
        }
    }
}
