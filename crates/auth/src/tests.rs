//! Tokens and signed URLs, right and forged.
//! Tokens and signed URLs: what is accepted, and every way in which one is not.

use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, Ed25519KeyPair, KeyPair};
use serde_json::{Value, json};

use super::*;

const NOW_S: u64 = 1_795_350_000;
const SECRET: &[u8] = b"0123456789abcdef0123456789abcdef";

fn room(name: &str) -> RoomId {
    RoomId::parse(name).unwrap()
}

fn base64(bytes: &[u8]) -> String {
    use base64::Engine;
    base64::engine::general_purpose::URL_SAFE_NO_PAD.encode(bytes)
}

/// A token by hand, so that what is refused is not what our own signing happens to write.
fn by_hand(header: &Value, claims: &Value, sign: impl Fn(&[u8]) -> Vec<u8>) -> String {
    let message = format!(
        "{}.{}",
        base64(header.to_string().as_bytes()),
        base64(claims.to_string().as_bytes())
    );
    let signature = sign(message.as_bytes());
    format!("{message}.{}", base64(&signature))
}

fn hs256(claims: &Value) -> String {
    let key = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, SECRET);
    let header = json!({"alg": "HS256", "typ": "JWT"});
    by_hand(&header, claims, |message| ring::hmac::sign(&key, message).as_ref().to_vec())
}

fn access() -> Access {
    let keyring = Keyring::new(Requirements::default());
    keyring.set_secrets([SECRET]).unwrap();
    Access { keyring, ..Access::default() }
}

fn watch(access: &Access, token: &str) -> Result<Claims, AuthError> {
    access.watch(
        &room("live/c"),
        Credentials { token: Some(token), ..Credentials::default() },
        NOW_S,
    )
}

#[test]
fn claims_limit_capabilities_to_their_scope() {
    let access = access();
    let claims =
        json!({"room": "live/c", "role": "member", "sub": "u7", "name": "Mei", "exp": NOW_S + 60});
    let token = hs256(&claims);
    let credentials = Credentials { token: Some(&token), ..Credentials::default() };
    let claims = access.watch(&room("live/c"), credentials, NOW_S).unwrap();
    assert_eq!((claims.user.as_deref(), claims.name.as_deref()), (Some("u7"), Some("Mei")));
    assert_eq!(claims.role, Role::Member);
    assert_eq!(access.watch(&room("live/d"), credentials, NOW_S), Err(AuthError::OtherRoom));
    let denied = AuthError::NotAllowed(Capability::Publish);
    assert_eq!(access.publish(&room("live/c"), credentials, NOW_S), Err(denied));
    let none = Credentials::default();
    assert_eq!(access.watch(&room("live/c"), none, NOW_S), Err(AuthError::Missing));
}

#[test]
fn claims_can_name_an_app() {
    let access = access();
    let of_app = hs256(&json!({"room": "live/*", "exp": NOW_S}));
    assert!(watch(&access, &of_app).is_ok());
    let credentials = Credentials { token: Some(&of_app), ..Credentials::default() };
    assert_eq!(access.watch(&room("lives/c"), credentials, NOW_S), Err(AuthError::OtherRoom));
    let only = hs256(&json!({"room": "live/c", "role": "host", "caps": ["publish"], "exp": NOW_S}));
    assert_eq!(watch(&access, &only), Err(AuthError::NotAllowed(Capability::Watch)));
    let credentials = Credentials { token: Some(&only), ..Credentials::default() };
    assert!(access.publish(&room("live/c"), credentials, NOW_S).is_ok());
}

#[test]
fn time_is_kept_with_some_patience() {
    let access = access();
    let token = |exp: u64, nbf: u64| hs256(&json!({"room": "live/c", "exp": exp, "nbf": nbf}));
    assert!(watch(&access, &token(NOW_S - SKEW_S, NOW_S + SKEW_S)).is_ok());
    assert_eq!(watch(&access, &token(NOW_S - SKEW_S - 1, 0)), Err(AuthError::Expired));
    assert_eq!(watch(&access, &token(NOW_S, NOW_S + SKEW_S + 1)), Err(AuthError::NotYet));
}

