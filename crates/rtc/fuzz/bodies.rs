//! The body of the fuzz target, which the test of its corpus shares.

use std::sync::LazyLock;

use rtc::client::Player;
use rtc::{Direction, Kind, Offer};

/// With RTX and transport-wide feedback.
static OFFER: LazyLock<Offer> = LazyLock::new(|| {
    let extension = "http://www.ietf.org/id/draft-holmer-rmcat-transport-wide-cc-extensions-01";
    let offer = Player::offer(&[Kind::Audio, Kind::Video]).1;
    let offer = offer.replace("a=recvonly", &format!("a=recvonly\r\na=extmap:3 {extension}"));
    Offer::parse(&offer, Direction::Play).expect("the player's offer is valid")
});

/// RTP and RTCP packets, each after a pause and its length.
pub(crate) fn rtp_session(mut data: &[u8]) {
    let bytes = data.len();
    let packets = Vec::from_iter(std::iter::from_fn(|| {
        let &[pause_ms, length] = data.split_off(..2)? else { return None };
        Some((pause_ms, data.split_off(..usize::from(length))?))
    }));
    let (assembled, sent) = rtc::exchange(&OFFER, packets.iter().copied());
    assert!(assembled <= 2 * bytes);
    assert!(sent <= 4_000 * packets.len() as u64 + 400_000);
}
