//! Visits: the users that occupy one viewer's or member's seat in turn, their tokens, and how long they stay.
//!
//! In: the scenario's options and the seat's number. Out: a token and a duration for each visit. A user who leaves is
//! replaced at once, so the size of each room's audience is constant.

use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng};
use ring::hmac;
use serde_json::json;

use crate::scenario::{Options, Room};
use crate::stamp::now_micros;

/// Tokens are not renewed, so they have to outlast any run.
const TOKEN_LIFETIME_S: u64 = 7 * 86_400;

/// The visits of one seat. By default, one guest stays for the whole run.
#[derive(Debug, Default)]
pub(crate) struct Visits {
    /// The signing key and the room of tokens.
    signer: Option<Box<(hmac::Key, String)>>,
    /// The source of durations, and their mean in seconds.
    churn: Option<(SmallRng, f64)>,
    /// Number of visits begun.
    pub(crate) count: u32,
    /// The current visit's token.
    pub(crate) token: Option<String>,
}

impl Visits {
    pub(crate) fn new(options: &Options, room: &Room, seat: u32) -> Self {
        let signer = options.token_secret.as_ref().map(|secret| {
            let key = hmac::Key::new(hmac::HMAC_SHA256, secret.expose().as_bytes());
            Box::new((key, room.path("{app}/{name}", "")))
        });
        let seed = options.seed.unwrap_or(0).rotate_left(32) ^ u64::from(seat);
        let churn = options.visit.map(|mean_s| (SmallRng::seed_from_u64(seed), mean_s));
        Self { signer, churn, ..Self::default() }
    }

    /// Begins the next visit; returns its duration, if it has an end.
    pub(crate) fn begin(&mut self) -> Option<Duration> {
        self.count += 1;
        // Not seeded: a server must not know the users from an earlier run or another process.
        self.token = self.signer.as_deref().map(|(key, room)| mint(key, room, rand::random()));
        // Exponential durations make the departure rate constant from the first second on.
        let (rng, mean_s) = self.churn.as_mut()?;
        Duration::try_from_secs_f64(*mean_s * (1.0 - rng.random::<f64>()).ln().abs()).ok()
    }

    /// `path` with the current token.
    pub(crate) fn authorize(&self, path: &str) -> String {
        let Some(token) = &self.token else { return path.to_owned() };
        format!("{path}{}token={token}", if path.contains('?') { '&' } else { '?' })
    }
}

/// Runs `activity` until the visit ends.
pub(crate) async fn stay(duration: Option<Duration>, activity: impl Future) {
    match duration {
        Some(duration) => drop(tokio::time::timeout(duration, activity).await),
        None => drop(activity.await),
    }
}

/// A member's JWT (RFC 7519), as a back-end signs it.
fn mint(key: &hmac::Key, room: &str, user: u64) -> String {
    let now_s = now_micros() / 1_000_000;
    let claims = json!({
        "sub": format!("u{user:016x}"),
        "room": room,
        "role": "member",
        "jti": format!("{:016x}", !user),
        "iat": now_s,
        "exp": now_s + TOKEN_LIFETIME_S,
    });
    let parts = [r#"{"typ":"JWT","alg":"HS256"}"#, &claims.to_string()];
    let signed = parts.map(|part| BASE64_URL_SAFE_NO_PAD.encode(part)).join(".");
    format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(hmac::sign(key, signed.as_bytes())))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "a secret of thirty-two bytes, here";

    fn visits(options: &str, seat: u32) -> Visits {
        let room = Room { app: "live".into(), name: "c".into() };
        Visits::new(&toml::from_str(options).unwrap(), &room, seat)
    }

    #[test]
    fn each_visit_has_its_own_valid_token() {
        let keyring = auth::Keyring::new(auth::Requirements::default());
        keyring.set_secrets([SECRET.as_bytes()]).unwrap();
        let mut visits = visits(&format!("token_secret = '{SECRET}'"), 0);
        let tokens = [(); 2].map(|()| {
            assert_eq!(visits.begin(), None);
            let token = visits.token.clone().unwrap();
            assert!(keyring.verify_anew(&token, now_micros() / 1_000_000).is_ok());
            assert_eq!(visits.authorize("/a?b"), format!("/a?b&token={token}"));
            token
        });
        assert_ne!(tokens[0], tokens[1]);
    }

    #[test]
    fn durations_follow_the_seed_and_the_mean() {
        let mean = |seed: u64, seat| {
            let mut visits = visits(&format!("visit = 60\nseed = {seed}"), seat);
            (0..10_000).map(|_| visits.begin().unwrap()).sum::<Duration>() / 10_000
        };
        assert_eq!(mean(1, 2), mean(1, 2));
        assert!(mean(1, 2) != mean(1, 3) && mean(1, 2) != mean(2, 2));
        assert!((57..63).contains(&mean(1, 2).as_secs()));
    }

    #[test]
    fn debug_output_omits_the_secret() {
        let options: Options = toml::from_str(&format!("token_secret = '{SECRET}'")).unwrap();
        assert!(!format!("{options:?}").contains(SECRET));
    }
}