#[test]
fn dates_of_claims_may_have_fractions() {
    let access = access();
    let now = NOW_S as f64 + 0.734_21;
    let claims = json!({"room": "live/c", "exp": now + 60.0, "iat": now, "nbf": now});
    let claims = watch(&access, &hs256(&claims)).unwrap();
    assert_eq!(
        (claims.expires_s, claims.issued_s, claims.not_before_s),
        (NOW_S + 60, Some(NOW_S), Some(NOW_S))
    );
    for (claims, expected) in [
        (json!({"exp": NOW_S as f64 - 30.5}), Err(AuthError::Expired)),
        (json!({"exp": 1e300}), Ok(u64::MAX)),
        (json!({"exp": NOW_S, "nbf": now + 31.0}), Err(AuthError::NotYet)),
        (json!({"exp": NOW_S, "nbf": null, "iat": null}), Ok(NOW_S)),
    ] {
        let mut whole = claims.clone();
        whole["room"] = "live/c".into();
        let found = watch(&access, &hs256(&whole)).map(|claims| claims.expires_s);
        assert_eq!(found, expected, "{claims}");
    }
    for (claims, said) in [
        (json!({"room": "live/c", "exp": -1.5}), "before 1970"),
        (json!({"room": "live/c", "exp": NOW_S.to_string()}), "string"),
        (json!({"room": "live/c", "exp": NOW_S, "iat": "now"}), "string"),
    ] {
        let Err(AuthError::Malformed(why)) = watch(&access, &hs256(&claims)) else {
            panic!("{claims}")
        };
        assert!(why.contains(said), "{why}");
    }
}

#[test]
fn critical_header_extensions_are_refused() {
    let key = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, SECRET);
    let claims = json!({"room": "live/c", "exp": NOW_S});
    for (crit, said) in
        [(json!(["b64"]), "b64"), (json!([]), "critical"), (json!("exp"), "not a JWT")]
    {
        let header = json!({"alg": "HS256", "crit": crit, "b64": true});
        let token = by_hand(&header, &claims, |m| ring::hmac::sign(&key, m).as_ref().to_vec());
        let Err(AuthError::Malformed(why)) = watch(&access(), &token) else { panic!("{header}") };
        assert!(why.contains(said), "{why}");
    }
}

#[test]
fn invalid_tokens_are_rejected_with_their_fault() {
    let access = access();
    let good = hs256(&json!({"room": "live/c", "exp": NOW_S}));
    assert!(watch(&access, &good).is_ok());
    for end in 1..good.len() {
        assert!(watch(&access, &good[..end]).is_err(), "{end}");
    }
    let claims = json!({"room": "live/c", "exp": NOW_S});
    let none = by_hand(&json!({"alg": "none"}), &claims, |_| Vec::new());
    assert!(watch(&access, &none).is_err());
    let other = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, b"another");
    let forged = by_hand(&json!({"alg": "HS256"}), &claims, |m| {
        ring::hmac::sign(&other, m).as_ref().to_vec()
    });
    assert_eq!(watch(&access, &forged), Err(AuthError::BadSignature));
    for (claims, said) in [
        (json!({"room": "live/c"}), "exp"),
        (json!({"exp": NOW_S}), "room"),
        (json!({"room": "live", "exp": NOW_S}), "room"),
        (json!({"room": "api/*", "exp": NOW_S}), "reserved"),
        (json!({"room": "live/c", "exp": NOW_S, "role": "king"}), "king"),
    ] {
        let Err(AuthError::Malformed(why)) = watch(&access, &hs256(&claims)) else {
            panic!("{claims}")
        };
        assert!(why.contains(said), "{why}");
    }
    let long = "a".repeat(MAX_TOKEN_BYTES + 1);
    assert!(matches!(watch(&access, &long), Err(AuthError::Malformed(_))));
    assert!(matches!(watch(&Access::default(), &good), Err(AuthError::BadSignature)));
}

