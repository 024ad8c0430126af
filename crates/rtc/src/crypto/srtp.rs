//! The ciphers and digests of SRTP and STUN (RFC 3711, RFC 7714).

use aes::cipher::{BlockCipherEncrypt, KeyInit, KeyIvInit as _, StreamCipher as _};
use aes::{Aes128, Aes256};
use ring::aead::{AES_128_GCM, AES_256_GCM, Aad, Algorithm, LessSafeKey, Nonce, Tag, UnboundKey};
use ring::{digest, hmac};
use str0m::crypto::{
    AeadAes128GcmCipher, AeadAes256GcmCipher, Aes128CmSha1_80Cipher, CryptoError, Sha1HmacProvider,
    Sha1Provider, Sha256Provider, SrtpProvider, SupportedAeadAes128Gcm, SupportedAeadAes256Gcm,
    SupportedAes128CmSha1_80,
};

use super::Ring;

const TAG_BYTES: usize = 16;

impl SrtpProvider for Ring {
    fn aes_128_cm_sha1_80(&self) -> &'static dyn SupportedAes128CmSha1_80 {
        &Self
    }

    fn aead_aes_128_gcm(&self) -> &'static dyn SupportedAeadAes128Gcm {
        &Self
    }

    fn aead_aes_256_gcm(&self) -> &'static dyn SupportedAeadAes256Gcm {
        &Self
    }

    fn srtp_aes_128_ecb_round(&self, key: &[u8], input: &[u8], output: &mut [u8]) {
        output[..16].copy_from_slice(&encrypt_block::<Aes128>(key, input));
    }

    fn srtp_aes_256_ecb_round(&self, key: &[u8], input: &[u8], output: &mut [u8]) {
        output[..16].copy_from_slice(&encrypt_block::<Aes256>(key, input));
    }
}

pub(super) fn encrypt_block<C: KeyInit + BlockCipherEncrypt>(key: &[u8], block: &[u8]) -> [u8; 16] {
    let mut block = aes::cipher::Block::<C>::try_from(block).expect("callers pass one block");
    C::new_from_slice(key).expect("callers pass a key of the cipher").encrypt_block(&mut block);
    fixed(&block)
}

fn fixed<const N: usize>(bytes: &[u8]) -> [u8; N] {
    bytes.try_into().expect("the algorithm's output has this length")
}

impl Sha1Provider for Ring {
    fn sha1(&self, data: &[u8]) -> [u8; 20] {
        fixed(digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, data).as_ref())
    }
}

impl Sha256Provider for Ring {
    fn sha256(&self, data: &[u8]) -> [u8; 32] {
        fixed(digest::digest(&digest::SHA256, data).as_ref())
    }
}

impl Sha1HmacProvider for Ring {
    fn sha1_hmac(&self, key: &[u8], payloads: &[&[u8]]) -> [u8; 20] {
        let mut mac =
            hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, key));
        payloads.iter().for_each(|payload| mac.update(payload));
        fixed(mac.sign().as_ref())
    }
}

/// AES in counter mode.
struct Counter([u8; 16]);

impl std::fmt::Debug for Counter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Counter")
    }
}

impl SupportedAes128CmSha1_80 for Ring {
    fn create_cipher(&self, key: [u8; 16], _: bool) -> Box<dyn Aes128CmSha1_80Cipher> {
        Box::new(Counter(key))
    }
}

impl Aes128CmSha1_80Cipher for Counter {
    fn encrypt(
        &mut self,
        iv: &[u8; 16],
        input: &[u8],
        output: &mut [u8],
    ) -> Result<(), CryptoError> {
        ctr::Ctr128BE::<Aes128>::new(&self.0.into(), iv.into())
            .apply_keystream(copy(input, output)?);
        Ok(())
    }

    fn decrypt(
        &mut self,
        iv: &[u8; 16],
        input: &[u8],
        output: &mut [u8],
    ) -> Result<(), CryptoError> {
        self.encrypt(iv, input, output)
    }
}

#[derive(Debug)]
struct Gcm(LessSafeKey);

