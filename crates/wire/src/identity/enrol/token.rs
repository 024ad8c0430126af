//! Join tokens as text.
//!
//! `twjoin1-ID-SECRET-CA` yields a certificate. `twjoin2-ID-SECRET-CA-ROLES-ADDRESS` also yields the settings and secrets
//! of those roles. All fields are hexadecimal, so no shell expands them.

use std::{net::SocketAddr, path::Path};

use ring::digest::{SHA256, digest};
use rustls_pki_types::CertificateDer;

use super::super::{IdentityError, PemSource};
use crate::control::{KeyId, Roles};

/// Hexadecimal digits of the secret.
const SECRET_DIGITS: usize = 40;

/// In the place of a join token's name: the secret is the token that Kubernetes gave the pod.
pub const POD_TOKEN: KeyId = KeyId(0);

/// Token that an operator hands to a new node: good once, for a while, at one cluster.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// Its public name.
    pub id: KeyId,
    /// The holder's secret, in hexadecimal digits.
    pub secret: String,
    /// The CA to trust.
    pub ca: Fingerprint,
    /// Present in tokens for `tidewater join`.
    pub invitation: Option<Invitation>,
}

/// What a node needs to join without a configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Invitation {
    /// The roles that it may take.
    pub roles: Roles,
    /// TCP address of a node that signs.
    pub address: SocketAddr,
}

impl JoinToken {
    /// The text whose hash the cluster stores.
    #[must_use]
    pub fn key(&self) -> String {
        key_of(&self.secret, self.invitation.map(|invitation| invitation.roles))
    }
}

/// The text whose hash the cluster stores for a token. It covers the roles, so a holder cannot add one.
#[must_use]
pub fn key_of(secret: &str, roles: Option<Roles>) -> String {
    roles.map_or_else(|| secret.to_owned(), |roles| format!("{secret}:{}", roles.0))
}

/// The roles that a result of [`key_of`] covers.
#[must_use]
pub fn roles_of(key: &str) -> Option<Roles> {
    key.rsplit_once(':')?.1.parse().ok().map(Roles)
}

/// SHA-256 of a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fingerprint(pub(super) [u8; 32]);

impl Fingerprint {
    pub(super) fn of(certificate: &CertificateDer<'_>) -> Self {
        let mut bytes = [0; 32];
        bytes.copy_from_slice(digest(&SHA256, certificate).as_ref());
        Self(bytes)
    }

    /// Of the first certificate of a CA's file.
    ///
    /// # Errors
    /// [`IdentityError`] if the file cannot be read or holds none.
    pub fn of_file(path: &Path) -> Result<Self, IdentityError> {
        let found = PemSource::read(path)?.certificates()?;
        found
            .first()
            .map(Self::of)
            .ok_or(IdentityError::NoCertificate { name: path.display().to_string() })
    }

    /// Of all certificates of a file, sorted.
    ///
    /// # Errors
    /// [`IdentityError`] if the file cannot be read or holds none.
    pub fn all_of_file(path: &Path) -> Result<Vec<Self>, IdentityError> {
        let mut all: Vec<_> = PemSource::read(path)?.certificates()?.iter().map(Self::of).collect();
        all.sort_by_key(|fingerprint| fingerprint.0);
        Ok(all)
    }
}

impl std::fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl std::fmt::Display for JoinToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { id, secret, ca, invitation } = self;
        let Some(Invitation { roles, address }) = invitation else {
            return write!(f, "twjoin1-{id}-{secret}-{ca}");
        };
        write!(f, "twjoin2-{id}-{secret}-{ca}-{:02x}-", roles.0)?;
        address.to_string().bytes().try_for_each(|byte| write!(f, "{byte:02x}"))?;
        // Without a terminator, a token that is cut short could name another port.
        f.write_str("00")
    }
}

impl std::fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JoinToken").field("id", &self.id).finish_non_exhaustive()
    }
}

/// A text that is no join token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("not a join token; copy the whole string that begins with twjoin")]
pub struct InvalidJoinToken;

impl std::str::FromStr for JoinToken {
    type Err = InvalidJoinToken;

    fn from_str(text: &str) -> Result<Self, InvalidJoinToken> {
        parse(text.trim()).ok_or(InvalidJoinToken)
    }
}

fn parse(text: &str) -> Option<JoinToken> {
    let (id, secret, ca, invitation) = match text.split('-').collect::<Vec<_>>()[..] {
        ["twjoin1", id, secret, ca] => (id, secret, ca, None),
        ["twjoin2", id, secret, ca, roles, address] => {
            let [roles] = hex(roles)?.try_into().ok()?;
            let address =
                String::from_utf8(hex(address)?).ok()?.strip_suffix('\0')?.parse().ok()?;
            (id, secret, ca, Some(Invitation { roles: Roles(roles), address }))
        }
        _ => return None,
    };
    let id = KeyId(u64::from_be_bytes(hex(id)?.try_into().ok()?));
    let ca = Fingerprint(hex(ca)?.try_into().ok()?);
    (hex(secret)?.len() * 2 == SECRET_DIGITS).then(|| JoinToken {
        id,
        secret: secret.to_owned(),
        ca,
        invitation,
    })
}

fn hex(text: &str) -> Option<Vec<u8>> {
    let digit = |byte: u8| b"0123456789abcdef".iter().position(|digit| *digit == byte);
    let (pairs, []) = text.as_bytes().as_chunks() else { return None };
    pairs.iter().map(|[high, low]| Some((digit(*high)? << 4 | digit(*low)?) as u8)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn join_token_round_trips() {
        let invitation = Invitation { roles: Roles::EDGE, address: "[::1]:7400".parse().unwrap() };
        for (invitation, length) in [(None, 130), (Some(invitation), 156)] {
            let (secret, ca) = ("5".repeat(SECRET_DIGITS), Fingerprint([0xc4; 32]));
            let token = JoinToken { id: KeyId(0xa1), secret, ca, invitation };
            let text = token.to_string();
            assert_eq!(text.len(), length);
            assert_eq!(format!(" {text}\n").parse(), Ok(token.clone()));
            assert!(!format!("{token:?}").contains(&token.secret));
            let cut = (0..text.len()).map(|end| text[..end].to_owned());
            for bad in
                cut.chain([format!("{text}-1"), text.replace('5', "G"), text.replace("55", "é")])
            {
                assert_eq!(bad.parse::<JoinToken>(), Err(InvalidJoinToken), "{bad}");
            }
        }
    }
}