#[test]
fn public_keys_of_an_issuer_are_taken_by_their_ids() {
    let random = SystemRandom::new();
    let curve = &ECDSA_P256_SHA256_FIXED_SIGNING;
    let pkcs8 = EcdsaKeyPair::generate_pkcs8(curve, &random).unwrap();
    let ec = EcdsaKeyPair::from_pkcs8(curve, pkcs8.as_ref(), &random).unwrap();
    let pkcs8 = Ed25519KeyPair::generate_pkcs8(&random).unwrap();
    let ed = Ed25519KeyPair::from_pkcs8(pkcs8.as_ref()).unwrap();
    let point = ec.public_key().as_ref();
    let set = json!({"keys": [
        {"kty": "EC", "crv": "P-256", "kid": "one", "x": base64(&point[1..33]), "y": base64(&point[33..])},
        {"kty": "OKP", "crv": "Ed25519", "kid": "two", "alg": "EdDSA", "use": "sig", "x": base64(ed.public_key().as_ref())},
        {"kty": "EC", "crv": "P-521", "kid": "three", "x": "AA", "y": "AA"},
        {"kty": "new", "kid": "four"},
        {"kty": "OKP", "crv": "Ed25519", "kid": "five", "use": "enc", "x": base64(ed.public_key().as_ref())},
    ]});
    let requirements = Requirements {
        issuer: Some("https://id".to_owned()),
        audience: Some("tidewater".to_owned()),
    };
    let keyring = Keyring::new(requirements);
    assert_eq!(keyring.replace(set.to_string().as_bytes(), Trust::All), Ok(2));
    let access = Access { keyring, ..Access::default() };
    let sign_ec = |m: &[u8]| ec.sign(&random, m).unwrap().as_ref().to_vec();
    let sign_ed = |m: &[u8]| ed.sign(m).as_ref().to_vec();
    let claims =
        |iss: &str, aud: Value| json!({"room": "live/c", "exp": NOW_S, "iss": iss, "aud": aud});
    let right = claims("https://id", json!(["other", "tidewater"]));
    assert!(
        watch(&access, &by_hand(&json!({"alg": "ES256", "kid": "one"}), &right, sign_ec)).is_ok()
    );
    assert!(
        watch(&access, &by_hand(&json!({"alg": "EdDSA", "kid": "two"}), &right, sign_ed)).is_ok()
    );
    let of_other = by_hand(&json!({"alg": "EdDSA", "kid": "one"}), &right, sign_ed);
    assert_eq!(watch(&access, &of_other), Err(AuthError::BadSignature));
    // A public key is no shared secret (RFC 8725 section 2.1).
    let secret = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, point);
    let confused = by_hand(&json!({"alg": "HS256", "kid": "one"}), &right, |m| {
        ring::hmac::sign(&secret, m).as_ref().to_vec()
    });
    assert_eq!(watch(&access, &confused), Err(AuthError::BadSignature));
    let elsewhere = claims("https://other", json!("tidewater"));
    let token = by_hand(&json!({"alg": "EdDSA", "kid": "two"}), &elsewhere, sign_ed);
    assert_eq!(watch(&access, &token), Err(AuthError::NotForUs("issuer")));
    let not_ours = claims("https://id", json!("other"));
    let token = by_hand(&json!({"alg": "EdDSA", "kid": "two"}), &not_ours, sign_ed);
    assert_eq!(watch(&access, &token), Err(AuthError::NotForUs("audience")));
}