impl Gcm {
    fn new(algorithm: &'static Algorithm, key: &[u8]) -> Box<Self> {
        let key = UnboundKey::new(algorithm, key).expect("the key's type has the right length");
        Box::new(Self(LessSafeKey::new(key)))
    }

    fn seal(
        &self,
        iv: &[u8; 12],
        aad: &[u8],
        input: &[u8],
        output: &mut [u8],
    ) -> Result<(), CryptoError> {
        let nonce = Nonce::assume_unique_for_key(*iv);
        let tag = self.0.seal_in_place_separate_tag(nonce, Aad::from(aad), copy(input, output)?);
        copy(tag.map_err(|_| failed())?.as_ref(), &mut output[input.len()..]).map(drop)
    }

    fn open(
        &self,
        iv: &[u8; 12],
        aads: &[&[u8]],
        input: &[u8],
        output: &mut [u8],
    ) -> Result<usize, CryptoError> {
        let (text, tag) = input.split_last_chunk::<TAG_BYTES>().ok_or_else(failed)?;
        let (nonce, aad) = (Nonce::assume_unique_for_key(*iv), Aad::from(aads.concat()));
        let opened = self.0.open_in_place_separate_tag(
            nonce,
            aad,
            Tag::from(*tag),
            copy(text, output)?,
            0..,
        );
        opened.map(|text| text.len()).map_err(|_| failed())
    }
}

/// The library has the same two traits for each key length.
macro_rules! gcm {
    ($factory:ident, $cipher:ident, $key_bytes:literal, $algorithm:ident) => {
        impl $factory for Ring {
            fn create_cipher(&self, key: [u8; $key_bytes], _: bool) -> Box<dyn $cipher> {
                Gcm::new(&$algorithm, &key)
            }
        }

        impl $cipher for Gcm {
            fn encrypt(
                &mut self,
                iv: &[u8; 12],
                aad: &[u8],
                input: &[u8],
                output: &mut [u8],
            ) -> Result<(), CryptoError> {
                self.seal(iv, aad, input, output)
            }

            fn decrypt(
                &mut self,
                iv: &[u8; 12],
                aads: &[&[u8]],
                input: &[u8],
                output: &mut [u8],
            ) -> Result<usize, CryptoError> {
                self.open(iv, aads, input, output)
            }
        }
    };
}

gcm!(SupportedAeadAes128Gcm, AeadAes128GcmCipher, 16, AES_128_GCM);
gcm!(SupportedAeadAes256Gcm, AeadAes256GcmCipher, 32, AES_256_GCM);

/// Copies `input` to the start of `output`, and returns that part.
fn copy<'a>(input: &[u8], output: &'a mut [u8]) -> Result<&'a mut [u8], CryptoError> {
    let output = output.get_mut(..input.len()).ok_or_else(failed)?;
    output.copy_from_slice(input);
    Ok(output)
}

