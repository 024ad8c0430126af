//! Encryption of RTP and RTCP with the keys of a DTLS handshake (RFC 3711, RFC 5764, RFC 7714).

use aes::cipher::{KeyIvInit as _, StreamCipher as _};
use aes::{Aes128, Aes256};
use ctr::Ctr128BE;
use ring::aead::{AES_128_GCM, AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::hmac;

use super::header::Header;

const GCM_TAG_BYTES: usize = 16;
const HMAC_TAG_BYTES: usize = 10;
/// The part of an RTCP packet that stays readable.
const RTCP_HEADER_BYTES: usize = 8;
/// The flag in front of an SRTCP index.
const ENCRYPTED: u32 = 1 << 31;
/// Sources whose newest packet is remembered; a further one replaces the oldest.
const MAX_SOURCES: usize = 32;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Profile {
    Aes128CmSha1,
    Aes128Gcm,
    Aes256Gcm,
}

/// What a handshake has agreed on.
pub(crate) struct Keys {
    pub(crate) profile: Profile,
    /// Both master keys, then both salts, the client's first.
    pub(crate) material: Vec<u8>,
    pub(crate) is_client: bool,
}

/// Both directions of a session.
pub(crate) struct Srtp {
    sending: Direction,
    receiving: Direction,
    rtcp_index: u32,
    /// The highest index received of each source, for RTP (false) and RTCP (true).
    newest: Vec<((u32, bool), u64)>,
}

struct Direction {
    rtp: Cipher,
    rtcp: Cipher,
}

struct Cipher {
    salt: u128,
    key: Key,
}

enum Key {
    Counter([u8; 16], Box<hmac::Key>),
    Gcm(Box<LessSafeKey>),
}

impl Srtp {
    /// None if the material has the wrong length.
    pub(crate) fn new(Keys { profile, material, is_client }: &Keys) -> Option<Self> {
        let (key_bytes, salt_bytes) = lengths(*profile);
        let (keys, salts) = material.split_at_checked(2 * key_bytes)?;
        let direction = |is_of_client: bool| {
            let side = usize::from(!is_of_client);
            let key = keys.chunks_exact(key_bytes).nth(side)?;
            let salt = salts.chunks_exact(salt_bytes).nth(side)?;
            let cipher = |label| Cipher::new(*profile, key, salt, label);
            Some(Direction { rtp: cipher(0)?, rtcp: cipher(3)? })
        };
        let (sending, receiving) = (direction(*is_client)?, direction(!is_client)?);
        Some(Self { sending, receiving, rtcp_index: 0, newest: Vec::new() })
    }

    /// Bytes by which an RTP packet grows.
    pub(crate) fn overhead(&self) -> usize {
        self.sending.rtp.tag_bytes()
    }

    /// Encrypts the packet that begins at `start` and ends `out`. An index of a source must always have the same bytes.
    pub(crate) fn protect_rtp(&self, header: &Header, index: u64, out: &mut Vec<u8>, start: usize) {
        let (cipher, rollover) = (&self.sending.rtp, ((index >> 16) as u32).to_be_bytes());
        let (clear, body) = out[start..].split_at_mut(header.length());
        let tag = cipher.seal(header.ssrc, index, clear, body, &rollover);
        out.extend_from_slice(&tag[..cipher.tag_bytes()]);
    }

    /// Decrypts a packet in place. Returns its index, and whether it is the newest of its source.
    pub(crate) fn unprotect_rtp(
        &mut self,
        header: &Header,
        header_bytes: usize,
        packet: &mut Vec<u8>,
    ) -> Option<(u64, bool)> {
        let (source, cipher) = ((header.ssrc, false), &self.receiving.rtp);
        let near = self.newest_of(source).unwrap_or(header.sequence.into());
        let index = super::extend(header.sequence, near);
        let (clear, sealed) = packet.split_at_mut_checked(header_bytes)?;
        cipher.open(header.ssrc, index, clear, sealed, &((index >> 16) as u32).to_be_bytes())?;
        packet.truncate(packet.len() - cipher.tag_bytes());
        Some((index, self.note(source, index)))
    }

    /// Encrypts a compound packet.
    pub(crate) fn protect_rtcp(&mut self, packet: &mut Vec<u8>) -> Option<()> {
        self.rtcp_index = Some(self.rtcp_index + 1).filter(|index| *index < ENCRYPTED)?;
        let (cipher, index) = (&self.sending.rtcp, (ENCRYPTED | self.rtcp_index).to_be_bytes());
        let (clear, body) = packet.split_at_mut_checked(RTCP_HEADER_BYTES)?;
        let clear = cipher.rtcp_clear(clear, index);
        let tag = cipher.seal(ssrc_of(&clear)?, self.rtcp_index.into(), &clear, body, &index);
        packet.extend(match cipher.key {
            Key::Counter(..) => [&index, &tag[..HMAC_TAG_BYTES]].concat(),
            Key::Gcm(_) => [&tag[..], &index].concat(),
        });
        Some(())
    }

    /// Decrypts a compound packet in place. One that is not the newest of its source is refused.
    pub(crate) fn unprotect_rtcp(&mut self, packet: &mut Vec<u8>) -> Option<()> {
        let cipher = &self.receiving.rtcp;
        let after = if matches!(cipher.key, Key::Gcm(_)) { 0 } else { HMAC_TAG_BYTES };
        let at = packet.len().checked_sub(after + 4)?;
        let flagged: [u8; 4] = Vec::from_iter(packet.drain(at..at + 4)).try_into().ok()?;
        let index = u32::from_be_bytes(flagged).checked_sub(ENCRYPTED)?.into();
        let (clear, sealed) = packet.split_at_mut_checked(RTCP_HEADER_BYTES)?;
        let ssrc = ssrc_of(clear)?;
        cipher.open(ssrc, index, &cipher.rtcp_clear(clear, flagged), sealed, &flagged)?;
        packet.truncate(packet.len() - cipher.tag_bytes());
        self.note((ssrc, true), index).then_some(())
    }

    fn newest_of(&self, source: (u32, bool)) -> Option<u64> {
        self.newest.iter().find(|(known, _)| *known == source).map(|(_, index)| *index)
    }

    fn note(&mut self, source: (u32, bool), index: u64) -> bool {
        let is_newest = self.newest_of(source).is_none_or(|newest| index > newest);
        if is_newest {
            self.newest.retain(|(known, _)| *known != source);
            self.newest.truncate(MAX_SOURCES - 1);
            self.newest.insert(0, (source, index));
        }
        is_newest
    }
}

fn lengths(profile: Profile) -> (usize, usize) {
    match profile {
        Profile::Aes128CmSha1 => (16, 14),
        Profile::Aes128Gcm => (16, 12),
        Profile::Aes256Gcm => (32, 12),
    }
}

fn ssrc_of(rtcp: &[u8]) -> Option<u32> {
    rtcp.get(4..)?.first_chunk().copied().map(u32::from_be_bytes)
}

/// A session key (RFC 3711, 4.3.1).
fn derive(key: &[u8], salt: &[u8], label: u8, length: usize) -> Option<Vec<u8>> {
    let (mut counter, mut derived) = ([0; 16], vec![0; length]);
    counter[..salt.len()].copy_from_slice(salt);
    counter[7] ^= label;
    match key.len() {
        16 => {
            Ctr128BE::<Aes128>::new_from_slices(key, &counter).ok()?.apply_keystream(&mut derived);
        }
        _ => Ctr128BE::<Aes256>::new_from_slices(key, &counter).ok()?.apply_keystream(&mut derived),
    }
    Some(derived)
}

impl Cipher {
    /// Its key, authentication key and salt have the labels from `label` on.
    fn new(profile: Profile, key: &[u8], salt: &[u8], label: u8) -> Option<Self> {
        let own = derive(key, salt, label, key.len())?;
        let gcm = |algorithm| UnboundKey::new(algorithm, &own).ok().map(LessSafeKey::new);
        let session_salt = derive(key, salt, label + 2, salt.len())?;
        Some(Self {
            salt: session_salt.iter().fold(0, |salt, byte| salt << 8 | u128::from(*byte)),
            key: match profile {
                Profile::Aes128Gcm => Key::Gcm(Box::new(gcm(&AES_128_GCM)?)),
                Profile::Aes256Gcm => Key::Gcm(Box::new(gcm(&AES_256_GCM)?)),
                Profile::Aes128CmSha1 => {
                    let secret = derive(key, salt, label + 1, 20)?;
                    let mac = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, &secret);
                    Key::Counter(own.as_slice().try_into().ok()?, Box::new(mac))
                }
            },
        })
    }

    fn tag_bytes(&self) -> usize {
        if matches!(self.key, Key::Gcm(_)) { GCM_TAG_BYTES } else { HMAC_TAG_BYTES }
    }

    /// GCM authenticates the index of an RTCP packet with its header.
    fn rtcp_clear(&self, header: &[u8], index: [u8; 4]) -> Vec<u8> {
        [header, if matches!(self.key, Key::Gcm(_)) { &index } else { &[] }].concat()
    }

    fn salted(&self, ssrc: u32, index: u64) -> u128 {
        self.salt ^ u128::from(ssrc) << 48 ^ u128::from(index)
    }

    fn nonce(&self, ssrc: u32, index: u64) -> Nonce {
        let [_, _, _, _, nonce @ ..] = self.salted(ssrc, index).to_be_bytes();
        Nonce::assume_unique_for_key(nonce)
    }

    fn apply_counter(&self, key: &[u8; 16], ssrc: u32, index: u64, body: &mut [u8]) {
        let counter = (self.salted(ssrc, index) << 16).to_be_bytes();
        Ctr128BE::<Aes128>::new(key.into(), &counter.into()).apply_keystream(body);
    }

    /// Encrypts `body` and returns its tag. HMAC also covers `trailer`.
    fn seal(
        &self,
        ssrc: u32,
        index: u64,
        clear: &[u8],
        body: &mut [u8],
        trailer: &[u8],
    ) -> [u8; 16] {
        match &self.key {
            Key::Counter(key, mac) => {
                self.apply_counter(key, ssrc, index, body);
                sign(mac, [clear, body, trailer])
            }
            Key::Gcm(key) => {
                let tag =
                    key.seal_in_place_separate_tag(self.nonce(ssrc, index), Aad::from(clear), body);
                *tag.expect("a packet is within GCM's limit").as_ref().first_chunk().expect("a tag")
            }
        }
    }

    /// Decrypts `sealed`, which ends with its tag.
    fn open(
        &self,
        ssrc: u32,
        index: u64,
        clear: &[u8],
        sealed: &mut [u8],
        trailer: &[u8],
    ) -> Option<()> {
        match &self.key {
            Key::Counter(key, mac) => {
                let (body, tag) = sealed.split_last_chunk_mut::<HMAC_TAG_BYTES>()?;
                let expected = sign(mac, [clear, body, trailer]);
                let is_valid = subtle::ConstantTimeEq::ct_eq(&expected[..HMAC_TAG_BYTES], &tag[..]);
                bool::from(is_valid).then(|| self.apply_counter(key, ssrc, index, body))
            }
            Key::Gcm(key) => {
                key.open_in_place(self.nonce(ssrc, index), Aad::from(clear), sealed).ok().map(drop)
            }
        }
    }
}