/// The key and the token of RFC 7515 appendix A.2.1: RS256.
#[test]
fn the_rsa_example_of_the_rfc_is_signed_by_its_key() {
    let n = "ofgWCuLjybRlzo0tZWJjNiuSfb4p4fAkd_wWJcyQoTbji9k0l8W26mPddxHmfHQp-Vaw-4qPCJrcS2mJPMEzP1Pt0Bm4d4QlL-yRT-SFd2lZS-pCgNMsD1W_YpRPEwOWvG6b32690r2jZ47soMZo9wGzjb_7OMg0LOL-bSf63kpaSHSXndS5z5rexMdbBYUsLA9e-KXBdQOS-UTo7WTBEMa2R2CapHg665xsmtdVMTBQY4uDZlxvb3qCo5ZwKh9kG4LT6_I5IhlJH7aGhyxXFvUK-DWNmoudF8NAco9_h9iaGNj8q2ethFkMLs91kzk2PAcDTW9gb54h4FRWyuXpoQ";
    let token = "eyJhbGciOiJSUzI1NiJ9.eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290Ijp0cnVlfQ.cC4hiUPoj9Eetdgtv3hF80EGrhuB__dzERat0XF9g2VtQgr9PJbu3XOiZj5RZmh7AAuHIm4Bh-0Qc_lF5YKt_O8W2Fp5jujGbds9uJdbF9CUAr7t1dnZcAcQjbKBYNX4BAynRFdiuB--f_nZLgrnbyTyWzO75vRK5h6xBArLIARNPvkSjtQBMHlb1L07Qe7K0GarZRmB_eSN9383LcOLn6_dO--xi12jzDwusC-eOkHWEsqtFZESc6BfI7noOPqvhJ1phCnvWh6IeYI2w9QOYEUipUTI8np6LbgGY9Fs98rqVt5AXLIhWkWywlVmtVrBp0igcN_IoypGlUPQGe77Rw";
    let keyring = Keyring::new(Requirements::default());
    let set = json!({"keys": [{"kty": "RSA", "n": n, "e": "AQAB"}]});
    assert_eq!(keyring.replace(set.to_string().as_bytes(), Trust::All), Ok(1));
    // Signed by it, and then without the claims that are ours.
    let Err(AuthError::Malformed(why)) = keyring.verify(token, NOW_S) else { panic!() };
    assert!(why.contains("room"), "{why}");
    let mut other = token.to_owned();
    other.replace_range(40..41, "X");
    assert_eq!(keyring.verify(&other, NOW_S), Err(AuthError::BadSignature));
}

#[test]
fn replaced_keys_invalidate_their_tokens() {
    let keys = |secret: &[u8], id: &str| {
        json!({"keys": [{"kty": "oct", "kid": id, "k": base64(secret)}]}).to_string()
    };
    let access = access();
    let (one, two) = ([7; 32], [8; 32]);
    let signed = |secret: &[u8], id| {
        let claims = Claims::of_signed_url(&room("live/c"), Capability::Watch, NOW_S);
        sign(&claims, Some(id), secret).unwrap()
    };
    let (old, new) = (signed(&one, "one"), signed(&two, "two"));
    assert_eq!(watch(&access, &old), Err(AuthError::UnknownKey));
    assert_eq!(access.keyring.replace(keys(&one, "one").as_bytes(), Trust::All), Ok(1));
    assert!(watch(&access, &old).is_ok() && watch(&access, &old).is_ok());
    assert_eq!(watch(&access, &new), Err(AuthError::UnknownKey));
    let refused = access.keyring.replace(keys(&two, "two").as_bytes(), Trust::Public);
    assert_eq!(refused, Err(KeyError::NoneUsable(1)), "a secret that anybody can read");
    assert!(watch(&access, &old).is_ok(), "what is refused changes nothing");
    assert_eq!(access.keyring.replace(keys(&two, "two").as_bytes(), Trust::All), Ok(1));
    assert!(watch(&access, &new).is_ok());
    assert_eq!(watch(&access, &old), Err(AuthError::UnknownKey), "though it was good just now");
    assert!(watch(&access, &hs256(&json!({"room": "live/c", "exp": NOW_S}))).is_ok(), "our own");
}

#[test]
fn a_token_may_be_for_some_networks_only() {
    let access = access();
    let token = |nets: Value| hs256(&json!({"room": "live/c", "exp": NOW_S, "nets": nets}));
    let bound = token(json!(["203.0.113.0/24", "2001:db8::1"]));
    let from = |address: &str| {
        let from = Some(address.parse().unwrap());
        let credentials = Credentials { token: Some(&bound), from, ..Credentials::default() };
        access.watch(&room("live/c"), credentials, NOW_S).map(|_| ())
    };
    assert_eq!(
        (from("203.0.113.9"), from("::ffff:203.0.113.9"), from("2001:db8::1")),
        (Ok(()), Ok(()), Ok(()))
    );
    assert_eq!(from("203.0.114.9"), Err(AuthError::OtherAddress));
    assert_eq!(watch(&access, &bound), Err(AuthError::OtherAddress), "from nobody knows where");
    let Err(AuthError::Malformed(why)) = watch(&access, &token(json!(["home"]))) else { panic!() };
    assert!(why.contains("nets"), "{why}");
}

