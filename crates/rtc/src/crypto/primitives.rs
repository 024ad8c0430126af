//! The primitives of the one DTLS suite that WebRTC requires: ECDHE, ECDSA, AES-128-GCM and SHA-256 (RFC 8827, 6.5).
//!
//! DTLS 1.3 is not offered, but the library's self-test demands a suite of it.

use std::panic::AssertUnwindSafe;

use dimpl::crypto::{
    Aad, ActiveKeyExchange, Buf, Cipher, CryptoProvider, Dtls12CipherSuite, Dtls13CipherSuite,
    HashAlgorithm, HashContext, HashProvider, HmacProvider, KeyProvider, NamedGroup, Nonce,
    SecureRandom, SignatureAlgorithm, SignatureVerifier, SigningKey, SupportedDtls12CipherSuite,
    SupportedDtls13CipherSuite, SupportedKxGroup, TmpBuf,
};
use dimpl::{CryptoError, CryptoOperation};
use ring::rand::{SecureRandom as _, SystemRandom};
use ring::signature::{self, EcdsaKeyPair, UnparsedPublicKey};
use ring::{aead, agreement, digest, hmac};

use super::Ring;

/// Length of an uncompressed point of P-256.
const P256_KEY_BYTES: usize = 65;

pub(super) fn provider() -> CryptoProvider {
    CryptoProvider {
        kx_groups: &[&Group(NamedGroup::X25519), &Group(NamedGroup::Secp256r1)],
        signature_verification: &Ring,
        key_provider: &Ring,
        secure_random: &Ring,
        hash_provider: &Ring,
        hmac_provider: &Ring,
        cipher_suites: &[&Ring],
        dtls13_cipher_suites: &[&Ring],
    }
}

fn failed<E>(operation: CryptoOperation) -> impl FnOnce(E) -> CryptoError {
    move |_| CryptoError::OperationFailed(operation)
}

fn replace(out: &mut Buf, bytes: &[u8]) {
    out.clear();
    out.extend_from_slice(bytes);
}

impl SupportedDtls12CipherSuite for Ring {
    fn suite(&self) -> Dtls12CipherSuite {
        Dtls12CipherSuite::ECDHE_ECDSA_AES128_GCM_SHA256
    }

    fn hash_algorithm(&self) -> HashAlgorithm {
        HashAlgorithm::SHA256
    }

    fn key_lengths(&self) -> (usize, usize, usize) {
        (0, 16, 4)
    }

    fn explicit_nonce_len(&self) -> usize {
        8
    }

    fn tag_len(&self) -> usize {
        aead::MAX_TAG_LEN
    }

    fn create_cipher(&self, key: &[u8]) -> Result<Box<dyn Cipher>, CryptoError> {
        let key = aead::UnboundKey::new(&aead::AES_128_GCM, key)
            .map_err(failed(CryptoOperation::CreateCipher))?;
        Ok(Box::new(Records(aead::LessSafeKey::new(key))))
    }
}

impl SupportedDtls13CipherSuite for Ring {
    fn suite(&self) -> Dtls13CipherSuite {
        Dtls13CipherSuite::AES_128_GCM_SHA256
    }

    fn hash_algorithm(&self) -> HashAlgorithm {
        HashAlgorithm::SHA256
    }

    fn key_len(&self) -> usize {
        16
    }

    fn iv_len(&self) -> usize {
        aead::NONCE_LEN
    }

    fn tag_len(&self) -> usize {
        aead::MAX_TAG_LEN
    }

    fn create_cipher(&self, key: &[u8]) -> Result<Box<dyn Cipher>, CryptoError> {
        SupportedDtls12CipherSuite::create_cipher(self, key)
    }

    fn encrypt_sn(&self, key: &[u8], sample: &[u8; 16]) -> [u8; 16] {
        super::srtp::encrypt_block::<aes::Aes128>(key, sample)
    }
}

#[derive(Debug)]
struct Records(aead::LessSafeKey);

impl Cipher for Records {
    fn encrypt(&mut self, text: &mut Buf, aad: Aad, nonce: Nonce) -> Result<(), CryptoError> {
        let sealed = self.0.seal_in_place_append_tag(unique(&nonce)?, aead::Aad::from(&*aad), text);
        sealed.map_err(failed(CryptoOperation::Encrypt))
    }

    fn decrypt(&mut self, text: &mut TmpBuf, aad: Aad, nonce: Nonce) -> Result<(), CryptoError> {
        let opened = self.0.open_in_place(unique(&nonce)?, aead::Aad::from(&*aad), text.as_mut());
        let length = opened.map_err(failed(CryptoOperation::Decrypt))?.len();
        text.truncate(length);
        Ok(())
    }
}

fn unique(nonce: &[u8]) -> Result<aead::Nonce, CryptoError> {
    aead::Nonce::try_assume_unique_for_key(nonce).or(Err(CryptoError::InvalidNonce))
}

#[derive(Debug)]
struct Group(NamedGroup);

impl SupportedKxGroup for Group {
    fn name(&self) -> NamedGroup {
        self.0
    }

    fn start_exchange(&self, _: Buf) -> Result<Box<dyn ActiveKeyExchange>, CryptoError> {
        let curve =
            if self.0 == NamedGroup::X25519 { &agreement::X25519 } else { &agreement::ECDH_P256 };
        let private = agreement::EphemeralPrivateKey::generate(curve, &SystemRandom::new())
            .map_err(failed(CryptoOperation::GenerateEphemeralKey))?;
        let public =
            private.compute_public_key().map_err(failed(CryptoOperation::ComputePublicKey))?;
        Ok(Box::new(Exchange { group: self.0, private: AssertUnwindSafe(private), public }))
    }
}

