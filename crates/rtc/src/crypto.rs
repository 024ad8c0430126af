//! The cryptography of WebRTC on ring, in the form that str0m takes.
//!
//! One self-signed certificate serves all sessions of a process; peers verify it by the fingerprint in the SDP.

mod dtls;
mod primitives;
mod srtp;

use std::sync::{Arc, LazyLock};

use rand::distr::{Alphanumeric, SampleString as _};
use str0m::config::{CryptoProvider, DtlsCert};
use str0m::{IceCreds, RtcConfig};

pub(crate) use self::dtls::{AgreedKeys, with_keys};

static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
    Arc::new(CryptoProvider {
        srtp_provider: &Ring,
        sha1_hmac_provider: &Ring,
        sha1_provider: &Ring,
        sha256_provider: &Ring,
        dtls_provider: &Ring,
    })
});

static CERTIFICATE: LazyLock<DtlsCert> =
    LazyLock::new(|| certificate().expect("the system's random source works"));

/// Implements the stateless traits of both libraries.
#[derive(Debug)]
struct Ring;

/// A configuration with this cryptography, and without codecs or header extensions.
pub(crate) fn config() -> RtcConfig {
    RtcConfig::new()
        .set_crypto_provider(Arc::clone(&PROVIDER))
        .set_dtls_cert(CERTIFICATE.clone())
        .set_local_ice_credentials(ice_credentials())
        .clear_codecs()
        .clear_extension_map()
}

/// The library's own come from a generator that is not cryptographic.
pub(crate) fn ice_credentials() -> IceCreds {
    IceCreds { ufrag: secret(16), pass: secret(32) }
}

/// Random letters and digits.
pub(crate) fn secret(length: usize) -> String {
    Alphanumeric.sample_string(&mut rand::rng(), length)
}

fn certificate() -> Result<DtlsCert, rcgen::Error> {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let certificate = rcgen::CertificateParams::default().self_signed(&key)?;
    Ok(DtlsCert { certificate: certificate.der().to_vec(), private_key: key.serialize_der() })
}