#[test]
fn keys_that_cannot_be_used_are_refused() {
    let keyring = Keyring::new(Requirements::default());
    assert_eq!(keyring.set_secrets([&[1; 31][..]]), Err(KeyError::ShortSecret { found: 31 }));
    assert!(matches!(keyring.replace(b"{", Trust::All), Err(KeyError::Malformed(_))));
    assert!(matches!(keyring.replace(b"{}", Trust::All), Err(KeyError::Malformed(_))));
    assert_eq!(
        keyring.replace(br#"{"keys":[{"kty":"new"}]}"#, Trust::All),
        Err(KeyError::NoneUsable(1))
    );
    let many = json!({"keys": vec![json!({}); MAX_KEYS + 1]}).to_string();
    assert_eq!(keyring.replace(many.as_bytes(), Trust::All), Err(KeyError::TooMany));
    assert!(keyring.is_empty());
}

#[test]
fn short_secrets_of_a_jwk_set_are_named() {
    let keyring = Keyring::new(Requirements::default());
    let key = |id: &str, secret: &[u8]| json!({"kty": "oct", "kid": id, "k": base64(secret)});
    let good = key("long", SECRET);
    let set = |second: Value| json!({"keys": [good, second]}).to_string();
    let short = set(key("short", b"abc"));
    let named = KeyError::ShortKey { id: "\"short\"".to_owned(), found: 3 };
    assert_eq!(Keyring::short_keys(short.as_bytes()), [named]);
    let named = KeyError::ShortKey { id: "\"empty\"".to_owned(), found: 0 };
    assert_eq!(Keyring::short_keys(set(key("empty", b"")).as_bytes()), [named]);
    assert_eq!(keyring.replace(short.as_bytes(), Trust::All), Ok(1));
    let alone = json!({"keys": [key("short", b"abc")]}).to_string();
    assert_eq!(keyring.replace(alone.as_bytes(), Trust::All), Ok(0));
    assert!(keyring.is_empty());
    let unnamed = set(json!({"kty": "oct", "k": base64(&[7; 31])}));
    let refused = Keyring::short_keys(unnamed.as_bytes()).remove(0);
    assert!(refused.to_string().contains("number 2"), "{refused}");
    let other_use = set(json!({"kty": "oct", "use": "enc", "k": base64(b"abc")}));
    assert_eq!(keyring.replace(other_use.as_bytes(), Trust::All), Ok(1), "signs nothing");
}

#[test]
fn a_jwk_set_may_begin_with_a_bom() {
    let keyring = Keyring::new(Requirements::default());
    let set = json!({"keys": [{"kty": "oct", "k": base64(SECRET)}]}).to_string();
    assert_eq!(keyring.replace(format!("\u{feff}{set}").as_bytes(), Trust::All), Ok(1));
    let wide: Vec<u8> =
        format!("\u{feff}{set}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(keyring.replace(&wide, Trust::All), Ok(1));
}

#[test]
fn our_own_tokens_are_accepted() {
    let claims = Claims {
        role: Role::Mod,
        is_signed_url: false,
        issued_s: Some(NOW_S - 10),
        id: Some("j1".to_owned()),
        ..Claims::of_signed_url(&room("live/c"), Capability::Watch, NOW_S)
    };
    let token = sign(&claims, Some("k1"), SECRET).unwrap();
    assert_eq!(watch(&access(), &token), Ok(claims.clone()));
    let keyring = Keyring::new(Requirements::default());
    keyring.set_secrets([&[7; 32][..], SECRET]).unwrap();
    assert_eq!(keyring.verify(&token, NOW_S), Ok(claims.clone()), "by the second secret");
    keyring.set_secrets([&[7; 32][..]]).unwrap();
    assert_eq!(keyring.verify(&token, NOW_S), Err(AuthError::UnknownKey), "its secret is retired");
    assert!(sign(&claims, None, b"short").is_err());
}

fn tencent() -> TxKeys {
    TxKeys {
        primary: "e12c46f2612d5106e2034781ab261ca3".to_owned(),
        backup: Some("backup".to_owned()),
        grace_s: 0,
    }
}

/// The vector of Tencent Cloud's documentation.
#[test]
fn tx_secret_is_valid_until_tx_time() {
    let access = Access { push: Some(tencent()), ..Access::default() };
    let query = "txSecret=f85a2ab363fe4deaffef9754d79da6fe&txTime=5C271099";
    assert_eq!(tencent().sign(&room("live/test"), 0x5C27_1099), query);
    let credentials = Credentials { query, ..Credentials::default() };
    let publish = |name: &str, now_s| access.publish(&room(name), credentials, now_s);
    assert!(publish("live/test", 0x5C27_1099).is_ok());
    assert_eq!(publish("live/test", 0x5C27_109A), Err(AuthError::Expired));
    assert_eq!(publish("live/tess", 0), Err(AuthError::BadSignature));
    assert_eq!(
        access.watch(&room("live/test"), credentials, 0),
        Err(AuthError::Missing),
        "to push only"
    );
}

#[test]
fn the_time_of_a_signed_url_may_be_decimal() {
    for (time, expires_s) in [
        ("1545000000", 1_545_000_000),
        ("2545000000", 2_545_000_000),
        ("5C271099", 0x5C27_1099),
        ("72345678", 0x7234_5678),
        ("005C271099", 0x5C27_1099),
        ("15450000AB", 0x15_4500_00AB),
    ] {
        let digest = ring::digest::digest(
            &ring::digest::SHA256,
            format!("{}c{time}", tencent().primary).as_bytes(),
        );
        let hex: String = digest.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
        let query = format!("txSecret={hex}&txTime={time}");
        let signed = TxSigned::find(&query).unwrap();
        assert_eq!(signed.expires_s, expires_s, "{time}");
        assert_eq!(tencent().check(&room("live/c"), &signed, expires_s), Ok(()), "{time}");
        let late = tencent().check(&room("live/c"), &signed, expires_s + 1);
        assert_eq!(late, Err(AuthError::Expired), "{time}");
    }
}

#[test]
fn tx_secret_accepts_backup_key_sha256_grace() {
    let mut keys = tencent();
    keys.grace_s = 60;
    let by_backup =
        TxKeys { primary: "backup".to_owned(), ..tencent() }.sign(&room("live/c"), NOW_S);
    let signed = TxSigned::find(&by_backup).unwrap();
    assert_eq!(keys.check(&room("live/c"), &signed, NOW_S + 60), Ok(()));
    assert_eq!(keys.check(&room("live/c"), &signed, NOW_S + 61), Err(AuthError::Expired));
    let digest = ring::digest::digest(&ring::digest::SHA256, b"backupc5C271099");
    let hex: String = digest.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
    let query = format!("txTime=5C271099&txSecret={hex}");
    assert_eq!(keys.check(&room("live/c"), &TxSigned::find(&query).unwrap(), 0), Ok(()));
    for query in
        ["txSecret=a", "txTime=1", "txSecret=a&txTime=xyz", "txSecret=a&txTime=11112222333344445"]
    {
        assert_eq!(TxSigned::find(query), None, "{query}");
    }
}

#[test]
fn no_key_is_shown() {
    let access = Access { push: Some(tencent()), play: Some(tencent()), ..access() };
    let shown = format!("{access:?}");
    assert!(
        !shown.contains("e12c46f2") && !shown.contains("backup") && !shown.contains("0123456789")
    );
}

#[tokio::test]
async fn tokens_wait_for_the_denylist() {
    let access = Access { denylist: Arc::new(Denylist::unknown()), ..access() };
    let room = RoomId::parse("live/c").unwrap();
    let token =
        sign(&Claims::of_signed_url(&room, Capability::Watch, 2_000), None, SECRET).unwrap();
    let credentials = Credentials { token: Some(&token), ..Credentials::default() };
    assert_eq!(access.watch(&room, credentials, 1_000), Err(AuthError::Unchecked));
    assert!(access.denylist.may_forbid(&room, 1_000));
    let (known, ()) = tokio::join!(access.denylist.known(), async { access.denylist.mark_known() });
    assert_eq!(known, Ok(()));
    assert!(access.watch(&room, credentials, 1_000).is_ok());
    assert!(!access.denylist.may_forbid(&room, 1_000));
}
