//! Cost of checking a viewer's credentials: each kind of signature, and a token seen before.
//!
//! The tokens are fixed and good until 2100 (`tokens.json`, with the public keys that verify them), so that each
//! run does the same.

use std::hint::black_box;
use std::sync::Arc;

use auth::{Access, Credentials, Keyring, Requirements, Trust, TxKeys};
use serde_json::Value;
use wire::RoomId;

use crate::work::Work;

const TOKENS: &str = include_str!("tokens.json");
const SECRET: &[u8] = b"a secret of thirty-two bytes, here";
const NOW_S: u64 = 1_795_350_000;

/// One look at each kind of token, and one at a signed URL.
pub(crate) fn all() -> Vec<Work> {
    let kept: Value = serde_json::from_str(TOKENS).expect("the file is part of the repository");
    let keyring = Keyring::new(Requirements::default());
    keyring.set_secrets([SECRET]).expect("it is long enough");
    keyring.replace(TOKENS.as_bytes(), Trust::All).expect("these are keys");
    let play = TxKeys { primary: "key".to_owned(), backup: None, grace_s: 0 };
    let room = RoomId::parse("live/c").expect("a room's name");
    let signed = play.sign(&room, NOW_S + 60);
    let access = Arc::new(Access { keyring, play: Some(play), ..Access::default() });

    let token = |algorithm: &str| kept["tokens"][algorithm].as_str().unwrap_or_default().to_owned();
    let anew = |name, algorithm| {
        let (access, token) = (Arc::clone(&access), token(algorithm));
        let run = move || {
            let found = access.keyring.verify_anew(black_box(&token), NOW_S);
            assert!(black_box(found).is_ok(), "{name}");
        };
        Work { name, bytes: 0, run: Box::new(run) }
    };
    let mut works = vec![
        anew("token-hs256", "HS256"),
        anew("token-es256", "ES256"),
        anew("token-eddsa", "EdDSA"),
        anew("token-rs256", "RS256"),
    ];
    for (name, token, query) in [
        ("token-seen-before", token("RS256"), String::new()),
        ("signed-url", String::new(), signed),
    ] {
        let (access, room) = (Arc::clone(&access), room.clone());
        let run = move || {
            let token = (!token.is_empty()).then_some(token.as_str());
            let credentials = Credentials { token, query: &query, from: None };
            assert!(
                black_box(access.watch(&room, black_box(credentials), NOW_S)).is_ok(),
                "{name}"
            );
        };
        works.push(Work { name, bytes: 0, run: Box::new(run) });
    }
    works
}
