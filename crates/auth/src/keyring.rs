//! The keys whose signatures are accepted, and the one that signs.
//!
//! Two kinds: secrets shared with the application ([`Keyring::set_secrets`]), and the set of an issuer,
//! which is replaced as a whole when the issuer changes its keys ([`Keyring::replace`]). The callers read that set;
//! a token signed by a key that is not known yet can wait for them ([`Keyring::renewed`]).

use std::sync::Arc;

use arc_swap::ArcSwap;
use base::text_file;
use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, PublicKeyUse};
use jsonwebtoken::{Algorithm, DecodingKey, EncodingKey, Header, Validation};
use serde::Deserialize;

use crate::renewal::Renewal;
use crate::token::{Claims, MAX_TOKEN_BYTES};
use crate::verified::Verified;
use crate::{AuthError, provider};

/// Most keys of a ring: an issuer's, while it rotates them, several times over.
pub const MAX_KEYS: usize = 64;

/// Shortest shared secret: what HS256 is as strong as (RFC 7518 section 3.2).
pub const MIN_SECRET_BYTES: usize = 32;

/// Reasons why a key cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeyError {
    /// A shared secret is too short to be one.
    #[error("a token secret has {found} bytes; at least {MIN_SECRET_BYTES} are required")]
    ShortSecret {
        /// Its length.
        found: usize,
    },
    /// A shared secret of a JWK set is too short to be one.
    #[error(
        "JWK set: the HS256 key {id} has {found} bytes and is not used; replace it with one of at least {MIN_SECRET_BYTES}"
    )]
    ShortKey {
        /// Its `kid`, quoted, or its place in the set.
        id: String,
        /// Its length.
        found: usize,
    },
    /// The JWK set cannot be read (RFC 7517).
    #[error("JWK set: {0}")]
    Malformed(String),
    /// It has too many keys.
    #[error("JWK set: over {MAX_KEYS} keys")]
    TooMany,
    /// None of its keys is of use.
    #[error("JWK set: no key for HS256, ES256, EdDSA or RS256 among {0}")]
    NoneUsable(usize),
}

/// Required claims of a token besides its signature.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Requirements {
    /// The `iss` it must have, if any.
    pub issuer: Option<String>,
    /// The `aud` it must name, if any.
    pub audience: Option<String>,
}

/// Keys of a JWK set that are taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trust {
    /// All: it came in a file of the operator's.
    All,
    /// Public ones: it came over a network, where a shared secret would be none.
    Public,
}

/// Keys by their ids.
#[derive(Debug, Default)]
pub struct Keyring {
    /// Secrets shared with the application.
    own: ArcSwap<Vec<Key>>,
    /// The issuer's.
    issued: ArcSwap<Vec<Key>>,
    requirements: Requirements,
    verified: Verified,
    renewal: Renewal,
}

#[derive(Debug, Clone)]
struct Key {
    /// The `kid` it goes by; without one it is tried for every token of its algorithm.
    id: Option<String>,
    algorithm: Algorithm,
    key: DecodingKey,
}

impl Keyring {
    /// A ring without keys, which accepts nothing.
    #[must_use]
    pub fn new(requirements: Requirements) -> Self {
        provider::install();
        Self { requirements, ..Self::default() }
    }