fn sign(key: &hmac::Key, parts: [&[u8]; 3]) -> [u8; 16] {
    let mut mac = hmac::Context::with_key(key);
    parts.iter().for_each(|part| mac.update(part));
    *mac.sign().as_ref().first_chunk().expect("SHA-1 has 20 bytes")
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROFILES: [Profile; 3] = [Profile::Aes128CmSha1, Profile::Aes128Gcm, Profile::Aes256Gcm];

    fn pair(profile: Profile) -> [Srtp; 2] {
        let (key_bytes, salt_bytes) = lengths(profile);
        let material = Vec::from_iter(0..2 * (key_bytes + salt_bytes) as u8);
        [true, false].map(|is_client| {
            Srtp::new(&Keys { profile, material: material.clone(), is_client }).unwrap()
        })
    }

    /// RFC 3711, B.3.
    #[test]
    fn session_keys_are_those_of_the_rfc() {
        let key = 0xe1f9_7a0d_3e01_8be0_d64f_a32c_06de_4139_u128.to_be_bytes();
        let salt = &0x0ec6_75ad_498a_feeb_b696_0b3a_abe6_u128.to_be_bytes()[2..];
        let cipher = Cipher::new(Profile::Aes128CmSha1, &key, salt, 0).unwrap();
        let Key::Counter(own, _) = cipher.key else { panic!("not counter mode") };
        assert_eq!(u128::from_be_bytes(own), 0xc61e_7a93_744f_39ee_1073_4afe_3ff7_a087);
        assert_eq!(cipher.salt, 0x30cb_bc08_863d_8c85_d49d_b34a_9ae1);
    }

    #[test]
    fn rtp_survives_a_rollover_and_no_altered_byte() {
        for [client, mut server] in PROFILES.map(pair) {
            for (index, is_newest) in [(65_534, true), (65_537, true), (65_535, false)] {
                let (sequence, transport) = (index as u16, Some(1));
                let header =
                    Header { marker: false, pt: 96, sequence, time: 0, ssrc: 7, transport };
                let mut packet = Vec::new();
                header.write(Some(3), &mut packet);
                packet.extend(b"payload");
                let clear = packet.clone();
                client.protect_rtp(&header, index, &mut packet, 0);
                for at in 0..packet.len() {
                    let mut altered = packet.clone();
                    altered[at] ^= 1;
                    assert_eq!(server.unprotect_rtp(&header, header.length(), &mut altered), None);
                }
                let opened = server.unprotect_rtp(&header, header.length(), &mut packet);
                assert_eq!((opened, packet), (Some((index, is_newest)), clear));
            }
        }
    }

    #[test]
    fn rtcp_is_accepted_once_and_only_whole() {
        for [mut client, mut server] in PROFILES.map(pair) {
            let clear = b"\x80\xc9\0\x02\0\0\0\x07body".to_vec();
            let mut packet = clear.clone();
            client.protect_rtcp(&mut packet).unwrap();
            for length in 0..packet.len() {
                assert_eq!(server.unprotect_rtcp(&mut packet[..length].to_vec()), None);
            }
            let mut replayed = packet.clone();
            assert_eq!((server.unprotect_rtcp(&mut packet), packet), (Some(()), clear));
            assert_eq!(server.unprotect_rtcp(&mut replayed), None);
        }
    }
}