fn failed() -> CryptoError {
    CryptoError::Other("invalid SRTP packet".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// RFC 3711, B.2.
    #[test]
    fn counter_mode_has_the_published_key_stream() {
        let key = 0x2b7e_1516_28ae_d2a6_abf7_1588_09cf_4f3c_u128.to_be_bytes();
        let iv = 0xf0f1_f2f3_f4f5_f6f7_f8f9_fafb_fcfd_0000_u128.to_be_bytes();
        let mut stream = [0; 32];
        Counter(key).encrypt(&iv, &[0; 32], &mut stream).unwrap();
        let blocks =
            [0xe03e_ad09_35c9_5e80_e166_b16d_d92b_4eb4, 0xd235_1316_2b02_d0f7_2a43_a2fe_4a5f_97ab];
        assert_eq!(stream[..], blocks.map(u128::to_be_bytes).concat());
        assert_eq!(encrypt_block::<Aes128>(&key, &iv), stream[..16]);
    }

    fn bytes(hex: &str) -> Vec<u8> {
        let digits = hex.replace(' ', "");
        (0..digits.len())
            .step_by(2)
            .map(|at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap())
            .collect()
    }

    /// Checks both directions with the keys of RFC 7714. `sealed` is the result for 128 and for 256 bits.
    fn check_gcm(iv: &str, aads: &[&[u8]], text: &[u8], sealed: [&str; 2]) {
        let iv = fixed(&bytes(iv));
        macro_rules! check {
            ($profile:ident, $sealed:expr) => {
                let mut cipher =
                    Ring.$profile().create_cipher(std::array::from_fn(|at| at as u8), true);
                let (mut sealed, mut output) = (bytes($sealed), vec![0; text.len() + TAG_BYTES]);
                cipher.encrypt(&iv, &aads.concat(), text, &mut output).unwrap();
                assert_eq!(output, sealed);
                let length = cipher.decrypt(&iv, aads, &sealed, &mut output).unwrap();
                assert_eq!(output[..length], *text);
                sealed[0] ^= 1;
                assert!(cipher.decrypt(&iv, aads, &sealed, &mut output).is_err());
            };
        }
        check!(aead_aes_128_gcm, sealed[0]);
        check!(aead_aes_256_gcm, sealed[1]);
    }

    /// RFC 7714, section 16: encrypted, then authenticated only.
    #[test]
    fn gcm_matches_the_published_rtp_packets() {
        let (iv, header) = ("51753c65 80c2726f 20718414", bytes("8040f17b 8041f8d3 5501a0b2"));
        let payload = b"Gallia est omnis divisa in partes tres";
        let sealed = [
            "f24de3a3 fb34de6c acba861c 9d7e4bca be633bd5 0d294e6f 42a5f47a \
             51c7d19b 36de3adf 8833899d 7f27beb1 6a9152cf 765ee439 0cce",
            "32b1de78 a822fe12 ef9f78fa 332e33aa b1801238 9a58e2f3 b50b2a02 \
             76ffae0f 1ba63799 b87b7aa3 db36dfff d6b0f9bb 7878d7a7 6c13",
        ];
        check_gcm(iv, &[&header], payload, sealed);
        let tags = ["22493f82 d2bce397 e9d79e3b 19aa4216", "a866d591 0f887463 067ceefe c45215d4"];
        check_gcm(iv, &[&header, payload], &[], tags);
    }

    /// RFC 7714, section 17: encrypted, then authenticated only.
    #[test]
    fn gcm_matches_the_published_rtcp_packets() {
        let (iv, header) = ("51752405 5203726f 207170bb", bytes("81c8000d 4d617273"));
        let report = bytes(
            "4e545031 4e545032 52545020 0000042a 0000e930 4c756e61 \
             deadbeef deadbeef deadbeef deadbeef deadbeef",
        );
        let sealed = [
            "63e94885 dcdab67c a727d766 2f6b7e99 7ff5c0f7 6c06f32d c676a5f1 730d6fda \
             4ce09b46 86303ded 0bb9275b c84aa458 96cf4d2f c5abf872 45d9eade",
            "d50ae4d1 f5ce5d30 4ba297e4 7d470c28 2c3ece5d bffe0a50 a2eaa5c1 110555be \
             8415f658 c61de047 6f1b6fad 1d1eb30c 4446839f 57ff6f6c b26ac3be",
        ];
        check_gcm(iv, &[&header, &bytes("800005d4")], &report, sealed);
        let tags = ["841dd968 3dd78ec9 2ae58790 125f62b3", "91db4afb feee5a97 8fab4393 ed2615fe"];
        check_gcm(iv, &[&header, &report, &bytes("000005d4")], &[], tags);
    }

    #[test]
    fn changed_or_short_packets_are_rejected() {
        let (cipher, iv, mut sealed, mut text) =
            (Gcm::new(&AES_128_GCM, &[1; 16]), [2; 12], [0; 20], [0; 4]);
        cipher.seal(&iv, b"header", b"text", &mut sealed).unwrap();
        assert_eq!(cipher.open(&iv, &[b"hea", b"der"], &sealed, &mut text).unwrap(), 4);
        assert_eq!(&text, b"text");
        assert!(cipher.open(&iv, &[b"other"], &sealed, &mut text).is_err());
        assert!(cipher.open(&iv, &[b"header"], &sealed[..15], &mut text).is_err());
    }
}