#[derive(Debug)]
struct Exchange {
    group: NamedGroup,
    private: AssertUnwindSafe<agreement::EphemeralPrivateKey>,
    public: agreement::PublicKey,
}

impl ActiveKeyExchange for Exchange {
    fn pub_key(&self) -> &[u8] {
        self.public.as_ref()
    }

    fn complete(self: Box<Self>, peer: &[u8], out: &mut Buf) -> Result<(), CryptoError> {
        let peer = agreement::UnparsedPublicKey::new(self.private.algorithm(), peer);
        let agreed =
            agreement::agree_ephemeral(self.private.0, &peer, |secret| replace(out, secret));
        agreed.or(Err(CryptoError::InvalidPublicKey(self.group)))
    }

    fn group(&self) -> NamedGroup {
        self.group
    }
}

impl SignatureVerifier for Ring {
    fn verify_signature(
        &self,
        certificate: &[u8],
        data: &[u8],
        signed: &[u8],
        hash: HashAlgorithm,
        kind: SignatureAlgorithm,
    ) -> Result<(), CryptoError> {
        let (_, certificate) = x509_parser::parse_x509_certificate(certificate)
            .or(Err(CryptoError::CertificateParseFailed))?;
        let key = &certificate.public_key().subject_public_key.data;
        let algorithm = match (kind, hash, key.len() == P256_KEY_BYTES) {
            (SignatureAlgorithm::ECDSA, HashAlgorithm::SHA256, true) => {
                &signature::ECDSA_P256_SHA256_ASN1
            }
            (SignatureAlgorithm::ECDSA, HashAlgorithm::SHA384, true) => {
                &signature::ECDSA_P256_SHA384_ASN1
            }
            (SignatureAlgorithm::ECDSA, HashAlgorithm::SHA256, false) => {
                &signature::ECDSA_P384_SHA256_ASN1
            }
            (SignatureAlgorithm::ECDSA, HashAlgorithm::SHA384, false) => {
                &signature::ECDSA_P384_SHA384_ASN1
            }
            _ => return Err(CryptoError::UnsupportedSignaturePair { signature: kind, hash }),
        };
        UnparsedPublicKey::new(algorithm, key)
            .verify(data, signed)
            .map_err(failed(CryptoOperation::VerifySignature))
    }
}

impl KeyProvider for Ring {
    fn load_private_key(&self, pkcs8: &[u8]) -> Result<Box<dyn SigningKey>, CryptoError> {
        let algorithm = &signature::ECDSA_P256_SHA256_ASN1_SIGNING;
        let key = EcdsaKeyPair::from_pkcs8(algorithm, pkcs8, &SystemRandom::new());
        Ok(Box::new(Key(key.or(Err(CryptoError::InvalidPrivateKey))?)))
    }
}

#[derive(Debug)]
struct Key(EcdsaKeyPair);

impl SigningKey for Key {
    fn sign(&mut self, data: &[u8], hash: HashAlgorithm, out: &mut Buf) -> Result<(), CryptoError> {
        if hash != self.hash_algorithm() {
            return Err(CryptoError::SigningKeyHashMismatch {
                key_hash: self.hash_algorithm(),
                requested: hash,
            });
        }
        let signed =
            self.0.sign(&SystemRandom::new(), data).map_err(failed(CryptoOperation::Sign))?;
        replace(out, signed.as_ref());
        Ok(())
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }

    fn hash_algorithm(&self) -> HashAlgorithm {
        HashAlgorithm::SHA256
    }

    fn supported_hash_algorithms(&self) -> &[HashAlgorithm] {
        &[HashAlgorithm::SHA256]
    }
}

impl SecureRandom for Ring {
    fn fill(&self, buffer: &mut [u8]) -> Result<(), CryptoError> {
        SystemRandom::new().fill(buffer).map_err(failed(CryptoOperation::FillRandom))
    }
}

impl HashProvider for Ring {
    fn create_hash(&self, hash: HashAlgorithm) -> Box<dyn HashContext> {
        let algorithm =
            if hash == HashAlgorithm::SHA384 { &digest::SHA384 } else { &digest::SHA256 };
        Box::new(Hash(digest::Context::new(algorithm)))
    }
}

struct Hash(digest::Context);

impl std::fmt::Debug for Hash {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.algorithm().fmt(f)
    }
}

impl HashContext for Hash {
    fn update(&mut self, data: &[u8]) {
        self.0.update(data);
    }

    fn clone_and_finalize(&self, out: &mut Buf) {
        replace(out, self.0.clone().finish().as_ref());
    }
}

impl HmacProvider for Ring {
    fn hmac(
        &self,
        hash: HashAlgorithm,
        key: &[u8],
        data: &[u8],
        out: &mut [u8],
    ) -> Result<usize, CryptoError> {
        let algorithm = match hash {
            HashAlgorithm::SHA256 => hmac::HMAC_SHA256,
            HashAlgorithm::SHA384 => hmac::HMAC_SHA384,
            _ => return Err(CryptoError::UnsupportedHmacHash(hash)),
        };
        let tag = hmac::sign(&hmac::Key::new(algorithm, key), data);
        let out = out.get_mut(..tag.as_ref().len()).ok_or(CryptoError::HkdfOutputTooLong)?;
        out.copy_from_slice(tag.as_ref());
        Ok(out.len())
    }
}
