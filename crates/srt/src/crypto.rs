//! Encryption of payloads with AES-CTR, and the key material that carries its keys (sections 3.2.2 and 6).

use std::num::NonZeroU32;

use aes::cipher::{KeyInit as _, KeyIvInit as _, StreamCipher as _};
use aes::{Aes128, Aes192, Aes256};
use aes_kw::AesKw;
use ctr::Ctr128BE;
use ring::pbkdf2;

use crate::Rejection;

/// Version 1, the type "key material", and Haivision's signature.
const SIGNATURE: [u8; 3] = [0x12, 0x20, 0x29];
const AES_CTR: u8 = 2;
const SRT_ENCAPSULATION: u8 = 2;
const ITERATIONS: NonZeroU32 = NonZeroU32::new(2048).expect("not zero");
/// The integrity check of a key wrap (RFC 3394).
const WRAP_BYTES: usize = 8;

/// Evaluates an expression with the AES that has keys of this length.
macro_rules! with_aes {
    ($bytes:expr, $aes:ident => $body:expr) => {
        with_aes!($bytes, $aes => $body; 16 Aes128, 24 Aes192, 32 Aes256)
    };
    ($bytes:expr, $aes:ident => $body:expr; $($length:literal $cipher:ty),+) => {
        match $bytes {
            $($length => {
                type $aes = $cipher;
                $body
            })+
            _ => None,
        }
    };
}

/// The even and the odd key of one direction.
#[derive(Clone)]
pub(crate) struct Keys {
    salt: [u8; 16],
    wrapping_key: Vec<u8>,
    slots: [Option<Vec<u8>>; 2],
}

impl Keys {
    pub(crate) fn generate(passphrase: &str, key_bytes: usize) -> Self {
        let key_bytes = key_bytes.clamp(16, 32).next_multiple_of(8);
        let mut keys = Self::derive(passphrase, rand::random(), key_bytes);
        keys.renew(0);
        keys
    }

    /// The keys in a handshake. This takes a millisecond of CPU time.
    pub(crate) fn open(passphrase: &str, material: &[u8]) -> Result<Self, Rejection> {
        let Material { salt, key_bytes, .. } = Material::parse(material)?;
        let mut keys = Self::derive(passphrase, salt, key_bytes);
        keys.update(material)?;
        Ok(keys)
    }

    fn derive(passphrase: &str, salt: [u8; 16], key_bytes: usize) -> Self {
        let (mut wrapping_key, sha1) = (vec![0; key_bytes], pbkdf2::PBKDF2_HMAC_SHA1);
        pbkdf2::derive(sha1, ITERATIONS, &salt[8..], passphrase.as_bytes(), &mut wrapping_key);
        Self { salt, wrapping_key, slots: [None, None] }
    }

    /// Takes refreshed keys. Their salt is that of the handshake.
    pub(crate) fn update(&mut self, material: &[u8]) -> Result<(), Rejection> {
        let Material { slots, key_bytes, wrapped, .. } = Material::parse(material)?;
        let mut keys = vec![0; wrapped.len() - WRAP_BYTES];
        let unwrapped = with_aes!(key_bytes, Aes => {
            let wrap = AesKw::<Aes>::new_from_slice(&self.wrapping_key).ok();
            wrap.and_then(|wrap| wrap.unwrap_key(wrapped, &mut keys).ok().map(drop))
        });
        unwrapped.ok_or(Rejection::WrongPassphrase)?;
        for (slot, key) in (0..2).filter(|slot| slots >> slot & 1 == 1).zip(keys.chunks(key_bytes))
        {
            self.slots[slot] = Some(key.to_vec());
        }
        Ok(())
    }

    pub(crate) fn renew(&mut self, slot: usize) {
        self.slots[slot] = Some(rand::random::<[u8; 32]>()[..self.wrapping_key.len()].to_vec());
    }

    /// The slot of the first key.
    pub(crate) fn first_slot(&self) -> usize {
        usize::from(self.slots[0].is_none())
    }

    pub(crate) fn material(&self) -> Vec<u8> {
        let keys = Vec::from_iter(self.slots.iter().flatten().flatten().copied());
        let (mut wrapped, key_bytes) = (vec![0; keys.len() + WRAP_BYTES], self.wrapping_key.len());
        let done = with_aes!(key_bytes, Aes => {
            let wrap = AesKw::<Aes>::new_from_slice(&self.wrapping_key).ok();
            wrap.and_then(|wrap| wrap.wrap_key(&keys, &mut wrapped).ok().map(drop))
        });
        done.expect("the keys have a length of AES");
        let slots = u8::from(self.slots[0].is_some()) | u8::from(self.slots[1].is_some()) << 1;
        let cipher = [AES_CTR, 0, SRT_ENCAPSULATION, 0, 0, 0, 4, key_bytes as u8 / 4];
        [&SIGNATURE[..], &[slots, 0, 0, 0, 0], &cipher, &self.salt, &wrapped].concat()
    }

    /// Encrypts or decrypts a payload. None if the slot has no key.
    pub(crate) fn apply(
        &self,
        slot: usize,
        sequence_number: u32,
        payload: &mut [u8],
    ) -> Option<()> {
        let key = self.slots.get(slot)?.as_ref()?;
        let counter = (u128::from_be_bytes(self.salt) >> 16 ^ u128::from(sequence_number)) << 16;
        with_aes!(key.len(), Aes => {
            let mut cipher = Ctr128BE::<Aes>::new_from_slices(key, &counter.to_be_bytes()).ok()?;
            cipher.try_apply_keystream(payload).ok()
        })
    }
}

struct Material<'a> {
    /// A bit for each key that it has.
    slots: u8,
    key_bytes: usize,
    salt: [u8; 16],
    wrapped: &'a [u8],
}

impl<'a> Material<'a> {
    fn parse(bytes: &'a [u8]) -> Result<Self, Rejection> {
        let (header, rest) = bytes.split_first_chunk::<16>().ok_or(Rejection::Malformed)?;
        let (salt, wrapped) = rest.split_first_chunk().ok_or(Rejection::Malformed)?;
        let (slots, key_bytes) = (header[3] & 3, usize::from(header[15]) * 4);
        if header[8] != AES_CTR {
            return Err(Rejection::Cipher);
        }
        let is_valid = header.starts_with(&SIGNATURE)
            && slots != 0
            && matches!(key_bytes, 16 | 24 | 32)
            && wrapped.len() == slots.count_ones() as usize * key_bytes + WRAP_BYTES;
        is_valid
            .then_some(Self { slots, key_bytes, salt: *salt, wrapped })
            .ok_or(Rejection::Malformed)
    }
}