    /// Replaces the secrets shared with the application, for HS256.
    ///
    /// # Errors
    /// When one is too short. Then the ring is as it was.
    pub fn set_secrets<'a>(
        &self,
        secrets: impl IntoIterator<Item = &'a [u8]>,
    ) -> Result<(), KeyError> {
        let key = |secret: &[u8]| match secret.len() {
            found @ ..MIN_SECRET_BYTES => Err(KeyError::ShortSecret { found }),
            _ => Ok(Key {
                id: None,
                algorithm: Algorithm::HS256,
                key: DecodingKey::from_secret(secret)
                    .map_err(|error| KeyError::Malformed(error.to_string()))?,
            }),
        };
        self.own.store(Arc::new(secrets.into_iter().map(key).collect::<Result<_, _>>()?));
        self.verified.clear();
        Ok(())
    }

    /// Takes the keys of a JWK set for the issuer's, in place of those it had; how many. Keys for other
    /// algorithms and uses are passed over, as an issuer may have some, and so are [short ones](Self::short_keys).
    ///
    /// # Errors
    /// When it cannot be read, or has no key of a known kind. Then the ring is as it was.
    pub fn replace(&self, json: &[u8], trust: Trust) -> Result<usize, KeyError> {
        let (keys, _) = read_set(json, trust)?;
        let count = keys.len();
        self.issued.store(Arc::new(keys));
        // Tokens signed by the old keys are no longer known to be good.
        self.verified.clear();
        Ok(count)
    }

    /// The shared secrets of a JWK set that are too short to be used.
    #[must_use]
    pub fn short_keys(json: &[u8]) -> Vec<KeyError> {
        read_set(json, Trust::All).map(|(_, short)| short).unwrap_or_default()
    }

    /// Whether there is no key.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.own.load().is_empty() && self.issued.load().is_empty()
    }

    /// Whether an issuer's keys are read again, and when that is asked for.
    #[must_use]
    pub fn renewal(&self) -> &Renewal {
        &self.renewal
    }

    /// Waits, after [`AuthError::UnknownKey`], until the issuer's keys have been read again; true when asking
    /// a second time is worth it. Never long: see [`Renewal`].
    pub async fn renewed(&self) -> bool {
        self.renewal.ask().await
    }

    /// Reads a token whose signature, time, issuer and audience are as they must be.
    ///
    /// # Errors
    /// [`AuthError`] says what is not.
    pub fn verify(&self, token: &str, now_s: u64) -> Result<Claims, AuthError> {
        if let Some(claims) = self.verified.get(token, now_s) {
            claims.in_time(now_s)?;
            return Ok(Claims::clone(&claims));
        }
        if token.len() > MAX_TOKEN_BYTES {
            return Err(AuthError::Malformed(format!("over {MAX_TOKEN_BYTES} bytes")));
        }
        let round = self.verified.round(token);
        let claims = self.verify_anew(token, now_s)?;
        self.verified.keep(token, claims.clone().into(), round, now_s);
        Ok(claims)
    }

    /// As [`Self::verify`], whether or not the token was seen before.
    ///
    /// # Errors
    /// As [`Self::verify`].
    pub fn verify_anew(&self, token: &str, now_s: u64) -> Result<Claims, AuthError> {
        let header = jsonwebtoken::decode_header(token)
            .map_err(|_| AuthError::Malformed("not a JWT".to_owned()))?;
        if let Some(extensions) = &header.crit {
            // None is understood here, so none may be critical: RFC 7515 section 4.1.11.
            let named = extensions.first().map_or("", String::as_str);
            let why = format!("its header has the unsupported critical extension {named:?}");
            return Err(AuthError::Malformed(why));
        }
        let claims = self.signed(token, &header)?;
        claims.in_time(now_s)?;
        let Requirements { issuer, audience } = &self.requirements;
        if issuer.is_some() && *issuer != claims.issuer {
            return Err(AuthError::NotForUs("issuer"));
        }
        match (audience, &claims.audience) {
            (Some(us), Some(named)) if !named.names(us) => Err(AuthError::NotForUs("audience")),
            (Some(_), None) => Err(AuthError::NotForUs("audience")),
            _ => Ok(claims),
        }
    }

    fn signed(&self, token: &str, header: &Header) -> Result<Claims, AuthError> {
        // The key decides which algorithm verifies, never the token: RFC 8725 section 3.1.
        let mut validation = Validation::new(header.alg);
        validation.required_spec_claims.clear();
        // Time, issuer and audience are looked at above, by the time that was given.
        validation.validate_exp = false;
        validation.validate_nbf = false;
        validation.validate_aud = false;
        let (own, issued) = (self.own.load(), self.issued.load());
        let keys = || own.iter().chain(issued.iter());
        for key in keys().filter(|key| key.may_have_signed(header)) {
            validation.algorithms = vec![key.algorithm];
            match jsonwebtoken::decode::<Claims>(token, &key.key, &validation) {
                Ok(found) => return Ok(found.claims),
                Err(error) => {
                    if let jsonwebtoken::errors::ErrorKind::Json(why) = error.kind() {
                        // The signature holds: the issuer may be told what is wrong.
                        return Err(AuthError::Malformed(why.to_string()));
                    }
                }
            }
        }
        match &header.kid {
            Some(named) if !keys().any(|key| key.id.as_ref() == Some(named)) => {
                Err(AuthError::UnknownKey)
            }
            // The issuer has not been heard yet.
            _ if issued.is_empty() && self.renewal.is_followed() => Err(AuthError::UnknownKey),
            _ => Err(AuthError::BadSignature),
        }
    }
}

/// The usable keys of a JWK set, and its short secrets.
fn read_set(json: &[u8], trust: Trust) -> Result<(Vec<Key>, Vec<KeyError>), KeyError> {
    provider::install();
    let json = text_file::decode(json).map_err(|error| KeyError::Malformed(error.to_string()))?;
    let set: serde_json::Value =
        serde_json::from_str(&json).map_err(|error| KeyError::Malformed(error.to_string()))?;
    let listed = set.get("keys").and_then(serde_json::Value::as_array);
    let listed = listed.ok_or_else(|| KeyError::Malformed("it has no \"keys\"".to_owned()))?;
    if listed.len() > MAX_KEYS {
        return Err(KeyError::TooMany);
    }
    let (mut keys, mut short) = (Vec::new(), Vec::new());
    // Key by key, so that one of an unknown kind does not cost the rest.
    for (at, listed) in listed.iter().enumerate() {
        let Ok(jwk) = Jwk::deserialize(listed) else { continue };
        let Some(algorithm) = accepted_algorithm(&jwk) else { continue };
        match (algorithm, trust) {
            (Algorithm::HS256, Trust::Public) => {}
            (Algorithm::HS256, _) if let Some(error) = short_secret(&jwk, at) => short.push(error),
            _ if let Ok(key) = DecodingKey::from_jwk(&jwk) => {
                keys.push(Key { id: jwk.common.key_id, algorithm, key });
            }
            _ => {}
        }
    }
    if keys.is_empty() && short.is_empty() {
        return Err(KeyError::NoneUsable(listed.len()));
    }
    Ok((keys, short))
}

/// The algorithm of the key, if it verifies signatures of one that is accepted.
fn accepted_algorithm(jwk: &Jwk) -> Option<Algorithm> {
    let algorithm = match &jwk.algorithm {
        AlgorithmParameters::OctetKey(_) => Algorithm::HS256,
        AlgorithmParameters::RSA(_) => Algorithm::RS256,
        AlgorithmParameters::EllipticCurve(key) if key.curve == EllipticCurve::P256 => {
            Algorithm::ES256
        }
        AlgorithmParameters::OctetKeyPair(key) if key.curve == EllipticCurve::Ed25519 => {
            Algorithm::EdDSA
        }
        _ => return None,
    };
    let common = &jwk.common;
    let signs = matches!(common.public_key_use, None | Some(PublicKeyUse::Signature));
    let agrees = common.key_algorithm.is_none_or(|named| named == algorithm.into());
    (signs && agrees).then_some(algorithm)
}

/// The error for a shared secret that is too short. `at` is its index in the set.
fn short_secret(jwk: &Jwk, at: usize) -> Option<KeyError> {
    let found = match &jwk.algorithm {
        // The library decodes no empty secret.
        AlgorithmParameters::OctetKey(key) if key.value.is_empty() => 0,
        _ => DecodingKey::from_jwk(jwk).ok()?.try_get_as_bytes().map_or(0, <[u8]>::len),
    };
    let place = || format!("without kid, number {}", at + 1);
    let id = jwk.common.key_id.as_ref().map_or_else(place, |id| format!("{id:?}"));
    (found < MIN_SECRET_BYTES).then_some(KeyError::ShortKey { id, found })
}

impl Key {
    fn may_have_signed(&self, header: &Header) -> bool {
        let same_key = match (&self.id, &header.kid) {
            (Some(own), Some(named)) => own == named,
            _ => true,
        };
        same_key && self.algorithm == header.alg
    }
}

/// Signs a token with a shared secret, by HS256.
///
/// # Errors
/// When the secret is too short.
pub fn sign(claims: &Claims, id: Option<&str>, secret: &[u8]) -> Result<String, KeyError> {
    if secret.len() < MIN_SECRET_BYTES {
        return Err(KeyError::ShortSecret { found: secret.len() });
    }
    provider::install();
    let mut header = Header::new(Algorithm::HS256);
    header.kid = id.map(str::to_owned);
    EncodingKey::from_secret(secret)
        .and_then(|key| jsonwebtoken::encode(&header, claims, &key))
        .map_err(|error| KeyError::Malformed(error.to_string()))
}
